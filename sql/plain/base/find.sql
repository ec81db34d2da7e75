-- Reading tables as their owner, without waiting for a lock.

CREATE OR REPLACE FUNCTION acemq._find(query text, VARIADIC tables text[]) RETURNS TABLE (count bigint, example text)
     STRICT ROWS 1
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN QUERY EXECUTE format('SELECT count(*), min(finding) FROM (%s) AS f (finding)', query);
END $$;
COMMENT ON FUNCTION acemq._find IS 'internal: counts the rows of a query as the tables'' owner, without waiting for a lock';
