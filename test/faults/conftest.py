"""Fixtures of the fault tests.

    unharmed   of every test: the postmaster that was there before is there afterwards, and no process has crashed
    faked      a database that relays to a scripted broker (db.fake)
    proxied    a database that relays to the real broker through a proxy (db.proxy, db.vhost, db.queue)

Both relay with short timeouts and without the scheduler, and are shared by the
tests of a file: each test finds an empty outbox, a new worker and a broker that
behaves.  A test that changes settings of the database makes its own with
make_database.
"""

import itertools

import psycopg2
import pytest

from checks import await_until
from fake_broker import FakeBroker
from load import SETTINGS
from managed import relaying_database
from proxy import Proxy
from sharing import once_per_install  # noqa: F401

_numbers = itertools.count(1)


@pytest.fixture(autouse=True)
def unharmed(request):
    """Whatever is done to the worker's connections: the server does not restart because of us."""
    if "install_cluster" not in request.fixturenames:
        yield
        return
    server = request.getfixturevalue("install_cluster")
    server.ensure_running()
    started, mark = server.sql("SELECT pg_postmaster_start_time()"), server.log_mark()
    process = server.process
    yield
    await_until(lambda: server.sql("SELECT 1"), 30, "the server takes connections",
                ignoring=(psycopg2.OperationalError,))
    said = server.log_since(mark)
    assert "terminated by signal" not in said and "PANIC" not in said and "TRAP" not in said
    if server.process is process:  # else the test itself has stopped it
        assert server.sql("SELECT pg_postmaster_start_time()") == started
        assert "reinitializing" not in said


@pytest.fixture
def make_database(install_cluster):
    """Function of settings: a context manager of a fresh database with those of above, and these."""

    def make(settings, vhost=None):
        install_cluster.ensure_running()
        return relaying_database(install_cluster, f"fault{next(_numbers)}", vhost, **{**SETTINGS, **settings})

    return make


def await_connected(database, connections):
    """Also when a busy machine has cost the first attempt one of the short timeouts."""
    database.await_state("idle", "relaying")
    await_until(lambda: connections() == 1, 15, "no other connection is left")


@pytest.fixture
def shared_fake(once_per_install, make_database):
    def make():
        with FakeBroker() as fake, make_database({"acemq.url": fake.url()}) as database:
            database.fake = fake
            yield database

    return once_per_install(make)


@pytest.fixture
def faked(shared_fake):
    database = shared_fake
    database.cluster.ensure_running()
    database.fake.begin_again()
    database.restart_worker()
    await_connected(database, lambda: len(database.fake.conns))
    database.fake.accepted = 1
    yield database
    database.fake.behave()
    database.sql("DELETE FROM acemq.outbox")


@pytest.fixture
def shared_proxy(once_per_install, broker, make_database):
    def make():
        broker.ensure_running()
        vhost = broker.vhost()
        with Proxy(broker.port) as proxy, make_database({"acemq.url": vhost.url(port=proxy.port)}, vhost) as database:
            database.proxy = proxy
            yield database

    return once_per_install(make)


@pytest.fixture
def proxied(shared_proxy):
    database = shared_proxy
    database.cluster.ensure_running()
    database.vhost.broker.ensure_running()
    database.proxy.begin_again()
    database.queue = database.vhost.declare(f"events{next(_numbers)}", exchange="orders", binding="#")
    database.restart_worker()
    await_connected(database, lambda: len(database.proxy.links))
    yield database
    database.proxy.begin_again()
    database.vhost.delete(database.queue)
    database.sql("DELETE FROM acemq.outbox")


@pytest.fixture
def scheduling(once_per_install, make_database):
    def make():
        with FakeBroker() as fake, make_database({"acemq.url": fake.url(), "acemq.scheduler": "on"}) as database:
            database.fake = fake
            yield database

    return once_per_install(make)
