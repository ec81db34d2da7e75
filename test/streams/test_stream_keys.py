"""A reader skips a message that is in its stream twice, and yet can read the stream again."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, consumer, handler, publish_numbers
from receiving import await_numbers, numbers
from streaming import declare, read


def read_with_a_duplicate(db, **options):
    declare(db)
    publish_numbers(db, [0, 1, 1, 2])
    read(db, **options)
    await_consumer(db, stream_position=3)


def test_a_message_that_is_published_twice_takes_effect_once(db):
    read_with_a_duplicate(db)
    assert numbers(db) == [0, 1, 2]


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("target, expected", [("first", [0, 1, 2]), ("1", [1, 2]), ("2000-01-01", [0, 1, 2])])
def test_a_seek_backwards_reads_again(db, target, expected):
    read_with_a_duplicate(db, idempotency_key="id")
    db.sql("SELECT acemq.idempotency_confirm('qq:m1'), acemq.consumer_seek('q', %s); TRUNCATE effects", (target,))
    await_consumer(db, stream_position=3)
    assert numbers(db) == expected and call(db, "idempotency_confirmed", "qq:m1")


def test_a_seek_forwards_keeps_the_keys(db):
    read_with_a_duplicate(db, idempotency_key="id")
    db.sql("SELECT acemq.consumer_pause('q'), acemq.consumer_seek('q', '4'), acemq.consumer_seek('q', '5')")
    publish_numbers(db, [3, 2, 4])
    call(db, "consumer_resume", "q")
    assert await_numbers(db, 4) == [0, 1, 2, 4]


def test_a_stream_that_was_filled_anew_is_not_repeated(db):
    read_with_a_duplicate(db, idempotency_key="id")
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    with db.vhost.channel() as channel:
        channel.queue_delete("q")
    declare(db)
    publish_numbers(db, [0, 1, 2, 3])
    call(db, "consumer_resume", "q")
    await_until(lambda: "does not have the message" in (consumer(db)["problem"] or ""), WAIT)
    call(db, "consumer_seek", "q", "first")
    await_consumer(db, stream_position=3)
    assert numbers(db) == [0, 1, 2, 3]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("removal", [
    "SELECT acemq.consumer_drop('q')",
    """SELECT acemq.deploy_begin(); SELECT acemq.consumer_define('q', 'q', 'handle_q', '{"stream_offset": "first"}');
       SELECT acemq.deploy_end(); SELECT acemq.deploy_begin(); SELECT acemq.deploy_end();
       SELECT acemq.former_consumer_drop(id) FROM acemq.former_consumers"""], ids=["by hand", "by a deploy"])
def test_a_new_reader_of_the_same_name_reads_everything(db, removal):
    read_with_a_duplicate(db, idempotency_key="id")
    db.sql(f"{removal}; TRUNCATE effects")
    call(db, "consumer_create", "q", "q", "handle_q", stream_offset="first", idempotency_key="id")
    await_consumer(db, stream_position=3)
    assert numbers(db) == [0, 1, 2]


@pytest.mark.both_installs
def test_a_stream_is_not_read_as_a_queue(db):
    declare(db)
    call(db, "consumer_create", "q", "q", handler(db))
    await_until(lambda: consumer(db)["state"] != "waiting", WAIT)
    row = consumer(db)
    assert row["state"] == "stopped" and "needs the option stream_offset" in row["problem"]
