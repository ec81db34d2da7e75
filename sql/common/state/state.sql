-- The table acemq.state, which has a row for each published id.  That row is also the id's lock.
--
-- The writers of a user's table have no privilege on it, so these functions are SECURITY DEFINER.
-- They never read the source, because that would run its owner's code.

CREATE OR REPLACE FUNCTION acemq._state_clock() RETURNS bigint LANGUAGE sql
    RETURN extract(epoch FROM clock_timestamp()) * 1000000;
COMMENT ON FUNCTION acemq._state_clock IS 'internal: the time in microseconds, as in a revision';

CREATE OR REPLACE FUNCTION acemq._state_digest(body text) RETURNS text LANGUAGE sql STABLE
    RETURN coalesce(encode(sha256(convert_to(body, 'UTF8')), 'base64'), 'deleted');
COMMENT ON FUNCTION acemq._state_digest IS 'internal: the digest of a row''s JSON, or of a deletion';

-- A channel is a version, a source and an exchange.  Each has its own digest of an id, so that none
-- suppresses another's message.
CREATE OR REPLACE FUNCTION acemq._state_channel(version integer, source text, exchange text)
RETURNS text LANGUAGE sql STABLE
    RETURN concat_ws(' ', version, source, exchange);
COMMENT ON FUNCTION acemq._state_channel IS 'internal: a key of acemq.state.digests';

CREATE OR REPLACE FUNCTION acemq._state_channel_parts(channel text)
RETURNS TABLE (version text, source text, exchange text) LANGUAGE sql IMMUTABLE AS $$
    SELECT part[1], part[2], part[4]
    FROM regexp_match(channel, '^([0-9]+) (("[^"]*"|[^" ])+) (.*)$') part
$$;
COMMENT ON FUNCTION acemq._state_channel_parts IS 'internal: the reverse of _state_channel()';

-- Sources with the same version and exchange have the same subscribers, whose copy of an id is that of
-- the source that sent it last.  The first condition saves the parsing in the usual case.
CREATE OR REPLACE FUNCTION acemq._state_rivals(digests jsonb, channel text)
RETURNS TABLE (channel text, source text, is_live boolean) LANGUAGE sql STABLE AS $$
    SELECT key, other.source, value NOT LIKE '%deleted'
    FROM jsonb_each_text($1), acemq._state_channel_parts(key) other, acemq._state_channel_parts($2) own
    WHERE $1 - $2 <> '{}' AND key <> $2 AND other.version = own.version
      AND other.exchange = own.exchange
$$;
COMMENT ON FUNCTION acemq._state_rivals IS
    'internal: the other channels of an id that differ from this one only in their source';

-- This writes each row even if nothing will be sent, so that a writer with an older snapshot gets
-- 40001.  It leaves out an id for which the current statement has already noted this `reading`: see
-- state_trigger().  The time tells apart equal transaction ids of a restored database.
--
-- A view may return after another has replaced it.  Its old digest must then suppress nothing.  So a
-- sender that `takes_over` forgets the rivals of its ids, and sends those ids in any case.
CREATE OR REPLACE FUNCTION acemq._state_lock_set(
    t acemq._state_target, ids text[], reading jsonb, takes_over boolean) RETURNS text[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    reader constant text := concat(pg_current_xact_id(), ' ', extract(epoch FROM statement_timestamp()));
    shared tid[]; -- the rows that have another channel's digest
BEGIN
    -- Two spellings of a number are one id, which a statement may write only once.
    WITH locked AS (
        INSERT INTO acemq.state AS s (name, id, read_in, reads)
        SELECT t.name, CASE t.id_type WHEN 'bigint' THEN k.id::bigint::text
                                      WHEN 'uuid' THEN k.id::uuid::text ELSE k.id END COLLATE "C",
               reader, reading
        FROM unnest(ids) WITH ORDINALITY k (id) GROUP BY 2 ORDER BY min(ordinality)
        ON CONFLICT ON CONSTRAINT state_pkey DO UPDATE
        SET read_in = reader,
            reads = coalesce(CASE WHEN s.read_in = reader THEN s.reads || reading END, reading)
        WHERE (s.read_in = reader AND s.reads @> reading) IS NOT TRUE
        RETURNING s.id, s.ctid, takes_over AND s.digests - t.channel <> '{}' AS is_shared)
    SELECT coalesce(array_agg(id), '{}'), array_agg(ctid) FILTER (WHERE is_shared) INTO ids, shared
    FROM locked;

    IF shared IS NOT NULL THEN
        UPDATE acemq.state
        SET digests = digests - ARRAY(SELECT channel FROM acemq._state_rivals(digests, t.channel))
                      || jsonb_build_object(t.channel, 'mixed')
        WHERE ctid = ANY (shared)
          AND EXISTS (SELECT FROM acemq._state_rivals(digests, t.channel) OFFSET 0);
    END IF;
    RETURN ids;
END $$;
COMMENT ON FUNCTION acemq._state_lock_set IS
    'internal: locks ids in the given order, and returns them as they are stored';

-- Without `bodies`, the ids are sent as deleted.
--
-- A digest suppresses a message only if all subscribers got that row.  So the first row that goes to
-- single queues is noted as "queue DIGEST", and one that differs from what others got as "mixed".
-- The clock keeps revisions ascending when a restore has lost the last.  The subquery finds each id
-- by the primary key, whatever the table's statistics say.
CREATE OR REPLACE FUNCTION acemq._state_send_rows(
    t acemq._state_target, ids text[], bodies text[], is_forced boolean) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    clock constant bigint := acemq._state_clock();
    type constant text := t.name || CASE WHEN bodies IS NULL THEN '.deleted' ELSE '.changed' END;
    highest bigint;
    payloads json[];
    lanes text[];
    ignored text[]; -- an assignment is a simple expression, while PERFORM would be a query
BEGIN
    WITH stamped AS (
        UPDATE acemq.state s
        SET revision = greatest(s.revision + 1, clock),
            deleted_at = CASE WHEN body IS NULL THEN coalesce(s.deleted_at, clock_timestamp()) END,
            digests = s.digests || jsonb_build_object(t.channel, CASE
                WHEN t.queue IS NULL OR s.digests ->> t.channel = digest THEN digest
                WHEN s.digests ->> t.channel <> 'queue ' || digest THEN 'mixed'
                ELSE 'queue ' || digest END)
        FROM (SELECT id, body, acemq._state_digest(body) AS digest
              FROM (SELECT unnest(ids), unnest(bodies)) k (id, body) OFFSET 0) given
        WHERE s.ctid = (SELECT ctid FROM acemq.state r
                        WHERE r.name = t.name AND r.id = given.id COLLATE "C")
          AND (is_forced OR s.digests ->> t.channel IS DISTINCT FROM digest)
        RETURNING s.revision, t.exchange || ':' || t.name || ':' || s.id AS lane, coalesce(
            left(body, -1),
            '{"id":' || CASE t.id_type WHEN 'bigint' THEN s.id ELSE to_json(s.id)::text END) AS fields)
    SELECT max(revision),
           array_agg(concat(fields, ',"revision":', revision,
                            ',"deleted":' || (bodies IS NULL)::text || '}')::json),
           -- Without a key, all messages to one queue share a lane, which holds up no other.
           array_agg(CASE WHEN octet_length(convert_to(lane, 'UTF8')) <= 255 THEN lane
                          ELSE encode(sha256(convert_to(lane, 'UTF8')), 'hex') END)
           FILTER (WHERE t.queue IS NULL)
    INTO highest, payloads, lanes FROM stamped;
    IF highest IS NOT NULL THEN
        -- The header is a mark that keeps the lanes off the wire: see _with_ordering_key().
        ignored := acemq._add_many(
            CASE WHEN t.queue IS NULL THEN t.exchange ELSE '' END COLLATE "default",
            coalesce(t.queue, type), payloads, type, version => t.version, ordering_keys => lanes,
            headers => CASE WHEN t.queue IS NULL THEN jsonb '{"acemq-lane-only": null}' END);
    END IF;
    RETURN highest;
END $$;
COMMENT ON FUNCTION acemq._state_send_rows IS
    'internal: sends the locked ids whose rows have changed, or all if is_forced, and returns the '
    'highest revision that it has given';

-- Unlike a cast to regclass, this needs no privilege on the schema.
CREATE OR REPLACE FUNCTION acemq._state_relation(qualified_name text) RETURNS regclass
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    part constant name[] := parse_ident(qualified_name)::name[];
BEGIN
    RETURN (SELECT oid FROM pg_class WHERE relname = part[2]
            AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = part[1]));
END $$;
COMMENT ON FUNCTION acemq._state_relation IS 'internal: the table or view of that name, or null';

-- The channel's source has no row for these locked ids.  One of them is spared its deletion if it was
-- never sent, or if it is another source's, as with a schema for each tenant.
--
-- A source with both another version and another exchange has other subscribers.  One with the same
-- of both may be the view that this one has replaced, so it counts only while all rows are sent.
CREATE OR REPLACE FUNCTION acemq._state_deletions(
    t acemq._state_target, ids text[], is_forced boolean) RETURNS text[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    places constant tid[] := ARRAY(
        SELECT (SELECT ctid FROM acemq.state r WHERE r.name = t.name AND r.id = k.id COLLATE "C")
        FROM unnest(ids) k (id));
BEGIN
    WITH never_sent AS (
        DELETE FROM acemq.state WHERE ctid = ANY (places) AND revision = 0 RETURNING id),
    of_others AS (
        UPDATE acemq.state s SET digests = s.digests - t.channel
        WHERE ctid = ANY (places) AND revision <> 0 AND s.digests - t.channel <> '{}' AND EXISTS (
            SELECT FROM jsonb_each_text(s.digests) sent, acemq._state_channel_parts(sent.key) other,
                        acemq._state_channel_parts(t.channel) own
            WHERE sent.value NOT LIKE '%deleted' AND other.source <> own.source
              AND acemq._state_relation(other.source) IS NOT NULL
              AND CASE WHEN other.version = own.version AND other.exchange = own.exchange
                       THEN is_forced
                       ELSE (other.version = own.version OR other.exchange = own.exchange)
                            AND coalesce(s.digests ->> t.channel, 'deleted') LIKE '%deleted' END)
        RETURNING id)
    SELECT array_agg(id) INTO ids FROM unnest(ids) k (id)
    WHERE id COLLATE "C" NOT IN (TABLE never_sent UNION ALL TABLE of_others);
    RETURN ids;
END $$;
COMMENT ON FUNCTION acemq._state_deletions IS
    'internal: those ids without a row that must be sent as deleted; null if there are none';

CREATE OR REPLACE FUNCTION acemq._state_ids(name text) RETURNS SETOF text
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
    SELECT id FROM acemq.state s WHERE s.name = $1 COLLATE "C"
$$;
COMMENT ON FUNCTION acemq._state_ids IS 'internal: the ids that have been sent under a name';

CREATE OR REPLACE FUNCTION acemq._state_was_sent(name text, channel text) RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT EXISTS (SELECT FROM acemq.state s WHERE s.name = $1 COLLATE "C" AND jsonb_exists(digests, $2))
        OR EXISTS (SELECT FROM (SELECT DISTINCT jsonb_object_keys(digests) FROM acemq.state s
                                WHERE s.name = $1 COLLATE "C") AS channels (other),
                               acemq._state_rivals(jsonb_build_object(other, ''), $2) rival
                   WHERE acemq._state_relation(rival.source) IS NULL)
$$;
COMMENT ON FUNCTION acemq._state_was_sent IS
    'internal: whether a channel has sent any id, or a rival whose source is gone';

-- A prepared transaction keeps its id over a restart, but not its virtual one.
CREATE OR REPLACE FUNCTION acemq._state_writers() RETURNS TABLE (transaction text, pid integer)
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    WITH held AS (TABLE pg_locks)
    SELECT x.transactionid::text, x.pid
    FROM held s JOIN held x USING (virtualtransaction) JOIN pg_database d ON d.oid = s.database
    WHERE s.relation = 'acemq.state'::regclass AND datname = current_database()
      AND s.mode = 'RowExclusiveLock' AND x.locktype = 'transactionid' AND x.mode = 'ExclusiveLock'
$$;
COMMENT ON FUNCTION acemq._state_writers IS
    'internal: the open and prepared transactions that have locked an id';

CREATE OR REPLACE FUNCTION acemq.state_purge(name text, older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - acemq._duration('older_than', older_than, 0);
    purged bigint;
BEGIN
    PERFORM acemq._require_text('name', name);
    DELETE FROM acemq.state WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.state s WHERE s.name = $1 COLLATE "C" AND deleted_at < cutoff
        FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.state_purge(text, interval) IS
    'forgets the ids of a name that were deleted longer ago than older_than, and returns how many';
