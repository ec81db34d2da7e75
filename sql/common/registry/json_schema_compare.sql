-- Whether a reader of one JSON schema can read all that a writer of another sends.
--
-- Finding no problem is a proof, under one assumption: a writer whose schema names properties sends
-- no others, unless "additionalProperties" or "patternProperties" gives them a schema.  What the
-- rules cannot decide is a problem too.
--
-- The writer's schema is split into "cases".  Each has one type, at most one value, and no combining
-- keyword.  Together they may allow more than the schema does, but never less.

CREATE OR REPLACE FUNCTION acemq._json_all_of(one jsonb, other jsonb) RETURNS jsonb
    LANGUAGE sql STABLE
AS $$
    SELECT CASE WHEN one <> other THEN jsonb_build_object('allOf', jsonb_build_array(one, other))
                ELSE coalesce(one, other) END
$$;
COMMENT ON FUNCTION acemq._json_all_of IS 'internal: a part for the values of two, of which one may be null';

CREATE OR REPLACE FUNCTION acemq._json_meet(one jsonb, other jsonb) RETURNS boolean
    LANGUAGE sql STABLE
AS $$
    SELECT replace(one ->> 'type', 'integer', 'number') = replace(other ->> 'type', 'integer', 'number')
           AND (one -> 'const' = other -> 'const') IS NOT FALSE
$$;
COMMENT ON FUNCTION acemq._json_meet IS 'internal: whether type and value let two cases overlap';

CREATE OR REPLACE FUNCTION acemq._json_both(one jsonb, other jsonb) RETURNS jsonb
    LANGUAGE plpgsql
AS $$
DECLARE
    merged jsonb := CASE WHEN jsonb_exists(one, 'const') THEN other || one ELSE one || other END;
    key text;
BEGIN
    PERFORM acemq._json_spend(1);
    FOR key IN SELECT name FROM jsonb_object_keys(one) name WHERE one -> name <> other -> name LOOP
        merged[key] := CASE
            WHEN key = 'type' THEN '"integer"'
            WHEN key IN ('required', '$named') THEN (one -> key) || (other -> key)
            WHEN key IN ('items', 'additionalProperties')
            THEN acemq._json_all_of(one -> key, other -> key)
            WHEN acemq._json_keyword_fact(key, 'bound') = 'lower' THEN greatest(one -> key, other -> key)
            WHEN acemq._json_keyword_fact(key, 'bound') = 'upper' THEN least(one -> key, other -> key)
            WHEN key = 'properties' THEN (
                SELECT jsonb_object_agg(name, acemq._json_all_of(one -> key -> name, other -> key -> name))
                FROM jsonb_object_keys((one -> key) || (other -> key)) name)
            ELSE merged -> key END;
    END LOOP;
    -- These two say where "items" and "additionalProperties" begin to apply.
    RETURN merged - CASE WHEN one -> 'prefixItems' <> other -> 'prefixItems' THEN 'items' ELSE '' END
                  - CASE WHEN one -> 'patternProperties' <> other -> 'patternProperties'
                         THEN 'additionalProperties' ELSE '' END;
END $$;
COMMENT ON FUNCTION acemq._json_both IS 'internal: a case with the values of two cases that overlap';

CREATE OR REPLACE FUNCTION acemq._json_cases(part jsonb, parts jsonb, refs text[] = '{}')
    RETURNS jsonb[] LANGUAGE plpgsql
AS $$
DECLARE
    cases jsonb[];
    choices jsonb;
    others jsonb[];
BEGIN
    IF part = 'false' THEN
        RETURN ARRAY[]::jsonb[];
    ELSIF jsonb_exists(part, '$use') THEN
        RETURN acemq._json_cases(
            CASE WHEN part ->> '$use' = ANY (refs) THEN '{}' ELSE parts -> (part ->> '$use') END,
            parts, refs || (part ->> '$use'));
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
        FROM jsonb_delete(part, VARIADIC '{allOf, anyOf, oneOf, enum}'::text[]) rest, (
            SELECT value, CASE WHEN jsonb_typeof(value) <> 'number' THEN jsonb_typeof(value)
                               WHEN value::numeric % 1 = 0 THEN 'integer' ELSE 'number' END
            FROM jsonb_array_elements(
                CASE WHEN jsonb_exists(part, 'const') THEN jsonb_build_array(part -> 'const')
                     ELSE coalesce(part -> 'enum', '[null, true, false]') END)
            UNION ALL
            SELECT NULL, unnest('{integer, number, string, array, object}'::text[])
            WHERE NOT jsonb_exists_any(part, '{const, enum}')) candidates (value, type)
        WHERE (jsonb_exists(part -> 'type', type) OR type = 'integer' AND value IS NOT NULL
               AND jsonb_exists(part -> 'type', 'number')) IS NOT FALSE);
    FOR choices IN
        SELECT jsonb_build_array(conjunct) FROM jsonb_array_elements(part -> 'allOf') conjunct
        UNION ALL
        SELECT part -> key FROM unnest('{anyOf, oneOf}'::text[]) key WHERE jsonb_exists(part, key)
    LOOP
        others := ARRAY(SELECT unnest(acemq._json_cases(choice, parts, refs))
                        FROM jsonb_array_elements(choices) choice);
        PERFORM acemq._json_spend((cardinality(cases)::bigint * cardinality(others) / 16)::integer);
        cases := CASE WHEN part - 'anyOf' = '{}' OR part - 'oneOf' = '{}' THEN others ELSE ARRAY(
            SELECT DISTINCT acemq._json_both(one, other) FROM unnest(cases) one, unnest(others) other
            WHERE acemq._json_meet(one, other)) END;
    END LOOP;
    RETURN cases;
END $$;
COMMENT ON FUNCTION acemq._json_cases IS 'internal: a part as a union of cases';

-- This is where the assumption is made.  A null name stands for those that the case does not name.
CREATE OR REPLACE FUNCTION acemq._json_sent(sent_case jsonb, name text) RETURNS jsonb
    LANGUAGE sql STABLE
AS $$
    SELECT coalesce(sent_case -> 'properties' -> name, CASE
        WHEN jsonb_exists_any(sent_case, '{patternProperties, const}') THEN '{}'
        WHEN jsonb_exists(sent_case, 'additionalProperties') THEN sent_case -> 'additionalProperties'
        WHEN jsonb_exists(sent_case -> 'required', name) OR jsonb_exists(sent_case -> '$named', name)
        THEN '{}'
        WHEN sent_case -> 'properties' <> '{}' AND NOT jsonb_exists(sent_case, '$open') THEN 'false'
        ELSE '{}' END)
$$;
COMMENT ON FUNCTION acemq._json_sent IS 'internal: the part for what a writer sends in a property';

-- 0 if a value of the case may fit the branch, 1 if a required property tells them apart, and 2 if
-- the type or value does.
CREATE OR REPLACE FUNCTION acemq._json_distance(sent_case jsonb, branch jsonb[], parts jsonb)
    RETURNS integer LANGUAGE plpgsql
AS $$
BEGIN
    RETURN coalesce(min((sent_case ->> 'type' = 'object' AND EXISTS (
        SELECT FROM jsonb_array_elements_text(coalesce(sent_case -> 'required', '[]')
                                              || coalesce(branch_case -> 'required', '[]')) name,
                    acemq._json_sent(sent_case, name) sent,
                    coalesce(branch_case -> 'properties' -> name, '{}') taken
        WHERE CASE WHEN sent = taken THEN false
                   WHEN sent = 'false' OR sent -> 'const' <> taken -> 'const' THEN true
                   ELSE NOT EXISTS (SELECT FROM unnest(acemq._json_cases(sent, parts)) one,
                                                unnest(acemq._json_cases(taken, parts)) other
                                    WHERE acemq._json_meet(one, other)) END))::integer), 2)
    FROM unnest(branch) branch_case WHERE acemq._json_meet(sent_case, branch_case);
END $$;
COMMENT ON FUNCTION acemq._json_distance IS 'internal: how far a case is from the cases of a branch';

-- Null if the rules cannot decide.  Keywords with parts that _json_gaps() compares are kept.
CREATE OR REPLACE FUNCTION acemq._json_keeps_to(sent_case jsonb, reader jsonb, key text)
    RETURNS boolean LANGUAGE plpgsql
AS $$
DECLARE
    value constant jsonb := reader -> key;
    kind constant text := acemq._json_keyword_fact(key, 'kind');
    bound constant text := acemq._json_keyword_fact(key, 'bound');
BEGIN
    RETURN CASE
        WHEN acemq._json_keyword_fact(key, 'limits') <> replace(sent_case ->> 'type', 'integer', 'number')
          OR kind IN ('note', 'detail') OR key IN ('allOf', 'anyOf', 'oneOf', 'required') THEN true
        -- The meaning of these depends on all of their neighbours.
        WHEN key IN ('unevaluatedItems', 'unevaluatedProperties') THEN NULL
        WHEN kind = 'members' THEN true
        WHEN key = 'contains' THEN nullif(
            sent_case -> key = value AND sent_case -> 'minContains' >= reader -> 'minContains'
            AND reader -> 'maxContains' IN ('null', sent_case -> 'maxContains'), false)
        WHEN sent_case -> key = value THEN true
        WHEN kind IN ('in place', 'trial') OR key IN ('pattern', 'format', '$unknown') THEN NULL
        ELSE CASE
            WHEN key = 'type' THEN jsonb_exists(value, sent_case ->> 'type')
                                   OR sent_case ->> 'type' = 'integer' AND jsonb_exists(value, 'number')
            WHEN key = 'enum' THEN jsonb_typeof(sent_case -> 'const') NOT IN ('array', 'object')
                                   AND value @> (sent_case -> 'const')
                                   OR sent_case -> 'const' IN (SELECT jsonb_array_elements(value))
            WHEN key = 'minimum' THEN greatest(sent_case -> key, sent_case -> 'exclusiveMinimum') >= value
            WHEN key = 'maximum' THEN least(sent_case -> key, sent_case -> 'exclusiveMaximum') <= value
            WHEN key = 'exclusiveMinimum' THEN sent_case -> key >= value OR sent_case -> 'minimum' > value
            WHEN key = 'exclusiveMaximum' THEN sent_case -> key <= value OR sent_case -> 'maximum' < value
            WHEN key = 'multipleOf' THEN coalesce(
                sent_case -> 'const', sent_case -> key,
                CASE sent_case ->> 'type' WHEN 'integer' THEN '1'::jsonb END)::numeric % value::numeric = 0
            WHEN bound = 'lower' THEN coalesce(sent_case -> key, '0') >= value
            WHEN bound = 'upper' THEN sent_case -> key <= value END IS TRUE END;
END $$;
COMMENT ON FUNCTION acemq._json_keeps_to IS 'internal: whether a case keeps within one keyword of the reader';

-- Patterns are not matched against names, so any name may be subject to any of them.
CREATE OR REPLACE FUNCTION acemq._json_members(sent_case jsonb, reader jsonb)
    RETURNS TABLE (step text, sent jsonb, taken jsonb) LANGUAGE sql STABLE
AS $$
    SELECT '[*]', coalesce(sent_case -> 'prefixItems' -> index, sent_case -> 'items', '{}'),
           coalesce(reader -> 'prefixItems' -> index, reader -> 'items')
    FROM generate_series(0, greatest(jsonb_array_length(sent_case -> 'prefixItems'),
                                     jsonb_array_length(reader -> 'prefixItems'), 0)) index
    WHERE sent_case ->> 'type' = 'array'
    UNION ALL
    SELECT * FROM (
        SELECT acemq._json_step(name), acemq._json_sent(sent_case, name),
               coalesce(reader -> 'properties' -> name, reader -> 'additionalProperties')
        FROM (SELECT jsonb_object_keys(sent_case -> 'properties')
              UNION SELECT jsonb_object_keys(reader -> 'properties')
              UNION SELECT jsonb_array_elements_text(sent_case -> 'required')
              UNION SELECT jsonb_array_elements_text(sent_case -> '$named')) names (name)
        UNION ALL
        SELECT '.*', coalesce(sent_case -> 'patternProperties' -> key, '{}'), value
        FROM jsonb_each(reader -> 'patternProperties')
        UNION ALL
        SELECT '.*',
               CASE WHEN ARRAY(SELECT jsonb_object_keys(sent_case -> 'patternProperties'))
                         <@ ARRAY(SELECT jsonb_object_keys(reader -> 'patternProperties'))
                    THEN coalesce(sent_case -> 'additionalProperties', acemq._json_sent(sent_case, NULL))
                    ELSE '{}' END,
               reader -> 'additionalProperties') members
    WHERE sent_case ->> 'type' = 'object'
$$;
COMMENT ON FUNCTION acemq._json_members IS 'internal: the parts to compare within an array or object';

-- A gap is a path from here, chr(1) and a problem.  `seen` has the result for each pair of a part and
-- a reader's reference, so that it is compared once.  A pair that is met within itself counts as
-- fitting.  If it then fails, the successes that rested on that are forgotten.
CREATE OR REPLACE FUNCTION acemq._json_gaps(writer jsonb, reader jsonb, parts jsonb,
                                            INOUT seen jsonb, OUT gaps text[])
    LANGUAGE plpgsql
AS $$
DECLARE
    pair text;
    inner_one record;
    conjunct jsonb;
    keyword text;
    sent_case jsonb;
    member record;
BEGIN
    gaps := ARRAY[]::text[];
    IF reader IS NULL OR reader = '{}' OR writer = reader OR writer = 'false' THEN
        RETURN;
    ELSIF jsonb_exists(reader, '$use') THEN
        pair := encode(sha256(jsonb_send(jsonb_build_array(writer, reader))), 'base64');
        IF seen -> pair = '"begun"' THEN
            seen[pair] := '"assumed"';
        ELSIF jsonb_typeof(seen -> pair) = 'array' THEN
            gaps := ARRAY[seen -> pair ->> 0];
        ELSIF NOT jsonb_exists(seen, pair) THEN
            inner_one := acemq._json_gaps(writer, parts -> (reader ->> '$use'), parts,
                                          seen || jsonb_build_object(pair, 'begun'));
            gaps := inner_one.gaps;
            seen := CASE WHEN gaps = '{}' OR inner_one.seen -> pair = '"begun"' THEN inner_one.seen
                         ELSE (SELECT jsonb_object_agg(key, value) FROM jsonb_each(inner_one.seen)
                               WHERE value <> 'true' OR jsonb_exists(seen, key)) END;
            seen[pair] := CASE WHEN gaps = '{}' THEN 'true' ELSE to_jsonb(gaps[1 : 1]) END;
        END IF;
        RETURN;
    END IF;

    writer := coalesce(parts -> (writer ->> '$use'), writer);
    FOR conjunct IN SELECT jsonb_array_elements(reader -> 'allOf') LOOP
        CONTINUE WHEN conjunct IN (SELECT jsonb_array_elements(writer -> 'allOf'));
        inner_one := acemq._json_gaps(writer, conjunct, parts, seen);
        SELECT inner_one.seen, gaps || inner_one.gaps INTO seen, gaps;
    END LOOP;
    FOR keyword IN SELECT key FROM unnest('{anyOf, oneOf}'::text[]) key
                   WHERE jsonb_exists(reader, key) AND reader -> key IS DISTINCT FROM writer -> key LOOP
        inner_one := acemq._json_union_gaps(writer, keyword, reader -> keyword, parts, seen);
        SELECT inner_one.seen, gaps || inner_one.gaps INTO seen, gaps;
    END LOOP;
    IF reader = 'false' THEN
        gaps := ARRAY(SELECT chr(1) || 'may be sent, but is not allowed'
                      WHERE acemq._json_cases(writer, parts) <> '{}');
        RETURN;
    ELSIF reader - '{allOf, anyOf, oneOf}'::text[] = '{}' THEN
        RETURN;
    END IF;
    FOREACH sent_case IN ARRAY acemq._json_cases(writer, parts) LOOP
        PERFORM acemq._json_spend(1);
        gaps := gaps || ARRAY(
            SELECT chr(1) || format(CASE WHEN keeps IS NULL THEN 'cannot decide whether %s keeps to'
                                         ELSE '%s may not keep to' END || ' "%s"%s',
                                    acemq._shortened(coalesce((sent_case -> 'const')::text, sent_case ->> 'type'), 60),
                                    replace(key, '$unknown', '$ref'),
                                    CASE WHEN value::text !~ '[{]"' THEN ': ' || acemq._shortened(value::text, 80) END)
            FROM jsonb_each(reader), acemq._json_keeps_to(sent_case, reader, key) keeps
            WHERE keeps IS NOT TRUE
            UNION ALL
            SELECT acemq._json_step(name) || chr(1) || 'is required, but may be missing'
            FROM jsonb_array_elements_text(reader -> 'required') name
            WHERE sent_case ->> 'type' = 'object'
              AND jsonb_exists(sent_case -> 'required', name) IS NOT TRUE);
        CONTINUE WHEN sent_case ->> 'type' NOT IN ('array', 'object');
        FOR member IN SELECT * FROM acemq._json_members(sent_case, reader) WHERE sent <> taken LOOP
            inner_one := acemq._json_gaps(member.sent, member.taken, parts, seen);
            SELECT inner_one.seen, gaps || ARRAY(SELECT member.step || unnest(inner_one.gaps))
            INTO seen, gaps;
        END LOOP;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._json_gaps IS 'internal: where a writer''s part goes beyond a reader''s';

-- Each case must fit a branch, and for "oneOf" no other.  If it fits none, the gaps are those of the
-- nearest.
CREATE OR REPLACE FUNCTION acemq._json_union_gaps(writer jsonb, key text, branches jsonb, parts jsonb,
                                                  INOUT seen jsonb, OUT gaps text[])
    LANGUAGE plpgsql
AS $$
DECLARE
    split constant jsonb := (SELECT jsonb_agg(to_jsonb(acemq._json_cases(branch, parts)))
                             FROM jsonb_array_elements(branches) branch);
    sent_case jsonb;
    candidate record;
    inner_one record;
    nearest text[];
BEGIN
    gaps := ARRAY[]::text[];
    FOREACH sent_case IN ARRAY acemq._json_cases(writer, parts) LOOP
        PERFORM acemq._json_spend(1 + jsonb_array_length(branches) / 2);
        nearest := NULL;
        FOR candidate IN
            SELECT index, count(*) OVER () AS rivals FROM (
                SELECT number::integer - 1 AS index, rank() OVER (ORDER BY acemq._json_distance(
                           sent_case, ARRAY(SELECT jsonb_array_elements(cases)), parts))
                FROM jsonb_array_elements(split) WITH ORDINALITY branch (cases, number)) ranked
            WHERE rank = 1 ORDER BY index
        LOOP
            inner_one := acemq._json_gaps(sent_case, branches -> candidate.index, parts, seen);
            seen := inner_one.seen;
            IF nearest IS NULL OR cardinality(inner_one.gaps) < cardinality(nearest) THEN
                nearest := inner_one.gaps;
            END IF;
            EXIT WHEN nearest = '{}';
        END LOOP;
        IF nearest = '{}' AND key = 'oneOf' AND candidate.rivals > 1 THEN
            nearest := ARRAY[chr(1) || format('cannot decide whether %s fits only one branch of "oneOf"',
                                              sent_case ->> 'type')];
        END IF;
        gaps := gaps || nearest;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._json_union_gaps IS 'internal: _json_gaps() for a reader''s union';

-- The writer's references get other names if they lead to a change, at any distance.  Then one set of
-- parts serves both schemas, and parts that look equal are equal.  The second setting lowers the
-- estimate for which the hash table of the recursion is allocated.
CREATE OR REPLACE FUNCTION acemq._json_problems(writer jsonb, reader jsonb)
    RETURNS TABLE (path text, problem text) LANGUAGE plpgsql
    SET plan_cache_mode = force_generic_plan SET recursive_worktable_factor = 0.001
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
        FOR used IN SELECT DISTINCT target FROM acemq._json_uses(writer -> ref) target
                    WHERE target = ANY (changed) LOOP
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
