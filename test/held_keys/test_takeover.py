"""Under the default order a successor waits only so long for the messages that another relay holds.

So a relay that may have lost its lease must return them before that, whatever it is waiting for.
"""

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator

import pytest

import endpoint_app
from cluster import Database
from consuming import await_consumer, await_effects, await_lock_wait, effects, handler, publish_all
from endpoint_app import ACCEPTED, ROLE, App
from managed import Relay
from proxy import Tunnel
from receiving import eventually

pytestmark = pytest.mark.both_installs

NAMES = [f"a{n}" for n in range(40)]
OPTIONS = {"concurrency": 1, "prefetch": 20, "timeout": "2 min"}
HOLDER = "SELECT process FROM acemq.consumer_lease"


def relay(db: Database, app: App, **environment: str) -> Relay:
    """Its lease lasts for two seconds, and it then waits ten for other clients of a queue."""
    return endpoint_app.endpoint_relay(db, app, ACEMQ_HEARTBEAT="2s", **environment)


def relay_behind(tunnel: Tunnel, db: Database, app: App) -> Relay:
    """It knows two hosts, and so needs twice the connect_timeout to find both silent."""
    process = relay(db, app, PGHOST="127.0.0.1,127.0.0.1", PGPORT=str(tunnel.port), PGPASSWORD="secret")
    db.sql(f"ALTER ROLE {ROLE} PASSWORD 'secret'")
    return process


def publish(db: Database) -> None:
    publish_all(db, [({}, {"message_id": name, "headers": {"ordering-key": "a"}}) for name in NAMES])


@contextlib.contextmanager
def running_request(db: Database, app: App) -> Iterator[None]:
    """During this block the endpoint is busy with the third message, and the relay has a full prefetch."""
    has_begun, may_end = threading.Event(), threading.Event()

    def handle(message: dict) -> endpoint_app.Answer:
        if message["id"] == "a2" and not has_begun.is_set():
            has_begun.set()
            may_end.wait(120)
        return ACCEPTED

    app.handle = handle
    endpoint_app.define(db, **OPTIONS)
    publish(db)
    try:
        eventually(lambda: has_begun.is_set() and db.vhost.count("q") == len(NAMES) - 2 - OPTIONS["prefetch"])
        yield
    finally:
        may_end.set()


def first_acceptances(app: App, count: int) -> list[str]:
    def accepted() -> list[str]:
        return list(dict.fromkeys(message["id"] for message in list(app.accepted)))

    eventually(lambda: len(accepted()) >= count)
    return accepted()[:count]


@contextlib.contextmanager
def stalled(tunnel: Tunnel) -> Iterator[None]:
    pipes = [pipe for link in tunnel.links for pipe in link.pipes]
    for pipe in pipes:
        pipe.stall()
    yield
    for pipe in pipes:
        pipe.resume()


def silence_calls(tunnel: Tunnel) -> None:
    tunnel.silent = True
    tunnel.vanish()


def silence_logins(tunnel: Tunnel) -> None:
    tunnel.silent = True
    tunnel.end_links()


def refuse_logins(tunnel: Tunnel) -> None:
    tunnel.shut()
    tunnel.end_links()


@pytest.mark.parametrize("cut_off", [silence_calls, pytest.param(silence_logins, marks=pytest.mark.long_only),
                                     pytest.param(refuse_logins, marks=pytest.mark.long_only)])
def test_a_relay_without_its_database_returns_its_messages_in_time(
        db: Database, cut_off: Callable[[Tunnel], None]) -> None:
    with App() as app, Tunnel(db.cluster.port) as tunnel, relay_behind(tunnel, db, app), running_request(db, app):
        cut_off(tunnel)
        with relay(db, app):
            assert first_acceptances(app, 10) == NAMES[:10]


@pytest.mark.long_only
def test_a_relay_that_learns_of_its_successor_does_not_wait_for_a_slow_call(db: Database) -> None:
    with App() as app, Tunnel(db.cluster.port) as tunnel, relay_behind(tunnel, db, app), running_request(db, app):
        first = db.value(HOLDER)
        with relay(db, app):
            with stalled(tunnel):
                eventually(lambda: db.value(HOLDER) != first)
            assert first_acceptances(app, 10) == NAMES[:10]


@pytest.mark.long_only
@pytest.mark.plain_only("the extension's handlers do not connect")
def test_a_sql_handler_keeps_its_order_and_the_first_relay_serves_again(db: Database) -> None:
    db.vhost.declare("q")
    function = handler(db, "IF m.id = 'a2' THEN PERFORM pg_advisory_xact_lock(1); END IF;")
    with App() as app, Tunnel(db.cluster.port) as tunnel, relay_behind(tunnel, db, app):
        db.sql("SELECT pg_advisory_lock(1)")
        db.sql("SELECT acemq.consumer_define('q', 'q', %s, %s)", (function, json.dumps(OPTIONS | {"run_as": ROLE})))
        publish(db)
        await_lock_wait(db)
        silence_calls(tunnel)
        db.sql("SELECT pg_advisory_unlock(1)")
        with relay(db, app) as successor:
            await_effects(db, 10)
            assert [effect["id"] for effect in effects(db)][:10] == NAMES[:10]
            successor.stop()
        tunnel.begin_again()
        publish_all(db, [({}, {"message_id": "last", "headers": {"ordering-key": "a"}})])
        assert [effect["id"] for effect in await_effects(db, len(NAMES) + 1)] == [*NAMES, "last"]


@pytest.mark.long_only
def test_a_short_stall_and_a_slow_call_return_nothing(db: Database) -> None:
    with App() as app, Tunnel(db.cluster.port) as tunnel, relay_behind(tunnel, db, app) as process:
        with running_request(db, app):
            with stalled(tunnel):
                time.sleep(3)  # longer than the lease
            time.sleep(10)  # as long as a successor would wait
        assert first_acceptances(app, len(NAMES)) == NAMES
        await_consumer(db, in_flight=0)
        assert not any(request.message["redelivered"] for request in app.posts())
        assert "could not renew the lease" not in process.logged()
