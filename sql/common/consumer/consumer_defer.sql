-- consumer_defer(): the events that a consumer gets, and cannot read yet.  waiting.sql has what becomes
-- of their messages.

-- A name is compared byte by byte, so one with a slip of the hand would match no message.
CREATE OR REPLACE FUNCTION acemq._event_name_fault(event text, OUT problem text, OUT hint text)
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    -- These match bytes of UTF-8 in hexadecimal, which is the same in every database encoding.
    spaces constant text := '(20|c2a0|e2808[0-9ab]|e280a[89f]|e38080|efbbbf)';
    quotes constant text := '(22|27|60|e2809[89acde]|c2ab|c2bb)';
    bytes constant text := encode(convert_to(event, 'UTF8'), 'hex');
BEGIN
    IF bytes ~ '^(..)*([01].|7f|c2[89].)' THEN
        problem := 'has a control character';
        hint := 'Remove it.  It may be the carriage return of a Windows file.';
    ELSIF bytes ~ format('^%s|%1$s$', spaces) THEN
        problem := 'begins or ends with white space';
        hint := 'Pass the type or routing key exactly as the messages have it.';
    ELSIF bytes ~ format('^%s.*%1$s$', quotes) THEN
        problem := 'is enclosed in quotes';
        hint := 'Pass the type or routing key without them.';
    ELSIF event COLLATE "C" ~ '([*]|(^|[.])#)($|[.])' THEN
        problem := 'has a wildcard';
        hint := 'Wildcards are not supported.  Name each type or routing key separately.';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._event_name_fault IS
    'internal: why a text cannot be meant as one type or routing key; nulls if it can';

CREATE OR REPLACE FUNCTION acemq._check_event_name(argument text, event text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    fault record;
BEGIN
    PERFORM acemq._check_broker_name(argument, event);
    fault := acemq._event_name_fault(event);
    IF fault.problem IS NOT NULL THEN
        PERFORM acemq._refuse('22023', argument, fault.problem, fault.hint);
    ELSIF strpos(event COLLATE "C", ',') > 0 THEN
        RAISE NOTICE 'the event "%" has a comma, and counts as one name', event
            USING HINT = 'If you meant several events, name each one separately.';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._check_event_name IS
    'internal: raises an error unless the text can be meant as one type or routing key';

-- In a deploy the call is only noted, so that it may stand anywhere in the file.  See _take_deferrals().
CREATE OR REPLACE FUNCTION acemq._consumer_defer(caller acemq._caller, name text, event text)
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c acemq.consumer;
BEGIN
    PERFORM acemq._check_broker_name('name', name), acemq._check_event_name('event', event COLLATE "default");
    IF (acemq._open_deploy()).name IS NOT NULL THEN
        PERFORM acemq._deploy_note('deferral', jsonb_build_array(name, event)::text COLLATE "default");
        RETURN;
    END IF;

    c := acemq._consumer_for_update(caller, name COLLATE "default");
    IF c.mode = 'saga' OR c.handler = 'acemq._state_handle' THEN
        PERFORM acemq._refuse('22023', 'name', 'is the consumer of a saga or a published view',
                              'It has no events that could be deferred.  To stop it, call acemq.consumer_pause().');
    END IF;
    UPDATE acemq.consumer SET deferred = coalesce(deferred, '{}') || jsonb_build_object(event, true)
    WHERE id = c.id AND jsonb_exists(deferred, event) IS NOT TRUE;
END
$$;
COMMENT ON FUNCTION acemq._consumer_defer IS 'internal: consumer_defer() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.consumer_defer(name text, event text) RETURNS void
    LANGUAGE sql RETURN acemq._consumer_defer(current_user::acemq._caller, name, event);
COMMENT ON FUNCTION acemq.consumer_defer IS
    'makes the messages of a type or routing key wait instead of reaching the handler, until the '
    'consumer is defined without this call';

CREATE OR REPLACE FUNCTION acemq._defer_statement(consumer text, event text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._statement('consumer_defer', acemq._literal(consumer), acemq._literal(event))
$$;
COMMENT ON FUNCTION acemq._defer_statement IS 'internal: a call of consumer_defer(), as text';
