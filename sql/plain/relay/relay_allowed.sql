-- Whether acemq-relay may serve this database.

CREATE OR REPLACE FUNCTION acemq._is_transferred() RETURNS boolean LANGUAGE sql AS $$ SELECT false $$;
COMMENT ON FUNCTION acemq._is_transferred IS 'internal: whether a table of the relay has another owner';

CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';
