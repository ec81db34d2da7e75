-- Which earlier versions can read the messages of a JSON version.
--
-- A receiver that lacks a message's version cannot compare it with its own, and its level says nothing
-- of the sender's.  So the sender's registry compares, and its messages carry the result in the header
-- acemq-oldest-reader.

-- All versions from the result up can read it, because a receiver may be at any of them.  Only a
-- proven problem counts.  Null if no earlier version has one.
CREATE OR REPLACE FUNCTION acemq._oldest_reader(entry acemq.schema_registry) RETURNS integer
    LANGUAGE plpgsql
AS $$
DECLARE
    oldest integer := entry.schema_version;
    earlier acemq.schema_registry;
    writer jsonb;
    known jsonb;
    reader jsonb;
BEGIN
    FOR earlier IN
        SELECT * FROM acemq._current_schemas(entry.subject::text COLLATE "default")
        WHERE schema_version < entry.schema_version AND acemq._is_json_schema(format)
        ORDER BY schema_version DESC
    LOOP
        IF writer IS NULL THEN
            writer := (acemq._json_try(entry.definition COLLATE "default", NULL)).parts;
            EXIT WHEN writer IS NULL;
            known := acemq._json_known_parts(entry.definition COLLATE "default", writer);
        END IF;
        reader := (acemq._json_try(earlier.definition COLLATE "default", known)).parts;
        IF reader IS NOT NULL AND EXISTS (SELECT FROM acemq._json_problems(writer, reader)
                                          WHERE NOT acemq._is_undecided(problem)) THEN
            RETURN oldest;
        END IF;
        oldest := earlier.schema_version;
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._oldest_reader IS
    'internal: the header acemq-oldest-reader for the messages of a JSON schema, or null for none';

-- Versions may come in any order, and may be corrected, so this one can change the result for later
-- ones too.  Comparing is slow, and is repeated only if the schemas up to a version have changed.
CREATE OR REPLACE FUNCTION acemq._note_oldest_readers(subject text, from_version integer)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    outdated record;
BEGIN
    FOR outdated IN
        SELECT s.id, s.schema_version, s.ids
        FROM (SELECT id, schema_version, fingerprint, array_agg(id) OVER (ORDER BY schema_version, id) AS ids
              FROM acemq._current_schemas($1)) s
        JOIN acemq._validators() v ON (v.version, v.fingerprint) = (s.schema_version, s.fingerprint)
        WHERE v.subject = $1 AND v.compared_with IS DISTINCT FROM s.ids
          AND (v.version = from_version OR v.version > from_version AND v.compared_with IS NOT NULL)
    LOOP
        UPDATE acemq.validator_detail v
        SET oldest_reader = acemq._oldest_reader(acemq.schema_by_id(outdated.id)),
            compared_with = outdated.ids
        WHERE v.subject = $1 AND v.version = outdated.schema_version;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._note_oldest_readers IS
    'internal: stores the oldest reader of a version that is being registered, and of those after it';
