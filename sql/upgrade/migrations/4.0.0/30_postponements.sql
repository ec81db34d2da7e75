-- For the doctor's check "postponed keys": see sql/common/monitoring/held_checks.sql.

ALTER TABLE acemq.dead_letter
    ADD COLUMN postponed_since timestamptz,
    ADD COLUMN postponed_at timestamptz;

CREATE INDEX dead_letter_long_postponed ON acemq.dead_letter (postponed_since)
    WHERE postponed_at - postponed_since > interval '1 day';

COMMENT ON COLUMN acemq.dead_letter.postponed_since IS
    'when a held message was first postponed since it has last failed';
COMMENT ON COLUMN acemq.dead_letter.postponed_at IS
    'when a held message was last postponed in its place; null if it has failed since';
