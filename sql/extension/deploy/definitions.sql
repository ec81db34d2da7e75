-- The extension's part of sql/common/deploy/definitions.sql.

CREATE OR REPLACE FUNCTION acemq._restore_resumed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._warn_without_definitions(), acemq._carry_over_schemas();
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._restore_resumed IS 'internal: the trigger restore_resumed of acemq.identity';
