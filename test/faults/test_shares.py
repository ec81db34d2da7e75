"""No lane has all the room while others have something to send (G6): room for rows, and room for bytes.

Against a scripted broker, which confirms nothing that goes to the exchange "heavy".
"""

import contextlib
import itertools
import time

import pytest

from checks import await_until
from fake_broker import FakeBroker
from load import Load, pending

# What a test does not wait for: whoever has to wait for this has lost.
PATIENCE = {"acemq.confirm_timeout": "60s", "acemq.max_in_flight": "1000", "acemq.io_timeout": "30s",
            "acemq.connect_timeout": "30s"}


def silent(conn, message):
    if message.exchange != "heavy":
        conn.ack(message.tag, channel=message.channel)


@pytest.fixture
def room(make_database):
    """
    Function of settings: a context manager of a database whose broker has taken a
    message of "heavy", and of no other exchange: a lane that has sent little lately
    would keep the others' share of the wire small.
    """

    @contextlib.contextmanager
    def make(settings=None):
        with FakeBroker() as fake, make_database({"acemq.url": fake.url(), **PATIENCE, **(settings or {})}) as database:
            database.fake = fake
            fake.conn()
            trusted = Load(database, "heavy")
            trusted.add(1, keys=0)
            trusted.await_empty()
            fake.on_publish = silent
            yield database

    return make


def sent_to(db, exchange):
    return [message for message in list(db.fake.published) if message.exchange == exchange]


def await_standstill(db, exchange):
    """All that will come of what it was sent has come."""
    seen = [time.monotonic(), 0]

    def still():
        if len(sent_to(db, exchange)) != seen[1]:
            seen[:] = time.monotonic(), len(sent_to(db, exchange))
        return seen[1] > 1 and time.monotonic() - seen[0] > 0.5

    await_until(still, 15, "no more of them comes")


@pytest.mark.long_only
@pytest.mark.parametrize("size, count", [(5_000_000, 3), (200_000, 200), (8_000, 3000)])
def test_a_silent_queue_and_its_large_messages(room, size, count):
    """It has some of the room for bytes; small messages go out beside it, and messages as large as its own."""
    with room() as db:
        Load(db, "heavy").add(count, keys=0, body="x" * size)
        await_standstill(db, "heavy")
        small, large = Load(db, "others"), Load(db, "orders")
        ids = small.add(200) + large.add(4, keys=1, body="x" * size)
        await_until(lambda: not set(ids) & set(pending(db)), 15, lambda: f"the others are through: {db.status()}")
        small.check([message.id for message in sent_to(db, "others")])
        large.check([message.id for message in sent_to(db, "orders")])
        assert db.fake.accepted == 1


@pytest.mark.long_only(except_every=4)
@pytest.mark.parametrize("window", [2, 4, 8, 16])
def test_a_silent_queue_and_a_small_window(room, install, window):
    """It has some of the window, whatever that is, and the others are not kept for a poll or longer."""
    poll = "1s" if install == "plain" else "10s"  # acemq-relay needs one poll to find the others
    with room({"acemq.max_in_flight": str(window), "acemq.poll_interval": poll}) as db:
        Load(db, "heavy").add(100, keys=0)
        await_standstill(db, "heavy")
        others = Load(db, "others")
        ids = others.add(60)
        await_until(lambda: not set(ids) & set(pending(db)), 8, lambda: f"the others are through: {db.status()}")
        others.check([message.id for message in sent_to(db, "others")])
        assert db.fake.accepted == 1 and 1 < len(sent_to(db, "heavy")) <= window


@pytest.mark.long_only
def test_a_silent_queue_that_is_probed_with_large_messages(room):
    """While it is waited whether the probe is confirmed, nobody waits with it."""
    with room({"acemq.confirm_timeout": "5s"}) as db:
        Load(db, "heavy").add(3, keys=0, body="x" * 5_000_000)
        await_until(lambda: db.fake.accepted == 2 and len(sent_to(db, "heavy")) == 3, 15, "it is probed")
        begun, others = time.monotonic(), Load(db, "others")
        for _ in range(10):
            (one,) = others.add(1, keys=0)
            await_until(lambda one=one: one not in pending(db), 3, "it goes out beside the probe")
        assert db.fake.accepted == 2 and time.monotonic() - begun < 4


def test_a_message_behind_a_backlog_of_large_ones(room):
    """The other lane's only message is not kept until the backlog is gone."""
    with room() as db:
        def slowly(conn, message):
            time.sleep(0.005)
            conn.ack(message.tag, channel=message.channel)

        db.fake.on_publish = slowly
        Load(db, "heavy").add(500, keys=0, body="x" * 100_000)
        await_until(lambda: len(sent_to(db, "heavy")) > 5, 15, "it is on its way")
        (single,) = Load(db, "").add(1, keys=0)
        await_until(lambda: single in db.fake.ids, 15, "it comes")
        assert db.fake.ids.index(single) < 250


@pytest.mark.long_only
def test_large_messages_behind_a_backlog_of_large_ones(room):
    """Of many keys and many sizes, more than there is room for: all come, each lane in order."""
    with room() as db:
        loads = [Load(db, exchange) for exchange in ("orders", "others")]
        for size, load in itertools.product((3_000_000, 100_000, 9_000_000, 1), loads):
            load.add(8, body="x" * size)
        for load in loads:
            load.await_empty(60)
            load.check([message.id for message in sent_to(db, load.exchange)])


@pytest.mark.long_only
@pytest.mark.parametrize("backlog", [0, 3000])
def test_many_messages_that_are_due_at_once(room, backlog):
    """
    Others that are due soon after go out beside them, and do not wait until they
    are through.  They keep their own order, also where so much is added after them
    that it stays in the table.
    """
    def on_publish(conn, message):
        if message.exchange != "others":
            time.sleep(0.0005)
        conn.ack(message.tag, channel=message.channel)

    def heavy():
        return len(db.fake.published) - len(sent_to(db, "others"))

    with room() as db:
        db.fake.on_publish = on_publish
        for exchange in ("heavy", "bulky"):
            db.sql("SELECT acemq.schedule_at(now() + interval '1 s' + n * interval '1 us', %s, 'k', to_jsonb(n))"
                   " FROM generate_series(1, 3000) n", (exchange,))
        others = [db.value("SELECT acemq.schedule_at(now() + %s * interval '1 ms', 'others', 'k', '0')", (ms,))
                  for ms in range(1500, 2500, 100)]
        await_until(lambda: heavy() > 10, 15, "they are due")
        db.sql("SELECT acemq.outbox_add('heavy', 'k', to_jsonb(n)) FROM generate_series(3001, 3000 + %s) n", (backlog,))
        await_until(lambda: set(others) <= set(db.fake.ids), 60, lambda: f"the others come: {db.status()}")
        assert heavy() < 5000
        await_until(lambda: heavy() == 6001 + backlog, 60, lambda: db.status())
        assert [message.id for message in sent_to(db, "others")] == others
        numbers = [int(message.body) for message in sent_to(db, "heavy")[1:]]
        for group in (range(1, 3001), range(3001, 3001 + backlog)):
            assert [number for number in numbers if number in group] == list(group)
        assert [int(message.body) for message in sent_to(db, "bulky")] == list(range(1, 3001))
