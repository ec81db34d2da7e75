-- What acemq-relay calls for a stream reader.
--
-- The program outlives a crash or a failover, may not know whether a call has committed, and may have
-- lost its lease.  So the stored position can be behind or ahead of the messages that it holds.  Each
-- write therefore names the position that it follows, in a `step`, and the program subscribes again
-- if that is not the stored one.  A step has four elements:
--
--   1  the epoch
--   2  the offset that it follows
--   3  the offset of its last message
--   4  the fingerprint of that message

CREATE OR REPLACE FUNCTION acemq._step_follows(p acemq.consumer_position, step bigint[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT p.epoch = step[1] AND acemq._stream_reached(p.handled, p.start) = step[2] AND p.error IS NULL
$$;
COMMENT ON FUNCTION acemq._step_follows IS 'internal: whether a step of acemq-relay follows this position';

-- ---- a relay that vanishes ----

-- Each transaction that locks a position takes this lock too, which blocks nobody.  It tells such a
-- transaction from a user's open seek.
CREATE OR REPLACE FUNCTION acemq._mark_relay_transaction(id uuid) RETURNS boolean LANGUAGE sql
AS $$
    SELECT pg_catalog.pg_try_advisory_xact_lock_shared(
        'acemq.consumer_position'::regclass::oid::integer, pg_catalog.uuid_hash(id))
$$;
COMMENT ON FUNCTION acemq._mark_relay_transaction IS
    'internal: shows in pg_locks that acemq-relay works on the position of a stream reader';

-- The program sends its COMMIT with the call, so a session that waits for its client with the position
-- locked has lost that client.  No timeout of the server would end it, because a session counts as
-- active in the middle of a pipeline.  A slow handler does not wait for its client.
--
-- This runs as the login, which may see and end its own sessions.
CREATE OR REPLACE FUNCTION acemq._consume_free_position(id uuid) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    SET LOCAL ROLE NONE;
    PERFORM pg_terminate_backend(l.pid)
    FROM pg_locks l JOIN pg_stat_activity a ON a.pid = l.pid AND a.datid = l.database
    WHERE l.locktype = 'advisory' AND l.objsubid = 2 AND l.objid = uuid_hash(id)::oid
      AND l.classid = (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                       WHERE nspname = 'acemq' AND relname = 'consumer_position')
      AND a.datname = current_database() AND a.usename = session_user
      AND a.wait_event_type = 'Client' AND a.state_change < clock_timestamp() - interval '30 s';
END $$;
COMMENT ON FUNCTION acemq._consume_free_position IS
    'internal: ends a session of this login that a vanished acemq-relay has left with a position locked';

-- ---- subscribing ----

-- Whoever has locked the position may be about to move it.  There is no row if the reader has stopped.
CREATE OR REPLACE FUNCTION acemq._consume_position(id uuid)
    RETURNS TABLE (is_locked boolean, epoch bigint, handled bigint, fingerprint bigint, start text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms'
AS $$
BEGIN
    PERFORM acemq._consumer_own(id), acemq._mark_relay_transaction(id);
    PERFORM FROM acemq.consumer_position WHERE consumer = id FOR NO KEY UPDATE SKIP LOCKED;
    is_locked := NOT FOUND;
    RETURN QUERY SELECT is_locked, p.epoch, p.handled, p.fingerprint, p.start
                 FROM acemq.consumer_position p WHERE p.consumer = id AND p.error IS NULL;
END $$;
COMMENT ON FUNCTION acemq._consume_position IS 'internal: where a stream reader of this login is to subscribe';

CREATE OR REPLACE FUNCTION acemq._consume_pin(id uuid, epoch bigint, start text, fingerprint bigint)
    RETURNS boolean
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms'
AS $$
    SELECT acemq._consumer_require(start ~ '^@{0,1}[0-9]{1,18}$', 'start', start,
                                   'Only acemq-relay calls this function.');
    SELECT acemq._mark_relay_transaction(id);
    SELECT acemq._stream_pin((acemq._consumer_own(id)).id, epoch, start, fingerprint)
$$;
COMMENT ON FUNCTION acemq._consume_pin IS 'internal: _stream_pin() for a stream reader of this login';

-- ---- calls of a handler ----

-- This comes first in a call, so that a handler holds no lock while it waits for a seek.
--
-- While an old snapshot is held, the index leads through every version of the row.  So the result is
-- the row's new ctid, which the next call gets as `place`, or else in a setting.  A range of one ctid
-- prunes the page, which an equality would not.  At SERIALIZABLE it would conflict with other readers.
CREATE OR REPLACE FUNCTION acemq._consume_advance(id uuid, step bigint[], place text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    hint constant tid := nullif(coalesce(place, current_setting('acemq_handler.position', true)), '')::tid;
    ignored constant boolean := acemq._mark_relay_transaction(id);
    written tid;
BEGIN
    -- _consume_begin() hands such a call back.
    IF current_setting('transaction_read_only') = 'on' THEN
        RETURN '';
    END IF;
    IF hint IS NOT NULL AND current_setting('transaction_isolation') <> 'serializable' THEN
        UPDATE acemq.consumer_position p SET handled = step[3], fingerprint = step[4]
        WHERE p.ctid BETWEEN hint AND hint AND (p.consumer = $1) IS TRUE AND acemq._step_follows(p, step)
          AND EXISTS (SELECT FROM acemq.consumer c WHERE c.id = $1 AND c.run_as = session_user)
        RETURNING p.ctid INTO written;
    END IF;
    IF written IS NULL THEN
        UPDATE acemq.consumer_position p SET handled = step[3], fingerprint = step[4]
        WHERE p.consumer = $1 AND acemq._step_follows(p, step)
          AND EXISTS (SELECT FROM acemq.consumer c WHERE c.id = $1 AND c.run_as = session_user)
        RETURNING p.ctid INTO written;
    END IF;
    IF written IS NULL THEN
        RAISE serialization_failure USING DATATYPE = 'acemq.consumer_position',
            MESSAGE = 'the position of the stream reader has changed', HINT = 'acemq-relay subscribes again.';
    END IF;
    RETURN written;
END $$;
COMMENT ON FUNCTION acemq._consume_advance IS
    'internal: moves the position of a stream reader, or rolls the call back if it is elsewhere';

-- This does not wait.  If another transaction has the lock, the reader waits for it unsubscribed.
CREATE OR REPLACE FUNCTION acemq._lock_position(id uuid, step bigint[]) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._mark_relay_transaction(id);
    PERFORM FROM acemq.consumer_position p JOIN acemq.consumer c ON c.id = p.consumer
    WHERE p.consumer = $1 AND c.run_as = session_user AND acemq._step_follows(p, step)
    FOR NO KEY UPDATE OF p SKIP LOCKED;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq._lock_position IS
    'internal: locks the position of a stream reader of this login; false unless it is free and the step follows it';

-- After a failure, which thus costs no attempt if the call has only waited for a seek.  A duplicate
-- has no further transaction, so it moves the position here.
CREATE OR REPLACE FUNCTION acemq._consume_examine_position(id uuid, step bigint[], is_duplicate boolean)
    RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms'
AS $$
BEGIN
    IF NOT acemq._lock_position(id, step) THEN
        RETURN false;
    ELSIF is_duplicate THEN
        PERFORM acemq._consume_advance(id, step, NULL);
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._consume_examine_position IS
    'internal: whether a message that has failed is the next one of its stream reader';

CREATE OR REPLACE FUNCTION acemq._consume_halt(id uuid, step bigint[], message_id text, error text, stop text)
    RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms'
AS $$
    SELECT acemq._stream_halt(id, step[1], step[3], message_id, error, stop::jsonb)
    WHERE acemq._lock_position(id, step)
$$;
COMMENT ON FUNCTION acemq._consume_halt IS 'internal: stops a stream reader of this login before a message';

-- ---- endpoints ----

-- Asked before a request, unless the record of the message before it will find that out.
CREATE OR REPLACE FUNCTION acemq._consume_is_next(id uuid, step bigint[]) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
AS $$
BEGIN
    RETURN EXISTS (SELECT FROM acemq.consumer_position p JOIN acemq.consumer c ON c.id = p.consumer
                   WHERE p.consumer = $1 AND c.run_as = session_user AND acemq._step_follows(p, step));
END $$;
COMMENT ON FUNCTION acemq._consume_is_next IS
    'internal: whether a step follows the position of a stream reader of this login';

-- A request that was on its way during a failover can commit on a standby that lacks earlier messages.
CREATE OR REPLACE FUNCTION acemq._halt_if_ahead(id uuid, key text, step bigint[]) RETURNS void LANGUAGE sql
AS $$
    SELECT acemq._mark_relay_transaction(id);
    SELECT acemq._stream_halt(c.id, p.epoch, step[3], '', format(
        'it has taken effect before the messages from offset %s on, which the database has lost; '
        'rebuild with a second endpoint, or accept that order with acemq.consumer_resume()', reached + 1), '{}')
    FROM acemq.consumer c JOIN acemq.consumer_position p ON p.consumer = c.id
    JOIN acemq.idempotency i ON i.message_id = acemq._scoped_key(c.idempotency_scope, key),
    acemq._stream_reached(p.handled, p.start) reached
    WHERE c.id = $1 AND c.run_as = session_user AND p.epoch = step[1] AND reached < step[2]
      AND (i.state = 'CONFIRMED') IS TRUE
$$;
COMMENT ON FUNCTION acemq._halt_if_ahead IS 'internal: stops an endpoint whose route has committed a message too early';

-- _consume_record() for one message, which also moves the position.  A step that only passes over
-- messages has no key.  The result is recorded, claimed or misplaced.
--
-- `admitted_on` is the start time of the server that has admitted the message.  Another server may lack
-- the route's commit, so there the message is admitted again, and only the route's own key counts.
--
-- The key is confirmed even if the position is locked, so that the request is not repeated.
CREATE OR REPLACE FUNCTION acemq._consume_record_step(
    id uuid, keys text[], types text[], retention interval, step bigint[], admitted_on timestamptz,
    was_posted boolean) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms'
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    has_lock constant boolean := acemq._lock_position(id, step);
BEGIN
    IF admitted_on <> pg_postmaster_start_time() OR NOT (has_lock OR acemq._consume_is_next(id, step)) THEN
        PERFORM acemq._halt_if_ahead(id, keys[1], step) WHERE was_posted;
        RETURN 'misplaced';
    END IF;
    IF keys[1] IS NOT NULL THEN
        PERFORM FROM acemq._consume_record(id, keys, types, retention);
        IF FOUND AND has_lock THEN
            RETURN 'claimed';
        END IF;
    END IF;
    IF NOT has_lock THEN
        RETURN 'misplaced';
    END IF;
    UPDATE acemq.consumer_position SET handled = step[3], fingerprint = step[4] WHERE consumer = id;
    RETURN 'recorded';
END $$;
COMMENT ON FUNCTION acemq._consume_record_step IS
    'internal: confirms the key of a stream''s message that an endpoint has accepted, and moves its position';
