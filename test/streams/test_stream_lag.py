"""The lag of a stream reader, in acemq.consumers, the metrics and the doctor."""

import time

import pytest

from consuming import await_consumer, call, consume, consumer
from doctor import await_finding, findings
from receiving import AT_GATE, await_at_gate, await_numbers, closed_gate, eventually
from streaming import append, declare, read
from wall_clock import clocked_database

HOUR = 3600


def lag(db) -> float | None:
    """In seconds."""
    return db.value("SELECT extract(epoch FROM stream_lag)::float8 FROM acemq.consumers WHERE name = 'q'")


def metric(db) -> dict[str, float]:
    return dict(db.sql("SELECT labels ->> 'consumer', value FROM acemq.metrics WHERE name = 'acemq.stream.lag'"))


def backlog_check(db) -> str:
    return db.value("""SELECT detail FROM acemq.doctor() WHERE "check" = 'queue backlog'""")


@pytest.mark.both_installs
def test_the_lag_is_the_age_of_the_next_message_and_0_at_the_end(db):
    declare(db)
    consume(db, queue="other")
    append(db, range(3), timestamp=int(time.time()) - HOUR)
    with closed_gate(db):
        read(db, AT_GATE)
        await_at_gate(db)
        eventually(lambda: HOUR <= (lag(db) or 0) < 2 * HOUR)
        assert HOUR <= metric(db)["q"] < 2 * HOUR and consumer(db, "other")["stream_lag"] is None
    eventually(lambda: lag(db) == 0)
    assert metric(db) == {"q": 0}

    call(db, "consumer_pause", "q")
    eventually(lambda: 0 < lag(db) < HOUR)
    call(db, "consumer_resume", "q")
    eventually(lambda: lag(db) == 0)


@pytest.mark.plain_only("the extension has the state of its consumers in shared memory")
def test_the_lag_grows_without_a_relay(db):
    declare(db)
    read(db)
    eventually(lambda: lag(db) == 0)
    with db.relay_stopped():
        eventually(lambda: 0 < lag(db) < HOUR)


@pytest.mark.long_only
def test_the_doctor_tells_a_reader_that_is_stuck_from_one_that_is_behind(broker, install):
    with clocked_database(broker) as db:
        declare(db)
        db.sql("CREATE TABLE ready ()")
        append(db, range(3), timestamp=int(time.time()) - HOUR)
        read(db, "RETURN CASE WHEN NOT EXISTS (TABLE ready) THEN acemq.postpone('100 ms') END;", returns="acemq.ack")
        await_consumer(db, in_flight=3)
        eventually(lambda: 'reader "q" is catching up, and is 01:0' in backlog_check(db))
        db.clock.set(200)
        assert "queue backlog" not in findings(db)
        db.clock.set(310)
        await_finding(db, "queue backlog", 'reader "q" is stuck', 20)
        db.sql("INSERT INTO ready DEFAULT VALUES")
        await_numbers(db, 3)
        eventually(lambda: "queue backlog" not in findings(db))
