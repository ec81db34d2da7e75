"""What the default order costs messages without a key.  The baseline is the same consumer without an order."""

import contextlib
import functools
import json
from collections.abc import Iterator
from typing import Any

import consume
import distance
import endpoints
import held
import instructions
from callgrind import Counter
from cluster import Database
from figures import figure
from managed import Relay
from pgbench import alternate
from stage import QUEUE, WINDOW, Stage

type Figures = Iterator[dict[str, Any]]
type Options = dict[str, Any]

ORDERS: dict[str, Options] = {"default": {}, "none": {"ordered_by": "none", "dead_letters": "queue"}}
CONCURRENCIES = 1, 32
HANDLERS = {"single messages": ("handle", 4_000), "batches": ("handle_many", 12_000)}


def handler_rates(stage: Stage, name: str, database: Database, **way: str) -> Figures:
    for kind, (handler, count) in HANDLERS.items():
        for calls in CONCURRENCIES:
            runs = consume.compare(stage, {
                order: consume.ours(stage, database, stage.size(count), handler, options | {"concurrency": calls},
                                    **way)
                for order, options in ORDERS.items()})
            yield figure(f"{name}, {kind}, `concurrency` {calls}", "messages/s", runs["default"], runs["none"])


def handlers(stage: Stage) -> Figures:
    with consume.databases(stage) as (extension, plain):
        yield from handler_rates(stage, "Extension", extension)
        yield from handler_rates(stage, "Plain", plain)


@contextlib.contextmanager
def endpoint(options: Options, way: dict[str, str], stage: Stage, database: Database, url: str, calls: int,
             _: dict[str, str]) -> Iterator[None]:
    database.sql("SELECT acemq.consumer_define('bench', %s, 'acemq.endpoint', %s)",
                 (QUEUE, json.dumps(options | {"concurrency": calls, "dead_letters": "table"})))
    with Relay(database, stage.vhost, command="consume", PGUSER="postgres", ACEMQ_ENDPOINT_URL=url,
               ACEMQ_ENDPOINT_SECRET=endpoints.SECRET, **way) as relay:
        yield
        relay.stop()
    database.sql("SELECT acemq.consumer_drop('bench')")


def endpoints_and_distance(stage: Stage) -> Figures:
    with distance.slow_commits(stage) as database, distance.route(stage, 5) as far:
        database.sql("CREATE TABLE received (key text PRIMARY KEY, bytes integer)")
        for name, way in ("An endpoint", {}), ("An endpoint at 5 ms", far.program):
            for calls in CONCURRENCIES:
                runs = alternate(stage.rounds, {
                    order: functools.partial(endpoints.rate, stage, database, functools.partial(endpoint, options, way),
                                             stage.size(2_000 if calls == 1 else 6_000), calls, {})
                    for order, options in ORDERS.items()})
                yield figure(f"{name}, `concurrency` {calls}", "messages/s", runs["default"], runs["none"])
        yield from handler_rates(stage, "At 5 ms", database, **far.program)


def per_message(stage: Stage, database: Database, counter: Counter, handler: str, options: Options) -> list[float]:
    """Of the worker and the handler processes, after a first backlog has warmed them up."""
    warm_up, count = 300, 1_000
    consume.empty_tables(database)
    stage.fresh_queue("quorum")
    with consume.consumer(stage, database, QUEUE, handler, options):
        for messages, total in (warm_up, warm_up), (count, warm_up + count):
            stage.baseline("publish", count=messages, window=WINDOW)
            consume.await_effects(database, total)
            used = counter.read_processes({pid for (pid,) in database.sql(
                "SELECT pid FROM pg_stat_activity WHERE backend_type IN ('acemq worker', 'acemq handler')")})
    return [used / count]


def extension_instructions(stage: Stage) -> Figures:
    with held.own_database(stage, is_plain=False) as database:
        counter = Counter(database.cluster)
        for kind, (handler, _) in HANDLERS.items():
            counts = {order: per_message(stage, database, counter, handler, options)
                      for order, options in ORDERS.items()}
            yield figure(f"Extension, {kind}", "instructions", counts["default"], counts["none"])


def plain_instructions(stage: Stage) -> Figures:
    """Of the handlers' backends.  The program has the same receiver as the extension."""
    with instructions.counted_database() as database:
        for kind, (handler, _) in HANDLERS.items():
            counts = {order: instructions.per_message(
                          stage, database, consume.consumer(stage, database, QUEUE, handler, options), 200, 500)
                      for order, options in ORDERS.items()}
            yield figure(f"Plain, {kind}", "instructions", counts["default"], counts["none"])
