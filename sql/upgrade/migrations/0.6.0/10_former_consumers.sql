-- What deploys keep: the state of the consumers and sagas that they have removed, and their claims on shared definitions.

CREATE TABLE acemq.former_consumer (
    id            uuid NOT NULL DEFAULT gen_random_uuid(),
    removed_at    timestamptz NOT NULL DEFAULT now(),
    has_successor boolean NOT NULL DEFAULT false,
    name          text COLLATE "C" NOT NULL,
    run_as        text COLLATE "C" NOT NULL,
    consumer      jsonb NOT NULL,
    stream_state  jsonb,
    saga_name     text COLLATE "C",
    saga_versions jsonb,
    CONSTRAINT former_consumer_pkey PRIMARY KEY (id)
);
COMMENT ON TABLE acemq.former_consumer IS 'the state of consumers and sagas that a deploy has removed; see the view acemq.former_consumers';
COMMENT ON COLUMN acemq.former_consumer.id IS 'the argument of former_consumer_drop()';
COMMENT ON COLUMN acemq.former_consumer.removed_at IS 'the start of the transaction that removed it';
COMMENT ON COLUMN acemq.former_consumer.has_successor IS 'a consumer of another queue has inherited all but the stream position';
COMMENT ON COLUMN acemq.former_consumer.name IS 'of the consumer';
COMMENT ON COLUMN acemq.former_consumer.run_as IS 'the role that it ran as, which owns the state';
COMMENT ON COLUMN acemq.former_consumer.consumer IS 'its last row of acemq.consumer';
COMMENT ON COLUMN acemq.former_consumer.stream_state IS 'its last row of acemq.consumer_position';
COMMENT ON COLUMN acemq.former_consumer.saga_name IS 'the name that the runs of its saga have in acemq.saga_run';
COMMENT ON COLUMN acemq.former_consumer.saga_versions IS 'the rows of its saga in acemq.saga';

CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.former_consumer
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
CREATE TRIGGER guard_rows AFTER INSERT OR UPDATE OR DELETE ON acemq.former_consumer
    FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.former_consumer ENABLE ALWAYS TRIGGER guard, ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard ON acemq.former_consumer IS 'lets only superusers write the table directly';
COMMENT ON TRIGGER guard_rows ON acemq.former_consumer IS 'the same for logical replication, which fires only row triggers';

CREATE TABLE acemq.deploy_claim (
    kind       text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    deploy     text COLLATE "C" NOT NULL,
    definition jsonb NOT NULL,
    taken_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT deploy_claim_pkey PRIMARY KEY (kind, name, deploy)
);
COMMENT ON TABLE acemq.deploy_claim IS 'definitions that a deploy named when it last ran, and that another deploy has taken since';
COMMENT ON COLUMN acemq.deploy_claim.kind IS 'exchange, queue, binding, consumer or saga';
COMMENT ON COLUMN acemq.deploy_claim.name IS 'of the definition';
COMMENT ON COLUMN acemq.deploy_claim.deploy IS 'the deploy that gets it back if its owner omits it';
COMMENT ON COLUMN acemq.deploy_claim.definition IS 'as that deploy had it';
COMMENT ON COLUMN acemq.deploy_claim.taken_at IS 'when it was taken';

CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.deploy_claim FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
COMMENT ON TRIGGER guard ON acemq.deploy_claim IS 'lets only superusers write the table directly';

ALTER TABLE acemq.deploy_item ADD is_newcomer boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN acemq.deploy_item.is_newcomer IS 'the deploy did not own it when it last reached deploy_end()';

CREATE FUNCTION acemq._deploy_committing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE CONSTRAINT TRIGGER deploy_committing AFTER INSERT OR UPDATE OF open_in ON acemq.deploy DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.open_in IS NOT NULL) EXECUTE FUNCTION acemq._deploy_committing();
ALTER TABLE acemq.deploy ENABLE ALWAYS TRIGGER deploy_committing;
COMMENT ON TRIGGER deploy_committing ON acemq.deploy IS 'notices a deploy that commits without deploy_end()';

-- They have other arguments, or are no longer needed.
DROP FUNCTION IF EXISTS acemq._predecessor, acemq._begin_move, acemq._begin_moves, acemq._saga_has_runs;
