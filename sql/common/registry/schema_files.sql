-- Whether two files are the same definition, however they were saved.

-- By bytes, because the database's encoding may not have the character.
CREATE OR REPLACE FUNCTION acemq._without_byte_order_mark(file text) RETURNS text
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    bytes constant bytea := convert_to(file, 'UTF8');
BEGIN
    IF substr(bytes, 1, 3) = decode('efbbbf', 'hex') THEN
        RETURN convert_from(substr(bytes, 4), 'UTF8');
    END IF;
    RETURN file;
END $$;
COMMENT ON FUNCTION acemq._without_byte_order_mark IS
    'internal: a text without a leading byte order mark';

-- The jsonb parser takes up to 500 bytes of memory for each of these characters.
-- As is_too_large_to_parse() in src/registry/schema_compatibility.c.
CREATE OR REPLACE FUNCTION acemq._is_too_large_to_parse(definition text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    most constant integer := 2000000;
    size constant integer := octet_length(definition);
BEGIN
    RETURN size > most AND size - octet_length(translate(definition, '[{,', '')) > most;
END $$;
COMMENT ON FUNCTION acemq._is_too_large_to_parse IS
    'internal: whether a definition has too many values to be compared as jsonb';

-- Valid JSON has no control characters in its strings, so two of them can stand for the escapes that
-- would hide where a string ends.  A regular expression would take many times as long.
CREATE OR REPLACE FUNCTION acemq._without_white_space(valid_json text) RETURNS text
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT string_agg(CASE mod(n, 2) WHEN 0 THEN part ELSE translate(part, E' \t\r\n', '') END, '"')
    FROM string_to_table(replace(replace(valid_json, E'\\\\', chr(1)), E'\\"', chr(2)), '"')
         WITH ORDINALITY AS parts (part, n)
$$;
COMMENT ON FUNCTION acemq._without_white_space IS
    'internal: a text that is equal for JSON that differs only in the white space between its tokens';

-- The three ways to read a file give an array, an object and a string, so they are never equal.
CREATE OR REPLACE FUNCTION acemq._file_content(file text) RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
BEGIN
    file := acemq._without_byte_order_mark(file);
    PERFORM file::json;
    BEGIN
        IF NOT acemq._is_too_large_to_parse(file) THEN
            RETURN ('[' || file || ']')::jsonb;
        END IF;
    EXCEPTION WHEN data_exception OR feature_not_supported THEN
        NULL; -- jsonb refuses some valid JSON, such as a pattern with the character U+0000.
    END;
    RETURN jsonb_build_object('tokens', acemq._without_white_space(file));
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    RETURN to_jsonb(rtrim(regexp_replace(file, E'\r+\n|\r', E'\n', 'g'), E'\n'));
END $$;
COMMENT ON FUNCTION acemq._file_content IS
    'internal: a value that is equal for all ways in which a definition can be saved';

-- As in jsonb, the last value of a repeated key counts.
CREATE OR REPLACE FUNCTION acemq._member_pairs(a json, b json) RETURNS TABLE (x json, y json)
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT json_array_elements(a), json_array_elements(b) WHERE json_typeof(a) = 'array'
    UNION ALL
    SELECT of_a.value, of_b.value
    FROM (SELECT DISTINCT ON (key) * FROM json_each(a) WITH ORDINALITY
          ORDER BY key, ordinality DESC) of_a
    FULL JOIN (SELECT DISTINCT ON (key) * FROM json_each(b) WITH ORDINALITY
               ORDER BY key, ordinality DESC) of_b USING (key)
    WHERE json_typeof(a) = 'object'
$$;
COMMENT ON FUNCTION acemq._member_pairs IS
    'internal: the values of two arrays by position, or of two objects by key';

-- It divides both files until the parts that differ are small enough for jsonb.
CREATE OR REPLACE FUNCTION acemq._is_same_large_json(file text, other text) RETURNS boolean
    LANGUAGE plpgsql STABLE
AS $$
BEGIN
    IF NOT acemq._is_too_large_to_parse(file) AND NOT acemq._is_too_large_to_parse(other) THEN
        RETURN false;
    END IF;
    RETURN NOT EXISTS (
        WITH RECURSIVE parts (a, b, is_large) AS (
            SELECT acemq._without_byte_order_mark(file)::json,
                   acemq._without_byte_order_mark(other)::json, true
            UNION ALL
            SELECT x, y, acemq._is_too_large_to_parse(concat(x, y))
            FROM parts, acemq._member_pairs(a, b)
            WHERE is_large AND json_typeof(a) = json_typeof(b) AND x::text IS DISTINCT FROM y::text)
        SELECT FROM parts
        WHERE CASE WHEN json_typeof(a) IS DISTINCT FROM json_typeof(b) THEN true
                   WHEN is_large AND json_typeof(a) IN ('array', 'object') THEN false
                   ELSE a::jsonb <> b::jsonb END);
EXCEPTION WHEN data_exception OR feature_not_supported OR program_limit_exceeded THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._is_same_large_json IS
    'internal: whether two definitions are too large to parse, and would be equal as jsonb';
