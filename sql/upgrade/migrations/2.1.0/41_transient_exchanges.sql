-- See sql/common/topology/expected.sql.
ALTER TABLE acemq.declaration_result ADD held_until timestamptz;
COMMENT ON COLUMN acemq.declaration_result.held_until IS
    'until when the messages for a transient exchange wait, after the broker has lost it';
