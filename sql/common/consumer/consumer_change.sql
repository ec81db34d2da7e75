-- Resuming a consumer, or skipping its message, only if it is still as a person has seen it.

CREATE OR REPLACE FUNCTION acemq._consumer_may_change(
    caller acemq._caller, name text, token text, action text)
    RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('token', token),
            acemq._require_one_of('action', action COLLATE "default", '{resume, skip}');
    PERFORM acemq._consumer_for_update(caller, name COLLATE "default", or_operator => true);
    RETURN EXISTS (SELECT FROM acemq.consumers c
                   WHERE c.name = $2 COLLATE "C" AND c.token = $3 COLLATE "C");
END $$;
COMMENT ON FUNCTION acemq._consumer_may_change IS
    'internal: checks the arguments of consumer_change(), locks the consumer, and compares its token';

-- It runs as its caller, because each install has its own consumer_resume() and consumer_skip().
CREATE OR REPLACE FUNCTION acemq.consumer_change(name text, token text, action text) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF NOT acemq._consumer_may_change(current_user::acemq._caller, name, token, action) THEN
        RETURN false;
    ELSIF action COLLATE "C" = 'resume' THEN
        PERFORM acemq.consumer_resume(name);
    ELSE
        PERFORM acemq.consumer_skip(name);
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq.consumer_change IS
    'resumes a consumer, or skips the message at which it has stopped, if it still has this token. Returns false if it has changed';
