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

-- This writes the row even if nothing will be sent, so that a writer with an older snapshot gets
-- 40001.  It returns null instead if the current statement has already noted this `reading`: see
-- state_trigger().  The time tells apart equal transaction ids of a restored database.
CREATE OR REPLACE FUNCTION acemq._state_lock(name text, id text, reading jsonb) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    revision bigint;
BEGIN
    INSERT INTO acemq.state AS s (name, id, read_in, reads)
    VALUES (name, id, concat(pg_current_xact_id(), ' ', extract(epoch FROM statement_timestamp())),
            reading)
    ON CONFLICT ON CONSTRAINT state_pkey DO UPDATE
    SET read_in = excluded.read_in,
        reads = coalesce(CASE WHEN s.read_in = excluded.read_in THEN s.reads || reading END, reading)
    WHERE (s.read_in = excluded.read_in AND s.reads @> reading) IS NOT TRUE
    RETURNING s.revision INTO revision;
    RETURN revision;
END $$;
COMMENT ON FUNCTION acemq._state_lock IS 'internal: locks an id, and returns its last revision';

-- A digest suppresses a message only if all subscribers got that row.  So the first row that goes to
-- single queues is noted as "queue DIGEST", and one that differs from what others got as "mixed".
-- The clock keeps revisions ascending when a restore has lost the last.
CREATE OR REPLACE FUNCTION acemq._state_stamp(
    name text, id text, channel text, digest text, is_for_all boolean, is_forced boolean)
RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    revision bigint;
BEGIN
    UPDATE acemq.state s
    SET revision = greatest(s.revision + 1, acemq._state_clock()),
        deleted_at = CASE WHEN digest = 'deleted' THEN coalesce(s.deleted_at, clock_timestamp()) END,
        digests = s.digests || jsonb_build_object(channel, CASE
            WHEN is_for_all OR s.digests ->> channel = digest THEN digest
            WHEN s.digests ->> channel <> 'queue ' || digest THEN 'mixed'
            ELSE 'queue ' || digest END)
    WHERE s.name = name AND s.id = id
      AND (is_forced OR s.digests ->> channel IS DISTINCT FROM digest)
    RETURNING s.revision INTO revision;
    RETURN revision;
END $$;
COMMENT ON FUNCTION acemq._state_stamp IS
    'internal: gives a locked id its next revision; null if the channel has last sent this digest';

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

-- Whether a locked id, for which the channel's source has no row, must not be sent as deleted.  That
-- is so if it was never sent, or if it is another source's, as with a schema for each tenant.
--
-- A source with both another version and another exchange has other subscribers.  One with the same
-- of both may be the view that this one has replaced, so it counts only while all rows are sent.
CREATE OR REPLACE FUNCTION acemq._state_spare(name text, id text, channel text, is_forced boolean)
RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_variable
BEGIN
    DELETE FROM acemq.state s WHERE s.name = name AND s.id = id AND s.revision = 0;
    IF NOT FOUND THEN
        UPDATE acemq.state s SET digests = s.digests - channel
        WHERE s.name = name AND s.id = id AND s.digests - channel <> '{}' AND EXISTS (
            SELECT FROM jsonb_each_text(s.digests) sent, acemq._state_channel_parts(sent.key) other,
                        acemq._state_channel_parts(channel) own
            WHERE sent.value NOT LIKE '%deleted' AND other.source <> own.source
              AND acemq._state_relation(other.source) IS NOT NULL
              AND CASE WHEN other.version = own.version AND other.exchange = own.exchange
                       THEN is_forced
                       ELSE (other.version = own.version OR other.exchange = own.exchange)
                            AND coalesce(s.digests ->> channel, 'deleted') LIKE '%deleted' END);
    END IF;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq._state_spare IS
    'internal: whether an id without a row was never sent, or was sent by another source';

-- A view may return after another has replaced it.  Its old digest must then suppress nothing.
-- With `= ANY (ids)`, the index scan of a table that looks empty would use only the name.
CREATE OR REPLACE FUNCTION acemq._state_take_over(t acemq._state_target, ids text[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    UPDATE acemq.state s
    SET digests = digests - ARRAY(SELECT channel FROM acemq._state_rivals(digests, t.channel))
                  || jsonb_build_object(t.channel, 'mixed')
    WHERE ctid = ANY (ARRAY(
        SELECT (SELECT ctid FROM acemq.state r WHERE r.name = t.name AND r.id = k.id COLLATE "C"
                AND EXISTS (SELECT FROM acemq._state_rivals(r.digests, t.channel) OFFSET 0))
        FROM unnest(ids) AS k (id)));
END $$;
COMMENT ON FUNCTION acemq._state_take_over IS
    'internal: makes this channel send the locked ids that a rival has sent, and forgets the rival';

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

CREATE OR REPLACE FUNCTION acemq._state_writers() RETURNS TABLE (transaction text, pid integer)
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT virtualtransaction, pid FROM pg_locks JOIN pg_database d ON d.oid = database
    WHERE relation = 'acemq.state'::regclass AND datname = current_database()
      AND mode = 'RowExclusiveLock'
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
