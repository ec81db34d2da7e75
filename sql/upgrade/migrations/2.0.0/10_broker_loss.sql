ALTER TABLE acemq.broker_loss ADD held_until timestamptz;
COMMENT ON COLUMN acemq.broker_loss.held_until IS
    'until when messages wait for the other services to bind again; each new loss advances it';
