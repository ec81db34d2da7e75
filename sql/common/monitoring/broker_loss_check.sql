-- What the doctor reports about a replaced broker: see sql/common/topology/broker_loss.sql.

CREATE OR REPLACE FUNCTION acemq._check_broker_loss() RETURNS SETOF acemq._check
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'replaced broker', count = 0,
        coalesce('at ' || example || ' the broker had none of the exchanges and queues that this '
                 'database had declared', 'the broker has not been found empty'),
        'Sending goes on, but the old broker''s messages are missing, and so are those that any service '
        'sent before a queue was bound again.  Start all services, and compare their data: see '
        'docs/how-to/operating.md#if-the-doctor-reports-a-replaced-broker.  '
        'For each published view, in any service, run CALL acemq.state_send_all(...) without a queue.  '
        'Then call acemq.relay_resume() to clear this report; that also ends a pause.'
    FROM acemq._find('SELECT found_at::text FROM acemq.broker_loss', VARIADIC ARRAY['broker_loss'])
$$;
COMMENT ON FUNCTION acemq._check_broker_loss IS
    'internal: checks whether a relay has found the broker without the declared objects';
