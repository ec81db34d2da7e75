-- The doctor reports such a queue while it still has messages.
CREATE TABLE acemq.former_queue (
    name          text COLLATE "C" NOT NULL,
    definition    jsonb NOT NULL,
    since         timestamptz NOT NULL DEFAULT now(),
    by_deploy     boolean NOT NULL,
    last_consumer jsonb,
    CONSTRAINT former_queue_pkey PRIMARY KEY (name)
);
COMMENT ON TABLE acemq.former_queue IS
    'queues that this database has stopped declaring, and that the broker may still have';
COMMENT ON COLUMN acemq.former_queue.name IS 'in the broker';
COMMENT ON COLUMN acemq.former_queue.definition IS 'its last declaration';
COMMENT ON COLUMN acemq.former_queue.since IS 'when that was removed';
COMMENT ON COLUMN acemq.former_queue.by_deploy IS 'whether deploy_end() removed it';
COMMENT ON COLUMN acemq.former_queue.last_consumer IS
    'the consumer that read it before that deploy, for the doctor''s hint';
