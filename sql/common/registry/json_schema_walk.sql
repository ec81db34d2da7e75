-- The walker, which decides whether a value fits a JSON schema, and names the place where it does not.
--
-- It keeps a queue of values with the node that each must fit.  A value that its node's path proves to
-- fit never enters the queue, so the walker visits only what is large, wrong or beyond a jsonpath.
-- The values in the queue are different pieces of the payload, which bounds the memory at any depth.
-- Only trying a schema that a value may break needs recursion.
--
-- The first three arguments of these functions are the columns of acemq.validator_detail.  The path
-- of node n is paths[n + 1], and any of them may be null.

-- A jsonpath frees nothing until it ends, and takes up to 1,000 times the size of its value.
-- src/registry/validator_path.h has the same number.
CREATE OR REPLACE FUNCTION acemq._json_is_small(v jsonb) RETURNS boolean LANGUAGE sql STABLE
AS $$ SELECT pg_column_size(v) <= 65536 $$;
COMMENT ON FUNCTION acemq._json_is_small IS 'internal: whether a jsonpath may run on a value';

CREATE OR REPLACE FUNCTION acemq._json_length(string jsonb) RETURNS integer LANGUAGE sql STABLE AS $$
    SELECT length(convert_to(string #>> '{}', 'UTF8'), 'UTF8')  -- length() counts bytes in SQL_ASCII
$$;
COMMENT ON FUNCTION acemq._json_length IS 'internal: the number of characters in a string';

-- Each test of a length searches this list, so it is null if it would be long.
-- As long_strings() in src/registry/validator_path.c.
CREATE OR REPLACE FUNCTION acemq._json_long_strings(v jsonb, measured_above integer) RETURNS jsonb
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    members constant jsonb := jsonb_path_query_array(
        v, acemq._json_filter('strict $.**', '@.type() == "string"')::jsonpath);
    string jsonb;
    long jsonb := jsonb '[]';
BEGIN
    FOR i IN 0 .. jsonb_array_length(members) - 1 LOOP
        string := members -> i;
        CONTINUE WHEN pg_column_size(string) <= measured_above;
        IF jsonb_array_length(long) = 64 THEN
            RETURN NULL;
        END IF;
        long := long || jsonb_build_object('text', string, 'length', acemq._json_length(string));
    END LOOP;
    RETURN jsonb_build_object('long', long);
END $$;
COMMENT ON FUNCTION acemq._json_long_strings IS 'internal: the variable "$long" for a value';

-- See json_schema_compile.sql for `doubt`.  Null if the path cannot be used.  The planner inlines this.
CREATE OR REPLACE FUNCTION acemq._json_passes(path jsonpath, measured_above integer, v jsonb, doubt boolean)
    RETURNS boolean LANGUAGE sql STABLE
AS $$
    SELECT CASE
        WHEN path IS NULL OR NOT acemq._json_is_small(v) THEN NULL
        WHEN pg_column_size(v) > measured_above THEN jsonb_path_exists(
            v, path, acemq._json_long_strings(v, measured_above) || jsonb_build_object('doubt', doubt))
        WHEN doubt THEN jsonb_path_exists(v, path, '{"doubt": true, "long": []}')
        ELSE jsonb_path_exists(v, path, '{"doubt": false, "long": []}') END
$$;
COMMENT ON FUNCTION acemq._json_passes IS 'internal: runs the path of a node on a value';

CREATE OR REPLACE FUNCTION acemq._json_step(name text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT '.' || CASE WHEN length(name) <= 100 AND name ~ '^[A-Za-z_][A-Za-z_0-9]*$' THEN name  -- line_2
                       ELSE to_json(left(name, 100))::text END
$$;
COMMENT ON FUNCTION acemq._json_step IS 'internal: the name of a property as a step of a path';

CREATE OR REPLACE FUNCTION acemq._json_has_type(v jsonb, types jsonb) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT jsonb_exists(types, jsonb_typeof(v)) OR CASE jsonb_typeof(v)
        WHEN 'number' THEN jsonb_exists(types, 'integer') AND v::numeric = trunc(v::numeric) ELSE false END
$$;
COMMENT ON FUNCTION acemq._json_has_type IS 'internal: whether a value has one of some types';

-- The value has the type that the keyword limits.
CREATE OR REPLACE FUNCTION acemq._json_holds(keyword text, rule jsonb, v jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
AS $$
BEGIN
    CASE keyword
    WHEN 'type' THEN RETURN acemq._json_has_type(v, rule);
    WHEN 'required' THEN RETURN jsonb_exists_all(v, ARRAY(SELECT jsonb_array_elements_text(rule)));
    WHEN 'const' THEN RETURN v = rule;
    WHEN 'enum' THEN RETURN EXISTS (SELECT FROM jsonb_array_elements(rule) allowed WHERE allowed = v);
    WHEN 'minimum' THEN RETURN v >= rule;
    WHEN 'maximum' THEN RETURN v <= rule;
    WHEN 'exclusiveMinimum' THEN RETURN v > rule;
    WHEN 'exclusiveMaximum' THEN RETURN v < rule;
    WHEN 'multipleOf' THEN RETURN v::numeric % rule::numeric = 0;
    WHEN 'minLength' THEN RETURN acemq._json_length(v) >= rule::numeric;
    WHEN 'maxLength' THEN RETURN acemq._json_length(v) <= rule::numeric;
    WHEN 'pattern', 'format' THEN RETURN (v #>> '{}') COLLATE "default" ~ (rule #>> '{}');
    WHEN 'minItems' THEN RETURN jsonb_array_length(v) >= rule::numeric;
    WHEN 'maxItems' THEN RETURN jsonb_array_length(v) <= rule::numeric;
    WHEN 'uniqueItems' THEN RETURN count(DISTINCT item) = count(*) FROM jsonb_array_elements(v) item;
    WHEN 'minProperties' THEN RETURN count(*) >= rule::numeric FROM jsonb_object_keys(v);
    WHEN 'maxProperties' THEN RETURN count(*) <= rule::numeric FROM jsonb_object_keys(v);
    WHEN '$false' THEN NULL;
    END CASE;
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._json_holds IS 'internal: whether a value keeps to a keyword without children';

-- `held` counts the bytes of the values that the enclosing trials keep in memory.
CREATE OR REPLACE FUNCTION acemq._json_fits(nodes jsonb, paths jsonpath[], measured_above integer,
                                            number integer, v jsonb, held bigint)
    RETURNS boolean LANGUAGE plpgsql STABLE
AS $$
DECLARE
    path constant jsonpath := paths[number + 1];
BEGIN
    IF acemq._json_passes(path, measured_above, v, false) THEN
        RETURN true;
    ELSIF NOT acemq._json_passes(path, measured_above, v, true) THEN
        RETURN false;
    ELSIF NOT acemq._json_is_small(v) AND held > 32000000 + 8 * pg_column_size(v)::bigint THEN
        RAISE program_limit_exceeded;
    END IF;
    RETURN acemq._json_walk(nodes, paths, measured_above, number, v, held + pg_column_size(v)) IS NULL;
END $$;
COMMENT ON FUNCTION acemq._json_fits IS 'internal: tries whether a value fits a node';

-- The branches that the value's type and tags leave.  If that is only one, it needs no trial, and a
-- breach is named within it.  The same goes for the other branch of a value that may also be null.
CREATE OR REPLACE FUNCTION acemq._json_candidates(nodes jsonb, branches jsonb, v jsonb) RETURNS integer[]
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    branch text;
    candidates integer[] := ARRAY[]::integer[];
BEGIN
    FOR i IN 0 .. jsonb_array_length(branches) - 1 LOOP
        branch := branches ->> i;
        IF jsonb_array_length(branches) = 2 AND nodes #> ARRAY[branch, 'type'] = '"null"' AND v <> 'null' THEN
            RETURN ARRAY[(branches -> 1 - i)::integer];
        END IF;
        CONTINUE WHEN NOT acemq._json_has_type(v, nodes #> ARRAY[branch, 'type']);
        IF nodes #> ARRAY[branch, '$tags'] IS NOT NULL THEN
            CONTINUE WHEN EXISTS (SELECT FROM jsonb_each(nodes #> ARRAY[branch, '$tags']) tag
                                  WHERE v -> tag.key <> tag.value);
        END IF;
        candidates := candidates || branch::integer;
    END LOOP;
    RETURN candidates;
END $$;
COMMENT ON FUNCTION acemq._json_candidates IS 'internal: the branches of a union that a value may fit';

-- For a keyword that tries schemas or applies them in place.  Returns the nodes that the value must
-- fit besides, or null if it breaks the keyword.
CREATE OR REPLACE FUNCTION acemq._json_demands(nodes jsonb, paths jsonpath[], measured_above integer,
                                               node jsonb, keyword text, v jsonb, held bigint)
    RETURNS integer[] LANGUAGE plpgsql STABLE
AS $$
DECLARE
    rule constant jsonb := node -> keyword;
    candidates integer[];
    fitting bigint;
    holds boolean;
BEGIN
    CASE keyword
    WHEN 'allOf' THEN
        RETURN ARRAY(SELECT jsonb_array_elements(rule)::integer);
    WHEN 'if' THEN
        holds := acemq._json_fits(nodes, paths, measured_above, (rule -> 0)::integer, v, held);
        RETURN ARRAY[(rule -> CASE WHEN holds THEN 1 ELSE 2 END)::integer];
    WHEN 'anyOf', 'oneOf' THEN
        candidates := acemq._json_candidates(nodes, rule, v);
        IF cardinality(candidates) = 1 THEN
            RETURN candidates;
        END IF;
        SELECT count(*) = 1 INTO holds FROM (
            SELECT FROM unnest(candidates) branch
            WHERE acemq._json_fits(nodes, paths, measured_above, branch, v, held)
            LIMIT CASE keyword WHEN 'anyOf' THEN 1 ELSE 2 END) fitting_branches;
    WHEN 'not' THEN
        holds := NOT acemq._json_fits(nodes, paths, measured_above, rule::integer, v, held);
    WHEN 'contains' THEN
        SELECT count(*) INTO fitting FROM jsonb_array_elements(v) item
        WHERE acemq._json_fits(nodes, paths, measured_above, rule::integer, item, held);
        holds := fitting >= (node -> 'minContains')::numeric
                 AND (fitting <= (node ->> 'maxContains')::numeric) IS NOT FALSE;
    WHEN 'propertyNames' THEN
        holds := NOT EXISTS (
            SELECT FROM jsonb_object_keys(v) name
            WHERE NOT acemq._json_fits(nodes, paths, measured_above, rule::integer, to_jsonb(name), held));
    WHEN 'dependencies', 'dependentRequired', 'dependentSchemas' THEN
        holds := NOT EXISTS (
            SELECT FROM jsonb_each(rule) d (name, child) WHERE CASE WHEN jsonb_exists(v, name)
                THEN NOT acemq._json_fits(nodes, paths, measured_above, child::integer, v, held) END);
    END CASE;
    RETURN CASE WHEN holds THEN ARRAY[]::integer[] END;
END $$;
COMMENT ON FUNCTION acemq._json_demands IS 'internal: what a keyword with children asks of a value';

-- The planner inlines this and the next function.
CREATE OR REPLACE FUNCTION acemq._json_item_nodes(node jsonb, v jsonb)
    RETURNS TABLE (index integer, member jsonb, keyword text, number integer) LANGUAGE sql IMMUTABLE
AS $$
    SELECT n::integer - 1, item,
           CASE WHEN n <= jsonb_array_length(node -> 'prefixItems') THEN 'prefixItems' ELSE 'items' END,
           coalesce(node -> 'prefixItems' -> n::integer - 1, node -> 'items')::integer
    FROM jsonb_array_elements(v) WITH ORDINALITY a (item, n)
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

-- The names or positions of the members to which the node gives a schema, also through the children
-- that apply in place.  It takes the value to fit the node, since the rest of the walk checks that.
CREATE OR REPLACE FUNCTION acemq._json_evaluated(nodes jsonb, paths jsonpath[], measured_above integer,
                                                 node jsonb, v jsonb, held bigint)
    RETURNS SETOF text LANGUAGE plpgsql STABLE
AS $$
DECLARE
    c record;
    condition_holds boolean;
BEGIN
    IF jsonb_exists_any(node, CASE jsonb_typeof(v)
           WHEN 'array' THEN '{items, unevaluatedItems}'
           ELSE '{$rest, additionalProperties, unevaluatedProperties}'::text[] END) THEN
        RETURN QUERY SELECT name FROM acemq._json_contents(v);
        RETURN;
    ELSIF jsonb_typeof(v) = 'object' THEN
        RETURN QUERY SELECT name FROM acemq._json_property_nodes(node, v) WHERE number IS NOT NULL;
    ELSE
        RETURN QUERY SELECT index::text FROM acemq._json_item_nodes(node, v)
        WHERE number IS NOT NULL OR CASE WHEN jsonb_exists(node, 'contains') THEN
            acemq._json_fits(nodes, paths, measured_above, (node -> 'contains')::integer, member, held) END;
    END IF;

    IF jsonb_exists(node, 'if') THEN
        condition_holds := acemq._json_fits(nodes, paths, measured_above, (node #> '{if, 0}')::integer, v, held);
    END IF;
    FOR c IN SELECT keyword, name, child::integer AS number FROM acemq._json_children(node)
             WHERE acemq._json_keyword_fact(keyword, 'kind') = 'in place' AND keyword <> 'not' LOOP
        CONTINUE WHEN NOT CASE
            WHEN c.keyword = 'allOf' THEN true
            WHEN c.keyword = 'if' THEN condition_holds = (c.name <> '2')  -- the third is "else"
            -- Trying the only candidate again would double the work at each level of a tree.
            WHEN c.keyword IN ('anyOf', 'oneOf') THEN (
                SELECT CASE WHEN cardinality(candidates) = 1 THEN c.number = candidates[1]
                            ELSE acemq._json_fits(nodes, paths, measured_above, c.number, v, held) END
                FROM acemq._json_candidates(nodes, node -> c.keyword, v) candidates)
            ELSE jsonb_typeof(v) = 'object' AND jsonb_exists(v, c.name) END;  -- a dependency
        RETURN QUERY SELECT acemq._json_evaluated(nodes, paths, measured_above, nodes -> c.number, v, held);
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._json_evaluated IS 'internal: the members of a value that a node evaluates';

-- The members of an array or object that are not proven to fit their nodes.
CREATE OR REPLACE FUNCTION acemq._json_member_tasks(nodes jsonb, paths jsonpath[], measured_above integer,
                                                    node jsonb, v jsonb, place text, held bigint)
    RETURNS acemq._json_task[] LANGUAGE plpgsql STABLE
AS $$
DECLARE
    is_array constant boolean := jsonb_typeof(v) = 'array';
    unevaluated constant text := CASE WHEN is_array THEN 'unevaluatedItems' ELSE 'unevaluatedProperties' END;
    tasks acemq._json_task[];
BEGIN
    IF is_array AND jsonb_exists_any(node, '{prefixItems, items}') THEN
        tasks := ARRAY(
            SELECT ROW(number, member, format('%s[%s]', place, index), keyword)::acemq._json_task
            FROM acemq._json_item_nodes(node, v) WHERE number IS NOT NULL
             AND acemq._json_passes(paths[number + 1], measured_above, member, false) IS NOT TRUE);
    ELSIF NOT is_array AND jsonb_exists_any(node, '{properties, patternProperties, additionalProperties}') THEN
        tasks := ARRAY(
            SELECT ROW(number, member, place || acemq._json_step(name), keyword)::acemq._json_task
            FROM acemq._json_property_nodes(node, v) WHERE number IS NOT NULL
             AND acemq._json_passes(paths[number + 1], measured_above, member, false) IS NOT TRUE);
    END IF;
    IF jsonb_exists(node, unevaluated) THEN
        tasks := tasks || ARRAY(
            SELECT ROW((node -> unevaluated)::integer, member,
                       place || CASE WHEN is_array THEN '[' || name || ']' ELSE acemq._json_step(name) END,
                       unevaluated)::acemq._json_task
            FROM acemq._json_contents(v)
            WHERE name NOT IN (
                SELECT acemq._json_evaluated(nodes, paths, measured_above, node - unevaluated, v, held)));
    END IF;
    RETURN coalesce(tasks, '{}');
END $$;
COMMENT ON FUNCTION acemq._json_member_tasks IS 'internal: the members that the walker must visit';

CREATE OR REPLACE FUNCTION acemq._json_breach(task acemq._json_task, keyword text, rule jsonb)
    RETURNS text LANGUAGE plpgsql STABLE
AS $$
DECLARE
    place text := task.place;
BEGIN
    IF keyword = 'required' THEN
        SELECT place || min(acemq._json_step(name)) INTO place
        FROM jsonb_array_elements_text(rule) name WHERE NOT jsonb_exists(task.value, name);
    END IF;
    RETURN format('%s breaks "%s"', place, CASE keyword WHEN '$false' THEN task.keyword ELSE keyword END);
END $$;
COMMENT ON FUNCTION acemq._json_breach IS 'internal: a text such as $.total breaks "type"';

CREATE OR REPLACE FUNCTION acemq._json_walk(nodes jsonb, paths jsonpath[], measured_above integer,
                                            number integer, v jsonb, held bigint)
    RETURNS text LANGUAGE plpgsql STABLE
AS $$
DECLARE
    queue acemq._json_task[] := ARRAY[ROW(number, v, '$', 'false')::acemq._json_task];
    done integer := 0;
    task acemq._json_task;
    inner_task acemq._json_task;
    node jsonb;
    checks jsonb;
    keyword text;
    demands integer[];
BEGIN
    WHILE done < cardinality(queue) LOOP
        done := done + 1;
        task := queue[done];
        queue[done] := NULL;
        v := task.value;
        node := nodes -> task.number;
        checks := node -> '$checks';

        FOR i IN 0 .. jsonb_array_length(checks) - 1 LOOP
            keyword := checks ->> i;
            CONTINUE WHEN acemq._json_keyword_fact(keyword, 'limits') <> jsonb_typeof(v);
            IF acemq._json_keyword_fact(keyword, 'kind') = 'assertion' THEN
                CONTINUE WHEN acemq._json_holds(keyword, node -> keyword, v);
                RETURN acemq._json_breach(task, keyword, node -> keyword);
            END IF;
            demands := acemq._json_demands(nodes, paths, measured_above, node, keyword, v, held);
            IF demands IS NULL THEN
                RETURN acemq._json_breach(task, keyword, NULL);
            END IF;
            FOREACH number IN ARRAY demands LOOP
                CONTINUE WHEN acemq._json_passes(paths[number + 1], measured_above, v, false);
                queue[cardinality(queue) + 1] := ROW(number, v, task.place, keyword)::acemq._json_task;
            END LOOP;
        END LOOP;

        CONTINUE WHEN jsonb_typeof(v) NOT IN ('array', 'object');
        -- The place of a very deep value keeps its first steps.
        FOREACH inner_task IN ARRAY acemq._json_member_tasks(
            nodes, paths, measured_above, node, v,
            CASE WHEN length(task.place) > 500 THEN left(task.place, 500) || '...' ELSE task.place END, held)
        LOOP
            queue[cardinality(queue) + 1] := inner_task;
        END LOOP;
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._json_walk IS
    'internal: the place and the keyword at which a value breaks a node; null if it fits';
