-- Registering a schema under the version that its file states.

-- As refuse_hex() in src/registry/schema_register.c.
CREATE OR REPLACE FUNCTION acemq._refuse_hex_definition(format text, definition text) RETURNS void
    LANGUAGE sql
AS $$
    SELECT acemq._refuse('22P02', 'definition', 'is hexadecimal, not JSON',
                         'Pass it as a string.  Some drivers send bytes in this form.')
    WHERE starts_with(definition, chr(92) || 'x')
      AND translate(lower(format COLLATE "C"), '-_ ', '') IN ('avro', 'json', 'jsonschema')
$$;
COMMENT ON FUNCTION acemq._refuse_hex_definition IS
    'internal: refuses an Avro or JSON schema that is the text form of a bytea';

CREATE OR REPLACE FUNCTION acemq._require_definition(definition text) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM acemq._require_text('definition', definition);
    IF octet_length(definition) > 16 * 1024 * 1024 THEN
        PERFORM acemq._refuse('54000', 'definition',
            format('has %s bytes, which is more than the registry keeps', octet_length(definition)),
            'Register parts of at most 16 MB.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_definition IS 'internal: refuses an empty definition, and a huge one';

CREATE OR REPLACE FUNCTION acemq._require_json_definition(definition text) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    mistake text;
    context text;
BEGIN
    PERFORM definition::json;
EXCEPTION WHEN data_exception THEN
    GET STACKED DIAGNOSTICS mistake = PG_EXCEPTION_DETAIL, context = PG_EXCEPTION_CONTEXT;
    RAISE invalid_text_representation USING
        MESSAGE = format('argument "definition" is not valid JSON (%s)', split_part(context, E'\n', 1)),
        DETAIL = mistake,
        HINT = 'Correct the file.  JSON has no trailing commas, comments or Markdown fences.';
END $$;
COMMENT ON FUNCTION acemq._require_json_definition IS
    'internal: refuses a definition that is not JSON, with the line of the mistake';

-- A library can give one version to two rows, and schema_register can give one file two versions.
-- So a row that agrees in both is preferred to one that conflicts.
CREATE OR REPLACE FUNCTION acemq._id_of_version(subject text, version integer, definition text)
    RETURNS integer LANGUAGE plpgsql
AS $$
DECLARE
    id integer;
    known record;
BEGIN
    -- The subqueries parse the definition only if there is another one to compare it with.
    SELECT max(v.id) INTO id FROM acemq.schema_versions($1) v
    WHERE v.schema_version = version
      AND (v.definition = $3 OR acemq._file_content(v.definition) = (SELECT acemq._file_content($3))
           OR acemq._is_same_large_json(v.definition, $3));
    IF id IS NOT NULL THEN
        RETURN id;
    END IF;

    -- The first aggregate finds a row that was committed between the two statements.
    SELECT max(v.id) FILTER (WHERE is_same AND number = version) AS id,
           max(number) FILTER (WHERE is_same) AS version,
           bool_or(number = version) AS is_taken, max(number)::bigint AS latest
    INTO known
    FROM (SELECT s.id, s.schema_version,
                 acemq._file_content(s.definition) = (SELECT acemq._file_content($3))
                 OR acemq._is_same_large_json(s.definition, $3)
          FROM acemq.schema_versions($1) s OFFSET 0) AS v (id, number, is_same);
    IF known.id IS NOT NULL THEN
        RETURN known.id;
    ELSIF known.version IS NOT NULL THEN
        RAISE unique_violation USING
            MESSAGE = format('this definition is already version %s of subject "%s"',
                             known.version, subject),
            HINT = format('Write version %s, here and where you send the messages.', known.version);
    ELSIF known.is_taken THEN
        RAISE unique_violation USING
            MESSAGE = format('version %s of subject "%s" has another definition', version, subject),
            HINT = format('A version never changes.  Write version %s, here and where you send '
                          'the messages.', known.latest + 1);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._id_of_version IS
    'internal: the id of a definition under a version, or null if it may be added; refuses a conflict';

CREATE OR REPLACE FUNCTION acemq.schema_register_as(
    subject text, version integer, format text, definition text)
    RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    id integer;
    added integer;
    entry acemq.schema_registry;
BEGIN
    PERFORM acemq._require_definition(definition);
    definition := acemq._without_byte_order_mark(definition);
    PERFORM acemq._require_text('subject', subject, 255), acemq._require('version', version),
            acemq._require_at_least('version', version, 1), acemq._require_text('format', format, 32),
            acemq._require_text('definition', rtrim(definition, E'\r\n'));
    IF acemq._is_json_schema(format) THEN
        PERFORM acemq._refuse_hex_definition(format COLLATE "default", definition),
                acemq._require_json_definition(definition COLLATE "default");
    END IF;

    -- A known version needs no lock, so that call waits for nobody, and works on a standby.
    id := acemq._id_of_version(subject COLLATE "default", version, definition);
    IF id IS NULL THEN
        PERFORM acemq._schema_lock();
        id := acemq._id_of_version(subject COLLATE "default", version, definition);
        added := CASE WHEN id IS NULL
                      THEN acemq._schema_add_version(subject, format, definition, version) END;
    END IF;
    entry := acemq.schema_by_id(coalesce(id, added));
    PERFORM acemq._schema_enforce(entry, id IS NULL);
    RETURN entry;
END $$;
COMMENT ON FUNCTION acemq.schema_register_as(text, integer, text, text) IS
    'registers a definition under a given version, unless it is there already, and returns its row';
