-- The keywords that give schemas to the items or properties of a value.
--
-- A member that no path decides is not checked here.  It becomes a question, which json_schema_walk.sql
-- answers before the value is judged again.  json_schema_judge.sql explains the arguments.

-- The planner inlines this and the next function.
CREATE OR REPLACE FUNCTION acemq._json_item_nodes(node jsonb, v jsonb)
    RETURNS TABLE (index integer, member jsonb, keyword text, number integer) LANGUAGE sql IMMUTABLE
AS $$
    SELECT n - 1, item, CASE WHEN n <= prefix THEN 'prefixItems' ELSE 'items' END,
           CASE WHEN n <= prefix THEN (node -> 'prefixItems' -> n - 1)::integer ELSE other_items END
    FROM (SELECT jsonb_array_length(node -> 'prefixItems'), (node -> 'items')::integer
          OFFSET 0) once (prefix, other_items),
         LATERAL (SELECT jsonb_array_elements(v), generate_series(1, jsonb_array_length(v))) a (item, n)
    OFFSET 0  -- or each use of a column would compute it again
$$;
COMMENT ON FUNCTION acemq._json_item_nodes IS 'internal: each item with its node, which may be null';

CREATE OR REPLACE FUNCTION acemq._json_property_nodes(node jsonb, v jsonb)
    RETURNS TABLE (name text, member jsonb, keyword text, number integer) LANGUAGE sql IMMUTABLE
AS $$
    SELECT key, value,
           CASE WHEN node #> ARRAY['properties', key] IS NOT NULL THEN 'properties'
                WHEN matched IS NOT NULL THEN 'patternProperties' ELSE 'additionalProperties' END,
           unnest(CASE WHEN node #> ARRAY['properties', key] IS NOT NULL
                       THEN (node #> ARRAY['properties', key])::integer || matched
                       ELSE coalesce(matched, ARRAY[(node -> 'additionalProperties')::integer]) END)
    FROM (SELECT key, value, CASE WHEN jsonb_exists(node, '$regexes')
                                  THEN acemq._json_matching_nodes(node, key) END AS matched
          FROM jsonb_each(v) OFFSET 0) properties
$$;
COMMENT ON FUNCTION acemq._json_property_nodes IS
    'internal: each property with each of its nodes, or with null if it has none';

CREATE OR REPLACE FUNCTION acemq._json_matching_nodes(node jsonb, name text) RETURNS integer[]
    LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    RETURN array_agg((node #> ARRAY['patternProperties', pattern])::integer)
    FROM jsonb_each_text(node -> '$regexes') r (pattern, regex) WHERE name COLLATE "default" ~ regex;
END $$;
COMMENT ON FUNCTION acemq._json_matching_nodes IS
    'internal: the nodes that "patternProperties" gives a name; null if there are none';

-- The members that are not proven to fit their nodes.  Each task has the member's name as its place.
-- Once there are answers, only those with a breach are left.
CREATE OR REPLACE FUNCTION acemq._json_unproven_members(paths jsonpath[], measured_above integer,
                                                        node jsonb, v jsonb, answers jsonb)
    RETURNS acemq._json_task[] LANGUAGE plpgsql STABLE
AS $$
BEGIN
    IF jsonb_typeof(v) = 'array' THEN
        RETURN ARRAY(
            SELECT ROW(number, member, index, keyword)::acemq._json_task
            FROM acemq._json_item_nodes(node, v)
            WHERE CASE WHEN number IS NULL THEN false
                       WHEN answers IS NOT NULL THEN jsonb_exists(answers, index::text)
                       ELSE acemq._json_passes(paths[number + 1], measured_above, member, false) IS NOT TRUE END);
    END IF;
    RETURN ARRAY(
        SELECT ROW(number, member, name, keyword)::acemq._json_task
        FROM acemq._json_property_nodes(node, v)
        WHERE CASE WHEN number IS NULL THEN false
                   WHEN answers IS NOT NULL THEN jsonb_exists(answers, name)
                   ELSE acemq._json_passes(paths[number + 1], measured_above, member, false) IS NOT TRUE END);
END $$;
COMMENT ON FUNCTION acemq._json_unproven_members IS 'internal: the members that the walker must look at';

-- The tasks are as above.  With `is_tentative`, it is not yet known whether they count.
--
-- No path refutes a large value, so those of its members must, or each wrong branch of a union would stay
-- open.  Such a member is small, and is walked at once, only to name its breach.
CREATE OR REPLACE FUNCTION acemq._json_judge_members(
    nodes jsonb, paths jsonpath[], measured_above integer, tasks acemq._json_task[], is_tentative boolean,
    v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    answers constant jsonb := findings.answers;
    is_large constant boolean := NOT acemq._json_is_small(v);
    task acemq._json_task;
    breach text;
    asked acemq._json_question[];
BEGIN
    FOREACH task IN ARRAY tasks LOOP
        IF acemq._json_is_false(nodes, task.number)
           OR is_large AND NOT acemq._json_passes(paths[task.number + 1], measured_above, task.value, true) THEN
            CONTINUE WHEN is_tentative;
            task.place := acemq._json_member_place(place, v, task.place);
            breach := acemq._json_walk(nodes, paths, measured_above, task);
        ELSIF answers IS NULL THEN
            asked[coalesce(cardinality(asked), 0) + 1] := ROW(task.place, task.number)::acemq._json_question;
        ELSE
            breach := answers #>> ARRAY[task.place, task.number::text];
        END IF;
        IF breach IS NOT NULL THEN
            findings.verdict := breach;
            RETURN findings;
        END IF;
    END LOOP;
    findings.verdict := CASE WHEN asked IS NULL THEN 'fits' ELSE 'open' END;
    findings.questions := findings.questions || asked;
    RETURN findings;
END $$;
COMMENT ON FUNCTION acemq._json_judge_members IS 'internal: whether some members all fit their nodes';

CREATE OR REPLACE FUNCTION acemq._json_member_fits(paths jsonpath[], measured_above integer, number integer,
                                                   name text, member jsonb, answers jsonb)
    RETURNS boolean LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN CASE WHEN acemq._json_passes(paths[number + 1], measured_above, member, false) THEN true
                WHEN NOT acemq._json_passes(paths[number + 1], measured_above, member, true) THEN false
                WHEN answers IS NOT NULL THEN answers #> ARRAY[name, number::text] IS NULL END;
END $$;
COMMENT ON FUNCTION acemq._json_member_fits IS 'internal: whether a member fits a node; null if that is open';

-- "unevaluatedItems" needs to know of each item whether it fits, even if their count is enough already.
CREATE OR REPLACE FUNCTION acemq._json_judge_contains(
    paths jsonpath[], measured_above integer, node jsonb, is_collecting boolean,
    v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    number constant integer := (node -> 'contains')::integer;
    answers constant jsonb := findings.answers;
    fitting integer;
    asked acemq._json_question[];
    holds boolean;
BEGIN
    SELECT count(*) FILTER (WHERE fits),
           coalesce(array_agg(ROW(name, number)::acemq._json_question) FILTER (WHERE fits IS NULL), '{}')
    INTO fitting, asked
    FROM (SELECT (n - 1)::text,
                 acemq._json_member_fits(paths, measured_above, number, (n - 1)::text, item, answers)
          FROM jsonb_array_elements(v) WITH ORDINALITY a (item, n) OFFSET 0) items (name, fits);
    holds := acemq._json_count_holds(fitting, cardinality(asked), (node -> 'minContains')::numeric,
                                     (node ->> 'maxContains')::numeric);
    IF holds IS NULL OR holds AND is_collecting AND cardinality(asked) > 0 THEN
        findings.verdict := 'open';
        findings.questions := findings.questions || asked;
        findings.has_open_trial := true;
    ELSE
        findings.verdict := CASE WHEN holds THEN 'fits' ELSE acemq._json_breach_at(place, 'contains') END;
    END IF;
    RETURN findings;
END $$;
COMMENT ON FUNCTION acemq._json_judge_contains IS 'internal: whether enough items of an array fit a node';

-- A name has no members, so this recursion ends at once.
CREATE OR REPLACE FUNCTION acemq._json_names_fit(nodes jsonb, paths jsonpath[], measured_above integer,
                                                 number integer, v jsonb)
    RETURNS boolean LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN NOT EXISTS (
        SELECT FROM jsonb_object_keys(v) key, to_jsonb(key) name
        WHERE CASE WHEN acemq._json_passes(paths[number + 1], measured_above, name, false) THEN false
                   ELSE acemq._json_walk(nodes, paths, measured_above,
                                         ROW(number, name, '$', 'propertyNames')) IS NOT NULL END);
END $$;
COMMENT ON FUNCTION acemq._json_names_fit IS 'internal: whether all names of an object fit a node';

CREATE OR REPLACE FUNCTION acemq._json_evaluated_by(paths jsonpath[], measured_above integer,
                                                    node jsonb, v jsonb, answers jsonb)
    RETURNS text[] LANGUAGE plpgsql STABLE
AS $$
BEGIN
    IF jsonb_exists_any(node, CASE jsonb_typeof(v)
           WHEN 'array' THEN '{items, unevaluatedItems}'
           ELSE '{$rest, additionalProperties, unevaluatedProperties}'::text[] END) THEN
        RETURN ARRAY(SELECT name FROM acemq._json_contents(v));
    ELSIF NOT jsonb_exists_any(node, '{properties, patternProperties, prefixItems, contains}') THEN
        RETURN NULL;
    ELSIF jsonb_typeof(v) = 'object' THEN
        RETURN ARRAY(SELECT name FROM acemq._json_property_nodes(node, v) WHERE number IS NOT NULL);
    END IF;
    RETURN ARRAY(
        SELECT index::text FROM acemq._json_item_nodes(node, v)
        WHERE number IS NOT NULL OR CASE WHEN jsonb_exists(node, 'contains') THEN acemq._json_member_fits(
            paths, measured_above, (node -> 'contains')::integer, index::text, member, answers) END);
END $$;
COMMENT ON FUNCTION acemq._json_evaluated_by IS
    'internal: the names or positions of the members to which a node''s own keywords give a schema';

-- `applied` has the nodes that are known to apply in place.  With `is_tentative`, an open one may yet
-- evaluate more members.  Until then, this asks about all that may be left, and refuses none.
CREATE OR REPLACE FUNCTION acemq._json_judge_unevaluated(
    nodes jsonb, paths jsonpath[], measured_above integer, node jsonb, keyword text, applied jsonb,
    is_tentative boolean, v jsonb, place text, findings acemq._json_findings)
    RETURNS acemq._json_findings LANGUAGE plpgsql STABLE
AS $$
DECLARE
    number constant integer := (node -> keyword)::integer;
    answers constant jsonb := findings.answers;
    evaluated text[];
    tasks acemq._json_task[] := ARRAY[]::acemq._json_task[];
BEGIN
    findings.has_open_trial := findings.has_open_trial OR is_tentative;
    IF NOT (is_tentative AND acemq._json_is_false(nodes, number)) THEN
        evaluated := acemq._json_evaluated_by(paths, measured_above, node - keyword, v, answers) || ARRAY(
            SELECT unnest(acemq._json_evaluated_by(paths, measured_above, nodes -> other::integer, v, answers))
            FROM jsonb_object_keys(applied) other);
        tasks := ARRAY(
            SELECT ROW(number, member, name, keyword)::acemq._json_task FROM acemq._json_contents(v)
            WHERE CASE WHEN name NOT IN (SELECT unnest(evaluated))
                       THEN acemq._json_passes(paths[number + 1], measured_above, member, false) IS NOT TRUE END);
    END IF;
    RETURN acemq._json_judge_members(nodes, paths, measured_above, tasks, is_tentative, v, place, findings);
END $$;
COMMENT ON FUNCTION acemq._json_judge_unevaluated IS
    'internal: whether a value keeps to "unevaluatedItems" or "unevaluatedProperties"';
