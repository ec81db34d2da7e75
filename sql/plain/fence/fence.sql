-- The triggers of acemq.identity, which tells a database from its copies.

CREATE OR REPLACE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.identity SET paused = paused OR NEW.paused WHERE (system_identifier, database) = (NEW.system_identifier, NEW.database);
    IF NOT FOUND THEN
        RETURN NEW;
    END IF;
    -- A restore turns this off.  A dump of this database that has only data must fence it too.
    IF NOT current_setting('row_security')::boolean AND NEW.database <> 0 THEN
        INSERT INTO acemq.identity VALUES (0, 0);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';

CREATE OR REPLACE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    -- A server that preloads the library refuses unknown settings with the prefix acemq.
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('acemq_plain.truncated_identity',
                           ARRAY(SELECT i FROM acemq.identity i)::text, true);
    ELSE
        -- A logical subscriber may have undone the setting.  That leaves it fenced, as the
        -- publisher's row does anyway.
        INSERT INTO acemq.identity SELECT * FROM unnest(
            nullif(current_setting('acemq_plain.truncated_identity'), '')::acemq.identity[]);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';

CREATE OR REPLACE FUNCTION acemq._is_fenced() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN (acemq._fence()).fenced;
END $$;
COMMENT ON FUNCTION acemq._is_fenced IS 'internal: whether this database is a copy';
