-- The option "events": which messages a stream reader handles.  It passes over the others, which
-- only move its position.

-- The names are sorted, so that their order in the call does not make it another definition.
CREATE OR REPLACE FUNCTION acemq._checked_events(given jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    hint constant text := 'Pass a JSON array of types or routing keys, such as ["order.placed"].';
    events text[];
BEGIN
    PERFORM acemq._consumer_require(jsonb_typeof(given) = 'array', 'events', given, hint);
    PERFORM acemq._consumer_require(given <> '[]', 'events', given,
        'Name at least one type or routing key.  To handle all messages, leave the option out.');
    PERFORM acemq._consumer_require(jsonb_typeof(event) = 'string', 'events', given, hint)
    FROM jsonb_array_elements(given) event;

    events := ARRAY(SELECT DISTINCT jsonb_array_elements_text(given) COLLATE "C" ORDER BY 1);
    PERFORM acemq._check_event_name('events', event) FROM unnest(events) event;
    RETURN to_jsonb(events);
END
$$;
COMMENT ON FUNCTION acemq._checked_events IS
    'internal: checks the option "events", and returns it as it is stored';

CREATE OR REPLACE FUNCTION acemq._event_list(events text[]) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('"%s"', array_to_string(events[1:5], '", "'))
           || CASE WHEN cardinality(events) > 5 THEN format(' and %s more', cardinality(events) - 5)
                   ELSE '' END
$$;
COMMENT ON FUNCTION acemq._event_list IS 'internal: the first few of these events, for a message';

-- `old` is the reader whose position `c` continues.
CREATE OR REPLACE FUNCTION acemq._notice_of_new_events(c acemq.consumer, old acemq.consumer)
    RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._notice(
        format('reader "%s" now handles only %s', c.name, acemq._event_list(c.events)),
        'It passes over all other messages, and only a rebuild can bring those back.')
    WHERE old.events IS NULL AND c.events IS NOT NULL;

    SELECT acemq._notice(
        format('reader "%s" now also handles %s, from its present position on', c.name,
               acemq._event_list(array_agg(event))),
        'It has passed over the earlier ones.  If you need them, rebuild: see docs/consumers/streams.md.')
    FROM unnest(c.events) event WHERE acemq._passes_over(old, event, NULL) HAVING count(*) > 0;
$$;
COMMENT ON FUNCTION acemq._notice_of_new_events IS
    'internal: says what it means that an existing reader gets the option "events", or another name in it';
