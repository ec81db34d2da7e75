-- The calls of a handler of single messages that share a transaction, because its consumer has a
-- batch_size.  acemq-relay sends one statement for them all, which calls _consume_each().
--
-- All of this runs as the login role.  The functions around the handler have no SET clause, since
-- it needs the settings of the session.

-- No command undoes SET CONSTRAINTS ALL IMMEDIATE.  So _consume_next() defers all constraints, and
-- then names these.  They are few even where every foreign key is deferred.
CREATE OR REPLACE FUNCTION acemq._consume_immediate_constraints() RETURNS text
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
BEGIN
    RETURN (SELECT string_agg(format('%s.%I', connamespace::regnamespace, conname), ', ')
            FROM (SELECT connamespace, conname FROM pg_constraint WHERE condeferrable
                  GROUP BY 1, 2 HAVING NOT bool_or(condeferred)) c
            WHERE has_schema_privilege(connamespace, 'USAGE')
              AND NOT pg_is_other_temp_schema(connamespace));
END $$;
COMMENT ON FUNCTION acemq._consume_immediate_constraints IS
    'internal: the constraints that are deferrable but initially immediate, for SET CONSTRAINTS';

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
-- arguments are as in _consume_begin(), and the last four, for a responder, as in _consume_answer().
--
-- The loop is a DO block, because there each call gets a new snapshot and yet is planned only once.
-- In a query over the array, a STABLE or inlined handler would miss the work of the earlier calls.
-- Such a block has no parameters, so it fetches them from a cursor.
--
-- An error tells the program the position of the failed call.  A conflict with another transaction
-- is left as it is, since the earlier calls may have caused it.
CREATE OR REPLACE FUNCTION acemq._consume_each(
    items anyarray, id uuid, generation bigint, keys text[], not_after timestamptz, inherited text[],
    handler text, reply_ids text[] = NULL, reply_to text[] = NULL, as_json bytea[] = NULL,
    as_bytes bytea[] = NULL)
RETURNS integer[] LANGUAGE plpgsql AS $$
DECLARE
    duplicates constant integer[] := acemq._consume_begin(id, generation, keys, not_after, '');
    arguments refcursor := 'acemq_arguments'::refcursor;
    one_call text := handler || '(items[place])';
BEGIN
    IF reply_ids IS NOT NULL THEN
        one_call := format('acemq._consume_answer(%s, id, reply_ids[place], reply_to[place],'
                           ' as_json[place], as_bytes[place])', one_call);
    END IF;
    OPEN arguments NO SCROLL FOR
        SELECT items, id, inherited, reply_ids, reply_to, as_json, as_bytes,
               ARRAY(SELECT place FROM generate_subscripts(keys, 1) place
                     WHERE place NOT IN (SELECT unnest(duplicates))),
               current_setting('acemq_handler.settings', true),
               acemq._consume_immediate_constraints();
    EXECUTE 'DO ' || quote_literal(format($q$
        DECLARE
            arguments refcursor := %L;
            items %s; id uuid; inherited text[];
            reply_ids text[]; reply_to text[]; as_json bytea[]; as_bytes bytea[];
            places integer[]; settings text; immediate text;
            commit_modes constant text[] := '{off, local, remote_write, on, remote_apply}';
            strongest integer := 1;
            place integer;
            ignored text;
        BEGIN
            FETCH arguments INTO items, id, inherited, reply_ids, reply_to, as_json, as_bytes,
                                 places, settings, immediate;
            CLOSE arguments;
            FOREACH place IN ARRAY places LOOP
                ignored := set_config('synchronous_commit', 'off', true)
                           || set_config('acemq_handler.message', inherited[place], true);
                strongest := greatest(strongest, array_position(commit_modes,
                    acemq._consume_next(settings, immediate, coalesce(%s::text, ''))));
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
