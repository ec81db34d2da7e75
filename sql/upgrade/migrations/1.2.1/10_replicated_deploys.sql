-- Only the transaction that runs a deploy needs this trigger.  From PostgreSQL 16 on, a logical
-- subscriber applies changes as the table's owner, and fails if that defers a trigger.
DROP TRIGGER deploy_committing ON acemq.deploy;
CREATE CONSTRAINT TRIGGER deploy_committing AFTER INSERT OR UPDATE OF open_in ON acemq.deploy
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (NEW.open_in = pg_catalog.pg_current_xact_id_if_assigned()
          AND NEW.began_at = pg_catalog.now())
    EXECUTE FUNCTION acemq._deploy_committing();
ALTER TABLE acemq.deploy ENABLE ALWAYS TRIGGER deploy_committing;
COMMENT ON TRIGGER deploy_committing ON acemq.deploy IS
    'notices a deploy that commits without deploy_end()';
