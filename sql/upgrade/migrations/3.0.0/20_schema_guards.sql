ALTER TABLE acemq.deploy_schema ADD checked_up_to integer;
COMMENT ON COLUMN acemq.deploy_schema.checked_up_to IS
    'the highest version that was checked before any deploy named the subject; null: none, or unknown';

-- No foreign key, because the row also serves a former consumer that may return.
CREATE TABLE acemq.schema_guard (
    subject   text COLLATE "C" NOT NULL,
    consumer  uuid NOT NULL,
    readable  integer,
    routes    jsonb,
    is_active boolean NOT NULL,
    CONSTRAINT schema_guard_pkey PRIMARY KEY (subject, consumer)
);
COMMENT ON TABLE acemq.schema_guard IS
    'the messages that a consumer must not get while its deploy has stopped naming their subject';
COMMENT ON COLUMN acemq.schema_guard.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.schema_guard.consumer IS 'its id';
COMMENT ON COLUMN acemq.schema_guard.readable IS
    'the highest version that it read without the subject; 0: none; null: no limit';
COMMENT ON COLUMN acemq.schema_guard.routes IS
    'the pairs of exchange and routing key that came with the subject; null: none';
COMMENT ON COLUMN acemq.schema_guard.is_active IS 'whether its deploy has stopped naming the subject';

COMMENT ON COLUMN acemq.schema_validator.fingerprint IS
    'of the definition; the row refuses nothing if this is empty, or once the registry has lost that';

-- An argument has another name.
DROP FUNCTION IF EXISTS acemq._schema_choice(text, integer, boolean, integer, bigint),
    acemq._schema_verdict(text, integer, jsonb, boolean, boolean, integer, bigint);
