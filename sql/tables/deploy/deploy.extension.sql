-- Its rows decide which consumers a deploy takes over, and later drops.
CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.deploy_item
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.deploy_item ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.deploy_item IS 'lets only superusers write the table directly';

CREATE TRIGGER wake_receiver BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.deploy_schema
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.deploy_schema ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.deploy_schema IS
    'makes handler processes read again which versions their consumers know';

-- CREATE EXTENSION adds this row of no database during a restore, and relay_resume() deletes it.
CREATE FUNCTION acemq._restore_resumed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER restore_resumed AFTER DELETE ON acemq.identity
    FOR EACH ROW WHEN (OLD.system_identifier = 0) EXECUTE FUNCTION acemq._restore_resumed();
COMMENT ON TRIGGER restore_resumed ON acemq.identity IS
    'lets relay_resume() warn if a dump has brought no definitions';
