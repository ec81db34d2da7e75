"""G17: a message that was written to the socket may have arrived, unless the broker has said otherwise."""

import itertools

import pytest

from checks import await_until
from fake_broker import FakeBroker

pytestmark = pytest.mark.both_installs


def give_back(conn, message):
    conn.give_back(message)
    conn.ack(message.tag, channel=message.channel)


def close_channel(code):
    return lambda conn, message: conn.close_channel(message.channel, code, "closed by the test")


def close_connection(code):
    return lambda conn, message: conn.close(code, "closed by the test")


REFUSALS = {"return": give_back, **{f"channel {code}": close_channel(code) for code in (403, 404, 406)}}
DOUBTS = {"nack": lambda conn, message: conn.nack(message.tag, channel=message.channel),
          "cut": lambda conn, message: conn.cut(),
          **{f"channel {code}": close_channel(code) for code in (405, 541)},
          **{f"connection {code}": close_connection(code) for code in (320, 501, 530, 541)}}
ANSWERS = REFUSALS | DOUBTS


@pytest.mark.parametrize("attempts, retired", [(1, True), pytest.param(1, False, marks=pytest.mark.long_only),
                                               pytest.param(2, True, marks=pytest.mark.long_only)])
def test_only_a_refused_message_can_be_cancelled(make_database, attempts, retired):
    """The broker gives each message its answers in turn, and then returns it until it has failed so often."""
    cases = list(itertools.product(ANSWERS, repeat=attempts))
    given = {}

    def answer(conn, message):
        if message.id == "good":
            conn.ack(message.tag, channel=message.channel)
            return
        planned, so_far = cases[int(message.id)], given.setdefault(message.id, [])
        so_far.append(planned[len(so_far)] if len(so_far) < attempts else "return")
        ANSWERS[so_far[-1]](conn, message)

    settings = ({"acemq.max_attempts": attempts, "acemq.retry_delay": "10ms"} if retired else
                {"acemq.max_attempts": 10, "acemq.retry_delay": "1h", "acemq.retry_delay_max": "1h"})
    # The first message to an exchange has a channel for itself, so the broker's refusal is about this message.
    add = "SELECT acemq.outbox_add(%(id)s, 'k', '1', message_id => %(id)s)"
    with FakeBroker() as fake, make_database({"acemq.url": fake.url(), **settings}) as db:
        fake.on_publish = answer
        for message_id in map(str, range(len(cases))):
            db.sql(add, {"id": message_id})
            await_until(lambda: db.value("SELECT attempts FROM acemq.outbox WHERE message_id = %s",
                                         (message_id,)) == attempts, 60, lambda: given)
            db.sql(add, {"id": "good"})
            await_until(lambda: not db.sql("SELECT FROM acemq.outbox WHERE message_id = 'good'"), 60)
        cancelled = {message_id: db.value("SELECT acemq.outbox_cancel(%s)", (message_id,)) for message_id in given}
    assert [(answers, cancelled[message_id]) for message_id, answers in given.items()
            if cancelled[message_id] != all(name in REFUSALS for name in answers)] == []


@pytest.mark.long_only
@pytest.mark.parametrize("count", [50, pytest.param(44_000, marks=pytest.mark.long_only)])
def test_the_row_remembers_that_one_queue_took_a_nacked_message(db, count):
    """The worker's list has room for 40,000 ids, and it empties that list when the table is rewritten."""
    db.configure(retry_delay="1h", retry_delay_max="1h")
    db.vhost.declare("full", exchange="all", kind="fanout", x_max_length=0, x_overflow="reject-publish")
    db.vhost.declare("roomy", exchange="all", kind="fanout")
    db.sql("SELECT count(acemq.outbox_add('all', '', '0', message_id => n::text, ordering_key => n::text,"
           " persistent => false)) FROM generate_series(1, %s) n", (count,))
    await_until(lambda: db.value("SELECT sum(attempts) FROM acemq.outbox") == count, 400, interval=0.2)
    assert db.vhost.count("roomy") == count
    cancelled = f"SELECT n FROM generate_series(1, {count}, {count // 50}) n WHERE acemq.outbox_cancel(n::text)"
    assert db.sql(cancelled) == []

    db.sql("VACUUM FULL acemq.outbox")
    db.sql("SELECT acemq.outbox_add('', 'roomy', '0')")
    await_until(lambda: db.vhost.count("roomy") > count, 60)
    assert db.sql(cancelled) == []
