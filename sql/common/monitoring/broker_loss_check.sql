-- What the doctor reports about a replaced broker: see sql/common/topology/broker_loss.sql.

CREATE OR REPLACE FUNCTION acemq._check_broker_loss() RETURNS SETOF acemq._check
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'replaced broker', count = 0,
        coalesce('at ' || example || ' the broker had lost what this database had declared',
                 'the broker has not been found empty'),
        'Messages for named exchanges wait for five minutes, so that all services can bind again.  '
        'Start them, and then call acemq.relay_resume(), which ends that wait, this report and a pause.  '
        'The old broker''s messages are missing, and so are those that any service sent before a queue '
        'was bound again: see docs/operating/maintenance.md#if-the-doctor-reports-a-replaced-broker.  '
        'For each published view, in any service, run CALL acemq.state_send_all(...) without a queue.'
    FROM acemq._find('SELECT found_at::text FROM acemq.broker_loss', VARIADIC ARRAY['broker_loss'])
$$;
COMMENT ON FUNCTION acemq._check_broker_loss IS
    'internal: checks whether a relay has found the broker without the declared objects';
