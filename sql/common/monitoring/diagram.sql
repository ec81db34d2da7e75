-- acemq.diagram(): topology, consumers and sagas as a Mermaid flowchart.

-- Mermaid reads Markdown, HTML and some keywords even between quotes.  Only letters, digits and the separators inside
-- a word are safe, so other ASCII characters become entity codes.  Control characters are shown as in JSON.
CREATE OR REPLACE FUNCTION acemq._mermaid_text(name text) RETURNS text
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT string_agg(CASE
        WHEN ascii(piece) > 127 THEN piece
        WHEN piece ~ '^[A-Za-z0-9]' THEN regexp_replace(piece, '(www)[.]', E'\\1#46;', 'gi')
        WHEN ascii(piece) < 32 THEN '#92;' || substr(trim(to_json(piece)::text, '"'), 2)
        ELSE format('#%s;', ascii(piece)) END, '' ORDER BY n)
    FROM regexp_matches(name COLLATE "C", '([A-Za-z0-9]+([._-][A-Za-z0-9]+)*|.)', 'g') WITH ORDINALITY AS m (match, n),
         unnest(match[1:1]) piece
$$;
COMMENT ON FUNCTION acemq._mermaid_text IS 'internal: a name as literal text in a Mermaid label';

-- A node is an array of its kind, its name and, for a step, its saga.
CREATE OR REPLACE FUNCTION acemq._diagram_edges() RETURNS TABLE (source text[], target text[], label text, problem text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH steps AS (
        SELECT name AS saga, n, step, ARRAY['step', step ->> 'name', name] AS node
        FROM (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC) latest,
             jsonb_array_elements(steps) WITH ORDINALITY AS s (step, n))
    SELECT ARRAY['exchange', exchange],
           CASE WHEN queue IS NULL THEN ARRAY['exchange', destination] ELSE ARRAY['queue', queue] END,
           acemq._mermaid_text(routing_key), CASE state WHEN 'refused' THEN state END
    FROM acemq.topology,
         jsonb_to_record(definition) AS b (exchange text, queue text, destination text, routing_key text, bound boolean)
    WHERE kind = 'binding' AND (bound OR state = 'refused')
    UNION ALL
    SELECT ARRAY['queue', queue], ARRAY['consumer', name], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT ARRAY['consumer', name], ARRAY['function', handler], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT lag(node, 1, ARRAY['saga', saga]) OVER (PARTITION BY saga ORDER BY n), node, NULL, NULL FROM steps
    UNION ALL
    SELECT node, CASE WHEN jsonb_typeof(call) = 'string' THEN ARRAY['function', call #>> '{}']
                      WHEN call ->> 'exchange' <> '' THEN ARRAY['exchange', call ->> 'exchange']
                      ELSE ARRAY['queue', call ->> 'routing_key'] END,
           concat_ws('<br>', field, CASE WHEN call ->> 'exchange' <> '' THEN acemq._mermaid_text(call ->> 'routing_key') END),
           NULL
    FROM steps, jsonb_each(step) AS f (field, call) WHERE field IN ('action', 'compensation') AND call <> 'null'
$$;
COMMENT ON FUNCTION acemq._diagram_edges IS 'internal: the arrows of diagram()';

-- A saga's node stands for its own queue and consumer too.
CREATE OR REPLACE FUNCTION acemq._diagram_nodes() RETURNS TABLE (node text[], note text, is_problem boolean)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH consumers AS (
        SELECT *, CASE mode WHEN 'saga' THEN ARRAY['saga', substring(name FROM '^saga:(.*)')]
                            ELSE ARRAY['consumer', name] END AS node
        FROM acemq.consumers)
    SELECT coalesce(c.node, ARRAY[kind, t.name]), nullif(t.state, 'applied'), t.state = 'refused'
    FROM acemq.topology t LEFT JOIN consumers c ON kind = 'queue' AND c.queue = t.name AND c.mode = 'saga'
    WHERE kind <> 'binding'
    UNION ALL
    SELECT node, CASE WHEN state <> 'consuming' THEN state WHEN problem IS NOT NULL THEN 'has a problem' END,
           problem IS NOT NULL
    FROM consumers
    UNION ALL
    SELECT ARRAY['saga', name], count(*) || ' unresolved', true FROM acemq.saga_run WHERE state = 'unresolved' GROUP BY name
$$;
COMMENT ON FUNCTION acemq._diagram_nodes IS 'internal: the nodes of diagram() that have a state';

CREATE OR REPLACE FUNCTION acemq.diagram() RETURNS text
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = off
AS $$
    WITH edges AS (SELECT * FROM acemq._diagram_edges()),
    nodes AS (
        SELECT node, row_number() OVER (ORDER BY node COLLATE "C") AS id, bool_or(is_problem) AS is_problem,
               concat_ws('<br>', concat(node[1], ' ', acemq._mermaid_text(node[2])),
                         string_agg(note, ', ' ORDER BY note)) AS label
        FROM (SELECT * FROM acemq._diagram_nodes()
              UNION ALL SELECT source, NULL, false FROM edges
              UNION ALL SELECT target, NULL, false FROM edges) mentions
        GROUP BY node),
    links AS (
        SELECT row_number() OVER (ORDER BY s.id, t.id, e.label COLLATE "C") - 1 AS id, s.id AS source, t.id AS target,
               nullif(concat_ws('<br>', e.label, problem), '') AS label, problem
        FROM edges e JOIN nodes s ON s.node = source JOIN nodes t ON t.node = target)
    SELECT concat_ws(E'\n    ', 'flowchart LR', string_agg(line, E'\n    ' ORDER BY part, id))
    FROM (SELECT 1, id, format(CASE node[1] WHEN 'exchange' THEN 'n%s{{"%s"}}' WHEN 'queue' THEN 'n%s[("%s")]'
                                            WHEN 'function' THEN 'n%s[["%s"]]' ELSE 'n%s("%s")' END, id, label) FROM nodes
          UNION ALL SELECT 2, id, format('n%s -->%s n%s', source, '|"' || label || '"|', target) FROM links
          UNION ALL SELECT 3, id, format('style n%s fill:#fdd,stroke:#c00,color:#000', id) FROM nodes WHERE is_problem
          UNION ALL SELECT 4, id, format('linkStyle %s stroke:#c00', id) FROM links WHERE problem IS NOT NULL
         ) AS lines (part, id, line)
$$;
COMMENT ON FUNCTION acemq.diagram IS
    'returns a Mermaid flowchart of the exchanges, bindings, queues, consumers, handlers and sagas, with problems in red';
