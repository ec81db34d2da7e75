-- The state that outlives a definition.
--
-- When a deploy removes a consumer or a saga, its state becomes a row of acemq.former_consumer: the pause, the queues
-- that it had to finish, its stream position, and the versions of the saga.  Dead letters, idempotency keys and finished
-- runs stay in their own tables.  The row belongs to the role that the consumer ran as.  It lasts until a consumer
-- inherits it (successor.sql), the saga is defined again, or somebody drops it.

CREATE OR REPLACE VIEW acemq.former_consumers AS
SELECT f.id, f.name, f.run_as, c.queue, c.handler, c.idempotency_scope, c.deploy, f.removed_at, c.paused, c.moving_from,
       (f.stream_state ->> 'handled')::bigint AS stream_position, f.saga_name AS saga
FROM acemq.former_consumer f,
     pg_catalog.jsonb_to_record(f.consumer)
     AS c (queue text, handler text, idempotency_scope text, deploy text, paused boolean, moving_from text[]);
COMMENT ON VIEW acemq.former_consumers IS 'the consumers and sagas that a deploy has removed, with the state that is kept for their return';
COMMENT ON COLUMN acemq.former_consumers.id IS 'the argument of former_consumer_drop()';
COMMENT ON COLUMN acemq.former_consumers.name IS 'of the consumer';
COMMENT ON COLUMN acemq.former_consumers.run_as IS 'the role that it ran as; only a consumer of this role gets the state';
COMMENT ON COLUMN acemq.former_consumers.queue IS 'the queue or stream that it read';
COMMENT ON COLUMN acemq.former_consumers.handler IS 'the function that it called';
COMMENT ON COLUMN acemq.former_consumers.idempotency_scope IS 'the prefix of its idempotency keys';
COMMENT ON COLUMN acemq.former_consumers.deploy IS 'the deploy that it belonged to';
COMMENT ON COLUMN acemq.former_consumers.removed_at IS 'when it was removed';
COMMENT ON COLUMN acemq.former_consumers.paused IS 'whether it was paused';
COMMENT ON COLUMN acemq.former_consumers.moving_from IS 'the earlier queues that it had not finished';
COMMENT ON COLUMN acemq.former_consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.former_consumers.saga IS 'of a saga: the name under which acemq.sagas lists its finished runs';

-- ---- consumers ----

-- Deleting the position waits for a handler that is advancing it, and keeps later ones from committing.
CREATE OR REPLACE FUNCTION acemq._keep_state(c acemq.consumer, has_successor boolean) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1
AS $$
DECLARE
    stream_state jsonb;
BEGIN
    DELETE FROM acemq.consumer_position p WHERE p.consumer = c.id RETURNING to_jsonb(p) INTO stream_state;
    IF has_successor AND stream_state IS NULL THEN
        RETURN;
    END IF;
    c.paused := c.paused AND NOT has_successor;
    DELETE FROM acemq.former_consumer f
    WHERE f.name = c.name AND f.run_as = c.run_as AND f.consumer ->> 'queue' = c.queue AND f.saga_name IS NULL;
    INSERT INTO acemq.former_consumer (name, run_as, consumer, stream_state, has_successor)
    VALUES (c.name, c.run_as, to_jsonb(c), stream_state, has_successor);
END
$$;
COMMENT ON FUNCTION acemq._keep_state IS 'internal: keeps the state of a consumer that is removed, or that leaves its stream';

CREATE OR REPLACE FUNCTION acemq._consumer_removed(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF (acemq._open_deploy()).is_ending THEN
        PERFORM acemq._keep_state(c, has_successor => false);
    ELSE
        PERFORM acemq._notice(format('consumer "%s" is dropped, and %s', c.name, note),
                              'See acemq.held_messages, and ordering_key in acemq.dead_letters.')
        FROM acemq._held_rows_note(c.id) note WHERE note IS NOT NULL;
        -- Only its own positions in other streams.  Another row of its name is not its state, or it would have got it.
        DELETE FROM acemq.former_consumer WHERE name = c.name AND run_as = c.run_as AND has_successor;
        -- A reader's keys go with its position, or a new one of its name would skip the whole stream.
        PERFORM acemq._forget_keys(c.idempotency_scope)
        WHERE c.stream_offset IS NOT NULL AND c.idempotency_key <> 'none'
          AND NOT EXISTS (SELECT FROM acemq.consumer WHERE idempotency_scope = c.idempotency_scope AND name <> c.name);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_removed IS 'internal: keeps the state of a consumer that deploy_end() drops, and deletes it otherwise';

CREATE OR REPLACE FUNCTION acemq._warn_of_kept_state(c acemq.consumer) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN f.run_as <> c.run_as THEN acemq._warn(
        format('consumer "%s" does not get the state that is kept for role "%s"', c.name, f.run_as),
        format('To get it, drop the consumer, define it with "run_as": %s, and change the role afterwards.  '
               'Otherwise delete the state: see acemq.former_consumers.', to_json(f.run_as)))
    ELSE acemq._warn(
        format('consumer "%s" does not get the state that is kept for "%s", which had its %s but another queue and handler',
               c.name, f.name, CASE WHEN f.name = c.name THEN 'name' ELSE 'idempotency_scope' END),
        format('To get it, drop the consumer, and first define it with queue "%s" or handler %s.  Otherwise delete the state: %s',
               f.consumer ->> 'queue', f.consumer ->> 'handler', acemq._statement('former_consumer_drop', acemq._literal(f.id::text)))) END
    FROM acemq.former_consumer f
    WHERE CASE WHEN f.name <> c.name AND f.consumer ->> 'idempotency_scope' IS DISTINCT FROM nullif(c.idempotency_scope, '') THEN false
               WHEN f.run_as <> c.run_as THEN NOT EXISTS (SELECT FROM acemq.former_consumer WHERE name = c.name AND run_as = c.run_as)
               ELSE NOT (f.has_successor OR acemq._is_same_consumer(c, jsonb_populate_record(NULL::acemq.consumer, f.consumer))) END
$$;
COMMENT ON FUNCTION acemq._warn_of_kept_state IS 'internal: warns of kept state that shares only a name or a scope with a new consumer';

CREATE OR REPLACE FUNCTION acemq._warn_of_kept_queue(c acemq.consumer, is_new boolean) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn_of_foreign_messages(c.name, f.name, c.queue) FROM acemq.former_consumer f
    WHERE CASE WHEN f.consumer ->> 'queue' = c.queue OR jsonb_exists(f.consumer -> 'moving_from', c.queue)
               THEN c.stream_offset IS NULL AND NOT f.has_successor AND f.consumer ->> 'handler' <> c.handler
                    AND NOT (is_new AND acemq._is_same_consumer(c, jsonb_populate_record(NULL::acemq.consumer, f.consumer))) END
$$;
COMMENT ON FUNCTION acemq._warn_of_kept_queue IS 'internal: warns that a consumer gets the queue of another one that was removed earlier';

CREATE OR REPLACE FUNCTION acemq._consumer_added(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    -- Whoever has the consumer "saga:NAME" sees the runs of that name, and their keys would count for its own.
    FOR f IN SELECT * FROM acemq.former_consumer WHERE 'saga:' || saga_name = c.name FOR UPDATE LOOP
        PERFORM acemq._rename_kept_runs(f, f.saga_name || ' ' || gen_random_uuid()) WHERE f.run_as <> c.run_as OR f.name <> c.name;
    END LOOP;

    PERFORM acemq._warn_of_kept_state(c), acemq._warn_of_kept_queue(c, is_new => true);
    IF c.mode <> 'saga' THEN
        PERFORM acemq._inherit_by_hand(c.name, NULL);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_added IS 'internal: gives a new consumer the state that is kept for it, and warns of the state of others';

-- ---- sagas ----

CREATE OR REPLACE FUNCTION acemq._rename_kept_runs(f acemq.former_consumer, new_name text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    UPDATE acemq.saga_run SET name = new_name WHERE f.saga_name <> new_name AND name = f.saga_name;
    UPDATE acemq.former_consumer SET saga_name = new_name WHERE id = f.id;
$$;
COMMENT ON FUNCTION acemq._rename_kept_runs IS 'internal: gives the finished runs of a removed saga another name';

-- Called when the saga's consumer has just been created.
CREATE OR REPLACE FUNCTION acemq._restore_saga(saga text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    SELECT k.* INTO f FROM acemq.former_consumer k JOIN acemq.consumer c ON c.name = k.name AND c.run_as = k.run_as
    WHERE k.name = 'saga:' || saga AND k.saga_name IS NOT NULL
    ORDER BY k.saga_name = saga DESC, k.removed_at DESC LIMIT 1 FOR UPDATE OF k;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    PERFORM acemq._rename_kept_runs(f, saga);
    INSERT INTO acemq.saga SELECT * FROM jsonb_populate_recordset(NULL::acemq.saga, f.saga_versions);
    PERFORM acemq._inherit_pause(f.name, f.name, is_stated => false) WHERE f.consumer @> '{"paused": true}';
    DELETE FROM acemq.former_consumer WHERE id = f.id;
END
$$;
COMMENT ON FUNCTION acemq._restore_saga IS 'internal: gives a saga that is defined again its versions, its runs and its pause';

-- ---- deleting ----

CREATE OR REPLACE FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._refuse('22004', 'id', 'must not be null', 'Pass an id from the view acemq.former_consumers.');
    END IF;
    DELETE FROM acemq.former_consumer t WHERE t.id = _former_consumer_drop.id RETURNING t.* INTO f;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF NOT (acemq._is_operator(caller) OR acemq._may_become(caller, f.run_as::name)) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for former consumer "%s"', f.name),
            HINT = format('You need the privilege set operator, or must be able to SET ROLE to "%s".', f.run_as);
    END IF;
    DELETE FROM acemq.saga_run WHERE f.saga_name IS NOT NULL AND name = f.saga_name;
    PERFORM acemq._forget_keys(f.consumer ->> 'idempotency_scope')
    WHERE f.stream_state IS NOT NULL AND f.consumer ->> 'idempotency_key' <> 'none'
      AND NOT EXISTS (SELECT FROM acemq.consumer WHERE idempotency_scope = f.consumer ->> 'idempotency_scope');
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._former_consumer_drop IS 'internal: former_consumer_drop() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.former_consumer_drop(id uuid) RETURNS boolean
    LANGUAGE sql RETURN acemq._former_consumer_drop(current_user::acemq._caller, id);
COMMENT ON FUNCTION acemq.former_consumer_drop IS
    'deletes a row of acemq.former_consumers, and the finished runs of its saga. Returns false if there is no such row';
