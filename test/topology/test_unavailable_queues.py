"""A queue that exists but is not available holds the messages that could be routed to it, with either relay."""

import itertools
import threading

import pytest

from checks import await_empty_outbox, await_until
from doctor import await_clean_doctor, await_finding
from either_relay import SWEEP, WAIT
from unavailable import unavailable

EVENTS = """SELECT acemq.declare_exchange('events', 'fanout'), acemq.declare_queue('beside', '{}'),
                   acemq.declare_stream('log'), acemq.bind('beside', 'events'), acemq.bind('log', 'events'),
                   acemq.declare_queue('other', 'classic', false)"""


def start(site, beside="classic"):
    site.sql(EVENTS.format(beside))
    site.start()
    site.sql(WAIT)


def reconnect(site):
    """The relay sees what it sees after a restart of the broker."""
    before = site.status()["reconnects"]
    site.proxy.end_links()
    await_until(lambda: site.status()["reconnects"] > before, 60)


def read_stream(vhost, last):
    """The bodies up to `last`, or until no more come."""
    bodies = []
    with vhost.channel() as channel:
        channel.basic_qos(prefetch_count=1000)
        for method, _, body in channel.consume("log", arguments={"x-stream-offset": "first"}, inactivity_timeout=30):
            if method is None:
                break
            bodies.append(body)
            channel.basic_ack(method.delivery_tag)
            if body == last:
                break
    return bodies


def await_other_lane(site):
    site.sql("SELECT acemq.outbox_add('', 'other', '0')")
    site.vhost.get("other", 60)


def test_a_stream_that_is_not_restored_yet_misses_nothing(site):
    start(site)
    with unavailable(site.vhost, "log"):
        reconnect(site)
        site.sql("""SELECT acemq.outbox_add('events', '', to_jsonb(n)) FROM generate_series(1, 3) n;
                    SELECT acemq.outbox_add('events', '', '4', ordering_key => 'k');
                    SELECT acemq.outbox_add('', 'beside', '5', ordering_key => 'k');
                    SELECT acemq.outbox_add('', 'log', '6')""")
        await_other_lane(site)
        assert site.vhost.count("beside") == 0
        await_finding(site, "topology", "messages are held until the queue is available")
        await_finding(site, "topology", "queue 'log'")
        assert site.sql("SELECT count(*), max(attempts) FROM acemq.outbox WHERE routing_key <> 'other'") == [(6, 0)]
    await_empty_outbox(site)
    site.sql("SELECT acemq.outbox_add('', 'log', '7')")
    assert sorted(read_stream(site.vhost, b"7")) == [b"1", b"2", b"3", b"4", b"6", b"7"]
    beside = [int(message.body) for message in site.vhost.drain("beside")]
    assert [n for n in beside if n < 4] == [1, 2, 3] and [n for n in beside if n >= 4] == [4, 5]
    await_clean_doctor(site)


@pytest.mark.long_only
def test_what_holds_nothing_and_how_to_let_messages_go(site):
    site.vhost.declare("differs", x_max_length=5)
    start(site)
    site.sql("SELECT acemq.declare_queue('differs', 'classic', false), acemq.bind('differs', 'events')")
    with unavailable(site.vhost, "beside.dlq"):
        reconnect(site)
        site.sql("SELECT acemq.outbox_add('events', '', '1')")
        assert site.vhost.get("beside", 60).body == site.vhost.get("differs", 60).body == b"1"
        with unavailable(site.vhost, "beside"):
            reconnect(site)
            site.sql("SELECT acemq.outbox_add('events', '', '2')")
            await_other_lane(site)
            assert site.vhost.count("differs") == 0
            site.sql("SELECT acemq.undeclare('queue', 'beside')")
            assert site.vhost.get("differs", 60).body == b"2"


@pytest.mark.long_only
def test_the_scheduler_does_not_deliver_past_it(site):
    """The message falls due while nobody is connected, and the scheduler is quicker than the applier."""
    start(site)
    await_until(lambda: site.status()["scheduler"] == "consuming", 60)
    site.sql("SELECT acemq.schedule_in('11 s', 'events', '', '1', via => 'ladder')")
    site.sql(SWEEP)
    site.proxy.shut()
    site.proxy.end_links()
    due = site.value("SELECT clock_timestamp() + '11 s'")
    await_until(lambda: site.value("SELECT now() > %s", (due,)) and site.vhost.count("acemq.schedule.due") == 1,
                60, interval=0.2)
    with unavailable(site.vhost, "log"):
        applier = site.proxy.rule("to_broker", "exchange.declare", action="hold", who="topology")
        delivery = site.proxy.rule("to_worker", "basic.deliver", action=lambda link: None, who="scheduler")
        site.proxy.open()
        applier.wait(60)
        delivery.wait(60)
        site.proxy.link("topology").cut()
        await_until(lambda: site.vhost.count("acemq.schedule.10s") + site.vhost.count("beside") > 0, 60, interval=0.1)
        assert site.vhost.count("beside") == 0
    assert read_stream(site.vhost, b"1") == [b"1"]


@pytest.mark.long_only
def test_twenty_restarts_under_load(site, broker):
    start(site, "quorum")
    stopping, numbers = threading.Event(), itertools.count(1)

    def produce():
        while not stopping.wait(0.005):
            site.cluster.sql("SELECT acemq.outbox_add('events', '', to_jsonb(%s))", (next(numbers),), site.name)

    producer = threading.Thread(target=produce)
    producer.start()
    try:
        for restart in range(20):
            if restart % 4 == 3:
                broker.restart()
            else:
                broker.stop_app()
                broker.start_app()
            site.sql(SWEEP)
    finally:
        stopping.set()
        producer.join()
    last = next(numbers)
    site.sql("SELECT acemq.outbox_add('events', '', to_jsonb(%s))", (last,))
    site.sql(SWEEP)
    in_stream = {int(body) for body in read_stream(site.vhost, str(last).encode())}
    in_queue = {int(message.body) for message in site.vhost.drain("beside")}
    print(f"{last} messages: {len(in_stream)} in the stream, {len(in_queue)} in the queue")
    assert in_queue == in_stream == set(range(1, last + 1))
    await_clean_doctor(site)
