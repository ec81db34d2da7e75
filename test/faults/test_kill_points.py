"""A worker that dies at every step between reading a row and deleting it, and between taking a scheduled message and acknowledging it.

By SIGKILL, which the server takes for a crash and restarts everything, or by an
ERROR, which ends the worker alone.  0 lost, 0 invented, at most a window of
copies, order kept within each key.
"""

import collections
import concurrent.futures
import contextlib
import itertools

import psycopg2
import pytest

import ladder
from checks import await_until, in_order
from kill_build import KillableCluster, names
from load import SETTINGS, Load, pending, worker_pid
from proxy import Proxy

pytestmark = pytest.mark.extension_only("only the extension's worker can be built with kill points")

PREFETCH = 50  # of the scheduler: the bound on its copies

# How a point is reached other than by messages that go out.
NEEDS_A_FAILURE = {"relay_failed", "relay_failure_written", "relay_failure_committed"}
RELAY_POINTS = [name for name in names() if name.startswith("relay_")]
SCHEDULER_POINTS = [name for name in names() if name.startswith("scheduler_")]
# In the middle of a window too.
LATER = ["relay_publishing:30", "relay_published:30", "relay_confirmed:30"]

_numbers = itertools.count(1)


@pytest.fixture(scope="module")
def killable():
    with KillableCluster() as server:
        yield server


@pytest.fixture(scope="module")
def make_killable(killable, broker):
    """
    A context manager of a database of that server, relaying through a proxy.  The
    relays of those made before are paused meanwhile: they would come to a kill point first.
    """
    others = []

    @contextlib.contextmanager
    def make():
        broker.ensure_running()
        vhost = broker.vhost()
        secret = killable.secret_file("broker-password", broker.password + "\n")
        with Proxy(broker.port) as proxy:
            settings = {**SETTINGS, "acemq.url": vhost.url(port=proxy.port), "acemq.password_file": secret}
            del settings["acemq.scheduler"]
            with contextlib.ExitStack() as stack:
                for other in others:
                    stack.enter_context(held_back(other))
                database = stack.enter_context(killable.database(f"killed{next(_numbers)}", settings))
                database.vhost, database.proxy = vhost, proxy
                others.append(database)
                stack.callback(others.remove, database)
                stack.callback(killable.go_on)  # DROP DATABASE would wait for whoever a failed test has left at a kill point
                yield database

    return make


@pytest.fixture(scope="module")
def shared(make_killable):
    """For what restarts everything anyway."""
    with make_killable() as database:
        yield database


@pytest.fixture
def database(request, make_killable, shared):
    """For an error: a fresh one, since a worker that ends in error often is started again less and less soon."""
    with contextlib.ExitStack() as opened:
        if request.getfixturevalue("way") == "kill":
            yield shared
        else:
            yield opened.enter_context(make_killable())


def await_death(db, point, way):
    """It has died there, and the server takes connections again."""
    server = db.cluster
    await_until(lambda: server.reached(point), 20, f"a worker comes to {point}")
    if way == "kill":
        await_until(lambda: "all server processes terminated" in server.log_since(server.mark), 20, "the server restarts")
    await_until(lambda: server.sql("SELECT 1"), 30, "the server takes connections", ignoring=(psycopg2.OperationalError,))
    server.disarm()
    db.close()
    assert server.log_since(server.mark).count("terminated by signal 9") == (1 if way == "kill" else 0)


def await_paused_at(db, point):
    """Its own worker: where another one waits there, the test shows nothing."""
    await_until(lambda: db.cluster.reached(point, worker_pid(db)), 20, f"the worker waits at {point}")


def arm(db, point, way):
    db.cluster.arm(point if way == "kill" else f"{point}{'' if ':' in point else ':1'}:error")


@contextlib.contextmanager
def held_back(db):
    """What is added meanwhile goes out afterwards: nobody is in the middle of a transaction when the worker dies."""
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    try:
        yield
    finally:
        with contextlib.suppress(psycopg2.OperationalError):  # the answer may be lost, its commit is not
            db.sql("SELECT acemq.relay_resume()")


def add_failing(db, exchange):
    return db.value("SELECT acemq.outbox_add(%s, 'k', '{}', ordering_key => 'failing')", (exchange,))


@pytest.mark.long_only(except_every=15)
@pytest.mark.parametrize("way", ["kill", "error"])
@pytest.mark.parametrize("point", RELAY_POINTS + LATER)
@pytest.mark.sampled
def test_the_relay_dies(database, point, way):
    db, exchange = database, f"orders{next(_numbers)}"
    queue = db.vhost.declare(f"events-{exchange}", exchange=exchange, binding="#")
    load = Load(db, exchange)
    failing = None
    with held_back(db):
        load.add(200)
        if point in NEEDS_A_FAILURE:
            db.vhost.declare_exchange(f"lonely-{exchange}")
            failing = add_failing(db, f"lonely-{exchange}")
        elif point == "relay_channel_closed":
            failing = add_failing(db, f"lonely-{exchange}")
        if point == "relay_lost":
            db.proxy.rule("to_worker", "basic.ack", 3, 0.0, "reset")
        arm(db, point, way)
    await_death(db, point, way)
    if way == "kill":
        load.failed_before = 0  # counters begin with the server
    check_relay(db, load, queue, failing, f"lonely-{exchange}")


def check_relay(db, load, queue, failing, lonely):
    """All of them are out, the one that cannot be is left with its attempts, and goes when it can."""
    with db.vhost.collect(queue) as collector:
        await_until(lambda: load.ledger.committed <= set(collector.ids), 30,
                    lambda: f"{len(set(collector.ids))} of {len(load.numbers)} came; {db.status()}")
        await_until(lambda: set(pending(db)) == ({failing} if failing else set()), 15, lambda: pending(db))
        await_until(lambda: db.vhost.count(queue) == 0, 10, "the queue is empty")
    load.check(collector.ids, losses=1)
    if failing is None:
        load.check_uncharged()
        return
    await_until(lambda: pending(db)[failing] >= 2, 15, "it is tried again")
    late = db.vhost.declare(f"late-{lonely}", exchange=lonely, binding="#")
    assert db.vhost.get(late, 15).properties.message_id == failing
    load.await_empty()


@pytest.mark.long_only
@pytest.mark.parametrize("way", ["kill", "error"])
@pytest.mark.parametrize("point", SCHEDULER_POINTS)
def test_the_scheduler_dies(database, point, way):
    """Messages that are due, one that goes around first, one that nobody takes and one that cannot be read."""
    db, exchange = database, f"due{next(_numbers)}"
    queue = db.vhost.declare(f"events-{exchange}", exchange=exchange, binding="order.#")
    ladder.await_consuming(db)
    db.cluster.configure(acemq__scheduler="off")
    try:
        await_until(lambda: db.status()["scheduler"] == "off", what="nobody consumes")
        messages = [{"exchange": exchange, "message_id": f"{exchange}-{n}", "seconds": 0} for n in range(60)]
        messages.insert(20, {"exchange": exchange, "message_id": f"{exchange}-hop", "seconds": 1.5})
        ladder.put_raw(db.vhost, ladder.header("not a schedule", b"S", "x"))
        if point == "scheduler_returned":
            ladder.put(db.vhost, exchange=exchange, routing_key="nobody", message_id=f"{exchange}-returned")
        ids = ladder.put_all(db.vhost, messages)
        arm(db, point, way)
    finally:
        db.cluster.configure(acemq__scheduler=None)
    await_death(db, point, way)
    with db.vhost.collect(queue) as collector:
        await_until(lambda: set(ids) <= set(collector.ids), 30, lambda: f"{len(set(collector.ids))} of {len(ids)}")
        await_until(lambda: db.vhost.count(ladder.DUE) == 0, 15, "the control queue is empty")
        await_until(lambda: db.vhost.count(queue) == 0, 10, "the queue is empty")
    copies = collections.Counter(collector.ids)
    assert set(copies) == set(ids)
    assert sum(copies.values()) - len(ids) <= PREFETCH
    # Dropped once or, if the worker died before the broker heard of it, twice.
    assert db.status()["ladder_malformed"] >= (1 if point == "scheduler_malformed" else 0)


def test_a_commit_after_the_snapshot(make_killable):
    """It is invisible to the reading that passes its id, and is read by the next one."""
    with make_killable() as db:
        queue = db.vhost.declare("events", exchange="orders", binding="#")
        with contextlib.closing(db.connect()) as late, late.cursor() as cursor:
            cursor.execute("SELECT acemq.outbox_add('orders', 'k', to_jsonb(n)) FROM generate_series(1, 4) n")
            with held_back(db):
                db.sql("SELECT acemq.outbox_add('orders', 'k', '5')")
                db.cluster.arm("relay_snapshot_taken:1:pause")
            await_paused_at(db, "relay_snapshot_taken")
            late.commit()
        db.cluster.disarm()
        db.cluster.go_on()
        assert {message.body for message in db.vhost.drain(queue, 5)} == {b"1", b"2", b"3", b"4", b"5"}


@pytest.mark.long_only
def test_a_plain_insert_after_the_snapshot(make_killable):
    """While the relay reads past the messages of an exchange that are held.  It is found by the next poll, as one is that came before."""
    with make_killable() as db:
        db.vhost.declare_exchange("lonely")
        for name in ("retry_delay", "retry_delay_max"):
            db.sql(f"ALTER DATABASE {db.name} SET acemq.{name} = '5 min'")
        db.restart_worker()
        queue = db.vhost.declare("events", exchange="orders", binding="#")
        for _ in range(3):
            db.sql("SELECT acemq.outbox_add('lonely', 'k', '0')")
        await_until(lambda: db.status()["held_by"], what="the first has failed")
        db.cluster.arm("relay_snapshot_taken:1:pause")  # a reload has the relay look
        await_paused_at(db, "relay_snapshot_taken")
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
        db.sql("INSERT INTO acemq.outbox (exchange, routing_key, body) VALUES ('orders', 'k', '2')")
        db.cluster.disarm()
        db.cluster.go_on()
        assert {message.body for message in db.vhost.drain(queue, 2, 20)} == {b"1", b"2"}


@pytest.mark.long_only
def test_more_keys_than_lanes(make_killable):
    """Messages to an exchange that is missing wait, those of a key in order; those of other keys do not wait with them."""
    with make_killable() as db:
        for name, value in {"max_attempts": "1000000", "io_timeout": "30s", "confirm_timeout": "60s"}.items():
            db.sql(f"ALTER DATABASE {db.name} SET acemq.{name} = '{value}'")
        db.restart_worker()
        queue = db.vhost.declare("events", exchange="orders", binding="#")
        db.sql("SELECT acemq.outbox_add('missing', 'k', to_jsonb(n), ordering_key => 'key-' || n % 1000) FROM generate_series(0, 2999) n")
        behind = db.value("SELECT acemq.outbox_add('orders', 'k', '1', ordering_key => 'key-900')")
        for number in range(5):
            others = {db.value("SELECT acemq.outbox_add('orders', 'k', '1', ordering_key => %s)", (f"own-{number}-{n % 7}",))
                      for n in range(20)}
            assert {message.properties.message_id for message in db.vhost.drain(queue, 20, 60)} == others
        late = db.vhost.declare("late", exchange="missing", binding="#")
        for first in range(3000, 6000, 500):
            db.sql("SELECT acemq.outbox_add('missing', 'k', to_jsonb(n), ordering_key => 'key-' || n %% 1000) FROM generate_series(%s, %s) n",
                   (first, first + 499))
        numbers = [int(message.body) for message in db.vhost.drain(late, 6000, 180)]
        assert sorted(numbers) == list(range(6000))
        for key in range(1000):
            in_order([number for number in numbers if number % 1000 == key])
        assert db.vhost.get(queue, 15).properties.message_id == behind


def test_a_failure_that_is_not_in_the_table_yet(make_killable):
    """A sweep that begins then hears of it, and does not wait for what else it waits for."""
    with make_killable() as db, contextlib.closing(db.connect()) as locker, locker.cursor() as cursor:
        db.vhost.declare_exchange("lonely")
        for name in ("retry_delay", "retry_delay_max"):
            db.sql(f"ALTER DATABASE {db.name} SET acemq.{name} = '5 min'")  # a second failure would be heard of
        db.restart_worker()
        with held_back(db):
            locked = db.value("SELECT acemq.outbox_add('other', 'k', '1')")
            failing = db.value("SELECT acemq.outbox_add('lonely', 'k', '2')")
            cursor.execute("SELECT 1 FROM acemq.outbox WHERE message_id = %s FOR UPDATE", (locked,))
            db.cluster.arm("relay_failed:1:pause")
        await_paused_at(db, "relay_failed")
        db.cluster.disarm()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            sweep = pool.submit(sweep_alone, db)
            await_until(lambda: db.sql("SELECT 1 FROM pg_stat_activity WHERE query LIKE '%outbox_sweep(''40 s''%' AND pid <> pg_backend_pid()"
                                       " AND wait_event_type = 'Extension'"), 15, "the sweep waits")
            db.cluster.go_on()
            with pytest.raises(psycopg2.Error, match=failing) as refused:
                sweep.result(60)
        assert refused.value.pgcode == "AQ005"
        locker.rollback()


def sweep_alone(db):
    with contextlib.closing(db.connect(autocommit=True)) as session, session.cursor() as cursor:
        cursor.execute("SELECT acemq.outbox_sweep('40 s')")


@pytest.mark.long_only
def test_a_lease_after_the_snapshot(make_killable):
    """The snapshot shows the row as nobody's; it is the other relay's by then, and is not sent by us as well."""
    with make_killable() as db:
        queue = db.vhost.declare("events", exchange="orders", binding="#")
        with contextlib.closing(db.connect()) as other, other.cursor() as cursor:
            with held_back(db):
                leased = db.value("SELECT acemq.outbox_add('orders', 'leased', '1')")
                cursor.execute("SELECT message_id FROM acemq.outbox_claim(1, '1 h', 'me')")
                assert cursor.fetchall() == [(leased,)]
                db.cluster.arm("relay_snapshot_taken:1:pause")
            await_paused_at(db, "relay_snapshot_taken")
            other.commit()
        db.cluster.disarm()
        db.cluster.go_on()
        db.vhost.declare("others", exchange="others", binding="#")
        db.sql("SELECT acemq.outbox_add('others', 'k', '2')")
        assert db.vhost.get("others").body == b"2"
        # The other row went out by a later turn, and is in its queue before it is confirmed and deleted.
        await_until(lambda: db.sql("SELECT message_id, leased_by FROM acemq.outbox_pending") == [(leased, "me")], what="the other row is gone")
        assert db.vhost.count(queue) == 0
