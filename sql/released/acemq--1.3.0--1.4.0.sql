-- complain if this script is sourced in psql instead of by ALTER EXTENSION
\echo Use "ALTER EXTENSION acemq UPDATE" to load this file. \quit

-- See placeholders.sql.
DO $$
DECLARE
    placeholder regprocedure;
BEGIN
    FOR placeholder IN
        SELECT oid FROM pg_proc
        WHERE pronamespace = 'acemq'::regnamespace AND obj_description(oid, 'pg_proc') = 'internal: a placeholder for older dumps'
    LOOP
        EXECUTE format('DROP FUNCTION %s', placeholder);
    END LOOP;
END
$$;

-- The end of this script must tell its own objects from these, whose privileges are the user's.
CREATE TABLE acemq._before_update AS
SELECT tableoid || '/' || oid AS object FROM pg_namespace WHERE nspname = 'acemq'
UNION ALL SELECT tableoid || '/' || oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_type WHERE typnamespace = 'acemq'::regnamespace;
DO $$ DECLARE installed_release constant integer[] := string_to_array('1.3.0', '.'); BEGIN
-- Whether a CREATE OR REPLACE VIEW statement would change its view.  It is tried under another name,
-- and rolled back.  The end of the script drops this function.
CREATE FUNCTION acemq._changes_view(statement text) RETURNS boolean LANGUAGE plpgsql AS $function$
DECLARE
    name constant text := split_part(statement, ' ', 5);
    is_same boolean := false;
BEGIN
    IF to_regclass(name) IS NULL THEN
        RETURN true;
    END IF;
    EXECUTE regexp_replace(statement, name, 'acemq._trial_view');
    SELECT count(DISTINCT (pg_get_viewdef(oid), reloptions)) = 1 INTO is_same
    FROM pg_class WHERE oid IN (to_regclass(name), to_regclass('acemq._trial_view'));
    RAISE raise_exception;
-- The statement may need a column or function that the script has yet to add.
EXCEPTION WHEN raise_exception OR syntax_error_or_access_rule_violation THEN
    RETURN NOT is_same;
END
$function$;

-- Take the locks first, and all of them or none: those of the views that change, and of the tables
-- that the missing migrations alter.
--
-- Transactions that overlap never leave a relation free, so an attempt must wait until the running ones have ended.  New
-- ones wait meanwhile.  Each attempt therefore waits longer than the last, and is followed by a pause of its own length.
-- The caller's lock_timeout limits the whole wait.
--
-- Waiting for one lock while holding another can close a cycle.  A session looks for a deadlock
-- once, when it has waited for deadlock_timeout, and fails if it finds one.  So such a wait ends
-- before the next session is due to look.
DECLARE
    -- Whether each table can still be read.  It can if it only gets a new index or trigger.
    is_readable constant jsonb := (
        SELECT jsonb_object_agg(name, readable) FROM (
            SELECT name, bool_and(readable) AS readable FROM (VALUES
                ('{0, 4, 0}', false, '{consumer, identity, relays, saga_run}'),
                ('{0, 5, 0}', false, '{consumer, declaration, saga_run}'),
                ('{0, 6, 0}', false, '{_consumer_call, dead_letter, deploy, deploy_item, saga_run, settings}'),
                ('{0, 7, 0}', false, '{deploy_claim}'),
                -- Only the plain install has settings, and only its outbox gets indexes.
                ('{0, 8, 0}', true, CASE WHEN to_regclass('acemq.settings') IS NOT NULL THEN '{outbox, settings}' END),
                ('{0, 8, 0}', false, '{catalog_state}'),
                ('{0, 9, 0}', true, '{dead_letter, identity}'),
                ('{0, 9, 0}', false, '{consumer, saga_run, test_arrival}'),
                ('{0, 9, 0}', false, CASE WHEN to_regclass('acemq.settings') IS NOT NULL THEN '{outbox}' END),
                ('{0, 9, 1}', false, '{}'),
                ('{1, 0, 0}', false, '{}'),
                ('{1, 1, 0}', true, CASE WHEN to_regclass('acemq.settings') IS NULL THEN '{outbox}' END),
                ('{1, 1, 0}', false, '{consumer}'),
                ('{1, 1, 1}', false, '{}'),
                ('{1, 2, 0}', true, '{deploy_claim, deploy_item, identity, settings}'),
                ('{1, 2, 0}', false, '{}'),
                ('{1, 2, 1}', false, '{deploy}'),
                ('{1, 3, 0}', false, '{}'),
                ('{1, 4, 0}', true, '{identity}'),
                ('{1, 4, 0}', false, '{}')
            ) AS migrations (release, readable, tables), unnest(tables::text[]) name
            WHERE release::integer[] > installed_release GROUP BY name) altered);
    changed_views constant oid[] := ARRAY(
        SELECT to_regclass(split_part(statement, ' ', 5)) FROM unnest(ARRAY[
$view$CREATE OR REPLACE VIEW acemq._claim_lock AS SELECT;
$view$,
$view$CREATE OR REPLACE VIEW acemq.outbox_sent AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, pg_catalog.abs(o.attempts) AS attempts, pg_catalog.octet_length(o.body) AS body_size,
       o.published_at, o.ladder_due_at, o.correlation_id, o.causation_id
FROM acemq.outbox o
WHERE o.published_at IS NOT NULL;
$view$,
$view$CREATE OR REPLACE VIEW acemq.outbox_pending AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, pg_catalog.abs(o.attempts) AS attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.leased_until, o.leased_by, o.ladder_due_at
FROM acemq.outbox o
WHERE o.retired_at IS NULL AND o.published_at IS NULL;
$view$,
$view$CREATE OR REPLACE VIEW acemq.outbox_retired AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, o.attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.retired_at, o.ladder_due_at
FROM acemq.outbox o
WHERE o.retired_at IS NOT NULL;
$view$,
$view$CREATE OR REPLACE VIEW acemq._watched_queues AS
SELECT q.name || suffix AS name, pg_catalog.bool_and(suffix <> ALL (q.expected)) AS optional, pg_catalog.bool_or(q.listed) AS listed
FROM (SELECT name, true AS listed, definition ->> 'type' = 'stream' AS is_stream,
             CASE WHEN definition ->> 'dead_letter' = 'true' THEN '{"", .dlq}'::text[] ELSE '{""}' END AS expected
      FROM acemq.declaration WHERE kind = 'queue'
      UNION ALL
      SELECT queue, true, stream_offset IS NOT NULL, CASE WHEN paused THEN '{""}'::text[] ELSE '{"", .dlq, .parked}' END
      FROM acemq.consumer
      UNION ALL
      SELECT pg_catalog.unnest(moving_from), true, false, '{}' FROM acemq.consumer
      UNION ALL
      -- undeclare() takes a queue out of acemq.queues, but not from the doctor.  Asking for one with x-expires would keep it alive.
      SELECT name, by_deploy, false, '{}' FROM acemq.former_queue
      WHERE definition ->> 'type' <> 'stream' AND definition -> 'arguments' -> 'x-expires' IS NULL) q,
     (VALUES (''), ('.dlq'), ('.parked')) AS suffixes (suffix)
WHERE (suffix = '' OR q.name !~ '[.](dlq|parked)$' OR suffix = ANY (q.expected))
  AND (suffix = '' OR q.listed) AND pg_catalog.octet_length(pg_catalog.convert_to(q.name || suffix, 'UTF8')) <= 255
GROUP BY q.name || suffix
HAVING pg_catalog.bool_or(q.is_stream AND suffix = '') IS NOT TRUE;
$view$,
$view$CREATE OR REPLACE VIEW acemq.queues AS
SELECT w.name, d.messages, d.consumers, d.checked_at
FROM acemq._watched_queues w LEFT JOIN acemq._queue_depths() d ON d.name = w.name
WHERE w.listed AND (NOT w.optional OR d.name IS NOT NULL);
$view$,
$view$CREATE OR REPLACE VIEW acemq.topology AS
SELECT d.kind, d.name, d.definition,
       CASE WHEN r.revision IS NULL THEN 'pending' WHEN r.error IS NULL THEN 'applied' ELSE 'refused' END AS state,
       r.error
FROM acemq.declaration d LEFT JOIN acemq.declaration_result r ON r.revision = d.revision;
$view$,
$view$CREATE OR REPLACE VIEW acemq.consumers AS
SELECT c.name, c.queue, c.handler, c.concurrency, c.prefetch, c.max_attempts, c.retry_delay, c.retry_backoff,
       c.retry_delay_max, c.give_up_after, c.timeout, c.idempotency_key, c.idempotency_scope, c.ordered_by, c.run_as,
       c.log, c.mode, c.pipeline, c.slip_form, c.stream_offset, c.on_error,
       CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN 'stopped'
            ELSE coalesce(s.state, CASE WHEN c.paused THEN 'paused' ELSE 'waiting' END) END AS state,
       CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN c.stopped ->> 'problem'
            WHEN s.id IS NULL AND NOT c.paused THEN 'no worker has started it; if this lasts, see acemq.doctor()'
            ELSE s.problem END AS problem,
       coalesce(s.in_flight, 0) AS in_flight,
       coalesce(s.acked, 0) AS acked,
       coalesce(s.duplicates, 0) AS duplicates,
       coalesce(s.unkeyed, 0) AS unkeyed,
       coalesce(s.retried, 0) AS retried,
       coalesce(s.rejected, 0) AS rejected,
       coalesce(s.dead_lettered, 0) AS dead_lettered,
       coalesce(s.parked, 0) AS parked,
       coalesce(s.skipped, 0) AS skipped,
       coalesce(s.answered, 0) AS answered,
       coalesce(s.unanswerable, 0) AS unanswerable,
       p.handled AS stream_position, s.last_error, s.last_error_at,
       coalesce(c.batch_size, c.shared_calls) AS batch_size, c.moving_from, c.dead_letters, c.stop_after
FROM acemq.consumer c
LEFT JOIN acemq._consumer_stats() s ON s.id = c.id
LEFT JOIN acemq.consumer_position p ON p.consumer = c.id;
$view$,
$view$CREATE OR REPLACE VIEW acemq.dead_letters WITH (security_barrier) AS
WITH own_roles AS (
    SELECT rolname FROM pg_catalog.pg_roles
    WHERE pg_catalog.pg_has_role(oid, CASE WHEN pg_catalog.current_setting('server_version_num')::integer >= 160000
                                           THEN 'SET' ELSE 'MEMBER' END))
SELECT d.id, d.consumer, d.queue, d.kind, d.message_id, d.correlation_id, d.type, d.payload,
       CASE WHEN d.claim IS NOT NULL THEN coalesce(d.claimed_body, d.body)
            WHEN pg_catalog.substr(d.body, 1, 3) = pg_catalog.decode('ac0100', 'hex') THEN pg_catalog.substr(d.body, 4)
            ELSE d.body END AS body,
       d.headers, d.attempts, d.error, d.error_code, d.error_context, d.failed_at
FROM acemq.dead_letter d
WHERE (SELECT pg_catalog.has_function_privilege('acemq.relay_pause()'::regprocedure, 'EXECUTE')
              OR pg_catalog.has_table_privilege('acemq.dead_letter'::regclass, 'SELECT'))
   OR d.consumer_id IN (SELECT c.id FROM acemq.consumer c WHERE c.run_as IN (TABLE own_roles))
   OR d.consumer_id NOT IN (SELECT c.id FROM acemq.consumer c) AND d.run_as IN (SELECT rolname::text FROM own_roles);
$view$,
$view$CREATE OR REPLACE VIEW acemq.former_consumers AS
SELECT f.id, f.name, f.run_as, c.queue, c.handler, c.idempotency_scope, c.deploy, f.removed_at, c.paused, c.moving_from,
       (f.stream_state ->> 'handled')::bigint AS stream_position, f.saga_name AS saga
FROM acemq.former_consumer f,
     pg_catalog.jsonb_to_record(f.consumer)
     AS c (queue text, handler text, idempotency_scope text, deploy text, paused boolean, moving_from text[]);
$view$,
$view$CREATE OR REPLACE VIEW acemq.sagas WITH (security_barrier) AS
SELECT r.id, r.name, r.key, r.state, s.steps -> r.step_index ->> 'name' AS step, r.data, r.completed, r.failed_at,
       r.failure, r.unresolved, r.started_at, r.finished_at, r.compensation_errors,
       s.steps -> r.step_index ->> 'wait' AS waits_for, r.waits_until, r.problem, r.version
FROM acemq.saga_run r LEFT JOIN acemq.saga s ON s.name = r.name AND s.version = r.version
WHERE (SELECT has_function_privilege('acemq.relay_pause'::regproc, 'EXECUTE'))
   OR 'saga:' || r.name IN (SELECT c.name FROM acemq.consumer c JOIN pg_roles o ON o.rolname = c.run_as
                            WHERE pg_has_role(o.oid, 'USAGE'))
   OR r.name IN (SELECT f.saga_name FROM acemq.former_consumer f JOIN pg_roles o ON o.rolname = f.run_as
                 WHERE pg_has_role(o.oid, 'USAGE'));
$view$,
$view$CREATE OR REPLACE VIEW acemq._deployable AS
SELECT d.kind, d.name, d.deploy, d.definition
FROM acemq.declaration d
WHERE NOT d.definition @> '{"bound": false}'
  AND (d.kind <> 'queue' OR d.name NOT IN (
           SELECT c.queue FROM acemq.consumer c
           WHERE c.mode = 'saga' OR c.name IN (SELECT 'state:' || v.key FROM acemq.state_view v)))
UNION ALL
SELECT 'consumer', c.name, c.deploy,
       pg_catalog.to_jsonb(c) - '{id, paused, deploy, stopped, skips, drain_failures, shared_calls}'::text[]
       || pg_catalog.jsonb_build_object('batch_size', coalesce(c.batch_size, c.shared_calls),
                                        'takes_array', c.batch_size IS NOT NULL)
FROM acemq.consumer c
WHERE c.mode <> 'saga' AND c.name NOT IN (SELECT 'state:' || v.key FROM acemq.state_view v)
UNION ALL
SELECT 'state', v.key, c.deploy,
       pg_catalog.to_jsonb(c) - '{id, paused, deploy, stopped, skips, drain_failures}'::text[]
       || pg_catalog.jsonb_build_object(
              'published_as', pg_catalog.jsonb_build_array(v.exchange, v.name, v.version),
              'source', v.source, 'search_path', v.search_path)
       || v.tables -- a key for each, so that a deploy lists only those that have changed
FROM acemq.state_view v JOIN acemq.consumer c ON c.name = 'state:' || v.key
UNION ALL
SELECT 'saga', s.name, c.deploy,
       pg_catalog.to_jsonb(c) - '{id, paused, deploy, stopped, skips, drain_failures}'::text[]
       || pg_catalog.jsonb_build_object('version', s.version)
FROM (SELECT name, pg_catalog.max(version) AS version FROM acemq.saga GROUP BY name) s
JOIN acemq.consumer c ON c.name = 'saga:' || s.name;
$view$,
$view$CREATE OR REPLACE VIEW acemq.status AS SELECT s.* FROM acemq._status() s;
$view$,
$view$CREATE OR REPLACE VIEW acemq.metrics AS SELECT m.* FROM acemq._metrics() m;
$view$
        ]) statement WHERE acemq._changes_view(statement));
    -- Tables come first.  Otherwise a view and its table can take turns at failing, and the attempts
    -- never reach the table at which the view's readers begin their transactions.
    relations oid[] := ARRAY(
        SELECT oid FROM pg_class
        WHERE relnamespace = 'acemq'::regnamespace
          AND (oid = ANY (changed_views) OR jsonb_exists(is_readable, relname))
        ORDER BY relkind, relname);
    caller_timeout constant text := current_setting('lock_timeout');
    deadline constant timestamptz := clock_timestamp() + nullif(caller_timeout::interval, '0');
    check_after constant interval := current_setting('deadlock_timeout');
    margin constant interval := check_after / 10;
    patience interval := '250 ms';
    began_at timestamptz;
    wanted oid;
    allows_readers boolean;
    is_view boolean;
    owner regrole;
    is_held boolean;
    safe_until timestamptz;
BEGIN
    LOOP
        began_at := clock_timestamp();
        safe_until := NULL;
        BEGIN
            FOREACH wanted IN ARRAY relations LOOP
                SELECT (is_readable -> relname)::boolean IS TRUE, relkind = 'v', relowner
                INTO allows_readers, is_view, owner FROM pg_class WHERE oid = wanted;

                IF wanted <> relations[1] THEN
                    is_held := EXISTS (
                        SELECT FROM pg_locks JOIN pg_database d ON d.oid = database
                        WHERE relation = wanted AND datname = current_database()
                          AND pid IS DISTINCT FROM pg_backend_pid()
                          AND NOT (allows_readers AND mode IN ('AccessShareLock', 'RowShareLock')));
                    -- The quick attempts have failed.  Let those who wait look now, while there is no cycle.
                    IF is_held AND patience > check_after THEN
                        PERFORM pg_sleep_for(least(check_after + 2 * margin, deadline - clock_timestamp()));
                    END IF;
                    SELECT least(min(waitstart), clock_timestamp()) + check_after - margin INTO safe_until
                    FROM pg_locks WHERE waitstart + check_after + margin > clock_timestamp();
                    IF is_held AND safe_until < clock_timestamp() THEN
                        RAISE lock_not_available USING
                            MESSAGE = format('could not obtain lock on relation "%s"', wanted::regclass),
                            HINT = 'Run the upgrade again, with a longer lock_timeout.';
                    END IF;
                END IF;

                PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM least(
                    patience, least(deadline, safe_until) - clock_timestamp())))::integer::text, true);
                -- LOCK on a view would also lock its tables, and so stop the application.
                EXECUTE format(CASE WHEN is_view THEN 'ALTER VIEW %s OWNER TO %s'
                                    WHEN allows_readers THEN 'LOCK %s IN SHARE ROW EXCLUSIVE MODE'
                                    ELSE 'LOCK %s' END, wanted::regclass, owner);
            END LOOP;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF clock_timestamp() > deadline THEN
                RAISE;
            END IF;
        END;
        -- The first relation is awaited with no other lock held, so that wait cannot deadlock.
        relations := wanted || array_remove(relations, wanted);
        patience := least(4 * patience, '16 s');
        PERFORM pg_sleep_for(least(clock_timestamp() - began_at, (deadline - clock_timestamp()) / 2));
    END LOOP;
    PERFORM set_config('lock_timeout', caller_timeout, true);
END;
END $$;
CREATE TABLE acemq.state_view (
    key         text COLLATE "C" NOT NULL,
    exchange    text COLLATE "C" NOT NULL,
    name        text COLLATE "C" NOT NULL,
    version     integer NOT NULL,
    source      text COLLATE "C" NOT NULL,
    tables      jsonb NOT NULL,
    search_path text COLLATE "C" NOT NULL,
    CONSTRAINT state_view_pkey PRIMARY KEY (key)
);
COMMENT ON TABLE acemq.state_view IS 'the views that state_define() publishes';
COMMENT ON COLUMN acemq.state_view.key IS
    'stands for the exchange, name and version in the names of its consumer, queue and triggers';
COMMENT ON COLUMN acemq.state_view.exchange IS 'as in state_define()';
COMMENT ON COLUMN acemq.state_view.name IS 'as in state_define()';
COMMENT ON COLUMN acemq.state_view.version IS 'as in state_define()';
COMMENT ON COLUMN acemq.state_view.source IS 'the schema-qualified name of the view';
COMMENT ON COLUMN acemq.state_view.tables IS
    'for each schema-qualified table its query, the keys that this uses, and its list of columns';
COMMENT ON COLUMN acemq.state_view.search_path IS 'in which the queries find their names';

-- Its queries run as the consumer's role.
CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.state_view
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
CREATE TRIGGER guard_rows AFTER INSERT OR UPDATE OR DELETE ON acemq.state_view
    FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.state_view ENABLE ALWAYS TRIGGER guard, ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard ON acemq.state_view IS 'lets only superusers write the table directly';
COMMENT ON TRIGGER guard_rows ON acemq.state_view IS
    'the same for logical replication, which fires only row triggers';

CREATE FUNCTION acemq._state_resumed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER adopt_views AFTER DELETE ON acemq.identity
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._state_resumed();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER adopt_views;
COMMENT ON TRIGGER adopt_views ON acemq.identity IS 'fires in relay_resume()';

-- It must be logged: a promotion can damage an unlogged sequence, and then every write would fail.
CREATE SEQUENCE acemq.state_lastval MINVALUE -9223372036854775808 START 1 CYCLE;
COMMENT ON SEQUENCE acemq.state_lastval IS
    'internal: gives lastval() its value back after the trigger of a published view';
SELECT pg_catalog.pg_extension_config_dump('acemq.state_view', '');
-- Closes a new install to everybody.  The privilege sets are in sql/common/base/access.sql.

CREATE OR REPLACE FUNCTION acemq._extension_created() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_extension_created';
COMMENT ON FUNCTION acemq._extension_created() IS
    'internal: takes back what default privileges have granted, and has the launcher look at this database when the transaction commits';
-- The triggers and the reader of acemq.identity, which tells a database from its copies.
--
-- Like those of the outbox and the schema registry, the triggers keep the extension working when a table is changed directly,
-- as test cleaners do.  They fire ALWAYS, because those often set session_replication_role.

CREATE OR REPLACE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_truncate';
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';

-- A dump restored into its own database brings a row that is there already.
CREATE OR REPLACE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_insert';
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';

-- Unlike _fence(), it reads acemq.identity as the owner of that table.
CREATE OR REPLACE FUNCTION acemq._is_fenced() RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_identity_fenced';
COMMENT ON FUNCTION acemq._is_fenced IS 'internal: whether this database is a copy';
-- Reading tables as their owner, without waiting for a lock.

-- Monitoring reads acemq's tables only through this function: it must answer while a migration holds locks, and
-- must not run the index expressions of a transferred table as a superuser.
--
--   query    returns one text per finding, and nothing if the first table is empty
--   tables   all that it reads; write VARIADIC ARRAY[...], so that no overload can match the call better
--
-- Returns no row if one of the tables is locked or missing.
CREATE OR REPLACE FUNCTION acemq._find(query text, VARIADIC tables text[]) RETURNS TABLE (count bigint, example text)
    LANGUAGE c STRICT ROWS 1 SET enable_seqscan = off SET jit = off AS 'MODULE_PATHNAME', 'acemq_find';
COMMENT ON FUNCTION acemq._find IS 'internal: counts the rows of a query as the tables'' owner, without waiting for a lock';
-- A data-only dump has no CREATE EXTENSION that would fence the database, and its row of acemq.identity comes after the
-- consumers.  They would start without their stream positions and idempotency keys.  The functions that create a consumer
-- turn row_security on, so only a restore inserts one without it.  The row is that of identity_mark_copy().
CREATE OR REPLACE FUNCTION acemq._fence_for_restore() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO acemq.identity (system_identifier, database) VALUES (0, 0) ON CONFLICT DO NOTHING;
    IF FOUND THEN
        PERFORM acemq._warn('acemq does not relay from this database until acemq.relay_resume() is called',
                            'Call acemq.relay_resume() after the restore if this database is to send and consume messages.',
                            'A consumer is inserted with "row_security" off, as when a dump is restored.');
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._fence_for_restore IS 'internal: fences the database when a dump brings a consumer';
-- The settings, for the functions that both installs share.

CREATE OR REPLACE FUNCTION acemq._max_body_size() RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN pg_size_bytes(current_setting('acemq.max_body_size'));
END $$;
COMMENT ON FUNCTION acemq._max_body_size IS 'internal: the setting max_body_size in bytes';

CREATE OR REPLACE FUNCTION acemq._relay_settings(
    OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval)
LANGUAGE sql STABLE AS $$
    SELECT current_setting('acemq.max_attempts')::integer, current_setting('acemq.retry_delay')::interval,
           current_setting('acemq.retry_delay_max')::interval, current_setting('acemq.outbox_retention')::interval
$$;
COMMENT ON FUNCTION acemq._relay_settings IS 'internal: the settings for retries and retention';

CREATE OR REPLACE FUNCTION acemq._retentions() RETURNS TABLE (kind text, retention interval) LANGUAGE sql STABLE AS $$
    SELECT kind, nullif(current_setting(format('acemq.%s_retention', kind)), '-1')::interval
    FROM unnest('{saga, dead_letter, claim_check}'::text[]) kind
$$;
COMMENT ON FUNCTION acemq._retentions IS 'internal: the retention settings; null keeps everything';

CREATE OR REPLACE FUNCTION acemq._has_claim_check_directory() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT current_setting('acemq.claim_check_directory') <> ''
$$;
COMMENT ON FUNCTION acemq._has_claim_check_directory IS 'internal: whether this session can delete payloads that are files';
-- The versions of the library and of the SQL objects.

CREATE OR REPLACE FUNCTION acemq.version() RETURNS text
    LANGUAGE c STABLE PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_version';
COMMENT ON FUNCTION acemq.version() IS 'returns the installed version of acemq';
-- Encrypted bodies.  See docs/how-to/encryption.md.

CREATE OR REPLACE FUNCTION acemq.encrypt(ring text, plaintext bytea) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_encrypt';
COMMENT ON FUNCTION acemq.encrypt(text, bytea) IS
    'encrypts a body with the current key of a ring in acemq.key_file, as the AceMQ libraries do';

CREATE OR REPLACE FUNCTION acemq.decrypt(frame bytea) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_decrypt';
COMMENT ON FUNCTION acemq.decrypt(bytea) IS 'decrypts a body with any key that the caller may use, or raises AQ010';
-- Avro and compatibility levels, on top of the schema registry.  See docs/how-to/avro.md.

CREATE OR REPLACE FUNCTION acemq._schema_registry_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_changed';
COMMENT ON FUNCTION acemq._schema_registry_changed() IS 'internal: invalidates the parsed schemas of all sessions';

CREATE OR REPLACE FUNCTION acemq.avro_encode(subject text, value jsonb, version integer DEFAULT NULL) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_encode';
COMMENT ON FUNCTION acemq.avro_encode(text, jsonb, integer) IS
    'encodes a value as an Avro body that begins with the id of its schema. The default version is the latest of the subject';

CREATE OR REPLACE FUNCTION acemq.avro_decode(body bytea, subject text DEFAULT NULL, version integer DEFAULT NULL) RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_decode';
COMMENT ON FUNCTION acemq.avro_decode(bytea, text, integer) IS
    'decodes an Avro body. Given a subject, it converts the value to a version of that subject, by default the latest';

CREATE OR REPLACE FUNCTION acemq.avro_bundle(definition text, others text[]) RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_bundle';
COMMENT ON FUNCTION acemq.avro_bundle(text, text[]) IS
    'returns one self-contained Avro definition, by copying in the named types that it uses from the other definitions';

CREATE OR REPLACE FUNCTION acemq.schema_check(subject text, definition text, level text DEFAULT NULL)
    RETURNS TABLE (version integer, path text, problem text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'acemq_schema_check';
COMMENT ON FUNCTION acemq.schema_check(text, text, text) IS
    'lists the reasons why an Avro definition is invalid, or incompatible with the subject at the given level. The default level is that of the subject';

CREATE OR REPLACE FUNCTION acemq.schema_set_compatibility(subject text, level text) RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_set_compatibility';
COMMENT ON FUNCTION acemq.schema_set_compatibility(text, text) IS
    'sets the compatibility level that schema_register() requires of new definitions of the subject';
-- The claim-check store: payloads that are too big to travel, by key.
--
-- docs/reference/protocol.md, section 6.

-- Working with it.  A body is framed or not:
--
--   AC 01 00 and the payload   inline
--   AC 01 01 and a key         checked: the payload is in the store, under that key
--   anything else              unframed: the body is the payload
--
-- A key has 1 to 128 letters, digits, dots, underscores and dashes, and begins with
-- a letter or a digit.  Those that are issued here are random UUIDs.
--
-- outbox_add() checks bodies in by itself where acemq.claim_check_threshold is set.
-- With acemq.claim_check_directory, payloads are files there.  get and decode look in the
-- table, then in that directory, and then call acemq.claim_check_fetch as the caller.
--
-- What is put is there if the transaction commits, and gone with a rollback, also to a savepoint.
-- get, delete and decode look at what is committed when they are called, at every
-- isolation level, and at what this transaction has put.  The table is accessed
-- as its owner: EXECUTE and USAGE on the schema are all a caller needs.
--
-- A NULL where a value is needed is an error, 22004, that names the argument.

-- acemq.claim_check_put: store a payload, and get a new key for it.
--
--   payload   any bytes, none included
--
--   25006   the transaction is read-only, or the server a standby
--   54000   payload has more than 500 MB
CREATE OR REPLACE FUNCTION acemq.claim_check_put(payload bytea) RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_put';
COMMENT ON FUNCTION acemq.claim_check_put(bytea) IS
    'stores a payload in this transaction and returns the key, a random UUID';

-- acemq.claim_check_get: the payload under a key.
--
-- NULL if it is not held.
--
--   22023   key cannot be one
CREATE OR REPLACE FUNCTION acemq.claim_check_get(key text) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_get';
COMMENT ON FUNCTION acemq.claim_check_get(text) IS
    'returns the payload that is stored under a key, or null if there is none';

-- acemq.claim_check_delete: drop the payload under a key.
--
-- True if there was one.  Asks nobody whether a message still refers to it.  Waits while
-- another transaction that deletes the same one is open.
--
--   22023   key cannot be one
--   25006   the transaction is read-only, or the server a standby
CREATE OR REPLACE FUNCTION acemq.claim_check_delete(key text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_delete';
COMMENT ON FUNCTION acemq.claim_check_delete(text) IS
    'deletes the payload under a key, even if a message still refers to it. Returns false if there is none';

-- acemq.claim_check_encode: a payload as a framed body.
--
--   payload     any bytes
--   threshold   bytes, at least 0: a payload of this size or more is stored and its key goes into
--               the body, a smaller one goes into it itself.  0 stores every payload;
--               NULL means the default
--
--   22023   threshold is negative
--   25006   the payload is to be stored, and the transaction is read-only
--   54000   the payload is to be stored, and has more than 500 MB
CREATE OR REPLACE FUNCTION acemq.claim_check_encode(payload bytea, threshold integer DEFAULT 65536) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_encode';
COMMENT ON FUNCTION acemq.claim_check_encode(bytea, integer) IS
    'returns a message body for the payload. A payload of threshold bytes or more is stored, and the body holds only its key';

-- acemq.claim_check_decode: the payload of a body, framed or not.
--
-- Nothing is removed from the store.
--
--   AQ002   the payload is not held, or what should be its key cannot be one
--   55000   the server is a standby, and the payload is not there, perhaps not yet
CREATE OR REPLACE FUNCTION acemq.claim_check_decode(body bytea) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_decode';
COMMENT ON FUNCTION acemq.claim_check_decode(bytea) IS
    'returns the payload of a body that claim_check_encode() or an AceMQ library has made. Any other body is returned unchanged';

-- acemq.claim_check_key: the key that a body carries.
--
-- NULL for a body that is inline or unframed, and for NULL.  Looks at nothing but the body.
--
--   AQ002   what should be a key cannot be one
CREATE OR REPLACE FUNCTION acemq.claim_check_key(body bytea) RETURNS text
    LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_key';
COMMENT ON FUNCTION acemq.claim_check_key(bytea) IS
    'returns the key in a body that is a claim check, and null for any other body';

-- acemq.claim_check_purge: remove old payloads.
--
--   older_than   stored at least so long ago; '0' removes all that no message here refers to
--
-- The time that a message waits in the outbox does not count: for every payload that a purge keeps for
-- such a message, created_at becomes the time of the purge.
--
-- Keeps what a waiting or retired message of the outbox refers to by a checked body, and passes over
-- what somebody is deleting.  Returns how many it removed.
--
-- It knows nothing of messages that have left the outbox, published ones that
-- acemq.outbox_retention keeps among them, nor of a message that a transaction
-- still open adds under a key issued before.  So older_than has to be longer than
-- the longest transaction, and than every way in which a message can come back
-- (queues, retries, dead letters, replay) plus the time between two purges.
--
--   22023   older_than is negative, infinite or over 100 years
CREATE OR REPLACE FUNCTION acemq.claim_check_purge(older_than interval) RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_purge';
COMMENT ON FUNCTION acemq.claim_check_purge(interval) IS
    'deletes payloads older than older_than, except those that an unsent message in the outbox or a row of acemq.dead_letters refers to, and returns how many';
-- The idempotency store: who works on a key, and whether its work is done.
--
-- A row's life: claimed by an owner until expires_at (the lease) -> confirmed
-- until expires_at (the retention) -> removed.  An expired row, claimed or
-- confirmed, may be taken over.  docs/reference/protocol.md, section 4; the table is the
-- one of the AceMQ libraries for Ruby and Java, which may use it themselves.

-- All functions look at what is committed when they are called, and at what their own
-- transaction has done, at every isolation level.  They run with the rights of the
-- extension's owner where they touch the table, so EXECUTE and USAGE on the schema are
-- all a caller needs.  Times are clock times, not those of the transaction's begin.
--
--   key       at most 255 characters, compared byte by byte
--   owner     who claims, at most 64 characters; NULL: acemq.owner, and if that is
--             empty a UUID that the session keeps until it ends
--
--   22004     key is NULL
--   22023     key or owner is empty; lease or retention is below 1 ms, infinite or over 100 years
--   22001     key is longer than 255 characters (use a hash of it), or owner than 64
--   25006     the transaction is read-only, or the server a standby (not idempotency_confirmed)
--   55000     somebody has changed the table's columns or primary key
--   40001     see each function; only at REPEATABLE READ and SERIALIZABLE

-- acemq.idempotency_claim: may I do the work of this key?
--
--   lease     how long the claim holds; NULL: acemq.idempotency_lease
--
--   claimed       yes: this owner holds the key until the lease has run out.  There was
--                 no row, or an expired one, be it a claim or a confirmation
--   duplicate     no: the work is done, and confirmed within the retention
--   in_progress   not now: another owner (or this one, in an earlier call) is at it, or a
--                 transaction that is still open is about to claim, confirm, forget or
--                 purge the key.  Try again later
--
-- Never waits for another transaction, not even for one that has inserted the key
-- directly and stays open (rules, forced row security and unique indexes that an
-- owner puts on the table aside; a lock on the whole table is waited for).  A claim is
-- there for others once its transaction commits, and gone if it rolls back.
--
-- 40001: at SERIALIZABLE, as any write there if it closes a cycle of reads and writes.
-- REPEATABLE READ by itself gives none.
CREATE OR REPLACE FUNCTION acemq.idempotency_claim(key text, lease interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS acemq.claim
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_claim';
COMMENT ON FUNCTION acemq.idempotency_claim(text, interval, text) IS
    'claims a key, and returns claimed (do the work), duplicate (the work is done) or in_progress (somebody else is doing it)';

-- acemq.idempotency_first_time: the same as a yes or no; true for claimed.
CREATE OR REPLACE FUNCTION acemq.idempotency_first_time(key text, lease interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_first_time';
COMMENT ON FUNCTION acemq.idempotency_first_time(text, interval, text) IS
    'claims a key. Returns true if you should do the work, and false if it is done or somebody else is doing it';

-- acemq.idempotency_confirm: the work of this key is done.
--
--   retention   how long later claims are duplicates; NULL: acemq.idempotency_retention
--
-- Records it whoever holds the key: also after the lease has run out, over another
-- owner's claim, for a key that was purged, and again for one that is confirmed.  True if
-- this owner's claim was still in the row, which need not mean that it had not expired;
-- false says that somebody else may have done the work as well.
--
-- Waits for an open transaction that has written the key, as an UPDATE does
-- (lock_timeout: 55P03; two that confirm keys crosswise: 40P01).
--
-- 40001: at SERIALIZABLE, as any write there.
CREATE OR REPLACE FUNCTION acemq.idempotency_confirm(key text, retention interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_confirm';
COMMENT ON FUNCTION acemq.idempotency_confirm(text, interval, text) IS
    'records that the work for a key is done. Returns true if this owner still held the claim';

-- acemq.idempotency_forget: give a claim back, so that somebody else can do the work.
--
-- Only this owner's claim, expired or not, and never a confirmation.  True if there
-- was one.  Waits for an open transaction that is changing the row, as a DELETE does.
--
-- 40001: at REPEATABLE READ and SERIALIZABLE if that one then commits.
CREATE OR REPLACE FUNCTION acemq.idempotency_forget(key text, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_forget';
COMMENT ON FUNCTION acemq.idempotency_forget(text, text) IS
    'gives up the claim of this owner on a key, unless it is confirmed. Returns false if there is no such claim';

-- acemq.idempotency_confirmed: is the work of this key done?
--
-- False also for a confirmation that has expired.  Claims nothing, so whoever acts on a
-- false may not be the only one.  Works in a read-only transaction and on a standby,
-- where it says what has been replayed.
CREATE OR REPLACE FUNCTION acemq.idempotency_confirmed(key text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_confirmed';
COMMENT ON FUNCTION acemq.idempotency_confirmed(text) IS
    'returns whether a key is confirmed and has not yet expired';

-- acemq.idempotency_purge: remove expired claims and confirmations.
--
-- The worker does this by itself; this is for servers without one, and for doing it at
-- once.  Passes over rows that somebody has locked.  Returns how many it removed.
--
-- 40001: at REPEATABLE READ and SERIALIZABLE if a row is taken over at that very moment.
CREATE OR REPLACE FUNCTION acemq.idempotency_purge() RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_purge';
COMMENT ON FUNCTION acemq.idempotency_purge() IS
    'deletes expired claims and confirmations, and returns how many';
-- Requests and their results.  sql/common/stores/idempotency_result.sql has the rule.
--
-- These are in C, so that they see past the caller's snapshot, as the other calls of the store do,
-- and run no code of a role to which acemq.idempotency was transferred.

CREATE OR REPLACE FUNCTION acemq.idempotency_begin(
    key text, request text, lease interval DEFAULT NULL, owner text DEFAULT NULL,
    OUT claim acemq.claim, OUT result text)
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_idempotency_begin';
COMMENT ON FUNCTION acemq.idempotency_begin(text, text, interval, text) IS
    'claims a key for a request, as idempotency_claim() does, and returns the stored result to a duplicate. Raises AQ012 if the key has another request';

CREATE OR REPLACE FUNCTION acemq.idempotency_finish(
    key text, result text, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_idempotency_finish';
COMMENT ON FUNCTION acemq.idempotency_finish(text, text, interval, text) IS
    'confirms a key, as idempotency_confirm() does, and stores the result of the request that this owner has begun';

CREATE OR REPLACE FUNCTION acemq._key_recorded_at(key text) RETURNS timestamptz
    LANGUAGE c STRICT STABLE AS 'MODULE_PATHNAME', 'acemq_key_recorded_at';
COMMENT ON FUNCTION acemq._key_recorded_at IS
    'internal: when an idempotency key was last claimed or confirmed; null if it has no row';

-- It raises an error if the table was transferred, because the purge runs as a superuser.
CREATE OR REPLACE FUNCTION acemq._has_results() RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_has_results';
COMMENT ON FUNCTION acemq._has_results IS 'internal: false if acemq.idempotency_result has no pages';
-- The schema registry: definitions of payloads under ids that never change.
--
-- docs/reference/protocol.md, section 5; the tables are those of the AceMQ library for
-- Ruby, which may use them itself.

CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_truncate';
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';

-- A dump brings the row that CREATE EXTENSION has just made: the higher count of
-- the two stays.  Also where a replica applies it, hence ALWAYS.
CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_insert';
COMMENT ON FUNCTION acemq._schema_registry_seq_insert() IS
    'internal: takes a row of acemq.schema_registry_seq that is there already for the higher count';

-- All of these run with the rights of the extension's owner where they write, so
-- EXECUTE and USAGE on the schema are all a caller needs.  Each sees what is
-- committed when it is called, at every isolation level: schemas do not change.

-- acemq.schema_register: the id of a definition, the same for ever.
--
--   subject      what the definition is of, 1 to 255 characters; compared byte by byte
--   format       1 to 32 characters, free text such as avro, protobuf, json-schema
--   definition   not empty, at most 16 MB; two definitions are the same if their bytes are
--
-- A definition that the subject has already: that row, whatever the format
-- passed.  This writes nothing, waits for nobody, and works in a read-only transaction.
-- Another: a new row with the next id and the subject's next version.  That waits
-- until transactions that have registered something end, and keeps later ones
-- waiting until this one does.  A rollback, also to a savepoint, gives id and version back.
--
--   22004, 22023, 22001   an argument is null, empty, too long
--   54000                 the definition has more than 16 MB
--   22021, 22P05          the definition has no form in UTF-8
--   25006                 a new definition in a read-only transaction
--   40001                 a new one in a REPEATABLE READ or SERIALIZABLE transaction that had to wait; or
--                         somebody who writes the table past the counter was faster several times
--   55000                 acemq.schema_registry_seq has lost its row
--   AQ009                 the subject's compatibility level does not allow it
--   2200H                 the highest id is 2147483647
CREATE OR REPLACE FUNCTION acemq.schema_register(subject text, format text, definition text) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_register';
COMMENT ON FUNCTION acemq.schema_register(text, text, text) IS
    'registers a definition under a subject, unless it is there already, and returns its row';

CREATE OR REPLACE FUNCTION acemq._schema_lock(OUT counter integer)
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_schema_lock';
COMMENT ON FUNCTION acemq._schema_lock IS
    'internal: keeps other transactions from registering, and returns the last id';

CREATE OR REPLACE FUNCTION acemq._schema_add_version(
    subject text, format text, definition text, version integer) RETURNS integer
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_schema_add_version';
COMMENT ON FUNCTION acemq._schema_add_version IS
    'internal: adds a version that schema_register_as() has checked, and returns its id';

-- acemq.schema_latest: the definition with the subject's highest version, and of several the one with the highest id.
--
--   AQ001   the subject has none
--   55000   the same on a standby, where it may not have arrived yet
CREATE OR REPLACE FUNCTION acemq.schema_latest(subject text) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_latest';
COMMENT ON FUNCTION acemq.schema_latest(text) IS 'returns the highest version of the subject, or raises AQ001';

-- acemq.schema_by_id: the definition with that id.
--
--   AQ001   there is none
--   55000   the same on a standby, where it may not have arrived yet
CREATE OR REPLACE FUNCTION acemq.schema_by_id(id integer) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_by_id';
COMMENT ON FUNCTION acemq.schema_by_id(integer) IS 'returns the schema with this id, or raises AQ001';

-- acemq.schema_versions: all definitions of a subject, in the order of their
-- versions; no rows if it has none.
CREATE OR REPLACE FUNCTION acemq.schema_versions(subject text) RETURNS SETOF acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'acemq_schema_versions';
COMMENT ON FUNCTION acemq.schema_versions(text) IS 'returns all versions of the subject, in ascending order';

-- acemq.schema_import: a schema with the id it has elsewhere, for recovery.
--
--   id              1 or more
--   version         1 or more; NULL: the subject's next one
--   registered_at   NULL: now; finite, at most 100 years away
--
-- The same id, subject and definition again, and the same version if one is
-- given: the row that is there, unchanged.  The counter is raised to the id, so
-- that the next one registered is above it.  Waits as schema_register() does.
--
--   23505   the id is another definition's, or the definition has another id or version
--   22004, 22023, 22001, 22008   an argument is null, empty or below 1, too long, out of range; also the
--                                other errors of schema_register()
CREATE OR REPLACE FUNCTION acemq.schema_import(id integer, subject text, format text, definition text,
                                    version integer DEFAULT NULL, registered_at timestamptz DEFAULT NULL)
    RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_import';
COMMENT ON FUNCTION acemq.schema_import(integer, text, text, text, integer, timestamptz) IS
    'adds a schema under a given id, unless it is there already, and returns its row. Raises 23505 if it conflicts with another schema';
-- What sql/common/consumer/dead_letter.sql needs from the extension.

-- In C, because the outbox may have been transferred to a role whose triggers must not run as a superuser.
CREATE OR REPLACE FUNCTION acemq._outbox_add_copy(queue text, message_id text, properties bytea, body bytea) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_outbox_add_copy';
COMMENT ON FUNCTION acemq._outbox_add_copy IS 'internal: adds a message with encoded properties for a queue; it is never retired';
-- The extension's writers wake only the built-in relay, so acemq-relay polls here.

CREATE OR REPLACE FUNCTION acemq._request_hint(ms integer) RETURNS bigint LANGUAGE sql AS $$
    SELECT NULL::bigint
$$;
COMMENT ON FUNCTION acemq._request_hint IS
    'internal: makes the next writer within this time notify, in the plain SQL install only';

CREATE OR REPLACE FUNCTION acemq._needs_hint_request(ms integer) RETURNS boolean LANGUAGE sql AS $$
    SELECT false
$$;
COMMENT ON FUNCTION acemq._needs_hint_request IS
    'internal: whether no request covers this time, in the plain SQL install only';
-- What sql/common/outbox/outbox_claim.sql and its neighbours need from the extension.

CREATE OR REPLACE FUNCTION acemq._outbox_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_changed';
COMMENT ON FUNCTION acemq._outbox_changed() IS 'internal: has the worker count the outbox again after a direct change';

-- Those functions are SECURITY DEFINER, and the outbox may have been transferred to another role, whose triggers and
-- index expressions must not run as a superuser.  So they pass each statement on the table to this function.  It
-- also takes a fresh snapshot at every isolation level.  The statement cannot call acemq's functions.
CREATE OR REPLACE FUNCTION acemq._on_outbox(query text, arguments jsonb) RETURNS SETOF record
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_on_outbox';
COMMENT ON FUNCTION acemq._on_outbox IS 'internal: runs a statement as the owner of the outbox, with the arguments as its $1';

-- It is called for every message, and _on_outbox() would take twice as long.
CREATE OR REPLACE FUNCTION acemq._settle_leased(id bigint, relay text) RETURNS boolean
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_settle_leased';
COMMENT ON FUNCTION acemq._settle_leased IS 'internal: deletes a published message, or keeps it as such; false if the lease is not held';

--   pending, retired   how these counts change
--   send_again         the worker has read past these rows, and must return to them
CREATE OR REPLACE FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_outbox_note';
COMMENT ON FUNCTION acemq._outbox_note IS 'internal: tells the worker at commit that these rows have changed';

-- The worker takes a row without a write, so a lock on the row does not show that the worker has it.
CREATE OR REPLACE FUNCTION acemq._outbox_not_fetched(locked bigint[]) RETURNS bigint[]
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_outbox_not_fetched';
COMMENT ON FUNCTION acemq._outbox_not_fetched IS 'internal: those of the locked rows that the worker does not hold in memory';

CREATE OR REPLACE FUNCTION acemq._may_hold_lanes() RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_may_hold_lanes';
COMMENT ON FUNCTION acemq._may_hold_lanes IS 'internal: false if the worker knew of no held lane a second ago';

CREATE OR REPLACE FUNCTION acemq._check_may_claim() RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_check_may_claim';
COMMENT ON FUNCTION acemq._check_may_claim IS 'internal: raises an error unless outbox_claim() may lease messages';

CREATE OR REPLACE FUNCTION acemq._check_stored_headers(headers jsonb) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_check_stored_headers';
COMMENT ON FUNCTION acemq._check_stored_headers IS 'internal: raises an error if the headers of a row cannot be sent';

-- It avoids the rungs that the scheduler has found to be declared wrongly.
CREATE OR REPLACE FUNCTION acemq._rung_for(due_at timestamptz, at timestamptz) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_rung_for';
COMMENT ON FUNCTION acemq._rung_for IS 'internal: the queue of the ladder in which a message waits next';

CREATE OR REPLACE FUNCTION acemq._worker_sends() RETURNS boolean
    LANGUAGE sql STABLE AS $$ SELECT current_setting('acemq.relay')::boolean $$;
COMMENT ON FUNCTION acemq._worker_sends IS 'internal: whether the relay in the server is turned on';
-- acemq.outbox_add: record a message in the caller's transaction.
--
--   SELECT acemq.outbox_add('orders', 'order.placed', '{"id": 7}', ordering_key => 'customer-12');
--
-- Returns the message id.  The relay sends the message after the transaction has
-- committed, and never if it has not.
--
--   exchange        '' is the default exchange; at most 255 bytes in UTF-8
--   routing_key     at most 255 bytes; not empty together with the exchange
--   payload         text, json, jsonb or bytea, at most acemq.max_body_size.  text (so
--                   also an untyped literal) has to be well-formed JSON unless
--                   content_type says otherwise, and its bytes are kept, as are those of json
--                   and bytea; jsonb goes out as PostgreSQL renders it.  Of
--                   acemq.claim_check_threshold bytes or more, it is put into the claim-check
--                   store, however big it is, and a frame with its key goes out; a bytea that has
--                   a frame already goes out as it is
--   type            x-acemq-type; default: the routing key, or `message` if that is empty
--   headers         a JSON object; names of at most 128 bytes, none that starts with
--                   x-acemq-; with the envelope at most acemq.max_headers_size.  Strings
--                   become S, whole numbers l, other numbers d, booleans t, objects F,
--                   arrays A; null is left out.  CC and BCC must be arrays.  [] and JSON null mean none
--   message_id      default: a random UUID; at most 255 bytes.  While a message with the same
--                   given id is in the table, nothing is added and the id comes back,
--                   with a WARNING if that message differs or is retired
--   correlation_id  default: the message id; if given, also the AMQP property (up to 255 bytes)
--   causation_id    id of the message that caused this one
--   version         version of the payload's schema, at least 1
--   content_type    default: application/json, for bytea application/octet-stream; at most 255 bytes
--   priority        0 to 255; on the wire only if given
--   expiration      0 to 4294967295 milliseconds, rounded up to whole ones; on the wire only if given
--   reply_to        property and header acemq-reply-to (one of that name in headers is dropped); at most 255 bytes
--   persistent      false: the broker may keep it in memory only
--   ordering_key    messages with the same key go out strictly one after the other; at most 255 bytes
--   not_before      not sent before this time, at most 100 years away
--
-- NULL for an argument with a default means the default, and so does an empty
-- type, correlation_id, causation_id, content_type or reply_to.  An empty
-- ordering_key is a key like any other.
--
-- Wrong input is an error of the calling statement:
--   22004  exchange, routing_key or payload is NULL
--   22001  text over its length
--   22003  a number in headers beyond 64 bits or beyond double precision
--   22008  expiration or not_before out of range
--   22021, 22P05  text that has no form in UTF-8
--   22023  another value that cannot be: priority, version, empty names, headers not an object
--   22P02  payload is not well-formed JSON
--   25006  the transaction is read-only, or the server a standby
--   42602, 42622, 42939  a header name is empty, too long, reserved
--   54000  payload (if it is not checked in) or headers over the limit, headers nested more than 32 levels deep
--
-- The caller needs EXECUTE and USAGE on the schema, no right on the table: the
-- functions write the row themselves, so they are not SECURITY DEFINER.  VOLATILE and not STRICT, so
-- that no call is folded, repeated or skipped in silence.

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_text'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.outbox_add(text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_json'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.outbox_add(text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_jsonb'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.outbox_add(text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.outbox_add(text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (bytea payload, as it is)';

CREATE OR REPLACE FUNCTION acemq.outbox_add_raw(
    exchange text, routing_key text, body bytea, properties jsonb DEFAULT NULL, headers jsonb DEFAULT NULL,
    ordering_key text DEFAULT NULL, not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_raw'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.outbox_add_raw IS
    'adds a message with exactly these AMQP properties and headers, without the envelope, and returns its id';

-- Binary payloads and uuid keys without a cast.

-- It has no overloads, so an untyped parameter is read as bytea.
CREATE OR REPLACE FUNCTION acemq.outbox_add_bytes(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add_bytes IS
    'adds a message with a bytea payload. Use it instead of outbox_add() if your driver sends no parameter types';
-- Here outbox_add() is about as fast as an INSERT, so outbox_add_many() always calls that.
CREATE OR REPLACE FUNCTION acemq._add_together(
    exchange text, routing_key text, payloads jsonb[], type text, headers jsonb, message_ids text[],
    correlation_id text, causation_id text, version integer, content_type text, priority integer,
    expiration interval, reply_to text, persistent boolean, ordering_keys text[],
    not_before timestamptz)
RETURNS text[] LANGUAGE sql AS $$ SELECT NULL::text[] $$;
COMMENT ON FUNCTION acemq._add_together IS 'internal: adds nothing, and returns null';
-- Taking a message back.
--
-- This function, outbox_sweep(), relay_pause() and relay_resume() switch to the privileges of the table's owner only while
-- they access it, so none is SECURITY DEFINER.  A NULL where a value is needed is an error, 22004, that names the argument.

-- acemq.outbox_cancel: take a message back.
--
--   message_id   as outbox_add() returned it
--
-- True: the message was not published and never will be, unless this
-- transaction rolls back.  False: there is no such message, or the relay has
-- fetched it, or it has been published.  A message that failed and is not on its way
-- right now can be cancelled, a retired one too.
--
-- Messages with an id of the caller's, with not_before, and retired ones are
-- found by an index; if there is none, and the id looks like a generated one, the
-- whole outbox is read.  Waits while another transaction that cancels the same
-- message is open.
CREATE OR REPLACE FUNCTION acemq.outbox_cancel(message_id text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_cancel';
COMMENT ON FUNCTION acemq.outbox_cancel(text) IS
    'removes an unsent message from the outbox. Returns false if it is unknown or may already have been sent';

CREATE OR REPLACE FUNCTION acemq._cancel_by_caller_id(message_id text) RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_cancel_by_caller_id';
COMMENT ON FUNCTION acemq._cancel_by_caller_id IS
    'internal: outbox_cancel() for an id that the caller gave, which needs only an index';
-- Waiting until the outbox is sent.

-- acemq.outbox_sweep: wake the relay and wait until everything is sent.
--
--   timeout   how long to wait at most; 0 looks once
--
-- Waits for what was committed and due when it was called, as seen with
-- snapshots taken then and later, also in a REPEATABLE READ transaction.  Rows of the
-- calling transaction do not count, nor do those that are not due yet.  Returns how
-- many there were.  A lost connection is waited out.
--
--   22023   timeout is negative, infinite or over 100 years
-- It asks the worker to try to connect now if it is not connected, and a change of what
-- keeps it from relaying, committed or reloaded just before the call, has 3 s to arrive there.
--
--   AQ003   no relay runs: library not preloaded, standby, paused, fenced, no URL, no worker for 5 s
--   AQ004   the broker refuses the login, or not everything was sent, or read, in time
--   AQ005   a message it waits for has failed; the error says why
CREATE OR REPLACE FUNCTION acemq.outbox_sweep(timeout interval DEFAULT '10 s') RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_sweep';
COMMENT ON FUNCTION acemq.outbox_sweep(interval) IS
    'waits until all messages that are committed and due have been sent, and returns how many it waited for';
-- Row changes as messages.  PostgreSQL checks EXECUTE when the trigger is created,
-- not when it fires, so a role that writes the table needs no privilege of ours.
CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_trigger';
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'adds a message for each change, as an AFTER trigger. The trigger takes the exchange, and optionally a routing key prefix and the columns to omit';
-- Partitioning: the same partition for the same key, in every language.
--
-- docs/reference/protocol.md, section 7.

-- acemq.partition: which partition a key belongs to.
--
--   key          any text; its bytes in UTF-8 count, whatever the encoding of the database
--   partitions   how many there are, at least 1
--
-- From 0 to partitions - 1: FNV-1a with 32 bits (offset 2166136261, prime
-- 16777619), unsigned, modulo partitions.  With a power of two the libraries for Ruby,
-- Go, Python, Java and .NET all find the same one.  With any other number Java (floorMod of
-- the signed hash) and .NET (the hash without its top bit) differ for about half of all keys.
--
-- NULL for NULL.
--
--   22023          partitions is less than 1
--   22021, 22P05   key has no form in UTF-8
CREATE OR REPLACE FUNCTION acemq.partition(key text, partitions integer) RETURNS integer
    LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_partition';
COMMENT ON FUNCTION acemq.partition(text, integer) IS
    'returns the partition that a key belongs to, counted from 0. All AceMQ libraries agree on it if partitions is a power of two';

-- acemq.partitioned_routing_key: base, a dot, and the partition of the key.
--
--   base                any text; outbox_add() takes routing keys of at most 255 bytes
--   key, partitions     as above
--
-- The form of the libraries for Ruby, Go and Python, for example `orders.3`.  Java writes
-- `p3`, .NET `3`.
CREATE OR REPLACE FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) RETURNS text
    LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_partitioned_routing_key';
COMMENT ON FUNCTION acemq.partitioned_routing_key(text, text, integer) IS
    'returns the routing key for a key, made of the base, a dot and the number of its partition';
-- acemq.schedule_at, acemq.schedule_in: record a message that is to be delivered later.
--
--   SELECT acemq.schedule_at('2027-01-01 09:00 Europe/Berlin', 'mail', 'greeting', '{"order": 1}');
--   SELECT acemq.schedule_in('2 days', 'mail', 'reminder', '{"order": 1}', message_id => 'reminder-1');
--
-- In the caller's transaction, as outbox_add, with its arguments (all but not_before), its defaults
-- and its errors.  Returns the message id, with which outbox_cancel takes the message back
-- as long as it is not on the wire.
--
--   due     when; a time that is past means at once.  At most 100 years away
--   delay   how long from the call on (the clock's time, not the transaction's).  Months and days
--           are calendar steps in the session's time zone, like timestamptz + interval: '1 day' is
--           the same hour tomorrow, '24 hours' may be another one.  Negative: at once
--   via     'outbox', the default: the message waits in the table and leaves within milliseconds of
--           its time, never before it
--           'ladder': it goes to the broker at once and waits there on the rung queues that all AceMQ
--           libraries share; up to a second late.  Its type is ScheduledMessage unless one
--           is given.  Cannot be had together with expiration, persistent => false or headers
--           that start with x-schedule-
--
-- Errors beside those of outbox_add:
--   22004  due or delay is NULL
--   22008  the time is infinite or more than 100 years away
--   22023  via is neither, or has an option that cannot be had with it
--   42939  via => 'ladder' and a header that starts with x-schedule-
--
-- What is promised which way: docs/how-to/scheduling.md.

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_text'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_json'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_jsonb'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (bytea payload, as it is)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_text'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_json'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_jsonb'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (bytea payload, as it is)';
-- The extension's side of acemq.queues.  See sql/common/topology/queues.sql.

-- bgworker/depths/depths.c writes the file.  There is none without a worker, and a power failure may leave a damaged one.
CREATE OR REPLACE FUNCTION acemq._queue_report() RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN pg_read_file(format('pg_stat_tmp/acemq_%s.queues', oid))::jsonb FROM pg_database WHERE datname = current_database();
EXCEPTION WHEN undefined_file OR insufficient_privilege OR data_exception THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._queue_report IS 'internal: the last report on the depths of the queues';
-- The parts of sql/common/topology/topology.sql that are written in C.

CREATE OR REPLACE FUNCTION acemq._declaration_changed() RETURNS trigger
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_declaration_changed';
COMMENT ON FUNCTION acemq._declaration_changed IS 'internal: tells the worker that this transaction changes declarations';

CREATE OR REPLACE FUNCTION acemq._declaration_repeated() RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_declaration_repeated';
COMMENT ON FUNCTION acemq._declaration_repeated IS 'internal: asks the worker to apply all declarations again';

CREATE OR REPLACE FUNCTION acemq._check_arguments(arguments jsonb) RETURNS void
LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'acemq_check_arguments';
COMMENT ON FUNCTION acemq._check_arguments IS 'internal: raises an error unless the value can be sent as AMQP arguments';
-- Waiting until the declarations are applied.

CREATE OR REPLACE FUNCTION acemq.topology_wait(timeout interval = '10 s') RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_topology_wait';
COMMENT ON FUNCTION acemq.topology_wait IS
    'waits until the broker has applied all committed declarations, and raises an error if it refuses one';
-- The public functions of sql/common/consumer/consumer_manage.sql.  src/consumer/consumer_table.c passes the acemq._caller on.
-- They are in C so that a grant on the public function is enough: the dump of an earlier release has no other.

-- Members of pg_write_all_data may write every table, and the rows of these decide which functions run as which role.

CREATE OR REPLACE FUNCTION acemq._consumer_guard() RETURNS trigger LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_consumer_guard';
COMMENT ON FUNCTION acemq._consumer_guard IS 'internal: lets only superusers write a table directly';

CREATE OR REPLACE FUNCTION acemq._consumer_check_supported(c acemq.consumer) RETURNS void LANGUAGE sql AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._consumer_check_supported IS 'internal: does nothing, because the extension has every kind of consumer';

CREATE OR REPLACE FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb = NULL) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_define IS
    'creates a consumer or replaces its definition. An option that is omitted returns to its default';

CREATE OR REPLACE FUNCTION acemq.consumer_create(
    name text, queue text, handler regproc,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_create IS
    'creates a consumer, which calls the handler for the messages of the queue once this transaction commits. An option that is null gets its default';

CREATE OR REPLACE FUNCTION acemq.consumer_alter(
    name text, handler regproc = NULL,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_alter IS
    'changes the handler or options of a consumer. An option that is null keeps its value';

CREATE OR REPLACE FUNCTION acemq.consumer_pause(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_pause IS 'stops a consumer until it is resumed. Its messages stay in the queue';

CREATE OR REPLACE FUNCTION acemq.consumer_resume(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_resume IS
    'resumes a paused consumer. One that has stopped at a message tries that message again';

CREATE OR REPLACE FUNCTION acemq.consumer_skip(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_skip IS
    'makes a dead letter of the message at which a consumer has stopped, and lets the consumer go on';

CREATE OR REPLACE FUNCTION acemq.consumer_drop(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_drop IS 'removes a consumer. Its queues and their messages stay';
-- Stream readers: their positions, and consumer_seek().

CREATE OR REPLACE FUNCTION acemq._stream_reader_changed() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF TG_OP = 'INSERT' AND NOT current_setting('row_security')::boolean THEN
        PERFORM acemq._fence_for_restore();
    END IF;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM acemq.consumer_position WHERE consumer = OLD.id;
        RETURN OLD;
    ELSIF TG_OP = 'INSERT' AND NEW.stream_offset IS NOT NULL THEN
        NEW.stream_offset := acemq._stream_offset(NEW.stream_offset);
    ELSIF TG_OP = 'UPDATE' AND NOT NEW.paused THEN
        UPDATE acemq.consumer_position SET error = NULL WHERE consumer = NEW.id AND error IS NOT NULL;
    END IF;
    RETURN NEW;
END
$$;
COMMENT ON FUNCTION acemq._stream_reader_changed IS 'internal: the trigger stream_reader of acemq.consumer';

CREATE OR REPLACE FUNCTION acemq._consumer_seek(caller acemq._caller, name text, stream_offset text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name);
BEGIN
    IF c.stream_offset IS NULL THEN
        RAISE wrong_object_type USING MESSAGE = format('consumer "%s" is not a stream reader', name),
            HINT = 'Only a consumer that was created with stream_offset can seek.';
    END IF;
    INSERT INTO acemq.consumer_position AS p (consumer, start)
    VALUES (c.id, acemq._stream_start(acemq._stream_offset(stream_offset)))
    ON CONFLICT (consumer) DO UPDATE
    SET epoch = p.epoch + 1, handled = NULL, fingerprint = NULL, start = excluded.start, error = NULL;
    UPDATE acemq.consumer t SET skips = NULL WHERE t.name = c.name AND t.skips IS NOT NULL;
END
$$;
COMMENT ON FUNCTION acemq._consumer_seek IS 'internal: consumer_seek() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.consumer_seek(name text, stream_offset text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_seek IS
    'moves a stream reader to another position, which is first, last, next, an offset or a timestamp';
-- Between the tables of consumers and the receiver: telling it of changes, and reading its counters.

CREATE OR REPLACE FUNCTION acemq._consumers_changed() RETURNS trigger
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_consumers_changed';
COMMENT ON FUNCTION acemq._consumers_changed IS 'internal: has the receiver read the consumers again after the commit';

CREATE OR REPLACE FUNCTION acemq._consumer_stats() RETURNS TABLE (
    id uuid, state text, problem text, last_error text, last_error_at timestamptz, in_flight bigint, acked bigint,
    duplicates bigint, unkeyed bigint, retried bigint, rejected bigint, dead_lettered bigint, parked bigint,
    skipped bigint, answered bigint, unanswerable bigint)
    LANGUAGE c VOLATILE PARALLEL RESTRICTED ROWS 10 AS 'MODULE_PATHNAME', 'acemq_consumer_stats';
COMMENT ON FUNCTION acemq._consumer_stats IS 'internal: the state and counters of the consumers, from shared memory';

CREATE OR REPLACE FUNCTION acemq._read_counters() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_counters';
COMMENT ON FUNCTION acemq._read_counters IS 'internal: counters with labels, in the arrays targets, series and consumers';

CREATE OR REPLACE FUNCTION acemq._consumer_states()
RETURNS TABLE (name text, queue text, since text, subscriptions bigint, state text, problem text)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT * FROM jsonb_to_recordset(acemq._read_counters() -> 'consumers')
        AS (name text, queue text, since text, subscriptions bigint, state text, problem text)
$$;
COMMENT ON FUNCTION acemq._consumer_states IS 'internal: the consumers without their counters';
-- The trigger that state_define() puts on each table.  PostgreSQL checks EXECUTE when the trigger is
-- created, not when it fires, so a role that writes the table needs no privilege of ours.
CREATE OR REPLACE FUNCTION acemq._state_keys() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_state_keys';
COMMENT ON FUNCTION acemq._state_keys() IS
    'internal: sends the keys of a changed row to the consumer of a published view';
-- Removing dead letters from a queue.  This waits for the broker, and a rollback does not undo it.

CREATE OR REPLACE FUNCTION acemq.discard(
    queue text, ids text[] DEFAULT NULL, error_like text DEFAULT NULL, filter regproc DEFAULT NULL,
    max_messages bigint DEFAULT NULL, dry_run boolean DEFAULT false)
RETURNS SETOF acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_discard';
COMMENT ON FUNCTION acemq.discard IS
    'removes the selected messages from a classic queue and returns them; a rollback does not undo it';
-- Reading messages and leaving them in their queue.  See request.sql.

CREATE OR REPLACE FUNCTION acemq.peek(queue text, max_messages integer DEFAULT 10)
RETURNS SETOF acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_peek';
COMMENT ON FUNCTION acemq.peek IS
    'returns the first messages of a classic queue and leaves them in place';
-- Asking the broker about a queue.  See request.sql.

CREATE OR REPLACE FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_queue_info';
COMMENT ON FUNCTION acemq.queue_info IS
    'asks the broker how many ready messages and how many consumers a queue has';
-- Moving dead letters back.  See request.sql.

CREATE OR REPLACE FUNCTION acemq.replay(
    queue text, exchange text DEFAULT NULL, routing_key text DEFAULT NULL,
    error_like text DEFAULT NULL, filter regproc DEFAULT NULL,
    max_messages bigint DEFAULT NULL, deadline interval DEFAULT NULL,
    restart boolean DEFAULT true, dry_run boolean DEFAULT false,
    OUT moved bigint, OUT skipped bigint, OUT reason text)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_replay';
COMMENT ON FUNCTION acemq.replay IS
    'moves dead-lettered or parked messages back to their queue, or elsewhere; a rollback does not undo it';
-- Functions that wait for the broker, on a connection of the calling backend.
-- A rollback does not undo them.  See docs/how-to/request-reply.md and docs/how-to/dead-letters.md.

CREATE OR REPLACE FUNCTION acemq.request(
    exchange text, routing_key text, payload jsonb,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS jsonb
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request';
COMMENT ON FUNCTION acemq.request IS
    'sends a JSON request at once and waits for its reply; a rollback does not recall it';

CREATE OR REPLACE FUNCTION acemq.request_bytes(
    exchange text, routing_key text, body bytea, content_type text DEFAULT NULL,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request_bytes';
COMMENT ON FUNCTION acemq.request_bytes IS
    'sends a request of any content type at once and returns the whole reply';
-- Correcting a dead letter in a queue.  This waits for the broker, and a rollback does not undo it.

CREATE OR REPLACE FUNCTION acemq.resend(queue text, id text, payload jsonb DEFAULT NULL)
RETURNS boolean
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_resend';
COMMENT ON FUNCTION acemq.resend IS
    'moves one dead letter back to its queue, with a corrected payload if one is given; a rollback does not undo it';
-- The part of sql/common/slip/slip.sql that is written in C.

CREATE OR REPLACE FUNCTION acemq._pipeline_add(
    route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text,
    correlation_id text, causation_id text, version integer, content_type text = NULL, priority integer = NULL,
    expiration interval = NULL, reply_to text = NULL, persistent boolean = NULL, ordering_key text = NULL
) RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_pipeline_add';
COMMENT ON FUNCTION acemq._pipeline_add IS 'internal: adds the first message of a run and returns the run id';
-- Defining and dropping sagas.

CREATE OR REPLACE FUNCTION acemq._saga_function(label text, written text, role name, schemas name[])
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := 'Name a function that takes jsonb and returns jsonb or void.';
    parts name[];
    f record;
BEGIN
    BEGIN
        parts := parse_ident(regexp_replace(written, E'\\(\\s*jsonb\\s*\\)\\s*$', '', 'i'));
    EXCEPTION WHEN invalid_parameter_value THEN
        parts := NULL;
    END;
    PERFORM acemq._check_step(cardinality(parts) <= 2, label, format('"%s" is not a function name', written), hint);
    IF cardinality(parts) = 2 THEN
        schemas := parts[1:1];
    END IF;
    SELECT p.*, nspname INTO f FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE proname = parts[cardinality(parts)] AND nspname = ANY (schemas) AND nspname !~ '^pg_temp_'
      AND pronargs = 1 AND proargtypes[0] = 'jsonb'::regtype AND prokind = 'f'
    ORDER BY array_position(schemas, nspname) LIMIT 1;
    PERFORM acemq._check_step(FOUND, label, format('function %s(jsonb) does not exist', array_to_string(parts, '.')), hint);
    PERFORM acemq._check_step(f.prorettype IN ('jsonb'::regtype, 'void'::regtype) AND NOT f.proretset, label,
                              format('function %s has the wrong result type', f.oid::regprocedure), hint);
    IF NOT (has_function_privilege(role, f.oid, 'EXECUTE') AND has_schema_privilege(role, f.pronamespace, 'USAGE')) THEN
        RAISE insufficient_privilege
            USING MESSAGE = format('%s: role "%s" may not execute function %s', label, role, f.oid::regprocedure),
                  HINT = 'Grant it EXECUTE on the function and USAGE on its schema.';
    END IF;
    RETURN format('%I.%I', f.nspname, f.proname);
END $$;
COMMENT ON FUNCTION acemq._saga_function IS 'internal: the qualified name of a step''s function, checked';

CREATE OR REPLACE FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[])
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    attempts constant text := coalesce(step ->> 'attempts', '1');
    timeout interval;
    field text;
    place text;
BEGIN
    PERFORM acemq._check_fields(label, step, 'name', 'action', 'compensation', 'timeout', 'attempts', 'sleep', 'wait');
    step := jsonb_strip_nulls(step);
    PERFORM acemq._check_step(jsonb_typeof(step -> 'name') = 'string' AND length(step ->> 'name') BETWEEN 1 AND 100, label,
                              'field "name" must be a string of 1 to 100 characters', 'Give each step its own name.');
    IF jsonb_exists_any(step, '{sleep,wait}') THEN
        RETURN acemq._saga_checked_waiting_step(label, step);
    END IF;
    BEGIN
        timeout := coalesce(step ->> 'timeout', '30 s')::interval;
    EXCEPTION WHEN data_exception THEN
        timeout := NULL;
    END;
    PERFORM acemq._check_step(step ? 'action', label, 'field "action" is missing',
                              'Name a function, or give {"exchange": ..., "routing_key": ...}. Or give "sleep" or "wait" instead.'),
            acemq._check_step(timeout BETWEEN '1 ms' AND '24 days', label,
                              'field "timeout" must be an interval of 1 ms to 24 days', 'For example: "30 s".'),
            acemq._check_step(attempts ~ '^([1-9][0-9]{0,2}|1000)$', label,
                              'field "attempts" must be an integer from 1 to 1000', 'The first attempt counts.');
    PERFORM acemq._warn_without_unit(label || ': field "timeout"', step ->> 'timeout');
    FOREACH field IN ARRAY '{action,compensation}'::text[] LOOP
        place := format('%s, field "%s"', label, field);
        IF jsonb_typeof(step -> field) = 'string' THEN
            step := step || jsonb_build_object(field, acemq._saga_function(place, step ->> field, role, schemas));
        ELSIF step ? field THEN
            PERFORM acemq._check_fields(place, step -> field, 'exchange', 'routing_key');
            PERFORM acemq._check_destination(place, step -> field);
        END IF;
    END LOOP;
    RETURN step - 'timeout'
        || jsonb_build_object('attempts', attempts::integer, 'timeout_ms', ceil(extract(epoch FROM timeout) * 1000));
END $$;
COMMENT ON FUNCTION acemq._saga_checked_step IS 'internal: a step as it is stored';

CREATE OR REPLACE FUNCTION acemq._saga_declare_queue(name text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    queue constant text := (SELECT format('acemq.saga.%s.%s-%s', name, to_hex(s.system_identifier), d.oid)
                            FROM pg_control_system() s, pg_database d WHERE d.datname = current_database());
BEGIN
    -- By default RabbitMQ 4 drops a message after 20 lost connections, which would strand its run.
    PERFORM acemq.declare_queue(queue, arguments => '{"x-delivery-limit": 1000000}');
    RETURN queue;
END $$;
COMMENT ON FUNCTION acemq._saga_declare_queue IS 'internal: declares the queue that a saga has in this database alone';

CREATE OR REPLACE FUNCTION acemq._saga_define(caller acemq._caller, name text, steps jsonb, run_as name, schemas name[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    latest acemq.saga;
    checked jsonb := '[]';
    queue text;
    label text;
    step jsonb;
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 100);
    LOCK acemq.saga IN SHARE ROW EXCLUSIVE MODE;
    PERFORM acemq._deploy_note('saga', name);
    SELECT * INTO latest FROM acemq.saga s WHERE s.name = name ORDER BY s.version DESC LIMIT 1;
    queue := acemq._saga_declare_queue(name);
    IF latest IS NULL THEN
        PERFORM acemq._consumer_create(caller, 'saga:' || name, queue, 'acemq._saga_handle'::regproc, jsonb_build_object(
            'idempotency_key', 'none', 'run_as', coalesce(run_as, caller), 'mode', 'saga'));
        PERFORM acemq._restore_saga(name);
        SELECT * INTO latest FROM acemq.saga s WHERE s.name = name ORDER BY s.version DESC LIMIT 1;
    ELSIF run_as IS NOT NULL THEN
        PERFORM acemq._consumer_alter(caller, 'saga:' || name, NULL::regproc, jsonb_build_object('run_as', run_as));
    END IF;
    -- Not the caller: runs in flight must not gain the rights of a superuser who changes the definition.
    run_as := (acemq._consumer_for_update(caller, 'saga:' || name)).run_as;

    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        step := acemq._saga_checked_step(label, step, run_as, schemas);
        PERFORM acemq._check_step(NOT checked @> jsonb_build_array(jsonb_build_object('name', step -> 'name')), label,
                                  'field "name" is used twice', 'Give each step its own name.'),
                acemq._check_step(NOT checked @> jsonb_build_array(jsonb_build_object('wait', step -> 'wait')), label,
                                  'field "wait" is used twice', 'Only the first signal of a name counts, so use another name.');
        checked := checked || step;
    END LOOP;
    IF checked IS DISTINCT FROM latest.steps THEN
        INSERT INTO acemq.saga VALUES (name, coalesce(latest.version, 0) + 1, checked);
        -- A transaction whose snapshot misses this version then fails to lock the consumer.
        UPDATE acemq.consumer c SET mode = c.mode WHERE c.name = 'saga:' || name;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_define IS 'internal: saga_define() for this caller';

-- The default of "schemas" is evaluated with the caller's search_path, which _saga_define() does not have.
CREATE OR REPLACE FUNCTION acemq.saga_define(name text, steps jsonb, run_as name = NULL, schemas name[] = current_schemas(true))
RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_define IS 'defines a saga, or replaces its steps for the runs that start from now on';

CREATE OR REPLACE FUNCTION acemq._saga_has_runs(name text, only_open boolean) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_has_runs';
COMMENT ON FUNCTION acemq._saga_has_runs IS 'internal: whether the saga has runs now, whatever the transaction''s snapshot';

CREATE OR REPLACE FUNCTION acemq._saga_drop(caller acemq._caller, name text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    keeps_runs constant boolean := (acemq._open_deploy()).is_ending IS TRUE;
    versions jsonb;
    c acemq.consumer;
BEGIN
    LOCK acemq.saga IN SHARE ROW EXCLUSIVE MODE;
    -- Waits for transactions that are starting a run.
    WITH deleted AS (DELETE FROM acemq.saga s WHERE s.name = name RETURNING s.*) SELECT jsonb_agg(deleted) INTO versions FROM deleted;
    IF versions IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name), HINT = 'Check the name.';
    END IF;
    c := acemq._consumer_for_update(caller, 'saga:' || name);
    IF EXISTS (SELECT FROM acemq.saga_run r WHERE r.name = name AND r.state IN ('running', 'compensating', 'unresolved')) THEN
        RAISE object_in_use USING MESSAGE = format('saga "%s" has unfinished or unresolved runs', name),
            HINT = 'See acemq.sagas, and end them with acemq.saga_cancel() or saga_retry().  '
                   'To delete an unresolved run, put its id into '
                   'SELECT acemq.saga_purge(''0'', id) FROM acemq.sagas WHERE id = ''...'';';
    END IF;
    DELETE FROM acemq.saga_run r WHERE NOT keeps_runs AND r.name = name;
    IF acemq._saga_has_runs(name, only_open => keeps_runs) THEN
        RAISE serialization_failure USING MESSAGE = format('a run of saga "%s" was started concurrently', name),
            HINT = 'Repeat the transaction.';
    END IF;
    PERFORM acemq._consumer_drop(caller, 'saga:' || name), acemq.undeclare('queue', c.queue);
    UPDATE acemq.former_consumer f SET saga_name = name, saga_versions = versions WHERE f.consumer ->> 'id' = c.id::text;
END $$;
COMMENT ON FUNCTION acemq._saga_drop IS 'internal: saga_drop() for this caller';

CREATE OR REPLACE FUNCTION acemq.saga_drop(name text) RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_drop IS 'removes a saga, its consumer and its finished runs';

CREATE OR REPLACE FUNCTION acemq._saga_keep_consumer() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF (NEW.mode, NEW.max_attempts, NEW.idempotency_key) IS DISTINCT FROM ('saga', 1, 'none')
       AND EXISTS (SELECT FROM acemq.saga WHERE 'saga:' || name = OLD.name) THEN
        RAISE dependent_objects_still_exist USING MESSAGE = format('consumer "%s" belongs to a saga', OLD.name),
            HINT = 'Use acemq.saga_define() or acemq.saga_drop().';
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_keep_consumer IS 'internal: refuses changes to a saga''s consumer that would strand its runs';

CREATE OR REPLACE FUNCTION acemq._saga_redirect(old_queue text, new_queue text) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_redirect';
COMMENT ON FUNCTION acemq._saga_redirect IS 'internal: readdresses the outbox rows for a saga''s queue';

-- A copy must not take the original's messages, and those that its runs await are not in the dump.
CREATE OR REPLACE FUNCTION acemq._saga_adopt() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    saga record;
    own_queue text;
BEGIN
    FOR saga IN SELECT DISTINCT s.name, c.queue FROM acemq.saga s JOIN acemq.consumer c ON c.name = 'saga:' || s.name LOOP
        own_queue := acemq._saga_declare_queue(saga.name);
        CONTINUE WHEN own_queue = saga.queue;
        PERFORM acemq.undeclare('queue', saga.queue);
        UPDATE acemq.consumer SET queue = own_queue WHERE name = 'saga:' || saga.name;
        PERFORM acemq._saga_redirect(saga.queue, own_queue);
        PERFORM acemq.saga_retry(id) FROM acemq.saga_run WHERE name = saga.name AND state IN ('running', 'compensating');
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_adopt IS 'internal: gives the sagas of a resumed copy their own queues';
-- The state machine of a saga run.
--
-- A run awaits one message at a time in its saga's queue: the order to call a local function, the reply to a
-- remote request or its timeout, or the end of a sleep or wait (saga_waiting.sql).  The correlation id of that
-- message is the token "RUN:REQUEST".  Each transition raises the request number in the transaction of its effect,
-- so duplicates and late replies match nothing, except as saga_unanswered.sql describes.
--
-- The exception is a transition "in place", from one local step to the next: it keeps the request number and sends
-- nothing.  The handler process goes on with the same order, which stays unacknowledged and so survives a crash.
--
-- Entry points turn off enable_seqscan, because handler processes keep plans that were made for empty tables.

CREATE OR REPLACE FUNCTION acemq._saga_count(name text, state text, started_at timestamptz) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_count';
COMMENT ON FUNCTION acemq._saga_count IS 'internal: counts a finished run for acemq.metrics';

CREATE OR REPLACE FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) RETURNS jsonb LANGUAGE sql IMMUTABLE
AS $$ SELECT steps -> r.step_index -> CASE r.state WHEN 'running' THEN 'action' ELSE 'compensation' END $$;
COMMENT ON FUNCTION acemq._saga_target IS 'internal: the current action or compensation: a function name or a destination';

CREATE OR REPLACE FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamptz = NULL)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target constant jsonb := acemq._saga_target(r, steps);
    token constant text := r.id || ':' || r.request;
    timeout interval;
BEGIN
    IF jsonb_typeof(target) = 'string' THEN
        PERFORM acemq.outbox_add('', queue, '{}'::json, 'acemq.saga.step', correlation_id => token, not_before => not_before);
        RETURN;
    ELSIF r.waits_until IS NOT NULL THEN
        PERFORM acemq.outbox_add('', queue, to_jsonb(r.attempt), 'acemq.saga.timeout', message_id => token || ':' || r.attempt,
                                 correlation_id => token, not_before => r.waits_until);
        RETURN;
    END IF;
    timeout := (steps -> r.step_index -> 'timeout_ms')::integer * interval '1 ms';
    -- These ids have been used before, and the outbox would skip one that it has retained.
    IF r.in_doubt THEN
        PERFORM acemq._saga_is_unsent(id, will_repeat => true) FROM unnest(ARRAY[token, token || ':' || r.attempt]) id;
    END IF;
    -- The request expires, so that a responder that was down does not act after the compensation.
    PERFORM acemq.outbox_add(concat(target ->> 'exchange'), concat(target ->> 'routing_key'), r.data, message_id => token,
                             correlation_id => token, reply_to => queue, expiration => timeout, not_before => not_before),
            acemq.outbox_add('', queue, to_jsonb(r.attempt), 'acemq.saga.timeout', message_id => token || ':' || r.attempt,
                             correlation_id => token, not_before => coalesce(not_before, clock_timestamp()) + timeout);
END $$;
COMMENT ON FUNCTION acemq._saga_send IS 'internal: adds the messages for the current step to the outbox';

CREATE OR REPLACE FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_is_unsent';
COMMENT ON FUNCTION acemq._saga_is_unsent IS 'internal: whether the message still waits in the outbox';

CREATE OR REPLACE FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean = false) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    token constant text := r.id || ':' || r.request;
BEGIN
    -- outbox_cancel() would read the whole outbox for a request that the relay has just deleted.
    PERFORM acemq._cancel_by_caller_id(id) FROM unnest(ARRAY[token, token || ':' || r.attempt]) id
    WHERE acemq._saga_is_unsent(id, will_repeat);
END $$;
COMMENT ON FUNCTION acemq._saga_withdraw IS 'internal: takes the request and the timeout of the current step out of the outbox';

CREATE OR REPLACE FUNCTION acemq._saga_store(r acemq.saga_run) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_store';
COMMENT ON FUNCTION acemq._saga_store IS 'internal: replaces the row of a locked run; false if an UPDATE has to do that';

CREATE OR REPLACE FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text, INOUT in_place boolean)
LANGUAGE plpgsql AS $$
BEGIN
    IF r.state = 'running' THEN
        r.step_index := nullif(r.step_index + 1, jsonb_array_length(steps));
        IF r.signals IS NOT NULL THEN
            r := acemq._saga_take_signals(r, steps);
        END IF;
    ELSE
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
    END IF;
    r.attempt := 1;
    r.in_doubt := r.unanswered ->> (steps -> r.step_index ->> 'name') IS NOT NULL;
    r.uncallable_since := NULL;
    r.problem := NULL;
    r.retry_at := NULL;
    r.sent_at := clock_timestamp();
    r.waits_until := acemq._saga_deadline(steps -> r.step_index);
    in_place := in_place AND (jsonb_typeof(acemq._saga_target(r, steps)) = 'string') IS TRUE;
    IF r.step_index IS NULL THEN
        r.request := greatest(r.request, r.last_request) + 1;
        r.state := CASE WHEN r.state = 'running' THEN 'complete' WHEN r.unresolved = '{}' THEN 'compensated'
                        ELSE 'unresolved' END;
        r.finished_at := clock_timestamp();
        PERFORM acemq._saga_count(r.name, r.state, r.started_at);
    ELSIF NOT in_place THEN
        r.last_request := CASE WHEN r.last_request IS NOT NULL THEN greatest(r.request, r.last_request) END;
        r.request := coalesce((r.unanswered ->> (steps -> r.step_index ->> 'name'))::integer,
                              greatest(r.request, r.last_request) + 1);
        PERFORM acemq._saga_send(r, steps, queue);
    END IF;
    IF NOT acemq._saga_store(r) THEN
        UPDATE acemq.saga_run
        SET state = r.state, step_index = r.step_index, request = r.request, attempt = r.attempt, in_doubt = r.in_doubt,
            data = r.data, completed = r.completed, failed_at = r.failed_at, failure = r.failure,
            to_compensate = r.to_compensate, unresolved = r.unresolved, compensation_errors = r.compensation_errors,
            finished_at = r.finished_at, sent_at = r.sent_at, uncallable_since = r.uncallable_since,
            waits_until = r.waits_until, signals = r.signals, problem = r.problem, retry_at = r.retry_at,
            unanswered = r.unanswered, last_request = r.last_request
        WHERE id = r.id;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_advance IS 'internal: goes on to the next action or compensation, or finishes, and stores the run';

CREATE OR REPLACE FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.state = 'running' THEN
        r.state := 'compensating';
        r.failed_at := step;
        r.failure := reason;
        r.to_compensate := ARRAY(SELECT i FROM generate_series(r.step_index, 0, -1) i
                                 WHERE steps -> i ? 'compensation' AND (i < cardinality(r.completed) OR r.in_doubt));
    ELSE
        r.unresolved := r.unresolved || step;
        r.compensation_errors := coalesce(r.compensation_errors, '{}') || jsonb_build_object(step, reason);
        IF r.in_doubt THEN
            r.unanswered := coalesce(r.unanswered, '{}') || jsonb_build_object(step, r.request);
        END IF;
    END IF;
    BEGIN
        PERFORM acemq._saga_advance(r, steps, queue, false);
    EXCEPTION WHEN program_limit_exceeded OR data_exception THEN
        -- The data cannot be sent to the next, remote, compensation, which therefore fails too.
        IF r.to_compensate = '{}' THEN
            RAISE;
        END IF;
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
        r.in_doubt := false;
        PERFORM acemq._saga_give_up(r, steps, queue, SQLERRM);
    END;
END $$;
COMMENT ON FUNCTION acemq._saga_give_up IS 'internal: the current action or compensation has failed for good';

CREATE OR REPLACE FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb, in_place boolean)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    step_name constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.problem IS NOT NULL THEN
        PERFORM acemq._saga_try_stalled(r.name, r.step_index, queue, 'infinity', 4);
    END IF;
    IF jsonb_typeof(result) = 'object' THEN
        r.data := r.data || result;
    END IF;
    IF r.state = 'running' THEN
        r.completed := r.completed || step_name;
        -- Asking first saves a subtransaction.
        IF EXISTS (SELECT FROM acemq.saga_failure WHERE saga = r.name AND step = step_name) THEN
            PERFORM acemq._saga_forget_failures(r.name, step_name);
        END IF;
        -- An action may cancel its own run.
        IF r.failure IS NOT NULL THEN
            PERFORM acemq._saga_give_up(r, steps, queue, r.failure);
            RETURN false;
        END IF;
    ELSE
        r.unanswered := nullif(r.unanswered - step_name, '{}');
    END IF;
    RETURN acemq._saga_advance(r, steps, queue, in_place);
END $$;
COMMENT ON FUNCTION acemq._saga_succeeded IS 'internal: the current action or compensation has succeeded; true to go on in place';

CREATE OR REPLACE FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean = false)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    r.in_doubt := r.in_doubt OR timed_out;
    IF r.attempt >= coalesce((steps -> r.step_index -> 'attempts')::integer, 1) THEN
        IF timed_out OR jsonb_typeof(acemq._saga_target(r, steps)) = 'string' THEN
            PERFORM acemq._saga_note_failure(r, steps, reason);
        END IF;
        PERFORM acemq._saga_give_up(r, steps, queue, reason);
        RETURN;
    END IF;
    -- After a timeout the request keeps its id: the responder can recognize it, and a late reply still counts.
    -- A refusal does not end that, because it answers only one of the copies.
    UPDATE acemq.saga_run SET attempt = attempt + 1, request = request + (NOT r.in_doubt)::integer, in_doubt = r.in_doubt,
        problem = NULL, retry_at = NULL, uncallable_since = NULL,
        sent_at = clock_timestamp() + least(2 ^ (attempt - 1), 60) * interval '1 s'
    WHERE id = r.id RETURNING * INTO r;
    PERFORM acemq._saga_send(r, steps, queue, r.sent_at);
END $$;
COMMENT ON FUNCTION acemq._saga_attempt_failed IS 'internal: schedules the next attempt, or gives up after the last';

CREATE OR REPLACE FUNCTION acemq._saga_run_id(token text) RETURNS uuid LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN translate(left(token, 37), '123456789abcdef', '000000000000000') = '00000000-0000-0000-0000-000000000000:'
                THEN left(token, 36)::uuid END
$$;
COMMENT ON FUNCTION acemq._saga_run_id IS 'internal: the run that a token names; null for any other text';

CREATE OR REPLACE FUNCTION acemq._saga_is_tested() RETURNS boolean LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_saga_is_tested';
COMMENT ON FUNCTION acemq._saga_is_tested IS 'internal: whether test_drain() is calling a handler';

-- Outside a test, only the saga's own role gets the run, because every role of the consumer set may call the entry points.
CREATE OR REPLACE FUNCTION acemq._saga_definition(run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
    WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name
      AND (c.run_as = session_user OR acemq._saga_is_tested());
    IF NOT FOUND THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for saga "%s"', run.name),
            HINT = 'Only the consumer of a saga runs its steps.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_definition IS 'internal: the steps and the queue of a run, for the role that may run it';

CREATE OR REPLACE FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
DECLARE
    run_id uuid;
    definition record;
BEGIN
    run_id := acemq._saga_run_id(token);
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id AND request::text = substr(token, 38) FOR UPDATE;
    IF run.step_index IS NOT NULL THEN
        definition := acemq._saga_definition(run);
        steps := definition.steps;
        queue := definition.queue;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_lock IS 'internal: locks the run that awaits this token; steps is null if none does';

-- Whatever its content type: a reply that is neither empty nor JSON raises an error, which fails the step.
CREATE OR REPLACE FUNCTION acemq._saga_result(m acemq.message) RETURNS jsonb LANGUAGE sql STABLE
AS $$ SELECT coalesce(m.payload, nullif(convert_from(m.body, 'UTF8'), '')::jsonb) $$;
COMMENT ON FUNCTION acemq._saga_result IS 'internal: the data in a reply';

CREATE OR REPLACE FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- After point-in-time recovery, the queue can hold an order from a run that took another course.
    IF m.type = 'acemq.saga.step' OR m.type = 'acemq.saga.timeout' AND m.payload <> to_jsonb(r.attempt) THEN
        RETURN;
    END IF;
    PERFORM acemq._saga_withdraw(r);
    IF m.type = 'acemq.saga.timeout' AND acemq._saga_is_unsent(m.correlation_id, false) THEN
        -- The relay is trying the request right now.  If that fails, it must not go out after the compensation.
        PERFORM acemq.schedule_in('300 ms', '', queue, m.payload, m.type, correlation_id => m.correlation_id);
    ELSIF m.type = 'acemq.saga.timeout' THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, 'timed out waiting for the reply', timed_out => true);
    ELSIF m.headers ->> 'acemq-error' IS NOT NULL THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, m.headers ->> 'acemq-error');
    ELSE
        PERFORM acemq._saga_succeeded(r, steps, queue, acemq._saga_result(m), false);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_reply IS 'internal: acts on the reply or the timeout of a remote step';

CREATE OR REPLACE FUNCTION acemq._saga_begin_step(m acemq.message) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    locked record := acemq._saga_lock(m.correlation_id);
    r acemq.saga_run;
BEGIN
    -- A responder may echo the property and have a correlation header of its own.
    IF locked.steps IS NULL THEN
        locked := acemq._saga_lock(m.properties ->> 'correlation_id');
    END IF;
    r := locked.run;
    IF locked.steps IS NULL THEN
        PERFORM acemq._saga_late_reply(token, m)
        FROM (SELECT m.correlation_id UNION SELECT m.properties ->> 'correlation_id') AS tokens (token);
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        PERFORM acemq._saga_reply(r, locked.steps, locked.queue, m);
    ELSIF r.waits_until IS NOT NULL THEN
        PERFORM acemq._saga_wake(r, locked.steps, locked.queue);
    ELSIF r.state = 'running' AND r.failure IS NOT NULL THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, r.failure);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_begin_step IS 'internal: acts on a message that leads to no local call';

CREATE OR REPLACE FUNCTION acemq._saga_end_step(token text, result jsonb)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    locked record;
BEGIN
    locked := acemq._saga_lock(token);
    IF locked.steps IS NOT NULL THEN
        PERFORM acemq._saga_succeeded(locked.run, locked.steps, locked.queue, result, false);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_end_step IS 'internal: records the result of a local call that has changed its own run';

-- Neither SECURITY DEFINER nor with settings: the user's function runs as the saga's role, with its search_path.
CREATE OR REPLACE FUNCTION acemq._saga_handle(m acemq.message) RETURNS void LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_handle';
COMMENT ON FUNCTION acemq._saga_handle IS 'internal: the handler of every saga''s consumer';

CREATE OR REPLACE FUNCTION acemq._saga_message_failed(token text, reason text, final boolean, called_step integer,
                                           is_fault boolean)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    locked record;
    r acemq.saga_run;
BEGIN
    locked := acemq._saga_lock(token);
    r := locked.run;
    -- A duplicate of the order has got past the step meanwhile, and carries the run on.
    IF called_step IS NOT NULL AND called_step IS DISTINCT FROM r.step_index THEN
        RETURN true;
    ELSIF locked.steps IS NULL THEN
        RETURN false;
    END IF;
    -- A run that was canceled since the call does not need the broken action any more.
    IF is_fault AND r.state = 'running' AND r.failure IS NOT NULL THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, r.failure);
        RETURN true;
    ELSIF is_fault THEN
        PERFORM acemq._saga_stall(r, reason);
        RETURN true;
    END IF;
    -- A reply that cannot be read or acted on does not say that the action failed.
    IF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        r.in_doubt := true;
        PERFORM acemq._saga_withdraw(r);
    END IF;
    IF final OR r.in_doubt THEN
        PERFORM acemq._saga_note_failure(r, locked.steps, reason);
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, reason);
    ELSE
        PERFORM acemq._saga_attempt_failed(r, locked.steps, locked.queue, reason);
    END IF;
    RETURN true;
EXCEPTION WHEN insufficient_privilege THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._saga_message_failed IS 'internal: records that the handler''s transaction was rolled back';

-- A run's message is lost if its queue is purged, or if it was consumed after the point to which the database is
-- recovered.  Sending it twice does no harm.  A consumer with a backlog may just not have reached it.
CREATE OR REPLACE FUNCTION acemq._saga_resend_overdue()
RETURNS void LANGUAGE plpgsql SET jit = off SET enable_seqscan = off AS $$
DECLARE
    cutoff constant timestamptz := now() - interval '20 s';
    late record;
BEGIN
    PERFORM acemq._saga_try_due(substr(c.name, 6), c.queue, 100)
    FROM acemq.consumer c JOIN acemq._consumer_stats() stats ON stats.id = c.id
    WHERE c.mode = 'saga' AND stats.state = 'consuming' AND stats.in_flight <= c.prefetch / 2;

    FOR late IN
        SELECT r.id, r.attempt, c.queue, is_local, token, token || ':' || r.attempt AS message_id
        FROM acemq.saga_run r JOIN acemq.saga s USING (name, version)
        JOIN acemq.consumer c ON c.name = 'saga:' || s.name JOIN acemq._consumer_stats() stats ON stats.id = c.id,
             LATERAL (SELECT jsonb_typeof(acemq._saga_target(r, s.steps)) = 'string', r.id || ':' || r.request)
                 AS step (is_local, token)
        WHERE r.state IN ('running', 'compensating') AND r.sent_at < cutoff
          AND CASE WHEN r.retry_at IS NULL THEN coalesce(r.waits_until, '-infinity') END < cutoff
          AND (is_local OR r.waits_until IS NOT NULL
               OR r.sent_at + (s.steps -> r.step_index -> 'timeout_ms')::bigint * interval '1 ms' < cutoff)
          AND stats.state = 'consuming' AND stats.in_flight <= c.prefetch / 2
        LIMIT 500 FOR UPDATE OF r SKIP LOCKED
    LOOP
        -- A step that is not local is past its deadline, so what it lacks is its timeout.
        PERFORM acemq.outbox_add('', late.queue, to_jsonb(late.attempt),
                                 CASE WHEN late.is_local THEN 'acemq.saga.step' ELSE 'acemq.saga.timeout' END,
                                 message_id => late.message_id, correlation_id => late.token)
        WHERE NOT acemq._saga_is_unsent(late.message_id, will_repeat => true);
        UPDATE acemq.saga_run SET sent_at = now() WHERE id = late.id;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_resend_overdue IS 'internal: tries stalled runs, and sends again the messages that runs have awaited for too long';
-- Steps at which run after run fails.
--
-- A violated constraint or a timeout may concern one run, so it fails the step.  If that happens to
-- every run, the code or a service is broken, and the doctor says so.  A refusal, such as "sold
-- out", neither counts nor shows that the step works.  Nor does a wait that times out count: the
-- signals of a batch of runs come early, and all its timeouts at the end.
--
-- Each failure is a row of its own, so that no run waits for another to update a counter.

CREATE OR REPLACE FUNCTION acemq._saga_error_is_own() RETURNS boolean
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_saga_error_is_own';
COMMENT ON FUNCTION acemq._saga_error_is_own IS
    'internal: whether the step that has just failed has raised the error itself';

CREATE OR REPLACE FUNCTION acemq._saga_note_failure(r acemq.saga_run, steps jsonb, reason text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step_name constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.state = 'running' AND r.failure IS NULL AND NOT acemq._saga_error_is_own() THEN
        INSERT INTO acemq.saga_failure SELECT r.name, step_name, r.id, left(concat(reason), 300)
        FROM acemq.saga_failure WHERE saga = r.name AND step = step_name HAVING count(*) < 10
        ON CONFLICT DO NOTHING;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_note_failure IS
    'internal: records that a run has failed at its action, unless the function has refused';

CREATE OR REPLACE FUNCTION acemq._saga_forget_failures(saga_name text, step_name text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acemq.saga_failure WHERE saga = saga_name AND step = step_name AND run = ANY (ARRAY(
        SELECT run FROM acemq.saga_failure WHERE saga = saga_name AND step = step_name
        FOR UPDATE SKIP LOCKED));
EXCEPTION WHEN serialization_failure THEN
    -- Another run has deleted them since this transaction began, or the next one will.
    RETURN;
END $$;
COMMENT ON FUNCTION acemq._saga_forget_failures IS 'internal: records that a run has got past a step';

CREATE OR REPLACE FUNCTION acemq._saga_reset_failures() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NEW.paused IS NOT TRUE THEN
        DELETE FROM acemq.saga_failure WHERE saga = substr(OLD.name, 6);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_reset_failures IS 'internal: the trigger reset_saga_failures of acemq.consumer';
-- Starting, canceling, retrying and purging the runs of sagas.

CREATE OR REPLACE FUNCTION acemq._saga_inherited_correlation() RETURNS text
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_saga_inherited_correlation';
COMMENT ON FUNCTION acemq._saga_inherited_correlation IS 'internal: the correlation id that a message added now would inherit';

CREATE OR REPLACE FUNCTION acemq.saga_start(name text, data jsonb, key text = NULL)
RETURNS uuid LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    -- Version 7: ids that rise with time keep inserts at one end of the index, however many runs are kept.
    run_id constant uuid := lpad(to_hex((date_part('epoch', clock_timestamp()) * 1000)::bigint), 12, '0')
                            || '7' || substr(gen_random_uuid()::text, 16);
    saga record;
    r acemq.saga_run;
BEGIN
    IF jsonb_typeof(data) IS DISTINCT FROM 'object' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "data" must be a JSON object',
            HINT = 'The results of the steps are merged into it. Pass ''{}'' for none.';
    ELSIF key IS NOT NULL THEN
        PERFORM acemq._check_broker_name('key', key);
    END IF;
    -- The lock keeps saga_drop() out.  A second look finds a saga that was dropped and defined while we waited.
    FOR look IN 1 .. 2 LOOP
        SELECT s.version, s.steps, c.queue INTO saga FROM acemq.saga s, acemq.consumer c
        WHERE s.name = saga_start.name COLLATE "C" AND c.name = 'saga:' || saga_start.name COLLATE "C"
        ORDER BY s.version DESC LIMIT 1 FOR KEY SHARE OF s;
        EXIT WHEN FOUND;
    END LOOP;
    IF saga.version IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name),
            HINT = 'Call acemq.saga_define() first.';
    END IF;
    LOOP
        INSERT INTO acemq.saga_run (id, started_at, name, version, key, state, step_index, data, waits_until, correlation_id)
        VALUES (run_id, now(), name, saga.version, key, 'running', 0, data, acemq._saga_deadline(saga.steps -> 0),
                acemq._saga_inherited_correlation())
        ON CONFLICT DO NOTHING RETURNING * INTO r;
        EXIT WHEN FOUND;
        SELECT * INTO r FROM acemq.saga_run t WHERE t.name = saga_start.name COLLATE "C" AND t.key = saga_start.key COLLATE "C";
        IF FOUND THEN
            RETURN r.id;
        END IF;
    END LOOP;
    PERFORM acemq._saga_send(r, saga.steps, saga.queue);
    RETURN r.id;
END $$;
COMMENT ON FUNCTION acemq.saga_start IS
    'starts a run when this transaction commits, and returns its id. A second call with the same key returns the same run';

CREATE OR REPLACE FUNCTION acemq.saga_id(name text, key text)
RETURNS uuid LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
    SELECT id FROM acemq.saga_run r WHERE r.name = $1 COLLATE "C" AND r.key = $2 COLLATE "C"
$$;
COMMENT ON FUNCTION acemq.saga_id IS 'returns the id of the run that was started with this key, or null if there is none';

CREATE OR REPLACE FUNCTION acemq._saga_run_missing(id uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE undefined_object USING MESSAGE = format('saga run "%s" does not exist', id),
        HINT = 'Its transaction may not have committed, or it was purged.';
END $$;
COMMENT ON FUNCTION acemq._saga_run_missing IS 'internal: raises the error for an unknown run';

CREATE OR REPLACE FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id FOR UPDATE;
    SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
    WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name;
    IF NOT FOUND THEN
        PERFORM acemq._saga_run_missing(run_id);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_for_update IS 'internal: locks a run, and returns it with its definition and queue';

CREATE OR REPLACE FUNCTION acemq.saga_cancel(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state <> 'running' THEN
        RETURN false;
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' OR r.waits_until IS NOT NULL THEN
        r.in_doubt := r.waits_until IS NULL;
        PERFORM acemq._saga_withdraw(r);
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, 'canceled');
    ELSE
        -- Left to the handler, because the caller may be this very action, which then has to be compensated too.
        UPDATE acemq.saga_run t SET failure = 'canceled', retry_at = NULL, sent_at = now() WHERE t.id = r.id;
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq.saga_cancel IS 'stops a run and compensates its steps. Returns false if it was not running';

CREATE OR REPLACE FUNCTION acemq.saga_retry(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state = 'unresolved' THEN
        r.unanswered := acemq._saga_unanswered(r, locked.steps);
        PERFORM acemq._warn(format('saga run "%s" repeats the compensation of step "%s" under a new message id', id, key),
            detail => 'It timed out before the upgrade to 0.9.0, and its id was not kept.',
            hint => 'If the service has acted on the first request, it may now act again.')
        FROM jsonb_each_text(r.unanswered) WHERE value IS NULL;
        r.unanswered := nullif(jsonb_strip_nulls(r.unanswered), '{}');
        r.last_request := r.request;
        r.to_compensate := ARRAY(SELECT i FROM generate_series(jsonb_array_length(locked.steps) - 1, 0, -1) i
                                 WHERE locked.steps -> i ->> 'name' = ANY (r.unresolved));
        r.state := 'compensating';
        r.unresolved := '{}';
        r.compensation_errors := NULL;
        r.finished_at := NULL;
        PERFORM acemq._saga_advance(r, locked.steps, locked.queue, false);
    ELSIF r.finished_at IS NULL THEN
        -- Written, so that saga_wait() can tell that this transaction holds the run, even from a subtransaction.
        UPDATE acemq.saga_run t SET retry_at = NULL WHERE t.id = r.id;
        PERFORM acemq._saga_withdraw(r, will_repeat => true);
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN r.finished_at IS NULL;
END $$;
COMMENT ON FUNCTION acemq.saga_retry IS
    'repeats the failed compensations of an unresolved run. For an unfinished run, it sends the message for the current step again. Returns false if there is nothing to repeat';

CREATE OR REPLACE FUNCTION acemq.saga_purge(older_than interval, id uuid = NULL)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - older_than;
    purged bigint;
BEGIN
    PERFORM acemq._consumer_require(older_than >= '0', 'older_than', older_than, 'Use an interval such as ''30 days''.');
    IF id IS NULL THEN
        DELETE FROM acemq.saga_run WHERE finished_at <= cutoff AND state <> 'unresolved';
    ELSE
        DELETE FROM acemq.saga_run r WHERE r.id = saga_purge.id AND r.finished_at <= cutoff;
    END IF;
    GET DIAGNOSTICS purged = ROW_COUNT;
    PERFORM acemq._saga_erase_errors();
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.saga_purge IS
    'deletes complete and compensated runs that finished longer ago than older_than. Given an id, it deletes only that run, even if it is unresolved';
-- Runs that are stalled: their local step has failed because the code or the installation is broken.
--
-- One missing GRANT can stall 100,000 runs, and trying each of them every minute would occupy the server.  So a
-- stalled run has no message, only retry_at.  Every few seconds housekeeping tries a limited number of those that are
-- due at each step.  A run that gets past its step has several others tried, so that all of them soon follow a fix.

CREATE OR REPLACE FUNCTION acemq._saga_stall(r acemq.saga_run, problem text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    since constant timestamptz := coalesce(r.uncallable_since, now());
BEGIN
    -- With the five seconds between two rounds of housekeeping, the longest pause is a minute.
    UPDATE acemq.saga_run
    SET request = request + 1, problem = _saga_stall.problem, uncallable_since = since,
        retry_at = clock_timestamp() + least(greatest((now() - since) / 4, '1 s'), '55 s')
    WHERE id = r.id;
END $$;
COMMENT ON FUNCTION acemq._saga_stall IS 'internal: keeps a run at its step, without spending an attempt';

CREATE OR REPLACE FUNCTION acemq._saga_try_stalled(saga text, step integer, queue text, due_by timestamptz, max_runs integer)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    token text;
BEGIN
    FOR token IN
        UPDATE acemq.saga_run SET retry_at = NULL, sent_at = clock_timestamp()
        WHERE id = ANY (ARRAY(SELECT id FROM acemq.saga_run
                              WHERE problem IS NOT NULL AND name = saga AND step_index = step AND retry_at <= due_by
                              ORDER BY retry_at LIMIT max_runs FOR UPDATE SKIP LOCKED))
        RETURNING id || ':' || request
    LOOP
        PERFORM acemq.outbox_add('', queue, '{}'::json, 'acemq.saga.step', correlation_id => token);
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_try_stalled IS 'internal: sends the orders of the runs that have been due longest at a step';

CREATE OR REPLACE FUNCTION acemq._saga_try_due(saga text, queue text, max_runs integer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step integer := -1;
BEGIN
    -- Each step has its own share, so that a crowd at one step does not hide that another has been fixed.
    LOOP
        SELECT step_index INTO step FROM acemq.saga_run
        WHERE problem IS NOT NULL AND name = saga AND step_index > step ORDER BY step_index LIMIT 1;
        EXIT WHEN NOT FOUND;
        PERFORM acemq._saga_try_stalled(saga, step, queue, clock_timestamp(), max_runs);
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_try_due IS 'internal: tries the stalled runs of a saga that are due, up to max_runs for each step';
-- Remote compensations that have failed for want of a reply.
--
-- The service may have acted on such a request.  So the run keeps its number in the column
-- "unanswered": saga_retry() sends it under the same id, and a late reply settles it.

-- Before 0.9.0 a run kept only its last request number.  Every action and compensation takes a new
-- one, except for a local one that follows another in place.  Further attempts, stalls and retries
-- take more, and leave no trace.  So the number of a compensation is known if it was the last to
-- run, or if the run has used no more numbers than its course requires.
CREATE OR REPLACE FUNCTION acemq._saga_infer_requests(r acemq.saga_run, steps jsonb)
RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    reached constant integer := (SELECT i FROM generate_series(0, jsonb_array_length(steps) - 1) i
                                 WHERE steps -> i ->> 'name' = r.failed_at);
    request integer := 0;
    in_place boolean := false;
    is_local boolean;
    numbers jsonb := '{}'::jsonb;
    name text;
BEGIN
    FOR i IN 0 .. coalesce(reached, -1) LOOP
        -- A signal that comes early takes no number.
        CONTINUE WHEN i > 0 AND jsonb_exists(steps -> i, 'wait');
        is_local := (jsonb_typeof(steps -> i -> 'action') = 'string') IS TRUE;
        request := request + (NOT (is_local AND in_place))::integer;
        in_place := is_local;
    END LOOP;
    in_place := false;
    FOR i IN REVERSE coalesce(reached, -1) .. 0 LOOP
        CONTINUE WHEN NOT jsonb_exists(steps -> i, 'compensation');
        name := steps -> i ->> 'name';
        CONTINUE WHEN name <> ALL (r.completed || r.unresolved);
        is_local := jsonb_typeof(steps -> i -> 'compensation') = 'string';
        IF r.compensation_errors ->> name = 'timed out waiting for the reply' AND NOT is_local THEN
            request := request + 1;
            numbers := numbers || jsonb_build_object(name, request);
        -- A request that has failed otherwise may have been too large to get a number.
        ELSIF is_local AND NOT in_place OR NOT is_local AND name <> ALL (r.unresolved) THEN
            request := request + 1;
        END IF;
        in_place := is_local AND name <> ALL (r.unresolved);
    END LOOP;
    IF request = r.request - 1 THEN
        RETURN numbers;
    END IF;
    RETURN (SELECT coalesce(jsonb_object_agg(step, CASE WHEN step = name THEN r.request - 1 END), '{}')
            FROM jsonb_object_keys(numbers) step);
END $$;
COMMENT ON FUNCTION acemq._saga_infer_requests IS
    'internal: the request numbers of the compensations that timed out before 0.9.0; null where unknown';

CREATE OR REPLACE FUNCTION acemq._saga_unanswered(r acemq.saga_run, steps jsonb)
RETURNS jsonb LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN r.state = 'unresolved' AND r.last_request IS NULL
                THEN acemq._saga_infer_requests(r, steps) ELSE '{}' END || coalesce(r.unanswered, '{}')
$$;
COMMENT ON FUNCTION acemq._saga_unanswered IS
    'internal: by step, the request numbers of the compensations that may have happened without a reply';

CREATE OR REPLACE FUNCTION acemq._saga_settle(r acemq.saga_run, steps jsonb, step text, result jsonb)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    r.unanswered := acemq._saga_unanswered(r, steps) - step;
    r.unresolved := array_remove(r.unresolved, step);
    IF r.state = 'unresolved' AND r.unresolved = '{}' THEN
        r.state := 'compensated';
        r.finished_at := clock_timestamp();
        PERFORM acemq._saga_count(r.name, r.state, r.started_at);
    END IF;
    UPDATE acemq.saga_run
    SET state = r.state, finished_at = r.finished_at, unresolved = r.unresolved,
        unanswered = nullif(r.unanswered, '{}'),
        compensation_errors = nullif(compensation_errors - step, '{}'),
        to_compensate = ARRAY(SELECT i FROM unnest(to_compensate) i
                              WHERE steps -> i ->> 'name' <> step ORDER BY i DESC),
        data = CASE WHEN jsonb_typeof(result) = 'object' THEN data || result ELSE data END
    WHERE id = r.id;
END $$;
COMMENT ON FUNCTION acemq._saga_settle IS
    'internal: a compensation that the run has given up on has succeeded after all';

-- A late refusal settles nothing, because another copy of the request may have succeeded.
CREATE OR REPLACE FUNCTION acemq._saga_late_reply(token text, m acemq.message)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    run_id constant uuid := acemq._saga_run_id(token);
    r acemq.saga_run;
    locked record;
    step text;
    result jsonb;
BEGIN
    IF m.type IN ('acemq.saga.step', 'acemq.saga.timeout') OR m.headers ->> 'acemq-error' IS NOT NULL THEN
        RETURN;
    END IF;
    SELECT * INTO r FROM acemq.saga_run
    WHERE id = run_id AND (unanswered IS NOT NULL OR state = 'unresolved') IS TRUE FOR UPDATE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    locked := acemq._saga_definition(r);
    SELECT key INTO step FROM jsonb_each_text(acemq._saga_unanswered(r, locked.steps))
    WHERE value = substr(token, 38);
    BEGIN
        result := acemq._saga_result(m);
    EXCEPTION WHEN data_exception THEN
        RETURN;
    END;
    IF step = locked.steps -> r.step_index ->> 'name' THEN
        -- saga_retry() has committed while this waited for the lock.
        PERFORM acemq._saga_reply(r, locked.steps, locked.queue, m);
    ELSIF step IS NOT NULL THEN
        PERFORM acemq._saga_settle(r, locked.steps, step, result);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_late_reply IS 'internal: acts on a message that no run awaits';
-- Saga steps that sleep, or wait for a signal.
--
-- A run at such a step has waits_until set, and a message in the outbox that is due at that time.  A signal moves
-- the run on in the caller's own transaction.  Both the signal and that message lock the run and raise its request
-- number, so whichever comes second finds nothing left to do.

CREATE OR REPLACE FUNCTION acemq._saga_checked_waiting_step(label text, step jsonb)
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    field constant text := CASE WHEN jsonb_exists(step, 'sleep') THEN 'sleep' ELSE 'timeout' END;
    milliseconds numeric;
BEGIN
    IF field = 'sleep' THEN
        PERFORM acemq._check_fields(label, step, 'name', 'sleep');
    ELSE
        PERFORM acemq._check_fields(label, step, 'name', 'wait', 'timeout'),
                acemq._check_step(jsonb_typeof(step -> 'wait') = 'string' AND length(step ->> 'wait') BETWEEN 1 AND 100,
                                  label, 'field "wait" must be a string of 1 to 100 characters',
                                  'It is the name that acemq.saga_signal() will be called with.');
    END IF;
    BEGIN
        milliseconds := extract(epoch FROM coalesce(step ->> field, '1 year')::interval) * 1000;
    EXCEPTION WHEN data_exception THEN
        milliseconds := NULL;
    END;
    PERFORM acemq._check_step(milliseconds BETWEEN 1 AND extract(epoch FROM interval '366 days') * 1000, label,
                              format('field "%s" must be an interval of 1 ms to 366 days', field), 'For example: "2 days".');
    PERFORM acemq._warn_without_unit(format('%s: field "%s"', label, field), step ->> field);
    RETURN step - field || jsonb_build_object(field || '_ms', ceil(milliseconds));
END $$;
COMMENT ON FUNCTION acemq._saga_checked_waiting_step IS 'internal: a step that sleeps or waits, as it is stored';

CREATE OR REPLACE FUNCTION acemq._saga_deadline(step jsonb) RETURNS timestamptz LANGUAGE sql AS $$
    SELECT CASE WHEN step -> 'action' IS NULL
                THEN clock_timestamp() + coalesce(step -> 'sleep_ms', step -> 'timeout_ms')::bigint * interval '1 ms' END
$$;
COMMENT ON FUNCTION acemq._saga_deadline IS 'internal: the end of a sleep or wait that begins now; null for other steps';

CREATE OR REPLACE FUNCTION acemq._saga_take_signals(INOUT r acemq.saga_run, steps jsonb) LANGUAGE plpgsql AS $$
DECLARE
    signal text := steps -> r.step_index ->> 'wait';
BEGIN
    WHILE r.signals -> signal IS NOT NULL LOOP
        r.data := r.data || (r.signals -> signal);
        r.signals := r.signals - signal;
        r.completed := r.completed || (steps -> r.step_index ->> 'name');
        r.step_index := nullif(r.step_index + 1, jsonb_array_length(steps));
        signal := steps -> r.step_index ->> 'wait';
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_take_signals IS 'internal: moves a run past the steps whose signals have already come';

CREATE OR REPLACE FUNCTION acemq._saga_wake(r acemq.saga_run, steps jsonb, queue text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    signal constant text := steps -> r.step_index ->> 'wait';
    reason constant text := format('timed out waiting for the signal "%s"', signal);
BEGIN
    -- A message can be early after point-in-time recovery, or if the clock was set back.  If no other one comes,
    -- _saga_resend_overdue() sends it again.
    IF clock_timestamp() < r.waits_until THEN
        RETURN;
    ELSIF signal IS NULL THEN
        PERFORM acemq._saga_succeeded(r, steps, queue, NULL, false);
    ELSE
        PERFORM acemq._saga_give_up(r, steps, queue, reason);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_wake IS 'internal: ends a sleep, or fails a wait, if its time has come';

CREATE OR REPLACE FUNCTION acemq.saga_signal(id uuid, name text, data jsonb = NULL)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    to_merge constant jsonb := coalesce(nullif(data, 'null'), '{}');
    waiting_step constant jsonb := jsonb_build_array(jsonb_build_object('wait', name));
    locked record;
    r acemq.saga_run;
    step_index integer;
BEGIN
    PERFORM acemq._require('name', name);
    IF jsonb_typeof(to_merge) <> 'object' THEN
        PERFORM acemq._refuse('22023', 'data', 'must be a JSON object', 'It is merged into the run''s data. Leave it out for none.');
    END IF;
    locked := acemq._saga_for_update(id);
    r := locked.run;
    SELECT n - 1 INTO step_index FROM jsonb_array_elements(locked.steps) WITH ORDINALITY AS s (step, n)
    WHERE step ->> 'wait' = name COLLATE "C";

    -- A run that is older or newer than the step is no mistake of the caller's.
    IF step_index IS NULL AND NOT EXISTS (SELECT FROM acemq.saga s WHERE s.name = r.name AND s.steps @> waiting_step) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('saga "%s" waits for no signal "%s"', r.name, name),
            HINT = 'Argument "name" must equal the field "wait" of a step.';
    ELSIF r.state <> 'running' OR r.failure IS NOT NULL THEN
        RETURN false;
    ELSIF step_index = r.step_index AND clock_timestamp() < r.waits_until THEN
        PERFORM acemq._saga_withdraw(r);
        PERFORM acemq._saga_succeeded(r, locked.steps, locked.queue, to_merge, false);
        RETURN true;
    ELSIF step_index > r.step_index AND r.signals -> name IS NULL THEN
        r.signals := coalesce(r.signals, '{}') || jsonb_build_object(name, to_merge);
        UPDATE acemq.saga_run t SET signals = r.signals WHERE t.id = r.id;
        RETURN true;
    END IF;
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq.saga_signal IS
    'sends a run the signal that one of its steps waits for. Returns false if the signal has no effect';
-- The extension's part of sql/common/deploy/definitions.sql.

CREATE OR REPLACE FUNCTION acemq._restore_resumed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._warn_without_definitions();
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._restore_resumed IS 'internal: the trigger restore_resumed of acemq.identity';
-- Which messages a claim of acemq-relay takes, where that program replaces the built-in relay.
--
-- The built-in relay needs no index on all lanes, and each message would pay for one.  So the oldest
-- messages come first here.
CREATE OR REPLACE FUNCTION acemq._choose_messages(
    at timestamptz, relay text, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    bookmark jsonb, OUT ids bigint[], OUT old_leases timestamptz[], OUT sweep jsonb)
LANGUAGE plpgsql AS $$
BEGIN
    sweep := NULL;
    SELECT * INTO ids, old_leases
    FROM acemq._oldest_messages(at, relay, batch, max_bytes, holding, stalled,
                                lower(acemq._bookmarked_ids(bookmark)));
END $$;
COMMENT ON FUNCTION acemq._choose_messages IS
    'internal: the messages that a claim is to lease, in order, and their expired leases';
-- The extension's side of sql/common/relay/progress.sql.  bgworker/relay/relay_progress.c supplies the facts.

CREATE OR REPLACE FUNCTION acemq._stall(facts jsonb) RETURNS text LANGUAGE sql AS $$
    SELECT coalesce('a message that is due since ' || (facts ->> 'oldest') || ' is not being sent', 'the worker takes no messages')
    WHERE (facts ->> 'stalled_at')::timestamptz < clock_timestamp()
$$;
COMMENT ON FUNCTION acemq._stall IS 'internal: describes a lack of progress in sending; NULL if there is none';

CREATE OR REPLACE FUNCTION acemq._note_progress(bookmark jsonb) RETURNS text LANGUAGE sql AS $$ SELECT NULL $$;
COMMENT ON FUNCTION acemq._note_progress IS 'internal: notes the progress of acemq-relay, in the plain SQL install only';
-- Pausing and resuming the relay.

-- acemq.relay_pause, acemq.relay_resume: stop and start relaying here.
--
-- Takes effect when the transaction commits, and survives a restart.  What is on its
-- way to the broker when relaying is paused is still confirmed.  Resuming
-- also says that this database may send messages if it is a copy of another one; a
-- NOTICE says so if the worker does not relay all the same, because acemq.relay is off.
CREATE OR REPLACE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_pause';
COMMENT ON FUNCTION acemq.relay_pause() IS
    'stops relaying in this database until relay_resume() is called, even across a restart';

CREATE OR REPLACE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_resume';
COMMENT ON FUNCTION acemq.relay_resume() IS
    'starts relaying in this database again, or allows a fenced copy to use the broker';
-- What sql/common/relay/relay_program.sql needs from the extension.

-- Only the worker counts here, so acemq-relay gets no queues and has nothing to report.
CREATE OR REPLACE FUNCTION acemq._relay_queues() RETURNS TABLE (name text, optional boolean)
    LANGUAGE sql AS $$ SELECT NULL::text, NULL::boolean WHERE false $$;
COMMENT ON FUNCTION acemq._relay_queues IS 'internal: the queues whose depth acemq-relay reports, in the plain SQL install only';

CREATE OR REPLACE FUNCTION acemq._relay_queues_checked(report jsonb) RETURNS void LANGUAGE sql AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._relay_queues_checked IS 'internal: keeps the report of acemq-relay, in the plain SQL install only';

-- Another owner's triggers and expressions would run with the privileges of the relay's functions.
CREATE OR REPLACE FUNCTION acemq._is_transferred() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM pg_class
                   WHERE oid IN ('acemq.outbox'::regclass, 'acemq.identity'::regclass, 'acemq.idempotency'::regclass)
                     AND NOT pg_has_role(relowner, current_user, 'USAGE'));
END $$;
COMMENT ON FUNCTION acemq._is_transferred IS 'internal: whether a table of the relay has another owner';

-- It also loads the library, which defines the settings.
CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF acemq._is_transferred() THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'acemq-relay cannot serve tables that were transferred',
            HINT = 'Return the tables to the owner of the extension.';
    ELSIF acemq._read_setup() @> '{"preloaded": true, "relay_on": true}' THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the relay in the server serves this database',
            HINT = 'Stop acemq-relay, or turn acemq.relay off for this database and call acemq.worker_restart().';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';

CREATE OR REPLACE FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) RETURNS void LANGUAGE sql AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._relay_record IS 'internal: keeps a heartbeat for acemq.status, in the plain SQL install only';

CREATE OR REPLACE FUNCTION acemq._declarations_that_wait() RETURNS uuid[]
    LANGUAGE sql AS $$ SELECT NULL::uuid[] $$;
COMMENT ON FUNCTION acemq._declarations_that_wait IS
    'internal: the declarations that wait for leased messages, in the plain SQL install only';
-- What status, metrics and doctor() cannot read in SQL; src/admin/readers.c lists the keys.
--
-- No privilege set has these functions.  Their callers are SECURITY DEFINER, so the grants in the dump of an
-- earlier release suffice.

CREATE OR REPLACE FUNCTION acemq._read_relay() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_relay';
COMMENT ON FUNCTION acemq._read_relay IS 'internal: state, counters and error texts of the relay and the scheduler';

CREATE OR REPLACE FUNCTION acemq._read_setup() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_setup';
COMMENT ON FUNCTION acemq._read_setup IS 'internal: the launcher, the worker''s settings, and whether this database may relay';
-- Restarting the worker.

CREATE OR REPLACE FUNCTION acemq.worker_restart() RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL RESTRICTED
    AS 'MODULE_PATHNAME', 'acemq_worker_restart';
COMMENT ON FUNCTION acemq.worker_restart() IS
    'restarts the worker of this database, which then sees settings made with ALTER DATABASE. Returns true if a worker was running';
-- The extension's doctor().  Most of its checks are in sql/common/monitoring/doctor.sql.

CREATE OR REPLACE FUNCTION acemq._check_spans(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    SELECT * INTO f FROM jsonb_to_record(facts) AS (
        exporter_pid int, export_error text, spans_exported bigint, spans_dropped bigint, spans_dropped_at timestamptz);

    RETURN QUERY SELECT * FROM acemq._verdict('span export',
        nullif(concat_ws('; ', CASE WHEN f.exporter_pid = 0 THEN 'the exporter is not running' END, f.export_error,
                         CASE WHEN f.spans_dropped_at > clock_timestamp() - interval '1 minute'
                              THEN format('spans dropped: %s, the last at %s', f.spans_dropped, f.spans_dropped_at) END), ''),
        format('spans exported: %s, dropped: %s', f.spans_exported, f.spans_dropped),
        CASE WHEN f.exporter_pid = 0 THEN 'It should start within seconds; if it does not, raise max_worker_processes.'
             WHEN f.export_error IS NULL THEN 'Messages are not affected.  If the collector was down or refused spans, this '
                  'clears a minute after the last drop.  If drops continue, see the server log, or sample fewer traces.'
             ELSE 'Messages are not affected.  Check the collector, acemq.otlp_headers_file, and that acemq.otlp_endpoint '
                  'names the port for OTLP/HTTP, usually 4318.' END);
END
$$;
COMMENT ON FUNCTION acemq._check_spans IS 'internal: checks the export of spans';

CREATE OR REPLACE FUNCTION acemq.doctor() RETURNS TABLE ("check" text, ok boolean, detail text, hint text)
    LANGUAGE plpgsql ROWS 20 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
DECLARE
    facts constant jsonb := acemq._read_setup() || acemq._read_relay();
    has_slot constant boolean := facts ? 'pending';
BEGIN
    RETURN QUERY SELECT c.name, c.ok,
        CASE WHEN c.ok AND NOT facts ? 'worker_pid'
                  AND c.name IN ('confirms', 'access to the outbox', 'held lanes', 'background jobs', 'consumers')
             THEN 'not checked: no worker runs' ELSE c.detail END,
        CASE WHEN NOT c.ok THEN c.hint END
    FROM (SELECT * FROM acemq._check_processes(facts)
          UNION ALL SELECT * FROM acemq._check_settings(facts)
          UNION ALL SELECT * FROM acemq._check_identity(facts)
          UNION ALL SELECT * FROM acemq._check_versions(facts ->> 'library')
          UNION ALL SELECT * FROM acemq._check_privileges(NULL)
          UNION ALL SELECT * FROM acemq._check_catalogs(facts)
          UNION ALL SELECT * FROM acemq._check_broker(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_sending(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_outbox(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_scheduler(facts) WHERE facts ? 'worker_pid'
          UNION ALL SELECT * FROM acemq._check_spans(facts) WHERE facts ? 'exporter_pid'
          UNION ALL SELECT * FROM acemq._check_chores(facts)
          UNION ALL SELECT * FROM acemq._check_topology(facts)
          UNION ALL SELECT * FROM acemq._check_with_counts(facts)
          UNION ALL SELECT * FROM acemq._check_sagas()) c;
END
$$;
COMMENT ON FUNCTION acemq.doctor() IS
    'checks the installation, the relay, the broker and the tables, and gives a hint for each problem';

CREATE OR REPLACE FUNCTION acemq._url_problem(url text) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_url_problem';
COMMENT ON FUNCTION acemq._url_problem IS 'internal: why a broker URL is invalid, or NULL';
-- The rows of acemq.metrics in the extension.  See sql/common/monitoring/metrics.sql.

CREATE OR REPLACE FUNCTION acemq._metrics() RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE plpgsql ROWS 50 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    relay constant jsonb := CASE WHEN acemq._is_scraped('relay') THEN acemq._read_relay() END;
    counters constant jsonb := CASE WHEN acemq._is_scraped('events') OR acemq._is_scraped('consumers') THEN acemq._read_counters() END;
BEGIN
    RETURN QUERY SELECT * FROM acemq._relay_metrics(relay) WHERE acemq._is_scraped('relay');
    RETURN QUERY SELECT * FROM acemq._event_metrics(counters) WHERE acemq._is_scraped('events');
    RETURN QUERY SELECT * FROM acemq._consumer_metrics(counters) WHERE acemq._is_scraped('consumers');
    RETURN QUERY SELECT * FROM acemq._queue_metrics() WHERE acemq._is_scraped('queues');
    RETURN QUERY SELECT * FROM acemq._dead_letter_metrics() WHERE acemq._is_scraped('dead_letters');
    IF relay ? 'pending' AND acemq._is_scraped('problems') THEN
        RETURN QUERY SELECT 'acemq.topology.refused', '{}'::jsonb, count::float8 FROM acemq._refused_declarations();
        RETURN QUERY SELECT 'acemq.saga.unresolved', '{}'::jsonb, count::float8 FROM acemq._unresolved_sagas();
        RETURN QUERY SELECT 'acemq.saga.stalled', '{}'::jsonb, count::float8 FROM acemq._stalled_sagas();
        RETURN QUERY SELECT 'acemq.saga.failing', '{}'::jsonb, count::float8 FROM acemq._failing_sagas();
    END IF;
    RETURN QUERY SELECT * FROM acemq._doctor_metrics() WHERE acemq._is_scraped('doctor');
END
$$;
COMMENT ON FUNCTION acemq._metrics() IS 'internal: the rows of acemq.metrics';
-- What the doctor and the metrics report about sagas.  Like all checks, they read the tables through _find().

CREATE OR REPLACE FUNCTION acemq._stalled_sagas() RETURNS TABLE (count bigint, example text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._find($q$
        SELECT first_value(format('run %s of %L: %s', id, name, problem)) OVER (ORDER BY alike DESC, started_at)
        FROM (SELECT id, name, problem, started_at, count(*) OVER (PARTITION BY name, problem) AS alike
              FROM acemq.saga_run WHERE problem IS NOT NULL) stalled
        $q$, VARIADIC ARRAY['saga_run']);
END $$;
COMMENT ON FUNCTION acemq._stalled_sagas IS 'internal: counts the saga runs that a fault in the code has stalled';

-- The runs are read only if a definition names a missing function.  A running one may yet need any compensation.
CREATE OR REPLACE FUNCTION acemq._missing_saga_functions() RETURNS TABLE (count bigint, example text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._find($q$
        WITH missing AS MATERIALIZED (
            SELECT name, version, n - 1 AS step_index, field, step ->> field AS function
            FROM acemq.saga, jsonb_array_elements(steps) WITH ORDINALITY AS s (step, n),
                 unnest('{action,compensation}'::text[]) field
            WHERE CASE WHEN jsonb_typeof(step -> field) = 'string' THEN to_regprocedure(step ->> field || '(jsonb)') IS NULL END)
        SELECT first_value(format('%s(jsonb), which run %s of %L needs', function, min(r.id::text), name))
               OVER (ORDER BY count(*) DESC, function, name)
        FROM missing m JOIN acemq.saga_run r USING (name, version)
        WHERE EXISTS (TABLE missing) AND state IN ('running', 'compensating')
          AND CASE WHEN state = 'running' THEN field = 'compensation' OR m.step_index >= r.step_index
                   ELSE field = 'compensation' AND m.step_index = ANY (r.step_index || to_compensate) END
        GROUP BY function, name
        $q$, VARIADIC ARRAY['saga_run', 'saga']);
END $$;
COMMENT ON FUNCTION acemq._missing_saga_functions IS 'internal: counts the functions that unfinished runs need and that do not exist';

-- The example is a JSON object, because the hint needs its parts.
CREATE OR REPLACE FUNCTION acemq._failing_sagas() RETURNS TABLE (count bigint, example text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM acemq._find($q$
        SELECT jsonb_build_object(
            'saga', saga, 'step', step, 'error', mode() WITHIN GROUP (ORDER BY nullif(error, '')),
            'is_remote', EXISTS (
                SELECT FROM acemq.saga s WHERE s.name = f.saga
                AND steps @> jsonb_build_array(jsonb_build_object('name', step, 'action', jsonb '{}'))))
        FROM acemq.saga_failure f GROUP BY saga, step HAVING count(*) >= 10
        $q$, VARIADIC ARRAY['saga_failure', 'saga'])
$$;
COMMENT ON FUNCTION acemq._failing_sagas IS 'internal: counts the steps at which ten runs in a row have failed';

-- saga_start() and saga_signal() send a request themselves, whether or not the consumer is paused.
CREATE OR REPLACE FUNCTION acemq._failing_saga_hint(saga text, is_remote boolean) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat(
        'Every run that reaches the step is compensated: see failed_at and failure in acemq.sagas.  ',
        CASE WHEN is_remote
             THEN 'Start no more runs until its service answers again.  acemq.consumer_pause() stops no '
                  'timeout, and does not hold back the request of a first step or of one after a signal.'
             ELSE 'To hold the runs before that step, run ' || acemq._statement('consumer_pause', consumer)
        END,
        '  Once you have fixed the cause, run ', acemq._statement('consumer_resume', consumer))
    FROM acemq._literal('saga:' || saga) AS consumer
$$;
COMMENT ON FUNCTION acemq._failing_saga_hint IS 'internal: the advice for a step at which run after run fails';

CREATE OR REPLACE FUNCTION acemq._unresolved_sagas_hint() RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT coalesce(
        (SELECT format('Do not retry run %s until the service has told you that it did not act: that request timed out '
                       'before the upgrade to 0.9.0, and would get a new message id (runs like it: %s).  Read '
                       'docs/reference/sagas.md#resolve-a-failed-compensation before you call acemq.saga_retry().',
                       example, count)
         FROM acemq._find($q$
             SELECT id::text FROM acemq.saga_run r JOIN acemq.saga USING (name, version)
             WHERE state = 'unresolved'
               AND EXISTS (SELECT FROM jsonb_each_text(acemq._saga_unanswered(r, steps)) WHERE value IS NULL)
             $q$, VARIADIC ARRAY['saga_run', 'saga'])
         WHERE count > 0),
        'See compensation_errors in acemq.sagas, fix the cause, and call acemq.saga_retry().  A request that timed out '
        'may have taken effect.  It is sent with the same message id, so ask its service first unless that still skips '
        'the id.  If the step has been undone, put the run''s id into '
        'SELECT acemq.saga_purge(''0'', id) FROM acemq.sagas WHERE id = ''...'';')
$$;
COMMENT ON FUNCTION acemq._unresolved_sagas_hint IS 'internal: the advice for runs whose compensation has failed';

CREATE OR REPLACE FUNCTION acemq._check_sagas() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'sagas', count = 0, acemq._findings_in('acemq.sagas', count, 'unresolved', example),
        CASE WHEN count > 0 THEN acemq._unresolved_sagas_hint() END
    FROM acemq._unresolved_sagas();

    RETURN QUERY SELECT 'failing sagas', count = 0,
        acemq._findings_in('acemq.sagas', count, 'with ten failed runs in a row',
            format('step %L of %L: %s', step, saga, coalesce(error, 'its runs have been purged'))),
        CASE WHEN count > 0 THEN acemq._failing_saga_hint(saga, is_remote) END
    FROM acemq._failing_sagas(), jsonb_to_record(coalesce(example, '{}')::jsonb)
         AS (saga text, step text, error text, is_remote boolean);

    RETURN QUERY SELECT 'stalled sagas', count = 0, acemq._findings_in('acemq.sagas', count, 'stalled', example),
        'Fix what column problem of acemq.sagas names.  The runs then go on by themselves.'
    FROM acemq._stalled_sagas();

    RETURN QUERY SELECT 'saga functions', count = 0, acemq._findings_in('acemq.sagas', count, 'missing', example),
        'A run keeps the steps with which it began.  Create the function again, or the run will stall at that step.'
    FROM acemq._missing_saga_functions();
END $$;
COMMENT ON FUNCTION acemq._check_sagas IS 'internal: checks for saga runs that are unresolved, fail or are stalled';
-- What sql/common/testing needs from the extension.

CREATE OR REPLACE FUNCTION acemq._refuse_if_relaying(function_name text) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_refuse_if_relaying';
COMMENT ON FUNCTION acemq._refuse_if_relaying IS 'internal: raises an error if this database is set up to send';

-- A shared claim-check store runs users' code, so a SECURITY DEFINER function must not ask for the content.
CREATE OR REPLACE FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean,
    OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean)
    LANGUAGE c SET enable_seqscan = off SET jit = off AS 'MODULE_PATHNAME', 'acemq_test_read';
COMMENT ON FUNCTION acemq._test_read IS 'internal: a row of the outbox as it would be received, and why it has no payload';

CREATE OR REPLACE FUNCTION acemq._test_record_key(key text) RETURNS acemq.claim LANGUAGE plpgsql AS $$
DECLARE
    claim constant acemq.claim := acemq.idempotency_claim(key, owner => 'test_drain');
BEGIN
    PERFORM acemq.idempotency_confirm(key, owner => 'test_drain') WHERE claim = 'claimed';
    RETURN claim;
END $$;
COMMENT ON FUNCTION acemq._test_record_key IS 'internal: stores an idempotency key as confirmed, if it is new';

CREATE OR REPLACE FUNCTION acemq._test_role_problem(role name) RETURNS text LANGUAGE sql AS $$ SELECT NULL $$;
COMMENT ON FUNCTION acemq._test_role_problem IS 'internal: why _test_run_as() cannot switch to a role; in the extension it always can';

CREATE OR REPLACE FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message,
                                              correlation_id text, causation_id text, traceparent text, tracestate text)
RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_test_run_as';
COMMENT ON FUNCTION acemq._test_run_as IS
    'internal: runs a query on a message, and then the deferred triggers, as a role that the caller may become';

CREATE OR REPLACE FUNCTION acemq._test_slip_step(row_id bigint, queue text, pipeline text, slip_form text, body bytea, content_type text)
RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_test_slip_step';
COMMENT ON FUNCTION acemq._test_slip_step IS
    'internal: returns why the routing slip of a row cannot be followed; with a content type, also sends the body on';

-- It has its own name because an update extends a privilege set only for roles that hold all its older members.
CREATE OR REPLACE FUNCTION acemq._test_saga_handle(m acemq.message) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_handle';
COMMENT ON FUNCTION acemq._test_saga_handle IS 'internal: _saga_handle() for the set tester';

CREATE OR REPLACE FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_test_saga_failed';
COMMENT ON FUNCTION acemq._test_saga_failed IS 'internal: records a failed step in its run, and returns the outcome; null if it has no run';
-- For an application's own tests.  They raise 55000 in a database that relays.

CREATE OR REPLACE FUNCTION acemq.test_messages() RETURNS SETOF acemq.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'acemq_test_messages';
COMMENT ON FUNCTION acemq.test_messages() IS
    'returns the messages in the outbox, oldest first, as a handler would receive them';
-- Emptying acemq's tables between an application's tests.

CREATE OR REPLACE FUNCTION acemq.test_reset() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_test_reset';
COMMENT ON FUNCTION acemq.test_reset() IS
    'deletes messages, dead letters, idempotency keys, claim checks, revisions and saga runs, but keeps definitions';
-- A role that could run pg_dump still can after the dump of an earlier release is restored.
--
-- Such a dump grants only the tables that its release had, and pg_dump fails unless it can read the newer ones too.
-- A restore runs its grants last, so only an event trigger can complete the set.  In the same way, a role that
-- could run acemq-relay gets the functions that the program calls now, and one with deploy_begin() gets
-- deploy_try_begin().  One that could send a view's rows gets the functions that this takes now.
CREATE OR REPLACE FUNCTION acemq._restore_backup_access() RETURNS event_trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    role name;
    command text;
BEGIN
    -- Every script of pg_dump and every session of pg_restore sets row_security off.  Only a superuser may update a
    -- catalog; this asks without reading pg_roles, which may be hidden from the role.
    IF current_setting('row_security')::boolean OR NOT has_table_privilege('pg_authid', 'UPDATE') THEN
        RETURN;
    ELSIF TG_EVENT = 'ddl_command_start' THEN
        -- The jobs of a parallel restore take turns, so that the last grant sees all the others.
        PERFORM pg_advisory_xact_lock('pg_namespace'::regclass::int, 'acemq'::regnamespace::int);
        RETURN;
    END IF;
    -- The event does not say which function was granted, so ask whether this transaction has changed
    -- one that counts.  The grants below say ROUTINE or TABLE, and do not come here again.
    IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE object_type = 'FUNCTION')
       AND EXISTS (SELECT FROM pg_proc
                   WHERE proname IN ('_relay_claim', 'deploy_begin', '_state_send') AND age(xmin) <= 0) THEN
        FOR command IN SELECT acemq._missing_program_grants() LOOP
            EXECUTE command;
        END LOOP;
    END IF;
    IF NOT EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE object_type IN ('TABLE', 'SEQUENCE')) THEN
        RETURN;
    END IF;

    -- Exactly the tables of a release: a role that was denied one of them gains nothing.  The former owner of
    -- transferred tables has those of the first release, and is told by its TRIGGER privilege on the outbox,
    -- which a role with a grant on ALL TABLES has on the views too.
    FOR role IN
        WITH added (release, tables) AS (VALUES
            (1, '{identity, outbox, idempotency, schema_registry, schema_registry_seq, claim_check}'::name[]),
            (2, '{consumer, consumer_position, declaration, saga, saga_run}'),
            (3, '{schema_compatibility}'),
            (5, '{former_queue, dead_letter}'),
            (6, '{former_consumer, deploy_claim}'),
            (7, '{idempotency_result}'),
            (8, '{deploy_version}'),
            (9, '{state}'),
            (10, '{state_view}'))
        SELECT pg_get_userbyid(grantee)
        FROM pg_extension JOIN pg_class c ON c.oid = ANY (extconfig), aclexplode(relacl)
        WHERE extname = 'acemq' AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner)
          AND relkind = 'r' -- the database's owner needs no grant on the sequences
        GROUP BY grantee
        HAVING count(DISTINCT relname) < (SELECT count(*) FROM pg_extension, pg_class t
                                          WHERE extname = 'acemq' AND t.oid = ANY (extconfig) AND t.relkind = 'r')
           AND array_agg(DISTINCT relname ORDER BY relname) IN (
            SELECT ARRAY(SELECT unnest(tables) FROM added WHERE release <= last.release ORDER BY 1) FROM added last
            WHERE last.release > 1 OR NOT has_table_privilege(grantee, 'acemq.outbox', 'TRIGGER')
               OR has_table_privilege(grantee, 'acemq.outbox_pending', 'TRIGGER'))
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %I', array_to_string(extconfig::regclass[], ', '), role)
        FROM pg_extension WHERE extname = 'acemq';
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._restore_backup_access IS 'internal: completes the set backup while an older dump is restored';
-- Privilege sets.  They are ordinary grants: nothing records who holds a set but the objects' access lists.

-- The outbox and the stores may be transferred to another owner.  That role has to be trusted, and the rules of
-- docs/how-to/security.md are precautions.  With CREATE on the schema it could add an overload that a SECURITY DEFINER
-- function calls.  The other tables are written by such functions, and decide what runs as which role.  An index expression
-- runs as whoever queries the table.  A restore gives the tables to a superuser, but leaves the role its privilege TRIGGER.

-- Members are listed by name, so that all overloads belong to the set; a name that does not exist is skipped.
-- A role holds a set if it was granted the marker, a member that is in no other set with that privilege.
CREATE OR REPLACE FUNCTION acemq._privilege_sets() RETURNS TABLE (access text, privilege text, member text, is_marker boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT access, privilege, member, member IS NOT DISTINCT FROM marker AS is_marker
    FROM (VALUES
        ('producer', 'EXECUTE', 'outbox_add', '{
            outbox_add, outbox_add_bytes, outbox_add_many, outbox_add_raw,
            outbox_trigger, outbox_cancel, outbox_sweep, schedule_at, schedule_in,
            state_add, state_trigger, state_send_all, _state_check, _state_query, _state_send,
            _state_clock, _state_lock, _state_stamp, _state_ids, _state_all_ids, _state_writers,
            _state_read, _state_send_set, _state_spare, state_diff, _state_digests,
            _state_handle, _state_view_of, _state_find, _state_changed, _state_check_snapshot,
            _state_is_published, _state_quotes_hint,
            slip_start, pipeline_start, saga_start, saga_id, saga_signal, saga_wait, saga_cancel, partition, partitioned_routing_key,
            accept, retry, postpone, reject, park, make_message, version}'::text[]),

        ('consumer', 'EXECUTE', 'consumer_create', '{
            consumer_create, consumer_define, consumer_alter, consumer_pause, consumer_resume, consumer_drop, consumer_seek,
            consumer_skip, _consumer_manage, _consumer_stats, _consume_report, slip,
            state_define, state_drop, state_diff, _state_define, _state_resolve, _state_entries,
            _state_quotes_hint, _state_store, _state_try, _state_changed, _state_alter_triggers,
            _state_keys, _state_lastval, _state_remove, _state_digests, _state_read,
            saga_define, saga_drop, _saga_handle, _saga_begin_step, _saga_end_step,
            deploy_begin, deploy_try_begin, deploy_end, _deploy_leftovers, _deploy_finish, _consumer_move,
            _consume_definitions, _consume_begin, _consume_end, _consume_without, _consume_answer, _consume_flush,
            _consume_schema, _consume_examine, _consume_copy, _consume_claim, _consume_field,
            _consume_open, _consume_outdated_at, _consume_custom_settings, _consume_quit_if_outdated, _consume_finish,
            _consume_met_migration, _consume_renew_reports, _consume_begin_single, _consume_stop, _consume_use_skip,
            _consume_prefetch, _consume_settings_since, _consume_each, _consume_next, _consume_constraints,
            _consume_version,
            dead_letter_retry, _dead_letter_retry, dead_letter_discard, _dead_letter_discard,
            former_consumer_drop, _former_consumer_drop,
            accept, retry, postpone, reject, park, make_message, version}'),
        ('consumer', 'SELECT', NULL, '{consumers, former_consumers, sagas, dead_letters}'),

        ('topology', 'EXECUTE', 'declare_exchange', '{
            declare_exchange, declare_queue, declare_stream, declare_pipeline,
            bind, unbind, bind_exchange, unbind_exchange, undeclare,
            deploy_begin, deploy_try_begin, deploy_end, _deploy_leftovers, _deploy_finish,
            topology_wait, version}'),
        ('topology', 'SELECT', NULL, '{topology}'),

        ('requester', 'EXECUTE', 'request', '{request, request_bytes, version}'),

        ('stores', 'EXECUTE', 'idempotency_claim', '{
            idempotency_claim, idempotency_first_time, idempotency_confirm, idempotency_forget, idempotency_confirmed,
            idempotency_begin, idempotency_finish,
            schema_register, schema_register_as, schema_latest, schema_by_id, schema_versions, schema_check,
            avro_encode, avro_decode, avro_bundle, encrypt, decrypt, key_id,
            claim_check_put, claim_check_get, claim_check_delete, claim_check_encode, claim_check_decode,
            claim_check_key, partition, partitioned_routing_key, version}'),

        ('operator', 'EXECUTE', 'relay_pause', '{
            relay_pause, relay_resume, worker_restart,
            outbox_cancel, outbox_sweep, outbox_release, outbox_release_all, outbox_discard, outbox_purge,
            outbox_resend, outbox_claim, outbox_mark_published, outbox_mark_failed,
            _relay_claim, _relay_report, _relay_heartbeat, _relay_purge, _relay_declarations, _relay_declared, _relay_drops,
            _relay_witnesses, _relay_witnesses_gone,
            _relay_holds, _relay_take_repeats, _relay_has_work, _relay_poll,
            idempotency_purge, schema_import, schema_set_compatibility, claim_check_purge, state_purge,
            consumer_skip,
            consumer_pause, consumer_resume, _consumer_manage, _consumer_stats, _consume_report, queue_info, peek, replay, slip,
            dead_letter_retry, _dead_letter_retry, dead_letter_discard, _dead_letter_discard,
            discard, resend, find_message, _queue_depths, _relay_queues, _relay_queues_checked,
            saga_wait, saga_cancel, saga_retry, saga_purge, former_consumer_drop, _former_consumer_drop,
            doctor, diagram, definitions, _status, _metrics, version}'),
        ('operator', 'SELECT', NULL, '{
            queues, outbox_sent, dead_letters, former_consumers,
            outbox_pending, outbox_retired, status, metrics, consumers, topology, sagas}'),

        ('tester', 'EXECUTE', 'test_messages', '{
            test_messages, test_reset, test_drain, test_reply, _test_drain, _test_advance, _test_due, _test_take, _test_deliver,
            _test_read, _test_prepare, _test_hold, _test_admit, _test_execute, _test_run_as, _test_defer_again, _test_forward,
            _test_fail, _test_saga_failed, _test_remove, _test_saga_handle, test_queue, _test_arrivals,
            accept, retry, postpone, reject, park, make_message, version}'),

        ('tables', 'INSERT, UPDATE, DELETE', 'idempotency', '{idempotency, schema_registry, schema_registry_seq}'),
        ('tables', 'SELECT', NULL, '{idempotency, schema_registry, schema_registry_seq}'),

        -- What pg_dump reads: the tables marked for it, or all of them where acemq is not an extension.
        ('backup', 'SELECT', 'identity', ARRAY(
            SELECT relname::text FROM pg_class c LEFT JOIN pg_extension ON extname = 'acemq'
            WHERE relnamespace = 'acemq'::regnamespace AND coalesce(c.oid = ANY (extconfig), relkind IN ('r', 'S')))),

        -- Granted and revoked together with all other sets.
        ('admin', 'EXECUTE', 'grant_access', '{grant_access, revoke_access}')
    ) AS sets (access, privilege, marker, members), unnest(members) member
$$;
COMMENT ON FUNCTION acemq._privilege_sets IS 'internal: the members of each privilege set';

CREATE OR REPLACE FUNCTION acemq._grantable_objects()
RETURNS TABLE (key text, kind text, name text, member text, owner oid, acl aclitem[])
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT tableoid || '/' || oid AS key, 'SCHEMA' AS kind, nspname::text AS name, NULL AS member,
           nspowner AS owner, nspacl AS acl
    FROM pg_namespace WHERE nspname = 'acemq'
    UNION ALL
    SELECT tableoid || '/' || oid, 'TABLE', oid::regclass::text, relname::text, relowner, relacl
    FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'v', 'S')
    UNION ALL
    SELECT tableoid || '/' || oid, 'ROUTINE', oid::regprocedure::text, proname::text, proowner, proacl
    FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
    UNION ALL
    SELECT tableoid || '/' || oid, 'TYPE', oid::regtype::text, NULL, typowner, typacl
    FROM pg_type WHERE typnamespace = 'acemq'::regnamespace
$$;
COMMENT ON FUNCTION acemq._grantable_objects IS 'internal: the schema and its objects, as GRANT names them';

-- Whoever could run acemq-relay of an earlier release must be able to run this one, also with only a
-- part of a set, or with grants on single functions.  So what the program has come to need since it
-- first sent (0.3.0) or consumed (0.5.0) follows the grants on a function that it has always called.
-- In the same way, deploy_try_begin() follows deploy_begin(), and what state_add() has come to call
-- since 1.3.0 follows _state_send().
--
-- A new function needs no entry here.  List it in its set, and name it _relay_* or _consume_*.
CREATE OR REPLACE FUNCTION acemq._missing_program_grants() RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH jobs (access, pattern, always_called, first_members) AS (VALUES
        ('operator', '^_relay_|^(version|topology)$', '_relay_claim', '{
            _relay_claim, _relay_report, _relay_heartbeat, _relay_purge, _relay_declarations,
            _relay_declared, _relay_drops}'::text[]),
        ('consumer', '^_consume_|^version$', '_consume_definitions', '{
            _consume_definitions, _consume_report, _consume_begin, _consume_end, _consume_without,
            _consume_answer, _consume_flush, _consume_schema, _consume_examine, _consume_copy,
            _consume_claim, _consume_field}'),
        ('topology', '^deploy_try_begin$', 'deploy_begin', '{}'),
        ('producer', '^_state_', '_state_send', '{
            _state_check, _state_query, _state_send, _state_clock, _state_lock, _state_stamp,
            _state_ids, _state_all_ids, _state_writers}')),
    objects AS (SELECT * FROM acemq._grantable_objects())
    SELECT format('GRANT %s ON %s %s TO %s', privilege, needed.kind,
                  string_agg(DISTINCT needed.name, ', '),
                  CASE runner.grantee WHEN 0 THEN 'PUBLIC' ELSE runner.grantee::regrole::text END)
    FROM jobs JOIN acemq._privilege_sets() USING (access) JOIN objects needed USING (member)
    JOIN objects called ON called.member = always_called, aclexplode(called.acl) runner
    WHERE needed.member ~ pattern AND needed.member <> ALL (first_members)
      AND runner.grantee <> needed.owner
      AND NOT EXISTS (SELECT FROM aclexplode(needed.acl) held
                      WHERE held.grantee = runner.grantee AND held.privilege_type = privilege)
    GROUP BY runner.grantee, privilege, needed.kind
$$;
COMMENT ON FUNCTION acemq._missing_program_grants IS
    'internal: the GRANT statements that let the roles of an earlier acemq-relay run this one';

-- pg_dump fails unless it can read every table.  So whoever could read all that it dumps gets the new
-- ones, also if that is PUBLIC, or a role that has the sequences only as the database's owner.
CREATE OR REPLACE FUNCTION acemq._missing_backup_grants(old_objects text[]) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH tables AS (
        SELECT c.oid, relowner, relacl, c.tableoid || '/' || c.oid = ANY (old_objects) AS is_old
        FROM acemq._privilege_sets() JOIN pg_class c ON relname = member
        WHERE access = 'backup' AND relnamespace = 'acemq'::regnamespace AND relkind = 'r'),
    readers AS (
        SELECT grantee FROM tables, aclexplode(relacl)
        WHERE is_old AND privilege_type = 'SELECT' AND grantee <> relowner
        GROUP BY grantee HAVING count(DISTINCT oid) = (SELECT count(*) FROM tables WHERE is_old))
    SELECT format('GRANT SELECT ON %s TO %s', oid::regclass,
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM tables, readers WHERE NOT is_old
$$;
COMMENT ON FUNCTION acemq._missing_backup_grants IS
    'internal: the GRANT statements that let the readers of all old tables read the new ones';

-- A restore of the plain SQL install with --no-acl recreates the functions with PostgreSQL's default, EXECUTE for
-- PUBLIC.  Only the missing USAGE on the schema protects them then, so they are closed before that is granted.
CREATE OR REPLACE FUNCTION acemq._is_open_to_public() RETURNS boolean LANGUAGE sql AS $$
    SELECT has_function_privilege('public', 'acemq._is_open_to_public()', 'EXECUTE')
$$;
COMMENT ON FUNCTION acemq._is_open_to_public IS 'internal: whether the functions have lost their access lists';

CREATE OR REPLACE FUNCTION acemq._close_to_public() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF acemq._is_open_to_public() THEN
        REVOKE ALL ON ALL ROUTINES IN SCHEMA acemq FROM PUBLIC;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._close_to_public IS 'internal: revokes what a restore has left to PUBLIC';

CREATE OR REPLACE FUNCTION acemq._access_check_call(role name, access text, function_name text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    valid constant text[] := ARRAY(SELECT s.access FROM acemq._privilege_sets() s WHERE is_marker);
BEGIN
    IF role IS NULL OR access IS NULL THEN
        RAISE null_value_not_allowed USING HINT = 'Pass a role and a privilege set.',
            MESSAGE = format('argument "%s" must not be null', CASE WHEN role IS NULL THEN 'role' ELSE 'access' END);
    ELSIF lower(access COLLATE "C") <> ALL (valid) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('unrecognized value for argument "access": "%s"', access),
            HINT = format('Valid values: "%s".', array_to_string(valid, '", "'));
    END IF;
    PERFORM quote_ident(role)::regrole; -- also refuses "public"
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING HINT = 'Call it on the primary, in a read-write transaction.',
            MESSAGE = format('cannot execute acemq.%s() in a read-only transaction', function_name);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._access_check_call IS 'internal: raises the errors of grant_access and revoke_access';

-- SECURITY DEFINER is safe where the tables were transferred: GRANT runs no code of their owner.
CREATE OR REPLACE FUNCTION acemq.grant_access(role name, access text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    wanted constant text := lower(access COLLATE "C");
    command text;
BEGIN
    PERFORM acemq._access_check_call(role, access, 'grant_access');
    PERFORM acemq._close_to_public();
    FOR command IN
        SELECT DISTINCT format('GRANT %s ON %s %s TO %I', privilege, kind, name, role)
        FROM acemq._privilege_sets() s JOIN acemq._grantable_objects() USING (member)
        WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE') AND wanted IN (s.access, 'admin')
    LOOP
        EXECUTE command;
    END LOOP;
    EXECUTE format('GRANT USAGE ON SCHEMA acemq TO %I', role);
END
$$;
COMMENT ON FUNCTION acemq.grant_access(name, text) IS
    'grants a role one of the privilege sets producer, consumer, topology, requester, stores, operator, tester, tables, backup and admin. Call revoke_access() before you drop the role';

-- An owner keeps its privileges, and the outbox's owner the schema: acemq's own statements run with them.
CREATE OR REPLACE FUNCTION acemq.revoke_access(role name, access text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    unwanted constant text := lower(access COLLATE "C");
    role_id constant oid := to_regrole(quote_ident(role));
    command text;
BEGIN
    PERFORM acemq._access_check_call(role, access, 'revoke_access');
    PERFORM acemq._close_to_public();
    FOR command IN
        WITH members AS (
            SELECT *, unwanted IN (s.access, 'admin') AS is_revoked
            FROM acemq._privilege_sets() s JOIN acemq._grantable_objects() USING (member)
            WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE')),
        kept_sets AS (
            SELECT m.access FROM members m, aclexplode(acl)
            WHERE is_marker AND NOT is_revoked AND grantee = role_id AND starts_with(privilege, privilege_type))
        SELECT format('REVOKE %s ON %s %s FROM %I', privilege, kind, name, role)
        FROM members m WHERE owner <> role_id
        GROUP BY privilege, kind, name HAVING bool_or(is_revoked) AND NOT bool_or(m.access IN (TABLE kept_sets))
        UNION ALL
        SELECT format('REVOKE USAGE ON SCHEMA acemq FROM %I', role)
        FROM pg_class WHERE oid = 'acemq.outbox'::regclass AND relowner <> role_id AND NOT EXISTS (TABLE kept_sets)
    LOOP
        EXECUTE command;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq.revoke_access(name, text) IS
    'revokes a privilege set from a role, except for the privileges that its other sets include';
-- Checks of arguments that many functions share.

CREATE OR REPLACE FUNCTION acemq._refuse(state text, argument text, problem text, hint text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE USING ERRCODE = state, MESSAGE = format('argument "%s" %s', argument, problem), HINT = hint;
END $$;
COMMENT ON FUNCTION acemq._refuse IS 'internal: raises an error about an argument';

CREATE OR REPLACE FUNCTION acemq._require(argument text, value anyelement) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value IS NULL THEN
        PERFORM acemq._refuse('22004', argument, 'must not be null', 'Pass a value, or leave the argument out if it has a default.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require IS 'internal: refuses a null';

CREATE OR REPLACE FUNCTION acemq._require_text(argument text, value text, max_chars integer = NULL) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value IS NULL OR value COLLATE "C" = '' THEN
        PERFORM acemq._require(argument, value), acemq._refuse('22023', argument, 'must not be empty', 'Pass some text.');
    ELSIF length(value) > max_chars THEN
        PERFORM acemq._refuse('22001', argument, 'is too long', format('Use at most %s characters, or a hash.', max_chars));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_text IS 'internal: refuses a null, an empty text and one that is too long';

CREATE OR REPLACE FUNCTION acemq._require_at_least(argument text, value integer, minimum integer) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value < minimum THEN
        PERFORM acemq._refuse('22023', argument, format('must be at least %s, not %s', minimum, value), 'Pass a larger number.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_at_least IS 'internal: refuses a number that is too small';

CREATE OR REPLACE FUNCTION acemq._require_near(argument text, value timestamptz) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF abs(extract(epoch FROM value) - extract(epoch FROM clock_timestamp())) > 36525 * 86400.0 THEN
        PERFORM acemq._refuse('22008', argument, 'is out of range', 'Use a finite time at most 100 years away.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_near IS 'internal: refuses a time that is over 100 years away';

CREATE OR REPLACE FUNCTION acemq._milliseconds(span interval) RETURNS numeric LANGUAGE sql IMMUTABLE AS $$
    SELECT (extract(epoch FROM span) - extract(year FROM span) * 5.25 * 86400) * 1000
$$;
COMMENT ON FUNCTION acemq._milliseconds IS 'internal: the length of an interval, with 30 days to every month';

CREATE OR REPLACE FUNCTION acemq._duration(argument text, value interval, min_ms integer) RETURNS interval LANGUAGE plpgsql AS $$
DECLARE
    ms constant numeric := acemq._milliseconds(value);
BEGIN
    IF ms IS NULL OR ms NOT BETWEEN min_ms AND 36525 * 86400000.0 THEN
        PERFORM acemq._require(argument, value),
                acemq._refuse('22023', argument, 'is out of range', format('Pass an interval between %s ms and 100 years.', min_ms));
    END IF;
    RETURN trunc(ms) * interval '1 ms';
END $$;
COMMENT ON FUNCTION acemq._duration IS 'internal: a checked interval, in whole milliseconds and free of the calendar';

-- Most libraries count milliseconds, but PostgreSQL reads a bare number as seconds.
CREATE OR REPLACE FUNCTION acemq._warn_without_unit(label text, written text, large integer = 1000) RETURNS void
    LANGUAGE plpgsql SET intervalstyle = postgres
AS $$
BEGIN
    IF (CASE WHEN written ~ '^ *[+]{0,1}[0-9]{1,12}([.][0-9]*){0,1} *$' THEN written::numeric >= large END) THEN
        PERFORM acemq._warn(format('%s has no unit, so %s means seconds, which is %s', label, written, justify_hours(written::interval)),
                            format('Write "%1$s ms" or "%1$s s".', btrim(written)));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._warn_without_unit IS 'internal: warns of a valid duration that is a large number without a unit';

CREATE OR REPLACE FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean = false, max_bytes integer = 255)
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument),
            HINT = 'Pass a name.';
    ELSIF value COLLATE "C" = '' AND NOT may_be_empty THEN
        RAISE invalid_parameter_value USING MESSAGE = format('argument "%s" must not be empty', argument),
            HINT = 'Pass a name.';
    ELSIF octet_length(convert_to(value, 'UTF8')) > max_bytes THEN
        RAISE string_data_right_truncation USING MESSAGE = format('argument "%s" is too long', argument),
            HINT = format('Use at most %s bytes of UTF-8.', max_bytes);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_broker_name IS 'internal: raises an error unless the value can be a name in the broker';
-- Who is calling, and for which roles it may act.

CREATE OR REPLACE FUNCTION acemq._may_become(caller name, role name) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    -- PostgreSQL 16 separates the right to SET ROLE from membership.
    SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = caller AND rolsuper)
        OR EXISTS (SELECT FROM pg_roles r WHERE r.rolname = role AND pg_has_role(caller, r.oid,
                       CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END))
$$;
COMMENT ON FUNCTION acemq._may_become IS 'internal: whether the caller may SET ROLE to the role; a superuser always may';

CREATE OR REPLACE FUNCTION acemq._is_operator(caller name) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT has_function_privilege(caller, 'acemq.relay_pause()'::regprocedure, 'EXECUTE') IS TRUE
$$;
COMMENT ON FUNCTION acemq._is_operator IS 'internal: whether a role holds the privilege set operator';

-- Computed, because a rollback would undo a stored name.
CREATE OR REPLACE FUNCTION acemq._session_name() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT overlay(overlay(left(encode(sha256(convert_to(concat_ws(' ', pg_backend_pid(), inet_client_addr(), inet_client_port(),
        extract(epoch FROM pg_postmaster_start_time())), 'UTF8')), 'hex'), 32) PLACING '4' FROM 13) PLACING '8' FROM 17)::uuid::text
$$;
COMMENT ON FUNCTION acemq._session_name IS 'internal: a UUID of this session';
-- The texts of acemq's own errors that code branches on.
--
-- Do not reword them: stored rows, and the programs and schemas of other releases, have these
-- bytes.  core/base/error_texts.h has those that C uses, under the same names.

-- The planner replaces a call by its text, so a saved plan pays nothing for it.
CREATE OR REPLACE FUNCTION acemq._error_text(name text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE name
        -- Why a publish failed.
        WHEN 'returned' THEN 'returned by the broker'
        WHEN 'nacked' THEN 'the broker refused the message (basic.nack)'
        WHEN 'channel_closed' THEN 'channel closed by the broker'
        -- What holds up a relay.
        WHEN 'outbox_table' THEN 'table acemq.outbox'
        WHEN 'awaits_declarations' THEN 'messages wait for declarations'
        WHEN 'awaits_unbind' THEN 'messages wait for an unbind'
        WHEN 'cannot_declare' THEN 'could not apply declarations'
        WHEN 'silent_relay' THEN 'relay %s has not reported since %s, and its lease lasts until %s'
        WHEN 'old_schema' THEN 'does not fit schema version'
        -- The results of declarations.
        WHEN 'unbind_spared' THEN 'the queue has a consumer'
        WHEN 'unbind_held' THEN 'held back until'
        WHEN 'holds_messages' THEN 'messages are held until the queue is available'
        -- The cause and the reason of a dead letter.
        WHEN 'unusable' THEN 'could not be handled'
        WHEN 'expired' THEN 'it has expired'
    END
$$;
COMMENT ON FUNCTION acemq._error_text IS 'internal: an error text that code branches on, by its name';
-- Whether this database may relay: it must be neither paused nor a copy of another one.

CREATE OR REPLACE FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    system_identifier := (pg_control_system()).system_identifier;
    SELECT d.oid INTO database FROM pg_database d WHERE d.datname = current_database();
END $$;
COMMENT ON FUNCTION acemq._own_identity IS 'internal: the key of this database in acemq.identity';

-- Where the table may have been transferred to another role, use _is_fenced() instead.
CREATE OR REPLACE FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    own constant record := acemq._own_identity();
BEGIN
    SELECT every(is_own) IS NOT TRUE, bool_or(is_own AND i.paused) IS TRUE INTO fenced, paused
    FROM acemq.identity i, LATERAL (
        SELECT i.system_identifier = own.system_identifier AND i.database = own.database) o (is_own);
END $$;
COMMENT ON FUNCTION acemq._fence IS 'internal: whether this database is a copy, and whether relaying is paused';
-- Reading tables as their owner, without waiting for a lock.

CREATE OR REPLACE FUNCTION acemq._rows_now(table_name text) RETURNS jsonb
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT example::jsonb FROM acemq._find(format('SELECT json_agg(t)::text FROM acemq.%I t', table_name), VARIADIC ARRAY[table_name])
$$;
COMMENT ON FUNCTION acemq._rows_now IS 'internal: the rows of a table as a JSON array; null if it is empty or locked';
-- Calls of functions as SQL text, for definitions() and for hints.

-- Line breaks are escaped, because a checkout may convert them and migration tools search the lines for markers.  So is
-- the question mark (octal 77), which some drivers replace even inside a string.
CREATE OR REPLACE FUNCTION acemq._literal(value text) RETURNS text
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN escaped = quoted THEN quoted ELSE 'E' || ltrim(escaped, 'E') END
    FROM quote_literal(value) quoted,
         replace(replace(replace(quoted, E'\n', chr(92) || 'n'), E'\r', chr(92) || 'r'), chr(63), chr(92) || '077') escaped
$$;
COMMENT ON FUNCTION acemq._literal IS 'internal: a string constant on one line';

CREATE OR REPLACE FUNCTION acemq._named_argument(name text, value text, default_value text = NULL) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name || ' => ' || acemq._literal(nullif(value, default_value))
$$;
COMMENT ON FUNCTION acemq._named_argument IS 'internal: an argument in named notation; null if it has its default';

CREATE OR REPLACE FUNCTION acemq._statement(function_name text, VARIADIC arguments text[]) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('SELECT acemq.%s(%s);', function_name, array_to_string(arguments, ', '))
$$;
COMMENT ON FUNCTION acemq._statement IS 'internal: a call of one of acemq''s functions, without the arguments that are null';
-- Warnings.  An open deploy notes them: see sql/common/deploy/deploy_strict.sql.

-- A warning from here fails a strict deploy.  So a new warning about a call that an earlier release
-- accepts uses RAISE instead.
CREATE OR REPLACE FUNCTION acemq._warn(message text, hint text, detail text = NULL, code text = '01000') RETURNS text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    noted constant text := current_setting('acemq_deploy.warnings', true);
BEGIN
    IF detail IS NULL THEN
        RAISE WARNING USING MESSAGE = message, HINT = hint, ERRCODE = code;
    ELSE
        RAISE WARNING USING MESSAGE = message, HINT = hint, ERRCODE = code, DETAIL = detail;
    END IF;
    PERFORM set_config('acemq_deploy.warnings', format(E'%s\n- %s.  %s', noted, message, hint), true)
    WHERE noted COLLATE "C" <> '';
    RETURN message;
END
$$;
COMMENT ON FUNCTION acemq._warn IS 'internal: raises a warning, notes it for the open deploy, and returns its message';
-- Editing encoded AMQP properties, as core/wire/properties.c does it.  Whatever is not edited keeps its bytes.
--
-- The properties begin with two bytes of flags.  The content type, the content encoding and the headers follow in this
-- order, each with its length, and each only if its flag is set.  Positions count from 0.

CREATE OR REPLACE FUNCTION acemq._amqp_length(encoded bytea, at integer) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT (get_byte(encoded, at)::bigint << 24) + (get_byte(encoded, at + 1) << 16)
           + (get_byte(encoded, at + 2) << 8) + get_byte(encoded, at + 3)
$$;
COMMENT ON FUNCTION acemq._amqp_length IS 'internal: the unsigned number in the four bytes at a position';

CREATE OR REPLACE FUNCTION acemq._amqp_header(name text, kind text, value bytea) RETURNS bytea LANGUAGE sql STABLE AS $$
    SELECT substr(int4send(octet_length(name)), 4) || convert_to(name || kind, 'UTF8')
           || CASE kind WHEN 'S' THEN int4send(octet_length(value)) ELSE '' END || value
$$;
COMMENT ON FUNCTION acemq._amqp_header IS 'internal: one encoded header with an ASCII name, of a fixed-width kind or a string';

CREATE OR REPLACE FUNCTION acemq._amqp_headers_start(properties bytea) RETURNS integer LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    at integer := 2;
BEGIN
    IF get_byte(properties, 0) & 128 <> 0 THEN
        at := at + 1 + get_byte(properties, at);
    END IF;
    RETURN at + CASE WHEN get_byte(properties, 0) & 64 <> 0 THEN 1 + get_byte(properties, at) ELSE 0 END;
END $$;
COMMENT ON FUNCTION acemq._amqp_headers_start IS 'internal: the position of the headers in encoded properties';

-- Entries from a malformed one on are kept as they are.
CREATE OR REPLACE FUNCTION acemq._amqp_without_headers(entries bytea, removed text[]) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    kept bytea := '';
    kept_until integer := 0;
    at integer := 0;
    value_at integer;
    kind integer;
    next_at bigint;
BEGIN
    WHILE at < octet_length(entries) LOOP
        value_at := at + get_byte(entries, at) + 2;
        EXIT WHEN value_at > octet_length(entries);
        kind := get_byte(entries, value_at - 1);
        next_at := value_at + CASE WHEN kind NOT BETWEEN 1 AND 127 THEN NULL
                                   WHEN strpos('SxFA', chr(kind)) > 0 AND value_at + 4 <= octet_length(entries)
                                   THEN 4 + acemq._amqp_length(entries, value_at)
                                   ELSE ('{0, 1,1,1, 2,2, 4,4,4, 5, 8,8,8,8}'::integer[])[strpos('VtbBsuIifDlLdT', chr(kind))] END;
        EXIT WHEN next_at IS NULL OR next_at > octet_length(entries);
        IF encode(substr(entries, at + 2, value_at - at - 2), 'escape') = ANY (removed) THEN
            kept := kept || substr(entries, kept_until + 1, at - kept_until);
            kept_until := next_at;
        END IF;
        at := next_at;
    END LOOP;
    RETURN kept || substr(entries, kept_until + 1);
END $$;
COMMENT ON FUNCTION acemq._amqp_without_headers IS 'internal: the entries of an AMQP table, without those of these ASCII names';

CREATE OR REPLACE FUNCTION acemq._amqp_fitting(properties bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(properties) <= 131072 - 20 THEN properties END
$$;
COMMENT ON FUNCTION acemq._amqp_fitting IS 'internal: the encoded properties, or null if they exceed a frame';

CREATE OR REPLACE FUNCTION acemq._amqp_edit_headers(properties bytea, removed text[], added bytea) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    flags constant integer := get_byte(properties, 0);
    start constant integer := acemq._amqp_headers_start(properties);
    finish integer := start;
    entries bytea := '';
BEGIN
    IF flags & 32 <> 0 THEN
        finish := start + 4 + acemq._amqp_length(properties, start);
        entries := substr(properties, start + 5, finish - start - 4);
    END IF;
    entries := added || CASE WHEN cardinality(removed) > 0 THEN acemq._amqp_without_headers(entries, removed) ELSE entries END;
    properties := set_byte(substr(properties, 1, start), 0, flags | 32) || int4send(octet_length(entries)) || entries
                  || substr(properties, finish + 1);
    RETURN acemq._amqp_fitting(properties);
END $$;
COMMENT ON FUNCTION acemq._amqp_edit_headers IS
    'internal: encoded properties without some headers and with other, encoded ones; null if they exceed a frame';

-- A type such as application/cloudevents+json stays, unless it has parameters: they may name a charset.
CREATE OR REPLACE FUNCTION acemq._amqp_describe_json(properties bytea) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
    flags constant integer := get_byte(properties, 0);
    content_type bytea := CASE WHEN flags & 128 <> 0 THEN substr(properties, 4, get_byte(properties, 2)) ELSE '' END;
BEGIN
    IF encode(content_type, 'escape') COLLATE "C" !~* '^[^;]*[/+]json *$' THEN
        content_type := 'application/json';
    END IF;
    RETURN acemq._amqp_edit_headers(
        set_byte(substr(properties, 1, 2), 0, (flags | 128) & 191) || substr(int4send(octet_length(content_type)), 4)
        || content_type || substr(properties, acemq._amqp_headers_start(properties) + 1), '{compression, x-acemq-claim}', '');
END $$;
COMMENT ON FUNCTION acemq._amqp_describe_json IS
    'internal: encoded properties for a new body of plain JSON in UTF-8; null if they exceed a frame';
-- The headers that every message of the outbox gets.

CREATE OR REPLACE FUNCTION acemq._without_nulls(headers jsonb) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN headers - ARRAY(SELECT key FROM jsonb_each(headers) WHERE value = 'null');
END $$;
COMMENT ON FUNCTION acemq._without_nulls IS 'internal: a JSON object without its own null members; nested ones stay';

-- It has no subquery, so that it is inlined.
CREATE OR REPLACE FUNCTION acemq._envelope(
    headers jsonb, message_id text, type text, version integer, correlation_id text, causation_id text, origin text,
    reply_to text, created_at timestamptz, exchange text, routing_key text, content_type text, ladder_due_at timestamptz)
RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT coalesce(acemq._without_nulls(headers), '{}')
        || jsonb_strip_nulls(jsonb_build_object(
               'x-acemq-id', message_id, 'x-acemq-type', coalesce(nullif(type, ''), nullif(routing_key, ''), 'message'),
               'x-acemq-version', version, 'x-acemq-correlation', coalesce(correlation_id, message_id),
               'x-acemq-attempt', 1, 'x-acemq-first-seen', floor(extract(epoch FROM created_at) * 1000),
               'x-acemq-causation', causation_id, 'x-acemq-origin', origin, 'acemq-reply-to', reply_to))
        || CASE WHEN ladder_due_at IS NULL THEN '{}' ELSE jsonb_build_object(
               'x-schedule-exchange', exchange, 'x-schedule-routing-key', routing_key, 'x-schedule-content-type',
               content_type, 'x-schedule-due-at', trunc(extract(epoch FROM ladder_due_at) * 1000)) END
$$;
COMMENT ON FUNCTION acemq._envelope IS 'internal: all headers of a message, with the envelope';
-- The readable part of an encrypted body.  src/encryption/encryption.c has the frame.

CREATE OR REPLACE FUNCTION acemq.key_id(frame bytea) RETURNS text
    LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF substr(frame, 1, 2) <> decode('ae01', 'hex') OR length(frame) < 32 THEN
        RETURN NULL;
    ELSIF get_byte(frame, 2) NOT BETWEEN 1 AND length(frame) - 31 THEN
        RETURN NULL;
    END IF;
    RETURN convert_from(substr(frame, 4, get_byte(frame, 2)), 'UTF8');
EXCEPTION WHEN character_not_in_repertoire THEN
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq.key_id(bytea) IS 'returns the id of the key that encrypted a body, and null for any other body';
-- The binding keys of topic exchanges.

CREATE OR REPLACE FUNCTION acemq._topic_regex(pattern text) RETURNS text
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat('^', string_agg(
        CASE word WHEN '*' THEN '[^.]*[.]' WHEN '#' THEN '([^.]*[.])*'
             ELSE regexp_replace(word COLLATE "C", '[!-/;-@[-^{-~]', E'\\\\\\&', 'g') || '[.]' END,
        '' ORDER BY n), '$')
    FROM string_to_table(pattern, '.') WITH ORDINALITY AS words (word, n)
$$;
COMMENT ON FUNCTION acemq._topic_regex IS
    'internal: a regular expression for the routing keys of a binding, with a dot after each word';
-- A uuid key is its text in lower case.  An untyped literal still picks the text form.

CREATE OR REPLACE FUNCTION acemq.idempotency_claim(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS acemq.claim LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_claim(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_claim(uuid, interval, text) IS 'idempotency_claim for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_first_time(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_first_time(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_first_time(uuid, interval, text) IS 'idempotency_first_time for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_confirm(key uuid, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirm(key::text, retention, owner);
COMMENT ON FUNCTION acemq.idempotency_confirm(uuid, interval, text) IS 'idempotency_confirm for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_forget(key uuid, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_forget(key::text, owner);
COMMENT ON FUNCTION acemq.idempotency_forget(uuid, text) IS 'idempotency_forget for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_confirmed(key uuid)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirmed(key::text);
COMMENT ON FUNCTION acemq.idempotency_confirmed(uuid) IS 'idempotency_confirmed for a uuid key';
-- Requests and their results, beside the keys of the idempotency store.
--
-- The libraries, the consumers and the other calls write keys without knowing of results.  But each
-- of them gives the key a new recorded_at.  So a row of acemq.idempotency_result counts only while
-- its key has the same recorded_at, and idempotency_finish changes both together.  Any other row is
-- an orphan, which is never read again.  A new claim adds a new row, so it never waits for a purge.

CREATE OR REPLACE FUNCTION acemq.idempotency_begin(
    key uuid, request text, lease interval DEFAULT NULL, owner text DEFAULT NULL,
    OUT claim acemq.claim, OUT result text)
    LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_begin(key::text, request, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_begin(uuid, text, interval, text) IS
    'idempotency_begin for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_finish(
    key uuid, result text, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_finish(key::text, result, retention, owner);
COMMENT ON FUNCTION acemq.idempotency_finish(uuid, text, interval, text) IS
    'idempotency_finish for a uuid key';

-- Nothing tells us that a key has gone, so a pass reads all results.  One call reads at most 500 rows
-- or 8 MB.  `place` is what the previous call has returned, and "read" counts the rows of the pass.
CREATE OR REPLACE FUNCTION acemq._delete_orphaned_results(INOUT place jsonb, OUT more boolean)
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    after_key text COLLATE "C" := coalesce(place ->> 'key', '');
    after_time timestamptz := coalesce(place ->> 'time', '-infinity')::timestamptz;
    rows_read bigint := coalesce(place ->> 'read', '0')::bigint;
    bytes bigint := 0;
    orphans tid[];
    stored record;
BEGIN
    more := false;
    FOR stored IN
        SELECT ctid, message_id, recorded_at, coalesce(pg_column_size(result), 0) AS size,
               recorded_at IS DISTINCT FROM acemq._key_recorded_at(message_id) AS is_orphan
        FROM acemq.idempotency_result WHERE (message_id, recorded_at) > (after_key, after_time)
        ORDER BY message_id, recorded_at LIMIT 500
    LOOP
        more := true;
        rows_read := rows_read + 1;
        CONTINUE WHEN NOT stored.is_orphan;
        orphans := orphans || stored.ctid;
        bytes := bytes + stored.size;
        EXIT WHEN bytes > 8000000;
    END LOOP;
    place := jsonb_build_object('key', stored.message_id, 'time', stored.recorded_at,
                                'read', rows_read);
    IF orphans IS NOT NULL THEN
        -- The test is repeated, because another row may have taken the place of one that was deleted.
        DELETE FROM acemq.idempotency_result WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM acemq.idempotency_result
            WHERE ctid = ANY (orphans)
              AND recorded_at IS DISTINCT FROM acemq._key_recorded_at(message_id)
            FOR UPDATE SKIP LOCKED));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._delete_orphaned_results IS
    'internal: looks at a batch of results, and deletes those whose keys are gone';

CREATE OR REPLACE FUNCTION acemq._delete_all_orphaned_results() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    place jsonb;
    more boolean := true;
BEGIN
    WHILE more LOOP
        SELECT * INTO place, more FROM acemq._delete_orphaned_results(place);
    END LOOP;
-- At an old snapshot, a row may have been deleted or finished since.  The keys are purged even so.
EXCEPTION WHEN serialization_failure THEN
    RAISE WARNING 'could not delete the results of purged keys, because of a concurrent change'
        USING HINT = 'Call acemq.idempotency_purge() again, at READ COMMITTED.';
END $$;
COMMENT ON FUNCTION acemq._delete_all_orphaned_results IS
    'internal: the part of idempotency_purge() that deletes results';
-- Whether two files are the same definition, however they were saved.

-- By bytes, because the database's encoding may not have the character.
CREATE OR REPLACE FUNCTION acemq._without_byte_order_mark(file text) RETURNS text
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    bytes constant bytea := convert_to(file, 'UTF8');
BEGIN
    IF substr(bytes, 1, 3) = decode('efbbbf', 'hex') THEN
        RETURN convert_from(substr(bytes, 4), 'UTF8');
    END IF;
    RETURN file;
END $$;
COMMENT ON FUNCTION acemq._without_byte_order_mark IS
    'internal: a text without a leading byte order mark';

-- The jsonb parser takes up to 500 bytes of memory for each of these characters.
-- As is_too_large_to_parse() in src/registry/schema_compatibility.c.
CREATE OR REPLACE FUNCTION acemq._is_too_large_to_parse(definition text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    most constant integer := 2000000;
    size constant integer := octet_length(definition);
BEGIN
    RETURN size > most AND size - octet_length(translate(definition, '[{,', '')) > most;
END $$;
COMMENT ON FUNCTION acemq._is_too_large_to_parse IS
    'internal: whether a definition has too many values to be compared as jsonb';

-- Valid JSON has no control characters in its strings, so two of them can stand for the escapes that
-- would hide where a string ends.  A regular expression would take many times as long.
CREATE OR REPLACE FUNCTION acemq._without_white_space(valid_json text) RETURNS text
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT string_agg(CASE mod(n, 2) WHEN 0 THEN part ELSE translate(part, E' \t\r\n', '') END, '"')
    FROM string_to_table(replace(replace(valid_json, E'\\\\', chr(1)), E'\\"', chr(2)), '"')
         WITH ORDINALITY AS parts (part, n)
$$;
COMMENT ON FUNCTION acemq._without_white_space IS
    'internal: a text that is equal for JSON that differs only in the white space between its tokens';

-- The three ways to read a file give an array, an object and a string, so they are never equal.
CREATE OR REPLACE FUNCTION acemq._file_content(file text) RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
BEGIN
    file := acemq._without_byte_order_mark(file);
    PERFORM file::json;
    BEGIN
        IF NOT acemq._is_too_large_to_parse(file) THEN
            RETURN ('[' || file || ']')::jsonb;
        END IF;
    EXCEPTION WHEN data_exception OR feature_not_supported THEN
        NULL; -- jsonb refuses some valid JSON, such as a pattern with the character U+0000.
    END;
    RETURN jsonb_build_object('tokens', acemq._without_white_space(file));
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    RETURN to_jsonb(rtrim(regexp_replace(file, E'\r+\n|\r', E'\n', 'g'), E'\n'));
END $$;
COMMENT ON FUNCTION acemq._file_content IS
    'internal: a value that is equal for all ways in which a definition can be saved';

-- As in jsonb, the last value of a repeated key counts.
CREATE OR REPLACE FUNCTION acemq._member_pairs(a json, b json) RETURNS TABLE (x json, y json)
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT json_array_elements(a), json_array_elements(b) WHERE json_typeof(a) = 'array'
    UNION ALL
    SELECT of_a.value, of_b.value
    FROM (SELECT DISTINCT ON (key) * FROM json_each(a) WITH ORDINALITY
          ORDER BY key, ordinality DESC) of_a
    FULL JOIN (SELECT DISTINCT ON (key) * FROM json_each(b) WITH ORDINALITY
               ORDER BY key, ordinality DESC) of_b USING (key)
    WHERE json_typeof(a) = 'object'
$$;
COMMENT ON FUNCTION acemq._member_pairs IS
    'internal: the values of two arrays by position, or of two objects by key';

-- It divides both files until the parts that differ are small enough for jsonb.
CREATE OR REPLACE FUNCTION acemq._is_same_large_json(file text, other text) RETURNS boolean
    LANGUAGE plpgsql STABLE
AS $$
BEGIN
    IF NOT acemq._is_too_large_to_parse(file) AND NOT acemq._is_too_large_to_parse(other) THEN
        RETURN false;
    END IF;
    RETURN NOT EXISTS (
        WITH RECURSIVE parts (a, b, is_large) AS (
            SELECT acemq._without_byte_order_mark(file)::json,
                   acemq._without_byte_order_mark(other)::json, true
            UNION ALL
            SELECT x, y, acemq._is_too_large_to_parse(concat(x, y))
            FROM parts, acemq._member_pairs(a, b)
            WHERE is_large AND json_typeof(a) = json_typeof(b) AND x::text IS DISTINCT FROM y::text)
        SELECT FROM parts
        WHERE CASE WHEN json_typeof(a) IS DISTINCT FROM json_typeof(b) THEN true
                   WHEN is_large AND json_typeof(a) IN ('array', 'object') THEN false
                   ELSE a::jsonb <> b::jsonb END);
EXCEPTION WHEN data_exception OR feature_not_supported OR program_limit_exceeded THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._is_same_large_json IS
    'internal: whether two definitions are too large to parse, and would be equal as jsonb';
-- Registering a schema under the version that its file states.

-- As refuse_hex() in src/registry/schema_register.c.
CREATE OR REPLACE FUNCTION acemq._refuse_hex_definition(format text, definition text) RETURNS void
    LANGUAGE sql
AS $$
    SELECT acemq._refuse('22P02', 'definition', 'is hexadecimal, not JSON',
                         'Pass it as a string.  Some drivers send bytes in this form.')
    WHERE starts_with(definition, chr(92) || 'x')
      AND translate(lower(format COLLATE "C"), '-_ ', '') IN ('avro', 'json', 'jsonschema')
$$;
COMMENT ON FUNCTION acemq._refuse_hex_definition IS
    'internal: refuses an Avro or JSON schema that is the text form of a bytea';

CREATE OR REPLACE FUNCTION acemq._require_json_definition(definition text) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    mistake text;
    context text;
BEGIN
    PERFORM definition::json;
EXCEPTION WHEN data_exception THEN
    GET STACKED DIAGNOSTICS mistake = PG_EXCEPTION_DETAIL, context = PG_EXCEPTION_CONTEXT;
    RAISE invalid_text_representation USING
        MESSAGE = format('argument "definition" is not valid JSON (%s)', split_part(context, E'\n', 1)),
        DETAIL = mistake,
        HINT = 'Correct the file.  JSON has no trailing commas, comments or Markdown fences.';
END $$;
COMMENT ON FUNCTION acemq._require_json_definition IS
    'internal: refuses a definition that is not JSON, with the line of the mistake';

-- A library can give one version to two rows, and schema_register can give one file two versions.
-- So a row that agrees in both is preferred to one that conflicts.
CREATE OR REPLACE FUNCTION acemq._id_of_version(subject text, version integer, definition text)
    RETURNS integer LANGUAGE plpgsql
AS $$
DECLARE
    id integer;
    known record;
BEGIN
    -- The subqueries parse the definition only if there is another one to compare it with.
    SELECT max(v.id) INTO id FROM acemq.schema_versions($1) v
    WHERE v.schema_version = version
      AND (v.definition = $3 OR acemq._file_content(v.definition) = (SELECT acemq._file_content($3))
           OR acemq._is_same_large_json(v.definition, $3));
    IF id IS NOT NULL THEN
        RETURN id;
    END IF;

    -- The first aggregate finds a row that was committed between the two statements.
    SELECT max(v.id) FILTER (WHERE is_same AND number = version) AS id,
           max(number) FILTER (WHERE is_same) AS version,
           bool_or(number = version) AS is_taken, max(number)::bigint AS latest
    INTO known
    FROM (SELECT s.id, s.schema_version,
                 acemq._file_content(s.definition) = (SELECT acemq._file_content($3))
                 OR acemq._is_same_large_json(s.definition, $3)
          FROM acemq.schema_versions($1) s OFFSET 0) AS v (id, number, is_same);
    IF known.id IS NOT NULL THEN
        RETURN known.id;
    ELSIF known.version IS NOT NULL THEN
        RAISE unique_violation USING
            MESSAGE = format('this definition is already version %s of subject "%s"',
                             known.version, subject),
            HINT = format('Write version %s, here and where you send the messages.', known.version);
    ELSIF known.is_taken THEN
        RAISE unique_violation USING
            MESSAGE = format('version %s of subject "%s" has another definition', version, subject),
            HINT = format('A version never changes.  Write version %s, here and where you send '
                          'the messages.', known.latest + 1);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._id_of_version IS
    'internal: the id of a definition under a version, or null if it may be added; refuses a conflict';

CREATE OR REPLACE FUNCTION acemq.schema_register_as(
    subject text, version integer, format text, definition text)
    RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    id integer;
BEGIN
    IF octet_length(definition) > 16 * 1024 * 1024 THEN
        PERFORM acemq._refuse('54000', 'definition', 'is larger than 16 MB',
                              'Register parts of at most 16 MB.');
    END IF;
    definition := acemq._without_byte_order_mark(definition);
    PERFORM acemq._require_text('subject', subject, 255), acemq._require('version', version),
            acemq._require_at_least('version', version, 1), acemq._require_text('format', format, 32),
            acemq._require_text('definition', rtrim(definition, E'\r\n'));
    IF translate(lower(format COLLATE "C"), '-_ ', '') = 'jsonschema' THEN
        PERFORM acemq._refuse_hex_definition(format COLLATE "default", definition),
                acemq._require_json_definition(definition COLLATE "default");
    END IF;

    -- A known version needs no lock, so that call waits for nobody, and works on a standby.
    id := acemq._id_of_version(subject COLLATE "default", version, definition);
    IF id IS NULL THEN
        PERFORM acemq._schema_lock();
        id := coalesce(acemq._id_of_version(subject COLLATE "default", version, definition),
                       acemq._schema_add_version(subject, format, definition, version));
    END IF;
    RETURN acemq.schema_by_id(id);
END $$;
COMMENT ON FUNCTION acemq.schema_register_as(text, integer, text, text) IS
    'registers a definition under a given version, unless it is there already, and returns its row';
-- How long a message waits after a failed attempt.  The built-in relay has the same in relay_settle.c.

-- A negative number of attempts marks an early try (retry_early.sql), which leaves the back-off as it was.
CREATE OR REPLACE FUNCTION acemq._back_off_end(
    attempts integer, planned timestamptz, at timestamptz, first_delay interval, longest_delay interval)
RETURNS timestamptz LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN attempts < 0 THEN planned
                ELSE at + make_interval(secs => least(
                    extract(epoch FROM first_delay) * 2 ^ least(attempts, 40),
                    extract(epoch FROM longest_delay))) END
$$;
COMMENT ON FUNCTION acemq._back_off_end IS 'internal: when a message that has just failed is tried again';

-- One that ends later was begun before the clock was set back, and counts as over.  The margin is for
-- failures that are recorded after `at`, while a claim is under way.
CREATE OR REPLACE FUNCTION acemq._latest_back_off(at timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN at + (acemq._relay_settings()).retry_delay_max + interval '5 s';
END $$;
COMMENT ON FUNCTION acemq._latest_back_off IS 'internal: the latest time at which a back-off can end';
-- acemq.outbox_add_many: outbox_add() for each element of an array.  The arrays are paired by
-- position, whatever their subscripts.

CREATE OR REPLACE FUNCTION acemq._check_one_each(argument text, items text[], payloads integer)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF array_ndims(items) > 1 OR cardinality(items) <> payloads THEN
        PERFORM acemq._refuse(
            '22023', argument, format('must have one dimension and %s elements', payloads),
            'Pass one element for each payload.  A null element selects the default.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_one_each IS
    'internal: refuses an array that does not have one element for each payload';

CREATE OR REPLACE FUNCTION acemq.outbox_add_many(
    exchange text, routing_key text, payloads jsonb[],
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_ids text[] DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_keys text[] DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    ids text[];
BEGIN
    IF payloads IS NULL THEN
        PERFORM acemq._refuse(
            '22004', 'payloads', 'must not be null',
            'Pass an empty array for no messages.  ARRAY(SELECT ...) gives one, unlike array_agg().');
    ELSIF array_ndims(payloads) > 1 THEN
        -- Drivers make this of a list of lists, and each inner element would become a message.
        PERFORM acemq._refuse('22023', 'payloads', 'must have one dimension',
                              'Encode each payload as JSON text before you pass the list.');
    END IF;
    PERFORM acemq._check_one_each('message_ids', message_ids, cardinality(payloads)),
            acemq._check_one_each('ordering_keys', ordering_keys, cardinality(payloads));

    ids := acemq._add_together(
        exchange COLLATE "default", routing_key, payloads, type, headers, message_ids,
        correlation_id, causation_id, version, content_type, priority, expiration, reply_to,
        persistent, ordering_keys, not_before);
    IF ids IS NULL THEN
        ids := ARRAY(
            SELECT acemq.outbox_add(
                exchange, routing_key, m.payload, type, headers, m.id, correlation_id, causation_id,
                version, content_type, priority, expiration, reply_to, persistent, m.key, not_before)
            FROM unnest(payloads, message_ids, ordering_keys) WITH ORDINALITY AS m (payload, id, key)
            ORDER BY ordinality);
    END IF;
    RETURN ids;
END $$;
COMMENT ON FUNCTION acemq.outbox_add_many IS
    'adds a message for each payload, all or none, and returns their ids in order. The options are those of outbox_add(), with an element for each message in message_ids and ordering_keys';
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
DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq._claim_lock AS SELECT;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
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
    INTO next_attempt_at FROM acemq._relay_settings() WHERE attempts + 1 < max_attempts;
    -- A SQL_ASCII database counts bytes, and must not cut a UTF-8 character.
    reason := left(reason, 1027);
    WHILE octet_length(reason) > 1023 LOOP
        reason := CASE WHEN getdatabaseencoding() <> 'SQL_ASCII' THEN left(reason, -1)
                       ELSE regexp_replace(reason COLLATE "default", E'([\\xC0-\\xFF][\\x80-\\xBF]{1,3}|.)$', '') END;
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
                   ladder_due_at::timestamptz,
                   greatest(not_before, ladder_due_at, CASE WHEN attempts = 0 THEN next_attempt_at END)::timestamptz
            FROM acemq.outbox WHERE id = ANY (($1 #>> '{}')::bigint[])
            $q$, to_jsonb(locked::text))
             AS r (id bigint, message_id text, exchange text, routing_key text, content_type text, headers jsonb, body bytea,
                   priority integer, expiration bigint, reply_to text, attempts integer, persistent boolean, type text,
                   version integer, correlation_id text, causation_id text, origin text, created_at timestamptz,
                   ladder_due_at timestamptz, due_at timestamptz) USING (id)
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
            headers := acemq._envelope(o.headers, o.message_id, o.type, o.version, o.correlation_id, o.causation_id, o.origin,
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
        priority := o.priority;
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
-- time up to acemq.retry_delay_max, and retired after acemq.max_attempts.  Do
-- not report a lost connection: let the lease run out.  False as above.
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
-- Dropping a message that has failed.

-- acemq.outbox_discard: drop a retired message for good.
--
--   reason   why, for the server's log, where the message is recorded at level LOG
--
-- A consumer's copy is never retired.  It can be dropped once the broker has refused it, and while it waits for a retry
-- or is postponed, unless a relay has taken it: it would be sent all the same.
-- Any other waiting message is cancelled instead.
--
--   22023   reason is empty
CREATE OR REPLACE FUNCTION acemq.outbox_discard(message_id text, reason text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    delayed bigint[];
    gone record;
BEGIN
    PERFORM acemq._require('message_id', message_id), acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    SELECT acemq._outbox_not_fetched(ids) INTO delayed FROM acemq._on_outbox($q$
        SELECT ARRAY(SELECT id::bigint FROM acemq.outbox
                     WHERE message_id = $1 #>> '{}' AND NOT caller_id AND not_before IS NOT NULL AND properties IS NOT NULL
                       AND mandatory IS NOT TRUE AND published_at IS NULL AND leased_until IS NULL FOR UPDATE)
        $q$, to_jsonb(message_id)) AS r (ids bigint[]);
    -- Each of the three subqueries has the condition of one index.
    FOR gone IN SELECT * FROM acemq._on_outbox($q$
        DELETE FROM acemq.outbox
        WHERE id = ANY (($1 ->> 'delayed')::bigint[] || ARRAY(
                  SELECT id FROM acemq.outbox WHERE message_id = $1 ->> 'id' AND caller_id
                  UNION ALL
                  SELECT id FROM acemq.outbox
                  WHERE message_id = $1 ->> 'id' AND NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL)
                  UNION ALL
                  SELECT id FROM acemq.outbox
                  WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
                    AND retired_at IS NULL AND published_at IS NULL AND (message_id = $1 ->> 'id') IS TRUE))
          AND (id = ANY (($1 ->> 'delayed')::bigint[]) OR retired_at IS NOT NULL
               OR properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL AND published_at IS NULL) IS TRUE
        RETURNING id::bigint, retired_at IS NOT NULL, exchange::text, routing_key::text, attempts::integer, last_error::text
        $q$, jsonb_build_object('id', message_id, 'delayed', delayed::text))
        AS r (id bigint, retired boolean, exchange text, routing_key text, attempts integer, error text)
    LOOP
        PERFORM acemq._outbox_note(ARRAY[gone.id], -(NOT gone.retired)::integer, -gone.retired::integer, false);
        RAISE LOG 'acemq: role "%" discards % message "%" for exchange "%", routing key "%": %',
            coalesce(nullif(current_setting('role'), 'none'), session_user),
            CASE WHEN gone.retired THEN 'retired' WHEN gone.error IS NULL THEN 'delayed' ELSE 'stuck' END,
            message_id, gone.exchange, gone.routing_key, reason
            USING DETAIL = format('It had failed %s times; the last error was: %s', gone.attempts, coalesce(gone.error, 'unknown'));
    END LOOP;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.outbox_discard(text, text) IS
    'deletes a retired message, a stuck follow-up message, or one that a consumer has postponed or will retry, and logs the reason. Returns false if there is none';
-- Deleting the messages that were published and kept.

-- acemq.outbox_purge: remove published messages that acemq.outbox_retention keeps.
--
--   older_than   published at least so long ago; '0' removes all published ones
--
-- Never touches one that waits or is retired.  Passes over rows that somebody
-- has locked.  Returns how many it removed.
--
--   22023   older_than is negative, infinite or over 100 years
CREATE OR REPLACE FUNCTION acemq.outbox_purge(older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN purged FROM acemq._on_outbox($q$
        WITH gone AS (
            DELETE FROM acemq.outbox WHERE id = ANY (ARRAY(
                SELECT id FROM acemq.outbox WHERE published_at < ($1 #>> '{}')::timestamptz FOR UPDATE SKIP LOCKED))
            RETURNING 1)
        SELECT count(*) FROM gone
        $q$, to_jsonb(clock_timestamp() - acemq._duration('older_than', older_than, 0))) AS r (purged bigint);
END $$;
COMMENT ON FUNCTION acemq.outbox_purge(interval) IS
    'deletes sent messages that have been kept for longer than older_than, and returns how many';
-- Putting messages that have failed back into their lanes.
-- Every statement on the table goes through _on_outbox(): see sql/extension/outbox/hooks.sql.

-- A stuck copy has its back-off in not_before too, and with acemq-relay only there.
CREATE OR REPLACE FUNCTION acemq._release(condition text, argument text) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    released record;
BEGIN
    SELECT * INTO released FROM acemq._on_outbox(format($q$
        WITH failed AS (
            SELECT id, retired_at IS NOT NULL AS was_retired FROM acemq.outbox
            WHERE id = ANY (ARRAY(SELECT id FROM acemq.outbox WHERE %s))
              AND (published_at IS NULL AND (retired_at IS NOT NULL OR attempts <> 0 AND
                   coalesce(next_attempt_at, CASE WHEN properties IS NOT NULL THEN not_before END)
                   > clock_timestamp())) IS TRUE
            ORDER BY id FOR NO KEY UPDATE),
        changed AS (
            UPDATE acemq.outbox
            SET attempts = 0, last_error = NULL, retired_at = NULL,
                next_attempt_at = NULL,
                not_before = CASE WHEN coalesce(retired_at, next_attempt_at) IS NULL
                                  THEN clock_timestamp() ELSE nullif(not_before, next_attempt_at) END
            WHERE id = ANY (ARRAY(SELECT id FROM failed)) RETURNING id)
        SELECT array_agg(id::bigint), count(*), count(*) FILTER (WHERE id IN (SELECT id FROM failed WHERE was_retired)) FROM changed
        $q$, condition), to_jsonb(argument)) AS r (ids bigint[], total bigint, retired bigint);
    PERFORM acemq._outbox_note(released.ids, released.retired, -released.retired, true);
    RETURN released.total;
END $$;
COMMENT ON FUNCTION acemq._release IS 'internal: releases the failed messages that meet a condition, and counts them';

-- acemq.outbox_release: a message that failed, now that its cause is mended.
--
-- A retired one goes back into its lane, in the order of its old id, that is before
-- everything of the lane that was added later.  One that waits for its next attempt is
-- tried now.  Either starts again with no attempts.  True if there was one.
--
-- One that waits is found by an index if it has an id of the caller's or
-- not_before; for any other the waiting ones are read.
CREATE OR REPLACE FUNCTION acemq.outbox_release(message_id text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require('message_id', message_id);
    -- The conditions of the first call are those of partial indexes.
    RETURN CASE WHEN acemq._release($q$ message_id = $1 #>> '{}' AND caller_id
                                        OR message_id = $1 #>> '{}' AND NOT caller_id
                                           AND (not_before IS NOT NULL OR retired_at IS NOT NULL) $q$, message_id) > 0 THEN true
                ELSE acemq._release($q$ message_id = $1 #>> '{}' AND NOT caller_id AND not_before IS NULL
                                        AND next_attempt_at IS NOT NULL $q$, message_id) > 0 END;
END $$;
COMMENT ON FUNCTION acemq.outbox_release(text) IS
    'resets the attempts of a message that is retired or waits for its next attempt, and tries it now. Returns false if there is no such message';

-- acemq.outbox_release_all: the same for all messages that are retired or back off.
--
--   exchange   only those for this exchange; NULL: all
--
-- Returns how many there were.
CREATE OR REPLACE FUNCTION acemq.outbox_release_all(exchange text DEFAULT NULL) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    -- The third condition is that of the index outbox_stuck.
    RETURN acemq._release(concat($q$ (retired_at IS NOT NULL OR next_attempt_at IS NOT NULL
                                      OR properties IS NOT NULL AND mandatory IS NOT TRUE
                                         AND last_error IS NOT NULL
                                         AND retired_at IS NULL AND published_at IS NULL) $q$,
                                 CASE WHEN exchange IS NOT NULL THEN $q$ AND exchange = $1 #>> '{}' $q$ END), coalesce(exchange, ''));
END $$;
COMMENT ON FUNCTION acemq.outbox_release_all(text) IS
    'does what outbox_release() does for all messages, or for those of one exchange, and returns how many there were';
-- Sending kept messages again.
-- Every statement on the table goes through _on_outbox(): see sql/extension/outbox/hooks.sql.

CREATE OR REPLACE FUNCTION acemq._check_resend(
    exchange text, since timestamptz, until timestamptz, to_exchange text, routing_keys text[])
    RETURNS void LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM acemq._check_broker_name('exchange', exchange, may_be_empty => true),
            acemq._require('since', since), acemq._require('until', until),
            acemq._check_broker_name('to_exchange', to_exchange, may_be_empty => exchange = ''),
            acemq._require('routing_keys', routing_keys);
    PERFORM acemq._check_broker_name('routing_keys', key, may_be_empty => true)
    FROM unnest(routing_keys) key;
    IF until < since THEN
        PERFORM acemq._refuse('22023', 'until', 'is before "since"', 'Pass the earlier time first.');
    ELSIF cardinality(routing_keys) = 0 THEN
        PERFORM acemq._refuse('22023', 'routing_keys', 'must not be empty',
                              'Pass the keys of the receiver''s bindings.');
    -- Retries and dead letters of all consumers go through the default exchange too.
    ELSIF exchange = '' AND '#' = ANY (routing_keys) THEN
        PERFORM acemq._refuse('22023', 'routing_keys', 'must name the queues of the default exchange',
                              'Pass the receiver''s queue, as in routing_keys => ''{billing}''.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_resend IS 'internal: checks the arguments of outbox_resend()';

-- The setting may have been lower until recently, or outbox_purge() may have run.  Both delete the
-- oldest messages first, so a kept one from before the period shows that they have not reached it.
CREATE OR REPLACE FUNCTION acemq._check_kept_since(since timestamptz) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    oldest constant timestamptz := (
        SELECT at FROM acemq._on_outbox('SELECT min(published_at)::timestamptz FROM acemq.outbox', '{}')
        AS r (at timestamptz));
    retention constant interval := (acemq._relay_settings()).outbox_retention;
    kept_since constant timestamptz := clock_timestamp() - retention;
BEGIN
    IF retention = '0' THEN
        PERFORM acemq._refuse('22023', 'since', 'is before the retention, which keeps no sent message',
                              'Set outbox_retention, so that future messages can be sent again.');
    ELSIF since < kept_since THEN
        PERFORM acemq._refuse('22023', 'since', 'is before the retention of sent messages', format(
            'outbox_retention keeps those since %s.  Pass a later time, and add the earlier '
            'messages again from your own tables.', kept_since));
    ELSIF oldest IS NULL OR oldest > since THEN
        RAISE WARNING 'no message is kept that was sent before %', coalesce(oldest, now())
            USING HINT = 'If outbox_retention was lower then, or outbox_purge() has run, '
                         'the earlier messages of the period are missing.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_kept_since IS
    'internal: refuses a time from before the retention, and warns of one before the oldest kept message';

-- It adds copies, so the record of what was sent stays.  A copy that went to the same exchange is kept
-- beside its original.  The first of these rows stands for all, so a repeated call adds each message
-- once, and in its first place.  A copy begins with the expired lease of a message that may have
-- arrived (_relay_report), so outbox_cancel() refuses it even after its original has been purged.
--
-- A copy keeps created_at and its due time, because both are headers.  But with an old not_before it
-- would leave its place in the lane.  So the due time goes into a column in which a past time only
-- sets that header: next_attempt_at for the worker, and ladder_due_at for any other relay.
--
-- The order is that of a lane: by id, with a scheduled message at its due time.  The running maximum
-- keeps the order of the ids where the clock disagrees with them.  The sorts spill to disk.
CREATE OR REPLACE FUNCTION acemq.outbox_resend(
    exchange text, since timestamptz, until timestamptz, to_exchange text,
    routing_keys text[] DEFAULT '{#}')
    RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET row_security = off
AS $$
DECLARE
    batch constant integer := 10000;
    patterns jsonb;
    added record;
BEGIN
    PERFORM acemq._check_resend(exchange COLLATE "default", since, until, to_exchange, routing_keys);
    PERFORM acemq._check_kept_since(since);
    SELECT jsonb_object_agg(key, acemq._topic_regex(key COLLATE "default")) INTO patterns FROM unnest(routing_keys) key;
    SELECT * INTO added FROM acemq._on_outbox($q$
        WITH kept AS NOT MATERIALIZED (
            SELECT id, created_at, published_at, message_id, routing_key,
                   greatest(published_at, ladder_due_at)
                       BETWEEN (SELECT ($1 ->> 'since')::timestamptz)
                           AND (SELECT ($1 ->> 'until')::timestamptz) AS in_period
            FROM acemq.outbox
            WHERE published_at <= (SELECT ($1 ->> 'until')::timestamptz)
              AND exchange = (SELECT $1 ->> 'exchange')),
        copies AS (
            INSERT INTO acemq.outbox (
                exchange, leased_until, next_attempt_at, ladder_due_at,
                created_at, version, persistent, message_id, routing_key,
                content_type, body, headers, type, origin, correlation_id, causation_id, reply_to,
                ordering_key, expiration, priority, properties, mandatory)
            SELECT $1 ->> 'to_exchange', 'epoch',
                   CASE WHEN $1 -> 'worker' = 'true' THEN greatest(not_before, ladder_due_at) END,
                   CASE WHEN $1 -> 'worker' = 'false' THEN greatest(not_before, ladder_due_at) END,
                   created_at, version, persistent, message_id, routing_key,
                   content_type, body, headers, type, origin, correlation_id, causation_id, reply_to,
                   ordering_key, expiration, priority, properties, mandatory
            FROM (SELECT min(id) AS id FROM kept
                  WHERE published_at >= (SELECT min(least(created_at, published_at)) FROM kept
                                         WHERE in_period)
                  GROUP BY created_at, message_id, routing_key
                  -- Matching is slow, and without CASE the planner would do it first.
                  HAVING CASE WHEN bool_or(in_period)
                              THEN concat(nullif(routing_key, '') || '.') ~ ($1 ->> 'keys') END
                  ) first_rows
            JOIN acemq.outbox USING (id)
            ORDER BY greatest(max(created_at) OVER (ORDER BY id), not_before, ladder_due_at), id
            RETURNING id::bigint, routing_key),
        copied_keys AS MATERIALIZED (SELECT DISTINCT routing_key FROM copies)
        SELECT count(*), min(id), max(id),
               (SELECT string_agg(to_json(key)::text, ', ' ORDER BY key COLLATE "C")
                FROM jsonb_each_text($1 -> 'patterns')
                WHERE NOT EXISTS (SELECT FROM copied_keys
                                  WHERE concat(nullif(routing_key, '') || '.') ~ value))
        FROM copies
        $q$, jsonb_build_object(
            'exchange', exchange, 'to_exchange', to_exchange, 'worker', acemq._worker_sends(),
            'since', since, 'until', least(until, clock_timestamp()),
            'patterns', patterns,
            'keys', (SELECT string_agg(value, '|') FROM jsonb_each_text(patterns))))
        AS r (total bigint, first_id bigint, last_id bigint, unmatched text);
    -- Only the caller knows whether a name is misspelt, or just had no messages.
    IF added.unmatched IS NOT NULL THEN
        RAISE WARNING 'no kept message of exchange "%" in that period matches %',
            exchange, added.unmatched
            USING HINT = 'Compare "exchange" and "routing_keys" with acemq.outbox_sent.';
    END IF;

    PERFORM acemq._outbox_note('{}', added.total, 0, false);
    PERFORM acemq._outbox_note(ARRAY(SELECT generate_series(id, least(id + batch - 1, added.last_id))),
                               0, 0, true)
    FROM generate_series(added.first_id, added.last_id, batch) id;
    RETURN added.total;
END $$;
COMMENT ON FUNCTION acemq.outbox_resend(text, timestamptz, timestamptz, text, text[]) IS
    'sends the kept messages of an exchange and a period again, to to_exchange, and returns how many';
-- Keeps the retention from deleting the payloads of claim checks that messages still need.  See relay/retention.sql.

-- ---- claim checks ----
--
-- The rule is that of claim_check_purge(): a payload that a dead letter or an unsent message refers to gets the age zero,
-- and the others are deleted by age.  After an outage, a message may be sent before a pass has seen it, so the relays reset
-- the age too.  No index finds the messages of a payload, so a pass first reads the dead letters and then the outbox, a
-- batch at a time.  That order follows a message that is retried meanwhile.  Once the pass is at the end of the outbox,
-- each call also deletes a batch.  relay/retention.sql lists the keys of the position.

-- Resetting every age in every pass would rewrite the same rows twice a minute, so a young payload is left alone.
CREATE OR REPLACE FUNCTION acemq._keep_payloads(keys text[], retention interval, cutoff timestamptz) RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE
    arguments constant jsonb := jsonb_build_object('keys', keys::text, 'young', now() - retention / 20, 'cutoff', cutoff);
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        UPDATE acemq.claim_check SET created_at = clock_timestamp() WHERE key = ANY (ARRAY(
            SELECT key FROM acemq.claim_check
            WHERE key = ANY (($1 ->> 'keys')::text[]) AND (created_at <= ($1 ->> 'young')::timestamptz) IS TRUE
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING true
        $q$, arguments) AS r (done boolean);
    RETURN ARRAY(SELECT key FROM acemq._on_outbox($q$
        SELECT key::text FROM acemq.claim_check
        WHERE key = ANY (($1 ->> 'keys')::text[]) AND (created_at <= ($1 ->> 'cutoff')::timestamptz) IS TRUE
        $q$, arguments) AS r (key text));
END $$;
COMMENT ON FUNCTION acemq._keep_payloads IS 'internal: resets the age of payloads, and returns those that are expired all the same';

CREATE OR REPLACE FUNCTION acemq._check_payloads_owner() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- _on_outbox() would run that owner's triggers as the owner of the outbox.
    IF (SELECT count(DISTINCT relowner) > 1 FROM pg_class
        WHERE oid IN ('acemq.outbox'::regclass, 'acemq.claim_check'::regclass)) THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = 'table "acemq.claim_check" has been changed',
            HINT = 'Give it the owner of acemq.outbox.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_payloads_owner IS
    'internal: fails unless the payloads have the owner of the outbox';

CREATE OR REPLACE FUNCTION acemq._has_old_payloads(retention interval) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM acemq._on_outbox($q$
        SELECT true FROM acemq.claim_check WHERE created_at <= ($1 #>> '{}')::timestamptz
        ORDER BY created_at LIMIT 1
        $q$, to_jsonb(now() - retention / 20)) AS r (is_old boolean));
END $$;
COMMENT ON FUNCTION acemq._has_old_payloads IS 'internal: whether any payload is old enough to have its age reset';

-- Nothing about the payloads may hold up sending.  The purge runs the same statements, and warns of an error that lasts.
CREATE OR REPLACE FUNCTION acemq._keep_sent_payloads(ids bigint[]) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '5ms' AS $$
DECLARE
    retention constant interval := (
        SELECT r.retention FROM acemq._retentions() r WHERE kind = 'claim_check');
    sent text[];
BEGIN
    IF retention IS NULL OR cardinality(ids) = 0 THEN
        RETURN;
    END IF;
    BEGIN
        SELECT keys INTO sent FROM acemq._on_outbox($q$
            SELECT array_agg(encode(substr(body, 4), 'escape')) FROM acemq.outbox
            WHERE id = ANY (($1 #>> '{}')::bigint[])
              AND CASE WHEN octet_length(body) <= 131
                       THEN substr(body, 1, 3) = decode('ac0101', 'hex') END
            $q$, to_jsonb(ids::text)) AS r (keys text[]);
        IF sent IS NOT NULL THEN
            PERFORM acemq._check_payloads_owner();
            PERFORM acemq._keep_payloads(sent, retention, '-infinity');
        END IF;
    EXCEPTION WHEN OTHERS THEN
        RAISE DEBUG 'acemq: could not reset the age of payloads: %', SQLERRM;
    END;
END $$;
COMMENT ON FUNCTION acemq._keep_sent_payloads IS 'internal: resets the age of the payloads of messages that are leaving the outbox';
-- The waiting, the retired and the sent messages, for operators.  No secret and no body is shown.

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.outbox_sent AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, pg_catalog.abs(o.attempts) AS attempts, pg_catalog.octet_length(o.body) AS body_size,
       o.published_at, o.ladder_due_at, o.correlation_id, o.causation_id
FROM acemq.outbox o
WHERE o.published_at IS NOT NULL;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
COMMENT ON VIEW acemq.outbox_sent IS 'messages that the broker confirmed, while acemq.outbox_retention keeps them';
COMMENT ON COLUMN acemq.outbox_sent.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_sent.published_at IS 'when the broker confirmed it';
COMMENT ON COLUMN acemq.outbox_sent.ladder_due_at IS 'it went onto the ladder, which delivers it at this time';

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.outbox_pending AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, pg_catalog.abs(o.attempts) AS attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.leased_until, o.leased_by, o.ladder_due_at
FROM acemq.outbox o
WHERE o.retired_at IS NULL AND o.published_at IS NULL;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;

COMMENT ON VIEW acemq.outbox_pending IS 'messages that wait to be sent';
COMMENT ON COLUMN acemq.outbox_pending.next_attempt_at IS 'after a failed attempt: not tried again before this time';
COMMENT ON COLUMN acemq.outbox_pending.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_pending.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.outbox_retired AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, o.attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.retired_at, o.ladder_due_at
FROM acemq.outbox o
WHERE o.retired_at IS NOT NULL;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;

COMMENT ON VIEW acemq.outbox_retired IS 'messages that failed acemq.max_attempts times and wait for outbox_release or outbox_discard';
COMMENT ON COLUMN acemq.outbox_retired.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_retired.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';
-- The database's side of core/topology/applier.c: which requests to send to the broker, and what the answers mean.
-- The worker calls these functions directly, and acemq-relay through _relay_declarations() and _relay_declared().

-- While RabbitMQ starts a quorum queue for one relay, it already confirms another relay's declaration
-- and binding of that queue, but refuses its messages.  So each relay that has asked must have its answer.
CREATE OR REPLACE FUNCTION acemq._starting_queues() RETURNS SETOF text LANGUAGE sql STABLE AS $$
    SELECT d.name FROM acemq.binding_request JOIN acemq.declaration d USING (revision)
    WHERE kind = 'queue' AND requested_at > now() - interval '30 s'
$$;
COMMENT ON FUNCTION acemq._starting_queues IS 'internal: the new replicated queues that the broker may not have started yet';

-- Replacing a binding must leave no gap.  So an unbind is held back until the broker has confirmed each binding that
-- may be its replacement: one of the same transaction, or one that a message of the old binding could take too.
--
-- A confirmed binding does not count while another relay may still send an older unbind of it.  A relay sends an unbind
-- within 15 s of reading it, or not at all.  A binding of a queue that is starting counts as pending.
--
-- The old queue of an ordered consumer is unbound only when no relay may still bind it again.  Otherwise it would miss
-- some messages and get later ones, which the consumer would handle first.  Messages wait for such an unbind.  A relay
-- that has died never reports its request, so that counts for 30 s.
CREATE OR REPLACE FUNCTION acemq._held_unbinds() RETURNS TABLE (revision uuid, reason text) LANGUAGE sql STABLE AS $$
    WITH binding AS MATERIALIZED (
        SELECT revision, name, changed_in, error, is_pending, definition @> '{"bound": true}' AS bound, definition
        FROM acemq.declaration LEFT JOIN acemq.declaration_result r USING (revision),
             LATERAL (SELECT r.revision IS NULL OR error IS NULL AND definition @> '{"bound": true}'
                             AND (definition ->> 'queue' IN (SELECT acemq._starting_queues())) IS TRUE) p (is_pending)
        WHERE kind = 'binding' AND (is_pending OR error IS NOT NULL OR definition @> '{"bound": true}' AND name IN (
            SELECT name FROM acemq.binding_request WHERE NOT bound AND requested_at > now() - interval '30 s'))),
    unconfirmed AS MATERIALIZED (SELECT * FROM binding WHERE bound ORDER BY is_pending, name)
    SELECT u.revision,
           CASE WHEN NOT b.is_pending
                THEN format('%s binding "%s" is applied: %s', acemq._error_text('unbind_held'),
                            b.name, coalesce(b.error, 'another relay may still remove it')) END
    FROM binding u LEFT JOIN LATERAL (
        SELECT * FROM unconfirmed b
        WHERE b.changed_in = u.changed_in
           OR b.definition -> 'exchange' = u.definition -> 'exchange' AND acemq._bindings_overlap(b.definition, u.definition)
        LIMIT 1) b ON true
    WHERE NOT u.bound AND (
        b.name IS NOT NULL
        OR u.name IN (SELECT name FROM acemq.binding_request WHERE bound AND requested_at > now() - interval '30 s')
           AND u.definition ->> 'queue' IN (SELECT unnest(moving_from) FROM acemq.consumer WHERE ordered_by IS NOT NULL))
$$;
COMMENT ON FUNCTION acemq._held_unbinds IS 'internal: the unbinds that wait for a binding, with a reason if that may take long';

-- Messages wait for a declaration that has no result.  An unbind that is held for long therefore counts as refused.
CREATE OR REPLACE FUNCTION acemq._update_held_unbinds() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.declaration WHERE definition @> '{"bound": false}') THEN
        WITH held AS (SELECT * FROM acemq._held_unbinds()),
        freed AS (DELETE FROM acemq.declaration_result
                  WHERE starts_with(error, acemq._error_text('unbind_held'))
                    AND revision NOT IN (SELECT revision FROM held))
        INSERT INTO acemq.declaration_result (revision, error)
        SELECT * FROM held WHERE reason IS NOT NULL EXCEPT SELECT revision, error FROM acemq.declaration_result
        ON CONFLICT (revision) DO UPDATE SET error = excluded.error;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._update_held_unbinds IS 'internal: records why unbinds are held back, and makes the others pending again';

--   also_applied     true: all declarations; false: the pending and refused ones; NULL: the pending ones.
--                    Repeated ones that messages wait for count as pending
--   missing_queues   .dlq and .parked queues of consumers, which are no declarations and get the nil revision
--
-- `source` is the type of an exchange or queue, or the exchange of a binding.  A .dlq or .parked queue has none: it is
-- created as classic whatever the default of the virtual host, but one that exists may be of any type.
CREATE OR REPLACE FUNCTION acemq._declaration_requests(also_applied boolean, missing_queues text[])
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb, to_exchange boolean)
LANGUAGE sql STABLE AS $$
    SELECT d.revision::text, q.method, q.name, q.source, q.routing_key, q.arguments, f.destination IS NOT NULL
    FROM (SELECT revision, kind, name, definition, CASE WHEN definition @> '{"dead_letter": true}' THEN name || '.dlq' END AS dlq
          FROM acemq.declaration LEFT JOIN acemq.declaration_result r USING (revision)
          WHERE (r.revision IS NULL OR also_applied OR NOT also_applied AND error IS NOT NULL
                 OR revision IN (SELECT revision FROM acemq.declaration_repeat WHERE awaited))
            AND (NOT definition @> '{"bound": false}' OR revision NOT IN (SELECT revision FROM acemq._held_unbinds()))
          UNION ALL
          SELECT '00000000-0000-0000-0000-000000000000', NULL, name, '{}', name FROM unnest(missing_queues) name) d,
         jsonb_to_record(definition) AS f (type text, queue text, destination text, exchange text, routing_key text,
                                           bound boolean, arguments jsonb),
         LATERAL (VALUES (1, dlq IS NOT NULL, 'exchange', 'acemq.dlx', 'direct', NULL, NULL),
                         (2, dlq IS NOT NULL, 'queue', dlq, NULL, NULL, coalesce(
                             (SELECT o.definition -> 'arguments' FROM acemq.declaration o WHERE o.kind = 'queue' AND o.name = dlq),
                             '{"x-queue-type": "classic"}')),
                         (3, dlq IS NOT NULL, 'bind', dlq, 'acemq.dlx', dlq, NULL),
                         (4, kind <> 'binding', kind, d.name, f.type, NULL, f.arguments),
                         (5, f.bound, 'bind', coalesce(f.queue, f.destination), f.exchange, f.routing_key, f.arguments),
                         (6, NOT f.bound, concat_ws(' ', 'unbind', definition ->> 'if'), coalesce(f.queue, f.destination),
                          f.exchange, f.routing_key, f.arguments))
             AS q (step, needed, method, name, source, routing_key, arguments)
    WHERE needed
    ORDER BY step, kind, d.name
$$;
COMMENT ON FUNCTION acemq._declaration_requests IS 'internal: the requests to the broker that declarations stand for, in order';

-- A declaration gets the first error of its requests, unless it has to hold messages (see routes.sql).  Its last request
-- decides that, because the earlier ones are about its .dlq.  Only the broker ends a hold: a request without an answer
-- does not.
CREATE OR REPLACE FUNCTION acemq._declaration_errors(revisions uuid[], errors text[]) RETURNS TABLE (revision uuid, error text)
LANGUAGE sql STABLE AS $$
    SELECT revision, CASE WHEN acemq._says_unavailable(last_answer) AND NOT definition @> '{"bound": false}'
                          THEN acemq._error_text('holds_messages') || ': ' || last_answer
                          WHEN starts_with(r.error, acemq._error_text('holds_messages'))
                               AND last_answer !~ '^(40[3-6] |$)' THEN r.error
                          ELSE first_error END
    FROM (SELECT revision, (array_agg(error ORDER BY n DESC))[1] AS last_answer,
                 (array_agg(error ORDER BY n) FILTER (WHERE error <> ''))[1] AS first_error
          FROM unnest(revisions, errors) WITH ORDINALITY AS a (revision, error, n) GROUP BY revision) answers
         JOIN acemq.declaration USING (revision) LEFT JOIN acemq.declaration_result r USING (revision)
$$;
COMMENT ON FUNCTION acemq._declaration_errors IS 'internal: the results of declarations, from the answers to their requests';

-- `revisions` may end with the ids from _take_repeats().  Answers that change nothing write no WAL.
CREATE OR REPLACE FUNCTION acemq._record_answers(revisions uuid[], errors text[]) RETURNS void LANGUAGE sql AS $$
    -- If a relay has sent the opposite of what is declared by now, a new revision makes that pending again.
    WITH answered AS (
        DELETE FROM acemq.binding_request
        WHERE (revision, requested_at) IN (
                  SELECT revision, max(requested_at) FROM acemq.binding_request
                  WHERE revision IN (SELECT unnest(revisions)) GROUP BY revision)
           OR requested_at < now() - interval '1 hour'
        RETURNING name, bound)
    UPDATE acemq.declaration SET revision = DEFAULT WHERE revision = ANY (ARRAY(
        SELECT revision FROM acemq.declaration d JOIN answered USING (name)
        WHERE kind = 'binding' AND definition -> 'bound' <> to_jsonb(bound) FOR UPDATE OF d SKIP LOCKED));

    WITH changed AS (
        INSERT INTO acemq.declaration_result (revision, error)
        SELECT * FROM acemq._declaration_errors(revisions, errors) EXCEPT SELECT revision, error FROM acemq.declaration_result
        ON CONFLICT (revision) DO UPDATE SET error = excluded.error RETURNING *),
    repeated AS (DELETE FROM acemq.declaration_repeat WHERE id IN (SELECT unnest(revisions)) RETURNING *)
    -- A repeat that messages have waited for can come with every transaction, which is too often for this.
    SELECT acemq._retry_early(ARRAY(SELECT revision FROM changed WHERE error IS NULL),
                              ARRAY(SELECT revision FROM repeated WHERE NOT awaited));

    -- An unbind stays, and is repeated every minute, while a relay may still send the bind or has died over it.
    -- One that the relay has spared (core/topology/unused.c) is never repeated.
    DELETE FROM acemq.declaration WHERE revision = ANY (ARRAY(
        SELECT revision FROM acemq.declaration d JOIN acemq.declaration_result USING (revision)
        WHERE definition @> '{"bound": false}'
          AND (error IS NULL AND name NOT IN (SELECT name FROM acemq.binding_request WHERE bound)
               OR error = acemq._error_text('unbind_spared'))
        FOR UPDATE OF d SKIP LOCKED));
    DELETE FROM acemq.declaration_result WHERE revision NOT IN (SELECT revision FROM acemq.declaration);
    SELECT acemq._update_held_unbinds();
$$;
COMMENT ON FUNCTION acemq._record_answers IS 'internal: records the broker''s answers to those requests; an empty error is none';
-- Noticing that the broker has been replaced by an empty one.
--
-- The broker then confirms messages that miss the queues of services which have not reconnected yet.  No
-- relay can know when those are all back, so sending goes on, and the doctor fails until relay_resume().
--
-- Before a relay applies all declarations, it looks for the *witnesses*: the exchanges and queues that
-- the broker has had.  If all are gone, it records that before it declares anything, so that neither its
-- own restart nor another relay can hide the loss.  See core/topology/applier.c.

-- The columns are those of _declaration_requests().  An object is no witness if an empty broker has it,
-- the scheduler or a consumer creates it, or it expires by itself.
CREATE OR REPLACE FUNCTION acemq._witness_requests()
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb,
               to_exchange boolean)
LANGUAGE sql STABLE AS $$
    SELECT revision::text, 'find ' || kind, name, NULL, NULL, NULL::jsonb, false
    FROM acemq.declaration JOIN acemq.declaration_result USING (revision)
    WHERE kind <> 'binding' AND error IS NULL
      AND name !~ '^amq[.]|^acemq[.](dlx$|schedule)' AND definition #>> '{arguments, x-expires}' IS NULL
    ORDER BY kind, name
$$;
COMMENT ON FUNCTION acemq._witness_requests IS
    'internal: the requests that ask the broker whether it still has what was applied to it';

CREATE OR REPLACE FUNCTION acemq._record_broker_loss() RETURNS void LANGUAGE sql AS $$
    INSERT INTO acemq.broker_loss DEFAULT VALUES ON CONFLICT DO NOTHING
$$;
COMMENT ON FUNCTION acemq._record_broker_loss IS 'internal: notes that the broker has none of the witnesses';

-- A copy of a database may have the answers of the original's broker, and has applied nothing itself.
CREATE OR REPLACE FUNCTION acemq._forget_broker() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    DELETE FROM acemq.broker_loss WHERE only_row;
    IF EXISTS (TABLE foreign_rows) THEN
        DELETE FROM acemq.declaration_result WHERE error IS NULL;
    END IF;
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._forget_broker IS 'internal: lets relay_resume() end the report of a replaced broker';
-- core/receiver/redelivery.c keeps messages below a delivery limit of 20.  With a lower one, the
-- broker removes the messages that wait behind a stop, and the later ones overtake them.

-- Called when the queue or a consumer of it is defined, whichever comes second.  It does not use
-- _warn(), which would fail a strict deploy that 0.9.0 accepts.
CREATE OR REPLACE FUNCTION acemq._warn_of_delivery_limit(queue text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    at_risk record;
BEGIN
    FOR at_risk IN
        SELECT c.name, delivery_limit
        FROM acemq.consumer c JOIN acemq.declaration d ON d.kind = 'queue' AND d.name = c.queue,
             jsonb_extract_path(d.definition, 'arguments', 'x-delivery-limit') delivery_limit
        WHERE c.queue = $1 AND c.ordered_by IS NOT NULL AND c.on_error = 'stop'
          AND delivery_limit BETWEEN '0' AND '19'
    LOOP
        RAISE WARNING 'consumer "%" can lose its order, because queue "%" has a delivery limit of %',
            at_risk.name, queue, at_risk.delivery_limit
            USING HINT = 'Use a queue whose "x-delivery-limit" is 20 or more, or omit that argument.',
                  DETAIL = 'Each stop, pause or restart requeues all prefetched messages.  Beyond the '
                           'limit, the broker dead-letters or drops them, and the later ones go on.';
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_delivery_limit IS
    'internal: warns of a delivery limit that is too low for an ordered consumer that stops';
-- Which of many bindings can match the same message.

-- Each demand is a key of the result: the word at a place of the routing key, counted from either end, whether the key
-- has so many words, or the value of a header.  Words between two "#" have no fixed place, and are left out.
CREATE OR REPLACE FUNCTION acemq._binding_demands(binding jsonb) RETURNS jsonb
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    match constant text := binding #>> '{arguments, x-match}';
    type constant text := coalesce(acemq._exchange_type(binding ->> 'exchange'), CASE WHEN match IS NULL THEN 'topic' ELSE 'headers' END);
    words constant text[] := string_to_array(binding ->> 'routing_key', '.');
    gaps constant integer[] := CASE type WHEN 'topic' THEN array_positions(words, '#') ELSE '{}' END;
    least_words constant integer := cardinality(words) - cardinality(gaps);
    demands text[] := ARRAY[]::text[];  -- keys and values in turn
BEGIN
    IF type = 'headers' THEN
        RETURN coalesce((SELECT jsonb_object_agg('header ' || key, value) FROM acemq._compared_headers(binding -> 'arguments')
                         HAVING concat(match) NOT LIKE 'any%' OR count(*) = 1), '{}');
    ELSIF type NOT IN ('direct', 'topic') THEN
        RETURN '{}'::jsonb;
    END IF;
    FOR n IN 1 .. cardinality(words) LOOP
        CONTINUE WHEN words[n] = '*' AND type = 'topic';
        demands := demands || CASE WHEN n < ALL (gaps) THEN ARRAY['word ' || n, words[n]] END
                           || CASE WHEN n > ALL (gaps) THEN ARRAY['word ' || n - cardinality(words) - 1, words[n]] END;
    END LOOP;
    FOR n IN 1 .. least_words + (gaps = '{}')::integer LOOP
        demands := demands || ARRAY['has ' || n, (n <= least_words)::text];
    END LOOP;
    RETURN jsonb_object(demands);
END
$$;
COMMENT ON FUNCTION acemq._binding_demands IS 'internal: what a message must have to take a binding';

-- Two bindings overlap if they agree on the demands that both make.  Thousands of bindings have only a few shapes, that
-- is, sets of demands.  So each is reduced to what it has in common with each shape, and no pair is tried one by one.
--
-- A binding may bring its own "demands".  One with the key "among" is compared only with those that have the same value.
CREATE OR REPLACE FUNCTION acemq._overlapping(some_bindings jsonb[], others jsonb[]) RETURNS TABLE (one jsonb, other jsonb)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off SET enable_nestloop = off
AS $$
    WITH binding AS MATERIALIZED (
        SELECT is_other, b, jsonb_build_array(b -> 'exchange', b -> 'among') AS source, demands,
               ARRAY(SELECT jsonb_object_keys(demands)) AS shape,
               CASE WHEN b -> 'demands' IS NULL THEN b ->> 'routing_key' ~ '#.*#' END AS has_free_words
        FROM (SELECT false, unnest(some_bindings) UNION ALL SELECT true, unnest(others)) AS given (is_other, b),
             coalesce(b -> 'demands', acemq._binding_demands(b)) demands
        WHERE some_bindings <> '{}' AND others <> '{}'),
    reduced AS MATERIALIZED (
        SELECT x.*, y.shape AS other_shape, demands - ARRAY(SELECT key FROM unnest(x.shape) key WHERE key <> ALL (y.shape)) AS common
        FROM binding x JOIN (SELECT DISTINCT is_other, source, shape FROM binding) y ON x.source = y.source AND x.is_other <> y.is_other)
    SELECT x.b, y.b FROM reduced x JOIN reduced y USING (source, common)
    WHERE NOT x.is_other AND y.is_other AND x.other_shape = y.shape AND y.other_shape = x.shape
      AND CASE WHEN x.has_free_words <> y.has_free_words THEN acemq._bindings_overlap(x.b, y.b) ELSE true END
$$;
COMMENT ON FUNCTION acemq._overlapping IS 'internal: the pairs of bindings from two lists that one message could both take';
-- acemq.queues: how many messages wait in the broker.
--
-- The worker, or acemq-relay, asks the broker about the queues of _watched_queues and leaves a report, which
-- _queue_report() returns.  Nothing here uses the network.

-- A stream keeps the messages that were read, so its length is no backlog.  A name that is too long for the broker
-- cannot exist.  A paused consumer may not have declared its .dlq and .parked yet.
DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq._watched_queues AS
SELECT q.name || suffix AS name, pg_catalog.bool_and(suffix <> ALL (q.expected)) AS optional, pg_catalog.bool_or(q.listed) AS listed
FROM (SELECT name, true AS listed, definition ->> 'type' = 'stream' AS is_stream,
             CASE WHEN definition ->> 'dead_letter' = 'true' THEN '{"", .dlq}'::text[] ELSE '{""}' END AS expected
      FROM acemq.declaration WHERE kind = 'queue'
      UNION ALL
      SELECT queue, true, stream_offset IS NOT NULL, CASE WHEN paused THEN '{""}'::text[] ELSE '{"", .dlq, .parked}' END
      FROM acemq.consumer
      UNION ALL
      SELECT pg_catalog.unnest(moving_from), true, false, '{}' FROM acemq.consumer
      UNION ALL
      -- undeclare() takes a queue out of acemq.queues, but not from the doctor.  Asking for one with x-expires would keep it alive.
      SELECT name, by_deploy, false, '{}' FROM acemq.former_queue
      WHERE definition ->> 'type' <> 'stream' AND definition -> 'arguments' -> 'x-expires' IS NULL) q,
     (VALUES (''), ('.dlq'), ('.parked')) AS suffixes (suffix)
WHERE (suffix = '' OR q.name !~ '[.](dlq|parked)$' OR suffix = ANY (q.expected))
  AND (suffix = '' OR q.listed) AND pg_catalog.octet_length(pg_catalog.convert_to(q.name || suffix, 'UTF8')) <= 255
GROUP BY q.name || suffix
HAVING pg_catalog.bool_or(q.is_stream AND suffix = '') IS NOT TRUE;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
COMMENT ON VIEW acemq._watched_queues IS 'internal: the queues of acemq.queues, and whether it is normal that they do not exist';

-- core/depths/poller.c writes the report.
CREATE OR REPLACE FUNCTION acemq._queue_depths()
RETURNS TABLE (name text, messages bigint, consumers integer, checked_at timestamptz, stalled boolean)
    LANGUAGE plpgsql ROWS 20 SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT convert_from(decode(q.name, 'hex'), 'UTF8'), q.messages, q.consumers, to_timestamp(unix_us / 1e6), q.stalled
    FROM jsonb_to_recordset(acemq._queue_report())
         AS q (name text, messages bigint, consumers integer, unix_us bigint, stalled boolean);
END $$;
COMMENT ON FUNCTION acemq._queue_depths IS 'internal: what the broker last said about each queue';

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.queues AS
SELECT w.name, d.messages, d.consumers, d.checked_at
FROM acemq._watched_queues w LEFT JOIN acemq._queue_depths() d ON d.name = w.name
WHERE w.listed AND (NOT w.optional OR d.name IS NOT NULL);
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
COMMENT ON VIEW acemq.queues IS 'the queues that this database declares or consumes, and those that a deploy has removed, with their .dlq and .parked queues';
COMMENT ON COLUMN acemq.queues.name IS 'the name in the broker';
COMMENT ON COLUMN acemq.queues.messages IS 'ready messages, without those that a consumer holds; null: missing, or not checked yet';
COMMENT ON COLUMN acemq.queues.consumers IS 'subscriptions, of any client';
COMMENT ON COLUMN acemq.queues.checked_at IS 'when the broker was asked for these counts';
-- A message that has failed for want of an exchange, queue or binding is tried again as soon as
-- something on the way from its exchange is declared.  That may not be what it needs, so the try is an
-- extra one: the message keeps its attempts and the end of its back-off.  Until it has been tried,
-- the number of its attempts is negative.  That try may be under way when the next declaration comes.
-- Its last_error is then removed, which tells the relay to leave it due for another one.
-- A column for this would fail the calls of the plain outbox_add() that wait for its migration.
--
--   applied    the declarations that the broker has just accepted for the first time
--   repeated   those that were declared again
CREATE OR REPLACE FUNCTION acemq._retry_early(applied uuid[], repeated uuid[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    destinations jsonb;
    ids bigint[];
BEGIN
    -- The extension has no index on failures, so it reads a large outbox only with a reason.
    IF applied || repeated = '{}'
       OR NOT acemq._may_hold_lanes() AND pg_relation_size('acemq.outbox') > pg_size_bytes('16 MB') THEN
        RETURN;
    END IF;
    SELECT jsonb_object_agg(acemq._lane(NULL, false, exchange, pattern), true) INTO destinations
    FROM acemq._routes_to(applied || ARRAY(
        SELECT revision FROM acemq.declaration_result WHERE revision = ANY (repeated) AND error IS NULL));

    -- A stuck copy has its back-off in not_before too.
    SELECT array_agg(id) INTO ids FROM acemq._on_outbox($q$
        UPDATE acemq.outbox
        SET attempts = -abs(attempts), last_error = CASE WHEN attempts > 0 THEN last_error END,
            not_before = nullif(not_before, next_attempt_at)
        WHERE id = ANY (ARRAY(
            SELECT id FROM acemq.outbox
            WHERE next_attempt_at > (SELECT clock_timestamp())
              AND (attempts <> 0 AND retired_at IS NULL
                   AND jsonb_exists($1, CASE WHEN exchange = '' THEN 'queue ' || routing_key
                                             ELSE 'exchange ' || exchange END)
                   AND last_error ~ 'NO_ROUTE|NOT_FOUND') IS TRUE
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING id::bigint
        $q$, destinations) AS r (id bigint);
    PERFORM acemq._outbox_note(ids, 0, 0, true);
END $$;
COMMENT ON FUNCTION acemq._retry_early IS
    'internal: gives an extra try to the messages that may have lacked these declarations';
-- Which messages could take a binding or reach a queue, and which of them have to wait.
--
-- RabbitMQ confirms a message that has reached any of its queues, even if it has left out one that is missing or not
-- available.  So a relay holds a message while something on its route
--
--   - is a queue that exists but is not available, as a stream is for a moment after a restart of the broker, or
--   - was declared again, perhaps to restore it, and has not been sent to the broker since.
--
-- The database lists those routes, and core/topology/holds.c compares messages with them.  The answer errs on the side of
-- "could": it ignores the headers of a message, and cannot know bindings and policies that were made elsewhere.

-- ---- bindings ----

CREATE OR REPLACE FUNCTION acemq._exchange_type(exchange text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT coalesce((SELECT definition ->> 'type' FROM acemq.declaration WHERE kind = 'exchange' AND name = exchange),
                    CASE exchange WHEN 'amq.direct' THEN 'direct' WHEN 'amq.fanout' THEN 'fanout' WHEN 'amq.topic' THEN 'topic'
                                  WHEN 'amq.headers' THEN 'headers' WHEN 'amq.match' THEN 'headers' END)
$$;
COMMENT ON FUNCTION acemq._exchange_type IS 'internal: the type of an exchange; NULL if it is declared elsewhere';

-- An exchange of unknown type is taken for a topic exchange, which routes plain keys as a direct one does.  But a binding
-- without a key suggests a type that ignores keys.
CREATE OR REPLACE FUNCTION acemq._binding_keys(type text, key text) RETURNS TABLE (pattern text, is_topic boolean)
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN type IN ('direct', 'topic') OR type IS NULL AND key <> '' THEN key ELSE '#' END,
           type IS DISTINCT FROM 'direct'
$$;
COMMENT ON FUNCTION acemq._binding_keys IS 'internal: the routing keys that could take a binding, as one key or a topic pattern';

-- The search goes through the pairs of positions that the words of one routing key can lead to.
CREATE OR REPLACE FUNCTION acemq._patterns_overlap(a text[], b text[]) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    WITH RECURSIVE reached (i, j) AS (
        VALUES (1, 1)
        UNION
        SELECT next_i, next_j
        FROM reached, LATERAL (VALUES (i + 1, j, a[i] = '#' OR b[j] = '#'),
                                      (i, j + 1, a[i] = '#' OR b[j] = '#'),
                                      (i + 1, j + 1, a[i] = b[j] OR a[i] = '*' OR b[j] = '*')) AS step (next_i, next_j, fits)
        WHERE fits AND next_i <= cardinality(a) + 1 AND next_j <= cardinality(b) + 1)
    SELECT EXISTS (SELECT FROM reached WHERE i > cardinality(a) AND j > cardinality(b))
$$;
COMMENT ON FUNCTION acemq._patterns_overlap IS 'internal: whether some routing key matches two topic patterns, given as words';

CREATE OR REPLACE FUNCTION acemq._bindings_overlap(a jsonb, b jsonb) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    type constant text := coalesce(acemq._exchange_type(a ->> 'exchange'), 'topic');
BEGIN
    IF a ->> 'exchange' <> b ->> 'exchange' THEN
        RETURN false;
    ELSIF type = 'topic' AND concat(a ->> 'routing_key', b ->> 'routing_key') !~ '[*#]' THEN
        RETURN a ->> 'routing_key' = b ->> 'routing_key';
    ELSIF type = 'headers' AND concat(a #>> '{arguments, x-match}', b #>> '{arguments, x-match}') NOT LIKE '%any%' THEN
        RETURN NOT EXISTS (SELECT FROM acemq._compared_headers(a -> 'arguments') x
                           JOIN acemq._compared_headers(b -> 'arguments') y USING (key)
                           WHERE x.value <> y.value);
    END IF;
    RETURN (SELECT x.pattern = y.pattern
                OR x.is_topic AND acemq._patterns_overlap(string_to_array(x.pattern, '.'), string_to_array(y.pattern, '.'))
            FROM acemq._binding_keys(type, a ->> 'routing_key') x, acemq._binding_keys(type, b ->> 'routing_key') y);
END $$;
COMMENT ON FUNCTION acemq._bindings_overlap IS 'internal: whether one message could take both bindings, given as definitions';

-- ---- routes ----

-- It goes from each declaration upstream, through bindings between exchanges and through alternate exchanges.  A message
-- keeps its routing key on the way, so the first pattern that restricts the key stays.  A message can therefore wait
-- although an earlier exchange would not have passed it on.  One with the header CC or BCC could take any binding.
CREATE OR REPLACE FUNCTION acemq._routes_to(revisions uuid[])
RETURNS TABLE (revision uuid, exchange text, pattern text, is_topic boolean) LANGUAGE sql STABLE AS $$
    WITH RECURSIVE wanted AS MATERIALIZED (
        SELECT revision, kind, name FROM acemq.declaration WHERE revision IN (SELECT unnest(revisions))),
    link AS MATERIALIZED (
        SELECT revision, definition ->> 'exchange' COLLATE "C" AS source, definition ->> 'queue' COLLATE "C" AS queue,
               definition ->> 'destination' COLLATE "C" AS destination, pattern COLLATE "C", is_topic
        FROM acemq.declaration, acemq._binding_keys(acemq._exchange_type(definition ->> 'exchange'), definition ->> 'routing_key')
        WHERE kind = 'binding' AND definition @> '{"bound": true}'
          AND (jsonb_exists(definition, 'destination') OR revision IN (SELECT revision FROM wanted)
               OR definition ->> 'queue' IN (SELECT name FROM wanted WHERE kind = 'queue'))
        UNION ALL
        SELECT NULL, name, NULL, definition #>> '{arguments, alternate-exchange}', '#', true FROM acemq.declaration
        WHERE kind = 'exchange' AND jsonb_exists(definition -> 'arguments', 'alternate-exchange')),
    route (revision, exchange, pattern, is_topic) AS (
        (SELECT revision, '' COLLATE "C", name, false FROM wanted WHERE kind = 'queue'
         UNION ALL
         SELECT revision, name, '#', true FROM wanted WHERE kind = 'exchange'
         UNION ALL
         SELECT revision, source, pattern, is_topic FROM wanted JOIN link USING (revision)
         UNION ALL
         SELECT w.revision, source, pattern, is_topic FROM wanted w JOIN link ON w.kind = 'queue' AND queue = w.name)
        UNION
        SELECT r.revision, l.source, CASE WHEN takes_all THEN l.pattern ELSE r.pattern END,
               CASE WHEN takes_all THEN l.is_topic ELSE r.is_topic END
        FROM route r JOIN link l ON l.destination = r.exchange, LATERAL (SELECT r.is_topic AND r.pattern = '#') AS k (takes_all))
    SELECT * FROM route
$$;
COMMENT ON FUNCTION acemq._routes_to IS 'internal: the exchanges and routing keys of the messages that could need these declarations';

-- ---- repeated declarations ----

-- Deleting a queue or an exchange deletes its bindings, so these count as repeated with it.  A binding needs its queue.
--
-- A repeat that no relay has taken yet serves for a later one too, because the declaration is still to be sent.  An old
-- snapshot cannot tell that, and looking would make serializable transactions conflict.  A read-only transaction cannot
-- record a repeat, so no message waits for one that is made there.
CREATE OR REPLACE FUNCTION acemq._note_repeat(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    revisions uuid[];
BEGIN
    PERFORM acemq._declaration_repeated();
    IF current_setting('transaction_read_only')::boolean OR definition @> '{"bound": false}' THEN
        RETURN;
    END IF;
    revisions := ARRAY(
        SELECT d.revision FROM acemq.declaration d WHERE d.kind = kind AND d.name = name
        UNION ALL
        SELECT d.revision FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = definition ->> 'queue'
        UNION ALL
        SELECT d.revision FROM acemq.declaration d
        WHERE kind <> 'binding' AND d.kind = 'binding'
          AND (d.definition ->> kind = name OR kind = 'exchange' AND d.definition ->> 'destination' = name)
          AND d.definition @> '{"bound": true}');
    IF current_setting('transaction_isolation') = 'read committed' THEN
        revisions := ARRAY(SELECT unnest(revisions) EXCEPT SELECT r.revision FROM acemq.declaration_repeat r
                           WHERE r.revision = ANY (revisions) AND NOT r.taken AND r.since <= now());
    END IF;
    INSERT INTO acemq.declaration_repeat (revision) SELECT unnest(revisions);
END $$;
COMMENT ON FUNCTION acemq._note_repeat IS 'internal: makes later messages wait until a repeated declaration has been sent again';

-- A relay calls this before it loads requests, and passes the result to _record_answers() when it has sent them.
--
--   wanted       the revisions that messages wait for; _declaration_requests() then includes them
--   everything   the relay is about to send all declarations
CREATE OR REPLACE FUNCTION acemq._take_repeats(wanted uuid[], everything boolean) RETURNS uuid[] LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acemq.declaration_repeat WHERE everything AND revision NOT IN (SELECT revision FROM acemq.declaration);
    UPDATE acemq.declaration_repeat SET taken = true, awaited = awaited OR revision = ANY (wanted)
    WHERE everything AND NOT taken OR NOT awaited AND revision = ANY (wanted);
    RETURN ARRAY(SELECT id FROM acemq.declaration_repeat WHERE awaited OR everything AND taken);
END $$;
COMMENT ON FUNCTION acemq._take_repeats IS 'internal: marks the repeats that a relay is about to send, and returns their ids';

-- ---- holds ----

-- RabbitMQ answers 404 both for an object that does not exist, as in "no queue", and for a queue whose node is down, or
-- whose process has stopped, has crashed or does not answer.
CREATE OR REPLACE FUNCTION acemq._says_unavailable(answer text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT starts_with(answer, '404 NOT_FOUND - ') AND NOT starts_with(answer, '404 NOT_FOUND - no ')
$$;
COMMENT ON FUNCTION acemq._says_unavailable IS 'internal: whether the broker says that a queue exists but is not available';

-- A relay asks often, so there is no row if the answer is still the one with the version `known`.  Otherwise there is at
-- least one, which may have only the version.  Messages that were due before `since` do not wait.
CREATE OR REPLACE FUNCTION acemq._holds(known text)
RETURNS TABLE (version text, revision text, name text, exchange text, pattern text, is_topic boolean,
               since timestamptz)
LANGUAGE plpgsql STABLE SET jit = off AS $$
#variable_conflict use_column
DECLARE
    ids uuid[];
    revisions uuid[];
    times timestamptz[];
BEGIN
    SELECT array_agg(id), array_agg(revision), array_agg(since) INTO ids, revisions, times
    FROM (SELECT id, revision, since FROM acemq.declaration_repeat
          UNION ALL
          SELECT revision, revision, '-infinity' FROM acemq.declaration_result
          WHERE starts_with(error, acemq._error_text('holds_messages'))) cause;
    version := '';
    IF ids IS NOT NULL THEN
        ids := ARRAY(SELECT unnest(ids) ORDER BY 1)
               || ARRAY(SELECT revision FROM acemq.declaration ORDER BY 1);
        version := encode(sha256(array_send(ids)), 'hex');
    END IF;
    IF version = known THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT version, revision::text, format('%s "%s"', kind, name), exchange, pattern, is_topic, since
    FROM (SELECT revision, min(since) AS since
          FROM unnest(revisions, times) AS c (revision, since) GROUP BY revision) cause
         JOIN acemq._routes_to(revisions) USING (revision) JOIN acemq.declaration USING (revision)
    ORDER BY since, kind DESC;
    IF NOT FOUND THEN
        RETURN NEXT;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._holds IS 'internal: the routes on which messages have to wait';
-- To which queues RabbitMQ would route a message, by the declarations of this database.

-- With a dot after each word, "#" can stand for no word at all.  An empty key has no words.
CREATE OR REPLACE FUNCTION acemq._topic_matches(pattern text, routing_key text) RETURNS boolean
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat(nullif(routing_key, '') || '.') COLLATE "C" ~ acemq._topic_regex(pattern)
$$;
COMMENT ON FUNCTION acemq._topic_matches IS 'internal: whether a binding of a topic exchange matches a routing key';

-- An argument that is null is not sent to the broker.  Those that begin with "x-" count only for
-- "all-with-x" and "any-with-x".
CREATE OR REPLACE FUNCTION acemq._compared_headers(arguments jsonb) RETURNS TABLE (key text, value jsonb)
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT * FROM jsonb_each(arguments - 'x-match')
    WHERE value <> 'null' AND (key NOT LIKE 'x-%' OR arguments ->> 'x-match' LIKE '%-with-x')
$$;
COMMENT ON FUNCTION acemq._compared_headers IS
    'internal: the arguments of a binding that a headers exchange compares with a message';

CREATE OR REPLACE FUNCTION acemq._headers_match(arguments jsonb, headers jsonb) RETURNS boolean
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN arguments ->> 'x-match' LIKE 'any%' THEN coalesce(bool_or(is_equal), false)
                ELSE coalesce(bool_and(is_equal), true) END
    FROM (SELECT headers -> key IS NOT DISTINCT FROM value
          FROM acemq._compared_headers(arguments)) AS compared (is_equal)
$$;
COMMENT ON FUNCTION acemq._headers_match IS 'internal: whether a binding of a headers exchange matches a message';

-- An exchange that another service declares is taken for a topic exchange, which routes plain keys as a direct one does.
CREATE OR REPLACE FUNCTION acemq._exchange_targets(source text, routing_keys text[], headers jsonb)
RETURNS TABLE (queue text, destination text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    declared constant jsonb := (SELECT definition FROM acemq.declaration WHERE kind = 'exchange' AND name = source);
    type constant text := coalesce(declared ->> 'type', CASE source
        WHEN 'amq.direct' THEN 'direct' WHEN 'amq.fanout' THEN 'fanout' WHEN 'amq.headers' THEN 'headers'
        WHEN 'amq.match' THEN 'headers' ELSE 'topic' END);
BEGIN
    RETURN QUERY
    SELECT definition ->> 'queue', definition ->> 'destination' FROM acemq.declaration
    WHERE CASE WHEN kind <> 'binding' OR definition ->> 'exchange' <> source OR definition ->> 'bound' = 'false' THEN false
               WHEN type = 'direct' THEN definition ->> 'routing_key' = ANY (routing_keys)
               WHEN type = 'topic'
               THEN EXISTS (SELECT FROM unnest(routing_keys) key WHERE acemq._topic_matches(definition ->> 'routing_key', key))
               WHEN type = 'headers' THEN acemq._headers_match(definition -> 'arguments', headers)
               ELSE type = 'fanout' END;
    IF NOT FOUND THEN
        RETURN QUERY SELECT NULL, declared -> 'arguments' ->> 'alternate-exchange';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._exchange_targets IS 'internal: the queues and exchanges to which one exchange passes a message';

CREATE OR REPLACE FUNCTION acemq._routed_queues(exchange text, routing_key text, headers jsonb) RETURNS text[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    routing_keys constant text[] := routing_key || ARRAY(
        SELECT key #>> '{}' FROM jsonb_path_query(jsonb_build_array(headers -> 'CC', headers -> 'BCC'), '$[*][*]') key
        WHERE jsonb_typeof(key) = 'string');
BEGIN
    IF exchange = '' THEN
        RETURN routing_keys;
    END IF;
    -- UNION ends a cycle of exchanges, and gives each queue one copy.
    RETURN ARRAY(
        WITH RECURSIVE reached (queue, destination) AS (
            SELECT NULL::text, exchange
            UNION SELECT t.* FROM reached r, acemq._exchange_targets(r.destination, routing_keys, headers) t
                  WHERE r.destination IS NOT NULL)
        SELECT queue FROM reached WHERE queue IS NOT NULL);
END $$;
COMMENT ON FUNCTION acemq._routed_queues IS 'internal: the queues that a message would reach';
-- Bindings that are declared for one queue and meant for another.  consumer_move.sql explains why.

CREATE OR REPLACE FUNCTION acemq._without_stand_ins(definition jsonb) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN NOT jsonb_exists(definition, 'meant_for') THEN definition
                WHEN jsonb_exists(definition, 'queue')
                THEN definition - 'meant_for' || jsonb_build_object('queue', definition -> 'meant_for') END
$$;
COMMENT ON FUNCTION acemq._without_stand_ins IS 'internal: a declaration as it would be without stand-ins; null for a stand-in itself';

CREATE OR REPLACE FUNCTION acemq._is_bound(queue text) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT EXISTS (SELECT FROM acemq.declaration WHERE kind = 'binding' AND definition ->> 'queue' = queue AND definition -> 'bound' = 'true')
$$;
COMMENT ON FUNCTION acemq._is_bound IS 'internal: whether a binding is declared for the queue';

CREATE OR REPLACE FUNCTION acemq._rebind(binding acemq.declaration, queue text, meant_for text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    old constant jsonb := binding.definition - 'meant_for';
    new constant jsonb := old || jsonb_strip_nulls(jsonb_build_object('queue', queue, 'meant_for', meant_for));
BEGIN
    PERFORM acemq._store_declaration('binding', binding.name, old || '{"bound": false}'),
            acemq._store_declaration('binding', acemq._binding_name(new), new);
    UPDATE acemq.declaration SET deploy = binding.deploy WHERE kind = 'binding' AND name = acemq._binding_name(new);
END
$$;
COMMENT ON FUNCTION acemq._rebind IS 'internal: replaces a binding by the same one for another queue';

-- Whoever changes bindings calls this before, and _make_stand_ins() afterwards.  No other transaction sees the time between.
CREATE OR REPLACE FUNCTION acemq._undo_stand_ins() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM FROM acemq.consumer WHERE queue = ANY (moving_from) ORDER BY name FOR UPDATE;
    PERFORM acemq._rebind(d, definition ->> 'meant_for', NULL)
    FROM acemq.declaration d WHERE kind = 'binding' AND jsonb_exists(definition, 'meant_for');
    DELETE FROM acemq.declaration WHERE kind = 'queue' AND jsonb_exists(definition, 'meant_for');
END
$$;
COMMENT ON FUNCTION acemq._undo_stand_ins IS 'internal: gives all bindings back to the queues that they are meant for';

CREATE OR REPLACE FUNCTION acemq._make_stand_ins() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    wanted text;
    stand_in text;
BEGIN
    FOR wanted, stand_in IN
        SELECT queue, moving_from[cardinality(moving_from)] FROM acemq.consumer WHERE queue = ANY (moving_from)
        ORDER BY name FOR UPDATE
    LOOP
        CONTINUE WHEN stand_in = wanted OR acemq._is_bound(stand_in) OR EXISTS (SELECT FROM acemq.consumer WHERE queue = stand_in);
        PERFORM acemq._rebind(d, stand_in, wanted)
        FROM acemq.declaration d WHERE kind = 'binding' AND definition @> jsonb_build_object('queue', wanted, 'bound', true);
        -- The rollback has undeclared it, perhaps before the broker had it.
        INSERT INTO acemq.declaration (kind, name, definition)
        SELECT 'queue', name, definition || jsonb_build_object('meant_for', wanted) FROM acemq.former_queue WHERE name = stand_in
        ON CONFLICT DO NOTHING;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._make_stand_ins IS 'internal: keeps new messages out of the queues that consumers are moving back to';
-- Topology: declarations are rows, which the worker applies after the commit, and again from time to time.

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.topology AS
SELECT d.kind, d.name, d.definition,
       CASE WHEN r.revision IS NULL THEN 'pending' WHEN r.error IS NULL THEN 'applied' ELSE 'refused' END AS state,
       r.error
FROM acemq.declaration d LEFT JOIN acemq.declaration_result r ON r.revision = d.revision;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
COMMENT ON VIEW acemq.topology IS 'declared exchanges, queues and bindings, and whether the broker has them';
COMMENT ON COLUMN acemq.topology.kind IS 'exchange, queue (streams too) or binding';
COMMENT ON COLUMN acemq.topology.name IS 'as undeclare() takes it';
COMMENT ON COLUMN acemq.topology.definition IS 'the declared values';
COMMENT ON COLUMN acemq.topology.state IS 'pending, applied or refused';
COMMENT ON COLUMN acemq.topology.error IS 'the broker''s reason for refusing it';

CREATE OR REPLACE FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[])
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL OR value COLLATE "C" <> ALL (choices) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('unrecognized value for argument "%s": "%s"', argument, value),
                  HINT = format('Valid values: "%s".', array_to_string(choices, '", "'));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_choice IS 'internal: raises an error unless the value is one of the choices';

CREATE OR REPLACE FUNCTION acemq._store_declaration(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    spellings constant text[] := CASE kind WHEN 'binding' THEN acemq._other_spellings(definition, definition @> '{"bound": false}') END;
BEGIN
    -- The broker must not get both a bind and an unbind for what is one binding to it.
    IF spellings <> '{}' THEN
        DELETE FROM acemq.declaration d WHERE d.kind = 'binding' AND d.name = ANY (spellings);
    END IF;
    INSERT INTO acemq.declaration AS d (kind, name, definition) VALUES (kind, name, definition)
    ON CONFLICT ON CONSTRAINT declaration_pkey
    DO UPDATE SET definition = excluded.definition, revision = excluded.revision, changed_in = excluded.changed_in,
                  deploy = CASE WHEN NOT excluded.definition @> '{"bound": false}' THEN d.deploy END;
END $$;
COMMENT ON FUNCTION acemq._store_declaration IS 'internal: writes a declaration, so that the broker gets it';

CREATE OR REPLACE FUNCTION acemq._declare(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._check_arguments(definition -> 'arguments'), acemq._deploy_note(kind, name);
    -- Repeating a declaration takes no row lock.  Compared as text, because 1 and 1.0 differ in AMQP.
    PERFORM FROM acemq.declaration d
    WHERE d.kind = _declare.kind AND d.name = _declare.name AND d.definition::text = _declare.definition::text;
    IF FOUND THEN
        PERFORM acemq._note_repeat(kind, name, definition);
    ELSE
        PERFORM acemq._store_declaration(kind, name, definition);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._declare IS 'internal: adds or replaces a declaration';

CREATE OR REPLACE FUNCTION acemq.declare_exchange(name text, type text = 'topic', arguments jsonb = NULL, unroutable text = 'retry')
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    type := lower(coalesce(type, 'topic') COLLATE "C");
    unroutable := lower(coalesce(unroutable, 'retry') COLLATE "C");
    PERFORM acemq._check_broker_name('name', name), acemq._check_choice('unroutable', unroutable, 'retry', 'drop');
    -- Only the broker knows which types its plugins add.
    IF type COLLATE "C" LIKE 'x-%' THEN
        PERFORM acemq._check_broker_name('type', type);
    ELSE
        PERFORM acemq._check_choice('type', type, 'topic', 'direct', 'fanout', 'headers', 'x-...');
    END IF;
    PERFORM acemq._declare('exchange', name COLLATE "default",
        jsonb_build_object('type', type, 'unroutable', unroutable, 'arguments', coalesce(arguments, '{}')));
END $$;
COMMENT ON FUNCTION acemq.declare_exchange IS 'declares a durable exchange when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.declare_queue(name text, type text = 'quorum', dead_letter boolean = true, arguments jsonb = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    old_limit constant jsonb := (SELECT d.definition #> '{arguments, x-delivery-limit}'
                                 FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = $1 COLLATE "C");
BEGIN
    type := lower(coalesce(type, 'quorum') COLLATE "C");
    dead_letter := coalesce(dead_letter, true);
    PERFORM acemq._check_broker_name('name', name, max_bytes => CASE WHEN dead_letter THEN 251 ELSE 255 END),
            acemq._check_choice('type', type, 'quorum', 'classic'), acemq._check_arguments(arguments);
    IF arguments ->> 'x-queue-type' <> type COLLATE "C" THEN
        RAISE invalid_parameter_value USING MESSAGE = '"x-queue-type" in argument "arguments" conflicts with argument "type"',
            HINT = 'Choose the type with argument "type", or call acemq.declare_stream().';
    END IF;
    arguments := coalesce(arguments, '{}') || jsonb_build_object('x-queue-type', type);
    IF dead_letter THEN
        IF jsonb_exists_any(arguments, '{x-dead-letter-exchange,x-dead-letter-routing-key}') THEN
            RAISE invalid_parameter_value USING MESSAGE = 'argument "arguments" conflicts with argument "dead_letter"',
                HINT = 'Pass dead_letter => false to use your own dead-letter exchange.';
        END IF;
        arguments := arguments
            || jsonb_build_object('x-dead-letter-exchange', 'acemq.dlx', 'x-dead-letter-routing-key', name || '.dlq');
    END IF;
    PERFORM acemq._declare('queue', name COLLATE "default",
        jsonb_build_object('type', type, 'dead_letter', dead_letter, 'arguments', arguments));
    IF arguments -> 'x-delivery-limit' IS DISTINCT FROM old_limit THEN
        PERFORM acemq._warn_of_delivery_limit(name COLLATE "default");
    END IF;
END $$;
COMMENT ON FUNCTION acemq.declare_queue IS
    'declares a durable queue, by default with a dead-letter queue, when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.declare_stream(name text, max_age interval = NULL, max_bytes bigint = NULL, segment_bytes bigint = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    seconds bigint;
BEGIN
    PERFORM acemq._check_broker_name('name', name);
    IF max_age NOT BETWEEN '1 second' AND '100 years' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "max_age" is out of range',
            HINT = 'Pass 1 second to 100 years, or NULL for no limit.';
    ELSIF max_bytes <= 0 OR segment_bytes <= 0 THEN
        RAISE invalid_parameter_value USING HINT = 'Pass NULL for the broker''s default.', MESSAGE =
            format('argument "%s" must be positive', CASE WHEN max_bytes <= 0 THEN 'max_bytes' ELSE 'segment_bytes' END);
    END IF;
    seconds := ceil(extract(epoch FROM max_age));
    PERFORM acemq._declare('queue', name COLLATE "default", jsonb_build_object('type', 'stream', 'arguments', jsonb_strip_nulls(
        jsonb_build_object(
            'x-queue-type', 'stream', 'x-max-length-bytes', max_bytes, 'x-stream-max-segment-size-bytes', segment_bytes,
            -- The broker compares the text, so it has to be the one that the AceMQ libraries write.
            'x-max-age', CASE WHEN seconds % 86400 = 0 THEN seconds / 86400 || 'D'
                              WHEN seconds % 3600 = 0 THEN seconds / 3600 || 'h'
                              WHEN seconds % 60 = 0 THEN seconds / 60 || 'm'
                              ELSE seconds || 's' END))));
END $$;
COMMENT ON FUNCTION acemq.declare_stream IS 'declares a stream when this transaction commits';

-- A stored key, so it must not depend on the server's keywords as quote_ident() does.
CREATE OR REPLACE FUNCTION acemq._binding_name(definition jsonb) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN format(CASE WHEN jsonb_exists(definition, 'queue') THEN '%s -> %s (%s)' ELSE '%s => %s (%s)' END,
                  replace(definition ->> 'exchange', ' ', '  '),
                  replace(coalesce(definition ->> 'queue', definition ->> 'destination'), ' ', '  '), definition ->> 'routing_key')
        || CASE WHEN definition -> 'arguments' = '{}' THEN ''
                ELSE ' ' || left(encode(sha256(convert_to((definition -> 'arguments')::text, 'UTF8')), 'hex'), 16) END;
END $$;
COMMENT ON FUNCTION acemq._binding_name IS 'internal: the name of a binding''s declaration';

-- A null argument is not sent, and 1.5 is sent as 1.50 is.  But 1 and 1.0 have different types, although jsonb calls them equal.
CREATE OR REPLACE FUNCTION acemq._binding_as_sent(definition jsonb) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT jsonb_build_array(definition -> 'routing_key', sent, regexp_replace(sent::text, '[.][0-9]+', '.', 'g'))
    FROM (SELECT jsonb_object_agg(key, value) FROM jsonb_each(definition -> 'arguments') WHERE value <> 'null') AS s (sent)
$$;
COMMENT ON FUNCTION acemq._binding_as_sent IS 'internal: equal for the keys and arguments of bindings that the broker cannot tell apart';

-- Their names differ only in the hash at the end.
CREATE OR REPLACE FUNCTION acemq._other_spellings(binding jsonb, bound boolean) RETURNS text[]
LANGUAGE plpgsql STABLE SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
    own_name constant text := acemq._binding_name(binding);
    stem constant text := acemq._binding_name(binding || '{"arguments": {}}');
BEGIN
    RETURN ARRAY(SELECT name FROM acemq.declaration
                 WHERE kind = 'binding' AND name >= stem AND name < stem || '!' AND name <> own_name
                   AND definition -> 'bound' = to_jsonb(bound) AND acemq._binding_as_sent(definition) = acemq._binding_as_sent(binding));
END $$;
COMMENT ON FUNCTION acemq._other_spellings IS 'internal: the other binds, or unbinds, that are the same binding to the broker';

CREATE OR REPLACE FUNCTION acemq._declare_binding(
    target text, source text, routing_key text, arguments jsonb, bound boolean, to_exchange boolean
) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target_field constant text := CASE WHEN to_exchange THEN 'destination' ELSE 'queue' END;
    binding constant jsonb := jsonb_build_object(target_field, target, 'exchange', source, 'bound', bound,
                                                 'routing_key', coalesce(routing_key, ''), 'arguments', coalesce(arguments, '{}'));
    -- See consumer_move.sql.  A deploy does this once for all its calls.
    has_stand_in constant boolean := (acemq._open_deploy()).name IS NULL
        AND EXISTS (SELECT FROM acemq.consumer WHERE queue = ANY (moving_from) AND target COLLATE "C" = ANY (moving_from));
BEGIN
    PERFORM acemq._check_broker_name(target_field, target),
            acemq._check_broker_name(CASE WHEN to_exchange THEN 'source' ELSE 'exchange' END, source),
            acemq._check_broker_name('routing_key', coalesce(routing_key, ''), may_be_empty => true);
    IF (acemq._open_deploy()).is_ending AND acemq._other_spellings(binding, bound => true) <> '{}' THEN
        -- The deploy omits only one spelling of a binding that is still wanted.
        DELETE FROM acemq.declaration WHERE kind = 'binding' AND name = acemq._binding_name(binding);
        RETURN;
    END IF;
    PERFORM acemq._undo_stand_ins() WHERE has_stand_in;
    PERFORM acemq._declare('binding', acemq._binding_name(binding), binding);
    PERFORM acemq._make_stand_ins() WHERE has_stand_in;
END $$;
COMMENT ON FUNCTION acemq._declare_binding IS 'internal: records that a binding is to be added or removed';

CREATE OR REPLACE FUNCTION acemq.bind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, true, to_exchange => false)';
COMMENT ON FUNCTION acemq.bind IS 'binds a queue to an exchange when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.unbind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, false, to_exchange => false)';
COMMENT ON FUNCTION acemq.unbind IS 'removes a binding, in the broker too, when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.bind_exchange(destination text, source text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(destination, source, routing_key, arguments, true, to_exchange => true)';
COMMENT ON FUNCTION acemq.bind_exchange IS 'binds an exchange to another when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(destination, source, routing_key, arguments, false, to_exchange => true)';
COMMENT ON FUNCTION acemq.unbind_exchange IS
    'removes a binding between exchanges, in the broker too, when this transaction commits';

-- The doctor goes on watching a queue that is undeclared, until it is undeclared again or has left the broker.
CREATE OR REPLACE FUNCTION acemq._note_former_queue(queue text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acemq.former_queue WHERE name = ANY (ARRAY(
        SELECT name FROM acemq.former_queue
        WHERE name = queue OR since < now() - interval '1 day' AND EXISTS (SELECT FROM acemq._queue_depths())
                              AND name NOT IN (SELECT name FROM acemq._queue_depths())
        FOR UPDATE SKIP LOCKED));
    -- A saga's queue is left with nothing but late replies and timeouts, or belongs to the original of this database.
    -- The keys in a view's queue are of no use to anybody else.
    INSERT INTO acemq.former_queue (name, definition, by_deploy)
    SELECT name, definition - 'meant_for', (acemq._open_deploy()).is_ending IS TRUE
    FROM acemq.declaration WHERE kind = 'queue' AND name = queue AND name !~ '^acemq[.](saga|state)[.]'
    ON CONFLICT DO NOTHING;
END $$;
COMMENT ON FUNCTION acemq._note_former_queue IS 'internal: updates acemq.former_queue for a queue that is about to be undeclared';

CREATE OR REPLACE FUNCTION acemq.undeclare(kind text, name text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    kind := lower(kind COLLATE "C");
    PERFORM acemq._check_choice('kind', kind, 'exchange', 'queue', 'stream', 'binding'),
            acemq._check_broker_name('name', name, max_bytes => 2000);
    kind := replace(kind COLLATE "C", 'stream', 'queue');
    PERFORM acemq._note_former_queue(name COLLATE "default") WHERE kind COLLATE "C" = 'queue';
    -- Waits for whoever is replacing the declaration, so that the next statement sees the new row.
    PERFORM FROM acemq.declaration d WHERE d.kind = undeclare.kind COLLATE "C" AND d.name = undeclare.name COLLATE "C" FOR UPDATE;
    -- The bindings that deploy_end() has not removed itself are still wanted, or belong to somebody else.
    IF (acemq._open_deploy()).is_ending THEN
        DELETE FROM acemq.declaration d WHERE d.kind = undeclare.kind COLLATE "C" AND d.name = undeclare.name COLLATE "C";
        RETURN FOUND;
    END IF;
    -- An unbind that is still pending stays, because the broker keeps the queue and the exchange.
    DELETE FROM acemq.declaration d
    WHERE d.kind = undeclare.kind COLLATE "C" AND d.name = undeclare.name COLLATE "C"
       OR acemq._without_stand_ins(d.definition) @> jsonb_build_object(undeclare.kind, undeclare.name, 'bound', true)
       OR undeclare.kind COLLATE "C" = 'exchange' AND d.definition @> jsonb_build_object('destination', undeclare.name, 'bound', true);
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.undeclare IS 'forgets a declaration and its bindings, without deleting anything in the broker';
-- A consumer that gets another idempotency_scope or idempotency_key no longer recognises the messages that it has handled.

-- The consumer's row is locked meanwhile, so only the scope's first 10,000 keys, and those among the table's latest
-- 10,000, are compared.  A null `new_scope` lacks every key.  Keys that were written after the transaction `until` do
-- not count, and neither do those of another scope that begins with this one.
CREATE OR REPLACE FUNCTION acemq._lacks_keys(old_scope text, new_scope text, until xid) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = off SET enable_sort = off
AS $$
DECLARE
    prefix constant text := acemq._scoped_key(old_scope, '');
    longer constant text[] := ARRAY(
        SELECT scope || ':' FROM (SELECT idempotency_scope FROM acemq.consumer UNION SELECT new_scope) AS s (scope)
        WHERE starts_with(scope, prefix) AND scope <> '');
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        SELECT true FROM (
            (SELECT message_id, state, expires_at, xmin FROM acemq.idempotency
             WHERE message_id COLLATE "C" >= $1 ->> 'old' ORDER BY message_id COLLATE "C" LIMIT 10000)
            UNION ALL
            (SELECT message_id, state, expires_at, xmin FROM acemq.idempotency ORDER BY expires_at DESC LIMIT 10000)
        ) AS k, substr(k.message_id, length($1 ->> 'old') + 1) AS key
        WHERE starts_with(k.message_id, $1 ->> 'old') AND NOT k.message_id ^@ ANY (($1 ->> 'longer')::text[])
          AND k.state = 'CONFIRMED' AND k.expires_at > now() AND (age(k.xmin) < age(($1 ->> 'until')::xid)) IS NOT TRUE
          AND (SELECT n.expires_at > now() FROM acemq.idempotency n WHERE n.message_id = ($1 ->> 'new') || key) IS NOT TRUE
        LIMIT 1
        $q$, jsonb_build_object('old', prefix, 'new', acemq._scoped_key(new_scope, ''), 'longer', longer::text, 'until', until::text))
        AS r (is_lacking boolean);
    RETURN FOUND;
END
$$;
COMMENT ON FUNCTION acemq._lacks_keys IS 'internal: whether one scope has unexpired idempotency keys that another lacks';

-- When a shared scope is retired, the other consumer goes on adding keys after they were copied.  So for a paused
-- consumer only the keys from before the pause count, which is the last change of its row or an earlier one.
CREATE OR REPLACE FUNCTION acemq._warn_of_changed_keys(c acemq.consumer, old acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._warn(
        format('consumer "%s" gets the idempotency_scope of the removed consumer "%s", and skips the messages that it has handled',
               c.name, min(f.name)),
        'If both were bound to the same messages, choose another scope, or let the consumer catch up before this change.')
    FROM acemq.former_consumers f
    WHERE c.idempotency_scope <> old.idempotency_scope AND c.idempotency_key <> 'none'
      AND f.idempotency_scope = c.idempotency_scope AND f.handler <> c.handler
      AND NOT EXISTS (SELECT FROM acemq.consumer o WHERE o.idempotency_scope = c.idempotency_scope)
    HAVING CASE WHEN count(*) > 0 THEN acemq._lacks_keys(c.idempotency_scope, old.idempotency_scope, NULL) END;

    IF old.idempotency_key = 'none' THEN
        RETURN;
    ELSIF c.idempotency_key <> old.idempotency_key THEN
        PERFORM acemq._warn(
            format('consumer "%s" has another idempotency_key than before, so it may handle a message again', c.name),
            format('Keep the option "idempotency_key": %s for as long as a message that it has handled may be sent again.',
                   to_json(old.idempotency_key)))
        WHERE acemq._lacks_keys(old.idempotency_scope, NULL, NULL);
    ELSIF c.idempotency_scope <> old.idempotency_scope THEN
        PERFORM acemq._warn(
            format('idempotency_scope "%s" lacks keys of "%s", so consumer "%s" may handle a message again',
                   c.idempotency_scope, old.idempotency_scope, c.name),
            concat('First pause the consumer and copy the keys, as docs/how-to/reorganize.md '
                   'shows for a split.',
                   -- _shared_scopes() warns of keeping a scope that another handler has.
                   (SELECT format('  Or keep the option "idempotency_scope": %s.',
                                  to_json(old.idempotency_scope))
                    WHERE NOT EXISTS (SELECT FROM acemq.consumer o
                                      WHERE o.name <> c.name AND o.handler <> c.handler
                                        AND o.idempotency_scope = old.idempotency_scope))))
        WHERE acemq._lacks_keys(old.idempotency_scope, c.idempotency_scope, (
            SELECT t.xmin FROM acemq.consumer t
            WHERE t.name = c.name AND t.paused AND t.idempotency_scope = old.idempotency_scope
              AND EXISTS (SELECT FROM acemq.consumer o WHERE o.name <> t.name AND o.idempotency_scope = t.idempotency_scope)));
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_changed_keys IS 'internal: warns that a new definition does not find the keys that the old one has stored, or finds those of another';
-- What a consumer's definition has to fulfil.  The functions of consumer_manage.sql call these as the owner.

-- This is the list of options: consumer_define() accepts these keys, and definitions() prints them.  Each is a column
-- of acemq.consumer.  The default of run_as is the caller.  _consumer_checked() sets those that depend on the handler.
CREATE OR REPLACE FUNCTION acemq._consumer_defaults(name text, is_stream boolean, batch_size integer = NULL) RETURNS jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT jsonb_build_object(
        'concurrency', 1, 'batch_size', NULL,
        'prefetch', CASE WHEN batch_size IS NULL THEN 100 ELSE least(greatest(4::bigint * batch_size, 1000), 20000) END,
        'max_attempts', 1, 'retry_delay', '1 s', 'retry_backoff', 2,
        'retry_delay_max', '5 min', 'give_up_after', NULL, 'timeout', '30 s',
        'idempotency_key', CASE WHEN is_stream THEN 'none' ELSE 'id' END, 'idempotency_scope', name, 'ordered_by', NULL,
        'run_as', NULL, 'log', false, 'mode', 'handle', 'pipeline', NULL, 'slip_form', NULL,
        'stream_offset', NULL, 'on_error', CASE WHEN is_stream THEN 'stop' END, 'stop_after', 1,
        'dead_letters', 'queue')
$$;
COMMENT ON FUNCTION acemq._consumer_defaults IS 'internal: all options of a consumer, with their defaults';

CREATE OR REPLACE FUNCTION acemq._consumer_require(valid boolean, argument text, value anyelement, hint text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF valid THEN
        RETURN;
    ELSIF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument), HINT = hint;
    END IF;
    RAISE invalid_parameter_value USING
        MESSAGE = format('invalid value for argument "%s": "%s"', argument, left(value::text, 300)), HINT = hint;
END
$$;
COMMENT ON FUNCTION acemq._consumer_require IS 'internal: raises the error for an invalid argument';

CREATE OR REPLACE FUNCTION acemq._stream_offset(given text) RETURNS text
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    result text := lower(btrim(given, E' \t\r\n') COLLATE "C");
BEGIN
    IF result ~ '^(first|last|next|[0-9]{1,18})$' THEN
        RETURN result;
    END IF;
    BEGIN
        result := CASE WHEN given::timestamptz BETWEEN 'epoch' AND '9999-01-01'
                       THEN to_jsonb(given::timestamptz) #>> '{}' END;
    EXCEPTION WHEN data_exception THEN
        result := NULL;
    END;
    PERFORM acemq._consumer_require(result IS NOT NULL, 'stream_offset', given,
                                    'Use first, last, next, an offset such as 4211, or a timestamp from 1970 on.');
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._stream_offset IS 'internal: checks a stream_offset and makes it independent of the session';

CREATE OR REPLACE FUNCTION acemq._stream_start(stream_offset text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN stream_offset LIKE '%:%' THEN '@' || floor(extract(epoch FROM stream_offset::timestamptz))
                ELSE stream_offset END
$$;
COMMENT ON FUNCTION acemq._stream_start IS 'internal: a checked stream_offset as acemq.consumer_position.start';

CREATE OR REPLACE FUNCTION acemq._consumer_check_options(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    -- A blank around a name, or a JSONPath, would silently select nothing.  Octal 77 is the question mark.
    part constant text := E'(id|correlation_id|routing_key|header:[^\\s,][^,]*|payload:(\077!\\s|\\$\\.)[^.,]+(\\.[^.,]+)*'
        '|property:(content_type|content_encoding|delivery_mode|priority|correlation_id|reply_to|expiration|message_id'
        '|timestamp|type|user_id|app_id|cluster_id|route|route_position|route_id))(\077<!\\s)';
    selector constant text := format('^%1$s(, *%1$s)*$', part);
    selectors constant text := 'Use id, correlation_id, routing_key, header:NAME, payload:a.b, property:NAME (as in '
        'acemq.message.properties), several of them separated by commas, or none.';
    -- A stored selector may have a comma inside a name.
    stored constant acemq.consumer := (SELECT t FROM acemq.consumer t WHERE t.name = c.name);
    is_stream constant boolean := c.stream_offset IS NOT NULL;
    most_prefetched constant integer := CASE WHEN c.batch_size IS NULL THEN 10000 ELSE 20000 END;
    broken record;
BEGIN
    SELECT * INTO broken
    FROM (VALUES
        ('name', c.name, octet_length(c.name) BETWEEN 1 AND 127, 'Use a name of 1 to 127 bytes.'),
        ('queue', c.queue, octet_length(convert_to(c.queue, 'UTF8')) BETWEEN 1 AND 248,
         'Use a name of 1 to 248 bytes, which leaves room for ".parked".'),
        ('concurrency', c.concurrency::text, c.concurrency BETWEEN 1 AND 64, 'Use a number from 1 to 64.'),
        ('batch_size', c.batch_size::text, coalesce(c.batch_size, 1) BETWEEN 1 AND 10000, 'Use a number from 1 to 10000.'),
        ('batch_size', c.batch_size::text, c.mode IS DISTINCT FROM 'saga' OR c.batch_size IS NULL,
         'Each step of a saga has a transaction of its own.'),
        ('prefetch', c.prefetch::text, c.prefetch BETWEEN 1 AND most_prefetched,
         format('Use a number from 1 to %s.', most_prefetched)),
        ('max_attempts', c.max_attempts::text, c.max_attempts >= 1, 'Use 1 or more; the first attempt counts.'),
        ('retry_delay', c.retry_delay::text, c.retry_delay BETWEEN '0' AND '1 year', 'Use 0 to 1 year.'),
        ('retry_backoff', c.retry_backoff::text, c.retry_backoff BETWEEN 1 AND 1000,
         'Use a factor from 1 (a fixed delay) to 1000.'),
        ('retry_delay_max', c.retry_delay_max::text, c.retry_delay_max BETWEEN c.retry_delay AND '1 year',
         'Use at least retry_delay and at most 1 year.'),
        ('give_up_after', c.give_up_after::text, coalesce(c.give_up_after, '0') BETWEEN '0' AND '100 years',
         'Use up to 100 years, or 0 for no limit.'),
        ('timeout', c.timeout::text, c.timeout BETWEEN '1 ms' AND '1 day', 'Use 1 ms to 1 day.'),
        ('idempotency_key', c.idempotency_key, c.idempotency_key IN ('none', stored.idempotency_key)
             OR c.idempotency_key ~ selector AND octet_length(convert_to(c.idempotency_key, 'UTF8')) <= 255, selectors),
        ('idempotency_scope', c.idempotency_scope, octet_length(c.idempotency_scope) <= 127, 'Use at most 127 bytes.'),
        ('ordered_by', c.ordered_by, c.ordered_by IS NULL OR c.ordered_by = stored.ordered_by
             OR c.ordered_by ~ selector AND octet_length(convert_to(c.ordered_by, 'UTF8')) <= 255, selectors),
        ('mode', c.mode, c.mode IN ('handle', 'serve', 'step') OR c.mode = 'saga' AND c.handler = 'acemq._saga_handle',
         'Use handle, serve or step.'),
        ('pipeline', c.pipeline, c.pipeline IS NULL OR c.mode = 'step', 'A pipeline needs mode => ''step''.'),
        ('pipeline', c.pipeline, coalesce(octet_length(convert_to(c.pipeline, 'UTF8')) <= 255, true),
         'Use at most 255 bytes.'),
        ('slip_form', c.slip_form, c.slip_form IS NULL OR c.mode = 'step'
             AND (c.slip_form = 'slip' OR c.slip_form = 'route' AND c.pipeline IS NOT NULL),
         'With mode => ''step'', use slip, or route together with a pipeline.'),
        ('dead_letters', c.dead_letters, c.dead_letters IN ('queue', 'table'), 'Use queue or table.'),
        ('on_error', c.on_error, c.mode <> 'saga' OR c.on_error IS NULL, 'A saga compensates when a step fails.'),
        ('on_error', c.on_error, is_stream OR coalesce(c.on_error, 'stop') IN ('stop', 'dead_letter'),
         'Use stop or dead_letter.  Only a stream reader can skip.'),
        ('on_error', c.on_error, NOT is_stream OR c.on_error IN ('stop', 'skip', 'dead_letter'),
         'Use stop, skip or dead_letter.'),
        ('stop_after', c.stop_after::text, c.stop_after >= 1, 'Use 1 or more.'),
        ('stop_after', c.stop_after::text, c.stop_after = 1 OR c.on_error = 'stop', 'It needs "on_error": "stop".'),
        ('concurrency', c.concurrency::text, NOT is_stream OR c.concurrency = 1,
         'A stream reader has only one process.'),
        ('ordered_by', c.ordered_by, NOT is_stream OR c.ordered_by IS NULL, 'A stream is always read in order.')
    ) AS rule (argument, value, valid, hint)
    WHERE valid IS NOT TRUE LIMIT 1;
    PERFORM acemq._consumer_require(NOT FOUND, broken.argument, broken.value, broken.hint);
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_options IS 'internal: checks the range and combination of a consumer''s options';

-- A message that is retried in place stays unacknowledged, and the broker tolerates that for a limited time.
CREATE OR REPLACE FUNCTION acemq._consumer_check_waits(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    wait float8 := greatest(extract(epoch FROM c.retry_delay), 0.001);
    total float8 := 0;
BEGIN
    IF c.ordered_by IS NULL AND c.stream_offset IS NULL THEN
        RETURN;
    END IF;
    FOR attempt IN 2 .. c.max_attempts LOOP
        total := total + wait;
        IF total > 600 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'retry delays add up to more than 10 minutes',
                DETAIL = 'An ordered consumer or stream reader holds the message unacknowledged while it waits.',
                HINT = format('Lower max_attempts to %s, or shorten retry_delay or retry_delay_max.', attempt - 1);
        END IF;
        wait := greatest(least(wait * c.retry_backoff, extract(epoch FROM c.retry_delay_max)), wait);
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_waits IS 'internal: limits how long a message may be retried in place';

CREATE OR REPLACE FUNCTION acemq._consumer_check_role(caller name, run_as name) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    can_login constant boolean := (SELECT rolcanlogin FROM pg_roles WHERE rolname = run_as);
BEGIN
    IF can_login IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('role "%s" does not exist', run_as),
            HINT = 'Give the name of a role in argument "run_as".';
    ELSIF NOT acemq._may_become(caller, run_as) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied to run a consumer as role "%s"', run_as),
            HINT = 'You must be able to SET ROLE to the role in argument "run_as".';
    ELSIF NOT can_login THEN
        RAISE invalid_parameter_value USING MESSAGE = format('role "%s" cannot log in', run_as),
            DETAIL = 'A handler process connects as the consumer''s role.',
            HINT = format('Give another role in argument "run_as", or run ALTER ROLE %I LOGIN; '
                          'with the extension it needs no password.', run_as);
    ELSIF NOT has_database_privilege(run_as, current_database(), 'CONNECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not connect to this database', run_as),
            HINT = format('Run GRANT CONNECT ON DATABASE %I TO %I.', current_database(), run_as);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_role IS 'internal: checks that the caller may run a consumer as the role';

CREATE OR REPLACE FUNCTION acemq._takes_array(handler regproc) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT EXISTS (SELECT FROM pg_proc
                   WHERE oid = handler AND proargtypes[0] IN ('acemq.message[]'::regtype, 'jsonb[]'::regtype))
$$;
COMMENT ON FUNCTION acemq._takes_array IS 'internal: whether a function takes a batch of messages or payloads';

CREATE OR REPLACE FUNCTION acemq._consumer_checked(caller name, c acemq.consumer, handler regproc) RETURNS acemq.consumer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
    takes_array constant boolean := acemq._takes_array(handler);
    results constant regtype[] := CASE c.mode WHEN 'serve' THEN '{jsonb,json,bytea}'
                                              WHEN 'step' THEN '{jsonb,json,bytea,void}' ELSE '{void,acemq.ack}' END;
BEGIN
    SELECT p.oid, prokind, pronargs, proargtypes[0] AS argument, prorettype, proretset, proname, nspname INTO f
    FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE p.oid = handler;
    PERFORM acemq._consumer_require(f.nspname !~ '^pg_temp_', 'handler', handler, 'Name a function that is not temporary.');
    c.handler := format('%I.%I', f.nspname, f.proname);
    c.takes_message := f.argument IN ('acemq.message'::regtype, 'acemq.message[]'::regtype);
    c.takes_body := f.argument = 'bytea'::regtype;
    c.batch_size := coalesce(c.batch_size, c.shared_calls, CASE WHEN takes_array THEN 100 END);
    c.prefetch := coalesce(c.prefetch, (acemq._consumer_defaults(c.name, false, c.batch_size) ->> 'prefetch')::int);

    PERFORM acemq._consumer_check_options(c);
    PERFORM acemq._consumer_check_waits(c);
    PERFORM acemq._consumer_check_role(caller, c.run_as);

    -- The column batch_size also says that the handler takes an array.
    c.shared_calls := CASE WHEN NOT takes_array THEN c.batch_size END;
    c.batch_size := CASE WHEN takes_array THEN c.batch_size END;

    IF takes_array AND (c.mode <> 'handle' OR f.prorettype <> 'void'::regtype) THEN
        RAISE invalid_function_definition USING MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = 'A handler that takes an array must return void, and works only in mode handle.';
    ELSIF f.prokind <> 'f' OR f.pronargs <> 1
       OR NOT (c.takes_message OR c.takes_body OR takes_array OR f.argument = 'jsonb'::regtype)
       OR f.proretset OR f.prorettype <> ALL (results::oid[]) THEN
        RAISE invalid_function_definition USING MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = format('In mode %s, a handler is a function that takes acemq.message, jsonb or bytea and returns %s.',
                          c.mode, array_to_string(results, ' or '))
                   || CASE c.mode WHEN 'handle' THEN ' It may also take acemq.message[] or jsonb[].' ELSE '' END;
    ELSIF NOT (has_function_privilege(c.run_as, f.oid, 'EXECUTE') AND has_schema_privilege(c.run_as, f.nspname, 'USAGE')) THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role "%s" may not execute function %s', c.run_as, f.oid::regprocedure),
            HINT = 'Grant it EXECUTE on the function and USAGE on the function''s schema.';
    END IF;
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_checked IS 'internal: checks a consumer''s definition and returns it with its handler';
-- consumer_define(): create a consumer or replace its definition, with the options as a JSON object.

CREATE OR REPLACE FUNCTION acemq._consumer_given_options(options jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    known constant text[] := ARRAY(SELECT jsonb_object_keys(acemq._consumer_defaults('', false)) COLLATE "C" ORDER BY 1);
    option text;
    value jsonb;
BEGIN
    -- PHP encodes an empty map as [], and many drivers a missing one as JSON null.
    options := coalesce(nullif(nullif(options, 'null'), '[]'), '{}');
    PERFORM acemq._consumer_require(jsonb_typeof(options) = 'object', 'options', options,
                                    'Pass a JSON object, such as {"max_attempts": 3, "timeout": "10 s"}.');
    FOR option, value IN SELECT * FROM jsonb_each(options) LOOP
        IF option <> ALL (known) THEN
            RAISE invalid_parameter_value USING MESSAGE = format('unrecognized key in argument "options": "%s"', left(option, 100)),
                HINT = format('Valid keys: %s.', array_to_string(known, ', '));
        END IF;
        PERFORM acemq._consumer_require(jsonb_typeof(value) NOT IN ('object', 'array'), option, value,
                                        'Use a string, a number or a boolean.');
        BEGIN
            PERFORM jsonb_populate_record(NULL::acemq.consumer, jsonb_build_object(option, value));
        EXCEPTION WHEN data_exception THEN
            PERFORM acemq._consumer_require(false, option, value #>> '{}', format('Use a value of type %s.', atttypid::regtype))
            FROM pg_attribute WHERE attrelid = 'acemq.consumer'::regclass AND attname = option;
        END;
        IF option IN ('timeout', 'retry_delay', 'retry_delay_max', 'give_up_after') THEN
            PERFORM acemq._warn_without_unit(format('option "%s"', option), value #>> '{}',
                                             CASE option WHEN 'retry_delay' THEN 100 ELSE 1000 END);
        END IF;
    END LOOP;
    RETURN jsonb_strip_nulls(options);
END
$$;
COMMENT ON FUNCTION acemq._consumer_given_options IS 'internal: checks the keys and types of options, and drops those that are null';

CREATE OR REPLACE FUNCTION acemq._consumer_define(caller acemq._caller, name text, queue text, handler regproc, options jsonb)
RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c acemq.consumer := acemq._consumer_new(caller, name, queue, handler, acemq._consumer_given_options(options));
    existing acemq.consumer;
BEGIN
    -- Another queue would strand a saga's runs.  The trigger keep_for_saga refuses the other modes for its consumer.
    PERFORM acemq._consumer_require(c.mode <> 'saga', 'mode', c.mode, 'Define a saga with acemq.saga_define().');
    PERFORM acemq._consumer_check_no_view(name), acemq._deploy_note('consumer', name);
    IF acemq._consumer_insert(c) THEN
        RETURN;
    END IF;
    existing := acemq._consumer_for_update(caller, name);
    c := acemq._consumer_in_place_of(c, existing);
    IF c IS NOT DISTINCT FROM existing THEN
        RETURN;
    END IF;
    -- deploy_end() works the move out in full.  This covers a deploy's file that runs with autocommit.
    IF c.deploy IS NOT NULL AND c.queue <> existing.queue AND coalesce(c.stream_offset, existing.stream_offset) IS NULL THEN
        c.moving_from := array_remove(array_remove(c.moving_from, c.queue), existing.queue) || existing.queue;
    END IF;
    PERFORM acemq._consumer_update(c);
    PERFORM acemq._warn_of_kept_queue(c, is_new => false) WHERE c.queue <> existing.queue;

    -- A position is only valid in the stream that it was reached in.  A deploy keeps it for a rollback.
    IF c.stream_offset IS NULL OR c.queue <> existing.queue THEN
        PERFORM acemq._keep_state(existing, has_successor => true) WHERE c.deploy IS NOT NULL;
        DELETE FROM acemq.consumer_position WHERE consumer = c.id;
        PERFORM acemq._inherit_by_hand(name, to_jsonb(existing));
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_define IS 'internal: consumer_define() on behalf of the caller';
-- Creating, altering, pausing and dropping consumers.  Each public function calls the internal one of its name with
-- current_user as an acemq._caller, and the given options as a jsonb object: see consumer_manage.sql of each install.

CREATE OR REPLACE FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean = false) RETURNS acemq.consumer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer;
    owner name;
BEGIN
    PERFORM acemq._consumer_require(name IS NOT NULL, 'name', name, 'Give the name of a consumer.');
    -- A statement that has waited for a dropped row misses one that was created in its place.
    FOR look IN 1 .. 2 LOOP
        SELECT * INTO c FROM acemq.consumer t WHERE t.name = name FOR UPDATE;
        EXIT WHEN FOUND;
    END LOOP;
    IF c.name IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" does not exist', name),
            HINT = 'The view acemq.consumers lists the consumers.';
    END IF;
    owner := acemq._consumer_owner(c);
    IF (or_operator OR owner IS NULL) AND acemq._is_operator(caller) THEN
        RETURN c;
    ELSIF NOT acemq._may_become(caller, owner) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for consumer "%s"', name),
            HINT = CASE WHEN owner IS NULL
                THEN format('Its role "%s" does not exist, so you need the privilege set operator.', c.run_as)
                ELSE format('You must be able to SET ROLE to "%s", the role that it runs as.', owner) END;
    ELSIF owner <> c.run_as THEN
        RETURN acemq._consumer_follow_role(c, owner);
    END IF;
    PERFORM acemq._consumer_note_role(c);  -- it may have come from a dump
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_for_update IS 'internal: locks and returns a consumer that the caller may change';

CREATE OR REPLACE FUNCTION acemq._consumer_check_no_view(name text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.state_view WHERE 'state:' || key = $1 COLLATE "C") THEN
        RAISE dependent_objects_still_exist USING
            MESSAGE = format('consumer "%s" belongs to a published view', name),
            HINT = 'Use acemq.state_define() or acemq.state_drop().';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_no_view IS
    'internal: refuses a change that would leave the triggers of a view without their consumer';

CREATE OR REPLACE FUNCTION acemq._consumer_with_options(c acemq.consumer, options jsonb) RETURNS acemq.consumer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    c := jsonb_populate_record(c, options);
    IF NOT jsonb_exists(options, 'retry_delay_max') THEN
        c.retry_delay_max := greatest(c.retry_delay_max, c.retry_delay);
    END IF;
    c.give_up_after := nullif(c.give_up_after, '0');
    c.ordered_by := nullif(c.ordered_by, 'none');
    c.mode := lower(c.mode COLLATE "C");
    c.pipeline := nullif(c.pipeline, '');
    c.slip_form := nullif(lower(c.slip_form COLLATE "C"), '');
    c.on_error := lower(c.on_error COLLATE "C");
    c.dead_letters := lower(c.dead_letters COLLATE "C");
    PERFORM acemq._consumer_check_supported(c);
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_with_options IS 'internal: a consumer with these options, as they are stored';

CREATE OR REPLACE FUNCTION acemq._consumer_new(caller name, name text, queue text, handler regproc, options jsonb)
RETURNS acemq.consumer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    stream_offset constant text := options ->> 'stream_offset';
    c acemq.consumer := jsonb_populate_record(NULL::acemq.consumer, acemq._consumer_defaults(name, stream_offset IS NOT NULL)
        || jsonb_build_object('name', name, 'id', gen_random_uuid(), 'queue', queue, 'paused', false, 'run_as', caller,
                              'prefetch', NULL));
    is_stream constant boolean :=
        (SELECT d.definition ->> 'type' = 'stream' FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = queue);
BEGIN
    c.retry_delay := greatest(least(c.retry_delay, (options ->> 'retry_delay_max')::interval), '0');
    IF stream_offset IS NOT NULL THEN
        c.stream_offset := acemq._stream_offset(stream_offset);
    END IF;
    c := acemq._consumer_checked(caller, acemq._consumer_with_options(c, options - 'stream_offset'), handler);

    -- Read as a queue, a stream would keep no position and grow by every retry.
    PERFORM acemq._consumer_require(coalesce(is_stream = (stream_offset IS NOT NULL), true), 'stream_offset', stream_offset,
        CASE WHEN is_stream THEN 'The queue is declared as a stream: say where to start, such as ''first'' or ''next''.'
             ELSE 'The queue is not declared as a stream.' END);
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_new IS 'internal: the checked row of a new consumer, with defaults for the omitted options';

CREATE OR REPLACE FUNCTION acemq._consumer_insert(c acemq.consumer) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    INSERT INTO acemq.consumer SELECT c.* ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF (SELECT count(*) FROM acemq.consumer) > 256 THEN
        RAISE program_limit_exceeded USING MESSAGE = 'a database can have at most 256 consumers',
            HINT = 'Bind several routing keys to one queue, and let its handler tell them apart.';
    END IF;
    PERFORM acemq._consumer_note_role(c);
    PERFORM acemq._consumer_added(c);
    PERFORM acemq._warn_of_delivery_limit(c.queue);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._consumer_insert IS 'internal: adds a consumer; false if one of that name exists';

CREATE OR REPLACE FUNCTION acemq._consumer_update(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    old constant acemq.consumer := (SELECT t FROM acemq.consumer t WHERE t.name = c.name);
    assignments text;
BEGIN
    PERFORM acemq._warn_of_changed_keys(c, old);
    -- Assigning "paused" would resume a stream reader that has stopped at an error.
    SELECT string_agg(format('%1$I = ($1).%1$I', key), ', ') INTO assignments FROM jsonb_each(to_jsonb(c) - 'paused');
    EXECUTE format('UPDATE acemq.consumer SET %s WHERE name = ($1).name', assignments) USING c;
    PERFORM acemq._consumer_note_role(c);
    PERFORM acemq._warn_of_delivery_limit(c.queue)
    WHERE (c.queue, c.ordered_by, c.on_error) IS DISTINCT FROM (old.queue, old.ordered_by, old.on_error);
END
$$;
COMMENT ON FUNCTION acemq._consumer_update IS 'internal: stores the changed definition of a consumer';

CREATE OR REPLACE FUNCTION acemq._consumer_in_place_of(c acemq.consumer, existing acemq.consumer) RETURNS acemq.consumer
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    c.id := existing.id;
    c.paused := existing.paused;
    c.deploy := existing.deploy;
    c.drain_failures := existing.drain_failures;
    -- A stream reader's skips are offsets.
    IF coalesce(c.stream_offset, existing.stream_offset) IS NULL
       OR c.queue = existing.queue AND (c.stream_offset, existing.stream_offset) IS NOT NULL THEN
        c.stopped := existing.stopped;
        c.skips := existing.skips;
    END IF;
    c.moving_from := CASE WHEN c.stream_offset IS NULL THEN existing.moving_from END;
    IF acemq._stream_start(c.stream_offset) = acemq._stream_start(existing.stream_offset) THEN
        c.stream_offset := existing.stream_offset;  -- it may be written in another time zone
    END IF;
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_in_place_of IS 'internal: a new definition with the id and state of an existing consumer';

CREATE OR REPLACE FUNCTION acemq._consumer_signature(c acemq.consumer) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('%s(%s%s)', c.handler, CASE WHEN c.takes_message THEN 'acemq.message' WHEN c.takes_body THEN 'bytea' ELSE 'jsonb' END,
                  CASE WHEN c.batch_size IS NOT NULL THEN '[]' END)
$$;
COMMENT ON FUNCTION acemq._consumer_signature IS 'internal: the name and argument type of a consumer''s handler';

-- The owner of a plain install may have no access to the handler's schema, which a cast to regprocedure would need.
CREATE OR REPLACE FUNCTION acemq._consumer_function(c acemq.consumer) RETURNS oid
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    parts constant name[] := parse_ident(c.handler);
    argument constant regtype := substring(acemq._consumer_signature(c) FROM '[(]([^(]+)[)]$');
BEGIN
    RETURN (SELECT p.oid FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
            WHERE nspname = parts[1] AND proname = parts[2] AND pronargs = 1 AND proargtypes[0] = argument);
END
$$;
COMMENT ON FUNCTION acemq._consumer_function IS 'internal: the function that is a consumer''s handler; null if it does not exist';

CREATE OR REPLACE FUNCTION acemq._consumer_create(caller acemq._caller, name text, queue text, handler regproc, options jsonb = '{}')
RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c constant acemq.consumer := acemq._consumer_new(caller, name, queue, handler, options);
    existing acemq.consumer;
BEGIN
    PERFORM acemq._deploy_note('consumer', name);
    -- The existing one may be dropped or replaced while this waits for it.
    FOR look IN 1 .. 2 LOOP
        IF acemq._consumer_insert(c) THEN
            RETURN;
        END IF;
        SELECT * INTO existing FROM acemq.consumer t WHERE t.name = name FOR SHARE;
        EXIT WHEN FOUND;
    END LOOP;
    -- The same definition again changes nothing, so that a migration can be rerun.
    existing.dead_letters := c.dead_letters;  -- only consumer_define() has these options
    existing.stop_after := c.stop_after;
    IF existing.shared_calls IS NOT NULL
       AND to_jsonb(c.prefetch) = acemq._consumer_defaults(name, false) -> 'prefetch'
       AND to_jsonb(existing.prefetch) = acemq._consumer_defaults(name, false, existing.shared_calls) -> 'prefetch' THEN
        existing.prefetch := c.prefetch;  -- both are defaults
    END IF;
    existing.shared_calls := c.shared_calls;
    IF acemq._consumer_in_place_of(c, existing) IS DISTINCT FROM existing THEN
        RAISE duplicate_object USING MESSAGE = format('consumer "%s" already exists with another definition', name),
            HINT = 'Change it with acemq.consumer_alter(), or replace it with acemq.consumer_define().';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_create IS 'internal: consumer_create() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq._consumer_alter(caller acemq._caller, name text, handler regproc, options jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    stored constant acemq.consumer := acemq._consumer_for_update(caller, name);
    c acemq.consumer := acemq._consumer_with_options(stored, options);
BEGIN
    PERFORM acemq._consumer_require(c.stream_offset IS NOT DISTINCT FROM stored.stream_offset, 'stream_offset',
                                    c.stream_offset, 'Move a stream reader with acemq.consumer_seek().');
    PERFORM acemq._consumer_check_no_view(name) WHERE handler <> acemq._consumer_function(c);
    handler := coalesce(handler::oid, acemq._consumer_function(c));
    IF handler IS NULL THEN
        RAISE undefined_function USING MESSAGE = format('function "%s" does not exist', acemq._consumer_signature(c)),
            HINT = 'Create it, or give another function in argument "handler".';
    END IF;
    -- The size of an array does not make calls share a transaction.  A default prefetch follows the size.
    IF NOT acemq._takes_array(handler) THEN
        c.batch_size := NULL;
    END IF;
    IF c.on_error <> 'stop' THEN
        c.stop_after := 1;
    END IF;
    IF NOT jsonb_exists(options, 'prefetch') THEN
        c.prefetch := nullif(c.prefetch, (acemq._consumer_defaults(
            name, false, coalesce(stored.batch_size, stored.shared_calls)) ->> 'prefetch')::int);
    END IF;
    PERFORM acemq._consumer_update(acemq._consumer_checked(caller, c, handler));
END
$$;
COMMENT ON FUNCTION acemq._consumer_alter IS 'internal: consumer_alter() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq._consumer_pause(caller acemq._caller, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = true WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_pause IS 'internal: consumer_pause() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq._consumer_resume(caller acemq._caller, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = false, stopped = NULL WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_resume IS 'internal: consumer_resume() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq._consumer_drop(caller acemq._caller, name text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name);
BEGIN
    PERFORM acemq._consumer_check_no_view(name), acemq._consumer_removed(c);
    DELETE FROM acemq.consumer t WHERE t.name = c.name;
    DELETE FROM acemq.consumer_role WHERE consumer = c.id;
END
$$;
COMMENT ON FUNCTION acemq._consumer_drop IS 'internal: consumer_drop() on behalf of the caller';
-- A consumer's move to another queue.
--
-- A deploy that gives a consumer another queue adds the old one to moving_from.  The consumer reads the first queue of
-- that list.  When the queue is unbound and empty, core/receiver/move.c calls _consumer_move() to take it off the
-- list.  With an empty list the consumer reads its own queue.  Retries go to that queue from the start.
--
-- If a move from A to B is rolled back halfway, A has the oldest messages and B the next ones.  Binding A again would
-- put the newest behind the oldest, and so ahead of B's.  For an ordered consumer, A therefore stays on the list, and B
-- stands in for it until it is finished: A's bindings are declared for B, with the key "meant_for".

-- ---- stand-ins ----

CREATE OR REPLACE FUNCTION acemq._consumer_moved_back() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF (acemq._open_deploy()).name IS NULL AND (NEW.queue, NEW.moving_from) IS DISTINCT FROM (OLD.queue, OLD.moving_from) THEN
        PERFORM acemq._undo_stand_ins();
        PERFORM acemq._make_stand_ins();
    END IF;
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._consumer_moved_back IS 'internal: the trigger moved_back of acemq.consumer';

-- ---- beginning a move ----

-- Only the broker knows whether the queues are empty, and that can change until the commit.
CREATE OR REPLACE FUNCTION acemq._warn_of_order(message text) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(message,
        'Before this deploy, stop the senders and let the queues drain, the one with the older messages first.  Send again '
        'when acemq.topology_wait() has returned.  That is safe, although this warning still appears.')
$$;
COMMENT ON FUNCTION acemq._warn_of_order IS 'internal: warns that a deploy can change the order of the messages that wait in queues';

-- `was` has the consumer's predecessors and its own earlier definition, the most recent one last.
CREATE OR REPLACE FUNCTION acemq._begin_move(c acemq.consumer, was jsonb) RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    old acemq.consumer;
    earlier text;
    queues text[] := '{}';  -- the last one gets the new messages so far
BEGIN
    FOR old IN SELECT * FROM jsonb_populate_recordset(NULL::acemq.consumer, was) LOOP
        IF (old.name, old.queue) <> (c.name, c.queue) AND old.idempotency_scope <> c.idempotency_scope AND c.idempotency_key <> 'none' THEN
            RETURN NEXT acemq._warn(
                format('consumer "%s" has another idempotency_scope than "%s", so it may handle a message again', c.name, old.name),
                format('If it replaces that consumer, give it the option "idempotency_scope": %s.', to_json(old.idempotency_scope)));
        ELSIF old.queue <> c.queue AND coalesce(c.stream_offset, old.stream_offset) IS NULL
              AND (c.idempotency_key = 'none' OR c.idempotency_key <> old.idempotency_key) AND acemq._is_bound(c.queue) THEN
            RETURN NEXT acemq._warn(
                format('consumer "%s" may handle a message again that reaches both "%s" and "%s"', c.name, old.queue, c.queue),
                'Give it an idempotency_key in an earlier deploy, or stop other senders during this one.');
        ELSIF old.id IS NOT NULL THEN
            -- A predecessor.  The consumer's own earlier definition has no id, and was compared when it was replaced.
            PERFORM acemq._warn_of_changed_keys(c, old);
        END IF;

        -- A merge.  Each queue may have messages that are older than some in the other.
        RETURN QUERY SELECT acemq._warn_of_order(
            format('consumer "%s" finishes queue "%s" before queue "%s", and may handle messages out of order',
                   c.name, queues[cardinality(queues)], old.queue))
        WHERE c.ordered_by IS NOT NULL AND coalesce(c.stream_offset, old.stream_offset) IS NULL
          AND old.queue <> queues[cardinality(queues)];

        FOREACH earlier IN ARRAY CASE WHEN old.queue = ANY (old.moving_from) THEN old.moving_from ELSE old.moving_from || old.queue END LOOP
            queues := array_remove(queues, earlier);
            IF earlier = c.queue THEN
                queues := queues || earlier;
            ELSIF coalesce(c.stream_offset, old.stream_offset) IS NOT NULL THEN
                RETURN NEXT acemq._warn(format('consumer "%s" does not finish "%s"', c.name, earlier),
                    'A consumer switches to or from a stream at once.  Let it catch up before such a deploy.');
            ELSIF EXISTS (SELECT FROM acemq.consumer WHERE queue = earlier) THEN
                RETURN NEXT format('it leaves the messages of queue "%s" to the consumer that reads it now', earlier);
                RETURN QUERY SELECT acemq._warn_of_order(
                    format('consumer "%s" leaves queue "%s" unfinished to "%s", so they may handle messages out of order',
                           c.name, earlier, min(name)))
                FROM acemq.consumer WHERE queue = earlier HAVING coalesce(c.ordered_by, min(ordered_by)) IS NOT NULL;
            ELSE
                queues := queues || earlier;
                RETURN QUERY SELECT acemq._warn(
                    format('queue "%s" is still bound, and will have no consumer once "%s" has caught up', earlier, c.name),
                    format('Check the spelling of queue "%s" in the definition of the consumer.  If it is right, remove the bindings '
                           'of "%s" from the file, and call acemq.unbind() for those that belong to no deploy.', c.queue, earlier))
                WHERE earlier = old.queue AND acemq._is_bound(earlier);
                -- AMQP removes one binding at a time.  In between, the old queue misses some messages and gets later ones.
                RETURN QUERY SELECT acemq._warn(
                    format('consumer "%s" may swap messages that are sent while the bindings of queue "%s" are removed one by one',
                           c.name, earlier),
                    'Run such a deploy while nothing is sent to that queue, or first replace its bindings by a single one.')
                FROM acemq.declaration
                WHERE c.ordered_by IS NOT NULL AND earlier = old.queue
                  AND kind = 'binding' AND definition @> jsonb_build_object('queue', earlier, 'bound', false)
                HAVING count(*) > 1;
            END IF;
        END LOOP;
    END LOOP;
    IF c.ordered_by IS NULL OR queues[cardinality(queues)] = c.queue THEN
        queues := array_remove(queues, c.queue);
    END IF;

    IF nullif(queues, '{}') IS DISTINCT FROM c.moving_from THEN
        UPDATE acemq.consumer SET moving_from = nullif(queues, '{}') WHERE name = c.name;
    END IF;
    RETURN QUERY SELECT format('it first finishes "%s"', array_to_string(queues, '", "')) WHERE queues <> '{}';
END
$$;
COMMENT ON FUNCTION acemq._begin_move IS 'internal: sets the queues that a consumer has to finish, and returns notes on that';

-- ---- finishing a queue ----

-- Rows that a relay holds are left alone, since the broker may have them already.
CREATE OR REPLACE FUNCTION acemq._readdress(old_queue text, new_queue text) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    addressed constant text := $q$ exchange = '' AND routing_key = $1 ->> 0 AND published_at IS NULL $q$;
    ids bigint[];
BEGIN
    PERFORM FROM acemq._on_outbox(format('SELECT true FROM acemq.outbox WHERE %s LIMIT 1', addressed), jsonb_build_array(old_queue))
                 AS r (waits boolean);
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    SELECT acemq._outbox_not_fetched(array_agg(id)) INTO ids FROM acemq._on_outbox(format($q$
        SELECT id::bigint FROM acemq.outbox WHERE %s AND (leased_until > clock_timestamp()) IS NOT TRUE
        ORDER BY id LIMIT 10000 FOR NO KEY UPDATE SKIP LOCKED
        $q$, addressed), jsonb_build_array(old_queue)) AS r (id bigint);
    SELECT array_agg(id) INTO ids FROM acemq._on_outbox($q$
        UPDATE acemq.outbox SET routing_key = $1 ->> 0, type = coalesce(type, CASE WHEN properties IS NULL THEN routing_key END)
        WHERE id = ANY (($1 ->> 1)::bigint[]) RETURNING id::bigint
        $q$, jsonb_build_array(new_queue, ids::text)) AS r (id bigint);
    PERFORM acemq._outbox_note(ids, 0, 0, true);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._readdress IS 'internal: readdresses the outbox rows for a queue to another; false if there were none';

-- Called when the first queue of moving_from was seen empty; `generation` is the xmin of the consumer's row at that time.
-- True if no more messages can reach that queue.  With `finish`, it is then taken off the list.  So is a queue that
-- stays bound, because there is no end to wait for.
CREATE OR REPLACE FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms' SET jit = off
AS $$
DECLARE
    c constant acemq.consumer := (SELECT t FROM acemq.consumer t WHERE t.id = _consumer_move.id AND t.xmin::text::bigint = generation);
    old_queue text := c.moving_from[1];
    new_queue constant text := CASE WHEN c.queue = ANY (c.moving_from) THEN c.moving_from[cardinality(c.moving_from)] ELSE c.queue END;
BEGIN
    IF old_queue IS NULL OR NOT acemq._may_become(session_user, c.run_as) THEN
        RETURN false;
    END IF;

    IF EXISTS (SELECT FROM acemq.topology WHERE kind = 'binding' AND state = 'refused' AND definition ->> 'meant_for' = c.queue) THEN
        -- Without its stand-in the queue is never unbound, so give that up.
        old_queue := c.queue;
    ELSIF EXISTS (SELECT FROM acemq.topology WHERE kind = 'binding' AND state <> 'applied'
                                               AND definition @> jsonb_build_object('queue', old_queue, 'bound', false)) THEN
        RETURN false;
    ELSIF (CASE WHEN old_queue <> new_queue THEN acemq._readdress(old_queue, new_queue) END) THEN
        RETURN false;
    ELSIF NOT acemq._is_bound(old_queue)
          -- Another process may have cancelled its subscription and still hold messages.
          AND (NOT finish OR EXISTS (SELECT FROM acemq._consumer_stats() s WHERE s.id = c.id AND s.in_flight > 0)) THEN
        RETURN true;
    END IF;

    UPDATE acemq.consumer t SET moving_from = nullif(array_remove(t.moving_from, old_queue), '{}')
    WHERE t.name = (SELECT l.name FROM acemq.consumer l WHERE l.id = c.id AND l.xmin::text::bigint = generation FOR UPDATE SKIP LOCKED);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._consumer_move IS 'internal: whether a moving consumer may leave its old queue; lets it do so';
-- The database's side of core/receiver/prefetch.c.

-- The result is the consumer's prefetch, or more if the previous subscription to its queue may have
-- requeued more.  It is 0 if the consumer has changed.  `most_requeued` is a bound on that number
-- which the receiver knows, such as the length of the queue.
CREATE OR REPLACE FUNCTION acemq._consumer_prefetch(id uuid, generation bigint, most_requeued bigint)
RETURNS integer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer :=
        (SELECT t FROM acemq.consumer t WHERE t.id = $1 AND t.xmin::text::bigint = generation);
    source constant text := coalesce(c.moving_from[1], c.queue);
    previous constant integer :=
        coalesce((SELECT prefetch FROM acemq.queue_prefetch WHERE queue = source), 0);
    chosen constant integer := greatest(c.prefetch, least(previous, most_requeued));
BEGIN
    IF chosen <> previous THEN
        INSERT INTO acemq.queue_prefetch VALUES (source, chosen)
        ON CONFLICT (queue) DO UPDATE SET prefetch = chosen;
    END IF;
    RETURN chosen;
END
$$;
COMMENT ON FUNCTION acemq._consumer_prefetch IS
    'internal: chooses and records the prefetch with which an ordered consumer subscribes';
-- Whose consumer it is after its role was renamed or dropped.
--
-- A consumer names its role, because a dump keeps no OIDs.  When no role has that name any more, the
-- OID in acemq.consumer_role tells a renamed role, which keeps the consumer, from a dropped one.  A
-- consumer without a role is left to the operators, who can read all dead letters anyway.

-- The caller has locked or inserted the consumer's row.
CREATE OR REPLACE FUNCTION acemq._consumer_note_role(c acemq.consumer) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    INSERT INTO acemq.consumer_role
    SELECT c.id, c.run_as, r.oid, own.system_identifier
    FROM pg_roles r, acemq._own_identity() own WHERE r.rolname = c.run_as
    EXCEPT SELECT * FROM acemq.consumer_role WHERE consumer = c.id
    ON CONFLICT (consumer) DO UPDATE
    SET run_as = excluded.run_as, role = excluded.role, system_identifier = excluded.system_identifier
$$;
COMMENT ON FUNCTION acemq._consumer_note_role IS 'internal: stores the OID of a consumer''s role';

CREATE OR REPLACE FUNCTION acemq._consumer_owner(c acemq.consumer) RETURNS name
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT coalesce(
        (SELECT rolname FROM pg_roles WHERE rolname = c.run_as),
        (SELECT r.rolname
         FROM acemq.consumer_role noted JOIN acemq._own_identity() USING (system_identifier)
         JOIN pg_roles r ON r.oid = noted.role
         WHERE noted.consumer = c.id AND noted.run_as = c.run_as))
$$;
COMMENT ON FUNCTION acemq._consumer_owner IS
    'internal: the present name of a consumer''s role; null if it was dropped or is not known';

CREATE OR REPLACE FUNCTION acemq._consumer_follow_role(c acemq.consumer, new_name name)
RETURNS acemq.consumer
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    UPDATE acemq.dead_letter SET run_as = new_name
    WHERE consumer = c.name AND consumer_id = c.id AND run_as = c.run_as;
    UPDATE acemq.consumer_role SET run_as = new_name WHERE consumer = c.id;
    UPDATE acemq.consumer SET run_as = new_name WHERE name = c.name RETURNING *;
$$;
COMMENT ON FUNCTION acemq._consumer_follow_role IS
    'internal: gives a consumer and its dead letters the new name of their role';
-- Stopping at a message that has failed its last attempt, and skipping that message.
--
-- A queue's consumer records its stop in its own row.  That gives the row another generation, so no
-- process of acemq-relay begins another call, however long ago it has read the definitions.
--
--   stopped   problem, and what core/verdict/stop.c needs for a skip: message, a name by which
--             it is recognized, error, error_code, error_context and key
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
    UPDATE acemq.consumer c SET stopped = stop, drain_failures = NULL
    WHERE c.id = $1 AND c.on_error = 'stop' AND c.stream_offset IS NULL AND c.stopped IS NULL
      AND generation IN (0, c.xmin::text::bigint);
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
BEGIN
    IF c.stream_offset IS NOT NULL THEN
        -- As bgworker/jobs/stream_position.c has written it.
        SELECT jsonb_build_object('message', parts[1], 'error', parts[2]) INTO stop
        FROM acemq.consumer_position, regexp_match(error, '^failed at offset ([0-9]+): (.*)$') parts
        WHERE consumer = c.id;
        UPDATE acemq.consumer_position SET error = NULL WHERE consumer = c.id AND error IS NOT NULL;
    END IF;
    IF stop ->> 'message' IS NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('consumer "%s" has not stopped at a message', name),
            HINT = 'See its state and problem in acemq.consumers.  After any other stop, '
                   'deal with the cause and call acemq.consumer_resume().';
    END IF;
    UPDATE acemq.consumer t
    SET stopped = NULL,
        skips = coalesce(t.skips, '{}')
                || jsonb_build_object(stop ->> 'message', stop - '{message, problem}'::text[])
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
-- acemq.consumers: each consumer's options, state and counters.

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.consumers AS
SELECT c.name, c.queue, c.handler, c.concurrency, c.prefetch, c.max_attempts, c.retry_delay, c.retry_backoff,
       c.retry_delay_max, c.give_up_after, c.timeout, c.idempotency_key, c.idempotency_scope, c.ordered_by, c.run_as,
       c.log, c.mode, c.pipeline, c.slip_form, c.stream_offset, c.on_error,
       CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN 'stopped'
            ELSE coalesce(s.state, CASE WHEN c.paused THEN 'paused' ELSE 'waiting' END) END AS state,
       CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN c.stopped ->> 'problem'
            WHEN s.id IS NULL AND NOT c.paused THEN 'no worker has started it; if this lasts, see acemq.doctor()'
            ELSE s.problem END AS problem,
       coalesce(s.in_flight, 0) AS in_flight,
       coalesce(s.acked, 0) AS acked,
       coalesce(s.duplicates, 0) AS duplicates,
       coalesce(s.unkeyed, 0) AS unkeyed,
       coalesce(s.retried, 0) AS retried,
       coalesce(s.rejected, 0) AS rejected,
       coalesce(s.dead_lettered, 0) AS dead_lettered,
       coalesce(s.parked, 0) AS parked,
       coalesce(s.skipped, 0) AS skipped,
       coalesce(s.answered, 0) AS answered,
       coalesce(s.unanswerable, 0) AS unanswerable,
       p.handled AS stream_position, s.last_error, s.last_error_at,
       coalesce(c.batch_size, c.shared_calls) AS batch_size, c.moving_from, c.dead_letters, c.stop_after
FROM acemq.consumer c
LEFT JOIN acemq._consumer_stats() s ON s.id = c.id
LEFT JOIN acemq.consumer_position p ON p.consumer = c.id;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;

COMMENT ON VIEW acemq.consumers IS 'the consumers: their options, their state, and counters since the server''s start';
COMMENT ON COLUMN acemq.consumers.state IS 'consuming, paused, waiting, or stopped by a problem of its own';
COMMENT ON COLUMN acemq.consumers.problem IS 'why it is waiting or stopped, or cannot acknowledge';
COMMENT ON COLUMN acemq.consumers.in_flight IS 'messages delivered and not yet acknowledged';
COMMENT ON COLUMN acemq.consumers.acked IS 'messages that the handler accepted';
COMMENT ON COLUMN acemq.consumers.duplicates IS 'messages that had taken effect already';
COMMENT ON COLUMN acemq.consumers.unkeyed IS 'messages handled without an idempotency key';
COMMENT ON COLUMN acemq.consumers.retried IS 'failed attempts that were followed by another';
COMMENT ON COLUMN acemq.consumers.rejected IS 'messages that were rejected, and so dead-lettered at once';
COMMENT ON COLUMN acemq.consumers.dead_lettered IS 'messages dead-lettered after their last attempt';
COMMENT ON COLUMN acemq.consumers.parked IS 'messages that were parked, in a queue or in acemq.dead_letters';
COMMENT ON COLUMN acemq.consumers.skipped IS 'failed messages that a stream reader skipped';
COMMENT ON COLUMN acemq.consumers.answered IS 'requests that a responder answered';
COMMENT ON COLUMN acemq.consumers.unanswerable IS 'requests without a reply address';
COMMENT ON COLUMN acemq.consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.consumers.last_error IS 'the latest failure';
COMMENT ON COLUMN acemq.consumers.last_error_at IS 'when it happened';

-- The options are described once, on the table.
DO $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT format('COMMENT ON COLUMN acemq.consumers.%I IS %L', attname, col_description(t.attrelid, t.attnum))
        FROM pg_catalog.pg_attribute t JOIN pg_catalog.pg_attribute v USING (attname)
        WHERE t.attrelid = 'acemq.consumer'::regclass AND v.attrelid = 'acemq.consumers'::regclass
    LOOP
        EXECUTE command;
    END LOOP;
END
$$;
-- Dead letters as rows, for consumers with the option "dead_letters": "table".

-- As stored_key() in bgworker/handler/admit.c.
CREATE OR REPLACE FUNCTION acemq._scoped_key(scope text, key text) RETURNS text LANGUAGE sql STABLE AS $$
    -- Without a FROM clause, so that it is inlined.
    SELECT CASE WHEN scope = '' THEN '' ELSE scope || ':' END
        || CASE WHEN length(scope) + (scope <> '')::integer + length(key) <= 255 THEN key
                ELSE encode(sha256(convert_to(key, 'UTF8')), 'hex') END
$$;
COMMENT ON FUNCTION acemq._scoped_key IS 'internal: a consumer''s key as acemq.idempotency holds it';

-- A message may be delivered again after its row is committed, and two deliveries may run at once.  Its idempotency key
-- decides between them, as it does between two successes: a failure holds the key while it adds the row, and a success
-- holds it while it deletes the row.  So a message with a key takes effect once, or is one row.
--
-- A key that is missing or has expired is written and deleted again, because that makes every other writer of it wait.
-- The table may have been transferred together with the outbox.
CREATE OR REPLACE FUNCTION acemq._dead_letter_hold_key(key text, OUT has_taken_effect boolean) LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        INSERT INTO acemq.idempotency AS old (message_id, state, recorded_at, expires_at) VALUES ($1 #>> '{}', 'CLAIMED', now(), now())
        ON CONFLICT (message_id) DO UPDATE SET recorded_at = now() WHERE old.expires_at <= clock_timestamp() RETURNING true
        $q$, to_jsonb(key)) AS r (added boolean);
    SELECT bool_or(confirmed) IS TRUE INTO has_taken_effect FROM acemq._on_outbox(CASE WHEN FOUND
        THEN $q$ DELETE FROM acemq.idempotency WHERE message_id = $1 #>> '{}' RETURNING false $q$
        ELSE $q$ SELECT state = 'CONFIRMED' AND expires_at > clock_timestamp() FROM acemq.idempotency WHERE message_id = $1 #>> '{}' $q$
        END, to_jsonb(key)) AS r (confirmed boolean);
END $$;
COMMENT ON FUNCTION acemq._dead_letter_hold_key IS
    'internal: keeps others from writing an idempotency key until this transaction ends, and tells whether it is confirmed';

-- A row that is locked is being retried or discarded.  One of an earlier consumer of this name may be another role's.
CREATE OR REPLACE FUNCTION acemq._dead_letter_settle(consumer text, keys text[]) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.dead_letter WHERE key = ANY (keys)) THEN
        DELETE FROM acemq.dead_letter WHERE id = ANY (ARRAY(
            SELECT d.id FROM acemq.dead_letter d, acemq.consumer c
            WHERE key = ANY (keys) AND c.name = $1 COLLATE "C"
              AND (d.consumer = $1 AND (d.consumer_id = c.id OR d.run_as = c.run_as)) IS TRUE
            FOR UPDATE OF d SKIP LOCKED));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_settle IS 'internal: deletes the dead letters whose keys this transaction has confirmed';

-- Its arguments `properties` and `body` are those of the copy that would have gone to the dead-letter or parked queue.
-- The headers are edited here as acemq.replay() would edit them, so that a retry only has to add its time.
-- `key` is the stored idempotency key, if the attempt came as far as that.  The caller has checked that it may write for the consumer.
CREATE OR REPLACE FUNCTION acemq._dead_letter_add(
    consumer uuid, kind text, m acemq.message, error text, error_code text, error_context text, properties bytea, body bytea,
    key text = NULL)
RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    replays constant bigint := coalesce(substring(m.headers ->> 'acemq-replay-count' FROM '^[0-9]{1,18}$')::bigint, 0);
    removed constant text[] := '{x-acemq-error, x-acemq-attempt, acemq-error-code, acemq-error-context, acemq-failed-at,
                                 acemq-replayed-from, acemq-replayed-at, acemq-replay-count}';
    stamps constant bytea := acemq._amqp_header('x-acemq-attempt', 'I', int4send(1))
        || acemq._amqp_header('acemq-replayed-from', 'S', 'acemq.dead_letters')
        || acemq._amqp_header('acemq-replay-count', 'I', int4send(least(replays + 1, 2147483647)::integer));
    claim constant text := CASE WHEN substr(body, 1, 3) = decode('ac0101', 'hex') THEN encode(substr(body, 4, 129), 'escape') END;
    claimed_body bytea;
    c acemq.consumer;
BEGIN
    SELECT * INTO c FROM acemq.consumer t WHERE t.id = consumer AND t.dead_letters = 'table';
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    IF key IS NULL AND c.idempotency_key = 'id' THEN
        key := acemq._scoped_key(c.idempotency_scope, m.id);
    END IF;
    IF key IS NOT NULL THEN
        IF acemq._dead_letter_hold_key(key) THEN
            RETURN true;
        -- Another body is another message, which may be the correction of the first.
        ELSIF EXISTS (SELECT FROM acemq.dead_letter d WHERE d.key = key
                      AND (d.consumer = c.name AND (d.consumer_id = c.id OR d.run_as = c.run_as) AND d.body = body) IS TRUE) THEN
            RETURN true;
        END IF;
    END IF;
    -- A view on the store would keep its owner from altering it.
    IF claim IS NOT NULL THEN
        SELECT r.payload INTO claimed_body FROM acemq._on_outbox($q$
            SELECT payload::bytea FROM acemq.claim_check WHERE key = $1 ->> 'key' AND octet_length(payload) <= ($1 -> 'limit')::bigint
            $q$, jsonb_build_object('key', claim, 'limit', acemq._max_body_size())) AS r (payload bytea);
    END IF;
    -- If the received headers nearly fill a frame, ours give way.
    properties := coalesce(acemq._amqp_edit_headers(properties, removed, stamps),
                           acemq._amqp_edit_headers(properties, removed, ''), properties);
    LOOP
        INSERT INTO acemq.dead_letter (consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, attempts,
                                       error, error_code, error_context, headers, payload, properties, body, key, claim, claimed_body)
        VALUES (c.id, c.name, c.run_as, coalesce(m.queue, c.queue), kind, m.id, m.correlation_id, m.type, m.attempt,
                error, error_code, error_context, coalesce(m.headers, '{}'), m.payload, properties, body, key, claim, claimed_body)
        ON CONFLICT (id) DO NOTHING;
        IF FOUND THEN
            RETURN true;
        ELSIF NOT EXISTS (SELECT FROM acemq.dead_letter d WHERE d.id = currval('acemq.dead_letter_id_seq')) THEN
            RAISE triggered_data_change_violation USING HINT = 'Change the trigger so that it returns the row.',
                MESSAGE = 'a trigger on table acemq.dead_letter has kept a message from being added';
        END IF;
        -- Logical replication copies the rows, but not the sequence.
        PERFORM setval('acemq.dead_letter_id_seq', max(d.id)) FROM acemq.dead_letter d;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_add IS
    'internal: stores a dead letter, unless it is a duplicate; false if its consumer is gone or keeps its dead letters in queues';

-- A view calls functions with the reader's privileges, so it repeats the rule of _may_become().
DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.dead_letters WITH (security_barrier) AS
WITH own_roles AS (
    SELECT rolname FROM pg_catalog.pg_roles
    WHERE pg_catalog.pg_has_role(oid, CASE WHEN pg_catalog.current_setting('server_version_num')::integer >= 160000
                                           THEN 'SET' ELSE 'MEMBER' END))
SELECT d.id, d.consumer, d.queue, d.kind, d.message_id, d.correlation_id, d.type, d.payload,
       CASE WHEN d.claim IS NOT NULL THEN coalesce(d.claimed_body, d.body)
            WHEN pg_catalog.substr(d.body, 1, 3) = pg_catalog.decode('ac0100', 'hex') THEN pg_catalog.substr(d.body, 4)
            ELSE d.body END AS body,
       d.headers, d.attempts, d.error, d.error_code, d.error_context, d.failed_at
FROM acemq.dead_letter d
WHERE (SELECT pg_catalog.has_function_privilege('acemq.relay_pause()'::regprocedure, 'EXECUTE')
              OR pg_catalog.has_table_privilege('acemq.dead_letter'::regclass, 'SELECT'))
   OR d.consumer_id IN (SELECT c.id FROM acemq.consumer c WHERE c.run_as IN (TABLE own_roles))
   OR d.consumer_id NOT IN (SELECT c.id FROM acemq.consumer c) AND d.run_as IN (SELECT rolname::text FROM own_roles);
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;

COMMENT ON VIEW acemq.dead_letters IS
    'the dead-lettered and parked messages of consumers with "dead_letters": "table". An operator sees all, another role those of its consumers';
COMMENT ON COLUMN acemq.dead_letters.id IS 'the argument of dead_letter_retry() and dead_letter_discard()';
COMMENT ON COLUMN acemq.dead_letters.consumer IS 'the consumer that gave up on the message, which may have been dropped since';
COMMENT ON COLUMN acemq.dead_letters.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.dead_letters.kind IS 'dead_lettered or parked';
COMMENT ON COLUMN acemq.dead_letters.message_id IS 'the id of acemq.message';
COMMENT ON COLUMN acemq.dead_letters.correlation_id IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.type IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.payload IS 'the body as JSON; null if it could not be read as JSON when it failed';
COMMENT ON COLUMN acemq.dead_letters.body IS 'the bytes of the message, after redeeming a claim check from the table if that is within max_body_size';
COMMENT ON COLUMN acemq.dead_letters.headers IS 'the application''s headers, as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.attempts IS 'the number of the last attempt';
COMMENT ON COLUMN acemq.dead_letters.error IS 'why the consumer gave up';
COMMENT ON COLUMN acemq.dead_letters.error_code IS 'the SQLSTATE, if the last attempt raised an error';
COMMENT ON COLUMN acemq.dead_letters.error_context IS 'the functions in which that error was raised, innermost first';
COMMENT ON COLUMN acemq.dead_letters.failed_at IS 'when the consumer gave up';

CREATE OR REPLACE FUNCTION acemq._dead_letter_check_role(caller name, run_as name, id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF acemq._may_become(caller, run_as) IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for dead letter %s', id),
            HINT = 'You need the privilege set operator, or must be able to SET ROLE to the role of its consumer.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_check_role IS 'internal: raises an error unless the caller may act for a consumer''s role';

-- Of two sessions that take the same row, the second waits for the first, and then finds none.
CREATE OR REPLACE FUNCTION acemq._dead_letter_take(caller name, id bigint) RETURNS acemq.dead_letter LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    taken acemq.dead_letter;
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._refuse('22004', 'id', 'must not be null', 'Pass an id from the view acemq.dead_letters.');
    END IF;
    DELETE FROM acemq.dead_letter d WHERE d.id = id RETURNING d.* INTO taken;
    IF FOUND AND NOT acemq._is_operator(caller) THEN
        PERFORM acemq._dead_letter_check_role(
            caller, coalesce((SELECT c.run_as FROM acemq.consumer c WHERE c.id = taken.consumer_id), taken.run_as), id);
    END IF;
    RETURN taken;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_take IS 'internal: deletes and returns a dead letter that the caller may handle';

-- A consumer that was renamed has a successor on the same queue.  One whose state is still kept may have lost its name to another.
CREATE OR REPLACE FUNCTION acemq._dead_letter_destination(caller name, d acemq.dead_letter) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    c record;
BEGIN
    SELECT name, queue, run_as, stream_offset INTO c FROM acemq.consumer
    WHERE name = d.consumer
      AND NOT EXISTS (SELECT FROM acemq.former_consumer f WHERE f.consumer ->> 'id' = d.consumer_id::text AND NOT f.has_successor);
    IF NOT FOUND THEN
        SELECT name, queue, run_as, stream_offset INTO c FROM acemq.consumer WHERE queue = d.queue ORDER BY name LIMIT 1;
    END IF;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" of dead letter %s does not exist', d.consumer, d.id),
            HINT = format('Define it again, or another consumer of queue "%s", or call acemq.dead_letter_discard().', d.queue);
    ELSIF NOT acemq._is_operator(caller) THEN
        PERFORM acemq._dead_letter_check_role(caller, c.run_as, d.id);
    END IF;
    IF c.stream_offset IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('a retry of dead letter %s would append to stream "%s"', d.id, c.queue),
            DETAIL = 'All its readers would handle the message again.',
            HINT = 'Call the handler with the row''s payload, and acemq.dead_letter_discard() in the same transaction.';
    END IF;
    RETURN c.queue;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_destination IS 'internal: the queue to which the caller may retry a dead letter';

-- The new body goes on the wire as it is, never into the claim-check store.
CREATE OR REPLACE FUNCTION acemq._dead_letter_corrected(caller name, d acemq.dead_letter, payload jsonb) RETURNS acemq.dead_letter
    LANGUAGE plpgsql
AS $$
BEGIN
    d.body := convert_to(payload::text, 'UTF8');
    d.properties := acemq._amqp_describe_json(d.properties);
    IF octet_length(d.body) > acemq._max_body_size() THEN
        PERFORM acemq._refuse('54000', 'payload', 'is too large', 'Pass a smaller payload, or raise acemq.max_body_size.');
    ELSIF d.properties IS NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the headers of the message leave no room to describe a new payload',
            HINT = 'Send a new message, and remove this one with acemq.dead_letter_discard().';
    END IF;
    -- Nothing in the message shows that its payload is not the publisher's, so the log does.
    RAISE LOG 'acemq: role "%" (session user "%") retries message % of consumer "%" with a new payload',
        caller, session_user, coalesce(to_json(left(d.message_id, 255)), 'null'), d.consumer;
    RETURN d;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_corrected IS 'internal: a dead letter with another payload';

-- One statement may call this for every row of the table.  So nothing here starts a subtransaction or queues a trigger,
-- and the plans must not depend on how many rows the table had when the session first used it.
CREATE OR REPLACE FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
    queue text;
    stamp bytea;
BEGIN
    -- Only a warning, so that a statement can retry all other rows.
    IF EXISTS (SELECT FROM acemq.dead_letter r WHERE r.id = $2 AND starts_with(r.headers ->> 'acemq-reply-to', 'acemq.saga.')) THEN
        PERFORM acemq._warn(format('dead letter %s is the request of a saga, and was not sent again', id),
            detail => 'Its run has already repeated or compensated the step.',
            hint => 'Remove it with acemq.dead_letter_discard().  acemq.saga_retry() repeats a failed compensation.');
        RETURN false;
    END IF;
    d := acemq._dead_letter_take(caller, id);
    IF d.id IS NULL THEN
        RETURN false;
    END IF;
    queue := acemq._dead_letter_destination(caller, d);
    IF payload IS NOT NULL THEN
        d := acemq._dead_letter_corrected(caller, d, payload);
    END IF;
    -- As remove_deaths() in src/queue/replay.c.  A row of 0.8.0 may have its first route only there.
    IF jsonb_exists(d.headers, 'x-death')
       AND position(acemq._amqp_header('x-acemq-original-exchange', 'S', 'acemq.dlx') IN d.properties) = 0 THEN
        d.properties := coalesce(acemq._amqp_edit_headers(d.properties, '{x-death}', ''), d.properties);
    END IF;
    stamp := convert_to(to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24":"MI":"SS.MS"Z"'), 'UTF8');
    PERFORM acemq._outbox_add_copy(queue, d.message_id, coalesce(
        acemq._amqp_edit_headers(d.properties, '{}', acemq._amqp_header('acemq-replayed-at', 'S', stamp)), d.properties), d.body);
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_retry IS 'internal: dead_letter_retry() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb = NULL) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_retry(current_user::acemq._caller, id, payload);
COMMENT ON FUNCTION acemq.dead_letter_retry IS
    'moves a row of acemq.dead_letters through the outbox to its consumer''s queue, with a corrected payload if one is given. Returns false if there is no such row';

CREATE OR REPLACE FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN (acemq._dead_letter_take(caller, id)).id IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_discard IS 'internal: dead_letter_discard() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_discard(id bigint) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_discard(current_user::acemq._caller, id);
COMMENT ON FUNCTION acemq.dead_letter_discard IS 'deletes a row of acemq.dead_letters. Returns false if there is no such row';

-- As is_refusal() in core/verdict/verdict.c.  A request that had expired, or had no reply address, has no SQLSTATE.
CREATE OR REPLACE FUNCTION acemq._is_refusal(error_code text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT pg_catalog.left(error_code, 2) NOT IN ('0A', '3F', '40', '42', '53', '55', '57', '58', 'XX')
       AND error_code <> '23502'
$$;
COMMENT ON FUNCTION acemq._is_refusal IS 'internal: whether a responder''s error is an answer, and no fault of its code or server';
-- The state that outlives a definition.
--
-- When a deploy removes a consumer or a saga, its state becomes a row of acemq.former_consumer: the pause, the queues
-- that it had to finish, its stream position, and the versions of the saga.  Dead letters, idempotency keys and finished
-- runs stay in their own tables.  The row belongs to the role that the consumer ran as.  It lasts until a consumer
-- inherits it (successor.sql), the saga is defined again, or somebody drops it.

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.former_consumers AS
SELECT f.id, f.name, f.run_as, c.queue, c.handler, c.idempotency_scope, c.deploy, f.removed_at, c.paused, c.moving_from,
       (f.stream_state ->> 'handled')::bigint AS stream_position, f.saga_name AS saga
FROM acemq.former_consumer f,
     pg_catalog.jsonb_to_record(f.consumer)
     AS c (queue text, handler text, idempotency_scope text, deploy text, paused boolean, moving_from text[]);
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
COMMENT ON VIEW acemq.former_consumers IS 'the consumers and sagas that a deploy has removed, with the state that is kept for their return';
COMMENT ON COLUMN acemq.former_consumers.id IS 'the argument of former_consumer_drop()';
COMMENT ON COLUMN acemq.former_consumers.name IS 'of the consumer';
COMMENT ON COLUMN acemq.former_consumers.run_as IS 'the role that it ran as; only a consumer of this role gets the state';
COMMENT ON COLUMN acemq.former_consumers.queue IS 'the queue or stream that it read';
COMMENT ON COLUMN acemq.former_consumers.handler IS 'the function that it called';
COMMENT ON COLUMN acemq.former_consumers.idempotency_scope IS 'the prefix of its idempotency keys';
COMMENT ON COLUMN acemq.former_consumers.deploy IS 'the deploy that it belonged to';
COMMENT ON COLUMN acemq.former_consumers.removed_at IS 'when it was removed';
COMMENT ON COLUMN acemq.former_consumers.paused IS 'whether it was paused';
COMMENT ON COLUMN acemq.former_consumers.moving_from IS 'the earlier queues that it had not finished';
COMMENT ON COLUMN acemq.former_consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.former_consumers.saga IS 'of a saga: the name under which acemq.sagas lists its finished runs';

-- ---- consumers ----

-- Deleting the position waits for a handler that is advancing it, and keeps later ones from committing.
CREATE OR REPLACE FUNCTION acemq._keep_state(c acemq.consumer, has_successor boolean) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1
AS $$
DECLARE
    stream_state jsonb;
BEGIN
    DELETE FROM acemq.consumer_position p WHERE p.consumer = c.id RETURNING to_jsonb(p) INTO stream_state;
    IF has_successor AND stream_state IS NULL THEN
        RETURN;
    END IF;
    c.paused := c.paused AND NOT has_successor;
    DELETE FROM acemq.former_consumer f
    WHERE f.name = c.name AND f.run_as = c.run_as AND f.consumer ->> 'queue' = c.queue AND f.saga_name IS NULL;
    INSERT INTO acemq.former_consumer (name, run_as, consumer, stream_state, has_successor)
    VALUES (c.name, c.run_as, to_jsonb(c), stream_state, has_successor);
END
$$;
COMMENT ON FUNCTION acemq._keep_state IS 'internal: keeps the state of a consumer that is removed, or that leaves its stream';

CREATE OR REPLACE FUNCTION acemq._consumer_removed(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF (acemq._open_deploy()).is_ending THEN
        PERFORM acemq._keep_state(c, has_successor => false);
    ELSE
        -- Only its own positions in other streams.  Another row of its name is not its state, or it would have got it.
        DELETE FROM acemq.former_consumer WHERE name = c.name AND run_as = c.run_as AND has_successor;
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_removed IS 'internal: keeps the state of a consumer that deploy_end() drops, and deletes it otherwise';

CREATE OR REPLACE FUNCTION acemq._warn_of_kept_state(c acemq.consumer) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN f.run_as <> c.run_as THEN acemq._warn(
        format('consumer "%s" does not get the state that is kept for role "%s"', c.name, f.run_as),
        format('To get it, drop the consumer, define it with "run_as": %s, and change the role afterwards.  '
               'Otherwise delete the state: see acemq.former_consumers.', to_json(f.run_as)))
    ELSE acemq._warn(
        format('consumer "%s" does not get the state that is kept for "%s", which had its %s but another queue and handler',
               c.name, f.name, CASE WHEN f.name = c.name THEN 'name' ELSE 'idempotency_scope' END),
        format('To get it, drop the consumer, and first define it with queue "%s" or handler %s.  Otherwise delete the state: %s',
               f.consumer ->> 'queue', f.consumer ->> 'handler', acemq._statement('former_consumer_drop', acemq._literal(f.id::text)))) END
    FROM acemq.former_consumer f
    WHERE CASE WHEN f.name <> c.name AND f.consumer ->> 'idempotency_scope' IS DISTINCT FROM nullif(c.idempotency_scope, '') THEN false
               WHEN f.run_as <> c.run_as THEN NOT EXISTS (SELECT FROM acemq.former_consumer WHERE name = c.name AND run_as = c.run_as)
               ELSE NOT (f.has_successor OR acemq._is_same_consumer(c, jsonb_populate_record(NULL::acemq.consumer, f.consumer))) END
$$;
COMMENT ON FUNCTION acemq._warn_of_kept_state IS 'internal: warns of kept state that shares only a name or a scope with a new consumer';

CREATE OR REPLACE FUNCTION acemq._warn_of_kept_queue(c acemq.consumer, is_new boolean) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn_of_foreign_messages(c.name, f.name, c.queue) FROM acemq.former_consumer f
    WHERE CASE WHEN f.consumer ->> 'queue' = c.queue OR jsonb_exists(f.consumer -> 'moving_from', c.queue)
               THEN c.stream_offset IS NULL AND NOT f.has_successor AND f.consumer ->> 'handler' <> c.handler
                    AND NOT (is_new AND acemq._is_same_consumer(c, jsonb_populate_record(NULL::acemq.consumer, f.consumer))) END
$$;
COMMENT ON FUNCTION acemq._warn_of_kept_queue IS 'internal: warns that a consumer gets the queue of another one that was removed earlier';

CREATE OR REPLACE FUNCTION acemq._consumer_added(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    -- Whoever has the consumer "saga:NAME" sees the runs of that name, and their keys would count for its own.
    FOR f IN SELECT * FROM acemq.former_consumer WHERE 'saga:' || saga_name = c.name FOR UPDATE LOOP
        PERFORM acemq._rename_kept_runs(f, f.saga_name || ' ' || gen_random_uuid()) WHERE f.run_as <> c.run_as OR f.name <> c.name;
    END LOOP;

    PERFORM acemq._warn_of_kept_state(c), acemq._warn_of_kept_queue(c, is_new => true);
    IF c.mode <> 'saga' THEN
        PERFORM acemq._inherit_by_hand(c.name, NULL);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_added IS 'internal: gives a new consumer the state that is kept for it, and warns of the state of others';

-- ---- sagas ----

CREATE OR REPLACE FUNCTION acemq._rename_kept_runs(f acemq.former_consumer, new_name text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    UPDATE acemq.saga_run SET name = new_name WHERE f.saga_name <> new_name AND name = f.saga_name;
    UPDATE acemq.former_consumer SET saga_name = new_name WHERE id = f.id;
$$;
COMMENT ON FUNCTION acemq._rename_kept_runs IS 'internal: gives the finished runs of a removed saga another name';

-- Called when the saga's consumer has just been created.
CREATE OR REPLACE FUNCTION acemq._restore_saga(saga text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    SELECT k.* INTO f FROM acemq.former_consumer k JOIN acemq.consumer c ON c.name = k.name AND c.run_as = k.run_as
    WHERE k.name = 'saga:' || saga AND k.saga_name IS NOT NULL
    ORDER BY k.saga_name = saga DESC, k.removed_at DESC LIMIT 1 FOR UPDATE OF k;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    PERFORM acemq._rename_kept_runs(f, saga);
    INSERT INTO acemq.saga SELECT * FROM jsonb_populate_recordset(NULL::acemq.saga, f.saga_versions);
    PERFORM acemq._inherit_pause(f.name, f.name, is_stated => false) WHERE f.consumer @> '{"paused": true}';
    DELETE FROM acemq.former_consumer WHERE id = f.id;
END
$$;
COMMENT ON FUNCTION acemq._restore_saga IS 'internal: gives a saga that is defined again its versions, its runs and its pause';

-- ---- deleting ----

CREATE OR REPLACE FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._refuse('22004', 'id', 'must not be null', 'Pass an id from the view acemq.former_consumers.');
    END IF;
    DELETE FROM acemq.former_consumer t WHERE t.id = _former_consumer_drop.id RETURNING t.* INTO f;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF NOT (acemq._is_operator(caller) OR acemq._may_become(caller, f.run_as::name)) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for former consumer "%s"', f.name),
            HINT = format('You need the privilege set operator, or must be able to SET ROLE to "%s".', f.run_as);
    END IF;
    DELETE FROM acemq.saga_run WHERE f.saga_name IS NOT NULL AND name = f.saga_name;
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._former_consumer_drop IS 'internal: former_consumer_drop() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.former_consumer_drop(id uuid) RETURNS boolean
    LANGUAGE sql RETURN acemq._former_consumer_drop(current_user::acemq._caller, id);
COMMENT ON FUNCTION acemq.former_consumer_drop IS
    'deletes a row of acemq.former_consumers, and the finished runs of its saga. Returns false if there is no such row';
-- What a handler takes and what it returns.

COMMENT ON TYPE acemq.ack IS 'a handler''s decision; made by accept(), retry(), postpone(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, postpone, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why it is not accepted; for postpone, the delay in seconds';

CREATE OR REPLACE FUNCTION acemq.accept() RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('accept', NULL)::acemq.ack;
COMMENT ON FUNCTION acemq.accept() IS 'for a handler to return: commit the work and acknowledge the message';

CREATE OR REPLACE FUNCTION acemq.retry(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('retry', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.retry(text) IS 'for a handler to return: roll back and follow the retry policy';

-- The delay travels in the attribute reason: a third attribute would break handlers that build an ack with ROW().
CREATE OR REPLACE FUNCTION acemq.postpone(delay interval) RETURNS acemq.ack
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    seconds constant numeric := extract(epoch FROM delay);
BEGIN
    IF delay IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "delay" must not be null', HINT = 'Pass an interval.';
    ELSIF seconds NOT BETWEEN 0 AND 36525 * 86400.0 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "delay" is out of range',
            HINT = 'Pass an interval between 0 and 100 years.';
    END IF;
    RETURN ROW('postpone'::text, trim_scale(seconds) || ' s');
END $$;
COMMENT ON FUNCTION acemq.postpone(interval) IS
    'for a handler to return: roll back and get the message again after the delay, without spending an attempt';

CREATE OR REPLACE FUNCTION acemq.reject(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('reject', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.reject(text) IS 'for a handler to return: roll back and dead-letter the message now';

CREATE OR REPLACE FUNCTION acemq.park(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('park', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.park(text) IS 'for a handler to return: roll back and park the message, which no retry can help';

CREATE OR REPLACE FUNCTION acemq.make_message(
    payload jsonb, id text DEFAULT gen_random_uuid()::text, type text DEFAULT NULL, version integer DEFAULT 1,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, attempt integer DEFAULT 1,
    first_seen timestamptz DEFAULT clock_timestamp(), origin text DEFAULT NULL, exchange text DEFAULT '',
    routing_key text DEFAULT '', queue text DEFAULT NULL, redelivered boolean DEFAULT false,
    content_type text DEFAULT 'application/json', reply_to text DEFAULT NULL, error text DEFAULT NULL,
    stream_offset bigint DEFAULT NULL, headers jsonb DEFAULT NULL, properties jsonb DEFAULT NULL,
    body bytea DEFAULT NULL
) RETURNS acemq.message
    LANGUAGE sql STABLE PARALLEL SAFE
    RETURN ROW(id, coalesce(type, nullif(routing_key, ''), 'message'), version, coalesce(correlation_id, id),
               causation_id, attempt, first_seen, origin, exchange, routing_key, queue, redelivered, content_type,
               reply_to, error, stream_offset, coalesce(headers, '{}'), coalesce(properties, '{}'),
               coalesce(body, convert_to(payload::text, 'UTF8'), ''), payload)::acemq.message;
COMMENT ON FUNCTION acemq.make_message IS 'builds a message, to call a handler in a test without a broker';
-- Which consumer inherits the state of a removed one (former_consumer.sql), and what it gets.
--
-- A removed consumer has one successor, which finishes its queues and gets its dead letters, pause and stream position.
-- A consumer can succeed several, which is a merge.  In a split, the other new consumers get the pause and the position.
--
-- State that an earlier deploy has left returns only to the same consumer.  The deploy that removes a consumer can also
-- pass its state to another one.  Only there can state change its role, because the caller has then acted for both roles.

CREATE OR REPLACE FUNCTION acemq._warn_of_foreign_messages(consumer text, old_consumer text, queue text) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('consumer "%s" may get messages that were meant for "%s", from queue "%s"', consumer, old_consumer, queue),
        format('Its handler must accept them, unless that queue is empty.  If "%s" is unrelated, give it a queue, and an '
               'idempotency_scope, that "%s" did not have.', consumer, old_consumer))
$$;
COMMENT ON FUNCTION acemq._warn_of_foreign_messages IS 'internal: warns that a handler may get the backlog of another one';

-- `newly` is false if the queue had such a binding all along, and so got copies of the old queue's messages.
CREATE OR REPLACE FUNCTION acemq._binding_heirs(deploy text, old_queues text[]) RETURNS TABLE (old_queue text, queue text, newly boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT one ->> 'queue', other ->> 'queue', bool_or(other @> '{"is_newcomer": true}')
    FROM acemq._overlapping(
        ARRAY(SELECT before FROM acemq.deploy_item WHERE deploy = $1 AND kind = 'binding' AND before ->> 'queue' = ANY (old_queues)),
        ARRAY(SELECT definition || jsonb_build_object('is_newcomer', is_newcomer)
              FROM acemq.declaration d JOIN acemq.deploy_item i USING (kind, name)
              WHERE i.deploy = $1 AND kind = 'binding' AND definition @> '{"bound": true}' AND old_queues <> '{}'))
    GROUP BY 1, 2
$$;
COMMENT ON FUNCTION acemq._binding_heirs IS 'internal: the queues of the open deploy that get messages which these got before it';

CREATE OR REPLACE FUNCTION acemq._is_same_consumer(c acemq.consumer, old acemq.consumer) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT c.run_as = old.run_as AND (c.name = old.name OR c.idempotency_scope = old.idempotency_scope AND c.idempotency_scope <> '')
       AND (c.queue = old.queue OR c.handler = old.handler)
$$;
COMMENT ON FUNCTION acemq._is_same_consumer IS 'internal: whether a new consumer is one that an earlier deploy has removed';

-- `items` are the consumers that have been named, and those that the same deploy has removed.  The best pairs come first.
--
--   is_merge    the pair counts even if the consumer is not new, or has a better predecessor
--   is_split    the consumer gets the pause and the position even if another one is the successor
--   is_stated   the file says that this consumer replaces just that one, so nothing is a guess
--   was_beside  the consumer has been reading the same queue
CREATE OR REPLACE FUNCTION acemq._succession_pairs(items acemq.deploy_item[])
RETURNS TABLE (heir text, former acemq.former_consumer, is_new boolean, is_merge boolean, is_split boolean, is_stated boolean,
               was_beside boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH removed AS MATERIALIZED (
        SELECT name, before FROM unnest(items) i
        WHERE NOT is_named AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.name = i.name)),
    kept AS MATERIALIZED (
        SELECT f, (f).id, in_deploy, jsonb_populate_record(NULL::acemq.consumer, (f).consumer) AS old FROM (
            SELECT f, removed_at = now() AND NOT has_successor AND name IN (SELECT name FROM removed)
            FROM acemq.former_consumer f WHERE saga_name IS NULL
            UNION ALL
            -- The file itself has dropped it, so only its queues and dead letters are left.
            SELECT (md5(name)::uuid, now(), false, name, before ->> 'run_as', before, NULL, NULL, NULL)::acemq.former_consumer, true
            FROM removed WHERE name NOT IN (SELECT name FROM acemq.former_consumer WHERE removed_at = now() AND NOT has_successor)
        ) AS k (f, in_deploy)),
    named AS MATERIALIZED (
        SELECT c, i.before ->> 'queue' AS queue_before FROM unnest(items) i JOIN acemq.consumer c USING (name)
        WHERE i.is_named AND c.mode <> 'saga'),
    pair AS MATERIALIZED (
        SELECT (c).name, (c).queue, id, (old).queue AS old_queue, in_deploy, same.*, rule.*,
               queue_before IS NULL OR same_stream AND (c).stream_offset IS NOT NULL AND queue_before <> (c).queue AS is_new,
               (same_queue OR same_stream) AND queue_before IS NOT DISTINCT FROM (c).queue AS was_beside
        FROM named, kept,
             -- A stream has any number of readers, so it does not identify one.
             LATERAL (VALUES ((old).run_as = (c).run_as, (old).name = (c).name, (old).handler = (c).handler,
                              (old).idempotency_scope = (c).idempotency_scope AND (c).idempotency_scope <> '',
                              (old).queue = (c).queue AND (old).stream_offset IS NULL,
                              (old).queue = (c).queue AND (old).stream_offset IS NOT NULL))
                 AS same (same_role, same_name, same_handler, same_scope, same_queue, same_stream),
             LATERAL (VALUES (in_deploy AND same_scope, in_deploy AND same_queue, in_deploy AND same_role AND same_handler))
                 AS rule (takes_scope, takes_queue, takes_handler)
        WHERE takes_scope OR takes_queue OR takes_handler
           OR acemq._is_same_consumer(c, old) AND (same_stream OR NOT (f).has_successor)),
    judged AS MATERIALIZED (
        SELECT pair.*, takes_bindings,
               takes_queue OR takes_bindings AND (takes_scope OR same_handler) OR takes_scope AND (is_new OR same_handler) AS is_merge,
               takes_scope OR takes_bindings AND same_handler AS is_split
        FROM pair LEFT JOIN acemq._binding_heirs((items[1]).deploy, ARRAY(SELECT before ->> 'queue' FROM removed)) USING (old_queue, queue),
             LATERAL (VALUES ((in_deploy AND (newly OR same_scope AND newly IS NOT NULL)) IS TRUE)) AS rule (takes_bindings))
    SELECT name, f, is_new, is_merge, is_split,
           takes_scope AND is_new AND count(*) FILTER (WHERE is_merge) OVER (PARTITION BY name) = 1, was_beside
    FROM judged JOIN kept USING (id) WHERE is_new OR is_merge
    ORDER BY same_name OR same_scope DESC, same_queue OR same_stream DESC, same_handler DESC, takes_bindings DESC,
             (f).removed_at DESC, same_name DESC, is_new DESC, name, (f).name
$$;
COMMENT ON FUNCTION acemq._succession_pairs IS 'internal: the consumers that could inherit from removed ones';

CREATE OR REPLACE FUNCTION acemq._inherit_pause(heir text, old_name text, is_stated boolean) RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.consumer SET paused = true WHERE name = heir AND NOT paused;
    IF FOUND THEN
        RETURN NEXT format('it is paused, as "%s" was', old_name);
        PERFORM acemq._warn(format('consumer "%s" is paused, as "%s" was when it was removed', heir, old_name),
                            format('If it is to run, call this after the commit: %s',
                                   acemq._statement('consumer_resume', acemq._literal(heir))))
        WHERE NOT is_stated;
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit_pause IS 'internal: pauses a consumer because its predecessor was paused, and returns a note on that';

CREATE OR REPLACE FUNCTION acemq._warn_of_position(heir text, old_name text, p acemq.consumer_position) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('consumer "%s" continues %s in stream "%s", at the position of "%s", and does not begin at "%s"', heir,
               coalesce('after offset ' || p.handled, 'from ' || p.start), queue, old_name, stream_offset),
        format('If it is to begin anew, as when you rebuild its table, run this once before acemq.deploy_end() or the commit: %s',
               acemq._statement('consumer_seek', acemq._literal(heir), acemq._literal(stream_offset))))
    FROM acemq.consumer
    WHERE name = heir AND (p.handled IS NOT NULL OR p.error IS NOT NULL OR p.start <> acemq._stream_start(stream_offset))
$$;
COMMENT ON FUNCTION acemq._warn_of_position IS 'internal: warns that a reader has inherited a position';

-- A position that the consumer has already, or that the file has set with consumer_seek(), stays.
--
-- A fingerprint depends on the reader's id, so the heir takes that id.  If another consumer has it, the heir gets the
-- fingerprint 1, which core/receiver/stream.c takes for any message.
CREATE OR REPLACE FUNCTION acemq._inherit_position(heir text, p acemq.consumer_position) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    own_id constant uuid := (SELECT id FROM acemq.consumer WHERE name = heir);
BEGIN
    IF p.consumer IS NULL OR EXISTS (SELECT FROM acemq.consumer_position WHERE consumer = own_id) THEN
        RETURN false;
    ELSIF EXISTS (SELECT FROM acemq.consumer WHERE id = p.consumer AND name <> heir) THEN
        p.consumer := own_id;
        p.fingerprint := CASE WHEN p.fingerprint IS NOT NULL THEN 1 END;
    ELSIF p.consumer <> own_id THEN
        UPDATE acemq.consumer SET id = p.consumer WHERE name = heir;
        UPDATE acemq.dead_letter SET consumer_id = p.consumer WHERE consumer = heir AND consumer_id = own_id;
    END IF;
    INSERT INTO acemq.consumer_position (consumer, handled, fingerprint, start, error)
    VALUES (p.consumer, p.handled, p.fingerprint, p.start, p.error);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._inherit_position IS 'internal: lets a reader continue where a removed one stopped; false if it does not';

CREATE OR REPLACE FUNCTION acemq._inherit(heir text, f acemq.former_consumer, is_successor boolean, is_stated boolean)
RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    old constant acemq.consumer := jsonb_populate_record(NULL::acemq.consumer, f.consumer);
    p constant acemq.consumer_position := jsonb_populate_record(NULL::acemq.consumer_position, f.stream_state);
    has_position boolean := false;
    c acemq.consumer;
BEGIN
    IF EXISTS (SELECT FROM acemq.consumer WHERE name = heir AND queue = old.queue AND stream_offset IS NOT NULL) THEN
        has_position := acemq._inherit_position(heir, p);
        PERFORM acemq._warn_of_position(heir, old.name, p) WHERE has_position AND NOT is_stated;
    END IF;
    SELECT * INTO c FROM acemq.consumer WHERE name = heir;

    IF is_successor AND old.name <> c.name THEN
        RETURN NEXT format('it replaces consumer "%s"', old.name);
    END IF;
    IF has_position AND p.handled IS NOT NULL THEN
        RETURN NEXT format('it continues after offset %s', p.handled);
    ELSIF NOT has_position AND p.consumer IS NOT NULL AND old.queue = c.queue
          -- A position that this transaction has set with consumer_seek() is meant.
          AND NOT EXISTS (SELECT FROM acemq.consumer_position WHERE consumer = c.id AND handled IS NULL AND epoch >= txid_current()) THEN
        RETURN NEXT acemq._warn(
            format('consumer "%s" keeps its own position in stream "%s", not that of "%s"', c.name, c.queue, old.name),
            'It may repeat or skip messages.  To move it, see acemq.former_consumers and call acemq.consumer_seek().');
    END IF;
    RETURN QUERY SELECT acemq._inherit_pause(heir, old.name, is_stated) WHERE old.paused;
    RETURN QUERY SELECT acemq._inherit_stop(heir, old);
    IF NOT is_successor THEN
        RETURN;
    END IF;

    UPDATE acemq.dead_letter SET consumer = c.name, consumer_id = c.id
    WHERE NOT f.has_successor AND consumer = old.name AND (consumer_id = old.id OR run_as = old.run_as)
      AND consumer_id NOT IN (SELECT id FROM acemq.consumer WHERE name <> heir
                              UNION ALL
                              SELECT (k.consumer ->> 'id')::uuid FROM acemq.former_consumer k WHERE k.id <> f.id AND NOT k.has_successor);
    -- A position is valid only in its own stream, and stays for a rollback.
    IF has_position OR f.stream_state IS NULL THEN
        DELETE FROM acemq.former_consumer WHERE id = f.id;
    ELSE
        UPDATE acemq.former_consumer SET has_successor = true, consumer = consumer || '{"paused": false}' WHERE id = f.id;
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit(text, acemq.former_consumer, boolean, boolean) IS
    'internal: gives a consumer the state of a removed one, and returns notes on that';

-- `old` is a consumer's own earlier definition, or a predecessor.  `since` and `rank` say how recent and how close it is.
CREATE OR REPLACE FUNCTION acemq._choose_successors(items acemq.deploy_item[])
RETURNS TABLE (heir text, old jsonb, since timestamptz, rank integer, note text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    pair record;
    f acemq.former_consumer;
    inherited uuid[] := '{}';
    heirs text[] := '{}';
    is_first boolean;
    is_successor boolean;
BEGIN
    RETURN QUERY SELECT name::text, before, timestamptz 'infinity', 0, NULL FROM unnest(items) WHERE is_named AND before IS NOT NULL;
    IF NOT EXISTS (TABLE acemq.former_consumer) AND NOT EXISTS (SELECT FROM unnest(items) WHERE NOT is_named) THEN
        RETURN;
    END IF;
    PERFORM FROM acemq.former_consumer WHERE id IN (SELECT (former).id FROM acemq._succession_pairs(items)) ORDER BY id FOR UPDATE;

    FOR pair IN SELECT * FROM acemq._succession_pairs(items) LOOP
        f := pair.former;
        is_first := pair.is_new AND pair.heir <> ALL (heirs);
        is_successor := f.id <> ALL (inherited);
        CONTINUE WHEN NOT CASE WHEN is_successor THEN is_first OR pair.is_merge ELSE is_first AND pair.is_split END;
        IF pair.was_beside THEN
            f.consumer := f.consumer || '{"paused": false, "stopped": null}';
        END IF;
        heir := pair.heir;
        heirs := heirs || heir;
        inherited := inherited || f.id;
        old := CASE WHEN is_successor THEN f.consumer END;
        since := f.removed_at;
        rank := cardinality(heirs);
        note := (SELECT string_agg(n, '; ') FROM acemq._inherit(heir, f, is_successor, pair.is_stated) n);
        RETURN NEXT;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._choose_successors IS 'internal: hands kept state to its heirs, and returns what each consumer was before';

-- For each consumer, the result has `was`, its predecessors and earlier definition, and `note` for deploy_end().
--
-- `was` is in the order of the age of their messages.  An ordered consumer that is split off waits, paused, for the
-- backlog of the other one.  So when that deploy is rolled back, the paused one has the newest messages.
CREATE OR REPLACE FUNCTION acemq._succeed(items acemq.deploy_item[]) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    h record;
    result jsonb := '{}';
BEGIN
    FOR h IN SELECT heir, string_agg(note, '; ' ORDER BY rank) AS note,
                    jsonb_agg(old ORDER BY since = now() AND old @> '{"paused": true}' AND old ->> 'ordered_by' IS NOT NULL, since, rank DESC)
                        FILTER (WHERE old IS NOT NULL) AS was
             FROM acemq._choose_successors(items) GROUP BY heir ORDER BY heir LOOP
        result := result || jsonb_build_object(h.heir, jsonb_build_object('was', coalesce(h.was, '[]'), 'note', concat_ws('; ', h.note, (
            SELECT string_agg(note, '; ') FROM acemq.consumer c, acemq._begin_move(c, h.was) note
            WHERE c.name = h.heir AND h.was IS NOT NULL))));
    END LOOP;
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._succeed IS 'internal: lets consumers inherit from removed ones, and begins their moves';

-- A deploy waits until its end, when it knows what it has removed.
CREATE OR REPLACE FUNCTION acemq._inherit_by_hand(name text, before jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    items constant acemq.deploy_item[] := ARRAY[(NULL, 'consumer', name, true, before, false)::acemq.deploy_item];
BEGIN
    IF (acemq._open_deploy()).name IS NULL AND EXISTS (SELECT FROM acemq._succession_pairs(items) WHERE is_new) THEN
        PERFORM acemq._undo_stand_ins();
        PERFORM acemq._succeed(items);
        PERFORM acemq._make_stand_ins();
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit_by_hand IS 'internal: gives kept state to a consumer that is defined outside a deploy';
-- The table acemq.state, which has a row for each published id.  That row is also the id's lock.
--
-- The writers of a user's table have no privilege on it, so these functions are SECURITY DEFINER.
-- They never read the source, because that would run its owner's code.

CREATE OR REPLACE FUNCTION acemq._state_clock() RETURNS bigint LANGUAGE sql
    RETURN extract(epoch FROM clock_timestamp()) * 1000000;
COMMENT ON FUNCTION acemq._state_clock IS 'internal: the time in microseconds, as in a revision';

-- This writes the row even if nothing will be sent, so that a writer with an older snapshot gets
-- 40001.  It returns null instead if the current statement has already noted this `reading`: see
-- state_trigger().  The time tells apart equal transaction ids of a restored database.
CREATE OR REPLACE FUNCTION acemq._state_lock(name text, id text, reading jsonb) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    revision bigint;
BEGIN
    INSERT INTO acemq.state AS s (name, id, read_in, reads)
    VALUES (name, id, concat(pg_current_xact_id(), ' ', extract(epoch FROM statement_timestamp())),
            reading)
    ON CONFLICT ON CONSTRAINT state_pkey DO UPDATE
    SET read_in = excluded.read_in,
        reads = coalesce(CASE WHEN s.read_in = excluded.read_in THEN s.reads || reading END, reading)
    WHERE (s.read_in = excluded.read_in AND s.reads @> reading) IS NOT TRUE
    RETURNING s.revision INTO revision;
    RETURN revision;
END $$;
COMMENT ON FUNCTION acemq._state_lock IS 'internal: locks an id, and returns its last revision';

-- A channel is a version, a source and an exchange.  Each has its own digest, so that none
-- suppresses another's message.  A digest suppresses one only if all subscribers got that row.  So
-- the first row that goes to single queues is noted as "queue DIGEST", and one that differs from
-- what others got as "mixed".  The clock keeps revisions ascending when a restore has lost the last.
CREATE OR REPLACE FUNCTION acemq._state_stamp(
    name text, id text, channel text, digest text, is_for_all boolean, is_forced boolean)
RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    revision bigint;
BEGIN
    UPDATE acemq.state s
    SET revision = greatest(s.revision + 1, acemq._state_clock()),
        deleted_at = CASE WHEN digest = 'deleted' THEN coalesce(s.deleted_at, clock_timestamp()) END,
        digests = s.digests || jsonb_build_object(channel, CASE
            WHEN is_for_all OR s.digests ->> channel = digest THEN digest
            WHEN s.digests ->> channel <> 'queue ' || digest THEN 'mixed'
            ELSE 'queue ' || digest END)
    WHERE s.name = name AND s.id = id
      AND (is_forced OR s.digests ->> channel IS DISTINCT FROM digest)
    RETURNING s.revision INTO revision;
    RETURN revision;
END $$;
COMMENT ON FUNCTION acemq._state_stamp IS
    'internal: gives a locked id its next revision; null if the channel has last sent this digest';

-- Unlike a cast to regclass, this needs no privilege on the schema.
CREATE OR REPLACE FUNCTION acemq._state_relation(qualified_name text) RETURNS regclass
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT c.oid
    FROM parse_ident(qualified_name) part, pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE nspname = part[1]::name AND relname = part[2]::name
$$;
COMMENT ON FUNCTION acemq._state_relation IS 'internal: the table or view of that name, or null';

-- Whether a locked id, for which the channel's source has no row, must not be sent as deleted.  That
-- is so if it was never sent, or if it is another source's, as with a schema for each tenant.
--
-- A source with both another version and another exchange has other subscribers.  One with the same
-- of both may be the view that this one has replaced, so it counts only while all rows are sent.
CREATE OR REPLACE FUNCTION acemq._state_spare(name text, id text, channel text, is_forced boolean)
RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    parts constant text := '^([0-9]+) (("[^"]*"|[^" ])+) (.*)$'; -- 2 is the source, 4 the exchange
BEGIN
    DELETE FROM acemq.state s WHERE s.name = name AND s.id = id AND s.revision = 0;
    IF NOT FOUND THEN
        UPDATE acemq.state s SET digests = s.digests - channel
        WHERE s.name = name AND s.id = id AND s.digests - channel <> '{}' AND EXISTS (
            SELECT FROM jsonb_each_text(s.digests) sent, regexp_match(sent.key, parts) other,
                        regexp_match(channel, parts) own
            WHERE sent.value NOT LIKE '%deleted' AND other[2] <> own[2]
              AND acemq._state_relation(other[2]) IS NOT NULL
              AND CASE WHEN (other[1], other[4]) = (own[1], own[4]) THEN is_forced
                       ELSE (other[1] = own[1] OR other[4] = own[4])
                            AND coalesce(s.digests ->> channel, 'deleted') LIKE '%deleted' END);
    END IF;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq._state_spare IS
    'internal: whether an id without a row was never sent, or was sent by another source';

CREATE OR REPLACE FUNCTION acemq._state_ids(name text) RETURNS SETOF text
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
    SELECT id FROM acemq.state s WHERE s.name = $1 COLLATE "C"
$$;
COMMENT ON FUNCTION acemq._state_ids IS 'internal: the ids that have been sent under a name';

CREATE OR REPLACE FUNCTION acemq._state_was_sent(name text, channel text) RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT EXISTS (SELECT FROM acemq.state s WHERE s.name = $1 COLLATE "C" AND jsonb_exists(digests, $2))
$$;
COMMENT ON FUNCTION acemq._state_was_sent IS 'internal: whether a channel has sent any id';

CREATE OR REPLACE FUNCTION acemq._state_writers() RETURNS TABLE (transaction text, pid integer)
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT virtualtransaction, pid FROM pg_locks JOIN pg_database d ON d.oid = database
    WHERE relation = 'acemq.state'::regclass AND datname = current_database()
      AND mode = 'RowExclusiveLock'
$$;
COMMENT ON FUNCTION acemq._state_writers IS
    'internal: the open and prepared transactions that have locked an id';

CREATE OR REPLACE FUNCTION acemq.state_purge(name text, older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - acemq._duration('older_than', older_than, 0);
    purged bigint;
BEGIN
    PERFORM acemq._require_text('name', name);
    DELETE FROM acemq.state WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.state s WHERE s.name = $1 COLLATE "C" AND deleted_at < cutoff
        FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.state_purge(text, interval) IS
    'forgets the ids of a name that were deleted longer ago than older_than, and returns how many';
-- Sending the current row of a view or table, the source, with a revision.
--
-- The rule is to lock the id first, and to read its row afterwards.  Every writer keeps that lock
-- until it commits, so the highest revision has seen the changes of all other writers.
--
-- The source is read as the caller.  state.sql has the parts that need the owner's privileges.

-- A domain has the output function of its base type.
CREATE OR REPLACE FUNCTION acemq._state_check(
    exchange text, name text, source regclass, version integer, queue text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    id_type text;
    reserved text;
BEGIN
    -- Short names need no closer look.
    IF (name <> '' AND version >= 1 AND queue IS DISTINCT FROM '' AND source IS NOT NULL
        AND octet_length(exchange || concat(name, queue)) <= 60) IS NOT TRUE THEN
        PERFORM acemq._check_broker_name('exchange', exchange, true),
                acemq._check_broker_name('name', name, false, 255 - length('.changed')),
                acemq._require('source', source), acemq._require_at_least('version', version, 1),
                acemq._check_broker_name('queue', coalesce(queue, 'none'));
    END IF;
    SELECT max(CASE WHEN typoutput = ANY ('{int2out, int4out, int8out}'::regproc[]) THEN 'bigint'
                    WHEN typoutput = ANY ('{textout, varcharout}'::regproc[]) THEN 'text'
                    WHEN typoutput = 'bpcharout'::regproc THEN 'bpchar'
                    WHEN typoutput = 'uuid_out'::regproc THEN 'uuid' ELSE 'other' END)
               FILTER (WHERE attname = 'id'),
           max(attname::text) FILTER (WHERE attname <> 'id')
    INTO id_type, reserved FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    WHERE attrelid = source AND attname IN ('id', 'revision', 'deleted');

    IF reserved IS NOT NULL THEN
        PERFORM acemq._refuse('42701', 'source', format('has a column "%s"', reserved),
            format('The message has a field of that name. Publish a view of %s that renames the '
                   'column or leaves it out.', source));
    ELSIF id_type = 'other' THEN
        PERFORM acemq._refuse('42804', 'source', 'has an id that is not an integer, text or uuid',
            format('Publish a view of %s that casts the column "id" to text, and create an index on '
                   'that expression. Without one, each change scans the table.', source));
    ELSIF id_type IS NULL THEN
        -- Unlike a query, the function sees a relation that is newer than the snapshot.
        IF NOT EXISTS (SELECT FROM pg_class WHERE oid = source)
           AND pg_describe_object('pg_class'::regclass, source, 0) IS NOT NULL THEN
            PERFORM acemq._refuse('40001', 'source', 'is newer than this transaction''s snapshot',
                                  'Retry the transaction.');
        END IF;
        PERFORM acemq._refuse('42703', 'source', 'has no column "id"',
                              format('Publish a view of %s that names its key "id".', source));
    END IF;
    RETURN id_type;
END $$;
COMMENT ON FUNCTION acemq._state_check IS
    'internal: checks the arguments of state_add, and returns the type as which ids are compared';

-- With row_security off, a policy raises an error instead of hiding rows.  The functions that a
-- view calls can rely on its schema, so the query must qualify every function and operator.
CREATE OR REPLACE FUNCTION acemq._state_read(
    source regclass, query text, wanted text, path text = NULL) RETURNS SETOF text[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET row_security = off
    SET timezone = 'UTC' SET datestyle = 'ISO, MDY' SET intervalstyle = 'postgres'
    SET extra_float_digits = 1 SET bytea_output = 'hex' SET quote_all_identifiers = off
    SET lc_monetary = 'C' SET jit = off
AS $$
BEGIN
    -- The locale says what a stored amount means, so this returns to the session's first one.
    PERFORM set_config('lc_monetary', NULL, true), set_config('search_path', coalesce(path, concat(
        'pg_catalog, ', (pg_identify_object('pg_class'::regclass, source, 0)).schema, ', pg_temp')),
        true);
    RETURN QUERY EXECUTE query USING wanted;
END $$;
COMMENT ON FUNCTION acemq._state_read IS
    'internal: runs a query on the source, with settings that do not depend on the caller';

-- One query reads all ids, with a subquery for each, because PostgreSQL does not push
-- `id = ANY (...)` into the grouped side of a join.  A single id is a constant, so that planning
-- drops partitions.  With `may_spare`, an id without a row is not always deleted: see _state_spare().
CREATE OR REPLACE FUNCTION acemq._state_send_set(
    exchange text, name text, source regclass, ids text[], version integer, queue text,
    is_forced boolean, may_spare boolean, writer oid = NULL, writes text = NULL) RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off
AS $$
DECLARE
    id_type constant text := acemq._state_check(exchange, name, source, version, queue);
    channel constant text := concat_ws(' ', version, source, exchange);
    keys text[];
    last_revisions bigint[];
    place integer := 0;
    key text;
    revision bigint;
    found_rows text[] COLLATE "C"; -- the id and the body of each
    spelling text COLLATE "C";
    body text;
    type text;
    lane text;
    ignored text; -- an assignment is a simple expression, while PERFORM would be a query
BEGIN
    FOREACH key IN ARRAY ids LOOP
        key := CASE id_type WHEN 'bigint' THEN key::bigint::text
                            WHEN 'uuid' THEN key::uuid::text ELSE key END;
        revision := acemq._state_lock(name, key, CASE WHEN writes IS NOT NULL THEN
                                      jsonb_build_object(writer || ' ' || channel, writes) END);
        CONTINUE WHEN revision IS NULL;
        keys := keys || key;
        last_revisions := last_revisions || revision;
    END LOOP;
    IF keys IS NULL THEN
        RETURN NULL;
    END IF;

    FOR found_rows IN SELECT acemq._state_read(source, format(
        'SELECT ARRAY(SELECT ARRAY[pg_catalog.concat(s.id) COLLATE "C",
                                   pg_catalog.row_to_json(s.*)::text]
                      FROM %s s WHERE s.id OPERATOR(pg_catalog.=) '
        || CASE cardinality(keys) WHEN 1 THEN '$1::%s LIMIT 2)'
           ELSE 'k.id::%s LIMIT 2) FROM pg_catalog.unnest($1::text[]) k (id)' END, source, id_type),
        CASE cardinality(keys) WHEN 1 THEN keys[1] ELSE keys::text END)
    LOOP
        place := place + 1;
        key := keys[place];
        spelling := found_rows[1][1];
        IF cardinality(found_rows) > 2 THEN
            RAISE cardinality_violation USING
                MESSAGE = format('source %s has more than one row with the id "%s"', source, key),
                HINT = 'Collect the rows of a joined table in one column, as with json_agg().';
        END IF;

        -- A case-insensitive id can find a row that spells it differently.  Copies compare bytes,
        -- so this spelling is deleted if it was ever sent, and the row goes out under its own.
        body := CASE WHEN spelling = key THEN found_rows[1][2] END;
        revision := CASE
            WHEN body IS NULL AND may_spare AND acemq._state_spare(name, key, channel, is_forced)
              OR spelling <> key AND last_revisions[place] = 0 THEN NULL
            ELSE acemq._state_stamp(
                name, key, channel,
                coalesce(encode(sha256(convert_to(body, 'UTF8')), 'base64'), 'deleted'),
                queue IS NULL, is_forced) END;
        IF revision IS NOT NULL THEN
            type := name || CASE WHEN body IS NULL THEN '.deleted' ELSE '.changed' END;
            lane := concat_ws(':', exchange, name, key);
            body := format('%s,"revision":%s,"deleted":%s}',
                           coalesce(left(body, -1),
                                    '{"id":' || CASE id_type WHEN 'bigint' THEN key
                                                             ELSE to_json(key)::text END),
                           revision, (body IS NULL)::text);
            -- Without a key, all messages to one queue share a lane, which holds up no other.
            ignored := acemq.outbox_add(
                CASE WHEN queue IS NULL THEN exchange ELSE '' END, coalesce(queue, type), body::json,
                type => type, version => version, ordering_key => CASE
                    WHEN queue IS NOT NULL THEN NULL
                    WHEN octet_length(convert_to(lane, 'UTF8')) <= 255 THEN lane
                    ELSE encode(sha256(convert_to(lane, 'UTF8')), 'hex') END);
        END IF;
        IF spelling <> key THEN
            revision := acemq._state_send_set(exchange, name, source, ARRAY[spelling], version, queue,
                                              is_forced OR revision IS NOT NULL, may_spare);
        END IF;
    END LOOP;
    RETURN revision;
END $$;
COMMENT ON FUNCTION acemq._state_send_set IS
    'internal: locks ids, reads their rows, and adds a message for each that has changed or is_forced';

CREATE OR REPLACE FUNCTION acemq._state_send(
    exchange text, name text, source regclass, id text, version integer, queue text,
    is_forced boolean, writer oid = NULL, writes text = NULL) RETURNS bigint
    LANGUAGE sql
    RETURN acemq._state_send_set(exchange, name, source, ARRAY[id], version, queue, is_forced, false,
                                 writer, writes);
COMMENT ON FUNCTION acemq._state_send IS
    'internal: _state_send_set() for an id that the caller has named, and its revision';

CREATE OR REPLACE FUNCTION acemq.state_add(
    exchange text, name text, source regclass, id anycompatible, version integer DEFAULT 1,
    queue text DEFAULT NULL) RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass the id of the row to send.';
    END IF;
    RETURN acemq._state_send(exchange, name, source, concat(id) COLLATE "C", coalesce(version, 1),
                             queue, queue IS NOT NULL);
END $$;
COMMENT ON FUNCTION acemq.state_add IS
    'adds a message with the current row of a view or table, unless that was the last one sent, '
    'and returns its revision or null. With queue, it always sends, and only to that queue';
-- A definition of state_define() compared with the catalogs, for that call and for the doctor.
-- Nothing here takes a lock on a user's table, or runs a user's code.

-- pg_depend omits a reference to a whole row, as in json_agg(l), so that is looked up in the view's
-- parse tree.  A trigger cannot compare a virtual column, so those behind it count in its place.
-- A trigger does not fire for the tables that inherit from its own, unless they are partitions or
-- TimescaleDB's chunks.
CREATE OR REPLACE FUNCTION acemq._state_reads(source regclass)
RETURNS TABLE (relation regclass, columns name[])
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH RECURSIVE used (class, object, part, rule) AS (
        SELECT 'pg_class'::regclass::oid, source::oid, 0, NULL::oid
        UNION
        SELECT refclassid, refobjid, refobjsubid, r.oid FROM used
        LEFT JOIN pg_class v ON (class, object, relkind) = (v.tableoid, v.oid, 'v')
        LEFT JOIN pg_rewrite r ON (ev_class, ev_type) = (v.oid, '1')
        LEFT JOIN pg_attribute
        ON (class, object, part, attgenerated) = ('pg_class'::regclass, attrelid, attnum, 'v')
        LEFT JOIN pg_attrdef e ON (adrelid, adnum) = (attrelid, attnum)
        JOIN pg_depend ON classid = coalesce(r.tableoid, e.tableoid, class)
                      AND objid = coalesce(r.oid, e.oid, object)
        WHERE coalesce(r.oid, e.oid) IS NOT NULL OR class = 'pg_proc'::regclass),
    tables AS (
        SELECT c.oid, array_agg(part) AS parts, bool_or(
                   c.oid = source OR ev_action::text ~ format('varattno 0 .vartype %s ', reltype)
               ) AS is_whole
        FROM used JOIN pg_class c ON (class, object) = (c.tableoid, c.oid)
        LEFT JOIN pg_rewrite r ON r.oid = rule
        WHERE relkind IN ('r', 'p', 'm', 'f') GROUP BY c.oid),
    reads (relation, columns) AS (
        SELECT oid, ARRAY(SELECT attname FROM pg_attribute
                          WHERE attrelid = oid AND attnum > 0 AND NOT attisdropped
                            AND attgenerated <> 'v' AND (is_whole OR attnum = ANY (parts)))
        FROM tables
        UNION
        SELECT inhrelid, columns FROM reads JOIN pg_inherits ON inhparent = relation
        JOIN pg_class c ON c.oid = inhrelid
        WHERE NOT relispartition AND relnamespace::regnamespace::text <> '_timescaledb_internal')
    SELECT * FROM reads
$$;
COMMENT ON FUNCTION acemq._state_reads IS
    'internal: the tables that the catalogs show a view to read, and their columns';

CREATE OR REPLACE FUNCTION acemq._state_problems(v acemq.state_view)
RETURNS TABLE (code text, problem text, hint text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH named AS (
        SELECT key AS name, c.oid AS relation, relkind, entry.*
        FROM jsonb_each(v.tables) LEFT JOIN pg_class c ON c.oid = acemq._state_relation(key),
             jsonb_to_record(value) AS entry (query text, keys name[], columns name[])),
    reads AS (
        SELECT r.relation, r.columns AS read, n.name, n.keys, n.columns
        FROM acemq._state_reads(acemq._state_relation(v.source)) r LEFT JOIN named n
        ON n.relation = r.relation OR n.relation IN (SELECT pg_partition_ancestors(r.relation)))
    SELECT '42P01', format('%s does not exist', name),
           'Create it again, or call acemq.state_define() with the present names.'
    FROM (SELECT v.source UNION ALL SELECT name FROM named) AS wanted (name)
    WHERE acemq._state_relation(name) IS NULL
    UNION ALL
    SELECT '22023', format('argument "tables" lacks %s, which %s reads',
                           string_agg(DISTINCT relation::text, ', '), v.source),
           'Give acemq.state_define() a query for each table, or null if its rows never change.'
    FROM reads WHERE name IS NULL HAVING count(*) > 0
    UNION ALL
    SELECT '42710', format('argument "tables" names both %s and its partition %s', a.name, b.name),
           'Name only the partitioned table.'
    FROM named a JOIN named b
    ON a.name <> b.name AND a.relation IN (SELECT pg_partition_ancestors(b.relation))
    UNION ALL
    SELECT '42809', format('argument "tables" has a query for %s, which is not a local table', name),
           'Name the tables behind a view. For a materialized view or a foreign table, pass null, '
           'and call acemq.state_send_all() after it has changed.'
    FROM named WHERE query IS NOT NULL AND relkind NOT IN ('r', 'p')
    UNION ALL
    SELECT CASE WHEN attname IS NULL THEN '42703' ELSE '0A000' END,
           format('column %I of %s %s', wanted, name,
                  CASE WHEN attname IS NULL THEN 'does not exist' ELSE 'is virtual' END),
           CASE WHEN attname IS NULL THEN 'Call acemq.state_define() with the present columns.'
                ELSE 'A trigger gets no value for it. Make the generated column STORED.' END
    FROM named CROSS JOIN unnest(keys || columns) wanted
    LEFT JOIN pg_attribute ON (attrelid, attname) = (relation, wanted) AND attnum > 0
    WHERE relation IS NOT NULL AND (attname IS NULL OR attgenerated = 'v')
    UNION ALL
    SELECT '22023', format('argument "columns" lacks %I of %s, which %s reads', wanted, name, v.source),
           'Add the column to the list of acemq.state_define(), or leave the list out.'
    FROM reads, unnest(read) wanted WHERE columns IS NOT NULL AND wanted <> ALL (keys || columns)
$$;
COMMENT ON FUNCTION acemq._state_problems IS
    'internal: where a definition does not fit its view and tables';

CREATE OR REPLACE FUNCTION acemq._state_trigger_name(key text) RETURNS text LANGUAGE sql STABLE
    RETURN 'acemq_state_' || left(encode(sha256(convert_to(key, 'UTF8')), 'hex'), 12);
COMMENT ON FUNCTION acemq._state_trigger_name IS
    'internal: how the names of a definition''s triggers begin';

-- Only the plain install has _state_lastval().  A partition or a chunk has a copy of the trigger.
-- pg_trigger has no index on the function, so pg_depend finds them without reading other triggers.
CREATE OR REPLACE FUNCTION acemq._state_triggers(with_copies boolean DEFAULT false)
RETURNS SETOF pg_trigger
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT t.* FROM pg_depend, LATERAL (SELECT * FROM pg_trigger WHERE oid = objid OFFSET 0) t
    WHERE (classid, refclassid) = ('pg_trigger'::regclass, 'pg_proc'::regclass)
      AND refobjid IN ('acemq._state_keys'::regproc::oid, to_regproc('acemq._state_lastval')::oid)
      AND (with_copies OR tgparentid = 0 AND '_timescaledb_internal' <> (
               SELECT relnamespace::regnamespace::text FROM pg_class c WHERE c.oid = tgrelid))
$$;
COMMENT ON FUNCTION acemq._state_triggers IS 'internal: the triggers that state_define() has created';

-- A trigger that is already right gets no command, because that would lock its table.  The arguments
-- of _state_keys() are the definition's key, the table, the number of keys and their columns.  With a
-- list, the columns to compare follow.  The triggers fire in the order of their names.
CREATE OR REPLACE FUNCTION acemq._state_trigger_changes(key text, tables jsonb)
RETURNS TABLE (relation regclass, command text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH wanted AS (
        SELECT acemq._state_relation(t.key) AS relation, f.*
        FROM jsonb_each(tables) t,
             jsonb_to_record(value) AS entry (query text, keys text[], columns text[]),
             LATERAL (VALUES
                 (acemq._state_trigger_name($1), 'acemq._state_lastval', '{}'),
                 (acemq._state_trigger_name($1) || '_keys', 'acemq._state_keys',
                  ARRAY[$1, t.key, cardinality(keys)::text] || keys
                  || CASE WHEN columns IS NOT NULL THEN keys || columns END)
             ) AS f (name, function, arguments)
        WHERE query IS NOT NULL AND to_regproc(function) IS NOT NULL),
    present AS (SELECT * FROM acemq._state_triggers()
                WHERE starts_with(tgname, acemq._state_trigger_name($1))),
    disabled AS (SELECT tgname, coalesce(relid, tgrelid) AS tgrelid
                 FROM acemq._state_triggers(with_copies => true)
                 LEFT JOIN pg_partition_ancestors(tgrelid) ON true
                 WHERE starts_with(tgname, acemq._state_trigger_name($1)) AND tgenabled IN ('D', 'R'))
    SELECT coalesce(relation, tgrelid), CASE WHEN name IS NULL
        THEN format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass)
        ELSE format('CREATE OR REPLACE TRIGGER %I AFTER INSERT OR UPDATE OR DELETE ON %s '
                    'FOR EACH ROW EXECUTE FUNCTION %s(%s)', name, relation, function, literals) END
    FROM wanted FULL JOIN present ON (tgrelid, tgname) = (relation::oid, name::name),
         LATERAL (SELECT string_agg(quote_literal(a), ', '),
                         string_agg(convert_to(a, getdatabaseencoding()) || decode('00', 'hex'), '')
                  FROM unnest(arguments) a) AS given (literals, bytes)
    WHERE name IS NULL OR relation IS NOT NULL AND (
        tgargs IS DISTINCT FROM coalesce(bytes, '') OR (tgname, tgrelid) IN (TABLE disabled))
    ORDER BY name IS NOT NULL, 1, 2
$$;
COMMENT ON FUNCTION acemq._state_trigger_changes IS
    'internal: the commands that make the triggers match a definition';
-- The consumer of a view that state_define() publishes.  It runs as the consumer's role.
--
-- A trigger sends {"table": ..., "keys": [...]}, with the old and the new values of the columns that
-- the table's query uses.  The query turns them into ids, which are then sent as by state_add().
-- Only the queue says which definition applies, and a message holds nothing but values.

-- It never changes within a database.  IMMUTABLE lets a trigger's saved plan keep it.
CREATE OR REPLACE FUNCTION acemq._state_queue_suffix() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT format('.%s-%s', to_hex(system_identifier), database) FROM acemq._own_identity()
$$;
COMMENT ON FUNCTION acemq._state_queue_suffix IS 'internal: tells this database from its copies';

-- As in src/outbox/state_keys.c.
CREATE OR REPLACE FUNCTION acemq._state_queue(key text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN 'acemq.state.' || key || acemq._state_queue_suffix();
COMMENT ON FUNCTION acemq._state_queue IS 'internal: the queue that a view has in this database alone';

CREATE OR REPLACE FUNCTION acemq._state_view_of(queue text) RETURNS acemq.state_view
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN (SELECT v FROM acemq.state_view v JOIN acemq.consumer c ON c.name = 'state:' || v.key
            WHERE c.queue = $1 COLLATE "C");
END $$;
COMMENT ON FUNCTION acemq._state_view_of IS 'internal: the definition whose consumer reads a queue';

-- A FROM list in which `changed` has a row for each element of the JSON array `keys`.  The parser then
-- refuses all uses but changed.COLUMN: any name without the prefix is ambiguous, and the whole row
-- includes a division by zero, which the planner evaluates.
CREATE OR REPLACE FUNCTION acemq._state_changed(relation regclass, columns jsonb, keys text)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT format(
        '(SELECT %s pg_catalog.int4div(1, 0) AS " "
          FROM (SELECT DISTINCT * FROM pg_catalog.jsonb_array_elements(%s::pg_catalog.jsonb)) k (j)
         ) changed, (SELECT %s NULL AS changed, NULL AS changed) " "',
        string_agg(format('(k.j OPERATOR(pg_catalog.->>) %L)::%s %s AS %1$I,', attname,
                          format_type(atttypid, -1),
                          'COLLATE ' || nullif(attcollation, 0)::regcollation), ' '),
        keys, string_agg(format('NULL AS %I,', attname), ' '))
    FROM pg_attribute WHERE attrelid = relation AND jsonb_exists(columns, attname)
$$;
COMMENT ON FUNCTION acemq._state_changed IS 'internal: the SQL that gives a query its changed rows';

-- OFFSET makes the query run once for each key, and so use its indexes.
CREATE OR REPLACE FUNCTION acemq._state_find(v acemq.state_view, table_name text, keys jsonb)
RETURNS SETOF text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    entry constant jsonb := v.tables -> table_name;
BEGIN
    -- A deploy has removed this table from the view since.
    IF entry ->> 'query' IS NULL AND to_regclass(table_name) IS NOT NULL THEN
        RETURN;
    ELSIF entry IS NULL OR EXISTS (
        SELECT FROM jsonb_array_elements(keys) key, jsonb_array_elements_text(entry -> 'keys') name
        WHERE jsonb_exists(key, name) IS NOT TRUE) THEN
        -- A dead letter keeps only the message, and the usual cure, a retry, would fail again.
        RAISE SQLSTATE 'AQ100' USING
            MESSAGE = format('the keys of table %s do not fit the definition of %s, so send all its '
                             'rows and discard this message', table_name, v.source),
            HINT = 'After a migration, call acemq.state_define() and acemq.state_send_all().';
    END IF;
    RETURN QUERY SELECT r[1] FROM acemq._state_read(NULL, format(
        E'SELECT ARRAY[pg_catalog.concat(q.id) COLLATE "default"]
          FROM %s, LATERAL (SELECT * FROM (%s\n) q OFFSET 0) q (id) WHERE q.id IS NOT NULL',
        acemq._state_changed(table_name::regclass, entry -> 'keys', '$1'), entry ->> 'query'),
        keys::text, v.search_path) r;
END $$;
COMMENT ON FUNCTION acemq._state_find IS 'internal: the ids that the keys of a table belong to';

-- Both hosts call the handler at READ COMMITTED, but test_drain() and acemq-relay 1.3.0 may not.
-- To an older snapshot, a table that has been rewritten looks empty.
CREATE OR REPLACE FUNCTION acemq._state_check_snapshot() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF current_setting('transaction_isolation') LIKE 'read %' THEN
        RETURN;
    ELSIF EXISTS (
        SELECT FROM pg_locks LEFT JOIN pg_class c ON c.oid = relation
        WHERE pid = pg_backend_pid() AND relation >= 16384
          AND pg_relation_filenode(relation) <> coalesce(relfilenode, 0)) THEN
        RAISE serialization_failure USING HINT = 'Retry the transaction.',
            MESSAGE = 'a table of the view is newer than this transaction''s snapshot';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._state_check_snapshot IS
    'internal: raises an error if this transaction has read a table that its snapshot cannot see';

-- Ids go back into the queue, as a message {"id": ...} each, if there are too many for one
-- transaction.  So do those of a single message: a batch that fails is split until its messages are
-- alone, and then a row that fails must take no other with it.
CREATE OR REPLACE FUNCTION acemq._state_handle(messages acemq.message[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    queue constant text := (messages[1]).queue;
    v constant acemq.state_view := acemq._state_view_of(queue);
    most constant integer := CASE cardinality(messages) WHEN 1 THEN 1 ELSE 1000 END;
    part record;
BEGIN
    IF v.key IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('queue "%s" has no published view', queue),
            HINT = 'Call acemq.state_define().';
    END IF;
    FOR part IN
        WITH keys AS (
            SELECT payload ->> 'table' AS table_name, jsonb_agg(key) AS keys
            FROM unnest(messages) LEFT JOIN jsonb_array_elements(payload -> 'keys') key ON true
            WHERE payload ->> 'id' IS NULL GROUP BY 1),
        ids (id) AS (
            SELECT payload ->> 'id' FROM unnest(messages) WHERE payload ->> 'id' IS NOT NULL
            UNION SELECT acemq._state_find(v, table_name, keys) COLLATE "C" FROM keys)
        SELECT array_agg(id ORDER BY id) AS ids, max(total) AS total
        FROM (SELECT id, row_number() OVER () AS number, count(*) OVER () AS total FROM ids) numbered
        GROUP BY (number - 1) / 1000
    LOOP
        IF part.total <= most THEN
            PERFORM acemq._state_send_set(v.exchange COLLATE "default", v.name, v.source::regclass,
                                          part.ids, v.version, NULL, false, true);
        ELSE
            PERFORM acemq.outbox_add_many(
                '', queue, ARRAY(SELECT jsonb_build_object('id', id) FROM unnest(part.ids) id));
        END IF;
    END LOOP;
    PERFORM acemq._state_check_snapshot();
END $$;
COMMENT ON FUNCTION acemq._state_handle IS
    'internal: the handler of a published view, which sends the rows that keys belong to';
-- Publishing a view by one call.  A trigger on each table sends the keys of a changed row to a queue
-- (state_keys.sql), and a consumer reads the view after the commit (state_consume.sql).
--
-- These functions run as the caller, because they resolve its names, plan its queries and create
-- triggers on its tables.  Where one takes `path`, that is the caller's search_path.

CREATE OR REPLACE FUNCTION acemq._state_resolve(argument text, given jsonb, path text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off
AS $$
DECLARE
    result jsonb := '{}'::jsonb;
    written text;
    value jsonb;
    relation regclass;
    name text;
BEGIN
    IF jsonb_typeof(given) IS DISTINCT FROM 'object' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('argument "%s" must be a JSON object', argument),
            HINT = 'Its keys are the names of tables.';
    END IF;
    FOR written, value IN SELECT * FROM jsonb_each(given) LOOP
        PERFORM set_config('search_path', path, true);
        BEGIN
            relation := pg_catalog.to_regclass(written);
        EXCEPTION WHEN invalid_name OR syntax_error OR feature_not_supported THEN
            relation := NULL;
        END;
        SET LOCAL search_path = pg_catalog, pg_temp;
        name := (pg_identify_object('pg_class'::regclass, relation, 0)).identity;
        IF relation IS NULL THEN
            RAISE undefined_table USING
                MESSAGE = format('table %s in argument "%s" does not exist', written, argument),
                HINT = coalesce(acemq._state_quotes_hint(written, '{}'),
                                'Name its schema, unless that is in the search_path.');
        ELSIF jsonb_exists(result, name) THEN
            RAISE duplicate_object USING
                MESSAGE = format('argument "%s" names %s twice', argument, name),
                HINT = 'Name each table once. Join two queries with UNION.';
        END IF;
        result := result || jsonb_build_object(name, value);
    END LOOP;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._state_resolve IS
    'internal: an object whose keys are tables, with their names qualified';

CREATE OR REPLACE FUNCTION acemq._state_quotes_hint(written text, tables jsonb) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'In SQL these names need double quotes: ' || string_agg(quote_ident(name), ', ') || '.'
    FROM (SELECT nspname FROM pg_namespace
          UNION SELECT relname FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
          UNION SELECT attname FROM jsonb_object_keys(tables) t
                JOIN pg_attribute ON attrelid = t::regclass
          ORDER BY 1) AS known (name)
    WHERE name !~ '^[a-z0-9_]*$' AND lower(name) IN (
        SELECT lower(word COLLATE "C") FROM regexp_split_to_table(
            regexp_replace(written, '"[^"]*"', ' ', 'g'), E'[\\s.,()=<>|]+') word
        UNION SELECT lower(written COLLATE "C"))
$$;
COMMENT ON FUNCTION acemq._state_quotes_hint IS
    'internal: a hint at the names that a text has without the quotes they need; null if it has none';

-- The pattern only proposes the keys.  If it misses one, _state_try() refuses the query.
CREATE OR REPLACE FUNCTION acemq._state_entries(tables jsonb, columns jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    letter constant text := E'([a-z_]|[^\\x01-\\x7f])';
    pattern constant text := format(E'changed"{0,1}\\s*[.]\\s*(("[^"]+")+|%1$s(%1$s|[0-9$])*)', letter);
    result jsonb := '{}'::jsonb;
    t record;
    names text[];
    listed text[];
    wrong text;
BEGIN
    FOR t IN SELECT key, q.value AS query, nullif(c.value, 'null') AS list
             FROM jsonb_each(tables) q FULL JOIN jsonb_each(columns) c USING (key) LOOP
        IF t.query IS NULL OR jsonb_typeof(t.query) NOT IN ('string', 'null') THEN
            RAISE invalid_parameter_value USING
                MESSAGE = format('argument "tables" has no query for %s', t.key),
                HINT = 'Give the query as a string, or null for a table that never changes.';
        ELSIF jsonb_typeof(t.list) <> 'array' THEN
            RAISE invalid_parameter_value USING
                MESSAGE = format('argument "columns" has no array for %s', t.key),
                HINT = 'For example: {"customers": ["name"]}.';
        END IF;
        names := ARRAY(SELECT attname FROM pg_attribute
                       WHERE attrelid = t.key::regclass AND attnum > 0 AND NOT attisdropped);
        -- A listed column has its exact name, or is quoted as in SQL.
        listed := ARRAY(
            SELECT DISTINCT CASE WHEN name <> ALL (names) AND name ~ '^("[^"]+")+$'
                                 THEN (parse_ident(name))[1] ELSE concat(name) END COLLATE "C"
            FROM jsonb_array_elements_text(t.list) name ORDER BY 1);
        FOR wrong IN SELECT unnest(listed) EXCEPT SELECT unnest(names) LOOP
            RAISE undefined_column USING
                MESSAGE = format('column "%s" of %s in argument "columns" does not exist',
                                 wrong, t.key),
                HINT = format('Its columns are %s.', to_json(names));
        END LOOP;
        result := result || jsonb_build_object(t.key, jsonb_build_object(
            'query', rtrim(t.query #>> '{}', E'; \t\r\n'),
            'keys', ARRAY(SELECT (parse_ident(m[1]))[1]::name
                          FROM regexp_matches((t.query #>> '{}') COLLATE "C", pattern, 'gi') m
                          INTERSECT SELECT unnest(names)::name ORDER BY 1),
            'columns', CASE WHEN t.list IS NOT NULL THEN listed END));
    END LOOP;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._state_entries IS 'internal: the value of acemq.state_view.tables';

-- Plans the view and the queries as the consumer will, without reading a row.  Inside a SECURITY
-- DEFINER function the role cannot be set, so there the caller stands in for it.
CREATE OR REPLACE FUNCTION acemq._state_try(
    source regclass, id_type text, tables jsonb, path text, role name) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off
AS $$
DECLARE
    caller_role constant text := current_setting('role');
    t record;
BEGIN
    BEGIN
        PERFORM set_config('role', role, true) WHERE role <> current_user;
    EXCEPTION WHEN insufficient_privilege THEN
        role := current_user;
    END;
    FOR t IN SELECT NULL AS name, NULL AS entry UNION ALL
             SELECT * FROM jsonb_each(tables) WHERE value ->> 'query' IS NOT NULL LOOP
        DECLARE
            query constant text := t.entry ->> 'query';
            statement text := format('SELECT pg_catalog.row_to_json(s.*) FROM %s s LIMIT 0', source);
        BEGIN
            IF query IS NOT NULL THEN
                statement := format(E'SELECT (%s\n)::%s FROM %s', query, id_type, acemq._state_changed(
                    t.name::regclass, t.entry -> 'keys', quote_literal('[]')));
            END IF;
            PERFORM set_config('search_path', path, true);
            EXECUTE statement;
            SET LOCAL search_path = pg_catalog, pg_temp;
        EXCEPTION WHEN OTHERS THEN
            RAISE USING ERRCODE = replace(SQLSTATE, '22012', '42P10'),
                MESSAGE = format('could not plan %s: %s',
                                 coalesce('the query for ' || t.name, source::text),
                                 CASE SQLSTATE WHEN '22012' THEN 'it uses the whole row "changed"'
                                               ELSE SQLERRM END),
                HINT = CASE WHEN SQLSTATE = '42501' OR query IS NULL
                    THEN format('The consumer''s role "%s" must be able to read all rows. Grant it '
                                'SELECT, or give a role in argument "run_as" to which row security '
                                'does not apply.', role)
                    ELSE concat_ws(
                        ' ', 'Select one column with the view''s ids, and use the row only as '
                             'changed.COLUMN.',
                        CASE WHEN SQLSTATE IN ('42703', '42P01', '42601')
                             THEN acemq._state_quotes_hint(query, tables) END) END;
        END;
    END LOOP;
    PERFORM set_config('role', caller_role, true) WHERE current_setting('role') <> caller_role;
END $$;
COMMENT ON FUNCTION acemq._state_try IS 'internal: raises the errors that the consumer would meet';

CREATE OR REPLACE FUNCTION acemq._state_alter_triggers(commands text[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    command text;
BEGIN
    FOREACH command IN ARRAY commands LOOP
        EXECUTE command;
    END LOOP;
EXCEPTION WHEN insufficient_privilege THEN
    RAISE insufficient_privilege USING MESSAGE = SQLERRM,
        HINT = 'Call it as the owner of the view''s tables, who may create and drop their triggers.';
END $$;
COMMENT ON FUNCTION acemq._state_alter_triggers IS 'internal: runs these commands as the caller';

CREATE OR REPLACE FUNCTION acemq._state_define(
    exchange text, name text, source regclass, tables jsonb, version integer, columns jsonb,
    run_as name, schemas name[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off
AS $$
DECLARE
    path constant text := array_to_string(array_append(ARRAY(
        SELECT quote_ident(s) FROM unnest(schemas) s WHERE s !~ '^pg_temp_'), 'pg_temp'), ', ');
    stored record;
BEGIN
    -- PHP encodes an empty map as [], and many drivers a missing one as JSON null.
    columns := coalesce(nullif(nullif(columns, 'null'), '[]'), '{}');
    tables := acemq._state_entries(acemq._state_resolve('tables', tables, path),
                                   acemq._state_resolve('columns', columns, path));
    stored := acemq._state_store(current_user::acemq._caller, exchange, name, source, version, tables,
                                 path, run_as);
    PERFORM acemq._state_try(source, stored.id_type, tables, path, stored.role);
    PERFORM acemq._state_alter_triggers(stored.commands);
END $$;
COMMENT ON FUNCTION acemq._state_define IS 'internal: state_define() with the caller''s schemas';

CREATE OR REPLACE FUNCTION acemq.state_define(
    exchange text, name text, source regclass, tables jsonb, version integer DEFAULT 1,
    columns jsonb DEFAULT NULL, run_as name DEFAULT NULL) RETURNS void
    LANGUAGE sql
AS $$
    SELECT acemq._state_define(exchange COLLATE pg_catalog."default", name, source, tables,
                               coalesce(version, 1), columns, run_as, pg_catalog.current_schemas(false))
$$;
COMMENT ON FUNCTION acemq.state_define IS
    'publishes a view, by making its triggers, its queue and its consumer match. For each table, '
    'tables has the query that finds the ids to which a changed row belongs';

CREATE OR REPLACE FUNCTION acemq.state_drop(exchange text, name text, version integer DEFAULT 1)
RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT acemq._state_alter_triggers(acemq._state_remove(
        current_user::acemq._caller, exchange COLLATE "default", name, coalesce(version, 1)))
$$;
COMMENT ON FUNCTION acemq.state_drop IS
    'removes the triggers, the queue and the consumer that state_define() has made';
-- Finding the rows that have missed a change.

-- A short row could be guessed from its digest, so this is only for those who may read the source.
-- 1.3.0 kept no digest of a row that it sent to a single queue.
CREATE OR REPLACE FUNCTION acemq._state_digests(
    caller acemq._caller, exchange text, name text, source regclass, version integer)
RETURNS TABLE (id text, digest text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET quote_all_identifiers = off SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._state_check(exchange, name, source, version, NULL);
    IF NOT has_table_privilege(caller, source, 'SELECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for source %s', source),
            HINT = 'Grant the role SELECT on it.';
    END IF;
    RETURN QUERY
    SELECT s.id COLLATE "default",
           coalesce(replace(digests ->> concat_ws(' ', version, source, exchange), 'queue ', ''),
                    CASE WHEN digests = '{}' AND revision > 0 AND deleted_at IS NULL THEN 'mixed' END)
    FROM acemq.state s WHERE s.name = $3 COLLATE "C";
END $$;
COMMENT ON FUNCTION acemq._state_digests IS
    'internal: the digest of the row that each id was last sent with';

CREATE OR REPLACE FUNCTION acemq.state_diff(
    exchange text, name text, source regclass, version integer DEFAULT 1) RETURNS TABLE (id text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    -- The first call checks the arguments, so it must come before the source is read.
    RETURN QUERY
    SELECT key FROM (
        SELECT d.id, d.digest, NULL FROM acemq._state_digests(
            current_user::acemq._caller, exchange COLLATE "default", name, source,
            coalesce(version, 1)) d
        UNION ALL
        SELECT r[1], NULL, r[2] FROM acemq._state_read(source, format(
            'SELECT ARRAY[pg_catalog.concat(s.id) COLLATE "C", pg_catalog.encode(pg_catalog.sha256(
                 pg_catalog.convert_to(pg_catalog.row_to_json(s.*)::text, %L)), %L)] FROM %s s',
            'UTF8', 'base64', source), NULL) r) AS both_sides (key, sent, present)
    GROUP BY key HAVING coalesce(max(sent), 'deleted') <> coalesce(max(present), 'deleted')
                     OR count(present) > 1
    ORDER BY length(key), key COLLATE "C";
END $$;
COMMENT ON FUNCTION acemq.state_diff IS
    'lists the ids whose row in a view or table differs from what was last sent. It locks no row '
    'and writes nothing';
-- Sending all rows of a source, beside its writers.
--
-- It must not make a writer the victim of a deadlock.  So each transaction takes only as many ids as
-- it can send long before a writer looks for one.  A set gives up a wait for a lock at once, and is
-- repeated smaller.  A single id waits a little longer, releases its locks and tries again.  That
-- matters when a writer has locked a whole table.

CREATE OR REPLACE FUNCTION acemq._state_all_ids(name text, source regclass, id_type text)
RETURNS SETOF text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    LOOP
        BEGIN
            RETURN QUERY
            SELECT r[1] COLLATE "C" FROM acemq._state_read(source, format(
                'SELECT ARRAY[CASE WHEN s.id IS NOT NULL THEN pg_catalog.concat(s.id) END]
                 FROM %s s', source), NULL) r
            UNION
            -- Another source of this name can have ids of another type.
            SELECT id FROM acemq._state_ids(name) id
            WHERE id COLLATE "C" ~ CASE id_type WHEN 'bigint' THEN '^(0|-{0,1}[1-9][0-9]{0,18})$'
                WHEN 'uuid' THEN '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' ELSE '' END;
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            PERFORM pg_sleep(0.1);
        END;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._state_all_ids IS
    'internal: the ids that the source has, and those that have been sent under the name';

-- A procedure that commits cannot have a SET clause, so each transaction sets the search_path.
CREATE OR REPLACE PROCEDURE acemq.state_send_all(
    exchange text, name text, source regclass, version integer DEFAULT 1, queue text DEFAULT NULL,
    INOUT revision bigint DEFAULT NULL)
    LANGUAGE plpgsql
AS $$
DECLARE
    id_type constant pg_catalog.text := acemq._state_check(exchange, name COLLATE "C", source,
                                                           coalesce(version, 1), queue);
    patience integer; -- a tenth of deadlock_timeout, in milliseconds
    writers pg_catalog.text[];
    waits integer := 0;
    item record;
    ids pg_catalog.text[];
    size integer := 1; -- of the next set
    began pg_catalog.timestamptz;
BEGIN
    BEGIN
        -- This COMMIT always fails, and its error says whether the caller has a transaction open.
        PERFORM 'pragma:disable:check'; -- for plpgsql_check
        COMMIT;
    EXCEPTION WHEN invalid_transaction_termination THEN
        IF SQLERRM OPERATOR(pg_catalog.=) 'invalid transaction termination' THEN
            RAISE invalid_transaction_termination USING
                MESSAGE = 'acemq.state_send_all() cannot run inside a transaction block',
                HINT = 'It commits as it goes. Call it with autocommit on, as the only statement.';
        END IF;
    END;
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;

    -- An open transaction may have sent a new row with an earlier revision.  The list of ids must
    -- have that row, or a receiver would take it for one that the sender has lost.
    revision := acemq._state_clock();
    writers := ARRAY(SELECT transaction FROM acemq._state_writers());
    LOOP
        SET LOCAL search_path = pg_catalog, pg_temp;
        SELECT pid INTO item FROM acemq._state_writers() WHERE transaction = ANY (writers) LIMIT 1;
        EXIT WHEN NOT FOUND;
        waits := waits + 1;
        IF waits % 200 = 20 THEN
            RAISE NOTICE 'waiting for %, which has sent rows',
                coalesce('the transaction of process ' || item.pid, 'a prepared transaction');
        END IF;
        PERFORM pg_sleep(0.05);
        COMMIT AND CHAIN;
    END LOOP;

    -- A receiver that got nothing would take all its rows for lost.
    IF NOT acemq._state_is_published(exchange COLLATE "default", name, source, coalesce(version, 1))
    THEN
        RAISE WARNING 'no trigger publishes the name "%" on exchange "%"', name, exchange
            USING HINT = 'Unless you call acemq.state_add() yourself, pass the arguments of '
                         'acemq.state_define() or of the trigger.';
    END IF;

    patience := ceil(extract(epoch FROM current_setting('deadlock_timeout')::interval) * 100);
    PERFORM set_config('lock_timeout', patience::text, true);
    -- At the first commit, PostgreSQL stores the rest of this list, in a file if it is large.
    FOR item IN
        SELECT array_agg(id ORDER BY number) AS ids, max(number) AS number, max(total) AS total
        FROM (SELECT id, count(*) OVER () AS total,
                     row_number() OVER (ORDER BY length(id) NULLS FIRST, id COLLATE "C") AS number
              FROM acemq._state_all_ids(name COLLATE "C", source, id_type) id) numbered
        GROUP BY (number - 1) / 1000 ORDER BY (number - 1) / 1000
    LOOP
        ids := item.ids;
        IF ids[1] IS NULL THEN
            RAISE null_value_not_allowed USING
                MESSAGE = format('source %s has a row whose id is null', source),
                HINT = 'Give the row an id, or leave it out of the view.';
        END IF;
        WHILE cardinality(ids) > 0 LOOP
            COMMIT AND CHAIN;
            SET LOCAL search_path = pg_catalog, pg_temp;
            PERFORM set_config('lock_timeout', CASE size WHEN 1 THEN patience ELSE 1 END::text, true);
            began := clock_timestamp();
            BEGIN
                PERFORM acemq._state_send_set(exchange, name, source, ids[1 : size] COLLATE "C",
                                              coalesce(version, 1), queue, true, true);
                ids := ids[size + 1 : ];
                -- The next set should take half the patience.
                size := greatest(1, least(250, 2 * size, size::bigint * patience / greatest(
                    1, 2000 * extract(epoch FROM clock_timestamp() - began))));
            EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
                PERFORM pg_sleep(0.05) WHERE size = 1;
                size := greatest(1, size / 4);
            END;
            -- The last commit makes all the others durable.
            IF item.number < item.total OR cardinality(ids) > 0 THEN
                SET LOCAL synchronous_commit = off;
            END IF;
        END LOOP;
        RAISE NOTICE 'sent % of % ids', item.number, item.total;
    END LOOP;
    COMMIT;
    RAISE NOTICE 'all rows were sent, beginning at revision %', revision;
END $$;
COMMENT ON PROCEDURE acemq.state_send_all IS
    'sends every row of a view or table, and a deletion for each id that has gone. It commits as it '
    'goes, and returns the revision at which it began';
-- The rows behind state_define(): the definition, its consumer and its queue.  These functions run as
-- the owner of acemq, so they leave the user's queries and triggers to state_define.sql.

CREATE OR REPLACE FUNCTION acemq._state_key(exchange text, name text, version integer) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN (exchange || name) COLLATE "C" ~ '^[A-Za-z0-9._-]{1,80}$'
                THEN format('%s:%s:%s', exchange, name, version)
                ELSE left(encode(sha256(convert_to(format('%L %L %s', exchange, name, version),
                                                   'UTF8')), 'hex'), 32) END
$$;
COMMENT ON FUNCTION acemq._state_key IS 'internal: the key of a definition in acemq.state_view';

CREATE OR REPLACE FUNCTION acemq._state_is_published(
    exchange text, name text, source regclass, version integer) RETURNS boolean
    LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT EXISTS (SELECT FROM acemq.state_view v
                   WHERE key = acemq._state_key($1, $2, $4) AND acemq._state_relation(v.source) = $3)
        OR EXISTS (SELECT FROM pg_trigger WHERE tgfoid = 'acemq.state_trigger'::regproc AND position(
               convert_to($1, getdatabaseencoding()) || decode('00', 'hex')
               || convert_to($2, getdatabaseencoding()) || decode('00', 'hex') IN tgargs) = 1)
$$;
COMMENT ON FUNCTION acemq._state_is_published IS
    'internal: whether state_define() had these arguments, or a state_trigger() the first two';

CREATE OR REPLACE FUNCTION acemq._state_warn_of_gap(v acemq.state_view, cause text) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    -- No deploy can avoid this, so it must not fail a strict one.
    RAISE WARNING 'the copies of % may lack changes, because %', v.source, cause USING HINT = format(
        'After the commit, run: CALL acemq.state_send_all(%L, %L, %L, %s)',
        v.exchange, v.name, v.source, v.version);
END $$;
COMMENT ON FUNCTION acemq._state_warn_of_gap IS 'internal: warns that all rows must be sent again';

-- The timeout must suffice to turn one key into a message for each of its ids.
CREATE OR REPLACE FUNCTION acemq._state_options() RETURNS jsonb LANGUAGE sql IMMUTABLE
    RETURN '{"batch_size": 250, "idempotency_key": "none", "timeout": "5 min", "max_attempts": 10,
             "dead_letters": "table"}'::jsonb;
COMMENT ON FUNCTION acemq._state_options IS 'internal: the options of a new view''s consumer';

CREATE OR REPLACE FUNCTION acemq._state_declare_queue(key text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    -- By default RabbitMQ 4 drops a message after 20 lost connections.
    PERFORM acemq.declare_queue(acemq._state_queue(key), arguments => '{"x-delivery-limit": 1000000}');
    RETURN acemq._state_queue(key);
END $$;
COMMENT ON FUNCTION acemq._state_declare_queue IS 'internal: declares the queue of a view';

-- The triggers of a copy already send to its own queue.  The consumers must follow them.
CREATE OR REPLACE FUNCTION acemq._state_adopt(warns boolean) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    v record;
BEGIN
    -- lastval() demands this of each writer.  A restore or the move to the extension may have lost it.
    IF EXISTS (TABLE acemq.state_view)
       AND NOT has_sequence_privilege('public', 'acemq.state_lastval', 'SELECT') THEN
        GRANT SELECT ON SEQUENCE acemq.state_lastval TO PUBLIC;
    END IF;
    FOR v IN SELECT s, s.key, c.queue FROM acemq.state_view s
             JOIN acemq.consumer c ON c.name = 'state:' || key
             WHERE c.queue <> acemq._state_queue(key) ORDER BY key FOR UPDATE OF c LOOP
        PERFORM acemq.undeclare('queue', v.queue);
        UPDATE acemq.consumer SET queue = acemq._state_queue(v.key) WHERE name = 'state:' || v.key;
        PERFORM acemq._state_declare_queue(v.key);
        PERFORM FROM acemq._on_outbox($q$
            UPDATE acemq.outbox SET routing_key = $1 ->> 1
            WHERE exchange = '' AND routing_key = $1 ->> 0 RETURNING id
            $q$, jsonb_build_array(v.queue, acemq._state_queue(v.key))) AS (id bigint);
        PERFORM acemq._state_warn_of_gap(v.s, 'this database has left its keys in the broker behind')
        WHERE warns;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._state_adopt IS
    'internal: makes the views work in this database, which may be a copy';

CREATE OR REPLACE FUNCTION acemq._state_resumed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._state_adopt(warns => true);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._state_resumed IS 'internal: the trigger adopt_views of acemq.identity';

-- Returns the consumer's role.  An existing consumer keeps that and its options, as a saga's does.
CREATE OR REPLACE FUNCTION acemq._state_consumer(caller acemq._caller, key text, run_as name)
RETURNS name LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    name constant text := 'state:' || key;
    c acemq.consumer;
    role name;
    was_paused boolean;
BEGIN
    IF EXISTS (SELECT FROM acemq.consumer t
               WHERE t.name = name AND handler = 'acemq._state_handle') THEN
        c := acemq._consumer_for_update(caller, name);
    END IF;
    role := coalesce(run_as, c.run_as, caller);
    PERFORM acemq._consumer_check_role(caller, role);
    IF NOT has_function_privilege(role, 'acemq._state_handle'::regproc, 'EXECUTE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not send messages', role),
            HINT = format('Run %s Or give another role in argument "run_as".',
                          acemq._statement('grant_access', acemq._literal(role), '''producer'''));
    END IF;

    PERFORM acemq._state_declare_queue(key);
    IF c.name IS NULL THEN
        -- Only the pause returns.  The former queue may be that of this database's original.
        WITH former AS (DELETE FROM acemq.former_consumer f WHERE f.name = name AND f.run_as = role
                        RETURNING f.consumer)
        SELECT bool_or(consumer @> '{"paused": true}') INTO was_paused FROM former;
        c := acemq._consumer_new(caller, name, acemq._state_queue(key), 'acemq._state_handle',
                                 acemq._state_options() || jsonb_build_object('run_as', role));
        IF NOT acemq._consumer_insert(c) THEN
            RAISE duplicate_object USING MESSAGE = format('consumer "%s" already exists', name),
                HINT = 'The view needs that name. Drop the consumer, or use another name.';
        END IF;
        PERFORM acemq._inherit_pause(name, name, is_stated => false) WHERE was_paused;
    ELSIF role <> c.run_as THEN
        PERFORM acemq._consumer_alter(caller, name, NULL::regproc, jsonb_build_object('run_as', role));
    END IF;
    RETURN role;
END $$;
COMMENT ON FUNCTION acemq._state_consumer IS 'internal: creates or keeps the consumer of a view';

-- The last three settings would change what is stored, or look like a restore.
CREATE OR REPLACE FUNCTION acemq._state_store(
    caller acemq._caller, exchange text, name text, source regclass, version integer, tables jsonb,
    path text, run_as name, OUT id_type text, OUT role name, OUT commands text[])
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
    SET quote_all_identifiers = off SET intervalstyle = postgres SET row_security = on
AS $$
#variable_conflict use_variable
DECLARE
    v constant acemq.state_view := ROW(
        acemq._state_key(exchange, name, version), exchange, name, version,
        (pg_identify_object('pg_class'::regclass, source, 0)).identity, tables, path);
    former_source text;
    p record;
BEGIN
    id_type := acemq._state_check(exchange, name, source, version, NULL);
    PERFORM acemq._refuse('22023', 'exchange', format('cannot be "%s"', exchange),
                          'Name an exchange of your own.')
    WHERE exchange = 'amq.default' OR starts_with(exchange, 'amq.rabbitmq.');
    PERFORM acemq._refuse('42701', 'source', format('has a column "%s"', attname),
                          'Receivers that ignore letter case would take it for a field of the '
                          'message. Rename the column in the view.')
    FROM pg_attribute WHERE attrelid = source AND lower(attname) IN ('deleted', 'revision');
    PERFORM acemq._refuse('42809', 'source', 'is temporary', 'Only this session could read it.')
    FROM pg_class WHERE oid = source AND relpersistence = 't';
    FOR p IN SELECT * FROM acemq._state_problems(v) LOOP
        RAISE USING ERRCODE = p.code, MESSAGE = p.problem, HINT = p.hint;
    END LOOP;

    IF NOT acemq._state_is_published(exchange, name, source, version) THEN
        PERFORM acemq._state_warn_of_gap(v, 'it has not been published for a while')
        WHERE acemq._state_was_sent(name, concat_ws(' ', version, source, exchange));
    END IF;
    PERFORM acemq._deploy_note('state', v.key);
    INSERT INTO acemq.state_view SELECT v.* ON CONFLICT DO NOTHING;
    PERFORM acemq._state_adopt(warns => true);
    SELECT s.source INTO former_source FROM acemq.state_view s WHERE s.key = v.key FOR UPDATE;
    role := acemq._state_consumer(caller, v.key, run_as);
    UPDATE acemq.state_view s SET source = v.source, tables = v.tables, search_path = v.search_path
    WHERE s.key = v.key AND s <> v;
    PERFORM acemq._warn(
        format('%s takes over the name "%s" on exchange "%s", and %s is no longer published',
               v.source, name, exchange, former_source),
        'To publish both, give each a name of its own. To replace the old view, drop it before '
        'this call, and then call acemq.state_send_all().')
    WHERE acemq._state_relation(former_source) <> source;
    commands := ARRAY(SELECT command FROM acemq._state_trigger_changes(v.key, tables));
END $$;
COMMENT ON FUNCTION acemq._state_store IS
    'internal: checks and stores a definition, and returns the commands for its triggers';

CREATE OR REPLACE FUNCTION acemq._state_remove(
    caller acemq._caller, exchange text, name text, version integer) RETURNS text[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
    SET quote_all_identifiers = off
AS $$
#variable_conflict use_variable
DECLARE
    key constant text := acemq._state_key(exchange, name, version);
    queue text;
BEGIN
    PERFORM acemq._require('exchange', exchange), acemq._require('name', name);
    DELETE FROM acemq.state_view v WHERE v.key = key;
    IF NOT FOUND THEN
        RAISE undefined_object USING
            MESSAGE = format('version %s of "%s" is not defined on exchange "%s"',
                             version, name, exchange),
            HINT = 'Pass the exchange, the name and the version of acemq.state_define().';
    END IF;
    queue := (acemq._consumer_for_update(caller, 'state:' || key)).queue;
    PERFORM acemq._consumer_drop(caller, 'state:' || key), acemq.undeclare('queue', queue);
    -- The broker may never have got the queue, and would refuse these for good.
    PERFORM FROM acemq._on_outbox($q$
        DELETE FROM acemq.outbox WHERE id IN (
            SELECT id FROM acemq.outbox WHERE exchange = '' AND routing_key = $1 ->> 0
            FOR UPDATE SKIP LOCKED) RETURNING id
        $q$, jsonb_build_array(queue)) AS (id bigint);
    RETURN ARRAY(SELECT command FROM acemq._state_trigger_changes(key, '{}'));
END $$;
COMMENT ON FUNCTION acemq._state_remove IS
    'internal: deletes a definition, and returns the commands that drop its triggers';
-- state_add() for the ids that a changed row belongs to.
--
-- An order with n changed lines must not be read n times.  If the transaction has not written the
-- trigger's table since it last read an id, that read has seen the change.  The statistics count
-- those writes.  TRUNCATE resets the counts, but it also gives the table a new file.
CREATE OR REPLACE FUNCTION acemq.state_trigger() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET array_nulls = on
AS $$
DECLARE
    writes constant text := CASE WHEN current_setting('track_counts')::boolean THEN
        pg_relation_filenode(TG_RELID) || ' ' || pg_stat_get_xact_tuples_inserted(TG_RELID)
        + pg_stat_get_xact_tuples_updated(TG_RELID) + pg_stat_get_xact_tuples_deleted(TG_RELID) END;
    source_name text := TG_ARGV[2];
    source regclass;
    ids text[] COLLATE "C";
    id text COLLATE "C";
    ignored bigint;
BEGIN
    IF TG_WHEN <> 'AFTER' OR TG_LEVEL <> 'ROW' THEN
        RAISE trigger_protocol_violated USING
            MESSAGE = 'acemq.state_trigger() must be fired after each row',
            HINT = 'Use AFTER INSERT OR UPDATE OR DELETE ... FOR EACH ROW. After a TRUNCATE, call '
                   'acemq.state_send_all().';
    ELSIF TG_NARGS NOT IN (4, 5) OR TG_ARGV[4] !~ '^[0-9]{1,9}$' OR '' IN (source_name, TG_ARGV[3])
    THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('trigger "%s" has invalid arguments', TG_NAME),
            HINT = 'Use acemq.state_trigger(''exchange'', ''name'', ''view'', ''column'' '
                   '[, version]).';
    END IF;

    IF cardinality(parse_ident(source_name)) = 1 THEN
        source_name := (pg_identify_object('pg_class'::regclass, coalesce(
            pg_partition_root(TG_RELID), TG_RELID), 0)).schema || '.' || source_name;
    END IF;
    source := to_regclass(source_name);
    IF source IS NULL THEN
        RAISE undefined_table USING
            MESSAGE = format('source %s of trigger "%s" does not exist', source_name, TG_NAME),
            HINT = 'Name its schema, unless that is the table''s. Put a name with capital letters '
                   'in double quotes.';
    END IF;

    BEGIN
        -- The array's text keeps the padding of a char(n), which a cast to text would remove.
        EXECUTE format('SELECT ARRAY[($1).%1$I, ($2).%1$I]::text', btrim(TG_ARGV[3], '"'))
        INTO ids USING OLD, NEW;
    EXCEPTION WHEN undefined_column THEN
        RAISE undefined_column USING
            MESSAGE = format('column "%s", which trigger "%s" reads, does not exist',
                             TG_ARGV[3], TG_NAME),
            HINT = format('Name the column of table "%s" that holds the id, in its exact case.',
                          TG_TABLE_NAME);
    END;
    IF ids = '{NULL, NULL}' THEN
        IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = TG_RELID AND attgenerated = 'v'
                                              AND attname = btrim(TG_ARGV[3], '"')::name) THEN
            RAISE feature_not_supported USING
                MESSAGE = format('column "%s", which trigger "%s" reads, is virtual',
                                 TG_ARGV[3], TG_NAME),
                HINT = 'A trigger gets no value for it. Make the generated column STORED.';
        END IF;
    END IF;
    -- All writers lock two ids in the same order.
    id := least(ids[1], ids[2]);
    FOREACH id IN ARRAY ARRAY[id, nullif(greatest(ids[1], ids[2]), id)] LOOP
        CONTINUE WHEN id IS NULL;
        ignored := acemq._state_send(TG_ARGV[0], TG_ARGV[1], source, id,
                                     coalesce(TG_ARGV[4]::integer, 1), NULL, false, TG_RELID, writes);
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq.state_trigger() IS
    'calls state_add() for the old and the new value of a column, as an AFTER trigger. The trigger '
    'takes the exchange, the name, the source, the column, and optionally the version';
-- Routing slips and pipelines.  Consumers in mode "step" follow them: see src/slip/.

CREATE OR REPLACE FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) RETURNS void
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF valid IS NOT TRUE THEN
        RAISE invalid_parameter_value
            USING MESSAGE = concat_ws(': ', 'invalid argument "steps"', step, problem), HINT = hint;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_step IS 'internal: raises an error about a step unless the condition holds';

CREATE OR REPLACE FUNCTION acemq._numbered_steps(steps jsonb) RETURNS TABLE (label text, step jsonb) LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(steps) = 'array' AND steps -> 0 IS NOT NULL AND steps -> 100 IS NULL, NULL,
                              'must be an array of 1 to 100 steps', 'List the steps in the order in which they run.');
    RETURN QUERY SELECT concat('step ', n, ' ("' || left(s ->> 'name', 60) || '")'), s
                 FROM jsonb_array_elements(steps) WITH ORDINALITY AS e (s, n);
END $$;
COMMENT ON FUNCTION acemq._numbered_steps IS 'internal: the elements of a step list, with their names for errors';

CREATE OR REPLACE FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) RETURNS void
LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := format('Its fields are "%s".', array_to_string(fields, '", "'));
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(object) = 'object', label, 'must be an object', hint);
    PERFORM acemq._check_step(false, label, format('unknown field "%s"', f), hint) FROM jsonb_object_keys(object - fields) f;
END $$;
COMMENT ON FUNCTION acemq._check_fields IS 'internal: raises an error unless a step is an object with known fields';

CREATE OR REPLACE FUNCTION acemq._check_destination(label text, destination jsonb) RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(false, label, format('field "%s" must be a string of at most 255 bytes', key),
                              'Write it in double quotes.')
    FROM jsonb_each(jsonb_strip_nulls(destination))
    WHERE jsonb_typeof(value) <> 'string' OR octet_length(convert_to(value #>> '{}', 'UTF8')) > 255;
    PERFORM acemq._check_step(concat(destination ->> 'exchange', destination ->> 'routing_key') <> '', label,
                              'field "routing_key" is missing', 'Without "exchange", it is the name of a queue.');
END $$;
COMMENT ON FUNCTION acemq._check_destination IS 'internal: raises an error unless a step says where a message goes';

CREATE OR REPLACE FUNCTION acemq.slip_start(
    steps jsonb, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step jsonb;
    stops json[];
BEGIN
    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        PERFORM acemq._check_fields(label, step, 'exchange', 'routing_key', 'name');
        PERFORM acemq._check_destination(label, step);
        stops := stops || json_build_object('exchange', concat(step ->> 'exchange'),
            'routingKey', concat(step ->> 'routing_key'), 'name', nullif(step ->> 'name', ''));
    END LOOP;
    headers := coalesce(nullif(nullif(headers, 'null'), '[]'), '{}')
        || jsonb_build_object('acemq-routing-slip', json_strip_nulls(json_build_object('steps', stops))::text);
    RETURN acemq.outbox_add(stops[1] ->> 'exchange', stops[1] ->> 'routingKey', payload, type, headers, message_id,
                            correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.slip_start IS 'adds a message with a routing slip to the outbox, and returns its id';

CREATE OR REPLACE FUNCTION acemq.declare_pipeline(name text, steps text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step text;
    seen text[] := '{}';
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 246);
    FOR label, step IN SELECT s.label, s.step #>> '{}' FROM acemq._numbered_steps(to_jsonb(steps)) s LOOP
        label := format('%s ("%s")', label, left(step, 60));
        PERFORM acemq._check_step(step COLLATE "default" ~ '^[A-Za-z0-9][A-Za-z0-9._-]*$', label, 'invalid name',
                                  'Begin with a letter or digit, and go on with those, ".", "-" or "_".'),
                acemq._check_step(octet_length(convert_to(name || '.' || step, 'UTF8')) <= 248, label, 'name is too long',
                                  'The names of pipeline and step may have 247 bytes together.'),
                acemq._check_step(step COLLATE "C" <> ALL (seen), label, 'name is used twice', 'Give each step its own name.');
        seen := seen || step;
        PERFORM acemq.declare_queue(name || '.' || step, dead_letter => false), acemq.bind(name || '.' || step, name, step);
    END LOOP;
    PERFORM acemq._declare('exchange', name COLLATE "default", jsonb_build_object(
        'type', 'direct', 'unroutable', 'retry', 'arguments', '{}'::jsonb, 'route', array_to_string(seen, ',')));
END $$;
COMMENT ON FUNCTION acemq.declare_pipeline IS
    'declares a direct exchange and a queue for each step when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.pipeline_start(
    name text, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    route constant text := (SELECT d.definition ->> 'route' FROM acemq.declaration d
                            WHERE d.kind = 'exchange' AND d.name = pipeline_start.name COLLATE "C");
BEGIN
    IF route IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('pipeline "%s" does not exist', name),
            HINT = 'Call acemq.declare_pipeline() in this database first.';
    END IF;
    RETURN acemq._pipeline_add(route, name, split_part(route COLLATE "default", ',', 1), payload, type, headers,
                               message_id, correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.pipeline_start IS
    'adds a message for the first step of a pipeline to the outbox, and returns the id of the run';

CREATE OR REPLACE FUNCTION acemq.slip(m acemq.message)
RETURNS TABLE ("position" integer, name text, exchange text, routing_key text, done boolean, completed_at timestamptz)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET TimeZone = 'UTC' SET DateStyle = 'ISO, MDY' AS $$
DECLARE
    itinerary jsonb;
    finished jsonb;
BEGIN
    itinerary := (m.headers ->> 'acemq-routing-slip')::jsonb;
    finished := coalesce(nullif(itinerary -> 'done', 'null'), '[]');
    IF itinerary IS NOT NULL THEN
        RETURN QUERY
        SELECT n::integer - 1, s ->> 'name', s ->> 'exchange', s ->> 'routingKey', n <= jsonb_array_length(finished),
               nullif(s ->> 'completedAt', '')::timestamptz
        FROM jsonb_array_elements(finished || (itinerary -> 'steps')) WITH ORDINALITY AS e (s, n);
    ELSE
        RETURN QUERY
        SELECT n::integer - 1, s[1], nullif(m.exchange, ''), s[1],
               n <= coalesce(substring(m.properties ->> 'route_position' FROM '^[0-9]+$')::numeric, 0), NULL::timestamptz
        FROM regexp_matches(m.properties ->> 'route', E'([^,\\s]([^,]*[^,\\s]){0,1})', 'g')
             WITH ORDINALITY AS e (s, n);
    END IF;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
    -- A malformed slip must not fail a query over a dead-letter queue; m.error has the reason.
    RETURN;
END $$;
COMMENT ON FUNCTION acemq.slip IS 'returns the steps of the routing slip of a message, and which of them are done';
-- An error can quote the data of its run, so it is erased with the run.  Its row in
-- acemq.saga_failure stays, because the step is still broken.

CREATE OR REPLACE FUNCTION acemq._saga_erase_errors() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acemq.saga_failure f SET error = ''
    WHERE error <> '' AND (SELECT id FROM acemq.saga_run WHERE id = f.run) IS NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_erase_errors IS 'internal: erases the errors of the runs that were purged';
-- acemq.sagas: the runs of sagas.

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.sagas WITH (security_barrier) AS
SELECT r.id, r.name, r.key, r.state, s.steps -> r.step_index ->> 'name' AS step, r.data, r.completed, r.failed_at,
       r.failure, r.unresolved, r.started_at, r.finished_at, r.compensation_errors,
       s.steps -> r.step_index ->> 'wait' AS waits_for, r.waits_until, r.problem, r.version
FROM acemq.saga_run r LEFT JOIN acemq.saga s ON s.name = r.name AND s.version = r.version
WHERE (SELECT has_function_privilege('acemq.relay_pause'::regproc, 'EXECUTE'))
   OR 'saga:' || r.name IN (SELECT c.name FROM acemq.consumer c JOIN pg_roles o ON o.rolname = c.run_as
                            WHERE pg_has_role(o.oid, 'USAGE'))
   OR r.name IN (SELECT f.saga_name FROM acemq.former_consumer f JOIN pg_roles o ON o.rolname = f.run_as
                 WHERE pg_has_role(o.oid, 'USAGE'));
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
COMMENT ON VIEW acemq.sagas IS 'the runs of the sagas whose role''s privileges you have; for operators, of all sagas';
COMMENT ON COLUMN acemq.sagas.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.sagas.name IS 'of the saga';
COMMENT ON COLUMN acemq.sagas.key IS 'as given to saga_start()';
COMMENT ON COLUMN acemq.sagas.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.sagas.step IS 'the step whose action or compensation the run waits for';
COMMENT ON COLUMN acemq.sagas.data IS 'the initial data, merged with what the steps have returned';
COMMENT ON COLUMN acemq.sagas.completed IS 'steps whose action has succeeded, in order';
COMMENT ON COLUMN acemq.sagas.failed_at IS 'the step at which the run failed or was canceled';
COMMENT ON COLUMN acemq.sagas.failure IS 'the error of that step';
COMMENT ON COLUMN acemq.sagas.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.sagas.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.sagas.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.sagas.compensation_errors IS 'the error of each unresolved step, by name';
COMMENT ON COLUMN acemq.sagas.waits_for IS 'the signal that the current step waits for';
COMMENT ON COLUMN acemq.sagas.waits_until IS 'when the current step''s sleep ends, or its wait times out';
COMMENT ON COLUMN acemq.sagas.problem IS 'the error that has stalled the run at its step; null unless it is stalled';
COMMENT ON COLUMN acemq.sagas.version IS 'of the definition that the run began with, from 1';

-- It is here because its result is a row of the view.  In the plain SQL install, _saga_run_missing() raises 0A000.
CREATE OR REPLACE FUNCTION acemq.saga_wait(id uuid, timeout interval = '30 s')
RETURNS acemq.sagas LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    deadline constant timestamptz := clock_timestamp() + coalesce(timeout, '30 s');
    pause interval := '2 ms';
    own_xid constant xid8 := pg_current_xact_id_if_assigned();
    held boolean;
    run acemq.sagas;
BEGIN
    -- The run cannot go on while this transaction has locked or written its row.  A visible row whose writer is still
    -- in progress is ours; the id of a subtransaction follows own_xid closely, but that of a frozen row can be anything.
    SELECT r.xmax = own_xid::xid
           OR CASE WHEN later < 1000000 THEN pg_xact_status((own_xid::text::bigint + later)::text::xid8) = 'in progress' END
    INTO held
    FROM acemq.saga_run r, LATERAL (SELECT (r.xmin::text::bigint - own_xid::text::bigint) & 4294967295) x (later)
    WHERE r.id = saga_wait.id;
    LOOP
        SELECT * INTO run FROM acemq.sagas s WHERE s.id = saga_wait.id;
        IF NOT FOUND THEN
            PERFORM acemq._saga_run_missing(id);
        ELSIF run.finished_at IS NOT NULL THEN
            RETURN run;
        ELSIF held OR current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
            RAISE active_sql_transaction USING MESSAGE = 'this transaction cannot see the saga run finish',
                HINT = 'Commit acemq.saga_start(), saga_signal(), saga_cancel() or saga_retry() first, '
                       'and wait at isolation level READ COMMITTED.';
        ELSIF clock_timestamp() >= deadline THEN
            RAISE SQLSTATE 'AQ007' USING MESSAGE = format('saga run "%s" did not finish in time', id),
                DETAIL = format('It is %s step "%s"%s.', run.state, run.step, ', and stalled: ' || run.problem),
                HINT = 'The run continues. If it makes no progress, see acemq.doctor().';
        END IF;
        PERFORM pg_sleep_for(least(pause, deadline - clock_timestamp()));
        pause := least(pause * 1.5, '100 ms');
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq.saga_wait IS 'waits until a run has finished, in whatever state, and returns it';
-- acemq.definitions(): the SQL that recreates this database's topology, schemas, consumers, sagas and
-- published views.
--
-- Each helper returns the statements of one deploy, or with NULL those of none, in the order in which they must run.
-- Defaults are left out.

CREATE OR REPLACE FUNCTION acemq._topology_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH every_declared AS (
        SELECT kind, CASE kind WHEN 'binding' THEN acemq._binding_name(meant) ELSE name END AS name, deploy,
               acemq._literal(name) AS quoted, d.*
        FROM acemq.declaration, acemq._without_stand_ins(definition) meant, jsonb_to_record(meant) AS d (
            type text, unroutable text, route text, dead_letter boolean, arguments jsonb,
            exchange text, queue text, destination text, routing_key text, bound boolean)
        -- An unbind stays only until the broker has done it.  The queue of a saga or view is named after the database.
        WHERE meant IS NOT NULL AND bound IS NOT FALSE
          AND (kind, name) NOT IN (SELECT 'queue', c.queue FROM acemq.consumer c
                                   WHERE c.mode = 'saga' OR c.name IN (SELECT 'state:' || key FROM acemq.state_view))),
    declared AS (SELECT * FROM every_declared WHERE deploy IS NOT DISTINCT FROM of_deploy)
    SELECT statement FROM (
        SELECT 1, name, acemq._statement('declare_exchange', quoted, acemq._named_argument('type', type, 'topic'),
                                         acemq._named_argument('arguments', arguments::text, '{}'),
                                         acemq._named_argument('unroutable', unroutable, 'retry'))
        FROM declared WHERE kind = 'exchange' AND route IS NULL
        UNION ALL
        SELECT 2, name, acemq._statement('declare_pipeline', quoted, acemq._literal(string_to_array(route, ',')::text))
        FROM declared WHERE route IS NOT NULL
        UNION ALL
        -- declare_pipeline() also declares and binds a queue for each step, which may have been removed since.
        SELECT 3, step_queue,
               CASE WHEN EXISTS (SELECT FROM every_declared q WHERE q.kind = 'queue' AND q.name = step_queue)
                    THEN acemq._statement('unbind', acemq._literal(step_queue), quoted, acemq._literal(step))
                    ELSE acemq._statement('undeclare', acemq._literal('queue'), acemq._literal(step_queue)) END
        FROM declared p, string_to_table(route, ',') step, concat(name, '.', step) step_queue
        WHERE NOT EXISTS (SELECT FROM every_declared b WHERE (b.queue, b.exchange, b.routing_key) = (step_queue, p.name, step))
        UNION ALL
        SELECT 4, name, acemq._statement('declare_queue', quoted, acemq._named_argument('type', type, 'quorum'),
                                         CASE WHEN NOT dead_letter THEN 'dead_letter => false' END,
                                         acemq._named_argument('arguments', (arguments - implied)::text, '{}'))
        FROM declared, array_append(CASE WHEN dead_letter THEN '{x-dead-letter-exchange, x-dead-letter-routing-key}'::text[] END,
                                    'x-queue-type') implied
        WHERE kind = 'queue' AND type <> 'stream'
        UNION ALL
        SELECT 4, name, acemq._statement('declare_stream', quoted,
                                         acemq._named_argument('max_age', lower(arguments ->> 'x-max-age')),
                                         'max_bytes => ' || (arguments -> 'x-max-length-bytes')::bigint,
                                         'segment_bytes => ' || (arguments -> 'x-stream-max-segment-size-bytes')::bigint)
        FROM declared WHERE kind = 'queue' AND type = 'stream'
        UNION ALL
        SELECT 5, name, acemq._statement(CASE WHEN queue IS NULL THEN 'bind_exchange' ELSE 'bind' END,
                                         acemq._literal(coalesce(queue, destination)), acemq._literal(exchange),
                                         acemq._literal(routing_key), acemq._named_argument('arguments', arguments::text, '{}'))
        FROM declared WHERE kind = 'binding'
    ) AS statements (part, name, statement)
    ORDER BY part, name COLLATE "C", statement COLLATE "C"
$$;
COMMENT ON FUNCTION acemq._topology_definitions IS 'internal: the statements that declare exchanges, queues and bindings';

-- The registry's tables may belong to another role, whose index expressions must not run as the extension's owner.
CREATE OR REPLACE FUNCTION acemq._store_rows(table_name text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    result jsonb;
BEGIN
    -- _find() skips a table that is locked, so wait for it first.
    EXECUTE format('LOCK acemq.%I IN ACCESS SHARE MODE', table_name);
    SELECT example INTO STRICT result
    FROM acemq._find(format('SELECT jsonb_agg(t)::text FROM acemq.%I t', table_name), VARIADIC ARRAY[table_name]);
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._store_rows IS 'internal: the rows of a table as a JSON array, read as the table''s owner';

CREATE OR REPLACE FUNCTION acemq._schema_definitions() RETURNS SETOF text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    (SELECT acemq._statement('schema_import', id::text, acemq._literal(subject), acemq._literal(format),
                             acemq._literal(definition), 'version => ' || schema_version)
     FROM jsonb_to_recordset(acemq._store_rows('schema_registry'))
          AS r (id integer, subject text, format text, definition text, schema_version integer)
     ORDER BY id)
    UNION ALL
    (SELECT acemq._statement('schema_set_compatibility', acemq._literal(subject), acemq._literal(level))
     FROM jsonb_to_recordset(acemq._store_rows('schema_compatibility')) AS r (subject text, level text)
     ORDER BY subject COLLATE "C")
$$;
COMMENT ON FUNCTION acemq._schema_definitions IS 'internal: the statements that import schemas and set compatibility levels';

CREATE OR REPLACE FUNCTION acemq._changed_options(c acemq.consumer) RETURNS jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT jsonb_object_agg(option, given -> option)
    FROM coalesce(c.batch_size, c.shared_calls) size,
         jsonb_concat(to_jsonb(c), jsonb_build_object('batch_size', size)) given,
         acemq._consumer_defaults(c.name, c.stream_offset IS NOT NULL, size) defaults,
         jsonb_object_keys(defaults) option
    WHERE given -> option <> to_jsonb(jsonb_populate_record(c, defaults)) -> option
$$;
COMMENT ON FUNCTION acemq._changed_options IS 'internal: the options of a consumer that differ from their defaults, and run_as';

CREATE OR REPLACE FUNCTION acemq._consumer_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._statement('consumer_define', acemq._literal(name), acemq._literal(queue),
                            acemq._literal(acemq._consumer_signature(c)) || '::regprocedure',
                            acemq._literal(acemq._changed_options(c)::text))
    FROM acemq.consumer c
    WHERE mode <> 'saga' AND name NOT IN (SELECT 'state:' || key FROM acemq.state_view)
      AND deploy IS NOT DISTINCT FROM of_deploy ORDER BY name
$$;
COMMENT ON FUNCTION acemq._consumer_definitions IS 'internal: the statements that define consumers';

-- A step is stored as it was given, except that an interval NAME becomes the number NAME_ms.
CREATE OR REPLACE FUNCTION acemq._step_as_given(step jsonb) RETURNS jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT jsonb_object_agg(regexp_replace(key, '_ms$', ''),
                            CASE WHEN key ~ '_ms$' THEN to_jsonb(value::text || ' ms') ELSE value END)
    FROM jsonb_each(step)
$$;
COMMENT ON FUNCTION acemq._step_as_given IS 'internal: a stored saga step in the form that saga_define() takes';

CREATE OR REPLACE FUNCTION acemq._saga_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT statement
    FROM (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC) s
    JOIN acemq.consumer c ON c.name = 'saga:' || s.name AND c.deploy IS NOT DISTINCT FROM of_deploy,
    LATERAL (
        SELECT 1, acemq._statement('saga_define', acemq._literal(s.name),
                                   acemq._literal(jsonb_agg(acemq._step_as_given(step) ORDER BY n)::text),
                                   acemq._named_argument('run_as', c.run_as))
        FROM jsonb_array_elements(s.steps) WITH ORDINALITY AS e (step, n)
        UNION ALL
        SELECT 2, acemq._statement('consumer_alter', acemq._literal(c.name),
                                   string_agg(acemq._named_argument(key, value), ', ' ORDER BY key COLLATE "C"))
        FROM jsonb_each_text(acemq._changed_options(c) - '{run_as, mode, idempotency_key}'::text[]) HAVING count(*) > 0
    ) AS statements (part, statement)
    ORDER BY s.name, part
$$;
COMMENT ON FUNCTION acemq._saga_definitions IS 'internal: the statements that define sagas and change the options of their consumers';

-- The queries find their names in the search_path, so the statement sets that for its call alone.
CREATE OR REPLACE FUNCTION acemq._state_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT statement
    FROM acemq.state_view v
    JOIN acemq.consumer c ON c.name = 'state:' || v.key AND c.deploy IS NOT DISTINCT FROM of_deploy,
    LATERAL (
        SELECT 1, format(
            'SELECT set_config(%1$L, %2$s, true), acemq.state_define(%3$s), set_config(%1$L, path, true) '
            'FROM current_setting(%1$L) path;', 'search_path', acemq._literal(v.search_path),
            concat_ws(', ', acemq._literal(v.exchange), acemq._literal(v.name), acemq._literal(v.source),
                      acemq._literal(coalesce(jsonb_object_agg(t.key, value -> 'query'), '{}')::text),
                      'version => ' || nullif(v.version, 1),
                      acemq._named_argument('columns', (jsonb_object_agg(t.key, value -> 'columns')
                                                        FILTER (WHERE value -> 'columns' <> 'null'))::text),
                      acemq._named_argument('run_as', c.run_as)))
        FROM jsonb_each(v.tables) t
        UNION ALL
        SELECT 2, acemq._statement('consumer_alter', acemq._literal(c.name), string_agg(
                      acemq._named_argument(option, to_jsonb(c) ->> option), ', ' ORDER BY option COLLATE "C"))
        FROM jsonb_concat(acemq._consumer_defaults(c.name, false, c.batch_size), acemq._state_options()) defaults,
             jsonb_object_keys(defaults - 'run_as') option
        WHERE to_jsonb(c) -> option <> to_jsonb(jsonb_populate_record(c, defaults)) -> option
        HAVING count(*) > 0
    ) AS statements (part, statement)
    ORDER BY v.key, part
$$;
COMMENT ON FUNCTION acemq._state_definitions IS
    'internal: the statements that publish views and change the options of their consumers';

CREATE OR REPLACE FUNCTION acemq.definitions() RETURNS text
    LANGUAGE sql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1 SET jit = off
AS $$
    SELECT coalesce(string_agg(statement || E'\n', '' ORDER BY deploy NULLS FIRST, part, n), '')
    FROM (SELECT deploy FROM acemq.declaration UNION SELECT deploy FROM acemq.consumer UNION SELECT NULL) deploys,
    LATERAL (
        SELECT 0, acemq._statement('deploy_begin', acemq._literal(deploy)), 1 WHERE deploy IS NOT NULL
        UNION ALL SELECT 1, * FROM acemq._topology_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 2, * FROM acemq._schema_definitions() WITH ORDINALITY WHERE deploy IS NULL
        UNION ALL SELECT 3, * FROM acemq._consumer_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 4, * FROM acemq._saga_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 5, * FROM acemq._state_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 6, 'SELECT * FROM acemq.deploy_end();', 1 WHERE deploy IS NOT NULL
    ) AS statements (part, statement, n)
$$;
COMMENT ON FUNCTION acemq.definitions IS
    'returns SQL that recreates the topology, schemas, compatibility levels, consumers, sagas and published views';

CREATE OR REPLACE FUNCTION acemq._warn_without_definitions() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF EXISTS (TABLE acemq.declaration) OR EXISTS (TABLE acemq.consumer) THEN
        RETURN;
    ELSIF acemq.definitions() = '' THEN
        PERFORM acemq._warn('this restored database has no definitions',
            detail => 'Exchanges, queues, consumers, sagas and schemas are rows, so a schema-only dump omits them.',
            hint => 'If the original has any, call acemq.definitions() there and run the result here.');
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._warn_without_definitions IS 'internal: what relay_resume() says after a schema-only dump was loaded';
-- Deploys: the calls between deploy_begin() and deploy_end() are the whole wanted state.
--
-- Each function that defines something first calls _deploy_note().  deploy_end() removes what the deploy owns and has
-- not named.  It runs as its caller and uses the public functions for that, so it needs no privilege checks of its own.
-- While the deploy `is_ending`, those functions keep the state of what they remove: see former_consumer.sql.

-- A saga or a published view stands for its consumer and its queue.
DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq._deployable AS
SELECT d.kind, d.name, d.deploy, d.definition
FROM acemq.declaration d
WHERE NOT d.definition @> '{"bound": false}'
  AND (d.kind <> 'queue' OR d.name NOT IN (
           SELECT c.queue FROM acemq.consumer c
           WHERE c.mode = 'saga' OR c.name IN (SELECT 'state:' || v.key FROM acemq.state_view v)))
UNION ALL
SELECT 'consumer', c.name, c.deploy,
       pg_catalog.to_jsonb(c) - '{id, paused, deploy, stopped, skips, drain_failures, shared_calls}'::text[]
       || pg_catalog.jsonb_build_object('batch_size', coalesce(c.batch_size, c.shared_calls),
                                        'takes_array', c.batch_size IS NOT NULL)
FROM acemq.consumer c
WHERE c.mode <> 'saga' AND c.name NOT IN (SELECT 'state:' || v.key FROM acemq.state_view v)
UNION ALL
SELECT 'state', v.key, c.deploy,
       pg_catalog.to_jsonb(c) - '{id, paused, deploy, stopped, skips, drain_failures}'::text[]
       || pg_catalog.jsonb_build_object(
              'published_as', pg_catalog.jsonb_build_array(v.exchange, v.name, v.version),
              'source', v.source, 'search_path', v.search_path)
       || v.tables -- a key for each, so that a deploy lists only those that have changed
FROM acemq.state_view v JOIN acemq.consumer c ON c.name = 'state:' || v.key
UNION ALL
SELECT 'saga', s.name, c.deploy,
       pg_catalog.to_jsonb(c) - '{id, paused, deploy, stopped, skips, drain_failures}'::text[]
       || pg_catalog.jsonb_build_object('version', s.version)
FROM (SELECT name, pg_catalog.max(version) AS version FROM acemq.saga GROUP BY name) s
JOIN acemq.consumer c ON c.name = 'saga:' || s.name;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;
COMMENT ON VIEW acemq._deployable IS 'internal: all definitions that a deploy can own';

CREATE OR REPLACE FUNCTION acemq._open_deploy(required boolean = false) RETURNS acemq.deploy
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    result acemq.deploy;
BEGIN
    SELECT * INTO result FROM acemq.deploy WHERE open_in = pg_current_xact_id_if_assigned() AND began_at = now();
    IF required AND NOT FOUND THEN
        RAISE no_active_sql_transaction USING MESSAGE = 'acemq.deploy_begin() was not called in this transaction',
            DETAIL = 'Nothing was removed.  The definitions before this call may have been committed, '
                     'and may belong to no deploy.',
            HINT = 'Run the whole file in one transaction, with BEGIN and COMMIT or with psql --single-transaction.  '
                   'If acemq.deploy_try_begin() returns false, skip the rest of the file.';
    END IF;
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._open_deploy IS 'internal: the deploy that this transaction has begun and not ended';

CREATE OR REPLACE FUNCTION acemq.deploy_begin(name text = 'default') RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1 SET jit = off
AS $$
DECLARE
    open_name constant text := (acemq._open_deploy()).name;
    newcomers text[];
BEGIN
    PERFORM acemq._check_broker_name('name', name), acemq._deploy_is_strict();
    IF open_name IS NOT NULL THEN
        RAISE active_sql_transaction USING MESSAGE = format('deploy "%s" is already open in this transaction', open_name),
            HINT = 'Call acemq.deploy_end() first.';
    END IF;
    SET CONSTRAINTS acemq.deploy_committing DEFERRED;
    PERFORM set_config('acemq_deploy.warnings', 'open', true);  -- see deploy_strict.sql
    -- Waits for another deploy of this name.
    INSERT INTO acemq.deploy VALUES (name, pg_current_xact_id(), now(), false)
    ON CONFLICT ON CONSTRAINT deploy_pkey DO UPDATE SET open_in = excluded.open_in, began_at = now(), is_ending = false;
    DELETE FROM acemq.deploy_version v WHERE v.name = deploy_begin.name COLLATE "C";
    PERFORM acemq._undo_stand_ins();

    -- Items are left if the last run lacked deploy_end().
    WITH earlier AS (DELETE FROM acemq.deploy_item i WHERE i.deploy = deploy_begin.name COLLATE "C" RETURNING i.*)
    SELECT array_agg(e.kind || ' ' || e.name) INTO newcomers FROM earlier e WHERE e.is_newcomer;
    INSERT INTO acemq.deploy_item
    SELECT d.deploy, d.kind, d.name, false, d.definition, d.kind || ' ' || d.name IN (SELECT unnest(newcomers COLLATE "C"))
    FROM acemq._deployable d WHERE d.deploy = deploy_begin.name COLLATE "C";
END
$$;
COMMENT ON FUNCTION acemq.deploy_begin IS
    'begins a deploy. List all its definitions before deploy_end(), which removes those that the last deploy of this name had and this one omits';

-- This and _deploy_finish() fix their plans, because a deploy can add thousands of rows to tables that look empty.
CREATE OR REPLACE FUNCTION acemq._deploy_note(kind text, name text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1
    SET jit = off SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$
#variable_conflict use_variable
DECLARE
    deploy constant text := (acemq._open_deploy()).name;
BEGIN
    -- The caller refuses such a name.
    IF deploy IS NULL OR name IS NULL OR octet_length(name) > 2000 THEN
        RETURN;
    END IF;
    -- Its present owner may be removing it right now.  Consumers are locked by the functions that define them.
    PERFORM FROM acemq.declaration d WHERE d.kind = kind AND d.name = name AND d.deploy IS DISTINCT FROM deploy FOR UPDATE;
    IF kind IN ('consumer', 'saga', 'state')
       AND EXISTS (SELECT FROM acemq.deploy_item i WHERE i.deploy = deploy AND i.kind = kind AND i.name = name AND i.is_named) THEN
        PERFORM acemq._warn(format('%s "%s" is defined twice in deploy "%s"', kind, name, deploy),
                            'Only the last definition counts.  Remove one, or give it another name.');
    END IF;
    UPDATE acemq.deploy_item i SET is_named = true WHERE i.deploy = deploy AND i.kind = kind AND i.name = name;
    IF NOT FOUND THEN
        INSERT INTO acemq.deploy_item
        VALUES (deploy, kind, name, true, (SELECT d.definition FROM acemq._deployable d WHERE d.kind = kind AND d.name = name), true);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._deploy_note IS 'internal: notes that the open deploy, if any, is about to define something';

-- In the order in which they can be removed.  The locks wait for another deploy that is taking one of them over.
CREATE OR REPLACE FUNCTION acemq._deploy_leftovers() RETURNS TABLE (kind text, name text, definition jsonb)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
#variable_conflict use_column
DECLARE
    this constant text := (acemq._open_deploy(required => true)).name;
    item acemq.deploy_item;
BEGIN
    UPDATE acemq.deploy SET is_ending = true WHERE name = this;
    PERFORM acemq._undo_stand_ins();  -- SET CONSTRAINTS may have run _deploy_committing() early
    PERFORM acemq._drop_lapsed_claims(this);
    PERFORM acemq._take_named(this);
    FOR item IN SELECT * FROM acemq.deploy_item WHERE deploy = this AND NOT is_named
                ORDER BY array_position('{consumer, saga, state, binding, queue, exchange}', kind), name LOOP
        IF item.kind IN ('consumer', 'saga', 'state') THEN
            PERFORM FROM acemq.consumer WHERE name = item.before ->> 'name' AND deploy = this FOR UPDATE;
        ELSE
            PERFORM FROM acemq.declaration WHERE kind = item.kind AND name = item.name AND deploy = this FOR UPDATE;
        END IF;
        IF FOUND THEN
            RETURN QUERY SELECT item.kind::text, item.name::text, item.before WHERE NOT acemq._hand_back(item);
        ELSIF EXISTS (SELECT FROM acemq._deployable WHERE kind = item.kind AND name = item.name) THEN
            DELETE FROM acemq.deploy_item WHERE deploy = this AND kind = item.kind AND name = item.name;
        END IF;
    END LOOP;
    DELETE FROM acemq.deploy_claim WHERE deploy = this;
END
$$;
COMMENT ON FUNCTION acemq._deploy_leftovers IS 'internal: gives the open deploy what it has named, and locks and returns what is to be removed';

CREATE OR REPLACE FUNCTION acemq._differences(before jsonb, after jsonb) RETURNS text
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT string_agg(format('%s from %s to %s', key, coalesce(b.value, 'null'), coalesce(a.value, 'null')), ', '
                      ORDER BY key COLLATE "C")
    FROM jsonb_each(before) b FULL JOIN jsonb_each(after) a USING (key)
    WHERE key <> 'moving_from' AND b.value::text IS DISTINCT FROM a.value::text
$$;
COMMENT ON FUNCTION acemq._differences IS 'internal: describes how a definition has changed; null if it has not';

CREATE OR REPLACE FUNCTION acemq._deploy_successions(this text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = on
AS $$
DECLARE
    result constant jsonb := acemq._succeed(ARRAY(SELECT i FROM acemq.deploy_item i WHERE deploy = this AND kind = 'consumer'));
BEGIN
    -- A wrong file has failed to remove the reader that this one replaces.  It must not repeat the whole stream as well.
    PERFORM CASE WHEN acemq._inherit_position(c.name, p) THEN acemq._warn_of_position(c.name, twin.name, p) END
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name)
    JOIN acemq.consumer twin USING (queue, handler, run_as, idempotency_scope) JOIN acemq.consumer_position p ON p.consumer = twin.id
    WHERE i.deploy = this AND kind = 'consumer' AND before IS NULL AND c.stream_offset IS NOT NULL AND c.idempotency_scope <> '';
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._deploy_successions IS 'internal: _succeed() for the consumers of the open deploy';

-- `kept` has the reason for each saga that could not be dropped.
CREATE OR REPLACE FUNCTION acemq._deploy_finish(kept jsonb) RETURNS TABLE (action text, kind text, name text, detail text)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1 SET jit = off
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$
#variable_conflict use_column
DECLARE
    this constant text := (acemq._open_deploy(required => true)).name;
    successions constant jsonb := acemq._deploy_successions(this);
    item acemq.deploy_item;
    owner text;
    after jsonb;
    outdated_runs jsonb;
    consumed_elsewhere text[];
    removed acemq.deploy_item[];
BEGIN
    PERFORM acemq._spare_bindings(this);
    PERFORM acemq._warn_of_changes(this, successions);
    FOR item IN SELECT * FROM acemq.deploy_item WHERE deploy = this
                ORDER BY array_position('{exchange, queue, binding, consumer, saga, state}', kind), name LOOP
        SELECT deploy, definition INTO owner, after FROM acemq._deployable WHERE kind = item.kind AND name = item.name;
        kind := item.kind;
        name := item.name;
        detail := CASE WHEN item.is_named THEN acemq._differences(item.before, after)
                       WHEN owner <> this THEN format('deploy "%s" names it too', owner)
                       WHEN kind = 'saga' THEN kept ->> name END;
        action := CASE WHEN item.before IS NULL AND after IS NOT NULL THEN 'added'
                       WHEN item.before IS NOT NULL AND after IS NULL THEN 'removed'
                       WHEN detail IS NOT NULL THEN CASE WHEN item.is_named THEN 'changed' ELSE 'kept' END
                       -- A merge, which need not change the definition.
                       WHEN kind = 'consumer' AND successions #> ARRAY[name, 'was', '1'] IS NOT NULL THEN 'changed' END;
        IF kind = 'consumer' THEN
            detail := nullif(concat_ws('; ', detail, nullif(successions -> name ->> 'note', '')), '');
            UPDATE acemq.former_queue SET last_consumer = item.before WHERE name = item.before ->> 'queue' AND since = now();
        ELSIF action = 'removed' AND kind NOT IN ('saga', 'state') THEN
            consumed_elsewhere := coalesce(consumed_elsewhere, acemq._queues_consumed_elsewhere(this));
            detail := acemq._removal_note(item, consumed_elsewhere);
        END IF;
        IF (action, kind) IN (('changed', 'saga'), ('removed', 'binding')) THEN
            -- The saga of any deploy may send through the binding.
            outdated_runs := coalesce(outdated_runs, acemq._outdated_runs(kept));
            SELECT nullif(concat_ws('; ', detail, string_agg(note, '; ' ORDER BY saga)), '') INTO detail
            FROM jsonb_each_text(outdated_runs) AS r (saga, note)
            WHERE item.kind = 'binding' OR saga = item.name;
        END IF;
        IF action = 'removed' THEN
            removed := array_append(removed, item);
        END IF;
        IF action IS NOT NULL THEN
            RETURN NEXT;
        END IF;
    END LOOP;

    PERFORM acemq._end_version(this, removed, kept);
    PERFORM acemq._refuse_if_warned(this);
    PERFORM set_config('acemq_deploy.warnings', '', true);
    DELETE FROM acemq.deploy_item WHERE deploy = this;
    UPDATE acemq.deploy SET open_in = NULL WHERE name = this;
    PERFORM acemq._make_stand_ins();
    -- While the trigger is pending, this transaction could not truncate or drop the table.
    SET CONSTRAINTS acemq.deploy_committing IMMEDIATE;
END
$$;
COMMENT ON FUNCTION acemq._deploy_finish IS 'internal: hands on the state of what the open deploy has removed, ends it, and lists its changes';

-- Nothing is removed, because the file may have been cut short.  The deploy stays open, because SET CONSTRAINTS can fire
-- this before the commit.  Its rows of deploy_item stay for the doctor.
CREATE OR REPLACE FUNCTION acemq._deploy_committing() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1 SET jit = off
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$
DECLARE
    this constant text := (acemq._open_deploy()).name;
    leftovers text[];
BEGIN
    IF this IS DISTINCT FROM NEW.name THEN
        RETURN NULL;
    END IF;
    leftovers := ARRAY(SELECT format('%s "%s"', kind, name) FROM acemq.deploy_item WHERE deploy = this AND NOT is_named
                       ORDER BY array_position('{consumer, saga, state, binding, queue, exchange}', kind), name);
    PERFORM acemq._warn(format('deploy "%s" is committed without acemq.deploy_end()', this),
        detail => CASE WHEN leftovers = '{}' THEN 'It removes nothing.'
                       ELSE format('It has not named %s%s, which it does not remove.', array_to_string(leftovers[1:5], ', '),
                                   CASE WHEN leftovers[6] IS NOT NULL THEN format(' and %s more', cardinality(leftovers) - 5) END) END,
        hint => 'Run the whole file again in one transaction, and end it with acemq.deploy_end().');
    PERFORM acemq._take_named(this);
    PERFORM acemq._warn_of_changes(this, acemq._deploy_successions(this));
    PERFORM acemq._refuse_if_warned(this);
    -- If deploy_end() follows after all, it must not undo the moves that have begun here.
    UPDATE acemq.deploy_item i SET before = before || jsonb_build_object('moving_from', c.moving_from)
    FROM acemq.consumer c WHERE i.deploy = this AND kind = 'consumer' AND c.name = i.name AND c.queue = before ->> 'queue';
    PERFORM acemq._make_stand_ins();
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._deploy_committing IS 'internal: lets a deploy that lacks deploy_end() own what it has named, and warns';

CREATE OR REPLACE FUNCTION acemq.deploy_end() RETURNS TABLE (action text, kind text, name text, detail text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    d jsonb;
    kept jsonb := '{}';
BEGIN
    BEGIN
        FOR kind, name, d IN SELECT * FROM acemq._deploy_leftovers() LOOP
            IF kind = 'consumer' THEN
                PERFORM acemq.consumer_drop(name);
            ELSIF kind = 'saga' THEN
                BEGIN
                    PERFORM acemq.saga_drop(name);
                EXCEPTION WHEN object_in_use THEN
                    kept := kept || jsonb_build_object(name, SQLERRM);
                END;
            ELSIF kind = 'state' THEN
                d := d -> 'published_as';
                PERFORM acemq.state_drop(d ->> 0, d ->> 1, (d ->> 2)::integer);
            ELSIF kind <> 'binding' THEN
                PERFORM acemq.undeclare(kind, name);
            ELSIF jsonb_exists(d, 'queue') THEN
                PERFORM acemq.unbind(d ->> 'queue', d ->> 'exchange', d ->> 'routing_key', d -> 'arguments');
            ELSE
                PERFORM acemq.unbind_exchange(d ->> 'destination', d ->> 'exchange', d ->> 'routing_key', d -> 'arguments');
            END IF;
        END LOOP;
    EXCEPTION WHEN insufficient_privilege THEN
        IF kind IS NULL THEN
            RAISE;
        END IF;
        RAISE insufficient_privilege USING MESSAGE = format('could not remove %s "%s": %s', kind, name, SQLERRM),
            DETAIL = 'It belongs to this deploy, and was not named this time.',
            HINT = 'Run the deploy as a role that may remove it.  If it comes from another file, give each file a deploy '
                   'name of its own.';
    END;
    RETURN QUERY SELECT * FROM acemq._deploy_finish(kept);
END
$$;
COMMENT ON FUNCTION acemq.deploy_end IS
    'removes the definitions that belong to this deploy and were not named since deploy_begin(), and returns all changes';
-- What outlasts the definitions that a deploy removes: a queue's messages and clients, and a saga's runs.

-- ---- messages ----

CREATE OR REPLACE FUNCTION acemq._move_messages_hint(queue text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('To move its messages to another queue, use a RabbitMQ shovel with the plain SQL '
                  'install, or with the extension run SELECT * FROM acemq.replay(%s, '
                  'routing_key => ''NEW_QUEUE'', restart => false);', acemq._literal(queue))
$$;
COMMENT ON FUNCTION acemq._move_messages_hint IS 'internal: how each install moves a backlog';

-- A file that removes a SQL consumer with its queue states that this work ends here, unless it
-- gives the bindings to an application's queue.  A delay queue passes its messages on by itself.
CREATE OR REPLACE FUNCTION acemq._abandoned_queues(deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH consumed_before (queue) AS (
        SELECT unnest(old.moving_from || old.queue)
        FROM acemq.deploy_item i, jsonb_populate_record(NULL::acemq.consumer, i.before) old
        WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NOT NULL),
    consumed_now (queue) AS (SELECT unnest(moving_from || queue) FROM acemq.consumer),
    removed AS (
        SELECT name FROM acemq.deploy_item i JOIN acemq.former_queue f USING (name)
        WHERE i.deploy = $1 AND i.kind = 'queue' AND f.by_deploy
          AND name NOT IN (SELECT name FROM acemq.declaration WHERE kind = 'queue')
          AND name NOT IN (TABLE consumed_now)
          AND f.definition ->> 'type' <> 'stream'
          AND NOT (f.definition @> '{"dead_letter": false}' AND jsonb_exists_all(
                       f.definition -> 'arguments', '{x-message-ttl, x-dead-letter-exchange}')))
    SELECT name FROM removed
    WHERE name NOT IN (TABLE consumed_before)
       OR name IN (SELECT old_queue FROM acemq._binding_heirs($1, ARRAY(TABLE removed))
                   WHERE newly AND queue NOT IN (TABLE consumed_now))
$$;
COMMENT ON FUNCTION acemq._abandoned_queues IS
    'internal: the queues that the open deploy has removed, and that only an application could finish';

-- A subscription in the last count proves nothing: it may be that of the release being replaced.
-- _warn_of_waiting_messages() covers the messages that are addressed to an exchange.
-- Neither counts retired messages, which are not sent and which the doctor reports.
CREATE OR REPLACE FUNCTION acemq._warn_of_abandoned_messages(deploy text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    queues constant text[] := ARRAY(SELECT acemq._abandoned_queues(deploy));
BEGIN
    IF queues = '{}' THEN
        RETURN;
    END IF;
    PERFORM acemq._warn(
        format('queue "%s" is removed, but messages remain for it: %s', name,
               concat_ws(', and ', nullif(counted.messages, 0) || ' in the broker at the last count',
                         unsent.messages || ' scheduled or waiting in the outbox')),
        'Keep its declare_queue() in the file, without bindings, and let your application read it '
        'until acemq.queues and acemq.outbox_pending show nothing for it.  '
        || acemq._move_messages_hint(name))
    FROM unnest(queues) name
    LEFT JOIN acemq._queue_depths() counted USING (name)
    LEFT JOIN acemq._on_outbox($q$
        SELECT routing_key, count(*) FROM acemq.outbox
        WHERE exchange = '' AND jsonb_exists($1, routing_key)
          AND (published_at IS NULL AND retired_at IS NULL) IS TRUE
        GROUP BY 1
        $q$, to_jsonb(queues)) AS unsent (name text, messages bigint) USING (name)
    WHERE counted.messages > 0 OR unsent.messages > 0
    ORDER BY name;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_abandoned_messages IS
    'internal: warns of messages for an application''s queue that the open deploy has removed';

-- ---- other clients ----

-- Only the user knows whether such a client is another service or the release that is being replaced,
-- so this is for a note in the result, and no warning.  The count of a queue that had a consumer of
-- this database may include that one, and _spare_bindings() looks after such a queue.
CREATE OR REPLACE FUNCTION acemq._queues_consumed_elsewhere(deploy text) RETURNS text[]
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = on SET jit = off
AS $$
    SELECT ARRAY(
        SELECT name COLLATE "C" FROM acemq._queue_depths() WHERE consumers > 0
        EXCEPT
        SELECT unnest(moving_from || queue) FROM acemq.consumer
        EXCEPT
        SELECT unnest(old.moving_from || old.queue)
        FROM acemq.deploy_item i, jsonb_populate_record(NULL::acemq.consumer, i.before) old
        WHERE i.deploy = $1 AND i.kind IN ('consumer', 'saga'))
$$;
COMMENT ON FUNCTION acemq._queues_consumed_elsewhere IS
    'internal: the queues that only other clients consumed at the last count';

-- A binding whose declaration is gone, and has not become an unbind, was undeclared or spared.
CREATE OR REPLACE FUNCTION acemq._removal_note(item acemq.deploy_item, consumed_elsewhere text[]) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE
        WHEN item.kind = 'queue' AND item.name = ANY (consumed_elsewhere)
        THEN 'it stays in the broker, where another client consumes it'
        WHEN item.kind <> 'binding'
          OR NOT EXISTS (SELECT FROM acemq.declaration WHERE kind = 'binding' AND name = item.name)
        THEN 'it stays in the broker'
        WHEN item.before ->> 'queue' = ANY (consumed_elsewhere)
        THEN format('another client consumes queue "%s", and loses this binding; to leave it in the '
                    'broker, put this before acemq.deploy_end(): %s', item.before ->> 'queue',
                    acemq._statement('undeclare', '''binding''', acemq._literal(item.name))) END
$$;
COMMENT ON FUNCTION acemq._removal_note IS
    'internal: what the removal of a declaration means in the broker, for the result of a deploy';

-- ---- saga runs ----

-- Nothing shows what a step's function sends, so these are notes for the result, and no warnings.
-- A rollback adds a version with the steps of an earlier one, so the steps are compared.
-- The keys of `kept` are the sagas that the open deploy would have removed but for their runs.
CREATE OR REPLACE FUNCTION acemq._outdated_runs(kept jsonb) RETURNS jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    WITH latest AS (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC),
    outdated AS (
        SELECT name, array_agg(version) AS versions FROM acemq.saga s JOIN latest USING (name)
        WHERE s.steps <> latest.steps OR jsonb_exists(kept, name) GROUP BY name)
    SELECT coalesce(jsonb_object_agg(name, format(
               'saga "%s" has unfinished runs with its earlier steps (%s), which may need the '
               'earlier bindings', name, runs)), '{}')
    FROM outdated o, LATERAL (
        SELECT count(*) AS runs FROM acemq.saga_run r
        WHERE state IN ('running', 'compensating', 'unresolved')
          AND r.name = o.name AND r.version = ANY (o.versions)) counted
    WHERE runs > 0
$$;
COMMENT ON FUNCTION acemq._outdated_runs IS
    'internal: a note for each saga with unfinished runs whose steps are no longer the wanted ones';
-- Definitions that concern more than one deploy, or more than one database.
--
-- A definition belongs to the deploy that last named it.  The deploy that had it before keeps a claim until it runs
-- again, and gets the definition back if the new owner omits it.
--
-- A deploy that has lost its consumers and everything else has been renamed, and will not run again
-- to withdraw its claims, so they are deleted.  One without consumers keeps them, because a program
-- may read its queues, and a binding that stays too long loses no message.

CREATE OR REPLACE FUNCTION acemq._set_owner(item acemq.deploy_item, deploy text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF item.kind IN ('consumer', 'saga', 'state') THEN
        UPDATE acemq.consumer SET deploy = $2 WHERE name = CASE item.kind WHEN 'consumer' THEN '' ELSE item.kind || ':' END || item.name;
    ELSE
        UPDATE acemq.declaration SET deploy = $2 WHERE kind = item.kind AND name = item.name;
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._set_owner IS 'internal: gives a definition to a deploy';

-- Two files may share an exchange or a queue for good, so taking the same declaration again is worth no warning.
CREATE OR REPLACE FUNCTION acemq._take_named(this text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    item acemq.deploy_item;
    owner text;
    after jsonb;
    taken jsonb := '[]';
    other record;
    is_renamed boolean;
BEGIN
    FOR item IN SELECT * FROM acemq.deploy_item WHERE deploy = this AND is_named ORDER BY kind, name LOOP
        SELECT deploy, definition INTO owner, after FROM acemq._deployable WHERE kind = item.kind AND name = item.name;
        CONTINUE WHEN NOT FOUND OR owner = this;
        PERFORM acemq._set_owner(item, this);
        IF owner IS NULL OR item.before IS NULL THEN
            -- Any claim is on an earlier definition of this name, which somebody has removed by hand.
            DELETE FROM acemq.deploy_claim WHERE kind = item.kind AND name = item.name;
            CONTINUE;
        END IF;
        DELETE FROM acemq.deploy_claim WHERE kind = item.kind AND name = item.name AND deploy = this;
        IF NOT FOUND OR item.kind IN ('consumer', 'saga', 'state') OR acemq._differences(item.before, after) IS NOT NULL THEN
            taken := taken || jsonb_build_object('owner', owner, 'kind', item.kind, 'name', item.name);
        END IF;
        INSERT INTO acemq.deploy_claim (kind, name, deploy, definition) VALUES (item.kind, item.name, owner, item.before)
        ON CONFLICT ON CONSTRAINT deploy_claim_pkey
        DO UPDATE SET definition = excluded.definition, taken_at = excluded.taken_at;
    END LOOP;

    FOR other IN SELECT t.owner, bool_or(kind IN ('consumer', 'saga', 'state')) AS has_consumer, count(*),
                        array_to_string((array_agg(format('%s "%s"', kind, name) ORDER BY kind = 'binding', kind, name))[1:5], ', ') AS names
                 FROM jsonb_to_recordset(taken) AS t (owner text, kind text, name text) GROUP BY t.owner ORDER BY t.owner LOOP
        is_renamed := other.has_consumer AND NOT EXISTS (SELECT FROM acemq._deployable WHERE deploy = other.owner);
        DELETE FROM acemq.deploy_claim WHERE deploy = other.owner AND is_renamed;
        PERFORM acemq._warn(
            format('deploy "%s" takes definitions from deploy "%s": %s%s', this, other.owner, other.names,
                   CASE WHEN other.count > 5 THEN format(' and %s more', other.count - 5) END),
            'If you have misspelt the name, run the file under the right name, and then an empty deploy under the wrong one.  '
            'If two files share a declaration, give it the same values in both.',
            detail => CASE WHEN is_renamed THEN format('Deploy "%s" has nothing left, and counts as renamed until it runs again.', other.owner) END);
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._take_named IS 'internal: gives the open deploy what it has named, and notes the claims of other deploys';

-- 0.7.0 also took a deploy without consumers for renamed, and marked its claims as lapsed.  That holds
-- if the new owner has no consumers either.  One that has some may be another file that shares the
-- declarations with a program, so there the claims still count.
CREATE OR REPLACE FUNCTION acemq._drop_lapsed_claims(this text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH owned AS (SELECT kind, name FROM acemq.deploy_item WHERE deploy = this AND NOT is_newcomer)
    DELETE FROM acemq.deploy_claim
    WHERE has_lapsed AND (kind, name) IN (TABLE owned)
      AND NOT EXISTS (SELECT FROM owned WHERE kind IN ('consumer', 'saga'))
$$;
COMMENT ON FUNCTION acemq._drop_lapsed_claims IS
    'internal: completes a rename of the open deploy that 0.7.0 has recorded';

-- A declaration gets back the values that the other deploy gave it.  A consumer keeps its definition until that deploy
-- runs again, so it goes back only if it still has the same queue.
CREATE OR REPLACE FUNCTION acemq._hand_back(item acemq.deploy_item) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    claim acemq.deploy_claim;
BEGIN
    SELECT * INTO claim FROM acemq.deploy_claim
    WHERE kind = item.kind AND name = item.name AND deploy <> item.deploy
      AND (kind <> 'consumer' OR definition -> 'queue' = item.before -> 'queue')
    ORDER BY taken_at DESC LIMIT 1 FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM acemq._warn(format('%s "%s" is kept for deploy "%s", which has nothing else', item.kind, item.name, claim.deploy),
                        'If that deploy is no longer in use, run an empty deploy under its name.')
    WHERE NOT EXISTS (SELECT FROM acemq._deployable WHERE deploy = claim.deploy);
    DELETE FROM acemq.deploy_claim WHERE (kind, name, deploy) = (claim.kind, claim.name, claim.deploy);
    IF item.kind IN ('exchange', 'queue') AND claim.definition::text <> item.before::text THEN
        PERFORM acemq._store_declaration(item.kind, item.name, claim.definition);
    END IF;
    PERFORM acemq._set_owner(item, claim.deploy);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._hand_back IS 'internal: gives a definition that its owner omits to a deploy that claims it; false if none does';

-- The consumer may have moved to another database, which needs the same bindings.  Only the broker knows, so the relay
-- looks at the queue's consumers before it unbinds: see core/topology/unused.c.  An ordered consumer in that database
-- subscribes only after ours has gone, so the relay then looks a moment later.
CREATE OR REPLACE FUNCTION acemq._spare_bindings(this text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    b record;
BEGIN
    FOR b IN
        SELECT d.name, d.definition, bool_or(f.consumer ->> 'ordered_by' IS NOT NULL) AS is_ordered,
               bool_or(f.consumer ->> 'stream_offset' IS NOT NULL) AS is_stream
        FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        JOIN acemq.former_consumer f ON f.consumer -> 'queue' = d.definition -> 'queue'
        WHERE i.deploy = this AND kind = 'binding' AND before IS NOT NULL AND d.definition @> '{"bound": false}'
          AND NOT EXISTS (SELECT FROM acemq.declaration q WHERE q.kind = 'queue' AND q.name = d.definition ->> 'queue' AND q.deploy = this)
          AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE d.definition ->> 'queue' = ANY (c.moving_from))
        GROUP BY d.name, d.definition
    LOOP
        IF EXISTS (SELECT FROM acemq.consumer WHERE queue = b.definition ->> 'queue' AND deploy IS DISTINCT FROM this) THEN
            DELETE FROM acemq.declaration WHERE kind = 'binding' AND name = b.name;
        ELSIF NOT EXISTS (SELECT FROM acemq.consumer WHERE queue = b.definition ->> 'queue') THEN
            -- The broker does not count the readers of a stream.
            PERFORM acemq._warn(
                format('stream "%s" loses binding "%s", also for any readers elsewhere', b.definition ->> 'queue', b.name),
                'If it has such readers, call acemq.undeclare() for the stream before this deploy.  That leaves its bindings in the broker.')
            WHERE b.is_stream;
            UPDATE acemq.declaration
            SET definition = definition || jsonb_build_object('if', CASE WHEN b.is_ordered THEN 'unused later' ELSE 'unused' END)
            WHERE kind = 'binding' AND name = b.name;
        END IF;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._spare_bindings IS 'internal: keeps the bindings of a removed consumer''s queue for another client that consumes it';
-- Warnings, and the setting acemq.deploy_strict, with which a deploy that has any fails.
--
-- While a deploy is open, the setting acemq_deploy.warnings is not empty, and each warning is appended to it, here or in
-- src/base/warning.c.  It is local to the transaction, so rolling back to a savepoint forgets the warnings since.

-- Without the library, PostgreSQL accepts any text for the setting, and RESET leaves an empty one.
CREATE OR REPLACE FUNCTION acemq._deploy_is_strict() RETURNS boolean
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    setting constant text := current_setting('acemq.deploy_strict', true);
BEGIN
    RETURN coalesce(nullif(setting, '')::boolean, false);
EXCEPTION WHEN invalid_text_representation THEN
    RAISE invalid_parameter_value USING MESSAGE = 'parameter "acemq.deploy_strict" requires a Boolean value',
        DETAIL = format('Its value is "%s".', setting), HINT = 'Set it to on or off.';
END
$$;
COMMENT ON FUNCTION acemq._deploy_is_strict IS 'internal: the setting acemq.deploy_strict';

-- The list is part of the message, because many tools print nothing else of an error.
CREATE OR REPLACE FUNCTION acemq._refuse_if_warned(deploy text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    warnings constant text := substring(current_setting('acemq_deploy.warnings', true) FROM E'\n.*');
BEGIN
    IF acemq._deploy_is_strict() AND warnings IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('deploy "%s" has warnings, and acemq.deploy_strict is on:%s', deploy, warnings),
            DETAIL = 'The deploy has changed nothing.',
            HINT = 'Do what the warnings say, and run the file again.  To accept them for one run, put '
                   'SET LOCAL acemq.deploy_strict = off just before acemq.deploy_end().';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._refuse_if_warned IS 'internal: fails a deploy that has warned, if acemq.deploy_strict is on';
-- Versions of a deploy, which keep an old instance that restarts from rolling the definitions back.
-- Only the transaction that has locked a name's row of acemq.deploy writes its version.

CREATE OR REPLACE FUNCTION acemq.deploy_try_begin(name text, version bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    stored acemq.deploy_version;
BEGIN
    PERFORM acemq._check_broker_name('name', name), acemq._require('version', version);
    -- An instance that is already known to be old takes no lock, so it neither waits nor gets 40001.
    SELECT * INTO stored FROM acemq.deploy_version v WHERE v.name = name COLLATE "C" AND v.version > version;
    IF NOT FOUND THEN
        INSERT INTO acemq.deploy VALUES (name, NULL, now(), false)
        ON CONFLICT ON CONSTRAINT deploy_pkey DO UPDATE SET is_ending = false WHERE false; -- only locks
        SELECT * INTO stored FROM acemq.deploy_version v WHERE v.name = name COLLATE "C";
    END IF;
    IF stored.version > version THEN
        -- Not _warn(), because the old instance must start under acemq.deploy_strict too.
        RAISE WARNING 'version % of deploy "%" is skipped, because version % has run',
            version, name, stored.version
            USING HINT = 'To roll back, deploy the earlier definitions under a higher version.  If the '
                         'stored version is a mistake, run the file once with acemq.deploy_begin().';
        RETURN false;
    END IF;
    PERFORM acemq.deploy_begin(name);
    INSERT INTO acemq.deploy_version
    VALUES (name, version, CASE WHEN stored.version = version THEN stored.kept_sagas END);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq.deploy_try_begin IS
    'begins a deploy like deploy_begin(), stores its version and returns true. If that name has a '
    'higher version, it only warns and returns false';

-- A saga with unfinished runs is removed by a later run of the same file, which is no mistake.
CREATE OR REPLACE FUNCTION acemq._end_version(deploy text, removed acemq.deploy_item[], kept jsonb)
    RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('deploy "%s" removes %s, but its version is still %s', v.name,
               string_agg(format('%s "%s"', r.kind, r.name), ', '), v.version),
        'Raise the version with each change of the file, or an older instance can undo that change.')
    FROM acemq.deploy_version v,
         (SELECT kind, name FROM unnest(removed) UNION ALL SELECT 'saga', jsonb_object_keys(kept)) r
    WHERE v.name = $1 AND kept_sagas IS NOT NULL AND (r.kind <> 'saga' OR r.name <> ALL (kept_sagas))
    GROUP BY v.name, v.version;

    UPDATE acemq.deploy_version SET kept_sagas = ARRAY(SELECT jsonb_object_keys(kept)) WHERE name = $1;
$$;
COMMENT ON FUNCTION acemq._end_version IS
    'internal: notes that the version of a deploy has run, and warns if a repetition removes something';
-- What a deploy cannot make safe.  It warns, names the objects and gives the cure, and the doctor
-- reports what goes on.
--
-- `successions` is the result of _succeed().

CREATE OR REPLACE FUNCTION acemq._share_keys(a acemq.consumer, b acemq.consumer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT a.idempotency_scope = b.idempotency_scope AND a.idempotency_key = b.idempotency_key
           AND a.idempotency_key <> 'none'
$$;
COMMENT ON FUNCTION acemq._share_keys IS
    'internal: whether a message that reaches two consumers takes effect only once';

-- ---- two consumers that get the same message ----

-- `groups` maps the names of consumers to any text, and only those with the same text are compared.
--
-- A plugin's exchange, such as a consistent-hash one, may give a message to only one of two equal
-- bindings.  One that is declared elsewhere is recognised by its keys, which are weights.  Two
-- consumers of one queue share its messages.
CREATE OR REPLACE FUNCTION acemq._overlapping_consumers(groups jsonb)
    RETURNS TABLE (a acemq.consumer, b acemq.consumer)
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp SET jit = off
    SET enable_nestloop = off
AS $$
    WITH RECURSIVE member AS MATERIALIZED (
        SELECT name, queue, stream_offset, value AS among
        FROM jsonb_each_text(groups) JOIN acemq.consumer ON name = key),
    bound AS MATERIALIZED (
        SELECT meant FROM acemq.declaration, acemq._without_stand_ins(definition) meant
        WHERE kind = 'binding' AND meant @> '{"bound": true}'
          AND coalesce(acemq._exchange_type(meant ->> 'exchange') NOT LIKE 'x-%',
                       meant ->> 'routing_key' !~ '^[0-9]+$')),
    -- Upstream through the bindings between exchanges.  Two sets of demands agree if their order
    -- does not matter.
    route (binding) AS (
        SELECT meant || jsonb_build_object('among', among, 'consumer', name)
        FROM bound JOIN member ON queue = meant ->> 'queue'
        UNION
        SELECT binding
               || jsonb_build_object('exchange', meant -> 'exchange', 'demands', own || upstream)
        FROM route JOIN bound ON meant ->> 'destination' = binding ->> 'exchange',
             LATERAL (SELECT coalesce(binding -> 'demands', acemq._binding_demands(binding)),
                             acemq._binding_demands(meant)) d (own, upstream)
        WHERE own || upstream = upstream || own),
    pair (one, other) AS (
        SELECT one ->> 'consumer' COLLATE "C", other ->> 'consumer' COLLATE "C"
        FROM acemq._overlapping(ARRAY(TABLE route), ARRAY(TABLE route))
        WHERE one ->> 'queue' <> other ->> 'queue'
        UNION
        SELECT x.name, y.name FROM member x JOIN member y USING (among, queue)
        WHERE x.stream_offset IS NOT NULL)
    SELECT a, b
    FROM pair JOIN acemq.consumer a ON a.name = one JOIN acemq.consumer b ON b.name = other
    WHERE one < other
$$;
COMMENT ON FUNCTION acemq._overlapping_consumers IS
    'internal: the pairs of consumers that one message could both reach';

CREATE OR REPLACE FUNCTION acemq._duplicate_consumers() RETURNS TABLE (deploys text[], finding text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    SELECT ARRAY[(a).deploy, (b).deploy],
           format('consumers "%s" and "%s" both call %s for the same messages',
                  (a).name, (b).name, (a).handler)
    FROM acemq._overlapping_consumers((
        SELECT jsonb_object_agg(name, handler) FROM acemq.consumer
        WHERE handler IN (SELECT handler FROM acemq.consumer WHERE mode <> 'saga' GROUP BY handler
                          HAVING count(DISTINCT (idempotency_scope, idempotency_key)) > 1
                              OR count(*) FILTER (WHERE idempotency_key = 'none') > 1)))
    WHERE NOT acemq._share_keys(a, b)
$$;
COMMENT ON FUNCTION acemq._duplicate_consumers IS
    'internal: pairs of consumers through which one message takes effect twice';

CREATE OR REPLACE FUNCTION acemq._duplicate_consumers_hint() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'Each message takes effect twice.  If one is left over, run your correct file, and then '
           'remove that consumer and its bindings: an empty deploy under a misspelt name '
           'does that.  If both calls are wanted, give each consumer a function of its own.  '
           'Otherwise change the bindings so that each message reaches only one.'
$$;
COMMENT ON FUNCTION acemq._duplicate_consumers_hint IS
    'internal: the cure for _duplicate_consumers()';

-- Different selectors count too, because they can give the same key, as id and correlation_id often
-- do.
CREATE OR REPLACE FUNCTION acemq._shared_scopes() RETURNS TABLE (deploys text[], finding text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH keyed AS (SELECT name, handler, idempotency_scope FROM acemq.consumer
                   WHERE idempotency_key <> 'none')
    SELECT ARRAY[(a).deploy, (b).deploy],
           format('consumers "%s" and "%s" share the idempotency_scope "%s", so only one of them '
                  'handles a message that reaches both',
                  (a).name, (b).name, (a).idempotency_scope)
    FROM acemq._overlapping_consumers((
        SELECT jsonb_object_agg(name, idempotency_scope) FROM keyed
        WHERE idempotency_scope IN (SELECT idempotency_scope FROM keyed GROUP BY 1
                                    HAVING count(DISTINCT handler) > 1)))
    WHERE (a).handler <> (b).handler
$$;
COMMENT ON FUNCTION acemq._shared_scopes IS
    'internal: pairs of consumers with different handlers that skip each other''s messages';

CREATE OR REPLACE FUNCTION acemq._shared_scopes_hint() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'Give each consumer an idempotency_scope of its own.  First pause the one that changes '
           'and copy the keys, as docs/how-to/reorganize.md shows for a split.'
$$;
COMMENT ON FUNCTION acemq._shared_scopes_hint IS 'internal: the cure for _shared_scopes()';

-- ---- bindings that a consumer has lost ----

-- `reader` is the consumer that finishes or still reads the binding's queue; null if there is none.
CREATE OR REPLACE FUNCTION acemq._lost_bindings(deploy text, successions jsonb)
RETURNS TABLE (binding jsonb, reader text, old_handler text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH lost AS MATERIALIZED (
        SELECT before FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding' AND before IS NOT NULL
          AND definition @> '{"bound": false}'),
    reads AS MATERIALIZED (
        SELECT DISTINCT ON (old_queue) old_queue, c.name, c.queue, old ->> 'handler' AS old_handler
        FROM acemq.consumer c,
             jsonb_array_elements(coalesce(successions -> c.name -> 'was', '[]') || to_jsonb(c))
                 WITH ORDINALITY AS was (old, n),
             LATERAL (SELECT old ->> 'queue') AS q (old_queue)
        WHERE EXISTS (TABLE lost) ORDER BY old_queue, c.queue = old_queue DESC, c.name, n)
    SELECT before, r.name, r.old_handler
    FROM lost LEFT JOIN reads r ON r.old_queue = before ->> 'queue'
    WHERE NOT EXISTS (
        SELECT FROM acemq.declaration d
        WHERE d.kind = 'binding'
          AND d.name = acemq._binding_name(before || jsonb_build_object('queue', r.queue))
          AND d.definition @> '{"bound": true}' AND r.queue IS NOT NULL)
$$;
COMMENT ON FUNCTION acemq._lost_bindings IS
    'internal: the bindings that the open deploy has removed, and not moved with their consumer';

-- The new binding is made before the old one is removed, so a few messages reach both queues.  And
-- the first consumer may still have older messages of the kind that the second one gets now.
CREATE OR REPLACE FUNCTION acemq._warn_of_splits(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    s record;
    steps constant text := 'docs/how-to/reorganize.md has the steps.';
BEGIN
    FOR s IN
        WITH lost AS MATERIALIZED (SELECT * FROM acemq._lost_bindings(deploy, successions)
                                   WHERE reader IS NOT NULL),
        added AS MATERIALIZED (
            SELECT definition FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
            JOIN acemq.consumer c ON c.queue = definition ->> 'queue'
            WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL
              AND definition @> '{"bound": true}' AND EXISTS (TABLE lost)
              -- It has only moved with its consumer.
              AND NOT EXISTS (
                  SELECT
                  FROM acemq.deploy_item o, jsonb_array_elements(successions -> c.name -> 'was') old
                  WHERE o.deploy = $1 AND o.kind = 'binding' AND o.before IS NOT NULL
                    AND o.name = acemq._binding_name(
                        definition || jsonb_build_object('queue', old -> 'queue'))))
        SELECT DISTINCT giver, taker, old_handler, one ->> 'queue' AS queue
        FROM acemq._overlapping(ARRAY(SELECT binding FROM lost), ARRAY(TABLE added))
        JOIN lost ON binding = one
        JOIN acemq.consumer giver ON giver.name = reader
        JOIN acemq.consumer taker ON taker.queue = other ->> 'queue'
        WHERE giver.queue <> taker.queue
    LOOP
        PERFORM acemq._warn(
            format('consumer "%s" takes messages over from "%s", and a few may take effect twice',
                   (s.taker).name, (s.giver).name),
            format('If this is a split, give both the same idempotency_key and, for a while, the '
                   'option "idempotency_scope": %s.  %s',
                   to_json((s.giver).idempotency_scope), steps))
        WHERE NOT acemq._share_keys(s.giver, s.taker);
        -- A pause helps only if each ordering key moves as a whole, and the taker has no older
        -- messages itself.
        PERFORM acemq._warn_of_order(
            format('consumer "%s" takes messages over from "%s", and may handle them out of order',
                   (s.taker).name, (s.giver).name))
        WHERE (s.taker).ordered_by IS NOT NULL
          AND NOT ((s.taker).paused AND (s.taker).ordered_by = 'routing_key'
                   AND successions #> ARRAY[(s.taker).name, 'was', '0'] IS NULL);
        PERFORM acemq._warn(
            format('consumer "%s" has a new handler, but queue "%s" may still have messages for "%s"',
                   (s.giver).name, s.queue, (s.taker).name),
            format('Change the handler in a later deploy: %s', steps))
        WHERE s.old_handler <> (s.giver).handler;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_splits IS
    'internal: warns of bindings that pass from one consumer to another';

-- A message is routed when it is sent.  One that is due already is on its way, and counts only if
-- its consumer stays.
CREATE OR REPLACE FUNCTION acemq._warn_of_waiting_messages(deploy text, successions jsonb)
    RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    lost constant jsonb[] := ARRAY(
        SELECT binding || jsonb_build_object('reader', reader, 'reads', c.queue)
        FROM acemq._lost_bindings(deploy, successions) LEFT JOIN acemq.consumer c ON c.name = reader);
    exchanges constant jsonb := (
        SELECT jsonb_object_agg(exchange, acemq._exchange_type(exchange))
        FROM (SELECT DISTINCT b ->> 'exchange' FROM unnest(lost) b) e (exchange));
    waiting jsonb[];
    takers text[];
BEGIN
    waiting := ARRAY(SELECT w.* FROM acemq._on_outbox($q$
        SELECT to_jsonb(w) FROM (
            SELECT exchange, routing_key,
                   CASE $1 ->> exchange WHEN 'headers' THEN headers END AS headers, count(*),
                   bool_or(coalesce(not_before, ladder_due_at) IS NOT NULL) AS is_scheduled
            FROM acemq.outbox
            WHERE jsonb_exists($1, exchange) AND (published_at IS NULL AND retired_at IS NULL) IS TRUE
            GROUP BY 1, 2, 3) w
        $q$, exchanges) AS w (messages jsonb));
    IF waiting = '{}' THEN
        RETURN;
    END IF;
    takers := ARRAY(SELECT definition ->> 'queue'
                    FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
                    WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL
                      AND definition @> '{"bound": true}');

    PERFORM acemq._warn(
        format('scheduled or waiting messages for exchange "%s" will miss %s: %s with '
               'routing key "%s"',
               binding ->> 'exchange',
               coalesce('consumer "' || (binding ->> 'reader') || '"',
                        'queue "' || (binding ->> 'queue') || '"',
                        'exchange "' || (binding ->> 'destination') || '"'),
               missed ->> 'count', missed ->> 'routing_key'),
        format('Keep a binding like "%s" until acemq.outbox_pending no longer has them, or remove '
               'them with acemq.outbox_cancel().',
               acemq._binding_name(binding)))
    FROM (SELECT one, array_agg(other) FROM acemq._overlapping(lost, waiting)
          GROUP BY one) AS hit (binding, messages),
    LATERAL (
        SELECT other FROM unnest(messages) other
        WHERE CASE WHEN NOT (other @> '{"is_scheduled": true}' OR binding ->> 'reader' IS NOT NULL)
                   THEN false
                   WHEN exchanges ->> (binding ->> 'exchange') = 'headers'
                        AND NOT acemq._headers_match(binding -> 'arguments', other -> 'headers')
                   THEN false
                   ELSE NOT acemq._routed_queues(binding ->> 'exchange', other ->> 'routing_key',
                                                 other -> 'headers')
                            && (takers || ARRAY[binding ->> 'reads', binding ->> 'queue']) END
        LIMIT 1) AS first (missed);
END
$$;
COMMENT ON FUNCTION acemq._warn_of_waiting_messages IS
    'internal: warns of messages in the outbox whose binding the open deploy has removed';

-- If another queue takes the messages too, nothing else shows that this one has stopped getting
-- them.  Two keys are one slip apart if leaving out at most one letter of each makes them equal.
-- Digits do not count, as in v1 and v2.
CREATE OR REPLACE FUNCTION acemq._warn_of_misspelt_keys(deploy text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH changed AS (
        SELECT coalesce(before, definition) AS binding, before IS NULL AS is_new
        FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding'
          AND (before IS NULL) = (definition @> '{"bound": true}')),
    alike AS (
        SELECT binding ->> 'queue' AS queue, binding ->> 'exchange' AS exchange,
               min(key) FILTER (WHERE is_new) AS new_key,
               min(key) FILTER (WHERE NOT is_new) AS old_key
        FROM changed, LATERAL (SELECT binding ->> 'routing_key') AS k (key),
             generate_series(1, length(key) + 1) place
        WHERE length(key) > 3 AND substr(key, place, 1) !~ '[0-9*#]'
        GROUP BY 1, 2, overlay(key PLACING '' FROM place FOR 1))
    SELECT acemq._warn(
        format('queue "%s" is now bound to exchange "%s" with key "%s", and no longer with "%s"',
               queue, exchange, new_key, old_key),
        'If the new key is misspelt, correct it and run the file again.  Until then the queue '
        'misses those messages.')
    FROM (SELECT DISTINCT * FROM alike WHERE new_key <> old_key AND queue IS NOT NULL
          ORDER BY 1, 2, 3, 4 LIMIT 10) pairs
$$;
COMMENT ON FUNCTION acemq._warn_of_misspelt_keys IS
    'internal: warns of a binding that the open deploy has replaced by one with nearly the same key';

-- ---- a queue that passes to another consumer ----

-- A consumer with another handler is prepared for a queue's messages if it takes over its bindings.
-- A queue that was only being finished has none, so there the consumer must be the successor, or
-- have the handler that the queue had last.
CREATE OR REPLACE FUNCTION acemq._warn_of_taken_queues(deploy text, successions jsonb) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH had AS MATERIALIZED (
        SELECT old.name, old.handler, q AS queue, q = old.queue AS was_own
        FROM acemq.deploy_item i, jsonb_populate_record(NULL::acemq.consumer, i.before) old,
             unnest(old.moving_from || old.queue) q
        WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NOT NULL
          AND old.stream_offset IS NULL),
    taken AS MATERIALIZED (
        SELECT c.name, c.queue AS own_queue, c.handler, had.name AS old_name, had.queue, was_own
        FROM acemq.consumer c, unnest(c.moving_from || c.queue) q JOIN had ON had.queue = q
        WHERE c.deploy = $1 AND c.handler <> had.handler
          AND (c.name, q) NOT IN (SELECT name, queue FROM had)),
    lost AS MATERIALIZED (SELECT binding FROM acemq._lost_bindings($1, successions))
    SELECT acemq._warn_of_foreign_messages(name, old_name, queue) FROM taken t
    WHERE CASE WHEN was_own THEN EXISTS (
                   SELECT FROM lost WHERE binding ->> 'queue' = t.queue AND NOT EXISTS (
                       SELECT FROM acemq.declaration d
                       WHERE CASE WHEN d.definition @> jsonb_build_object(
                                           'queue', own_queue, 'exchange', binding -> 'exchange',
                                           'bound', true)
                                  THEN acemq._binding_demands(d.definition)
                                       <@ acemq._binding_demands(binding) END))
               ELSE NOT coalesce(successions -> t.name -> 'was', '[]')
                        @> jsonb_build_array(jsonb_build_object('name', old_name))
                    AND NOT EXISTS (
                        SELECT FROM acemq.former_queue f
                        WHERE f.name = t.queue AND f.last_consumer ->> 'handler' = t.handler) END
$$;
COMMENT ON FUNCTION acemq._warn_of_taken_queues IS
    'internal: warns of a consumer to which the open deploy gives the backlog of another';

-- ---- removed consumers that a new one may be meant to replace ----

CREATE OR REPLACE FUNCTION acemq._warn_of_new_readers(deploy text, successions jsonb) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('consumer "%s" begins at "%s", and not where "%s" has stopped in stream "%s"',
               c.name, c.stream_offset, f.name, c.queue),
        format('If it is to replace that reader, give it the option "idempotency_scope": %s '
               'before it starts.', to_json(f.idempotency_scope)))
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name)
    JOIN acemq.former_consumers f USING (queue)
    WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NULL AND f.deploy = $1
      AND f.removed_at = now() AND c.stream_offset IS NOT NULL
      AND NOT EXISTS (SELECT FROM acemq.consumer_position p WHERE p.consumer = c.id);

    SELECT acemq._warn(
        format('consumer "%s" does not finish queue "%s" of the removed consumer "%s"',
               c.name, f.queue, f.name),
        format('If it is to take over the work of "%s", first give both one idempotency_scope, as '
               'docs/how-to/reorganize.md shows for a merge.  The doctor reports messages '
               'that stay in the queue.', f.name))
    FROM acemq._binding_heirs($1, ARRAY(SELECT consumer ->> 'queue' FROM acemq.former_consumer
                                        WHERE removed_at = now()
                                          AND consumer ->> 'stream_offset' IS NULL)) h
    JOIN acemq.former_consumers f ON f.queue = h.old_queue JOIN acemq.consumer c ON c.queue = h.queue
    WHERE newly AND f.deploy = $1 AND f.removed_at = now()
      -- The bindings of a consumer that has moved look new too.
      AND (successions #> ARRAY[c.name, 'was', '0'] IS NULL
           OR successions #> ARRAY[c.name, 'was']
               @> jsonb_build_array(jsonb_build_object('queue', c.queue)));
$$;
COMMENT ON FUNCTION acemq._warn_of_new_readers IS
    'internal: warns of a consumer that gets the messages of a removed one, but not its state';

CREATE OR REPLACE FUNCTION acemq._warn_of_changes(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = on
AS $$
BEGIN
    PERFORM acemq._warn_of_splits(deploy, successions),
            acemq._warn_of_waiting_messages(deploy, successions),
            acemq._warn_of_new_readers(deploy, successions),
            acemq._warn_of_taken_queues(deploy, successions),
            acemq._warn_of_misspelt_keys(deploy),
            acemq._warn_of_abandoned_messages(deploy);
    PERFORM acemq._warn(finding, acemq._duplicate_consumers_hint())
    FROM (SELECT finding FROM acemq._duplicate_consumers() WHERE deploy = ANY (deploys)
          ORDER BY 1 LIMIT 10) d;
    PERFORM acemq._warn(finding, acemq._shared_scopes_hint())
    FROM (SELECT finding FROM acemq._shared_scopes() WHERE deploy = ANY (deploys)
          ORDER BY 1 LIMIT 10) d;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_changes IS
    'internal: warns of the dangers in what the open deploy has done';
-- The bookmark tells acemq-relay where in the outbox a message can be.
--
-- Sent rows stay in the indexes until a vacuum, and an old snapshot can keep them there for hours.
-- Each heartbeat therefore narrows down the ranges that polls and claims read.  The relay keeps
-- the bookmark between calls, and needs none to begin with.  It has these keys:
--
--   ids       the ranges of ids in which a message without a due time is waiting, can be released
--             or can still be committed.  The last range has no end
--   times     the same for the due times of scheduled messages
--   issued    the sequence's value at the time `issued_at`, and
--   writers   the transactions that could then have taken an id
--   settled   the last such value whose writers have all ended, and `settled_at` its time
--   look_at   when to look between the ranges again, for rows that were inserted with their own ids
--
-- While a writer stays open, each poll reads all rows that were sent since it began, because they
-- cannot be told from its messages.  If the statistics say that most messages are retired, or are
-- those of an empty outbox that now has hundreds of retired ones, the planner can look for those
-- through the primary key.  Each heartbeat then reads a whole backlog.

-- A truncate or a failover can set ids back.
CREATE OR REPLACE FUNCTION acemq._outbox_epoch() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT pg_relation_filenode('acemq.outbox')::text || ' '
           || date_part('epoch', pg_postmaster_start_time())::text
$$;
COMMENT ON FUNCTION acemq._outbox_epoch IS 'internal: changes when a bookmark becomes invalid';

-- The ranges have finite bounds, so that these can be index conditions.
CREATE OR REPLACE FUNCTION acemq._bookmarked_ids(bookmark jsonb) RETURNS int8multirange
LANGUAGE sql STABLE AS $$
    SELECT coalesce(CASE WHEN bookmark ->> 'epoch' = acemq._outbox_epoch() THEN bookmark ->> 'ids' END,
                    '{[-9223372036854775808, 9223372036854775807)}')::int8multirange
$$;
COMMENT ON FUNCTION acemq._bookmarked_ids IS 'internal: where messages without a due time can be';

CREATE OR REPLACE FUNCTION acemq._bookmarked_times(bookmark jsonb) RETURNS tstzmultirange
LANGUAGE sql STABLE AS $$
    SELECT coalesce(CASE WHEN bookmark ->> 'epoch' = acemq._outbox_epoch() THEN bookmark ->> 'times' END,
                    '{[-infinity, infinity)}')::tstzmultirange
$$;
COMMENT ON FUNCTION acemq._bookmarked_times IS 'internal: when scheduled messages can be due';

-- The first few messages of a range get a part each, so that one that is stuck does not keep the
-- range open behind it.  The last part reaches to the last message.
CREATE OR REPLACE FUNCTION acemq._occupied_ids(within int8range) RETURNS SETOF int8range
LANGUAGE sql STABLE AS $$
    WITH waiting AS NOT MATERIALIZED (
        SELECT id FROM acemq.outbox
        WHERE (not_before IS NULL OR not_before <= created_at)
          AND retired_at IS NULL AND published_at IS NULL
          AND id >= lower(within) AND id < upper(within)),
    retired AS NOT MATERIALIZED (
        SELECT id FROM acemq.outbox
        WHERE retired_at IS NOT NULL AND id >= lower(within) AND id < upper(within))
    SELECT int8range(id, CASE WHEN row_number() OVER () < 8 THEN id
                              ELSE (SELECT id FROM waiting ORDER BY id DESC LIMIT 1) END, '[]')
    FROM (SELECT id FROM waiting ORDER BY id LIMIT 8) first
    UNION ALL
    SELECT int8range(id, CASE WHEN row_number() OVER () < 8 THEN id
                              ELSE (SELECT id FROM retired ORDER BY id DESC LIMIT 1) END, '[]')
    FROM (SELECT id FROM retired ORDER BY id LIMIT 8) first
$$;
COMMENT ON FUNCTION acemq._occupied_ids IS 'internal: the parts of a range of ids that have messages';

CREATE OR REPLACE FUNCTION acemq._occupied_times(within tstzrange) RETURNS SETOF tstzrange
LANGUAGE sql STABLE AS $$
    WITH waiting AS NOT MATERIALIZED (
        SELECT not_before AS due FROM acemq.outbox
        WHERE not_before > created_at AND retired_at IS NULL AND published_at IS NULL
          AND not_before >= lower(within) AND not_before < upper(within))
    SELECT tstzrange(due, CASE WHEN row_number() OVER () < 8 THEN due
                               ELSE (SELECT due FROM waiting ORDER BY due DESC LIMIT 1) END + '1 us')
    FROM (SELECT due FROM waiting ORDER BY due LIMIT 8) first
$$;
COMMENT ON FUNCTION acemq._occupied_times IS 'internal: the parts of a period that have messages';

-- Each range costs a claim one more index lookup for each lane, so only a few gaps stay: the one
-- before the last range, which is still growing, and the widest others.
CREATE OR REPLACE FUNCTION acemq._with_few_gaps(INOUT ids int8multirange, INOUT times tstzmultirange)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT multirange(range_merge(ids)) - coalesce(range_agg(gap), '{}') INTO ids FROM (
        SELECT gap FROM (SELECT gap, upper(gap) = max(upper(gap)) OVER () AS is_last
                         FROM unnest(multirange(range_merge(ids)) - ids) gap) gaps
        WHERE is_last OR upper(gap) - lower(gap) >= 1000
        ORDER BY is_last DESC, upper(gap) - lower(gap) DESC LIMIT 7) kept;
    SELECT multirange(range_merge(times)) - coalesce(range_agg(gap), '{}') INTO times FROM (
        SELECT gap FROM (SELECT gap, upper(gap) = max(upper(gap)) OVER () AS is_last
                         FROM unnest(multirange(range_merge(times)) - times) gap) gaps
        WHERE is_last OR upper(gap) - lower(gap) >= '1 s'
        ORDER BY is_last DESC, upper(gap) - lower(gap) DESC LIMIT 7) kept;
END $$;
COMMENT ON FUNCTION acemq._with_few_gaps IS 'internal: joins ranges until at most eight are left';

-- Other date styles abbreviate the time zone, which may be read back as another one.
CREATE OR REPLACE FUNCTION acemq._advance_bookmark(INOUT bookmark jsonb)
LANGUAGE plpgsql SET datestyle = ISO AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    issued constant bigint := pg_sequence_last_value('acemq.outbox_id_seq');
    writers text[];
    any_prepared boolean; -- it may be an earlier writer under a new name
    ids int8multirange;
    times tstzmultirange;
    open_ids int8multirange;
    open_times tstzmultirange;
    looks boolean;
    pages bigint := pg_stat_get_xact_blocks_fetched('acemq.outbox'::regclass);
BEGIN
    SELECT coalesce(array_agg(virtualtransaction), '{}'), bool_or(pid IS NULL)
    INTO writers, any_prepared
    FROM pg_locks WHERE relation = 'acemq.outbox'::regclass AND mode = 'RowExclusiveLock'
      AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    IF (bookmark ->> 'epoch' = acemq._outbox_epoch()
        AND (bookmark ->> 'issued_at')::timestamptz <= at) IS NOT TRUE THEN
        bookmark := jsonb_build_object('epoch', acemq._outbox_epoch(), 'issued_at', at);
    END IF;
    IF (any_prepared OR jsonb_exists_any(bookmark -> 'writers', writers)) IS NOT TRUE THEN
        bookmark := bookmark || jsonb_build_object(
            'settled', bookmark -> 'issued',
            'settled_at', CASE WHEN jsonb_exists(bookmark, 'writers') THEN bookmark -> 'issued_at' END,
            'issued', issued, 'issued_at', at, 'writers', writers);
    END IF;

    -- A writer may have read the clock a moment before it has locked the table.  Rounding the time
    -- spares most heartbeats the work.
    open_ids := multirange(int8range(least(coalesce((bookmark ->> 'settled')::bigint, 0), issued),
                                     9223372036854775807));
    open_times := multirange(tstzrange(coalesce(
        date_bin('10 s', (bookmark ->> 'settled_at')::timestamptz - interval '2 s', 'epoch'),
        '-infinity'), 'infinity'));
    ids := acemq._bookmarked_ids(bookmark);
    times := acemq._bookmarked_times(bookmark);

    looks := (bookmark ->> 'look_at')::timestamptz <= at;
    IF looks THEN
        SELECT ids + coalesce((SELECT range_agg(part)
                               FROM unnest(acemq._bookmarked_ids(NULL) - ids) gap,
                                    acemq._occupied_ids(gap) part), '{}'),
               times + coalesce((SELECT range_agg(part)
                                 FROM unnest(acemq._bookmarked_times(NULL) - times) gap,
                                      acemq._occupied_times(gap) part), '{}')
        INTO ids, times;
    END IF;
    -- Behind an old snapshot the look reads the sent rows, so it becomes rare.
    IF looks IS NOT FALSE THEN
        pages := pg_stat_get_xact_blocks_fetched('acemq.outbox'::regclass) - pages;
        bookmark := bookmark || jsonb_build_object(
            'look_at', at + least(interval '3 s' + pages * interval '50 ms', '10 min'));
    END IF;

    IF ids <> open_ids THEN
        SELECT open_ids + coalesce(range_agg(part), '{}') INTO ids
        FROM unnest(ids - open_ids) r, acemq._occupied_ids(r) part;
    END IF;
    -- No index has the due times of retired messages.
    IF times <> open_times THEN
        SELECT open_times + coalesce(range_agg(part), '{}') INTO times
        FROM (SELECT part FROM unnest(times - open_times) r, acemq._occupied_times(r) part
              UNION ALL
              SELECT tstzrange(not_before, not_before + '1 us') FROM acemq.outbox
              WHERE retired_at IS NOT NULL AND not_before > created_at) parts;
    END IF;
    IF ids <> open_ids OR times <> open_times THEN
        SELECT * INTO ids, times FROM acemq._with_few_gaps(ids, times);
    END IF;
    bookmark := bookmark || jsonb_build_object('ids', ids, 'times', times);
END $$;
COMMENT ON FUNCTION acemq._advance_bookmark IS 'internal: narrows the ranges that claims have to read';
-- Reading the due messages within the ranges of a bookmark.
--
-- The planner inlines this function, takes the ranges in order, and stops at the caller's LIMIT.
-- That needs enable_sort off, so that each ORDER BY is served by its index.

-- A statement takes half as long to start with it as with _due_after().
CREATE OR REPLACE FUNCTION acemq._due_ids(ids int8multirange, times tstzmultirange, at timestamptz)
RETURNS SETOF bigint LANGUAGE sql STABLE AS $$
    SELECT id FROM unnest(ids) r, LATERAL (
        SELECT id FROM acemq.outbox
        WHERE (not_before IS NULL OR not_before <= created_at)
          AND retired_at IS NULL AND published_at IS NULL
          AND id >= lower(r) AND id < upper(r) ORDER BY id) o
    UNION ALL
    SELECT id FROM unnest(times) r, LATERAL (
        SELECT id FROM acemq.outbox
        WHERE not_before > created_at AND retired_at IS NULL AND published_at IS NULL
          AND not_before >= lower(r) AND not_before < upper(r) AND not_before <= at
        ORDER BY not_before, id) o
$$;
COMMENT ON FUNCTION acemq._due_ids IS 'internal: the due messages, first those without a due time';
-- A claim's choice without regard to fairness.  It needs no index on lanes, which the extension
-- lacks.  Programs before 0.9.0 get it too, because they do not keep the position of a sweep.

-- The first rows in the order of publishing: by id, and a scheduled row as if it had been added when it became due.
CREATE OR REPLACE FUNCTION acemq._due_rows(at timestamptz, batch integer, except_ids bigint[], except_lanes jsonb, start bigint = NULL)
RETURNS TABLE (id bigint, ordering_key text, leased_by text, leased_until timestamptz, size integer, locker xid)
LANGUAGE sql STABLE AS $$
    WITH pending AS NOT MATERIALIZED (
        SELECT id, ordering_key, leased_by, leased_until, created_at, not_before, xmax AS locker,
               octet_length(body) + coalesce(
                   CASE WHEN pg_column_compression(headers) IS NULL THEN pg_column_size(headers)
                        ELSE octet_length(headers::text) END, octet_length(properties), 0) AS size
        FROM acemq.outbox
        WHERE retired_at IS NULL AND published_at IS NULL AND id NOT IN (SELECT unnest(except_ids))
          AND (except_lanes IS NULL OR NOT jsonb_exists(except_lanes, acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key))))
    SELECT id, ordering_key, leased_by, leased_until, size, locker
    FROM ((SELECT *, max(created_at) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS place FROM pending
           WHERE (not_before IS NULL OR not_before <= created_at) AND id >= coalesce(start, -9223372036854775807)
           ORDER BY id LIMIT batch)
          UNION ALL
          (SELECT *, not_before FROM pending
           WHERE not_before > created_at AND not_before <= at ORDER BY not_before, id LIMIT batch)) due
    ORDER BY place, id LIMIT batch
$$;
COMMENT ON FUNCTION acemq._due_rows IS 'internal: the next messages that are due, in order';

CREATE OR REPLACE FUNCTION acemq._is_locked(row_id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN NOT EXISTS (SELECT FROM acemq.outbox WHERE id = row_id FOR UPDATE SKIP LOCKED);
END $$;
COMMENT ON FUNCTION acemq._is_locked IS 'internal: whether another transaction has locked a message';

-- A lane without a key goes on past a message that a user has locked.  It must not pass one that a
-- relay's report or renewal has locked, because that message may come back to be sent.  A row lock
-- does not say whose it is, so while such a call is open, it counts as the locker of every leased
-- row.  Ask this after reading the rows: it then covers each locker that they have shown.
CREATE OR REPLACE FUNCTION acemq._relay_has_row_locks() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM pg_locks
        WHERE relation = 'acemq._claim_lock'::regclass AND mode = 'RowShareLock'
          AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
          AND pid IS DISTINCT FROM pg_backend_pid());
END $$;
COMMENT ON FUNCTION acemq._relay_has_row_locks IS
    'internal: whether a report or a renewal of leases is in progress';

CREATE OR REPLACE FUNCTION acemq._is_still_locked(row_id bigint, locker xid) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF NOT acemq._is_locked(row_id) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM acemq.outbox WHERE id = row_id AND xmax = locker);
END $$;
COMMENT ON FUNCTION acemq._is_still_locked IS
    'internal: whether a message is locked by the transaction that was seen in its xmax';

-- It stops at another relay's lease, so that a second relay does not read the whole backlog.
CREATE OR REPLACE FUNCTION acemq._oldest_messages(
    at timestamptz, relay text, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    start bigint, OUT ids bigint[], OUT old_leases timestamptz[])
LANGUAGE plpgsql AS $$
DECLARE
    latest constant timestamptz := acemq._latest_back_off(at);
    held jsonb;
    wanted integer := CASE WHEN max_bytes > 0 THEN batch ELSE 0 END;
    locked_lanes text[];
    bytes bigint;
    due record;
    relay_has_locks boolean;
BEGIN
    SELECT jsonb_object_agg(acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key), true) INTO held
    FROM (SELECT * FROM acemq.outbox WHERE next_attempt_at > at AND next_attempt_at <= latest AND attempts >= 0
          UNION ALL SELECT * FROM acemq.outbox WHERE id = ANY (stalled)) holders;
    -- Somebody's row lock holds that row and the rest of its ordering key.  If such rows leave the batch short, look
    -- at four times as many, without the keys whose first row is locked.
    <<widen>>
    LOOP
        ids := NULL;
        old_leases := NULL;
        locked_lanes := '{}';
        bytes := 0;
        relay_has_locks := NULL;
        FOR due IN
            SELECT *, ordering_key IS NOT NULL AND bool_or(locked) OVER of_key AS key_locked, first_value(n) OVER of_key AS first_n
            FROM (SELECT *, row_number() OVER () AS n,
                         leased_until > at AND leased_by IS DISTINCT FROM relay COLLATE "C" AS of_another,
                         CASE WHEN locker = '0' OR leased_until > at
                                   AND leased_by IS DISTINCT FROM relay COLLATE "C" THEN false
                              ELSE acemq._is_locked(d.id) END AS locked
                  FROM acemq._due_rows(at, wanted, holding, held, start) d) probed
            WINDOW of_key AS (PARTITION BY ordering_key COLLATE "C" ORDER BY n) ORDER BY n
        LOOP
            EXIT widen WHEN due.of_another;
            IF due.locked AND due.ordering_key IS NULL AND due.leased_until IS NOT NULL THEN
                relay_has_locks := coalesce(relay_has_locks, acemq._relay_has_row_locks());
                EXIT widen WHEN relay_has_locks OR NOT acemq._is_still_locked(due.id, due.locker);
            END IF;
            IF due.key_locked AND due.n = due.first_n THEN
                locked_lanes := array_append(locked_lanes, acemq._lane(due.ordering_key, NULL, NULL, NULL));
            END IF;
            CONTINUE WHEN due.locked OR due.key_locked;
            ids := array_append(ids, due.id);
            old_leases := array_append(old_leases, due.leased_until);
            bytes := bytes + due.size;
            EXIT widen WHEN cardinality(ids) >= batch OR bytes >= max_bytes;
        END LOOP;
        EXIT WHEN NOT FOUND;
        EXIT WHEN due.n < wanted;
        wanted := 4 * wanted;
        held := coalesce(held, '{}') || jsonb_object(locked_lanes, locked_lanes);
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._oldest_messages IS
    'internal: the oldest messages that can be sent, in order, and their expired leases';
-- The doctor's check that due messages are being sent.  It does not depend on knowing a cause: each install's _stall()
-- sees only the lack of progress, and the check adds what is known.

-- Row locks are not in pg_locks, but in the row's xmax.  It keeps the id after the transaction ends.
CREATE OR REPLACE FUNCTION acemq._first_messages_xmax() RETURNS xid[]
LANGUAGE plpgsql SET lock_timeout = '100ms' SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN example::xid[] FROM acemq._find($q$
        SELECT ARRAY(
            (SELECT xmax FROM acemq.outbox
             WHERE (not_before IS NULL OR not_before <= created_at)
               AND retired_at IS NULL AND published_at IS NULL ORDER BY id LIMIT 1)
            UNION ALL
            (SELECT xmax FROM acemq.outbox
             WHERE not_before > created_at AND not_before <= statement_timestamp()
               AND retired_at IS NULL AND published_at IS NULL ORDER BY not_before, id LIMIT 1))::text
        $q$, VARIADIC ARRAY['outbox']);
EXCEPTION WHEN lock_not_available THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._first_messages_xmax IS
    'internal: the xmax of the first due message with a due time, and of the first without';

-- The id of a released savepoint is not in pg_locks.  If it is in progress, it belongs to a
-- transaction with an older id that has a lock on the outbox, which is known if there is only one.
CREATE OR REPLACE FUNCTION acemq._row_locker(row_xmax xid) RETURNS text LANGUAGE sql AS $$
    WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted),
    writers AS (
        SELECT virtualtransaction, bool_or(transactionid = row_xmax) AS has_id FROM locks
        WHERE age(transactionid) >= age(row_xmax) AND virtualtransaction IN (
            SELECT virtualtransaction FROM locks
            WHERE relation = 'acemq.outbox'::regclass AND mode IN ('RowShareLock', 'RowExclusiveLock')
              AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))
        GROUP BY virtualtransaction)
    SELECT virtualtransaction
    FROM writers, pg_snapshot_xmax(pg_current_snapshot()) AS recent,
         CAST((recent::text::bigint + age(recent::xid) - age(row_xmax)) AS text) AS with_epoch
    WHERE has_id OR CASE WHEN age(row_xmax) > 0 AND (SELECT count(*) FROM writers) = 1
                         THEN pg_xact_status(with_epoch::xid8) = 'in progress' END
$$;
COMMENT ON FUNCTION acemq._row_locker IS
    'internal: the virtual id of the transaction that has locked a message; null if none is known';

-- A transaction that only adds messages, or locks a table that sending does not use, is in nobody's way.  The owner of
-- a plain install cannot see when the transaction of another role began, so `ages` has that by process.
CREATE OR REPLACE FUNCTION acemq._outbox_lockers(ages jsonb) RETURNS text LANGUAGE sql AS $$
    WITH held AS MATERIALIZED (
        SELECT l.pid, virtualtransaction, relname, relkind, mode
        FROM pg_locks l JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_stat_activity a ON a.pid = l.pid
        WHERE granted AND mode <> 'AccessShareLock' AND relnamespace = 'acemq'::regnamespace
          AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
          AND relname !~ '^(idempotency|schema_|dead_letter|saga|deploy)'
          AND (l.pid IS NULL OR coalesce(xact_start, (ages ->> l.pid::text)::timestamptz)
                                < clock_timestamp() - interval '3 s'))
    SELECT string_agg(holder, '; ') FROM (
        SELECT DISTINCT format('%s holds locks in acemq.%s',
                               coalesce('process ' || pid, 'a prepared transaction'), relname)
        FROM held
        WHERE relname = '_claim_lock' AND mode <> 'RowShareLock'
           OR relkind = 'r'
              AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
           OR relname = 'outbox' AND virtualtransaction = ANY (ARRAY(
                  SELECT acemq._row_locker(row_xmax) FROM unnest(acemq._first_messages_xmax()) row_xmax))
        ORDER BY 1 LIMIT 5) AS holders (holder)
$$;
COMMENT ON FUNCTION acemq._outbox_lockers IS 'internal: the transactions that keep a relay from a message';
-- All that the program acemq-relay calls, in the extension and in the plain SQL install.  They are the batch forms
-- of outbox_claim() and its reports, use the same leases, and expect READ COMMITTED.
--
-- The outbox grows and shrinks faster than its statistics, so the functions that read it fix their plans, and join
-- nothing to it: a planner that takes it for empty would read all of it for each row of the other side.
-- Their lock timeout is below the default deadlock_timeout, so that in a deadlock with a migration the relay gives way.

-- Most polls find nothing, and this tells so for a fraction of a claim's cost.  With the bookmark's
-- key `ahead`, a message also counts if it is due within that time.
CREATE OR REPLACE FUNCTION acemq._relay_has_work(bookmark jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_sort = off AS $$
DECLARE
    at constant timestamptz := clock_timestamp() + coalesce((bookmark ->> 'ahead')::interval, '0');
    ids constant int8multirange := acemq._bookmarked_ids(bookmark);
    times constant tstzmultirange := acemq._bookmarked_times(bookmark);
BEGIN
    IF acemq._is_transferred() THEN
        PERFORM acemq._relay_check_allowed();
    END IF;
    RETURN EXISTS (SELECT FROM acemq._due_ids(ids, times, at))
        OR EXISTS (SELECT FROM acemq.declaration
                   WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result));
END $$;
COMMENT ON FUNCTION acemq._relay_has_work IS 'internal: whether a message is due, or a declaration pending';

-- `quiet` is a hash of the snapshot, bookmark and second of the last empty poll.  A poll that
-- brings it back reads no table, unless one of them has changed.  The end of any transaction that
-- has written changes the snapshot, which is taken before the tables are read.
--
-- A request for a hint writes WAL, so it is made for ten seconds more than the relay asks.  Its
-- commit waits for neither the disk nor a standby.
CREATE OR REPLACE FUNCTION acemq._relay_poll(
    bookmark text, hint_ms integer, OUT has_work boolean, INOUT quiet bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    present constant bigint := hashtextextended(concat(pg_current_snapshot(), bookmark),
                                                date_part('epoch', now())::bigint);
BEGIN
    IF quiet IS DISTINCT FROM present THEN
        quiet := CASE WHEN NOT acemq._relay_has_work(coalesce(bookmark::jsonb, '{}') || '{"ahead": "1 s"}')
                      THEN present END;
    END IF;
    has_work := quiet IS NULL AND acemq._relay_has_work(bookmark::jsonb);
    IF hint_ms > 0 AND NOT has_work AND acemq._needs_hint_request(hint_ms) THEN
        SET LOCAL synchronous_commit = off;
        PERFORM acemq._request_hint(hint_ms + 10000);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_poll IS
    'internal: like _relay_has_work(), and requests a notification if there is none';

-- Unlike outbox_claim() it may return several rows of an ordering key.  Each install's
-- choose_messages.sql selects them.
--
--   batch     the free room in the relay's window, as is max_bytes
--   holding   the rows that the relay has already.  Others with its name are from a claim whose
--             answer was lost
--   stalled   those of them that get no confirm, and rows that it has released because of a hold on
--             their route
--
-- The result cannot gain columns.  So if the bookmark has the key `sweep`, a row without an id may
-- bring the next value of that key in the column `lane`.
--
-- One row of nulls means that declarations have to be applied first.  managed/sender.c reads the
-- columns by position.
CREATE OR REPLACE FUNCTION acemq._relay_claim(
    relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    bookmark jsonb)
RETURNS TABLE (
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

    IF bookmark @> '{"oldest_first": true}' THEN
        SELECT * INTO ids, old_leases
        FROM acemq._oldest_messages(at, relay, batch, max_bytes, holding, stalled,
                                    lower(acemq._bookmarked_ids(bookmark)));
    ELSE
        chosen := acemq._choose_messages(at, relay, batch, max_bytes, holding, stalled, bookmark);
        ids := chosen.ids;
        old_leases := chosen.old_leases;
        IF chosen.sweep IS NOT NULL AND jsonb_exists(bookmark, 'sweep') THEN
            lane := chosen.sweep::text;
            RETURN NEXT;
            lane := NULL;
        END IF;
    END IF;

    -- After the rows, so that it sees what was committed with them.
    IF EXISTS (SELECT FROM acemq.declaration
               WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result)) THEN
        RETURN NEXT;
    ELSIF ids <> '{}' THEN
        lease_end := clock_timestamp() + lease;
        SELECT array_agg(id), array_agg(place) INTO sorted_ids, places
        FROM (SELECT * FROM unnest(ids) WITH ORDINALITY AS c (id, place) ORDER BY id) sorted;
        RETURN QUERY
        WITH leased AS (
            UPDATE acemq.outbox o SET leased_by = relay, leased_until = lease_end
            WHERE o.id = ANY (ids) AND coalesce(retired_at, published_at) IS NULL
            RETURNING o.*, places[width_bucket(o.id::bigint, sorted_ids)] AS place)
        SELECT id, acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key),
               ordering_key IS NOT NULL,
               -- A doubted message goes alone.  After these errors that would only slow down many
               -- keys: they close no channel, or the relay probes the exchange anyway.
               CASE WHEN next_attempt_at IS NULL AND attempts = 0 THEN false
                    ELSE (ordering_key IS NOT NULL AND last_error ^@ ANY (ARRAY[
                              acemq._error_text('returned'), acemq._error_text('nacked'),
                              acemq._error_text('channel_closed') || ': NOT_FOUND'])) IS NOT TRUE END,
               old_leases[place] IS NOT NULL, at, created_at, greatest(created_at, not_before),
               ladder_due_at, message_id, exchange, routing_key, content_type, type, version,
               correlation_id, causation_id, origin, reply_to, priority, expiration::text, persistent,
               mandatory,
               CASE WHEN reply_to <> '' AND jsonb_typeof(headers) = 'object'
                    THEN headers - 'acemq-reply-to' ELSE headers END,
               properties, body
        FROM leased ORDER BY place;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_claim IS 'internal: leases a batch of messages to acemq-relay';

-- Ends leases.  The last three arguments describe the rows that were not published, with these outcomes:
--
--   failed      costs an attempt, unless it was an early try (retry_early.sql).  After the
--               last one a consumer's copy is not retired, but stops holding its lane
--   timed out   holds its lane for a while, at no cost
--   unknown     keeps an expired lease, which tells outbox_cancel() that the broker may have it
--   unsent      is as it was before the claim
--   postponed   cannot go onto the ladder now, and waits in the table until it is due or twice as old
--
-- A failed or postponed message may be in a queue too, after a nack or from an earlier attempt.  The
-- program then lists it again as unknown, which the schema of 0.9.0 ignores.  Programs before 0.9.1
-- show a nack only by its reason.
CREATE OR REPLACE FUNCTION acemq._relay_report(
    relay text, published bigint[], ids bigint[], outcomes text[], reasons text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET lock_timeout = '800ms' SET jit = off SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    s record;
    locked bigint[];
    row_id bigint;
    outcome text;
    reason text;
    may_have_arrived boolean;
    settled bigint;
BEGIN
    PERFORM acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN ROW SHARE MODE; -- see _relay_has_row_locks()
    PERFORM acemq._keep_sent_payloads(published);
    s := acemq._relay_settings();
    -- Most reports have only published rows that nobody has locked.
    IF s.outbox_retention = '0' AND ids = '{}' THEN
        DELETE FROM acemq.outbox WHERE id = ANY (published) AND leased_by = relay AND xmax = '0';
        GET DIAGNOSTICS settled = ROW_COUNT;
        IF settled = cardinality(published) THEN
            RETURN;
        END IF;
    END IF;
    -- Waiting for somebody's row lock would stop all lanes.  Such a row keeps its lease, and is
    -- claimed again later.
    locked := ARRAY(
        SELECT id FROM acemq.outbox o WHERE id = ANY (published || ids) AND CASE WHEN xmax <> '0' THEN
            NOT EXISTS (SELECT FROM acemq.outbox WHERE id = o.id FOR UPDATE SKIP LOCKED) END);
    IF s.outbox_retention > '0' THEN
        UPDATE acemq.outbox SET published_at = at, attempts = abs(attempts), next_attempt_at = NULL,
                                leased_until = NULL, leased_by = NULL
        WHERE id = ANY (published) AND leased_by = relay AND id <> ALL (locked);
    ELSE
        DELETE FROM acemq.outbox
        WHERE id = ANY (published) AND leased_by = relay AND id <> ALL (locked);
    END IF;
    GET DIAGNOSTICS settled = ROW_COUNT;
    FOR row_id, outcome, reason, may_have_arrived IN
        SELECT r.id, r.outcome, r.reason,
               r.outcome IN ('timed out', 'unknown') OR r.id = lead(r.id) OVER ()
               OR r.reason = acemq._error_text('nacked')
        FROM unnest(ids, outcomes, reasons) AS r (id, outcome, reason)
    LOOP
        UPDATE acemq.outbox
        SET leased_by = NULL,
            -- This lease stays expired if the clock is set back.
            leased_until = CASE WHEN may_have_arrived THEN timestamptz 'epoch' END,
            attempts = CASE WHEN attempts >= 0 THEN attempts + (outcome = 'failed')::integer
                            WHEN outcome IN ('failed', 'timed out') AND last_error IS NOT NULL
                            THEN -attempts ELSE attempts END,
            last_error = coalesce(nullif(reason, ''), last_error),
            -- A consumer's retry, dead letter or reply is never retired.  It only stops holding
            -- its lane.
            (retired_at, next_attempt_at, not_before) = (
                SELECT CASE WHEN exhausted AND NOT is_copy THEN at END,
                       CASE WHEN exhausted THEN NULL
                            WHEN outcome IN ('failed', 'timed out') THEN again_at
                            ELSE next_attempt_at END,
                       CASE WHEN outcome = 'postponed' THEN least(
                                ladder_due_at, at + least(greatest(at - created_at, '100 ms'), '1 min'))
                            WHEN exhausted AND is_copy THEN again_at ELSE not_before END
                FROM (SELECT outcome = 'failed' AND attempts + 1 >= s.max_attempts,
                             properties IS NOT NULL AND mandatory IS NOT TRUE,
                             acemq._back_off_end(attempts, next_attempt_at, at, s.retry_delay,
                                                 s.retry_delay_max))
                     AS verdict (exhausted, is_copy, again_at))
        WHERE id = row_id AND leased_by = relay AND id <> ALL (locked);
        settled := settled + FOUND::integer;
    END LOOP;
    -- A row that keeps its lease would be claimed and sent again without end.
    IF settled < cardinality(published || ids) THEN
        IF EXISTS (SELECT FROM acemq.outbox
                   WHERE id = ANY (published || ids) AND leased_by = relay AND id <> ALL (locked)
                     AND coalesce(retired_at, published_at) IS NULL) THEN
            RAISE triggered_data_change_violation USING
                MESSAGE = 'a trigger on table acemq.outbox has kept a message from being changed or removed',
                HINT = 'Look at what has been put on table acemq.outbox.';
        END IF;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_report IS
    'internal: records what became of the messages that acemq-relay has leased';

CREATE OR REPLACE FUNCTION acemq._renew_leases(relay text, lease interval, ids bigint[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    LOCK acemq._claim_lock IN ROW SHARE MODE; -- see _relay_has_row_locks()
    -- Another relay may be claiming the rows of an expired lease right now.
    IF EXISTS (SELECT FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until <= at) THEN
        LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE NOWAIT;
    END IF;
    UPDATE acemq.outbox SET leased_until = clock_timestamp() + lease WHERE id = ANY (ARRAY(
        SELECT id FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until < at + lease / 2
        FOR NO KEY UPDATE SKIP LOCKED));
    RETURN count(*) = cardinality(ids) FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until >= at + lease / 2;
END $$;
COMMENT ON FUNCTION acemq._renew_leases IS 'internal: true if the relay holds all these rows for at least half a lease from now';

-- A schema serves the programs of its own and all earlier releases, so the result cannot gain columns.  The answer of
-- _renew_leases() is therefore the bookmark's key `renewed`, and a problem to log is its key `stall`.  The key
-- `oldest_first` tells claims which kind of program is calling.
CREATE OR REPLACE FUNCTION acemq._relay_heartbeat(
    program_version text, relay text, lease interval, holding bigint[], status text[], counters text[],
    OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off AS $$
DECLARE
    installed constant text := split_part(split_part(acemq.version(), 'SQL ', 2), ' ', 1);
    mark jsonb := coalesce(bookmark::jsonb, '{}');
    renewed boolean;
    stall text;
BEGIN
    IF (string_to_array(installed, '.'))[1 : 2]::integer[] < (string_to_array(program_version, '.'))[1 : 2]::integer[] THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'Upgrade the schema.',
            MESSAGE = format('acemq-relay %s %s %s',
                             program_version, acemq._error_text('old_schema'), installed);
    END IF;
    PERFORM acemq._relay_check_allowed();
    -- No error may keep the status from being recorded.  A lock stops claims too, which report it.
    BEGIN
        BEGIN
            mark := acemq._advance_bookmark(mark);
        EXCEPTION
            WHEN lock_not_available THEN
                RAISE; -- the next steps would wait for it again
            WHEN OTHERS THEN
                stall := 'could not advance the position in the outbox: ' || SQLERRM;
        END;
        IF cardinality(holding) > 0 THEN
            renewed := acemq._renew_leases(relay, lease, holding);
        END IF;
        BEGIN
            IF status IS NOT NULL THEN
                stall := coalesce(acemq._note_progress(mark), stall);
            END IF;
        EXCEPTION WHEN OTHERS THEN
            NULL; -- the leases stay renewed
        END;
    EXCEPTION
        WHEN lock_not_available THEN
            NULL;
        WHEN OTHERS THEN
            stall := 'could not renew the leases: ' || SQLERRM;
    END;
    bookmark := mark || jsonb_build_object(
        'renewed', renewed, 'stall', stall,
        'oldest_first', string_to_array(program_version, '.')::integer[] < '{0, 9}');
    BEGIN
        PERFORM acemq._relay_record(relay, jsonb_object(status), jsonb_object(counters)) WHERE status IS NOT NULL;
    EXCEPTION WHEN lock_not_available THEN
        NULL; -- sending matters more
    END;
    SELECT f.*, own.database INTO fenced, paused, database FROM acemq._fence() f, acemq._own_identity() own;
END $$;
COMMENT ON FUNCTION acemq._relay_heartbeat IS 'internal: checks the version of acemq-relay, renews its leases and records its state';

-- Like _purge_expired(), for the two tables that the built-in relay purges in C.
CREATE OR REPLACE FUNCTION acemq._purge_keys_and_messages(
    batch integer, INOUT places jsonb, OUT more boolean)
LANGUAGE plpgsql SET lock_timeout = '5ms' SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_variable
DECLARE
    kind text;
    start timestamptz;
    cutoff timestamptz := now();
    pages bigint;
    deleted bigint;
    last timestamptz;
    reached jsonb;
BEGIN
    PERFORM acemq._begin_purge();
    more := false;
    FOREACH kind IN ARRAY ARRAY['idempotency', 'outbox'] LOOP
        CONTINUE WHEN (places -> kind ->> 'resume_at')::timestamptz > now();
        BEGIN
            start := coalesce(places -> kind ->> 'from', '-infinity')::timestamptz;
            pages := acemq._pages_read(kind);
            IF kind = 'idempotency' THEN
                WITH gone AS (
                    DELETE FROM acemq.idempotency WHERE ctid = ANY (ARRAY(
                        SELECT ctid FROM acemq.idempotency WHERE expires_at BETWEEN start AND cutoff
                        ORDER BY expires_at LIMIT batch FOR UPDATE SKIP LOCKED))
                    RETURNING expires_at)
                SELECT count(*), max(expires_at) INTO deleted, last FROM gone;
            ELSE
                SELECT now() - outbox_retention INTO cutoff FROM acemq._relay_settings();
                WITH gone AS (
                    DELETE FROM acemq.outbox WHERE ctid = ANY (ARRAY(
                        SELECT ctid FROM acemq.outbox
                        WHERE published_at >= start AND published_at < cutoff
                        ORDER BY published_at LIMIT batch FOR UPDATE SKIP LOCKED))
                    RETURNING published_at)
                SELECT count(*), max(published_at) INTO deleted, last FROM gone;
            END IF;
            more := more OR deleted = batch;
            reached := jsonb_build_object('from', last)
                || CASE WHEN deleted < batch THEN acemq._purge_pause('0') ELSE '{}' END;
            places := coalesce(places, '{}') || jsonb_build_object(kind, acemq._purge_advance(
                places -> kind, reached, cutoff, acemq._pages_read(kind) - pages) - 'resume_at');
        EXCEPTION
            WHEN lock_not_available THEN
                NULL;
            WHEN OTHERS THEN
                RAISE WARNING 'acemq: could not delete the rows that acemq.%_retention has expired: %',
                    kind, SQLERRM USING HINT = 'Look for a foreign key, trigger or policy on the table.  '
                                               'The purge is tried again in a minute.';
                places := coalesce(places, '{}') || jsonb_build_object(
                    kind, acemq._purge_pause('1 min') || jsonb_build_object('error', SQLERRM));
        END;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._purge_keys_and_messages IS
    'internal: deletes a batch of expired idempotency keys, and one of sent messages';

CREATE OR REPLACE FUNCTION acemq._relay_purge() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms'
SET jit = off
SET enable_seqscan = off SET enable_sort = off AS $$
DECLARE
    batch constant integer := 1000;
    -- The session keeps the position.  Behind a pooler each server session has its own, and any of
    -- them is valid.
    places constant jsonb := nullif(current_setting('acemq_relay.purge', true), '')::jsonb;
    own record;
    expired record;
BEGIN
    PERFORM acemq._relay_check_allowed();
    own := acemq._purge_keys_and_messages(batch, places);
    -- A stuck copy has its back-off in not_before, which is too far ahead if the clock was set back.
    UPDATE acemq.outbox SET not_before = now(), next_attempt_at = NULL WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.outbox
        WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
          AND retired_at IS NULL AND published_at IS NULL
          AND (attempts >= (SELECT max_attempts FROM acemq._relay_settings())
               AND not_before > (SELECT acemq._latest_back_off(now()))) IS TRUE
        ORDER BY created_at LIMIT batch FOR UPDATE SKIP LOCKED));
    -- Nothing tells a relay that the binding for which an unbind waits was undeclared.
    IF EXISTS (SELECT FROM acemq.declaration_result WHERE error IS NOT NULL) THEN
        PERFORM acemq._update_held_unbinds() WHERE acemq._begin_claim();
    END IF;
    expired := acemq._purge_expired(own.places);
    PERFORM set_config('acemq_relay.purge', expired.places::text, false) WHERE expired.places IS NOT NULL;
    RETURN own.more OR expired.more;
END $$;
COMMENT ON FUNCTION acemq._relay_purge IS 'internal: removes a batch of each kind of row that has expired; true if there may be more';

-- See sql/common/topology/applier.sql.  Unlike the worker, a relay may not be the only one, so its requests for bindings are noted.
-- So are those for a new replicated queue, and their repeats while it starts, because each answer removes a note.
--
-- LANGUAGE sql would plan the query before the check runs, and planning runs code of the outbox's owner.
CREATE OR REPLACE FUNCTION acemq._relay_declarations(also_applied boolean)
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb, to_exchange boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
SET enable_seqscan = off AS $$
#variable_conflict use_column
BEGIN
    PERFORM acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    PERFORM acemq._update_held_unbinds();

    RETURN QUERY
    WITH request AS (
        SELECT * FROM acemq._declaration_requests(also_applied, ARRAY(
            SELECT DISTINCT routing_key FROM acemq.outbox
            WHERE also_applied AND properties IS NOT NULL AND mandatory IS NOT TRUE AND retired_at IS NULL AND published_at IS NULL
              AND exchange = '' AND routing_key ~ '[.](dlq|parked)$' AND last_error LIKE '%NO_ROUTE%'))
        WHERE revision NOT IN (SELECT unnest(acemq._declarations_that_wait())::text)),
    noted AS (
        INSERT INTO acemq.binding_request (revision, name, bound)
        SELECT revision, name, NOT definition @> '{"bound": false}' FROM acemq.declaration
        WHERE (revision::text IN (SELECT revision FROM request)) IS TRUE
          AND (kind = 'binding' OR kind = 'queue' AND definition ->> 'type' <> 'classic'
               AND (revision NOT IN (SELECT revision FROM acemq.declaration_result)
                    OR name IN (SELECT acemq._starting_queues()))))
    SELECT * FROM request;
END $$;
COMMENT ON FUNCTION acemq._relay_declarations IS 'internal: the requests to the broker that declarations stand for, in order';

CREATE OR REPLACE FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off AS $$
    SELECT acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    -- acemq-relay 0.4.0 does not know that the .dlq of a queue may be of any type.
    SELECT acemq._record_answers(revisions, ARRAY(
        SELECT CASE WHEN strpos(error, format('''x-queue-type'' for queue ''%s.dlq''', name)) > 0 THEN '' ELSE error END
        FROM unnest(revisions, errors) WITH ORDINALITY AS a (revision, error, n) LEFT JOIN acemq.declaration USING (revision)
        ORDER BY n));
$$;
COMMENT ON FUNCTION acemq._relay_declared IS 'internal: records the broker''s answers to those requests; an empty error is none';

CREATE OR REPLACE FUNCTION acemq._relay_holds(known text)
RETURNS TABLE (version text, revision text, name text, exchange text, pattern text, is_topic boolean, since timestamptz)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._holds(known);
END $$;
COMMENT ON FUNCTION acemq._relay_holds IS 'internal: the routes on which messages have to wait';

CREATE OR REPLACE FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) RETURNS uuid[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
BEGIN
    PERFORM acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    RETURN acemq._take_repeats(wanted, everything);
END $$;
COMMENT ON FUNCTION acemq._relay_take_repeats IS 'internal: marks the repeats that a relay is about to send, and returns their ids';
-- How acemq-relay reaches sql/common/topology/broker_loss.sql.

CREATE OR REPLACE FUNCTION acemq._relay_witnesses()
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb,
               to_exchange boolean)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
    SELECT * FROM acemq._witness_requests()
$$;
COMMENT ON FUNCTION acemq._relay_witnesses IS
    'internal: the requests that ask the broker whether it still has what was applied to it';

CREATE OR REPLACE FUNCTION acemq._relay_witnesses_gone() RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
    SELECT acemq._relay_check_allowed();
    SELECT acemq._record_broker_loss();
$$;
COMMENT ON FUNCTION acemq._relay_witnesses_gone IS 'internal: notes that the broker has none of the witnesses';
-- Deletes the saga runs, dead letters and claim checks whose retention has passed, and the results
-- of idempotency keys that are gone.  The worker and acemq-relay call _purge_expired() between their
-- other jobs, so each call does one small batch of each kind.  A batch is limited in bytes too,
-- because deleting a large value costs as much as deleting many rows.  Locked rows are left to a
-- later pass.
--
-- A *pass* over a table takes many calls.  The caller keeps `places`, a JSON object with a position
-- for each kind: saga, dead_letter, claim_check and result.  _purge_keys_and_messages() adds the kinds
-- idempotency and outbox for acemq-relay.  Each _purge_ function gets the position in its own table,
-- and returns the next one.  A running relay brings the positions of the previous release to an
-- upgraded schema, so their keys keep their names.  Each may be missing.
--
--   retention  the setting for which the position holds.  With another one the purge starts over
--   resume_at  the pass has ended, and the next one may begin at this time
--   error      the text of the last error, until a pass ends without one
--
-- All kinds but the results are read in the order of a time.  See _purge_advance().
--
--   from       where the next batch begins, so that it skips the index entries of deleted rows
--   since      when the purge last started over from the oldest row
--   pages      how many pages of the table it has read since then
--
-- A pass over the claim checks first looks for the payloads that are still needed, in the dead
-- letters and then in the outbox.  See sql/common/outbox/payload_age.sql.
--
--   cutoff     payloads up to this time have expired.  It stays the same during a pass
--   claim      the payload's key up to which the dead letters have been read
--   id         the id up to which the outbox has been read, or null if it fits into one batch.  The
--              key is missing until the dead letters have been read
--   behind     whether the outbox has more rows to read.  Payloads are deleted only while it is false
--   spared     payloads that are needed, but were locked when their age was to be reset
--   read       how many rows the pass has read.  The pause after it grows with them
--
-- A pass over the results has `read` too.  See _delete_orphaned_results().
--
--   key, time  the idempotency key of the last result that was read, and when it was recorded

CREATE OR REPLACE FUNCTION acemq._purge_pause(pause interval) RETURNS jsonb LANGUAGE sql AS $$
    SELECT jsonb_build_object('resume_at', clock_timestamp() + pause)
$$;
COMMENT ON FUNCTION acemq._purge_pause IS 'internal: the position of a purge that has ended and begins again after a pause';

CREATE OR REPLACE FUNCTION acemq._pages_read(table_name text) RETURNS bigint LANGUAGE sql AS $$
    SELECT pg_stat_get_xact_blocks_fetched(to_regclass('acemq.' || table_name))
$$;
COMMENT ON FUNCTION acemq._pages_read IS 'internal: a count of the session''s reads of a table';

-- An old snapshot keeps deleted rows in the index, so `from` also outlasts a pass.  It moves to the
-- cutoff if the last batch has read many pages in vain.
--
-- Rows that were locked, committed late or stored with an old time are found only by starting over.
-- That reads again the `pages` that were read `since` the last start, so each of them puts it off.
CREATE OR REPLACE FUNCTION acemq._purge_advance(
    previous jsonb, place jsonb, cutoff timestamptz, batch_pages bigint)
RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    few_pages constant integer := 10; -- so many are cheap enough to read in every pass
    delay_per_page constant interval := interval '1 s';
    most_counted_pages constant integer := 600; -- the delay is at most ten minutes

    has_ended constant boolean := jsonb_exists(place, 'resume_at');
    since constant timestamptz := coalesce((previous ->> 'since')::timestamptz, now());
    pages constant bigint := coalesce((previous -> 'pages')::bigint, 0) + batch_pages;
    start_over_at constant timestamptz :=
        since + least(pages - few_pages, most_counted_pages) * delay_per_page;
BEGIN
    -- The time is before `since` if the clock was set back.
    IF has_ended AND now() NOT BETWEEN since AND start_over_at THEN
        RETURN place - 'from';
    END IF;
    RETURN place || jsonb_build_object('since', since, 'pages', pages, 'from', coalesce(
        (place ->> 'from')::timestamptz,
        CASE WHEN has_ended AND batch_pages > few_pages THEN cutoff END,
        (previous ->> 'from')::timestamptz));
END $$;
COMMENT ON FUNCTION acemq._purge_advance IS 'internal: the position of a purge after a batch';

-- The rule of saga_purge().
CREATE OR REPLACE FUNCTION acemq._purge_runs(retention interval, place jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    most_rows constant integer := 500;
    most_bytes constant integer := 8000000;
    start constant timestamptz := coalesce(place ->> 'from', '-infinity');
    ids uuid[];
    last timestamptz;
BEGIN
    SELECT array_agg(id), max(finished_at) INTO ids, last
    FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
          FROM (SELECT id, finished_at, pg_column_size(data) AS size FROM acemq.saga_run
                WHERE finished_at BETWEEN start AND now() - retention AND state <> 'unresolved'
                ORDER BY finished_at LIMIT most_rows FOR UPDATE SKIP LOCKED) expired) batch
    WHERE bytes_before < most_bytes;
    IF ids IS NOT NULL THEN
        DELETE FROM acemq.saga_run WHERE id = ANY (ids);
        IF FOUND THEN
            PERFORM acemq._saga_erase_errors();
            RETURN jsonb_build_object('from', last);
        END IF;
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
COMMENT ON FUNCTION acemq._purge_runs IS 'internal: deletes a batch of finished saga runs';

CREATE OR REPLACE FUNCTION acemq._purge_dead_letters(retention interval, place jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    most_rows constant integer := 500;
    most_bytes constant integer := 8000000;
    start constant timestamptz := coalesce(place ->> 'from', '-infinity');
    ids bigint[];
    last timestamptz;
BEGIN
    SELECT array_agg(id), max(failed_at) INTO ids, last
    FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
          FROM (SELECT id, failed_at, pg_column_size(body) + coalesce(pg_column_size(claimed_body), 0) AS size FROM acemq.dead_letter
                WHERE failed_at BETWEEN start AND now() - retention
                ORDER BY failed_at LIMIT most_rows FOR UPDATE SKIP LOCKED) expired) batch
    WHERE bytes_before < most_bytes;
    IF ids IS NOT NULL THEN
        DELETE FROM acemq.dead_letter WHERE id = ANY (ids);
        IF FOUND THEN
            RETURN jsonb_build_object('from', last);
        END IF;
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
COMMENT ON FUNCTION acemq._purge_dead_letters IS 'internal: deletes a batch of old dead letters';

-- Without the directory, the row of a file stays, so that a session that has it can delete both.
CREATE OR REPLACE FUNCTION acemq._expired_payloads(start timestamptz, cutoff timestamptz, spared text[], OUT keys text[], OUT last timestamptz)
LANGUAGE plpgsql AS $$
DECLARE
    most_rows constant integer := 500;
    most_bytes constant integer := 8000000;
    file_bytes constant integer := 100000; -- what a payload counts as if it is a file
BEGIN
    SELECT * INTO keys, last FROM acemq._on_outbox($q$
        SELECT array_agg(key::text), max(created_at::timestamptz)
        FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
              FROM (SELECT key, created_at,
                           coalesce(pg_column_size(payload), ($1 -> 'file_bytes')::integer) AS size
                    FROM acemq.claim_check
                    WHERE created_at BETWEEN ($1 ->> 'start')::timestamptz AND ($1 ->> 'cutoff')::timestamptz
                      AND key <> ALL (($1 ->> 'spared')::text[]) AND (payload IS NOT NULL OR ($1 -> 'files')::boolean)
                    ORDER BY created_at LIMIT ($1 -> 'most_rows')::bigint
                    FOR UPDATE SKIP LOCKED) expired) batch
        WHERE bytes_before < ($1 -> 'most_bytes')::bigint
        $q$, jsonb_build_object(
            'start', start, 'cutoff', cutoff, 'spared', spared::text,
            'files', acemq._has_claim_check_directory(),
            'most_rows', most_rows, 'most_bytes', most_bytes, 'file_bytes', file_bytes))
        AS r (keys text[], last timestamptz);
END $$;
COMMENT ON FUNCTION acemq._expired_payloads IS 'internal: locks the next batch of old payloads';

-- A row that a policy hides still needs its payload, so that is an error.
CREATE OR REPLACE FUNCTION acemq._purge_payloads(retention interval, place jsonb) RETURNS jsonb
LANGUAGE plpgsql SET row_security = off AS $$
DECLARE
    batch constant integer := 1000; -- dead letters or messages
    pause_per_row constant interval := interval '100 us';
    pause_per_page constant interval := interval '1 ms';
    longest_pause_for_pages constant interval := interval '10 min';

    cutoff constant timestamptz := coalesce((place ->> 'cutoff')::timestamptz, now() - retention);
    spared text[] := coalesce(place ->> 'spared', '{}');
    is_first constant boolean := NOT jsonb_exists(place, 'behind');
    is_behind constant boolean := NOT place @> '{"behind": false}';
    expired text[];
    last timestamptz;
    needed text[];
    messages record;
    pages constant bigint := acemq._pages_read('outbox');
    rows_read bigint := coalesce((place -> 'read')::bigint, 0);
BEGIN
    PERFORM acemq._check_payloads_owner();
    IF place ->> 'from' IS NULL AND NOT acemq._has_old_payloads(retention) THEN
        RETURN acemq._purge_pause('0');
    END IF;

    IF NOT jsonb_exists(place, 'id') THEN
        needed := ARRAY(SELECT claim FROM acemq.dead_letter
                        WHERE claim > coalesce(place ->> 'claim', '') ORDER BY claim LIMIT batch);
        spared := spared || acemq._keep_payloads(needed, retention, cutoff);
        rows_read := rows_read + cardinality(needed);
        IF cardinality(needed) = batch THEN
            RETURN jsonb_build_object('cutoff', cutoff, 'spared', spared::text, 'read', rows_read,
                                      'claim', needed[batch]);
        END IF;
    END IF;

    -- The messages are read after the payloads are locked, so that one that was added meanwhile
    -- keeps its payload.  They have also been read before, because a relay that sends one meanwhile
    -- passes over its locked payload.
    IF NOT is_behind THEN
        SELECT * INTO expired, last FROM acemq._expired_payloads(
            coalesce(place ->> 'from', '-infinity')::timestamptz, cutoff, spared);
    END IF;
    needed := ARRAY(SELECT claim FROM acemq.dead_letter WHERE claim = ANY (expired));
    -- The body of a message with a claim check is a mark of 3 bytes, and a key of up to 128.
    SELECT * INTO messages FROM acemq._on_outbox($q$
        SELECT count(*), max(id::bigint),
               array_agg(encode(substr(body, 4), 'escape')) FILTER (WHERE CASE
                   WHEN published_at IS NULL AND octet_length(body) <= 131
                   THEN substr(body, 1, 3) = decode('ac0101', 'hex') END)
        FROM (SELECT id, published_at, body FROM acemq.outbox
              WHERE id > coalesce(($1 ->> 'after')::bigint, -9223372036854775807)
              ORDER BY id LIMIT ($1 -> 'batch')::bigint) o
        $q$, jsonb_build_object('after', place -> 'id', 'batch', batch))
        AS r (count bigint, last_id bigint, keys text[]);
    needed := needed || messages.keys;
    spared := ARRAY(SELECT DISTINCT unnest(spared || acemq._keep_payloads(needed, retention, cutoff)));

    -- An outbox that fits into one batch is read from its start each time.  That also finds the
    -- rows that commit late.
    place := place || jsonb_build_object(
        'cutoff', cutoff, 'spared', spared::text, 'read', rows_read + messages.count,
        'behind', messages.count = batch,
        'id', CASE WHEN messages.count = batch OR place ->> 'id' IS NOT NULL
                   THEN coalesce(to_jsonb(messages.last_id), place -> 'id') END);
    IF is_first AND messages.count < batch THEN
        RETURN acemq._purge_payloads(retention, place);
    ELSIF is_behind OR messages.count = batch THEN
        RETURN place;
    ELSIF expired IS NULL THEN
        -- The next pass reads the same rows again, so the pause grows with them, and with the sent
        -- rows that an old snapshot keeps.  A position would hide the messages that commit late.
        RETURN acemq._purge_pause((rows_read + messages.count) * pause_per_row + least(
            (acemq._pages_read('outbox') - pages) * pause_per_page, longest_pause_for_pages));
    END IF;
    IF acemq._delete_payloads(ARRAY(SELECT unnest(expired) EXCEPT SELECT unnest(needed))) THEN
        RETURN place || jsonb_build_object('read', rows_read, 'from', last);
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
COMMENT ON FUNCTION acemq._purge_payloads IS 'internal: looks at a batch of messages, and deletes a batch of payloads that none needs';

CREATE OR REPLACE FUNCTION acemq._delete_payloads(keys text[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    deleted bigint;
    files text[];
BEGIN
    SELECT count(*), array_agg(key) FILTER (WHERE is_file) INTO deleted, files FROM acemq._on_outbox($q$
        DELETE FROM acemq.claim_check WHERE key = ANY (($1 #>> '{}')::text[]) RETURNING key::text, payload IS NULL
        $q$, to_jsonb(keys::text)) AS r (key text, is_file boolean);
    PERFORM acemq.claim_check_delete(key) FROM unnest(files) key;
    RETURN deleted = cardinality(keys);
END $$;
COMMENT ON FUNCTION acemq._delete_payloads IS 'internal: deletes payloads and their files; false if a trigger has kept some';

CREATE OR REPLACE FUNCTION acemq._purge_results(place jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    pause_per_row constant interval := interval '1 ms';
    more boolean := acemq._has_results();
BEGIN
    IF more THEN
        SELECT * INTO place, more FROM acemq._delete_orphaned_results(place);
    END IF;
    IF more THEN
        RETURN place;
    END IF;
    -- The next pass reads the same rows again, so the pause grows with them.
    RETURN acemq._purge_pause(coalesce(place ->> 'read', '0')::bigint * pause_per_row);
END $$;
COMMENT ON FUNCTION acemq._purge_results IS 'internal: deletes a batch of results whose keys are gone';

-- ---- all kinds ----

-- A deferred foreign key has to fail the batch of its own table, and not the commit.  But this
-- command also fires the triggers that the caller has pending, with the privileges of the purge.  A
-- transaction that has not written has none, and the relays begin each purge in a new one.
CREATE OR REPLACE FUNCTION acemq._begin_purge() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF pg_current_xact_id_if_assigned() IS NULL THEN
        SET CONSTRAINTS ALL IMMEDIATE;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._begin_purge IS
    'internal: makes all constraints immediate, unless the transaction has written';

-- `more` says that the caller should come again soon.  An error in one table holds up neither the others nor the caller.
-- It stays in the position until a pass ends without one, and the caller shows it to the doctor.
CREATE OR REPLACE FUNCTION acemq._purge_expired(INOUT places jsonb, OUT more boolean)
LANGUAGE plpgsql SET lock_timeout = '5ms' SET jit = off SET enable_seqscan = off
SET enable_bitmapscan = off SET enable_sort = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    pause_after_error constant interval := interval '1 min';
    kind text;
    retention interval;
    place jsonb;
    error text;
    table_name text;
    pages bigint;
    reached jsonb;
BEGIN
    PERFORM acemq._begin_purge();
    more := false;
    -- The results of idempotency keys have no retention of their own, and go with their keys.
    FOR kind, retention IN SELECT * FROM acemq._retentions() UNION ALL SELECT 'result', '0' LOOP
        IF retention IS NULL THEN
            places := places - kind;
            CONTINUE;
        END IF;
        -- A copy may be half restored, and may share the directory of payloads with the original.
        EXIT WHEN acemq._is_fenced();
        place := CASE WHEN places -> kind -> 'retention' = to_jsonb(retention)
                      THEN places -> kind ELSE '{}' END;
        CONTINUE WHEN (place ->> 'resume_at')::timestamptz > now();
        error := place ->> 'error';
        place := place - 'resume_at';
        table_name := CASE kind WHEN 'saga' THEN 'saga_run' ELSE kind END;
        BEGIN
            IF kind = 'result' THEN
                place := acemq._purge_results(place);
            ELSE
                pages := acemq._pages_read(table_name);
                reached := CASE kind
                    WHEN 'saga' THEN acemq._purge_runs(retention, place)
                    WHEN 'dead_letter' THEN acemq._purge_dead_letters(retention, place)
                    ELSE acemq._purge_payloads(retention, place) END;
                place := acemq._purge_advance(
                    place, reached, coalesce((place ->> 'cutoff')::timestamptz, now() - retention),
                    acemq._pages_read(table_name) - pages);
            END IF;
            error := CASE WHEN NOT jsonb_exists(place, 'resume_at') THEN error END;
        EXCEPTION
            WHEN lock_not_available THEN
                place := acemq._purge_pause('0');
            WHEN OTHERS THEN
                RAISE WARNING 'acemq: could not delete the rows that acemq.%_retention has expired: %',
                    CASE kind WHEN 'result' THEN 'idempotency' ELSE kind END, SQLERRM
                    USING HINT = 'Look for a foreign key, trigger or policy on the table.  '
                                 'The purge is tried again in a minute.';
                place := acemq._purge_pause(pause_after_error);
                error := SQLERRM;
        END;
        place := place || jsonb_strip_nulls(jsonb_build_object('error', error));
        more := more OR NOT jsonb_exists(place, 'resume_at');
        places := coalesce(places, '{}')
            || jsonb_build_object(kind, place || jsonb_build_object('retention', retention));
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._purge_expired IS 'internal: deletes a batch of each kind of row that has a retention';
-- acemq.status: the relay's state, for operators.  No secret is shown.

-- One row from shared memory.  Counters begin at zero with the server; numbers are NULL
-- while no worker has a place in shared memory for this database.
CREATE OR REPLACE FUNCTION acemq._status(
    OUT state text, OUT since timestamptz, OUT broker text, OUT pending bigint, OUT oldest_age interval,
    OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint,
    OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision,
    OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamptz,
    OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text,
    OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint,
    OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamptz, OUT scheduler_problem text)
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM jsonb_populate_record(NULL::acemq.status, acemq._read_relay())
$$;
COMMENT ON FUNCTION acemq._status() IS 'internal: the row of acemq.status';

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.status AS SELECT s.* FROM acemq._status() s;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;

COMMENT ON VIEW acemq.status IS 'the relay of this database, one row, read from shared memory';
COMMENT ON COLUMN acemq.status.state IS 'starting, relaying, idle, disconnected, blocked, paused, fenced or needs restart';
COMMENT ON COLUMN acemq.status.since IS 'when this state began';
COMMENT ON COLUMN acemq.status.broker IS 'where the worker is, or was last, connected, and to what';
COMMENT ON COLUMN acemq.status.pending IS 'committed messages that are neither sent nor retired, those not due yet included';
COMMENT ON COLUMN acemq.status.pending_approximate IS 'the rows have not been counted since the server started';
COMMENT ON COLUMN acemq.status.oldest_age IS 'of the oldest unsent message the worker knows, counted from the add or from its due time; those not due yet are left out';
COMMENT ON COLUMN acemq.status.retired IS 'messages that wait for outbox_release() or outbox_discard()';
COMMENT ON COLUMN acemq.status.in_flight IS 'messages sent whose outcome is not known yet';
COMMENT ON COLUMN acemq.status.published IS 'messages that the broker confirmed';
COMMENT ON COLUMN acemq.status.failed IS 'failed attempts';
COMMENT ON COLUMN acemq.status.returned IS 'failed attempts because no queue was bound';
COMMENT ON COLUMN acemq.status.nacked IS 'failed attempts because the broker refused the message';
COMMENT ON COLUMN acemq.status.reconnects IS 'connections made, the first one included';
COMMENT ON COLUMN acemq.status.overtaken IS 'rows that were confirmed while an earlier row of their lane had failed';
COMMENT ON COLUMN acemq.status.resent IS 'messages put on the wire again after a loss: possible duplicates';
COMMENT ON COLUMN acemq.status.lag_p50 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.lag_p95 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.lag_p99 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.skipped_turns IS 'turns of the worker skipped because a lock was not to be had at once, or broken off by an error';
COMMENT ON COLUMN acemq.status.last_error IS 'the last failure of a message or of the connection, whichever is newer';
COMMENT ON COLUMN acemq.status.last_error_at IS 'when that was';
COMMENT ON COLUMN acemq.status.held_by IS 'the lane that is held longest, the message that holds it, and until when; outbox_pending shows its error and all the others';
COMMENT ON COLUMN acemq.status.worker_pid IS 'process id of the worker; null: there is none';
COMMENT ON COLUMN acemq.status.ladder_scheduled IS 'messages that schedule_at() and schedule_in() of this database sent onto the ladder';
COMMENT ON COLUMN acemq.status.ladder_delivered IS 'messages of the ladder that this worker delivered, whoever scheduled them';
COMMENT ON COLUMN acemq.status.ladder_hops IS 'times this worker put a message onto a rung of the ladder';
COMMENT ON COLUMN acemq.status.ladder_malformed IS 'messages in the ladder''s control queue that could not be read and were dropped';
COMMENT ON COLUMN acemq.status.scheduler IS 'consumer of the ladder''s control queue: off, disconnected, not consuming, consuming or blocked';
COMMENT ON COLUMN acemq.status.scheduler_since IS 'when that began';
COMMENT ON COLUMN acemq.status.scheduler_problem IS 'why it does not consume, what of the ladder is not as it should be, or where a message goes that its target does not take; stays for about a minute after an interruption';
-- What the doctor reports about a replaced broker: see sql/common/topology/broker_loss.sql.

CREATE OR REPLACE FUNCTION acemq._check_broker_loss() RETURNS SETOF acemq._check
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'replaced broker', count = 0,
        coalesce('at ' || example || ' the broker had none of the exchanges and queues that this '
                 'database had declared', 'the broker has not been found empty'),
        'Sending goes on, but the old broker''s messages are missing, and so are those that any service '
        'sent before a queue was bound again.  Start all services, and compare their data: see '
        'docs/how-to/operating.md#if-the-doctor-reports-a-replaced-broker.  '
        'Then call acemq.relay_resume() to clear this report; that also ends a pause.'
    FROM acemq._find('SELECT found_at::text FROM acemq.broker_loss', VARIADIC ARRAY['broker_loss'])
$$;
COMMENT ON FUNCTION acemq._check_broker_loss IS
    'internal: checks whether a relay has found the broker without the declared objects';
-- The doctor's checks for work that can fail while messages flow.  The facts named cannot_* are
-- the errors of the chores in core/stats/slot.h.  acemq-relay reports them since 1.0.0.

CREATE OR REPLACE FUNCTION acemq._check_topology(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    damage constant text := coalesce(facts ->> 'cannot_load_declarations',
                                     facts ->> 'cannot_record_declarations');
BEGIN
    IF jsonb_exists(facts, 'cannot_declare') THEN
        RETURN QUERY SELECT 'topology', false,
            'no connection for declarations: ' || (facts ->> 'cannot_declare'),
            'Open connections still work, but new ones fail.  Check the relay''s password and '
            'certificates, and the broker''s limits.  The relay keeps trying.  Until then, a binding '
            'that is pending in acemq.topology misses the messages of other senders.';
    ELSIF damage IS NOT NULL THEN
        RETURN QUERY SELECT 'topology', false, 'declarations cannot be applied: ' || damage,
            'Undo the change to acemq''s objects that the error names.  The relay keeps trying.';
    ELSE
        RETURN QUERY SELECT 'topology', count = 0,
            acemq._findings_in('acemq.topology', count, 'refused', example),
            'Fix what the broker''s reason names, in your definitions or in the broker.  The relay '
            'keeps trying.  Read docs/reference/topology.md#refused-declarations before you delete '
            'an object or call acemq.undeclare(), which can lose messages.'
        FROM acemq._refused_declarations();
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_topology IS 'internal: checks that the declarations are applied';

CREATE OR REPLACE FUNCTION acemq._check_chores(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    damage constant text := 'Undo the change to acemq''s objects that the error names.';
    purge constant text := 'The table keeps growing.  Fix or drop the foreign key, trigger or '
        'policy on it.  The report ends with the next purge, '
        || CASE WHEN to_regclass('acemq.installation') IS NOT NULL THEN 'in about a minute.'
                ELSE 'which can take ten minutes, or with acemq.worker_restart().' END;
BEGIN
    RETURN QUERY SELECT 'background jobs', count(*) = 0,
        coalesce(string_agg(what || ': ' || (facts ->> fact), '; '), 'none has reported an error'),
        (array_agg(cure))[1]
    FROM (VALUES ('cannot_read_consumers', 'changes to consumers do not take effect', damage),
                 ('cannot_resend_steps', 'overdue saga steps are not sent again', damage),
                 ('cannot_stand_in', 'one of the relays cannot connect to the broker',
                  'It could not take over from the others.  Fix the cause that its error names.'),
                 ('cannot_purge', 'expired rows are not deleted', purge),
                 ('cannot_purge_keys', 'expired idempotency keys are not deleted', purge),
                 ('cannot_purge_sent', 'sent messages are not deleted', purge)
         ) AS chores (fact, what, cure)
    WHERE jsonb_exists(facts, fact);
END $$;
COMMENT ON FUNCTION acemq._check_chores IS 'internal: checks the purges, and other work beside sending';

CREATE OR REPLACE FUNCTION acemq._circling_hint() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'The scheduler keeps trying that message.  Fix what the broker''s reason names, such as a '
           'missing binding.  The report ends a minute after the last failure.  See '
           'docs/reference/errors.md#the-ladder.'
$$;
COMMENT ON FUNCTION acemq._circling_hint IS 'internal: the advice for a message that cannot leave the ladder';

-- An optional queue that has never had a count is taken not to exist.
CREATE OR REPLACE FUNCTION acemq._uncounted_queues() RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    tables constant text[] := ARRAY['consumer', 'declaration', 'former_queue'];
    leader text;
    expected text[];
BEGIN
    -- In the extension, _find() skips the query if its first table has never had a row.
    FOREACH leader IN ARRAY tables LOOP
        SELECT example::text[] INTO expected FROM acemq._find(
            'SELECT ARRAY(SELECT name FROM acemq._watched_queues WHERE NOT optional)::text',
            VARIADIC leader || tables);
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
        EXIT WHEN expected IS NOT NULL;
    END LOOP;
    RETURN count(*) FROM unnest(expected) AS name FULL JOIN acemq._queue_depths() USING (name)
    WHERE (checked_at > clock_timestamp() - interval '1 minute') IS NOT TRUE;
END $$;
COMMENT ON FUNCTION acemq._uncounted_queues IS
    'internal: how many queues lack a recent count; null while their definitions cannot be read';

-- A check that could not look says so.  Counts are also missing for a new queue and during a
-- pause, so it fails only if a relay has tried in vain.  A check that pages never fails for that.
CREATE OR REPLACE FUNCTION acemq._check_with_counts(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    uncounted constant bigint := acemq._uncounted_queues();
    cause constant text := coalesce(facts ->> 'cannot_count_queues', facts ->> 'cannot_list_queues',
                                    facts ->> 'cannot_store_counts');
    counting constant text[] := ARRAY['dead letters', 'queue backlog', 'unread queues', 'shared queues'];
    c acemq._check;
BEGIN
    FOR c IN SELECT * FROM acemq._check_queues() UNION ALL SELECT * FROM acemq._check_receiving() LOOP
        IF c.ok AND uncounted IS NULL AND (c.name = ANY (counting) OR c.name = 'competing consumers') THEN
            c.detail := 'not checked: the definitions are locked, or cannot be read';
        ELSIF c.ok AND uncounted > 0 AND c.name = ANY (counting) THEN
            c.detail := concat('no counts for ', uncounted, ' of the queues', ': ' || cause);
            c.ok := cause IS NULL OR c.name = 'shared queues';
            c.hint := 'Fix that cause; counting needs a broker connection of its own.  Until then, '
                      'look at the queues with "rabbitmqctl list_queues".  checked_at in acemq.queues '
                      'shows which counts are missing or old.';
        END IF;
        RETURN NEXT c;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._check_with_counts IS
    'internal: the checks of queues and consumers, which say so if they lack the counts of queues';
-- The doctor's check for consumers that have a problem.  core/receiver/status.c finds the problems.

-- A waiting consumer may be on its way to a pause, so its hint must not resume it.
CREATE OR REPLACE FUNCTION acemq._consumer_hint(name text, state text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'See columns problem and last_error of acemq.consumers.  ' || CASE
        WHEN state = 'consuming' THEN
            'A report about past messages lasts until a good one comes or you call '
            'acemq.consumer_resume().  Once you have dealt with the cause, run ' || resume
        WHEN state = 'stopped' AND stopped IS NOT NULL THEN
            CASE WHEN mode = 'serve'
                 THEN 'If it has stopped at a request that it refused, remove "on_error" from its options.  '
                 ELSE 'If the message itself is at fault, acemq.consumer_skip() makes it a dead letter, and '
                      'later messages take effect before it.  ' END
            || 'To try it again once you have dealt with the cause, run ' || resume
        WHEN state = 'stopped' THEN
            'Its messages stay in their queue.  Once you have dealt with the cause, run ' || resume
        ELSE 'It continues by itself when the cause is gone.' END
    FROM acemq._statement('consumer_resume', acemq._literal(name)) AS resume
    LEFT JOIN jsonb_to_recordset(acemq._rows_now('consumer')) AS c (name text, mode text, stopped jsonb)
           ON c.name = $1
$$;
COMMENT ON FUNCTION acemq._consumer_hint IS 'internal: the advice for a consumer with a problem';

CREATE OR REPLACE FUNCTION acemq._check_consumers() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    worst record;
BEGIN
    -- The worst one takes no messages, and has the most waiting.
    WITH depths AS MATERIALIZED (SELECT * FROM acemq._recent_queue_depths())
    SELECT name, state, problem, count(*) OVER () INTO worst
    FROM acemq._consumer_states() WHERE problem IS NOT NULL
    ORDER BY array_position('{stopped, waiting}', state),
             (SELECT max(messages) FROM depths WHERE depths.name = queue) DESC NULLS LAST, name
    LIMIT 1;
    RETURN QUERY SELECT 'consumers', worst.name IS NULL,
        acemq._findings_in('acemq.consumers', coalesce(worst.count, 0), 'with a problem',
                           format('"%s" is %s: %s', worst.name, worst.state, worst.problem)),
        CASE WHEN worst.name IS NOT NULL THEN acemq._consumer_hint(worst.name, worst.state) END;
END $$;
COMMENT ON FUNCTION acemq._check_consumers IS 'internal: checks that no consumer has a problem';
-- The doctor's check for dead and parked messages.  Like the alert AcemqDeadLettersWaiting, it
-- leaves out the requests that a responder has refused, because their callers have had an answer,
-- and those that are known to have expired, because their callers have had a timeout.

CREATE OR REPLACE FUNCTION acemq._is_expired_step(error text, headers jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT (error = acemq._error_text('unusable') || ': ' || acemq._error_text('expired')
            AND starts_with(headers ->> 'acemq-reply-to', 'acemq.saga.')) IS TRUE
$$;
COMMENT ON FUNCTION acemq._is_expired_step IS
    'internal: whether a dead letter is a request that its saga has repeated or compensated after a timeout';

-- Counts up to 1000 for each consumer, where a bitmap scan would not stop.
-- Returns no row while a table is locked.
CREATE OR REPLACE FUNCTION acemq._dead_letter_counts() RETURNS SETOF jsonb
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_bitmapscan = off SET jit = off
AS $$
    SELECT example::jsonb FROM acemq._find($q$
        WITH RECURSIVE names (name) AS (
            SELECT min(consumer) FROM acemq.dead_letter
            UNION ALL
            SELECT (SELECT min(consumer) FROM acemq.dead_letter WHERE consumer > name)
            FROM names WHERE name IS NOT NULL)
        SELECT jsonb_agg(counted)::text FROM (
            SELECT name, mode, ordered_by, stream_offset, CASE WHEN mode = 'serve'
                -- This is the expression of the index dead_letter_unrefused.
                THEN (SELECT count(*) FROM (
                          SELECT FROM acemq.dead_letter
                          WHERE CASE WHEN (kind = 'dead_lettered' AND acemq._is_refusal(error_code))
                                          IS NOT TRUE THEN consumer END = name
                            AND NOT acemq._is_expired_step(error, headers)
                          LIMIT 1000) faults)
                ELSE (SELECT count(*) FROM (
                          SELECT FROM acemq.dead_letter WHERE consumer = name LIMIT 1000) letters)
                END AS letters
            FROM names LEFT JOIN acemq.consumer USING (name) WHERE name IS NOT NULL) counted
        $q$, VARIADIC ARRAY['dead_letter', 'consumer'])
$$;
COMMENT ON FUNCTION acemq._dead_letter_counts IS
    'internal: for each consumer, how many of its rows in acemq.dead_letters need a person';

CREATE OR REPLACE FUNCTION acemq._dead_rows_hint(consumer text, mode text, is_ordered boolean,
                                                 is_stream boolean) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'See their errors in acemq.dead_letters, and fix the cause.  ' || CASE
        WHEN mode = 'serve' THEN
            'The callers have had an error or a timeout, and may have asked again.  Call '
            'acemq.dead_letter_retry() only for a request that must still take effect, and '
            'acemq.dead_letter_discard() for the others.'
        WHEN is_stream THEN
            'Then call the handler with each row''s payload, and acemq.dead_letter_discard() in the '
            'same transaction.'
        ELSE concat(
            CASE WHEN mode IS NULL THEN 'Their consumer was removed, so a retry needs it or a successor.  ' END,
            'Remove those that must not take effect with acemq.dead_letter_discard()',
            CASE WHEN is_ordered THEN ', such as one that a later message of its key has replaced' END,
            '.  Then run SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters WHERE consumer = ',
            acemq._literal(consumer), ' ORDER BY id;') END
$$;
COMMENT ON FUNCTION acemq._dead_rows_hint IS 'internal: the advice for dead letters in the table';

-- By default replay() sends to the queue that the messages came from, which a deploy may have left unread.
-- If no single consumer has succeeded that queue's, the user has to name the new queue.
CREATE OR REPLACE FUNCTION acemq._replay_target(dead_queue text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH consumer AS MATERIALIZED (
        SELECT * FROM jsonb_to_recordset(acemq._rows_now('consumer'))
                      AS (name text, queue text, moving_from text[], handler text, idempotency_scope text))
    SELECT coalesce((SELECT min(queue) FROM consumer c
                     WHERE source = ANY (moving_from)
                        OR idempotency_scope = last_consumer ->> 'idempotency_scope'
                           AND (c.name = last_consumer ->> 'name' OR handler = last_consumer ->> 'handler')
                     HAVING count(DISTINCT queue) = 1),
                    CASE WHEN by_deploy THEN 'NEW_QUEUE' END)
    FROM regexp_replace(dead_queue, '[.](dlq|parked)$', '') AS source
    LEFT JOIN jsonb_to_recordset(acemq._rows_now('former_queue'))
              AS former (name text, last_consumer jsonb, by_deploy boolean) ON name = source
    WHERE source NOT IN (SELECT queue FROM consumer)
$$;
COMMENT ON FUNCTION acemq._replay_target IS
    'internal: the queue that has replaced the one of these dead letters; null if none has';

-- Searching a long queue is costly, so that is not advised if its consumer is known to serve no requests,
-- or if this database has no saga.  A request may still be from another database's saga.
CREATE OR REPLACE FUNCTION acemq._dead_queue_hint(queue text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN to_regclass('acemq.installation') IS NOT NULL THEN format(
            'Let a consumer of queue "%s" copy the messages into a table.  Fix the cause, and send them '
            'again, but never a saga''s request.  Then drop that consumer, so that this check sees the '
            'next ones.  See docs/how-to/dead-letters.md#keep-an-applications-dead-letters-as-rows.', queue)
        ELSE format(concat(
            CASE WHEN only_serves IS NOT FALSE AND has_sagas
            THEN 'Never replay a saga''s request: first run SELECT count(*) FROM (SELECT array_agg(id) AS ids '
                 'FROM acemq.peek(%1$s, 1000000) WHERE starts_with(reply_to, ''acemq.saga.'') '
                 'HAVING count(*) > 0) requests, acemq.discard(%1$s, ids);  ' END,
            'Fix the errors that acemq.peek(%1$s) shows, and acemq.discard() what must not take effect',
            CASE WHEN only_serves IS NOT FALSE AND has_sagas IS NOT TRUE
            THEN ', such as a saga''s request from another database' END, '.  ',
            CASE WHEN only_serves IS NULL
            THEN 'An application gets a replayed message with the queue''s name as routing key; if it '
                 'dispatches on the key, see docs/how-to/dead-letters.md#what-is-sent-again.  Otherwise'
            ELSE 'Then' END,
            ' run SELECT * FROM acemq.replay(%1$s%2$s);'),
            acemq._literal(queue), ', routing_key => ' || acemq._literal(acemq._replay_target(queue))) END
    -- only_serves is null if no SQL consumer reads the queue.
    FROM (SELECT bool_and(mode = 'serve') FILTER (WHERE $1 IN (c.queue || '.dlq', c.queue || '.parked')),
                 bool_or(mode = 'saga')
          FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS c (queue text, mode text)
         ) consumers (only_serves, has_sagas)
$$;
COMMENT ON FUNCTION acemq._dead_queue_hint IS 'internal: the advice for dead letters in a queue';

CREATE OR REPLACE FUNCTION acemq._check_dead_letters() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    counts jsonb;
BEGIN
    SELECT c INTO counts FROM acemq._dead_letter_counts() c;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH waiting (finding, rows_hint, queue, letters) AS (
        SELECT format('consumer "%s" has %s%s in acemq.dead_letters',
                      name, CASE WHEN letters = 1000 THEN 'at least ' END, letters),
               acemq._dead_rows_hint(name, mode, ordered_by IS NOT NULL, stream_offset IS NOT NULL),
               NULL, letters
        FROM jsonb_to_recordset(counts)
             AS (name text, mode text, ordered_by text, stream_offset text, letters integer)
        WHERE letters > 0
        UNION ALL
        SELECT format('queue "%s" holds %s', queue, max(value)), NULL, queue, max(value)
        FROM acemq._queue_metrics(), jsonb_extract_path_text(labels, 'queue') AS queue
        WHERE queue ~ '.[.](dlq|parked)$' AND value > 0
        GROUP BY queue HAVING NOT bool_or(name = 'acemq.queue.refused.messages')),
    worst AS (TABLE waiting ORDER BY letters DESC, finding LIMIT 1)
    SELECT 'dead letters', count(*) = 0,
           acemq._findings_in('acemq.dead_letters and acemq.queues', count(*),
                              'with dead or parked messages', (SELECT finding FROM worst)),
           (SELECT coalesce(rows_hint, acemq._dead_queue_hint(queue)) FROM worst)
    FROM waiting;
END $$;
COMMENT ON FUNCTION acemq._check_dead_letters IS 'internal: checks that no dead or parked message waits';
-- What the doctor reports about deploys.

CREATE OR REPLACE FUNCTION acemq._check_deploys() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'duplicate consumers', count = 0,
        acemq._findings_in('acemq.consumers', count, 'that handle a message twice', example),
        acemq._duplicate_consumers_hint()
    FROM acemq._find('SELECT finding FROM acemq._duplicate_consumers()', VARIADIC ARRAY['consumer', 'declaration']);

    RETURN QUERY SELECT 'shared scopes', count = 0,
        acemq._findings_in('acemq.consumers', count, 'that skip each other''s messages', example),
        acemq._shared_scopes_hint()
    FROM acemq._find('SELECT finding FROM acemq._shared_scopes()', VARIADIC ARRAY['consumer', 'declaration']);

    RETURN QUERY SELECT 'unfinished deploys', count = 0,
        acemq._findings_in('what the next deploy_end() removes', count, 'left over for lack of deploy_end()', example),
        'Run the whole file again in one transaction, and end it with acemq.deploy_end().'
    FROM acemq._find($q$
        SELECT format('%s "%s" of deploy "%s"', kind, name, deploy) FROM acemq.deploy_item JOIN acemq._deployable USING (deploy, kind, name)
        WHERE NOT is_named AND deploy IN (SELECT name FROM acemq.deploy WHERE open_in IS NOT NULL AND began_at <> now())
        $q$, VARIADIC ARRAY['deploy_item', 'deploy', 'consumer', 'declaration', 'saga', 'state_view']);
END
$$;
COMMENT ON FUNCTION acemq._check_deploys IS 'internal: checks for what a wrong definitions file has left running';
-- acemq.diagram(): topology, consumers and sagas as a Mermaid flowchart.

-- Mermaid reads Markdown, HTML and some keywords even between quotes.  Only letters, digits and the separators inside
-- a word are safe, so other ASCII characters become entity codes.  Control characters are shown as in JSON.
CREATE OR REPLACE FUNCTION acemq._mermaid_text(name text) RETURNS text
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT string_agg(CASE
        WHEN ascii(piece) > 127 THEN piece
        WHEN piece ~ '^[A-Za-z0-9]' THEN regexp_replace(piece, '(www)[.]', E'\\1#46;', 'gi')
        WHEN ascii(piece) < 32 THEN '#92;' || substr(trim(to_json(piece)::text, '"'), 2)
        ELSE format('#%s;', ascii(piece)) END, '' ORDER BY n)
    FROM regexp_matches(name COLLATE "C", '([A-Za-z0-9]+([._-][A-Za-z0-9]+)*|.)', 'g') WITH ORDINALITY AS m (match, n),
         unnest(match[1:1]) piece
$$;
COMMENT ON FUNCTION acemq._mermaid_text IS 'internal: a name as literal text in a Mermaid label';

-- A node is an array of its kind, its name and, for a step, its saga.
CREATE OR REPLACE FUNCTION acemq._diagram_edges() RETURNS TABLE (source text[], target text[], label text, problem text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH steps AS (
        SELECT name AS saga, n, step, ARRAY['step', step ->> 'name', name] AS node
        FROM (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC) latest,
             jsonb_array_elements(steps) WITH ORDINALITY AS s (step, n))
    SELECT ARRAY['exchange', exchange],
           CASE WHEN queue IS NULL THEN ARRAY['exchange', destination] ELSE ARRAY['queue', queue] END,
           acemq._mermaid_text(routing_key), CASE state WHEN 'refused' THEN state END
    FROM acemq.topology,
         jsonb_to_record(definition) AS b (exchange text, queue text, destination text, routing_key text, bound boolean)
    WHERE kind = 'binding' AND (bound OR state = 'refused')
    UNION ALL
    SELECT ARRAY['queue', queue], ARRAY['consumer', name], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT ARRAY['consumer', name], ARRAY['function', handler], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT lag(node, 1, ARRAY['saga', saga]) OVER (PARTITION BY saga ORDER BY n), node, NULL, NULL FROM steps
    UNION ALL
    SELECT node, CASE WHEN jsonb_typeof(call) = 'string' THEN ARRAY['function', call #>> '{}']
                      WHEN call ->> 'exchange' <> '' THEN ARRAY['exchange', call ->> 'exchange']
                      ELSE ARRAY['queue', call ->> 'routing_key'] END,
           concat_ws('<br>', field, CASE WHEN call ->> 'exchange' <> '' THEN acemq._mermaid_text(call ->> 'routing_key') END),
           NULL
    FROM steps, jsonb_each(step) AS f (field, call) WHERE field IN ('action', 'compensation') AND call <> 'null'
$$;
COMMENT ON FUNCTION acemq._diagram_edges IS 'internal: the arrows of diagram()';

-- A saga's node stands for its own queue and consumer too.
CREATE OR REPLACE FUNCTION acemq._diagram_nodes() RETURNS TABLE (node text[], note text, is_problem boolean)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH consumers AS (
        SELECT *, CASE mode WHEN 'saga' THEN ARRAY['saga', substring(name FROM '^saga:(.*)')]
                            ELSE ARRAY['consumer', name] END AS node
        FROM acemq.consumers)
    SELECT coalesce(c.node, ARRAY[kind, t.name]), nullif(t.state, 'applied'), t.state = 'refused'
    FROM acemq.topology t LEFT JOIN consumers c ON kind = 'queue' AND c.queue = t.name AND c.mode = 'saga'
    WHERE kind <> 'binding'
    UNION ALL
    SELECT node, CASE WHEN state <> 'consuming' THEN state WHEN problem IS NOT NULL THEN 'has a problem' END,
           problem IS NOT NULL
    FROM consumers
    UNION ALL
    SELECT ARRAY['saga', name], count(*) || ' unresolved', true FROM acemq.saga_run WHERE state = 'unresolved' GROUP BY name
$$;
COMMENT ON FUNCTION acemq._diagram_nodes IS 'internal: the nodes of diagram() that have a state';

CREATE OR REPLACE FUNCTION acemq.diagram() RETURNS text
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = off
AS $$
    WITH edges AS (SELECT * FROM acemq._diagram_edges()),
    nodes AS (
        SELECT node, row_number() OVER (ORDER BY node COLLATE "C") AS id, bool_or(is_problem) AS is_problem,
               concat_ws('<br>', concat(node[1], ' ', acemq._mermaid_text(node[2])),
                         string_agg(note, ', ' ORDER BY note)) AS label
        FROM (SELECT * FROM acemq._diagram_nodes()
              UNION ALL SELECT source, NULL, false FROM edges
              UNION ALL SELECT target, NULL, false FROM edges) mentions
        GROUP BY node),
    links AS (
        SELECT row_number() OVER (ORDER BY s.id, t.id, e.label COLLATE "C") - 1 AS id, s.id AS source, t.id AS target,
               nullif(concat_ws('<br>', e.label, problem), '') AS label, problem
        FROM edges e JOIN nodes s ON s.node = source JOIN nodes t ON t.node = target)
    SELECT concat_ws(E'\n    ', 'flowchart LR', string_agg(line, E'\n    ' ORDER BY part, id))
    FROM (SELECT 1, id, format(CASE node[1] WHEN 'exchange' THEN 'n%s{{"%s"}}' WHEN 'queue' THEN 'n%s[("%s")]'
                                            WHEN 'function' THEN 'n%s[["%s"]]' ELSE 'n%s("%s")' END, id, label) FROM nodes
          UNION ALL SELECT 2, id, format('n%s -->%s n%s', source, '|"' || label || '"|', target) FROM links
          UNION ALL SELECT 3, id, format('style n%s fill:#fdd,stroke:#c00,color:#000', id) FROM nodes WHERE is_problem
          UNION ALL SELECT 4, id, format('linkStyle %s stroke:#c00', id) FROM links WHERE problem IS NOT NULL
         ) AS lines (part, id, line)
$$;
COMMENT ON FUNCTION acemq.diagram IS
    'returns a Mermaid flowchart of the exchanges, bindings, queues, consumers, handlers and sagas, with problems in red';
-- acemq.doctor(): one row per check, with a hint if it is not ok.
--
-- A check is one RETURN QUERY in one of the functions below.  Their argument holds the facts that the readers
-- (sql/extension/relay/status.sql) report.  The doctor never uses the network: it says what the worker last saw, and when.
--
-- It runs as a superuser and must not wait for locks, so a check reads acemq's tables only through acemq._find().

CREATE OR REPLACE FUNCTION acemq._verdict(name text, problem text, when_ok text, hint text) RETURNS SETOF acemq._check
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT name, problem IS NULL, coalesce(problem, when_ok), hint
$$;
COMMENT ON FUNCTION acemq._verdict IS 'internal: the row of a check that is ok if the problem is NULL';

CREATE OR REPLACE FUNCTION acemq._findings_text(count bigint, what text, example text) RETURNS text
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE count WHEN 0 THEN 'none ' || what
                      WHEN 1 THEN format('1 %s: %s', what, example)
                      ELSE format('%s %s, such as %s', count, what, example) END
$$;
COMMENT ON FUNCTION acemq._findings_text IS 'internal: describes findings by their number and one example';

CREATE OR REPLACE FUNCTION acemq._findings_in(place text, count bigint, what text, worst text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN concat(acemq._findings_text(count, what, worst),
                  CASE WHEN count > 1 THEN '; for the others, see ' || place END);
END $$;
COMMENT ON FUNCTION acemq._findings_in IS 'internal: describes findings by their number, the worst one and their place';

CREATE OR REPLACE FUNCTION acemq._check_processes(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    SELECT * INTO f FROM jsonb_to_record(facts) AS (
        preloaded boolean, launcher_pid int, slots_exhausted boolean, served_elsewhere int, max_databases int,
        state text, worker_pid int, worker_since text);

    RETURN QUERY SELECT 'library preloaded', f.preloaded, CASE WHEN f.preloaded THEN 'yes' ELSE 'no: nothing relays' END,
        'Add acemq to shared_preload_libraries and restart the server.  Until then any role can read acemq.url with '
        'SHOW, the password too.';
    IF NOT f.preloaded THEN
        RETURN;
    ELSIF pg_is_in_recovery() THEN
        RETURN QUERY SELECT 'launcher', true, 'none: this server is a standby', NULL;
        RETURN QUERY SELECT 'worker', true, 'none: a standby relays when it has been promoted', NULL;
        RETURN;
    END IF;

    RETURN QUERY SELECT * FROM acemq._verdict('launcher',
        CASE WHEN f.launcher_pid = 0 THEN 'not running' END, 'process ' || f.launcher_pid,
        'See the server''s log; max_worker_processes may be used up.');

    RETURN QUERY SELECT * FROM acemq._verdict('background worker slots',
        CASE WHEN f.slots_exhausted THEN 'the last worker could not be started: none was free' END, 'available',
        'Raise max_worker_processes and restart the server.');

    IF f.worker_pid IS NOT NULL THEN
        RETURN QUERY SELECT 'worker', true, format('process %s, since %s', f.worker_pid, f.worker_since), NULL;
    ELSIF f.state = 'fenced' THEN
        RETURN QUERY SELECT 'worker', true, 'none: a fenced copy needs no process', NULL;
    ELSIF f.served_elsewhere >= f.max_databases THEN
        RETURN QUERY SELECT 'worker', false,
            format('none: the limit acemq.max_databases = %s is reached by other databases', f.max_databases),
            'Raise acemq.max_databases and restart the server, or drop the extension where it is not used.';
    ELSE
        RETURN QUERY SELECT 'worker', false, 'no worker serves this database',
            'It should start within seconds; if it does not, see the server''s log.';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._check_processes IS 'internal: checks of library, launcher and worker';

CREATE OR REPLACE FUNCTION acemq._backlog_is_old(facts jsonb) RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT ((facts ->> 'oldest')::timestamptz < clock_timestamp() - interval '1 minute') IS TRUE
$$;
COMMENT ON FUNCTION acemq._backlog_is_old IS 'internal: whether a message has waited long enough to be reported';

CREATE OR REPLACE FUNCTION acemq._relay_is_unwanted(facts jsonb) RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT facts @> '{"settings_of_worker": true, "relay_on": false, "relay_differs": false}'
        AND NOT acemq._backlog_is_old(facts)
$$;
COMMENT ON FUNCTION acemq._relay_is_unwanted IS 'internal: whether acemq.relay is off everywhere and no message suffers from it';

-- The worker's settings count.  A session may have others: by SET, by ALTER ROLE, or by an ALTER DATABASE after the
-- worker started.  A refused line of the configuration file is in force nowhere, so only the file shows it.
CREATE OR REPLACE FUNCTION acemq._check_settings(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    unwanted constant boolean := acemq._relay_is_unwanted(facts);
    restart_hint constant text := 'If it was set with ALTER DATABASE, call acemq.worker_restart(); settings of a '
        'session or an ordinary role are not the worker''s.';
    f record;
BEGIN
    SELECT *, CASE WHEN settings_of_worker THEN 'in the worker' ELSE 'in this session' END AS place INTO f
    FROM jsonb_to_record(facts) AS (
        settings_of_worker boolean, has_url boolean, url_differs boolean, relay_on boolean, relay_differs boolean);

    -- Any unreadable line or unknown name keeps the whole file from being applied.  A value may hold a password, and
    -- the error of an unreadable line repeats a part of it, so neither is shown.
    IF has_function_privilege('pg_show_all_file_settings()', 'EXECUTE') THEN
        RETURN QUERY SELECT * FROM acemq._verdict('configuration file',
            (SELECT string_agg(format('%s (%s, line %s)', problem, regexp_replace(sourcefile, '^.*/', ''), sourceline),
                               '; ' ORDER BY seqno)
             FROM pg_show_all_file_settings(), coalesce(
                 CASE WHEN name ILIKE 'acemq.url' THEN name || ' cannot be used: ' || acemq._url_problem(setting) END,
                 name || ': ' || error, 'a line that cannot be read') problem
             WHERE error IS NOT NULL AND (name IS NULL OR name ILIKE 'acemq.%' OR error LIKE 'unrecognized%')),
            'nothing of ours in it is refused',
            'Correct the file and call pg_reload_conf(); until then the values of before are in force.');
    END IF;

    -- PostgreSQL refuses an unknown name after "acemq.", but stores one with any other prefix.
    RETURN QUERY SELECT * FROM acemq._verdict('setting names',
        (SELECT string_agg(DISTINCT name || ' is ignored', '; ')
         FROM pg_db_role_setting, unnest(setconfig) setting, lower(split_part(setting, '=', 1)) name
         WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
           AND name ~ '^[acemq]{4,6}[.]' AND split_part(name, '.', 1) NOT IN ('acemq', 'acme')
           AND current_setting('acemq.' || split_part(name, '.', 2), true) IS NOT NULL),
        'none is misspelt',
        'The prefix is "acemq.".  RESET the misspelt name with ALTER DATABASE or ALTER ROLE, SET the right one, and call '
        'acemq.worker_restart().');

    RETURN QUERY SELECT 'broker URL', NOT f.url_differs AND (f.has_url OR unwanted),
        CASE WHEN f.url_differs AND f.has_url THEN 'acemq.url is set in the worker, to another value than in this session'
             WHEN f.url_differs THEN 'acemq.url is empty in the worker, but set in this session'
             WHEN f.has_url THEN 'acemq.url is set ' || f.place
             WHEN unwanted THEN 'acemq.url is empty, and acemq.relay is off'
             ELSE 'acemq.url is empty ' || f.place END,
        CASE WHEN f.url_differs THEN restart_hint
             ELSE 'Set acemq.url with ALTER DATABASE, and call acemq.worker_restart().  Do not give a copy of a database '
                  'the broker of its original while that runs.' END;

    RETURN QUERY SELECT 'relay on', NOT f.relay_differs AND (f.relay_on OR unwanted),
        CASE WHEN f.relay_differs AND f.relay_on THEN 'acemq.relay is on in the worker, but off in this session'
             WHEN f.relay_differs THEN 'acemq.relay is off in the worker, but on in this session'
             WHEN f.relay_on THEN 'acemq.relay is on ' || f.place
             WHEN unwanted THEN 'acemq.relay is off, and no message has waited for long'
             ELSE 'acemq.relay is off ' || f.place END,
        CASE WHEN f.relay_differs THEN restart_hint
             ELSE 'Turn acemq.relay on, unless a relay outside the server sends the messages; if it is a setting of '
                  'the database, call acemq.worker_restart() afterwards.  In a snapshot or a restored backup, read '
                  'docs/how-to/backups.md first, because it would send and consume like the original.' END;
END
$$;
COMMENT ON FUNCTION acemq._check_settings IS 'internal: checks of the settings';

CREATE OR REPLACE FUNCTION acemq._check_identity(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._verdict('identity',
        CASE WHEN facts ->> 'fenced' = 'true' THEN 'fenced: this is a copy of another database, or a dump was loaded here' END,
        'this database may relay',
        'Leave it alone if the original still sends messages.  If this copy replaces the original, it may repeat what that '
        'has done since the backup.  Follow docs/how-to/backups.md#resume-an-old-backup before you call '
        'acemq.relay_resume().');

    RETURN QUERY SELECT * FROM acemq._verdict('not paused',
        CASE WHEN facts ->> 'paused' = 'true' THEN 'relaying is paused' END, 'relaying is not paused',
        'Call acemq.relay_resume() when the reason for the pause is over.  If the check "identity" fails too, follow its '
        'hint first, because that call also lifts the fence.');
END
$$;
COMMENT ON FUNCTION acemq._check_identity IS 'internal: checks whether this database may relay';

CREATE OR REPLACE FUNCTION acemq._check_versions(library text) RETURNS SETOF acemq._check
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'versions', extversion = $1,
        CASE extversion WHEN $1 THEN 'library and extension are both ' || $1
                        ELSE format('the extension is %s, the library %s', extversion, $1) END,
        'Run ALTER EXTENSION acemq UPDATE, or restart the server if its files are newer than the library it runs.'
    FROM pg_extension WHERE extname = 'acemq'
$$;
COMMENT ON FUNCTION acemq._check_versions IS 'internal: checks that library and SQL objects have the same version';

CREATE OR REPLACE FUNCTION acemq._check_catalogs(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    long_ago constant timestamptz := clock_timestamp() - interval '5 minutes';
    outbox constant regclass := 'acemq.outbox'::text;
BEGIN
    RETURN QUERY SELECT * FROM acemq._verdict('old snapshots',
        (SELECT string_agg(held, '; ') FROM (
            -- The owner of a plain install cannot see xact_start or backend_type of other roles.
            SELECT format('process %s (%s) has been in a transaction since %s', pid, coalesce(backend_type, usename), began)
            FROM pg_stat_activity, coalesce(xact_start, (facts -> 'transactions' ->> pid::text)::timestamptz) AS began
            WHERE (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL) AND pid <> pg_backend_pid()
              AND datname = current_database() AND NOT pg_is_in_recovery() AND began < long_ago
              AND coalesce(leader_pid, pid) NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
            UNION ALL
            SELECT format('replication slot %I is %s transactions behind', slot_name, age(xmin))
            FROM pg_replication_slots WHERE age(xmin) > 1000000) AS holders (held)),
        'no session has held vacuum back for five minutes, '
        'and no replication slot is over a million transactions behind',
        'Messages are still sent, but dead rows of the outbox cannot be removed, so reading it gets slower.  Let a dump '
        'or an import finish.  End a transaction only if it was forgotten, and drop a slot only if nothing uses it.');

    RETURN QUERY SELECT * FROM acemq._verdict('prepared transactions',
        (SELECT string_agg(format('%L, prepared %s', gid, prepared), '; ')
         FROM pg_prepared_xacts WHERE database = current_database() AND prepared < long_ago),
        'none is older than five minutes',
        'Let its coordinator finish it, or commit or roll it back as the other participants did.  Until then its messages '
        'wait, and it holds vacuum back.');

    -- The skipped turns show what a lock has cost that is gone by now.
    RETURN QUERY SELECT * FROM acemq._verdict('locks',
        (SELECT string_agg(CASE WHEN granted THEN format('process %s holds %s', pid, mode)
                                ELSE format('process %s waits for %s behind process %s', pid, mode,
                                            array_to_string(pg_blocking_pids(pid), ', ')) END, '; ')
         FROM pg_locks
         WHERE locktype = 'relation' AND relation = outbox
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
           AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')),
        concat('nobody holds a lock that keeps the worker out, or waits for one',
               '; turns skipped so far: ' || nullif(facts ->> 'skipped_turns', '0')),
        'The worker does not wait for locks, it skips its turn: end that transaction, or the one that it waits for; '
        'pg_terminate_backend() ends a process.');

    RETURN QUERY SELECT * FROM acemq._verdict('permanent tables',
        (SELECT string_agg(oid::regclass::text, ', ')
         FROM pg_class WHERE relkind IN ('r', 'p') AND relnamespace = 'acemq'::regnamespace AND relpersistence <> 'p'),
        'no table of ours is unlogged',
        'Run ALTER TABLE ... SET LOGGED: an unlogged table is empty after a crash.');

    -- FOR ALL TABLES cannot leave the outbox out; where that does harm, the subscriber's doctor says so.
    RETURN QUERY SELECT * FROM acemq._verdict('publication',
        (SELECT string_agg(format('the outbox is in publication %I', pubname), '; ')
         FROM pg_publication p
         WHERE EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = outbox)
            OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = 'acemq'::regnamespace)),
        'the outbox is in no publication',
        'A subscriber that has the extension would send every message again: leave acemq.outbox out, or set '
        'acemq.relay = off there.');

    RETURN QUERY SELECT * FROM acemq._verdict('subscription',
        (SELECT string_agg(format('the outbox is filled by subscription %I', s.subname), '; ')
         FROM pg_subscription_rel r JOIN pg_subscription s ON s.oid = r.srsubid
         WHERE r.srrelid = outbox
           AND (current_setting('acemq.relay', true) IS DISTINCT FROM 'off' OR to_regclass('acemq.installation') IS NOT NULL)),
        'the outbox is filled by no subscription',
        'These messages are sent by the publisher too: take acemq.outbox out of its publication, or set '
        'acemq.relay = off here.');
END
$$;
COMMENT ON FUNCTION acemq._check_catalogs IS 'internal: checks of transactions, locks and replication';

CREATE OR REPLACE FUNCTION acemq._check_broker(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    state constant text := facts ->> 'state';
    state_since constant text := concat_ws(' since ', state, facts ->> 'since');
    error constant text := 'at ' || (facts ->> 'connection_error_at') || ': ' || (facts ->> 'connection_error');
    cause constant text := CASE WHEN state = 'paused' AND facts ->> 'relay_on' = 'false' THEN 'relay off'
                                WHEN state <> 'disconnected' THEN state
                                WHEN facts ->> 'connect_problem' IS NOT NULL THEN facts ->> 'connect_problem'
                                WHEN facts @> '{"settings_of_worker": true, "has_url": false}' THEN 'no URL'
                                ELSE state END;
BEGIN
    IF state IN ('relaying', 'idle') THEN
        RETURN QUERY SELECT 'broker', true, format('%s, %s', facts ->> 'broker', state_since), NULL;
    ELSIF state = 'paused' AND acemq._relay_is_unwanted(facts) THEN
        RETURN QUERY SELECT 'broker', true, 'not connected: acemq.relay is off', NULL;
    ELSE
        RETURN QUERY SELECT 'broker', false, concat_ws('; ', problem, state_since, evidence), hint
        FROM (VALUES
            ('blocked', 'the broker has blocked publishing', error,
             'It is low on memory or disk space: relaying goes on by itself when that has ended.'),
            ('relay off', 'not connected: acemq.relay is off', NULL, 'See the check "relay on".'),
            ('paused', 'not connected: relaying is paused', NULL, 'See the check "not paused" before you call acemq.relay_resume().'),
            ('fenced', 'not connected: this database is a copy of another one', NULL,
             'See the check "identity" before you call acemq.relay_resume().'),
            ('needs restart', 'not connected: library and extension do not fit', NULL, 'See the check of the versions.'),
            ('starting', 'not connected: the worker is starting, or none runs', NULL, 'See the check of the worker.'),
            ('no URL', 'not connected: the worker has no broker URL', NULL, 'See the check of the broker URL.'),
            ('login refused', 'the broker refuses the login', error,
             'Correct user, password and virtual host in acemq.url; where acemq.password_file is set, the password is '
             'its first line. The worker tries again twice a minute, and whenever acemq.outbox_sweep() is called.'),
            ('misconfigured', 'not connected: a setting or a file that it names cannot be used', error,
             'Correct it; the worker tries again twice a minute, after a reload, and whenever acemq.outbox_sweep() is '
             'called.'),
            ('unreachable', 'the broker cannot be reached', error,
             'See whether it runs, and whether this server gets to the host and port of acemq.url; what answers '
             'without letting the worker in may be no AMQP broker, or expect TLS (amqps://).  The worker goes on '
             'trying by itself.'),
            ('disconnected', 'not connected', error, 'The worker is about to connect; see the broker''s log if this stays.')
        ) AS causes (name, problem, evidence, hint)
        WHERE name = cause;
    END IF;

    -- A node that is cut off from its cluster keeps the connection open and confirms nothing.
    RETURN QUERY SELECT * FROM acemq._verdict('confirms',
        'nothing has been confirmed since ' || (facts ->> 'unconfirmed_since'), 'none is overdue',
        'Check the broker for a network partition, or a queue that is full or has lost its quorum.  List every node '
        'in acemq.url, so that the relay can move to another one.');
END
$$;
COMMENT ON FUNCTION acemq._check_broker IS 'internal: checks of the relay''s connection';

CREATE OR REPLACE FUNCTION acemq._check_outbox(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    SELECT *, CASE WHEN row_error_at >= shut_out_since AND row_error ^@ acemq._error_text('outbox_table')
                   THEN row_error END AS table_error
    INTO f FROM jsonb_to_record(facts) AS (
        shut_out_since timestamptz, row_error text, row_error_at timestamptz, pending bigint,
        pending_approximate boolean, oldest timestamptz, held_by text, retired bigint);

    RETURN QUERY SELECT * FROM acemq._verdict('access to the outbox',
        CASE WHEN f.shut_out_since < clock_timestamp() - interval '5 s'
             THEN concat('the worker has not got at it since ', f.shut_out_since, ': ' || f.table_error) END,
        'the worker reads and writes it',
        CASE WHEN f.table_error IS NULL THEN 'See the check of the locks.'
             ELSE 'Mend what it names, a trigger on table acemq.outbox for example, then call acemq.outbox_sweep(). '
                  'Do not restart the worker: a new one would send again what has been published.' END);

    RETURN QUERY SELECT 'backlog', NOT acemq._backlog_is_old(facts),
        concat(CASE WHEN f.pending_approximate THEN 'about ' END, f.pending,
               CASE f.pending WHEN 1 THEN ' message is' ELSE ' messages are' END, ' waiting',
               ', the oldest since ' || f.oldest),
        'See the checks of the broker, of the access to the outbox, and of held lanes.  If they pass, look in '
        'acemq.outbox_pending for a retry or dead letter with a last_error, and fix that.  acemq.outbox_discard() removes '
        'one, which is then lost.';

    RETURN QUERY SELECT * FROM acemq._verdict('held lanes', f.held_by, 'none',
        'Fix the cause that last_error in acemq.outbox_pending names.  The message is tried again by itself, or at once '
        'after acemq.outbox_release().  Read docs/how-to/troubleshooting.md#a-held-lane first: binding only one of '
        'several subscribers loses messages, and so does unroutable => ''drop''.');

    RETURN QUERY SELECT 'retired messages', f.retired = 0,
        f.retired || CASE f.retired WHEN 1 THEN ' message' ELSE ' messages' END,
        'See their errors in acemq.outbox_retired, fix the cause, and call acemq.outbox_release().  Later messages of '
        'their lanes have been sent, so use acemq.outbox_discard() for one that is out of date, which is then lost.';
END
$$;
COMMENT ON FUNCTION acemq._check_outbox IS 'internal: checks of the waiting and the retired messages';

CREATE OR REPLACE FUNCTION acemq._check_scheduler(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    -- While there is no connection, scheduler_problem is about that.
    SELECT *, ladder_problems > 0 AND scheduler NOT IN ('off', 'disconnected') AS is_about_ladder
    INTO f FROM jsonb_to_record(facts) AS (
        state text, scheduler text, scheduler_since text, scheduler_problem text, ladder_problems int, ladder_seen_at text);

    IF f.scheduler = 'off' AND f.scheduler_problem IS NULL THEN
        RETURN QUERY SELECT 'scheduler', true, 'off: acemq.scheduler is off in the worker', NULL;
        RETURN QUERY SELECT 'ladder', true, 'not looked at: acemq.scheduler is off in the worker', NULL;
        RETURN;
    END IF;

    RETURN QUERY SELECT 'scheduler', f.scheduler = 'consuming' AND NOT jsonb_exists(facts, 'cannot_pass_on'),
        concat(f.scheduler, ' since ' || f.scheduler_since,
               '; ' || CASE WHEN f.is_about_ladder THEN facts ->> 'cannot_pass_on' ELSE f.scheduler_problem END),
        CASE WHEN f.scheduler = 'off' AND f.state = 'fenced' THEN 'See the check of the identity.'
             WHEN f.scheduler = 'off' THEN 'Scheduled messages that are due in the broker wait until this is mended, '
                                           'or another AceMQ scheduler takes them.'
             WHEN f.scheduler = 'disconnected' THEN 'Fix the cause that it or the check "broker" names; the worker '
                                                    'goes on trying by itself.'
             WHEN f.scheduler = 'blocked' THEN 'The broker is low on memory or disk space: the scheduler goes on by '
                                               'itself when that has ended.'
             WHEN f.ladder_problems > 0 THEN 'See the check of the ladder.'
             WHEN f.scheduler = 'consuming' THEN acemq._circling_hint()
             ELSE 'The worker declares the control queue and consumes it again by itself; see the broker''s log if '
                  'this stays.' END;

    RETURN QUERY SELECT * FROM acemq._verdict('ladder',
        CASE WHEN f.is_about_ladder AND f.scheduler_problem IS NOT NULL THEN f.scheduler_problem
             WHEN f.ladder_problems > 0
             THEN concat(f.ladder_problems, ' of its objects were not as they should be', ' at ' || f.ladder_seen_at)
             WHEN f.ladder_seen_at IS NULL THEN 'not looked at yet' END,
        'rungs and control queue are as they should be, at ' || f.ladder_seen_at,
        CASE WHEN f.ladder_problems = 0 THEN 'See the check of the scheduler.'
             WHEN strpos(f.scheduler_problem, 'ACCESS_REFUSED') > 0
             THEN E'Give the user of acemq.url all permissions on ^acemq\\.schedule, or set '
                  'acemq.scheduler = off.'
             ELSE 'Look the error up in docs/reference/errors.md#the-ladder.  Delete no object while a queue of the '
                  'ladder has messages, or those that fall due are lost.' END);
END
$$;
COMMENT ON FUNCTION acemq._check_scheduler IS 'internal: checks of the scheduler and the ladder';

-- The broker counts the subscriptions of all clients.  core/receiver/status.c says why ours are those of the last 30 s.
-- An empty scope is the way to share a queue, and its idempotency keys, with a library's consumer.
--
-- A removed consumer reports nothing, but an earlier count includes its subscriptions.  So the count must be later than
-- the last deploy and the start of the queue's consumers, by enough for every process to have read the new definitions.
CREATE OR REPLACE FUNCTION acemq._shared_queues() RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT string_agg(format('queue "%s" has %s subscriptions, of which this database has %s', queue, d.consumers, ours.subscriptions),
                      '; ' ORDER BY queue)
    FROM (SELECT c.queue, sum(c.subscriptions) AS subscriptions,
                 max(c.since::timestamptz) FILTER (WHERE c.state = 'consuming') AS started_at
          FROM acemq._consumer_states() c
          JOIN jsonb_to_recordset(acemq._rows_now('consumer')) AS defined (name text, idempotency_scope text) USING (name)
          GROUP BY c.queue
          HAVING bool_or(c.state = 'consuming' AND idempotency_scope <> '') AND count(c.subscriptions) = count(*)) ours
    JOIN acemq._queue_depths() d ON d.name = ours.queue
    WHERE d.consumers > ours.subscriptions AND d.checked_at > clock_timestamp() - interval '25 s'
      AND d.checked_at - interval '3 s' > (
          SELECT greatest(ours.started_at, max(began_at), '-infinity')
          FROM jsonb_to_recordset(acemq._rows_now('deploy')) AS (began_at timestamptz))
$$;
COMMENT ON FUNCTION acemq._shared_queues IS 'internal: describes the queues that this database consumes together with another client';

CREATE OR REPLACE FUNCTION acemq._check_receiving() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._check_broker_loss();
    RETURN QUERY SELECT * FROM acemq._check_consumers();
    RETURN QUERY SELECT * FROM acemq._check_dead_letters();

    RETURN QUERY SELECT * FROM acemq._verdict('shared queues',
        coalesce((SELECT string_agg(format('database "%s" also consumes queue "%s"', database, queue), '; ' ORDER BY database)
                  FROM jsonb_to_recordset(acemq._read_setup() -> 'competitors') AS (database text, queue text)),
                 acemq._shared_queues()),
        'nobody else consumes the same queues',
        'Each message goes to only one consumer.  "rabbitmqctl list_consumers" shows them all.  Give the broker''s URL only '
        'to the database that should get the messages' || CASE WHEN to_regclass('acemq.installation') IS NULL
            THEN ': set acemq.url with ALTER DATABASE, not for the whole server' ELSE '' END
        || '.  If both need every message, give each its own queue.');

    RETURN QUERY SELECT * FROM acemq._check_left_behind();
    RETURN QUERY SELECT * FROM acemq._check_published_views();
END
$$;
COMMENT ON FUNCTION acemq._check_receiving IS 'internal: checks of consumers and their queues';

-- A pause and a fence have checks of their own, and so has a relay that is turned off.
CREATE OR REPLACE FUNCTION acemq._check_sending(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    may_send constant boolean := facts ->> 'state' NOT IN ('paused', 'fenced', 'needs restart');
    stall text := CASE WHEN may_send THEN acemq._stall(facts) END;
    lockers text;
BEGIN
    IF stall IS NOT NULL THEN
        lockers := acemq._outbox_lockers(facts -> 'transactions');
        stall := concat_ws('; ', stall, 'the relay is ' || (facts ->> 'state'), lockers,
                           'last error, at ' || (facts ->> 'last_error_at') || ': ' || (facts ->> 'last_error'));
    END IF;
    RETURN QUERY SELECT * FROM acemq._verdict('sending', stall,
        CASE WHEN may_send THEN 'no due message is stuck' ELSE 'not checked: ' || (facts ->> 'state') END,
        'See the other checks that fail, and the first rows of acemq.outbox_pending.  The relay continues by '
        'itself when the cause is gone.' || CASE WHEN lockers IS NULL THEN '' ELSE
        '  Let the named transaction finish, or end it; pg_terminate_backend() rolls its work back.' END);
END $$;
COMMENT ON FUNCTION acemq._check_sending IS 'internal: checks that sending makes progress';
-- The doctor as a gauge.  metrics.sql says why the label is repeated as `step`.

-- A check that raises an error or waits for a lock must not fail the scrape.  The gauge is absent
-- then, which the alert AcemqDoctorSilent reports.  A standby leaves the checks to its primary.
CREATE OR REPLACE FUNCTION acemq._doctor_metrics()
RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms'
AS $$
BEGIN
    RETURN QUERY
    SELECT 'acemq.doctor.failing', jsonb_build_object('check', "check", 'step', "check"),
           (ok IS FALSE)::int::float8
    FROM acemq.doctor() WHERE NOT pg_is_in_recovery();
    -- The rows stay, and the locks are released, which a scrape's transaction would otherwise keep.
    RAISE transaction_rollback USING MESSAGE = 'the checks are done', HINT = 'This error is caught.';
EXCEPTION WHEN OTHERS THEN
    RETURN;
END $$;
COMMENT ON FUNCTION acemq._doctor_metrics IS 'internal: the checks of doctor(), as metrics';
-- acemq.find_message(): what this database knows about one message.
--
-- The outbox has no index for it, because one would slow down adding.

-- The table may have been transferred, so it is read through _find(), with the privileges of its owner.
CREATE OR REPLACE FUNCTION acemq._find_rows(query text, table_name text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    found_rows jsonb;
BEGIN
    SELECT example::jsonb INTO found_rows
    FROM acemq._find(format('SELECT jsonb_agg(r)::text FROM (%s) r', query), VARIADIC ARRAY[table_name]);
    IF NOT FOUND THEN
        RAISE lock_not_available USING MESSAGE = format('could not read table acemq.%s', table_name),
            HINT = 'Another transaction has locked it. Try again when that has ended.';
    END IF;
    RETURN found_rows;
END $$;
COMMENT ON FUNCTION acemq._find_rows IS 'internal: the rows of a query on one table, as a JSON array';

CREATE OR REPLACE FUNCTION acemq._find_in_outbox(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT message_id, state,
           CASE WHEN state = 'scheduled' THEN greatest(not_before, ladder_due_at)
                ELSE coalesce(published_at, retired_at, greatest(created_at, not_before)) END,
           CASE exchange WHEN '' THEN 'queue ' || routing_key
                         ELSE format('exchange %s, routing key %s', exchange, routing_key) END,
           nullif(concat_ws('; ', 'the ladder delivers it at ' || ladder_due_at,
                            'attempt ' || nullif(abs(attempts), 0) || ' failed: ' || last_error), '')
    FROM jsonb_to_recordset(acemq._find_rows(format(
             'SELECT message_id, exchange, routing_key, attempts, last_error, created_at, not_before, ladder_due_at, '
             'retired_at, published_at FROM acemq.outbox WHERE %L IN (message_id, correlation_id)', id), 'outbox'))
         AS o (message_id text, exchange text, routing_key text, attempts integer, last_error text, created_at timestamptz,
               not_before timestamptz, ladder_due_at timestamptz, retired_at timestamptz, published_at timestamptz),
         LATERAL (SELECT CASE WHEN published_at IS NOT NULL THEN 'sent'
                              WHEN retired_at IS NOT NULL THEN 'retired'
                              WHEN greatest(not_before, ladder_due_at) > statement_timestamp() THEN 'scheduled'
                              ELSE 'waiting' END) AS s (state)
$$;
COMMENT ON FUNCTION acemq._find_in_outbox IS 'internal: the rows of find_message() that come from the outbox';

CREATE OR REPLACE FUNCTION acemq._find_handled(ids text[])
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    -- Keys without a scope also come from idempotency_confirm() and from the AceMQ libraries.
    WITH scopes AS (
        SELECT coalesce(nullif(scope, '') || ':', '') AS prefix, 'consumer ' || string_agg(name, ', ' ORDER BY name) AS place
        FROM (SELECT idempotency_scope, name FROM acemq.consumer UNION ALL SELECT '', NULL) AS c (scope, name)
        GROUP BY scope)
    -- Each key is made and looked up in turn, and only in scopes that have keys.  A key that would be too long is a hash.
    SELECT id, 'handled', recorded_at, place, 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             WITH used AS MATERIALIZED (
                 SELECT prefix FROM unnest(%L::text[]) prefix
                 WHERE starts_with((SELECT min(message_id) FROM acemq.idempotency WHERE message_id >= prefix), prefix))
             SELECT id, prefix, k.* FROM used, unnest(%L::text[]) id, LATERAL (
                 SELECT message_id AS key, recorded_at FROM acemq.idempotency
                 WHERE state = 'CONFIRMED' AND message_id = prefix || CASE WHEN length(prefix || id) <= 255 THEN id
                                                                           ELSE encode(sha256(convert_to(id, 'UTF8')), 'hex') END
                 LIMIT 1) k
             $q$, ARRAY(SELECT prefix FROM scopes), ids), 'idempotency'))
         AS confirmed (id text, prefix text, key text, recorded_at timestamptz)
    JOIN scopes USING (prefix)
$$;
COMMENT ON FUNCTION acemq._find_handled IS 'internal: the rows of find_message() that come from idempotency keys';

CREATE OR REPLACE FUNCTION acemq._find_dead_letters(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT d.message_id, kind, failed_at, 'consumer ' || consumer, format('dead letter %s: %s', d.id, error)
    FROM acemq.dead_letter d
    WHERE d.message_id = $1 OR left(correlation_id, 100) = left($1, 100) AND correlation_id = $1
$$;
COMMENT ON FUNCTION acemq._find_dead_letters IS 'internal: the rows of find_message() that come from acemq.dead_letters';

CREATE OR REPLACE FUNCTION acemq.find_message(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE plpgsql ROWS 5 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass a message id or a correlation id.';
    END IF;
    RETURN QUERY
    WITH stored AS (SELECT * FROM acemq._find_in_outbox(id)
                    UNION ALL SELECT * FROM acemq._find_dead_letters(id COLLATE "default")),
    known (all_ids) AS MATERIALIZED (SELECT ARRAY(SELECT $1 COLLATE "default" UNION SELECT s.message_id FROM stored s)),
    -- The keys that one call finds are held in memory together, and every consumer may have one for every message.
    parts AS (SELECT array_agg(i.id) AS ids FROM known, unnest(all_ids) WITH ORDINALITY AS i (id, number) GROUP BY number / 100)
    TABLE stored
    UNION ALL SELECT k.* FROM parts, acemq._find_handled(ids) k
    UNION ALL SELECT k.* FROM known, acemq._find_application_keys(all_ids) k
    UNION ALL SELECT * FROM acemq._find_runs(id COLLATE "default")
    ORDER BY 3, 1;
END $$;
COMMENT ON FUNCTION acemq.find_message IS
    'looks for a message id or correlation id in the outbox, the dead letters and the idempotency keys that consumers have recorded';
-- The rows of find_message() for saga runs, and for the idempotency keys that applications write.

CREATE OR REPLACE FUNCTION acemq._find_runs(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    -- The token of a request, RUN:NUMBER, names its run too.  The index on keys begins with the saga's name.
    SELECT r.id, state, coalesce(finished_at, started_at), 'saga ' || name,
           nullif(concat_ws('; ', 'key ' || key, 'at step ' || step, 'stalled: ' || problem,
                            'step ' || failed_at || ' failed: ' || failure), '')
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             SELECT id, name, key, state, started_at, finished_at, problem, failed_at, failure,
                    steps -> step_index ->> 'name' AS step
             FROM acemq.saga_run LEFT JOIN acemq.saga USING (name, version)
             WHERE id = %1$L::uuid OR correlation_id = %2$L OR key = %2$L AND name = ANY (ARRAY(SELECT name FROM acemq.saga))
             $q$, substring($1 FROM '^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})([:][0-9]+)*$'), $1), 'saga_run'))
         AS r (id text, name text, key text, state text, started_at timestamptz, finished_at timestamptz, problem text,
               failed_at text, failure text, step text)
$$;
COMMENT ON FUNCTION acemq._find_runs IS 'internal: the saga runs that have this id, key or correlation id';

-- The scopes of the idempotency keys, or null if there are too many to list.  It skips through the index: all keys of a
-- scope sort before the scope followed by a semicolon.  A key without a colon costs a step too, and has no scope.
CREATE OR REPLACE FUNCTION acemq._key_scopes() RETURNS text[]
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_sort = off SET jit = off
AS $$
    SELECT CASE WHEN count(*) <= 500 THEN coalesce(array_agg(scope) FILTER (WHERE scope IS NOT NULL), '{}') END
    FROM jsonb_to_recordset(acemq._find_rows($q$
             WITH RECURSIVE steps (scope, next_from) AS (
                 SELECT NULL::text COLLATE "C", '' COLLATE "C"
                 UNION ALL
                 SELECT found, coalesce(found || ';', key || chr(1)) FROM steps, LATERAL (
                     SELECT message_id, CASE WHEN strpos(message_id, ':') > 0 THEN split_part(message_id, ':', 1) END
                     FROM acemq.idempotency WHERE message_id >= next_from ORDER BY message_id LIMIT 1) AS k (key, found))
             SELECT scope FROM steps LIMIT 501
             $q$, 'idempotency')) AS s (scope text)
$$;
COMMENT ON FUNCTION acemq._key_scopes IS 'internal: the scopes of the idempotency keys; null if there are 500 or more';

-- An application writes "scope:id" with a scope that no definition names, and no index finds a key by its end.  One that
-- did would slow down every consumer.  So the ids are looked up in each scope, or else the keys are read once.
CREATE OR REPLACE FUNCTION acemq._find_application_keys(ids text[])
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    scopes constant text[] := acemq._key_scopes();
    of_consumers constant text[] := ARRAY(SELECT '' UNION SELECT idempotency_scope FROM acemq.consumer);
    query text;
BEGIN
    IF scopes IS NOT NULL THEN
        query := format($q$
            SELECT k.* FROM (SELECT scope FROM unnest(%L::text[]) scope WHERE scope <> ALL (%L::text[])) s, unnest(%L::text[]) id,
                LATERAL (SELECT message_id AS key, recorded_at FROM acemq.idempotency
                         WHERE message_id = scope || ':' || id AND state = 'CONFIRMED' LIMIT 1) k
            $q$, scopes, of_consumers, ids);
    ELSE
        -- Comparing what follows the last colon is cheap, and rules out nearly all keys.
        query := format($q$
            SELECT message_id AS key, recorded_at FROM acemq.idempotency
            WHERE CASE WHEN split_part(message_id, ':', -1) = ANY (%L::text[])
                       THEN strpos(message_id, ':') > 0 AND substr(message_id, strpos(message_id, ':') + 1) = ANY (%L::text[]) END
              AND state = 'CONFIRMED' AND split_part(message_id, ':', 1) <> ALL (%L::text[])
            $q$, ARRAY(SELECT split_part(id, ':', -1) FROM unnest(ids) id), ids, of_consumers);
    END IF;
    RETURN QUERY
    SELECT substr(key, strpos(key, ':') + 1), 'handled', recorded_at, 'application ' || split_part(key, ':', 1), 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(query, 'idempotency')) AS confirmed (key text, recorded_at timestamptz);
END $$;
COMMENT ON FUNCTION acemq._find_application_keys IS 'internal: the confirmed keys of these ids whose scope is no consumer''s';
-- The doctor's checks for what a change of definitions can leave behind: a queue that nobody reads, or one consumer too many.

-- A consumer that should be reading the queue, and is not, is reported by the check "consumers".
CREATE OR REPLACE FUNCTION acemq._unread_queues() RETURNS TABLE (name text, messages bigint, cure text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres
AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH unread AS (
        -- acemq-relay 0.4.0 reports only "stalled".
        SELECT convert_from(decode(name, 'hex'), 'UTF8') AS name, messages
        FROM jsonb_to_recordset(acemq._queue_report())
             AS (name text, messages bigint, consumers integer, unix_us bigint, stalled boolean, held boolean)
        WHERE (held OR stalled) AND consumers = 0 AND to_timestamp(unix_us / 1e6) > clock_timestamp() - interval '1 minute'),
    declared AS MATERIALIZED (SELECT * FROM jsonb_populate_recordset(NULL::acemq.declaration, acemq._rows_now('declaration'))),
    consumer AS MATERIALIZED (SELECT * FROM jsonb_populate_recordset(NULL::acemq.consumer, acemq._rows_now('consumer'))),
    known AS MATERIALIZED (
        SELECT DISTINCT ON (name) name, definition -> 'arguments' AS arguments, is_declared, last_consumer
        FROM (SELECT name, definition, true AS is_declared, NULL AS last_consumer FROM declared WHERE kind = 'queue'
              UNION ALL
              SELECT name, definition, false, last_consumer
              FROM jsonb_populate_recordset(NULL::acemq.former_queue, acemq._rows_now('former_queue'))) q
        ORDER BY name, is_declared DESC),
    dead_letter_route AS (
        SELECT DISTINCT arguments ->> 'x-dead-letter-exchange' AS exchange, arguments ->> 'x-dead-letter-routing-key' AS key FROM known),
    dead_letter_queue AS (
        SELECT b.queue FROM declared, jsonb_to_record(definition) AS b (queue text, exchange text, routing_key text)
        JOIN dead_letter_route r USING (exchange) WHERE r.key IS NULL OR r.key = b.routing_key OR b.routing_key ~ '^$|[*#]'
        UNION ALL
        SELECT key FROM dead_letter_route WHERE exchange = '')
    SELECT u.name, u.messages, coalesce(
        (SELECT format('Its consumer is paused.  When the reason for that is over, run %s',
                       acemq._statement('consumer_resume', acemq._literal(c.name)))
         FROM consumer c WHERE u.name = ANY (moving_from || queue) AND paused LIMIT 1),
        (SELECT format('Consumer "%s" reads it after "%s": see acemq.consumers.  If that queue never runs empty, stop what '
                       'still sends to it.', c.name, moving_from[1])
         FROM consumer c WHERE u.name = ANY (moving_from || queue) LIMIT 1),
        concat_ws('  ',
            CASE WHEN last.name IS NULL THEN 'If an application should read the queue, start it.' END,
            CASE WHEN last.name IS NULL AND NOT is_declared THEN acemq._move_messages_hint(u.name)
                 ELSE 'To handle the messages in SQL, run ' || acemq._statement(
                     'consumer_define', acemq._literal('drain ' || left(u.name, 30)), acemq._literal(u.name),
                     CASE WHEN last.name IS NULL THEN acemq._literal('YOUR_HANDLER')
                          ELSE acemq._literal(acemq._consumer_signature(last)) || '::regprocedure, ' || acemq._literal(
                              (acemq._changed_options(last) || jsonb_build_object('idempotency_scope', last.idempotency_scope))::text) END) END,
            'Read docs/reference/doctor.md#unread-queues first, because a message can take effect twice.',
            CASE WHEN NOT is_declared THEN 'If the queue belongs to somebody else now, run '
                                           || acemq._statement('undeclare', '''queue''', acemq._literal(u.name)) END))
    FROM unread u JOIN known USING (name), jsonb_populate_record(NULL::acemq.consumer, last_consumer) last
    WHERE u.name !~ '[.](dlq|parked)$' AND arguments ->> 'x-queue-type' <> 'stream' AND NOT jsonb_exists(arguments, 'x-message-ttl')
      AND (u.name IN (TABLE dead_letter_queue)) IS NOT TRUE
      AND u.name NOT IN (SELECT coalesce(moving_from[1], queue) FROM consumer WHERE NOT paused);
END
$$;
COMMENT ON FUNCTION acemq._unread_queues IS 'internal: present and former queues that have held messages for five minutes and have no consumer';

CREATE OR REPLACE FUNCTION acemq._check_left_behind() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'unread queues', count(*) = 0,
        acemq._findings_in('acemq.queues', count(*), 'with messages for five minutes and no consumer',
                             (array_agg(format('queue "%s" holds %s', name, messages) ORDER BY messages DESC, name))[1]),
        (array_agg(cure ORDER BY messages DESC, name))[1]
    FROM acemq._unread_queues();

    -- Every reader of a stream gets all its messages.  A consumer that no deploy names is the likely leftover.
    RETURN QUERY SELECT 'competing consumers', count(*) = 0,
        acemq._findings_in('acemq.consumers', count(*), 'read by different handlers',
                             (array_agg(format('queue "%s" has the consumers "%s"', queue, array_to_string(names, '", "'))
                                        ORDER BY cardinality(names) DESC, queue))[1]),
        format('Each gets only some of the messages.  If all need every message, give each its own queue.  Otherwise remove '
               'the one that is left over, for example with %s',
               acemq._statement('consumer_drop', acemq._literal((array_agg(names[1] ORDER BY cardinality(names) DESC, queue))[1])))
    FROM (SELECT queue, array_agg(name ORDER BY deploy IS NOT NULL, name) AS names
          FROM jsonb_to_recordset(acemq._rows_now('consumer'))
               AS (name text, queue text, handler text, paused boolean, stream_offset text, deploy text)
          WHERE NOT paused AND stream_offset IS NULL
          GROUP BY queue HAVING count(DISTINCT handler) > 1) shared;

    RETURN QUERY SELECT * FROM acemq._check_deploys();
END
$$;
COMMENT ON FUNCTION acemq._check_left_behind IS 'internal: checks for queues without a consumer, and with competing ones';
-- acemq.metrics: one row per name and labels, under the names that the AceMQ libraries use.
-- docs/reference/metrics.md lists them.
--
-- The extension never counts the outbox, so it costs the same however many rows wait.  An unknown number has no row:
-- without a slot in shared memory only the states and the doctor's checks are there.
--
-- Rows of one name must differ in a label that the sql_exporter configuration of 0.2.0 lists, or its whole scrape
-- fails.  That is why `le`, `target` and `check` are repeated as `step`.

-- Through _find(), so that in the extension a scrape does not wait for a lock on the table.  The alert subtracts the
-- refused requests from all rows, so one snapshot counts both.
CREATE OR REPLACE FUNCTION acemq._dead_letter_metrics() RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name, jsonb_build_object('consumer', consumer, 'queue', queue, 'outcome', kind), value
    FROM acemq._find($q$
             SELECT jsonb_agg(c)::text FROM (
                 SELECT *, CASE WHEN kind = 'dead_lettered' AND consumer IN (SELECT name FROM acemq.consumer WHERE mode = 'serve')
                                THEN (SELECT count(*) FROM acemq.dead_letter d
                                      WHERE (acemq._is_refusal(error_code) OR acemq._is_expired_step(error, headers))
                                      AND (d.consumer, d.queue, d.kind) = (g.consumer, g.queue, g.kind)) END AS refused
                 FROM (SELECT consumer, queue, kind, count(*) FROM acemq.dead_letter GROUP BY 1, 2, 3) g) c
             $q$, VARIADIC ARRAY['dead_letter', 'consumer']) AS f (found, counts),
         jsonb_to_recordset(counts::jsonb) AS c (consumer text, queue text, kind text, count float8, refused float8),
         LATERAL (VALUES ('acemq.dead.letters', c.count), ('acemq.dead.letters.refused', coalesce(refused, 0))) AS m (name, value)
$$;
COMMENT ON FUNCTION acemq._dead_letter_metrics IS 'internal: the number of rows in acemq.dead_letters, as metrics';

-- postgres_exporter needs a query for each set of labels, and a condition on the view cannot reach into _metrics().  So
-- each query of monitoring/queries.yaml names the parts that it needs in a setting.  An argument would take a new
-- function, on which the exporter's role has no grant.
CREATE OR REPLACE FUNCTION acemq._is_scraped(part text) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT coalesce(part = ANY (string_to_array(nullif(current_setting('acemq_scrape.parts', true), ''), ' ')), true)
$$;
COMMENT ON FUNCTION acemq._is_scraped IS 'internal: false if the present query has asked for other parts of the metrics only';

CREATE OR REPLACE FUNCTION acemq._relay_metrics(relay jsonb) RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'acemq.relay.in.state', jsonb_build_object('state', state), (state = $1 ->> 'state')::int::float8
    FROM unnest('{starting, relaying, idle, disconnected, blocked, paused, fenced, needs restart}'::text[]) state
    UNION ALL
    SELECT 'acemq.scheduler.in.state', jsonb_build_object('state', state),
           (state = coalesce($1 ->> 'scheduler', 'off'))::int
    FROM unnest('{off, disconnected, not consuming, consuming, blocked}'::text[]) state
    UNION ALL
    SELECT name, '{}', ($1 ->> key)::float8
    FROM (VALUES ('acemq.outbox.added.total', 'added'),
                 ('acemq.outbox.returned.total', 'returned'),
                 ('acemq.outbox.dropped.total', 'dropped'),
                 ('acemq.outbox.nacked.total', 'nacked'),
                 ('acemq.outbox.resent.total', 'resent'),
                 ('acemq.outbox.overtaken.total', 'overtaken'),
                 ('acemq.outbox.purged.total', 'outbox_purged'),
                 ('acemq.outbox.pending', 'pending'),
                 ('acemq.outbox.retired', 'retired'),
                 ('acemq.outbox.in.flight', 'in_flight'),
                 ('acemq.outbox.lag.p50', 'lag_p50'),
                 ('acemq.outbox.lag.p95', 'lag_p95'),
                 ('acemq.outbox.lag.p99', 'lag_p99'),
                 ('acemq.relay.reconnects.total', 'reconnects'),
                 ('acemq.relay.skipped.turns.total', 'skipped_turns'),
                 ('acemq.schedule.scheduled.total', 'ladder_scheduled'),
                 ('acemq.schedule.delivered.total', 'ladder_delivered'),
                 ('acemq.schedule.hops.total', 'ladder_hops'),
                 ('acemq.schedule.malformed.total', 'ladder_malformed'),
                 ('acemq.schedule.ladder.problems', 'ladder_problems'),
                 ('acemq.idempotency.purged.total', 'claims_purged'),
                 ('acemq.spans.exported.total', 'spans_exported'),
                 ('acemq.spans.dropped.total', 'spans_dropped'),
                 ('acemq.handler.processes', 'handlers')) AS numbers (name, key)
    WHERE $1 ->> key IS NOT NULL
    UNION ALL
    SELECT name, '{}', greatest(extract(epoch FROM clock_timestamp() - ($1 ->> key)::timestamptz), 0)
    FROM (VALUES ('acemq.outbox.oldest.age', 'oldest'),
                 ('acemq.outbox.lag', 'oldest'),
                 ('acemq.outbox.held.age', 'held_since')) AS ages (name, key)
    WHERE jsonb_exists($1, 'pending')
    UNION ALL
    SELECT name, '{}', value
    FROM (VALUES ('acemq.relay.connected', ($1 ->> 'state' IN ('relaying', 'idle', 'blocked'))::int),
                 ('acemq.outbox.pending.approximate', ($1 ->> 'pending_approximate')::boolean::int),
                 ('acemq.relay.blocked.seconds.total', ($1 ->> 'blocked_us')::float8 / 1e6)) AS derived (name, value)
    WHERE jsonb_exists($1, 'pending') AND value IS NOT NULL
$$;
COMMENT ON FUNCTION acemq._relay_metrics IS 'internal: the metrics in the result of _read_relay()';

CREATE OR REPLACE FUNCTION acemq._event_metrics(counters jsonb) RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH series AS (
        SELECT *, jsonb_build_object('outcome', outcome, key1, coalesce(label1, ''), key2, coalesce(label2, '')) - ''
               AS labels
        FROM jsonb_to_recordset($1 -> 'series')
             AS s (kind text, outcome text, label1 text, label2 text, events float8, duration_us float8, buckets jsonb)
        JOIN (VALUES ('request', 'routing.key', 'message.type'), ('replay', 'queue', ''),
                     ('pipeline', 'pipeline', 'step'), ('saga', 'saga', '')) AS label_keys (kind, key1, key2) USING (kind))
    SELECT name, jsonb_build_object('exchange', coalesce(exchange, ''), 'routing.key', coalesce(routing_key, ''),
                                    'outcome', outcome), value
    FROM jsonb_to_recordset($1 -> 'targets')
         AS t (exchange text, routing_key text, published float8, failed float8, lag_us float8,
               publish_unroutable float8, publish_refused float8, publish_failed float8,
               publish_us float8, publish_unroutable_us float8, publish_failed_us float8),
         LATERAL (VALUES ('acemq.outbox.total', 'published', published),
                         ('acemq.outbox.total', 'failed', failed),
                         ('acemq.outbox.lag.count', 'published', published),
                         ('acemq.outbox.lag.sum', 'published', lag_us / 1e6)
                  UNION ALL
                  SELECT name, outcome, value
                  FROM (VALUES ('confirmed', published, publish_us),
                               ('unroutable', publish_unroutable, publish_unroutable_us),
                               ('refused', publish_refused, 0),
                               ('failed', publish_failed, publish_failed_us)) AS o (outcome, events, duration_us),
                       LATERAL (VALUES ('acemq.publish.total', events),
                                       ('acemq.publish.duration.count', events),
                                       ('acemq.publish.duration.sum', duration_us / 1e6)) AS p (name, value)
         ) AS m (name, outcome, value)
    UNION ALL
    SELECT name, labels, value
    FROM series JOIN LATERAL (VALUES
        ('request', 'acemq.request.total', events),
        ('request', 'acemq.request.duration.count', events),
        ('request', 'acemq.request.duration.sum', duration_us / 1e6),
        ('replay', 'acemq.replay.total', events),
        ('pipeline', 'acemq.pipeline.run.total', events),
        ('pipeline', 'acemq.pipeline.run.duration.count', events),
        ('pipeline', 'acemq.pipeline.run.duration.sum', duration_us / 1e6),
        ('saga', 'acemq.saga.run.total', events),
        ('saga', 'acemq.saga.run.duration.count', events),
        ('saga', 'acemq.saga.run.duration.sum', duration_us / 1e6)) AS m (kind, name, value) USING (kind)
    UNION ALL
    SELECT 'acemq.request.duration.bucket', labels || jsonb_build_object('le', le, 'step', le), count::float8
    FROM series, jsonb_each(buckets) AS b (le, count)
$$;
COMMENT ON FUNCTION acemq._event_metrics IS 'internal: the metrics of publishes, requests, replays, pipelines and sagas';

CREATE OR REPLACE FUNCTION acemq._consumer_metrics(counters jsonb) RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH consumers AS (
        SELECT c, jsonb_build_object('consumer', c -> 'name', 'queue', c -> 'queue') AS labels
        FROM jsonb_array_elements($1 -> 'consumers') c),
    -- The libraries know six outcomes, so a duplicate counts as acked and a skipped message as rejected.
    outcomes AS (
        SELECT labels, outcome, sum((c -> key)::float8) AS events, sum((c -> (key || '_us'))::float8) / 1e6 AS seconds
        FROM consumers, (VALUES ('acked', 'acked'), ('duplicate', 'acked'), ('retried', 'retried'),
                                ('in_progress', 'in_progress'), ('rejected', 'rejected'), ('skipped', 'rejected'),
                                ('dead_lettered', 'dead_lettered'), ('parked', 'parked')) AS o (key, outcome)
        GROUP BY labels, outcome)
    SELECT name, labels || jsonb_build_object('outcome', outcome), value
    FROM outcomes, LATERAL (VALUES ('acemq.consume.total', events),
                                   ('acemq.consume.duration.count', events),
                                   ('acemq.consume.duration.sum', seconds)) AS m (name, value)
    UNION ALL
    SELECT 'acemq.consume.duration.bucket', labels || jsonb_build_object('le', le, 'step', le), count::float8
    FROM consumers, jsonb_each(c -> 'buckets') AS b (le, count)
    UNION ALL
    SELECT 'acemq.consume.attempts.count', labels, sum(events) FROM outcomes GROUP BY labels
    UNION ALL
    SELECT name, labels, (c -> key)::float8
    FROM consumers, (VALUES ('acemq.consume.attempts.sum', 'attempts'),
                            ('acemq.consume.batch.size.count', 'batches'),
                            ('acemq.consume.batch.size.sum', 'batched'),
                            ('acemq.consume.in.flight', 'in_flight'),
                            ('acemq.consume.duplicates.total', 'duplicate'),
                            ('acemq.consume.unkeyed.total', 'unkeyed'),
                            ('acemq.consume.unordered.total', 'unordered'),
                            ('acemq.consume.answered.total', 'answered'),
                            ('acemq.consume.unanswerable.total', 'unanswerable'),
                            ('acemq.consume.crashes.total', 'crashes'),
                            ('acemq.consume.absorbed.errors.total', 'absorbed'),
                            ('acemq.messages.retried.total', 'retried'),
                            ('acemq.messages.set.aside.failed', 'set_aside_failed')) AS m (name, key)
    UNION ALL
    -- Beside their total, because the exporter queries of earlier releases find only the row without a target.
    SELECT 'acemq.messages.set.aside.failed', labels || jsonb_build_object('target', target, 'step', target), sum(failed)
    FROM consumers, (VALUES ('retried', ''), ('in_progress', ''), ('rejected', '.dlq'), ('dead_lettered', '.dlq'),
                            ('parked', '.parked')) AS o (outcome, suffix),
         concat(c ->> 'queue', suffix) AS target, CAST(c ->> (outcome || '_not_kept') AS float8) AS failed
    WHERE failed > 0 GROUP BY labels, target
    UNION ALL
    SELECT 'acemq.messages.dead.lettered.total', labels || jsonb_build_object('outcome', outcome), value
    FROM consumers, LATERAL (VALUES ('dead_lettered', (c -> 'dead_lettered')::float8 + (c -> 'rejected')::float8),
                                    ('parked', (c -> 'parked')::float8)) AS m (outcome, value)
    UNION ALL
    SELECT 'acemq.messages.dead.lettered.refused.total', labels || jsonb_build_object('outcome', outcome), value
    FROM consumers, LATERAL (VALUES ('dead_lettered', (c -> 'refused')::float8), ('parked', 0)) AS m (outcome, value)
    UNION ALL
    SELECT 'acemq.consumer.in.state', labels || jsonb_build_object('state', state), (state = c ->> 'state')::int
    FROM consumers, unnest('{waiting, consuming, paused, stopped}'::text[]) state
$$;
COMMENT ON FUNCTION acemq._consumer_metrics IS 'internal: the metrics of the consumers';

CREATE OR REPLACE FUNCTION acemq._refused_declarations() RETURNS TABLE (count bigint, example text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    -- A binding is often refused only because its queue or exchange was, so it is the last choice for the example.
    SELECT * FROM acemq._find($q$
        SELECT first_value(format('%s %L: %s', kind, name, error)) OVER (ORDER BY kind = 'binding', kind, name)
        FROM acemq.declaration JOIN acemq.declaration_result USING (revision) WHERE error IS NOT NULL
        $q$, VARIADIC ARRAY['declaration', 'declaration_result'])
$$;
COMMENT ON FUNCTION acemq._refused_declarations IS 'internal: counts the declarations that the broker refused';

-- A partial index keeps the cost independent of the finished runs.  The example is the oldest run.
CREATE OR REPLACE FUNCTION acemq._unresolved_sagas() RETURNS TABLE (count bigint, example text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM acemq._find($q$
        SELECT first_value(format('run %s of %L', id, name)) OVER (ORDER BY started_at)
        FROM acemq.saga_run WHERE state = 'unresolved'
        $q$, VARIADIC ARRAY['saga_run'])
$$;
COMMENT ON FUNCTION acemq._unresolved_sagas IS 'internal: counts the saga runs whose compensation failed';

DO $replace$ DECLARE statement constant text :=
$view$CREATE OR REPLACE VIEW acemq.metrics AS SELECT m.* FROM acemq._metrics() m;
$view$;
BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;

COMMENT ON VIEW acemq.metrics IS 'the numbers of this database''s relay for a monitoring system, read from shared memory';
COMMENT ON COLUMN acemq.metrics.name IS 'what is counted or measured; for Prometheus each dot becomes an underscore';
COMMENT ON COLUMN acemq.metrics.labels IS 'which of several, as an object of texts; an empty exchange is the default exchange';
COMMENT ON COLUMN acemq.metrics.value IS 'counters begin at zero with the server; durations and ages are seconds';
-- acemq's functions run the code on its tables with the privileges of acemq's owner.  A role can put
-- code there if it owns a table or has TRIGGER on it.  With REFERENCES, a cascading foreign key fires
-- the triggers of the role's own table.  Such a role may be trusted, so it fails no check.
CREATE OR REPLACE FUNCTION acemq._check_privileges(problem text) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    owner constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'acemq.doctor'::regproc);
    roles text;
    statements text;
BEGIN
    WITH tables AS (
        SELECT oid, relowner, relacl FROM pg_class
        WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'p', 'v')),
    lists (relowner, acl) AS (
        SELECT relowner, relacl FROM tables
        UNION ALL
        -- A join could read the columns of all the application's tables.
        SELECT relowner, attacl FROM tables t, LATERAL (
            SELECT attacl FROM pg_attribute
            WHERE attrelid = t.oid AND attacl IS NOT NULL AND NOT attisdropped OFFSET 0) columns),
    holders (role, owned) AS (
        SELECT relowner, oid FROM tables
        UNION
        SELECT grantee, NULL FROM lists, aclexplode(acl)
        WHERE privilege_type IN ('TRIGGER', 'REFERENCES') AND grantee <> relowner)
    SELECT string_agg(DISTINCT name, ', '),
           string_agg(CASE WHEN owned IS NOT NULL
                      THEN format('ALTER TABLE %s OWNER TO %s;', owned::regclass, owner)
                      ELSE format('REVOKE TRIGGER, REFERENCES ON ALL TABLES IN SCHEMA acemq FROM %s CASCADE;', name)
                      END, ' ' ORDER BY name, owned::regclass::text)
    INTO roles, statements
    FROM holders, LATERAL (SELECT CASE role WHEN 0 THEN 'PUBLIC' ELSE role::regrole::text END) n (name)
    WHERE role = 0 OR NOT pg_has_role(role, owner, 'USAGE');

    RETURN QUERY SELECT 'privileges', problem IS NULL,
        concat_ws('; ', problem, CASE
            WHEN roles IS NULL THEN 'no other role owns a table, or has TRIGGER or REFERENCES on one'
            ELSE format('these roles can run code as %s: %s. To revoke that, run: %s',
                        owner, roles, statements) END),
        'Run the script of "acemq-relay sql" again.';
END $$;
COMMENT ON FUNCTION acemq._check_privileges IS
    'internal: reports this problem, and names the roles that can act as acemq''s owner';
-- What the doctor and the metrics report about the depths of queues.

CREATE OR REPLACE FUNCTION acemq._recent_queue_depths() RETURNS TABLE (name text, messages bigint, stalled boolean)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name, messages, stalled FROM acemq._queue_depths() WHERE checked_at > clock_timestamp() - interval '1 minute'
$$;
COMMENT ON FUNCTION acemq._recent_queue_depths IS 'internal: the counts that are recent enough for metrics and doctor';

CREATE OR REPLACE FUNCTION acemq._queue_metrics() RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'acemq.queue.messages', jsonb_build_object('queue', name), messages::float8 FROM acemq._recent_queue_depths()
    UNION ALL
    -- The broker does not say why a message is in a responder's dead-letter queue, so all count as refused requests.
    -- If the responder uses the table, they have expired, unless its queue may drop messages for another reason.
    SELECT 'acemq.queue.refused.messages', jsonb_build_object('queue', name), messages
    FROM acemq._recent_queue_depths()
    JOIN (SELECT queue, bool_and(dead_letters = 'queue') AS has_refusals
          FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS (queue text, mode text, dead_letters text)
          GROUP BY queue HAVING bool_and(mode = 'serve')) responders ON name = queue || '.dlq'
    WHERE has_refusals OR messages > 0 AND queue IN (
        SELECT name
        FROM jsonb_to_recordset(acemq._rows_now('declaration')) AS (kind text, name text, definition jsonb)
        WHERE kind = 'queue' AND NOT jsonb_exists_any(
            jsonb_strip_nulls(definition -> 'arguments'),
            '{x-max-length, x-max-length-bytes, x-message-ttl, x-delivery-limit}'))
$$;
COMMENT ON FUNCTION acemq._queue_metrics IS 'internal: the metrics of the queues';

CREATE OR REPLACE FUNCTION acemq._check_queues() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY
    WITH ours AS (SELECT name, queue, state, since FROM acemq._consumer_states()),
    backlog (finding, cure, messages) AS (
        SELECT CASE WHEN d.stalled THEN format('consumer "%s" is %s, and queue "%s" holds %s', c.name, c.state, c.queue, d.messages)
                    ELSE format('reader "%s" has been paused since %s, and may be behind stream "%s"', c.name, c.since, c.queue) END,
               CASE c.state
                   WHEN 'paused' THEN 'Call acemq.consumer_resume() when the reason for the pause is over.'
                   WHEN 'consuming' THEN 'Look for a slow "acemq handler" in pg_stat_activity, or raise the consumer''s '
                                         'concurrency, with ordered_by if the order of its messages matters.'
                   ELSE 'See column problem of acemq.consumers.' END,
               d.messages
        FROM ours c LEFT JOIN acemq._recent_queue_depths() d ON d.name = c.queue
        -- The broker does not tell where a stream ends, so every paused reader counts.
        WHERE d.stalled OR CASE WHEN c.state = 'paused' AND c.name IN (
                                    SELECT name FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS (name text, stream_offset text)
                                    WHERE stream_offset IS NOT NULL)
                                THEN c.since::timestamptz < clock_timestamp() - interval '5 minutes' END
        UNION ALL
        -- Streams are not counted, and "unread queues" reports a queue without a subscription.
        SELECT format('queue "%s" holds %s, although an application consumes it', name, messages),
               'See acemq.queues and the log of that application.  It may be repeating a message that '
               'always fails, or be too slow.  "rabbitmqctl list_consumers" shows its subscriptions.',
               messages
        FROM acemq._queue_depths()
        WHERE stalled AND consumers > 0 AND checked_at > clock_timestamp() - interval '1 minute'
          AND name NOT IN (SELECT queue FROM ours)
          AND name IN (SELECT unnest(ARRAY[name, name || '.dlq', name || '.parked'])
                       FROM jsonb_to_recordset(acemq._rows_now('declaration')) AS (kind text, name text)
                       WHERE kind = 'queue'))
    SELECT 'queue backlog', count(*) = 0,
           acemq._findings_in('acemq.queues', count(*), 'with a backlog that has not shrunk for five minutes',
                              (array_agg(finding ORDER BY messages DESC NULLS LAST, finding))[1]),
           (array_agg(cure ORDER BY messages DESC NULLS LAST, finding))[1]
    FROM backlog;
END $$;
COMMENT ON FUNCTION acemq._check_queues IS 'internal: checks that the consumers keep up with their queues';
-- What has drifted since state_define().  Writes go on regardless, so the copies would go stale.

CREATE OR REPLACE FUNCTION acemq._state_drift(views acemq.state_view[]) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('for "%s" on exchange "%s", %s', v.name, v.exchange, problem)
    FROM unnest(views) v, LATERAL (
        SELECT problem FROM acemq._state_problems(v)
        UNION
        SELECT format('the trigger on %s is missing, disabled or outdated', relation)
        FROM acemq._state_trigger_changes(v.key, v.tables)) AS found
    UNION ALL
    SELECT format('trigger %I on %s has no definition', tgname, tgrelid::regclass)
    FROM acemq._state_triggers()
    WHERE NOT EXISTS (SELECT FROM unnest(views) v
                      WHERE starts_with(tgname, acemq._state_trigger_name(v.key)))
$$;
COMMENT ON FUNCTION acemq._state_drift IS
    'internal: where the views, tables and triggers no longer fit these definitions';

CREATE OR REPLACE FUNCTION acemq._check_published_views() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'published views', drift.count = 0,
        acemq._findings_text(drift.count, 'out of step', drift.example),
        'Correct the view or the arguments, call acemq.state_define() again, and then '
        'acemq.state_send_all().  Drop the triggers of a view that you no longer publish.'
    FROM acemq._find('SELECT array_agg(v)::text FROM acemq.state_view v',
                     VARIADIC ARRAY['state_view']) AS stored,
         LATERAL (SELECT count(*), min(finding) AS example
                  FROM acemq._state_drift(stored.example::acemq.state_view[]) finding) AS drift;
END $$;
COMMENT ON FUNCTION acemq._check_published_views IS
    'internal: checks that the definitions of state_define() still fit their views and triggers';
-- acemq.test_drain(): delivers the outbox to this database's consumers, in the caller's transaction.
--
-- The functions here call users' code, so they are not SECURITY DEFINER.  What needs the owner's privileges is in
-- test_outbox.sql and test_verdicts.sql, and each install has its own part in hooks.sql.
-- A restored dump grants the set tester only the functions of its own release, so none of these may call a newer one.

-- Each call ends with SET CONSTRAINTS ALL IMMEDIATE in place of a commit, and no command undoes that.  A name that
-- also belongs to a constraint that is not deferred cannot be given.
CREATE OR REPLACE FUNCTION acemq._test_defer_again() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    names text;
BEGIN
    SELECT string_agg(name, ', ') INTO names FROM (
        SELECT format('%s.%I', connamespace::regnamespace, conname) FROM pg_constraint c
        WHERE condeferred AND has_schema_privilege(connamespace, 'USAGE') AND NOT pg_is_other_temp_schema(connamespace)
          AND NOT EXISTS (SELECT FROM pg_constraint WHERE conname = c.conname AND connamespace = c.connamespace AND NOT condeferred)
        ) AS deferred (name);
    IF names IS NOT NULL THEN
        EXECUTE format('SET CONSTRAINTS %s DEFERRED', names);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_defer_again IS 'internal: defers the constraints that are initially deferred';

-- As in production, a long value is not inherited: it could make the handler's outbox_add() fail on the size of its headers.
CREATE OR REPLACE FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) RETURNS text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    inherited constant text[] := ARRAY(
        SELECT CASE WHEN octet_length(value) BETWEEN 1 AND 1024 THEN value END
        FROM unnest(ARRAY[m.correlation_id, m.id, m.headers ->> 'traceparent', m.headers ->> 'tracestate']) value);
    result constant text := acemq._test_run_as(role, path, query, m, inherited[1], inherited[2], inherited[3], inherited[4]);
BEGIN
    PERFORM acemq._test_defer_again();
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._test_execute IS 'internal: runs a query as the handler of a message, which is its $1';

-- No row if the message has to wait behind another.
CREATE OR REPLACE FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamptz, path text)
RETURNS TABLE (consumer text, message_id text, outcome text, error text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    received constant record := acemq._test_read(row_id, c.queue, true);
    m constant acemq.message := received.message;
    handler constant record := acemq._test_prepare(current_user, c.name);
    repeat_until constant timestamptz := clock_timestamp() + c.timeout;
    verdict text;
    cause text;
    reason text;
    code text;
    result text;
    ack acemq.ack;

    -- What production removes from a session after each message, as the commands that remove it.  The plain install's
    -- functions acemq_test_call_OID last for the whole drain.
    session_objects CURSOR FOR
        SELECT format('CLOSE %I', name) AS command FROM pg_cursors
        UNION ALL
        SELECT format('DEALLOCATE %I', name) FROM pg_prepared_statements WHERE from_sql
        UNION ALL
        SELECT format('DROP %s IF EXISTS %s CASCADE', replace(replace(o.type, ' object', ''), 'composite ', ''), o.identity)
        FROM pg_depend, pg_identify_object(classid, objid, 0) o
        WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema() AND o.identity !~ 'acemq_test_call_';
    of_the_test text[] := '{}';
    leftovers text[];
    removal text;
BEGIN
    IF acemq._test_hold(row_id, c.name, m) THEN
        RETURN;
    END IF;
    -- The cursor sees itself, so it needs the same name each time.
    session_objects := 'acemq.test_drain';
    FOR object IN session_objects LOOP
        of_the_test := of_the_test || object.command;
    END LOOP;

    FOR repeats IN 0 .. 100 LOOP
        SELECT 'stop', NULL, handler.problem, NULL, NULL INTO verdict, cause, reason, code, result;
        BEGIN
            IF handler.problem IS NULL THEN
                SELECT * INTO verdict, cause, reason FROM acemq._test_admit(row_id, c.name, m, received.problem, received.undecodable);
            END IF;
            IF verdict = 'accept' AND c.batch_size IS NOT NULL THEN
                -- What a batch sends has no single cause, and inherits nothing.
                PERFORM acemq._test_run_as(handler.role, path, handler.call, m, NULL, NULL, NULL, NULL);
                PERFORM acemq._test_defer_again();
            ELSIF verdict = 'accept' THEN
                result := acemq._test_execute(handler.role, path, handler.call, m);
                PERFORM acemq._test_forward(row_id, c.name, result, handler.result_type);
            END IF;
            ack := CASE WHEN handler.result_type = 'acemq.ack'::regtype THEN result END::acemq.ack;
            IF ack.kind IN ('retry', 'reject', 'park') OR ack.kind = 'postpone' AND ack.reason ~ '^[0-9]{1,10}([.][0-9]+){0,1} s$' THEN
                SELECT ack.* INTO verdict, reason;
            ELSIF ack.kind <> 'accept' THEN
                RAISE invalid_parameter_value USING
                    MESSAGE = CASE ack.kind WHEN 'postpone' THEN 'invalid delay in an ack of kind "postpone"'
                                            ELSE format('unrecognized kind of ack: "%s"', ack.kind) END,
                    HINT = 'Return acemq.accept(), acemq.retry(), acemq.postpone(), acemq.reject() or acemq.park().';
            END IF;
            IF verdict NOT IN ('accept', 'duplicate') THEN
                RAISE transaction_rollback;
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            IF verdict = 'accept' THEN
                SELECT CASE WHEN SQLSTATE = 'AQ100' THEN 'reject' WHEN SQLSTATE = 'AQ010' THEN 'park'
                            WHEN SQLSTATE IN ('AQ011', '53100') THEN 'stop' ELSE 'retry' END,
                       CASE SQLSTATE WHEN 'AQ010' THEN 'could not be decoded' END, SQLERRM, SQLSTATE INTO verdict, cause, reason, code;
            ELSIF SQLSTATE <> '40000' THEN
                RAISE;
            END IF;
        END;

        leftovers := '{}';
        FOR object IN session_objects LOOP
            CONTINUE WHEN object.command = ANY (of_the_test);
            leftovers := leftovers || object.command;
        END LOOP;
        FOREACH removal IN ARRAY leftovers LOOP
            DECLARE
                shown constant text := current_setting('client_min_messages');
            BEGIN
                SET LOCAL client_min_messages = warning;
                EXECUTE removal;
                PERFORM set_config('client_min_messages', shown, true);
            EXCEPTION WHEN insufficient_privilege THEN
                -- This removes the objects of any owner, but would take the test's own too.
                IF NOT EXISTS (SELECT FROM unnest(of_the_test) own WHERE starts_with(own, 'DROP')) THEN
                    DISCARD TEMP;
                END IF;
            END;
        END LOOP;

        -- A conflict with another transaction costs no attempt.
        EXIT WHEN code IS NULL OR code NOT IN ('40001', '40P01', '55P03') OR clock_timestamp() > repeat_until;
    END LOOP;

    outcome := CASE verdict WHEN 'accept' THEN 'acked' WHEN 'duplicate' THEN verdict END;
    IF outcome IS NULL AND c.mode = 'saga' AND handler.problem IS NULL THEN
        outcome := acemq._test_execute(current_user, path, format(
            'SELECT acemq._test_saga_failed(($1).correlation_id, %L, %L)', reason, verdict <> 'retry'), m);
        error := reason;
    END IF;
    IF outcome IS NULL THEN
        SELECT * INTO outcome, error FROM acemq._test_fail(row_id, c.name, m, present, verdict, cause, reason, code);
    END IF;
    RETURN QUERY SELECT c.name COLLATE "default", m.id, outcome, error;
END $$;
COMMENT ON FUNCTION acemq._test_deliver IS 'internal: gives one row of the outbox to one consumer, in a subtransaction';

-- Messages without a delay go first, and again after each one whose delay is over.  So a reply is ahead of its timeout.
-- A loop shows in the number of generations, each caused by the one before, or else in that of the messages.
CREATE OR REPLACE FUNCTION acemq._test_drain(advance interval, path text)
RETURNS TABLE (consumer text, message_id text, outcome text, error text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    present timestamptz;
    ready bigint[];
    last_ready bigint := 0;
    timers bigint[] := '{}';
    last_timer bigint := 0;
    timer_generations integer := 0;
    generations integer := 0;
    messages_left bigint;
    row_id bigint;
    c acemq.consumer;
    -- Nothing tells a session's advisory locks from a transaction's, or a handler's from the test's.
    may_unlock constant boolean := NOT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid());
BEGIN
    -- What the test has done so far counts as committed, and must not run as part of a handler.
    PERFORM acemq._test_execute(current_user, path, 'SELECT NULL::pg_catalog.text', NULL);
    present := acemq._test_advance(advance);
    messages_left := 5000 + 100::bigint * cardinality(acemq._test_due(present, 0, false) || acemq._test_due(present, 0, true));
    LOOP
        ready := acemq._test_due(present, last_ready, false);
        last_ready := coalesce(ready[cardinality(ready)], last_ready);
        generations := generations + 1;
        IF ready = '{}' AND timers = '{}' THEN
            timers := acemq._test_due(present, last_timer, true);
            EXIT WHEN timers = '{}';
            last_timer := (SELECT max(id) FROM unnest(timers) id);
            timer_generations := timer_generations + 1;
        END IF;
        IF ready = '{}' THEN
            SELECT ARRAY[timers[1]], timers[2 : ], timer_generations INTO ready, timers, generations;
        END IF;
        FOREACH row_id IN ARRAY ready LOOP
            FOR c IN SELECT * FROM acemq._test_take(row_id) LOOP
                IF generations > 2000 OR messages_left <= 0 THEN
                    RAISE program_limit_exceeded USING MESSAGE = 'the handlers do not stop adding messages',
                        DETAIL = format('The next one is for consumer "%s".', c.name),
                        HINT = 'Look for a handler that sends to its own queue, or that postpones a message without a delay.';
                END IF;
                RETURN QUERY SELECT * FROM acemq._test_deliver(row_id, c, present, path);
                PERFORM pg_advisory_unlock_all() WHERE may_unlock;
            END LOOP;
            IF FOUND THEN
                messages_left := messages_left - 1;
                PERFORM acemq._test_remove(row_id);
            END IF;
        END LOOP;
    END LOOP;
    PERFORM acemq._test_run_as(current_user, path, NULL, NULL, NULL, NULL, NULL, NULL);
END $$;
COMMENT ON FUNCTION acemq._test_drain IS 'internal: test_drain() with the search path for the handlers';

CREATE OR REPLACE FUNCTION acemq.test_drain(advance interval = '0')
RETURNS TABLE (consumer text, message_id text, outcome text, error text)
    LANGUAGE sql ROWS 10
AS $$
    SELECT * FROM acemq._test_drain(advance, pg_catalog.current_setting('search_path'))
$$;
COMMENT ON FUNCTION acemq.test_drain IS
    'delivers the due messages of the outbox to this database''s consumers and sagas until none is left. It first acts as if the interval "advance" had passed, so that retries and scheduled messages fall due';
-- For test_drain() and test_reply(): the outbox stands in for the broker's queues.
--
-- A message is marked as published while it is delivered, and deleted afterwards.  What would wait in a queue or in
-- the receiver is a copy for that queue, which is a row again.  The set tester may call the SECURITY DEFINER functions
-- directly.  So each refuses a database that relays, and they take the id of a row instead of a message to send.
--
-- Tests roll back, so the planner takes the tables for empty.  What runs for each message therefore
-- forbids sequential scans.  _test_drain() cannot do so for all, because handlers would inherit it.

CREATE OR REPLACE FUNCTION acemq._test_on_outbox(statement text, arguments jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM acemq._on_outbox(statement || ' RETURNING id', arguments) AS (id bigint);
END $$;
COMMENT ON FUNCTION acemq._test_on_outbox IS 'internal: writes the outbox as its owner';

-- Time moves forward by moving everything that waits into the past.  Returns the new present.
CREATE OR REPLACE FUNCTION acemq._test_advance(advance interval) RETURNS timestamptz
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    seconds float8 := extract(epoch FROM advance);
    shift interval;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain'), acemq._require('advance', advance);
    IF seconds NOT BETWEEN 0 AND 36525 * 86400.0 THEN
        PERFORM acemq._refuse('22023', 'advance', 'is out of range', 'Pass an interval between 0 and 100 years.');
    END IF;
    -- A saga's month has 30 days, and that of schedule_in() follows the calendar.  Both are to be over.
    seconds := greatest(seconds, extract(epoch FROM now() + advance - now()));
    shift := make_interval(secs => seconds);
    IF seconds > 0 THEN
        PERFORM acemq._test_on_outbox(
            'UPDATE acemq.outbox SET created_at = created_at - shift, not_before = not_before - shift, '
            'ladder_due_at = ladder_due_at - shift FROM make_interval(secs => $1::float8) shift', to_jsonb(seconds));
        UPDATE acemq.saga_run SET waits_until = waits_until - shift, retry_at = retry_at - shift
        WHERE state IN ('running', 'compensating');
    END IF;
    PERFORM acemq._saga_try_due(substr(name, 6), queue, NULL) FROM acemq.consumer WHERE mode = 'saga';
    PERFORM acemq._state_adopt(warns => false); -- a test database is often a copy of a template
    RETURN clock_timestamp();
END $$;
COMMENT ON FUNCTION acemq._test_advance IS 'internal: lets time pass for scheduled messages and saga runs';

-- Time stands still during a drain, so that its result does not depend on how long the handlers take.
-- What a stopped consumer has returned is at the head of its queue.
CREATE OR REPLACE FUNCTION acemq._test_due(present timestamptz, after_id bigint, timers boolean) RETURNS bigint[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    RETURN (SELECT ids FROM acemq._on_outbox($q$
        SELECT ARRAY(
            SELECT id FROM acemq.outbox, LATERAL (SELECT greatest(not_before, ladder_due_at)) AS d (due_at)
            WHERE id > ($1 ->> 1)::bigint AND published_at IS NULL AND retired_at IS NULL
              AND CASE WHEN ($1 ->> 2)::boolean THEN due_at > created_at AND due_at <= ($1 ->> 0)::timestamptz
                       ELSE due_at IS NULL OR due_at <= created_at END
            ORDER BY CASE WHEN due_at > created_at THEN due_at END,
                     (ordering_key LIKE 'acemq.test % returned') IS NOT TRUE, id)
        $q$, jsonb_build_array(present, after_id, timers)) AS (ids bigint[]));
END $$;
COMMENT ON FUNCTION acemq._test_due IS 'internal: the rows that had no delay, or else those whose delay is over, in order';

-- As core/message/copy.c.
CREATE OR REPLACE FUNCTION acemq._test_copy_properties(row_id bigint, attempt integer, more_headers jsonb = '{}') RETURNS bytea
    LANGUAGE plpgsql
AS $$
DECLARE
    original constant record := acemq._test_read(row_id, NULL, false);
    headers constant jsonb := jsonb_strip_nulls(more_headers || jsonb_build_object(
        'x-acemq-original-exchange', (original.message).exchange, 'x-acemq-original-routing-key', (original.message).routing_key));
BEGIN
    RETURN coalesce(acemq._amqp_edit_headers(
        original.properties, '{CC, BCC, x-acemq-attempt}'::text[] || ARRAY(SELECT jsonb_object_keys(headers)),
        acemq._amqp_header('x-acemq-attempt', 'I', int4send(attempt))
        || (SELECT string_agg(acemq._amqp_header(key, 'S', convert_to(value, 'UTF8')), '') FROM jsonb_each_text(headers))),
        original.properties);
END $$;
COMMENT ON FUNCTION acemq._test_copy_properties IS 'internal: the encoded properties of a retry or dead letter of a row';

-- give_up_after counts from this time, so a copy keeps it as its created_at.
CREATE OR REPLACE FUNCTION acemq._test_first_due(row_id bigint) RETURNS timestamptz LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT at FROM acemq._on_outbox($q$
        SELECT CASE WHEN content_type = '' AND mandatory IS NULL THEN created_at ELSE greatest(created_at, not_before, ladder_due_at) END
        FROM acemq.outbox WHERE id = $1::bigint
        $q$, to_jsonb(row_id)) AS (at timestamptz));
END $$;
COMMENT ON FUNCTION acemq._test_first_due IS 'internal: when the message in a row first fell due';

CREATE OR REPLACE FUNCTION acemq._test_add_copy(row_id bigint, queue text, properties bytea, due_at timestamptz, lane text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._test_on_outbox($q$
        INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, properties, created_at, not_before, ordering_key)
        SELECT message_id, '', $1 ->> 1, '', body, decode($1 ->> 2, 'hex'), ($1 ->> 3)::timestamptz, ($1 ->> 4)::timestamptz, $1 ->> 5
        FROM acemq.outbox WHERE id = ($1 ->> 0)::bigint
        $q$, jsonb_build_array(row_id, queue, encode(properties, 'hex'), acemq._test_first_due(row_id), due_at, lane));
END $$;
COMMENT ON FUNCTION acemq._test_add_copy IS 'internal: adds a copy of a row for one queue';

-- A queue gives a message to one of its consumers, and a stream to all.  A lane names the consumer that holds a copy.
CREATE OR REPLACE FUNCTION acemq._test_take(row_id bigint) RETURNS SETOF acemq.consumer
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    o record;
    m acemq.message;
    routed text[];
    reached acemq.consumer[];
    is_delivered boolean;
    is_taken boolean;
    c acemq.consumer;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    SELECT * INTO o FROM acemq._on_outbox(
        'SELECT exchange, routing_key, ordering_key FROM acemq.outbox WHERE id = $1::bigint AND published_at IS NULL FOR UPDATE',
        to_jsonb(row_id)) AS (exchange text, routing_key text, lane text);
    IF NOT FOUND THEN
        RETURN;
    END IF;
    m := (acemq._test_read(row_id, NULL, false)).message;
    routed := acemq._routed_queues(o.exchange, o.routing_key, m.headers);
    reached := ARRAY(
        SELECT DISTINCT ON (t.queue, CASE WHEN t.stream_offset IS NOT NULL THEN t.name END) t
        FROM acemq.consumer t
        WHERE (t.queue || t.moving_from) && routed
          AND (t.stream_offset IS NULL OR coalesce(substring(o.lane FROM '^acemq[.]test ([^ ]+)') = t.id::text, true))
        ORDER BY t.queue, CASE WHEN t.stream_offset IS NOT NULL THEN t.name END,
                 t.paused OR t.stopped IS NOT NULL, t.name);
    is_delivered := EXISTS (SELECT FROM unnest(reached) WHERE NOT paused AND stopped IS NULL);
    -- A stopped consumer gets copies of all its messages, or those without one would overtake the others.
    is_taken := is_delivered
        OR NOT acemq._test_is_held(o.lane) AND EXISTS (SELECT FROM unnest(reached) WHERE stopped IS NOT NULL);

    -- For test_queue(); _test_hold() adds the message.  A row that an earlier drain has left in the outbox
    -- keeps its place.  The id of one that it has taken recurs if a test library has restarted the sequence.
    INSERT INTO acemq.test_arrival AS a (row_id, queues, place)
    SELECT row_id, CASE WHEN is_taken THEN routed ELSE '{}' END,
           (SELECT coalesce(max(place), 0) + 1 FROM acemq.test_arrival)
    WHERE NOT acemq._test_is_held(o.lane)
    ON CONFLICT ON CONSTRAINT test_arrival_pkey DO UPDATE
    SET queues = excluded.queues, place = CASE WHEN a.queues = '{}' THEN a.place ELSE excluded.place END
    WHERE is_taken OR a.queues <> '{}';
    IF NOT is_taken THEN
        RETURN;
    END IF;

    -- Its id is free again, as it is after sending.
    PERFORM acemq._test_on_outbox('UPDATE acemq.outbox SET published_at = now(), caller_id = false WHERE id = $1::bigint',
                                  to_jsonb(row_id));
    FOREACH c IN ARRAY reached LOOP
        IF c.paused OR c.stopped IS NOT NULL THEN
            PERFORM acemq._test_add_copy(row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt), NULL,
                                         'acemq.test ' || c.id || ' paused');
        ELSE
            RETURN NEXT c;
        END IF;
    END LOOP;
    PERFORM acemq._test_remove(row_id) WHERE NOT is_delivered;
END $$;
COMMENT ON FUNCTION acemq._test_take IS 'internal: the consumers that a row reaches; if there are any, it counts as published';

CREATE OR REPLACE FUNCTION acemq._test_remove(row_id bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    PERFORM acemq._test_on_outbox('DELETE FROM acemq.outbox WHERE id = $1::bigint', to_jsonb(row_id));
END $$;
COMMENT ON FUNCTION acemq._test_remove IS 'internal: deletes a row that has been delivered or answered';

-- As core/verdict/reply.c.  Other clients than AceMQ's ignore the header, and so get the error in the body too.
CREATE OR REPLACE FUNCTION acemq._test_add_reply(row_id bigint, body bytea, content_type text, error text) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    request constant record := acemq._test_read(row_id, NULL, false);
    m constant acemq.message := request.message;
BEGIN
    IF body IS NULL THEN
        content_type := 'application/json';
        body := convert_to(CASE WHEN error IS NULL OR position('x-acemq-id' IN request.properties) > 0 THEN 'null'
                                ELSE jsonb_build_object('error', error, 'err', error)::text END, 'UTF8');
    END IF;
    PERFORM acemq.outbox_add_bytes('', m.reply_to, body, type => m.type, content_type => content_type,
        correlation_id => m.correlation_id, causation_id => m.id, headers => jsonb_strip_nulls(jsonb_build_object(
            'acemq-error', error, 'traceparent', m.headers -> 'traceparent', 'tracestate', m.headers -> 'tracestate')));
END $$;
COMMENT ON FUNCTION acemq._test_add_reply IS 'internal: adds the reply to the request in a row';
-- acemq.test_queue(): which messages have reached a queue in an application's test.
--
-- A message that reaches no SQL consumer stays in the outbox, and is routed when the test asks.
-- A drain deletes the others, so it records them in acemq.test_arrival, with the order of both kinds.
-- What no drain has seen comes last, in the order in which a drain would take it.

-- Such a copy stands for a message that has arrived before, and waits for its consumer.
CREATE OR REPLACE FUNCTION acemq._test_is_held(lane text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT starts_with(lane, 'acemq.test ') IS TRUE
$$;
COMMENT ON FUNCTION acemq._test_is_held IS
    'internal: whether a lane has the copies that a drain keeps for a paused or ordered consumer';

CREATE OR REPLACE FUNCTION acemq._test_arrivals(queue text)
RETURNS TABLE (row_id bigint, message acemq.message)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    present constant timestamptz := clock_timestamp();
    due bigint[];
BEGIN
    PERFORM acemq._refuse_if_relaying('test_queue'), acemq._require('queue', queue);
    -- With a misspelt name, a test that expects no message would always pass.
    IF NOT EXISTS (
        SELECT FROM (SELECT name FROM acemq.declaration WHERE kind = 'queue'
                     UNION ALL
                     SELECT definition ->> 'queue' FROM acemq.declaration
                     WHERE definition @> '{"bound": true}'
                     UNION ALL
                     SELECT unnest(c.moving_from || c.queue) FROM acemq.consumer c) known
        WHERE queue IN (name, name || '.dlq', name || '.parked'))
    THEN
        RAISE undefined_object USING MESSAGE = format('queue "%s" is not declared', queue),
            HINT = 'Name a queue that this database declares, binds or consumes.';
    END IF;

    due := acemq._test_due(present, 0, false) || acemq._test_due(present, 0, true);
    RETURN QUERY
    SELECT arrived.row_id, arrived.message FROM (
        SELECT a.row_id, a.message, a.place, NULL::timestamptz AS due_at
        FROM acemq.test_arrival a WHERE queue = ANY (a.queues)
        UNION ALL
        SELECT o.id, NULL, a.place, o.due_at
        FROM acemq._on_outbox($q$
                 SELECT id, exchange, routing_key, ordering_key,
                        nullif(greatest(not_before, ladder_due_at, created_at), created_at)
                 FROM acemq.outbox WHERE id = ANY (ARRAY(SELECT jsonb_array_elements($1)::bigint))
                 $q$, to_jsonb(due)) AS o (id bigint, exchange text, routing_key text, lane text, due_at timestamptz)
             LEFT JOIN acemq.test_arrival a ON a.row_id = o.id AND a.queues = '{}',
             acemq._test_read(o.id, NULL, false) r
        WHERE NOT acemq._test_is_held(o.lane)
          AND queue = ANY (acemq._routed_queues(o.exchange, o.routing_key, (r.message).headers))) arrived
    ORDER BY arrived.place NULLS LAST, arrived.due_at NULLS FIRST, arrived.row_id;
END $$;
COMMENT ON FUNCTION acemq._test_arrivals IS
    'internal: the rows that have reached a queue, in order, with the message if a drain has taken the row';

-- Not SECURITY DEFINER, because reading a claim-checked payload can run users' code.
CREATE OR REPLACE FUNCTION acemq.test_queue(queue text) RETURNS SETOF acemq.message
    LANGUAGE plpgsql ROWS 10 SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    arrival record;
    m acemq.message;
BEGIN
    FOR arrival IN SELECT * FROM acemq._test_arrivals(queue COLLATE "default") LOOP
        m := coalesce(arrival.message, (acemq._test_read(arrival.row_id, queue, true)).message);
        m.queue := queue;
        RETURN NEXT m;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq.test_queue IS
    'returns the due messages that your bindings route to a queue, in the order of their arrival, including those that test_drain() has delivered';
-- Answering a request in an application's test.

CREATE OR REPLACE FUNCTION acemq.test_reply(message_id text, payload jsonb = NULL, error text = NULL) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    row_id bigint;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_reply'), acemq._require('message_id', message_id);
    SELECT id INTO row_id FROM acemq._on_outbox(
        'SELECT id FROM acemq.outbox WHERE message_id = $1 ->> 0 AND published_at IS NULL ORDER BY id LIMIT 1 FOR UPDATE',
        jsonb_build_array(message_id)) AS (id bigint);
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('message "%s" does not wait in the outbox', message_id),
            HINT = 'Take the id from acemq.test_messages().  A request that was answered or has timed out is gone.';
    ELSIF ((acemq._test_read(row_id, NULL, false)).message).reply_to IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('message "%s" is not a request', message_id),
            HINT = 'A request has a reply_to in acemq.test_messages().';
    END IF;
    PERFORM acemq._test_add_reply(row_id, convert_to(payload::text, 'UTF8'), 'application/json', error);
    PERFORM acemq._test_remove(row_id);
END $$;
COMMENT ON FUNCTION acemq.test_reply IS
    'answers a request that waits in the outbox, as the other service would. test_drain() then delivers the reply';
-- For test_drain(): what happens to a message before and after its handler, as in bgworker/handler/admit.c and
-- core/verdict.  That code needs transactions of its own, so it cannot run here.  test_drain_twins.py compares the two.

-- As core/message/selector.c.  Null if a part is missing; a header counts only if it is a string or an integer.
CREATE OR REPLACE FUNCTION acemq._test_key(selector text, m acemq.message) RETURNS text LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    part text;
    name text;
    key text;
    keys text[];
BEGIN
    FOREACH part IN ARRAY regexp_split_to_array(selector, ', *') LOOP
        name := substr(part, strpos(part, ':') + 1);
        key := CASE
            WHEN part IN ('id', 'header:x-acemq-id') THEN m.id
            WHEN part IN ('correlation_id', 'header:x-acemq-correlation') THEN m.correlation_id
            WHEN part = 'routing_key' THEN m.routing_key
            WHEN part = 'header:x-acemq-causation' THEN m.causation_id
            WHEN part = 'header:x-acemq-type' THEN m.type
            WHEN part = 'header:x-acemq-origin' THEN m.origin
            WHEN part LIKE 'payload:%' THEN m.payload #>> string_to_array(name, '.')
            WHEN part LIKE 'property:%' THEN m.properties ->> name
            WHEN part LIKE 'header:%' AND (jsonb_typeof(m.headers -> name) = 'string' OR m.headers ->> name ~ '^-*[0-9]+$')
            THEN m.headers ->> name END;
        IF concat(key) = '' THEN
            RETURN NULL;
        END IF;
        keys := keys || (octet_length(key) || ':' || key);
    END LOOP;
    RETURN CASE cardinality(keys) WHEN 1 THEN key ELSE array_to_string(keys, ',') END;
END $$;
COMMENT ON FUNCTION acemq._test_key IS 'internal: the value that idempotency_key or ordered_by selects from a message';

CREATE OR REPLACE FUNCTION acemq._test_lane(c acemq.consumer, m acemq.message) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN 'acemq.test ' || c.id || ' ' || CASE WHEN c.stream_offset IS NOT NULL THEN 'stream'
                                                ELSE hashtextextended(acemq._test_key(c.ordered_by, m), 0)::text END;
END $$;
COMMENT ON FUNCTION acemq._test_lane IS 'internal: names the messages that must keep their order with this one; null if none must';

CREATE OR REPLACE FUNCTION acemq._test_message_name(m acemq.message) RETURNS text
    LANGUAGE sql STABLE
AS $$
    SELECT hashtextextended(ROW(m.id, m.routing_key, m.body)::text, 0)::text
$$;
COMMENT ON FUNCTION acemq._test_message_name IS
    'internal: the name by which a drain recognizes the message at which a consumer has stopped';

CREATE OR REPLACE FUNCTION acemq._test_consumer(name text) RETURNS acemq.consumer LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    RETURN (SELECT c FROM acemq.consumer c WHERE c.name = _test_consumer.name);
END $$;
COMMENT ON FUNCTION acemq._test_consumer IS 'internal: a consumer of a database that does not relay';

-- Behind a message that waits for its retry, the later ones of its lane become copies that are due at the same time.
CREATE OR REPLACE FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    lane constant text := acemq._test_lane(c, m);
    held_until timestamptz;
BEGIN
    -- For test_queue().  _test_take() runs as the owner, and so may not read the content itself.
    UPDATE acemq.test_arrival a SET message = m WHERE a.row_id = _test_hold.row_id;
    IF lane IS NOT NULL THEN
        SELECT due_at INTO held_until FROM acemq._on_outbox($q$
            SELECT max(other.not_before) FROM acemq.outbox other, acemq.outbox own
            WHERE own.id = ($1 ->> 0)::bigint AND other.ordering_key = $1 ->> 1 AND other.published_at IS NULL
              AND other.retired_at IS NULL AND (own.ordering_key IS DISTINCT FROM other.ordering_key OR other.not_before > own.not_before)
            $q$, jsonb_build_array(row_id, lane)) AS (due_at timestamptz);
    END IF;
    IF held_until IS NOT NULL THEN
        PERFORM acemq._test_add_copy(row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt), held_until, lane);
    END IF;
    RETURN held_until IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq._test_hold IS 'internal: lets a message wait behind an earlier one of an ordered consumer; false if it need not';

-- A handler must never run with the privileges of acemq's owner, unless those are its own.
CREATE OR REPLACE FUNCTION acemq._test_prepare(caller name, consumer text,
                                               OUT role name, OUT call text, OUT result_type regtype, OUT problem text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c acemq.consumer := acemq._test_consumer(consumer);
    f pg_proc;
    is_ambiguous boolean;
    preparation text;
    results constant regtype[] := CASE WHEN c.batch_size IS NOT NULL THEN '{void}' WHEN c.mode = 'serve' THEN '{jsonb,json,bytea}'
                                       WHEN c.mode = 'step' THEN '{jsonb,json,bytea,void}' ELSE '{void,acemq.ack}' END;
BEGIN
    role := CASE WHEN acemq._may_become(caller, c.run_as) THEN c.run_as ELSE caller END;
    IF c.mode = 'saga' AND role <> c.run_as THEN
        c.handler := 'acemq._test_saga_handle';
    END IF;
    SELECT * INTO f FROM pg_proc WHERE oid = (SELECT acemq._consumer_function(c));
    is_ambiguous := EXISTS (SELECT FROM pg_proc WHERE proname = f.proname AND pronamespace = f.pronamespace AND oid <> f.oid
                                                  AND proargtypes[0] = f.proargtypes[0] AND pronargs - pronargdefaults <= 1);
    problem := CASE
        WHEN to_regrole(quote_ident(c.run_as)) IS NULL THEN format('role "%s" does not exist', c.run_as)
        WHEN NOT (SELECT rolcanlogin FROM pg_roles WHERE rolname = c.run_as) THEN format('role "%s" is not permitted to log in', c.run_as)
        WHEN role <> c.run_as AND pg_has_role(role, (SELECT nspowner FROM pg_namespace WHERE nspname = 'acemq'), 'MEMBER')
        THEN format('role "%s" owns acemq, and may not SET ROLE to "%s"', role, c.run_as)
        WHEN f.oid IS NULL THEN format('function %s does not exist', acemq._consumer_signature(c))
        WHEN f.prokind <> 'f' OR f.proretset OR f.prorettype <> ALL (results::oid[])
        THEN format('%s cannot be a handler', acemq._consumer_signature(c))
        WHEN NOT (has_function_privilege(role, f.oid, 'EXECUTE') AND has_schema_privilege(role, f.pronamespace, 'USAGE'))
        THEN format('role "%s" may not execute function %s', role, acemq._consumer_signature(c))
        WHEN is_ambiguous AND to_regclass('acemq.installation') IS NOT NULL  -- acemq-relay calls it by its name
        THEN format('function %s is not unique, because another of that name has default arguments', acemq._consumer_signature(c))
        ELSE acemq._test_role_problem(role) END;

    call := CASE WHEN c.takes_message THEN '$1' WHEN c.takes_body THEN '($1).body' ELSE '($1).payload' END;
    IF c.batch_size IS NOT NULL THEN
        call := format('ARRAY[%s]', call);
    END IF;
    -- The extension calls a function by its OID, and so does an operator.
    IF is_ambiguous THEN
        preparation := format('CREATE OPERATOR pg_temp.@@@ (FUNCTION = %s, RIGHTARG = %s); ', c.handler, f.proargtypes[0]::regtype);
        call := format('(OPERATOR(pg_temp.@@@) %s)', call);
    ELSE
        call := format('%s(%s%s)', c.handler, CASE WHEN f.provariadic <> 0 THEN 'VARIADIC ' END, call);
    END IF;
    call := concat(preparation, format(CASE f.prorettype WHEN 'bytea'::regtype THEN 'SELECT pg_catalog.encode(%s, ''hex'')'
                                                         ELSE 'SELECT %s::pg_catalog.text' END, call));
    result_type := f.prorettype;
END $$;
COMMENT ON FUNCTION acemq._test_prepare IS 'internal: the role and the query with which to call a handler, or why its consumer would stop';

CREATE OR REPLACE FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean,
                                             OUT verdict text, OUT cause text, OUT reason text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    key constant text := acemq._scoped_key(c.idempotency_scope, acemq._test_key(c.idempotency_key, m));
    claim acemq.claim;
BEGIN
    IF c.skips IS NOT NULL AND jsonb_exists(c.skips, acemq._test_message_name(m)) THEN
        verdict := 'skip';
        RETURN;
    END IF;
    IF key IS NOT NULL THEN
        claim := acemq._test_record_key(key);
    END IF;
    IF claim = 'claimed' AND c.dead_letters = 'table' THEN
        PERFORM acemq._dead_letter_settle(c.name, ARRAY[key]);
    END IF;
    IF claim = 'duplicate' THEN
        verdict := 'duplicate';
    ELSIF claim = 'in_progress' THEN
        SELECT 'postpone', '5 s' INTO verdict, reason;
    ELSIF undecodable OR m.payload IS NULL AND NOT c.takes_message AND NOT c.takes_body THEN
        SELECT 'park', 'could not be decoded', problem INTO verdict, cause, reason;
    ELSE
        IF key IS NULL AND c.idempotency_key ~ '(header|property|payload):' THEN
            reason := format('its idempotency key %s is missing', c.idempotency_key);
        ELSIF c.mode = 'serve' AND m.reply_to IS NULL THEN
            reason := 'the request has no reply address';
        ELSIF c.mode = 'step' THEN
            reason := acemq._test_slip_step(row_id, c.queue, c.pipeline, c.slip_form, NULL, NULL);
        END IF;
        verdict := CASE WHEN reason IS NULL THEN 'accept' ELSE 'reject' END;
        cause := CASE WHEN reason IS NOT NULL THEN acemq._error_text('unusable') END;
    END IF;
    -- A failure of the handler rolls this back.
    IF verdict = 'accept' AND c.drain_failures IS NOT NULL THEN
        UPDATE acemq.consumer SET drain_failures = NULL WHERE name = c.name;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_admit IS 'internal: records the idempotency key, and decides whether the handler is called';

CREATE OR REPLACE FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    body bytea;
    content_type text := 'application/json';
BEGIN
    IF result_type = 'bytea'::regtype THEN
        SELECT decode(result, 'hex'), 'application/octet-stream' INTO body, content_type;
    ELSIF result_type <> 'void'::regtype THEN
        body := convert_to(result, 'UTF8');
    END IF;
    IF c.mode = 'serve' THEN
        PERFORM acemq._test_add_reply(row_id, body, content_type, NULL);
    ELSIF c.mode = 'step' THEN
        PERFORM acemq._test_slip_step(row_id, c.queue, c.pipeline, c.slip_form, body, content_type);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_forward IS 'internal: sends the result of a handler as the reply, or to the next step of its slip';

CREATE OR REPLACE FUNCTION acemq._test_set_aside(row_id bigint, c acemq.consumer, m acemq.message, parked boolean, error text, code text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    properties constant bytea := acemq._test_copy_properties(row_id, m.attempt, jsonb_build_object(
        'x-acemq-error', error, 'acemq-error-code', code,
        'acemq-failed-at', to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24":"MI":"SS.MS"Z"')));
BEGIN
    IF NOT acemq._dead_letter_add(c.id, CASE WHEN parked THEN 'parked' ELSE 'dead_lettered' END, m, error, code, NULL, properties,
        (SELECT body FROM acemq._on_outbox('SELECT body FROM acemq.outbox WHERE id = $1::bigint', to_jsonb(row_id)) AS (body bytea)),
        acemq._scoped_key(c.idempotency_scope, acemq._test_key(c.idempotency_key, m)))
    THEN
        PERFORM acemq._test_add_copy(row_id, c.queue || CASE WHEN parked THEN '.parked' ELSE '.dlq' END, properties, NULL, NULL);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_set_aside IS 'internal: keeps a dead letter as a row of the table, or as a copy for its queue';

-- The message returns to the head of its queue, followed by the others that the consumer holds.  The
-- oldest messages of a lane have the latest due time, because those behind a retry get it one by one.
-- Attempts that were made in place begin anew.
CREATE OR REPLACE FUNCTION acemq._test_stop(row_id bigint, c acemq.consumer, m acemq.message,
                                            error text, code text) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    head constant text := format('acemq.test %s returned', c.id);
    attempt constant integer := CASE WHEN c.ordered_by IS NULL THEN m.attempt ELSE 1 END;
    behind record;
BEGIN
    PERFORM acemq._consumer_stop(c.id, 0, jsonb_strip_nulls(jsonb_build_object(
        'problem', format('failed at %s: %s',
                          coalesce('message "' || m.id || '"', 'a message without an id'), error),
        'message', acemq._test_message_name(m), 'error', error, 'error_code', code)));
    FOR behind IN
        SELECT row_id AS id, acemq._test_copy_properties(row_id, attempt) AS properties
        UNION ALL
        SELECT * FROM acemq._on_outbox($q$
            SELECT id, properties FROM acemq.outbox
            WHERE starts_with(ordering_key, $1 ->> 0) AND published_at IS NULL AND retired_at IS NULL
              AND (not_before IS NOT NULL OR ordering_key = $1 ->> 1) IS TRUE
            ORDER BY not_before DESC NULLS LAST, id
            $q$, jsonb_build_array('acemq.test ' || c.id, head)) AS (id bigint, properties bytea)
    LOOP
        PERFORM acemq._test_add_copy(behind.id, c.queue, behind.properties, NULL, head);
        PERFORM acemq._test_remove(behind.id) WHERE behind.id <> row_id;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._test_stop IS 'internal: stops the consumer of a queue before a message';

-- The verdict is retry, postpone (the reason is then the delay), reject, park, skip or stop.  Retries have no jitter.
CREATE OR REPLACE FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamptz, verdict text,
                                            cause text, reason text, code text, OUT outcome text, OUT error text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    seconds float8 := 0;
    stops boolean := false;
BEGIN
    IF verdict = 'skip' THEN
        SELECT skip ->> 'error', skip ->> 'error_code' INTO reason, code
        FROM jsonb_extract_path(c.skips, acemq._test_message_name(m)) skip;
        PERFORM acemq._consumer_use_skip(c.id, acemq._test_message_name(m));
    END IF;
    IF verdict = 'postpone' THEN
        SELECT split_part(reason, ' ', 1)::float8, 'the handler postponed it' INTO seconds, reason;
    ELSIF verdict = 'retry' THEN
        seconds := least(extract(epoch FROM c.retry_delay) * exp(least((m.attempt - 1) * ln(c.retry_backoff), 100)),
                         extract(epoch FROM c.retry_delay_max));
    END IF;
    reason := coalesce(nullif(left(reason, 900), ''), 'no reason given');
    WHILE octet_length(reason) > 900 LOOP
        reason := left(reason, -1);
    END LOOP;
    cause := CASE WHEN verdict = 'retry' AND m.attempt >= c.max_attempts
                  THEN format('exhausted %s attempt%s', m.attempt, CASE WHEN m.attempt > 1 THEN 's' END)
                  WHEN verdict IN ('retry', 'postpone') AND present - acemq._test_first_due(row_id) >= c.give_up_after
                  THEN format('exceeded the maximum message age of %s s', trim_scale(extract(epoch FROM c.give_up_after)))
                  WHEN verdict = 'reject' THEN coalesce(cause, 'the handler rejected it')
                  WHEN verdict = 'park' THEN coalesce(cause, 'the handler parked it') END;
    error := concat_ws(': ', cause, reason);
    IF cause IS NOT NULL AND c.on_error = 'stop' THEN
        stops := coalesce(c.drain_failures, 0) + 1 >= c.stop_after;
        UPDATE acemq.consumer SET drain_failures = coalesce(drain_failures, 0) + 1
        WHERE name = c.name AND NOT stops;
    END IF;
    outcome := CASE WHEN verdict = 'stop' OR stops THEN 'stopped'
                    WHEN cause IS NULL AND verdict <> 'skip' THEN CASE verdict WHEN 'retry' THEN 'retried' ELSE 'postponed' END
                    WHEN c.on_error = 'skip' THEN 'skipped'
                    WHEN verdict = 'park' THEN 'parked'
                    WHEN verdict = 'reject' OR c.mode = 'serve' THEN 'rejected'
                    ELSE 'dead_lettered' END;

    IF stops AND c.stream_offset IS NULL THEN
        PERFORM acemq._test_stop(row_id, c, m, error, code);
        RETURN;
    ELSIF outcome IN ('retried', 'postponed', 'stopped') THEN
        -- What has stopped its consumer is due just after this drain.
        PERFORM acemq._test_add_copy(
            row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt + (outcome = 'retried')::integer),
            present + make_interval(secs => CASE outcome WHEN 'stopped' THEN 1e-6 ELSE seconds END), acemq._test_lane(c, m));
        RETURN;
    END IF;
    IF c.mode = 'serve' AND ((acemq._test_read(row_id, NULL, false)).message).reply_to IS NOT NULL THEN
        PERFORM acemq._test_add_reply(row_id, NULL, NULL, reason);
    END IF;
    IF outcome <> 'skipped' THEN
        PERFORM acemq._test_set_aside(row_id, c, m, verdict = 'park', error, code);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_fail IS 'internal: follows the consumer''s policy for a message whose work was rolled back';
-- What only earlier releases of acemq-relay call to send.  They keep running on a newer schema.

-- Only acemq-relay 0.3.0 calls this.
CREATE OR REPLACE FUNCTION acemq._relay_drops(exchange text) RETURNS boolean
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
    SELECT definition ->> 'unroutable' = 'drop' FROM acemq.declaration WHERE kind = 'exchange' AND name = exchange
$$;
COMMENT ON FUNCTION acemq._relay_drops IS 'internal: whether an exchange was declared to drop unroutable messages';
-- For a call of 1.3.0's functions that is under way while the upgrade commits.

CREATE OR REPLACE FUNCTION acemq._state_query(source regclass, query text, wanted text)
RETURNS SETOF text[] LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT acemq._state_read(source, query, wanted)
$$;
COMMENT ON FUNCTION acemq._state_query IS 'internal: the former name of _state_read()';
-- Internal functions that an earlier release of the extension had.  Its dumps name them if their owner has run
-- GRANT ... ON ALL FUNCTIONS, and a grant on a missing function fails the restore.
--
-- Some are overloads of a current function.  They are therefore created after the function files, and
-- update_begin.sql drops them, which it tells by their comment.  A call of such a function must give the exact
-- type of each argument, or PostgreSQL may choose the placeholder.
--
-- A table, column or sequence that is no longer used stays where it is, because a data-only dump names it.
DO $$
DECLARE
    signature text;
BEGIN
    FOREACH signature IN ARRAY ARRAY[
        '_as_meant(jsonb)',
        '_begin_move(acemq.consumer, acemq.consumer)',
        '_begin_moves(text)',
        '_choose_messages(timestamptz, text, integer, bigint, bigint[], bigint[], bigint)',
        '_consumer_alter(name, text, regproc, jsonb)',
        '_consumer_alter(name, text, regproc, integer, integer, integer, interval, float8, interval, interval, interval,
                         text, text, text, name, boolean, text, text, text, text, text)',
        '_consumer_create(name, text, text, regproc, jsonb)',
        '_consumer_create(name, text, text, regproc, integer, integer, integer, interval, float8, interval, interval,
                          interval, text, text, text, name, boolean, text, text, text, text, text)',
        '_consumer_define(name, text, text, regproc, jsonb)',
        '_consumer_definitions()',
        '_consumer_drop(name, text)',
        '_consumer_pause(name, text)',
        '_consumer_resume(name, text)',
        '_consumer_seek(name, text, text)',
        '_declare_binding(text, text, text, jsonb, boolean)',
        '_deploy_warning(text, text)',
        '_inherit(text, acemq.former_consumer, boolean)',
        '_note_progress()',
        '_predecessor(text, acemq.consumer)',
        '_saga_advance(acemq.saga_run, jsonb, text)',
        '_saga_define(name, text, jsonb, name, name[])',
        '_saga_definitions()',
        '_saga_drop(name, text)',
        '_saga_has_runs(text)',
        '_saga_message_failed(text, text, boolean)',
        '_saga_order_call(uuid, integer, text, timestamptz)',
        '_saga_set_timeout(integer)',
        '_saga_succeeded(acemq.saga_run, jsonb, text, jsonb)',
        '_topology_definitions()'
    ] LOOP
        EXECUTE format('CREATE FUNCTION acemq.%s RETURNS void LANGUAGE plpgsql AS %L', signature,
                       'BEGIN RAISE undefined_function USING MESSAGE = ''this internal function was removed'','
                       ' HINT = ''Use the public functions.''; END');
        EXECUTE format('COMMENT ON FUNCTION acemq.%s IS ''internal: a placeholder for older dumps''', signature);
    END LOOP;
END
$$;
DROP FUNCTION acemq._changes_view;

-- Close the new objects, then grant them to the roles that hold their privilege set.
CREATE FUNCTION acemq._extension_updated(old_objects text[]) RETURNS void
    LANGUAGE c STRICT
    AS 'MODULE_PATHNAME', 'acemq_extension_updated';
SELECT acemq._extension_updated(array_agg(object)) FROM acemq._before_update;
DROP FUNCTION acemq._extension_updated;
DROP TABLE acemq._before_update;
