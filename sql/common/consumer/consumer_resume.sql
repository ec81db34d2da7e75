-- consumer_resume() ends a pause, a stop and the delays of retries, and releases the messages that have
-- become readable.  It is a routine call, so it retries no dead letter.

-- The caller has locked the consumer, and gives its row a new version.
-- After a stop each message gets all its attempts again, like one that has waited in the queue.
CREATE OR REPLACE FUNCTION acemq._resume_held_retries(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    UPDATE acemq.dead_letter
    SET due_at = NULL, attempts = CASE WHEN c.stopped IS NULL THEN attempts ELSE 0 END
    WHERE consumer_id = c.id AND lane IS NOT NULL
      AND (kind = 'held' AND attempts > 0
           AND (c.stopped IS NOT NULL OR due_at > clock_timestamp())) IS TRUE;
END $$;
COMMENT ON FUNCTION acemq._resume_held_retries IS
    'internal: ends the delays of a consumer''s retries that wait in their place';

-- The retry of a message without an ordering key is a copy in the outbox.  Only a consumer's copies
-- have properties and no `mandatory`.  One at its first attempt has only been postponed.
CREATE OR REPLACE FUNCTION acemq._delayed_copies(c acemq.consumer) RETURNS bigint[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    first_attempt constant bytea := acemq._amqp_header('x-acemq-attempt', 'I', int4send(1));
BEGIN
    RETURN array_agg(id) FROM acemq._on_outbox($q$
        SELECT id::bigint FROM acemq.outbox
        WHERE not_before > now() AND retired_at IS NULL AND published_at IS NULL
          AND (exchange = '' AND routing_key = ANY (($1 ->> 'queues')::text[])
               AND not_before > clock_timestamp() AND attempts = 0
               AND num_nonnulls(mandatory, ordering_key) = 0
               AND position(decode($1 ->> 'first', 'hex') IN properties) = 0) IS TRUE
        $q$, jsonb_build_object('queues', (c.moving_from || c.queue)::text,
                                'first', encode(first_attempt, 'hex'))) AS r (id bigint);
END $$;
COMMENT ON FUNCTION acemq._delayed_copies IS
    'internal: the ids of a consumer''s retries that wait in the outbox; null if it has none';

CREATE OR REPLACE FUNCTION acemq._resume_copies(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    ids bigint[];
BEGIN
    SELECT array_agg(id) INTO ids FROM acemq._on_outbox($q$
        UPDATE acemq.outbox SET not_before = clock_timestamp()
        WHERE id = ANY (($1 #>> '{}')::bigint[]) AND (not_before > clock_timestamp()) IS TRUE
        RETURNING id::bigint
        $q$, to_jsonb(coalesce(acemq._delayed_copies(c), '{}')::text)) AS r (id bigint);
    PERFORM acemq._outbox_note(ids, 0, 0, true);
END $$;
COMMENT ON FUNCTION acemq._resume_copies IS
    'internal: ends the delays of a consumer''s retries that wait in the outbox';

CREATE OR REPLACE FUNCTION acemq._consumer_resume(caller acemq._caller, name text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name, or_operator => true);
    dead_letters bigint;
BEGIN
    PERFORM acemq._release_readable(c), acemq._resume_held_retries(c), acemq._resume_copies(c);
    UPDATE acemq.consumer t SET paused = false, stopped = NULL WHERE t.name = c.name;

    dead_letters := (acemq._holders(c.id)).dead_letters;
    IF dead_letters > 0 THEN
        RAISE NOTICE 'consumer "%" still has % dead letter% that hold% an ordering key',
            c.name, dead_letters, CASE WHEN dead_letters > 1 THEN 's' ELSE '' END,
            CASE WHEN dead_letters > 1 THEN '' ELSE 's' END
            USING HINT = 'Resuming a consumer does not retry dead letters.  Find their errors in '
                         'acemq.dead_letter_groups, and retry or discard each group.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._consumer_resume IS 'internal: consumer_resume() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.consumer_resume_effects(name text)
    RETURNS TABLE (retries bigint, released bigint)
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT acemq._require('name', name);
    SELECT coalesce(cardinality(acemq._delayed_copies(c)), 0) + (
               SELECT count(*) FROM acemq.dead_letter d
               WHERE d.consumer_id = c.id AND d.lane IS NOT NULL
                 AND (d.kind = 'held' AND d.attempts > 0 AND d.due_at > clock_timestamp()) IS TRUE),
           (SELECT coalesce(sum(count), 0)::bigint
            FROM (SELECT d.awaits, count(*) FROM acemq.dead_letter d
                  WHERE d.consumer_id = c.id AND d.awaits IS NOT NULL GROUP BY d.awaits OFFSET 0) awaited
            WHERE c.stream_offset IS NULL AND acemq._is_readable(c, awaits::jsonb))
    FROM acemq.consumer c WHERE c.name = $1 COLLATE "C"
$$;
COMMENT ON FUNCTION acemq.consumer_resume_effects IS
    'returns how many delayed retries consumer_resume() would make due, and how many messages that '
    'wait for a release it would deliver';
