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

-- `mark` is that of the message's key, if the key is confirmed.  As for the relay, a duplicate is one
-- whatever else is wrong with it.
CREATE OR REPLACE FUNCTION acemq._test_endpoint_cause(
    c acemq.consumer, m acemq.message, key text, type text, is_confirmed boolean, mark text)
    RETURNS text LANGUAGE plpgsql
AS $$
BEGIN
    IF acemq._test_deferred_event(c, m) IS NOT NULL THEN
        RETURN 'deferred';
    ELSIF is_confirmed THEN
        RETURN CASE WHEN acemq._id_conflict(mark, type) IS NOT NULL THEN acemq._conflict_cause(mark) END;
    ELSIF m.payload IS NULL AND concat(m.content_type) ~* '^[^;]*[/+]json *(;|$)'
          AND NOT jsonb_exists(m.properties, 'content_encoding') THEN
        RETURN 'undecodable';
    END IF;
    RETURN (acemq._test_refusal(c, m, key)).cause;
END $$;
COMMENT ON FUNCTION acemq._test_endpoint_cause IS
    'internal: the cause for which acemq-relay makes a dead letter of a message without posting it; or null';

-- Nothing tells the database what the route answers, so this takes each request for accepted.  What
-- the relay refuses by itself follows _test_policy().  Nothing is stored.
CREATE OR REPLACE FUNCTION acemq._test_requests(consumer text, messages acemq.message[])
RETURNS TABLE (id text, body text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET timezone = 'UTC'
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    m acemq.message;
    own_key text;
    key_type text;
    stored record;
    marks jsonb := '{}'::jsonb; -- of the keys that the earlier requests would confirm
    lane bigint;
    held_lanes bigint[] := ARRAY[]::bigint[];
    cause text;
    policy record;
    is_spent boolean;
    failures integer := 0;
BEGIN
    FOREACH m IN ARRAY messages LOOP
        CONTINUE WHEN acemq._passes_over(c, m.type, m.routing_key);
        lane := (acemq._test_place(c, m)).lane;
        -- A message whose key is unknown waits for all keys, and all later ones wait behind it.
        IF lane = ANY (held_lanes) OR acemq._test_key_waits(c, m)
           OR lane = -1 AND held_lanes <> '{}' OR lane IS NOT NULL AND -1 = ANY (held_lanes) THEN
            held_lanes := array_remove(held_lanes, lane) || lane;
            CONTINUE;
        END IF;

        own_key := acemq._scoped_key(c.idempotency_scope, acemq._selected_key(c.idempotency_key, m));
        key_type := CASE WHEN c.idempotency_key = 'id' AND m.properties ->> 'type' <> '' THEN m.type END;
        SELECT v.verdict IN ('duplicate', 'reused') OR jsonb_exists(marks, own_key) AS is_confirmed,
               coalesce(v.mark, marks ->> own_key) AS mark INTO stored
        FROM acemq._key_verdicts(ARRAY[own_key], ARRAY[key_type], clock_timestamp()) v;
        cause := acemq._test_endpoint_cause(c, m, own_key, key_type, stored.is_confirmed, stored.mark);

        IF cause IS NULL THEN
            failures := 0;
            IF key_type IS NOT NULL THEN
                marks := jsonb_build_object(own_key, acemq._type_mark(key_type)) || marks;
            END IF;
            -- acemq-relay decodes no Avro.
            RETURN QUERY SELECT * FROM acemq._endpoint_request(
                c.name, own_key, m,
                CASE WHEN starts_with(m.content_type, 'application/vnd.acemq.avro') IS NOT TRUE
                     THEN m.payload::text END);
        ELSE
            policy := acemq._test_policy(c, m, lane, cause);
            failures := failures + policy.counts::integer;
            EXIT WHEN policy.counts AND (policy.awaits_release OR failures >= c.stop_after);
            -- As in _dead_letter_add(), a duplicate and the copy of a discarded message hold no key.
            is_spent := CASE WHEN cause = 'deferred'
                             THEN c.idempotency_key = 'id' AND acemq._id_conflict(stored.mark, key_type) IS NULL
                             ELSE stored.mark = acemq._discard_mark(m.body) END;
            IF policy.holds_key AND (stored.is_confirmed AND is_spent) IS NOT TRUE THEN
                held_lanes := held_lanes || lane;
            END IF;
        END IF;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._test_requests IS
    'internal: the requests that acemq-relay would make of these messages of an endpoint';

CREATE OR REPLACE FUNCTION acemq.test_requests(consumer text) RETURNS TABLE (id text, body text)
    LANGUAGE sql ROWS 10 SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM acemq._test_requests(consumer COLLATE "default", ARRAY(
        SELECT m FROM acemq.test_queue(acemq._test_endpoint_queue(consumer COLLATE "default")) m))
$$;
COMMENT ON FUNCTION acemq.test_requests IS
    'returns the webhook-id and the body that acemq-relay would post for each message in the queue of an endpoint';
