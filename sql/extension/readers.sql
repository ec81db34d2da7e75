-- What status, metrics and doctor() cannot read in SQL; src/admin/readers.c lists the keys.
--
-- No privilege set has these functions.  Their callers are SECURITY DEFINER, so the grants in the dump of an
-- earlier release suffice.

CREATE OR REPLACE FUNCTION acemq._read_relay() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_relay';
COMMENT ON FUNCTION acemq._read_relay IS 'internal: state, counters and error texts of the relay and the scheduler';

CREATE OR REPLACE FUNCTION acemq._read_counters() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_counters';
COMMENT ON FUNCTION acemq._read_counters IS 'internal: counters with labels, in the arrays targets, series and consumers';

CREATE OR REPLACE FUNCTION acemq._read_setup() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_setup';
COMMENT ON FUNCTION acemq._read_setup IS 'internal: the launcher, the worker''s settings, and whether this database may relay';

CREATE OR REPLACE FUNCTION acemq._url_problem(url text) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_url_problem';
COMMENT ON FUNCTION acemq._url_problem IS 'internal: why a broker URL is invalid, or NULL';

-- Monitoring reads acemq's tables only through this function: it must answer while a migration holds locks, and
-- must not run the index expressions of a transferred table as a superuser.
--
--   query    returns one text per finding, and nothing if the first table is empty
--   tables   all that it reads; write VARIADIC ARRAY[...], so that no overload can match the call better
--
-- Returns no row if one of the tables is locked or missing.
CREATE OR REPLACE FUNCTION acemq._find(query text, VARIADIC tables text[]) RETURNS TABLE (count bigint, example text)
    LANGUAGE c STRICT ROWS 1 SET enable_seqscan = off SET jit = off AS 'MODULE_PATHNAME', 'acemq_find';
COMMENT ON FUNCTION acemq._find IS 'internal: counts the rows of a query as the tables'' owner, without waiting for a lock';
