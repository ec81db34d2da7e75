-- For a relay outside the server: claim, publish, report.  It holds a lease, not
-- a lock: no transaction is open during network I/O, and when it vanishes its rows are
-- free again after the lease.
--
-- All times are the server's.  The in-server relay respects leases that have
-- not run out, whenever it runs.
--
-- Every statement on the table goes through _on_outbox() or _settle_leased(): see sql/extension/outbox/hooks.sql.

CREATE OR REPLACE FUNCTION acemq._lane(ordering_key text, on_ladder boolean, exchange text, routing_key text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN ordering_key IS NOT NULL THEN 'ordering key ' || ordering_key
                WHEN on_ladder THEN 'exchange acemq.schedule'
                WHEN exchange <> '' THEN 'exchange ' || exchange
                ELSE 'queue ' || routing_key END
$$;
COMMENT ON FUNCTION acemq._lane IS 'internal: the name of a message''s lane';

-- Two claims that do not see each other's leases could not keep the order of a lane, so a claim locks this view.
-- ANALYZE and VACUUM would take the same lock on a table, and any role can take an advisory lock.  The mode needs no
-- transaction id, so an idle poll writes nothing.  A relay's other calls lock it in ROW SHARE mode, which keeps no claim
-- out, before they lock leased rows.
CREATE OR REPLACE VIEW acemq._claim_lock AS SELECT;
-- COMMENT takes the same lock, and an upgrade must not wait for a claim while it holds other locks.
DO $$
BEGIN
    IF obj_description('acemq._claim_lock'::regclass, 'pg_class') IS NULL THEN
        COMMENT ON VIEW acemq._claim_lock IS 'internal: locked by the one transaction that claims messages or declarations';
    END IF;
END
$$;

CREATE OR REPLACE FUNCTION acemq._begin_claim() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE NOWAIT;
    -- A producer's commit may not be durable yet.  This one flushes past it, and waits for synchronous standbys.
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        SET LOCAL synchronous_commit = on;
    END IF;
    RETURN true;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._begin_claim IS 'internal: makes this the only claiming transaction; false if there is another';

CREATE OR REPLACE FUNCTION acemq._relay_name(relay text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF relay IS NULL THEN
        RETURN acemq._session_name();
    ELSIF btrim(relay, E' \t\r\n') COLLATE "C" = '' THEN
        PERFORM acemq._require_text('relay', '');
    END IF;
    RETURN relay;
END $$;
COMMENT ON FUNCTION acemq._relay_name IS 'internal: the checked name of a relay, or its default';

-- Rows go out by id, and a scheduled row as if it had been added when it became due.  A row holds its lane if it backs
-- off, is locked, is leased to another relay, or has an ordering key.  The query looks at the first rows only.  If too
-- few are free, it looks at four times as many, and skips the lanes that it has found to be held.  Rows with
-- encoded properties do not fit the result of outbox_claim().
CREATE OR REPLACE FUNCTION acemq._claim_candidates(at timestamptz, relay text, batch integer, OUT ids bigint[], OUT lanes text[])
LANGUAGE plpgsql SET enable_sort = off SET jit = off AS $$
DECLARE
    wanted bigint := 2 * batch + 50;
    seen bigint;
    held text[] := '{}';
    newly_held text[];
BEGIN
    LOOP
        SELECT * INTO ids, lanes, newly_held, seen FROM acemq._on_outbox($q$
            WITH waiting AS NOT MATERIALIZED (
                SELECT id::bigint, created_at, not_before, ordering_key IS NOT NULL AS is_strict, xmax <> '0' AS maybe_locked,
                       CASE WHEN ordering_key IS NOT NULL THEN 'k' || ordering_key WHEN ladder_due_at IS NOT NULL THEN 'eacemq.schedule'
                            WHEN exchange <> '' THEN 'e' || exchange ELSE 'q' || routing_key END COLLATE "C" AS lane,
                       leased_until > at IS TRUE AS is_leased,
                       (attempts > 0 AND next_attempt_at > at AND next_attempt_at <= ($1 ->> 'latest')::timestamptz
                        OR leased_until > at AND leased_by IS DISTINCT FROM $1 ->> 'relay') IS TRUE AS waits
                FROM acemq.outbox, (SELECT ($1 ->> 'at')::timestamptz) AS clock (at)
                WHERE retired_at IS NULL AND published_at IS NULL AND properties IS NULL),
            pending AS NOT MATERIALIZED (
                SELECT * FROM waiting WHERE lane NOT IN (SELECT jsonb_array_elements_text($1 -> 'held'))
                                         OR id IN (SELECT jsonb_array_elements_text($1 -> 'free')::bigint)),
            due AS (
                (SELECT *, max(created_at) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS place FROM pending
                 WHERE not_before IS NULL OR not_before <= created_at ORDER BY id LIMIT ($1 -> 'wanted')::bigint)
                UNION ALL
                (SELECT *, not_before FROM pending WHERE not_before > created_at AND not_before <= ($1 ->> 'at')::timestamptz
                 ORDER BY not_before, id LIMIT ($1 -> 'wanted')::bigint)
                ORDER BY place, id LIMIT ($1 -> 'wanted')::bigint),
            probed AS MATERIALIZED (
                SELECT *, waits OR CASE WHEN maybe_locked AND NOT is_leased
                    THEN NOT EXISTS (SELECT FROM acemq.outbox o WHERE o.id = due.id FOR UPDATE SKIP LOCKED) ELSE false END AS holds
                FROM due),
            judged AS (
                SELECT *, NOT (is_leased OR holds) AND bool_or(holds OR is_strict) OVER (
                    PARTITION BY lane ORDER BY place, id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) IS NOT TRUE AS is_free
                FROM probed)
            SELECT array_agg(id ORDER BY place, id) FILTER (WHERE is_free),
                   array_agg(lane ORDER BY place, id) FILTER (WHERE is_free),
                   array_agg(DISTINCT lane) FILTER (WHERE holds OR is_strict), count(*)
            FROM judged
            $q$, jsonb_build_object('at', at, 'relay', relay, 'wanted', wanted, 'held', held, 'free', coalesce(ids, '{}'),
                                    'latest', acemq._latest_back_off(at)))
            AS r (ids bigint[], lanes text[], held text[], seen bigint);
        EXIT WHEN seen < wanted OR cardinality(ids) >= batch;
        wanted := 4 * wanted;
        held := held || newly_held;
    END LOOP;
    ids := coalesce(ids[1:batch], '{}');
    lanes := lanes[1:batch];
END $$;
COMMENT ON FUNCTION acemq._claim_candidates IS 'internal: the next messages that outbox_claim() may lease, and their lanes';

-- A relay whose lease has run out may still report, as long as nobody else has taken the row.
CREATE OR REPLACE FUNCTION acemq._lock_leased(id bigint, relay text) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    attempts integer;
BEGIN
    PERFORM acemq._require('id', id);
    SELECT * INTO attempts FROM acemq._on_outbox($q$
        SELECT attempts::integer FROM acemq.outbox
        WHERE id = ($1 -> 'id')::bigint AND leased_by = $1 ->> 'relay' AND coalesce(retired_at, published_at) IS NULL FOR UPDATE
        $q$, jsonb_build_object('id', id, 'relay', acemq._relay_name(relay))) AS r (n integer);
    RETURN CASE WHEN FOUND AND acemq._outbox_not_fetched(ARRAY[id]) <> '{}' THEN attempts END;
END $$;
COMMENT ON FUNCTION acemq._lock_leased IS 'internal: locks a message and returns its attempts; NULL if the lease is not held';

CREATE OR REPLACE FUNCTION acemq._change_leased(statement text, id bigint, arguments jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM acemq._on_outbox(statement || $q$ WHERE id = ($1 -> 'id')::bigint RETURNING true $q$,
                                  arguments || jsonb_build_object('id', id)) AS r (done boolean);
    IF NOT FOUND THEN
        RAISE triggered_data_change_violation USING HINT = 'Look at what has been put on table acemq.outbox.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being changed or removed';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._change_leased IS 'internal: completes an UPDATE or DELETE for one locked message, and runs it';

CREATE OR REPLACE FUNCTION acemq._count_failure(id bigint, attempts integer, reason text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    next_attempt_at timestamptz;
BEGIN
    SELECT acemq._back_off_end(abs(attempts), NULL, clock_timestamp(), retry_delay, retry_delay_max)
    INTO next_attempt_at FROM acemq._relay_settings() WHERE attempts + 1 < max_attempts OR EXISTS (
        SELECT FROM acemq._on_outbox('SELECT ordering_key IS NOT NULL FROM acemq.outbox WHERE id = $1::bigint',
                                     to_jsonb(id)) AS r (has_key boolean) WHERE has_key);
    reason := acemq._shortened(reason COLLATE "default", 1023);
    WHILE octet_length(reason) > 1023 LOOP
        reason := left(reason, -1);
    END LOOP;
    PERFORM acemq._change_leased($q$
        UPDATE acemq.outbox
        SET attempts = CASE WHEN attempts < 0 THEN -attempts ELSE attempts + 1 END, last_error = $1 ->> 'reason',
            next_attempt_at = CASE WHEN attempts < 0 THEN next_attempt_at ELSE ($1 ->> 'next')::timestamptz END,
            retired_at = CASE WHEN $1 ->> 'next' IS NULL THEN clock_timestamp() END, leased_until = NULL, leased_by = NULL
        $q$, id, jsonb_build_object('reason', reason, 'next', next_attempt_at));
    PERFORM acemq._outbox_note(ARRAY[id], -(next_attempt_at IS NULL)::integer, (next_attempt_at IS NULL)::integer, false);
END $$;
COMMENT ON FUNCTION acemq._count_failure IS 'internal: ends the lease of a locked message with a back-off, or retires it';

-- acemq.outbox_claim: lease messages that may go out now.
--
--   batch   1 to 10,000
--   lease   how long they are ours; longer than the relay needs to publish a batch
--           and have it confirmed
--   relay   who holds the lease, at most any text; NULL: a name of this session,
--           so give one where a pooler may hand the next call to another session
--
-- Rows come in the order in which they should be published, and a lane is
-- passed over while an earlier row of it backs off, is locked or leased to another relay;
-- of an ordering_key at most one row is out at a time.  Claims are one at a time: while
-- another claim, or one of acemq-relay, is open the result is empty, so commit before publishing.
--
--   headers      all that go on the wire, the reserved ones included.  In AMQP terms
--                x-acemq-version and -attempt are I, other whole numbers l, other numbers d
--   expiration   milliseconds; the property is its decimal text; NULL: absent
--   attempts     failed attempts so far
--   persistent   delivery mode 2, else 1
--
-- A message scheduled with via => 'ladder' comes as it goes onto the rung that fits at this moment:
-- exchange acemq.schedule, the rung's name as the routing key, the x-schedule- headers.
--
-- Publish mandatory, wait for the confirm, then report each row.
--
--   22023   batch or lease out of range, relay empty
--   55000   the relay in the server serves this database, or it is fenced
CREATE OR REPLACE FUNCTION acemq.outbox_claim(
    batch integer DEFAULT 100, lease interval DEFAULT '60 s', relay text DEFAULT NULL)
RETURNS TABLE (
    id bigint, message_id text, exchange text, routing_key text, content_type text, headers jsonb, body bytea,
    priority integer, expiration bigint, reply_to text, attempts integer, persistent boolean)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp ROWS 100
    SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    until constant timestamptz := at + acemq._duration('lease', lease, 1);
    ids bigint[];
    lanes text[];
    locked bigint[];
    leased bigint[] := '{}';
    failed_lanes text[] := '{}';
    o record;
    rung text;
BEGIN
    relay := acemq._relay_name(relay);
    PERFORM acemq._require('batch', batch);
    IF batch NOT BETWEEN 1 AND 10000 THEN
        PERFORM acemq._refuse('22023', 'batch', 'is out of range', 'Pass a number between 1 and 10000.');
    END IF;
    PERFORM acemq._check_may_claim();
    IF NOT acemq._begin_claim() THEN
        RETURN;
    END IF;

    -- A row may have changed before we have its lock, so the conditions are repeated.
    SELECT * INTO ids, lanes FROM acemq._claim_candidates(at, relay, batch);
    SELECT acemq._outbox_not_fetched(r.ids) INTO locked FROM acemq._on_outbox($q$
        SELECT ARRAY(SELECT id::bigint FROM acemq.outbox
                     WHERE id = ANY (($1 ->> 'ids')::bigint[]) AND coalesce(retired_at, published_at) IS NULL
                       AND coalesce(not_before <= greatest(($1 ->> 'at')::timestamptz, created_at), true)
                       AND (greatest(leased_until, CASE WHEN attempts > 0 AND next_attempt_at <= ($1 ->> 'latest')::timestamptz
                                                        THEN next_attempt_at END) > ($1 ->> 'at')::timestamptz) IS NOT TRUE
                     ORDER BY id FOR UPDATE SKIP LOCKED)
        $q$, jsonb_build_object('ids', ids::text, 'at', at, 'latest', acemq._latest_back_off(at))) AS r (ids bigint[]);

    -- A row that we could not have holds its lane.
    FOR o IN
        SELECT r.*, c.lane
        FROM (SELECT u.*, bool_and(u.id = ANY (locked)) OVER (PARTITION BY lane COLLATE "C" ORDER BY place) AS is_free
              FROM unnest(ids, lanes) WITH ORDINALITY AS u (id, lane, place)) c
        JOIN acemq._on_outbox($q$
            SELECT id::bigint, message_id::text, exchange::text, routing_key::text, content_type::text, headers::jsonb, body::bytea,
                   priority::integer, expiration::bigint, reply_to::text, attempts::integer, persistent::boolean, type::text,
                   version::integer, correlation_id::text, causation_id::text, origin::text, created_at::timestamptz,
                   ordering_key::text, ladder_due_at::timestamptz,
                   greatest(not_before, ladder_due_at, CASE WHEN attempts = 0 THEN next_attempt_at END)::timestamptz
            FROM acemq.outbox WHERE id = ANY (($1 #>> '{}')::bigint[])
            $q$, to_jsonb(locked::text))
             AS r (id bigint, message_id text, exchange text, routing_key text, content_type text, headers jsonb, body bytea,
                   priority integer, expiration bigint, reply_to text, attempts integer, persistent boolean, type text,
                   version integer, correlation_id text, causation_id text, origin text, created_at timestamptz,
                   ordering_key text, ladder_due_at timestamptz, due_at timestamptz) USING (id)
        WHERE is_free ORDER BY place
    LOOP
        CONTINUE WHEN o.lane COLLATE "C" = ANY (failed_lanes);
        rung := CASE WHEN o.ladder_due_at > at THEN acemq._rung_for(o.ladder_due_at, at) END;
        -- A row that was inserted directly may be unfit to send.  That fails the row, not the claim.
        BEGIN
            IF num_nulls(o.message_id, o.exchange, o.routing_key, o.content_type, o.body) > 0 THEN
                RAISE null_value_not_allowed USING MESSAGE = 'a column that every message needs is null';
            END IF;
            IF o.headers IS NOT NULL THEN
                PERFORM acemq._check_stored_headers(o.headers);
            END IF;
            headers := acemq._envelope(acemq._with_ordering_key(o.headers, o.ordering_key),
                o.message_id, o.type, o.version, o.correlation_id, o.causation_id, o.origin,
                o.reply_to, o.created_at, o.exchange, o.routing_key, o.content_type, CASE WHEN rung IS NOT NULL THEN o.ladder_due_at END);
            IF o.due_at > o.created_at THEN
                headers := headers || jsonb_build_object('x-acemq-due-at', floor(extract(epoch FROM o.due_at) * 1000));
            END IF;
            IF getdatabaseencoding() <> 'UTF8' THEN
                PERFORM convert_to(headers::text, 'UTF8');
            END IF;
        EXCEPTION WHEN data_exception OR syntax_error_or_access_rule_violation OR program_limit_exceeded THEN
            PERFORM acemq._count_failure(o.id, o.attempts, SQLERRM);
            failed_lanes := failed_lanes || o.lane;
            CONTINUE;
        END;
        leased := array_append(leased, o.id);
        -- Assignments, because a query for each row would cost more than all the rest.
        id := o.id;
        message_id := o.message_id;
        exchange := CASE WHEN rung IS NULL THEN o.exchange ELSE 'acemq.schedule' END;
        routing_key := coalesce(rung, o.routing_key);
        content_type := CASE WHEN rung IS NULL THEN o.content_type ELSE 'application/octet-stream' END;
        body := o.body;
        priority := acemq._sent_priority(o.priority::smallint, o.ordering_key);
        expiration := o.expiration;
        reply_to := o.reply_to;
        attempts := abs(o.attempts);
        persistent := o.persistent;
        RETURN NEXT;
    END LOOP;
    PERFORM acemq._keep_sent_payloads(leased);

    -- A message that is due has left the ladder for good, also if it fails at its target.
    PERFORM FROM acemq._on_outbox($q$
        UPDATE acemq.outbox SET leased_until = ($1 ->> 'until')::timestamptz, leased_by = $1 ->> 'relay',
                                ladder_due_at = CASE WHEN ladder_due_at > ($1 ->> 'at')::timestamptz THEN ladder_due_at END
        WHERE id = ANY (($1 ->> 'ids')::bigint[]) RETURNING true
        $q$, jsonb_build_object('ids', leased::text, 'at', at, 'until', until, 'relay', relay)) AS r (done boolean);
END $$;
COMMENT ON FUNCTION acemq.outbox_claim(integer, interval, text) IS
    'returns messages that are ready to be sent, and leases them to the caller, which is a relay outside the server';

-- acemq.outbox_mark_published: the broker has confirmed it, and did not return it.
--
--   relay   as in the claim
--
-- False if the lease is no longer held by that relay: another one has the row,
-- or it is gone.  The row is deleted, or kept for acemq.outbox_retention.
CREATE OR REPLACE FUNCTION acemq.outbox_mark_published(id bigint, relay text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._require('id', id);
    END IF;
    RETURN acemq._settle_leased(id, acemq._relay_name(relay COLLATE "default"));
END $$;
COMMENT ON FUNCTION acemq.outbox_mark_published(bigint, text) IS
    'reports that the broker has confirmed a leased message. Returns false if the message is gone or another relay has it';

-- acemq.outbox_mark_failed: the broker returned it, refused it, or closed the channel because of it.
--
--   reason   kept as last_error, cut at 1,023 bytes
--
-- Costs an attempt: the row is tried again after acemq.retry_delay, doubled each
-- time up to acemq.retry_delay_max, and retired after acemq.max_attempts unless it
-- has an ordering key.  Do not report a lost connection: let the lease run out.  False as above.
CREATE OR REPLACE FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    attempts integer;
BEGIN
    PERFORM acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    attempts := acemq._lock_leased(id, relay);
    PERFORM acemq._count_failure(id, attempts, reason) WHERE attempts IS NOT NULL;
    RETURN attempts IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq.outbox_mark_failed(bigint, text, text) IS
    'reports a failed attempt to publish a leased message. Returns false if the message is gone or another relay has it';
