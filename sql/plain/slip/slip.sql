-- What sql/common/slip/slip.sql needs from the plain SQL install.

CREATE OR REPLACE FUNCTION acemq._pipeline_add(
    route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text,
    correlation_id text, causation_id text, version integer, content_type text = NULL, priority integer = NULL,
    expiration interval = NULL, reply_to text = NULL, persistent boolean = NULL, ordering_key text = NULL
) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = force_generic_plan -- see _add()
AS $$
DECLARE
    s constant acemq.settings := acemq._settings();
    run_id constant text := gen_random_uuid();
    o acemq.outbox := acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, NULL, NULL, NULL, NULL, true, NULL, NULL);
BEGIN
    o.origin := coalesce(o.origin, s.origin);
    o.caller_id := false;
    o := acemq._with_inherited_ids(o);
    PERFORM acemq._check_headers(o, s.max_headers_size);
    o.headers := acemq._with_inherited_trace(acemq._with_trace_context(o.headers));
    PERFORM acemq._add_encoded(o, jsonb_build_object('content_type', o.content_type), acemq._wire_headers(o) - 'acemq-routing-slip'
        || jsonb_build_object('x-acemq-route', route, 'x-acemq-route-position', 0, 'x-acemq-route-id', run_id));
    RETURN run_id;
END $$;
COMMENT ON FUNCTION acemq._pipeline_add IS 'internal: adds the first message of a run and returns the run id';
