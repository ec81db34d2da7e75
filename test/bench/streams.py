"""Stream readers, against a queue's consumer of one process.  All readers of a part read one stream."""

import contextlib
import functools
import json
import time
from collections.abc import Iterator
from typing import Any

import consume
import distance
import endpoints
from checks import await_until
from cluster import Database
from figures import figure
from managed import Relay, plain_database
from pgbench import alternate
from stage import EXCHANGE, MB, MemoryWatch, Stage

type Figures = Iterator[dict[str, Any]]
type Options = dict[str, object]

STREAM = "history"
READER: Options = {"stream_offset": "first"}

# Each with its number of messages, its handler and its options.
CASES = {"single messages": (4_000, "handle", consume.GUIDE),
         "`batch_size` 100": (12_000, "handle", consume.SHARED),
         "arrays of 500": (24_000, "handle_many", consume.BATCHES)}


@contextlib.contextmanager
def stream(stage: Stage, count: int) -> Iterator[None]:
    stage.vhost.declare(STREAM, exchange=EXCHANGE, binding=STREAM, x_queue_type="stream")
    stage.baseline("publish", routing_key=STREAM, count=count, window=5_000)
    try:
        yield
    finally:
        stage.vhost.delete(STREAM)


def reader(stage: Stage, database: Database, count: int, handler: str, options: Options, **way: str) -> consume.Side:
    def run(_: str) -> float:
        consume.empty_tables(database)
        with consume.consumer(stage, database, STREAM, handler, options | READER, **way):
            consume.await_effects(database, count)
        return consume.rate(database, f"SELECT at FROM effects WHERE id <= {count}")

    return consume.Side(0, run)


def against_queues(stage: Stage, database: Database, place: str, **way: str) -> Figures:
    sides = {}
    for number, (count, handler, options) in enumerate(CASES.values()):
        sides[f"queue{number}"] = consume.ours(stage, database, stage.size(count), handler, options, **way)
        sides[f"reader{number}"] = reader(stage, database, stage.size(count), handler, options, **way)
    with stream(stage, stage.size(max(count for count, _, _ in CASES.values()))):
        runs = consume.compare(stage, sides)
    for number, case in enumerate(CASES):
        yield figure(f"{place}, {case}", "messages/s", runs[f"reader{number}"], runs[f"queue{number}"])


def near(stage: Stage) -> Figures:
    with consume.databases(stage) as (extension, plain):
        yield from against_queues(stage, extension, "Extension: A reader")
        yield from against_queues(stage, plain, "Plain install: A reader")


def far(stage: Stage) -> Figures:
    with distance.slow_commits(stage) as database, distance.route(stage, 5) as way:
        yield from against_queues(stage, database, "Plain install: A reader at 5 ms", **way.program)


def await_position(database: Database, offset: int) -> tuple[float, int]:
    """The time at which the reader was first seen there or beyond, and where it was."""
    position = await_until(lambda: database.sql("SELECT handled FROM acemq.consumer_position WHERE handled >= %s",
                                                (offset,)), 600, interval=0.02)
    return time.monotonic(), position[0][0]


def position_rate(stage: Stage, database: Database, count: int, options: Options) -> float:
    consume.empty_tables(database)
    with consume.consumer(stage, database, STREAM, "handle", consume.GUIDE | READER | options):
        began, first = await_position(database, count // 10)
        ended, last = await_position(database, count * 9 // 10)
    return (last - first) / (ended - began)


def passing_over(stage: Stage) -> Figures:
    count = stage.size(60_000)
    with consume.databases(stage) as databases, stream(stage, count):
        for install, database in zip(("Extension", "Plain install"), databases):
            runs = alternate(stage.rounds, {
                "passing": functools.partial(position_rate, stage, database, count, {"events": ["another"]}),
                "handling": functools.partial(position_rate, stage, database, count // 6, {})})
            yield figure(f"{install}: A reader that passes over all messages", "messages/s",
                         runs["passing"], runs["handling"])


def endpoint(stage: Stage) -> Figures:
    @contextlib.contextmanager
    def reading(stage: Stage, database: Database, url: str, _: int, way: dict[str, str]) -> Iterator[None]:
        with consume.consumer(stage, database, STREAM, "acemq.endpoint", READER, ACEMQ_ENDPOINT_URL=url,
                              ACEMQ_ENDPOINT_SECRET=endpoints.SECRET, **way):
            yield

    def rate(poster: endpoints.Poster) -> float:
        database.sql("SELECT acemq.consumer_drop(name) FROM acemq.consumers")
        return endpoints.rate(stage, database, poster, count, 1, {})

    count = stage.size(1_500)
    with plain_database(stage.cluster, "stream_endpoint") as database, stream(stage, count):
        database.sql("CREATE TABLE received ()")
        runs = alternate(stage.rounds, {poster: functools.partial(rate, poster)
                                        for poster in (reading, endpoints.endpoint)})
    yield figure("Plain install: An endpoint with an empty route", "messages/s",
                 runs[reading], runs[endpoints.endpoint])


def memory(stage: Stage) -> Figures:
    """The most that the receiver uses for a million messages, against the most for their first tenth."""
    count = stage.size(1_000_000)
    options = json.dumps(consume.BATCHES | READER | {"idempotency_key": "none"})
    with consume.databases(stage) as databases, stream(stage, count), contextlib.ExitStack() as stack:
        for install, database in zip(("Extension", "Plain install"), databases):
            database.sql("CREATE FUNCTION ignore(jsonb[]) RETURNS void LANGUAGE sql AS '';"
                         "SELECT acemq.consumer_define('bench', %s, 'ignore', %s)", (STREAM, options))
            relay = Relay(database, stage.vhost, command="consume", PGUSER="postgres")
            pid = stack.enter_context(relay).process.pid if database.is_plain else None
            with MemoryWatch(database, pid) as early:
                await_position(database, count // 10)
            with MemoryWatch(database, pid) as late:
                await_position(database, count - 1)
            yield figure(f"{install}: Memory through a million messages", "MB", [late.most / MB], [early.most / MB])
