-- Compatibility levels, and checking a definition against the versions of its subject.

CREATE OR REPLACE FUNCTION acemq._schema_level_named(level text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF lower(level COLLATE "C") !~ '^(none|(backward|forward|full)(_transitive){0,1})$' THEN
        PERFORM acemq._refuse('22023', 'level', format('cannot be "%s"', level),
            'Use none, backward, forward, full, backward_transitive, forward_transitive or '
            'full_transitive.');
    END IF;
    RETURN lower(level COLLATE "C");
END $$;
COMMENT ON FUNCTION acemq._schema_level_named IS 'internal: a checked level, in lower case';

CREATE OR REPLACE FUNCTION acemq._level_is_backward(level text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT level IN ('backward', 'backward_transitive', 'full', 'full_transitive') $$;
COMMENT ON FUNCTION acemq._level_is_backward IS
    'internal: whether a level promises that a reader takes the data of the previous version';

CREATE OR REPLACE FUNCTION acemq._level_is_transitive(level text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT level IN ('backward_transitive', 'forward_transitive', 'full_transitive') $$;
COMMENT ON FUNCTION acemq._level_is_transitive IS
    'internal: whether a level compares with all earlier versions, and not only with the latest';

-- Of several rows of a JSON version, the last one counts.  Messages refer to other rows by their ids.
CREATE OR REPLACE FUNCTION acemq._current_schemas(subject text) RETURNS SETOF acemq.schema_registry
    LANGUAGE plpgsql ROWS 10
AS $$
BEGIN
    RETURN QUERY
    SELECT (entry).*
    FROM (SELECT v AS entry, max(v.id) OVER (PARTITION BY v.schema_version) AS last_id
          FROM acemq.schema_versions(subject) v) versions
    WHERE (entry).id = last_id OR NOT acemq._is_json_schema((entry).format)
    ORDER BY (entry).schema_version, (entry).id;
END $$;
COMMENT ON FUNCTION acemq._current_schemas IS
    'internal: the versions of a subject in ascending order, without rows that have been corrected';

-- It compares with the versions before `below`, or with all if that is null.  A null version in the
-- result means that the definition itself is at fault.
CREATE OR REPLACE FUNCTION acemq._schema_problems(
    subject text, format text, definition text, level text, below integer, stops_early boolean)
    RETURNS TABLE (version integer, path text, problem text, hint text) LANGUAGE plpgsql
AS $$
DECLARE
    is_json constant boolean := acemq._is_json_schema(format);
    is_transitive constant boolean := acemq._level_is_transitive(level);
    directions constant text[] := ARRAY[
        CASE WHEN acemq._level_is_backward(level) THEN 'new reader, old data: ' END,
        CASE WHEN acemq._level_is_forward(level) THEN 'old reader, new data: ' END];
    latest acemq.schema_registry;
    old acemq.schema_registry;
    new_json record;
    old_json record;
    known jsonb;
BEGIN
    IF is_json THEN
        new_json := acemq._json_try(definition, NULL);
        RETURN QUERY SELECT NULL::integer, '$', new_json.problem, NULL WHERE new_json.parts IS NULL;
    ELSIF lower(format COLLATE "C") = 'avro' THEN
        RETURN QUERY SELECT NULL::integer, a.path, a.problem, a.hint
        FROM acemq._avro_problems(definition, NULL, NULL, false, false) a;
    ELSE
        RETURN QUERY SELECT NULL::integer, '$', format(
            'format "%s" cannot be checked, only "avro" and "json-schema"', format), NULL;
    END IF;
    IF FOUND OR level = 'none' THEN
        RETURN;
    END IF;

    SELECT * INTO latest FROM acemq._current_schemas(subject)
    WHERE below IS NULL OR schema_version < below ORDER BY schema_version DESC, id DESC LIMIT 1;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    FOR old IN SELECT * FROM acemq._current_schemas(subject)
               WHERE is_transitive AND schema_version <= latest.schema_version
               UNION ALL SELECT latest.* WHERE NOT is_transitive LOOP
        IF is_json AND acemq._is_json_schema(old.format) THEN
            known := coalesce(known, acemq._json_known_parts(definition, new_json.parts));
            old_json := acemq._json_try(old.definition, known);
            RETURN QUERY
            SELECT old.schema_version, '$', old_json.problem, NULL WHERE old_json.parts IS NULL
            UNION ALL
            SELECT old.schema_version, p.path, direction || p.problem, NULL
            FROM (SELECT * FROM unnest(directions, ARRAY[old_json.parts, new_json.parts],
                                       ARRAY[new_json.parts, old_json.parts]) d (direction, writer, reader)
                  WHERE direction IS NOT NULL AND old_json.parts IS NOT NULL OFFSET 0) d,
                 acemq._json_problems(writer, reader) p;
        ELSIF lower(old.format) = lower(format COLLATE "C") THEN
            RETURN QUERY
            SELECT old.schema_version, a.path, concat(directions[a.direction], a.problem), NULL
            FROM acemq._avro_problems(
                definition, old.definition,
                CASE WHEN old.id <> latest.id AND lower(latest.format) = 'avro' THEN latest.definition END,
                directions[1] IS NOT NULL, directions[2] IS NOT NULL) a;
        ELSE
            RETURN QUERY SELECT old.schema_version, '$', format(
                'format "%s" cannot be compared with "%s"', old.format, format), NULL;
        END IF;
        EXIT WHEN FOUND AND stops_early;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._schema_problems IS 'internal: why a level does not allow a definition';

CREATE OR REPLACE FUNCTION acemq._is_undecided(problem text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT problem ~ '^((new|old) reader, (old|new) data: ){0,1}cannot decide' $$;
COMMENT ON FUNCTION acemq._is_undecided IS
    'internal: whether a problem of compatibility is only a lack of proof';

CREATE OR REPLACE FUNCTION acemq._incompatibility_hint(problem text) RETURNS text LANGUAGE sql
AS $$
    SELECT 'List all problems with acemq.schema_check().  ' || CASE
        WHEN acemq._is_undecided(problem)
        THEN 'If you know the change to be safe, as when a newer generator writes another pattern, '
             'set the level to none with acemq.schema_set_compatibility() while you register it.  '
        WHEN problem LIKE '% data: may be sent, but is not allowed'
        THEN 'An object with "additionalProperties": false takes no other field.  Generate open '
             'objects, in zod with z.looseObject() and in invopop with AllowAdditionalProperties, '
             'and replace the earlier versions by open ones with acemq.schema_correct().  Or add the '
             'field at the level backward, and deploy the receivers first.  '
        ELSE '' END
        || 'For a breaking change, use a new subject and a new routing key, as '
           'docs/registry/schemas.md shows.'
$$;
COMMENT ON FUNCTION acemq._incompatibility_hint IS
    'internal: the way out when a level refuses a version for this problem';

-- The caller holds the counter's row, so no version or level changes meanwhile.  A version that
-- exists already is being corrected, and is compared with those before it.
CREATE OR REPLACE FUNCTION acemq._schema_require_level(
    subject text, format text, definition text, version integer)
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    level constant text := acemq._schema_level(subject);
    latest integer;
    corrected integer;
    first record;
BEGIN
    IF level = 'none' THEN
        RETURN;
    END IF;
    SELECT max(schema_version), max(schema_version) FILTER (WHERE schema_version = version)
    INTO latest, corrected FROM acemq.schema_versions(subject);
    IF version < latest AND corrected IS NULL THEN
        PERFORM acemq._refuse('22023', 'version',
            format('must be above %s, the latest version of subject "%s"', latest, subject),
            'A level checks a version against those before it.  Register the versions in ascending '
            'order, or set the level to none while you add this one.');
    END IF;
    -- A proven problem comes first, because the hint for an undecided one would let it pass.
    SELECT * INTO first
    FROM acemq._schema_problems(subject, format, definition, level, corrected, true) WITH ORDINALITY
    ORDER BY acemq._is_undecided(problem), ordinality LIMIT 1;
    IF FOUND THEN
        RAISE SQLSTATE 'AQ009' USING
            MESSAGE = format('could not register a schema for subject "%s" at compatibility level %s: %s%s',
                             subject, level, 'version ' || first.version || ', ' || first.path || ': ',
                             first.problem),
            HINT = coalesce(first.hint, acemq._incompatibility_hint(first.problem));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_require_level IS
    'internal: raises an error unless the level of a subject allows a new version';

CREATE OR REPLACE FUNCTION acemq.schema_check(subject text, definition text, level text DEFAULT NULL)
    RETURNS TABLE (version integer, path text, problem text)
    LANGUAGE plpgsql ROWS 1 SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    format text;
BEGIN
    PERFORM acemq._require_text('subject', subject, 255), acemq._require_definition(definition);
    level := coalesce(acemq._schema_level_named(level), acemq._schema_level(subject COLLATE "default"));
    SELECT v.format INTO format FROM acemq.schema_versions(subject) v
    ORDER BY schema_version DESC, id DESC LIMIT 1;
    -- A first version may have either format.  One that is invalid gets the errors of the likelier.
    IF NOT FOUND THEN
        format := CASE WHEN (acemq._json_try(definition COLLATE "default", NULL)).problem IS NULL
                         OR definition COLLATE "C" ~ '"(properties|required|[$]schema)" *:'
                        AND definition COLLATE "C" !~ '"fields"' THEN 'json-schema' ELSE 'avro' END;
    END IF;
    RETURN QUERY SELECT p.version, p.path, p.problem
    FROM acemq._schema_problems(subject COLLATE "default", format, definition, level, NULL, false) p;
END $$;
COMMENT ON FUNCTION acemq.schema_check(text, text, text) IS
    'lists the reasons why a definition is invalid, or incompatible with the subject at the given level. The default level is that of the subject';

-- Takes the counter's row, so that a concurrent registration either commits first or sees the level.
CREATE OR REPLACE FUNCTION acemq.schema_set_compatibility(subject text, level text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require_text('subject', subject, 255), acemq._require('level', level);
    level := acemq._schema_level_named(level);
    PERFORM acemq._schema_lock();
    PERFORM acemq._schema_store_level(subject COLLATE "default", level);
END $$;
COMMENT ON FUNCTION acemq.schema_set_compatibility(text, text) IS
    'sets the compatibility level that schema_register() requires of new definitions of the subject';
