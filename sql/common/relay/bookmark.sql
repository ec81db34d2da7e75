-- The bookmark tells acemq-relay where in the outbox a message can be.
--
-- Sent rows stay in the indexes until a vacuum, and an old snapshot can keep them there for hours.
-- Each heartbeat therefore narrows down the ranges that polls and claims read.  The relay keeps
-- the bookmark between calls, and needs none to begin with.  It has these keys:
--
--   ids       the ranges of ids in which a message without a due time is waiting, can be released
--             or can still be committed.  The last range has no end
--   times     the same for the due times of scheduled messages
--   issued    the sequence's value at the time `issued_at`, and
--   writers   the transactions that could then have taken an id
--   settled   the last such value whose writers have all ended, and `settled_at` its time
--   look_at   when to look between the ranges again, for rows that were inserted with their own ids
--
-- While a writer stays open, each poll reads all rows that were sent since it began, because they
-- cannot be told from its messages.  If the statistics say that most messages are retired, or are
-- those of an empty outbox that now has hundreds of retired ones, the planner can look for those
-- through the primary key.  Each heartbeat then reads a whole backlog.

-- A truncate or a failover can set ids back.
CREATE OR REPLACE FUNCTION acemq._outbox_epoch() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT pg_relation_filenode('acemq.outbox')::text || ' '
           || date_part('epoch', pg_postmaster_start_time())::text
$$;
COMMENT ON FUNCTION acemq._outbox_epoch IS 'internal: changes when a bookmark becomes invalid';

-- The ranges have finite bounds, so that these can be index conditions.
CREATE OR REPLACE FUNCTION acemq._bookmarked_ids(bookmark jsonb) RETURNS int8multirange
LANGUAGE sql STABLE AS $$
    SELECT coalesce(CASE WHEN bookmark ->> 'epoch' = acemq._outbox_epoch() THEN bookmark ->> 'ids' END,
                    '{[-9223372036854775808, 9223372036854775807)}')::int8multirange
$$;
COMMENT ON FUNCTION acemq._bookmarked_ids IS 'internal: where messages without a due time can be';

CREATE OR REPLACE FUNCTION acemq._bookmarked_times(bookmark jsonb) RETURNS tstzmultirange
LANGUAGE sql STABLE AS $$
    SELECT coalesce(CASE WHEN bookmark ->> 'epoch' = acemq._outbox_epoch() THEN bookmark ->> 'times' END,
                    '{[-infinity, infinity)}')::tstzmultirange
$$;
COMMENT ON FUNCTION acemq._bookmarked_times IS 'internal: when scheduled messages can be due';

-- The first few messages of a range get a part each, so that one that is stuck does not keep the
-- range open behind it.  The last part reaches to the last message.
CREATE OR REPLACE FUNCTION acemq._occupied_ids(within int8range) RETURNS SETOF int8range
LANGUAGE sql STABLE AS $$
    WITH waiting AS NOT MATERIALIZED (
        SELECT id FROM acemq.outbox
        WHERE (not_before IS NULL OR not_before <= created_at)
          AND retired_at IS NULL AND published_at IS NULL
          AND id >= lower(within) AND id < upper(within)),
    retired AS NOT MATERIALIZED (
        SELECT id FROM acemq.outbox
        WHERE retired_at IS NOT NULL AND id >= lower(within) AND id < upper(within))
    SELECT int8range(id, CASE WHEN row_number() OVER () < 8 THEN id
                              ELSE (SELECT id FROM waiting ORDER BY id DESC LIMIT 1) END, '[]')
    FROM (SELECT id FROM waiting ORDER BY id LIMIT 8) first
    UNION ALL
    SELECT int8range(id, CASE WHEN row_number() OVER () < 8 THEN id
                              ELSE (SELECT id FROM retired ORDER BY id DESC LIMIT 1) END, '[]')
    FROM (SELECT id FROM retired ORDER BY id LIMIT 8) first
$$;
COMMENT ON FUNCTION acemq._occupied_ids IS 'internal: the parts of a range of ids that have messages';

CREATE OR REPLACE FUNCTION acemq._occupied_times(within tstzrange) RETURNS SETOF tstzrange
LANGUAGE sql STABLE AS $$
    WITH waiting AS NOT MATERIALIZED (
        SELECT not_before AS due FROM acemq.outbox
        WHERE not_before > created_at AND retired_at IS NULL AND published_at IS NULL
          AND not_before >= lower(within) AND not_before < upper(within))
    SELECT tstzrange(due, CASE WHEN row_number() OVER () < 8 THEN due
                               ELSE (SELECT due FROM waiting ORDER BY due DESC LIMIT 1) END + '1 us')
    FROM (SELECT due FROM waiting ORDER BY due LIMIT 8) first
$$;
COMMENT ON FUNCTION acemq._occupied_times IS 'internal: the parts of a period that have messages';

-- Each range costs a claim one more index lookup for each lane, so only a few gaps stay: the one
-- before the last range, which is still growing, and the widest others.
CREATE OR REPLACE FUNCTION acemq._with_few_gaps(INOUT ids int8multirange, INOUT times tstzmultirange)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT multirange(range_merge(ids)) - coalesce(range_agg(gap), '{}') INTO ids FROM (
        SELECT gap FROM (SELECT gap, upper(gap) = max(upper(gap)) OVER () AS is_last
                         FROM unnest(multirange(range_merge(ids)) - ids) gap) gaps
        WHERE is_last OR upper(gap) - lower(gap) >= 1000
        ORDER BY is_last DESC, upper(gap) - lower(gap) DESC LIMIT 7) kept;
    SELECT multirange(range_merge(times)) - coalesce(range_agg(gap), '{}') INTO times FROM (
        SELECT gap FROM (SELECT gap, upper(gap) = max(upper(gap)) OVER () AS is_last
                         FROM unnest(multirange(range_merge(times)) - times) gap) gaps
        WHERE is_last OR upper(gap) - lower(gap) >= '1 s'
        ORDER BY is_last DESC, upper(gap) - lower(gap) DESC LIMIT 7) kept;
END $$;
COMMENT ON FUNCTION acemq._with_few_gaps IS 'internal: joins ranges until at most eight are left';

-- Other date styles abbreviate the time zone, which may be read back as another one.
CREATE OR REPLACE FUNCTION acemq._advance_bookmark(INOUT bookmark jsonb)
LANGUAGE plpgsql SET datestyle = ISO AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    issued constant bigint := pg_sequence_last_value('acemq.outbox_id_seq');
    writers text[];
    any_prepared boolean; -- it may be an earlier writer under a new name
    ids int8multirange;
    times tstzmultirange;
    open_ids int8multirange;
    open_times tstzmultirange;
    looks boolean;
    pages bigint := pg_stat_get_xact_blocks_fetched('acemq.outbox'::regclass);
BEGIN
    SELECT coalesce(array_agg(virtualtransaction), '{}'), bool_or(pid IS NULL)
    INTO writers, any_prepared
    FROM pg_locks WHERE relation = 'acemq.outbox'::regclass AND mode = 'RowExclusiveLock'
      AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    IF (bookmark ->> 'epoch' = acemq._outbox_epoch()
        AND (bookmark ->> 'issued_at')::timestamptz <= at) IS NOT TRUE THEN
        bookmark := jsonb_build_object('epoch', acemq._outbox_epoch(), 'issued_at', at);
    END IF;
    IF (any_prepared OR jsonb_exists_any(bookmark -> 'writers', writers)) IS NOT TRUE THEN
        bookmark := bookmark || jsonb_build_object(
            'settled', bookmark -> 'issued',
            'settled_at', CASE WHEN jsonb_exists(bookmark, 'writers') THEN bookmark -> 'issued_at' END,
            'issued', issued, 'issued_at', at, 'writers', writers);
    END IF;

    -- A writer may have read the clock a moment before it has locked the table.  Rounding the time
    -- spares most heartbeats the work.
    open_ids := multirange(int8range(least(coalesce((bookmark ->> 'settled')::bigint, 0), issued),
                                     9223372036854775807));
    open_times := multirange(tstzrange(coalesce(
        date_bin('10 s', (bookmark ->> 'settled_at')::timestamptz - interval '2 s', 'epoch'),
        '-infinity'), 'infinity'));
    ids := acemq._bookmarked_ids(bookmark);
    times := acemq._bookmarked_times(bookmark);

    looks := (bookmark ->> 'look_at')::timestamptz <= at;
    IF looks THEN
        SELECT ids + coalesce((SELECT range_agg(part)
                               FROM unnest(acemq._bookmarked_ids(NULL) - ids) gap,
                                    acemq._occupied_ids(gap) part), '{}'),
               times + coalesce((SELECT range_agg(part)
                                 FROM unnest(acemq._bookmarked_times(NULL) - times) gap,
                                      acemq._occupied_times(gap) part), '{}')
        INTO ids, times;
    END IF;
    -- Behind an old snapshot the look reads the sent rows, so it becomes rare.
    IF looks IS NOT FALSE THEN
        pages := pg_stat_get_xact_blocks_fetched('acemq.outbox'::regclass) - pages;
        bookmark := bookmark || jsonb_build_object(
            'look_at', at + least(interval '3 s' + pages * interval '50 ms', '10 min'));
    END IF;

    IF ids <> open_ids THEN
        SELECT open_ids + coalesce(range_agg(part), '{}') INTO ids
        FROM unnest(ids - open_ids) r, acemq._occupied_ids(r) part;
    END IF;
    -- No index has the due times of retired messages.
    IF times <> open_times THEN
        SELECT open_times + coalesce(range_agg(part), '{}') INTO times
        FROM (SELECT part FROM unnest(times - open_times) r, acemq._occupied_times(r) part
              UNION ALL
              SELECT tstzrange(not_before, not_before + '1 us') FROM acemq.outbox
              WHERE retired_at IS NOT NULL AND not_before > created_at) parts;
    END IF;
    IF ids <> open_ids OR times <> open_times THEN
        SELECT * INTO ids, times FROM acemq._with_few_gaps(ids, times);
    END IF;
    bookmark := bookmark || jsonb_build_object('ids', ids, 'times', times);
END $$;
COMMENT ON FUNCTION acemq._advance_bookmark IS 'internal: narrows the ranges that claims have to read';
