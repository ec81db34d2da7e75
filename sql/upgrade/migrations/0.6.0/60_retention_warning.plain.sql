CREATE FUNCTION acemq._settings_warn() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER warn AFTER UPDATE OF outbox_retention, idempotency_retention, dead_letter_retention, claim_check_retention
    ON acemq.settings FOR EACH ROW EXECUTE FUNCTION acemq._settings_warn();
