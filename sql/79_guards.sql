-- Members of pg_write_all_data may write every table, and the rows of these decide which functions run as which role.

CREATE FUNCTION acemq._consumer_guard() RETURNS trigger LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_consumer_guard';
COMMENT ON FUNCTION acemq._consumer_guard IS 'internal: lets only superusers write a table directly';

DO $$
DECLARE
    guarded name;
BEGIN
    FOREACH guarded IN ARRAY '{consumer,consumer_position,saga,saga_run}'::name[] LOOP
        EXECUTE pg_catalog.format($ddl$
            CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.%1$I
                FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
            CREATE TRIGGER guard_rows AFTER INSERT OR UPDATE OR DELETE ON acemq.%1$I
                FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
            ALTER TABLE acemq.%1$I ENABLE ALWAYS TRIGGER guard, ENABLE REPLICA TRIGGER guard_rows;
            COMMENT ON TRIGGER guard ON acemq.%1$I IS 'lets only superusers write the table directly';
            COMMENT ON TRIGGER guard_rows ON acemq.%1$I IS 'the same for logical replication, which fires only row triggers'
        $ddl$, guarded);
    END LOOP;
END
$$;
