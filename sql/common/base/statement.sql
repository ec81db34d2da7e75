-- Calls of functions as SQL text, for definitions() and for hints.

-- Line breaks are escaped, because a checkout may convert them and migration tools search the lines for markers.  So is
-- the question mark (octal 77), which some drivers replace even inside a string.
CREATE OR REPLACE FUNCTION acemq._literal(value text) RETURNS text
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN escaped = quoted THEN quoted ELSE 'E' || ltrim(escaped, 'E') END
    FROM quote_literal(value) quoted,
         replace(replace(replace(quoted, E'\n', chr(92) || 'n'), E'\r', chr(92) || 'r'), chr(63), chr(92) || '077') escaped
$$;
COMMENT ON FUNCTION acemq._literal IS 'internal: a string constant on one line';

CREATE OR REPLACE FUNCTION acemq._named_argument(name text, value text, default_value text = NULL) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name || ' => ' || acemq._literal(nullif(value, default_value))
$$;
COMMENT ON FUNCTION acemq._named_argument IS 'internal: an argument in named notation; null if it has its default';

CREATE OR REPLACE FUNCTION acemq._statement(function_name text, VARIADIC arguments text[]) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('SELECT acemq.%s(%s);', function_name, array_to_string(arguments, ', '))
$$;
COMMENT ON FUNCTION acemq._statement IS 'internal: a call of one of acemq''s functions, without the arguments that are null';
