-- acemq.outbox_add_many: outbox_add() for each element of an array.  The arrays are paired by
-- position, whatever their subscripts.

CREATE OR REPLACE FUNCTION acemq._check_one_each(argument text, items text[], payloads integer)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF array_ndims(items) > 1 OR cardinality(items) <> payloads THEN
        PERFORM acemq._refuse(
            '22023', argument, format('must have one dimension and %s elements', payloads),
            'Pass one element for each payload.  A null element selects the default.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_one_each IS
    'internal: refuses an array that does not have one element for each payload';

-- The payloads are jsonb, or json for a caller that must keep their bytes.  A single message is
-- cheaper without the bulk path.
CREATE OR REPLACE FUNCTION acemq._add_many(
    exchange text, routing_key text, payloads anyarray, type text, headers jsonb = NULL,
    message_ids text[] = NULL, correlation_id text = NULL, causation_id text = NULL,
    version integer = 1, content_type text = NULL, priority integer = NULL,
    expiration interval = NULL, reply_to text = NULL, persistent boolean = true,
    ordering_keys text[] = NULL, not_before timestamptz = NULL)
RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
    ids text[];
BEGIN
    IF cardinality(payloads) > 1 THEN
        ids := acemq._add_at_once(
            exchange, routing_key, payloads, type, headers, message_ids, correlation_id,
            causation_id, version, content_type, priority, expiration, reply_to, persistent,
            ordering_keys, not_before);
    END IF;
    IF ids IS NULL THEN
        -- src/saga/stall.c looks for our name in the first line of the statement.
        ids := ARRAY(SELECT acemq.outbox_add(
            exchange, routing_key, m.payload, type, headers, m.id, correlation_id, causation_id,
            version, content_type, priority, expiration, reply_to, persistent, m.key, not_before)
        FROM unnest(payloads, message_ids, ordering_keys) WITH ORDINALITY AS m (payload, id, key)
        ORDER BY ordinality);
    END IF;
    RETURN ids;
END $$;
COMMENT ON FUNCTION acemq._add_many IS 'internal: outbox_add_many() for arrays that fit together';

CREATE OR REPLACE FUNCTION acemq.outbox_add_many(
    exchange text, routing_key text, payloads jsonb[],
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_ids text[] DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_keys text[] DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF payloads IS NULL THEN
        PERFORM acemq._refuse(
            '22004', 'payloads', 'must not be null',
            'Pass an empty array for no messages.  ARRAY(SELECT ...) gives one, unlike array_agg().');
    ELSIF array_ndims(payloads) > 1 THEN
        -- Drivers make this of a list of lists, and each inner element would become a message.
        PERFORM acemq._refuse('22023', 'payloads', 'must have one dimension',
                              'Encode each payload as JSON text before you pass the list.');
    END IF;
    PERFORM acemq._check_one_each('message_ids', message_ids, cardinality(payloads)),
            acemq._check_one_each('ordering_keys', ordering_keys, cardinality(payloads));

    RETURN acemq._add_many(
        exchange COLLATE "default", routing_key, payloads, type, headers, message_ids,
        correlation_id, causation_id, version, content_type, priority, expiration, reply_to,
        persistent, ordering_keys, not_before);
END $$;
COMMENT ON FUNCTION acemq.outbox_add_many IS
    'adds a message for each payload, all or none, and returns their ids in order. The options are those of outbox_add(), with an element for each message in message_ids and ordering_keys';
