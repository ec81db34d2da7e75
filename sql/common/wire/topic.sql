-- The binding keys of topic exchanges.

CREATE OR REPLACE FUNCTION acemq._topic_regex(pattern text) RETURNS text
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat('^', string_agg(
        CASE word WHEN '*' THEN '[^.]*[.]' WHEN '#' THEN '([^.]*[.])*'
             ELSE regexp_replace(word COLLATE "C", '[!-/;-@[-^{-~]', E'\\\\\\&', 'g') || '[.]' END,
        '' ORDER BY n), '$')
    FROM string_to_table(pattern, '.') WITH ORDINALITY AS words (word, n)
$$;
COMMENT ON FUNCTION acemq._topic_regex IS
    'internal: a regular expression for the routing keys of a binding, with a dot after each word';
