-- For test_drain(): the ordering key of a message, as in selector_hash() of core/message/selector.c.

-- As core/message/key_hash.c.  A whole number loses ".0", and a UUID its capitals.
CREATE OR REPLACE FUNCTION acemq._test_text_spelling(value text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN value COLLATE "C" ~ '^-0([.]0+){0,1}$' THEN '0'
                WHEN value COLLATE "C" ~ '^-{0,1}(0|[1-9][0-9]*)[.]0+$' THEN split_part(value, '.', 1)
                WHEN value COLLATE "C" ~* '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$'
                THEN lower(value COLLATE "C")
                ELSE value END;
COMMENT ON FUNCTION acemq._test_text_spelling IS 'internal: one spelling for all texts that are the same key';

CREATE OR REPLACE FUNCTION acemq._test_spelling(value jsonb) RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
BEGIN
    CASE jsonb_typeof(value)
    WHEN 'object' THEN
        RETURN (SELECT coalesce(jsonb_object_agg(e.key, acemq._test_spelling(e.value)), '{}')
                FROM jsonb_each(value) e);
    WHEN 'array' THEN
        RETURN (SELECT coalesce(jsonb_agg(acemq._test_spelling(e.item) ORDER BY e.n), '[]')
                FROM jsonb_array_elements(value) WITH ORDINALITY e (item, n));
    WHEN 'number' THEN
        RETURN to_jsonb(trim_scale(value::numeric)::text);
    WHEN 'null' THEN
        RETURN value;
    ELSE
        RETURN to_jsonb(acemq._test_text_spelling(value #>> '{}'));
    END CASE;
END $$;
COMMENT ON FUNCTION acemq._test_spelling IS 'internal: one spelling for all values that are the same key';

CREATE OR REPLACE FUNCTION acemq._test_key_part(part text, m acemq.message) RETURNS jsonb
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    name constant text := substr(part, strpos(part, ':') + 1);
    field jsonb := m.payload;
    step text;
BEGIN
    IF starts_with(part, 'payload:') THEN
        FOREACH step IN ARRAY string_to_array(name, '.') LOOP
            field := field #> ARRAY[step];
            EXIT WHEN field = 'null';
        END LOOP;
        RETURN nullif(field, '""');
    -- A sender's ordering_key may be empty.
    ELSIF starts_with(part, 'header:')
          AND (m.headers -> name = 'null' OR name = 'ordering-key' AND m.headers -> name = '""') THEN
        RETURN m.headers -> name;
    END IF;
    RETURN to_jsonb(acemq._selected_key(part, m));
END $$;
COMMENT ON FUNCTION acemq._test_key_part IS
    'internal: what a message has for one part of an ordering key; null if it lacks the value';

-- The lane is -1 if the key is unknown, and null if the message has none.
CREATE OR REPLACE FUNCTION acemq._test_ordering_key(
    ordered_by text, m acemq.message, OUT lane bigint, OUT ordering_key text, OUT asks_no_order boolean)
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    parts constant text[] := acemq._selector_parts(ordered_by);
    is_labelled constant boolean := acemq._is_json_type(m.content_type);
    fields jsonb[];
BEGIN
    asks_no_order := false;
    IF ordered_by IS NULL THEN
        RETURN;
    END IF;
    IF m.payload IS NULL AND EXISTS (SELECT FROM unnest(parts) p WHERE starts_with(p, 'payload:'))
       AND (is_labelled OR acemq._is_generic_type(m.content_type) AND acemq._is_json_document(m.body))
    THEN
        m.payload := acemq._schema_payload(m.body);
        IF m.payload IS NULL THEN
            lane := -1;
            RETURN;
        END IF;
    END IF;

    fields := ARRAY(SELECT acemq._test_key_part(p.part, m)
                    FROM unnest(parts) WITH ORDINALITY p (part, n) ORDER BY p.n);
    IF array_position(fields, NULL) IS NOT NULL THEN
        asks_no_order := ordered_by = 'header:ordering-key';
    -- Null is a value only beside other parts.
    ELSIF fields = ARRAY['null'::jsonb] THEN
        asks_no_order := true;
    ELSE
        lane := hashtextextended(acemq._test_spelling(to_jsonb(fields))::text, 0);
        SELECT string_agg(coalesce(f.field #>> '{}', 'null'), ', ' ORDER BY f.n) INTO ordering_key
        FROM unnest(fields) WITH ORDINALITY f (field, n);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_ordering_key IS 'internal: the ordering key of a message in a drain, and its hash';

CREATE OR REPLACE FUNCTION acemq._test_asks_no_order(c acemq.consumer, m acemq.message)
    RETURNS boolean LANGUAGE sql STABLE
    RETURN (acemq._test_ordering_key(c.ordered_by, m)).asks_no_order;
COMMENT ON FUNCTION acemq._test_asks_no_order IS
    'internal: whether the key of a message is null, or it lacks the header of the default order';

-- The rows of a real consumer have other hashes, so test_requests() goes by what they show.
CREATE OR REPLACE FUNCTION acemq._test_shown_spelling(ordering_key text) RETURNS text[]
    LANGUAGE sql STABLE STRICT
AS $$
    SELECT ARRAY(SELECT acemq._test_text_spelling(part) FROM string_to_table(ordering_key, ', ') part)
$$;
COMMENT ON FUNCTION acemq._test_shown_spelling IS
    'internal: one spelling for the values of the column ordering_key that are the same key';
