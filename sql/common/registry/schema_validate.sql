-- Choosing the JSON schema that a payload is checked against.
--
-- Registering compiles a schema into a row of acemq.schema_validator.  A payload that its validator
-- accepts needs nothing else.  Before one is refused, the registry itself is asked, since a library may
-- have written or deleted rows there, and so is acemq.deploy_schema: see deploy_schemas.sql.

CREATE OR REPLACE FUNCTION acemq._is_json_schema(format text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT translate(lower(format COLLATE "C"), '-_ ', '') = 'jsonschema' $$;
COMMENT ON FUNCTION acemq._is_json_schema IS 'internal: whether a format is a spelling of json-schema';

-- ---- switching the checks on and off ----

CREATE OR REPLACE FUNCTION acemq._schema_start_check(entry acemq.schema_registry, must_compile boolean)
    RETURNS void LANGUAGE plpgsql
AS $$
BEGIN
    IF NOT acemq._validator_is_current(entry) THEN
        PERFORM acemq._validator_store(entry, must_compile);
    END IF;
    BEGIN
        PERFORM acemq._note_oldest_readers(entry.subject::text COLLATE "default", entry.schema_version);
    EXCEPTION WHEN serialization_failure THEN
        -- For a known version, another transaction has done this since our snapshot.
        IF must_compile THEN
            RAISE;
        END IF;
    END;
END $$;
COMMENT ON FUNCTION acemq._schema_start_check IS 'internal: brings the validator of a version up to date';

CREATE OR REPLACE FUNCTION acemq._schema_is_checked(subject text) RETURNS boolean LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN (SELECT bool_or(d.is_named) FROM acemq.deploy_schema d WHERE d.subject = $1) IS NOT FALSE;
END $$;
COMMENT ON FUNCTION acemq._schema_is_checked IS
    'internal: false once all deploys that have registered a subject omit it';

-- The version 0 only switches the check on, and lets no consumer take anything.  A known version is not
-- written again, so that its registration waits for nobody.
CREATE OR REPLACE FUNCTION acemq._note_migrated_version(subject text, version integer) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.deploy_schema d
               WHERE (d.subject, d.deploy, d.version) = ($1, '', $2) AND d.is_named) THEN
        RETURN;
    END IF;
    BEGIN
        INSERT INTO acemq.deploy_schema (subject, deploy, version, is_named, still_taken)
        VALUES ($1, '', $2, true, '{}')
        ON CONFLICT ON CONSTRAINT deploy_schema_pkey DO UPDATE SET is_named = true;
    EXCEPTION WHEN serialization_failure THEN
        NULL;  -- Another transaction has done this since our snapshot.
    END;
END $$;
COMMENT ON FUNCTION acemq._note_migrated_version IS 'internal: records a registration outside a deploy';

CREATE OR REPLACE FUNCTION acemq._note_registration(subject text, version integer) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    IF (acemq._open_deploy()).name IS NOT NULL THEN
        PERFORM acemq._deploy_note('schema', jsonb_build_array(subject, version)::text);
    ELSIF NOT EXISTS (SELECT FROM acemq.deploy_schema d
                      WHERE d.subject = $1 AND d.version = $2 AND d.deploy <> '') THEN
        PERFORM acemq._note_migrated_version(subject, version);
    ELSIF NOT acemq._schema_is_checked(subject) THEN
        PERFORM acemq._note_migrated_version(subject, 0);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._note_registration IS
    'internal: records who has registered a JSON version.  One that a deploy has brought stays that deploy''s';

-- Every call that registers or imports ends here, also for a known definition.  So one that was stored
-- without a validator gets it then.  So do the other versions of a subject whose check was off, because
-- they may have no validators either.
CREATE OR REPLACE FUNCTION acemq._schema_enforce(entry acemq.schema_registry, must_compile boolean)
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    own_subject constant text := entry.subject;
BEGIN
    IF NOT acemq._is_json_schema(entry.format) OR current_setting('transaction_read_only')::boolean THEN
        RETURN;
    END IF;
    IF NOT acemq._validator_is_current(entry)
       OR NOT EXISTS (SELECT FROM acemq.validator_detail
                      WHERE subject = entry.subject AND version = entry.schema_version
                        AND entry.id = ANY (compared_with)) THEN
        -- A file that is rolled back may have a row that was corrected since.  The correction stays.
        PERFORM acemq._schema_start_check(s, must_compile) FROM acemq._current_schemas(own_subject) s
        WHERE s.schema_version = entry.schema_version AND acemq._is_json_schema(s.format);
    END IF;
    IF NOT acemq._schema_is_checked(own_subject) THEN
        PERFORM acemq._schema_start_check(s, false) FROM acemq._current_schemas(own_subject) s
        WHERE acemq._is_json_schema(s.format) AND s.fingerprint COLLATE "C" NOT IN (
            SELECT fingerprint FROM acemq.schema_validator WHERE subject = own_subject);
    END IF;
    PERFORM acemq._note_registration(own_subject, entry.schema_version);
END $$;
COMMENT ON FUNCTION acemq._schema_enforce IS 'internal: has messages checked against a JSON schema';

-- ---- the version that a payload must fit ----

CREATE OR REPLACE FUNCTION acemq._level_is_forward(level text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT level IN ('forward', 'forward_transitive', 'full', 'full_transitive') $$;
COMMENT ON FUNCTION acemq._level_is_forward IS
    'internal: whether a level promises that a reader takes the data of the next version';

-- It is the message's own version, if that is known.  A receiver checks a missing one against the next
-- higher.  At a forward level it takes a newer one as the latest that it knows, unless the sender or its
-- own registry has found that this cannot read it.
--
--   nearest_named   the result of _nearest_named().  If it is higher than the message's version, it is
--                   chosen.  If it is lower, the versions above it that any deploy has had are unknown.
--                   If it is 0, all are
--   oldest_reader   the header acemq-oldest-reader
--
-- `chosen` is null if there is no such version, and `reason` then continues the error's sentence.
CREATE OR REPLACE FUNCTION acemq._schema_choice(
    subject text, version integer, is_received boolean, nearest_named integer, oldest_reader bigint,
    OUT is_enforced boolean, OUT chosen integer, OUT id integer, OUT has_validator boolean,
    OUT reason text)
    LANGUAGE plpgsql STABLE
AS $$
#variable_conflict use_variable
DECLARE
    is_registered boolean;
    next_lower integer;
    next_higher integer;
    wanted integer;
    s record;
    is_hidden boolean := false;
BEGIN
    IF nearest_named = 0 THEN
        is_enforced := true;
        reason := ', since the deploy no longer registers that subject';
        RETURN;
    ELSIF is_received THEN
        SELECT bool_or(r.schema_version = version),
               max(r.schema_version) FILTER (WHERE r.schema_version < version),
               min(r.schema_version) FILTER (WHERE r.schema_version > version AND acemq._is_json_schema(r.format))
        INTO is_registered, next_lower, next_higher FROM acemq.schema_versions(subject) r;
    END IF;
    wanted := greatest(version, coalesce(nearest_named, CASE WHEN NOT is_registered THEN next_higher END));

    is_enforced := false;
    FOR s IN
        SELECT r.id, r.schema_version, v.is_stored IS TRUE AS is_stored, v.oldest,
               r.schema_version > nearest_named AND EXISTS (
                   SELECT FROM acemq.deploy_schema d
                   WHERE d.subject = r.subject AND d.version = r.schema_version
                     AND NOT (d.deploy = '' AND d.is_named)) AS is_unknown
        FROM acemq.schema_versions(subject) r LEFT JOIN LATERAL (
            SELECT true, v.oldest_reader FROM acemq._validators() v
            WHERE (v.subject, v.version, v.fingerprint) = (r.subject, r.schema_version, r.fingerprint)
            LIMIT 1) v (is_stored, oldest) ON true
        ORDER BY r.schema_version = wanted DESC, r.schema_version DESC, r.id DESC
    LOOP
        is_enforced := is_enforced OR s.is_stored;
        IF s.is_unknown AND s.schema_version = version THEN
            is_hidden := true;
            oldest_reader := greatest(oldest_reader, s.oldest);
        ELSIF s.is_unknown IS NOT TRUE AND chosen IS NULL THEN
            chosen := s.schema_version;
            id := s.id;
            has_validator := s.is_stored;
        END IF;
        EXIT WHEN is_enforced AND chosen IS NOT NULL;
    END LOOP;
    is_enforced := is_enforced AND acemq._schema_is_checked(subject);

    IF chosen = wanted AND chosen > version AND NOT is_registered AND oldest_reader > next_lower THEN
        -- The missing version broke with our lower one, and our higher one may have gone back on that.
        reason := format(', which version %s cannot read', next_lower);
        chosen := NULL;
    ELSIF chosen = wanted THEN
        RETURN;
    ELSIF (is_received AND chosen < version
           AND acemq._level_is_forward(acemq._schema_level(subject))) IS NOT TRUE THEN
        reason := CASE WHEN is_hidden
                       THEN format(', since the deploy registers none above %s', nearest_named) END;
        chosen := NULL;
    ELSIF oldest_reader > chosen THEN
        reason := format(', and only version %s or later can read it', oldest_reader);
        chosen := NULL;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_choice IS 'internal: the version that a message is checked against';

-- Without `needs_validator`, a schema that has not been registered again is compiled for this one
-- payload.
CREATE OR REPLACE FUNCTION acemq._schema_verdict(
    subject text, version integer, payload jsonb, is_received boolean, needs_validator boolean,
    nearest_named integer, oldest_reader bigint)
    RETURNS acemq._refusal LANGUAGE plpgsql STABLE
AS $$
DECLARE
    choice constant record := acemq._schema_choice(subject, version, is_received, nearest_named, oldest_reader);
    unknown constant text := format('subject "%s" has no JSON schema of version %s', subject, version);
    validator acemq._validator;
    entry acemq.schema_registry;
    refusal acemq._refusal;
BEGIN
    IF needs_validator AND NOT choice.is_enforced THEN
        RETURN NULL;
    ELSIF choice.chosen IS NOT NULL AND choice.has_validator THEN
        SELECT * INTO validator FROM acemq._validators() v
        WHERE v.subject = $1 AND v.version = choice.chosen;
    ELSIF choice.chosen IS NOT NULL AND NOT needs_validator THEN
        entry := acemq.schema_by_id(choice.id);
        IF acemq._is_json_schema(entry.format) THEN
            validator := acemq._validator_of(entry);
        END IF;
    END IF;
    IF choice.chosen IS NOT NULL AND validator.subject IS NULL AND needs_validator THEN
        RETURN NULL;  -- A library has written this version.
    ELSIF validator.subject IS NULL THEN
        RETURN ROW('AQ001', concat(unknown, choice.reason),
                   'Register that version with acemq.schema_register_as(), or send another one.',
                   NULL)::acemq._refusal;
    END IF;

    refusal := acemq._validator_refusal(validator, payload);
    IF refusal.message IS NOT NULL AND choice.chosen <> version THEN
        refusal.message := format('%s, so version %s was tried: %s', unknown, choice.chosen, refusal.message);
        IF is_received AND needs_validator THEN
            refusal.sqlstate := 'AQ001';
        END IF;
    END IF;
    RETURN refusal;
END $$;
COMMENT ON FUNCTION acemq._schema_verdict IS 'internal: why the registry refuses a payload, or null';

CREATE OR REPLACE FUNCTION acemq._schema_raise(refusal acemq._refusal) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF refusal.message IS NOT NULL THEN
        RAISE USING ERRCODE = refusal.sqlstate, MESSAGE = refusal.message, HINT = refusal.hint;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_raise IS 'internal: raises a refusal as an error, if there is one';

CREATE OR REPLACE FUNCTION acemq.schema_validate(subject text, payload jsonb, version integer DEFAULT 1)
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    version := coalesce(version, 1);
    PERFORM acemq._require('subject', subject), acemq._require('payload', payload),
            acemq._require_at_least('version', version, 1);
    PERFORM acemq._schema_raise(
        acemq._schema_verdict(subject COLLATE "default", version, payload, true, false, NULL, NULL))
    WHERE NOT EXISTS (SELECT FROM acemq._validators() v WHERE v.subject = $1 COLLATE "C"
                                  AND v.version = $3 AND acemq._validator_accepts(v, payload));
END $$;
COMMENT ON FUNCTION acemq.schema_validate IS
    'raises an error unless a payload fits the JSON schema of its version, as a SQL consumer checks it';

-- ---- for adding a message ----

-- For a body that its path has not accepted.  This, _schema_verdict() and _schema_choice() are stable, so
-- that they read with the snapshot of validator_ask().
CREATE OR REPLACE FUNCTION acemq._sent_refusal(subject text, version integer, body bytea)
    RETURNS acemq._refusal LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    RETURN acemq._schema_verdict(subject, version, acemq._schema_payload(body), false, true, NULL, NULL);
END $$;
COMMENT ON FUNCTION acemq._sent_refusal IS 'internal: why a message must not be added; null if it may';

-- See _is_reply().  Other queues are left out, since a program may name a new one in each request.
CREATE OR REPLACE FUNCTION acemq._note_reply_queue(subject text, queue text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM acemq.reply_queue r WHERE r.subject = $1 AND r.queue = $2) THEN
        INSERT INTO acemq.reply_queue SELECT $1, $2
        WHERE EXISTS (SELECT FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = $2)
           OR EXISTS (SELECT FROM acemq.consumer c WHERE c.queue = $2);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._note_reply_queue IS
    'internal: remembers that the replies to a type of request come to a queue of this database';
