"""Fixtures for every test that needs servers.

    cluster   one PostgreSQL cluster for the session, extension preloaded
    broker    one RabbitMQ node for the session
    db        a fresh database on either install, relaying to a virtual host
              of its own (db.vhost); both servers are healthy when it is handed out

lib/sizes.py selects the tests of a run, and lib/install_rule.py runs each on both installs.

A test that needs servers with other settings makes its own with the context
managers Cluster(...) and Broker(...), and requests the fixture `install`.
"""

import gc
import itertools
import os
import signal
import sys
import threading

import pytest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "lib"))

import processes  # noqa: E402
from cluster import Cluster  # noqa: E402
from rabbit import Broker  # noqa: E402

pytest_plugins = ["progress", "repeats", "sizes", "hangs", "install_rule", "installs", "either_relay"]

_numbers = itertools.count(1)
_sessions_servers = []


def pytest_configure(config):
    # dev/demo shares lib/rabbit.py, and the system's pika has no other kind of blocking connection.
    config.addinivalue_line("filterwarnings", "ignore:BlockingConnection is deprecated")
    # A termination request must run the fixtures' ends, as Ctrl-C does.
    # xdist sometimes runs a worker in another thread, which cannot set handlers.
    if threading.current_thread() is threading.main_thread():
        for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
            signal.signal(number, signal.default_int_handler)
    if not config.getoption("--long"):
        processes.keep_data_in_memory()


@pytest.hookimpl(hookwrapper=True)
def pytest_collection():
    """Each worker collects thousands of cases and keeps them, so searching them for garbage only costs time."""
    gc.disable()
    yield
    gc.freeze()
    gc.enable()


@pytest.fixture(scope="session")
def cluster(long_run):
    with Cluster(use_templates=not long_run) as server:
        _sessions_servers.append(server)
        yield server


@pytest.fixture(scope="session")
def broker(long_run):
    with Broker(one_core=not long_run) as server:
        _sessions_servers.append(server)
        yield server


@pytest.fixture
def relay_settings(cluster, broker):
    """Function of a virtual host: the settings that make a database relay to it."""

    def settings(vhost):
        secret = cluster.secret_file("broker-password", broker.password + "\n")
        return {"acemq.url": vhost.url(), "acemq.password_file": secret}

    return settings


@pytest.fixture
def db(request, install, cluster, broker, relay_settings):
    if install == "plain":
        yield request.getfixturevalue("plain_db")
        return
    cluster.ensure_running()
    broker.ensure_running()
    vhost = broker.vhost()
    with cluster.database(f"test{next(_numbers)}", relay_settings(vhost)) as database:
        database.vhost = vhost
        yield database
    broker.delete_vhost(vhost)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item, nextitem):
    """Remember where the logs stood when the test began."""
    item.log_marks = [(server, os.path.getsize(server.log)) for server in _sessions_servers]
    yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """A failure shows what the servers logged meanwhile."""
    report = (yield).get_result()
    if not report.failed:
        return
    marks = dict(item.log_marks)
    for server in _sessions_servers:
        with open(server.log, encoding="utf-8", errors="replace") as log:
            log.seek(marks.get(server, 0))
            report.sections.append((f"log of {type(server).__name__.lower()}", log.read()[-6000:]))
