-- Stopping at a message that has failed its last attempt, and skipping that message.
--
-- A queue's consumer records its stop in its own row.  That gives the row another generation, so no
-- process of acemq-relay begins another call, however long ago it has read the definitions.
--
--   stopped   problem, cause, awaits (waiting.sql), and what core/verdict/stop.c needs for a skip:
--             message, a name by which it is recognized, error, error_code, error_context,
--             violated, http_status, key and suspect
--   skips     such records by the names of their messages.  There can be several, because
--             another message may stop the consumer before a skipped one has come again
--
-- A stream reader's stop belongs to its position, and its messages are named by their offsets.

-- A generation of 0 stands for any.
CREATE OR REPLACE FUNCTION acemq._consumer_stop(id uuid, generation bigint, stop jsonb)
RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF stop ->> 'cause' = 'held_keys' THEN
        stop := stop || jsonb_build_object('problem', acemq._too_many_keys_problem(id));
    END IF;
    UPDATE acemq.consumer c SET stopped = stop, drain_failures = NULL
    WHERE c.id = $1 AND c.on_error IN ('stop', 'hold') AND c.stream_offset IS NULL
      AND c.stopped IS NULL AND generation IN (0, c.xmin::text::bigint);
    RETURN FOUND;
END
$$;
COMMENT ON FUNCTION acemq._consumer_stop IS
    'internal: stops the consumer of a queue at a message; false if it has changed or stopped';

CREATE OR REPLACE FUNCTION acemq._consumer_use_skip(id uuid, message text) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.consumer c SET skips = nullif(c.skips - message, '{}')
    WHERE c.id = $1 AND jsonb_exists(c.skips, message);
    RETURN FOUND;
END
$$;
COMMENT ON FUNCTION acemq._consumer_use_skip IS
    'internal: forgets that a message is to be skipped; false if it was not';

CREATE OR REPLACE FUNCTION acemq._consumer_skip(caller acemq._caller, name text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name, or_operator => true);
    stop jsonb := c.stopped;
    p acemq.consumer_position;
BEGIN
    IF c.stream_offset IS NOT NULL THEN
        SELECT * INTO p FROM acemq.consumer_position WHERE consumer = c.id;
        stop := acemq._stop_record(NULL, p.error, p.stop);
        UPDATE acemq.consumer_position SET error = NULL WHERE consumer = c.id AND error IS NOT NULL;
    END IF;
    -- After a restore, the stop may not have been converted yet.
    IF acemq._is_fenced() THEN
        stop := acemq._converted_stop(stop, p.error, p.stop);
    END IF;
    IF stop ->> 'message' IS NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('consumer "%s" has not stopped at a message', name),
            HINT = 'See its state and problem in acemq.consumers.  To continue a held key without '
                   'its dead letter, call acemq.dead_letter_discard().  After any other stop, '
                   'fix the cause and call acemq.consumer_resume().';
    END IF;
    UPDATE acemq.consumer t
    SET stopped = NULL,
        skips = coalesce(t.skips, '{}')
                || jsonb_build_object(stop ->> 'message', stop - '{message, problem, awaits}'::text[])
    WHERE t.name = c.name;
END
$$;
COMMENT ON FUNCTION acemq._consumer_skip IS 'internal: consumer_skip() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq._inherit_stop(heir text, old acemq.consumer) RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.consumer
    SET stopped = coalesce(stopped, old.stopped),
        skips = coalesce(skips || old.skips, skips, old.skips)
    WHERE name = heir AND stream_offset IS NULL AND old.stream_offset IS NULL
      AND coalesce(old.stopped, old.skips) IS NOT NULL;
    IF FOUND AND old.stopped IS NOT NULL THEN
        RETURN NEXT format('it is stopped, as "%s" was', old.name);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit_stop IS
    'internal: stops a consumer where its predecessor has stopped, and returns a note on that';
