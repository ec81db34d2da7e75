-- The settings, which are a row of acemq.settings.  This install has no sagas and no directory of payloads.

CREATE OR REPLACE FUNCTION acemq._max_body_size() RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT max_body_size FROM acemq.settings);
END $$;
COMMENT ON FUNCTION acemq._max_body_size IS 'internal: the setting max_body_size in bytes';

CREATE OR REPLACE FUNCTION acemq._relay_settings(
    OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval)
 STABLE
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    stored constant acemq.settings := acemq._settings();
BEGIN
    max_attempts := stored.max_attempts;
    retry_delay := stored.retry_delay;
    retry_delay_max := stored.retry_delay_max;
    outbox_retention := stored.outbox_retention;
END $$;
COMMENT ON FUNCTION acemq._relay_settings IS 'internal: the settings for retries and retention';

CREATE OR REPLACE FUNCTION acemq._retentions() RETURNS TABLE (kind text, retention interval) LANGUAGE sql STABLE AS $$
    SELECT r.* FROM acemq.settings, LATERAL (VALUES
        ('dead_letter', dead_letter_retention), ('claim_check', claim_check_retention), ('repair', repair_retention)) r
$$;
COMMENT ON FUNCTION acemq._retentions IS 'internal: the retention settings; null keeps everything';

CREATE OR REPLACE FUNCTION acemq._has_claim_check_directory() RETURNS boolean LANGUAGE sql STABLE AS $$ SELECT false $$;
COMMENT ON FUNCTION acemq._has_claim_check_directory IS 'internal: whether this session can delete payloads that are files';

CREATE OR REPLACE FUNCTION acemq._settings_keep_row() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        INSERT INTO acemq.settings DEFAULT VALUES;
    ELSE
        DELETE FROM acemq.settings WHERE true;  -- pg-safeupdate demands a WHERE
    END IF;
    RETURN NEW;
END $$;
COMMENT ON FUNCTION acemq._settings_keep_row IS 'internal: a restored row replaces the settings, and TRUNCATE resets them';

-- As check_retention() in src/config/guc.c.
CREATE OR REPLACE FUNCTION acemq._settings_warn() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    seconds float8;
BEGIN
    FOREACH seconds IN ARRAY ARRAY[extract(epoch FROM nullif(NEW.outbox_retention, OLD.outbox_retention)),
                                   extract(epoch FROM nullif(NEW.idempotency_retention, OLD.idempotency_retention)),
                                   extract(epoch FROM nullif(NEW.dead_letter_retention, OLD.dead_letter_retention)),
                                   extract(epoch FROM nullif(NEW.claim_check_retention, OLD.claim_check_retention)),
                                   extract(epoch FROM nullif(NEW.repair_retention, OLD.repair_retention))] LOOP
        IF seconds > 0 AND seconds < 100 AND seconds <> 60 THEN
            RAISE WARNING 'the retention is only % s', seconds USING HINT = format(
                'Ignore this if you meant seconds.  For hours or days, write ''%1$sh'' or ''%1$sd''.',
                seconds);
        END IF;
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._settings_warn IS 'internal: warns of a retention that probably lacks its unit';

-- A schema-only dump, as test frameworks load it, brings no row.
CREATE OR REPLACE FUNCTION acemq._settings(OUT s acemq.settings) LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO s FROM acemq.settings;
    IF NOT FOUND THEN
        INSERT INTO acemq.settings DEFAULT VALUES ON CONFLICT DO NOTHING;
        SELECT * INTO STRICT s FROM acemq.settings;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._settings IS 'internal: the row of acemq.settings';

-- A trigger cannot supply the row, because the UPDATE would not see it.
CREATE OR REPLACE FUNCTION acemq._settings_require_row() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT EXISTS (TABLE acemq.settings) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'table "acemq.settings" has no row',
            DETAIL = 'A schema-only dump does not contain the settings.',
            HINT = 'First run INSERT INTO acemq.settings SELECT WHERE NOT EXISTS (TABLE acemq.settings).';
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._settings_require_row IS 'internal: keeps an UPDATE of the settings from being lost';

-- A server that preloads the library for another database defines these settings here too.  Their defaults, and the
-- values of its configuration file, are meant for the extension and must not override acemq.settings.
CREATE OR REPLACE FUNCTION acemq._session_setting(name text) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    value constant text := nullif(current_setting(name, true), '');
BEGIN
    -- Without the library a setting is a hidden placeholder, which spares the slow view.
    IF value IS NULL OR 'NO_SHOW_ALL' = ANY (pg_settings_get_flags(name)) THEN
        RETURN value;
    END IF;
    RETURN (SELECT value FROM pg_settings s WHERE s.name = $1 AND source NOT IN ('default', 'configuration file', 'command line'));
END $$;
COMMENT ON FUNCTION acemq._session_setting IS 'internal: a setting that was made for this session, role or database, or NULL';

-- A number without a unit has the setting's unit, as in the extension.  A cast would take seconds.
CREATE OR REPLACE FUNCTION acemq._session_interval(name text, default_unit text) RETURNS interval
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    value constant text := acemq._session_setting(name);
BEGIN
    IF value ~* E'^\\s*[+-]{0,1}([0-9]+[.]{0,1}[0-9]*|[.][0-9]+)(e[+-]{0,1}[0-9]+){0,1}\\s*$' THEN
        RETURN (value::numeric || ' ' || default_unit)::interval;
    END IF;
    RETURN value::interval;
END $$;
COMMENT ON FUNCTION acemq._session_interval IS 'internal: a time that the session has SET, or NULL';

CREATE OR REPLACE FUNCTION acemq._interval_setting(name text, default_unit text, stored interval)
    RETURNS interval LANGUAGE plpgsql STABLE
AS $$
DECLARE
    value constant text := current_setting(name, true);
BEGIN
    IF value IS NULL OR value = '' THEN
        RETURN stored;
    END IF;
    -- This is how a preloaded library shows a time.  If the table has the same, as it does by
    -- default, we need not ask the slow pg_settings who has set it.
    IF value ~ '^[0-9]+(ms|s|min|h|d)$' THEN
        IF value::interval = stored THEN
            RETURN stored;
        END IF;
    END IF;
    RETURN coalesce(acemq._session_interval(name, default_unit), stored);
END $$;
COMMENT ON FUNCTION acemq._interval_setting IS
    'internal: the time that the session has SET, or else the stored one';

-- A shortcut for _duration(_interval_setting()), which the planner inlines.  The table's
-- constraints have checked the range.
CREATE OR REPLACE FUNCTION acemq._stored_duration(name text, stored interval) RETURNS interval
    LANGUAGE sql STABLE
AS $$
    SELECT CASE WHEN coalesce(current_setting(name, true), '') = ''
                 AND floor(date_part('epoch', stored)) * interval '1 s' = stored
                THEN date_part('epoch', stored) * interval '1 s' END
$$;
COMMENT ON FUNCTION acemq._stored_duration IS
    'internal: a stored time in seconds, or NULL if it needs rounding or the session may override it';
