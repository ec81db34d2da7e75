CREATE FUNCTION acemq._consumers_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER wake_receiver BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.consumer
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.consumer IS 'makes a change take effect at commit';

CREATE TRIGGER wake_receiver BEFORE INSERT OR DELETE OR TRUNCATE ON acemq.consumer_position
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer_position ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.consumer_position IS 'makes a seek take effect at commit';
