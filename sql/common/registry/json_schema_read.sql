-- Reading a JSON schema of any draft into one form, which json_schema_compile.sql and
-- json_schema_compare.sql work on.
--
-- A schema becomes its "parts": an object with the root under "#", and the target of each reference
-- under that reference.  A part has no annotations but "format", and spells its keywords as draft
-- 2020-12 does.  "if" holds all three schemas of a condition.  These keys are ours:
--
--   $use       a reference, which has no neighbours
--   $unknown   stands for the target of a reference that cannot be followed
--   $rest      "additionalProperties" allows everything, and gives no schema
--   $named     the properties that a condition names
--   $open      the object may have properties that it does not name

-- Unions and references can make the work exponential.  A null begins a new budget.
CREATE OR REPLACE FUNCTION acemq._json_spend(steps integer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    budget constant integer := 20000;
    spent constant integer := coalesce(
        steps + nullif(current_setting('acemq_schema.steps', true), '')::integer, 0);
BEGIN
    IF set_config('acemq_schema.steps', spent::text, true)::integer > budget THEN
        RAISE program_limit_exceeded USING HINT = 'Use fewer or smaller unions.',
            MESSAGE = format('it takes more than %s steps', budget);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._json_spend IS 'internal: counts the work on a JSON schema, and limits it';

CREATE OR REPLACE FUNCTION acemq._json_invalid(at text, problem text) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    RAISE SQLSTATE 'AQ009' USING MESSAGE = format('%s %s', at, problem), HINT = 'Correct the file.';
END $$;
COMMENT ON FUNCTION acemq._json_invalid IS 'internal: raises the error for a mistake in a JSON schema';

CREATE OR REPLACE FUNCTION acemq._json_are_names(value jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN jsonb_array_length('[]' || value) = (
        SELECT count(DISTINCT name) FROM jsonb_array_elements('[]' || value) name
        WHERE jsonb_typeof(name) = 'string') AND jsonb_typeof(value) = 'array';
END $$;
COMMENT ON FUNCTION acemq._json_are_names IS 'internal: whether a value is an array of different strings';

-- A null draft takes the spellings of all drafts.
CREATE OR REPLACE FUNCTION acemq._json_expected(key text, value jsonb, draft integer) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    kind constant text := jsonb_typeof(value);
    types constant jsonb :=
        jsonb '["null", "boolean", "integer", "number", "string", "array", "object"]';
BEGIN
    RETURN CASE
        WHEN key = 'type' THEN CASE WHEN NOT types @> value OR kind = 'array' AND (
                value = '[]' OR NOT acemq._json_are_names(value))
            THEN 'one or more of ' || btrim(types::text, '[]') END
        WHEN key IN ('title', 'description', 'format', 'pattern', '$schema', '$ref')
        THEN CASE WHEN kind <> 'string' THEN 'a string' END
        WHEN key IN ('properties', 'patternProperties', 'dependencies', 'dependentRequired',
                     'dependentSchemas', 'definitions', '$defs')
        THEN CASE WHEN kind <> 'object' THEN 'an object' END
        WHEN key = 'required'
        THEN CASE WHEN NOT acemq._json_are_names(value) THEN 'an array of different names' END
        WHEN key = 'enum' THEN CASE WHEN kind <> 'array' THEN 'an array' END
        WHEN key IN ('allOf', 'anyOf', 'oneOf', 'prefixItems')
        THEN CASE WHEN kind <> 'array' OR value = '[]' THEN 'an array of schemas' END
        WHEN key = 'items' THEN CASE WHEN kind = 'array' AND draft = 2020 THEN 'one schema' END
        WHEN key = 'uniqueItems' THEN CASE WHEN kind <> 'boolean' THEN 'true or false' END
        WHEN key IN ('exclusiveMinimum', 'exclusiveMaximum') AND kind = 'boolean'
        THEN CASE WHEN draft > 4 THEN 'a number' END
        WHEN key IN ('minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum')
        THEN CASE WHEN kind <> 'number' THEN 'a number' END
        WHEN key = 'multipleOf' THEN CASE WHEN kind <> 'number' OR value <= '0' THEN 'above 0' END
        WHEN key ~ '^m(in|ax)(Length|Items|Contains|Properties)$'
        THEN CASE WHEN value::text !~ '^[0-9]+([.]0+){0,1}$' THEN 'a whole number from 0' END END;
END $$;
COMMENT ON FUNCTION acemq._json_expected IS
    'internal: what the value of a keyword must be; null if it is that';

-- Rewrites the keywords whose meaning depends on a neighbour.
CREATE OR REPLACE FUNCTION acemq._json_modern(s jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    key text;
    conditions jsonb;
BEGIN
    IF jsonb_typeof(s -> 'items') = 'array' THEN
        s := s || jsonb_build_object('prefixItems', s -> 'items',
                                     'items', coalesce(s -> 'additionalItems', '{}'));
    END IF;
    FOREACH key IN ARRAY '{exclusiveMinimum, exclusiveMaximum}'::text[] LOOP
        CONTINUE WHEN jsonb_typeof(s -> key) IS DISTINCT FROM 'boolean';
        s := s - key || jsonb_strip_nulls(jsonb_build_object(
            key, CASE WHEN s -> key = 'true' THEN s -> lower(right(key, 7)) END));
    END LOOP;
    IF jsonb_exists_any(s, '{minContains, maxContains}') THEN
        s := s - CASE WHEN s -> 'minContains' = '0' THEN 'contains' ELSE '' END || (
            SELECT jsonb_object_agg(k, jsonb_build_array(s -> k, s -> 'contains'))
            FROM unnest('{minContains, maxContains}'::text[]) k WHERE jsonb_exists(s, k));
    END IF;
    IF jsonb_exists(s, 'if') THEN
        s := s || jsonb_build_object('if', jsonb_build_array(
            s -> 'if', coalesce(s -> 'then', '{}'), coalesce(s -> 'else', '{}')));
    END IF;
    IF jsonb_exists_any(s, '{if, dependencies, dependentRequired, dependentSchemas}') THEN
        conditions := jsonb_build_array(s -> 'if', s -> 'dependencies', s -> 'dependentRequired',
                                        s -> 'dependentSchemas');
        s := s || jsonb_build_object('$named',
            jsonb_path_query_array(conditions, 'strict $.**.required[*]', silent => true)
            || jsonb_path_query_array(conditions, 'strict $.**.properties.keyvalue().key',
                                      silent => true));
    END IF;
    IF conditions::text ~ '"([$]use|[a-z]+Properties)"'
       OR s -> 'unevaluatedProperties' NOT IN ('false', '{}') THEN
        s := s || '{"$open": true}';
    END IF;
    RETURN s - '{additionalItems, then, else}'::text[];
END $$;
COMMENT ON FUNCTION acemq._json_modern IS 'internal: one level of a JSON schema, in one spelling';

CREATE OR REPLACE FUNCTION acemq._json_part(s jsonb, draft integer, at text) RETURNS jsonb
    LANGUAGE plpgsql
AS $$
DECLARE
    since constant jsonb := jsonb '{
        "const": 6, "contains": 6, "propertyNames": 6, "if": 7, "dependentRequired": 2019,
        "dependentSchemas": 2019, "minContains": 2019, "maxContains": 2019, "$recursiveRef": 2019,
        "unevaluatedItems": 2019, "unevaluatedProperties": 2019, "prefixItems": 2020,
        "$dynamicRef": 2020}';
    key text;
    value jsonb;
    expected text;
    part jsonb := jsonb '{}';
    refs jsonb := jsonb '[]';
BEGIN
    IF jsonb_typeof(s) = 'boolean' THEN
        RETURN CASE s WHEN 'true' THEN part ELSE s END;
    ELSIF jsonb_typeof(s) <> 'object' THEN
        PERFORM acemq._json_invalid(at, 'must be a schema, which is an object or a boolean');
    END IF;
    PERFORM acemq._json_spend(1);
    FOR key, value IN SELECT * FROM jsonb_each(s) LOOP
        CONTINUE WHEN draft < (since -> key)::integer OR key = 'dependencies' AND draft > 7;
        expected := acemq._json_expected(key, value, draft);
        IF expected IS NOT NULL THEN
            PERFORM acemq._json_invalid(at || '/' || key, 'must be ' || expected);
        ELSIF key IN ('type', 'required', 'enum', 'const', 'format', 'pattern', 'multipleOf')
              OR key ~ '^(m|exclusiveM)(in|ax)imum$|^m(in|ax)(Length|Items|Contains|Properties)$'
              OR key = 'uniqueItems' AND value = 'true' THEN
            NULL;
        ELSIF key IN ('$ref', '$dynamicRef', '$recursiveRef') THEN
            refs := refs || jsonb_build_object('$use', concat(nullif(key, '$ref'), value #>> '{}'));
            CONTINUE;
        ELSIF key = 'additionalProperties' AND value IN ('true', '{}') THEN
            key := '$rest';
        ELSIF key IN ('properties', 'patternProperties', 'dependencies', 'dependentRequired',
                      'dependentSchemas') OR key IN ('definitions', '$defs') AND at <> '#' THEN
            SELECT coalesce(jsonb_object_agg(name, acemq._json_part(
                       CASE WHEN key = 'dependentRequired'
                                 OR key = 'dependencies' AND jsonb_typeof(child) = 'array'
                            THEN jsonb_build_object('required', child) ELSE child END,
                       draft, concat_ws('/', at, key, name))), '{}')
            INTO value FROM jsonb_each(value) c (name, child);
        ELSIF key IN ('allOf', 'anyOf', 'oneOf', 'prefixItems', 'items')
              AND jsonb_typeof(value) = 'array' THEN
            SELECT coalesce(jsonb_agg(
                       acemq._json_part(child, draft, concat_ws('/', at, key, n - 1))), '[]')
            INTO value FROM jsonb_array_elements(value) WITH ORDINALITY c (child, n);
        ELSIF key IN ('items', 'additionalItems', 'contains', 'additionalProperties', 'propertyNames',
                      'not', 'if', 'then', 'else', 'unevaluatedItems', 'unevaluatedProperties') THEN
            value := acemq._json_part(value, draft, at || '/' || key);
        ELSE
            CONTINUE;
        END IF;
        part := part || jsonb_build_object(key, value);
    END LOOP;
    part := acemq._json_modern(part - '{definitions, $defs}'::text[]);
    RETURN CASE WHEN refs = '[]' THEN part
                WHEN draft <= 7 OR part = '{}' AND refs -> 1 IS NULL THEN refs -> 0
                ELSE part || jsonb_build_object('allOf', coalesce(part -> 'allOf', '[]') || refs) END;
END $$;
COMMENT ON FUNCTION acemq._json_part IS 'internal: a JSON schema as a part; raises AQ009 if it is invalid';

CREATE OR REPLACE FUNCTION acemq._json_target(root jsonb, ref text) RETURNS jsonb
    LANGUAGE plpgsql
AS $$
BEGIN
    IF strpos(ref, '%') > 0 THEN
        SELECT convert_from(string_agg(coalesce(decode(m[1], 'hex'), convert_to(m[2], 'UTF8')), ''),
                            'UTF8')
        INTO ref FROM regexp_matches(ref, '%([0-9a-fA-F]{2})|(.)', 'g') m;
    END IF;
    RETURN root #> ARRAY(SELECT replace(replace(step, '~1', '/'), '~0', '~')
                         FROM unnest((string_to_array(ref, '/'))[2 : ]) step);
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._json_target IS 'internal: what a JSON pointer in a reference leads to, or null';

CREATE OR REPLACE FUNCTION acemq._json_uses(part jsonb) RETURNS SETOF text LANGUAGE sql STABLE AS $$
    SELECT ref #>> '{}' FROM jsonb_path_query(part, 'strict $.**."$use"') ref
$$;
COMMENT ON FUNCTION acemq._json_uses IS 'internal: the references in a part';

-- Raises AQ009 for a text that is no JSON Schema, 0A000 for one that we cannot read, and an error of
-- class 54 for one that is too large or deep.
CREATE OR REPLACE FUNCTION acemq._json_parts(definition text) RETURNS jsonb
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    content constant jsonb := acemq._file_content(definition);
    root constant jsonb := content -> 0;
    draft constant integer :=
        substring(root ->> '$schema' FROM 'json-schema[.]org/draft[-/]0{0,1}([0-9]{1,4})')::integer;
    id_key constant text := CASE draft WHEN 4 THEN 'id' ELSE '$id' END;
    has_inner_ids boolean;
    wanted text[] := ARRAY['#'];
    ref text;
    parts jsonb := jsonb '{}';
BEGIN
    IF jsonb_typeof(content) = 'string' THEN
        PERFORM acemq._json_invalid('#', 'is not valid JSON');
    ELSIF jsonb_typeof(content) = 'object' OR draft < 4 THEN
        RAISE feature_not_supported USING HINT = 'Use draft 4 or later, without U+0000.',
            MESSAGE = 'it is older than draft 4, or jsonb cannot hold it';
    END IF;
    -- Below such an id, "#" means another schema.
    has_inner_ids := EXISTS (
        SELECT FROM jsonb_path_query(root, format('strict $.**{1 to last}."%s"', id_key)::jsonpath) id
        WHERE id::text ~ '^"[^#]');
    PERFORM acemq._json_spend(NULL);
    WHILE wanted <> '{}' LOOP
        FOREACH ref IN ARRAY wanted LOOP
            IF ref = '#' OR starts_with(ref, '#/') AND NOT has_inner_ids THEN
                PERFORM acemq._json_invalid(ref, 'is referred to, but does not exist')
                WHERE acemq._json_target(root, ref) IS NULL;
                parts[ref] := acemq._json_part(acemq._json_target(root, ref), draft, ref);
            ELSE
                -- Another file is taken to stay as it is.  A place in this one changes with it.
                parts[ref] := jsonb_build_object('$open', true, '$unknown', concat(ref, CASE
                    WHEN has_inner_ids OR ref ~ '^[#$]'
                         OR strpos(root ->> id_key, split_part(ref, '#', 1)) > 0
                    THEN ' in ' || hashtextextended(root::text, 0) END));
            END IF;
        END LOOP;
        wanted := ARRAY(SELECT DISTINCT used FROM unnest(wanted) w, acemq._json_uses(parts -> w) used
                        WHERE NOT jsonb_exists(parts, used));
    END LOOP;
    -- The definitions that nothing refers to must be valid too.
    PERFORM acemq._json_part(d.value, draft, at)
    FROM unnest('{definitions, $defs}'::text[]) k, jsonb_each(root -> k) d,
         concat_ws('/', '#', k, d.key) at
    WHERE NOT jsonb_exists(parts, at) AND (k = '$defs' AND draft <= 7) IS NOT TRUE;
    RETURN parts;
END $$;
COMMENT ON FUNCTION acemq._json_parts IS 'internal: a JSON schema in the form that the registry works on';
