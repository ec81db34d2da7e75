-- Internal functions that an earlier release of the extension had.  Its dumps name them if their owner has run
-- GRANT ... ON ALL FUNCTIONS, and a grant on a missing function fails the restore.
--
-- Some are overloads of a current function.  They are therefore created after the function files, and
-- update_begin.sql drops them, which it tells by their comment.  A call of such a function must give the exact
-- type of each argument, or PostgreSQL may choose the placeholder.
--
-- A table, column or sequence that is no longer used stays where it is, because a data-only dump names it.
DO $$
DECLARE
    signature text;
BEGIN
    FOREACH signature IN ARRAY ARRAY[
        '_as_meant(jsonb)',
        '_begin_move(acemq.consumer, acemq.consumer)',
        '_begin_moves(text)',
        '_choose_messages(timestamptz, text, integer, bigint, bigint[], bigint[], bigint)',
        '_consumer_alter(name, text, regproc, jsonb)',
        '_consumer_alter(name, text, regproc, integer, integer, integer, interval, float8, interval, interval, interval,
                         text, text, text, name, boolean, text, text, text, text, text)',
        '_consumer_create(name, text, text, regproc, jsonb)',
        '_consumer_create(name, text, text, regproc, integer, integer, integer, interval, float8, interval, interval,
                          interval, text, text, text, name, boolean, text, text, text, text, text)',
        '_consumer_define(name, text, text, regproc, jsonb)',
        '_consumer_definitions()',
        '_consumer_drop(name, text)',
        '_consumer_pause(name, text)',
        '_consumer_resume(name, text)',
        '_consumer_seek(name, text, text)',
        '_declare_binding(text, text, text, jsonb, boolean)',
        '_deploy_warning(text, text)',
        '_inherit(text, acemq.former_consumer, boolean)',
        '_note_progress()',
        '_predecessor(text, acemq.consumer)',
        '_saga_advance(acemq.saga_run, jsonb, text)',
        '_saga_define(name, text, jsonb, name, name[])',
        '_saga_definitions()',
        '_saga_drop(name, text)',
        '_saga_has_runs(text)',
        '_saga_message_failed(text, text, boolean)',
        '_saga_order_call(uuid, integer, text, timestamptz)',
        '_saga_set_timeout(integer)',
        '_saga_succeeded(acemq.saga_run, jsonb, text, jsonb)',
        '_state_find(acemq.state_view, text, jsonb)',
        '_topology_definitions()'
    ] LOOP
        EXECUTE format('CREATE FUNCTION acemq.%s RETURNS void LANGUAGE plpgsql AS %L', signature,
                       'BEGIN RAISE undefined_function USING MESSAGE = ''this internal function was removed'','
                       ' HINT = ''Use the public functions.''; END');
        EXECUTE format('COMMENT ON FUNCTION acemq.%s IS ''internal: a placeholder for older dumps''', signature);
    END LOOP;
END
$$;
