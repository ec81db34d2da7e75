-- The fast path of outbox_add_many().  What the messages share is checked once, and one statement
-- inserts them.  If any element could be refused or needs a claim check, this returns null, and the
-- caller adds them one by one.  So the first bad element raises the error, as in single calls.
CREATE OR REPLACE FUNCTION acemq._add_at_once(
    exchange text, routing_key text, payloads anyarray, type text, headers jsonb, message_ids text[],
    correlation_id text, causation_id text, version integer, content_type text, priority integer,
    expiration interval, reply_to text, persistent boolean, ordering_keys text[],
    not_before timestamptz)
RETURNS text[] LANGUAGE plpgsql SET jit = off SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
DECLARE
    s constant acemq.settings := acemq._settings();
    bodies constant bytea[] := ARRAY(SELECT acemq._body(p, NULL) FROM unnest(payloads) p);
    -- least() ignores a null.
    max_size constant integer := least(s.max_body_size, nullif(s.claim_check_threshold, -1) - 1);
    ids text[];
    o acemq.outbox;
    oldest_reader integer;
    added bigint;
    last_id bigint := CASE WHEN pg_trigger_depth() > 0 THEN acemq._save_lastval() END;
BEGIN
    IF content_type COLLATE "C" ILIKE '%charset%' OR EXISTS (
        SELECT FROM unnest(bodies, message_ids, ordering_keys) AS m (body, id, key)
        WHERE m.body IS NULL OR octet_length(m.body) > max_size
           OR octet_length(m.id) NOT BETWEEN 1 AND 255 OR octet_length(m.key) > 255)
    THEN
        RETURN NULL;
    END IF;
    ids := ARRAY(SELECT coalesce(m.id, gen_random_uuid()::text)
                 FROM ROWS FROM (generate_series(1, cardinality(bodies)), unnest(message_ids)) m (n, id));

    -- The id counts toward the size of the headers, so the longest one stands for all.
    o := acemq._message(
        exchange, routing_key, jsonb 'null', type, headers,
        (SELECT id FROM unnest(ids) id ORDER BY octet_length(id) DESC LIMIT 1), correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, NULL,
        not_before);
    o.origin := coalesce(o.origin, s.origin);
    o := acemq._complete_headers(o, s.max_headers_size);
    oldest_reader := acemq._schema_admit(o, bodies);
    o.headers := acemq._with_oldest_reader(o.headers, oldest_reader);

    INSERT INTO acemq.outbox (
        message_id, caller_id, body, ordering_key, created_at, exchange, routing_key, type, headers,
        correlation_id, causation_id, version, content_type, priority, expiration, reply_to,
        persistent, not_before, origin)
    SELECT m.id, m.given_id IS NOT NULL, m.body, m.key, o.created_at, o.exchange, o.routing_key,
           o.type, o.headers, o.correlation_id, o.causation_id, o.version, o.content_type,
           o.priority, o.expiration, o.reply_to, o.persistent, o.not_before, o.origin
    FROM unnest(ids, message_ids, bodies, ordering_keys) WITH ORDINALITY AS m (id, given_id, body, key)
    ORDER BY ordinality
    ON CONFLICT (message_id) WHERE caller_id DO NOTHING;
    GET DIAGNOSTICS added = ROW_COUNT;
    IF added > 0 AND acemq._is_hint_requested() THEN
        PERFORM acemq._send_hint(o.not_before);
    END IF;

    -- A message that was added equals itself, so only those that were left out can warn.
    IF added < cardinality(ids) THEN
        FOR o.message_id, o.body IN SELECT * FROM unnest(message_ids, bodies) LOOP
            PERFORM acemq._warn_unless_repeated(o);
        END LOOP;
    END IF;
    last_id := acemq._restore_lastval(last_id);
    RETURN ids;
END $$;
COMMENT ON FUNCTION acemq._add_at_once IS
    'internal: adds ordinary messages with one INSERT and returns their ids, or adds none and returns null';
