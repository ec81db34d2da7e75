ALTER TABLE acemq.settings
    ADD repair_retention interval DEFAULT '30 days' CHECK (repair_retention BETWEEN '0' AND '3660 days');
COMMENT ON COLUMN acemq.settings.repair_retention IS
    'how long a row of acemq.repairs and the first body of a corrected message are kept; null keeps all';

DROP TRIGGER warn ON acemq.settings;
CREATE TRIGGER warn AFTER UPDATE OF outbox_retention, idempotency_retention, dead_letter_retention,
                                    claim_check_retention, repair_retention
    ON acemq.settings FOR EACH ROW EXECUTE FUNCTION acemq._settings_warn();
