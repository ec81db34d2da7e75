"""A message that ends its process, or the server, five times is parked, and no other with it."""

import gzip
import json
import os
import signal

import pytest

from consuming import await_consumer, call, calls, consume, consumer, handler, publish, publish_numbers
from receiving import await_numbers, eventually, own_server


@pytest.mark.both_installs
def test_a_message_that_ends_its_process(db):
    """acemq-relay repeats the calls that were sent together with it, and relies on their keys."""
    consume(db, "IF m.id = 'm50' THEN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9); END IF;",
            idempotency_key="id" if db.is_plain else "none", dead_letters="queue")
    worker = db.status()["worker_pid"]
    publish_numbers(db, range(100))
    parked = db.vhost.get("q.parked", 60)
    assert parked.body == b'{"n": 50}' and "5 times" in str(parked.headers["x-acemq-error"])
    handled = await_numbers(db, 99)
    assert (sorted(handled) if db.is_plain else handled) == [n for n in range(100) if n != 50]
    assert calls(db) - 99 in ((5, 6) if db.is_plain else (5,)) and db.status()["worker_pid"] == worker
    await_consumer(db, parked=1, in_flight=0)

    # Its count is forgotten, so that it can be replayed.
    handler(db, name="handle_q")
    publish_numbers(db, [50])
    await_numbers(db, 100)

    def handled_in_all():
        row = consumer(db)
        return row["acked"] + (row["duplicates"] if db.is_plain else 0)

    # acemq-relay reports its counts with its next heartbeat.
    eventually(lambda: handled_in_all() >= 100)
    await_consumer(db, parked=1, in_flight=0)
    assert handled_in_all() == 100


@pytest.mark.long_only
def test_a_message_that_ends_the_server(install, broker):
    """Its process is killed as by the OOM killer, each time beside the same innocent message."""
    def sleeping(db):
        return dict(db.sql("SELECT application_name, pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))

    with own_server(broker, fsync="off") as db:
        consume(db, "PERFORM set_config('application_name', m.id, true), pg_sleep(99);", concurrency=2, timeout="2 min",
                dead_letters="queue")
        publish_numbers(db, [1, 2])
        killed = None
        for _ in range(5):
            killed = eventually(lambda: len(pids := sleeping(db)) == 2 and pids["m1"] != killed and pids["m1"])
            os.kill(killed, signal.SIGKILL)
        assert db.vhost.get("q.parked", 60).properties.message_id == "m1"
        eventually(lambda: list(sleeping(db)) == ["m2"])
        await_consumer(db, parked=1)


@pytest.mark.long_only
@pytest.mark.parametrize("ordered_by", ["none", "routing_key"], ids=["parked", "skipped"])
def test_setting_it_aside_parses_no_large_body(db, ordered_by):
    """Parsing may be what ends the process."""
    options = {} if ordered_by == "none" else {"ordered_by": ordered_by, "on_error": "stop"}
    db.vhost.declare("q")
    call(db, "consumer_define", "q", "q", handler(db, "PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9);"),
         json.dumps({"dead_letters": "table", **options}))
    large = json.dumps([0] * 40_000).encode()
    bodies = {"small": (b"[0]", None), "large": (large, None), "zipped": (gzip.compress(large), "gzip")}
    for name, (body, encoding) in bodies.items():
        publish(db, body, message_id=name, content_type="application/json", content_encoding=encoding)
        if options:
            eventually(lambda name=name: f'failed at message "{name}"' in (consumer(db)["problem"] or ""))
            call(db, "consumer_skip", "q")
    eventually(lambda: db.value("SELECT count(*) FROM acemq.dead_letters") == 3)
    rows = db.sql("SELECT message_id, payload IS NOT NULL, body FROM acemq.dead_letters")
    assert {name: (is_parsed, bytes(body)) for name, is_parsed, body in rows} == {
        name: (name == "small", body) for name, (body, _) in bodies.items()}
