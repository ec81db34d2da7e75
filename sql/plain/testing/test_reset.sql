-- Emptying acemq's tables between an application's tests.

CREATE OR REPLACE FUNCTION acemq.test_reset() RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._refuse_if_relaying('test_reset');
    DELETE FROM acemq.outbox;
    DELETE FROM acemq.idempotency;
    DELETE FROM acemq.idempotency_result;
    DELETE FROM acemq.claim_check;
    DELETE FROM acemq.dead_letter;
    DELETE FROM acemq.repair;
    DELETE FROM acemq.state;
    UPDATE acemq.consumer SET moving_from = NULL WHERE moving_from IS NOT NULL;
    UPDATE acemq.consumer SET stopped = NULL, skips = NULL, drain_failures = NULL
    WHERE num_nonnulls(stopped, skips, drain_failures) > 0;
    DELETE FROM acemq.former_queue;
    DELETE FROM acemq.former_consumer;
    DELETE FROM acemq.test_arrival;
$$;
COMMENT ON FUNCTION acemq.test_reset() IS
    'deletes messages, dead letters, idempotency keys, claim checks, revisions and saga runs, but keeps definitions';
