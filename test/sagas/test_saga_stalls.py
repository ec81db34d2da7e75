"""A fault in the code stalls a run, and a failure of the business compensates it."""

import json

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, consumer, role
from saga_steps import FAIL, await_all_finished, define, finished, journals, local, start

FAULTS = {
    "0A000": "SELECT count(*) FROM journal FOR UPDATE",
    "3F000": "CREATE TABLE nowhere.t ()",
    "42P01": "TABLE missing",
    "42703": "SELECT missing FROM journal",
    "42883": "SELECT missing()",
    "42601": "SELEC 1",
    "53400": "SET LOCAL temp_file_limit = 0; SET LOCAL work_mem = 64; SELECT count(*) FROM generate_series(1, 100000)",
    "58P01": "SELECT pg_read_file('missing')",
    "XX000": "SELECT pg_describe_object(1, 1, 0)",
    "role": "SET LOCAL ROLE missing",
    "key file": "SELECT acemq.encrypt('ring', 'x'::bytea)",
    "raised again": "DO $$ BEGIN PERFORM missing(); EXCEPTION WHEN OTHERS THEN RAISE; END $$",
    "at commit": "INSERT INTO checked_late VALUES (1)",
}
FAILURES = [FAIL, "SELECT 'x'::int", "INSERT INTO checked_late VALUES (NULL)", "SET LOCAL timezone = 'nowhere'",
            "SET LOCAL ROLE pg_monitor; INSERT INTO guarded DEFAULT VALUES", "CREATE SCHEMA public",
            "SELECT to_tsquery('red shoes')",
            *(f"DO $$ BEGIN RAISE SQLSTATE '{code}'; END $$" for code in ["42501", *FAULTS] if len(code) == 5)]


def await_stalled(db, count):
    await_until(lambda: db.value("SELECT count(problem) FROM acemq.sagas") == count, WAIT,
                lambda: db.sql("SELECT data, state, problem, failure FROM acemq.sagas LIMIT 30"), 0.1)


def finding(db, check):
    return db.value('SELECT CASE WHEN NOT ok THEN detail END FROM acemq.doctor() WHERE "check" = %s', (check,))


def stalled_metric(db):
    return db.value("SELECT value FROM acemq.metrics WHERE name = 'acemq.saga.stalled'")


@pytest.mark.long_only
def test_a_missing_grant_compensates_no_order(db):
    db.sql("CREATE TABLE orders ()")
    with role(db, "consumer") as name:
        define(db, local(db, "a"), local(db, "b"), run_as=name)
        runs = [start(db, n, b="TABLE orders") for n in range(38)]
        await_stalled(db, 38)
        assert db.sql("SELECT DISTINCT state, step, problem, version FROM acemq.sagas") == [
            ("running", "b", "permission denied for table orders", 1)]
        assert "38 stalled" in finding(db, "stalled sagas") and stalled_metric(db) == 38
        assert "stalled: permission denied" in db.value("SELECT detail FROM acemq.find_message(%s)", (runs[0],))
        assert call(db, "saga_cancel", runs[0])
        assert finished(db, runs[0])["failure"] == "canceled"

        db.sql(f"GRANT SELECT ON orders TO {name}")
        await_all_finished(db)
        assert journals(db) == {n: "a b" if n else "a undo_a" for n in range(38)}
        assert finding(db, "stalled sagas") is None and stalled_metric(db) == 0


@pytest.mark.long_only
def test_which_errors_stall_an_action_or_a_compensation(db):
    db.sql("""CREATE TABLE checked_late (n int NOT NULL);
              CREATE TABLE guarded (); ALTER TABLE guarded ENABLE ROW LEVEL SECURITY; GRANT ALL ON guarded TO PUBLIC;
              CREATE FUNCTION late() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM missing(); END';
              CREATE CONSTRAINT TRIGGER late AFTER INSERT ON checked_late INITIALLY DEFERRED
                  FOR EACH ROW EXECUTE FUNCTION late()""")
    define(db, local(db, "a"), local(db, "b"))
    expected = {}
    for code in [*FAULTS.values(), *FAILURES]:
        stalls = code not in FAILURES
        expected[start(db, b=code)] = (code, "running" if stalls else "compensated", stalls)
        expected[start(db, b=FAIL, undo_a=code)] = (code, "compensating" if stalls else "unresolved", stalls)
    await_until(lambda: not db.sql("SELECT 1 FROM acemq.sagas WHERE problem IS NULL AND finished_at IS NULL"), WAIT)
    found = db.sql("SELECT id, coalesce(data ->> 'undo_a', data ->> 'b'), state, problem IS NOT NULL FROM acemq.sagas")
    assert {row[0]: row[1:] for row in found} == expected


def test_a_stall_spends_no_attempt(db):
    db.sql("CREATE SEQUENCE tries")
    define(db, local(db, "a", attempts=2, timeout="5 s"))
    run = start(db, a="DO $$ BEGIN IF nextval('tries') <= 3 THEN PERFORM missing(); END IF; RAISE 'no'; END $$")
    while db.value("SELECT last_value FROM tries") < 3:
        await_until(lambda: db.value("SELECT retry_at FROM acemq.saga_run"), WAIT)
        db.sql("UPDATE acemq.saga_run SET uncallable_since = now() - interval '1 day'")
        call(db, "saga_retry", run)
        await_until(lambda: db.value("SELECT retry_at - now() BETWEEN '30 s' AND '1 min' FROM acemq.saga_run"), WAIT)
    call(db, "saga_retry", run)
    ended = finished(db, run)
    assert (ended["failure"], ended["problem"], db.value("SELECT last_value FROM tries")) == ("no", None, 3 + 2)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("damage, repair", [
    ("REVOKE ALL ON FUNCTION b FROM PUBLIC", "GRANT ALL ON FUNCTION b TO PUBLIC"),
    ("ALTER FUNCTION b RENAME TO away", "ALTER FUNCTION away RENAME TO b")], ids=["revoked", "missing"])
def test_a_run_waits_for_its_function_beyond_the_steps_timeout(db, damage, repair):
    with role(db, "consumer") as name:
        steps = [local(db, "a"), local(db, "b", timeout="900 ms")]
        db.sql("BEGIN")
        define(db, *steps, run_as=name)
        run = start(db)
        db.sql(f"{damage}; COMMIT")
        await_stalled(db, 1)
        db.sql("UPDATE acemq.saga_run SET uncallable_since = now() - interval '1 day'")
        call(db, "saga_retry", run)
        await_until(lambda: db.value("SELECT retry_at FROM acemq.saga_run"), WAIT)
        assert db.value("SELECT problem FROM acemq.sagas") in consumer(db, "saga:s")["last_error"]
        db.sql(repair)
        call(db, "saga_retry", run)
        assert finished(db, run)["state"] == "complete" and journals(db) == {0: "a b"}


def test_runs_wait_for_a_missing_role(db):
    with role(db, "consumer") as name:
        define(db, local(db, "a"), run_as=name)
        db.sql(f"ALTER ROLE {name} RENAME TO {name}_away")
        try:
            run = start(db)
            await_until(lambda: "does not exist" in (finding(db, "consumers") or ""), WAIT)
        finally:
            db.sql(f"ALTER ROLE {name}_away RENAME TO {name}")
        assert finished(db, run)["state"] == "complete"


@pytest.mark.long_only
def test_a_crowd_of_stalled_runs_is_tried_sparingly_and_follows_the_fix(db, long_run):
    crowd = 100000 if long_run else 1500
    db.sql("CREATE SEQUENCE tries")
    define(db, local(db, "a"))
    call(db, "saga_define", "other", json.dumps([local(db, "b")]))
    start(db, a="DO $$ BEGIN PERFORM nextval('tries'); PERFORM FROM fixed; END $$")
    await_stalled(db, 1)
    db.sql("""INSERT INTO acemq.saga_run
              SELECT copy.* FROM acemq.saga_run r, generate_series(1, %s) n,
                                 jsonb_populate_record(r, jsonb_build_object(
                  'id', md5(n::text), 'retry_at', now(), 'sent_at', now() - interval '1 h')) copy""",
           (crowd - 1,))
    began = db.value("SELECT now()")
    await_until(lambda: db.value("SELECT last_value FROM tries") >= 100, WAIT)
    assert finished(db, call(db, "saga_start", "other", '{"n": 1}'))["state"] == "complete"
    await_consumer(db, "saga:s", in_flight=0)
    tries, seconds = db.sql("SELECT last_value, extract(epoch FROM now() - %s) FROM tries", (began,))[0]
    assert tries <= 100 * (seconds // 5 + 1) + 10

    # Housekeeping alone would take crowd / 20 seconds.
    db.sql("CREATE TABLE fixed ()")
    await_all_finished(db, max(WAIT, crowd // 100))
    assert db.value("SELECT count(*) FROM journal WHERE what = 'a'") == crowd


@pytest.mark.long_only
def test_a_slow_step_within_its_own_timeout_is_no_problem(db):
    define(db, local(db, "a", timeout="5 min"))
    call(db, "consumer_alter", "saga:s", timeout="1 s")
    start(db, a="SELECT pg_sleep(14)")
    problems = set()
    await_until(lambda: problems.add(consumer(db, "saga:s")["problem"]) or journals(db), WAIT, interval=0.2)
    assert not any("no progress" in problem for problem in problems - {None}), problems


@pytest.mark.long_only
def test_the_doctor_names_only_functions_that_runs_may_still_need(cluster):
    with cluster.database("saga_functions") as db:
        define(db, local(db, "a"), local(db, "b"), local(db, "c"))
        start(db)
        define(db, local(db, "new"))
        for place, needed in [("state = 'running', step_index = 1", "b c undo_a undo_b undo_c"),
                              ("state = 'compensating', step_index = 1, to_compensate = '{0}'", "undo_a undo_b"),
                              ("state = 'compensating', step_index = 0, to_compensate = '{}'", "undo_a"),
                              ("state = 'compensated', step_index = NULL", "")]:
            db.sql("UPDATE acemq.saga_run SET " + place)
            for function in "a b c undo_a undo_b undo_c new".split():
                db.sql(f"BEGIN; DROP FUNCTION {function}")
                found = finding(db, "saga functions")
                db.sql("ROLLBACK")
                assert f"public.{function}(jsonb)" in found if function in needed.split() else not found, place


# The arguments of a trigger, and what breaks it afterwards.
BROKEN_TRIGGERS = [
    ("state_trigger('x', 'n', 'v{n}', 'id')", "ALTER VIEW v{n} RENAME TO renamed{n}"),
    ("state_trigger('x', 'n', 'v{n}', 'id')", "ALTER TABLE t{n} RENAME id TO key"),
    ("state_trigger('x', 'n', 'v{n}', 'id')", "ALTER VIEW v{n} RENAME id TO key"),
    ("state_trigger('x', 'n', 'v{n}', 'id')", "ALTER VIEW v{n} RENAME share TO deleted"),
    ("state_trigger('x', 'n', 'v{n}')", ""),
    ("state_trigger('x', '', 'v{n}', 'id')", ""),
    ("state_trigger('x', 'n', 'v{n}', 'id', 0)", ""),
    ("state_trigger('x', 'n', 'two words', 'id')", ""),
    ("state_trigger('amq.default', 'n', 'v{n}', 'id')", ""),
    (f"state_trigger('{'x' * 256}', 'n', 'v{{n}}', 'id')", ""),
    ("outbox_trigger('x', 'p', 'secret')", "ALTER TABLE t{n} RENAME secret TO hidden"),
    ("outbox_trigger()", ""),
    ("outbox_trigger('x', 'p', 'a b')", ""),
    ("outbox_trigger('amq.default')", ""),
    (f"outbox_trigger('x', '{'p' * 255}')", ""),
]
# These triggers are right.  The view fails for the value, which is the step's failure.
BAD_VALUES = {"0": "22012", "-1": "22023", "-2": "42501"}


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("timing", ["", "INITIALLY DEFERRED"], ids=["immediate", "deferred"])
def test_a_trigger_of_acemq_that_is_set_up_wrongly_stalls_the_run(db, timing):
    db.sql("""CREATE FUNCTION checked(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN
                  IF n < 0 THEN RAISE USING ERRCODE = CASE n WHEN -1 THEN '22023' ELSE '42501' END; END IF;
                  RETURN 1 / n;
              END $$""")
    define(db, local(db, "a"), local(db, "b"))
    cases = [(*case, "1") for case in BROKEN_TRIGGERS] + [(BROKEN_TRIGGERS[0][0], "", value) for value in BAD_VALUES]
    for n, (arguments, migration, value) in enumerate(cases):
        db.sql(f"""CREATE TABLE t{n} (id int, secret int);
                   CREATE VIEW v{n} AS SELECT id, checked(id) AS share FROM t{n};
                   CREATE CONSTRAINT TRIGGER t AFTER INSERT ON t{n} {timing} FOR EACH ROW
                   EXECUTE FUNCTION acemq.{arguments}; {migration}""".format(n=n))
    for n, (_, _, value) in enumerate(cases):
        start(db, n, b=f"INSERT INTO t{n} VALUES ({value})")
    undecided = "SELECT FROM acemq.sagas WHERE problem IS NULL AND finished_at IS NULL"
    await_until(lambda: not db.sql(undecided), WAIT)
    states = db.sql("SELECT state FROM acemq.sagas ORDER BY data -> 'n'")
    assert [(case, state) for case, (state,) in zip(cases, states)] == [
        (case, "running" if case[2] == "1" else "compensated") for case in cases]
    assert f"{len(BROKEN_TRIGGERS)} stalled" in finding(db, "stalled sagas")
