-- What a message inherits from the one being handled, as in src/outbox/outbox_args.c.  Around the call of a handler,
-- the transaction's setting acemq_handler.message is a JSON object with correlation_id, causation_id, traceparent and tracestate.

-- A longer value could push the headers over their limit, and so let a sender make the handler fail.
CREATE OR REPLACE FUNCTION acemq._inherited(key text) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    value constant text := nullif(current_setting('acemq_handler.message', true), '')::jsonb ->> key;
BEGIN
    RETURN CASE WHEN octet_length(value) BETWEEN 1 AND 1024 THEN value END;
END $$;
COMMENT ON FUNCTION acemq._inherited IS 'internal: a value of the message being handled, or null';

CREATE OR REPLACE FUNCTION acemq._with_inherited_ids(INOUT o acemq.outbox) LANGUAGE plpgsql STABLE AS $$
BEGIN
    o.correlation_id := coalesce(o.correlation_id, acemq._inherited('correlation_id'));
    o.causation_id := coalesce(o.causation_id, acemq._inherited('causation_id'));
END $$;
COMMENT ON FUNCTION acemq._with_inherited_ids IS 'internal: fills in the correlation and causation ids that the caller has not given';

-- A tracestate belongs to its traceparent, so headers that have a traceparent inherit neither.
CREATE OR REPLACE FUNCTION acemq._with_inherited_trace(headers jsonb) RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    parent constant text := acemq._inherited('traceparent');
BEGIN
    IF parent IS NULL OR jsonb_exists(headers, 'traceparent') THEN
        RETURN headers;
    END IF;
    RETURN jsonb_strip_nulls(jsonb_build_object('traceparent', parent, 'tracestate', acemq._inherited('tracestate')))
           || coalesce(headers, '{}');
END $$;
COMMENT ON FUNCTION acemq._with_inherited_trace IS 'internal: headers, with the trace context of the message being handled unless they have one';
