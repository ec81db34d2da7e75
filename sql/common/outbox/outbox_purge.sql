-- Deleting the messages that were published and kept.

-- acemq.outbox_purge: remove published messages that acemq.outbox_retention keeps.
--
--   older_than   published at least so long ago; '0' removes all published ones
--
-- Never touches one that waits or is retired.  Passes over rows that somebody
-- has locked.  Returns how many it removed.
--
--   22023   older_than is negative, infinite or over 100 years
CREATE OR REPLACE FUNCTION acemq.outbox_purge(older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN purged FROM acemq._on_outbox($q$
        WITH gone AS (
            DELETE FROM acemq.outbox WHERE id = ANY (ARRAY(
                SELECT id FROM acemq.outbox WHERE published_at < ($1 #>> '{}')::timestamptz FOR UPDATE SKIP LOCKED))
            RETURNING 1)
        SELECT count(*) FROM gone
        $q$, to_jsonb(clock_timestamp() - acemq._duration('older_than', older_than, 0))) AS r (purged bigint);
END $$;
COMMENT ON FUNCTION acemq.outbox_purge(interval) IS
    'deletes sent messages that have been kept for longer than older_than, and returns how many';
