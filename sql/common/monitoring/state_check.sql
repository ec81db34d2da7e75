-- What has drifted since state_define().  Writes go on regardless, so the copies would go stale.

CREATE OR REPLACE FUNCTION acemq._state_drift(views acemq.state_view[]) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('for "%s" on exchange "%s", %s', v.name, v.exchange, problem)
    FROM unnest(views) v, LATERAL (
        SELECT problem FROM acemq._state_problems(v)
        UNION ALL
        SELECT 'the copies may be stale, and acemq.state_auto_refresh is off'
        WHERE CASE WHEN NOT acemq._switch('acemq.state_auto_refresh', true)
                   THEN v.fingerprint IS DISTINCT FROM acemq._state_fingerprint(v) END) AS found
    UNION
    SELECT format('for "%s" on exchange "%s", the trigger on %s is missing, disabled or outdated',
                  v.name, v.exchange, relation)
    FROM acemq._state_trigger_changes(views) JOIN unnest(views) v USING (key)
    UNION
    SELECT format('trigger %I on %s has no definition', tgname, tgrelid::regclass)
    FROM acemq._state_triggers()
    WHERE left(tgname, 24) NOT IN (SELECT acemq._state_trigger_name(key) FROM unnest(views))
$$;
COMMENT ON FUNCTION acemq._state_drift IS
    'internal: where the views, tables and triggers no longer fit these definitions';

-- What the queries and the view's functions read is not in the catalogs: only state_define() tries that.
CREATE OR REPLACE FUNCTION acemq._state_missing_grants(source text, role name) RETURNS SETOF text
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT format('role "%s" lacks %s', role, privilege)
    FROM pg_class c, LATERAL (VALUES
        ('USAGE on schema ' || relnamespace::regnamespace,
         has_schema_privilege(role, relnamespace, 'USAGE')),
        ('SELECT on ' || source, acemq._state_may_read(role, c.oid))) AS needs (privilege, is_held)
    WHERE c.oid = acemq._state_relation(source) AND NOT is_held
      AND to_regrole(quote_ident(role)) IS NOT NULL; -- the consumer reports a missing role
END $$;
COMMENT ON FUNCTION acemq._state_missing_grants IS 'internal: what a role lacks to read a source';

CREATE OR REPLACE FUNCTION acemq._check_published_views() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'published views', drift.count = 0,
        acemq._findings_text(drift.count, 'out of step', drift.example),
        'Correct the view, the arguments or the grants, and call acemq.state_define() again.  Drop '
        'the triggers of a view that you no longer publish.'
    FROM acemq._find('SELECT array_agg(v)::text FROM acemq.state_view v',
                     VARIADIC ARRAY['state_view']) AS stored,
         acemq._find($q$ SELECT jsonb_agg(jsonb_build_array(source, run_as))::text
                         FROM acemq._published_view JOIN acemq.consumer c ON c.name = consumer $q$,
                     VARIADIC ARRAY['state_view', 'consumer']) AS readers,
         LATERAL (SELECT count(*), min(finding) AS example FROM (
                      SELECT acemq._state_drift(stored.example::acemq.state_view[])
                      UNION ALL
                      SELECT acemq._state_missing_grants(reader ->> 0, (reader ->> 1)::name)
                      FROM jsonb_array_elements(readers.example::jsonb) reader) AS f (finding)) AS drift;
END $$;
COMMENT ON FUNCTION acemq._check_published_views IS
    'internal: checks that the definitions of state_define() still fit their views and triggers';
