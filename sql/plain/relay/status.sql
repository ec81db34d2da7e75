-- What the relays report, in the form in which the extension reads it from shared memory.

CREATE OR REPLACE FUNCTION acemq._read_setup() RETURNS jsonb LANGUAGE sql AS $$ SELECT jsonb '{}' $$;
COMMENT ON FUNCTION acemq._read_setup IS 'internal: nothing, because there is no library to describe';

CREATE OR REPLACE FUNCTION acemq._relay_counters() RETURNS jsonb LANGUAGE sql AS $$
    SELECT coalesce(jsonb_object_agg(name, total), '{}')
    FROM (SELECT name, sum(value) AS total
          FROM (TABLE acemq.relay_totals UNION ALL SELECT key, value::bigint FROM acemq.relays, jsonb_each_text(counters)) c
          GROUP BY name) totals
$$;
COMMENT ON FUNCTION acemq._relay_counters IS 'internal: the sums of all relays'' counters';

-- Counting stops at 100,000 rows, so that polling stays cheap.  The result is empty while the outbox is locked.
CREATE OR REPLACE FUNCTION acemq._backlog() RETURNS jsonb LANGUAGE plpgsql
SET lock_timeout = '100ms' SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    RETURN to_jsonb(backlog) FROM (
        WITH pending AS NOT MATERIALIZED (SELECT * FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL),
             unscheduled AS NOT MATERIALIZED (SELECT * FROM pending WHERE not_before IS NULL OR not_before <= created_at),
             scheduled AS NOT MATERIALIZED (SELECT * FROM pending WHERE not_before > created_at)
        SELECT counted = 100000 AS pending_approximate, oldest, at - oldest AS oldest_age, held.*,
               CASE WHEN counted < 100000 OR EXISTS (SELECT FROM acemq.outbox WHERE published_at IS NOT NULL) THEN counted
                    ELSE greatest(counted, pg_stat_get_live_tuples('acemq.outbox'::regclass)) END AS pending,
               (SELECT count(*) FROM acemq.outbox WHERE retired_at IS NOT NULL) AS retired
        FROM (SELECT count(*) AS counted FROM (SELECT FROM unscheduled UNION ALL SELECT FROM scheduled LIMIT 100000) p) c,
             least((SELECT created_at FROM unscheduled ORDER BY id LIMIT 1),
                   (SELECT min(not_before) FROM scheduled WHERE not_before <= at),
                   -- A consumer's copy that the broker keeps refusing looks as if it were not due.
                   (SELECT min(created_at) FROM pending
                    WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL)) oldest
        LEFT JOIN (SELECT greatest(created_at, not_before) AS held_since,
                          concat((SELECT nullif(count(DISTINCT acemq._lane(
                                             ordering_key, ladder_due_at > at, exchange, routing_key)), 1) || ' lanes are held, the longest: '
                                  FROM acemq.outbox
                                  WHERE next_attempt_at IS NOT NULL AND coalesce(retired_at, published_at) IS NULL),
                                 format('%s is held by message "%s" for exchange "%s", routing key "%s", until %s: %s',
                                        acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key),
                                        message_id, exchange, routing_key, next_attempt_at, last_error)) AS held_by
                   FROM acemq.outbox WHERE next_attempt_at IS NOT NULL AND coalesce(retired_at, published_at) IS NULL
                   ORDER BY held_since LIMIT 1) held ON true) backlog;
EXCEPTION WHEN lock_not_available THEN
    RETURN '{}';
END $$;
COMMENT ON FUNCTION acemq._backlog IS 'internal: how many messages wait or are retired, and which lanes are held';

-- Any relay's obstacle counts, since the others wait for the messages that it holds.
CREATE OR REPLACE FUNCTION acemq._relay_problems(OUT silent text, OUT obstacle text, OUT unconfirmed text)
LANGUAGE plpgsql SET lock_timeout = '100ms' SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    lately constant timestamptz := at - interval '9 s';
BEGIN
    SELECT CASE WHEN max(seen_at) < lately THEN 'no relay has reported since ' || max(seen_at) END INTO silent FROM acemq.relays;
    SELECT min(status ->> 'obstacle'), min('the broker has not confirmed message "' || (status ->> 'unconfirmed') || '"')
    INTO obstacle, unconfirmed FROM acemq.relays WHERE seen_at >= lately AND status ->> 'state' <> 'stopped';
    IF obstacle IS NOT NULL THEN
        SELECT concat_ws('; ', obstacle, string_agg(
                   format('%s holds %s on %s', coalesce('process ' || pid, 'a prepared transaction'), mode, relation::regclass), '; '))
        INTO obstacle FROM pg_locks JOIN pg_class c ON c.oid = relation
        WHERE granted AND database = (acemq._own_identity()).database AND relnamespace = 'acemq'::regnamespace AND relkind <> 'i'
          AND (mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
               OR relname = '_claim_lock' AND mode <> 'RowShareLock');
        IF obstacle ~ ('^' || acemq._error_text('awaits_declarations') || '($|[:;])') AND EXISTS (
               SELECT FROM acemq._held_unbinds() JOIN acemq.declaration USING (revision)
               WHERE reason IS NULL AND (name IN (SELECT name FROM acemq.binding_request WHERE bound) OR EXISTS (
                   SELECT FROM acemq.declaration JOIN acemq.declaration_result USING (revision)
                   WHERE kind = 'queue' AND name IN (SELECT acemq._starting_queues())))) THEN
            obstacle := acemq._error_text('awaits_unbind')
                        || ', because another relay may still send the bind';
        END IF;
    ELSIF silent IS NULL THEN
        SELECT format(acemq._error_text('silent_relay'), name, seen_at, leased_until) INTO obstacle
        FROM acemq._due_rows(at, 1, '{}', NULL) JOIN acemq.relays ON name = leased_by WHERE seen_at < lately AND leased_until > at;
    END IF;
EXCEPTION WHEN lock_not_available THEN
    NULL;
END $$;
COMMENT ON FUNCTION acemq._relay_problems IS 'internal: why messages are not being sent although a relay seems to be connected';

CREATE OR REPLACE FUNCTION acemq._read_relay() RETURNS jsonb
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN (SELECT jsonb_strip_nulls(coalesce(r.status, '{}') || acemq._relay_counters() || acemq._backlog() || to_jsonb(f)
               || to_jsonb(p) || jsonb_build_object('relay', r.name, 'since', r.since, 'relay_state', r.status -> 'state',
                      'last_error', coalesce(problem, r.status ->> 'last_error'),
                      'last_error_at', CASE WHEN problem IS NULL THEN r.last_error_at ELSE clock_timestamp() END,
                      'state', CASE WHEN fenced THEN 'fenced' WHEN paused THEN 'paused' WHEN r.name IS NULL THEN 'starting'
                                    WHEN obstacle IS NOT NULL THEN 'blocked' ELSE r.status ->> 'state' END))
            FROM acemq._best_relay() r, acemq._fence() f, acemq._relay_problems() p, coalesce(silent, obstacle, unconfirmed) problem);
END $$;
COMMENT ON FUNCTION acemq._read_relay IS 'internal: state, counters and error texts of the relay and the scheduler';

-- The texts are those of _relay_problems(), of obstacle() in managed/service.c, and of topology_obstacle().
CREATE OR REPLACE FUNCTION acemq._obstacle_hint(obstacle text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN starts_with(obstacle, acemq._error_text('awaits_unbind'))
                THEN 'They flow again when the other relay has its answer from the broker, or 30 s after its request.'
                WHEN obstacle ~ ('^' || acemq._error_text('awaits_declarations') || '($|[:;])')
                THEN 'The broker is slow to answer, as while its queues recover after a restart.  See its log.  The relay '
                     'continues by itself.'
                WHEN starts_with(obstacle, acemq._error_text('cannot_declare'))
                THEN 'The relay opens a second connection for declarations.  See the broker''s log and its limits on connections.'
                WHEN obstacle LIKE replace(acemq._error_text('silent_relay'), '%s', '%')
                THEN 'That process is frozen, cut off or gone.  Another relay sends its messages when the lease ends.'
                ELSE 'End the transaction or fix the error that it names.  A claim also stays open while it waits for a '
                     'synchronous standby.  The relay continues by itself.' END
$$;
COMMENT ON FUNCTION acemq._obstacle_hint IS 'internal: the advice for what holds up a connected relay';
