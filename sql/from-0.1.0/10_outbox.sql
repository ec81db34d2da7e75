ALTER TABLE acemq.outbox ADD COLUMN properties bytea, ADD COLUMN mandatory boolean;
COMMENT ON COLUMN acemq.outbox.properties IS 'encoded AMQP properties of a retry, dead letter, reply or next hop, sent unchanged; such a row is never retired';
COMMENT ON COLUMN acemq.outbox.mandatory IS 'false: the message counts as published even if no queue takes it; null means true';
COMMENT ON COLUMN acemq.outbox.correlation_id IS 'x-acemq-correlation and property correlation-id; null: the message id, in the header only';
