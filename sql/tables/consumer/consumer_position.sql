-- The positions of stream readers.  The name sorts before "identity", so a restore has loaded them
-- before the database can consume.

CREATE TABLE acemq.consumer_position (
    consumer          uuid NOT NULL,
    epoch             bigint NOT NULL DEFAULT pg_catalog.txid_current(),
    handled           bigint,
    fingerprint       bigint,
    start             text NOT NULL,
    error             text,
    failed_message_id text COLLATE "C",
    stop              jsonb,
    CONSTRAINT consumer_position_pkey PRIMARY KEY (consumer)
);
COMMENT ON TABLE acemq.consumer_position IS
    'how far each stream reader has got; written in the handler''s transaction';
COMMENT ON COLUMN acemq.consumer_position.consumer IS 'the id in acemq.consumer';
COMMENT ON COLUMN acemq.consumer_position.epoch IS
    'changed by a seek, so that messages read before it cannot commit';
COMMENT ON COLUMN acemq.consumer_position.handled IS
    'the offset of the last message handled; null: none yet';
COMMENT ON COLUMN acemq.consumer_position.fingerprint IS
    'a hash of that message, or of the first one until it is handled, to notice a stream that was '
    'replaced';
COMMENT ON COLUMN acemq.consumer_position.start IS
    'where to begin while nothing is handled: first, last, next, an offset, or @ and seconds since 1970';
COMMENT ON COLUMN acemq.consumer_position.error IS
    'the failure at which the reader has stopped; null: none';
COMMENT ON COLUMN acemq.consumer_position.failed_message_id IS
    'while there is an error, the id of the message at which the reader has stopped';
COMMENT ON COLUMN acemq.consumer_position.stop IS
    'while there is an error, the record of the stop, as in acemq.consumer.stopped';

CREATE FUNCTION acemq._stream_reader_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER stream_reader BEFORE INSERT OR UPDATE OF paused OR DELETE ON acemq.consumer
    FOR EACH ROW EXECUTE FUNCTION acemq._stream_reader_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER stream_reader;
COMMENT ON TRIGGER stream_reader ON acemq.consumer IS
    'checks stream_offset, lets a resumed reader try again, and removes the position of a dropped one';
