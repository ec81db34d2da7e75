-- Adding messages that are to be delivered later.

CREATE OR REPLACE FUNCTION acemq._schedule(due timestamptz, via text, given_type text, o acemq.outbox) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF lower(via COLLATE "C") NOT IN ('outbox', 'ladder') THEN
        PERFORM acemq._refuse('22023', 'via', format('cannot be "%s"', via), 'Use ''outbox'', the default, or ''ladder''.');
    ELSIF lower(via COLLATE "C") = 'ladder' THEN
        IF o.expiration IS NOT NULL THEN
            PERFORM acemq._refuse('22023', 'expiration', 'cannot be given together with via => ''ladder''', 'Leave out via.');
        ELSIF NOT o.persistent THEN
            PERFORM acemq._refuse('22023', 'persistent', 'cannot be false together with via => ''ladder''', 'Leave out via.');
        END IF;
        o.type := CASE WHEN given_type <> '' THEN o.type ELSE 'ScheduledMessage' END;
        o.ladder_due_at := due;
        o.not_before := NULL;
    END IF;
    RETURN acemq._add(o);
END $$;
COMMENT ON FUNCTION acemq._schedule IS 'internal: adds a message that waits for its time in the outbox or on the ladder';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via COLLATE "default", type, acemq._message(
        exchange COLLATE "default", routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via COLLATE "default", type, acemq._message(
        exchange COLLATE "default", routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via COLLATE "default", type, acemq._message(
        exchange COLLATE "default", routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via COLLATE "default", type, acemq._message(
        exchange COLLATE "default", routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (bytea payload, as it is)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (bytea payload, as it is)';
