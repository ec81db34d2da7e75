-- The plain install's doctor().  Most of its checks are in sql/common/monitoring/doctor.sql.

-- A process reports CLUSTER/VHOST, with an empty cluster until it has connected.  A cluster that was never named has a
-- different name on each node, like rabbit@host, so such a name tells nothing.
CREATE OR REPLACE FUNCTION acemq._check_vhosts() RETURNS SETOF acemq._check LANGUAGE sql AS $$
    WITH reported (process, place) AS (
        SELECT name, status ->> 'vhost'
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

-- acemq.status shows the relay that is in the best state, but the errors of every one count.
CREATE OR REPLACE FUNCTION acemq._chore_errors() RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN (
        WITH live AS (
            SELECT name, since, status, status ->> 'state' AS state FROM acemq.relays
            WHERE seen_at > clock_timestamp() - interval '9 s' AND status ->> 'state' <> 'stopped')
        SELECT coalesce(jsonb_object_agg(key, format('%s (relay %s)', value, name) ORDER BY name), '{}')
        FROM (SELECT name, key, value FROM live, jsonb_each_text(status) WHERE starts_with(key, 'cannot_')
              UNION ALL
              SELECT name, 'cannot_stand_in', status ->> 'last_error' FROM live
              WHERE state = 'disconnected' AND since < clock_timestamp() - interval '1 minute'
                AND EXISTS (SELECT FROM live WHERE state IN ('idle', 'relaying'))) errors);
END $$;
COMMENT ON FUNCTION acemq._chore_errors IS 'internal: what the running relays keep failing at';

CREATE OR REPLACE FUNCTION acemq.doctor() RETURNS TABLE ("check" text, ok boolean, detail text, hint text)
     ROWS 20 SET datestyle = ISO SET jit = off
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    facts constant jsonb := acemq._read_relay() || acemq._chore_errors()
        || jsonb_build_object('transactions', (SELECT jsonb_object_agg(pid, since) FROM acemq._open_transactions()));
BEGIN
    RETURN QUERY SELECT c.name, c.ok,
        CASE WHEN c.ok AND NOT jsonb_exists(facts, 'relay')
                  AND c.name IN ('confirms', 'access to the outbox', 'background jobs')
             THEN 'not checked: no relay reports' ELSE c.detail END,
        CASE WHEN NOT c.ok THEN c.hint END
    FROM (SELECT 'relay' AS name, jsonb_exists(facts, 'relay') AND NOT jsonb_exists(facts, 'silent') AS ok,
                 coalesce(facts ->> 'silent', facts ->> 'relay' || ' is running', 'no relay has reported since ' || max(seen_at), 'no relay has reported yet') AS detail,
                 coalesce(acemq._busy_relay_hint(),
                          'Start "acemq-relay run".  If it runs, see its log and "acemq-relay check": it may be unable to write, '
                          'or wait for a synchronous standby.  For a snapshot or a restored backup, read docs/operating/backups.md '
                          'first, because it would send and consume like the original.') AS hint
          FROM acemq.relays
          UNION ALL SELECT * FROM acemq._check_privileges(
                        CASE WHEN acemq._is_open_to_public() THEN 'PUBLIC can execute every function, as after a restore with --no-acl' END)
          UNION ALL SELECT * FROM acemq._check_identity(facts)
          UNION ALL SELECT * FROM acemq._check_catalogs(facts)
          UNION ALL SELECT 'broker', connected, concat_ws(': ', facts ->> 'relay_state', facts ->> CASE WHEN connected THEN 'broker' ELSE 'last_error' END),
                           'See ACEMQ_URL and ACEMQ_PASSWORD_FILE, the log of acemq-relay, and the '
                           'broker''s alarms.  The relay keeps trying.'
                    FROM (SELECT facts ->> 'relay_state' IN ('idle', 'relaying')) AS s (connected)
                    WHERE facts ->> 'state' NOT IN ('starting', 'paused', 'fenced')
          UNION ALL SELECT * FROM acemq._verdict('confirms', facts ->> 'unconfirmed', 'none is overdue',
                        'Check the broker for a network partition, or a queue that is full or has lost its quorum.')
          UNION ALL SELECT * FROM acemq._verdict('access to the outbox', facts ->> 'obstacle', 'no relay is held up',
                        acemq._obstacle_hint(facts ->> 'obstacle'))
          UNION ALL SELECT * FROM acemq._check_vhosts()
          UNION ALL SELECT * FROM acemq._check_sending(facts)
          UNION ALL SELECT * FROM acemq._check_outbox(facts) WHERE jsonb_exists(facts, 'pending') AND name <> 'access to the outbox'
          UNION ALL SELECT 'scheduler', facts ->> 'scheduler' IN ('consuming', 'off') AND facts ->> 'ladder_problems' = '0' AND circling IS NULL,
                           concat_ws(': ', facts ->> 'scheduler', coalesce(circling, facts ->> 'scheduler_problem')),
                           CASE WHEN circling IS NOT NULL THEN acemq._circling_hint()
                                ELSE 'See the log of acemq-relay.  Set ACEMQ_SCHEDULER=off if you do not use the ladder.' END
                    FROM jsonb_extract_path_text(facts, 'cannot_pass_on') AS circling
                    WHERE jsonb_exists(facts, 'relay')
          UNION ALL SELECT * FROM acemq._check_chores(facts)
          UNION ALL SELECT * FROM acemq._check_topology(facts)
          UNION ALL SELECT * FROM acemq._check_with_counts(facts)) c;
END $$;
COMMENT ON FUNCTION acemq.doctor() IS
    'checks the installation, the relay, the broker and the tables, and gives a hint for each problem';
