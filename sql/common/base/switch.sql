-- Without the library, PostgreSQL accepts any text for a setting, and RESET leaves an empty one.
CREATE OR REPLACE FUNCTION acemq._switch(name text, by_default boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    setting constant text := current_setting(name, true);
BEGIN
    RETURN coalesce(nullif(setting, '')::boolean, by_default);
EXCEPTION WHEN invalid_text_representation THEN
    RAISE invalid_parameter_value USING MESSAGE = format('parameter "%s" requires a Boolean value', name),
        DETAIL = format('Its value is "%s".', setting), HINT = 'Set it to on or off.';
END
$$;
COMMENT ON FUNCTION acemq._switch IS 'internal: a Boolean setting that a session makes in both installs';
