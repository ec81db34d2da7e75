CREATE FUNCTION acemq._restore_resumed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';

-- CREATE EXTENSION adds this row of no database during a restore, and relay_resume() deletes it.
CREATE TRIGGER restore_resumed AFTER DELETE ON acemq.identity
    FOR EACH ROW WHEN (OLD.system_identifier = 0) EXECUTE FUNCTION acemq._restore_resumed();
COMMENT ON TRIGGER restore_resumed ON acemq.identity IS 'lets relay_resume() warn if a dump has brought no definitions';
