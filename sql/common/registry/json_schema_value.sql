-- What the walker can tell about a value at once: by running a node's path, or by a keyword that has
-- no children.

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
    WHEN 'required' THEN
        FOR i IN 0 .. jsonb_array_length(rule) - 1 LOOP  -- much cheaper than a query
            IF NOT jsonb_exists(v, rule ->> i) THEN
                RETURN false;
            END IF;
        END LOOP;
        RETURN true;
    WHEN 'const' THEN RETURN v = rule;
    WHEN 'enum' THEN
        IF jsonb_typeof(v) NOT IN ('array', 'object') THEN
            RETURN rule @> v;  -- for an array or object, this would also take a part of one
        END IF;
        RETURN EXISTS (SELECT FROM jsonb_array_elements(rule) allowed WHERE allowed = v);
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

CREATE OR REPLACE FUNCTION acemq._json_unrefuted(paths jsonpath[], measured_above integer,
                                                 numbers integer[], v jsonb)
    RETURNS integer[] LANGUAGE plpgsql STABLE
AS $$
DECLARE
    number integer;
    unrefuted integer[] := ARRAY[]::integer[];
BEGIN
    FOREACH number IN ARRAY numbers LOOP
        CONTINUE WHEN NOT acemq._json_passes(paths[number + 1], measured_above, v, true);
        unrefuted := unrefuted || number;
    END LOOP;
    RETURN unrefuted;
END $$;
COMMENT ON FUNCTION acemq._json_unrefuted IS 'internal: the nodes whose paths do not rule a value out';

CREATE OR REPLACE FUNCTION acemq._json_step(name text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT '.' || CASE WHEN length(name) <= 100 AND name ~ '^[A-Za-z_][A-Za-z_0-9]*$' THEN name  -- line_2
                       ELSE to_json(acemq._shortened(name, 100))::text END
$$;
COMMENT ON FUNCTION acemq._json_step IS 'internal: the name of a property as a step of a path';

-- The place of a very deep value keeps its first steps.
CREATE OR REPLACE FUNCTION acemq._json_member_place(place text, container jsonb, name text) RETURNS text
    LANGUAGE sql STABLE
AS $$
    SELECT CASE WHEN length(place) > 500 THEN acemq._shortened(place, 500) || '...' ELSE place END
           || CASE jsonb_typeof(container) WHEN 'array' THEN '[' || name || ']' ELSE acemq._json_step(name) END
$$;
COMMENT ON FUNCTION acemq._json_member_place IS 'internal: the place of a member, such as $.lines[3]';

CREATE OR REPLACE FUNCTION acemq._json_breach_at(place text, keyword text) RETURNS text LANGUAGE sql STABLE
AS $$ SELECT format('%s breaks "%s"', place, keyword) $$;
COMMENT ON FUNCTION acemq._json_breach_at IS 'internal: a text such as $.total breaks "type"';

CREATE OR REPLACE FUNCTION acemq._json_assertion_breach(place text, keyword text, rule jsonb, v jsonb)
    RETURNS text LANGUAGE plpgsql STABLE
AS $$
BEGIN
    IF keyword = 'required' THEN
        SELECT place || min(acemq._json_step(name)) INTO place
        FROM jsonb_array_elements_text(rule) name WHERE NOT jsonb_exists(v, name);
    END IF;
    RETURN acemq._json_breach_at(place, keyword);
END $$;
COMMENT ON FUNCTION acemq._json_assertion_breach IS
    'internal: the breach of a keyword without children; a missing property is its place';

-- The breach of such a node is named after the keyword that has led to it.
CREATE OR REPLACE FUNCTION acemq._json_is_false(nodes jsonb, number integer) RETURNS boolean
    LANGUAGE sql STABLE
AS $$ SELECT nodes #> ARRAY[number::text, '$false'] IS NOT NULL $$;
COMMENT ON FUNCTION acemq._json_is_false IS 'internal: whether a node is the schema that no value fits';
