-- Handlers that take an array of messages.

ALTER TABLE acemq.consumer ADD batch_size integer;
COMMENT ON COLUMN acemq.consumer.batch_size IS 'the most messages in one call; null unless the handler takes an array';
COMMENT ON COLUMN acemq.consumer.takes_message IS 'whether the handler takes acemq.message, or an array of it';
