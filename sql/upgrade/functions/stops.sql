-- The stops of earlier releases.  Before 4.0.0 they kept only the text of their error.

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
CREATE OR REPLACE FUNCTION acemq._converted_stop(stopped jsonb, position_error text, position_stop jsonb)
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
COMMENT ON FUNCTION acemq._converted_stop IS
    'internal: _stop_record() with the cause, and what it awaits, also for an old stop';

-- This reads the registry, which a dump loads after the consumers.  So it cannot be a trigger.
-- A running handler has locked its position, but a stopped consumer runs none.
CREATE OR REPLACE FUNCTION acemq._convert_stops() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acemq.consumer SET stopped = acemq._converted_stop(stopped, NULL, NULL)
    WHERE stopped IS NOT NULL AND stopped <> acemq._converted_stop(stopped, NULL, NULL);

    -- Before 5.0.0 this stop advised consumer_resume(), which no longer retries dead letters.
    UPDATE acemq.consumer
    SET stopped = jsonb_build_object('cause', 'held_keys', 'problem', acemq._too_many_keys_problem(id))
    WHERE starts_with(stopped ->> 'problem', 'dead letters hold ');

    UPDATE acemq.consumer_position SET stop = acemq._converted_stop(NULL, error, stop)
    WHERE error IS NOT NULL AND stop IS DISTINCT FROM acemq._converted_stop(NULL, error, stop);

    -- A consumer that a deploy has removed may return with its stop.
    UPDATE acemq.former_consumer
    SET consumer = jsonb_set(consumer, '{stopped}', acemq._converted_stop(consumer -> 'stopped', NULL, NULL))
    WHERE consumer #>> '{stopped, error}' IS NOT NULL AND consumer #>> '{stopped, cause}' IS NULL;

    UPDATE acemq.former_consumer
    SET stream_state = stream_state
                       || jsonb_build_object('stop', acemq._converted_stop(NULL, stream_state ->> 'error', NULL))
    WHERE stream_state ->> 'error' IS NOT NULL AND stream_state ->> 'stop' IS NULL;
END $$;
COMMENT ON FUNCTION acemq._convert_stops IS 'internal: brings the stops of earlier releases up to date';
