-- consumer_define(): create a consumer or replace its definition, with the options as a JSON object.

CREATE OR REPLACE FUNCTION acemq._consumer_given_options(options jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    known constant text[] := ARRAY(SELECT jsonb_object_keys(acemq._consumer_defaults('', false)) COLLATE "C" ORDER BY 1);
    option text;
    value jsonb;
BEGIN
    -- PHP encodes an empty map as [], and many drivers a missing one as JSON null.
    options := coalesce(nullif(nullif(options, 'null'), '[]'), '{}');
    PERFORM acemq._consumer_require(jsonb_typeof(options) = 'object', 'options', options,
                                    'Pass a JSON object, such as {"max_attempts": 3, "timeout": "10 s"}.');
    FOR option, value IN SELECT * FROM jsonb_each(options) LOOP
        IF option <> ALL (known) THEN
            RAISE invalid_parameter_value USING
                MESSAGE = format('unrecognized key in argument "options": "%s"', acemq._shortened(option, 100)),
                HINT = format('Valid keys: %s.', array_to_string(known, ', '));
        ELSIF option = 'events' AND value <> 'null' THEN
            options := options || jsonb_build_object(option, acemq._checked_events(value));
            CONTINUE;
        END IF;
        PERFORM acemq._consumer_require(jsonb_typeof(value) NOT IN ('object', 'array'), option, value,
                                        'Use a string, a number or a boolean.');
        BEGIN
            PERFORM jsonb_populate_record(NULL::acemq.consumer, jsonb_build_object(option, value));
        EXCEPTION WHEN data_exception THEN
            PERFORM acemq._consumer_require(false, option, value #>> '{}', format('Use a value of type %s.', atttypid::regtype))
            FROM pg_attribute WHERE attrelid = 'acemq.consumer'::regclass AND attname = option;
        END;
        IF option IN ('timeout', 'retry_delay', 'retry_delay_max', 'give_up_after') THEN
            PERFORM acemq._warn_without_unit(format('option "%s"', option), value #>> '{}',
                                             CASE option WHEN 'retry_delay' THEN 100 ELSE 1000 END);
        END IF;
    END LOOP;
    RETURN jsonb_strip_nulls(options);
END
$$;
COMMENT ON FUNCTION acemq._consumer_given_options IS 'internal: checks the keys and types of options, and drops those that are null';

CREATE OR REPLACE FUNCTION acemq._consumer_define(caller acemq._caller, name text, queue text, handler regproc, options jsonb)
RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c acemq.consumer := acemq._consumer_new(caller, name, queue, handler, acemq._consumer_given_options(options));
    existing acemq.consumer;
BEGIN
    -- Another queue would strand a saga's runs.  The trigger keep_for_saga refuses the other modes for its consumer.
    PERFORM acemq._consumer_require(c.mode <> 'saga', 'mode', c.mode, 'Define a saga with acemq.saga_define().');
    PERFORM acemq._consumer_check_no_view(name), acemq._deploy_note('consumer', name);
    IF acemq._consumer_insert(c) THEN
        RETURN;
    END IF;
    existing := acemq._consumer_for_update(caller, name);
    c := acemq._consumer_in_place_of(c, existing);
    -- A deploy replaces them at its end: see _take_deferrals().
    IF (acemq._open_deploy()).name IS NULL THEN
        c.deferred := NULL;
    END IF;
    IF c IS NOT DISTINCT FROM existing THEN
        RETURN;
    END IF;
    -- deploy_end() works the move out in full.  This covers a deploy's file that runs with autocommit.
    IF c.deploy IS NOT NULL AND c.queue <> existing.queue AND coalesce(c.stream_offset, existing.stream_offset) IS NULL THEN
        c.moving_from := array_remove(array_remove(c.moving_from, c.queue), existing.queue) || existing.queue;
    END IF;
    PERFORM acemq._notice_of_new_defaults(c, existing)
    WHERE existing.given_options IS NULL
       OR c.stream_offset IS NOT NULL AND 'dead_letters' <> ALL (existing.given_options);
    -- A deploy does this at its end, when it knows the predecessors.
    PERFORM acemq._notice_of_new_events(c, existing)
    WHERE (acemq._open_deploy()).name IS NULL AND c.queue = existing.queue;
    PERFORM acemq._consumer_update(c);
    PERFORM acemq._warn_of_kept_queue(c, is_new => false) WHERE c.queue <> existing.queue;

    -- A position is only valid in the stream that it was reached in.  A deploy keeps it for a rollback.
    IF c.stream_offset IS NULL OR c.queue <> existing.queue THEN
        PERFORM acemq._keep_state(existing, has_successor => true) WHERE c.deploy IS NOT NULL;
        DELETE FROM acemq.consumer_position WHERE consumer = c.id;
        PERFORM acemq._inherit_by_hand(name, to_jsonb(existing));
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_define IS 'internal: consumer_define() on behalf of the caller';
