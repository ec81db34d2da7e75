"""The orderly end of a subscription loses no acknowledgement, and the next one keeps the order."""

import contextlib
import threading

import pytest

from consuming import assert_clean, await_consumer, call, consume, handler, publish_numbers
from preload import preempted_database
from receiving import (AT_GATE, await_at_gate, await_numbers, closed_gate, eventually, key_unacknowledged, numbers,
                       prefetches, subscriptions)

FAIL_BAD = "ASSERT m.id NOT IN (TABLE public.bad);"
STOPS = {"ordered_by": "routing_key", "on_error": "stop", "idempotency_key": "none"}


def pause(db):
    call(db, "consumer_pause", "q")
    await_consumer(db, in_flight=0)
    call(db, "consumer_resume", "q")


def pause_database(db):
    call(db, "relay_pause")
    eventually(lambda: not prefetches(db))
    call(db, "relay_resume")


def redefine(db):
    call(db, "consumer_alter", "q", concurrency=2)


def restart(db):
    db.configure()


def reload_settings(db):
    before = subscriptions(db).keys()
    db.cluster.configure(**{"acemq.heartbeat": "17s"})
    try:
        eventually(lambda: subscriptions(db).keys() - before)
    finally:
        db.cluster.configure(**{"acemq.heartbeat": None})


@pytest.mark.long_only
@pytest.mark.parametrize("end", [
    restart, *(pytest.param(end, marks=pytest.mark.long_only) for end in (pause, pause_database, redefine)),
    pytest.param(reload_settings,
                 marks=[pytest.mark.long_only, pytest.mark.extension_only("only the worker reloads")])])
def test_a_slow_queue_gets_every_acknowledgement(db, broker, end):
    """The first message stays unacknowledged, so the others are acknowledged one by one."""
    db.vhost.declare("q", x_queue_type="quorum")
    consume(db, AT_GATE, declare=False, ordered_by="id", prefetch=200, idempotency_key="none")
    suspension = broker.suspended_queue(db.vhost, "q")
    with key_unacknowledged(db, message_id="m0"):
        with closed_gate(db):
            publish_numbers(db, range(200))
            await_consumer(db, in_flight=200)
            suspension.__enter__()
        await_numbers(db, 199)
        recovery = threading.Timer(1, suspension.__exit__, (None, None, None))
        recovery.start()
        end(db)
        recovery.join()

    eventually(lambda: 0 in numbers(db))
    publish_numbers(db, [200])
    eventually(lambda: 200 in numbers(db))
    assert sorted(numbers(db)) == list(range(201))


@pytest.mark.long_only
@pytest.mark.parametrize("end, ms", [(redefine, 5), (pause, 20), (pause_database, 100)])
def test_a_preempted_consumer_still_waits_for_a_slow_queue(install, broker, end, ms):
    """After 250 ms the broker answers in place of the queue, and only that delay tells the two apart."""
    with preempted_database(broker, ms) as db:
        test_a_slow_queue_gets_every_acknowledgement(db, broker, end)


@contextlib.contextmanager
def stalled_log(broker):
    """Quorum queues still answer a passive declare, but apply no acknowledgement."""
    broker.eval("ok = sys:suspend(ra_log_wal)")
    try:
        yield
    finally:
        broker.eval("ok = sys:resume(ra_log_wal)")


@pytest.mark.long_only
@pytest.mark.parametrize("end, prefetch, ready", [
    pytest.param(pause, 100, 200, marks=pytest.mark.both_installs),
    *(pytest.param(*case, marks=pytest.mark.long_only) for case in (
        (pause, 100, 1), (pause, 1000, 2000), (pause, 32, 0),
        (restart, 100, 200), (pause_database, 100, 200), (redefine, 100, 200)))])
def test_a_stalled_log_gets_every_acknowledgement(db, broker, end, prefetch, ready):
    count = prefetch + ready
    db.vhost.declare("q", x_queue_type="quorum")
    consume(db, AT_GATE, declare=False, ordered_by="id", prefetch=prefetch, idempotency_key="none")
    with key_unacknowledged(db, message_id="m0"), contextlib.ExitStack() as stall:
        with closed_gate(db):
            publish_numbers(db, range(count))
            await_consumer(db, in_flight=prefetch)
            eventually(lambda: db.vhost.count("q") == ready)
            stall.enter_context(stalled_log(broker))
        await_numbers(db, prefetch - 1)
        # A consumer waits for up to 5 s, but the extension's worker has only 2 s to stop.
        recovery = threading.Timer(1 if end is restart and not db.is_plain else 3, stall.close)
        recovery.start()
        end(db)
        recovery.join()

    eventually(lambda: 0 in numbers(db))
    publish_numbers(db, [count])
    eventually(lambda: len(set(numbers(db))) > count)
    assert sorted(numbers(db)) == list(range(count + 1))


def await_requeue(db, waiting):
    eventually(lambda: db.value("SELECT stopped FROM acemq.consumer") and db.vhost.count("q") == waiting)


@pytest.mark.parametrize("count, way", [
    pytest.param(600, "alter", marks=pytest.mark.both_installs),
    *(pytest.param(*case, marks=pytest.mark.long_only) for case in ((2500, "restart"), (150, "replace")))])
def test_a_lower_prefetch_keeps_the_order_through_further_stops(db, count, way):
    db.vhost.declare("q", x_queue_type="quorum")
    publish_numbers(db, range(count))
    db.sql("CREATE TABLE bad AS SELECT text 'm10' AS id")
    function = handler(db, FAIL_BAD)
    call(db, "consumer_create", "q", "q", function, prefetch=1000, **STOPS)
    await_requeue(db, count - 10)

    if way == "replace":
        call(db, "consumer_drop", "q")
        call(db, "consumer_create", "q", "q", function, prefetch=100, **STOPS)
    else:
        call(db, "consumer_alter", "q", prefetch=100)
        if way == "restart":
            restart(db)
        call(db, "consumer_resume", "q")
    await_requeue(db, count - 10)

    db.sql("DELETE FROM bad; SELECT acemq.consumer_resume('q')")
    assert await_numbers(db, count) == list(range(count))
    eventually(lambda: prefetches(db) == [100])
    assert_clean(db)


@pytest.mark.long_only
@pytest.mark.parametrize("queue_type, taken, handled_first", [("quorum", 100, 150), ("classic", 5, 50)])
def test_a_lower_prefetch_applies_before_the_backlog_ends(db, queue_type, taken, handled_first):
    """It is the cure for a slow handler that runs into the broker's consumer_timeout.

    The gate makes the handler slow.  A quick one can keep the larger prefetch until it falls behind.
    """
    db.vhost.declare("q", x_queue_type=queue_type)
    consume(db, f"{AT_GATE} PERFORM pg_advisory_xact_lock(2) WHERE m.id = 'm{handled_first}';", declare=False,
            ordered_by="routing_key", timeout="10 min")
    db.sql("SELECT pg_advisory_lock(2)")
    with closed_gate(db):
        with key_unacknowledged(db):
            publish_numbers(db, range(500))
            await_consumer(db, in_flight=100)
            call(db, "consumer_alter", "q", prefetch=5)
        await_at_gate(db)
        await_consumer(db, in_flight=taken)
    await_consumer(db, acked=handled_first, in_flight=5)
    assert numbers(db) == list(range(handled_first))
    db.sql("SELECT pg_advisory_unlock(2)")


@pytest.mark.long_only
def test_a_consumer_that_becomes_ordered_leaves_its_messages_in_their_places(db):
    db.vhost.declare("q", x_queue_type="quorum")
    publish_numbers(db, range(400))
    consume(db, "PERFORM pg_sleep(0.02) FROM acemq.consumer WHERE ordered_by IS NULL;", declare=False)
    await_numbers(db, 1)
    call(db, "consumer_alter", "q", ordered_by="routing_key")
    assert await_numbers(db, 400) == list(range(400))
