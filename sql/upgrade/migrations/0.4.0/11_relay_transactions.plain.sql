ALTER TABLE acemq.relays ADD COLUMN transactions jsonb;
COMMENT ON COLUMN acemq.relays.transactions IS 'the open transactions of the database, and when a relay first saw each';
