"""Saga steps that sleep or wait for a signal."""

import concurrent.futures
import json
import random
import time

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from cluster import Cluster, fetch
from consuming import WAIT, await_consumer, await_lock_wait, call, publish, role
from copies import restored_copy
from doctor import await_clean_doctor
from failures import error_of
from saga_steps import FAIL, await_all_finished, crash, define, finished, journals, local, start

APPROVAL = {"name": "approval", "wait": "approved", "timeout": "7 days"}


def signal(db, run, name="approved", **data):
    return call(db, "saga_signal", run, name, json.dumps(data) if data else None)


def await_step(db, run, step):
    row = "SELECT to_jsonb(s) FROM acemq.sagas s WHERE id = %s AND step = %s"
    return await_until(lambda: db.sql(row, (run, step)), WAIT)[0][0]


def test_a_sleep_ends_after_its_time_and_is_skipped_by_compensation(db):
    define(db, {"name": "first", "sleep": "1 ms"}, local(db, "a"), {"name": "nap", "sleep": "1 s"}, local(db, "b"))
    db.sql("ALTER TABLE journal ADD at timestamptz DEFAULT clock_timestamp()")
    good, bad = start(db), start(db, 1, b=FAIL)
    assert finished(db, good)["completed"] == ["first", "a", "nap", "b"]
    assert db.value("SELECT max(at) - min(at) >= '1 s' FROM journal WHERE n = 0")
    assert finished(db, bad)["state"] == "compensated"
    assert journals(db) == {0: "a b", 1: "a undo_a"}


def test_a_signal_takes_effect_with_its_transaction(db):
    define(db, local(db, "a"), APPROVAL, local(db, "b"))
    run = start(db)
    assert await_step(db, run, "approval")["waits_for"] == "approved"
    assert db.value("SELECT waits_until - now() BETWEEN '167 hours' AND '168 hours' FROM acemq.sagas")
    with db.connect() as connection:
        assert fetch(connection, """SELECT acemq.saga_signal(%s, 'approved', '{"no": 1}')""", (run,)) == [(True,)]
        connection.rollback()
    assert [signal(db, run, by="ann"), signal(db, run, by="bob")] == [True, False]
    done = finished(db, run)
    assert (done["completed"], done["data"]) == (["a", "approval", "b"], {"n": 0, "last": "b", "by": "ann"})
    assert (done["waits_for"], done["waits_until"]) == (None, None)
    assert journals(db) == {0: "a b"} and signal(db, run) is False
    await_empty_outbox(db)


def test_waiting_in_the_transaction_that_changed_the_run_fails_at_once(db):
    define(db, local(db, "a"), APPROVAL, {"name": "later", "wait": "later"}, local(db, "b"))
    run = start(db)
    await_step(db, run, "approval")
    changes = ["saga_signal(%(run)s, 'approved')", "saga_signal(%(run)s, 'later')", "saga_cancel(%(run)s)",
               "saga_retry(%(run)s)"]
    cases = [(form.format(change), "25001") for change in changes
             for form in ("SELECT acemq.{}", "SAVEPOINT s; SELECT acemq.{}; RELEASE s")]
    cases += [("SAVEPOINT s; SELECT acemq.saga_cancel(%(run)s); ROLLBACK TO s", "AQ007"),
              ("SELECT acemq.saga_start('s', '{}')", "AQ007")]
    for before, code in cases:
        with pytest.raises(psycopg2.Error) as caught, db.connect() as connection:
            fetch(connection, before + "; SELECT acemq.saga_wait(%(run)s, '50 ms')", {"run": run})
        assert caught.value.pgcode == code, before


def test_a_time_without_a_unit_is_in_seconds(db):
    define(db, {"name": "nap", "sleep": 5}, APPROVAL | {"timeout": 60000})
    steps = db.value("SELECT steps FROM acemq.saga")
    assert (steps[0]["sleep_ms"], steps[1]["timeout_ms"]) == (5000, 60_000_000)


def test_early_signals_are_kept_and_merged_at_their_steps(db):
    define(db, APPROVAL, local(db, "a"), *({"name": name, "wait": name} for name in "xyz"))
    run = start(db, a="SELECT acemq.saga_signal(id, 'z') FROM acemq.sagas")
    assert signal(db, run, "y", last="y") and signal(db, run, "x", last="x", x=1)
    assert signal(db, run, "x", x=2) is False
    assert "x" not in await_step(db, run, "approval")["data"]
    assert signal(db, run)
    done = finished(db, run)
    assert done["completed"] == ["approval", "a", "x", "y", "z"]
    assert (done["data"]["last"], done["data"]["x"]) == ("y", 1)


def test_a_timeout_or_a_cancel_compensates(db):
    define(db, local(db, "a"), {"name": "nap", "sleep": "1 year"}, APPROVAL)
    sleeping = start(db, 0)
    define(db, local(db, "a"), APPROVAL)
    waiting = start(db, 1)
    define(db, local(db, "a"), {**APPROVAL, "timeout": "100 ms"})
    late = finished(db, start(db, 2))
    assert (late["state"], late["failed_at"], late["failure"]) == (
        "compensated", "approval", 'timed out waiting for the signal "approved"')
    for run, step in ((sleeping, "nap"), (waiting, "approval")):
        await_step(db, run, step)
        assert call(db, "saga_cancel", run) and not signal(db, run)
        done = finished(db, run)
        assert (done["state"], done["failed_at"], done["failure"]) == ("compensated", step, "canceled")
    assert journals(db) == dict.fromkeys(range(3), "a undo_a")
    await_empty_outbox(db)


def test_the_time_of_the_call_decides_between_signal_and_timeout(db):
    define(db, {**APPROVAL, "timeout": "500 ms"})
    with db.connect() as connection:
        call(db, "consumer_pause", "saga:s")
        await_consumer(db, "saga:s", state="paused")
        late = start(db)
        await_until(lambda: db.value("SELECT waits_until < now() FROM acemq.sagas"), WAIT)
        assert signal(db, late) is False
        call(db, "consumer_resume", "saga:s")
        assert finished(db, late)["state"] == "compensated"

        # The deadline passes, and the timer's message arrives, before the signal commits.
        define(db, APPROVAL)
        run = start(db)
        timer = db.sql("SELECT routing_key, correlation_id FROM acemq.outbox")[0]
        assert fetch(connection, "SELECT acemq.saga_signal(%s, 'approved')", (run,)) == [(True,)]
        publish(db, 1, timer[0], correlation_id=timer[1], type="acemq.saga.timeout")
        await_lock_wait(db)
    await_consumer(db, "saga:s", acked=2)
    assert finished(db, run)["state"] == "complete"


def test_neither_a_stray_message_nor_a_retry_shortens_a_wait(db):
    define(db, {"name": "nap", "sleep": "2 days"})
    await_consumer(db, "saga:s", state="consuming")
    run = start(db)
    timer = "SELECT routing_key, correlation_id, not_before FROM acemq.outbox"
    (before,) = db.sql(timer)
    publish(db, 1, before[0], correlation_id=before[1], type="acemq.saga.timeout")
    await_consumer(db, "saga:s", acked=1)
    assert call(db, "saga_retry", run) and db.sql(timer) == [before]
    assert db.sql("SELECT state, waits_until FROM acemq.sagas") == [("running", before[2])]


def test_a_lost_timer_is_replaced_only_when_it_is_overdue(db):
    define(db, {"name": "nap", "sleep": "1 year"})
    overdue, sleeping = start(db), start(db)
    db.sql("DELETE FROM acemq.outbox; UPDATE acemq.saga_run SET sent_at = now() - interval '1 year'")
    db.sql("UPDATE acemq.saga_run SET waits_until = now() - interval '1 min' WHERE id = %s", (overdue,))
    await_consumer(db, "saga:s", state="consuming")
    db.sql("SELECT acemq._saga_resend_overdue()")
    assert finished(db, overdue)["state"] == "complete"
    assert db.value("SELECT sent_at < now() - interval '1 day' FROM acemq.saga_run WHERE id = %s", (sleeping,))


@pytest.mark.long_only
def test_a_restored_copy_keeps_deadlines_and_early_signals(db, relay_settings):
    define(db, APPROVAL, {"name": "x", "wait": "x"})
    run = start(db)
    assert signal(db, run, "x", x=1)
    deadline = db.value("SELECT waits_until FROM acemq.sagas")
    with restored_copy(db, relay_settings(db.vhost)) as copy:
        copy.sql("SELECT acemq.relay_resume()")
        assert copy.sql("SELECT not_before FROM acemq.outbox") == [(deadline,)]
        assert signal(copy, run) and finished(copy, run)["data"]["x"] == 1


def test_a_producer_signals_and_bad_input_fails_at_the_call(db):
    def refusal(function, *arguments):
        error = error_of(call, db, function, *arguments, with_hint=True)
        return f"{error.pgcode} {error.diag.message_primary}"

    for step, problem in [({"sleep": "367 days"}, '"sleep" must be'), ({"sleep": "-1 s"}, '"sleep" must be'),
                          ({"sleep": "soon"}, '"sleep" must be'), ({"wait": "x", "timeout": "2 years"}, '"timeout"'),
                          ({"wait": ""}, '"wait" must be'), ({"wait": 1}, '"wait" must be'),
                          ({"wait": "approved"}, '"wait" is used twice'), ({"sleep": "1 s", "wait": "x"}, '"wait"'),
                          ({"sleep": "1 s", "action": "f"}, '"action"'), ({"wait": "x", "attempts": 2}, '"attempts"')]:
        message = refusal("saga_define", "s", json.dumps([APPROVAL, {"name": "x", **step}]))
        assert message.startswith('22023 invalid argument "steps": step 2 ("x")') and problem in message

    define(db, {"name": "nap", "sleep": "366 days", "action": None})
    older = start(db)
    define(db, APPROVAL)
    run = start(db)
    assert refusal("saga_signal", run, "aproved") == '22023 saga "s" waits for no signal "aproved"'
    assert refusal("saga_signal", run, None).startswith('22004 argument "name"')
    assert refusal("saga_signal", run, "approved", "[1]").startswith('22023 argument "data"')
    assert refusal("saga_signal", "00000000-0000-0000-0000-000000000000", "approved").startswith("42704")
    assert signal(db, older) is False
    with role(db, "producer") as producer:
        db.sql(f"SET ROLE {producer}")
        assert call(db, "saga_signal", run, "approved", "null") is True


def test_sleeping_runs_are_not_read_and_send_nothing(db):
    define(db, {"name": "nap", "sleep": "2 days"})
    await_consumer(db, "saga:s", state="consuming")
    db.sql("SELECT count(acemq.saga_start('s', '{}')) FROM generate_series(1, 2000)")
    with db.connect() as connection:
        read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'saga_run'"
        before = fetch(connection, read)
        fetch(connection, "SELECT acemq._saga_resend_overdue()")
        assert fetch(connection, read) == before
    assert db.value("SELECT count(*) FROM acemq.outbox WHERE not_before > now() + interval '1 day'") == 2000
    assert await_consumer(db, "saga:s")["acked"] == 0


@pytest.mark.long_only
def test_of_a_signal_and_its_timeout_exactly_one_wins_through_crashes(broker, long_run):
    rounds, per_round = (10, 50) if long_run else (3, 40)
    rng = random.Random(1)
    vhost = broker.vhost()
    with Cluster() as cluster, cluster.database("sagas", {
            "acemq.url": vhost.url(), "acemq.password_file": cluster.secret_file("password", broker.password)}) as db:
        define(db, local(db, "a"), {**APPROVAL, "timeout": "1 s"}, local(db, "b"))
        call(db, "consumer_alter", "saga:s", concurrency=2)
        db.sql("CREATE TABLE answers (n int, accepted boolean)")

        def send(plan):
            """Each signal at its offset from the deadline.  Its answer is stored in the same transaction."""
            for offset, n, run in plan:
                await_until(lambda: cluster.sql("""
                    SELECT pg_sleep_until(waits_until + %s * interval '1 s') FROM acemq.sagas WHERE id = %s;
                    INSERT INTO answers SELECT %s, acemq.saga_signal(%s, 'approved') RETURNING true""",
                                                (offset, run, n, run), dbname=db.name),
                            WAIT, ignoring=(psycopg2.Error,))

        for number in range(rounds):
            runs = {n: start(db, n) for n in range(number * per_round, (number + 1) * per_round)}
            await_until(lambda: db.value("SELECT count(*) FROM journal WHERE what = 'a'") == max(runs) + 1, WAIT)
            offsets = {n: rng.choice([-1, rng.uniform(-0.05, 0.02), rng.uniform(-0.05, 0.02)]) for n in runs}
            plan = sorted((offset, n, runs[n]) for n, offset in offsets.items())
            with concurrent.futures.ThreadPoolExecutor(8) as pool:
                sending = [pool.submit(send, plan[n::8]) for n in range(8)]
                time.sleep(rng.uniform(0.5, 1.1))  # the moment of the crash, around the deadlines
                crash(db, ("server", "acemq handler", "acemq worker")[number % 3])
                assert not any(future.exception() for future in sending)

        await_all_finished(db, 3 * WAIT)
        answers = db.sql("SELECT n, bool_or(accepted), count(*) FILTER (WHERE accepted) FROM answers GROUP BY n")
        won = {n: accepted for n, accepted, times in answers if times <= 1}
        print(f"{sum(won.values())} signals and {len(won) - sum(won.values())} timeouts won")
        assert len(won) == rounds * per_round and set(won.values()) == {True, False}
        assert journals(db) == {n: "a b" if won[n] else "a undo_a" for n in won}
        assert dict(db.sql("SELECT data -> 'n', state FROM acemq.sagas")) == {
            n: "complete" if won[n] else "compensated" for n in won}
        call(db, "consumer_resume", "saga:s")  # the last ten waits may all have timed out
        await_clean_doctor(db)
