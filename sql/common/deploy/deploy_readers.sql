-- What a deploy checks for its stream readers.
--
-- A stream's history belongs to all its readers, also to those that come later.  So only the file that
-- declares the stream removes a binding by omitting it.  A subscriber chooses its messages with the option
-- "events", and one that it has passed over returns only by a rebuild.

CREATE OR REPLACE FUNCTION acemq._confirmation_lines() RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._lines_to_add('If the removal is intended, add for one release, just before acemq.deploy_end()',
                               '{SET LOCAL acemq.deploy_strict = off;}')
$$;
COMMENT ON FUNCTION acemq._confirmation_lines IS
    'internal: the part of a hint that says how a file accepts a change';

-- ---- the option "events" ----

-- An event that the reader has been deferring counts like one that it has named.
CREATE OR REPLACE FUNCTION acemq._warn_of_dropped_events(c acemq.consumer, old acemq.consumer)
    RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('the deploy omits %s from the events of reader "%s", which would pass over those messages',
               acemq._event_list(array_agg(event ORDER BY event)), c.name),
        concat_ws(E'\n  ',
            acemq._lines_to_add('If this is a rollback, make the reader wait for the next release by adding',
                                array_agg(acemq._defer_statement(c.name, event) ORDER BY event)),
            acemq._confirmation_lines()))
    FROM (SELECT unnest(old.events) COLLATE "C" UNION SELECT jsonb_object_keys(old.deferred)) AS e (event)
    WHERE acemq._passes_over(c, event, NULL) HAVING count(*) > 0
$$;
COMMENT ON FUNCTION acemq._warn_of_dropped_events IS
    'internal: warns of the events that a reader has wanted, and would now pass over';

-- A file that defers one of the former events has said that it is a rollback.
CREATE OR REPLACE FUNCTION acemq._warn_of_removed_events(c acemq.consumer, old acemq.consumer)
    RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('the deploy omits the option "events" of reader "%s", whose handler would get every message',
               c.name),
        concat_ws(E'\n  ',
            acemq._lines_to_add(
                'If this is a rollback, add the line for each event that the handler cannot process',
                ARRAY(SELECT acemq._defer_statement(c.name, event) FROM unnest(old.events) event)),
            acemq._confirmation_lines()))
    WHERE c.events IS NULL AND old.events IS NOT NULL
      AND jsonb_exists_any(c.deferred, old.events) IS NOT TRUE
$$;
COMMENT ON FUNCTION acemq._warn_of_removed_events IS
    'internal: warns of a reader that loses the option "events"';

-- `successions` is the result of _succeed().
CREATE OR REPLACE FUNCTION acemq._report_changed_events(successions jsonb) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    SELECT acemq._warn_of_dropped_events(c, old), acemq._warn_of_removed_events(c, old),
           acemq._notice_of_new_events(c, old)
    FROM acemq.consumer c,
         jsonb_populate_recordset(NULL::acemq.consumer, successions -> c.name -> 'was') old
    WHERE c.stream_offset IS NOT NULL AND old.stream_offset IS NOT NULL AND old.queue = c.queue
    ORDER BY c.name, old.name
$$;
COMMENT ON FUNCTION acemq._report_changed_events IS
    'internal: compares the events of the open deploy''s readers with those of their predecessors';

-- ---- bindings ----

-- Each is an unbind that deploy_end() has just made, or a binding that it has returned to another deploy.
-- Only a reader shows that a queue which is declared elsewhere is a stream.
CREATE OR REPLACE FUNCTION acemq._omitted_stream_bindings(this text) RETURNS SETOF acemq.deploy_item
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = on SET jit = off
AS $$
    WITH reader (definition) AS (
        SELECT to_jsonb(c) FROM acemq.consumer c WHERE stream_offset IS NOT NULL
        UNION ALL SELECT consumer FROM acemq.former_consumer
        UNION ALL SELECT before FROM acemq.deploy_item WHERE deploy = this AND kind = 'consumer'),
    shared (stream) AS (
        SELECT definition ->> 'queue' COLLATE "C" FROM reader
        WHERE definition ->> 'stream_offset' IS NOT NULL
        EXCEPT
        SELECT name FROM acemq.declaration WHERE kind = 'queue' AND deploy = this)
    SELECT i.* FROM acemq.deploy_item i JOIN acemq.declaration USING (kind, name)
    WHERE i.deploy = this AND kind = 'binding' AND NOT i.is_named
      AND i.before ->> 'queue' IN (TABLE shared)
$$;
COMMENT ON FUNCTION acemq._omitted_stream_bindings IS
    'internal: the bindings that the open deploy omits, of streams that it does not declare';

-- A reader with the option "events" says itself what it wants, and so does a wider binding in the file.
-- The types behind a wildcard are unknown, so there any deferral counts.
CREATE OR REPLACE FUNCTION acemq._warn_of_unwanted_events(this text, omitted jsonb[]) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = on SET jit = off
AS $$
    WITH still_wanted AS (
        SELECT one FROM acemq._overlapping(omitted, ARRAY(
            SELECT definition FROM acemq.declaration
            WHERE kind = 'binding' AND deploy = this AND definition @> '{"bound": true}'))
        WHERE other -> 'queue' = one -> 'queue'
          AND acemq._binding_demands(other) <@ acemq._binding_demands(one))
    SELECT acemq._warn(
        format('the deploy omits binding "%s"%s, but stream "%s" keeps its bindings, so reader "%s" '
               'still gets those messages',
               min(acemq._binding_name(binding) COLLATE "C"),
               ' and ' || nullif(count(*) - 1, 0) || ' more', c.queue, c.name),
        concat_ws(E'\n  ',
            acemq._lines_to_add('If this is a rollback, make the reader wait for the next release by adding',
                                array_agg(DISTINCT acemq._defer_line(c.name, event))),
            'If the removal is intended, give the reader the option "events", with the types or routing keys that it '
            'handles.'))
    FROM unnest(omitted) binding JOIN acemq.consumer c ON c.queue = binding ->> 'queue',
         acemq._event_of(binding) event
    WHERE c.deploy = this AND c.events IS NULL AND binding NOT IN (TABLE still_wanted)
      AND NOT coalesce(jsonb_exists(c.deferred, event), c.deferred IS NOT NULL)
    GROUP BY c.name, c.queue ORDER BY c.name
$$;
COMMENT ON FUNCTION acemq._warn_of_unwanted_events IS
    'internal: warns of the readers that still get the messages of a binding that their file omits';

CREATE OR REPLACE FUNCTION acemq._spare_stream_bindings(this text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    names text[];
    bindings jsonb[];
BEGIN
    SELECT array_agg(name), array_agg(before) INTO names, bindings
    FROM acemq._omitted_stream_bindings(this);
    IF names IS NULL THEN
        RETURN;
    END IF;
    DELETE FROM acemq.declaration
    WHERE kind = 'binding' AND name = ANY (names) AND definition @> '{"bound": false}';
    PERFORM acemq._warn_of_unwanted_events(this, bindings);
END
$$;
COMMENT ON FUNCTION acemq._spare_stream_bindings IS
    'internal: leaves the omitted bindings of a shared stream in the broker';
