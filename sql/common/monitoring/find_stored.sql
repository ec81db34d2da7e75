-- The rows of find_message() that stand for a row of a view.
--
-- One key can have millions.  So each function returns the rows that matter most first, and
-- _listed() cuts them off.  `ids` are the spellings of the id, and those that the search has found in
-- the outbox, because a consumer's row may lack the key or correlation id of the sender's.

-- Programs print a UUID in small letters or in capitals, so an id is looked up in both.
CREATE OR REPLACE FUNCTION acemq._id_spellings(id text) RETURNS text[] LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF id COLLATE "C" !~* '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' THEN
        RETURN ARRAY[id];
    END IF;
    RETURN ARRAY(SELECT DISTINCT unnest(ARRAY[id, lower(id COLLATE "C"), upper(id COLLATE "C")]));
END $$;
COMMENT ON FUNCTION acemq._id_spellings IS 'internal: the texts that a message id or correlation id stands for';

-- As in core/message/key_hash.c, a UUID may have capitals, and a whole number may end in ".0".
CREATE OR REPLACE FUNCTION acemq._key_spellings(key text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN CASE WHEN key COLLATE "C" ~* '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$'
                THEN format('^%s$', key)
                WHEN key COLLATE "C" ~ '^-{0,1}(0|[1-9][0-9]{0,80})([.]0+){0,1}$'
                THEN format('^%s([.]0+){0,1}$', split_part(key, '.', 1)) END;
END $$;
COMMENT ON FUNCTION acemq._key_spellings IS
    'internal: a pattern for ~* that matches all spellings of an ordering key; null if it has only one';

-- The planner inlines this, and so finds the indexes on it.  A key can be too long for a B-tree.
CREATE OR REPLACE FUNCTION acemq._folded_key(key text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$
    SELECT lower(regexp_replace(left(key, 100), '[.]0+$', ''))
$$;
COMMENT ON FUNCTION acemq._folded_key IS 'internal: a text that is equal for all spellings of an ordering key';

-- A correlation id gets more rows than a key, because programs may list a whole conversation.
CREATE OR REPLACE FUNCTION acemq._listed(findings acemq._finding[], id text, place text)
    RETURNS acemq._finding[] LANGUAGE plpgsql
AS $$
DECLARE
    spellings constant text := acemq._key_spellings(id);
    is_key constant boolean := EXISTS (
        SELECT FROM unnest(findings) WHERE ordering_key = id OR ordering_key ~* spellings COLLATE "C");
    most constant integer := CASE WHEN is_key THEN 1000 ELSE 10000 END;
    more acemq._finding;
BEGIN
    IF cardinality(findings) <= most THEN
        RETURN findings;
    END IF;
    more.state := 'more';
    more.place := place;
    more.detail := format('only %s of the matching rows are listed', most);
    RETURN findings[1 : most] || more;
END $$;
COMMENT ON FUNCTION acemq._listed IS
    'internal: the first findings of a table, and one of the state "more" if it has others';

-- The unsent messages come first, from the oldest, and then the sent ones, from the newest.
--
-- A consumer's copy has properties and no `mandatory`.  It is a retry unless it is a hop of a routing
-- slip, which has a `reply_to`, or goes to a queue of dead letters.
CREATE OR REPLACE FUNCTION acemq._find_in_outbox(id text) RETURNS SETOF acemq._finding
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT message_id, state,
           CASE WHEN state = 'scheduled' THEN greatest(not_before, ladder_due_at)
                ELSE coalesce(published_at, retired_at, greatest(created_at, not_before)) END,
           CASE exchange WHEN '' THEN 'queue ' || routing_key
                         ELSE format('exchange %s, routing key %s', exchange, routing_key) END,
           nullif(concat_ws('; ', 'the ladder delivers it at ' || ladder_due_at,
                            'attempt ' || nullif(abs(attempts), 0) || ' failed: ' || last_error), ''),
           NULL, ordering_key, NULL,
           CASE WHEN published_at IS NOT NULL THEN 'outbox_sent'
                WHEN retired_at IS NOT NULL THEN 'outbox_retired' ELSE 'outbox_pending' END,
           o.id
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             SELECT id, message_id, exchange, routing_key, ordering_key, attempts, last_error, created_at,
                    not_before, ladder_due_at, retired_at, published_at,
                    properties IS NOT NULL AND num_nonnulls(mandatory, reply_to) = 0 AS is_copy
             FROM acemq.outbox
             WHERE message_id = ANY (%1$L::text[]) OR correlation_id = ANY (%1$L::text[])
                OR ordering_key = %2$L OR ordering_key ~* %3$L
             ORDER BY CASE WHEN published_at IS NULL THEN id ELSE 4611686018427387904 - id END LIMIT 10001
             $q$, acemq._id_spellings(id), id, acemq._key_spellings(id)), 'outbox'))
         AS o (id bigint, message_id text, exchange text, routing_key text, ordering_key text,
               attempts integer, last_error text, created_at timestamptz, not_before timestamptz,
               ladder_due_at timestamptz, retired_at timestamptz, published_at timestamptz, is_copy boolean),
         LATERAL (SELECT CASE
             WHEN published_at IS NOT NULL AND is_copy AND exchange = '' AND routing_key !~ '[.](dlq|parked)$'
             THEN 'retried'
             WHEN published_at IS NOT NULL THEN 'sent'
             WHEN retired_at IS NOT NULL THEN 'retired'
             WHEN greatest(not_before, ladder_due_at) > statement_timestamp() THEN 'scheduled'
             ELSE 'waiting' END) AS s (state)
$$;
COMMENT ON FUNCTION acemq._find_in_outbox IS 'internal: the rows of find_message() that come from the outbox';

-- The dead letters come first, and then the held messages in their order.
CREATE OR REPLACE FUNCTION acemq._find_dead_letters(id text, ids text[]) RETURNS SETOF acemq._finding
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT d.message_id, state, failed_at, 'consumer ' || consumer,
           CASE WHEN state = 'held' THEN concat_ws('; ',
                    concat('held message ', d.id, ' of the key "' || ordering_key || '"'),
                    'due at ' || due_at, CASE WHEN awaits IS NOT NULL THEN 'it waits for a release' END, error)
                WHEN lane IS NOT NULL
                THEN format('dead letter %s holds the key "%s": %s', d.id, ordering_key, error)
                ELSE format('dead letter %s: %s', d.id, error) END,
           consumer, ordering_key, NULL, CASE state WHEN 'held' THEN 'held_messages' ELSE 'dead_letters' END, d.id
    FROM acemq.dead_letter d, LATERAL (SELECT CASE WHEN awaits IS NULL THEN kind ELSE 'held' END) AS s (state)
    WHERE kind <> 'retried' AND d.id = ANY (ARRAY(
        (SELECT r.id FROM acemq.dead_letter r WHERE message_id = ANY ($2) LIMIT 10001)
        UNION ALL
        (SELECT r.id FROM acemq.dead_letter r
         WHERE left(correlation_id, 100) = ANY (ARRAY(SELECT left(unnest(acemq._id_spellings($1)), 100)))
           AND (correlation_id IN (SELECT unnest(acemq._id_spellings($1)))) IS TRUE
         LIMIT 10001)
        UNION ALL
        (SELECT r.id FROM acemq.dead_letter r
         WHERE acemq._folded_key(ordering_key) = (SELECT acemq._folded_key($1 COLLATE "C"))
           AND (ordering_key = $1 OR ordering_key ~* (SELECT acemq._key_spellings($1))) IS TRUE
           AND ordering_key IS NOT NULL
         ORDER BY kind = 'held', r.id LIMIT 1001)))
    ORDER BY kind = 'held', d.id
$$;
COMMENT ON FUNCTION acemq._find_dead_letters IS
    'internal: the rows of find_message() that come from acemq.dead_letters and acemq.held_messages';

-- For a UNION, PostgreSQL 17 and later could read the whole primary key, to get the rows sorted.
CREATE OR REPLACE FUNCTION acemq._find_repairs(id text, ids text[]) RETURNS SETOF acemq._finding
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT DISTINCT ON (at, r.id)
           message_id, action, at, coalesce('consumer ' || consumer, 'queue ' || queue, 'outbox'),
           format('by role "%s"', role) || CASE WHEN login <> role THEN format(' (session user "%s")', login) ELSE '' END,
           consumer, ordering_key, role, 'repairs', r.id
    FROM ((SELECT * FROM acemq.repair
           WHERE left(message_id, 100) = ANY (ARRAY(SELECT left(unnest($2), 100)))
             AND (message_id IN (SELECT unnest($2))) IS TRUE
           LIMIT 10001)
          UNION ALL
          (SELECT * FROM acemq.repair
           WHERE left(correlation_id, 100) = ANY (ARRAY(SELECT left(unnest(acemq._id_spellings($1)), 100)))
             AND (correlation_id IN (SELECT unnest(acemq._id_spellings($1)))) IS TRUE
             AND correlation_id IS DISTINCT FROM message_id
           LIMIT 10001)
          UNION ALL
          (SELECT * FROM acemq.repair
           WHERE acemq._folded_key(ordering_key) = (SELECT acemq._folded_key($1 COLLATE "C"))
             AND (ordering_key = $1 OR ordering_key ~* (SELECT acemq._key_spellings($1))) IS TRUE
             AND ordering_key IS NOT NULL
           LIMIT 1001)) r
    ORDER BY at DESC, r.id DESC
$$;
COMMENT ON FUNCTION acemq._find_repairs IS 'internal: the rows of find_message() that come from acemq.repairs';
