-- Waiting until the declarations are applied.

CREATE OR REPLACE FUNCTION acemq.topology_wait(timeout interval = '10 s') RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    began constant timestamptz := clock_timestamp();
    deadline constant timestamptz := began + acemq._duration('timeout', timeout, 1);
    refused acemq.topology;
BEGIN
    IF EXISTS (SELECT FROM acemq.declaration WHERE acemq._is_uncommitted(xmin)) THEN
        PERFORM acemq._warn('the declarations of this transaction are not applied until it commits',
                            'Call acemq.topology_wait() after the commit.', code => 'active_sql_transaction');
    END IF;
    WHILE EXISTS (SELECT FROM acemq.declaration
                  WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result) AND NOT acemq._is_uncommitted(xmin)) LOOP
        PERFORM acemq._await_relay(began, deadline, 'could not apply the declarations in time');
    END LOOP;
    SELECT * INTO refused FROM acemq.topology WHERE state = 'refused' ORDER BY kind = 'binding', kind, name LIMIT 1;
    IF FOUND THEN
        RAISE SQLSTATE 'AQ006' USING MESSAGE = format('the broker refused %s "%s": %s', refused.kind, refused.name, refused.error),
            HINT = 'Declare it with other values, or call acemq.undeclare().  The relay tries again within a minute.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq.topology_wait IS
    'waits until the broker has applied all committed declarations, and raises an error if it refuses one';
