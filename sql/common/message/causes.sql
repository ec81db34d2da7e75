-- The causes of failures, as core/verdict/cause.h names them.

-- ---- for the hosts ----

CREATE OR REPLACE FUNCTION acemq._conflict_cause(mark text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN starts_with(mark COLLATE "C", 'discarded:') THEN 'discarded' ELSE 'id_conflict' END;
COMMENT ON FUNCTION acemq._conflict_cause IS 'internal: the cause that goes with _id_conflict()';

CREATE OR REPLACE FUNCTION acemq._refusal_cause(refusal acemq._refusal) RETURNS text
    LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN (refusal).awaits IS NOT NULL THEN 'unknown_version'
                WHEN (refusal).message IS NOT NULL THEN 'invalid' END;
COMMENT ON FUNCTION acemq._refusal_cause IS 'internal: the cause that goes with _received_refusal()';

-- ---- what a release before 4.0.0 has stored ----
--
-- It kept only the error's text, and this is the one place that reads it.  acemq wrote the start of
-- that text, so no handler has chosen it.  The rows are not changed, because there may be a million,
-- and a restore can bring them at any time.

-- Of the old dead letters, only these are treated differently from the others.
CREATE OR REPLACE FUNCTION acemq._cause(cause text, error text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN cause IS NOT NULL THEN cause
                WHEN error = acemq._error_text('unusable') || ': ' || acemq._error_text('expired')
                THEN 'expired'
                WHEN error = acemq._error_text('unusable') || ': ' || acemq._error_text('discarded')
                THEN 'discarded'
                WHEN pg_catalog.starts_with(
                         error, acemq._error_text('unusable') || ': ' || acemq._error_text('not_204'))
                THEN 'not_204' END
$$;
COMMENT ON FUNCTION acemq._cause IS 'internal: the cause of a dead letter, also of an old one';

-- The error for an unknown version began like this, and could go on in one of these ways:
--
--   could not be handled: subject "paid" has no JSON schema of version 3
--       , and only version 2 or later can read it
--       , so version 1 was tried: ...
CREATE OR REPLACE FUNCTION acemq._former_awaits(error text) RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    before_subject constant text := acemq._error_text('unusable') || ': subject "';
    after_subject constant text := format('" %s ', acemq._error_text('unknown_version'));
    subject constant text := substr(split_part(error, after_subject, 1), length(before_subject) + 1);
    numbers constant text[] := regexp_match(
        split_part(error, after_subject, 2),
        '^([0-9]+)(, and only version ([0-9]+)|, so version ([0-9]+)){0,1}');
BEGIN
    IF numbers IS NULL OR NOT starts_with(error, before_subject) THEN
        RETURN NULL;
    ELSIF NOT EXISTS (SELECT FROM acemq.schema_versions(subject)) THEN
        RETURN NULL;  -- The subject is unprintable, and the error does not have its exact text.
    END IF;
    RETURN jsonb_strip_nulls(jsonb_build_object(
        'subject', subject, 'version', numbers[1]::integer, 'oldest_reader', numbers[3]::bigint,
        'tried', (SELECT max(s.id) FROM acemq.schema_versions(subject) s
                  WHERE s.schema_version = numbers[4]::integer)));
END $$;
COMMENT ON FUNCTION acemq._former_awaits IS 'internal: what an old stop with this error awaits, or null';

-- `position_error` and `position_stop` are from a stream reader's position.
CREATE OR REPLACE FUNCTION acemq._stop_record(stopped jsonb, position_error text, position_stop jsonb)
    RETURNS jsonb LANGUAGE plpgsql STABLE
AS $$
DECLARE
    stop jsonb := CASE WHEN position_error IS NULL THEN stopped ELSE position_stop END;
    error text;
    awaits jsonb;
BEGIN
    IF jsonb_exists(stop, 'cause') THEN
        RETURN stop;
    ELSIF position_error IS NOT NULL THEN
        SELECT jsonb_build_object('message', parts[1], 'error', parts[2]) INTO stop
        FROM regexp_match(position_error, '^failed at offset ([0-9]+): (.*)$') parts;
    END IF;
    error := stop ->> 'error' COLLATE "default";
    awaits := acemq._former_awaits(error);
    RETURN jsonb_strip_nulls(stop || jsonb_build_object(
        'cause', CASE WHEN awaits IS NULL THEN acemq._cause(NULL, error) ELSE 'unknown_version' END,
        'awaits', awaits));
END $$;
COMMENT ON FUNCTION acemq._stop_record IS
    'internal: the record of a consumer''s stop with its cause, also of an old one; null if it has none';
