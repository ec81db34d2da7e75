-- A consumer or saga that a later deploy names again gets its state back from here.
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
COMMENT ON TABLE acemq.former_consumer IS
    'the state of consumers and sagas that a deploy has removed; see the view acemq.former_consumers';
COMMENT ON COLUMN acemq.former_consumer.id IS 'the argument of former_consumer_drop()';
COMMENT ON COLUMN acemq.former_consumer.removed_at IS
    'the start of the transaction that removed it';
COMMENT ON COLUMN acemq.former_consumer.has_successor IS
    'a consumer of another queue has inherited all but the stream position';
COMMENT ON COLUMN acemq.former_consumer.name IS 'of the consumer';
COMMENT ON COLUMN acemq.former_consumer.run_as IS 'the role that it ran as, which owns the state';
COMMENT ON COLUMN acemq.former_consumer.consumer IS 'its last row of acemq.consumer';
COMMENT ON COLUMN acemq.former_consumer.stream_state IS 'its last row of acemq.consumer_position';
COMMENT ON COLUMN acemq.former_consumer.saga_name IS
    'the name that the runs of its saga have in acemq.saga_run';
COMMENT ON COLUMN acemq.former_consumer.saga_versions IS 'the rows of its saga in acemq.saga';
