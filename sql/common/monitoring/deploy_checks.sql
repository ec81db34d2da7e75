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
