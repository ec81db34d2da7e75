"""A message that ends its process, or the server, five times is parked, and no other with it."""

import os
import signal

import pytest

from consuming import await_consumer, calls, consume, consumer, handler, publish_numbers
from receiving import await_numbers, eventually, own_server


@pytest.mark.extension_only("acemq-relay cannot tell a crash from an outage, so it blames no message")
def test_a_message_that_ends_its_process(db):
    consume(db, "IF m.id = 'm50' THEN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9); END IF;",
            idempotency_key="none")
    worker = db.status()["worker_pid"]
    publish_numbers(db, range(100))
    parked = db.vhost.get("q.parked", 60)
    assert parked.body == b'{"n": 50}' and "5 times" in str(parked.headers["x-acemq-error"])
    assert await_numbers(db, 99) == [n for n in range(100) if n != 50]
    assert calls(db) == 99 + 5 and db.status()["worker_pid"] == worker

    # Its count is forgotten, so that it can be replayed.
    handler(db, name="handle_q")
    publish_numbers(db, [50])
    await_consumer(db, acked=100, parked=1, in_flight=0)


@pytest.mark.long_only
@pytest.mark.extension_only("acemq-relay cannot tell a crash from an outage, so it blames no message")
def test_a_message_that_ends_the_server(broker):
    """Its process is killed as by the OOM killer, each time beside the same innocent message."""
    def sleeping(db):
        return dict(db.sql("SELECT application_name, pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))

    with own_server(broker, fsync="off") as db:
        consume(db, "PERFORM set_config('application_name', m.id, true), pg_sleep(99);", concurrency=2, timeout="2 min")
        publish_numbers(db, [1, 2])
        killed = None
        for _ in range(5):
            killed = eventually(lambda: len(pids := sleeping(db)) == 2 and pids["m1"] != killed and pids["m1"])
            os.kill(killed, signal.SIGKILL)
        assert db.vhost.get("q.parked", 60).properties.message_id == "m1"
        eventually(lambda: list(sleeping(db)) == ["m2"])
        assert consumer(db)["parked"] == 1
