-- A consumer's move to another queue.
--
-- A deploy that gives a consumer another queue adds the old one to moving_from.  The consumer reads the first queue of
-- that list.  When the queue is unbound and empty, core/receiver/move.c calls _consumer_move() to take it off the
-- list.  With an empty list the consumer reads its own queue.  Retries go to that queue from the start.
--
-- If a move from A to B is rolled back halfway, A has the oldest messages and B the next ones.  Binding A again would
-- put the newest behind the oldest, and so ahead of B's.  For an ordered consumer, A therefore stays on the list, and B
-- stands in for it until it is finished: A's bindings are declared for B, with the key "meant_for".

-- ---- stand-ins ----

CREATE OR REPLACE FUNCTION acemq._consumer_moved_back() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF (acemq._open_deploy()).name IS NULL AND (NEW.queue, NEW.moving_from) IS DISTINCT FROM (OLD.queue, OLD.moving_from) THEN
        PERFORM acemq._undo_stand_ins();
        PERFORM acemq._make_stand_ins();
    END IF;
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._consumer_moved_back IS 'internal: the trigger moved_back of acemq.consumer';

-- ---- beginning a move ----

-- Only the broker knows whether the queues are empty, and that can change until the commit.
CREATE OR REPLACE FUNCTION acemq._warn_of_order(message text, is_default_order boolean) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(message,
        'Before this deploy, stop the senders and let the queues drain, the one with the older messages first, until no '
        'key is held either: see acemq.held_messages, and ordering_key in acemq.dead_letters.  Send again '
        'when acemq.topology_wait() has returned.  That is safe, although this warning still appears.'
        || acemq._default_order_hint(is_default_order))
$$;
COMMENT ON FUNCTION acemq._warn_of_order IS 'internal: warns that a deploy can change the order of the messages that wait in queues';

-- `was` has the consumer's predecessors and its own earlier definition, the most recent one last.
CREATE OR REPLACE FUNCTION acemq._begin_move(c acemq.consumer, was jsonb) RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    old acemq.consumer;
    earlier text;
    queues text[] := '{}';  -- the last one gets the new messages so far
BEGIN
    FOR old IN SELECT * FROM jsonb_populate_recordset(NULL::acemq.consumer, was) LOOP
        IF (old.name, old.queue) <> (c.name, c.queue) AND old.idempotency_scope <> c.idempotency_scope AND c.idempotency_key <> 'none'
           -- A stream reader that was told to begin anew is meant to handle messages again.
           AND NOT EXISTS (SELECT FROM acemq.consumer_position WHERE consumer = c.id AND handled IS NULL) THEN
            RETURN NEXT acemq._warn(
                format('consumer "%s" has another idempotency_scope than "%s", so it may handle a message again', c.name, old.name),
                format('If it replaces that consumer, give it the option "idempotency_scope": %s.', to_json(old.idempotency_scope)));
        ELSIF old.queue <> c.queue AND coalesce(c.stream_offset, old.stream_offset) IS NULL
              AND (c.idempotency_key = 'none' OR c.idempotency_key <> old.idempotency_key) AND acemq._is_bound(c.queue) THEN
            RETURN NEXT acemq._warn(
                format('consumer "%s" may handle a message again that reaches both "%s" and "%s"', c.name, old.queue, c.queue),
                'Give it an idempotency_key in an earlier deploy, or stop other senders during this one.');
        ELSIF old.id IS NOT NULL THEN
            -- A predecessor.  The consumer's own earlier definition has no id, and was compared when it was replaced.
            PERFORM acemq._warn_of_changed_keys(c, old);
        END IF;

        -- A merge.  Each queue may have messages that are older than some in the other.
        RETURN QUERY SELECT acemq._warn_of_order(
            format('consumer "%s" finishes queue "%s" before queue "%s", and may handle messages out of order',
                   c.name, queues[cardinality(queues)], old.queue),
            acemq._has_default_order(c))
        WHERE c.ordered_by IS NOT NULL AND coalesce(c.stream_offset, old.stream_offset) IS NULL
          AND old.queue <> queues[cardinality(queues)];

        FOREACH earlier IN ARRAY CASE WHEN old.queue = ANY (old.moving_from) THEN old.moving_from ELSE old.moving_from || old.queue END LOOP
            queues := array_remove(queues, earlier);
            IF earlier = c.queue THEN
                queues := queues || earlier;
            ELSIF coalesce(c.stream_offset, old.stream_offset) IS NOT NULL THEN
                RETURN NEXT acemq._warn(format('consumer "%s" does not finish "%s"', c.name, earlier),
                    'A consumer switches to or from a stream at once.  Let it catch up before such a deploy.');
            ELSIF EXISTS (SELECT FROM acemq.consumer WHERE queue = earlier) THEN
                RETURN NEXT format('it leaves the messages of queue "%s" to the consumer that reads it now', earlier);
                RETURN QUERY SELECT acemq._warn_of_order(
                    format('consumer "%s" leaves queue "%s" unfinished to "%s", so they may handle messages out of order',
                           c.name, earlier, min(name)),
                    acemq._has_default_order(c) OR bool_or(acemq._has_default_order(reader)))
                FROM acemq.consumer reader WHERE queue = earlier HAVING coalesce(c.ordered_by, min(ordered_by)) IS NOT NULL;
            ELSE
                queues := queues || earlier;
                RETURN QUERY SELECT acemq._warn(
                    format('queue "%s" is still bound, and will have no consumer once "%s" has caught up', earlier, c.name),
                    format('Check the spelling of queue "%s" in the definition of the consumer.  If it is right, remove the bindings '
                           'of "%s" from the file, and call acemq.unbind() for those that belong to no deploy.', c.queue, earlier))
                WHERE earlier = old.queue AND acemq._is_bound(earlier);
                -- AMQP removes one binding at a time.  In between, the old queue misses some messages and gets later ones.
                RETURN QUERY SELECT acemq._warn(
                    format('consumer "%s" may swap messages that are sent while the bindings of queue "%s" are removed one by one',
                           c.name, earlier),
                    'Run such a deploy while nothing is sent to that queue, or first replace its bindings by a single one.'
                    || acemq._default_order_hint(acemq._has_default_order(c)))
                FROM acemq.declaration
                WHERE c.ordered_by IS NOT NULL AND earlier = old.queue
                  AND kind = 'binding' AND definition @> jsonb_build_object('queue', earlier, 'bound', false)
                HAVING count(*) > 1;
            END IF;
        END LOOP;
    END LOOP;
    IF c.ordered_by IS NULL OR queues[cardinality(queues)] = c.queue THEN
        queues := array_remove(queues, c.queue);
    END IF;

    IF nullif(queues, '{}') IS DISTINCT FROM c.moving_from THEN
        UPDATE acemq.consumer SET moving_from = nullif(queues, '{}') WHERE name = c.name;
    END IF;
    RETURN QUERY SELECT format('it first finishes "%s"', array_to_string(queues, '", "')) WHERE queues <> '{}';
END
$$;
COMMENT ON FUNCTION acemq._begin_move IS 'internal: sets the queues that a consumer has to finish, and returns notes on that';

-- ---- finishing a queue ----

-- Rows that a relay holds are left alone, since the broker may have them already.
CREATE OR REPLACE FUNCTION acemq._readdress(old_queue text, new_queue text) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    addressed constant text := $q$ exchange = '' AND routing_key = $1 ->> 0 AND published_at IS NULL $q$;
    ids bigint[];
BEGIN
    PERFORM FROM acemq._on_outbox(format('SELECT true FROM acemq.outbox WHERE %s LIMIT 1', addressed), jsonb_build_array(old_queue))
                 AS r (waits boolean);
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    SELECT acemq._outbox_not_fetched(array_agg(id)) INTO ids FROM acemq._on_outbox(format($q$
        SELECT id::bigint FROM acemq.outbox WHERE %s AND (leased_until > clock_timestamp()) IS NOT TRUE
        ORDER BY id LIMIT 10000 FOR NO KEY UPDATE SKIP LOCKED
        $q$, addressed), jsonb_build_array(old_queue)) AS r (id bigint);
    SELECT array_agg(id) INTO ids FROM acemq._on_outbox($q$
        UPDATE acemq.outbox SET routing_key = $1 ->> 0, type = coalesce(type, CASE WHEN properties IS NULL THEN routing_key END)
        WHERE id = ANY (($1 ->> 1)::bigint[]) RETURNING id::bigint
        $q$, jsonb_build_array(new_queue, ids::text)) AS r (id bigint);
    PERFORM acemq._outbox_note(ids, 0, 0, true);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._readdress IS 'internal: readdresses the outbox rows for a queue to another; false if there were none';

-- Called when the first queue of moving_from was seen empty; `generation` is the xmin of the consumer's row at that time.
-- True if no more messages can reach that queue.  With `finish`, it is then taken off the list.  So is a queue that
-- stays bound, because there is no end to wait for.
CREATE OR REPLACE FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms' SET jit = off
AS $$
DECLARE
    c constant acemq.consumer := (SELECT t FROM acemq.consumer t WHERE t.id = _consumer_move.id AND t.xmin::text::bigint = generation);
    old_queue text := c.moving_from[1];
    new_queue constant text := CASE WHEN c.queue = ANY (c.moving_from) THEN c.moving_from[cardinality(c.moving_from)] ELSE c.queue END;
BEGIN
    IF old_queue IS NULL OR NOT acemq._may_become(session_user, c.run_as) THEN
        RETURN false;
    END IF;

    IF EXISTS (SELECT FROM acemq.topology WHERE kind = 'binding' AND state = 'refused' AND definition ->> 'meant_for' = c.queue) THEN
        -- Without its stand-in the queue is never unbound, so give that up.
        old_queue := c.queue;
    ELSIF EXISTS (SELECT FROM acemq.topology WHERE kind = 'binding' AND state <> 'applied'
                                               AND definition @> jsonb_build_object('queue', old_queue, 'bound', false)) THEN
        RETURN false;
    ELSIF (CASE WHEN old_queue <> new_queue THEN acemq._readdress(old_queue, new_queue) END) THEN
        RETURN false;
    ELSIF NOT acemq._is_bound(old_queue)
          -- Another process may have cancelled its subscription and still hold messages.
          AND (NOT finish OR EXISTS (SELECT FROM acemq._all_consumer_stats() s WHERE s.id = c.id AND s.in_flight > 0)) THEN
        RETURN true;
    END IF;

    UPDATE acemq.consumer t SET moving_from = nullif(array_remove(t.moving_from, old_queue), '{}')
    WHERE t.name = (SELECT l.name FROM acemq.consumer l WHERE l.id = c.id AND l.xmin::text::bigint = generation FOR UPDATE SKIP LOCKED);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._consumer_move IS 'internal: whether a moving consumer may leave its old queue; lets it do so';
