-- Refreshing a view whose fingerprint has changed.  state_define() does that at once, and the relay
-- within seconds.

-- The caller has locked the definition.  Keys that no longer fit it are older than refreshed_at, and
-- the refresh takes their place, as it does that of the dead letters.  One that is locked is being
-- retried or discarded.
CREATE OR REPLACE FUNCTION acemq._state_renew(v acemq.state_view) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    UPDATE acemq.state_view SET fingerprint = v.fingerprint, refreshed_at = clock_timestamp()
    WHERE key = v.key;
    DELETE FROM acemq.dead_letter WHERE id = ANY (ARRAY(
        SELECT id FROM acemq.dead_letter
        WHERE consumer = (SELECT consumer FROM acemq._published_view WHERE key = v.key)
        FOR UPDATE SKIP LOCKED));
    PERFORM acemq.state_refresh(v.exchange, v.name, v.version);
END $$;
COMMENT ON FUNCTION acemq._state_renew IS 'internal: stores a new fingerprint, and refreshes the view';

-- This must follow the change of the triggers, whose locks have ended all writers of former keys.
-- A view that has never sent a row, nor failed to, gets no message here, because a test's database is
-- built by migrations.  If it has changed, it keeps its old fingerprint for the relay to find.
CREATE OR REPLACE FUNCTION acemq._state_heal(
    caller acemq._caller, exchange text, name text, version integer, former_source text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    v acemq.state_view := acemq._state_definition(exchange, name, version);
    c constant acemq.consumer := acemq._consumer_for_update(
        caller, (SELECT consumer FROM acemq._published_view WHERE key = v.key));
    former constant text := v.fingerprint;
    is_on constant boolean := acemq._switch('acemq.state_auto_refresh', true);
    has_copies boolean;
BEGIN
    v.fingerprint := acemq._state_fingerprint(v);
    IF v.fingerprint = former THEN
        RETURN;
    END IF;
    has_copies := EXISTS (SELECT FROM acemq.dead_letter WHERE consumer = c.name) OR EXISTS (
        SELECT FROM (SELECT v.source UNION SELECT former_source) AS sources (source)
        WHERE acemq._state_was_sent(v.name, acemq._state_channel(v.version, source, v.exchange)));
    IF has_copies AND is_on THEN
        PERFORM acemq._state_renew(v);
    ELSIF former = 'new' OR NOT is_on THEN
        UPDATE acemq.state_view SET fingerprint = v.fingerprint WHERE key = v.key;
        PERFORM acemq._state_warn_of_gap(v, 'acemq.state_auto_refresh is off') WHERE has_copies;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._state_heal IS
    'internal: refreshes a view that has changed, or warns if acemq.state_auto_refresh is off';

CREATE OR REPLACE FUNCTION acemq._state_warn_of_gap(v acemq.state_view, cause text) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    -- No deploy can avoid this, so it must not fail a strict one.
    RAISE WARNING 'the copies of % may be stale, because %', v.source, cause USING HINT = format(
        'After the commit, run: CALL acemq.state_send_all(%L, %L, %L, %s)',
        v.exchange, v.name, v.source, v.version);
END $$;
COMMENT ON FUNCTION acemq._state_warn_of_gap IS 'internal: warns that all rows must be sent again';

-- Writes that the triggers miss may never end.  So that their refreshes do not pile up, each leaves
-- the last one about ten times as long as it takes to compare all rows.
CREATE OR REPLACE FUNCTION acemq._state_look(v acemq.state_view) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    present text;
BEGIN
    IF v.fingerprint = acemq._state_fingerprint(v) THEN
        RETURN;
    END IF;
    SELECT * INTO v FROM acemq.state_view
    WHERE key = v.key AND acemq._state_relation(source) IS NOT NULL FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    present := acemq._state_fingerprint(v);
    IF present = v.fingerprint OR (
        SELECT split_part(present, ' ', 1) = split_part(v.fingerprint, ' ', 1)
               AND clock_timestamp() - v.refreshed_at BETWEEN '0' AND reltuples * interval '100 us'
        FROM pg_class WHERE oid = 'acemq.state'::regclass) THEN
        RETURN;
    END IF;
    v.fingerprint := present;
    PERFORM acemq._state_renew(v);
END $$;
COMMENT ON FUNCTION acemq._state_look IS 'internal: refreshes a view if its fingerprint has changed';

-- Both hosts call this often, and the session keeps the time of its next look.  That comes so late
-- that looking takes less than a hundredth of the time, however many views and partitions there are.
-- What is locked, or fails, is found again then.
--
-- One view's error must stop neither the others nor acemq-relay's purge, which calls this.  So it is
-- left in the setting acemq_relay.watch_error, which the host reports to the doctor.
CREATE OR REPLACE FUNCTION acemq._state_watch() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '5ms' SET jit = off
    SET enable_sort = on
AS $$
DECLARE
    began constant bigint := acemq._state_clock();
    pause constant int8range := nullif(current_setting('acemq_relay.watch', true), '')::int8range;
    v acemq.state_view;
    failure text := '';
BEGIN
    IF pause @> began OR acemq._is_fenced() THEN
        RETURN;
    END IF;
    FOR v IN SELECT * FROM acemq.state_view
             WHERE acemq._switch('acemq.state_auto_refresh', true) ORDER BY key LOOP
        BEGIN
            PERFORM acemq._state_look(v);
        EXCEPTION
            WHEN lock_not_available OR transaction_rollback THEN
                RAISE;
            WHEN OTHERS OR assert_failure THEN
                failure := format('for "%s" on exchange "%s", %s', v.name, v.exchange, SQLERRM);
        END;
    END LOOP;
    PERFORM set_config('acemq_relay.watch_error', failure, false),
            set_config('acemq_relay.watch', int8range(
                began, began + greatest(9000000, 125 * (acemq._state_clock() - began)))::text, false);
EXCEPTION
    WHEN lock_not_available OR transaction_rollback THEN
        RETURN;
    WHEN OTHERS THEN
        PERFORM set_config('acemq_relay.watch_error', SQLERRM, false);
END $$;
COMMENT ON FUNCTION acemq._state_watch IS 'internal: refreshes the views whose fingerprint has changed';
