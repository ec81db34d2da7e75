"""test_drain() and test_reply(), on both installs and without a broker."""

import json

import psycopg2
import pytest

import managed
from consuming import call, calls, effects, handler, role
from draining import add, consume, drain, sqlstate, waiting

# The plain install calls handlers through a function that their role owns.
UNDO_CONFINEMENT = """DO $$ BEGIN EXECUTE concat((
    SELECT string_agg(format('ALTER FUNCTION %s SECURITY INVOKER', oid::regprocedure), ';') FROM pg_proc
    WHERE pronamespace = pg_my_temp_schema() AND pg_get_userbyid(proowner) = current_user)); END $$"""


@pytest.mark.quick
def test_a_chain_of_handlers_inherits_and_leaves_what_goes_elsewhere(app):
    app.sql("SELECT acemq.declare_exchange('e'), acemq.bind('a', 'e', 'order.*'), acemq.bind('remote', 'e', '#')")
    consume(app, "PERFORM acemq.outbox_add('', 'b', m.payload, message_id => 'second');", "a")
    consume(app, "PERFORM acemq.outbox_add('e', 'shipped', m.payload);", "b")
    parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
    call(app, "outbox_add", "e", "order.paid", "7", message_id="first", correlation_id="c",
         headers=json.dumps({"traceparent": parent}))
    assert app.sql("SELECT * FROM acemq.test_drain()") == [("a", "first", "acked", None),
                                                           ("b", "second", "acked", None)]
    assert [(e["queue"], e["exchange"], e["payload"]) for e in effects(app)] == [("a", "e", 7), ("b", "", 7)]
    own = add(app, queue="elsewhere")
    assert waiting(app, "routing_key, correlation_id, causation_id, headers ->> 'traceparent'") == [
        ("shipped", "c", "second", parent), ("elsewhere", own, None, None)]
    assert drain(app) == []


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("key, outcomes", [("id", "acked duplicate acked"), ("none", "acked acked acked"),
                                           ("payload:a.b, routing_key", "acked duplicate rejected")])
def test_duplicates_are_skipped(app, key, outcomes):
    consume(app, idempotency_key=key)
    found = []
    for message_id, payload in [("m", {"a": {"b": 1}}), ("m", {"a": {"b": 1}}), ("other", {})]:
        add(app, payload, message_id=message_id)
        found += [outcome for outcome, _ in drain(app)]
    assert found == outcomes.split() and len(effects(app)) == found.count("acked")


@pytest.mark.parametrize("dead_letters", ["queue", "table"])
def test_a_failure_is_rolled_back_and_retried_when_its_time_has_come(app, dead_letters):
    consume(app, "PERFORM acemq.outbox_add('', 'never', '1'); PERFORM 1 / 0;", max_attempts=3, retry_delay="1 min",
            dead_letters=dead_letters)
    add(app, message_id="m")
    assert drain(app) == [("retried", "division by zero")]
    assert drain(app, "50 s") == []
    assert drain(app, "10 s") == [("retried", "division by zero")]
    assert drain(app, "1 min") == []
    error = "exhausted 3 attempts: division by zero"
    assert drain(app, "1 min") == [("dead_lettered", error)]
    assert effects(app) == [] and calls(app) == 3
    rows = app.sql("SELECT message_id, attempts, error, error_code FROM acemq.dead_letters")
    copies = waiting(app, "id, attempt, error, headers ->> 'acemq-error-code'")
    assert (rows, copies)[::1 if dead_letters == "table" else -1] == ([("m", 3, error, "22012")], [])

    handler(app, name="handle_q")
    app.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    assert drain(app) == [("acked", None)] * len(rows)


def test_a_message_is_one_dead_letter_or_one_effect(app):
    consume(app, "RAISE 'no';", idempotency_key="payload:k", dead_letters="table")
    add(app, {"k": 1})
    add(app, {"k": 1})
    assert len(drain(app)) == 2 and app.value("SELECT count(*) FROM acemq.dead_letters") == 1
    handler(app, name="handle_q")
    add(app, {"k": 1})
    assert drain(app) == [("acked", None)] and app.value("SELECT count(*) FROM acemq.dead_letters") == 0


def test_each_verdict_of_a_handler(app):
    consume(app, """IF m.payload = '"raise"' THEN RAISE SQLSTATE 'AQ100' USING MESSAGE = 'why'; END IF;
                    ASSERT m.payload <> '"assert"', 'why';
                    RETURN CASE WHEN m.payload = '"postpone"' THEN acemq.postpone('1 h')
                                ELSE ROW(m.payload #>> '{}', 'why')::acemq.ack END;""",
            returns="acemq.ack", give_up_after="90 min")
    for kind in ("accept", None, "retry", "assert", "reject", "raise", "park", "maybe", "postpone"):
        add(app, kind)
    call(app, "outbox_add_raw", "", "q", b"{", '{"content_type": "application/json"}')
    *found, unreadable = drain(app)
    assert found == [*2 * [("acked", None)], *2 * [("dead_lettered", "exhausted 1 attempt: why")],
                     *2 * [("rejected", "the handler rejected it: why")], ("parked", "the handler parked it: why"),
                     ("dead_lettered", 'exhausted 1 attempt: unrecognized kind of ack: "maybe"'),
                     ("postponed", "the handler postponed it")]
    assert unreadable[0] == "parked" and unreadable[1].startswith("could not be decoded: ")
    assert len(effects(app)) == 2
    assert [drain(app, "1 h")[0][0] for _ in range(2)] == ["postponed", "dead_lettered"]


def test_handlers_of_each_argument_type(app):
    app.sql("CREATE TABLE got (what text)")
    for n, (argument, value) in enumerate([("jsonb", "$1"), ("bytea", "encode($1, 'escape')"), ("jsonb[]", "$1[1]"),
                                           ("acemq.message[]", "($1[1]).payload")]):
        app.sql(f'CREATE FUNCTION "A (h); {n}"({argument}) RETURNS void LANGUAGE sql'
                f" AS $$ INSERT INTO got SELECT {value} $$")
        call(app, "consumer_define", f"q{n}", f"q{n}", f'"A (h); {n}"')
        add(app, n, f"q{n}")
    assert drain(app) == 4 * [("acked", None)] and app.sql("TABLE got") == [(str(n),) for n in range(4)]


def test_time_moves_only_for_what_waits_already(app):
    consume(app, "IF m.payload = '1' THEN PERFORM acemq.schedule_in('500 ms', '', 'q', '3'), pg_sleep(0.6); END IF;")
    app.sql("SELECT acemq.schedule_in('1 month', '', 'q', '2')")
    app.sql("SELECT acemq.schedule_in('1 h', '', 'q', '1', via => 'ladder')")
    assert drain(app) == []
    assert len(drain(app, "1 month")) == 2 and len(drain(app, "500 ms")) == 1
    assert [effect["payload"] for effect in effects(app)] == [1, 2, 3]
    assert [sqlstate(app, f"SELECT acemq.test_drain({advance})") for advance in ("NULL", "'-1 s'", "'101 years'")] == [
        "22004", "22023", "22023"]


def test_an_ordered_consumer_holds_a_key_behind_its_retry(app):
    consume(app, "IF m.id = 'a1' AND m.attempt < 3 THEN RAISE 'not yet'; END IF;",
            on_error="dead_letter", ordered_by="payload:k", max_attempts=3)
    for message_id in ("a1", "b1", "a2", "b2"):
        add(app, {"k": message_id[0]}, message_id=message_id)
    for later in ("a3", "a4", "b3"):
        drain(app, "1 min")
        add(app, {"k": later[0]}, message_id=later)
    drain(app)
    assert [effect["id"] for effect in effects(app)] == ["b1", "b2", "a1", "a2", "a3", "a4", "b3"]


def test_a_paused_or_broken_consumer_keeps_its_messages(app):
    app.sql("SELECT acemq.declare_exchange('e', 'fanout')")
    for name in ("active", "paused", "broken"):
        call(app, "bind", name, "e")
        consume(app, name=name)
    app.sql("SELECT acemq.consumer_pause('paused'), acemq.outbox_add('e', 'k', '1'); DROP FUNCTION handle_broken")
    missing = ("stopped", "function public.handle_broken(acemq.message) does not exist")
    assert drain(app) == [("acked", None), missing] and drain(app) == [missing]
    handler(app, name="handle_broken")
    call(app, "consumer_resume", "paused")
    assert drain(app) == 2 * [("acked", None)]
    assert sorted((e["queue"], e["routing_key"], e["attempt"]) for e in effects(app)) == [
        ("active", "k", 1), ("broken", "k", 1), ("paused", "k", 1)]


def test_deferred_constraints_and_triggers_belong_to_their_message(app):
    app.sql("""CREATE TABLE once (n jsonb UNIQUE DEFERRABLE INITIALLY DEFERRED);
               CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql
                   AS $$ BEGIN PERFORM acemq.outbox_add('', 'out', NEW.n); RETURN NULL; END $$;
               CREATE CONSTRAINT TRIGGER z AFTER INSERT ON once INITIALLY DEFERRED
                   FOR EACH ROW EXECUTE FUNCTION announce();
               INSERT INTO once VALUES ('0')""")
    consume(app, "INSERT INTO once VALUES (m.payload), ('0'); DELETE FROM once WHERE ctid = "
                 "(SELECT max(ctid) FROM once WHERE n = '0');")
    for message_id, n in (("a", 1), ("b", 1), ("c", 2)):
        add(app, n, message_id=message_id)
    assert [outcome for outcome, _ in drain(app)] == ["acked", "dead_lettered", "acked"]
    assert app.sql("SELECT payload, causation_id FROM acemq.test_messages() WHERE routing_key = 'out'") == [
        (0, None), (1, "a"), (0, "a"), (2, "c"), (0, "c")]
    app.sql("INSERT INTO once VALUES ('0')")


def test_a_handler_leaves_nothing_in_the_session_and_the_test_loses_nothing(app):
    """test/differential has every kind of state, but in a session that has none of its own."""
    state = """SELECT current_setting('app.tenant'), current_setting('only.here'), current_setting('work_mem'),
                      ARRAY(SELECT relname::text FROM pg_class WHERE relnamespace = pg_my_temp_schema()),
                      ARRAY(SELECT proname::text FROM pg_proc WHERE pronamespace = pg_my_temp_schema()),
                      ARRAY(SELECT name FROM pg_cursors), ARRAY(SELECT name FROM pg_prepared_statements),
                      ARRAY(SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())"""
    consume(app, """ASSERT (current_setting('app.tenant'), current_setting('work_mem')) = ('mine'::text, '5MB'::text);
                    PERFORM set_config('app.tenant', m.id, true);
                    SET work_mem = 77;
                    CREATE TEMP TABLE work (n serial) ON COMMIT DROP;
                    EXECUTE 'PREPARE of_handler AS SELECT 1; DECLARE of_handler CURSOR FOR TABLE work';
                    INSERT INTO mine DEFAULT VALUES;""")
    app.sql("""SET LOCAL app.tenant = mine; SET LOCAL "only".here = 1; SET LOCAL work_mem = '5MB';
               CREATE TEMP TABLE mine (); DECLARE mine CURSOR FOR SELECT 1; PREPARE mine AS SELECT 1;
               SELECT pg_advisory_lock(7)""")
    before = app.sql(state)
    add(app), add(app)
    assert drain(app) == 2 * [("acked", None)] and app.sql(state) == before and len(app.sql("TABLE mine")) == 2
    app.sql("DEALLOCATE mine; SELECT pg_advisory_unlock(7)")


def test_a_handler_that_forgets_its_tenant_does_not_get_that_of_another(database):
    db = database
    with role(db, "consumer") as own:
        db.sql("BEGIN")
        try:
            db.sql("""CREATE TABLE orders AS SELECT 'acme' AS tenant, 0 AS n; GRANT ALL ON orders TO PUBLIC;
                      ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
                      CREATE POLICY own ON orders USING (tenant = current_setting('request.tenant', true))""")
            update = "UPDATE orders SET n = n + 1;"
            consume(db, "PERFORM set_config(key, value, true) FROM jsonb_each_text(m.payload);" + update, run_as=own)
            consume(db, update, "forgetful", run_as=own)
            add(db, {"request.tenant": "acme"}), add(db, queue="forgetful")
            assert drain(db) == 2 * [("acked", None)] and db.value("SELECT n FROM orders") == 1
        finally:
            db.sql("ROLLBACK")


@pytest.mark.long_only
def test_the_work_for_a_message_does_not_grow_with_the_drain(app):
    """Tests roll back, so after autovacuum the planner takes every table for empty."""
    app.sql("ROLLBACK"), app.sql("VACUUM ANALYZE"), app.sql("BEGIN")
    consume(app)
    rows = """SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0)), sum(n_tup_ins) FILTER (WHERE relname = 'pg_proc')
              FROM pg_stat_xact_all_tables"""
    costs = []
    for count in (1, 30, 200):
        app.sql("SELECT count(acemq.outbox_add('', 'q', '1')) FROM generate_series(1, %s)", (count,))
        ((read, created),) = app.sql(rows)
        assert len(drain(app)) == count
        ((read_since, created_since),) = app.sql(rows)
        assert created_since - created <= 1
        costs.append((read_since - read) / count)
    assert costs[2] <= costs[1]


@pytest.mark.parametrize("damage, problem", [
    ("DROP FUNCTION handle_q; CREATE FUNCTION handle_q(acemq.message) RETURNS int RETURN 1", "cannot be a handler"),
    ("ALTER ROLE postgres NOLOGIN", "is not permitted to log in")])
def test_what_stops_a_consumer_in_production_stops_it_in_a_drain(app, damage, problem):
    consume(app)
    add(app)
    app.sql(damage)
    ((outcome, error),) = drain(app)
    assert outcome == "stopped" and problem in error


def test_an_overload_with_a_default_stops_a_consumer_only_where_it_does_in_production(app):
    consume(app)
    add(app)
    app.sql("CREATE FUNCTION handle_q(acemq.message, more int = 0) RETURNS int RETURN 1")
    assert (drain(app)[0][0], len(effects(app))) == (("stopped", 0) if app.is_plain else ("acked", 1))


def test_a_responder_that_turns_read_only_cannot_reply(app):
    consume(app, "SET TRANSACTION READ ONLY; RETURN '1';", returns="jsonb", mode="serve")
    consume(app, "SET TRANSACTION READ ONLY;", "plain")
    add(app, queue="plain"), add(app, reply_to="replies"), add(app, queue="plain")
    assert [outcome for outcome, _ in drain(app)] == ["acked", "rejected", "acked"]


def test_a_responder_and_test_reply_answer_alike(app):
    consume(app, "RETURN to_jsonb(6 / m.payload::int);", "divide", "jsonb", mode="serve")
    consume(app, name="replies")
    for queue in ("divide", "remote"):
        for n in (2, 0):
            add(app, n, queue, message_id=f"{queue}{n}", correlation_id=f"c{n}", reply_to="replies", type="t")
    assert sqlstate(app, f"SELECT acemq.test_reply('{add(app, queue='event')}')") == "22023"
    call(app, "test_reply", "remote2", "3")
    call(app, "test_reply", "remote0", error="division by zero")
    assert [outcome for outcome, _ in drain(app)] == ["acked", "rejected", *4 * ["acked"]]
    assert [(e["causation_id"], e["type"], e["properties"]["correlation_id"], e["payload"], e["headers"])
            for e in effects(app) if e["queue"] == "replies"] == [
        reply for queue in ("remote", "divide") for reply in [
            (queue + "2", "t", "c2", 3, {"acemq-is-reply": "true"}),
            (queue + "0", "t", "c0", None, {"acemq-is-reply": "true", "acemq-error": "division by zero"})]]
    assert [sqlstate(app, f"SELECT acemq.test_reply({given})") for given in ("'remote2'", "NULL")] == ["42704", "22004"]


@pytest.mark.parametrize("code", ["PERFORM acemq.outbox_add('', 'q', '1'); RETURN NULL;",
                                  "RETURN acemq.postpone('0');",
                                  "PERFORM acemq.outbox_add('', 'q', '1') FROM (VALUES (1), (2)) v; RETURN NULL;"])
@pytest.mark.long_only
def test_an_endless_loop_ends_with_an_error(app, code):
    consume(app, code, returns="acemq.ack")
    add(app)
    assert sqlstate(app, "SELECT acemq.test_drain()") == "54000" and len(waiting(app)) == 1


def test_whose_privileges_a_handler_has(database):
    """Its own role's if the caller may become that, and else the caller's.  It cannot switch to another."""
    db = database
    with role(db, "consumer") as own, role(db, "tester", "producer") as tester:
        db.sql("BEGIN")
        try:
            db.sql("CREATE TABLE who (name name); GRANT ALL ON who TO PUBLIC")
            consume(db, "EXECUTE m.payload #>> '{}'; INSERT INTO public.who VALUES (current_user);", run_as=own)

            def drained_as(caller):
                for code in (UNDO_CONFINEMENT, "RESET ROLE", "RESET SESSION AUTHORIZATION", "TABLE acemq.outbox",
                             "SET search_path = x"):
                    add(db, code)
                db.sql(f"DELETE FROM who; SET SESSION AUTHORIZATION {caller}")
                outcomes = [outcome for outcome, _ in drain(db)]
                assert db.sql("SELECT current_user, current_schema") == [(caller, "public")]
                db.sql("RESET SESSION AUTHORIZATION")
                return outcomes, {name for (name,) in db.sql("TABLE who")}

            confined = ["acked", *3 * ["dead_lettered"], "acked"]
            assert drained_as("postgres") == (confined, {own})
            assert drained_as(tester) == (confined, {tester})
            db.sql(f"SET SESSION AUTHORIZATION {tester}")
            assert sqlstate(db, f"SELECT acemq._test_execute('{own}', '', 'SELECT 1', NULL)") == "42501"
            db.sql(f"RESET SESSION AUTHORIZATION; GRANT {own} TO {tester}")
            assert drained_as(tester) == (confined, {own})
            if db.is_plain:
                assert drained_as(managed.OWNER) == (5 * ["stopped"], set())
        finally:
            db.sql("ROLLBACK")


def test_a_moving_consumer_gets_both_queues_until_a_reset(app):
    for queue in ("old", "new"):
        call(app, "deploy_begin")
        call(app, "declare_queue", queue)
        consume(app, queue=queue)
        app.sql("SELECT acemq.deploy_end()")
        add(app, queue=queue)
    assert drain(app) == 2 * [("acked", None)]
    left_over = "SELECT moving_from, ARRAY(SELECT name FROM acemq.former_queue WHERE name = 'old') FROM acemq.consumers"
    assert app.sql(left_over) == [(["old"], ["old"])]
    call(app, "test_reset")
    assert app.sql(left_over) == [(None, [])]


@pytest.mark.long_only
def test_a_database_that_sends_is_refused(db):
    db.await_state("idle", timeout=60)
    with role(db, "tester") as tester:
        db.sql(f"SET ROLE {tester}")
        for statement in ("test_queue('q')", "_test_arrivals('q')",
                          "test_drain()", "test_reply('m')", "_test_advance('1 s')", "_test_due(now(), 0, true)",
                          "_test_take(1)", "_test_remove(1)", "_test_read(1, 'q', true)", "_test_prepare('a', 'q')",
                          "_test_hold(1, 'q', NULL)", "_test_admit(1, 'q', NULL, '', false)",
                          "_test_forward(1, 'q', '', 'void')", "_test_fail(1, 'q', NULL, now(), '', '', '', '')"):
            with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState, match="database that relays"):
                db.sql("SELECT acemq." + statement)
