ALTER TABLE acemq.settings
    ADD dead_letter_retention interval CHECK (dead_letter_retention BETWEEN '0' AND '3660 days'),
    ADD claim_check_retention interval CHECK (claim_check_retention BETWEEN '0' AND '3660 days');
COMMENT ON COLUMN acemq.settings.dead_letter_retention IS 'how long a row of acemq.dead_letters is kept; null keeps all';
COMMENT ON COLUMN acemq.settings.claim_check_retention IS 'how long a payload is kept after its message has left the outbox; null keeps all';
