-- What a correction or a discard must know of a held row: see sql/common/consumer/held_calls.sql.

ALTER TABLE acemq.dead_letter
    ADD COLUMN taken_until timestamptz,
    ADD COLUMN key_scope text COLLATE "C",
    ADD COLUMN key_selector text COLLATE "C";

CREATE INDEX dead_letter_taken ON acemq.dead_letter (consumer_id) WHERE taken_until IS NOT NULL;

COMMENT ON COLUMN acemq.dead_letter.taken_until IS
    'until then a process may handle the message as it has read it; null: no process has it';
COMMENT ON COLUMN acemq.dead_letter.key_scope IS 'the idempotency_scope with which the key was made';
COMMENT ON COLUMN acemq.dead_letter.key_selector IS 'the idempotency_key with which the key was made';
