-- The version, the settings, and the checks of arguments that many functions share.

-- A view, so that a schema-only dump has it and no TRUNCATE loses it.
CREATE VIEW acemq.installation AS SELECT text '@VERSION@' AS version;
COMMENT ON VIEW acemq.installation IS 'the version of the plain SQL install';

BODY version AS $$
BEGIN
    RETURN (SELECT 'no library, SQL ' || i.version FROM acemq.installation i);
END $$;

-- Only a superuser may store a custom setting with ALTER DATABASE.
CREATE TABLE acemq.settings (
    max_attempts          integer NOT NULL DEFAULT 10 CHECK (max_attempts BETWEEN 1 AND 1000000),
    retry_delay           interval NOT NULL DEFAULT '1 s' CHECK (retry_delay BETWEEN '1 ms' AND '1 day'),
    retry_delay_max       interval NOT NULL DEFAULT '5 min' CHECK (retry_delay_max BETWEEN '1 ms' AND '1 day'),
    outbox_retention      interval NOT NULL DEFAULT '0' CHECK (outbox_retention BETWEEN '0' AND '3660 days'),
    idempotency_lease     interval NOT NULL DEFAULT '5 min' CHECK (idempotency_lease BETWEEN '1 ms' AND '24 days'),
    idempotency_retention interval NOT NULL DEFAULT '24 h' CHECK (idempotency_retention BETWEEN '1 s' AND '3660 days'),
    max_body_size         integer NOT NULL DEFAULT 15 * 1024 * 1024 CHECK (max_body_size BETWEEN 1024 AND 128 * 1024 * 1024),
    max_headers_size      integer NOT NULL DEFAULT 64 * 1024 CHECK (max_headers_size BETWEEN 1024 AND 112 * 1024),
    claim_check_threshold integer NOT NULL DEFAULT -1 CHECK (claim_check_threshold >= -1),
    origin                text NOT NULL DEFAULT 'acemq@' || current_database() CHECK (octet_length(origin) BETWEEN 1 AND 255),
    lock_seed             bigint NOT NULL DEFAULT hashtextextended(gen_random_uuid()::text, 0),
    only_row              boolean PRIMARY KEY DEFAULT true CHECK (only_row)
);
COMMENT ON TABLE acemq.settings IS 'one row: each column is the extension''s setting of that name, with sizes in bytes';
COMMENT ON COLUMN acemq.settings.lock_seed IS 'keeps other roles from computing the advisory lock of an idempotency key';
INSERT INTO acemq.settings DEFAULT VALUES;

CREATE FUNCTION acemq._settings_keep_row() RETURNS trigger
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
CREATE TRIGGER replace_row BEFORE INSERT ON acemq.settings FOR EACH ROW EXECUTE FUNCTION acemq._settings_keep_row();
CREATE TRIGGER reset_row AFTER TRUNCATE ON acemq.settings EXECUTE FUNCTION acemq._settings_keep_row();

-- A schema-only dump, as test frameworks load it, brings no row.
CREATE FUNCTION acemq._settings(OUT s acemq.settings) LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO s FROM acemq.settings;
    IF NOT FOUND THEN
        INSERT INTO acemq.settings DEFAULT VALUES ON CONFLICT DO NOTHING;
        SELECT * INTO STRICT s FROM acemq.settings;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._settings IS 'internal: the row of acemq.settings';

CREATE FUNCTION acemq._refuse(state text, argument text, problem text, hint text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE USING ERRCODE = state, MESSAGE = format('argument "%s" %s', argument, problem), HINT = hint;
END $$;
COMMENT ON FUNCTION acemq._refuse IS 'internal: raises an error about an argument';

CREATE FUNCTION acemq._require(argument text, value anyelement) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value IS NULL THEN
        PERFORM acemq._refuse('22004', argument, 'must not be null', 'Pass a value, or leave the argument out if it has a default.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require IS 'internal: refuses a null';

CREATE FUNCTION acemq._require_text(argument text, value text, max_chars integer = NULL) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value IS NULL OR value = '' THEN
        PERFORM acemq._require(argument, value), acemq._refuse('22023', argument, 'must not be empty', 'Pass some text.');
    ELSIF length(value) > max_chars THEN
        PERFORM acemq._refuse('22001', argument, 'is too long', format('Use at most %s characters, or a hash.', max_chars));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_text IS 'internal: refuses a null, an empty text and one that is too long';

CREATE FUNCTION acemq._require_at_least(argument text, value integer, minimum integer) RETURNS void LANGUAGE sql AS $$
    SELECT acemq._refuse('22023', argument, format('must be at least %s, not %s', minimum, value), 'Pass a larger number.')
    WHERE value < minimum
$$;
COMMENT ON FUNCTION acemq._require_at_least IS 'internal: refuses a number that is too small';

CREATE FUNCTION acemq._require_near(argument text, value timestamptz) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF abs(extract(epoch FROM value) - extract(epoch FROM clock_timestamp())) > 36525 * 86400.0 THEN
        PERFORM acemq._refuse('22008', argument, 'is out of range', 'Use a finite time at most 100 years away.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_near IS 'internal: refuses a time that is over 100 years away';

CREATE FUNCTION acemq._milliseconds(span interval) RETURNS numeric LANGUAGE sql IMMUTABLE AS $$
    SELECT (extract(epoch FROM span) - extract(year FROM span) * 5.25 * 86400) * 1000
$$;
COMMENT ON FUNCTION acemq._milliseconds IS 'internal: the length of an interval, with 30 days to every month';

CREATE FUNCTION acemq._duration(argument text, value interval, min_ms integer) RETURNS interval LANGUAGE plpgsql AS $$
DECLARE
    ms constant numeric := acemq._milliseconds(value);
BEGIN
    IF ms IS NULL OR ms NOT BETWEEN min_ms AND 36525 * 86400000.0 THEN
        PERFORM acemq._require(argument, value),
                acemq._refuse('22023', argument, 'is out of range', format('Pass an interval between %s ms and 100 years.', min_ms));
    END IF;
    RETURN trunc(ms) * interval '1 ms';
END $$;
COMMENT ON FUNCTION acemq._duration IS 'internal: a checked interval, in whole milliseconds and free of the calendar';

-- Computed, because a rollback would undo a stored name.
CREATE FUNCTION acemq._session_name() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT overlay(overlay(left(encode(sha256(convert_to(concat_ws(' ', pg_backend_pid(), inet_client_addr(), inet_client_port(),
        extract(epoch FROM pg_postmaster_start_time())), 'UTF8')), 'hex'), 32) PLACING '4' FROM 13) PLACING '8' FROM 17)::uuid::text
$$;
COMMENT ON FUNCTION acemq._session_name IS 'internal: a UUID of this session';
