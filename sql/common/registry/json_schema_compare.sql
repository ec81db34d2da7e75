-- Whether a reader of one JSON schema can read all that a writer of another sends.
--
-- Finding no problem is a proof, under one assumption: a writer whose schema names properties sends
-- no others, unless "additionalProperties" or "patternProperties" gives them a schema.  What the
-- rules cannot decide is a problem too.
--
-- The writer's schema is split into "cases".  Each has one type, at most one value, and no combining
-- keyword.  Together they may allow more than the schema does, but never less.

CREATE OR REPLACE FUNCTION acemq._json_all_of(a jsonb, b jsonb) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN a <> b THEN jsonb_build_object('allOf', jsonb_build_array(a, b))
                ELSE coalesce(a, b) END
$$;
COMMENT ON FUNCTION acemq._json_all_of IS 'internal: a part for the values of two, of which one may be null';

CREATE OR REPLACE FUNCTION acemq._json_meet(a jsonb, b jsonb) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT replace(a ->> 'type', 'integer', 'number') = replace(b ->> 'type', 'integer', 'number')
           AND (a -> 'const' = b -> 'const') IS NOT FALSE
$$;
COMMENT ON FUNCTION acemq._json_meet IS 'internal: whether type and value let two cases overlap';

CREATE OR REPLACE FUNCTION acemq._json_both(a jsonb, b jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    c jsonb := CASE WHEN jsonb_exists(a, 'const') THEN b || a ELSE a || b END;
    key text;
BEGIN
    PERFORM acemq._json_spend(1);
    FOR key IN SELECT k FROM jsonb_object_keys(a) k WHERE a -> k <> b -> k LOOP
        c[key] := CASE
            WHEN key = 'type' THEN '"integer"'
            WHEN key IN ('required', '$named') THEN (a -> key) || (b -> key)
            WHEN key IN ('items', 'additionalProperties') THEN acemq._json_all_of(a -> key, b -> key)
            WHEN acemq._json_keyword_fact(key, 'bound') = 'lower' THEN greatest(a -> key, b -> key)
            WHEN acemq._json_keyword_fact(key, 'bound') = 'upper' THEN least(a -> key, b -> key)
            WHEN key = 'properties' THEN (
                SELECT jsonb_object_agg(k, acemq._json_all_of(a -> key -> k, b -> key -> k))
                FROM jsonb_object_keys((a -> key) || (b -> key)) k)
            ELSE c -> key END;
    END LOOP;
    -- These two say where "items" and "additionalProperties" begin to apply.
    RETURN c - CASE WHEN a -> 'prefixItems' <> b -> 'prefixItems' THEN 'items' ELSE '' END
             - CASE WHEN a -> 'patternProperties' <> b -> 'patternProperties'
                    THEN 'additionalProperties' ELSE '' END;
END $$;
COMMENT ON FUNCTION acemq._json_both IS 'internal: a case with the values of two cases that overlap';

CREATE OR REPLACE FUNCTION acemq._json_cases(s jsonb, parts jsonb, refs text[] = '{}') RETURNS jsonb[]
    LANGUAGE plpgsql
AS $$
DECLARE
    cases jsonb[];
    choices jsonb;
    others jsonb[];
BEGIN
    IF s = 'false' THEN
        RETURN ARRAY[]::jsonb[];
    ELSIF jsonb_exists(s, '$use') THEN
        RETURN acemq._json_cases(
            CASE WHEN s ->> '$use' = ANY (refs) THEN '{}' ELSE parts -> (s ->> '$use') END,
            parts, refs || (s ->> '$use'));
    END IF;
    PERFORM acemq._json_spend(1);
    cases := ARRAY(
        SELECT rest || jsonb_build_object('type', type) || CASE
            WHEN value IS NULL THEN '{}'
            WHEN type IN ('integer', 'number')
            THEN jsonb_build_object('const', value, 'minimum', value, 'maximum', value)
            WHEN type = 'string' THEN jsonb_build_object(
                'const', value, 'minLength', length(value #>> '{}'), 'maxLength', length(value #>> '{}'))
            ELSE jsonb_build_object('const', value) END
        FROM jsonb_delete(s, VARIADIC '{allOf, anyOf, oneOf, enum}'::text[]) rest, (
            SELECT value, CASE WHEN jsonb_typeof(value) <> 'number' THEN jsonb_typeof(value)
                               WHEN value::numeric % 1 = 0 THEN 'integer' ELSE 'number' END
            FROM jsonb_array_elements(
                CASE WHEN jsonb_exists(s, 'const') THEN jsonb_build_array(s -> 'const')
                     ELSE coalesce(s -> 'enum', '[null, true, false]') END)
            UNION ALL
            SELECT NULL, unnest('{integer, number, string, array, object}'::text[])
            WHERE NOT jsonb_exists_any(s, '{const, enum}')) v (value, type)
        WHERE (jsonb_exists(s -> 'type', type) OR type = 'integer' AND value IS NOT NULL
               AND jsonb_exists(s -> 'type', 'number')) IS NOT FALSE);
    FOR choices IN
        SELECT jsonb_build_array(part) FROM jsonb_array_elements(s -> 'allOf') part
        UNION ALL SELECT s -> key FROM unnest('{anyOf, oneOf}'::text[]) key WHERE jsonb_exists(s, key)
    LOOP
        others := ARRAY(SELECT unnest(acemq._json_cases(choice, parts, refs))
                        FROM jsonb_array_elements(choices) choice);
        PERFORM acemq._json_spend((cardinality(cases)::bigint * cardinality(others) / 16)::integer);
        cases := CASE WHEN s - 'anyOf' = '{}' OR s - 'oneOf' = '{}' THEN others ELSE ARRAY(
            SELECT DISTINCT acemq._json_both(a, b) FROM unnest(cases) a, unnest(others) b
            WHERE acemq._json_meet(a, b)) END;
    END LOOP;
    RETURN cases;
END $$;
COMMENT ON FUNCTION acemq._json_cases IS 'internal: a part as a union of cases';

-- This is where the assumption is made.  A null name stands for those that the case does not name.
CREATE OR REPLACE FUNCTION acemq._json_sent(c jsonb, name text) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT coalesce(c -> 'properties' -> name, CASE
        WHEN jsonb_exists_any(c, '{patternProperties, const}') THEN '{}'
        WHEN jsonb_exists(c, 'additionalProperties') THEN c -> 'additionalProperties'
        WHEN jsonb_exists(c -> 'required', name) OR jsonb_exists(c -> '$named', name) THEN '{}'
        WHEN c -> 'properties' <> '{}' AND NOT jsonb_exists(c, '$open') THEN 'false'
        ELSE '{}' END)
$$;
COMMENT ON FUNCTION acemq._json_sent IS 'internal: the part for what a writer sends in a property';

-- 0 if a value of the case may fit the branch, 1 if a required property tells them apart, and 2 if
-- the type or value does.
CREATE OR REPLACE FUNCTION acemq._json_distance(c jsonb, branch jsonb[], parts jsonb) RETURNS integer
    LANGUAGE plpgsql
AS $$
BEGIN
    RETURN coalesce(min((c ->> 'type' = 'object' AND EXISTS (
        SELECT FROM jsonb_array_elements_text(coalesce(c -> 'required', '[]')
                                              || coalesce(b -> 'required', '[]')) name,
                    acemq._json_sent(c, name) sent, coalesce(b -> 'properties' -> name, '{}') taken
        WHERE CASE WHEN sent = taken THEN false
                   WHEN sent = 'false' OR sent -> 'const' <> taken -> 'const' THEN true
                   ELSE NOT EXISTS (SELECT FROM unnest(acemq._json_cases(sent, parts)) x,
                                                unnest(acemq._json_cases(taken, parts)) y
                                    WHERE acemq._json_meet(x, y)) END))::integer), 2)
    FROM unnest(branch) b WHERE acemq._json_meet(c, b);
END $$;
COMMENT ON FUNCTION acemq._json_distance IS 'internal: how far a case is from the cases of a branch';

-- Null if the rules cannot decide.  Keywords with parts that _json_gaps() compares are kept.
CREATE OR REPLACE FUNCTION acemq._json_keeps_to(c jsonb, r jsonb, key text) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    value constant jsonb := r -> key;
    kind constant text := acemq._json_keyword_fact(key, 'kind');
    bound constant text := acemq._json_keyword_fact(key, 'bound');
BEGIN
    RETURN CASE
        WHEN acemq._json_keyword_fact(key, 'limits') <> replace(c ->> 'type', 'integer', 'number')
          OR kind IN ('note', 'detail') OR key IN ('allOf', 'anyOf', 'oneOf', 'required') THEN true
        -- The meaning of these depends on all of their neighbours.
        WHEN key IN ('unevaluatedItems', 'unevaluatedProperties') THEN NULL
        WHEN kind = 'members' THEN true
        WHEN key = 'contains' THEN nullif(
            c -> key = value AND c -> 'minContains' >= r -> 'minContains'
            AND r -> 'maxContains' IN ('null', c -> 'maxContains'), false)
        WHEN c -> key = value THEN true
        WHEN kind IN ('in place', 'trial') OR key IN ('pattern', 'format', '$unknown') THEN NULL
        ELSE CASE
            WHEN key = 'type' THEN jsonb_exists(value, c ->> 'type')
                                   OR c ->> 'type' = 'integer' AND jsonb_exists(value, 'number')
            WHEN key = 'enum' THEN jsonb_typeof(c -> 'const') NOT IN ('array', 'object')
                                   AND value @> (c -> 'const')
                                   OR c -> 'const' IN (SELECT jsonb_array_elements(value))
            WHEN key = 'minimum' THEN greatest(c -> key, c -> 'exclusiveMinimum') >= value
            WHEN key = 'maximum' THEN least(c -> key, c -> 'exclusiveMaximum') <= value
            WHEN key = 'exclusiveMinimum' THEN c -> key >= value OR c -> 'minimum' > value
            WHEN key = 'exclusiveMaximum' THEN c -> key <= value OR c -> 'maximum' < value
            WHEN key = 'multipleOf' THEN coalesce(c -> 'const', c -> key, CASE c ->> 'type'
                WHEN 'integer' THEN '1'::jsonb END)::numeric % value::numeric = 0
            WHEN bound = 'lower' THEN coalesce(c -> key, '0') >= value
            WHEN bound = 'upper' THEN c -> key <= value END IS TRUE END;
END $$;
COMMENT ON FUNCTION acemq._json_keeps_to IS 'internal: whether a case keeps within one keyword of the reader';

-- Patterns are not matched against names, so any name may be subject to any of them.
CREATE OR REPLACE FUNCTION acemq._json_members(c jsonb, r jsonb)
    RETURNS TABLE (step text, sent jsonb, taken jsonb) LANGUAGE sql STABLE
AS $$
    SELECT '[*]', coalesce(c -> 'prefixItems' -> n, c -> 'items', '{}'),
           coalesce(r -> 'prefixItems' -> n, r -> 'items')
    FROM generate_series(0, greatest(jsonb_array_length(c -> 'prefixItems'),
                                     jsonb_array_length(r -> 'prefixItems'), 0)) n
    WHERE c ->> 'type' = 'array'
    UNION ALL
    SELECT * FROM (
        SELECT acemq._json_step(name), acemq._json_sent(c, name),
               coalesce(r -> 'properties' -> name, r -> 'additionalProperties')
        FROM (SELECT jsonb_object_keys(c -> 'properties')
              UNION SELECT jsonb_object_keys(r -> 'properties')
              UNION SELECT jsonb_array_elements_text(c -> 'required')
              UNION SELECT jsonb_array_elements_text(c -> '$named')) n (name)
        UNION ALL
        SELECT '.*', coalesce(c -> 'patternProperties' -> key, '{}'), value
        FROM jsonb_each(r -> 'patternProperties')
        UNION ALL
        SELECT '.*', CASE WHEN ARRAY(SELECT jsonb_object_keys(c -> 'patternProperties'))
                               <@ ARRAY(SELECT jsonb_object_keys(r -> 'patternProperties'))
                          THEN coalesce(c -> 'additionalProperties', acemq._json_sent(c, NULL))
                          ELSE '{}' END, r -> 'additionalProperties') members
    WHERE c ->> 'type' = 'object'
$$;
COMMENT ON FUNCTION acemq._json_members IS 'internal: the parts to compare within an array or object';

-- A gap is a path from here, chr(1) and a problem.  `seen` has the result for each pair of a part and
-- a reader's reference, so that it is compared once.  A pair that is met within itself counts as
-- fitting.  If it then fails, the successes that rested on that are forgotten.
CREATE OR REPLACE FUNCTION acemq._json_gaps(w jsonb, r jsonb, parts jsonb, INOUT seen jsonb,
                                            OUT gaps text[])
    LANGUAGE plpgsql
AS $$
DECLARE
    pair text;
    inner_one record;
    c jsonb;
    m record;
BEGIN
    gaps := ARRAY[]::text[];
    IF r IS NULL OR r = '{}' OR w = r OR w = 'false' THEN
        RETURN;
    ELSIF jsonb_exists(r, '$use') THEN
        pair := encode(sha256(jsonb_send(jsonb_build_array(w, r))), 'base64');
        IF seen -> pair = '"begun"' THEN
            seen[pair] := '"assumed"';
        ELSIF jsonb_typeof(seen -> pair) = 'array' THEN
            gaps := ARRAY[seen -> pair ->> 0];
        ELSIF NOT jsonb_exists(seen, pair) THEN
            inner_one := acemq._json_gaps(w, parts -> (r ->> '$use'), parts,
                                          seen || jsonb_build_object(pair, 'begun'));
            gaps := inner_one.gaps;
            seen := CASE WHEN gaps = '{}' OR inner_one.seen -> pair = '"begun"' THEN inner_one.seen
                         ELSE (SELECT jsonb_object_agg(key, value) FROM jsonb_each(inner_one.seen)
                               WHERE value <> 'true' OR jsonb_exists(seen, key)) END;
            seen[pair] := CASE WHEN gaps = '{}' THEN 'true' ELSE to_jsonb(gaps[1 : 1]) END;
        END IF;
        RETURN;
    END IF;

    w := coalesce(parts -> (w ->> '$use'), w);
    FOR m IN SELECT jsonb_array_elements(r -> 'allOf') AS part LOOP
        CONTINUE WHEN m.part IN (SELECT jsonb_array_elements(w -> 'allOf'));
        inner_one := acemq._json_gaps(w, m.part, parts, seen);
        SELECT inner_one.seen, gaps || inner_one.gaps INTO seen, gaps;
    END LOOP;
    FOR m IN SELECT key FROM unnest('{anyOf, oneOf}'::text[]) key
             WHERE jsonb_exists(r, key) AND r -> key IS DISTINCT FROM w -> key LOOP
        inner_one := acemq._json_union_gaps(w, m.key, r -> m.key, parts, seen);
        SELECT inner_one.seen, gaps || inner_one.gaps INTO seen, gaps;
    END LOOP;
    IF r = 'false' THEN
        gaps := ARRAY(SELECT chr(1) || 'may be sent, but is not allowed'
                      WHERE acemq._json_cases(w, parts) <> '{}');
        RETURN;
    ELSIF r - '{allOf, anyOf, oneOf}'::text[] = '{}' THEN
        RETURN;
    END IF;
    FOREACH c IN ARRAY acemq._json_cases(w, parts) LOOP
        PERFORM acemq._json_spend(1);
        gaps := gaps || ARRAY(
            SELECT chr(1) || format(CASE WHEN keeps IS NULL THEN 'cannot decide whether %s keeps to'
                                         ELSE '%s may not keep to' END || ' "%s"%s',
                                    left(coalesce((c -> 'const')::text, c ->> 'type'), 60),
                                    replace(key, '$unknown', '$ref'),
                                    CASE WHEN value::text !~ '[{]"' THEN ': ' || left(value::text, 80) END)
            FROM jsonb_each(r), acemq._json_keeps_to(c, r, key) keeps WHERE keeps IS NOT TRUE
            UNION ALL
            SELECT acemq._json_step(name) || chr(1) || 'is required, but may be missing'
            FROM jsonb_array_elements_text(r -> 'required') name
            WHERE c ->> 'type' = 'object' AND jsonb_exists(c -> 'required', name) IS NOT TRUE);
        CONTINUE WHEN c ->> 'type' NOT IN ('array', 'object');
        FOR m IN SELECT * FROM acemq._json_members(c, r) WHERE sent <> taken LOOP
            inner_one := acemq._json_gaps(m.sent, m.taken, parts, seen);
            SELECT inner_one.seen, gaps || ARRAY(SELECT m.step || unnest(inner_one.gaps))
            INTO seen, gaps;
        END LOOP;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._json_gaps IS 'internal: where a writer''s part goes beyond a reader''s';

-- Each case must fit a branch, and for "oneOf" no other.  If it fits none, the gaps are those of the
-- nearest.
CREATE OR REPLACE FUNCTION acemq._json_union_gaps(w jsonb, key text, branches jsonb, parts jsonb,
                                                  INOUT seen jsonb, OUT gaps text[])
    LANGUAGE plpgsql
AS $$
DECLARE
    split constant jsonb := (SELECT jsonb_agg(to_jsonb(acemq._json_cases(branch, parts)))
                             FROM jsonb_array_elements(branches) branch);
    c jsonb;
    b record;
    inner_one record;
    nearest text[];
BEGIN
    gaps := ARRAY[]::text[];
    FOREACH c IN ARRAY acemq._json_cases(w, parts) LOOP
        PERFORM acemq._json_spend(1 + jsonb_array_length(branches) / 2);
        nearest := NULL;
        FOR b IN
            SELECT n, count(*) OVER () AS rivals FROM (
                SELECT n::integer - 1 AS n, rank() OVER (ORDER BY acemq._json_distance(
                           c, ARRAY(SELECT jsonb_array_elements(cases)), parts))
                FROM jsonb_array_elements(split) WITH ORDINALITY s (cases, n)) ranked
            WHERE rank = 1 ORDER BY n
        LOOP
            inner_one := acemq._json_gaps(c, branches -> b.n, parts, seen);
            seen := inner_one.seen;
            IF nearest IS NULL OR cardinality(inner_one.gaps) < cardinality(nearest) THEN
                nearest := inner_one.gaps;
            END IF;
            EXIT WHEN nearest = '{}';
        END LOOP;
        IF nearest = '{}' AND key = 'oneOf' AND b.rivals > 1 THEN
            nearest := ARRAY[chr(1) || format('cannot decide whether %s fits only one branch of "oneOf"',
                                              c ->> 'type')];
        END IF;
        gaps := gaps || nearest;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._json_union_gaps IS 'internal: _json_gaps() for a reader''s union';

-- The writer's references get other names if they lead to a change, at any distance.  Then one set of
-- parts serves both schemas, and parts that look equal are equal.
CREATE OR REPLACE FUNCTION acemq._json_problems(writer jsonb, reader jsonb)
    RETURNS TABLE (path text, problem text) LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    changed constant text[] := ARRAY(
        WITH RECURSIVE uses AS MATERIALIZED (
            SELECT DISTINCT key, used FROM jsonb_each(writer), acemq._json_uses(value) used),
        changed (ref) AS (
            SELECT key FROM jsonb_each(writer) WHERE value IS DISTINCT FROM reader -> key
            UNION SELECT key FROM uses JOIN changed ON used = ref)
        TABLE changed);
    parts jsonb := reader;
    ref text;
    part text;
    used text;
BEGIN
    FOREACH ref IN ARRAY changed LOOP
        part := writer -> ref;
        FOR used IN SELECT DISTINCT u FROM acemq._json_uses(writer -> ref) u WHERE u = ANY (changed) LOOP
            part := replace(part, '"$use": ' || to_json(used), '"$use": ' || to_json(chr(1) || used));
        END LOOP;
        parts[chr(1) || ref] := part::jsonb;
    END LOOP;
    PERFORM acemq._json_spend(NULL);
    RETURN QUERY
    SELECT DISTINCT '$' || split_part(gap, chr(1), 1), split_part(gap, chr(1), 2)
    FROM acemq._json_gaps(parts -> (chr(1) || '#'), reader -> '#', parts, '{}'), unnest(gaps) gap
    WHERE '#' = ANY (changed) ORDER BY 1, 2;
EXCEPTION WHEN program_limit_exceeded THEN
    RETURN QUERY VALUES ('$', 'cannot decide, because ' || SQLERRM);
END $$;
COMMENT ON FUNCTION acemq._json_problems IS
    'internal: why a reader of one JSON schema may not take all that a writer of another sends';
