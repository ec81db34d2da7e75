-- Turning the keys of a changed row into the view's ids, by the query that its table has.

-- A FROM list in which `changed` has a row for each element of the JSON array `keys`.  A trigger sends
-- only the columns that the query names as changed.COLUMN, so two guards make any other use an error:
--
-- - Each name has a twin in a second table, so it is ambiguous without the prefix.
-- - The row has a trap, a column that divides by zero.  The planner drops it unless the query uses the
--   whole row, and then evaluates it.  _state_try() translates that error.
CREATE OR REPLACE FUNCTION acemq._state_changed(relation regclass, columns jsonb, keys text)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT format(
        '(SELECT %s pg_catalog.int4div(1, 0) AS " trap"
          FROM (SELECT DISTINCT * FROM pg_catalog.jsonb_array_elements(%s::pg_catalog.jsonb)) k (j)
         ) changed, (SELECT %s NULL AS changed, NULL AS changed) " twins"',
        string_agg(format('(k.j OPERATOR(pg_catalog.->>) %L)::%s %s AS %1$I,', attname,
                          format_type(atttypid, -1),
                          'COLLATE ' || nullif(attcollation, 0)::regcollation), ' '),
        keys, string_agg(format('NULL AS %I,', attname), ' '))
    FROM pg_attribute WHERE attrelid = relation AND jsonb_exists(columns, attname)
$$;
COMMENT ON FUNCTION acemq._state_changed IS 'internal: the SQL that gives a query its changed rows';

-- For each job, its next page of ids, and the last of them unless the job ends with this page.  With
-- null for the jobs, this only plans the query.
--
-- OFFSET makes the query run once for each key, and so use its indexes.  A page is ordered by the
-- value's cast to the id's type.  For a text id its output counts too: the two differ for char(n) or
-- inet, and a view may have either.  (SELECT q.*) is never run, but the parser refuses a second column
-- in it.  The names with a space keep clear of the query's own.
CREATE OR REPLACE FUNCTION acemq._state_key_pages(
    t acemq._state_target, table_name text, entry jsonb, path text, jobs jsonb)
RETURNS TABLE (job jsonb, ids text[], last text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    is_text constant boolean := t.id_type IN ('text', 'bpchar');
    statement constant text := format($q$
        SELECT ARRAY[" place"::pg_catalog.text] OPERATOR(pg_catalog.||) ARRAY(
            SELECT pg_catalog.unnest(ARRAY[pg_catalog.concat(id), %6$s]) COLLATE "default" FROM (
                SELECT q.id::pg_catalog.%4$s %5$s, q.id
                FROM %2$s, LATERAL (SELECT * FROM (%3$s
                ) q OFFSET 0) q (id)
                WHERE q.id IS NOT NULL AND (true OR (SELECT q.*) IS NULL)
                  AND (q.id::pg_catalog.%4$s %5$s OPERATOR(pg_catalog.>) " after") IS NOT FALSE
                ORDER BY 1 LIMIT " size") page (id, value))
        FROM ROWS FROM (pg_catalog.jsonb_to_recordset(%1$s::pg_catalog.jsonb)
                        AS (keys pg_catalog.jsonb, after pg_catalog.%4$s, size integer))
             WITH ORDINALITY " job" (" keys", " after", " size", " place") $q$,
        CASE WHEN jobs IS NULL THEN 'NULL' ELSE '$1' END,
        acemq._state_changed(table_name::regclass, entry -> 'keys', '" keys"'), entry ->> 'query',
        replace(t.id_type, 'bigint', 'int8'), CASE WHEN is_text THEN 'COLLATE "C"' END,
        CASE WHEN is_text THEN 'pg_catalog.concat(value) COLLATE "C"' ELSE 'NULL' END);
BEGIN
    RETURN QUERY SELECT j, array_remove(r[2 : ], NULL), r[2 * (j ->> 'size')::integer]
    FROM acemq._state_read(NULL, statement, jobs::text, path) r,
         jsonb_array_element(jobs, r[1]::integer - 1) j;
END $$;
COMMENT ON FUNCTION acemq._state_key_pages IS 'internal: the ids that the keys of a table belong to';
