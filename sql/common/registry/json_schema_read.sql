-- Reading a JSON schema of any draft into one form, which json_schema_nodes.sql and
-- json_schema_compare.sql work on.
--
-- A schema becomes its "parts": an object with the root under "#", and the target of each reference
-- under its place.  A part has no annotations, and spells its keywords as draft 2020-12 does.  "if"
-- holds all three schemas of a condition, and "contains" always has both of its counts beside it.
-- These keys are ours:
--
--   $use       a reference, which has no neighbours
--   $unknown   stands for a schema that cannot be checked, and has a "problem" and a "hint"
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
CREATE OR REPLACE FUNCTION acemq._json_expected(keyword text, value jsonb, draft integer) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    actual constant text := jsonb_typeof(value);
    types constant jsonb :=
        jsonb '["null", "boolean", "integer", "number", "string", "array", "object"]';
BEGIN
    IF acemq._json_holds_names(keyword) THEN
        RETURN CASE WHEN actual <> 'object' THEN 'an object' END;
    END IF;
    RETURN CASE acemq._json_keyword_fact(keyword, 'value')
        WHEN 'string' THEN CASE WHEN actual <> 'string' THEN 'a string' END
        WHEN 'array' THEN CASE WHEN actual <> 'array' THEN 'an array' END
        WHEN 'flag' THEN CASE WHEN actual <> 'boolean' THEN 'true or false' END
        WHEN 'number' THEN CASE WHEN actual <> 'number' THEN 'a number' END
        WHEN 'number or flag' THEN
            CASE WHEN actual <> 'number' AND (actual <> 'boolean' OR draft > 4) THEN 'a number' END
        WHEN 'positive number' THEN CASE WHEN actual <> 'number' OR value <= '0' THEN 'above 0' END
        WHEN 'count' THEN  -- 3 or 3.0
            CASE WHEN value::text !~ '^[0-9]+([.]0+){0,1}$' THEN 'a whole number from 0' END
        WHEN 'names' THEN
            CASE WHEN NOT acemq._json_are_names(value) THEN 'an array of different names' END
        WHEN 'types' THEN
            CASE WHEN NOT types @> value
                      OR actual = 'array' AND (value = '[]' OR NOT acemq._json_are_names(value))
                 THEN 'one or more of ' || btrim(types::text, '[]') END
        WHEN 'schemas' THEN CASE WHEN actual <> 'array' OR value = '[]' THEN 'an array of schemas' END
        WHEN 'schema or tuple' THEN CASE WHEN actual = 'array' AND draft = 2020 THEN 'one schema' END
    END;
END $$;
COMMENT ON FUNCTION acemq._json_expected IS
    'internal: what the value of a keyword must be; null if it is that';

-- Rewrites the keywords whose meaning depends on a neighbour.
CREATE OR REPLACE FUNCTION acemq._json_modern(s jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    bounds text[];
BEGIN
    IF jsonb_typeof(s -> 'items') = 'array' THEN
        s := s - 'items' || jsonb_build_object('prefixItems', s -> 'items');
        IF jsonb_exists(s, 'additionalItems') THEN
            s['items'] := s -> 'additionalItems';
        END IF;
    END IF;
    -- In draft 4, a flag makes the ordinary bound exclusive.
    FOREACH bounds SLICE 1
    IN ARRAY '{{exclusiveMinimum, minimum}, {exclusiveMaximum, maximum}}'::text[] LOOP
        IF s -> bounds[1] = 'true' AND jsonb_exists(s, bounds[2]) THEN
            s[bounds[1]] := s -> bounds[2];
        ELSIF jsonb_typeof(s -> bounds[1]) = 'boolean' THEN
            s := s - bounds[1];
        END IF;
    END LOOP;
    s := CASE WHEN jsonb_exists(s, 'contains') THEN '{"minContains": 1, "maxContains": null}' || s
              ELSE s - '{minContains, maxContains}'::text[] END;
    IF jsonb_exists(s, 'if') THEN
        s['if'] := jsonb_build_array(s -> 'if', coalesce(s -> 'then', '{}'), coalesce(s -> 'else', '{}'));
    END IF;
    RETURN s - '{additionalItems, then, else}'::text[];
END $$;
COMMENT ON FUNCTION acemq._json_modern IS 'internal: one level of a JSON schema, in one spelling';

-- Only a comparison needs these notes, to know which properties a writer may send.
CREATE OR REPLACE FUNCTION acemq._json_with_notes(s jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    conditions jsonb;
BEGIN
    IF jsonb_exists_any(s, '{if, dependencies, dependentRequired, dependentSchemas}') THEN
        conditions := jsonb_build_array(s -> 'if', s -> 'dependencies', s -> 'dependentRequired',
                                        s -> 'dependentSchemas');
        s['$named'] := jsonb_path_query_array(conditions, 'strict $.**.required[*]', silent => true)
            || jsonb_path_query_array(conditions, 'strict $.**.properties.keyvalue().key', silent => true);
        IF EXISTS (SELECT FROM jsonb_path_query(conditions, 'strict $.**') inner_one
                   WHERE jsonb_typeof(inner_one) = 'object' AND jsonb_exists_any(inner_one,
                       '{$use, patternProperties, additionalProperties, unevaluatedProperties,
                         minProperties, maxProperties}')) THEN
            s['$open'] := 'true';
        END IF;
    END IF;
    IF s -> 'unevaluatedProperties' NOT IN ('false', '{}') THEN
        s['$open'] := 'true';
    END IF;
    RETURN s;
END $$;
COMMENT ON FUNCTION acemq._json_with_notes IS 'internal: a part with "$named" and "$open"';

CREATE OR REPLACE FUNCTION acemq._json_unknown(problem text, hint text) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT jsonb_build_object('$unknown', jsonb_build_object('problem', problem, 'hint', hint))
$$;
COMMENT ON FUNCTION acemq._json_unknown IS 'internal: the part for a schema that cannot be checked';

-- A base class whose "discriminator" alone leads to its subclasses, so that nothing checks those.
CREATE OR REPLACE FUNCTION acemq._json_with_subclasses(part jsonb, target jsonb, place text)
    RETURNS jsonb LANGUAGE plpgsql
AS $$
BEGIN
    RETURN CASE
        WHEN jsonb_exists_any(target, '{oneOf, anyOf}')
             OR coalesce(target #> '{discriminator, mapping}', '{}') = '{}' THEN part
        ELSE jsonb_build_object('allOf', jsonb_build_array(part, acemq._json_unknown(
            format('only "discriminator" leads to the subclasses of %s', place),
            'List the subclasses in "oneOf" where the base class is used.'))) END;
END $$;
COMMENT ON FUNCTION acemq._json_with_subclasses IS
    'internal: a part that is marked if it stands for subclasses that it does not list';

CREATE OR REPLACE FUNCTION acemq._json_reference(file jsonb, at text, keyword text, ref text)
    RETURNS jsonb LANGUAGE plpgsql
AS $$
DECLARE
    place constant text := acemq._json_referred(file, at, ref);
    target constant jsonb := acemq._json_at(file, place);
    -- A subclass names its base class at a place such as #/definitions/Card/allOf/0.
    is_from_subclass constant boolean :=
        at ~ '^#(/(definitions|[$]defs|components/schemas)/[^/]+){0,1}/allOf/[0-9]+$';
    part jsonb;
BEGIN
    IF place IS NULL THEN
        -- A comparison takes another file to stay as it is.
        RETURN '{"$open": true}' || acemq._json_unknown(
            format('the reference "%s" cannot be followed', ref),
            'Copy the schema that it names into "$defs", with that name as its "$id".');
    ELSIF keyword <> '$ref' AND acemq._json_has_rivals(file, keyword, ref) THEN
        -- The target is somewhere in this file, and so may change whenever the file does.
        RETURN jsonb_set('{"$open": true}' || acemq._json_unknown(
            format('the target of "%s" at %s depends on the way to it', keyword, at), 'Use "$ref".'),
            '{$unknown, file}', to_jsonb(hashtextextended((file - 'known')::text, 0)));
    ELSIF target IS NULL THEN
        PERFORM acemq._json_invalid(place, 'is referred to, but does not exist');
    END IF;
    part := jsonb_build_object('$use', place);
    RETURN CASE WHEN is_from_subclass THEN part ELSE acemq._json_with_subclasses(part, target, place) END;
END $$;
COMMENT ON FUNCTION acemq._json_reference IS 'internal: the part for a reference';

-- A branch also has the keywords of what it refers to, and of the schemas in its "allOf".
-- The setting lowers the estimate, for which the hash table of the recursion is allocated.
CREATE OR REPLACE FUNCTION acemq._json_branch_schemas(file jsonb, union_at text) RETURNS jsonb[]
    LANGUAGE plpgsql SET recursive_worktable_factor = 0.001
AS $$
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE applied (place) AS (
            SELECT union_at || '/' || name FROM acemq._json_contents(acemq._json_at(file, union_at))
            UNION
            SELECT further FROM applied, acemq._json_at(file, place) s, LATERAL (
                SELECT acemq._json_referred(file, place, s ->> '$ref')
                WHERE jsonb_typeof(s -> '$ref') = 'string'
                UNION ALL
                SELECT place || '/allOf/' || name FROM acemq._json_contents(s -> 'allOf')) f (further)
            WHERE further IS NOT NULL)
        SELECT acemq._json_at(file, place) FROM applied);
END $$;
COMMENT ON FUNCTION acemq._json_branch_schemas IS
    'internal: the schemas that the branches of a union apply to the value itself';

-- Up to draft 7, a reference hides its neighbours.
CREATE OR REPLACE FUNCTION acemq._json_takes_only_null(s jsonb, draft integer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT (s -> 'type' IN ('"null"', '["null"]') OR s -> 'const' = 'null' OR s -> 'enum' = '[null]')
           AND (draft <= 7 AND jsonb_exists(s, '$ref')) IS NOT TRUE
$$;
COMMENT ON FUNCTION acemq._json_takes_only_null IS 'internal: whether a schema is a branch for null';

-- Generators write "oneOf" where the branches overlap, so that it would refuse their own payloads.
-- `part` has been read from `s`, and gets "anyOf" in these cases:
--   - One of two branches is for null.  That means "or null", even if the other takes null too.
--   - One of two branches is a bare "nullable", which is ASP.NET's branch for null.
--   - Only a loose format tells the branches apart, as with a date or a date-time.
CREATE OR REPLACE FUNCTION acemq._json_with_union_as_meant(file jsonb, s jsonb, at text, part jsonb)
    RETURNS jsonb LANGUAGE plpgsql
AS $$
DECLARE
    branches jsonb := part -> 'oneOf';
    is_pair constant boolean := jsonb_array_length(branches) = 2;
    bare_nullable constant integer := CASE jsonb '{"nullable": true}'
        WHEN s #> '{oneOf, 0}' THEN 0 WHEN s #> '{oneOf, 1}' THEN 1 END;
    has_null_branch boolean;
    has_loose_format boolean;
BEGIN
    SELECT bool_or(acemq._json_takes_only_null(applied, (file ->> 'draft')::integer)),
           bool_or(acemq._json_format_fact(applied ->> 'format', 'is_loose') = 'true')
    INTO has_null_branch, has_loose_format
    FROM unnest(acemq._json_branch_schemas(file, at || '/oneOf')) applied;

    IF is_pair AND bare_nullable IS NOT NULL AND has_null_branch IS NOT TRUE THEN
        branches[bare_nullable] := '{"type": "null"}';
    ELSIF (is_pair AND has_null_branch OR has_loose_format) IS NOT TRUE THEN
        RETURN part;
    END IF;
    IF jsonb_exists(part, 'anyOf') THEN
        part['allOf'] := coalesce(part -> 'allOf', '[]') || jsonb_build_object('anyOf', branches);
    ELSE
        part['anyOf'] := branches;
    END IF;
    RETURN part - 'oneOf';
END $$;
COMMENT ON FUNCTION acemq._json_with_union_as_meant IS
    'internal: a part whose "oneOf" has become "anyOf", if its branches are meant to overlap';

-- Null if the keyword has no effect.
CREATE OR REPLACE FUNCTION acemq._json_keyword_value(file jsonb, at text, keyword text, value jsonb)
    RETURNS jsonb LANGUAGE plpgsql
AS $$
DECLARE
    shape constant text := acemq._json_keyword_fact(keyword, 'value');
BEGIN
    IF acemq._json_holds_names(keyword) THEN
        RETURN coalesce(jsonb_object_agg(name, acemq._json_part(
                   file,
                   CASE WHEN shape = 'named names' OR shape = 'named either' AND jsonb_typeof(child) = 'array'
                        THEN jsonb_build_object('required', child) ELSE child END,
                   acemq._json_place(at, name))), '{}')
        FROM jsonb_each(value) c (name, child);
    ELSIF shape IN ('schemas', 'schema or tuple') AND jsonb_typeof(value) = 'array' THEN
        RETURN coalesce(jsonb_agg(acemq._json_part(file, child, at || '/' || n - 1)), '[]')
        FROM jsonb_array_elements(value) WITH ORDINALITY c (child, n);
    ELSIF shape IN ('schema', 'schema or tuple') THEN
        RETURN acemq._json_part(file, value, at);
    ELSIF keyword = 'format' THEN
        value := CASE value WHEN '"guid"' THEN '"uuid"' ELSE value END;  -- NJsonSchema's name
        RETURN CASE WHEN acemq._json_format_fact(value #>> '{}', 'regex') IS NOT NULL THEN value END;
    END IF;
    RETURN CASE WHEN shape = 'flag' THEN nullif(value, 'false') ELSE value END;
END $$;
COMMENT ON FUNCTION acemq._json_keyword_value IS 'internal: the value of a keyword as a part has it';

CREATE OR REPLACE FUNCTION acemq._json_part(file jsonb, s jsonb, at text) RETURNS jsonb
    LANGUAGE plpgsql
AS $$
DECLARE
    draft constant integer := (file ->> 'draft')::integer;
    keyword text;
    kind text;
    value jsonb;
    expected text;
    part jsonb := jsonb '{}';
    refs jsonb := jsonb '[]';
    known constant jsonb :=
        CASE WHEN jsonb_exists(file, 'known') THEN file #> ARRAY['known', concat(draft, s)] END;
BEGIN
    IF known IS NOT NULL THEN
        RETURN known;
    ELSIF jsonb_typeof(s) = 'boolean' THEN
        RETURN CASE s WHEN 'true' THEN part ELSE s END;
    ELSIF jsonb_typeof(s) <> 'object' THEN
        PERFORM acemq._json_invalid(at, 'must be a schema, which is an object or a boolean');
    ELSIF s -> 'nullable' = 'true' THEN
        -- OpenAPI 3.0 has no type "null".
        RETURN jsonb_build_object('anyOf', jsonb_build_array(
            acemq._json_part(file, s - 'nullable', at), jsonb '{"type": "null"}'));
    END IF;
    PERFORM acemq._json_spend(1);

    FOR keyword, value IN SELECT * FROM jsonb_each(s) LOOP
        kind := acemq._json_keyword_fact(keyword, 'kind');
        CONTINUE WHEN acemq._json_keyword_fact(keyword, 'value') IS NULL
                   OR draft < acemq._json_keyword_fact(keyword, 'since')::integer
                   OR draft > 7 AND keyword = 'dependencies';
        expected := acemq._json_expected(keyword, value, draft);
        IF expected IS NOT NULL THEN
            PERFORM acemq._json_invalid(at || '/' || keyword, 'must be ' || expected);
        ELSIF kind = 'reference' THEN
            refs := refs || acemq._json_reference(file, at, keyword, value #>> '{}');
        ELSIF keyword = 'additionalProperties' AND value IN ('true', '{}') THEN
            part['$rest'] := value;
        -- _json_file_parts() reads the root's definitions.  Others are read here, for their mistakes.
        ELSIF kind <> 'note' OR acemq._json_holds_names(keyword) AND at <> '#' THEN
            value := acemq._json_keyword_value(file, at || '/' || keyword, keyword, value);
            IF value IS NOT NULL AND kind <> 'note' THEN
                part[keyword] := value;
            END IF;
        END IF;
    END LOOP;

    IF jsonb_exists(part, 'oneOf') THEN
        part := acemq._json_with_union_as_meant(file, s, at, part);
    END IF;
    part := acemq._json_with_notes(acemq._json_modern(part));
    RETURN CASE WHEN refs = '[]' THEN part
                WHEN draft <= 7 OR part = '{}' AND refs -> 1 IS NULL THEN refs -> 0
                ELSE part || jsonb_build_object('allOf', coalesce(part -> 'allOf', '[]') || refs) END;
END $$;
COMMENT ON FUNCTION acemq._json_part IS 'internal: a JSON schema as a part; raises AQ009 if it is invalid';

-- A property or a constant may be named "$use" too, but only a part has a place there.  So the quick
-- search by jsonpath can only tell where there is none.
CREATE OR REPLACE FUNCTION acemq._json_uses(part jsonb) RETURNS SETOF text LANGUAGE plpgsql ROWS 10
AS $$
DECLARE
    any_use constant jsonpath := jsonpath 'strict $.**."$use"';
BEGIN
    IF NOT jsonb_path_exists(part, any_use) THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH RECURSIVE inner_parts (s) AS (
        SELECT $1
        UNION ALL
        SELECT child FROM inner_parts, acemq._json_children(s) WHERE jsonb_path_exists(child, any_use))
    SELECT s ->> '$use' FROM inner_parts WHERE jsonb_exists(s, '$use');
END $$;
COMMENT ON FUNCTION acemq._json_uses IS 'internal: the references in a part';

-- 7 for http://json-schema.org/draft-07/schema, and 2020 for .../draft/2020-12/schema.
CREATE OR REPLACE FUNCTION acemq._json_draft(root jsonb) RETURNS integer LANGUAGE sql IMMUTABLE AS $$
    SELECT substring(root ->> '$schema' FROM 'json-schema[.]org/draft[-/]0{0,1}([0-9]{1,4})')::integer
$$;
COMMENT ON FUNCTION acemq._json_draft IS 'internal: the draft that a JSON schema names, or null';

CREATE OR REPLACE FUNCTION acemq._json_file(definition text) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    content constant jsonb := acemq._file_content(definition);
    root jsonb := content -> 0;
    draft integer;
BEGIN
    IF jsonb_typeof(content) = 'string' THEN
        PERFORM acemq._json_invalid('#', 'is not valid JSON');
    ELSIF root IS NULL AND NOT acemq._is_too_large_to_parse(definition) THEN
        -- What jsonb cannot hold gets the same stand-ins as in a payload.
        root := acemq._schema_payload(convert_to(definition, 'UTF8'));
    END IF;
    draft := acemq._json_draft(root);
    IF root IS NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'jsonb cannot hold it', HINT = 'Make it smaller.';
    ELSIF draft < 4 THEN
        RAISE feature_not_supported USING MESSAGE = 'it is older than draft 4',
            HINT = 'Use draft 4 or later.';
    END IF;
    RETURN jsonb_build_object('root', root, 'draft', draft, 'ids',
        acemq._json_ids(CASE jsonb_typeof(root) WHEN 'object' THEN root ELSE '{}' END, draft));
END $$;
COMMENT ON FUNCTION acemq._json_file IS 'internal: a parsed JSON schema, with its draft and its ids';

-- The file may have a member "known", which is a result of _json_known_parts().
CREATE OR REPLACE FUNCTION acemq._json_file_parts(file jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
DECLARE
    root constant jsonb := file -> 'root';
    wanted text[] := ARRAY['#'];
    parts jsonb := jsonb '{}';
BEGIN
    PERFORM acemq._json_spend(NULL);
    WHILE wanted <> '{}' LOOP
        SELECT parts || jsonb_object_agg(place, acemq._json_part(file, acemq._json_at(file, place), place))
        INTO parts FROM unnest(wanted) place;
        wanted := ARRAY(SELECT DISTINCT used FROM unnest(wanted) w, acemq._json_uses(parts -> w) used
                        WHERE NOT jsonb_exists(parts, used));
    END LOOP;

    -- The definitions that nothing refers to must be valid too.
    PERFORM acemq._json_part(file, d.member, place)
    FROM unnest('{definitions, $defs}'::text[]) k, acemq._json_contents(root -> k) d,
         acemq._json_place('#/' || k, d.name) place
    WHERE NOT jsonb_exists(parts, place) AND (k = '$defs' AND (file ->> 'draft')::integer <= 7) IS NOT TRUE;

    IF parts -> '#' = '{}' AND jsonb_exists_any(
           root, '{$defs, definitions, components, paths, channels, payload, schema}') THEN
        parts['#'] := acemq._json_unknown('it holds schemas, but applies none of them',
            'Name one at the top, as in "$ref": "#/components/schemas/Order".');
    END IF;
    parts['#'] := acemq._json_with_subclasses(parts -> '#', root, '#');
    RETURN parts;
END $$;
COMMENT ON FUNCTION acemq._json_file_parts IS 'internal: _json_parts() for a file that has been parsed';

-- Raises AQ009 for a text that is no JSON Schema, 0A000 for one that we cannot read, and an error of
-- class 54 for one that is too large or deep.
CREATE OR REPLACE FUNCTION acemq._json_parts(definition text) RETURNS jsonb
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
BEGIN
    RETURN acemq._json_file_parts(acemq._json_file(definition));
END $$;
COMMENT ON FUNCTION acemq._json_parts IS 'internal: a JSON schema in the form that the registry works on';
