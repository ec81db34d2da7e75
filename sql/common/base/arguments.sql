-- Checks of arguments that many functions share.

CREATE OR REPLACE FUNCTION acemq._refuse(state text, argument text, problem text, hint text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE USING ERRCODE = state, MESSAGE = format('argument "%s" %s', argument, problem), HINT = hint;
END $$;
COMMENT ON FUNCTION acemq._refuse IS 'internal: raises an error about an argument';

CREATE OR REPLACE FUNCTION acemq._require(argument text, value anyelement) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value IS NULL THEN
        PERFORM acemq._refuse('22004', argument, 'must not be null', 'Pass a value, or leave the argument out if it has a default.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require IS 'internal: refuses a null';

CREATE OR REPLACE FUNCTION acemq._require_text(argument text, value text, max_chars integer = NULL) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value IS NULL OR value COLLATE "C" = '' THEN
        PERFORM acemq._require(argument, value), acemq._refuse('22023', argument, 'must not be empty', 'Pass some text.');
    ELSIF length(value) > max_chars THEN
        PERFORM acemq._refuse('22001', argument, 'is too long', format('Use at most %s characters, or a hash.', max_chars));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_text IS 'internal: refuses a null, an empty text and one that is too long';

CREATE OR REPLACE FUNCTION acemq._require_at_least(argument text, value integer, minimum integer) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF value < minimum THEN
        PERFORM acemq._refuse('22023', argument, format('must be at least %s, not %s', minimum, value), 'Pass a larger number.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_at_least IS 'internal: refuses a number that is too small';

CREATE OR REPLACE FUNCTION acemq._require_one_of(argument text, value text, valid text[]) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    IF (value = ANY (valid)) IS NOT TRUE THEN
        PERFORM acemq._require(argument, value);
        RAISE invalid_parameter_value USING
            MESSAGE = format('unrecognized value for argument "%s": "%s"', argument, value),
            HINT = format('Valid values: "%s".', array_to_string(valid, '", "'));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_one_of IS 'internal: refuses a null, and a text that is not listed';

CREATE OR REPLACE FUNCTION acemq._require_near(argument text, value timestamptz) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF abs(extract(epoch FROM value) - extract(epoch FROM clock_timestamp())) > 36525 * 86400.0 THEN
        PERFORM acemq._refuse('22008', argument, 'is out of range', 'Use a finite time at most 100 years away.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._require_near IS 'internal: refuses a time that is over 100 years away';

CREATE OR REPLACE FUNCTION acemq._milliseconds(span interval) RETURNS numeric LANGUAGE sql IMMUTABLE AS $$
    SELECT (extract(epoch FROM span) - extract(year FROM span) * 5.25 * 86400) * 1000
$$;
COMMENT ON FUNCTION acemq._milliseconds IS 'internal: the length of an interval, with 30 days to every month';

CREATE OR REPLACE FUNCTION acemq._duration(argument text, value interval, min_ms integer) RETURNS interval LANGUAGE plpgsql AS $$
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

-- Most libraries count milliseconds, but PostgreSQL reads a bare number as seconds.
CREATE OR REPLACE FUNCTION acemq._warn_without_unit(label text, written text, large integer = 1000) RETURNS void
    LANGUAGE plpgsql SET intervalstyle = postgres
AS $$
BEGIN
    IF (CASE WHEN written ~ '^ *[+]{0,1}[0-9]{1,12}([.][0-9]*){0,1} *$' THEN written::numeric >= large END) THEN
        PERFORM acemq._warn(format('%s has no unit, so %s means seconds, which is %s', label, written, justify_hours(written::interval)),
                            format('Write "%1$s ms" or "%1$s s".', btrim(written)));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._warn_without_unit IS 'internal: warns of a valid duration that is a large number without a unit';

CREATE OR REPLACE FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean = false, max_bytes integer = 255)
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument),
            HINT = 'Pass a name.';
    ELSIF value COLLATE "C" = '' AND NOT may_be_empty THEN
        RAISE invalid_parameter_value USING MESSAGE = format('argument "%s" must not be empty', argument),
            HINT = 'Pass a name.';
    ELSIF octet_length(convert_to(value, 'UTF8')) > max_bytes THEN
        RAISE string_data_right_truncation USING MESSAGE = format('argument "%s" is too long', argument),
            HINT = format('Use at most %s bytes of UTF-8.', max_bytes);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_broker_name IS 'internal: raises an error unless the value can be a name in the broker';
