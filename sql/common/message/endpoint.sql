-- Endpoints: the consumers whose handler is a route of the application.
--
-- No address is stored.  The column handler has acemq.endpoint and the consumer's name, so that two
-- endpoints count as two handlers.  Otherwise a deploy could take a new endpoint for a renamed one,
-- and give it the other's backlog.  relay_endpoints.sql has what acemq-relay calls.

CREATE OR REPLACE FUNCTION acemq.endpoint(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.endpoint() cannot be called',
        HINT = 'Name it as the handler in acemq.consumer_define().';
END $$;
COMMENT ON FUNCTION acemq.endpoint IS
    'as the handler of a consumer, has acemq-relay post each message to a route of your application';

-- bgworker/receiver/definitions.c has the same test.
CREATE OR REPLACE FUNCTION acemq._is_endpoint(handler text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$
    SELECT pg_catalog.starts_with(handler COLLATE "C", 'acemq.endpoint.')
$$;
COMMENT ON FUNCTION acemq._is_endpoint IS 'internal: whether a stored handler is an endpoint';

-- Applications fail for a while more often than functions do.  These attempts take 13 hours.
CREATE OR REPLACE FUNCTION acemq._endpoint_defaults(is_endpoint boolean) RETURNS jsonb
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT CASE WHEN is_endpoint
                THEN jsonb '{"max_attempts": 25, "retry_delay_max": "1 h", "dead_letters": "table"}'
                ELSE jsonb '{}' END
$$;
COMMENT ON FUNCTION acemq._endpoint_defaults IS
    'internal: the defaults in which an endpoint differs from _consumer_defaults()';

-- `key` is the stored one.  In a test, a message without a key gets a random one here, as it does
-- from acemq-relay.  `payload` is JSON, and is passed on as it was sent: jsonb would spell out a
-- number such as 1e100000.  json_build_object() takes twice as long as this, because it looks up the
-- type of each name and value.
CREATE OR REPLACE FUNCTION acemq._endpoint_request(
    consumer text, key text, m acemq.message, payload text, OUT id text, OUT body text)
    LANGUAGE plpgsql
AS $$
BEGIN
    key := coalesce(key, acemq._scoped_key(consumer, gen_random_uuid()::text));
    id := left(encode(sha256(convert_to(key, 'UTF8')), 'hex'), 32);
    body := format(
        '{"consumer":%s,"key":%s,"id":%s,"type":%s,"version":%s,'
        '"correlation_id":%s,"causation_id":%s,'
        '"attempt":%s,"first_seen":%s,'
        '"origin":%s,"exchange":%s,'
        '"routing_key":%s,"queue":%s,'
        '"redelivered":%s,"content_type":%s,'
        '"reply_to":%s,"error":%s,'
        '"stream_offset":%s,"headers":%s,'
        '"properties":%s,"body":%s,"payload":%s}',
        to_json(consumer), to_json(key), coalesce(to_json(m.id), 'null'),
        coalesce(to_json(m.type), 'null'), coalesce(m.version::text, 'null'),
        coalesce(to_json(m.correlation_id), 'null'), coalesce(to_json(m.causation_id), 'null'),
        coalesce(m.attempt::text, 'null'), coalesce(to_json(m.first_seen), 'null'),
        coalesce(to_json(m.origin), 'null'), coalesce(to_json(m.exchange), 'null'),
        coalesce(to_json(m.routing_key), 'null'), coalesce(to_json(m.queue), 'null'),
        coalesce(m.redelivered::text, 'null'), coalesce(to_json(m.content_type), 'null'),
        coalesce(to_json(m.reply_to), 'null'), coalesce(to_json(m.error), 'null'),
        coalesce(m.stream_offset::text, 'null'), coalesce(m.headers::text, 'null'),
        coalesce(m.properties::text, 'null'),
        CASE WHEN payload IS NULL AND m.body IS NOT NULL
             THEN '"' || replace(encode(m.body, 'base64'), E'\n', '') || '"' ELSE 'null' END,
        coalesce(payload, 'null'));
END $$;
COMMENT ON FUNCTION acemq._endpoint_request IS 'internal: the webhook-id and the body of a request';
