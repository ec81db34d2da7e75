"""What a backlog costs the backend of acemq-relay, and how fast it leaves, by the backlog's shape.

See releases.py for a baseline.
"""

import concurrent.futures
import contextlib
import dataclasses
import statistics
import time
from collections.abc import Iterator

import distance
import managed
import releases
import steady
from checks import await_until
from cluster import Database
from figures import figure
from releases import Release
from stage import BODY, EXCHANGE, QUEUE, Stage, json_body

LIVE_RATE = 50


@dataclasses.dataclass
class Shape:
    count: int = 60_000
    key: str = "NULL"  # an expression of the message's number n
    routing_keys: int = 1
    body: int = BODY
    held: int = 0  # so many messages of a failed lane come first
    timers: int = 0  # so many of the backlog's own lanes are due
    relays: int = 1
    distance_ms: int = 0
    has_live_traffic: bool = False


SHAPES = {
    "No ordering keys": Shape(),
    "A key and an id for each message": Shape(key="n"),
    "Three routing keys, three messages a key, live traffic":
        Shape(key="n / 3", routing_keys=3, has_live_traffic=True),
}
OTHER_SHAPES = {
    "One ordering key": Shape(3000, key="0"),
    "Messages of 30 kB": Shape(4000, body=30_000),
    "Behind a held lane of 20,000": Shape(30_000, key="n", held=20_000),
    "With 20 due timers": Shape(30_000, timers=20),
    "Two relays": Shape(30_000, key="n", relays=2),
    "At a distance of 5 ms": Shape(30_000, distance_ms=5),
}


def fill(database: Database, shape: Shape, count: int) -> None:
    """Direct inserts make the same rows as outbox_add, in a fraction of its time."""
    database.sql(f"""
        TRUNCATE acemq.outbox;
        INSERT INTO acemq.outbox (exchange, routing_key, body, next_attempt_at)
        SELECT 'held', '', '', CASE n WHEN 1 THEN now() + '5 min' END FROM generate_series(1, {shape.held}) n;
        INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, caller_id, body, not_before)
        SELECT %s, 'order.' || mod(n, {shape.routing_keys}), 'sale-' || {shape.key}, {shape.key} IS NOT NULL, %s,
               CASE WHEN n > {count - shape.timers} THEN clock_timestamp() + '10 ms' END
        FROM generate_series(1, {count}) n""", (EXCHANGE, json_body(shape.body)))
    database.sql("CHECKPOINT")


def live_delays(stage: Stage, database: Database, drain: concurrent.futures.Future) -> list[float]:
    """Adds messages until the drain has ended.  Returns their milliseconds from the call to the delivery."""
    added_at = {}
    stage.vhost.declare("live")
    with stage.vhost.collect("live") as collector, contextlib.closing(database.connect(True)) as session:
        while not drain.done():
            id = f"live-{len(added_at)}"
            added_at[id] = time.time()
            session.cursor().execute("SELECT acemq.outbox_add('', 'live', '1', message_id => %s, ordering_key => %s)",
                                     (id, id))
            time.sleep(max(0, added_at[id] + 1 / LIVE_RATE - time.time()))
        await_until(lambda: set(added_at) <= set(collector.ids), 60, "the live messages have arrived")
    stage.vhost.delete("live")
    return [1000 * (message.wall_time - added_at[message.properties.message_id]) for message in collector.messages]


def drained(stage: Stage, release: Release, shape: Shape) -> dict[str, float]:
    """From the arrival of the first tenth, when the session has its plans, to that of the last message."""
    database, count = release.database, stage.size(shape.count)
    fill(database, shape, count)
    stage.fresh_queue("quorum")

    with contextlib.ExitStack() as stack:
        channel = stack.enter_context(stage.vhost.channel())

        def arrived() -> int:
            return channel.queue_declare(QUEUE, passive=True).method.message_count

        def reading_at(messages: int) -> tuple[float, float, float]:
            await_until(lambda: arrived() >= messages, 900, interval=0.05)
            return arrived(), time.monotonic(), steady.backend_seconds(database)

        way = {}
        if shape.distance_ms:
            way = stack.enter_context(distance.route(stage, shape.distance_ms, database.cluster)).program
        for _ in range(shape.relays):
            relay = stack.enter_context(managed.Relay(database, stage.vhost, executable=release.program, **way))
            stack.callback(relay.stop)
        first = reading_at(count // 10)
        drain = stack.enter_context(concurrent.futures.ThreadPoolExecutor(1)).submit(reading_at, count)
        delays = live_delays(stage, database, drain) if shape.has_live_traffic else []
        messages, seconds, cpu_seconds = (end - start for start, end in zip(first, drain.result()))
    values = {"cpu": 1e6 * cpu_seconds / messages, "rate": messages / seconds}
    return values | ({"p95": statistics.quantiles(delays, n=20)[-1]} if delays else {})


def compare(stage: Stage, shapes: dict[str, Shape]) -> Iterator[dict]:
    with releases.on_one_server() as sides:
        for name, shape in shapes.items():
            runs = steady.compare(stage, sides, drained, shape)
            yield figure(name, "messages/s", *runs["rate"]) | {"beside": [figure("  CPU time", "us", *runs["cpu"])]}
            if "p95" in runs:
                yield figure("Live traffic beside the backlog with three routing keys, p95", "ms", *runs["p95"])


def usual(stage: Stage) -> Iterator[dict]:
    return compare(stage, SHAPES)


def others(stage: Stage) -> Iterator[dict]:
    return compare(stage, OTHER_SHAPES)


def million(stage: Stage) -> Iterator[dict]:
    return compare(stage, {"A million messages with a key and an id each": Shape(1_000_000, key="n")})
