"""A reader never skips in silence what the stream's retention has removed."""

import re

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, call, consumer, handler, publish_numbers
from receiving import await_numbers, numbers
from streaming import SMALL_RETENTION, append, await_retention, declare, oldest, read, store_client_offset

pytestmark = pytest.mark.both_installs


def test_retention_that_overtakes_a_running_reader_stops_it(db):
    declare(db, **SMALL_RETENTION)
    read(db, "PERFORM pg_advisory_xact_lock_shared(1);", prefetch=2, timeout="1 h")
    gate = db.connect()
    fetch(gate, "SELECT pg_advisory_xact_lock(1)")
    append(db, [0], padding=3000)
    await_consumer(db, in_flight=1)
    append(db, range(1, 60), padding=3000)
    await_retention(db, beyond=20)
    gate.rollback()

    await_until(lambda: consumer(db)["state"] == "stopped" or 59 in numbers(db), WAIT)
    handled = numbers(db)
    assert handled == list(range(len(handled)))
    assert "discarded unread messages" in consumer(db)["problem"]

    call(db, "consumer_seek", "q", "first")
    await_until(lambda: 59 in numbers(db), WAIT)


def test_the_gaps_of_stored_offsets_are_normal(db):
    declare(db)
    for n in range(12):
        append(db, [n])
        if n % 3 != 2:
            store_client_offset(db)
    read(db, prefetch=5)
    assert await_numbers(db, 12) == list(range(12))
    row = await_consumer(db, state="consuming", stream_position=19)
    assert row["duplicates"] == 0 and row["last_error"] is None


def test_a_rebuild_needs_the_beginning_of_the_stream(db):
    declare(db, **SMALL_RETENTION)
    read(db)
    for n in range(20):
        append(db, [n], padding=3000, message_id=f"m{n}")
        await_numbers(db, n + 1)
    await_retention(db, beyond=0)

    db.sql("SELECT acemq.consumer_seek('q', 'first'); TRUNCATE effects")
    await_until(lambda: consumer(db)["state"] == "stopped" or numbers(db), WAIT)
    assert numbers(db) == []
    advice = re.search(r"lost its beginning.* call (acemq.consumer_seek.*)", consumer(db)["problem"])[1]
    db.sql(f"SELECT {advice}")
    await_until(lambda: 19 in numbers(db), WAIT)
    left = list(range(oldest(db)[1], 20))
    assert numbers(db) == left

    function = handler(db, name="other")
    call(db, "consumer_create", "whole", "q", function, stream_offset="0")
    call(db, "consumer_create", "rest", "q", function, stream_offset="first")
    await_consumer(db, "rest", acked=len(left))
    assert "lost its beginning" in await_consumer(db, "whole", state="stopped", acked=0)["problem"]


@pytest.mark.long_only
def test_a_replaced_stream_needs_its_beginning_too(db):
    declare(db)
    publish_numbers(db, range(100, 200))
    read(db)
    await_numbers(db, 100)
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    db.vhost.delete("q")
    declare(db, **SMALL_RETENTION)
    append(db, range(20), padding=3000)
    await_retention(db, beyond=0)
    call(db, "consumer_resume", "q")
    assert "deleted and declared again" in await_consumer(db, state="stopped")["problem"]
    call(db, "consumer_seek", "q", "first")
    await_until(lambda: "lost its beginning" in str(consumer(db)["problem"]) or len(numbers(db)) > 100, WAIT)
    assert len(numbers(db)) == 100
