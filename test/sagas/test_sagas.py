"""Sagas: each action and compensation takes effect once, and in order."""

import concurrent.futures
import json

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch
from consuming import WAIT, await_consumer, call, publish_all, role
from copies import restored_copy
from failures import error_of
from saga_steps import FAIL, await_all_finished, define, finished, journals, local, remote, start, step_function


def answer(db, requests, body, **properties):
    """As a plain AMQP responder does."""
    publish_all(db, [(body, {"correlation_id": r.properties.correlation_id, **properties}) for r in requests],
                requests[0].properties.reply_to)


@pytest.mark.quick
def test_a_run_completes_through_local_and_served_steps(db):
    define(db, local(db, "a"), remote(db, "b"), local(db, "c"))
    call(db, "consumer_create", "b", "b", "b", mode="serve")
    run = finished(db, start(db))
    assert (run["state"], run["step"], run["completed"]) == ("complete", None, ["a", "b", "c"])
    assert run["data"] == {"n": 0, "last": "c"}
    refused = finished(db, start(db, 1, b=FAIL))
    assert (refused["state"], refused["failed_at"]) == ("compensated", "b") and "by zero" in refused["failure"]
    assert journals(db) == {0: "a b c", 1: "a undo_a"}
    await_empty_outbox(db)


@pytest.mark.quick
def test_every_kind_of_local_failure_is_compensated(db):
    db.sql("CREATE TABLE once (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    define(db, local(db, "a"), local(db, "b", compensation=None), local(db, "c"), local(db, "d", timeout="2 s"))
    for n, (code, reason) in enumerate([(FAIL, "division by zero"), ("INSERT INTO once VALUES (1), (1)", "once_n_key"),
                                        ("SELECT pg_sleep(20)", "time"),
                                        ("SELECT pg_terminate_backend(pg_backend_pid())", "process")]):
        run = finished(db, start(db, n, d=code))
        assert (run["state"], run["failed_at"]) == ("compensated", "d") and reason in run["failure"]
        assert journals(db)[n] == "a b c undo_c undo_a"


def test_quick_steps_share_a_message_but_no_transaction(db):
    names = [f"s{n}" for n in range(20)]
    define(db, *(local(db, name) for name in names))
    assert finished(db, start(db, s9="SELECT pg_sleep(0.2)"))["completed"] == names
    assert db.value("SELECT count(DISTINCT xmin::text) FROM journal") == 20
    await_until(lambda: 2 <= await_consumer(db, "saga:s", in_flight=0)["acked"] < 15, WAIT)


def test_row_triggers_see_each_step_of_a_run_with_toasted_data(db):
    define(db, local(db, "a"), local(db, "b"))
    padding = db.value("SELECT string_agg(md5(n::text), '') FROM generate_series(1, 2000) n")
    assert finished(db, start(db, padding=padding))["data"]["padding"] == padding
    db.sql("""CREATE TABLE seen (timing text, completed text[]);
              CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
                  AS 'BEGIN INSERT INTO public.seen VALUES (TG_WHEN, NEW.completed); RETURN NEW; END';
              CREATE TRIGGER a BEFORE UPDATE ON acemq.saga_run FOR EACH ROW EXECUTE FUNCTION note();
              CREATE TRIGGER b AFTER UPDATE ON acemq.saga_run FOR EACH ROW EXECUTE FUNCTION note();
              CREATE TRIGGER c AFTER UPDATE OF state ON acemq.saga_run FOR EACH ROW
                  WHEN (NEW.state = 'complete') EXECUTE FUNCTION note()""")
    assert finished(db, start(db, padding=padding))["data"]["padding"] == padding
    assert db.sql("TABLE seen") == [("BEFORE", ["a"]), ("AFTER", ["a"]), ("BEFORE", ["a", "b"]),
                                    ("AFTER", ["a", "b"]), ("AFTER", ["a", "b"])]


def test_duplicate_orders_repeat_no_step(db):
    define(db, *(local(db, name) for name in "abcd"))
    call(db, "consumer_alter", "saga:s", concurrency=3, prefetch=1)
    db.sql("""DO $$ DECLARE run uuid; BEGIN FOR n IN 0 .. 49 LOOP
                  run := acemq.saga_start('s', jsonb_build_object('n', n, 'b', 'SELECT pg_sleep(0.005)',
                                                                  'd', 'SELECT 1 / ' || n % 2));
                  PERFORM acemq.saga_retry(run), acemq.saga_retry(run);
              END LOOP; END $$""")
    await_all_finished(db)
    assert journals(db) == {n: "a b c d" if n % 2 else "a b c undo_c undo_b undo_a" for n in range(50)}
    assert await_consumer(db, "saga:s", in_flight=0)["dead_lettered"] == 0


def test_attempts_end_at_a_reject(db):
    db.sql("CREATE SEQUENCE tries MINVALUE 0")
    define(db, local(db, "a", attempts=2))
    assert finished(db, start(db, a="SELECT 1 / nextval('tries')"))["state"] == "complete"
    finished(db, start(db, 1, a="SELECT nextval('tries') / 0"))
    finished(db, start(db, 2, a="DO $$ BEGIN PERFORM nextval('tries'); RAISE SQLSTATE 'AQ100'; END $$"))
    assert journals(db) == {0: "a"} and db.value("SELECT nextval('tries')") == 2 + 2 + 1


def test_a_failed_compensation_stops_no_other_and_can_be_retried(db):
    define(db, *(local(db, name) for name in "abcd"))
    until_repaired = "DO $$ BEGIN ASSERT to_regclass('repaired') IS NOT NULL, 'not repaired'; END $$"
    run_id = start(db, d=FAIL, undo_c=until_repaired, undo_a=until_repaired)
    run = finished(db, run_id)
    assert (run["state"], run["unresolved"]) == ("unresolved", ["c", "a"])
    assert "repaired" in run["compensation_errors"]["c"]
    assert call(db, "saga_purge", "0") == 0 and error_of(db.sql, "SELECT acemq.saga_drop('s')").pgcode == "55006"
    db.sql("CREATE TABLE repaired ()")
    assert call(db, "saga_retry", run_id)
    assert finished(db, run_id)["state"] == "compensated" and not call(db, "saga_retry", run_id)
    assert journals(db) == {0: "a b c undo_b undo_c undo_a"}

    settled_by_hand = finished(db, start(db, 1, b=FAIL, undo_a=FAIL))["id"]
    assert [call(db, "saga_purge", *given) for given in (["1 h"], ["0", settled_by_hand], ["0"])] == [0, 1, 1]
    assert error_of(db.sql, "SELECT acemq.consumer_drop('saga:s')").pgcode == "2BP01"
    call(db, "saga_drop", "s")
    assert db.sql("SELECT name FROM acemq.consumers UNION SELECT name FROM acemq.topology") == []


def test_a_remote_step_in_doubt_is_compensated_too(db):
    define(db, local(db, "a"), remote(db, "b", compensation={"routing_key": db.vhost.declare("undo")}))
    canceled, garbled = start(db), start(db, 1)
    requests = db.vhost.drain("b", 2, WAIT)
    assert call(db, "saga_cancel", canceled) and not call(db, "saga_cancel", canceled)
    answer(db, requests[:1], {"late": True})
    answer(db, requests[1:], b"{", content_type="application/json")
    answer(db, db.vhost.drain("undo", 2, WAIT), {"undone": True})
    assert finished(db, canceled)["data"] == {"n": 0, "last": "undo_a", "undone": True}
    assert finished(db, garbled)["state"] == "compensated"

    define(db, local(db, "a"), remote(db, "b", timeout="200 ms"))
    assert "timed out" in finished(db, start(db, 2))["failure"]
    assert journals(db)[2] == "a undo_b undo_a"
    await_until(lambda: db.vhost.count("b") == 0, WAIT, "the request has expired")


@pytest.mark.long_only
def test_a_request_is_repeated_with_its_id_only_after_a_timeout(db):
    db.sql(f"ALTER DATABASE {db.name} SET acemq.outbox_retention = '1h'")
    db.restart_worker(WAIT)
    define(db, remote(db, "a", timeout="3 s", attempts=5))
    with db.vhost.collect("a") as requests:
        run = start(db)
        answer(db, requests.wait(1, WAIT), None, headers={"acemq-error": "busy"})
        answer(db, requests.wait(3, WAIT)[1:2], {})
        assert finished(db, run)["state"] == "complete"
        assert requests.ids[0] != requests.ids[1] == requests.ids[2]


@pytest.mark.long_only
def test_an_unroutable_request_is_withdrawn_at_its_timeout(db):
    """Also when that coincides with an attempt of the relay, and behind other requests."""
    db.vhost.declare_exchange("e")
    for timeout in ("1 ms", "500 ms", "1 s"):
        define(db, {"name": "a", "action": {"exchange": "e", "routing_key": "nobody"}, "timeout": timeout})
        db.sql("SELECT acemq.saga_start('s', '{}') FROM generate_series(1, 5)")
        await_all_finished(db)
        assert db.sql("SELECT DISTINCT state FROM acemq.sagas") == [("compensated",)]
        assert db.sql("SELECT 1 FROM acemq.outbox WHERE routing_key = 'nobody'") == []


def test_a_reply_must_be_empty_or_json(db):
    define(db, remote(db, "a"))
    for body, content_type, state, ok in [(b"", None, "complete", None), (b'{"ok": 1}', "text/plain", "complete", 1),
                                          (b"declined", None, "compensated", None)]:
        run_id = start(db)
        answer(db, db.vhost.drain("a", 1, WAIT), body, content_type=content_type)
        run = finished(db, run_id)
        assert (run["state"], run["data"].get("ok")) == (state, ok)


@pytest.mark.long_only
def test_a_slow_sql_responder_answers_a_later_attempt(db):
    define(db, remote(db, "charge", timeout="1 s", attempts=6), local(db, "length"))
    call(db, "consumer_create", "charge", "charge", "public.charge", mode="serve")
    assert finished(db, start(db, charge="SELECT pg_sleep(2.5)"))["state"] == "complete"
    assert journals(db) == {0: "charge length"}


def test_data_too_large_to_send_ends_the_run(db):
    db.sql(f"ALTER DATABASE {db.name} SET acemq.max_body_size = '1kB'")
    define(db, local(db, "a"), local(db, "b", compensation={"routing_key": "d"}), local(db, "c"), remote(db, "d"))
    run = finished(db, start(db, padding="x" * 2000))
    assert (run["failed_at"], run["unresolved"], journals(db)) == ("c", ["b"], {0: "a b undo_a"})


def test_cancel_before_and_inside_a_local_step(db):
    define(db, local(db, "a"), local(db, "b"))
    assert db.value("""SELECT acemq.saga_cancel(acemq.saga_start('s', '{"n": 0}'))""")
    start(db, 1, b="SELECT acemq.saga_cancel(id) FROM acemq.sagas WHERE data ->> 'n' = '1'")
    await_all_finished(db)
    assert db.sql("SELECT state, failure FROM acemq.sagas") == 2 * [("compensated", "canceled")]
    assert journals(db) == {1: "a b undo_b undo_a"}


@pytest.mark.long_only
def test_the_first_answer_counts_however_early_it_comes(db, long_run):
    count = 1000 if long_run else 100
    define(db, remote(db, "a"), local(db, "b"))
    call(db, "consumer_pause", "saga:s")
    db.sql("SELECT acemq.saga_start('s', jsonb_build_object('n', n)) FROM generate_series(1, %s) n", (count,))
    requests = db.vhost.drain("a", count, WAIT)
    assert db.sql("SELECT DISTINCT state, step FROM acemq.sagas") == [("running", "a")]
    answer(db, requests[::2], {"answer": 1})
    call(db, "consumer_resume", "saga:s")
    answer(db, requests[1::2], {"answer": 1})
    answer(db, requests, {"answer": 2})
    await_consumer(db, "saga:s", acked=3 * count)
    assert db.sql("SELECT DISTINCT state, data -> 'answer' FROM acemq.sagas") == [("complete", 1)]
    assert journals(db) == dict.fromkeys(range(1, count + 1), "b")


def test_one_key_gives_one_run(db):
    define(db, local(db, "a"))

    def client(n):
        connection = db.connect()
        ((run, _),) = fetch(connection, "SELECT acemq.saga_start('s', %s, 'k'), pg_sleep(0.05)",
                            (json.dumps({"n": n}),))
        (connection.commit if n % 2 else connection.rollback)()
        return run

    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        (run,) = set(list(pool.map(client, range(20)))[1::2])
    n = finished(db, run)["data"]["n"]
    assert n % 2 == 1 and journals(db) == {n: "a"} and db.value("SELECT count(*) FROM acemq.sagas") == 1


@pytest.mark.long_only
def test_a_run_keeps_the_definition_it_began_with(db):
    define(db, local(db, "a"), local(db, "b"), remote(db, "c"))
    db.sql("SELECT acemq.saga_start('s', jsonb_build_object('n', n)) FROM generate_series(0, 99) n")
    requests = sorted(db.vhost.drain("c", 100, WAIT), key=lambda request: json.loads(request.body)["n"])
    define(db, local(db, "a"), local(db, "inserted"), local(db, "b"), local(db, "c"))
    db.restart_worker(WAIT)
    answer(db, requests[::2], {})
    answer(db, requests[1::2], None, headers={"acemq-error": "no"})
    start(db, 100)
    await_all_finished(db)
    assert journals(db) == {**{n: "a b undo_b undo_a" if n % 2 else "a b" for n in range(100)}, 100: "a inserted b c"}


def test_two_databases_on_one_virtual_host_do_not_mix(db, cluster, relay_settings):
    with cluster.database(db.name + "_other", relay_settings(db.vhost)) as other:
        for database, step in ((db, "a"), (other, "b")):
            define(database, local(database, step))
            await_consumer(database, "saga:s", state="consuming")
        for database, step in ((db, "a"), (other, "b")):
            database.sql("SELECT acemq.saga_start('s', jsonb_build_object('n', n)) FROM generate_series(0, 19) n")
            await_all_finished(database)
            assert journals(database) == dict.fromkeys(range(20), step)


@pytest.mark.long_only
def test_a_restored_copy_continues_its_runs_beside_the_original(db, relay_settings):
    define(db, local(db, "a"), remote(db, "b"), local(db, "c"))
    start(db)
    requests = db.vhost.drain("b", 1, WAIT)
    call(db, "consumer_pause", "saga:s")
    await_consumer(db, "saga:s", state="paused")
    start(db, 1)
    call(db, "outbox_sweep", "60 s")
    with restored_copy(db, relay_settings(db.vhost)) as copy:
        copy.sql("SELECT acemq.relay_resume(), acemq.consumer_resume('saga:s')")
        answer(db, db.vhost.drain("b", 2, WAIT), {})
        await_all_finished(copy)
        assert journals(copy) == {0: "a c", 1: "a c"}
        call(db, "consumer_resume", "saga:s")
        answer(db, requests + db.vhost.drain("b", 1, WAIT), None, headers={"acemq-error": "no"})
        await_all_finished(db)
        assert journals(db) == {0: "a undo_a", 1: "a undo_a"}


def test_steps_run_as_the_defining_role_and_no_other_may_interfere(db):
    steps = [local(db, "a"), local(db, "b")]
    with role(db, "consumer") as owner, role(db, "consumer", "producer") as other:
        db.sql(f"SET ROLE {owner}")
        define(db, *steps[:1])
        assert error_of(db.sql, "SELECT acemq.saga_start('s', '{}')").pgcode == "42501"
        db.sql("RESET ROLE")
        define(db, *steps)
        db.sql(f"GRANT pg_write_all_data TO {other}; SET ROLE {other}")
        run = start(db, b="RESET ROLE; TABLE pg_authid")
        problem = "SELECT problem FROM acemq.sagas"
        assert "permission denied" in await_until(lambda: db.cluster.sql(problem, None, db.name)[0][0], WAIT)
        assert call(db, "saga_cancel", run) and finished(db, run)["state"] == "compensated"
        assert db.sql("SELECT what, who FROM journal ORDER BY id") == [("a", owner), ("undo_a", owner)]
        assert error_of(db.sql, "SELECT acemq.saga_define('s', %s)", (json.dumps(steps),)).pgcode == "42501"
        assert error_of(db.sql, "SELECT acemq.saga_define('t', %s, %s)", (json.dumps(steps), owner)).pgcode == "42501"
        for statement in ("SELECT acemq.saga_drop('s')", "UPDATE acemq.saga SET steps = '[]'",
                          f"SET LOCAL SESSION AUTHORIZATION {other};"
                          "SELECT acemq._saga_end_step(acemq.saga_start('s', '{}') || ':1', NULL)"):
            assert error_of(db.sql, statement).pgcode == "42501"
        assert db.value("SELECT count(*) FROM acemq.sagas") == 0
        db.sql(f"RESET ROLE; SELECT acemq.grant_access('{other}', 'operator')")
        assert [db.value(f"SET ROLE {who}; SELECT count(*) FROM acemq.sagas") for who in (owner, other)] == [1, 1]


def test_functions_are_found_as_the_caller_would_find_them(db):
    db.sql("""CREATE SCHEMA "My App"; SET search_path = "My App";
              CREATE FUNCTION "Do; it"(jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN END'""")
    define(db, {"name": "a", "action": '"Do; it"'}, {"name": "b", "action": '"My App"."Do; it"(jsonb)'})
    run = finished(db, start(db))
    assert (run["state"], run["data"]) == ("complete", {"n": 0})


def test_bad_input_fails_at_the_call(db):
    db.sql("CREATE FUNCTION number(jsonb) RETURNS int RETURN 1")
    good = {"name": "a", "action": step_function(db, "a")}
    for change, said in [
        ({"name": None}, 'step 2: field "name"'), ({"name": "a"}, 'step 2 ("a"): field "name" is used twice'),
        ({"action": None}, 'step 2 ("b"): field "action" is missing'), ({"undo": "a"}, 'unknown field "undo"'),
        ({"action": "missing"}, 'field "action": function missing(jsonb) does not exist'),
        ({"action": "a(); SELECT"}, "is not a function name"), ({"compensation": "number"}, "wrong result type"),
        ({"compensation": 7}, 'field "compensation": must be an object'),
        ({"action": {"queue": "q"}}, 'field "action": unknown field "queue"'),
        ({"timeout": "soon"}, 'field "timeout"'), ({"timeout": 0}, 'field "timeout"'),
        ({"attempts": 0}, 'field "attempts"'), ({"attempts": 1.5}, 'field "attempts"'),
    ]:
        with pytest.raises(psycopg2.errors.InvalidParameterValue) as caught:
            define(db, good, {**good, "name": "b", **change})
        assert said in caught.value.diag.message_primary and caught.value.diag.message_hint
    define(db, remote(db, "a"))
    for statement, code in [("saga_start('t', '{}')", "42704"), ("saga_start('s', '[]')", "22023"),
                            ("saga_start('s', '{}', repeat('k', 256))", "22001"), ("saga_purge(NULL)", "22004"),
                            ("saga_wait(acemq.saga_start('s', '{}'))", "25001"), ("saga_drop('t')", "42704"),
                            (f"saga_wait('{start(db)}', '50 ms')", "AQ007"),
                            ("saga_cancel(gen_random_uuid())", "42704")]:
        assert error_of(db.sql, "SELECT acemq." + statement).pgcode == code, statement
