"""The scheduler on a ladder whose queues are there by halves, and with a message that nobody takes.

Against a scripted broker, which can have a queue's node down, or the queue
silent, while everything else is well.  Each test has a scheduler of its own.
"""

import contextlib
import itertools
import threading
import time

import pytest

import ladder
from checks import await_until
from fake_broker import FakeBroker, spec
from managed import current_status

PREFETCH = 50
SHARED_CHANNEL = 1  # of the messages that nothing speaks against

_numbers = itertools.count(1)


@pytest.fixture
def scheduling(make_database):
    """These tests change the broker's answers, so they cannot share the module's."""
    with FakeBroker() as fake, make_database({"acemq.url": fake.url(), "acemq.scheduler": "on"}) as database:
        database.fake = fake
        yield database


def consuming(db, timeout=30):
    return await_until(lambda: next((c for c in list(db.fake.conns) if c.who == "scheduler" and c.consumers and c.alive), None),
                       timeout, "the control queue is consumed")


def deliver(conn, seconds, count=1, body=b"x", **where):
    """So many that are due then, as from the control queue."""
    ids = [f"m{next(_numbers)}" for _ in range(count)]
    for one in ids:
        conn.deliver(ladder.schedule_headers(due=ladder.in_ms(seconds), **where) + ladder.header("x-acemq-id", b"S", one),
                     message_id=one, body=body)
    return ids


def went_to(db, message_id):
    """The routing keys it was published with, in order."""
    return [message.routing_key for message in list(db.fake.published) if message.id == message_id]


def acknowledged(db):
    return sum(one.what == "basic.ack" for one in list(db.fake.settled))


def problem(db):
    return db.status()["scheduler_problem"] or ""


def deny(fake, queue, code, text):
    """It is not there and cannot be declared: what goes to it is returned."""
    def on_method(conn, channel, method):
        if isinstance(method, spec.Queue.Declare) and method.queue == queue:
            conn.close_channel(channel, code, text)
            return True
        return False

    def on_publish(conn, message):
        if message.routing_key == queue:
            conn.give_back(message)
        conn.ack(message.tag, channel=message.channel)

    fake.on_method, fake.on_publish = on_method, on_publish


@pytest.mark.long_only
@pytest.mark.parametrize("code, text, told", [
    (404, "NOT_FOUND - home node 'rabbit@gone' of durable queue is down or inaccessible", "could not be declared"),
    (403, "ACCESS_REFUSED - configure access refused", "a rung of the ladder returns messages, others are taken")])
def test_a_rung_that_cannot_be_declared(scheduling, code, text, told):
    """Fifty that are for it do not keep the others waiting: they take another rung, until it is there again."""
    db, fake = scheduling, scheduling.fake
    conn = consuming(db)
    deny(fake, "acemq.schedule.1h", code, text)
    for_hours = deliver(conn, 7200, PREFETCH)
    await_until(lambda: acknowledged(db) == PREFETCH, 10, lambda: f"{acknowledged(db)} go on; {problem(db)}")
    assert {went_to(db, one)[-1] for one in for_hours} == {"acemq.schedule.10m"}
    await_until(lambda: told in problem(db), 15, lambda: problem(db))
    (due,) = deliver(conn, 0)
    await_until(lambda: went_to(db, due) == ["order.due"], 20, "what is due arrives")
    if code != 404:
        return

    scheduled = db.value("SELECT acemq.schedule_in('2 hours', 'orders', 'k', '{}', via => 'ladder')")
    await_until(lambda: went_to(db, scheduled), 10, "the relay publishes it")
    assert went_to(db, scheduled) == ["acemq.schedule.10m"]
    fake.behave()
    await_until(lambda: "could not be declared" not in problem(db), 25, "it can be declared again")
    (later,) = deliver(conn, 7200)
    await_until(lambda: went_to(db, later), 20, "the next one for it")
    assert went_to(db, later) == ["acemq.schedule.1h"]


def do_not_answer(fake, *queues):
    """To requests about these queues; the list of those that come."""
    asked = []

    def on_method(conn, channel, method):
        if getattr(method, "queue", None) not in queues:
            return False
        asked.append(method.NAME)
        return True

    fake.on_method = on_method
    return asked


@pytest.mark.long_only
def test_two_rungs_that_do_not_answer(scheduling):
    """Each costs the connection once; then both are left out, and what waits takes the next one."""
    db, fake = scheduling, scheduling.fake
    consuming(db)
    asked = do_not_answer(fake, "acemq.schedule.1h", "acemq.schedule.10m")
    await_until(lambda: len(asked) == 2, 40, "both have been asked")
    await_until(lambda: "1h does not answer" in problem(db) and "10m does not answer" in problem(db), 15,
                lambda: problem(db))
    conn = consuming(db)
    (later,), (due,) = deliver(conn, 7200), deliver(conn, 0)
    await_until(lambda: acknowledged(db) == 2, 20, "both go on")
    assert went_to(db, later) == ["acemq.schedule.1m"] and went_to(db, due) == ["order.due"]
    assert len(asked) == 2


@pytest.mark.long_only
def test_a_control_queue_that_does_not_answer(scheduling):
    """It is not asked for deliveries, where the relay would wait for the answer; it is consumed once it answers."""
    db, fake = scheduling, scheduling.fake
    db.configure(io_timeout="4s")
    db.await_state("idle")
    consuming(db)
    asked = do_not_answer(fake, ladder.DUE)
    await_until(lambda: f"{ladder.DUE} does not answer" in problem(db), 40, lambda: problem(db))
    slowest = 0
    for _ in range(10):
        begun = time.monotonic()
        added = db.value("SELECT acemq.outbox_add('orders', 'k', '{}')")
        await_until(lambda: went_to(db, added), 20, "the relay publishes it")
        slowest = max(slowest, time.monotonic() - begun)
    assert slowest < 3, "acemq.io_timeout is 4 s"
    assert db.status()["scheduler"] == "not consuming" and asked == ["Queue.Declare"]
    fake.behave()
    (due,) = deliver(consuming(db, 40), 0)
    await_until(lambda: went_to(db, due) == ["order.due"], 20, "what is due arrives")


def test_rather_a_rung_that_is_missing_than_one_that_differs(scheduling):
    """With none left that is as it should be: the one returns its messages, the other may let them expire into nothing."""
    db, fake = scheduling, scheduling.fake

    def on_method(conn, channel, method):
        if not isinstance(method, spec.Queue.Declare) or not method.queue.startswith("acemq.schedule.1"):
            return False
        if method.queue == "acemq.schedule.1m":
            conn.close_channel(channel, 406, "PRECONDITION_FAILED - inequivalent arg 'x-dead-letter-exchange'")
        else:
            conn.close_channel(channel, 404, "NOT_FOUND - home node 'rabbit@gone' of durable queue is down or inaccessible")
        return True

    fake.on_method = on_method
    consuming(db).reset()
    conn = consuming(db)
    await_until(lambda: "and 3 more" in problem(db), 15, lambda: problem(db))
    (later,) = deliver(conn, 90)
    added = db.value("SELECT acemq.schedule_in('90 s', 'orders', 'k', '{}', via => 'ladder')")
    for one in (later, added):
        await_until(lambda one=one: went_to(db, one), 10, "it takes a rung")
        assert went_to(db, one) == ["acemq.schedule.10s"]


def test_an_exchange_that_does_not_answer(scheduling):
    """Each of its messages has another routing key; none of them keeps a place among the deliveries, but the one that is tried."""
    db, fake = scheduling, scheduling.fake

    def on_publish(conn, message):
        if message.exchange != "hush":
            conn.ack(message.tag, channel=message.channel)

    fake.on_publish = on_publish
    db.configure(confirm_timeout="20s")
    conn = consuming(db)
    for number in range(PREFETCH):
        deliver(conn, 0, exchange="hush", routing_key=f"key.{number}")
    await_until(lambda: acknowledged(db) == PREFETCH - 1, 10, lambda: f"{acknowledged(db)} of the others go around")
    assert conn.alive and len([one for one in list(fake.published) if one.exchange == "hush"]) == 1
    db.configure(confirm_timeout="3s")
    conn = consuming(db)
    deliver(conn, 0, exchange="hush", routing_key="first")
    await_until(lambda: not conn.alive and "confirm_timeout" in problem(db), 15, lambda: problem(db))
    conn, tried = consuming(db), len([one for one in list(fake.published) if one.exchange == "hush"])
    done = acknowledged(db)
    deliver(conn, 0, count=2, exchange="hush", routing_key="second")
    await_until(lambda: acknowledged(db) == done + 2, 20, "the whole exchange is left alone")
    assert len([one for one in list(fake.published) if one.exchange == "hush"]) == tried


@pytest.mark.long_only
def test_many_messages_that_end_the_connection(scheduling):
    """Each is found on a connection of its own; that does not take longer with each of them."""
    db, fake = scheduling, scheduling.fake

    def on_publish(conn, message):
        if message.routing_key.startswith("bad"):
            conn.close(541, "INTERNAL_ERROR")
        else:
            conn.ack(message.tag, channel=message.channel)

    fake.on_publish = on_publish
    bad = [f"bad.{number}" for number in range(8)]
    consuming(db)
    until = time.monotonic() + 40
    while True:
        assert time.monotonic() < until, "not all have been found"
        conn = consuming(db)
        done = acknowledged(db)
        with contextlib.suppress(StopIteration):  # that connection has just ended
            for key in bad:
                deliver(conn, 0, exchange="", routing_key=key)
        await_until(lambda conn=conn, done=done: not conn.alive or acknowledged(db) - done >= len(bad), 10,
                    "it ends, or all go around")
        if conn.alive:
            break
    (good,) = deliver(consuming(db), 0)
    await_until(lambda: went_to(db, good) == ["order.due"], 10, "what is good arrives")


MB = 1024 * 1024


@pytest.fixture
def patient(make_database):
    """As `scheduling`, for bodies that take their time."""
    with FakeBroker() as fake, make_database({"acemq.url": fake.url(), "acemq.scheduler": "on", "acemq.io_timeout": "30s",
                                              "acemq.connect_timeout": "30s", "acemq.confirm_timeout": "30s"}) as database:
        database.fake = fake
        yield database


def rejected(db):
    """How many went back into the queue."""
    return sum(one.what == "basic.nack" and one.requeue for one in list(db.fake.settled))


def take_none_longer_than(fake, size):
    """The list of those that are not taken."""
    refused = []

    def on_publish(conn, message):
        if len(message.body) > size:
            refused.append(message)
            conn.close_channel(message.channel, 406, "PRECONDITION_FAILED - message size is larger than max size")
        else:
            conn.ack(message.tag, channel=message.channel)

    fake.on_publish = on_publish
    return refused


@pytest.mark.long_only
def test_more_than_are_delivered_at_once_that_nobody_takes(patient):
    """They keep neither memory nor places: what comes behind them arrives, and they do when they are taken."""
    db, fake = patient, patient.fake
    conn = consuming(db)
    refused, consumed = take_none_longer_than(fake, 100_000), []
    fake.on_consume = lambda conn, channel: consumed.append(channel)
    deliver(conn, 0, count=PREFETCH // 2, body=b"b" * 200_000)
    await_until(lambda: len(refused) >= PREFETCH // 2, 20, lambda: f"{len(refused)} were refused; {problem(db)}")
    await_until(lambda: consumed, 20, "as many others may come")
    (due,) = deliver(conn, 0)
    await_until(lambda: went_to(db, due) == ["order.due"], 20, "what is due arrives")
    assert "cannot be passed on" in current_status(db)["scheduler_problem"]
    await_until(lambda: rejected(db) >= 1, 20, "one goes back into the queue")
    assert conn.alive


@pytest.mark.long_only
def test_what_nobody_takes_closes_the_shared_channel_once(patient):
    """It comes back alone, due or not, with an id or without; the others have shown meanwhile that all is well."""
    db, fake = patient, patient.fake
    conn = consuming(db)
    refused = take_none_longer_than(fake, 100_000)
    too_long = [(ladder.schedule_headers(due=ladder.in_ms(0)), b"b" * 200_000, "due"),
                (ladder.schedule_headers(due=ladder.in_ms(7200)), b"c" * 200_000, None)]
    both_sent, verdict = threading.Event(), fake.on_publish
    fake.on_publish = lambda conn, message: (both_sent.wait(20), verdict(conn, message))
    for times_back in range(2):
        both_sent.set()
        await_until(lambda: rejected(db) == 2 * times_back, 20, "both are back in the queue")
        done = acknowledged(db)
        deliver(conn, 0), deliver(conn, 7200)
        await_until(lambda: acknowledged(db) == done + 2, 20, "target and ladder take what is good")
        both_sent.clear()
        for message in too_long:
            conn.deliver(*message, redelivered=times_back > 0)
        both_sent.set()
        await_until(lambda: len(refused) >= 3 + 2 * times_back, 20, lambda: f"{len(refused)} were refused; {problem(db)}")
    assert [message.channel for message in refused].count(SHARED_CHANNEL) == 1
    assert conn.alive


def test_too_big_beside_one_on_the_wire(patient):
    """What there was no memory for goes back into the queue when there is."""
    db, fake = patient, patient.fake
    conn = consuming(db)
    held = []
    fake.on_publish = lambda conn, message: held.append(message)
    deliver(conn, 0, body=b"b" * (10 * MB))
    await_until(lambda: held, 10, "it is on the wire")
    deliver(conn, 0, body=b"o" * (10 * MB))
    (small,) = deliver(conn, 0)
    await_until(lambda: went_to(db, small), 10, "a small one goes on")
    assert rejected(db) == 0
    for message in held:
        conn.ack(message.tag, channel=message.channel)
    await_until(lambda: rejected(db) == 1, 10, "the other one goes back into the queue")
    assert conn.alive


@pytest.mark.parametrize("message_id", ["bad", None])
def test_a_message_that_ends_the_connection_wherever_it_goes(scheduling, message_id):
    """Not its target's fault: delivered again it is left alone for a while, with an id or without, and those behind it go on."""
    db, fake = scheduling, scheduling.fake

    def on_publish(conn, message):
        if message.body == b"bad":
            conn.close(541, "INTERNAL_ERROR")
        else:
            conn.ack(message.tag, channel=message.channel)

    fake.on_publish = on_publish
    bad = ladder.schedule_headers(due=ladder.in_ms(7200))
    for _ in range(2):
        conn = consuming(db, 40)
        conn.deliver(bad, b"bad", message_id)
        await_until(lambda conn=conn: not conn.alive or "cannot be passed on" in problem(db), 10, "it ends, or not")
    conn = consuming(db, 40)
    conn.deliver(bad, b"bad", message_id)
    (due,) = deliver(conn, 0)
    await_until(lambda: went_to(db, due) == ["order.due"], 20, "what is due arrives")
    assert conn.alive and [one.routing_key for one in list(fake.published) if one.body == b"bad"] == ["acemq.schedule.1h"]
