-- The database's side of core/receiver/prefetch.c.

-- An ordered consumer has one subscription, where others have one for each call at a time.  Under the
-- default order most messages may have no key, so that subscription takes as many as those would.
CREATE OR REPLACE FUNCTION acemq._subscription_prefetch(prefetch bigint, concurrency bigint, ordered_by text)
    RETURNS integer LANGUAGE sql IMMUTABLE
    RETURN least(CASE ordered_by WHEN 'header:ordering-key' THEN prefetch * concurrency ELSE prefetch END, 20000);
COMMENT ON FUNCTION acemq._subscription_prefetch IS 'internal: the prefetch of each subscription of a consumer';

-- The result is the consumer's prefetch, or more if the previous subscription to its queue may have
-- requeued more.  It is 0 if the consumer has changed.  `most_requeued` is a bound on that number
-- which the receiver knows, such as the length of the queue.
CREATE OR REPLACE FUNCTION acemq._consumer_prefetch(id uuid, generation bigint, most_requeued bigint)
RETURNS integer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer :=
        (SELECT t FROM acemq.consumer t WHERE t.id = $1 AND t.xmin::text::bigint = generation);
    source constant text := coalesce(c.moving_from[1], c.queue);
    previous constant integer :=
        coalesce((SELECT prefetch FROM acemq.queue_prefetch WHERE queue = source), 0);
    wanted constant integer := acemq._subscription_prefetch(c.prefetch, c.concurrency, c.ordered_by);
    chosen constant integer := greatest(wanted, least(previous, most_requeued));
BEGIN
    IF chosen <> previous THEN
        INSERT INTO acemq.queue_prefetch VALUES (source, chosen)
        ON CONFLICT (queue) DO UPDATE SET prefetch = chosen;
    END IF;
    RETURN chosen;
END
$$;
COMMENT ON FUNCTION acemq._consumer_prefetch IS
    'internal: chooses and records the prefetch with which an ordered consumer subscribes';
