-- core/receiver/redelivery.c keeps messages below a delivery limit of 20.  With a lower one, the
-- broker removes the messages that wait behind a stop, and the later ones overtake them.

-- Called when the queue or a consumer of it is defined, whichever comes second.  It does not use
-- _warn(), which would fail a strict deploy of an unchanged file.  A consumer that has not asked for
-- its order gets only a notice, because its file may be older than that default.
CREATE OR REPLACE FUNCTION acemq._warn_of_delivery_limit(queue text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    hint constant text := 'Use a queue whose "x-delivery-limit" is 20 or more, or omit that argument.';
    detail constant text := 'Each stop, pause or restart requeues all prefetched messages.  Beyond the '
                            'limit, the broker dead-letters or drops them, and the later ones go on.';
    message text;
    is_default_order boolean;
BEGIN
    FOR message, is_default_order IN
        SELECT format('consumer "%s" can lose its order, because queue "%s" has a delivery limit of %s',
                      c.name, c.queue, delivery_limit),
               acemq._has_default_order(c)
        FROM acemq.consumer c JOIN acemq.declaration d ON d.kind = 'queue' AND d.name = c.queue,
             jsonb_extract_path(d.definition, 'arguments', 'x-delivery-limit') delivery_limit
        WHERE c.queue = $1 AND c.ordered_by IS NOT NULL AND c.on_error IN ('stop', 'hold')
          AND delivery_limit BETWEEN '0' AND '19'
    LOOP
        IF is_default_order THEN
            RAISE NOTICE USING MESSAGE = message, HINT = hint || acemq._default_order_hint(true), DETAIL = detail;
        ELSE
            RAISE WARNING USING MESSAGE = message, HINT = hint, DETAIL = detail;
        END IF;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_delivery_limit IS
    'internal: warns of a delivery limit that is too low for an ordered consumer that stops';
