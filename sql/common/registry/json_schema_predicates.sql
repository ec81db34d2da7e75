-- The pieces of jsonpath from which tests are built.  json_schema_compile.sql says what a test is.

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

-- `sorted` has strings or numbers, in a jsonpath's order.  The item must have their type.
CREATE OR REPLACE FUNCTION acemq._json_search(item text, sorted jsonb[]) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    half constant integer := cardinality(sorted) / 2;
BEGIN
    IF cardinality(sorted) < 8 THEN
        RETURN format('(%s == %s)', item, array_to_string(sorted, format(' || %s == ', item)));
    END IF;
    RETURN format('(%1$s <= %2$s && %3$s || %1$s > %2$s && %4$s)', item, sorted[half],
                  acemq._json_search(item, sorted[ : half]), acemq._json_search(item, sorted[half + 1 : ]));
END $$;
COMMENT ON FUNCTION acemq._json_search IS 'internal: a binary search for an item among some scalars';

-- Each comparison takes memory until the path ends, so a long list is searched by halving.  A jsonpath
-- orders strings by their code points, whatever the database's collation and encoding.
CREATE OR REPLACE FUNCTION acemq._json_searches(item text, allowed jsonb[]) RETURNS text[]
    LANGUAGE plpgsql
AS $$
BEGIN
    RETURN ARRAY(
        SELECT CASE WHEN count(*) >= 8 THEN format('%s.type() == "%s" && ', item, type) ELSE '' END
               || acemq._json_search(item, array_agg(
                      v ORDER BY CASE type WHEN 'string' THEN convert_to(v #>> '{}', 'UTF8') END, v))
        FROM unnest(allowed) v, jsonb_typeof(v) type WHERE type IN ('string', 'number')
        GROUP BY type ORDER BY type);
END $$;
COMMENT ON FUNCTION acemq._json_searches IS
    'internal: a predicate for the strings among some values, and one for the numbers';

CREATE OR REPLACE FUNCTION acemq._json_among(allowed jsonb[]) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN acemq._json_some('@', acemq._json_join(acemq._json_searches('@', allowed) || ARRAY(
        SELECT acemq._json_equals(v) FROM unnest(allowed) v
        WHERE jsonb_typeof(v) NOT IN ('string', 'number')), '||'));
END $$;
COMMENT ON FUNCTION acemq._json_among IS 'internal: a test that a value is one of some values';

-- PostgreSQL keeps only 32 regular expressions compiled.  So a length is first compared with a round
-- number that all schemas share, and only a string near the limit needs the limit's own.
CREATE OR REPLACE FUNCTION acemq._json_longer_than(count numeric, is_expected boolean,
                                                   measured_above integer)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    round_numbers constant integer[] := ARRAY[4, 16, 32, 64, 128];
    -- .{3}. matches abcd.  Without an anchor PostgreSQL only compares the length, and runs no automaton.
    longer constant text := acemq._json_like('@', '.{%s}.');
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
-- With a `step` such as ."sku", that property of the items is compared.
CREATE OR REPLACE FUNCTION acemq._json_few_different_scalars(step text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    most constant integer := 16;
    test text := format('@.size() == %s', most);
BEGIN
    FOR n IN REVERSE most - 1 .. 1 LOOP
        test := format('@.size() <= %1$s || !(@[%2$s]%3$s == @[%1$s to last]%3$s) && (%4$s)',
                       n, n - 1, step, test);
    END LOOP;
    RETURN acemq._json_some('@', test);
END $$;
COMMENT ON FUNCTION acemq._json_few_different_scalars IS
    'internal: a predicate that proves the items of a short array to be unique';
