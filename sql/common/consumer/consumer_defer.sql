-- consumer_defer(): the events that a consumer gets, and cannot read yet.  waiting.sql has what becomes
-- of their messages.

-- In a deploy the call is only noted, so that it may stand anywhere in the file.  See _take_deferrals().
CREATE OR REPLACE FUNCTION acemq._consumer_defer(caller acemq._caller, name text, event text)
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c acemq.consumer;
BEGIN
    PERFORM acemq._check_broker_name('name', name), acemq._check_broker_name('event', event);
    IF event COLLATE "C" ~ '(^|[.])[*#]($|[.])' THEN
        PERFORM acemq._refuse('22023', 'event', 'has a wildcard',
                              'Name each type or routing key in a call of its own.');
    END IF;
    IF (acemq._open_deploy()).name IS NOT NULL THEN
        PERFORM acemq._deploy_note('deferral', jsonb_build_array(name, event)::text COLLATE "default");
        RETURN;
    END IF;

    c := acemq._consumer_for_update(caller, name COLLATE "default");
    IF c.mode = 'saga' OR c.handler = 'acemq._state_handle' THEN
        PERFORM acemq._refuse('22023', 'name', 'is the consumer of a saga or a published view',
                              'It gets no events.  To halt it, call acemq.consumer_pause().');
    END IF;
    UPDATE acemq.consumer SET deferred = coalesce(deferred, '{}') || jsonb_build_object(event, true)
    WHERE id = c.id AND jsonb_exists(deferred, event) IS NOT TRUE;
END
$$;
COMMENT ON FUNCTION acemq._consumer_defer IS 'internal: consumer_defer() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.consumer_defer(name text, event text) RETURNS void
    LANGUAGE sql RETURN acemq._consumer_defer(current_user::acemq._caller, name, event);
COMMENT ON FUNCTION acemq.consumer_defer IS
    'lets the messages of a type or routing key wait, until the consumer is defined without this call';

CREATE OR REPLACE FUNCTION acemq._defer_statement(consumer text, event text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._statement('consumer_defer', acemq._literal(consumer), acemq._literal(event))
$$;
COMMENT ON FUNCTION acemq._defer_statement IS 'internal: a call of consumer_defer(), as text';
