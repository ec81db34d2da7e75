-- The version and the settings.

CREATE OR REPLACE FUNCTION acemq.version() RETURNS text
     STABLE PARALLEL SAFE
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN (SELECT 'no library, SQL ' || i.version FROM acemq.installation i);
END $$;
COMMENT ON FUNCTION acemq.version() IS 'version of the library and of the SQL objects';

CREATE OR REPLACE FUNCTION acemq._settings_keep_row() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        INSERT INTO acemq.settings DEFAULT VALUES;
    ELSE
        DELETE FROM acemq.settings;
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
                                   extract(epoch FROM nullif(NEW.claim_check_retention, OLD.claim_check_retention))] LOOP
        IF seconds > 0 AND seconds < 100 THEN
            PERFORM acemq._warn(format('the retention is only %s s', seconds),
                format('A number without a unit means seconds.  Write ''%1$sh'' or ''%1$sd'' for hours or days.', seconds));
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
