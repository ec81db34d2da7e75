-- The keywords of JSON Schema.  All other code learns a keyword's properties from this table.
--
--   since     the first draft in which it counts.  Drafts 4 and 6 get all keywords of draft 7, as in
--             Ajv, because their authors use them and OpenAPI 3.0 builds on draft 4.  2019-09 gets
--             "prefixItems", because Effect writes it for that draft
--   limits    the type of the values that it applies to; null for all
--   value     what a file must give it; see _json_expected().  Null for a keyword of our own
--   children  how a part holds its schemas: as "one", in a "list", or in a "map" by name
--   kind      "assertion"   looks only at the value
--             "members"     gives schemas to the value's items or properties
--             "in place"    tries or applies schemas to the value itself
--             "trial"       tries a schema on the value's items or names
--             "detail"      belongs to a neighbour, which reads it
--             "reference"   names another schema
--             "note"        limits nothing
--   bound     whether it is a "lower" or an "upper" limit
--
-- The walker checks the keywords in this order.
CREATE OR REPLACE FUNCTION acemq._json_keywords()
    RETURNS TABLE (name text, since integer, limits text, value text, children text, kind text,
                   bound text)
    LANGUAGE sql IMMUTABLE
AS $$
    VALUES
    ('$false',                4,    NULL,     NULL,              NULL,   'assertion', NULL),
    ('type',                  4,    NULL,     'types',           NULL,   'assertion', NULL),
    ('const',                 4,    NULL,     'anything',        NULL,   'assertion', NULL),
    ('enum',                  4,    NULL,     'array',           NULL,   'assertion', NULL),

    ('minimum',               4,    'number', 'number',          NULL,   'assertion', 'lower'),
    ('maximum',               4,    'number', 'number',          NULL,   'assertion', 'upper'),
    ('exclusiveMinimum',      4,    'number', 'number or flag',  NULL,   'assertion', 'lower'),
    ('exclusiveMaximum',      4,    'number', 'number or flag',  NULL,   'assertion', 'upper'),
    ('multipleOf',            4,    'number', 'positive number', NULL,   'assertion', NULL),

    ('minLength',             4,    'string', 'count',           NULL,   'assertion', 'lower'),
    ('maxLength',             4,    'string', 'count',           NULL,   'assertion', 'upper'),
    ('pattern',               4,    'string', 'string',          NULL,   'assertion', NULL),
    ('format',                4,    'string', 'string',          NULL,   'assertion', NULL),

    ('minItems',              4,    'array',  'count',           NULL,   'assertion', 'lower'),
    ('maxItems',              4,    'array',  'count',           NULL,   'assertion', 'upper'),
    ('uniqueItems',           4,    'array',  'flag',            NULL,   'assertion', NULL),
    ('contains',              4,    'array',  'schema',          'one',  'trial',     NULL),
    ('minContains',           2019, 'array',  'count',           NULL,   'detail',    NULL),
    ('maxContains',           2019, 'array',  'count',           NULL,   'detail',    NULL),
    ('prefixItems',           2019, 'array',  'schemas',         'list', 'members',   NULL),
    ('items',                 4,    'array',  'schema or tuple', 'one',  'members',   NULL),
    ('additionalItems',       4,    'array',  'schema',          NULL,   'detail',    NULL),
    ('unevaluatedItems',      2019, 'array',  'schema',          'one',  'members',   NULL),

    ('required',              4,    'object', 'names',           NULL,   'assertion', NULL),
    ('minProperties',         4,    'object', 'count',           NULL,   'assertion', 'lower'),
    ('maxProperties',         4,    'object', 'count',           NULL,   'assertion', 'upper'),
    ('propertyNames',         4,    'object', 'schema',          'one',  'trial',     NULL),
    ('dependencies',          4,    'object', 'named either',    'map',  'in place',  NULL),
    ('dependentRequired',     2019, 'object', 'named names',     'map',  'in place',  NULL),
    ('dependentSchemas',      2019, 'object', 'named schemas',   'map',  'in place',  NULL),
    ('properties',            4,    'object', 'named schemas',   'map',  'members',   NULL),
    ('patternProperties',     4,    'object', 'named schemas',   'map',  'members',   NULL),
    ('additionalProperties',  4,    'object', 'schema',          'one',  'members',   NULL),
    ('unevaluatedProperties', 2019, 'object', 'schema',          'one',  'members',   NULL),

    ('allOf',                 4,    NULL,     'schemas',         'list', 'in place',  NULL),
    ('anyOf',                 4,    NULL,     'schemas',         'list', 'in place',  NULL),
    ('oneOf',                 4,    NULL,     'schemas',         'list', 'in place',  NULL),
    ('not',                   4,    NULL,     'schema',          'one',  'in place',  NULL),
    ('if',                    4,    NULL,     'schema',          'list', 'in place',  NULL),
    ('then',                  4,    NULL,     'schema',          NULL,   'detail',    NULL),
    ('else',                  4,    NULL,     'schema',          NULL,   'detail',    NULL),

    ('$ref',                  4,    NULL,     'string',          NULL,   'reference', NULL),
    ('$recursiveRef',         2019, NULL,     'string',          NULL,   'reference', NULL),
    ('$dynamicRef',           2020, NULL,     'string',          NULL,   'reference', NULL),
    ('definitions',           4,    NULL,     'named schemas',   NULL,   'note',      NULL),
    ('$defs',                 4,    NULL,     'named schemas',   NULL,   'note',      NULL),

    ('$schema',               4,    NULL,     'string',          NULL,   'note',      NULL),
    ('title',                 4,    NULL,     'string',          NULL,   'note',      NULL),
    ('description',           4,    NULL,     'string',          NULL,   'note',      NULL),
    ('default',               4,    NULL,     'anything',        NULL,   'note',      NULL),
    ('example',               4,    NULL,     'anything',        NULL,   'note',      NULL),
    ('examples',              4,    NULL,     'anything',        NULL,   'note',      NULL),

    -- json_schema_read.sql explains these.
    ('$rest',                 4,    'object', NULL,              NULL,   'note',      NULL),
    ('$named',                4,    'object', NULL,              NULL,   'note',      NULL),
    ('$open',                 4,    'object', NULL,              NULL,   'note',      NULL)
$$;
COMMENT ON FUNCTION acemq._json_keywords IS 'internal: the keywords of JSON Schema';

CREATE OR REPLACE FUNCTION acemq._json_keywords_by_name() RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN jsonb_object_agg(k.name, to_jsonb(k))
    FROM (SELECT *, row_number() OVER () AS position FROM acemq._json_keywords()) k;
END $$;
COMMENT ON FUNCTION acemq._json_keywords_by_name IS 'internal: _json_keywords() as one object';

-- The planner puts the whole table into this function's plan, so a session builds it only once.
CREATE OR REPLACE FUNCTION acemq._json_keyword_fact(keyword text, fact text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    RETURN acemq._json_keywords_by_name() #>> ARRAY[keyword, fact];
END $$;
COMMENT ON FUNCTION acemq._json_keyword_fact IS
    'internal: one column of _json_keywords() for a keyword; null if it is unknown';

CREATE OR REPLACE FUNCTION acemq._json_contents(container jsonb)
    RETURNS TABLE (name text, member jsonb) LANGUAGE sql IMMUTABLE
AS $$
    SELECT * FROM jsonb_each(CASE jsonb_typeof(container) WHEN 'object' THEN container END)
    UNION ALL
    SELECT (n - 1)::text, item
    FROM jsonb_array_elements(CASE jsonb_typeof(container) WHEN 'array' THEN container END)
         WITH ORDINALITY a (item, n)
$$;
COMMENT ON FUNCTION acemq._json_contents IS
    'internal: what an object or array holds, by name or position; nothing for a scalar';

CREATE OR REPLACE FUNCTION acemq._json_children(part jsonb)
    RETURNS TABLE (keyword text, name text, child jsonb) LANGUAGE sql IMMUTABLE
AS $$
    SELECT k.name, c.name, c.member
    FROM acemq._json_contents(part) k,
         acemq._json_contents(CASE acemq._json_keyword_fact(k.name, 'children')
             WHEN 'one' THEN jsonb_set('[]', '{0}', k.member) ELSE k.member END) c
    WHERE acemq._json_keyword_fact(k.name, 'children') IS NOT NULL
$$;
COMMENT ON FUNCTION acemq._json_children IS
    'internal: the parts within a part, or the numbers of the nodes within a node';

-- This is for a recursive UNION, whose hash table is allocated for the estimated rows.  The planner
-- expects 40,000 from _json_children(), and ten from an array.
CREATE OR REPLACE FUNCTION acemq._json_child_array(part jsonb) RETURNS jsonb[]
    LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    RETURN ARRAY(SELECT child FROM acemq._json_children(part));
END $$;
COMMENT ON FUNCTION acemq._json_child_array IS 'internal: the children of a part or node, as an array';

CREATE OR REPLACE FUNCTION acemq._json_holds_names(keyword text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT acemq._json_keyword_fact(keyword, 'value') IN ('named schemas', 'named names', 'named either')
$$;
COMMENT ON FUNCTION acemq._json_holds_names IS
    'internal: whether the keys within a keyword are names that the author chose';
