-- Saga steps that sleep or wait for a signal.

ALTER TABLE acemq.saga_run ADD waits_until timestamptz, ADD signals jsonb;
COMMENT ON COLUMN acemq.saga_run.waits_until IS 'when the current sleep or wait ends; null at any other step';
COMMENT ON COLUMN acemq.saga_run.signals IS 'the data of the signals that have come before their steps, by name';

-- The search for overdue runs must not read those that are still waiting, however many there are.
DROP INDEX acemq.saga_run_open;
CREATE INDEX saga_run_open ON acemq.saga_run (state, coalesce(waits_until, '-infinity'))
    WHERE state IN ('running', 'compensating', 'unresolved');
