-- Deploys: which one a definition belongs to, a consumer's move to another queue, and queues that were left behind.

ALTER TABLE acemq.declaration ADD deploy text COLLATE "C";
COMMENT ON COLUMN acemq.declaration.deploy IS 'the deploy that last named it; null: none';

ALTER TABLE acemq.consumer ADD deploy text COLLATE "C", ADD moving_from text[] COLLATE "C";
COMMENT ON COLUMN acemq.consumer.deploy IS 'the deploy that last named it; null: none';
COMMENT ON COLUMN acemq.consumer.moving_from IS
    'the earlier queues that it finishes, in this order, before it reads its queue; null unless it is moving';

-- A row stays after its deploy, so that a transaction whose snapshot misses that deploy fails to update it.
CREATE TABLE acemq.deploy (
    name      text COLLATE "C" NOT NULL,
    open_in   xid8,
    began_at  timestamptz NOT NULL,
    is_ending boolean NOT NULL,
    CONSTRAINT deploy_pkey PRIMARY KEY (name)
);
COMMENT ON TABLE acemq.deploy IS 'one row for each name of a deploy, locked by the transaction that runs it';
COMMENT ON COLUMN acemq.deploy.name IS 'as given to deploy_begin()';
COMMENT ON COLUMN acemq.deploy.open_in IS 'the transaction that has called deploy_begin(); null after deploy_end()';
COMMENT ON COLUMN acemq.deploy.began_at IS 'the start of that transaction, since its id can recur after a restore';
COMMENT ON COLUMN acemq.deploy.is_ending IS 'deploy_end() is removing definitions';

CREATE TABLE acemq.deploy_item (
    deploy   text COLLATE "C" NOT NULL,
    kind     text COLLATE "C" NOT NULL,
    name     text COLLATE "C" NOT NULL,
    is_named boolean NOT NULL,
    before   jsonb,
    CONSTRAINT deploy_item_pkey PRIMARY KEY (deploy, kind, name)
);
COMMENT ON TABLE acemq.deploy_item IS 'the definitions that an open deploy owns or has named';
COMMENT ON COLUMN acemq.deploy_item.deploy IS 'its name';
COMMENT ON COLUMN acemq.deploy_item.kind IS 'exchange, queue, binding, consumer or saga';
COMMENT ON COLUMN acemq.deploy_item.name IS 'of the definition';
COMMENT ON COLUMN acemq.deploy_item.is_named IS 'whether the deploy has named it this time';
COMMENT ON COLUMN acemq.deploy_item.before IS 'the definition before the deploy; null: there was none';

CREATE TABLE acemq.former_queue (
    name          text COLLATE "C" NOT NULL,
    definition    jsonb NOT NULL,
    since         timestamptz NOT NULL DEFAULT now(),
    by_deploy     boolean NOT NULL,
    last_consumer jsonb,
    CONSTRAINT former_queue_pkey PRIMARY KEY (name)
);
COMMENT ON TABLE acemq.former_queue IS 'queues that this database has stopped declaring, and that the broker may still have';
COMMENT ON COLUMN acemq.former_queue.name IS 'in the broker';
COMMENT ON COLUMN acemq.former_queue.definition IS 'its last declaration';
COMMENT ON COLUMN acemq.former_queue.since IS 'when that was removed';
COMMENT ON COLUMN acemq.former_queue.by_deploy IS 'whether deploy_end() removed it';
COMMENT ON COLUMN acemq.former_queue.last_consumer IS 'the consumer that read it before that deploy, for the doctor''s hint';

CREATE FUNCTION acemq._consumer_moved_back() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER moved_back AFTER UPDATE OR DELETE ON acemq.consumer
    FOR EACH ROW WHEN (OLD.queue = ANY (OLD.moving_from)) EXECUTE FUNCTION acemq._consumer_moved_back();
COMMENT ON TRIGGER moved_back ON acemq.consumer IS 'gives a queue its bindings back once its consumer has finished it';

-- They now take the name of a deploy.
DROP FUNCTION IF EXISTS acemq._topology_definitions(), acemq._consumer_definitions(), acemq._saga_definitions();
