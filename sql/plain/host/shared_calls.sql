-- The calls of a handler of single messages that share a transaction, because its consumer has a
-- batch_size.  acemq-relay sends one statement for them all, which calls _consume_each().
--
-- All of this runs as the login role.  The functions around the handler have no SET clause, since
-- it needs the settings of the session.

-- No command undoes SET CONSTRAINTS ALL IMMEDIATE.  So after each call all constraints get one mode,
-- and those with the other are named.  Each name is looked up in the catalogs, so this chooses the
-- shorter list, and returns how many constraints it has.  If that is `deferred`, `immediate` is ALL.
--
-- A constraint that is checked late is still checked, but one that is checked early can refuse a
-- correct call.  So `deferred` is used only if it can name them all, and if it saves enough.
CREATE OR REPLACE FUNCTION acemq._consume_constraints(
    OUT immediate text, OUT deferred text, OUT named bigint)
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    caller constant name := coalesce(nullif(current_setting('role'), 'none'), session_user);
    all_immediate oid[];
    all_deferred oid[];
    can_name_all boolean;
BEGIN
    SELECT array_agg(oid) FILTER (
               WHERE NOT condeferred AND has_schema_privilege(caller, connamespace, 'USAGE')),
           array_agg(oid) FILTER (WHERE condeferred) INTO all_immediate, all_deferred
    FROM pg_constraint WHERE condeferrable AND NOT pg_is_other_temp_schema(connamespace);

    -- _consume_each() needs the statistics to notice a constraint that a handler creates.
    IF cardinality(all_immediate) > greatest(cardinality(all_deferred), 3)
       AND current_setting('track_counts')::boolean THEN
        SELECT string_agg(format('%s.%I', connamespace::regnamespace, conname), ', '),
               coalesce(sum(namesakes), 0),
               bool_and(are_deferrable AND has_schema_privilege(caller, connamespace, 'USAGE'))
        INTO deferred, named, can_name_all
        FROM (SELECT DISTINCT connamespace, conname FROM pg_constraint
              WHERE oid = ANY (all_deferred)) c,
             LATERAL (SELECT count(*) AS namesakes, bool_and(condeferrable) AS are_deferrable
                      FROM pg_constraint
                      WHERE conname = c.conname AND connamespace = c.connamespace) same_name;
        IF can_name_all IS NOT FALSE THEN
            immediate := 'ALL';
            RETURN;
        END IF;
    END IF;
    SELECT string_agg(DISTINCT format('%s.%I', connamespace::regnamespace, conname), ', '),
           NULL, count(*) INTO immediate, deferred, named
    FROM pg_constraint c
    WHERE oid = ANY (all_immediate)
      AND NOT (SELECT bool_or(condeferred) FROM pg_constraint
               WHERE conname = c.conname AND connamespace = c.connamespace);
END $$;
COMMENT ON FUNCTION acemq._consume_constraints IS
    'internal: the lists for SET CONSTRAINTS that give the constraints their initial modes';

-- A shared transaction saves a part of each call's cost, but pays for one scan of pg_constraint, and
-- in each call for the constraints that it names.  acemq-relay gives fewer calls than this a
-- transaction each.  The figures are microseconds, of which only the ratios matter.
CREATE OR REPLACE FUNCTION acemq._fewest_shared_calls() RETURNS integer LANGUAGE plpgsql STABLE AS $$
DECLARE
    saved_per_call constant numeric := 100;
    cost_per_name constant numeric := 12;
    cost_per_row constant numeric := 0.25;
    never constant integer := 2147483647;
    gain numeric;
BEGIN
    IF NOT EXISTS (SELECT FROM acemq.consumer WHERE run_as = session_user AND shared_calls > 1) THEN
        RETURN NULL;
    END IF;
    gain := saved_per_call - cost_per_name * (acemq._consume_constraints()).named;
    RETURN CASE WHEN gain > 0 THEN ceil(cost_per_row * (SELECT count(*) FROM pg_constraint) / gain)
                ELSE never END;
END $$;
COMMENT ON FUNCTION acemq._fewest_shared_calls IS
    'internal: the smallest number of calls that are faster if they share a transaction';

-- As _consume_finish(), but another call follows in this transaction.  Advisory locks stay, because
-- they may protect writes that are not committed yet.  Returns the call's synchronous_commit.
CREATE OR REPLACE FUNCTION acemq._consume_next(settings text, immediate text, result text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    commit_mode constant text := pg_catalog.current_setting('synchronous_commit');
    setting text[];
    ignored text;  -- an assignment is faster than PERFORM, which starts the executor
BEGIN
    IF result <> '' AND result !~ '^[(](accept){0,1},' THEN
        RAISE raise_exception USING MESSAGE = 'the handler did not accept a message of a batch',
            HINT = 'acemq-relay repeats that call alone.';
    END IF;
    SET CONSTRAINTS ALL IMMEDIATE;
    RESET SESSION AUTHORIZATION;
    RESET ROLE;
    RESET ALL;
    EXECUTE 'CLOSE ALL';
    DISCARD TEMP;
    DISCARD SEQUENCES;
    IF settings <> '' THEN
        ignored := set_config('acemq_handler.settings', settings, false);
        FOREACH setting SLICE 1 IN ARRAY settings::text[] LOOP
            ignored := set_config(setting[1], setting[2], false);
        END LOOP;
    END IF;
    IF current_setting('transaction_read_only') = 'on' THEN
        RAISE read_only_sql_transaction USING HINT = 'acemq-relay repeats that call alone.',
            MESSAGE = 'the handler has made the transaction of a batch read-only';
    END IF;
    SET CONSTRAINTS ALL DEFERRED;
    IF immediate IS NOT NULL THEN
        EXECUTE format('SET CONSTRAINTS %s IMMEDIATE', immediate);
    END IF;
    RETURN commit_mode;
END $$;
COMMENT ON FUNCTION acemq._consume_next IS
    'internal: ends one of the calls that share a transaction, and resets the session';

-- Calls the handler for each of `items` that is no duplicate.  The result and the next five
-- arguments are as in _consume_begin(), and so is `types`.  The others, for a responder, are as in
-- _consume_answer().
--
-- The loop is a DO block, because there each call gets a new snapshot and yet is planned only once.
-- In a query over the array, a STABLE or inlined handler would miss the work of the earlier calls.
-- Such a block has no parameters, so it fetches them from a cursor.
--
-- If the deferred constraints are named, one that a handler creates is immediate, whatever it says.
-- Such a constraint has triggers, and the statistics count those even if they are gone again.
--
-- An error tells the program the position of the failed call.  A conflict with another transaction
-- is left as it is, since the earlier calls may have caused it.
CREATE OR REPLACE FUNCTION acemq._consume_each(
    items anyarray, id uuid, generation bigint, keys text[], not_after timestamptz, inherited text[],
    handler text, reply_ids text[] = NULL, reply_to text[] = NULL, as_json bytea[] = NULL,
    as_bytes bytea[] = NULL, types text[] = NULL)
RETURNS integer[] LANGUAGE plpgsql AS $$
DECLARE
    duplicates constant integer[] := acemq._consume_begin(id, generation, keys, not_after, '', types);
    source refcursor := 'acemq_source'::refcursor;
    arguments refcursor := source;
    one_call text := handler || '(items[place])';
BEGIN
    IF reply_ids IS NOT NULL THEN
        one_call := format('acemq._consume_answer(%s, id, reply_ids[place], reply_to[place],'
                           ' as_json[place], as_bytes[place])', one_call);
    END IF;
    OPEN source NO SCROLL FOR
        SELECT items, id, inherited, reply_ids, reply_to, as_json, as_bytes,
               ARRAY(SELECT place FROM generate_subscripts(keys, 1) place
                     WHERE place NOT IN (SELECT unnest(duplicates))),
               current_setting('acemq_handler.settings', true), immediate, deferred
        FROM acemq._consume_constraints();
    -- pgaudit fails a block that ends a query which began outside it.  A cursor for a FETCH has no
    -- query, and stores the row at its first MOVE.  That copy slows down large messages.
    IF current_setting('pgaudit.log', true) IS NOT NULL THEN
        arguments := 'acemq_arguments'::refcursor;
        OPEN arguments NO SCROLL FOR EXECUTE 'FETCH acemq_source';
        MOVE FORWARD 0 FROM arguments;
        CLOSE source;
    END IF;
    EXECUTE 'DO ' || quote_literal(format($q$
        DECLARE
            arguments refcursor := %L;
            items %s; id uuid; inherited text[];
            reply_ids text[]; reply_to text[]; as_json bytea[]; as_bytes bytea[];
            places integer[]; settings text; immediate text; deferred text;
            triggers constant regclass := 'pg_catalog.pg_trigger';
            triggers_written constant bigint := pg_stat_get_xact_tuples_inserted(triggers)
                                                + pg_stat_get_xact_tuples_updated(triggers);
            commit_modes constant text[] := '{off, local, remote_write, on, remote_apply}';
            strongest integer := 1;
            place integer;
            ignored text;
        BEGIN
            FETCH arguments INTO items, id, inherited, reply_ids, reply_to, as_json, as_bytes,
                                 places, settings, immediate, deferred;
            CLOSE arguments;
            FOREACH place IN ARRAY places LOOP
                ignored := set_config('synchronous_commit', 'off', true)
                           || set_config('acemq_handler.message', inherited[place], true);
                strongest := greatest(strongest, array_position(commit_modes,
                    acemq._consume_next(settings, immediate, coalesce(%s::text, ''))));
                CONTINUE WHEN immediate IS DISTINCT FROM 'ALL';
                IF pg_stat_get_xact_tuples_inserted(triggers)
                   + pg_stat_get_xact_tuples_updated(triggers) > triggers_written THEN
                    RAISE feature_not_supported USING HINT = 'acemq-relay repeats that call alone.',
                        MESSAGE = 'the handler has defined a constraint or trigger in a batch';
                ELSIF deferred IS NOT NULL THEN
                    EXECUTE format('SET CONSTRAINTS %%s DEFERRED', deferred);
                END IF;
            END LOOP;
            ignored := set_config('synchronous_commit', commit_modes[strongest], true);
        EXCEPTION WHEN transaction_rollback OR lock_not_available THEN
            RAISE;
        WHEN OTHERS OR query_canceled OR assert_failure THEN
            RAISE USING ERRCODE = SQLSTATE, MESSAGE = SQLERRM, DATATYPE = 'acemq.message',
                COLUMN = coalesce(place, 0), HINT = 'acemq-relay repeats that call alone.';
        END $q$, arguments, pg_typeof(items), one_call));
    PERFORM pg_advisory_unlock_all();
    RETURN duplicates;
END $$;
COMMENT ON FUNCTION acemq._consume_each IS
    'internal: calls a handler of single messages for each message of a batch';
