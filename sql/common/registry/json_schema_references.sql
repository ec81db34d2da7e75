-- Finding the schema that a reference names.
--
-- A "place" is a JSON pointer from the root of the file, such as #/$defs/line.  A "file" is an object
-- with the schema's "root", its "draft", and the "ids" that it declares.  Each of those has a "uri"
-- and a "place", and the deeper ones come first.

CREATE OR REPLACE FUNCTION acemq._json_place(parent text, name text) RETURNS text LANGUAGE sql IMMUTABLE
AS $$ SELECT parent || '/' || replace(replace(name, '~', '~0'), '/', '~1') $$;
COMMENT ON FUNCTION acemq._json_place IS 'internal: the JSON pointer to a member';

CREATE OR REPLACE FUNCTION acemq._json_at(file jsonb, place text) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN file #> (text 'root' || ARRAY(SELECT replace(replace(step, '~1', '/'), '~0', '~')
                                         FROM unnest((string_to_array(place, '/'))[2 : ]) step));
END $$;
COMMENT ON FUNCTION acemq._json_at IS 'internal: what a file has at a place, or null';

-- A reference that is not valid UTF-8 stays as it is, and so leads nowhere.
CREATE OR REPLACE FUNCTION acemq._json_percent_decoded(ref text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF strpos(ref, '%') = 0 THEN
        RETURN ref;
    END IF;
    -- %20, or any other character
    RETURN convert_from(string_agg(coalesce(decode(m[1], 'hex'), convert_to(m[2], 'UTF8')), ''), 'UTF8')
    FROM regexp_matches(ref, '%([0-9a-fA-F]{2})|(.)', 'g') m;
EXCEPTION WHEN data_exception THEN
    RETURN ref;
END $$;
COMMENT ON FUNCTION acemq._json_percent_decoded IS 'internal: a reference without its percent escapes';

CREATE OR REPLACE FUNCTION acemq._json_uri(base text, ref text) RETURNS text LANGUAGE plpgsql STRICT AS $$
DECLARE
    dots constant text := '/[.]/|/[^/]+/[.][.]/';  -- /./ and /folder/../
    document constant text := split_part(base, '#', 1);
    uri text;
BEGIN
    uri := CASE
        WHEN ref ~ '^[A-Za-z][A-Za-z0-9+.-]*:' THEN ''                               -- urn:a
        WHEN ref = '' OR starts_with(ref, '#') THEN document                         -- #line
        WHEN starts_with(ref, '//') THEN split_part(document, '//', 1)               -- //host/a.json
        WHEN starts_with(ref, '/') THEN substring(document FROM '^[^/]*/{0,2}[^/]*') -- /a.json
        ELSE substring(document FROM '^.*[/:]') END || ref;                          -- a.json
    WHILE uri ~ dots LOOP
        uri := regexp_replace(uri, dots, '/');
    END LOOP;
    RETURN rtrim(uri, '#');
END $$;
COMMENT ON FUNCTION acemq._json_uri IS 'internal: a reference as an absolute URI';

-- Up to draft 7, a reference hides its neighbours.
CREATE OR REPLACE FUNCTION acemq._json_id(s jsonb, draft integer) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    id constant jsonb := coalesce(CASE draft WHEN 4 THEN s -> 'id' END, s -> '$id');
BEGIN
    RETURN CASE WHEN draft <= 7 AND jsonb_exists(s, '$ref') THEN NULL
                WHEN jsonb_typeof(id) = 'string' THEN id #>> '{}' END;
END $$;
COMMENT ON FUNCTION acemq._json_id IS 'internal: the id that a schema declares, or null';

-- Schemas may also stand under unknown keywords, such as OpenAPI's "components".  Data, as in
-- "default", declares nothing.
CREATE OR REPLACE FUNCTION acemq._json_ids(root jsonb, draft integer) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    root_uri constant text :=
        acemq._json_uri('file://registry/', coalesce(acemq._json_id(root - '$ref', draft), ''));
BEGIN
    -- Most files declare nothing below their root, and this search is much faster than the next.
    IF NOT EXISTS (SELECT FROM unnest('{$id, id, $anchor, $dynamicAnchor}'::text[]) k,
                               jsonb_path_query(root, format('strict $.**."%s"', k)::jsonpath) id
                   WHERE jsonb_typeof(id) = 'string' AND id IS DISTINCT FROM root -> '$id') THEN
        RETURN jsonb_build_array(jsonb_build_object('uri', root_uri, 'place', '#'),
                                 jsonb_build_object('uri', split_part(root_uri, '#', 1), 'place', '#'));
    END IF;
    RETURN (
        WITH RECURSIVE found (place, s, base, is_schema) AS (
            SELECT '#', root, root_uri, true
            UNION ALL
            SELECT acemq._json_place(place, name), member,
                   coalesce(acemq._json_uri(base, acemq._json_id(member, draft)), base),
                   (is_schema AND acemq._json_holds_names(name)) IS NOT TRUE
            FROM found, acemq._json_contents(s)
            WHERE jsonb_typeof(member) IN ('object', 'array')
              AND (is_schema AND acemq._json_keyword_fact(name, 'value') IN ('anything', 'array'))
                  IS NOT TRUE)
        SELECT jsonb_agg(jsonb_build_object('uri', uri, 'place', place) ORDER BY length(place) DESC)
        FROM found, LATERAL (
            SELECT base WHERE place = '#' OR acemq._json_id(s, draft) IS NOT NULL
            UNION ALL
            SELECT acemq._json_uri(base, '#' || (s ->> k)) FROM unnest('{$anchor, $dynamicAnchor}'::text[]) k
            WHERE jsonb_typeof(s -> k) = 'string'
            UNION ALL
            SELECT split_part(base, '#', 1) WHERE place = '#') declared (uri));
END $$;
COMMENT ON FUNCTION acemq._json_ids IS 'internal: the ids and anchors that a schema declares';

-- The place that a reference at `origin` leads to, or null if that is in another file.  Generators
-- repeat an id for each use of a schema, so one that encloses the reference is preferred.
CREATE OR REPLACE FUNCTION acemq._json_referred(file jsonb, origin text, ref text) RETURNS text
    LANGUAGE plpgsql
AS $$
DECLARE
    pointer constant text := acemq._json_percent_decoded(substring(ref FROM '#(/.*)'));  -- #/a/b
    is_local constant boolean := starts_with(ref, '#') AND (ref = '#' OR pointer IS NOT NULL);
    wanted text;
    target text;
BEGIN
    -- By the standard, %2F separates two steps.  ts-json-schema-generator writes it within a name.
    IF strpos(split_part(ref, '#', 2), '%2F') > 0 THEN
        target := acemq._json_referred(file, origin,
            split_part(ref, '#', 1) || '#' || replace(split_part(ref, '#', 2), '%2F', '~1'));
        IF acemq._json_at(file, target) IS NOT NULL THEN
            RETURN target;
        END IF;
    END IF;
    IF is_local AND file #>> '{ids, 0, place}' = '#' THEN
        RETURN concat('#', pointer);
    END IF;
    SELECT acemq._json_uri(uri, CASE WHEN pointer IS NULL THEN ref ELSE split_part(ref, '#', 1) END)
    INTO wanted FROM jsonb_to_recordset(file -> 'ids') id (uri text, place text)
    WHERE starts_with(origin || '/', place || '/') LIMIT 1;

    SELECT concat(place, pointer) INTO target
    FROM jsonb_to_recordset(file -> 'ids') id (uri text, place text) WHERE uri = wanted
    ORDER BY starts_with(origin || '/', place || '/') DESC, length(place), place COLLATE "C" LIMIT 1;

    -- Some tools give each schema an id, and still mean the root of the file by "#".
    RETURN CASE WHEN is_local AND acemq._json_at(file, target) IS NULL THEN concat('#', pointer)
                ELSE target END;
END $$;
COMMENT ON FUNCTION acemq._json_referred IS 'internal: the place that a reference leads to';

-- Otherwise a dynamic reference is an ordinary one.
CREATE OR REPLACE FUNCTION acemq._json_has_rivals(file jsonb, keyword text, ref text) RETURNS boolean
    LANGUAGE sql STABLE
AS $$
    SELECT count(*) > 1
    FROM jsonb_path_query(file, CASE keyword
        WHEN '$dynamicRef' THEN jsonpath 'strict $.root.**."$dynamicAnchor"'
        WHEN '$recursiveRef' THEN jsonpath 'strict $.root.**."$recursiveAnchor"' END) anchor
    WHERE anchor IN ('true', to_jsonb(split_part(ref, '#', 2)))
$$;
COMMENT ON FUNCTION acemq._json_has_rivals IS
    'internal: whether the target of a reference depends on the way to it';
