-- Finding the rows that have missed a change.

-- A short row could be guessed from its digest, so this is only for those who may read the source.
-- A row that was sent to a single queue may have no digest.  Such an id may be another source's,
-- so only those get it who may list all ids anyway.
CREATE OR REPLACE FUNCTION acemq._state_digests(
    caller acemq._caller, exchange text, name text, source regclass, version integer)
RETURNS TABLE (id text, digest text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    t constant acemq._state_target := acemq._state_target_of(exchange, name, source, version, NULL);
BEGIN
    IF NOT has_table_privilege(caller, source, 'SELECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for source %s', source),
            HINT = 'Grant the role SELECT on it.';
    END IF;
    PERFORM acemq._state_warn_of_spelling(t);
    RETURN QUERY
    SELECT s.id COLLATE "default", coalesce(replace(digests ->> t.channel, 'queue ', ''), 'mixed')
    FROM acemq.state s WHERE s.name = t.name AND (
        jsonb_exists(digests, t.channel)
        OR digests = '{}' AND revision > 0 AND deleted_at IS NULL
           AND has_function_privilege(caller, 'acemq._state_ids'::regproc, 'EXECUTE'));
END $$;
COMMENT ON FUNCTION acemq._state_digests IS
    'internal: the digest of the row that each id was last sent with';

CREATE OR REPLACE FUNCTION acemq.state_diff(
    exchange text, name text, source regclass, version integer DEFAULT 1) RETURNS TABLE (id text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    -- The first call checks the arguments, so it must come before the source is read.
    RETURN QUERY
    SELECT key FROM (
        SELECT d.id, d.digest, NULL FROM acemq._state_digests(
            current_user::acemq._caller, exchange COLLATE "default", name, source,
            coalesce(version, 1)) d
        UNION ALL
        SELECT r[1], NULL, r[2] FROM acemq._state_read(source, format(
            'SELECT ARRAY[pg_catalog.concat(s.id) COLLATE "C",
                          acemq._state_digest(pg_catalog.row_to_json(s.*)::text)] FROM %s s',
            source), NULL) r) AS both_sides (key, sent, present)
    GROUP BY key HAVING coalesce(max(sent), 'deleted') <> coalesce(max(present), 'deleted')
                     OR count(present) > 1
    ORDER BY length(key), key COLLATE "C";
END $$;
COMMENT ON FUNCTION acemq.state_diff IS
    'lists the ids whose row in a view or table differs from what was last sent. It locks no row '
    'and writes nothing';
