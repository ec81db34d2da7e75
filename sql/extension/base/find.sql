-- Reading tables as their owner, without waiting for a lock.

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
