-- Managing the outbox, the fence, and the lease functions for a relay of your own.

-- The first two conditions are those of partial indexes.
CREATE OR REPLACE FUNCTION acemq._rows_of(message_id text) RETURNS bigint[] LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._require('message_id', message_id);
    RETURN coalesce(
        (SELECT array_agg(id) FROM acemq.outbox o WHERE o.message_id = $1 AND caller_id
            OR o.message_id = $1 AND NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL)),
        (SELECT array_agg(id) FROM acemq.outbox o
         WHERE o.message_id = $1 AND not_before IS NULL AND retired_at IS NULL AND published_at IS NULL));
END $$;
COMMENT ON FUNCTION acemq._rows_of IS 'internal: the rows of a message';

CREATE OR REPLACE FUNCTION acemq.outbox_cancel(message_id text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    ids constant bigint[] := acemq._rows_of(message_id);
    is_out boolean;
BEGIN
    WITH gone AS (DELETE FROM acemq.outbox WHERE id = ANY (ids) AND (properties IS NULL OR mandatory) RETURNING *)
    SELECT bool_or(published_at IS NOT NULL OR leased_until IS NOT NULL) INTO is_out FROM gone;
    -- The rollback also frees the row locks, which the relay's report would wait for.
    IF is_out THEN
        RAISE object_in_use;
    END IF;
    RETURN is_out IS NOT NULL;
EXCEPTION WHEN object_in_use THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq.outbox_cancel(text) IS
    'takes a message back; false if it is unknown or the relay has fetched it';

CREATE OR REPLACE FUNCTION acemq.outbox_release(message_id text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    ids constant bigint[] := acemq._rows_of(message_id);
BEGIN
    UPDATE acemq.outbox SET attempts = 0, last_error = NULL, retired_at = NULL, next_attempt_at = NULL
    WHERE id = ANY (ids) AND published_at IS NULL
      AND (retired_at IS NOT NULL OR attempts > 0 AND next_attempt_at > clock_timestamp());
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.outbox_release(text) IS
    'puts a retired message back into its lane, or tries one that backs off now, with no attempts; false if it is neither';

CREATE OR REPLACE FUNCTION acemq.outbox_release_all(exchange text DEFAULT NULL) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    released bigint;
BEGIN
    UPDATE acemq.outbox o SET attempts = 0, last_error = NULL, retired_at = NULL, next_attempt_at = NULL
    WHERE ($1 IS NULL OR o.exchange = $1) AND published_at IS NULL
      AND (retired_at IS NOT NULL OR attempts > 0 AND next_attempt_at > at);
    GET DIAGNOSTICS released = ROW_COUNT;
    RETURN released;
END $$;
COMMENT ON FUNCTION acemq.outbox_release_all(text) IS
    'puts all retired messages, or those of one exchange, back into their lanes and ends the back-off of the others; returns how many';

CREATE OR REPLACE FUNCTION acemq.outbox_discard(message_id text, reason text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    ids constant bigint[] := acemq._rows_of(message_id);
    o acemq.outbox;
BEGIN
    PERFORM acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    FOR o IN DELETE FROM acemq.outbox WHERE id = ANY (ids) AND retired_at IS NOT NULL RETURNING * LOOP
        RAISE LOG 'acemq: role "%" discards retired message "%" for exchange "%", routing key "%": %',
            session_user, message_id, o.exchange, o.routing_key, reason
            USING DETAIL = format('It had failed %s times; the last error was: %s', o.attempts, o.last_error);
    END LOOP;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.outbox_discard(text, text) IS
    'drops a retired message or a stuck copy and logs it with the reason; false if there is none';

CREATE OR REPLACE FUNCTION acemq.outbox_purge(older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - acemq._duration('older_than', older_than, 0);
    purged bigint;
BEGIN
    DELETE FROM acemq.outbox WHERE id IN (SELECT id FROM acemq.outbox WHERE published_at < cutoff FOR UPDATE SKIP LOCKED);
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.outbox_purge(interval) IS
    'removes published messages older than that, never waiting or retired ones; returns how many';

-- ---- the fence ----

CREATE OR REPLACE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    INSERT INTO acemq.identity SELECT *, true FROM acemq._own_identity();
END $$;
COMMENT ON FUNCTION acemq.relay_pause() IS
    'stops relaying in this database, also over a restart, until relay_resume()';

CREATE OR REPLACE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._close_to_public();
    PERFORM acemq._warn_without_definitions() FROM acemq._fence() WHERE fenced;
    DELETE FROM acemq.identity;
    INSERT INTO acemq.identity SELECT *, false FROM acemq._own_identity();
    -- Logical replication copies rows, but not the sequence.
    PERFORM setval('acemq.outbox_id_seq', max(id)) FROM acemq.outbox
    HAVING max(id) > coalesce(pg_sequence_last_value('acemq.outbox_id_seq'), 0);
END $$;
COMMENT ON FUNCTION acemq.relay_resume() IS
    'starts relaying in this database again; for a restored copy: allows it to send';

CREATE OR REPLACE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.identity SET paused = paused OR NEW.paused WHERE (system_identifier, database) = (NEW.system_identifier, NEW.database);
    RETURN CASE WHEN NOT FOUND THEN NEW END;
END $$;
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';

CREATE OR REPLACE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('acemq.truncated_identity', ARRAY(SELECT i FROM acemq.identity i)::text, true);
    ELSE
        INSERT INTO acemq.identity SELECT * FROM unnest(current_setting('acemq.truncated_identity')::acemq.identity[]);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';

-- ---- leases ----

-- Both concern only the background worker.
CREATE OR REPLACE FUNCTION acemq._declaration_repeated() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._declaration_repeated IS 'internal: asks the worker to apply all declarations again';

CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';

CREATE OR REPLACE FUNCTION acemq._relay_settings(
    OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval)
 STABLE
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    SELECT s.max_attempts, s.retry_delay, s.retry_delay_max, s.outbox_retention
    INTO max_attempts, retry_delay, retry_delay_max, outbox_retention FROM acemq._settings() s;
END $$;
COMMENT ON FUNCTION acemq._relay_settings IS 'internal: the settings for retries and retention';

CREATE OR REPLACE FUNCTION acemq._mark(id bigint, failure text, relay text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    relay := coalesce(relay, acemq._session_name());
    PERFORM acemq._require_text('relay', btrim(relay, E' \t\r\n')), acemq._require('id', id);
    PERFORM FROM acemq.outbox o WHERE o.id = $1 AND leased_by = relay FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF failure IS NULL THEN
        PERFORM acemq._relay_report(relay, ARRAY[id], '{}', '{}', '{}');
    ELSE
        WHILE octet_length(failure) > 1023 LOOP
            failure := left(left(failure, 1024), -1);
        END LOOP;
        PERFORM acemq._relay_report(relay, '{}', ARRAY[id], '{failed}', ARRAY[failure]);
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._mark IS 'internal: reports one leased message; false if the lease is not held';

CREATE OR REPLACE FUNCTION acemq.outbox_mark_published(id bigint, relay text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN acemq._mark(id, NULL, relay);
END $$;
COMMENT ON FUNCTION acemq.outbox_mark_published(bigint, text) IS
    'reports that a claimed message is confirmed; false if the lease is not held';

CREATE OR REPLACE FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    RETURN acemq._mark(id, reason, relay);
END $$;
COMMENT ON FUNCTION acemq.outbox_mark_failed(bigint, text, text) IS
    'reports a failed attempt of a claimed message; false if the lease is not held';

CREATE OR REPLACE FUNCTION acemq._headers_problem(headers jsonb) RETURNS text LANGUAGE plpgsql STRICT AS $$
BEGIN
    PERFORM acemq._check_header_names('headers', headers), acemq._amqp_table(headers);
    RETURN NULL;
EXCEPTION WHEN data_exception OR syntax_error_or_access_rule_violation OR program_limit_exceeded THEN
    RETURN SQLERRM;
END $$;
COMMENT ON FUNCTION acemq._headers_problem IS 'internal: why the headers of a row that was inserted directly cannot be sent';

-- Each round reads on behind the rows and lanes that the earlier ones have dealt with.
CREATE OR REPLACE FUNCTION acemq.outbox_claim(
    batch integer DEFAULT 100, lease interval DEFAULT '60 s', relay text DEFAULT NULL)
RETURNS TABLE (
    id bigint, message_id text, exchange text, routing_key text, content_type text, headers jsonb, body bytea,
    priority integer, expiration bigint, reply_to text, attempts integer, persistent boolean)
       ROWS 100
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
    until constant timestamptz := at + acemq._duration('lease', lease, 1);
    seen bigint[] := '{}';
    held jsonb := '{}';
    due record;
    o acemq.outbox;
    lane text;
    rung text;
BEGIN
    relay := coalesce(relay, acemq._session_name());
    PERFORM acemq._require('batch', batch), acemq._require_text('relay', btrim(relay, E' \t\r\n'));
    IF batch NOT BETWEEN 1 AND 10000 THEN
        PERFORM acemq._refuse('22023', 'batch', 'is out of range', 'Pass a number between 1 and 10000.');
    ELSIF (acemq._fence()).fenced THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'Call acemq.relay_resume() if this copy may send messages.',
            MESSAGE = 'this database is a copy of another one, so relaying from it is fenced';
    END IF;
    WHILE batch > 0 AND acemq._begin_claim() LOOP
        FOR due IN SELECT id FROM acemq._due_rows(at, greatest(batch, 100), seen, held) LOOP
            seen := array_append(seen, due.id);
            SELECT * INTO o FROM acemq.outbox WHERE id = due.id AND properties IS NULL;
            lane := acemq._lane(o.ordering_key, o.ladder_due_at IS NOT NULL, o.exchange, o.routing_key);
            CONTINUE WHEN NOT FOUND OR jsonb_exists(held, lane) OR o.leased_until > at AND o.leased_by = relay AND o.ordering_key IS NULL;
            UPDATE acemq.outbox SET leased_until = until, leased_by = relay, ladder_due_at = nullif(greatest(ladder_due_at, at), at)
            WHERE id = (SELECT id FROM acemq.outbox WHERE id = due.id AND greatest(leased_until, next_attempt_at, at) = at
                        AND coalesce(retired_at, published_at) IS NULL FOR UPDATE SKIP LOCKED)
            RETURNING * INTO o;
            IF acemq._headers_problem(o.headers) IS NOT NULL THEN
                PERFORM acemq._mark(o.id, acemq._headers_problem(o.headers), relay);
            ELSIF o.id IS NOT NULL THEN
                SELECT 'acemq.schedule.' || wait INTO rung FROM unnest('{1h, 10m, 1m, 10s, 1s}'::text[]) wait
                WHERE o.ladder_due_at >= at + wait::interval OR o.ladder_due_at > at AND wait = '1s';
                RETURN QUERY SELECT o.id, o.message_id, CASE WHEN rung IS NULL THEN o.exchange ELSE 'acemq.schedule' END,
                    coalesce(rung, o.routing_key), CASE WHEN rung IS NULL THEN o.content_type ELSE 'application/octet-stream' END,
                    acemq._wire_headers(o), o.body, o.priority::integer, o.expiration, o.reply_to, o.attempts, o.persistent;
                batch := batch - 1;
                EXIT WHEN batch = 0;
                CONTINUE WHEN o.ordering_key IS NULL;
            END IF;
            held := held || jsonb_build_object(lane, true);
        END LOOP;
        EXIT WHEN NOT FOUND;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq.outbox_claim(integer, interval, text) IS
    'leases messages that may go out now to a relay outside the server';
