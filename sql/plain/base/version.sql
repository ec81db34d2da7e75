-- The version of the SQL objects.

CREATE OR REPLACE FUNCTION acemq.version() RETURNS text
     STABLE PARALLEL SAFE
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN (SELECT 'no library, SQL ' || i.version FROM acemq.installation i);
END $$;
COMMENT ON FUNCTION acemq.version() IS 'version of the library and of the SQL objects';
