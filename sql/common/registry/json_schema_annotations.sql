-- Whether two JSON schemas differ only in their documentation.
--
-- Only a schema has annotations.  A property or a constant with such a name is data.  Below a keyword
-- that we do not know, a value may be either.  It counts as a schema if a reference leads to it, or
-- if it is one of OpenAPI's "components/schemas".

CREATE OR REPLACE FUNCTION acemq._json_schema_places(root jsonb) RETURNS text[]
    LANGUAGE plpgsql
AS $$
DECLARE
    file constant jsonb :=
        jsonb_build_object('root', root, 'ids', acemq._json_ids(root, acemq._json_draft(root)));
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE found (place, origin, name, member) AS (
            SELECT '#', NULL, NULL, root
            UNION ALL
            SELECT acemq._json_place(place, inner_one.name), place, inner_one.name, inner_one.member
            FROM found, acemq._json_contents(found.member) inner_one
            -- The keyword of each reference begins with "$".
            WHERE starts_with(inner_one.name, '$') OR strpos(inner_one.member::text, '"$') > 0)
        SELECT '#'
        UNION
        SELECT target FROM found, acemq._json_referred(file, origin, member #>> '{}') target
        WHERE acemq._json_keyword_fact(name, 'kind') = 'reference' AND jsonb_typeof(member) = 'string'
          AND target IS NOT NULL
        UNION
        SELECT acemq._json_place('#/components/schemas', name)
        FROM acemq._json_contents(root #> '{components, schemas}'));
END $$;
COMMENT ON FUNCTION acemq._json_schema_places IS
    'internal: the places of a file''s root, its components and the targets of its references';

-- `shape` is what the values are: a "schema", "schemas" in an array or by name, or "unknown".  The
-- caller compares each of `schema_places`, so an unknown value at such a place is skipped.
CREATE OR REPLACE FUNCTION acemq._json_same_but_annotations(
    one jsonb, other jsonb, shape text, place text, schema_places text[])
    RETURNS boolean LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    annotations constant text[] := '{title, description, examples, $comment}'::text[];
    member record;
    holds text;
    member_shape text;
BEGIN
    IF one IS NOT DISTINCT FROM other OR shape = 'unknown' AND place = ANY (schema_places) THEN
        RETURN true;
    ELSIF jsonb_typeof(one) IS DISTINCT FROM jsonb_typeof(other)
          OR jsonb_typeof(one) NOT IN ('object', 'array') THEN
        RETURN false;
    END IF;

    -- The concatenation has each name, or each position, that either of the two has.
    FOR member IN
        SELECT name, one #> ARRAY[name] AS of_one, other #> ARRAY[name] AS of_other
        FROM acemq._json_contents(one || other)
        WHERE one #> ARRAY[name] IS DISTINCT FROM other #> ARRAY[name]
    LOOP
        holds := acemq._json_keyword_fact(member.name, 'value');
        IF shape = 'unknown' THEN
            member_shape := 'unknown';
        ELSIF shape = 'schemas' OR jsonb_typeof(one) = 'array' THEN
            member_shape := 'schema';
        ELSIF member.name = ANY (annotations) THEN
            CONTINUE;
        ELSIF holds IN ('schema', 'schema or tuple') THEN
            member_shape := 'schema';
        ELSIF holds IN ('schemas', 'named schemas', 'named either') THEN
            member_shape := 'schemas';
        ELSIF holds IS NULL OR acemq._json_keyword_fact(member.name, 'kind') = 'note' THEN
            member_shape := 'unknown';
        ELSE
            RETURN false;
        END IF;
        IF NOT acemq._json_same_but_annotations(member.of_one, member.of_other, member_shape,
                                                acemq._json_place(place, member.name), schema_places) THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._json_same_but_annotations IS
    'internal: whether the values at one place of two JSON schemas are equal apart from annotations';

-- `a` and `b` are results of _file_content().  A reference may also lead into an annotation, which
-- the comparison of the roots ignores.
CREATE OR REPLACE FUNCTION acemq._differ_only_in_annotations(a jsonb, b jsonb) RETURNS boolean
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    one constant jsonb := jsonb_build_object('root', a -> 0);
    other constant jsonb := jsonb_build_object('root', b -> 0);
    places text[];
    place text;
BEGIN
    IF (jsonb_typeof(a -> 0) = 'object' AND jsonb_typeof(b -> 0) = 'object') IS NOT TRUE THEN
        RETURN false;
    END IF;
    places := acemq._json_schema_places(a -> 0);
    FOREACH place IN ARRAY places LOOP
        IF NOT acemq._json_same_but_annotations(acemq._json_at(one, place), acemq._json_at(other, place),
                                                'schema', place, places) THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._differ_only_in_annotations IS
    'internal: whether two JSON schemas are equal apart from their documentation';
