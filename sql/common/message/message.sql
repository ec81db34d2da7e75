-- What a handler takes and what it returns.

COMMENT ON TYPE acemq.ack IS 'a handler''s decision; made by accept(), retry(), postpone(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, postpone, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why it is not accepted; for postpone, the delay in seconds';

CREATE OR REPLACE FUNCTION acemq.accept() RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('accept', NULL)::acemq.ack;
COMMENT ON FUNCTION acemq.accept() IS 'for a handler to return: commit the work and acknowledge the message';

CREATE OR REPLACE FUNCTION acemq.retry(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('retry', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.retry(text) IS 'for a handler to return: roll back and follow the retry policy';

-- The delay travels in the attribute reason: a third attribute would break handlers that build an ack with ROW().
CREATE OR REPLACE FUNCTION acemq.postpone(delay interval) RETURNS acemq.ack
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    seconds constant numeric := extract(epoch FROM delay);
BEGIN
    IF delay IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "delay" must not be null', HINT = 'Pass an interval.';
    ELSIF seconds NOT BETWEEN 0 AND 36525 * 86400.0 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "delay" is out of range',
            HINT = 'Pass an interval between 0 and 100 years.';
    END IF;
    RETURN ROW('postpone'::text, trim_scale(seconds) || ' s');
END $$;
COMMENT ON FUNCTION acemq.postpone(interval) IS
    'for a handler to return: roll back and get the message again after the delay, without spending an attempt';

CREATE OR REPLACE FUNCTION acemq.reject(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('reject', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.reject(text) IS 'for a handler to return: roll back and dead-letter the message now';

CREATE OR REPLACE FUNCTION acemq.park(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('park', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.park(text) IS 'for a handler to return: roll back and park the message, which no retry can help';

CREATE OR REPLACE FUNCTION acemq.make_message(
    payload jsonb, id text DEFAULT gen_random_uuid()::text, type text DEFAULT NULL, version integer DEFAULT 1,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, attempt integer DEFAULT 1,
    first_seen timestamptz DEFAULT clock_timestamp(), origin text DEFAULT NULL, exchange text DEFAULT '',
    routing_key text DEFAULT '', queue text DEFAULT NULL, redelivered boolean DEFAULT false,
    content_type text DEFAULT 'application/json', reply_to text DEFAULT NULL, error text DEFAULT NULL,
    stream_offset bigint DEFAULT NULL, headers jsonb DEFAULT NULL, properties jsonb DEFAULT NULL,
    body bytea DEFAULT NULL
) RETURNS acemq.message
    LANGUAGE sql STABLE PARALLEL SAFE
    RETURN ROW(id, coalesce(type, nullif(routing_key, ''), 'message'), version, coalesce(correlation_id, id),
               causation_id, attempt, first_seen, origin, exchange, routing_key, queue, redelivered, content_type,
               reply_to, error, stream_offset, coalesce(headers, '{}'), coalesce(properties, '{}'),
               coalesce(body, convert_to(payload::text, 'UTF8'), ''), payload)::acemq.message;
COMMENT ON FUNCTION acemq.make_message IS 'builds a message, to call a handler in a test without a broker';

CREATE OR REPLACE FUNCTION acemq._parse_payload(bytes bytea, OUT payload jsonb, OUT problem text)
    LANGUAGE plpgsql
AS $$
DECLARE
    detail text;
BEGIN
    payload := convert_from(bytes, 'UTF8')::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded OR out_of_memory OR feature_not_supported
               OR internal_error THEN
    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
    problem := concat_ws(': ', SQLERRM, nullif(acemq._shortened(detail, 200), ''));
END $$;
COMMENT ON FUNCTION acemq._parse_payload IS 'internal: UTF-8 as JSON, or why it is none';
