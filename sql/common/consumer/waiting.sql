-- Going on after an unknown version.

-- Null unless a consumer has stopped at a version that it did not know.  The error of _schema_verdict()
-- or _guard_refusal() then begins like this, and may go on in one of these ways:
--
--   could not be handled: subject "paid" has no JSON schema of version 3
--       , and only version 2 or later can read it
--       , so version 1 was tried: ...
--       , since the deploy no longer names that subject
CREATE OR REPLACE FUNCTION acemq._has_awaited_version(consumer uuid, deploy text, error text)
    RETURNS boolean LANGUAGE plpgsql
AS $$
#variable_conflict use_variable
DECLARE
    before_subject constant text := acemq._error_text('unusable') || ': subject "';
    after_subject constant text := format('" %s ', acemq._error_text('unknown_version'));
    subject constant text := substr(split_part(error, after_subject, 1), length(before_subject) + 1);
    numbers constant text[] := regexp_match(
        split_part(error, after_subject, 2),
        '^([0-9]+)(, and only version ([0-9]+)|, so version ([0-9]+)|(, since the deploy no longer)){0,1}');
    choice record;
BEGIN
    IF numbers IS NULL OR NOT starts_with(error, before_subject) THEN
        RETURN NULL;
    ELSIF NOT EXISTS (SELECT FROM acemq.schema_versions(subject)) THEN
        RETURN NULL;  -- The subject is unprintable, and the error does not have its exact text.
    ELSIF numbers[5] IS NOT NULL AND EXISTS (
        SELECT FROM acemq.schema_guard g WHERE g.subject = subject AND g.consumer = $1 AND g.is_active) THEN
        RETURN false;
    END IF;
    SELECT c.* INTO choice
    FROM acemq._nearest_named(deploy, subject, numbers[1]::integer),
         acemq._schema_choice(subject, numbers[1]::integer, true, nearest, numbers[3]::bigint) c;
    RETURN NOT choice.is_enforced
        OR choice.chosen IS NOT NULL AND choice.chosen IS DISTINCT FROM numbers[4]::integer;
END $$;
COMMENT ON FUNCTION acemq._has_awaited_version IS
    'internal: whether the version at which a consumer has stopped would now be checked otherwise';

-- The hosts call this while a consumer is stopped.  If the registration did, it would keep the
-- consumer's row locked, and would miss a consumer that stops just before its commit.
--
-- An endpoint waits for consumer_resume(), because the deploy that registers a version runs before the
-- application's old instances have gone.
CREATE OR REPLACE FUNCTION acemq._resume_at_known_versions(OUT is_any_waiting boolean)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    halt record;
    is_known boolean;
BEGIN
    is_any_waiting := false;
    FOR halt IN
        SELECT c.id, c.xmin::text AS generation, c.deploy,
               coalesce(c.stopped ->> 'error', substring(p.error FROM '^failed at offset [0-9]+: (.*)')) AS error
        FROM acemq.consumer c LEFT JOIN acemq.consumer_position p ON p.consumer = c.id
        WHERE (c.stopped IS NOT NULL OR p.error IS NOT NULL) AND NOT acemq._is_endpoint(c.handler)
    LOOP
        is_known := acemq._has_awaited_version(halt.id, halt.deploy COLLATE "default", halt.error);
        CONTINUE WHEN is_known IS NULL;
        IF is_known AND EXISTS (SELECT FROM acemq.consumer c WHERE c.id = halt.id
                                AND c.xmin::text = halt.generation FOR UPDATE SKIP LOCKED) THEN
            UPDATE acemq.consumer SET stopped = NULL WHERE id = halt.id;
            UPDATE acemq.consumer_position SET error = NULL WHERE consumer = halt.id;
        ELSE
            is_any_waiting := true;
        END IF;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._resume_at_known_versions IS
    'internal: ends the stops at versions that have become known, and tells whether others remain';

-- The refusal calls this with its own snapshot, so `tried` is the schema that has refused the message.
CREATE OR REPLACE FUNCTION acemq._awaited_schema(
    consumer text, deploy text, subject text, version integer, oldest_reader bigint)
    RETURNS text LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN jsonb_strip_nulls(jsonb_build_object(
        'subject', subject, 'version', version, 'oldest_reader', oldest_reader,
        'tried', acemq._reading_schema(consumer, deploy, subject, version, oldest_reader)));
END $$;
COMMENT ON FUNCTION acemq._awaited_schema IS 'internal: what a message of an unknown version awaits';
