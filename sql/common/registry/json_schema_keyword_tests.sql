-- The jsonpath for each keyword.  json_schema_compile.sql says what a test is.

-- Objects differ if one of their properties does.  Any property would give a proof, and required strings
-- and numbers are the most likely to.  `item` is the node of the items, or null.
CREATE OR REPLACE FUNCTION acemq._json_unique_test(nodes jsonb, item jsonb) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    proofs text[] := ARRAY(
        SELECT acemq._json_few_different_scalars('.' || to_json(name))
        FROM jsonb_array_elements_text(item -> 'required') name
        WHERE nodes #>> ARRAY[item #>> ARRAY['properties', name], 'type'] IN ('string', 'integer', 'number')
        LIMIT 3);
BEGIN
    IF proofs = '{}' THEN
        proofs := ARRAY[acemq._json_few_different_scalars('')];
    END IF;
    RETURN acemq._json_join(acemq._json_gap() || proofs, '||');
END $$;
COMMENT ON FUNCTION acemq._json_unique_test IS 'internal: the test for "uniqueItems"';

CREATE OR REPLACE FUNCTION acemq._json_assertion_test(nodes jsonb, node jsonb, keyword text,
                                                      measured_above integer)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    rule constant jsonb := node -> keyword;
    gap constant text := acemq._json_gap();
BEGIN
    CASE keyword
    WHEN '$false' THEN RETURN '1 == 0';
    WHEN 'type' THEN
        RETURN acemq._json_join(ARRAY(
            SELECT CASE type WHEN '"integer"' THEN '@.type() == "number" && @.floor() == @'
                             ELSE format('@.type() == %s', type) END
            FROM jsonb_array_elements('[]' || rule) type), '||');
    WHEN 'const' THEN RETURN acemq._json_some('@', acemq._json_equals(rule));
    WHEN 'enum' THEN RETURN acemq._json_among(ARRAY(SELECT jsonb_array_elements(rule)));
    WHEN 'minimum' THEN RETURN format('@ >= %s', rule);
    WHEN 'maximum' THEN RETURN format('@ <= %s', rule);
    WHEN 'exclusiveMinimum' THEN RETURN format('@ > %s', rule);
    WHEN 'exclusiveMaximum' THEN RETURN format('@ < %s', rule);
    WHEN 'multipleOf' THEN RETURN format('@ %% %s == 0', rule);
    WHEN 'minLength' THEN RETURN acemq._json_longer_than(trunc(rule::numeric) - 1, true, measured_above);
    WHEN 'maxLength' THEN RETURN '!' || acemq._json_longer_than(trunc(rule::numeric), false, measured_above);
    WHEN 'pattern', 'format' THEN RETURN acemq._json_like('@', rule #>> '{}');
    WHEN 'minItems' THEN RETURN format('@.size() >= %s', rule);
    WHEN 'maxItems' THEN RETURN format('@.size() <= %s', rule);
    WHEN 'uniqueItems' THEN RETURN acemq._json_unique_test(nodes, nodes -> (node -> 'items')::integer);
    WHEN 'required' THEN
        RETURN acemq._json_join(
            ARRAY(SELECT '!' || acemq._json_lacks(jsonb_array_elements_text(rule))), '&&');
    WHEN 'minProperties' THEN RETURN CASE rule WHEN '0' THEN '1 == 1' WHEN '1' THEN 'exists(@.*)' ELSE gap END;
    ELSE RETURN gap;
    END CASE;
END $$;
COMMENT ON FUNCTION acemq._json_assertion_test IS 'internal: a predicate for a keyword without children';

-- For an item of keyvalue().  The names in "allOf" count too for "unevaluatedProperties".
CREATE OR REPLACE FUNCTION acemq._json_named_tests(nodes jsonb, node jsonb, with_all_of boolean)
    RETURNS text[] LANGUAGE plpgsql
AS $$
BEGIN
    RETURN (
        WITH RECURSIVE certain (s) AS (
            SELECT node
            UNION
            SELECT nodes -> child::integer FROM certain, jsonb_array_elements(s -> 'allOf') child
            WHERE with_all_of)
        SELECT acemq._json_searches('@.key', ARRAY(
                   SELECT to_jsonb(name) FROM certain, jsonb_object_keys(s -> 'properties') name))
               || ARRAY(SELECT acemq._json_like('@.key', value)
                        FROM certain, jsonb_each_text(s -> '$regexes')));
END $$;
COMMENT ON FUNCTION acemq._json_named_tests IS 'internal: tests for the names and patterns of a node';

-- Generators write an "enum" as a union of constants, to give each a title or a type.
CREATE OR REPLACE FUNCTION acemq._json_only_constant(node jsonb) RETURNS jsonb LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN node - '{type, $checks, const}'::text[] = '{}' THEN node -> 'const'
                WHEN node - '{type, $checks, enum}'::text[] = '{}' AND jsonb_array_length(node -> 'enum') = 1
                THEN node #> '{enum, 0}' END
$$;
COMMENT ON FUNCTION acemq._json_only_constant IS
    'internal: the value of a node that has only a constant and perhaps a type; null for other nodes';

CREATE OR REPLACE FUNCTION acemq._json_union_test(nodes jsonb, keyword text, branches jsonb, tests text[])
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    constants jsonb[];
    are_different boolean;
    other_tests text[];
    tag text;
BEGIN
    SELECT array_agg(only_value) FILTER (WHERE is_constant),
           count(DISTINCT only_value) = count(only_value),
           array_agg(tests[n] ORDER BY n) FILTER (WHERE NOT is_constant)
    INTO constants, are_different, other_tests
    FROM jsonb_array_elements(branches) WITH ORDINALITY b (number, n),
         jsonb_array_element(nodes, number::integer) branch, acemq._json_only_constant(branch) only_value,
         LATERAL (SELECT only_value IS NOT NULL
                         AND acemq._json_has_type(only_value, branch -> 'type') IS NOT FALSE) c (is_constant);
    IF cardinality(constants) > 1 AND (are_different OR keyword = 'anyOf') THEN
        tests := acemq._json_among(constants) || other_tests;
    END IF;
    IF keyword = 'anyOf' THEN
        RETURN acemq._json_join(tests, '||');
    END IF;

    -- A value that has such a tag fits at most one branch, so the first that fits is enough.
    SELECT name INTO tag
    FROM jsonb_array_elements_text(branches) number, jsonb_each(nodes #> ARRAY[number, '$tags']) t (name, wanted)
    GROUP BY name HAVING count(DISTINCT wanted) = jsonb_array_length(branches)
    ORDER BY name COLLATE "C" LIMIT 1;
    RETURN CASE WHEN tag IS NULL THEN acemq._json_join(tests, 'one') ELSE format(
        '%s && (%s || !%s)', acemq._json_join(tests, '||'), acemq._json_gap(), acemq._json_lacks(tag)) END;
END $$;
COMMENT ON FUNCTION acemq._json_union_test IS 'internal: a predicate for "anyOf" or "oneOf"';

-- This also stands for "required", since testing a property that is missing gives unknown.  Unknown does
-- not end a conjunction, so a filter turns it into false before the properties with children are tested.
-- Tags come first, so that the wrong branch of a union fails at once.
CREATE OR REPLACE FUNCTION acemq._json_properties_test(nodes jsonb, node jsonb, names text[], tests text[])
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    first_ones text[];
    first_names text[];
    later_ones text[];
    quick_tag text[];  -- one bare comparison, which is cheaper than the tag's own test
    others_exist text[];
BEGIN
    SELECT array_agg(predicate ORDER BY NOT is_tag, n) FILTER (WHERE is_first),
           array_agg(name) FILTER (WHERE is_first),
           array_agg(predicate ORDER BY n) FILTER (WHERE NOT is_first)
    INTO first_ones, first_names, later_ones
    FROM (SELECT name, n, is_tag,
                 is_tag OR is_required AND acemq._json_child_array(
                     nodes -> (node #> ARRAY['properties', name])::integer) = '{}' AS is_first,
                 CASE WHEN is_required THEN fits
                      ELSE format('(%s || %s)', acemq._json_lacks(name), fits) END AS predicate
          FROM unnest(names, tests) WITH ORDINALITY p (name, test, n), LATERAL (
              SELECT node #> ARRAY['$tags', name] IS NOT NULL,
                     jsonb_exists(node -> 'required', name) IS TRUE,
                     acemq._json_some('@.' || to_json(name), test)) facts (is_tag, is_required, fits)
          OFFSET 0) properties;

    IF node -> 'required' <> '[]' THEN
        quick_tag := ARRAY(
            SELECT format('@.%s == %s', to_json(name), wanted) FROM jsonb_each(node -> '$tags') t (name, wanted)
            WHERE jsonb_exists(node -> 'required', name) AND jsonb_typeof(wanted) NOT IN ('array', 'object')
            LIMIT 1);
        others_exist := ARRAY(
            SELECT format('exists(@.%s)', to_json(name)) FROM jsonb_array_elements_text(node -> 'required') name
            WHERE name NOT IN (SELECT unnest(first_names)));
        first_ones := ARRAY[
            acemq._json_some('@', acemq._json_join(quick_tag || first_ones || others_exist, '&&'))];
    END IF;
    RETURN acemq._json_join(first_ones || later_ones, '&&');
END $$;
COMMENT ON FUNCTION acemq._json_properties_test IS 'internal: a test for "properties" and "required"';

-- `names` and `tests` have an element for each child of the keyword.
CREATE OR REPLACE FUNCTION acemq._json_children_test(nodes jsonb, node jsonb, keyword text,
                                                     names text[], tests text[])
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    gap constant text := acemq._json_gap();
    prefix constant integer := coalesce(jsonb_array_length(node -> 'prefixItems'), 0);
    other_items constant text := format('@[%s to last]', prefix);
    each_child text[];
BEGIN
    CASE keyword
    WHEN 'allOf' THEN RETURN acemq._json_join(tests, '&&');
    WHEN 'anyOf', 'oneOf' THEN RETURN acemq._json_union_test(nodes, keyword, node -> keyword, tests);
    WHEN 'properties' THEN RETURN acemq._json_properties_test(nodes, node, names, tests);
    WHEN 'not' THEN RETURN acemq._json_not(tests[1]);
    WHEN 'if' THEN
        RETURN format('%s && %s || %s && %s', tests[1], tests[2], acemq._json_not(tests[1]), tests[3]);
    WHEN 'contains' THEN
        RETURN CASE WHEN node @> '{"minContains": 1, "maxContains": null}'
                    THEN acemq._json_some('@[*]', tests[1]) ELSE gap END;
    WHEN 'propertyNames' THEN
        -- $long has no names.
        RETURN CASE WHEN strpos(tests[1], '$long') > 0 THEN gap
                    ELSE acemq._json_every('@.keyvalue().key', tests[1]) END;
    WHEN 'items' THEN
        RETURN format('@.size() <= %s || %s', prefix, acemq._json_every(other_items, tests[1]));
    WHEN 'unevaluatedItems' THEN
        RETURN CASE WHEN jsonb_exists(node, 'items') THEN '1 == 1' ELSE
            format('%s || @.size() <= %s || %s', gap, prefix, acemq._json_every(other_items, tests[1])) END;
    WHEN 'additionalProperties' THEN
        RETURN acemq._json_every('@.keyvalue()', acemq._json_join(
            acemq._json_named_tests(nodes, node, false) || acemq._json_some('@.value', tests[1]), '||'));
    WHEN 'unevaluatedProperties' THEN
        RETURN gap || ' || ' || acemq._json_every('@.keyvalue()', acemq._json_join(
            acemq._json_named_tests(nodes, node, true) || acemq._json_some('@.value', tests[1]), '||'));
    ELSE
        each_child := ARRAY(
            SELECT '(' || CASE keyword
                WHEN 'prefixItems' THEN
                    format('@.size() <= %s || %s', name, acemq._json_some(format('@[%s]', name), test))
                WHEN 'patternProperties' THEN acemq._json_every('@.keyvalue()', format('!%s || %s',
                    acemq._json_like('@.key', node #>> ARRAY['$regexes', name]),
                    acemq._json_some('@.value', test)))
                ELSE acemq._json_lacks(name) || ' || ' || test END || ')'  -- the three dependencies
            FROM unnest(names, tests) c (name, test));
        RETURN acemq._json_join(each_child, '&&');
    END CASE;
END $$;
COMMENT ON FUNCTION acemq._json_children_test IS 'internal: a predicate for a keyword with children';
