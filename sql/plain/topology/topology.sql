-- What sql/common/topology/topology.sql needs from the plain SQL install.

-- Both concern only the background worker.
CREATE OR REPLACE FUNCTION acemq._declaration_repeated() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._declaration_repeated IS 'internal: asks the worker to apply all declarations again';

CREATE OR REPLACE FUNCTION acemq._check_arguments(arguments jsonb) RETURNS void
 STABLE STRICT
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._check_header_names('arguments', arguments);
    IF octet_length(acemq._amqp_table(arguments)) > 4096 THEN
        PERFORM acemq._refuse('54000', 'arguments', 'is too large', 'Use at most 4096 bytes.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_arguments IS 'internal: raises an error unless the value can be sent as AMQP arguments';
