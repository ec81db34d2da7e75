-- What acemq-relay calls of sql/common/consumer/consumer_prefetch.sql.

CREATE OR REPLACE FUNCTION acemq._consume_prefetch(id uuid, generation bigint, most_requeued bigint)
RETURNS integer
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET lock_timeout = '100ms'
AS $$
BEGIN
    RETURN acemq._consumer_prefetch((acemq._consumer_own(id)).id, generation, most_requeued);
END $$;
COMMENT ON FUNCTION acemq._consume_prefetch IS
    'internal: _consumer_prefetch() for a consumer of this login';
