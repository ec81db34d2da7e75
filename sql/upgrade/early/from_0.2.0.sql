-- From the tables of 0.2.0 to those that migrations/0.3.0 creates.  scripts.mk adds that folder's comments.

COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';
CREATE INDEX outbox_stuck ON acemq.outbox (created_at)
    WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
      AND retired_at IS NULL AND published_at IS NULL;
CREATE TYPE acemq._check AS (name text, ok boolean, detail text, hint text);
CREATE TABLE acemq.schema_compatibility (
    subject varchar(255) COLLATE "C" PRIMARY KEY,
    level   text NOT NULL CHECK (level IN ('none', 'backward', 'forward', 'full',
                                           'backward_transitive', 'forward_transitive', 'full_transitive'))
);
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_compatibility', '');
CREATE OR REPLACE FUNCTION acemq._schema_registry_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER schema_registry_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_registry
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_registry ENABLE ALWAYS TRIGGER schema_registry_changed;
ALTER TABLE acemq.claim_check ALTER payload DROP NOT NULL;
DROP FUNCTION IF EXISTS acemq._declare_binding(text, text, text, jsonb, boolean);
ALTER TABLE acemq.consumer ADD takes_body boolean NOT NULL DEFAULT false;
DROP FUNCTION IF EXISTS acemq._consumer_create, acemq._consumer_alter;
ALTER TABLE acemq.saga_run ADD sent_at timestamptz NOT NULL DEFAULT now(), ADD uncallable_since timestamptz;
DROP FUNCTION IF EXISTS acemq._saga_set_timeout, acemq._saga_order_call, acemq._saga_advance, acemq._saga_succeeded,
    acemq._saga_begin_step, acemq._saga_message_failed;
DROP TRIGGER guard ON acemq.consumer;
DROP TRIGGER guard ON acemq.saga;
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
