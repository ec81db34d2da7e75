-- sql/common/consumer/consumer_stop.sql explains these columns.

ALTER TABLE acemq.consumer
    ADD COLUMN stop_after integer NOT NULL DEFAULT 1,
    ADD COLUMN stopped jsonb,
    ADD COLUMN skips jsonb,
    ADD COLUMN drain_failures integer;

COMMENT ON COLUMN acemq.consumer.on_error IS
    'what follows the last attempt: stop, dead_letter or, for a stream, skip; null: dead_letter';
COMMENT ON COLUMN acemq.consumer.stop_after IS
    'with on_error stop: how many messages in a row must fail their last attempt';
COMMENT ON COLUMN acemq.consumer.stopped IS
    'the message at which the consumer of a queue has stopped, and its failure; null: none';
COMMENT ON COLUMN acemq.consumer.skips IS
    'the messages that consumer_skip() was called for and that have not come again yet';
COMMENT ON COLUMN acemq.consumer.drain_failures IS
    'the messages in a row that test_drain() has counted toward stop_after; null: none';
