-- What state_define() does when the copies of its view may be stale.

-- The oids tell a view that was dropped meanwhile, as it must be for a column's new type.  The columns
-- count for a source that is a table, and for a view that shows whole rows.  The settings fix how
-- constants are printed.  A function's dependencies are known only if its body is standard SQL.
CREATE OR REPLACE FUNCTION acemq._state_fingerprint(source regclass) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off SET timezone = 'UTC'
    SET datestyle = 'ISO, MDY' SET intervalstyle = 'postgres' SET extra_float_digits = 1
    SET bytea_output = 'hex' SET lc_monetary = 'C' SET quote_all_identifiers = off
    SET standard_conforming_strings = on
AS $$
    WITH RECURSIVE used (class, object) AS (
        SELECT 'pg_class'::regclass::oid, source::oid
        UNION
        SELECT refclassid, refobjid FROM used
        LEFT JOIN pg_rewrite r ON (class, object, '1') = ('pg_class'::regclass, ev_class, ev_type)
        JOIN pg_depend ON (classid, objid) = (coalesce(r.tableoid, class), coalesce(r.oid, object))
        WHERE r.oid IS NOT NULL OR class IN ('pg_proc'::regclass, 'pg_operator'::regclass)),
    parts (part) AS (
        SELECT concat(object, ' ', pg_get_viewdef(object)) FROM used WHERE class = 'pg_class'::regclass
        UNION ALL
        SELECT pg_get_functiondef(p.oid) FROM used JOIN pg_proc p ON (class, object) = (p.tableoid, p.oid)
        WHERE prokind <> 'a'
        UNION ALL
        SELECT concat_ws(' ', attrelid, attnum, attname, atttypid, atttypmod)
        FROM acemq._state_reads(source)
        JOIN pg_attribute ON attrelid = relation AND attname = ANY (columns))
    SELECT acemq._state_digest(string_agg(part, ' ' ORDER BY part COLLATE "C")) FROM parts
$$;
COMMENT ON FUNCTION acemq._state_fingerprint IS
    'internal: a digest of a source, and of the views, functions and columns behind it';

-- An upgrade and relay_resume() call this, so that the next state_define() can tell a change.
CREATE OR REPLACE FUNCTION acemq._state_note_fingerprints() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    v record;
BEGIN
    FOR v IN SELECT key, s.source FROM acemq.state_view s JOIN acemq._published_view p USING (key)
             JOIN acemq.consumer c ON c.name = p.consumer WHERE fingerprint IS NULL ORDER BY key LOOP
        UPDATE acemq.state_view
        SET fingerprint = acemq._state_fingerprint(acemq._state_relation(v.source)) WHERE key = v.key;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._state_note_fingerprints IS
    'internal: gives the definitions of 1.4.0 the fingerprint that their views have now';

-- A view that has never sent a row, nor failed to, has no copies yet.
CREATE OR REPLACE FUNCTION acemq._state_has_copies(v acemq.state_view, former_source text)
RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT EXISTS (SELECT FROM acemq.dead_letter
                   WHERE consumer = (SELECT consumer FROM acemq._published_view WHERE key = v.key))
        OR bool_or(acemq._state_was_sent(v.name, acemq._state_channel(v.version, source, v.exchange)))
    FROM (SELECT v.source UNION SELECT coalesce(former_source, v.source)) AS sources (source)
$$;
COMMENT ON FUNCTION acemq._state_has_copies IS 'internal: whether a definition can have stale copies';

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

-- This must follow the change of the triggers, whose locks have ended all writers of former keys.  Those
-- keys are then older than refreshed_at.  A dead letter that is locked is being retried or discarded.
CREATE OR REPLACE FUNCTION acemq._state_heal(
    caller acemq._caller, exchange text, name text, version integer, cause text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    v constant acemq.state_view := acemq._state_definition(exchange, name, version);
    c constant acemq.consumer := acemq._consumer_for_update(
        caller, (SELECT consumer FROM acemq._published_view WHERE key = v.key));
BEGIN
    IF NOT acemq._switch('acemq.state_auto_refresh', true) THEN
        PERFORM acemq._state_warn_of_gap(v, cause);
        RETURN;
    END IF;
    UPDATE acemq.state_view SET refreshed_at = clock_timestamp() WHERE key = v.key;
    DELETE FROM acemq.dead_letter WHERE id = ANY (ARRAY(
        SELECT id FROM acemq.dead_letter WHERE consumer = c.name FOR UPDATE SKIP LOCKED));
    PERFORM acemq.state_refresh(exchange, name, version);
END $$;
COMMENT ON FUNCTION acemq._state_heal IS
    'internal: refreshes a view in place of its dead letters, or warns if acemq.state_auto_refresh is off';
