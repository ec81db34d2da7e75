-- Saga runs that stall on a fault in the code, and the correlation id of a run.

ALTER TABLE acemq.saga_run ADD problem text, ADD retry_at timestamptz, ADD correlation_id text COLLATE "C";
COMMENT ON COLUMN acemq.saga_run.problem IS 'the error that has stalled the current step; null unless the run is stalled';
COMMENT ON COLUMN acemq.saga_run.retry_at IS 'when a stalled run is next tried; null while its message is under way';
COMMENT ON COLUMN acemq.saga_run.correlation_id IS 'under which the run was started; null: its own id';
COMMENT ON COLUMN acemq.saga_run.uncallable_since IS 'when the current step first stalled';

-- The search for overdue runs must not read those that await no message: they wait, or they are stalled.
DROP INDEX acemq.saga_run_open;
CREATE INDEX saga_run_open ON acemq.saga_run (state, (CASE WHEN retry_at IS NULL THEN coalesce(waits_until, '-infinity') END))
    WHERE state IN ('running', 'compensating', 'unresolved');
CREATE INDEX saga_run_stalled ON acemq.saga_run (name, step_index, retry_at) WHERE problem IS NOT NULL;
CREATE INDEX saga_run_correlation ON acemq.saga_run (correlation_id) WHERE correlation_id IS NOT NULL;

-- An argument has another name.
DROP FUNCTION IF EXISTS acemq._saga_message_failed;
