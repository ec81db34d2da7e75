-- Warnings.  An open deploy notes them: see sql/common/deploy/deploy_strict.sql.

-- A warning from here fails a deploy.  What cannot lose or repeat a message is for _notice().
CREATE OR REPLACE FUNCTION acemq._warn(message text, hint text, detail text = NULL, code text = '01000') RETURNS text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    noted constant text := current_setting('acemq_deploy.warnings', true);
BEGIN
    IF detail IS NULL THEN
        RAISE WARNING USING MESSAGE = message, HINT = hint, ERRCODE = code;
    ELSE
        RAISE WARNING USING MESSAGE = message, HINT = hint, ERRCODE = code, DETAIL = detail;
    END IF;
    PERFORM set_config('acemq_deploy.warnings', format(E'%s\n- %s.  %s', noted, message, hint), true)
    WHERE noted COLLATE "C" <> '';
    RETURN message;
END
$$;
COMMENT ON FUNCTION acemq._warn IS 'internal: raises a warning, notes it for the open deploy, and returns its message';

CREATE OR REPLACE FUNCTION acemq._notice(message text, hint text, warns boolean = false) RETURNS text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF warns THEN
        RETURN acemq._warn(message, hint);
    END IF;
    RAISE NOTICE USING MESSAGE = message, HINT = hint;
    RETURN message;
END
$$;
COMMENT ON FUNCTION acemq._notice IS
    'internal: raises a notice, which fails no deploy, or else a warning, and returns its message';
