-- Its result gains columns.  The view acemq.consumers depends on it until it is replaced, so the
-- function gets a name under which placeholders.sql drops it.
DO $$
BEGIN
    IF pg_catalog.to_regprocedure('acemq._consumer_stats()') IS NOT NULL THEN
        ALTER FUNCTION acemq._consumer_stats() RENAME TO _set_aside_consumer_stats;
    END IF;
END
$$;
