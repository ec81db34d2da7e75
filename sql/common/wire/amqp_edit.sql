-- Editing encoded AMQP properties, as core/wire/properties.c does it.  Whatever is not edited keeps its bytes.
--
-- The properties begin with two bytes of flags.  The content type, the content encoding and the headers follow in this
-- order, each with its length, and each only if its flag is set.  Positions count from 0.

CREATE OR REPLACE FUNCTION acemq._amqp_length(encoded bytea, at integer) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT (get_byte(encoded, at)::bigint << 24) + (get_byte(encoded, at + 1) << 16)
           + (get_byte(encoded, at + 2) << 8) + get_byte(encoded, at + 3)
$$;
COMMENT ON FUNCTION acemq._amqp_length IS 'internal: the unsigned number in the four bytes at a position';

CREATE OR REPLACE FUNCTION acemq._amqp_header(name text, kind text, value bytea) RETURNS bytea LANGUAGE sql STABLE AS $$
    SELECT substr(int4send(octet_length(name)), 4) || convert_to(name || kind, 'UTF8')
           || CASE kind WHEN 'S' THEN int4send(octet_length(value)) ELSE '' END || value
$$;
COMMENT ON FUNCTION acemq._amqp_header IS 'internal: one encoded header with an ASCII name, of a fixed-width kind or a string';

CREATE OR REPLACE FUNCTION acemq._amqp_headers_start(properties bytea) RETURNS integer LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    at integer := 2;
BEGIN
    IF get_byte(properties, 0) & 128 <> 0 THEN
        at := at + 1 + get_byte(properties, at);
    END IF;
    RETURN at + CASE WHEN get_byte(properties, 0) & 64 <> 0 THEN 1 + get_byte(properties, at) ELSE 0 END;
END $$;
COMMENT ON FUNCTION acemq._amqp_headers_start IS 'internal: the position of the headers in encoded properties';

-- The planner inlines this.
CREATE OR REPLACE FUNCTION acemq._amqp_value_size(entries bytea, value_at integer, kind integer)
    RETURNS bigint LANGUAGE sql IMMUTABLE
AS $$
    SELECT CASE WHEN kind NOT BETWEEN 1 AND 127 THEN NULL
                WHEN strpos('SxFA', chr(kind)) > 0 AND value_at + 4 <= octet_length(entries)
                THEN 4 + acemq._amqp_length(entries, value_at)
                ELSE ('{0, 1,1,1, 2,2, 4,4,4, 5, 8,8,8,8}'::integer[])[strpos('VtbBsuIifDlLdT', chr(kind))]
           END
$$;
COMMENT ON FUNCTION acemq._amqp_value_size IS
    'internal: the length of an encoded value of a table; null if its kind is unknown';

CREATE OR REPLACE FUNCTION acemq._amqp_header_entry(properties bytea, name text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    start constant integer := acemq._amqp_headers_start(properties);
    entries bytea := ''::bytea;
    at integer := 0;
    value_at integer;
    next_at bigint;
BEGIN
    IF get_byte(properties, 0) & 32 <> 0 THEN
        entries := substr(properties, start + 5, acemq._amqp_length(properties, start)::integer);
    END IF;
    WHILE at < octet_length(entries) LOOP
        value_at := at + get_byte(entries, at) + 2;
        EXIT WHEN value_at > octet_length(entries);
        next_at := value_at + acemq._amqp_value_size(entries, value_at, get_byte(entries, value_at - 1));
        EXIT WHEN next_at IS NULL OR next_at > octet_length(entries);
        IF encode(substr(entries, at + 2, value_at - at - 2), 'escape') = name THEN
            RETURN substr(entries, at + 1, (next_at - at)::integer);
        END IF;
        at := next_at;
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._amqp_header_entry IS
    'internal: one header of encoded properties, with its ASCII name and its kind; null if it is missing';

CREATE OR REPLACE FUNCTION acemq._amqp_header_text(properties bytea, name text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    entry constant bytea := acemq._amqp_header_entry(properties, name);
    kind constant text := chr(get_byte(entry, length(name) + 1));
    value constant bytea := substr(entry, length(name) + 3);
BEGIN
    RETURN CASE WHEN strpos('Sx', kind) > 0 THEN encode(substr(value, 5), 'escape')
                WHEN strpos('bBsuIilL', kind) > 0
                THEN ('x' || lpad(encode(value, 'hex'), 16, '0'))::bit(64)::bigint::text END;
END $$;
COMMENT ON FUNCTION acemq._amqp_header_text IS
    'internal: a header that is a string, with escapes for what is not ASCII, or a positive integer';

-- Entries from a malformed one on are kept as they are.
CREATE OR REPLACE FUNCTION acemq._amqp_without_headers(entries bytea, removed text[]) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    kept bytea := '';
    kept_until integer := 0;
    at integer := 0;
    value_at integer;
    kind integer;
    next_at bigint;
BEGIN
    WHILE at < octet_length(entries) LOOP
        value_at := at + get_byte(entries, at) + 2;
        EXIT WHEN value_at > octet_length(entries);
        kind := get_byte(entries, value_at - 1);
        next_at := value_at + acemq._amqp_value_size(entries, value_at, kind);
        EXIT WHEN next_at IS NULL OR next_at > octet_length(entries);
        IF encode(substr(entries, at + 2, value_at - at - 2), 'escape') = ANY (removed) THEN
            kept := kept || substr(entries, kept_until + 1, at - kept_until);
            kept_until := next_at;
        END IF;
        at := next_at;
    END LOOP;
    RETURN kept || substr(entries, kept_until + 1);
END $$;
COMMENT ON FUNCTION acemq._amqp_without_headers IS 'internal: the entries of an AMQP table, without those of these ASCII names';

CREATE OR REPLACE FUNCTION acemq._amqp_fitting(properties bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(properties) <= 131072 - 20 THEN properties END
$$;
COMMENT ON FUNCTION acemq._amqp_fitting IS 'internal: the encoded properties, or null if they exceed a frame';

CREATE OR REPLACE FUNCTION acemq._amqp_edit_headers(properties bytea, removed text[], added bytea) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    flags constant integer := get_byte(properties, 0);
    start constant integer := acemq._amqp_headers_start(properties);
    finish integer := start;
    entries bytea := '';
BEGIN
    IF flags & 32 <> 0 THEN
        finish := start + 4 + acemq._amqp_length(properties, start);
        entries := substr(properties, start + 5, finish - start - 4);
    END IF;
    entries := added || CASE WHEN cardinality(removed) > 0 THEN acemq._amqp_without_headers(entries, removed) ELSE entries END;
    properties := set_byte(substr(properties, 1, start), 0, flags | 32) || int4send(octet_length(entries)) || entries
                  || substr(properties, finish + 1);
    RETURN acemq._amqp_fitting(properties);
END $$;
COMMENT ON FUNCTION acemq._amqp_edit_headers IS
    'internal: encoded properties without some headers and with other, encoded ones; null if they exceed a frame';

CREATE OR REPLACE FUNCTION acemq._amqp_content_type(properties bytea) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN get_byte(properties, 0) & 128 <> 0
                THEN encode(substr(properties, 4, get_byte(properties, 2)), 'escape') END
$$;
COMMENT ON FUNCTION acemq._amqp_content_type IS
    'internal: the content type of encoded properties, with escapes for what is not ASCII, or null';

-- As content_type_for_utf8_json() in core/wire/label.c.
CREATE OR REPLACE FUNCTION acemq._type_for_utf8_json(content_type text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    separator constant text := E'[ \t,;=":]';
    word constant text := E'[^ \t,;=":]*';
    charset constant text := format('%1$s+charset(%1$s+%2$s"{0,1}|$)', separator, word);
    parameter text;
BEGIN
    IF concat(content_type) COLLATE "C" !~* format('^%1$s*%2$s[/+]json(%1$s|$)', separator, word) THEN
        RETURN 'application/json';
    END IF;
    FOR parameter IN SELECT (regexp_matches(content_type COLLATE "C", '(' || charset || ')', 'gi'))[1] LOOP
        CONTINUE WHEN parameter COLLATE "C" ~* (separator || 'utf-{0,1}8"{0,1}$');
        -- A quote at its beginning closes the value of the parameter before it.
        content_type := replace(content_type, ltrim(parameter, '"'), '');
    END LOOP;
    RETURN content_type;
END $$;
COMMENT ON FUNCTION acemq._type_for_utf8_json IS
    'internal: a JSON content type without any charset but UTF-8, or else application/json';

CREATE OR REPLACE FUNCTION acemq._amqp_describe_json(properties bytea) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
    flags constant integer := get_byte(properties, 0);
    content_type constant bytea :=
        decode(acemq._type_for_utf8_json(acemq._amqp_content_type(properties)), 'escape');
BEGIN
    RETURN acemq._amqp_edit_headers(
        set_byte(substr(properties, 1, 2), 0, (flags | 128) & 191) || substr(int4send(octet_length(content_type)), 4)
        || content_type || substr(properties, acemq._amqp_headers_start(properties) + 1), '{compression, x-acemq-claim}', '');
END $$;
COMMENT ON FUNCTION acemq._amqp_describe_json IS
    'internal: encoded properties for a new body of plain JSON in UTF-8; null if they exceed a frame';

-- The reverse of _amqp_describe_json().  All else, such as the headers of retries, stays as it is.
CREATE OR REPLACE FUNCTION acemq._amqp_describe_like(properties bytea, model bytea) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    flags constant integer := (get_byte(properties, 0) & 63) | (get_byte(model, 0) & 192);
BEGIN
    RETURN acemq._amqp_edit_headers(
        set_byte(substr(properties, 1, 2), 0, flags)
        || substr(model, 3, acemq._amqp_headers_start(model) - 2)
        || substr(properties, acemq._amqp_headers_start(properties) + 1),
        '{compression, x-acemq-claim}',
        coalesce(acemq._amqp_header_entry(model, 'compression'), '')
        || coalesce(acemq._amqp_header_entry(model, 'x-acemq-claim'), ''));
END $$;
COMMENT ON FUNCTION acemq._amqp_describe_like IS
    'internal: encoded properties for the body that other ones describe; null if they exceed a frame';
