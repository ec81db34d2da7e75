-- The readable part of an encrypted body.  src/encryption/encryption.c has the frame.

CREATE OR REPLACE FUNCTION acemq.key_id(frame bytea) RETURNS text
    LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF substr(frame, 1, 2) <> decode('ae01', 'hex') OR length(frame) < 32 THEN
        RETURN NULL;
    ELSIF get_byte(frame, 2) NOT BETWEEN 1 AND length(frame) - 31 THEN
        RETURN NULL;
    END IF;
    RETURN convert_from(substr(frame, 4, get_byte(frame, 2)), 'UTF8');
EXCEPTION WHEN character_not_in_repertoire THEN
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq.key_id(bytea) IS 'returns the id of the key that encrypted a body, and null for any other body';
