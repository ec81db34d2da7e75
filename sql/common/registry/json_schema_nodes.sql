-- Turning the parts of a JSON schema into "nodes", which the compiler and the walker work on.
--
-- The nodes are an array, with the root first.  A node is a part that has the numbers of other nodes
-- in place of its children, so it has no references, and equal parts share one node.  Its "pattern"
-- and "format" are regular expressions.  These keys are added:
--
--   $false     no value fits
--   $regexes   the regular expression for each name in "patternProperties"
--   $tags      the properties that must have one certain value, which tell a union's branches apart
--   $checks    the keywords that the walker checks one by one, in their order

-- Such a schema has no meaning, and checking it would never end.
CREATE OR REPLACE FUNCTION acemq._json_refuse_circles(parts jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    edges    jsonb;
    circular text;
BEGIN
    WITH RECURSIVE in_place (origin, part) AS (
        SELECT * FROM jsonb_each(parts)
        UNION ALL
        SELECT origin, child FROM in_place, acemq._json_children(part)
        WHERE acemq._json_keyword_fact(keyword, 'kind') = 'in place')
    SELECT jsonb_agg(DISTINCT jsonb_build_object('origin', origin, 'target', part ->> '$use'))
    INTO edges FROM in_place WHERE jsonb_exists(part, '$use');

    -- A statement of its own, because PostgreSQL 19 allocates a recursive UNION's hash table for
    -- the estimated rows, and the estimate above would make that gigabytes.
    WITH RECURSIVE uses AS MATERIALIZED (
        SELECT * FROM jsonb_to_recordset(edges) AS edge (origin text, target text)),
    reached (origin, target) AS (
        TABLE uses UNION SELECT r.origin, u.target FROM reached r JOIN uses u ON u.origin = r.target)
    SELECT min(origin) INTO circular FROM reached WHERE origin = target;
    IF circular IS NOT NULL THEN
        PERFORM acemq._json_invalid(circular, 'refers to itself for the same value');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._json_refuse_circles IS
    'internal: raises AQ009 if references lead in a circle without entering a member';

CREATE OR REPLACE FUNCTION acemq._json_followed(parts jsonb, part jsonb) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    WHILE jsonb_exists(part, '$use') LOOP
        part := parts -> (part ->> '$use');
    END LOOP;
    RETURN part;
END $$;
COMMENT ON FUNCTION acemq._json_followed IS 'internal: the part that a reference ends at';

CREATE OR REPLACE FUNCTION acemq._json_with_regexes(node jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    hint constant text := 'Correct it, or write it without back references, flags and scripts.';
    translated record;
BEGIN
    IF jsonb_exists(node, 'format') THEN
        node['format'] := acemq._json_format_fact(node ->> 'format', 'regex');
    END IF;
    IF jsonb_exists(node, 'pattern') THEN
        translated := acemq._json_regex(node ->> 'pattern');
        node := node - 'pattern' || CASE WHEN translated.problem IS NULL
            THEN jsonb_build_object('pattern', translated.regex)
            ELSE acemq._json_unknown(translated.problem, hint) END;
    END IF;
    IF jsonb_exists(node, 'patternProperties') THEN
        SELECT jsonb_object_agg(pattern, regex) AS regexes, min(problem) AS problem INTO translated
        FROM jsonb_object_keys(node -> 'patternProperties') pattern, acemq._json_regex(pattern);
        -- Without one of the patterns, nobody knows which properties are additional.
        node := CASE WHEN translated.problem IS NULL
            THEN node || jsonb_build_object('$regexes', coalesce(translated.regexes, '{}'))
            ELSE node - '{patternProperties, additionalProperties}'::text[]
                 || acemq._json_unknown(translated.problem, hint) END;
    END IF;
    RETURN node;
END $$;
COMMENT ON FUNCTION acemq._json_with_regexes IS 'internal: a node with its patterns translated';

-- `numbers` has the number of each part under its text.
CREATE OR REPLACE FUNCTION acemq._json_node(parts jsonb, numbers jsonb, part jsonb) RETURNS jsonb
    LANGUAGE plpgsql
AS $$
DECLARE
    numbered jsonb;
    tags jsonb;
BEGIN
    IF part = 'false' THEN
        RETURN jsonb '{"$false": true}';
    END IF;
    SELECT jsonb_object_agg(keyword, children) INTO numbered FROM (
        SELECT keyword, CASE acemq._json_keyword_fact(keyword, 'children')
                            WHEN 'map' THEN jsonb_object_agg(name, number)
                            WHEN 'list' THEN jsonb_agg(number ORDER BY length(name), name COLLATE "C")
                            ELSE jsonb_agg(number) -> 0 END AS children
        FROM acemq._json_children(part), jsonb_object_field(numbers, acemq._json_followed(parts, child)::text) number
        GROUP BY keyword) c;

    IF jsonb_exists(part, 'properties') THEN
        SELECT jsonb_build_object('$tags', jsonb_object_agg(name, coalesce(s -> 'const', s #> '{enum, 0}')))
        INTO tags FROM jsonb_each(part -> 'properties') p (name, child), acemq._json_followed(parts, child) s
        WHERE jsonb_exists(s, 'const') OR jsonb_array_length(s -> 'enum') = 1
        HAVING count(*) > 0;
    END IF;
    RETURN acemq._json_with_regexes(
        part - '{$named, $open}'::text[] || coalesce(numbered, '{}') || coalesce(tags, '{}'));
END $$;
COMMENT ON FUNCTION acemq._json_node IS 'internal: the node for a part';

-- An unknown schema lets every value pass.  So a keyword that is harder to satisfy when its children
-- let more pass must go, if it leads to one.  What remains refuses only payloads that are invalid.
CREATE OR REPLACE FUNCTION acemq._json_weakened(nodes jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    doubtful constant jsonb := (
        WITH RECURSIVE edges AS MATERIALIZED (
            SELECT name::integer AS parent, child::integer
            FROM acemq._json_contents(nodes), unnest(acemq._json_child_array(member)) child),
        doubtful (number) AS (
            SELECT name::integer FROM acemq._json_contents(nodes) WHERE jsonb_exists(member, '$unknown')
            UNION SELECT parent FROM edges JOIN doubtful ON child = number)
        SELECT jsonb_agg(number) FROM doubtful);
    node jsonb;
    weakened jsonb[];
BEGIN
    FOR number IN 0 .. jsonb_array_length(nodes) - 1 LOOP
        node := nodes -> number;
        IF doubtful @> to_jsonb(number) THEN
            node := node - ARRAY['unevaluatedItems', 'unevaluatedProperties',
                                 CASE WHEN doubtful @> (node -> 'not') THEN 'not' END,
                                 CASE WHEN doubtful @> (node #> '{if, 0}') THEN 'if' END];
            IF doubtful @> (node -> 'contains') THEN
                node['maxContains'] := 'null';
            END IF;
            IF EXISTS (SELECT FROM jsonb_array_elements(node -> 'oneOf') branch WHERE doubtful @> branch) THEN
                node := jsonb_build_object('anyOf', node -> 'oneOf') || node - 'oneOf';
            END IF;
        END IF;
        weakened[number] := node;
    END LOOP;
    RETURN to_jsonb(weakened);
END $$;
COMMENT ON FUNCTION acemq._json_weakened IS 'internal: nodes without what depends on an unknown schema';

CREATE OR REPLACE FUNCTION acemq._json_first_unknown(nodes jsonb) RETURNS jsonb LANGUAGE sql IMMUTABLE
AS $$ SELECT jsonb_path_query_first(nodes, 'lax $[*]."$unknown"') $$;
COMMENT ON FUNCTION acemq._json_first_unknown IS
    'internal: the problem and the hint for a schema that is checked only in part; null for others';

CREATE OR REPLACE FUNCTION acemq._json_nodes(parts jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
DECLARE
    root jsonb;
    different jsonb[];
    numbers jsonb;
    nodes jsonb;
BEGIN
    PERFORM acemq._json_refuse_circles(parts);
    root := acemq._json_followed(parts, parts -> '#');
    -- They are compared as texts, like the keys of `numbers`, for which 1.0 is not 1.
    WITH RECURSIVE found (part) AS (
        SELECT root::text
        UNION
        SELECT acemq._json_followed(parts, child)::text
        FROM found, unnest(acemq._json_child_array(part::jsonb)) child),
    numbered AS (
        SELECT part, row_number() OVER (ORDER BY part <> root::text, part COLLATE "C") - 1 AS number
        FROM found)
    SELECT array_agg(part::jsonb ORDER BY number), jsonb_object_agg(part, number)
    INTO different, numbers FROM numbered;

    SELECT jsonb_agg(acemq._json_node(parts, numbers, part)) INTO nodes FROM unnest(different) part;
    IF acemq._json_first_unknown(nodes) IS NOT NULL THEN
        nodes := acemq._json_weakened(nodes);
    END IF;
    RETURN jsonb_agg(node || jsonb_build_object('$checks', ARRAY(
               SELECT keyword FROM jsonb_object_keys(node) keyword
               WHERE acemq._json_keyword_fact(keyword, 'kind') IN ('assertion', 'in place', 'trial')
               ORDER BY acemq._json_keyword_fact(keyword, 'position')::integer)))
    FROM jsonb_array_elements(nodes) node;
END $$;
COMMENT ON FUNCTION acemq._json_nodes IS 'internal: the nodes for the parts of a JSON schema';
