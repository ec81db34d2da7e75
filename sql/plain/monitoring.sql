-- What the relays report, and the functions that show it or wait for them.  Status and metrics are the extension's,
-- over other readers.

-- Without pg_read_all_stats a role cannot see when another role's transaction began, so the relays note when they
-- first saw it.  A virtual transaction id names a transaction until the server restarts.
CREATE OR REPLACE FUNCTION acemq._open_transactions() RETURNS TABLE (pid integer, key text, since timestamptz)
LANGUAGE sql AS $$
    SELECT pid, key, coalesce((SELECT min((transactions ->> key)::timestamptz) FROM acemq.relays), now())
    FROM pg_locks l JOIN pg_stat_activity a USING (pid), concat(pid, ' ', virtualxid) AS key
    WHERE virtualxid = virtualtransaction AND datname = current_database() AND pid <> pg_backend_pid()
      AND (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL)
$$;
COMMENT ON FUNCTION acemq._open_transactions IS 'internal: the transactions that hold vacuum back, and when a relay first saw each';

CREATE OR REPLACE FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.relays r WHERE (name, r.status, r.counters) = ($1, $2, $3) AND seen_at > now() - interval '3 s'
               AND seen_at > ALL (SELECT s.seen_at FROM acemq.relays s WHERE s.status ->> 'state' = 'stopped')) THEN
        RETURN;
    END IF;
    -- A malformed report is to fail here, and not in every reader.
    PERFORM jsonb_populate_record(NULL::acemq.status, $2 || $3), ARRAY(SELECT value::bigint FROM jsonb_each_text($3));
    INSERT INTO acemq.relays AS r (name, status, counters, last_error_at, transactions)
    VALUES ($1, $2, $3, CASE WHEN jsonb_exists($2, 'last_error') THEN now() END,
            (SELECT jsonb_object_agg(key, since) FROM acemq._open_transactions()))
    ON CONFLICT (name) DO UPDATE SET seen_at = excluded.seen_at, status = $2, counters = $3, transactions = excluded.transactions,
        since = CASE WHEN r.status -> 'state' = $2 -> 'state' THEN r.since ELSE excluded.since END,
        last_error_at = CASE WHEN r.status -> 'last_error' = $2 -> 'last_error' AND r.counters -> 'failed' = $3 -> 'failed'
                             THEN r.last_error_at ELSE excluded.last_error_at END;

    WITH gone AS (DELETE FROM acemq.relays r WHERE seen_at < now() - interval '1 day' RETURNING r.counters)
    INSERT INTO acemq.relay_totals AS t SELECT key, sum(value::bigint) FROM gone, jsonb_each_text(gone.counters) GROUP BY key
    ON CONFLICT (name) DO UPDATE SET value = t.value + excluded.value;
END $$;
COMMENT ON FUNCTION acemq._relay_record IS 'internal: keeps a heartbeat for acemq.status, in the plain SQL install only';

-- When one relay stops, the others report at once.  One that does not was killed earlier, and must not stand in for it.
CREATE OR REPLACE FUNCTION acemq._best_relay() RETURNS acemq.relays LANGUAGE sql AS $$
    SELECT * FROM acemq.relays WHERE seen_at > clock_timestamp() - interval '20 s' AND status ->> 'state' <> 'stopped'
        AND seen_at > ALL (SELECT seen_at FROM acemq.relays
                           WHERE status ->> 'state' = 'stopped' AND seen_at < clock_timestamp() - interval '2 s')
    ORDER BY seen_at < clock_timestamp() - interval '9 s',
             array_position('{relaying, idle, blocked, disconnected}', status ->> 'state'), seen_at DESC LIMIT 1
$$;
COMMENT ON FUNCTION acemq._best_relay IS 'internal: of the relays that still report, the one in the best state';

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
                   (SELECT min(not_before) FROM scheduled WHERE not_before <= at)) oldest
        LEFT JOIN (SELECT greatest(created_at, not_before) AS held_since,
                          format('%s is held by message "%s" until %s: %s', acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key),
                                 message_id, next_attempt_at, last_error) AS held_by
                   FROM acemq.outbox WHERE next_attempt_at IS NOT NULL ORDER BY held_since LIMIT 1) held ON true) backlog;
EXCEPTION WHEN lock_not_available THEN
    RETURN '{}';
END $$;
COMMENT ON FUNCTION acemq._backlog IS 'internal: how many messages wait or are retired, and which lane is held';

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
          AND (mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock') OR relname = '_claim_lock');
        IF obstacle ~ '^messages wait for declarations($|[:;])' AND EXISTS (
               SELECT FROM acemq._held_unbinds() JOIN acemq.declaration USING (revision) JOIN acemq.binding_request r USING (name)
               WHERE reason IS NULL AND r.bound) THEN
            obstacle := 'messages wait for an unbind, because another relay may still send the bind';
        END IF;
    ELSIF silent IS NULL THEN
        SELECT format('relay %s has not reported since %s, and its lease lasts until %s', name, seen_at, leased_until) INTO obstacle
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

CREATE OR REPLACE FUNCTION acemq._find(query text, VARIADIC tables text[]) RETURNS TABLE (count bigint, example text)
     STRICT ROWS 1
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN QUERY EXECUTE format('SELECT count(*), min(finding) FROM (%s) AS f (finding)', query);
END $$;
COMMENT ON FUNCTION acemq._find IS 'internal: counts the rows of a query as the tables'' owner, without waiting for a lock';

CREATE OR REPLACE FUNCTION acemq._metrics() RETURNS TABLE (name text, labels jsonb, value double precision)
     ROWS 50 SET jit = off
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    facts constant jsonb := CASE WHEN acemq._is_scraped('relay') THEN acemq._read_relay() ELSE acemq._relay_counters() END;
    counters constant jsonb := CASE WHEN acemq._is_scraped('relay') OR acemq._is_scraped('consumers') THEN acemq._read_counters() END;
BEGIN
    RETURN QUERY SELECT * FROM acemq._relay_metrics(facts || (counters - 'consumers')) WHERE acemq._is_scraped('relay');
    RETURN QUERY SELECT * FROM acemq._consumer_metrics(counters) WHERE acemq._is_scraped('consumers');
    RETURN QUERY SELECT * FROM acemq._queue_metrics() WHERE acemq._is_scraped('queues');
    RETURN QUERY SELECT * FROM acemq._dead_letter_metrics() WHERE acemq._is_scraped('dead_letters');
    RETURN QUERY SELECT 'acemq.topology.refused', '{}'::jsonb, count::float8 FROM acemq._refused_declarations()
                 WHERE acemq._is_scraped('problems');
    RETURN QUERY SELECT m.name, jsonb_build_object('exchange', '(other)', 'routing.key', '(other)', 'outcome', outcome),
                        greatest(m.value, 0)
                 FROM jsonb_to_record(facts) AS f (published float8, failed float8, returned float8, dropped float8, publish_us float8),
                      LATERAL (VALUES ('acemq.outbox.total', 'published', published),
                                      ('acemq.outbox.total', 'failed', failed),
                                      ('acemq.publish.total', 'confirmed', published),
                                      ('acemq.publish.duration.count', 'confirmed', published),
                                      ('acemq.publish.duration.sum', 'confirmed', publish_us / 1e6),
                                      ('acemq.publish.total', 'unroutable', returned),
                                      ('acemq.publish.total', 'failed', failed - (returned - dropped))) AS m (name, outcome, value)
                 WHERE acemq._is_scraped('events');
END $$;
COMMENT ON FUNCTION acemq._metrics() IS 'internal: the rows of acemq.metrics';

-- A process reports CLUSTER/VHOST, with an empty cluster until it has connected.  A cluster that was never named has a
-- different name on each node, like rabbit@host, so such a name tells nothing.  Up to 0.5.0 there is only a relay's URL,
-- which is of use if nothing in it is percent-encoded.
CREATE OR REPLACE FUNCTION acemq._check_vhosts() RETURNS SETOF acemq._check LANGUAGE sql AS $$
    WITH reported (process, place) AS (
        SELECT name, coalesce(status ->> 'vhost', regexp_replace(substring(status ->> 'broker' FROM '//[^/]*(/[^ %]*) '), '^/$', '//'))
        FROM acemq.relays
        WHERE seen_at > clock_timestamp() - interval '9 s' AND status ->> 'state' IN ('idle', 'relaying', 'blocked')
        UNION ALL
        SELECT process, report ->> 'vhost' FROM acemq._live_reports),
    used AS (
        SELECT min(process) AS process, substring(place FROM '/(.*)') AS vhost, substring(place FROM '^([^/@]+)/') AS cluster
        FROM reported WHERE place LIKE '%/%' GROUP BY 2, 3)
    SELECT 'virtual hosts', count(DISTINCT vhost) <= 1 AND count(DISTINCT cluster) <= 1,
        coalesce(string_agg(format('%s uses virtual host "%s"', process, vhost) || coalesce(' of cluster "' || cluster || '"', ''),
                            '; ' ORDER BY vhost, cluster), 'none is in use'),
        'Messages that are sent to one never reach the consumers of the other.  Give every acemq-relay of this database '
        'the same ACEMQ_URL, and then move the messages that have gone astray, for example with a shovel.'
    FROM used
$$;
COMMENT ON FUNCTION acemq._check_vhosts IS 'internal: checks that all processes use one virtual host of one broker';

-- A relay has one session, so it cannot report during a slow call.  Its locks show that, to any role.
CREATE OR REPLACE FUNCTION acemq._busy_relay_hint() RETURNS text LANGUAGE sql AS $$
    SELECT format('A relay is running, but its call in process %s has not ended: it is slow, or waits for a synchronous standby.  '
                  'Look for that process in pg_stat_activity, and for triggers on acemq.outbox.  Another relay would not help.', pid)
    FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE datname = current_database() AND granted AND mode <> 'AccessShareLock'
      AND (relation = 'acemq._claim_lock'::regclass OR relation = 'acemq.outbox'::regclass AND application_name = 'acemq-relay')
    ORDER BY pid LIMIT 1
$$;
COMMENT ON FUNCTION acemq._busy_relay_hint IS 'internal: the advice for a relay that is silent because a call of its has not ended';

-- The texts are those of _relay_problems(), of obstacle() in managed/service.c, and of topology_obstacle().
CREATE OR REPLACE FUNCTION acemq._obstacle_hint(obstacle text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN obstacle LIKE 'messages wait for an unbind%'
                THEN 'They flow again when the other relay has its answer from the broker, or 30 s after its request.'
                WHEN obstacle ~ '^messages wait for declarations($|[:;])'
                THEN 'The broker is slow to answer, as while its queues recover after a restart.  See its log.  The relay '
                     'continues by itself.'
                WHEN obstacle LIKE 'could not apply declarations%'
                THEN 'The relay opens a second connection for declarations.  See the broker''s log and its limits on connections.'
                WHEN obstacle LIKE 'relay %'
                THEN 'That process is frozen, cut off or gone.  Another relay sends its messages when the lease ends.'
                ELSE 'End the transaction or fix the error that it names.  A claim also stays open while it waits for a '
                     'synchronous standby.  The relay continues by itself.' END
$$;
COMMENT ON FUNCTION acemq._obstacle_hint IS 'internal: the advice for what holds up a connected relay';

CREATE OR REPLACE FUNCTION acemq.doctor() RETURNS TABLE ("check" text, ok boolean, detail text, hint text)
     ROWS 20 SET datestyle = ISO SET jit = off
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    facts constant jsonb := acemq._read_relay()
        || jsonb_build_object('transactions', (SELECT jsonb_object_agg(pid, since) FROM acemq._open_transactions()));
BEGIN
    RETURN QUERY SELECT c.name, c.ok, c.detail, CASE WHEN NOT c.ok THEN c.hint END
    FROM (SELECT 'relay' AS name, jsonb_exists(facts, 'relay') AND NOT jsonb_exists(facts, 'silent') AS ok,
                 coalesce(facts ->> 'silent', facts ->> 'relay' || ' is running', 'no relay has reported since ' || max(seen_at), 'no relay has reported yet') AS detail,
                 coalesce(acemq._busy_relay_hint(),
                          'Start "acemq-relay run".  If it runs, see its log and "acemq-relay check": it may be unable to write, '
                          'or wait for a synchronous standby.') AS hint
          FROM acemq.relays
          UNION ALL SELECT * FROM acemq._verdict('privileges',
                        CASE WHEN acemq._is_open_to_public() THEN 'PUBLIC can execute every function, as after a restore with --no-acl' END,
                        'the functions are closed to PUBLIC', 'Run the script of "acemq-relay sql" again.')
          UNION ALL SELECT * FROM acemq._check_identity(facts)
          UNION ALL SELECT * FROM acemq._check_catalogs(facts)
          UNION ALL SELECT 'broker', connected, concat_ws(': ', facts ->> 'relay_state', facts ->> CASE WHEN connected THEN 'broker' ELSE 'last_error' END),
                           'See ACEMQ_URL, the log of acemq-relay and the broker''s alarms.  The relay keeps trying.'
                    FROM (SELECT facts ->> 'relay_state' IN ('idle', 'relaying')) AS s (connected)
                    WHERE facts ->> 'state' NOT IN ('starting', 'paused', 'fenced')
          UNION ALL SELECT * FROM acemq._verdict('confirms', facts ->> 'unconfirmed', 'none is overdue',
                        'Check the broker for a network partition, or a queue that is full or has lost its quorum.')
          UNION ALL SELECT * FROM acemq._verdict('access to the outbox', facts ->> 'obstacle', 'no relay is held up',
                        acemq._obstacle_hint(facts ->> 'obstacle'))
          UNION ALL SELECT * FROM acemq._check_vhosts()
          UNION ALL SELECT * FROM acemq._check_sending(facts)
          UNION ALL SELECT * FROM acemq._check_outbox(facts) WHERE jsonb_exists(facts, 'pending') AND name <> 'access to the outbox'
          UNION ALL SELECT 'scheduler', facts ->> 'scheduler' IN ('consuming', 'off') AND facts ->> 'ladder_problems' = '0',
                           concat_ws(': ', facts ->> 'scheduler', facts ->> 'scheduler_problem'),
                           'See the log of acemq-relay.  Set ACEMQ_SCHEDULER=off if you do not use the ladder.'
                    WHERE jsonb_exists(facts, 'relay')
          UNION ALL SELECT * FROM acemq._check_queues()
          UNION ALL SELECT * FROM acemq._check_receiving() WHERE name NOT LIKE '%saga%') c;
END $$;
COMMENT ON FUNCTION acemq.doctor() IS
    'checks the installation, the relay, the broker and the tables, and gives a hint for each problem';

-- ---- waiting for a relay ----

-- A visible row whose transaction is in progress is ours.  Subtransactions have ids a little above their parent's.
CREATE OR REPLACE FUNCTION acemq._is_uncommitted(row_xmin xid) RETURNS boolean LANGUAGE sql AS $$
    SELECT CASE WHEN ahead < 1000000 THEN pg_xact_status((own + ahead)::text::xid8) = 'in progress' ELSE false END
    FROM CAST(pg_current_xact_id_if_assigned()::text AS bigint) own, int8and(row_xmin::text::bigint - own, 4294967295) ahead
$$;
COMMENT ON FUNCTION acemq._is_uncommitted IS 'internal: whether this transaction wrote a row';

-- A relay that was started just before the call has 5 s to report.
CREATE OR REPLACE FUNCTION acemq._await_relay(began timestamptz, deadline timestamptz, when_late text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    relay constant acemq.relays := acemq._best_relay();
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot wait for the relay at this isolation level',
            HINT = 'Call it at READ COMMITTED, where the relay''s commits are visible.';
    ELSIF (SELECT fenced OR paused FROM acemq._fence())
          OR relay.name IS NULL AND clock_timestamp() >= least(deadline, began + interval '5 s') THEN
        RAISE SQLSTATE 'AQ003' USING MESSAGE = 'no relay is running for this database',
            HINT = 'Start "acemq-relay run", or call acemq.relay_resume(); acemq.doctor() says which.';
    ELSIF clock_timestamp() >= deadline THEN
        RAISE SQLSTATE 'AQ004' USING MESSAGE = when_late, HINT = 'See acemq.doctor(), or pass a longer timeout.',
            DETAIL = concat('Relay ', relay.name, ' was ', relay.status ->> 'state', ' at ', relay.seen_at,
                            '. Its last error, at ' || relay.last_error_at || ': ' || (relay.status ->> 'last_error'), '.');
    END IF;
    PERFORM pg_sleep(least(0.01 + extract(epoch FROM clock_timestamp() - began) / 10, 1));
END $$;
COMMENT ON FUNCTION acemq._await_relay IS 'internal: sleeps for a moment, or raises an error if waiting is in vain';

CREATE OR REPLACE FUNCTION acemq.outbox_sweep(timeout interval DEFAULT '10 s') RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    began constant timestamptz := clock_timestamp();
    deadline constant timestamptz := began + acemq._duration('timeout', timeout, 0);
    ids bigint[];
    total bigint;
    failure text;
BEGIN
    SELECT array_agg(id), count(*) INTO ids, total FROM acemq.outbox
    WHERE retired_at IS NULL AND published_at IS NULL AND (not_before IS NULL OR not_before <= began)
      AND (pg_current_xact_id_if_assigned() IS NULL OR NOT acemq._is_uncommitted(xmin));
    LOOP
        SELECT array_agg(id), min(format('message "%s" could not be delivered: %s', message_id, last_error))
                              FILTER (WHERE retired_at IS NOT NULL OR attempts > 0 AND next_attempt_at > clock_timestamp())
        INTO ids, failure FROM acemq.outbox WHERE id = ANY (ids) AND published_at IS NULL;
        IF failure IS NOT NULL THEN
            RAISE SQLSTATE 'AQ005' USING MESSAGE = failure,
                HINT = 'It is tried again, or at once after acemq.outbox_release(); see acemq.outbox_pending and acemq.outbox_retired.';
        END IF;
        EXIT WHEN ids IS NULL;
        PERFORM acemq._await_relay(began, deadline, format('not everything was sent in time: %s of %s messages left', cardinality(ids), total));
    END LOOP;
    RETURN total;
END $$;
COMMENT ON FUNCTION acemq.outbox_sweep(interval) IS
    'waits until all messages that are committed and due have been sent, and returns how many it waited for';

CREATE OR REPLACE FUNCTION acemq.topology_wait(timeout interval = '10 s') RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    began constant timestamptz := clock_timestamp();
    deadline constant timestamptz := began + acemq._duration('timeout', timeout, 1);
    refused acemq.topology;
BEGIN
    IF EXISTS (SELECT FROM acemq.declaration WHERE acemq._is_uncommitted(xmin)) THEN
        PERFORM acemq._warn('the declarations of this transaction are not applied until it commits',
                            'Call acemq.topology_wait() after the commit.', code => 'active_sql_transaction');
    END IF;
    WHILE EXISTS (SELECT FROM acemq.declaration
                  WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result) AND NOT acemq._is_uncommitted(xmin)) LOOP
        PERFORM acemq._await_relay(began, deadline, 'could not apply the declarations in time');
    END LOOP;
    SELECT * INTO refused FROM acemq.topology WHERE state = 'refused' ORDER BY kind = 'binding', kind, name LIMIT 1;
    IF FOUND THEN
        RAISE SQLSTATE 'AQ006' USING MESSAGE = format('the broker refused %s "%s": %s', refused.kind, refused.name, refused.error),
            HINT = 'Declare it with other values, or call acemq.undeclare().  The relay tries again within a minute.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq.topology_wait IS
    'waits until the broker has applied all committed declarations, and raises an error if it refuses one';
