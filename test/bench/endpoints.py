"""Endpoints, beside mq-bridge, which posts the bare payloads of a queue and has no database, signature or keys."""

import base64
import contextlib
import functools
import json
import os
import pathlib
import select
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

import distance
import pins
from cluster import Database
from figures import figure
from managed import Relay, plain_database
from pgbench import alternate
from stage import EXCHANGE, QUEUE, Stage

BRIDGE = "mq-bridge==1.2.0"
RUN_BRIDGE = "import json, sys, mq_bridge; mq_bridge.Route.from_config(json.loads(sys.argv[1])).run()"
ROUTE = pathlib.Path(__file__).with_name("endpoint_route.py")
SECRET = base64.b64encode(bytes(32)).decode()

# Starts what posts to a URL, with so many calls at a time and these variables of acemq-relay.
Poster = Callable[[Stage, Database, str, int, dict[str, str]], contextlib.AbstractContextManager[Any]]


@contextlib.contextmanager
def started(argv: list[str], **options: Any) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(argv, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def bridge(stage: Stage, database: Database, url: str, calls: int, way: dict[str, str]) -> Iterator[None]:
    library = pins.install("mq-bridge", [], f"{sys.executable} -m pip install --no-deps --target . {BRIDGE}", {})
    broker = way.get("ACEMQ_URL", stage.vhost.url(password=stage.broker.password))
    route = {"input": {"amqp": {"url": broker, "queue": QUEUE, "no_declare_queue": True,
                                "prefetch_count": 100 * calls}},
             "output": {"http": {"url": url}}, "batch_size": 1, "concurrency": calls}
    with started([sys.executable, "-c", RUN_BRIDGE, json.dumps(route)], cwd=library.directory):
        yield


@contextlib.contextmanager
def endpoint(stage: Stage, database: Database, url: str, calls: int, way: dict[str, str]) -> Iterator[None]:
    database.sql("SELECT acemq.consumer_define('bench', %s, 'acemq.endpoint', %s)",
                 (QUEUE, json.dumps({"concurrency": calls})))
    with Relay(database, stage.vhost, command="consume", PGUSER="postgres", ACEMQ_ENDPOINT_URL=url,
               ACEMQ_ENDPOINT_SECRET=SECRET, **way):
        yield


def rate(stage: Stage, database: Database, poster: Poster, count: int, calls: int, way: dict[str, str]) -> float:
    """If the database is a network away, the route is Django's."""
    database.sql("TRUNCATE acemq.idempotency, acemq.outbox, received")
    stage.vhost.delete(QUEUE)
    stage.vhost.declare(QUEUE, exchange=EXCHANGE)
    stage.baseline("publish", count=count, window=1000)
    stage.await_quiet()
    address = [way["PGHOST"], str(database.cluster.port), database.name] if way else []
    with socket.create_server(("127.0.0.1", 0)) as listener, \
            started([sys.executable, str(ROUTE), str(listener.fileno()), str(count), *address], stdout=subprocess.PIPE,
                    pass_fds=[listener.fileno()], env={**os.environ, "DJANGO_ALLOW_ASYNC_UNSAFE": "1"}) as route, \
            poster(stage, database, f"http://127.0.0.1:{listener.getsockname()[1]}/", calls, way):
        assert route.stdout is not None and select.select([route.stdout], [], [], 60)[0], "messages are missing"
        return float(route.stdout.readline())


def measure(stage: Stage) -> Iterator[dict[str, Any]]:
    with plain_database(stage.cluster, "endpoints") as database, distance.route(stage, 1) as near:
        database.sql("CREATE TABLE received (key text PRIMARY KEY, bytes integer)")
        cases = {"A Django route at 1 ms, one call at a time": (200, 1, near.program),
                 "An empty route, one call at a time": (8_000, 1, {}),
                 "An empty route, 32 calls at a time": (16_000, 32, {})}
        for name, (count, calls, way) in cases.items():
            sides = {poster: functools.partial(rate, stage, database, poster, stage.size(count), calls, way)
                     for poster in (endpoint, bridge)}
            rates = alternate(stage.rounds, sides)
            yield figure(name, "messages/s", rates[endpoint], rates[bridge])
