-- What status, metrics and doctor() cannot read in SQL; src/admin/readers.c lists the keys.
--
-- No privilege set has these functions.  Their callers are SECURITY DEFINER.

CREATE OR REPLACE FUNCTION acemq._read_relay() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_relay';
COMMENT ON FUNCTION acemq._read_relay IS 'internal: state, counters and error texts of the relay and the scheduler';

CREATE OR REPLACE FUNCTION acemq._read_setup() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_setup';
COMMENT ON FUNCTION acemq._read_setup IS 'internal: the launcher, the worker''s settings, and whether this database may relay';
