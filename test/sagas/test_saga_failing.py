"""The doctor reports a step at which run after run fails, unless that is business."""

import pathlib

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, await_consumer, call, consume
from doctor import await_clean_doctor, findings, hint, statements
from saga_steps import FAIL, await_all_finished, define, finished, local, remote, start

CHECK = "failing sagas"
SOLD_OUT = "DO $$ BEGIN RAISE check_violation USING MESSAGE = 'sold out'; END $$"


@pytest.fixture
def app(cluster):
    cluster.ensure_running()
    with cluster.database("failing_sagas") as database:
        yield database


def drain(db, advance="0"):
    db.sql("SELECT FROM acemq.test_drain(%s)", (advance,))


def is_reported(db):
    metric = db.sql("SELECT value FROM acemq.metrics WHERE name = 'acemq.saga.failing'")
    assert metric in ([], [(CHECK in findings(db),)])
    return CHECK in findings(db)


@pytest.mark.quick
def test_a_new_column_that_the_last_step_does_not_fill(db):
    def run(count, statement):
        for n in range(count):
            start(db, n, ship=statement)
        await_all_finished(db)

    db.sql("CREATE TABLE parcels (carrier text NOT NULL)")
    define(db, local(db, "charge"), local(db, "ship"))
    ship = "INSERT INTO parcels DEFAULT VALUES"
    run(12, SOLD_OUT)
    run(9, ship)
    assert not is_reported(db)
    run(1, SOLD_OUT)
    run(1, ship)
    db.restart_worker()
    assert "step 'ship' of 's': null value in column \"carrier\"" in findings(db)[CHECK]
    assert db.value("SELECT value FROM acemq.metrics WHERE name = 'acemq.saga.failing'") == 1

    pause, resume = statements(db, CHECK)
    db.sql(pause)
    await_consumer(db, "saga:s", state="paused")
    held = start(db, ship=ship)
    call(db, "outbox_sweep", "60 s")
    assert is_reported(db)
    db.sql("ALTER TABLE parcels ALTER carrier SET DEFAULT 'post'")
    db.sql(resume)
    assert finished(db, held)["state"] == "complete"
    await_clean_doctor(db)


@pytest.mark.long_only
def test_only_a_run_that_gets_past_the_step_ends_the_count(app):
    def run(count, **data):
        for n in range(count):
            start(app, n, **data)
        drain(app)
        drain(app, "1 min")
        return is_reported(app)

    define(app, local(app, "a"), local(app, "b", attempts=2))
    assert not run(9, b=FAIL) and not run(1) and not run(9, b=FAIL)
    assert run(1, b=FAIL) and run(1, a=SOLD_OUT) and run(30, b=FAIL)
    assert app.value("SELECT count(*) FROM acemq.saga_failure") == 10
    assert not run(1)
    assert not run(10, b=SOLD_OUT, undo_a=FAIL), "a compensation has its own check"
    assert run(10, a=FAIL)
    app.sql("SELECT acemq.saga_purge('0', id) FROM acemq.sagas")
    assert is_reported(app)
    call(app, "saga_drop", "s")
    assert not is_reported(app)


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("end, reported", [("refused", False), ("canceled", False), ("timed out", True)])
def test_remote_steps(app, end, reported):
    define(app, {"name": "pay", "action": {"routing_key": "pay"}})
    for run in [start(app, n) for n in range(10)]:
        if end == "refused":
            call(app, "test_reply", f"{run}:1", error="declined")
        elif end == "canceled":
            call(app, "saga_cancel", run)
    drain(app, "1 min")
    assert app.sql("SELECT DISTINCT state FROM acemq.sagas") == [("compensated",)]
    assert is_reported(app) == reported


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("paid", [0, 190])
def test_a_wait_that_times_out_is_an_outcome(app, paid):
    define(app, {"name": "paid", "wait": "paid", "timeout": "1 day"})
    for run in [start(app, n) for n in range(paid + 10)][:paid]:
        assert call(app, "saga_signal", run, "paid")
    drain(app, "2 days")
    assert app.value("SELECT count(*) FROM acemq.sagas WHERE state = 'compensated'") == 10
    assert not is_reported(app)


@pytest.mark.long_only
def test_a_pause_does_not_hold_a_first_step_that_is_remote(db):
    define(db, remote(db, "pay", timeout="300 ms"))
    call(db, "topology_wait", "60 s")
    call(db, "consumer_pause", "saga:s")
    await_consumer(db, "saga:s", state="paused")
    runs = [start(db, n) for n in range(10)]
    await_empty_outbox(db, rows="acemq.outbox_pending")
    call(db, "consumer_resume", "saga:s")
    assert {finished(db, run)["state"] for run in runs} == {"compensated"}
    assert "Start no more runs" in hint(db, CHECK)

    [resume] = statements(db, CHECK)
    consume(db, "RETURN '{}';", "pay", "jsonb", mode="serve")
    define(db, remote(db, "pay"))
    db.sql(resume)
    assert not is_reported(db) and finished(db, start(db))["state"] == "complete"


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("by", ["age", "id", pytest.param("retention", marks=pytest.mark.long_only)])
def test_an_error_is_erased_with_its_run(app, by):
    def errors():
        return app.value("SELECT string_agg(error, '') FROM acemq.saga_failure")

    define(app, local(app, "a"))
    runs = [start(app, n, a="SELECT 'old secret'::int") for n in range(9)]
    drain(app)
    app.sql("UPDATE acemq.saga_run SET finished_at = now() - interval '2 days'")
    start(app, a="SELECT 'recent'::int")
    drain(app)
    assert "old secret" in findings(app)[CHECK]
    if by == "retention":
        app.configure(saga_retention="1d")
    else:
        for arguments in [[run] for run in runs] if by == "id" else [[]]:
            call(app, "saga_purge", "1 day", *arguments)
    await_until(lambda: len(app.sql("TABLE acemq.sagas")) == 1, WAIT)
    assert "old secret" not in errors() and "recent" in findings(app)[CHECK]
    call(app, "saga_purge", "0")
    assert errors() == "" and "its runs have been purged" in findings(app)[CHECK]


def test_the_update_forgets_waits_and_the_errors_of_purged_runs(app):
    define(app, local(app, "a"))
    start(app, a=FAIL)
    drain(app)
    app.sql("""INSERT INTO acemq.saga_failure SELECT 's', 'a', gen_random_uuid(), error
               FROM unnest(ARRAY['timed out waiting for the signal "paid"', 'secret']) error""")
    migrations = pathlib.Path(__file__).parents[2] / "sql/upgrade/migrations"
    app.sql((migrations / "0.9.1/30_saga_failures.extension.sql").read_text())
    assert app.sql("SELECT error FROM acemq.saga_failure ORDER BY 1") == [("",), ("division by zero",)]
