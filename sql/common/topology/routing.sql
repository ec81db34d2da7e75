-- To which queues RabbitMQ would route a message, by the declarations of this database.

-- With a dot after each word, "#" can stand for no word at all.  An empty key has no words.
CREATE OR REPLACE FUNCTION acemq._topic_matches(pattern text, routing_key text) RETURNS boolean
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat(nullif(routing_key, '') || '.') COLLATE "C" ~ acemq._topic_regex(pattern)
$$;
COMMENT ON FUNCTION acemq._topic_matches IS 'internal: whether a binding of a topic exchange matches a routing key';

-- An argument that is null is not sent to the broker.  Those that begin with "x-" count only for
-- "all-with-x" and "any-with-x".
CREATE OR REPLACE FUNCTION acemq._compared_headers(arguments jsonb) RETURNS TABLE (key text, value jsonb)
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT * FROM jsonb_each(arguments - 'x-match')
    WHERE value <> 'null' AND (key NOT LIKE 'x-%' OR arguments ->> 'x-match' LIKE '%-with-x')
$$;
COMMENT ON FUNCTION acemq._compared_headers IS
    'internal: the arguments of a binding that a headers exchange compares with a message';

CREATE OR REPLACE FUNCTION acemq._headers_match(arguments jsonb, headers jsonb) RETURNS boolean
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN arguments ->> 'x-match' LIKE 'any%' THEN coalesce(bool_or(is_equal), false)
                ELSE coalesce(bool_and(is_equal), true) END
    FROM (SELECT headers -> key IS NOT DISTINCT FROM value
          FROM acemq._compared_headers(arguments)) AS compared (is_equal)
$$;
COMMENT ON FUNCTION acemq._headers_match IS 'internal: whether a binding of a headers exchange matches a message';

-- An exchange that another service declares is taken for a topic exchange, which routes plain keys as a direct one does.
CREATE OR REPLACE FUNCTION acemq._exchange_targets(source text, routing_keys text[], headers jsonb)
RETURNS TABLE (queue text, destination text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    declared constant jsonb := (SELECT definition FROM acemq.declaration WHERE kind = 'exchange' AND name = source);
    type constant text := coalesce(declared ->> 'type', CASE source
        WHEN 'amq.direct' THEN 'direct' WHEN 'amq.fanout' THEN 'fanout' WHEN 'amq.headers' THEN 'headers'
        WHEN 'amq.match' THEN 'headers' ELSE 'topic' END);
BEGIN
    RETURN QUERY
    SELECT definition ->> 'queue', definition ->> 'destination' FROM acemq.declaration
    WHERE CASE WHEN kind <> 'binding' OR definition ->> 'exchange' <> source OR definition ->> 'bound' = 'false' THEN false
               WHEN type = 'direct' THEN definition ->> 'routing_key' = ANY (routing_keys)
               WHEN type = 'topic'
               THEN EXISTS (SELECT FROM unnest(routing_keys) key WHERE acemq._topic_matches(definition ->> 'routing_key', key))
               WHEN type = 'headers' THEN acemq._headers_match(definition -> 'arguments', headers)
               ELSE type = 'fanout' END;
    IF NOT FOUND THEN
        RETURN QUERY SELECT NULL, declared -> 'arguments' ->> 'alternate-exchange';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._exchange_targets IS 'internal: the queues and exchanges to which one exchange passes a message';

CREATE OR REPLACE FUNCTION acemq._routed_queues(exchange text, routing_key text, headers jsonb) RETURNS text[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    routing_keys constant text[] := routing_key || ARRAY(
        SELECT key #>> '{}' FROM jsonb_path_query(jsonb_build_array(headers -> 'CC', headers -> 'BCC'), '$[*][*]') key
        WHERE jsonb_typeof(key) = 'string');
BEGIN
    IF exchange = '' THEN
        RETURN routing_keys;
    END IF;
    -- UNION ends a cycle of exchanges, and gives each queue one copy.
    RETURN ARRAY(
        WITH RECURSIVE reached (queue, destination) AS (
            SELECT NULL::text, exchange
            UNION SELECT t.* FROM reached r, acemq._exchange_targets(r.destination, routing_keys, headers) t
                  WHERE r.destination IS NOT NULL)
        SELECT queue FROM reached WHERE queue IS NOT NULL);
END $$;
COMMENT ON FUNCTION acemq._routed_queues IS 'internal: the queues that a message would reach';
