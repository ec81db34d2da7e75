-- A role that could run pg_dump still can after the dump of an earlier release is restored.
--
-- Such a dump grants only the tables that its release had, and pg_dump fails unless it can read the newer ones too.
-- A restore runs its grants last, so only an event trigger can complete the set.  In the same way, a role that
-- could run acemq-relay gets the functions that the program calls now, and one with deploy_begin() gets
-- deploy_try_begin().  One that could send or define a view gets the functions that this takes now.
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
                   WHERE proname IN ('_relay_claim', 'deploy_begin', '_state_send', '_state_define')
                     AND age(xmin) <= 0) THEN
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
