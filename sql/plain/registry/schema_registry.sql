-- The schema registry.

-- What a standby lacks may be on its way, and a consumer must not give up on the message for that.
CREATE OR REPLACE FUNCTION acemq._not_found(state text, message text, hint text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = message || ' on this standby', HINT = 'Try again later, or ask the primary.';
    ELSIF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        hint := 'If it is newer than your snapshot, try again in a new transaction.  ' || hint;
    END IF;
    RAISE USING ERRCODE = state, MESSAGE = message, HINT = hint;
END $$;
COMMENT ON FUNCTION acemq._not_found IS 'internal: raises the error for a missing schema or payload';

CREATE OR REPLACE FUNCTION acemq._schema_entry(subject text, format text, definition text) RETURNS acemq.schema_registry LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._require_text('subject', subject, 255), acemq._require_text('format', format, 32),
            acemq._require_definition(definition);
    RETURN ROW(NULL, subject, NULL, format, definition, encode(sha256(convert_to(definition, 'UTF8')), 'hex'),
               clock_timestamp())::acemq.schema_registry;
END $$;
COMMENT ON FUNCTION acemq._schema_entry IS 'internal: checked arguments as a row without id and version';

-- What jsonb cannot read, such as a definition with comments, is compared without its line ends.
CREATE OR REPLACE FUNCTION acemq._schema_content(definition text) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    byte_order_mark constant text := chr(65279);
BEGIN
    definition := replace(ltrim(definition, byte_order_mark), E'\r', '');
    IF acemq._is_too_large_to_parse(definition) THEN
        RAISE program_limit_exceeded;
    END IF;
    RETURN definition::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    RETURN to_jsonb(replace(definition, E'\n', ''));
END $$;
COMMENT ON FUNCTION acemq._schema_content IS 'internal: an Avro definition without its layout';

-- As schema_reverted_version() in src/registry/schema_compatibility.c.  It does not use _warn(),
-- because a strict deploy that has always passed in this install would then fail.
CREATE OR REPLACE FUNCTION acemq._schema_warn_if_reverted(entry acemq.schema_registry, version bigint)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    versions_compared constant integer := 20;
    content jsonb;
    older record;
    was_latest boolean := true;
BEGIN
    FOR older IN
        SELECT schema_version, definition FROM acemq.schema_registry
        WHERE subject = entry.subject AND schema_version <> version AND lower(entry.format) = 'avro'
        ORDER BY schema_version DESC, id DESC LIMIT versions_compared
    LOOP
        EXIT WHEN older.schema_version > version; -- The new one is not the latest.
        content := coalesce(content, acemq._schema_content(entry.definition));
        IF acemq._schema_content(older.definition) = content THEN
            EXIT WHEN was_latest;
            RAISE WARNING 'the new latest version of subject "%" differs from version % only in layout',
                entry.subject, older.schema_version
                USING HINT = 'If that is not intended, roll back, or register the wanted definition '
                             'with a space appended.';
            EXIT;
        END IF;
        was_latest := false;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._schema_warn_if_reverted IS
    'internal: warns if a new Avro version is an older one in another layout';

CREATE OR REPLACE FUNCTION acemq._schema_lock(OUT counter integer) LANGUAGE plpgsql AS $$
BEGIN
    -- A schema-only dump brings no counter.
    INSERT INTO acemq.schema_registry_seq SELECT 1, 0 WHERE NOT EXISTS (TABLE acemq.schema_registry) ON CONFLICT DO NOTHING;
    SELECT last_id INTO counter FROM acemq.schema_registry_seq FOR UPDATE;
    IF NOT FOUND THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'table "acemq.schema_registry_seq" has no row',
            HINT = 'Run INSERT INTO acemq.schema_registry_seq SELECT 1, coalesce(max(id), 0) FROM acemq.schema_registry.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_lock IS
    'internal: keeps other transactions from registering, and returns the last id';

-- The lock on the counter makes ids follow the order of commits.  Another round is needed if somebody writes without it.
CREATE OR REPLACE FUNCTION acemq._schema_add(entry acemq.schema_registry, OUT stored acemq.schema_registry) LANGUAGE plpgsql AS $$
DECLARE
    counter constant integer := acemq._schema_lock();
    next_id bigint;
    next_version bigint;
BEGIN
    FOR round IN 1 .. 6 LOOP
        SELECT * INTO stored FROM acemq.schema_registry WHERE id BETWEEN entry.id AND entry.id ORDER BY id;
        IF NOT FOUND THEN
            SELECT * INTO stored FROM acemq.schema_registry WHERE (subject, fingerprint) = (entry.subject, entry.fingerprint);
        END IF;
        IF FOUND THEN
            UPDATE acemq.schema_registry_seq SET last_id = stored.id WHERE last_id < stored.id;
            RETURN;
        ELSIF entry.id IS NULL THEN
            PERFORM acemq._schema_require_level(entry.subject::text COLLATE "default", entry.format,
                                                entry.definition, entry.schema_version),
                    acemq._refuse_hex_definition(entry.format, entry.definition);
        END IF;
        SELECT coalesce(entry.id, greatest(counter, (SELECT id FROM acemq.schema_registry ORDER BY id DESC LIMIT 1))::bigint + 1)
        INTO next_id;
        SELECT coalesce(entry.schema_version, max(schema_version)::bigint + 1, 1) INTO next_version
        FROM acemq.schema_registry WHERE subject = entry.subject;
        IF greatest(next_id, next_version) > 2147483647 THEN
            RAISE sequence_generator_limit_exceeded USING HINT = 'Look for a schema that was imported with a high number.',
                MESSAGE = CASE WHEN next_id > 2147483647 THEN 'there are no ids left for schemas'
                               ELSE format('there are no versions left for subject "%s"', entry.subject) END;
        END IF;
        INSERT INTO acemq.schema_registry
        VALUES (next_id, entry.subject, next_version, entry.format, entry.definition, entry.fingerprint, entry.registered_at)
        ON CONFLICT DO NOTHING;
        IF FOUND AND entry.id IS NULL THEN
            PERFORM acemq._schema_warn_if_reverted(entry, next_version);
        END IF;
    END LOOP;
    RAISE serialization_failure USING MESSAGE = format('could not add a schema of subject "%s"', entry.subject), HINT = 'Try again.';
END $$;
COMMENT ON FUNCTION acemq._schema_add IS 'internal: adds a schema, or returns the one that has its id or its definition';

CREATE OR REPLACE FUNCTION acemq.schema_register(subject text, format text, definition text) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    entry constant acemq.schema_registry := acemq._schema_entry(subject, format, definition);
    stored constant acemq.schema_registry := coalesce(
        (SELECT r FROM acemq.schema_registry r WHERE (r.subject, r.fingerprint) = (entry.subject, entry.fingerprint)),
        acemq._schema_add(entry));
BEGIN
    PERFORM acemq._schema_enforce(stored, false);
    RETURN stored;
END $$;
COMMENT ON FUNCTION acemq.schema_register(text, text, text) IS
    'registers a definition under a subject, unless it is there already, and returns its row';

CREATE OR REPLACE FUNCTION acemq._schema_add_version(
    subject text, format text, definition text, version integer) RETURNS integer
    LANGUAGE plpgsql STRICT
AS $$
DECLARE
    entry acemq.schema_registry := acemq._schema_entry(subject, format, definition);
BEGIN
    entry.schema_version := version;
    RETURN (acemq._schema_add(entry)).id;
END $$;
COMMENT ON FUNCTION acemq._schema_add_version IS
    'internal: adds a version that schema_register_as() has checked, and returns its id';

CREATE OR REPLACE FUNCTION acemq.schema_import(id integer, subject text, format text, definition text,
                                    version integer DEFAULT NULL, registered_at timestamptz DEFAULT NULL)
    RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    entry acemq.schema_registry := acemq._schema_entry(subject, format, definition);
    stored acemq.schema_registry;
    problem text;
BEGIN
    PERFORM acemq._require('id', id), acemq._require_at_least('id', id, 1), acemq._require_at_least('version', version, 1),
            acemq._require_near('registered_at', registered_at);
    SELECT id, version, coalesce(registered_at, entry.registered_at) INTO entry.id, entry.schema_version, entry.registered_at;
    stored := acemq._schema_add(entry);
    problem := CASE WHEN stored.id <> id THEN format('this definition is registered for subject "%s" under another id', subject)
                    WHEN (stored.subject, stored.fingerprint) <> (subject COLLATE "C", entry.fingerprint) THEN format('the schema id %s is taken', id)
                    WHEN stored.schema_version <> version THEN format('the schema with id %s has another version', id) END;
    IF problem IS NOT NULL THEN
        RAISE unique_violation USING MESSAGE = problem,
            HINT = CASE WHEN stored.subject <> subject COLLATE "C" AND stored.fingerprint = entry.fingerprint
                        THEN 'An id can belong to only one subject. Skip this import, since the id already stands for '
                             'this definition. To write messages with the id, use the subject and version that have it.'
                        ELSE 'Ids and versions never change: import before anything is registered.' END,
            DETAIL = format('Id %s is version %s of subject "%s".', stored.id, stored.schema_version, stored.subject);
    END IF;
    PERFORM acemq._schema_enforce(stored, false);
    RETURN stored;
END $$;
COMMENT ON FUNCTION acemq.schema_import(integer, text, text, text, integer, timestamptz) IS
    'adds a schema under a given id, unless it is there already, and returns its row. Raises 23505 if it conflicts with another schema';

CREATE OR REPLACE FUNCTION acemq.schema_latest(subject text) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    stored acemq.schema_registry;
BEGIN
    SELECT * INTO stored FROM acemq.schema_registry r WHERE r.subject = $1 COLLATE "C" ORDER BY schema_version DESC, id DESC LIMIT 1;
    IF NOT FOUND THEN
        PERFORM acemq._require('subject', subject), acemq._not_found('AQ001',
            format('no schema is registered for subject "%s"', subject), 'Register one with acemq.schema_register().');
    END IF;
    RETURN stored;
END $$;
COMMENT ON FUNCTION acemq.schema_latest(text) IS 'returns the highest version of the subject, or raises AQ001';

CREATE OR REPLACE FUNCTION acemq.schema_by_id(id integer) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    stored acemq.schema_registry;
BEGIN
    -- Only the primary key gives this order.  With "id = $1", the planner may read all of another index that has the id.
    SELECT * INTO stored FROM acemq.schema_registry r WHERE r.id BETWEEN $1 AND $1 ORDER BY r.id;
    IF NOT FOUND THEN
        PERFORM acemq._require('id', id), acemq._not_found('AQ001', format('no schema has the id %s', id),
            'acemq.schema_import() brings in a schema with the id that it has elsewhere.');
    END IF;
    RETURN stored;
END $$;
COMMENT ON FUNCTION acemq.schema_by_id(integer) IS 'returns the schema with this id, or raises AQ001';

CREATE OR REPLACE FUNCTION acemq.schema_versions(subject text) RETURNS SETOF acemq.schema_registry
       ROWS 10
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require('subject', subject);
    RETURN QUERY SELECT * FROM acemq.schema_registry r WHERE r.subject = $1 COLLATE "C" ORDER BY schema_version, id;
END $$;
COMMENT ON FUNCTION acemq.schema_versions(text) IS 'returns all versions of the subject, in ascending order';

CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.schema_registry_seq SET last_id = greatest(last_id, NEW.last_id) WHERE only_row = NEW.only_row AND NEW.last_id IS NOT NULL;
    RETURN CASE WHEN NOT FOUND THEN NEW END;
END $$;
COMMENT ON FUNCTION acemq._schema_registry_seq_insert() IS
    'internal: takes a row of acemq.schema_registry_seq that is there already for the higher count';

CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    INSERT INTO acemq.schema_registry_seq VALUES (1, 0);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';
