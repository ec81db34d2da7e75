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
