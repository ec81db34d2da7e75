-- Reading a body as jsonb, for the check against its schema.

-- ---- which bodies are JSON ----
--
-- One rule holds for senders and receivers.  A body is JSON if its content type says so.  If that says
-- nothing, the body is JSON if it parses, and broken JSON if it only begins like an object or array.

-- As content_type_is_json() in core/wire/label.c.
CREATE OR REPLACE FUNCTION acemq._is_json_type(content_type text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT coalesce(content_type, '') COLLATE "C" ~* E'^[ \t,;=":]*[^ \t,;=":]*[/+]json([ \t,;=":]|$)'
$$;
COMMENT ON FUNCTION acemq._is_json_type IS 'internal: whether a content type says JSON';

-- As content_type_is_generic() there.
CREATE OR REPLACE FUNCTION acemq._is_generic_type(content_type text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT lower(substring(coalesce(content_type, '') COLLATE "C" FROM E'^[ \t,;=":]*([^ \t,;=":]*)'))
           IN ('', 'text/plain', 'application/octet-stream', 'text/x-json', 'application/x-json')
$$;
COMMENT ON FUNCTION acemq._is_generic_type IS
    'internal: whether a content type is missing, or a default that clients also put on JSON';

CREATE OR REPLACE FUNCTION acemq._without_bom(body bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN substr(body, 1, 3) = decode('efbbbf', 'hex') THEN substr(body, 4) ELSE body END
$$;
COMMENT ON FUNCTION acemq._without_bom IS 'internal: a body without the byte order mark of UTF-8';

CREATE OR REPLACE FUNCTION acemq._from_first_token(body bytea) RETURNS bytea LANGUAGE sql IMMUTABLE
AS $$ SELECT ltrim(acemq._without_bom(body), decode('20090d0a', 'hex')) $$;
COMMENT ON FUNCTION acemq._from_first_token IS
    'internal: a body without a byte order mark and white space at its beginning';

CREATE OR REPLACE FUNCTION acemq._is_json_document(body bytea) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT substr(acemq._from_first_token(body), 1, 1) IN (bytea '{', bytea '[') $$;
COMMENT ON FUNCTION acemq._is_json_document IS
    'internal: whether a body begins like a JSON object or array';

-- ---- parsing ----
--
-- jsonb cannot hold all that JSON allows: U+0000, half of a surrogate pair, a character that the
-- database's encoding lacks, or a huge exponent.  Each gets a stand-in, so that the rest is checked.

CREATE OR REPLACE FUNCTION acemq._json_stand_in() RETURNS text LANGUAGE sql STABLE
AS $$ SELECT CASE getdatabaseencoding() WHEN 'UTF8' THEN E'\\ufdd0' ELSE E'\\u001a' END $$;
COMMENT ON FUNCTION acemq._json_stand_in IS
    'internal: the escape that stands for a character that jsonb cannot hold';

CREATE OR REPLACE FUNCTION acemq._json_character(utf8 bytea) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN convert_from(utf8, 'UTF8');
EXCEPTION WHEN untranslatable_character THEN
    RETURN acemq._json_stand_in();
END $$;
COMMENT ON FUNCTION acemq._json_character IS 'internal: a character of a JSON text, or its stand-in';

-- For \u00e9 or \ud83d\ude00.  The server's own decoding does not work in SQL_ASCII.
CREATE OR REPLACE FUNCTION acemq._json_unescaped(escape text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    point integer := ('x' || substr(escape, 3, 4))::bit(16)::integer;
    utf8 bytea := bytea '';
    first_byte_holds integer := 64;
BEGIN
    IF length(escape) > 6 THEN
        point := 65536 + 1024 * (point % 1024) + ('x' || right(escape, 4))::bit(16)::integer % 1024;
    ELSIF point BETWEEN 55296 AND 57343 THEN
        RETURN acemq._json_stand_in();
    ELSIF point < 128 THEN
        RETURN CASE point WHEN 0 THEN E'\\u0001' ELSE escape END;
    END IF;
    -- Each further byte of UTF-8 takes six bits, and leaves the first byte one bit less.
    WHILE point >= first_byte_holds LOOP
        utf8 := decode(to_hex(128 + point % 64), 'hex') || utf8;
        point := point / 64;
        first_byte_holds := first_byte_holds / 2;
    END LOOP;
    RETURN acemq._json_character(decode(to_hex(256 - 2 * first_byte_holds + point), 'hex') || utf8);
END $$;
COMMENT ON FUNCTION acemq._json_unescaped IS 'internal: an escape of a JSON text in a form that jsonb takes';

CREATE OR REPLACE FUNCTION acemq._json_with_stand_ins(body bytea) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    content text;
BEGIN
    IF getdatabaseencoding() IN ('UTF8', 'SQL_ASCII') THEN
        content := convert_from(body, 'UTF8');
    ELSE
        -- The form "escape" has \303\251 for a character beyond ASCII, and doubles a backslash.
        SELECT string_agg(acemq._json_character(decode(m[1], 'escape')), '') INTO content
        FROM regexp_matches(encode(body, 'escape'),
                            E'(\\\\[0-7]{3}(\\\\2[0-7]{2})*|\\\\\\\\|[^\\\\]+)', 'g') m;
    END IF;
    -- An escaped backslash or quote would hide where the next escape begins, or where a string ends.
    content := replace(replace(content, E'\\\\', E'\\u005c'), E'\\"', E'\\u0022');

    -- A pair such as \ud83d\ude00, another \u00e9, or the text up to the next backslash.
    SELECT string_agg(coalesce(m[2], acemq._json_unescaped(m[1])), '') INTO content
    FROM regexp_matches(content, E'(\\\\u[dD][89abAB]..\\\\u[dD][c-fC-F]..|\\\\u....)'
                              '|([^\\\\]+|\\\\)', 'g') m;

    -- Outside of the strings, 1e999999 becomes 1e99999, and 1e-999999 becomes 1e-9999.
    RETURN string_agg(CASE n % 2 WHEN 0 THEN piece ELSE
               regexp_replace(regexp_replace(piece, '[eE][+]{0,1}0*[1-9][0-9]{5,}', 'e99999', 'g'),
                              '[eE]-0*[1-9][0-9]{4,}', 'e-9999', 'g') END, '"')
    FROM string_to_table(content, '"') WITH ORDINALITY p (piece, n);
END $$;
COMMENT ON FUNCTION acemq._json_with_stand_ins IS 'internal: a JSON text that jsonb can hold';

CREATE OR REPLACE FUNCTION acemq._json_has_stand_in(payload jsonb) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT strpos(content, btrim(format('"%s"', acemq._json_stand_in())::jsonb::text, '"')) > 0
           OR strpos(content, repeat('0', 9000)) > 0
    FROM CAST(payload AS text) content
$$;
COMMENT ON FUNCTION acemq._json_has_stand_in IS
    'internal: whether a payload has a stand-in for anything but U+0000';

CREATE OR REPLACE FUNCTION acemq._schema_payload(body bytea) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    body := acemq._without_bom(body);
    RETURN convert_from(body, 'UTF8')::jsonb;
EXCEPTION WHEN data_exception OR feature_not_supported OR internal_error THEN
    -- No JSON has a zero byte, and finding stand-ins would take a step for each, as in UTF-16.
    IF position(decode('00', 'hex') IN body) > 0 THEN
        RETURN NULL;
    END IF;
    BEGIN
        RETURN acemq._json_with_stand_ins(body)::jsonb;
    EXCEPTION WHEN data_exception OR program_limit_exceeded OR out_of_memory OR internal_error THEN
        RETURN NULL;
    END;
WHEN program_limit_exceeded OR out_of_memory THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._schema_payload IS
    'internal: a body as jsonb; null if it is not JSON, or too large or deep to parse';
