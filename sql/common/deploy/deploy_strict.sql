-- Warnings, and the setting acemq.deploy_strict, with which a deploy that has any fails.
--
-- While a deploy is open, the setting acemq_deploy.warnings is not empty, and each warning is appended to it, here or in
-- src/base/warning.c.  It is local to the transaction, so rolling back to a savepoint forgets the warnings since.

CREATE OR REPLACE FUNCTION acemq._deploy_is_strict() RETURNS boolean LANGUAGE sql STABLE
    RETURN acemq._switch('acemq.deploy_strict', true);
COMMENT ON FUNCTION acemq._deploy_is_strict IS 'internal: the setting acemq.deploy_strict';

-- The list is part of the message, because many tools print nothing else of an error.
CREATE OR REPLACE FUNCTION acemq._refuse_if_warned(deploy text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    warnings constant text := substring(current_setting('acemq_deploy.warnings', true) FROM E'\n.*');
BEGIN
    IF acemq._deploy_is_strict() AND warnings IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('deploy "%s" has warnings, and acemq.deploy_strict is on:%s', deploy, warnings),
            DETAIL = 'The deploy has changed nothing.',
            HINT = 'Do what the warnings say, and run the file again.  To accept them for one run, put '
                   'SET LOCAL acemq.deploy_strict = off just before acemq.deploy_end().';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._refuse_if_warned IS 'internal: fails a deploy that has warned, if acemq.deploy_strict is on';
