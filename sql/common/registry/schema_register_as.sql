-- Registering a schema under the version that its file states, and correcting a JSON version.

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

CREATE OR REPLACE FUNCTION acemq._checked_definition(
    subject text, version integer, format text, definition text) RETURNS text LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM acemq._require_definition(definition);
    definition := acemq._without_byte_order_mark(definition);
    PERFORM acemq._require_text('subject', subject, 255), acemq._require('version', version),
            acemq._require_at_least('version', version, 1), acemq._require_text('format', format, 32),
            acemq._require_text('definition', rtrim(definition, E'\r\n'));
    IF acemq._is_json_schema(format) THEN
        PERFORM acemq._refuse_hex_definition(format, definition),
                acemq._require_json_definition(definition);
    END IF;
    RETURN definition;
END $$;
COMMENT ON FUNCTION acemq._checked_definition IS
    'internal: checks the arguments of a stated version, and returns the definition as it is stored';

-- The registry keeps the same bytes only once for a subject.  A row that has been corrected may have
-- them already, and a line end makes them differ.
CREATE OR REPLACE FUNCTION acemq._add_stated_version(
    subject text, version integer, format text, definition text) RETURNS integer LANGUAGE plpgsql
AS $$
BEGIN
    WHILE EXISTS (SELECT FROM acemq.schema_versions($1) v WHERE v.definition = $4) LOOP
        definition := definition || E'\n';
    END LOOP;
    RETURN acemq._schema_add_version(subject, format, definition, version);
END $$;
COMMENT ON FUNCTION acemq._add_stated_version IS 'internal: adds a row, and returns its id';

CREATE OR REPLACE FUNCTION acemq._refuse_known_definition(subject text, version integer)
    RETURNS void LANGUAGE plpgsql
AS $$
BEGIN
    RAISE unique_violation USING
        MESSAGE = format('this definition is already version %s of subject "%s"', version, subject),
        HINT = format('Write version %s, here and where you send the messages.', version);
END $$;
COMMENT ON FUNCTION acemq._refuse_known_definition IS
    'internal: raises the error for a definition that has another version';

-- A version can have several rows, by a correction or from a library, and schema_register can give
-- one file two versions.  So a row that agrees in both is preferred to one that conflicts.
CREATE OR REPLACE FUNCTION acemq._id_of_version(subject text, version integer, definition text)
    RETURNS integer LANGUAGE plpgsql
AS $$
DECLARE
    id integer;
    stored acemq.schema_registry;
    content jsonb;
    stored_content jsonb;
    known record;
BEGIN
    -- The definitions are parsed only if their texts differ.
    FOR stored IN
        SELECT * FROM acemq.schema_versions($1) v WHERE v.schema_version = version ORDER BY v.id DESC
    LOOP
        IF stored.definition = definition THEN
            RETURN stored.id;
        END IF;
        content := coalesce(content, acemq._file_content(definition));
        stored_content := acemq._file_content(stored.definition COLLATE "default");
        IF stored_content = content
           OR acemq._is_same_large_json(stored.definition COLLATE "default", definition) THEN
            RETURN stored.id;
        ELSIF id IS NULL AND acemq._is_json_schema(stored.format)
              AND acemq._differ_only_in_annotations(stored_content, content) THEN
            id := stored.id;
        END IF;
    END LOOP;
    IF id IS NOT NULL THEN
        RETURN id;
    END IF;

    -- The first aggregate finds a row that was committed since then.
    SELECT max(v.id) FILTER (WHERE is_same AND number = version) AS id,
           max(number) FILTER (WHERE is_same) AS version,
           bool_or(number = version) AS is_taken, max(number)::bigint AS latest,
           bool_or(number = version AND is_json) AS may_be_corrected
    INTO known
    FROM (SELECT s.id, s.schema_version, acemq._is_json_schema(s.format),
                 acemq._file_content(s.definition) = (SELECT acemq._file_content($3))
                 OR acemq._is_same_large_json(s.definition, $3)
          FROM acemq._current_schemas($1) s OFFSET 0) AS v (id, number, is_json, is_same);
    IF known.id IS NOT NULL THEN
        RETURN known.id;
    ELSIF known.version IS NOT NULL THEN
        PERFORM acemq._refuse_known_definition(subject, known.version);
    ELSIF known.is_taken THEN
        RAISE unique_violation USING
            MESSAGE = format('version %s of subject "%s" has another definition', version, subject),
            HINT = format('Write version %s, here and where you send the messages.  ', known.latest + 1)
                   || CASE WHEN known.may_be_corrected
                           THEN 'If the messages stay as they are, and the stored schema was wrong or '
                                'its generator has changed, call acemq.schema_correct() instead.'
                           ELSE 'A version never changes.' END;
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
    definition := acemq._checked_definition(subject COLLATE "default", version, format, definition);

    -- A known version needs no lock, so that call waits for nobody, and works on a standby.
    id := acemq._id_of_version(subject COLLATE "default", version, definition);
    IF id IS NULL THEN
        PERFORM acemq._schema_lock();
        id := acemq._id_of_version(subject COLLATE "default", version, definition);
    END IF;
    IF id IS NULL THEN
        added := acemq._add_stated_version(subject COLLATE "default", version, format, definition);
    END IF;
    entry := acemq.schema_by_id(coalesce(id, added));
    PERFORM acemq._schema_enforce(entry, id IS NULL);
    RETURN entry;
END $$;
COMMENT ON FUNCTION acemq.schema_register_as(text, integer, text, text) IS
    'registers a definition under a given version, unless it is there already, and returns its row';

-- No row of the registry ever changes, so a correction is a later row of the same version.
CREATE OR REPLACE FUNCTION acemq.schema_correct(subject text, version integer, definition text)
    RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    content jsonb;
    entry acemq.schema_registry;
    is_new boolean;
BEGIN
    definition := acemq._checked_definition(subject COLLATE "default", version, 'json-schema',
                                            definition);
    content := acemq._file_content(definition COLLATE "default");
    PERFORM acemq._schema_lock();
    IF EXISTS (SELECT FROM acemq.schema_versions(subject) v
               WHERE v.schema_version = version AND NOT acemq._is_json_schema(v.format)) THEN
        PERFORM acemq._refuse('22023', 'version', 'is not that of a JSON schema',
                              'Messages refer to other schemas by their ids.  Register a new version.');
    END IF;

    SELECT * INTO entry FROM acemq._current_schemas(subject COLLATE "default") v
    WHERE acemq._file_content(v.definition) = content ORDER BY v.schema_version <> version LIMIT 1;
    is_new := NOT FOUND;
    IF is_new THEN
        entry := acemq.schema_by_id(
            acemq._add_stated_version(subject COLLATE "default", version, 'json-schema', definition));
    ELSIF entry.schema_version <> version THEN
        PERFORM acemq._refuse_known_definition(subject COLLATE "default", entry.schema_version);
    END IF;
    PERFORM acemq._schema_enforce(entry, is_new);
    RETURN entry;
END $$;
COMMENT ON FUNCTION acemq.schema_correct IS
    'replaces the JSON schema of a version by a new row, unless it has this definition already, and '
    'returns its row';
