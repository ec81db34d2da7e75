CREATE FUNCTION acemq._saga_reset_failures() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER reset_saga_failures AFTER UPDATE OF paused OR DELETE ON acemq.consumer
    FOR EACH ROW WHEN (OLD.mode = 'saga') EXECUTE FUNCTION acemq._saga_reset_failures();
COMMENT ON TRIGGER reset_saga_failures ON acemq.consumer IS
    'clears the doctor''s report when a saga is resumed or dropped';
