-- The extension has always had this trigger.  The plain install has had a stub of its function.
CREATE OR REPLACE FUNCTION acemq._stream_reader_changed() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER stream_reader BEFORE INSERT OR UPDATE OF paused OR DELETE ON acemq.consumer
    FOR EACH ROW EXECUTE FUNCTION acemq._stream_reader_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER stream_reader;
COMMENT ON TRIGGER stream_reader ON acemq.consumer IS
    'checks stream_offset, lets a resumed reader try again, and removes the position of a dropped one';
