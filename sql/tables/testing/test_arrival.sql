-- For test_queue().  Only test_drain() adds rows, so the table is empty in a database that sends.

CREATE TABLE acemq.test_arrival (
    row_id  bigint NOT NULL,
    queues  text[] NOT NULL,
    message acemq.message,
    -- A scheduled message arrives after others that were added later, so row_id does not give the
    -- order.
    place   bigint,
    CONSTRAINT test_arrival_pkey PRIMARY KEY (row_id)
);

-- test_drain() finds the last place.
CREATE INDEX test_arrival_place ON acemq.test_arrival (place);

COMMENT ON TABLE acemq.test_arrival IS 'the messages that test_drain() has found due';
COMMENT ON COLUMN acemq.test_arrival.row_id IS 'the id that it had in the outbox';
COMMENT ON COLUMN acemq.test_arrival.queues IS
    'all queues that it has reached; none while it is still in the outbox';
COMMENT ON COLUMN acemq.test_arrival.message IS 'as a handler receives it';
COMMENT ON COLUMN acemq.test_arrival.place IS 'in the order of arrival';
