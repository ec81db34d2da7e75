-- How acemq-relay leases messages, in the extension and in the plain SQL install.  This and
-- relay_report.sql are the batch forms of outbox_claim() and its reports, and use the same leases.
--
-- The functions of all files relay_*.sql expect READ COMMITTED.  Their lock timeout is below the
-- default deadlock_timeout, so that in a deadlock with a migration the relay gives way.
--
-- The outbox grows and shrinks faster than its statistics, so the functions that read it fix their
-- plans, and join nothing to it: a planner that takes it for empty would read all of it for each
-- row of the other side.

-- Unlike outbox_claim() it may return several rows of an ordering key.  Each install's
-- choose_messages.sql selects them.
--
--   batch     the free room in the relay's window, as is max_bytes
--   holding   the rows that the relay has already.  Others with its name are from a claim whose
--             answer was lost
--   stalled   those of them that get no confirm, and rows that it has released because of a hold on
--             their route
--   sweep     `next_sweep` of the relay's last claim (sql/plain/relay/sweep.sql)
--
-- The first two columns are about the claim as a whole.  If either is set, they come in a first row
-- that has no message.  `must_declare` says that pending declarations have to be applied before any
-- message is leased.  managed/send/sender.c reads the columns by position.
CREATE OR REPLACE FUNCTION acemq._relay_claim(
    relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    bookmark jsonb, sweep jsonb)
RETURNS TABLE (
    next_sweep text, must_declare boolean,
    id bigint, lane text, is_strict boolean, doubted boolean, leased_before boolean, now timestamptz,
    created_at timestamptz, due_at timestamptz, ladder_due_at timestamptz, message_id text,
    exchange text, routing_key text, content_type text, type text, version integer,
    correlation_id text, causation_id text, origin text, reply_to text, priority smallint,
    expiration text, persistent boolean, mandatory boolean, headers jsonb, properties bytea, body bytea)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms'
SET jit = off SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
SET enable_bitmapscan = off SET enable_sort = off SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
    fence record;
    ids bigint[];
    old_leases timestamptz[];
    chosen record;
    lease_end timestamptz;
    sorted_ids bigint[]; -- for width_bucket(), which is a binary search
    places bigint[]; -- the position of each of those in `ids` and `old_leases`
BEGIN
    PERFORM acemq._relay_check_allowed();
    PERFORM acemq._fence_if_gone_back(relay, bookmark -> 'heartbeats');
    fence := acemq._fence();
    IF fence.fenced OR fence.paused THEN
        RETURN;
    END IF;
    -- It waits, so that a claim that stays open is an error, which the relay reports, and not an
    -- empty outbox.
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    PERFORM acemq._begin_claim();
    -- The relay has to see the warning of a commit that gave up waiting for a standby.
    SET LOCAL client_min_messages = warning;
    -- One that vanishes before the commit must not keep the lock.
    SET LOCAL tcp_user_timeout = '30s';
    SET LOCAL tcp_keepalives_idle = '10s';

    chosen := acemq._choose_messages(at, relay, batch, max_bytes, holding, stalled, bookmark, sweep);
    ids := chosen.ids;
    old_leases := chosen.old_leases;
    next_sweep := chosen.sweep;
    -- After the rows, so that it sees what was committed with them.
    must_declare := EXISTS (SELECT FROM acemq.declaration
                            WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result));
    IF must_declare OR next_sweep IS NOT NULL THEN
        RETURN NEXT;
    END IF;

    IF ids <> '{}' AND NOT must_declare THEN
        lease_end := clock_timestamp() + lease;
        SELECT array_agg(id), array_agg(place) INTO sorted_ids, places
        FROM (SELECT * FROM unnest(ids) WITH ORDINALITY AS c (id, place) ORDER BY id) sorted;
        RETURN QUERY
        WITH leased AS (
            UPDATE acemq.outbox o SET leased_by = relay, leased_until = lease_end
            WHERE o.id = ANY (ids) AND coalesce(retired_at, published_at) IS NULL
            RETURNING o.*, places[width_bucket(o.id::bigint, sorted_ids)] AS place)
        SELECT NULL::text, false, id, acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key),
               ordering_key IS NOT NULL,
               -- A doubted message goes alone.  After these errors that would only slow down many
               -- keys: they close no channel, or the relay probes the exchange anyway.
               CASE WHEN next_attempt_at IS NULL AND attempts = 0 THEN false
                    ELSE (ordering_key IS NOT NULL AND last_error ^@ ANY (ARRAY[
                              acemq._error_text('returned'), acemq._error_text('nacked'),
                              acemq._error_text('channel_closed') || ': NOT_FOUND'])) IS NOT TRUE END,
               old_leases[place] IS NOT NULL, at, created_at, greatest(created_at, not_before),
               ladder_due_at, message_id, exchange, routing_key, content_type, type, version,
               correlation_id, causation_id, origin, reply_to,
               acemq._sent_priority(priority, ordering_key), expiration::text, persistent, mandatory,
               CASE WHEN properties IS NOT NULL THEN headers
                    WHEN reply_to <> '' AND jsonb_typeof(headers) = 'object'
                    THEN acemq._with_ordering_key(headers - 'acemq-reply-to', ordering_key)
                    ELSE acemq._with_ordering_key(headers, ordering_key) END,
               properties, body
        FROM leased ORDER BY place;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_claim IS 'internal: leases a batch of messages to acemq-relay';
