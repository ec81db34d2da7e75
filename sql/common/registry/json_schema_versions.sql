-- Reading the earlier versions of a JSON schema, to compare them with a new one.
--
-- Each new version is compared with many earlier ones, and most of their text is the same as its own.
-- So reading them takes the parts of the new version where it can.

-- The key of a part is its draft and its source.  The part of a schema with a reference also depends
-- on the rest of its file, so a source with any key that begins with "$" is left out.  So is a large
-- one, which would repeat all that it holds.
CREATE OR REPLACE FUNCTION acemq._json_known_parts(definition text, parts jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
DECLARE
    largest_source constant integer := 2000;
    file constant jsonb := acemq._json_file(definition);
    draft constant text := file ->> 'draft';
BEGIN
    RETURN (
        WITH RECURSIVE pairs (source, part, is_root) AS (
            SELECT acemq._json_at(file, key), value, key = '#' FROM jsonb_each(parts)
            UNION ALL
            SELECT inner_source, inner_part, false FROM pairs, LATERAL (
                SELECT source #> ARRAY['properties', key], value FROM jsonb_each(part -> 'properties')
                UNION ALL
                SELECT source -> 'items', part -> 'items'
                WHERE jsonb_typeof(source -> 'items') = 'object' AND jsonb_exists(part, 'items')
            ) members (inner_source, inner_part))
        SELECT coalesce(jsonb_object_agg(concat(draft, source), part), '{}') FROM pairs
        WHERE NOT is_root AND pg_column_size(source) <= largest_source AND strpos(source::text, '"$') = 0);
END $$;
COMMENT ON FUNCTION acemq._json_known_parts IS
    'internal: the parts of a JSON schema that are the same in any file with the same text';

-- `known` is a result of _json_known_parts(), or null.
CREATE OR REPLACE FUNCTION acemq._json_try(definition text, known jsonb, OUT parts jsonb, OUT problem text)
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
BEGIN
    parts := acemq._json_file_parts(
        jsonb_set_lax(acemq._json_file(definition), '{known}', known, true, 'return_target'));
EXCEPTION WHEN SQLSTATE 'AQ009' OR program_limit_exceeded OR feature_not_supported THEN
    problem := CASE SQLSTATE WHEN 'AQ009' THEN 'not a valid JSON Schema: '
                             ELSE 'cannot decide, because ' END || SQLERRM;
END $$;
COMMENT ON FUNCTION acemq._json_try(text, jsonb) IS
    'internal: the parts of a JSON schema, or why it has none';
