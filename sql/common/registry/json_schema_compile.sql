-- Compiling the nodes of a JSON schema into jsonpaths, which PostgreSQL's own engine then runs.  They
-- are only a shortcut: json_schema_walk.sql comes to the same verdicts without them.
--
-- A "test" is a predicate about @ in parentheses, and is never unknown.  It has two variables:
--
--   $doubt   What counts where a jsonpath cannot decide, which is called a "gap".  With false, a test
--            that passes proves that the value fits.  With true, one that fails proves that it does not.
--   $long    The "text" and "length" of each string that is longer than `measured_above`.  A jsonpath
--            can count only with a regular expression, which is slow for long strings.
--
-- While a test is built, chr(1) stands for a gap, and chr(2) for one that is negated.

-- The plain script must have no question mark.
CREATE OR REPLACE FUNCTION acemq._json_filter(items text, test text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT items || ' ' || chr(63) || ' (' || test || ')' $$;
COMMENT ON FUNCTION acemq._json_filter IS 'internal: a path to those items that pass a test';

CREATE OR REPLACE FUNCTION acemq._json_some(items text, test text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT 'exists(' || acemq._json_filter(items, test) || ')' $$;
COMMENT ON FUNCTION acemq._json_some IS 'internal: a predicate that one of the items passes a test';

CREATE OR REPLACE FUNCTION acemq._json_every(items text, test text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT '!' || acemq._json_some(items, '!(' || test || ')') $$;
COMMENT ON FUNCTION acemq._json_every IS 'internal: a predicate that all of the items pass a test';

CREATE OR REPLACE FUNCTION acemq._json_not(test text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT '(!' || translate(test, chr(1) || chr(2), chr(2) || chr(1)) || ')' $$;
COMMENT ON FUNCTION acemq._json_not IS 'internal: a test that a value does not fit';

CREATE OR REPLACE FUNCTION acemq._json_gap() RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT '(' || chr(1) || ')' $$;
COMMENT ON FUNCTION acemq._json_gap IS 'internal: the test that leaves a value to the walker';

CREATE OR REPLACE FUNCTION acemq._json_path(test text) RETURNS jsonpath LANGUAGE sql STABLE AS $$
    SELECT acemq._json_filter(
        'strict $', replace(replace(test, chr(1), '$doubt == true'), chr(2), '$doubt == false'))::jsonpath
$$;
COMMENT ON FUNCTION acemq._json_path IS 'internal: a path that exists in the values that pass a test';

-- `how` is &&, || or one.  Halving keeps the path shallow, and "one" from growing quadratically.
CREATE OR REPLACE FUNCTION acemq._json_join(tests text[], how text) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    half constant integer := cardinality(tests) / 2;
    front constant text[] := tests[ : half];
    back constant text[] := tests[half + 1 : ];
BEGIN
    RETURN CASE
        WHEN cardinality(tests) = 0 THEN CASE how WHEN '&&' THEN '(1 == 1)' ELSE '(1 == 0)' END
        WHEN half > 0 AND how = 'one' THEN format('(%s && %s || %s && %s)',
            acemq._json_join(front, how), acemq._json_not(acemq._json_join(back, '||')),
            acemq._json_join(back, how), acemq._json_not(acemq._json_join(front, '||')))
        WHEN half < 16 THEN '(' || array_to_string(tests, how) || ')'
        ELSE '(' || acemq._json_join(front, how) || how || acemq._json_join(back, how) || ')' END;
END $$;
COMMENT ON FUNCTION acemq._json_join IS 'internal: a test that all, any or exactly one of some tests hold';

CREATE OR REPLACE FUNCTION acemq._json_like(item text, regex text) RETURNS text LANGUAGE sql STABLE
AS $$ SELECT '(' || item || ' like_regex ' || to_json(regex)::text || ' flag "s")' $$;
COMMENT ON FUNCTION acemq._json_like IS 'internal: a test that a string matches a regular expression';

-- In a strict path, asking for a missing property is an error, which makes the predicate unknown.
CREATE OR REPLACE FUNCTION acemq._json_lacks(name text) RETURNS text LANGUAGE sql STABLE
AS $$ SELECT format('((exists(@.%s)) is unknown)', to_json(name)) $$;
COMMENT ON FUNCTION acemq._json_lacks IS 'internal: a test that an object lacks a property';

-- A jsonpath compares only scalars.  The result is unknown, and not false, for a value of another type.
CREATE OR REPLACE FUNCTION acemq._json_equals(v jsonb) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    CASE jsonb_typeof(v)
    WHEN 'array' THEN
        RETURN acemq._json_join(format('@.type() == "array" && @.size() == %s', jsonb_array_length(v))
            || ARRAY(SELECT acemq._json_some(format('@[%s]', name), acemq._json_equals(member))
                     FROM acemq._json_contents(v)), '&&');
    WHEN 'object' THEN
        RETURN acemq._json_join(
            ARRAY['@.type() == "object"', acemq._json_every('@.keyvalue()', acemq._json_join(
                ARRAY(SELECT '@.key == ' || to_json(name) FROM jsonb_object_keys(v) name), '||'))]
            || ARRAY(SELECT acemq._json_some('@.' || to_json(name), acemq._json_equals(member))
                     FROM acemq._json_contents(v)), '&&');
    ELSE
        RETURN '@ == ' || v::text;
    END CASE;
END $$;
COMMENT ON FUNCTION acemq._json_equals IS 'internal: a predicate that holds only for one value';

-- PostgreSQL keeps only 32 regular expressions compiled.  So a length is first compared with a round
-- number that all schemas share, and only a string near the limit needs the limit's own.
CREATE OR REPLACE FUNCTION acemq._json_longer_than(count numeric, is_expected boolean,
                                                   measured_above integer)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    round_numbers constant integer[] := ARRAY[4, 16, 32, 64, 128];
    longer constant text := acemq._json_like('@', '^.{%s}.');  -- ^.{3}. matches abcd
    shared integer;
BEGIN
    IF count < 0 THEN
        RETURN '(1 == 1)';
    ELSIF count = 0 THEN
        RETURN '(@ != "")';
    ELSIF count >= measured_above THEN
        RETURN format('(@ == %s.text)', acemq._json_filter('$long[*]', '@.length > ' || count));
    END IF;
    SELECT CASE WHEN is_expected THEN min(n) FILTER (WHERE n >= count)
                ELSE max(n) FILTER (WHERE n <= count) END
    INTO shared FROM unnest(round_numbers) n;
    RETURN CASE WHEN shared IS NULL OR shared = count THEN format(longer, count)
                ELSE acemq._json_join(ARRAY[format(longer, shared), format(longer, count)],
                                      CASE WHEN is_expected THEN '||' ELSE '&&' END) END;
END $$;
COMMENT ON FUNCTION acemq._json_longer_than IS 'internal: a test that a string has more characters';

-- A regular expression counts only to 255, and in SQL_ASCII it counts bytes.  A schema also must not
-- fill the cache with them.  Null if all of its lengths are counted that way.
CREATE OR REPLACE FUNCTION acemq._json_measured_above(nodes jsonb) RETURNS integer LANGUAGE sql STABLE AS $$
    SELECT least(min(count), 1000000000)::integer FROM (
        SELECT count, dense_rank() OVER (ORDER BY count) AS rank
        FROM jsonb_array_elements(nodes) node,
             unnest(ARRAY[(node -> 'maxLength')::numeric, (node -> 'minLength')::numeric - 1]) count
        WHERE count > 0) counts
    WHERE count > 255 OR rank > 16 OR getdatabaseencoding() = 'SQL_ASCII'
    HAVING count(*) > 0
$$;
COMMENT ON FUNCTION acemq._json_measured_above IS
    'internal: the length above which the tests of a schema need a string in "$long"';

-- Each item is compared with those after it.  That is unknown for arrays, objects and mixed types.
CREATE OR REPLACE FUNCTION acemq._json_few_different_scalars() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    most constant integer := 16;
    test text := format('@.size() == %s', most);
BEGIN
    FOR n IN REVERSE most - 1 .. 1 LOOP
        test := format('@.size() <= %s || !(@[%s] == @[%1$s to last]) && (%3$s)', n, n - 1, test);
    END LOOP;
    RETURN acemq._json_some('@', test);
END $$;
COMMENT ON FUNCTION acemq._json_few_different_scalars IS
    'internal: a predicate that proves the items of a short array to be unique';

CREATE OR REPLACE FUNCTION acemq._json_assertion_test(node jsonb, keyword text, measured_above integer)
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
    WHEN 'enum' THEN
        RETURN acemq._json_some('@', acemq._json_join(
            ARRAY(SELECT acemq._json_equals(jsonb_array_elements(rule))), '||'));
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
    WHEN 'uniqueItems' THEN RETURN gap || ' || ' || acemq._json_few_different_scalars();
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
    RETURN ARRAY(
        WITH RECURSIVE certain (s) AS (
            SELECT node
            UNION
            SELECT nodes -> child::integer FROM certain, jsonb_array_elements(s -> 'allOf') child
            WHERE with_all_of)
        SELECT '@.key == ' || to_json(name) FROM certain, jsonb_object_keys(s -> 'properties') name
        UNION ALL
        SELECT acemq._json_like('@.key', value) FROM certain, jsonb_each_text(s -> '$regexes'));
END $$;
COMMENT ON FUNCTION acemq._json_named_tests IS 'internal: a test for each name and pattern of a node';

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
    WHEN 'anyOf' THEN RETURN acemq._json_join(tests, '||');
    WHEN 'oneOf' THEN RETURN acemq._json_join(tests, 'one');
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
                WHEN 'properties' THEN
                    acemq._json_lacks(name) || ' || ' || acemq._json_some('@.' || to_json(name), test)
                WHEN 'patternProperties' THEN acemq._json_every('@.keyvalue()', format('!%s || %s',
                    acemq._json_like('@.key', node #>> ARRAY['$regexes', name]),
                    acemq._json_some('@.value', test)))
                ELSE acemq._json_lacks(name) || ' || ' || test END || ')'  -- the three dependencies
            FROM unnest(names, tests) c (name, test));
        RETURN acemq._json_join(each_child, '&&');
    END CASE;
END $$;
COMMENT ON FUNCTION acemq._json_children_test IS 'internal: a predicate for a keyword with children';

-- `tests` has those of the nodes that are compiled already.  Any other child is a gap, and so is the
-- whole test if it would be longer than `max_size`.
CREATE OR REPLACE FUNCTION acemq._json_test(nodes jsonb, number integer, tests text[],
                                            measured_above integer, max_size integer)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    node constant jsonb := nodes -> number;
    only_type constant text := CASE WHEN jsonb_typeof(node -> 'type') = 'string'
                                    THEN replace(node ->> 'type', 'integer', 'number') END;
    k record;
    limits text;
    test text;
    predicates text[] := ARRAY[]::text[];
BEGIN
    IF (SELECT sum(octet_length(tests[child::integer])) FROM acemq._json_children(node)) > max_size THEN
        RETURN acemq._json_gap();
    END IF;
    FOR k IN
        SELECT key AS keyword, c.names, c.tests
        FROM jsonb_object_keys(node) key LEFT JOIN (
            SELECT keyword, array_agg(name ORDER BY n) AS names,
                   array_agg(coalesce($3[child::integer], acemq._json_gap()) ORDER BY n) AS tests
            FROM (SELECT *, row_number() OVER () AS n FROM acemq._json_children(node)) children
            GROUP BY keyword) c ON c.keyword = key
        WHERE c.names IS NOT NULL OR acemq._json_keyword_fact(key, 'kind') = 'assertion'
        ORDER BY acemq._json_keyword_fact(key, 'position')::integer
    LOOP
        limits := acemq._json_keyword_fact(k.keyword, 'limits');
        CONTINUE WHEN limits <> only_type;
        test := CASE WHEN k.names IS NULL THEN acemq._json_assertion_test(node, k.keyword, measured_above)
                     ELSE acemq._json_children_test(nodes, node, k.keyword, k.names, k.tests) END;
        -- "type" comes first, so the others can rely on it.
        IF limits IS NOT NULL AND only_type IS NULL THEN
            test := format('@.type() != "%s" || %s', limits, test);
        END IF;
        predicates := predicates || ('(' || test || ')');
    END LOOP;
    test := acemq._json_join(predicates, '&&');
    RETURN CASE WHEN octet_length(test) > max_size THEN acemq._json_gap() ELSE test END;
END $$;
COMMENT ON FUNCTION acemq._json_test IS 'internal: the test for a node';

-- Each node comes after its children, except for a child that closes a cycle.
CREATE OR REPLACE FUNCTION acemq._json_children_first(nodes jsonb) RETURNS integer[] LANGUAGE plpgsql AS $$
DECLARE
    stack integer[] := ARRAY[0];
    top integer := 1;
    states text[] := array_fill(text 'new', ARRAY[jsonb_array_length(nodes)], ARRAY[0]);
    number integer;
    inner_one integer;
    sorted integer[] := ARRAY[]::integer[];
BEGIN
    WHILE top > 0 LOOP
        number := stack[top];
        IF states[number] = 'new' THEN
            states[number] := 'begun';
            FOR inner_one IN SELECT child::integer FROM acemq._json_children(nodes -> number) LOOP
                CONTINUE WHEN states[inner_one] <> 'new';
                top := top + 1;
                stack[top] := inner_one;
            END LOOP;
        ELSE
            IF states[number] = 'begun' THEN
                states[number] := 'done';
                sorted := sorted || number;
            END IF;
            top := top - 1;
        END IF;
    END LOOP;
    RETURN sorted;
END $$;
COMMENT ON FUNCTION acemq._json_children_first IS 'internal: the order in which nodes are compiled';

-- One round of compiling.  Null if the copies of shared nodes make the tests too large in sum.
CREATE OR REPLACE FUNCTION acemq._json_round(nodes jsonb, numbers integer[], tests text[],
                                             measured_above integer, max_size integer)
    RETURNS text[] LANGUAGE plpgsql
AS $$
DECLARE
    room bigint := 24000000;
    number integer;
BEGIN
    FOREACH number IN ARRAY numbers LOOP
        tests[number] := acemq._json_test(nodes, number, tests, measured_above, max_size);
        room := room - octet_length(tests[number]);
        IF room < 0 THEN
            RETURN NULL;
        END IF;
    END LOOP;
    RETURN tests;
END $$;
COMMENT ON FUNCTION acemq._json_round IS 'internal: the tests after compiling some nodes';

-- `path` is the root's, and `paths` has one for each node whose test is small.
CREATE OR REPLACE FUNCTION acemq._json_compile(nodes jsonb, OUT path jsonpath, OUT paths jsonpath[],
                                               OUT measured_above integer)
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
DECLARE
    small constant integer := 24000;
    sorted constant integer[] := acemq._json_children_first(nodes);
    nothing constant text[] := array_fill(NULL::text, ARRAY[cardinality(sorted)], ARRAY[0]);
    tests text[];
    unrolled text[];
    with_gaps integer[];
BEGIN
    measured_above := acemq._json_measured_above(nodes);
    -- A schema that is too large to copy out is left to the walker, with tests only for its leaves.
    tests := coalesce(acemq._json_round(nodes, sorted, nothing, measured_above, 2000000),
                      acemq._json_round(nodes, sorted, nothing, measured_above, 1000), nothing);

    -- Each further round unrolls the cycles once more, so that a shallow tree needs no walker.
    with_gaps := ARRAY(SELECT n FROM unnest(sorted) n
                       WHERE strpos(tests[n], chr(1)) > 0 OR strpos(tests[n], chr(2)) > 0);
    FOR round IN 1 .. 6 LOOP
        EXIT WHEN octet_length(tests[0]) > small OR tests[0] = acemq._json_gap();
        unrolled := acemq._json_round(nodes, with_gaps, tests, measured_above, 10 * small);
        EXIT WHEN unrolled IS NULL OR unrolled = tests OR unrolled[0] = acemq._json_gap()
                  OR octet_length(unrolled[0]) > small;
        tests := unrolled;
    END LOOP;

    path := acemq._json_path(coalesce(tests[0], acemq._json_gap()));
    paths := ARRAY(SELECT CASE WHEN octet_length(test) <= small THEN acemq._json_path(test) END
                   FROM unnest(tests) test);
END $$;
COMMENT ON FUNCTION acemq._json_compile IS 'internal: the jsonpaths for the nodes of a JSON schema';
