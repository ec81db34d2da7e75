"""A correction or a discard that returns true is true, also for a held message that its consumer has taken."""

import concurrent.futures
import contextlib
import threading

import pytest

import endpoint_app
from cluster import fetch
from consuming import WAIT, await_consumer, call, effects
from failures import error_of
from held_orders import CODE, ORDERED, await_handled, await_held, fix, retry_all, row_id, send, start
from receiving import AT_GATE, await_at_gate, closed_gate, eventually, kill_worker
from wall_clock import clocked_database

pytestmark = pytest.mark.both_installs

CORRECTION = '{"order": 1, "corrected": true}'
SLOW = f"{CODE} IF m.id = '1b' THEN {AT_GATE} END IF;"


def assert_refused(db, *rows):
    """Each call waits for a while, so they run side by side."""
    calls = [arguments for row in rows
             for arguments in [("dead_letter_retry", row, CORRECTION), ("dead_letter_discard", row)]]

    def refusal(arguments):
        with contextlib.closing(db.connect()) as session:
            statement = f"SET lock_timeout = '10s'; SELECT acemq.{arguments[0]}%s"
            return error_of(fetch, session, statement, (arguments[1:],))

    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        for error in pool.map(refusal, calls):
            assert error.pgcode == "55000" and "is being handled" in error.diag.message_primary


def hold_three(db, **options):
    start(db, "1a", code=SLOW, timeout="10 min", **options)
    send(db, "1a 1b 1c")
    await_held(db, "1a", "1b 1c")
    fix(db)
    return row_id(db, "1b"), row_id(db, "1c")


@pytest.mark.parametrize("key", ["none", pytest.param("id", marks=pytest.mark.long_only)])
def test_a_message_that_runs_or_is_about_to_is_neither_corrected_nor_discarded(db, key):
    rows = hold_three(db, idempotency_key=key)
    with closed_gate(db):
        retry_all(db)
        await_at_gate(db)
        assert_refused(db, *rows)
    await_handled(db, "1a 1b 1c")


@pytest.mark.long_only
def test_a_call_waits_for_a_short_handler_and_says_that_it_came_too_late(db):
    running, _ = hold_three(db, idempotency_key="none")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        with closed_gate(db):
            retry_all(db)
            await_at_gate(db)
            discard = pool.submit(db.cluster.sql, "SELECT acemq.dead_letter_discard(%s)", (running,), db.name)
            eventually(lambda: discard.done() or db.sql(
                "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"))
        assert discard.result() == [(False,)]


@pytest.mark.long_only
def test_an_open_correction_keeps_its_message_from_being_taken_and_no_other(db):
    start(db, "1a", "2a", idempotency_key="none", max_attempts=2, retry_delay="2 s", retry_backoff=1)
    send(db, "1a 1b 2a")
    await_held(db, "", "1a 1b 2a")
    fix(db)
    with contextlib.closing(db.connect()) as session:
        assert fetch(session, "SELECT acemq.dead_letter_retry(%s, %s)", (row_id(db, "1b"), CORRECTION)) == [(True,)]
        await_held(db, "", "1b")
        session.commit()
    await_handled(db, "1a 1b 2a")
    assert [effect["id"] for effect in effects(db) if "corrected" in effect["payload"]] == ["1b"]


@pytest.mark.long_only
def test_the_messages_behind_a_failure_are_free_again(db):
    start(db, "1a", "1b")
    send(db, "1a 1b 1c 1d")
    await_held(db, "1a", "1b 1c 1d")
    call(db, "dead_letter_discard", row_id(db, "1a"))
    assert call(db, "dead_letter_retry", row_id(db, "1d"), CORRECTION)
    await_held(db, "1b", "1c 1d")
    assert call(db, "dead_letter_discard", row_id(db, "1c"))
    fix(db)
    retry_all(db)
    await_handled(db, "1b 1d")


@pytest.mark.long_only
def test_an_endpoint_keeps_its_message_until_it_is_paused(db):
    """The route does not claim the key, so only the row shows that it is at work."""
    is_working, may_answer = threading.Event(), threading.Event()

    def route(message):
        if message["attempt"] == 1:
            return endpoint_app.Answer(500)
        is_working.set()
        may_answer.wait(WAIT)
        return endpoint_app.Answer(409, "", {"Retry-After": "0"})

    with endpoint_app.App() as app, endpoint_app.endpoint_relay(db, app):
        app.handle = route
        endpoint_app.define(db, **ORDERED, retry_delay="10 ms", timeout="10 min")
        send(db, "1a")
        assert is_working.wait(WAIT)
        row = row_id(db, "1a")
        assert_refused(db, row)
        call(db, "consumer_pause", "q")
        may_answer.set()
        await_consumer(db, state="paused")
        assert call(db, "dead_letter_discard", row)


@pytest.mark.long_only
def test_a_route_that_outlasts_its_timeout_is_known_by_its_key(db):
    start(db, "1a")
    send(db, "1a 1b")
    await_held(db, "1a", "1b")
    row = row_id(db, "1a")
    call(db, "idempotency_claim", "q:1a")
    assert_refused(db, row)
    call(db, "idempotency_confirm", "q:1a")
    assert not call(db, "dead_letter_retry", row, CORRECTION)
    await_handled(db, "1b")


@pytest.mark.long_only
def test_a_living_consumer_keeps_its_rows_and_a_killed_one_loses_them(install, broker):
    with clocked_database(broker) as db:
        start(db, "1a", code=SLOW, timeout="1 h", idempotency_key="none")
        send(db, "1a 1b")
        await_held(db, "1a", "1b")
        row = row_id(db, "1b")
        fix(db)
        with closed_gate(db):
            retry_all(db)
            await_at_gate(db)
            db.clock.set(90)
            eventually(lambda: db.value("SELECT taken_until > now() + '61 min' FROM acemq.dead_letter"
                                        " WHERE id = %s", (row,)))
            call(db, "consumer_pause", "q")
            if db.is_plain:
                db.kill_relay()
            else:
                kill_worker(db)
            db.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'advisory'")
            db.clock.set(4000)
            assert call(db, "dead_letter_discard", row)
