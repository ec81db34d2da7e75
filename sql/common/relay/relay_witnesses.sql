-- How acemq-relay reaches sql/common/topology/broker_loss.sql and expected.sql.

CREATE OR REPLACE FUNCTION acemq._relay_witnesses()
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb,
               to_exchange boolean)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
    SELECT * FROM acemq._witness_requests()
$$;
COMMENT ON FUNCTION acemq._relay_witnesses IS
    'internal: the requests that ask the broker whether it still has what was applied to it';

CREATE OR REPLACE FUNCTION acemq._relay_witnesses_gone() RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
    SELECT acemq._relay_check_allowed();
    SELECT acemq._record_broker_loss();
$$;
COMMENT ON FUNCTION acemq._relay_witnesses_gone IS 'internal: notes that the broker has none of the witnesses';

CREATE OR REPLACE FUNCTION acemq._relay_missing(name text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
    SELECT acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    SELECT acemq._record_missing(name);
$$;
COMMENT ON FUNCTION acemq._relay_missing IS 'internal: notes that the broker lacks what a request has expected';
