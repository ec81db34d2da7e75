"""A key outlasts its retention while its duplicate may wait for the consumer."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, calls, consume, consumer, publish_numbers

pytestmark = pytest.mark.both_installs

TWO_DAYS_PASS = """UPDATE acemq.idempotency
                   SET recorded_at = now() - interval '2 days', expires_at = now() - interval '1 day'"""


def keys(db):
    return dict(db.sql("SELECT split_part(message_id, ':', 1), count(*) FROM acemq.idempotency GROUP BY 1"))


def await_one_more(db):
    def outcomes():
        row = consumer(db)
        return row["acked"] + row["duplicates"] + row["dead_lettered"]

    await_until(lambda: outcomes() == 2, WAIT)


def test_an_expired_key_that_is_still_stored_counts(db):
    consume(db)
    publish_numbers(db, [1])
    await_consumer(db, acked=1)
    db.sql(TWO_DAYS_PASS)
    publish_numbers(db, [1])
    await_one_more(db)
    assert calls(db) == 1


@pytest.mark.long_only
@pytest.mark.parametrize("purge", ["relay", "call"])
def test_a_duplicate_waits_through_a_long_pause(db, purge):
    consume(db)
    publish_numbers(db, [1])
    await_consumer(db, acked=1)
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused", in_flight=0)
    publish_numbers(db, [1])
    with db.relay_stopped():
        # Several batches, in which the consumer's keys alternate with others.
        db.sql(f"""{TWO_DAYS_PASS};
                   INSERT INTO acemq.idempotency
                   SELECT scope || ':' || n, 'CONFIRMED', NULL, now() - interval '2 days', now() - n * interval '1 s'
                   FROM generate_series(1, 3000) n, unnest('{{q, qq}}'::text[]) scope""")
        if purge == "call":
            assert call(db, "idempotency_purge") == 3000
    await_until(lambda: "qq" not in keys(db), WAIT)
    assert keys(db) == {"q": 3001}
    call(db, "consumer_resume", "q")
    await_until(lambda: consumer(db)["duplicates"] == 1, WAIT)
    assert calls(db) == 1


@pytest.mark.long_only
def test_the_keys_go_only_when_the_consumer_has_caught_up(db):
    def purged():
        db.sql(TWO_DAYS_PASS)
        call(db, "idempotency_purge")
        return keys(db) == {}

    consume(db)
    publish_numbers(db, [1])
    await_consumer(db, acked=1)
    with db.relay_stopped():  # as after a crash, when nothing is known of the queue
        assert not purged()
    await_until(purged, WAIT, interval=1)
