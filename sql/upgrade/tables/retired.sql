-- The tables that only the dumps of earlier releases need.  A new install creates them too.

-- _carry_over_schemas() converts its rows.
CREATE TABLE acemq.schema_guard (
    subject   text COLLATE "C" NOT NULL,
    consumer  uuid NOT NULL,
    readable  integer,
    routes    jsonb,
    is_active boolean NOT NULL,
    CONSTRAINT schema_guard_pkey PRIMARY KEY (subject, consumer)
);
COMMENT ON TABLE acemq.schema_guard IS 'the guards of 3.0.0, which only the upgrade reads';
COMMENT ON COLUMN acemq.schema_guard.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.schema_guard.consumer IS 'its id';
COMMENT ON COLUMN acemq.schema_guard.readable IS
    'the highest version that it read without the subject; 0: none; null: no limit';
COMMENT ON COLUMN acemq.schema_guard.routes IS
    'the pairs of exchange and routing key that came with the subject; null: none';
COMMENT ON COLUMN acemq.schema_guard.is_active IS
    'whether its deploy has stopped naming the subject';
