-- The rows of these tables decide what runs as which role, so no ordinary role may write them
-- directly, whatever it was granted.

CREATE FUNCTION acemq._consumer_guard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';

DO $$
DECLARE
    guarded name;
BEGIN
    FOREACH guarded IN ARRAY
        '{consumer, consumer_position, former_consumer, saga, saga_run, state_view}'::name[]
    LOOP
        EXECUTE pg_catalog.format($ddl$
            CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.%1$I
                FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
            CREATE TRIGGER guard_rows AFTER INSERT OR UPDATE OR DELETE ON acemq.%1$I
                FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
            ALTER TABLE acemq.%1$I ENABLE ALWAYS TRIGGER guard, ENABLE REPLICA TRIGGER guard_rows;
            COMMENT ON TRIGGER guard ON acemq.%1$I IS
                'lets only superusers write the table directly';
            COMMENT ON TRIGGER guard_rows ON acemq.%1$I IS
                'the same for logical replication, which fires only row triggers'
        $ddl$, guarded);
    END LOOP;
END
$$;

CREATE TRIGGER guard AFTER INSERT OR UPDATE ON acemq.consumer_role
    FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer_role ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.consumer_role IS 'lets only superusers write the table directly';

CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.deploy_claim
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.deploy_claim ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.deploy_claim IS 'lets only superusers write the table directly';
