-- Triggers of both installs.  ALWAYS, because test cleaners and restores often set session_replication_role.

-- A trigger needs its function to exist.  These get their bodies from the function files, which run later.
CREATE FUNCTION acemq._identity_insert() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._identity_truncate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._consumer_guard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';

CREATE TRIGGER identity_insert BEFORE INSERT ON acemq.identity
    FOR EACH ROW EXECUTE FUNCTION acemq._identity_insert();

CREATE TRIGGER schema_registry_seq_insert BEFORE INSERT ON acemq.schema_registry_seq
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_seq_insert();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_insert;

CREATE TRIGGER identity_before_truncate BEFORE TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
CREATE TRIGGER identity_after_truncate AFTER TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_before_truncate, ENABLE ALWAYS TRIGGER identity_after_truncate;

CREATE TRIGGER schema_registry_seq_truncate AFTER TRUNCATE ON acemq.schema_registry_seq
    EXECUTE FUNCTION acemq._schema_registry_seq_truncate();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_truncate;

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
