-- The counterpart of label_charset() in core/wire/label.c, by which consumers read a content type.
CREATE OR REPLACE FUNCTION acemq._label_charset(content_type text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    words constant text := regexp_replace(' ' || lower(content_type COLLATE "C") || ' ', E'[ \t,;=":]+', ' ', 'g');
    spelling constant text := (
        SELECT m[1] FROM regexp_matches(words, ' charset ([^ ]*)', 'g') WITH ORDINALITY found (m, n)
        ORDER BY n DESC LIMIT 1);
BEGIN
    RETURN name
    FROM (VALUES ('iso-8859-1', 'iso-8859-1 iso8859-1 iso_8859-1 iso8859_1 latin1 latin-1 latin_1'),
                 ('iso-8859-15', 'iso-8859-15 iso8859-15 latin9 latin-9'),
                 ('windows-1252', 'windows-1252 cp1252'),
                 ('utf-16', 'utf-16 utf16 utf_16'),
                 ('utf-16le', 'utf-16le utf-16-le utf16le'),
                 ('utf-16be', 'utf-16be utf-16-be utf16be')) charsets (name, spellings)
    WHERE spelling = ANY (string_to_array(spellings, ' '));
END $$;
COMMENT ON FUNCTION acemq._label_charset IS
    'internal: the charset from which consumers convert a body; null if they read it as UTF-8';

CREATE OR REPLACE FUNCTION acemq._check_charset(content_type text, payload text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- Text is sent as UTF-8.  UTF-16 differs from that even for ASCII.
    PERFORM acemq._refuse('22023', 'content_type', format('declares charset "%s", but the payload is sent as UTF-8', name),
                          'Leave out the charset, or pass the payload as bytea in that charset, for example with convert_to().')
    FROM acemq._label_charset(content_type) name
    WHERE name IS NOT NULL
      AND payload COLLATE "C" ~ CASE WHEN name LIKE 'utf%' THEN '.' ELSE E'[^\\x01-\\x7f]' END;
END $$;
COMMENT ON FUNCTION acemq._check_charset IS 'internal: refuses text that a consumer would misread because of its content type';
