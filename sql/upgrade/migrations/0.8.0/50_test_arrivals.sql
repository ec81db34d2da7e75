-- For test_queue().  Only test_drain() adds rows, so the table is empty in a database that sends.

CREATE TABLE acemq.test_arrival (
    row_id  bigint NOT NULL,
    queues  text[] NOT NULL,
    message acemq.message,
    CONSTRAINT test_arrival_pkey PRIMARY KEY (row_id)
);
COMMENT ON TABLE acemq.test_arrival IS 'the messages that test_drain() has taken from the outbox';
COMMENT ON COLUMN acemq.test_arrival.row_id IS 'the id that it had in the outbox';
COMMENT ON COLUMN acemq.test_arrival.queues IS 'all queues that it has reached';
COMMENT ON COLUMN acemq.test_arrival.message IS 'as a handler receives it';
