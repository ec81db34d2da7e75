-- Until now, outbox_trigger() needed nothing of its writer but outbox_add().  Such a role keeps
-- writing, also if it lacks the rest of the set "producer".
carried_grants := carried_grants || ARRAY(
    SELECT DISTINCT format(
        'GRANT EXECUTE ON FUNCTION acemq._trigger_list, acemq._trigger_source, '
        'acemq._trigger_unlisted, acemq._trigger_omitted, acemq._trigger_key_columns, '
        'acemq._trigger_cut, acemq._trigger_query, acemq._trigger_add TO %s',
        CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_proc p, aclexplode(proacl)
    WHERE pronamespace = 'acemq'::regnamespace AND proname = 'outbox_add'
      AND p.tableoid || '/' || p.oid = ANY (old_objects) AND grantee <> proowner);
