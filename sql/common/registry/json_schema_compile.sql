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
        CONTINUE WHEN k.keyword = 'required' AND node -> 'properties' <> '{}';  -- their test includes it
        test := CASE WHEN k.names IS NULL
                     THEN acemq._json_assertion_test(nodes, node, k.keyword, measured_above)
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

-- `path` is the root's.  `paths` has one for each node whose test is small, or has no copy of another.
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
    paths := ARRAY(
        SELECT CASE WHEN octet_length(test) <= small OR acemq._json_child_array(nodes -> n::integer - 1) = '{}'
                    THEN acemq._json_path(test) END
        FROM unnest(tests) WITH ORDINALITY t (test, n));
END $$;
COMMENT ON FUNCTION acemq._json_compile IS 'internal: the jsonpaths for the nodes of a JSON schema';
