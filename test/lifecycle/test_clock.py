"""The clock is set while deadlines lie ahead: nobody waits until it has come round again, or believes that they have passed."""

import contextlib
import time

import psycopg2
import pytest

import ladder
from checks import await_empty_outbox, await_until
from fake_broker import FakeBroker
from managed import OWNER, new_cluster, relaying_database
from proxy import Proxy
from wall_clock import WallClock

HOUR = 3600


@pytest.fixture
def clock():
    return WallClock()


@pytest.fixture
def shifted(install, clock):
    """Only the server has this clock.  acemq-relay keeps the real one, as on another machine."""
    cluster = new_cluster()
    cluster.server_environment = {"LD_PRELOAD": clock.library, "ACEMQ_TEST_CLOCK": clock.path}
    with cluster:
        yield cluster


@contextlib.contextmanager
def relaying(cluster, broker, **settings):
    """A database whose relay gets to the broker through a proxy: all three, and a queue that takes everything."""
    broker.ensure_running()
    vhost = broker.vhost()
    queue = vhost.declare("events", exchange="orders", binding="#")
    with Proxy(broker.port) as proxy:
        with relaying_database(cluster, "clocked", vhost, url=vhost.url(port=proxy.port), **settings) as db:
            db.await_state("idle")
            yield db, proxy, vhost, queue


@pytest.mark.long_only
def test_the_clock_is_set_back(shifted, clock, broker):
    """With the broker away: it is connected to again, what waited goes out, and what is due by the new time waits for it."""
    with relaying(shifted, broker) as (db, proxy, vhost, queue):
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1', not_before => now() - interval '10 s')")
        assert vhost.get(queue).body == b"1"
        # Confirmed and deleted too: sent again it would be due in an hour.
        await_empty_outbox(db, 10)
        proxy.shut()
        proxy.end_links()
        db.sql("SELECT acemq.outbox_add('orders', 'k', '2')")
        db.await_state("disconnected")
        before = db.value("SELECT clock_timestamp()")
        clock.set(-HOUR)
        assert db.value("SELECT clock_timestamp()") < before
        proxy.open()
        assert vhost.get(queue, 40).body == b"2"
        db.sql("SELECT acemq.outbox_add('orders', 'k', '3', not_before => clock_timestamp() + interval '10 min')")
        db.sql("SELECT acemq.outbox_add('orders', 'k', '4')")
        assert vhost.get(queue).body == b"4"
        await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox") == 1, 10, what="only one waits",
                    ignoring=(psycopg2.OperationalError,))
        assert db.value("SELECT convert_from(body, 'UTF8') FROM acemq.outbox") == "3"
        assert vhost.count(queue) == 0


@pytest.mark.long_only
def test_set_back_in_the_middle_of_a_message(shifted, clock, broker):
    """The broker reads no more: the connection is given up after io_timeout, whatever the clock says by then."""
    with relaying(shifted, broker, io_timeout="5s") as (db, proxy, vhost, queue):
        stall = proxy.rule("to_broker", "body", 40, 0.5, "stall", who="relay")
        db.sql("SELECT acemq.outbox_add('orders', 'k', decode(repeat('00', 15000000), 'hex'))")
        stall.wait()
        clock.set(-HOUR)
        assert len(vhost.get(queue, 60).body) == 15_000_000


@pytest.mark.long_only
def test_a_transaction_that_is_open_for_an_hour(shifted, clock):
    """Also one that has only written and has no snapshot any more holds vacuum back."""
    look = "SELECT ok, detail FROM acemq.doctor() WHERE \"check\" = 'old snapshots'"
    with relaying_database(shifted, "held") as db, contextlib.closing(db.connect()) as session:
        if db.is_plain:  # without a relay, the check needs this
            db.sql(f"GRANT pg_read_all_stats TO {OWNER}")
        session.cursor().execute("SELECT acemq.outbox_add('orders', 'k', '1')")
        assert db.sql(look) == [(True, "no session has held vacuum back for five minutes, "
                                       "and no replication slot is over a million transactions behind")]
        clock.set(HOUR)
        ok, detail = db.sql(look)[0]
        assert not ok and f"process {session.get_backend_pid()} (client backend)" in detail


@pytest.mark.long_only
def test_the_clock_is_set_forward(shifted, clock):
    """What is on the wire has not waited for its confirm since then: no connection is given up, nothing sent again."""
    with FakeBroker() as fake, relaying_database(shifted, "ahead", url=fake.url()) as db:
        held = []
        fake.on_publish = lambda conn, message: held.append(message)
        conns = [fake.conn("relay"), fake.conn("scheduler")]
        await_until(lambda: conns[1].consumers, 10, what="the control queue is consumed")
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'relayed')")
        conns[1].deliver(ladder.schedule_headers(due=ladder.in_ms(0)), message_id="scheduled")
        await_until(lambda: len(held) == 2, 10, what="both are on the wire")
        clock.set(HOUR)
        time.sleep(2)  # several looks at what is on the wire
        assert all(conn.alive for conn in conns)
        for message in held:
            message.conn.ack(message.tag, channel=message.channel)
        await_until(lambda: db.status()["ladder_delivered"] == 1 and db.status()["published"] == 1, 10, what="both are done")
        assert sorted(fake.ids) == ["relayed", "scheduled"]
