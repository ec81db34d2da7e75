-- The internal functions that a release had and this version does not have, by the types of their
-- input arguments.  List a function here when you remove it or change its arguments.
CREATE FUNCTION acemq._retired_functions(OUT signature text, OUT needs_placeholder boolean)
    RETURNS SETOF record LANGUAGE sql
AS $$
    -- The extension had these, and the plain install may have had them too.
    SELECT unnest(ARRAY[
        '_add_together(text, text, jsonb[], text, jsonb, text[], text, text, integer, text, integer, interval, text,
        boolean, text[], timestamptz)',
        '_as_meant(jsonb)',
        '_begin_move(acemq.consumer, acemq.consumer)',
        '_begin_moves(text)',
        '_choose_messages(timestamptz, text, integer, bigint, bigint[], bigint[], bigint)',
        '_choose_messages(timestamptz, text, integer, bigint, bigint[], bigint[], jsonb)',
        '_consume_copy(uuid, text, text, bytea, bytea, bigint, text, acemq.message, bytea, text, text, text, text)',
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
        '_dead_letter_add(uuid, text, acemq.message, text, text, text, bytea, bytea, text)',
        '_declaration_requests(boolean, text[])',
        '_declare_binding(text, text, text, jsonb, boolean)',
        '_deploy_warning(text, text)',
        '_endpoint_refusal(text, acemq.message, bytea)',
        '_has_awaited_version(text, text)',
        '_held_adopt(acemq.consumer)',
        '_held_forget_stale_lanes(uuid, integer)',
        '_inherit(text, acemq.former_consumer, boolean)',
        '_json_applies_to(text)',
        '_json_assertion_test(jsonb, text, integer)',
        '_json_breach(acemq._json_task, text, jsonb)',
        '_json_breach(jsonb, jsonb)',
        '_json_children(text, jsonb)',
        '_json_demands(jsonb, jsonpath[], integer, jsonb, text, jsonb, bigint)',
        '_json_evaluated(jsonb, jsonpath[], integer, jsonb, jsonb, bigint)',
        '_json_exactly(jsonb)',
        '_json_few_different_scalars()',
        '_json_fits(jsonb, jsonpath[], integer, integer, jsonb, bigint)',
        '_json_has_loose_branch(jsonb, text)',
        '_json_keeps(jsonb, text, jsonb)',
        '_json_keyword(jsonb, text, text[])',
        '_json_matches(text, text)',
        '_json_member_tasks(jsonb, jsonpath[], integer, jsonb, jsonb, text, bigint)',
        '_json_part(jsonb, integer, text)',
        '_json_target(jsonb, text)',
        '_json_test(jsonb, jsonb, text)',
        '_json_try(text)',
        '_json_union_as_meant(jsonb, jsonb, text)',
        '_json_walk(jsonb, jsonpath[], integer, integer, jsonb, bigint)',
        '_missing_program_grants()',
        '_newest_named(text)',
        '_note_progress()',
        '_predecessor(text, acemq.consumer)',
        '_record_answers(uuid[], text[])',
        '_relay_claim(text, interval, integer, bigint, bigint[], bigint[], jsonb)',
        '_relay_declarations(boolean)',
        '_relay_declared(uuid[], text[])',
        '_relay_drops(text)',
        '_relay_report(text, bigint[], bigint[], text[], text[])',
        '_restore_backup_access()',
        '_saga_advance(acemq.saga_run, jsonb, text)',
        '_saga_define(name, text, jsonb, name, name[])',
        '_saga_definitions()',
        '_saga_drop(name, text)',
        '_saga_has_runs(text)',
        '_saga_message_failed(text, text, boolean)',
        '_saga_order_call(uuid, integer, text, timestamptz)',
        '_saga_set_timeout(integer)',
        '_saga_succeeded(acemq.saga_run, jsonb, text, jsonb)',
        '_schema_announce(text)',
        '_schema_envelope(acemq.message, boolean)',
        '_schema_problems(text, text, text, text, boolean)',
        '_schema_raise(text[])',
        '_schema_refusal(text, integer, bytea, boolean)',
        '_schema_verdict(text, integer, jsonb, boolean, boolean)',
        '_state_check(text, text, regclass, integer, text)',
        '_state_find(acemq.state_view, text, jsonb)',
        '_state_fingerprint(regclass)',
        '_state_has_copies(acemq.state_view, text)',
        '_state_lock(text, text, jsonb)',
        '_state_lock_ids(acemq._state_target, text[], jsonb)',
        '_state_note_fingerprints()',
        '_state_query(regclass, text, text)',
        '_state_send(text, text, regclass, text, integer, text, boolean, oid, text)',
        '_state_send_row(acemq._state_target, text, text, text, boolean)',
        '_state_send_set(text, text, regclass, text[], integer, text, boolean, boolean, oid, text)',
        '_state_spare(text, text, text, boolean)',
        '_state_stamp(text, text, text, text, boolean, boolean)',
        '_state_take_over(acemq._state_target, text[])',
        '_state_trigger_changes(text, jsonb)',
        '_test_key(text, acemq.message)',
        '_test_mark_key(text, text)',
        '_test_record_key(text)',
        '_test_request(text, acemq.message)',
        '_test_set_aside(bigint, acemq.consumer, acemq.message, boolean, text, text)',
        '_topology_definitions()'
    ]), to_regclass('acemq.settings') IS NULL
    UNION ALL
    -- Only the plain install had these.
    SELECT unnest(ARRAY[
        '_consume_begin(uuid, bigint, text[], timestamptz, text)',
        '_consume_begin_single(uuid, bigint, text, timestamptz, text, interval)',
        '_consume_definitions(text, interval, text)',
        '_consume_duplicates(text, text[], timestamptz, timestamptz)',
        '_consume_duplicates(text[], text[], timestamptz, timestamptz)',
        '_consume_each(anyarray, uuid, bigint, text[], timestamptz, text[], text, text[], text[], bytea[], bytea[])',
        '_consume_check(bytea[])',
        '_consume_end(text)',
        '_consume_examine(uuid, bigint, text, bytea, text)',
        '_consume_keys(uuid, bigint, text[], timestamptz)',
        '_consume_lease(text, interval, text)',
        '_consume_met_migration(pg_snapshot, text, text)',
        '_consume_renew_reports(text, integer)',
        '_consume_schema()',
        '_consume_version(text, interval, text)',
        '_needs_newer_program(acemq.consumer)',
        '_schema_require_each(text, acemq.outbox, bytea[])',
        '_take_lanes(acemq._claim, bigint, bigint[], jsonb, bigint[], bigint[])'
    ]), false WHERE to_regclass('acemq.settings') IS NOT NULL
$$;

-- They cannot be dropped yet, because a function or view that is about to be replaced may depend on
-- one.  A new name keeps them out of the way of the function files, and placeholders.sql drops them.
DO $$
DECLARE
    retired regprocedure;
BEGIN
    FOR retired IN SELECT to_regprocedure('acemq.' || signature) FROM acemq._retired_functions() LOOP
        CONTINUE WHEN retired IS NULL;
        EXECUTE format('ALTER FUNCTION %s RENAME TO %I', retired, '_set_aside_' || retired::oid);
    END LOOP;
END
$$;
