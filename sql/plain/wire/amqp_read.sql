-- Messages of outbox_add_raw() and pipeline_start() have their headers only in encoded form.  The next three functions
-- read what amqp_write.sql writes.

CREATE OR REPLACE FUNCTION acemq._amqp_read_integer(encoded bytea, start integer, size integer) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT ('x' || lpad(encode(substr(encoded, start, size), 'hex'), 16, '0'))::bit(64)::bigint
$$;
COMMENT ON FUNCTION acemq._amqp_read_integer IS 'internal: a big-endian number, which is signed only if it has eight bytes';

CREATE OR REPLACE FUNCTION acemq._amqp_read_table(encoded bytea, is_array boolean = false) RETURNS jsonb
LANGUAGE plpgsql SET extra_float_digits = 1 AS $$
DECLARE
    result jsonb := CASE WHEN is_array THEN '[]' ELSE '{}' END;
    at integer := 1;
    name text;
    kind text;
    size integer;
    number bigint;
    value jsonb;
BEGIN
    WHILE at <= octet_length(encoded) LOOP
        IF NOT is_array THEN
            size := acemq._amqp_read_integer(encoded, at, 1);
            name := convert_from(substr(encoded, at + 1, size), 'UTF8');
            at := at + 1 + size;
        END IF;
        kind := chr(get_byte(encoded, at - 1));
        size := CASE WHEN kind = 'V' THEN 0 WHEN kind = 't' THEN 1 WHEN kind IN ('l', 'd') THEN 8 ELSE 4 END;
        number := acemq._amqp_read_integer(encoded, at + 1, size);
        at := at + 1 + size;
        value := CASE kind
            WHEN 'S' THEN to_jsonb(convert_from(substr(encoded, at, number::integer), 'UTF8'))
            WHEN 'F' THEN acemq._amqp_read_table(substr(encoded, at, number::integer))
            WHEN 'A' THEN acemq._amqp_read_table(substr(encoded, at, number::integer), true)
            WHEN 'V' THEN 'null'
            WHEN 't' THEN to_jsonb(number <> 0)
            -- IEEE 754: a sign, 11 bits of exponent, and 52 bits of mantissa after an implied 1.  Adding 0.0 keeps 1.0 from becoming 1.
            WHEN 'd' THEN to_jsonb(0.0 + (CASE WHEN number < 0 THEN -1 ELSE 1 END
                * ((number & 4503599627370495) + least((number >> 52) & 2047, 1) * 4503599627370496)
                * float8 '2' ^ (greatest((number >> 52) & 2047, 1) - 1075))::text::numeric)
            ELSE to_jsonb(number) END;
        at := at + CASE WHEN kind IN ('S', 'F', 'A') THEN number ELSE 0 END;
        result := result || CASE WHEN is_array THEN jsonb_build_array(value) ELSE jsonb_build_object(name, value) END;
    END LOOP;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._amqp_read_table IS 'internal: the contents of an AMQP table or array as JSON';

CREATE OR REPLACE FUNCTION acemq._amqp_read_properties(encoded bytea, OUT properties jsonb, OUT headers jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    flags bigint := acemq._amqp_read_integer(encoded, 1, 2);
    at integer := 3;
    name text;
    size integer;
    number bigint;
BEGIN
    properties := '{}';
    headers := '{}';
    FOREACH name IN ARRAY '{content_type, content_encoding, headers, delivery_mode, priority, correlation_id, reply_to,
                            expiration, message_id, timestamp, type, user_id, app_id, cluster_id}'::text[] LOOP
        flags := flags << 1;
        CONTINUE WHEN flags & 65536 = 0;
        size := CASE name WHEN 'headers' THEN 4 WHEN 'timestamp' THEN 8 ELSE 1 END;
        number := acemq._amqp_read_integer(encoded, at, size);
        at := at + size;
        IF name IN ('delivery_mode', 'priority', 'timestamp') THEN
            properties := properties || jsonb_build_object(name, number);
            CONTINUE;
        ELSIF name = 'headers' THEN
            headers := acemq._amqp_read_table(substr(encoded, at, number::integer));
        ELSE
            properties := properties || jsonb_build_object(name, convert_from(substr(encoded, at, number::integer), 'UTF8'));
        END IF;
        at := at + number;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._amqp_read_properties IS 'internal: encoded AMQP properties, and the headers among them, as JSON';
