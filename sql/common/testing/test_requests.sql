-- acemq.test_requests(): what acemq-relay would post to an endpoint, for a framework's test client.

CREATE OR REPLACE FUNCTION acemq._test_endpoint_queue(consumer text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c acemq.consumer;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_requests');
    c := acemq._test_consumer(consumer);
    PERFORM acemq._consumer_require(acemq._is_endpoint(c.handler), 'consumer', consumer,
                                    'Name a consumer whose handler is acemq.endpoint.');
    RETURN c.queue;
END $$;
COMMENT ON FUNCTION acemq._test_endpoint_queue IS 'internal: the queue of an endpoint';

-- acemq-relay decodes no Avro.
CREATE OR REPLACE FUNCTION acemq._test_request(
    consumer text, m acemq.message, OUT id text, OUT body text)
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET timezone = 'UTC'
AS $$
    SELECT request.* FROM acemq._test_consumer(consumer) c, acemq._endpoint_request(
        c.name, acemq._scoped_key(c.idempotency_scope, acemq._test_key(c.idempotency_key, m)), m,
        CASE WHEN starts_with(m.content_type, 'application/vnd.acemq.avro') IS NOT TRUE
             THEN m.payload::text END) request
    WHERE NOT acemq._test_key_waits(c, m)
$$;
COMMENT ON FUNCTION acemq._test_request IS 'internal: the request for one message of an endpoint; null while its key is held';

CREATE OR REPLACE FUNCTION acemq.test_requests(consumer text) RETURNS TABLE (id text, body text)
    LANGUAGE sql ROWS 10 SET search_path = pg_catalog, pg_temp
AS $$
    SELECT request.id, request.body
    FROM acemq.test_queue(acemq._test_endpoint_queue(consumer COLLATE "default")) m,
         acemq._test_request(consumer COLLATE "default", m) request
    WHERE request.body IS NOT NULL
$$;
COMMENT ON FUNCTION acemq.test_requests IS
    'returns the webhook-id and the body that acemq-relay would post for each message in the queue of an endpoint';
