-- Shortening text that is shown or stored.

-- A SQL_ASCII database counts bytes, and a client that speaks UTF-8 cannot read half of a character.
CREATE OR REPLACE FUNCTION acemq._shortened(value text, most integer) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    IF getdatabaseencoding() = 'SQL_ASCII' AND length(value) > most THEN
        RETURN regexp_replace(left(value, most + 1) COLLATE "C", E'([\\xC0-\\xFF][\\x80-\\xBF]{0,3}|.)$', '');
    END IF;
    RETURN left(value, most);
END $$;
COMMENT ON FUNCTION acemq._shortened IS 'internal: left(), which never ends inside a character of UTF-8';
