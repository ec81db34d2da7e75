"""Traffic with ordering keys, against the same traffic without them.

For acemq-relay the database and the broker are 5 ms away, and for the extension the broker is.
"""

import contextlib
import functools
import itertools
import os
import select
import socket
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import pika

import consume
import distance
import endpoints
import relay
from cluster import Database
from figures import figure
from managed import plain_database
from pgbench import alternate
from stage import BODY, EXCHANGE, QUEUE, ROUTING_KEY, Stage, json_body

type Figures = Iterator[dict[str, Any]]
type Keys = Iterable[str | None]
type Shape = Callable[[], Keys]
type Way = dict[str, str]

DISTANCE_MS = 5
HOT_MESSAGES = 1_500

SCHEMA = """
CREATE FUNCTION slow_batch(messages acemq.message[]) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN PERFORM handle_many(messages), pg_sleep(0.005 * cardinality(messages)); END $$;
CREATE FUNCTION slow(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO effects (payload) VALUES (m.headers -> 'ordering-key');
    PERFORM pg_sleep(0.02);
END $$;
CREATE FUNCTION brisk(m acemq.message) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN PERFORM handle(m), pg_sleep(0.003); END $$;
"""


def no_key() -> Keys:
    return itertools.repeat(None)


def one_key() -> Keys:
    return itertools.repeat("hot")


def ten_keys() -> Keys:
    return (f"key {n % 10}" for n in itertools.count())


def bursts() -> Keys:
    """Three to five events of each order in a row."""
    return (f"order {order}" for order in itertools.count() for _ in range(3 + order % 3))


def tenant() -> Keys:
    """One key has a third of the messages."""
    return ("tenant" if n % 3 == 0 else f"key {n}" for n in itertools.count())


def fill(stage: Stage, keys: Keys, count: int) -> None:
    stage.fresh_queue("quorum")
    body = json_body(BODY).encode()
    with stage.vhost.channel() as channel:
        channel.tx_select()
        for key in itertools.islice(keys, count):
            channel.basic_publish(EXCHANGE, ROUTING_KEY, body, pika.BasicProperties(
                "application/json", headers={"ordering-key": key} if key else None, message_id=str(uuid.uuid4()),
                delivery_mode=2))
        channel.tx_commit()


@contextlib.contextmanager
def installs(stage: Stage) -> Iterator[dict[str, tuple[Database, Way]]]:
    """By its name, a database of each install with eight handler processes, and the variables of its relay."""
    with distance.route(stage, DISTANCE_MS) as far, \
            stage.database("keyed", acemq__url=stage.vhost.url(port=far.client["port"]),
                           acemq__max_handlers=8) as extension, \
            plain_database(stage.cluster, "plain_keyed") as plain:
        plain.is_plain = True
        for database in extension, plain:
            database.sql(consume.SCHEMA + SCHEMA)
        yield {"Extension": (extension, {}), "Plain install": (plain, far.program | {"ACEMQ_MAX_HANDLERS": "8"})}


def handler_rate(stage: Stage, database: Database, way: Way, concurrency: int, handler: str, shape: Shape,
                 count: int) -> float:
    consume.empty_tables(database)
    fill(stage, shape(), count)
    with consume.consumer(stage, database, QUEUE, handler, {"concurrency": concurrency}, **way):
        consume.await_effects(database, count)
    return consume.rate(database)


def endpoint_rate(stage: Stage, database: Database, way: Way, shape: Shape, count: int) -> float:
    """The route takes 1 ms.  More messages follow those that count, so that their keys stay mixed to the end."""
    database.sql("TRUNCATE acemq.idempotency")
    fill(stage, shape(), count + 100)
    with socket.create_server(("127.0.0.1", 0)) as listener, \
            endpoints.started([sys.executable, str(endpoints.ROUTE), str(listener.fileno()), str(count)],
                              stdout=subprocess.PIPE, pass_fds=[listener.fileno()],
                              env={**os.environ, "ROUTE_SECONDS": "0.001"}) as route, \
            consume.consumer(stage, database, QUEUE, "acemq.endpoint", ACEMQ_ENDPOINT_SECRET=endpoints.SECRET,
                             ACEMQ_ENDPOINT_URL=f"http://127.0.0.1:{listener.getsockname()[1]}/", **way):
        assert route.stdout is not None and select.select([route.stdout], [], [], 120)[0], "messages are missing"
        return float(route.stdout.readline())


def endpoint(stage: Stage) -> Figures:
    shapes = {"no key": (no_key, 1_500), "bursts": (bursts, 1_500), "ten keys": (ten_keys, 1_500),
              "a large tenant": (tenant, 1_500), "one key": (one_key, 400)}
    with installs(stage) as databases:
        runs = alternate(stage.rounds, {
            name: functools.partial(endpoint_rate, stage, *databases["Plain install"], shape, stage.size(count))
            for name, (shape, count) in shapes.items()})
    for name, rates in runs.items():
        yield figure(f"Plain install: An endpoint, {name}", "messages/s", rates,
                     *([runs["no key"]] if name != "no key" else []))


def batches(stage: Stage) -> Figures:
    shapes = {"no key": no_key, "bursts": bursts, "ten keys": ten_keys}
    with installs(stage) as databases:
        for install, (database, way) in databases.items():
            runs = alternate(stage.rounds, {
                name: functools.partial(handler_rate, stage, database, way, 4, "slow_batch", shape, stage.size(6_000))
                for name, shape in shapes.items()})
            for name, rates in runs.items():
                yield figure(f"{install}: Batches, {name}", "messages/s", rates,
                             *([runs["no key"]] if name != "no key" else []))


def wait_behind_hot_key(stage: Stage, database: Database, way: Way) -> float:
    """From the first effect of the hot key to the last one of the twenty keys behind it."""
    others = [f"key {n}" for n in range(20)]
    handled = """SELECT count(*) FROM effects WHERE payload <> '"hot"'"""
    consume.empty_tables(database)
    fill(stage, ["hot"] * HOT_MESSAGES + others, HOT_MESSAGES + len(others))
    with consume.consumer(stage, database, QUEUE, "slow", {"concurrency": 8}, **way):
        consume.await_count(database, handled, len(others))
    return database.value("""SELECT extract(epoch FROM max(at) FILTER (WHERE payload <> '"hot"') - min(at))::float8
                             FROM effects""")


def hot_key(stage: Stage) -> Figures:
    with installs(stage) as databases:
        for install, (database, way) in databases.items():
            rate = functools.partial(handler_rate, stage, database, way, 8)
            runs = alternate(stage.rounds, {
                "wait": functools.partial(wait_behind_hot_key, stage, database, way),
                "no key": functools.partial(rate, "handle", no_key, stage.size(12_000)),
                "quick": functools.partial(rate, "handle", one_key, stage.size(12_000)),
                "brisk": functools.partial(rate, "brisk", one_key, stage.size(2_000))})
            yield figure(f"{install}: The wait behind 1,500 messages of one key", "s", runs["wait"])
            yield figure(f"{install}: A quick handler, one key", "messages/s", runs["quick"], runs["no key"])
            yield figure(f"{install}: A handler of 3 ms, one key", "messages/s", runs["brisk"])


def sending(stage: Stage) -> Figures:
    count = stage.size(600)
    with installs(stage) as databases:
        plain, way = databases["Plain install"]
        runs = alternate(stage.rounds, {
            "Extension": functools.partial(relay.built_in_rate, stage, databases["Extension"][0], count, "key"),
            "Plain install": functools.partial(relay.program_rate, stage, plain, count, "key", **way)})
    for install, rates in runs.items():
        yield figure(f"{install}: Send one ordering key at 5 ms", "messages/s", rates)
