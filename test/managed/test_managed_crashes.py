"""acemq-relay parks a message whose backend is killed again and again, but none that only meets outages."""

import contextlib
import json
import os
import signal

import pytest

import processes
from cluster import Cluster
from consuming import await_consumer, handler, publish_numbers
from managed import OWNER, Relay, plain_database
from pooler import PgBouncer
from receiving import await_numbers, eventually

long_only = pytest.mark.long_only
MOST_CRASHES = 5


@contextlib.contextmanager
def sleeping_consumer(vhost, **settings):
    """Its handler sleeps until the table `wake` has a row.  The server is its own."""
    vhost.declare("q")
    with Cluster({"fsync": "off", **settings}, preload=None) as cluster, plain_database(cluster, "crashing") as db:
        db.vhost = vhost
        db.sql("CREATE TABLE wake (); GRANT SELECT ON wake TO PUBLIC")
        function = handler(db, "PERFORM pg_sleep(99) WHERE NOT EXISTS (TABLE public.wake);")
        db.sql("SELECT acemq.consumer_define('q', 'q', %s, %s)",
               (function, json.dumps({"timeout": "2 min", "run_as": OWNER})))
        publish_numbers(db, [1])
        yield db


def await_next_call(db, previous):
    """The process id of its backend."""
    query = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND pid <> %s"
    return eventually(lambda: db.cluster.sql(query, (previous,)))[0][0]


def assert_outlasts(db, outage):
    backend = 0
    for _ in range(MOST_CRASHES + 1):
        backend = await_next_call(db, backend)
        outage(backend)
    backend = await_next_call(db, backend)
    eventually(lambda: db.sql("INSERT INTO wake DEFAULT VALUES RETURNING 1"))
    db.cluster.sql("SELECT pg_terminate_backend(%s)", (backend,))
    assert await_numbers(db, 1) == [1]
    await_consumer(db, parked=0, retried=0, acked=1)


def assert_is_parked(db, after_kill=lambda: None):
    backend = 0
    for _ in range(MOST_CRASHES):
        backend = await_next_call(db, backend)
        os.kill(backend, signal.SIGKILL)
        after_kill()
    parked = eventually(lambda: db.cluster.sql("SELECT kind, message_id FROM acemq.dead_letters", dbname=db.name))
    assert parked == [("parked", "m1")]


@contextlib.contextmanager
def pooled_relay(db):
    with contextlib.closing(PgBouncer(db.cluster, db.cluster.sockets, OWNER)) as pooler:
        pooler.restart()
        with Relay(db, db.vhost, PGUSER=OWNER, **pooler.environment()):
            yield pooler


def test_a_message_whose_backend_is_killed_is_parked(vhost):
    with sleeping_consumer(vhost) as db, Relay(db, vhost, PGUSER=OWNER):
        assert_is_parked(db)


@long_only
def test_it_is_parked_behind_a_pooler(vhost):
    with sleeping_consumer(vhost) as db, pooled_relay(db):
        assert_is_parked(db)


@long_only
def test_it_is_parked_if_a_supervisor_restarts_the_server(vhost):
    def start_again():
        db.cluster.process.wait(60)
        db.cluster.start()

    with sleeping_consumer(vhost, restart_after_crash="off") as db, Relay(db, vhost, PGUSER=OWNER):
        assert_is_parked(db, start_again)


def restart(db, backend):
    db.cluster.restart("fast")


def stop_immediately(db, backend):
    db.cluster.restart("immediate")


def lose_the_machine(db, backend):
    """No process can say goodbye, as in a failover."""
    db.cluster.process.send_signal(signal.SIGSTOP)
    for pid in processes.children_of(db.cluster.process.pid):
        os.kill(pid, signal.SIGKILL)
    db.cluster.process.kill()
    db.cluster.process.wait()
    eventually(lambda: not os.path.exists(f"/proc/{backend}/fd/0"))
    db.cluster.start()


def crash_another_process(db, backend):
    os.kill(db.cluster.backends("checkpointer")[0], signal.SIGKILL)


def end_all_sessions(db, backend):
    db.cluster.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'acemq%'")


@pytest.mark.parametrize("outage", [restart, *(pytest.param(outage, marks=long_only) for outage in (
    stop_immediately, lose_the_machine, crash_another_process, end_all_sessions))])
def test_outages_park_nothing(vhost, outage):
    with sleeping_consumer(vhost) as db, Relay(db, vhost, PGUSER=OWNER):
        assert_outlasts(db, lambda backend: outage(db, backend))


@long_only
def test_restarts_of_a_pooler_park_nothing(vhost):
    def restart_pooler(backend):
        pooler.restart()
        db.cluster.sql("SELECT pg_terminate_backend(%s, 60000)", (backend,))  # it would sleep on, and hold the key

    with sleeping_consumer(vhost) as db, pooled_relay(db) as pooler:
        assert_outlasts(db, restart_pooler)


@long_only
def test_the_relay_stops_while_the_server_is_down(vhost):
    with sleeping_consumer(vhost) as db:
        with Relay(db, vhost, PGUSER=OWNER) as relay:
            await_next_call(db, 0)
            db.cluster.stop()
            relay.await_log("database: ")
            assert relay.stop() == 0
        db.cluster.start()
        assert vhost.count("q") == 1
