-- The plain install keeps its settings in a table, because only a superuser may store a custom
-- setting with ALTER DATABASE.

CREATE TABLE acemq.settings (
    max_attempts          integer NOT NULL DEFAULT 10
                          CHECK (max_attempts BETWEEN 1 AND 1000000),
    retry_delay           interval NOT NULL DEFAULT '1 s'
                          CHECK (retry_delay BETWEEN '1 ms' AND '1 day'),
    retry_delay_max       interval NOT NULL DEFAULT '5 min'
                          CHECK (retry_delay_max BETWEEN '1 ms' AND '1 day'),
    outbox_retention      interval NOT NULL DEFAULT '0'
                          CHECK (outbox_retention BETWEEN '0' AND '3660 days'),
    idempotency_lease     interval NOT NULL DEFAULT '5 min'
                          CHECK (idempotency_lease BETWEEN '1 ms' AND '24 days'),
    idempotency_retention interval NOT NULL DEFAULT '24 h'
                          CHECK (idempotency_retention BETWEEN '1 s' AND '3660 days'),
    max_body_size         integer NOT NULL DEFAULT 15 * 1024 * 1024
                          CHECK (max_body_size BETWEEN 1024 AND 128 * 1024 * 1024),
    max_headers_size      integer NOT NULL DEFAULT 64 * 1024
                          CHECK (max_headers_size BETWEEN 1024 AND 112 * 1024),
    claim_check_threshold integer NOT NULL DEFAULT -1 CHECK (claim_check_threshold >= -1),
    origin                text NOT NULL DEFAULT 'acemq@' || current_database()
                          CHECK (octet_length(origin) BETWEEN 1 AND 255),
    lock_seed             bigint NOT NULL DEFAULT hashtextextended(gen_random_uuid()::text, 0),
    only_row              boolean PRIMARY KEY DEFAULT true CHECK (only_row),
    dead_letter_retention interval CHECK (dead_letter_retention BETWEEN '0' AND '3660 days'),
    claim_check_retention interval CHECK (claim_check_retention BETWEEN '0' AND '3660 days'),
    repair_retention      interval DEFAULT '30 days'
                          CHECK (repair_retention BETWEEN '0' AND '3660 days')
);
COMMENT ON TABLE acemq.settings IS
    'one row: each column is the extension''s setting of that name, with sizes in bytes';
COMMENT ON COLUMN acemq.settings.lock_seed IS
    'keeps other roles from computing the advisory lock of an idempotency key';
COMMENT ON COLUMN acemq.settings.dead_letter_retention IS
    'how long a row of acemq.dead_letters is kept; null keeps all';
COMMENT ON COLUMN acemq.settings.claim_check_retention IS
    'how long a payload is kept after its message has left the outbox; null keeps all';
COMMENT ON COLUMN acemq.settings.repair_retention IS
    'how long a row of acemq.repairs and the first body of a corrected message are kept; null keeps all';

INSERT INTO acemq.settings DEFAULT VALUES;

-- The table keeps its one row through a restore and a TRUNCATE.
CREATE FUNCTION acemq._settings_keep_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER replace_row BEFORE INSERT ON acemq.settings
    FOR EACH ROW EXECUTE FUNCTION acemq._settings_keep_row();
ALTER TABLE acemq.settings ENABLE ALWAYS TRIGGER replace_row;
CREATE TRIGGER reset_row AFTER TRUNCATE ON acemq.settings
    EXECUTE FUNCTION acemq._settings_keep_row();
ALTER TABLE acemq.settings ENABLE ALWAYS TRIGGER reset_row;

CREATE FUNCTION acemq._settings_require_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER require_row AFTER UPDATE ON acemq.settings
    EXECUTE FUNCTION acemq._settings_require_row();
ALTER TABLE acemq.settings ENABLE ALWAYS TRIGGER require_row;
COMMENT ON TRIGGER require_row ON acemq.settings IS 'refuses an UPDATE that has no row to change';

CREATE FUNCTION acemq._settings_warn() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER warn AFTER UPDATE OF outbox_retention, idempotency_retention, dead_letter_retention,
                                    claim_check_retention, repair_retention
    ON acemq.settings FOR EACH ROW EXECUTE FUNCTION acemq._settings_warn();
