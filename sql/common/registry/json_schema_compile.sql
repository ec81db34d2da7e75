-- Compiling the parts of a JSON schema into a jsonpath, which PostgreSQL's own engine then runs.
--
-- A "test" is a predicate about @ in parentheses, and is never unknown.  False proves that the value
-- breaks the schema.  A keyword that no jsonpath expresses is left out, and named as unchecked.

-- The plain script must have no question mark.
CREATE OR REPLACE FUNCTION acemq._json_some(items text, test text) RETURNS text
    LANGUAGE sql STABLE
AS $$ SELECT 'exists(' || items || ' ' || chr(63) || ' (' || test || '))' $$;
COMMENT ON FUNCTION acemq._json_some IS 'internal: a predicate that one of the items passes a test';

CREATE OR REPLACE FUNCTION acemq._json_path(test text) RETURNS jsonpath LANGUAGE sql STABLE
AS $$ SELECT ('strict $ ' || chr(63) || ' ' || test)::jsonpath $$;
COMMENT ON FUNCTION acemq._json_path IS 'internal: a path that exists in the values that pass a test';

-- `how` is &&, || or one.  Halving keeps the path shallow, and "one" from growing quadratically.
CREATE OR REPLACE FUNCTION acemq._json_join(tests text[], how text) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    half constant integer := cardinality(tests) / 2;
BEGIN
    RETURN CASE
        WHEN cardinality(tests) = 0 THEN CASE how WHEN '&&' THEN '(1 == 1)' ELSE '(1 == 0)' END
        WHEN half = 0 THEN tests[1]
        WHEN how = 'one' THEN format('(%s && !%s || %s && !%s)',
            acemq._json_join(tests[ : half], how), acemq._json_join(tests[half + 1 : ], '||'),
            acemq._json_join(tests[half + 1 : ], how), acemq._json_join(tests[ : half], '||'))
        WHEN half < 16 THEN '(' || array_to_string(tests, how) || ')'
        ELSE '(' || acemq._json_join(tests[ : half], how) || how
             || acemq._json_join(tests[half + 1 : ], how) || ')' END;
END $$;
COMMENT ON FUNCTION acemq._json_join IS 'internal: a test that all, any or exactly one of some tests hold';

-- PostgreSQL's classes include more than ASCII, and some of its escapes mean something else.
CREATE OR REPLACE FUNCTION acemq._json_matches(item text, pattern text) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    classes constant jsonb := jsonb_build_object('d', '0-9', 'w', 'A-Z_a-z0-9', 's',
        E' \\u00a0\\u1680\\u2000-\\u200a\\u2028\\u2029\\u202f\\u205f\\u3000\\ufeff\\t-\\r');
    token text;
    class text;
    in_class boolean := false;
    regex text := '';
BEGIN
    FOR token IN SELECT m[1] FROM regexp_matches(pattern, E'\\\\u[0-9a-cA-CefEF]...|\\\\.|.', 'g') m LOOP
        regex := regex || CASE
            WHEN token = '-' AND class IS NOT NULL THEN E'\\-'
            WHEN token = '[' AND in_class THEN E'\\['
            WHEN token = '.' AND NOT in_class THEN E'[^\\n]'
            WHEN token ~ '^.[dws]$' AND in_class THEN classes ->> right(token, 1)
            WHEN token ~ '^.[dws]$' THEN '[' || (classes ->> right(token, 1)) || ']'
            WHEN token ~ '^.[DWS]$' AND NOT in_class
            THEN '[^' || (classes ->> translate(right(token, 1), 'DWS', 'dws')) || ']'
            WHEN token ~ '^.[tnvfr]$' OR token !~ '^.[A-Za-z0-9]$' THEN token END;
        class := CASE WHEN in_class AND length(token) = 2 THEN classes ->> right(token, 1) END;
        in_class := token = '[' OR in_class AND token <> ']';
    END LOOP;
    PERFORM '' ~ regex;
    RETURN CASE WHEN pattern !~ format(E'[(][%s][^:=!]|[[]\\^{0,1}]|^[*]', chr(63))
                     AND getdatabaseencoding() <> 'SQL_ASCII'
                THEN '(' || item || ' like_regex ' || to_json(regex) || ' flag "s")' END;
EXCEPTION WHEN invalid_regular_expression THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._json_matches IS
    'internal: a test that a string matches a pattern as in ECMAScript; null if there is none';

-- A jsonpath compares only scalars, so an array or object is spelled out as a schema.
CREATE OR REPLACE FUNCTION acemq._json_exactly(v jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE jsonb_typeof(v)
        WHEN 'array' THEN (
            SELECT jsonb_build_object(
                'type', 'array', 'items', false, 'minItems', count(*),
                'prefixItems', coalesce(jsonb_agg(jsonb_build_object('const', e)), '[]'))
            FROM jsonb_array_elements(v) e)
        ELSE (
            SELECT jsonb_build_object(
                'type', 'object', 'additionalProperties', false,
                'required', coalesce(jsonb_agg(key), '[]'),
                'properties', coalesce(jsonb_object_agg(key, jsonb_build_object('const', value)), '{}'))
            FROM jsonb_each(v)) END;
END $$;
COMMENT ON FUNCTION acemq._json_exactly IS 'internal: a part that allows only this array or object';

CREATE OR REPLACE FUNCTION acemq._json_children(key text, value jsonb)
    RETURNS TABLE (name text, child jsonb) LANGUAGE sql STABLE
AS $$
    SELECT * FROM jsonb_each(value) WHERE $1 IN (
        'properties', 'patternProperties', 'dependencies', 'dependentRequired', 'dependentSchemas')
    UNION ALL
    SELECT (n - 1)::text, e FROM jsonb_array_elements(value) WITH ORDINALITY a (e, n)
    WHERE $1 IN ('allOf', 'anyOf', 'oneOf', 'prefixItems', 'if')
    UNION ALL
    SELECT '', value WHERE $1 IN ('items', 'contains', 'additionalProperties', 'propertyNames', 'not')
    UNION ALL
    SELECT '', acemq._json_exactly(e)
    FROM jsonb_array_elements(CASE $1 WHEN 'enum' THEN value ELSE jsonb_build_array(value) END) e
    WHERE $1 IN ('enum', 'const') AND jsonb_typeof(e) IN ('array', 'object')
$$;
COMMENT ON FUNCTION acemq._json_children IS 'internal: the parts within a keyword, by name or position';

-- `tests` has one for each child.  Null if the keyword cannot be checked.
CREATE OR REPLACE FUNCTION acemq._json_keyword(s jsonb, key text, tests text[]) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    value constant jsonb := s -> key;
    named text[];
BEGIN
    CASE
    WHEN key = 'type' THEN
        RETURN acemq._json_join(ARRAY(
            SELECT CASE t WHEN '"integer"' THEN '(@.type() == "number" && @.floor() == @)'
                          ELSE format('(@.type() == %s)', t) END
            FROM jsonb_array_elements('[]' || value) t), '||');
    WHEN key IN ('enum', 'const') THEN
        RETURN acemq._json_some('@', acemq._json_join(tests || ARRAY(
            SELECT '@ == ' || e::text FROM jsonb_array_elements(
                CASE key WHEN 'enum' THEN value ELSE jsonb_build_array(value) END) e
            WHERE jsonb_typeof(e) NOT IN ('array', 'object')), '||'));
    WHEN key IN ('allOf', 'anyOf', 'oneOf') THEN
        RETURN acemq._json_join(
            tests, CASE key WHEN 'allOf' THEN '&&' WHEN 'anyOf' THEN '||' ELSE 'one' END);
    WHEN key = 'required' THEN
        RETURN acemq._json_join(ARRAY(SELECT format('(!((exists(@.%s)) is unknown))', name)
                                      FROM jsonb_array_elements(value) name), '&&');
    WHEN key = 'additionalProperties' THEN
        named := ARRAY(SELECT '@.key == ' || to_json(k) FROM jsonb_object_keys(s -> 'properties') k
                       UNION ALL SELECT acemq._json_matches('@.key', k)
                       FROM jsonb_object_keys(s -> 'patternProperties') k);
        RETURN CASE WHEN array_position(named, NULL) IS NULL THEN '!' || acemq._json_some(
            '@.keyvalue()', format('!(%s) && !%s', acemq._json_join(named, '||'),
                                   acemq._json_some('@.value', tests[1]))) END;
    WHEN key ~ '^(properties|patternProperties|prefixItems|dependen.*)$' THEN
        named := ARRAY(
            SELECT CASE key
                WHEN 'patternProperties' THEN '(!' || acemq._json_some('@.keyvalue()',
                    acemq._json_matches('@.key', name) || ' && !'
                    || acemq._json_some('@.value', tests[n])) || ')'
                WHEN 'prefixItems' THEN format('(@.size() < %s || %s)', n,
                                               acemq._json_some(format('@[%s]', name), tests[n]))
                ELSE format('((exists(@.%s)) is unknown || %s)', to_json(name), CASE key
                    WHEN 'properties' THEN acemq._json_some('@.' || to_json(name), tests[n])
                    ELSE tests[n] END) END
            FROM acemq._json_children(key, value) WITH ORDINALITY c (name, child, n));
        RETURN CASE WHEN array_position(named, NULL) IS NULL THEN acemq._json_join(named, '&&') END;
    WHEN key = 'items' THEN
        RETURN format('@.size() <= %s || !' || acemq._json_some('@[%1$s to last]', '!%2$s'),
                      coalesce(jsonb_array_length(s -> 'prefixItems'), 0), tests[1]);
    ELSE
        RETURN CASE
            WHEN key = 'minimum' THEN format('@ >= %s', value)
            WHEN key = 'maximum' THEN format('@ <= %s', value)
            WHEN key = 'exclusiveMinimum' THEN format('@ > %s', value)
            WHEN key = 'exclusiveMaximum' THEN format('@ < %s', value)
            WHEN key = 'multipleOf' THEN format('@ %% %s == 0', value)
            WHEN key = 'minItems' THEN format('@.size() >= %s', value)
            WHEN key = 'maxItems' THEN format('@.size() <= %s', value)
            WHEN key = 'pattern' THEN acemq._json_matches('@', value #>> '{}')
            -- A regular expression counts only to 255, and in SQL_ASCII it counts bytes.
            WHEN key LIKE 'm__Length' AND (value > '255' OR getdatabaseencoding() = 'SQL_ASCII')
            THEN NULL
            WHEN key = 'minLength' THEN format('@ like_regex "^.{%s}" flag "s"', value::integer)
            WHEN key = 'maxLength' THEN format('!(@ like_regex "^.{%s}." flag "s")', value::integer)
            WHEN key = 'contains' THEN acemq._json_some('@[*]', tests[1])
            WHEN key = 'propertyNames' THEN '!' || acemq._json_some('@.keyvalue().key', '!' || tests[1])
            WHEN key = 'not' THEN '!' || tests[1]
            WHEN key = 'if' THEN format('%s && %s || !%1$s && %3$s',
                                        tests[1], tests[2], tests[3]) END;
    END CASE;
END $$;
COMMENT ON FUNCTION acemq._json_keyword IS 'internal: a predicate for one keyword of a part';

CREATE OR REPLACE FUNCTION acemq._json_applies_to(key text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN key LIKE '%imum' OR key = 'multipleOf' THEN 'number'
                WHEN key LIKE '%Length' OR key IN ('pattern', 'format') THEN 'string'
                WHEN key LIKE '%tems' OR key LIKE '%ontains' THEN 'array'
                WHEN key LIKE '%ropert%' OR key LIKE 'dependen%' OR key = 'required' THEN 'object' END
$$;
COMMENT ON FUNCTION acemq._json_applies_to IS 'internal: the type that a keyword limits; null for all';

-- `known` has the test and the unchecked keywords of each reference that is compiled already.
CREATE OR REPLACE FUNCTION acemq._json_test(s jsonb, known jsonb, only_key text = NULL,
                                            OUT test text, OUT unchecked text[])
    LANGUAGE plpgsql
AS $$
DECLARE
    max_size constant integer := 2000000;
    size bigint := 0;
    key text;
    child record;
    tests text[];
    is_exact boolean;
    all_tests text[] := ARRAY[]::text[];
BEGIN
    unchecked := ARRAY[]::text[];
    IF s = 'false' THEN
        test := '(1 == 0)';
        RETURN;
    ELSIF jsonb_exists(s, '$use') THEN
        test := coalesce(known #>> ARRAY[s ->> '$use', 'test'], '(1 == 1)');
        unchecked := coalesce(known #>> ARRAY[s ->> '$use', 'unchecked'], '{$ref}')::text[];
        RETURN;
    END IF;
    FOR key IN SELECT jsonb_object_keys(s - '{format, $rest, $named, $open}'::text[]) LOOP
        CONTINUE WHEN key <> only_key;
        tests := ARRAY[]::text[];
        is_exact := true;
        IF jsonb_typeof(s -> key) IN ('object', 'array', 'boolean') THEN
            FOR child IN SELECT c.name, t.* FROM acemq._json_children(key, s -> key) c,
                                                 acemq._json_test(c.child, known) t LOOP
                tests := tests || child.test;
                size := size + octet_length(child.test);
                EXIT WHEN size > max_size;
                CONTINUE WHEN child.unchecked = '{}';
                unchecked := ARRAY(SELECT DISTINCT unnest(unchecked || child.unchecked));
                -- A test that lets too much pass must not be negated.
                is_exact := is_exact AND key NOT IN ('not', 'oneOf') AND (key, child.name) <> ('if', '0');
            END LOOP;
        END IF;
        EXIT WHEN size > max_size;
        test := CASE WHEN is_exact THEN acemq._json_keyword(s, key, tests)
                     WHEN key = 'oneOf' THEN acemq._json_keyword(s, 'anyOf', tests) END;
        IF test IS NULL OR NOT is_exact THEN
            unchecked := unchecked || replace(key, '$unknown', '$ref');
        END IF;
        CONTINUE WHEN test IS NULL;
        all_tests := all_tests
                     || format('(%s%s)', '@.type() != "' || acemq._json_applies_to(key) || '" || ', test);
    END LOOP;
    test := acemq._json_join(all_tests, '&&');
    IF greatest(size, octet_length(test)) > max_size THEN
        RAISE program_limit_exceeded USING HINT = 'Use large definitions in fewer places.',
            MESSAGE = 'its compiled form is larger than 2 MB';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._json_test IS 'internal: the test for a part, or for one of its keywords';

-- Compiles each part once, after those that it uses.  A reference that closes a cycle is unchecked.
CREATE OR REPLACE FUNCTION acemq._json_compile(parts jsonb, OUT known jsonb)
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    begun text[] := ARRAY['#'];
    needed text;
BEGIN
    known := jsonb '{}';
    WHILE begun <> '{}' LOOP
        SELECT ref INTO needed FROM acemq._json_uses(parts -> begun[1]) ref
        WHERE NOT jsonb_exists(known, ref) AND ref <> ALL (begun);
        IF FOUND THEN
            begun := needed || begun;
        ELSE
            known[begun[1]] := (SELECT jsonb_build_object('test', test, 'unchecked', unchecked::text)
                                FROM acemq._json_test(parts -> begun[1], known));
            begun := begun[2 : ];
        END IF;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._json_compile IS 'internal: the test and the unchecked keywords of each part';

-- The path only says that a payload fails.  This follows the failing keywords down to the place.
CREATE OR REPLACE FUNCTION acemq._json_breach(parts jsonb, v jsonb) RETURNS text
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    known constant jsonb := acemq._json_compile(parts);
    s jsonb := jsonb '{"$use": "#"}';
    at text := '$';
    key text;
    failed jsonpath;
    inner_one record;
BEGIN
    -- References may lead in a circle.
    FOR depth IN 1 .. 200 LOOP
        s := coalesce(parts -> (s ->> '$use'), s);
        CONTINUE WHEN jsonb_exists(s, '$use');
        IF s = 'false' THEN
            RETURN format('%s breaks "%s"', at, coalesce(key, 'false'));
        END IF;
        SELECT k, p INTO key, failed
        FROM jsonb_object_keys(s) k, acemq._json_test(s, known, k) t, acemq._json_path(t.test) p
        WHERE NOT jsonb_path_exists(v, p) ORDER BY k <> 'type', k LIMIT 1;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;

        SELECT child, step, member INTO inner_one
        FROM acemq._json_children(key, s -> key) c, acemq._json_test(child, known) t,
             acemq._json_path(t.test) p, LATERAL (
            SELECT '', v WHERE key = 'allOf' OR key = 'anyOf' AND child <> '{"type": "null"}'
                               AND s -> key @> '[{"type": "null"}]' AND s -> key -> 2 IS NULL
            UNION ALL
            SELECT format('[%s]', n - 1), e FROM jsonb_array_elements(v) WITH ORDINALITY a (e, n)
            WHERE key IN ('items', 'prefixItems') AND CASE key
                WHEN 'items' THEN n > coalesce(jsonb_array_length(s -> 'prefixItems'), 0)
                ELSE name = (n - 1)::text END
            UNION ALL
            SELECT acemq._json_step(k), e FROM jsonb_each(v) o (k, e)
            WHERE key LIKE '%roperties' AND CASE key WHEN 'properties' THEN k = name
                ELSE NOT jsonb_path_exists(jsonb_build_object(k, e), failed) END
              AND (key <> 'patternProperties'
                   OR jsonb_path_exists(to_jsonb(k), acemq._json_path(acemq._json_matches('@', name))))
            ) m (step, member)
        WHERE NOT jsonb_path_exists(member, p) LIMIT 1;
        EXIT WHEN NOT FOUND;
        SELECT inner_one.child, at || inner_one.step, inner_one.member INTO s, at, v;
    END LOOP;
    SELECT at || coalesce(min(acemq._json_step(name)), '') INTO at
    FROM jsonb_array_elements_text(s -> 'required') name
    WHERE key = 'required' AND NOT jsonb_exists(v, name);
    RETURN format('%s breaks "%s"', at, key);
END $$;
COMMENT ON FUNCTION acemq._json_breach IS
    'internal: the path and the keyword at which a payload breaks a schema; null if it does not';

CREATE OR REPLACE FUNCTION acemq._json_step(name text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT '.' || CASE WHEN name ~ '^[A-Za-z_][A-Za-z_0-9]{0,99}$' THEN name
                       ELSE to_json(left(name, 100))::text END
$$;
COMMENT ON FUNCTION acemq._json_step IS 'internal: the name of a property as a step of a path';
