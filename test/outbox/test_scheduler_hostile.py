"""Messages and queues that are made to do harm: one of them must not take the ladder, or the relay, away from all others."""

import os
import re
import time

import pytest

import ladder
from bad_reply_address import skip_if_harmless
from checks import await_until
from ladder import await_consuming, counters, header, in_ms, put


@pytest.fixture
def queue(db):
    queue = db.vhost.declare("events", exchange="orders", binding="#")
    await_consuming(db)
    return queue


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("name", ["CC", "BCC"])
def test_copies_at_every_hop(db, queue, name):
    """The broker routes by these headers: a message that names the control queue in one would multiply itself."""
    copies = header(name, b"A", b"S\0\0\0\x12" + ladder.DUE.encode())
    ladder.put_raw(db.vhost, ladder.schedule_headers("orders", "k", in_ms(7200)) + copies)
    message_id = put(db.vhost, message_id="after it")
    assert db.vhost.get(queue).properties.message_id == message_id
    await_until(lambda: counters(db)[0] >= 1, what="the hop")
    assert db.value("SELECT acemq.outbox_add('orders', 'k', '{}', message_id => 'last')") == "last"
    db.vhost.drain(queue, 1)
    assert counters(db)[0] == 1 and db.vhost.count("acemq.schedule.1h") == 1
    with pytest.raises(Exception, match="which the ladder cannot carry"):
        db.sql("SELECT acemq.schedule_in('3 h', 'orders', 'k', '{}', headers => %s, via => 'ladder')",
               (f'{{"{name}": ["{ladder.DUE}"]}}',))


def test_names_that_are_no_text(db, queue):
    """Bytes of a stranger's header, in a target that does not take its message: status, doctor and log show them as text."""
    log = os.path.getsize(db.cluster.log)
    db.vhost.declare("none", exchange="elsewhere", binding="other")
    ladder.put_raw(db.vhost, ladder.schedule_headers("elsewhere", b"k\xff\xe4\xb6\n\x1b[2J", in_ms(0)))
    shown = 'routing key "k???  [2J"): 312 NO_ROUTE'
    await_until(lambda: shown in (db.status()["scheduler_problem"] or ""), what=lambda: db.status()["scheduler_problem"])
    assert all(detail for (detail,) in db.sql("SELECT detail FROM acemq.doctor()"))
    with open(db.cluster.log, "rb") as lines:
        lines.seek(log)
        assert shown in next(line.decode() for line in lines if b"is not taken by its target" in line)


def test_the_moment_that_is_zero(db, queue):
    """2000-01-01 in UTC, which PostgreSQL stores as 0, is a time like any other."""
    db.sql("SELECT acemq.schedule_at('2000-01-01 00:00:00+00', 'missing', 'k', '{}', via => 'ladder') FROM generate_series(1, 3)")
    db.sql("SELECT acemq.outbox_add('missing', 'k', '{}', not_before => '2000-01-01 00:00:00+00')")
    await_until(lambda: db.value("SELECT max(attempts) FROM acemq.outbox_pending") >= 1, what="an attempt has failed")
    late = db.vhost.declare("late", exchange="missing")
    db.sql("SELECT acemq.outbox_release_all()")
    assert len(db.vhost.drain(late, 4)) == 4


@pytest.mark.long_only
def test_a_rung_that_does_not_answer(db, queue, broker):
    """It is left out: the relay goes on, also while the answer is waited for, and so does what is due."""
    with broker.suspended_queue(db.vhost, "acemq.schedule.1h"):
        longest = 0
        until = time.monotonic() + 60
        while "does not answer" not in (db.status()["scheduler_problem"] or ""):
            assert time.monotonic() < until, "it is noticed"
            begun = time.monotonic()
            db.sql("SELECT acemq.outbox_add('orders', 'k', '{}')")
            db.vhost.get(queue)
            longest = max(longest, time.monotonic() - begun)
        assert longest < 4.5, "acemq.io_timeout is 5 s"
        await_consuming(db)
        reconnects = broker.log_text().count("accepting AMQP connection")
        for number in range(20):
            db.sql("SELECT acemq.outbox_add('orders', 'k', '{}', message_id => %s)", (f"m{number}",))
            assert db.vhost.get(queue, 4.5).properties.message_id == f"m{number}"
        put(db.vhost, 0, message_id="due")
        assert db.vhost.get(queue, 15).properties.message_id == "due"
        put(db.vhost, 7200, message_id="in two hours")
        await_until(lambda: db.vhost.count("acemq.schedule.10m") == 1, 15, "it takes a shorter rung", interval=0.5)
        assert broker.log_text().count("accepting AMQP connection") - reconnects < 60


@pytest.mark.long_only
def test_a_right_that_is_missing_for_one_routing_key(db, queue, broker):
    """Nobody else of the exchange is held up by it."""
    broker.ctl("set_topic_permissions", "-p", db.vhost.name, "acemq", "orders", "^good.*", ".*")
    try:
        put(db.vhost, 0, routing_key="denied", message_id="denied")
        await_until(lambda: "ACCESS_REFUSED" in (db.status()["scheduler_problem"] or ""), what="it was refused")
        for number in range(5):
            put(db.vhost, 0, routing_key=f"good.{number}", message_id=f"good {number}")
        assert len(db.vhost.drain(queue, 5, 8)) == 5
    finally:
        broker.ctl("clear_topic_permissions", "-p", db.vhost.name, "acemq")


@pytest.mark.long_only
def test_no_right_to_the_default_exchange(db, queue, broker):
    """A message for a queue closes the channel that the others share once, and no more when it comes back."""
    broker.ctl("set_permissions", "-p", db.vhost.name, "acemq", ".*", "^(?!amq\\.default$)", ".*")
    try:
        mark = db.cluster.log_mark()
        db.sql("SELECT acemq.schedule_in('2 s', '', 'inbox', '{}', via => 'ladder')")
        await_until(lambda: "ACCESS_REFUSED" in (db.status()["scheduler_problem"] or ""), what="it was refused")
        hops = counters(db)[0]
        await_until(lambda: counters(db)[0] >= hops + 2, 30, "it has been back")
        assert db.cluster.log_since(mark).count("scheduler: channel closed by the broker") == 1
    finally:
        broker.ctl("set_permissions", "-p", db.vhost.name, "acemq", ".*", ".*", ".*")


@pytest.mark.long_only
def test_a_rung_that_refuses(db, queue, broker):
    """What is due does not wait behind fifty that a rung does not take."""
    broker.ctl("set_policy", "-p", db.vhost.name, "full", r"^acemq\.schedule\.1h$",
               '{"max-length": 1, "overflow": "reject-publish"}', "--apply-to", "queues")
    for number in range(70):
        put(db.vhost, 7200, message_id=f"later {number}")
    for number in range(5):
        put(db.vhost, 0, message_id=f"due {number}")
    assert len(db.vhost.drain(queue, 5, 15)) == 5
    await_until(lambda: db.vhost.count("acemq.schedule.10m") >= 60, 15, "another rung has the others")


def connections_made(cluster, mark):
    return cluster.log_since(mark).count(": scheduler: connected to")


@pytest.mark.long_only
@pytest.mark.timeout(1800)
def test_a_message_that_ends_the_connection(db, queue, slow_steps):
    """
    The broker answers a malformed direct reply-to address with an internal
    error that ends the whole connection.
    The message is found, and circles; those around it arrive, hardly any twice.
    """
    skip_if_harmless(db)
    db.reload(scheduler="off")
    try:
        await_until(lambda: db.status()["scheduler"] == "off", what="nobody consumes")
        mark = db.cluster.log_mark()
        ids = ladder.put_all(db.vhost, [{} for _ in range(20)])
        put(db.vhost, exchange="", routing_key="amq.rabbitmq.reply-to.!!!.k")
        ids += ladder.put_all(db.vhost, [{} for _ in range(80)])
    finally:
        db.reload(scheduler=None)
    with db.vhost.collect(queue) as collector:
        await_until(lambda: set(ids) <= set(collector.ids), 20, lambda: f"{len(set(collector.ids))} of 100")
        await_until(lambda: db.vhost.count("acemq.schedule.10s") == 1, 10, "the one that is bad circles")
        await_until(lambda: "amq.rabbitmq.reply-to.!!!.k" in db.status()["scheduler_problem"], 5, lambda: db.status())
        problem = db.status()["scheduler_problem"]
        assert re.search(r'exchange "", routing key "amq[^"]*"\): .*(INTERNAL_ERROR|NO_ROUTE)', problem)
        ok, detail = db.sql("SELECT ok, detail FROM acemq.doctor() WHERE \"check\" = 'scheduler'")[0]
        assert not ok and "amq.rabbitmq.reply-to.!!!.k" in detail
        # One for the loss with others on the wire, one for the loss that tells.
        made = connections_made(db.cluster, mark)
        assert made <= 3
        hops = counters(db)[0]
        tried_again = slow_steps and "INTERNAL_ERROR" in problem

        def goes_on():
            ids.append(put(db.vhost))
            await_until(lambda: ids[-1] in collector.ids, 5, "the next one arrives")
            return connections_made(db.cluster, mark) > made if tried_again else counters(db)[0] > hops

        # It comes back after ten seconds, and is tried again after two minutes.
        await_until(goes_on, 150 if tried_again else 20, "it circles", interval=0.2)
        await_until(lambda: db.vhost.count("acemq.schedule.10s") == 1, 30, "it circles on")
        await_until(lambda: set(ids) <= set(collector.ids), 10, "all others arrive")
        copies = len(collector.ids) - len(ids)
    print(f"{copies} copies, {connections_made(db.cluster, mark)} connections")
    assert set(collector.ids) == set(ids) and copies <= 50
    assert connections_made(db.cluster, mark) <= made + bool(tried_again)
