-- Grouping dead letters by their kind of error, and paging through them.
--
-- A person may discard a whole group, so two failures that may be unrelated get different groups.

-- A value is a word with a digit, an e-mail address, or what a sentence quotes.  The strings of a
-- JSON document follow no word, and stay.  So do the names that the breach of a schema quotes.
CREATE OR REPLACE FUNCTION acemq._without_values(error text, keeps_quotes boolean) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    word constant text := '[A-Za-z_+-]*[0-9][A-Za-z0-9_-]*([.,:/+][0-9][A-Za-z0-9_-]*)*';
    address constant text := '[A-Za-z0-9_.+-]+@[A-Za-z0-9_.-]+';
    quoted constant text := $pattern$[A-Za-z][:]{0,1} ("[^"]*"|'[^']*')$pattern$;
BEGIN
    RETURN regexp_replace(left(error, 2000) COLLATE "C",
                          concat_ws('|', word, address, CASE WHEN NOT keeps_quotes THEN quoted END),
                          '', 'g');
END $$;
COMMENT ON FUNCTION acemq._without_values IS 'internal: the text of an error without its ids and values';

-- An error that was raised is known by its code and its place, and an endpoint's by its status.  Any
-- other failure, such as a rejection, has only its text to tell it from the next.
--
-- One statement can break several constraints, so the `violated` constraint or column counts too.
-- test_drain() records neither that nor a place, but the text of such an error has names and no values.
CREATE OR REPLACE FUNCTION acemq._error_group(
    consumer text, type text, kind text, cause text, is_waiting boolean, error_code text,
    http_status integer, error_context text, violated text, error text)
    RETURNS text LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    facts text[] := ARRAY[consumer, type, kind, cause, is_waiting::text, error_code, http_status::text,
                          error_context];
    is_located constant boolean :=
        error_code IS NOT NULL AND error_context IS NOT NULL OR cause = 'failed' AND http_status IS NOT NULL;
BEGIN
    IF violated IS NOT NULL THEN
        facts := facts || violated;
    ELSIF starts_with(error_code, '23') AND error_context IS NULL THEN
        facts := facts || error;
    ELSIF is_located IS NOT TRUE THEN
        facts := facts || acemq._without_values(error, cause IS NOT DISTINCT FROM 'invalid');
    END IF;
    RETURN to_hex(hash_array_extended(facts, 0));
END $$;
COMMENT ON FUNCTION acemq._error_group IS 'internal: the group of a new dead letter';

-- Only operators read it.  Passing each row through the wider views would take twice as long.
CREATE OR REPLACE VIEW acemq.dead_letter_groups AS
SELECT d.error_group, min(d.consumer) AS consumer, count(*) AS letters, count(d.lane) AS held_keys,
       min(d.id) AS first_id, max(d.id) AS last_id, max(d.failed_at) AS last_failed_at
FROM acemq.dead_letter d
WHERE d.error_group IS NOT NULL AND d.kind IN ('dead_lettered', 'parked') AND d.awaits IS NULL
GROUP BY d.error_group;

COMMENT ON VIEW acemq.dead_letter_groups IS 'a row for each error_group of acemq.dead_letters';
COMMENT ON COLUMN acemq.dead_letter_groups.error_group IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.dead_letter_groups.consumer IS 'the consumer of its dead letters';
COMMENT ON COLUMN acemq.dead_letter_groups.letters IS 'how many dead letters it has';
COMMENT ON COLUMN acemq.dead_letter_groups.held_keys IS 'how many of them hold a key';
COMMENT ON COLUMN acemq.dead_letter_groups.first_id IS 'their lowest id';
COMMENT ON COLUMN acemq.dead_letter_groups.last_id IS 'their highest id';
COMMENT ON COLUMN acemq.dead_letter_groups.last_failed_at IS 'when the latest of them failed';

-- PostgreSQL passes no ORDER BY or LIMIT through the security barrier of acemq.dead_letters.
CREATE OR REPLACE FUNCTION acemq.dead_letter_ids(
    after_id bigint = 0, max_rows integer = 100, error_group text = NULL)
    RETURNS SETOF bigint LANGUAGE plpgsql ROWS 100 SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off
    SET enable_sort = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require('after_id', after_id), acemq._require('max_rows', max_rows),
            acemq._require_at_least('max_rows', max_rows, 1);
    IF error_group IS NULL THEN
        RETURN QUERY
        SELECT d.id FROM acemq.dead_letter d
        WHERE d.id > after_id AND (d.kind IN ('dead_lettered', 'parked') AND d.awaits IS NULL) IS TRUE
        ORDER BY d.id LIMIT max_rows;
        RETURN;
    END IF;
    -- With an equal group, the primary key would give this order too, and might be chosen.
    RETURN QUERY
    SELECT d.id FROM acemq.dead_letter d
    WHERE (d.error_group, d.id) > ($3 COLLATE "C", after_id) AND d.error_group <= $3 COLLATE "C"
      AND d.kind IN ('dead_lettered', 'parked') AND d.awaits IS NULL
    ORDER BY d.error_group, d.id LIMIT max_rows;
END $$;
COMMENT ON FUNCTION acemq.dead_letter_ids IS
    'returns the next ids of acemq.dead_letters in ascending order, to page through all of them or through one group';
