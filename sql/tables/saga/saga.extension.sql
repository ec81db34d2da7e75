CREATE FUNCTION acemq._saga_keep_consumer() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER keep_for_saga AFTER UPDATE OR DELETE ON acemq.consumer
    FOR EACH ROW WHEN (OLD.mode = 'saga') EXECUTE FUNCTION acemq._saga_keep_consumer();
COMMENT ON TRIGGER keep_for_saga ON acemq.consumer IS 'a saga depends on its consumer';

CREATE FUNCTION acemq._saga_reset_failures() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER reset_saga_failures AFTER UPDATE OF paused OR DELETE ON acemq.consumer
    FOR EACH ROW WHEN (OLD.mode = 'saga') EXECUTE FUNCTION acemq._saga_reset_failures();
COMMENT ON TRIGGER reset_saga_failures ON acemq.consumer IS
    'clears the doctor''s report when a saga is resumed or dropped';

CREATE FUNCTION acemq._saga_adopt() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER adopt_sagas AFTER DELETE ON acemq.identity
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._saga_adopt();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER adopt_sagas;
COMMENT ON TRIGGER adopt_sagas ON acemq.identity IS 'fires in relay_resume()';
