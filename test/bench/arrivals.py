"""Steady consuming with acemq-relay, in a database that has an application's other tables and functions.

The baseline is the client of consume.py, with one process for each queue.  See releases.py for a second baseline.
"""

import contextlib
import functools
import json
import pathlib
import statistics
import time
from collections.abc import Callable, Iterator

import pika

import consume
import latency
import managed
import releases
from cluster import Cluster, Database
from figures import figure
from pgbench import alternate, cpu_seconds
from releases import Release
from stage import EXCHANGE, WINDOW, Stage

TABLES = 500
CONSUMERS = 10
SECONDS = 5
WARM_UP = 50  # messages

HANDLER = """CREATE FUNCTION handle_{}(m acemq.message) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN INSERT INTO effects (payload) VALUES (m.payload); END $$;"""
OTHER_OBJECTS = """DO $$ BEGIN
    FOR n IN 1..{tables} LOOP
        EXECUTE format('CREATE TABLE table_%s (id bigint PRIMARY KEY, name text, total numeric, at timestamptz)', n);
        FOR k IN 1..3 LOOP
            EXECUTE format('CREATE FUNCTION function_%s_%s(wanted bigint) RETURNS text LANGUAGE plpgsql AS %L', n, k,
                           format('BEGIN RETURN (SELECT name FROM table_%s WHERE id = wanted); END', n));
        END LOOP;
        IF n % 100 = 0 THEN
            COMMIT;
        END IF;
    END LOOP;
END $$"""
RESPONDER = """CREATE OR REPLACE FUNCTION echo(request jsonb) RETURNS jsonb LANGUAGE sql AS 'SELECT request';
SELECT acemq.consumer_define('echo', '1', 'echo', '{"mode": "serve"}')"""
AGES = "SELECT 1000 * (extract(epoch FROM at)::float8 - (payload #>> '{}')::float8) FROM effects WHERE id > %s"


@contextlib.contextmanager
def applications(tables: int) -> Iterator[dict[str, Release]]:
    with releases.on_one_server() as sides:
        for side in sides.values():
            side.database.sql(consume.SCHEMA + "".join(HANDLER.format(number) for number in range(CONSUMERS)))
            side.database.sql(OTHER_OBJECTS.format(tables=tables))
            side.database.sql("VACUUM ANALYZE")
        yield sides


def server_seconds(cluster: Cluster) -> float:
    """The CPU time of all its processes."""
    total = cpu_seconds(cluster.pid, children=True)
    for pid in pathlib.Path(f"/proc/{cluster.pid}/task/{cluster.pid}/children").read_text().split():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            total += int(pathlib.Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9
    return total


@contextlib.contextmanager
def queues(stage: Stage, count: int) -> Iterator[list[str]]:
    """Each has its number as its name and its routing key."""
    names = [str(number) for number in range(count)]
    for name in names:
        stage.vhost.declare(name, exchange=EXCHANGE, binding=name, x_queue_type="quorum")
    yield names
    for name in names:
        stage.vhost.delete(name)


@contextlib.contextmanager
def consumers(stage: Stage, release: Release, names: list[str], command: str = "consume",
              **options: int) -> Iterator[None]:
    database = release.database
    for name in names:
        database.sql("SELECT acemq.consumer_define(%s, %s, %s, %s)",
                     (f"c{name}", name, f"handle_{name}", json.dumps(consume.GUIDE | options)))
    with managed.Relay(database, stage.vhost, executable=release.program, command=command,
                       PGUSER="postgres") as relay:
        yield
        relay.stop()
    database.sql("SELECT acemq.consumer_drop(name) FROM acemq.consumers")


@contextlib.contextmanager
def clients(stage: Stage, database: Database, names: list[str]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for name in names:
            stack.enter_context(stage.running("service", database, queue=name, count=1_000_000,
                                              window=consume.CLIENT_PREFETCH))
        yield


def at_rate(stage: Stage, database: Database, receiving: Callable, rate: int, keys: int) -> dict[str, float]:
    def handle(count: int, total: int) -> None:
        stage.baseline("arrivals", count=count, gap_us=1_000_000 // rate, keys=keys, window=WINDOW)
        consume.await_effects(database, total)

    consume.empty_tables(database)
    with queues(stage, keys) as names, receiving(names):
        handle(WARM_UP, WARM_UP)
        count, before = stage.size(rate * SECONDS), server_seconds(database.cluster)
        handle(count, WARM_UP + count)
        share = (server_seconds(database.cluster) - before) * rate / count
    ages = [age for (age,) in database.sql(AGES, (WARM_UP,))]
    return {"cpu": 100 * share, "p95": statistics.quantiles(ages, n=20)[-1]}


def receivers(stage: Stage, sides: dict[str, Release]) -> list[tuple[Database, Callable]]:
    """Ours, the client, and the other build if there is one."""
    database = sides["new"].database
    ours, *old = [(side.database, functools.partial(consumers, stage, side)) for side in sides.values()]
    return [ours, (database, functools.partial(clients, stage, database)), *old]


def measure(stage: Stage) -> Iterator[dict]:
    """Each round has all rows, so that they can be compared with each other."""
    with applications(TABLES) as usual, applications(stage.size(10 * TABLES)) as large:
        cases = [("", usual, 1), (", 5,000 tables", large, 1), (", ten consumers", usual, CONSUMERS)]
        runs = alternate(stage.rounds, {
            (f"Consume {rate} a second{case}", number): functools.partial(at_rate, stage, *receiver, rate, keys)
            for rate in (50, 500) for case, sides, keys in cases
            for number, receiver in enumerate(receivers(stage, sides))})
    for name in dict.fromkeys(name for name, _ in runs):
        row = [rounds for (other, _), rounds in runs.items() if other == name]
        cpu, p95 = ([[run[key] for run in rounds] for rounds in row] for key in ("cpu", "p95"))
        yield figure(name, "% of a core", *cpu) | {"beside": [figure("    p95 latency", "ms", *p95)]}


def one_by_one(stage: Stage, release: Release, gap_ms: int, count: int) -> float:
    with queues(stage, 1) as names, consumers(stage, release, names):
        times = stage.baseline("trickle", release.database, routing_key=names[0], count=count, gap_us=1000 * gap_ms,
                               timeout_s=30)
    return statistics.median(times.values())


def subscribers(stage: Stage, release: Release, count: int) -> float:
    """From the publication of a lone event to the last of its three effects."""
    consume.empty_tables(release.database)
    with queues(stage, 3) as names, consumers(stage, release, names), stage.vhost.channel() as channel:
        for name in names:
            channel.queue_bind(name, EXCHANGE, "all")
        for number in range(2 * count):
            time.sleep(0.2)
            channel.basic_publish(EXCHANGE, "all", str(time.time()), json_properties(number))
        consume.await_effects(release.database, 6 * count)
    ages = [age for (age,) in release.database.sql(AGES + " ORDER BY payload", (3 * count,))]
    return statistics.median(max(ages[first:first + 3]) for first in range(0, len(ages), 3))


def json_properties(number: int, **more: str) -> pika.BasicProperties:
    return pika.BasicProperties("application/json", message_id=str(number), delivery_mode=2, **more)


def caller(stage: Stage, release: Release, count: int) -> float:
    """Its calls a second, while another consumer gets five messages a second."""
    consume.empty_tables(release.database)
    release.database.sql(RESPONDER)
    with queues(stage, 2) as names, consumers(stage, release, names[:1], "run"), stage.vhost.channel() as channel, \
            stage.running("arrivals", count=10_000, gap_us=200_000, keys=1, window=WINDOW):
        inbox = channel.queue_declare("", exclusive=True).method.queue
        replies, times = channel.consume(inbox, auto_ack=True, inactivity_timeout=30), []
        for number in range(WARM_UP + count):
            channel.basic_publish(EXCHANGE, names[1], "0", json_properties(number, reply_to=inbox))
            assert next(replies)[2] == b"0"
            times.append(time.monotonic())
    return count / (times[-1] - times[WARM_UP - 1])


def drained(stage: Stage, release: Release, prefetch: int, count: int) -> float:
    consume.empty_tables(release.database)
    with queues(stage, 1) as names:
        stage.baseline("publish", routing_key=names[0], count=count, window=WINDOW)
        with consumers(stage, release, names, prefetch=prefetch):
            consume.await_effects(release.database, count)
    return consume.rate(release.database)


def unpaused(stage: Stage) -> Iterator[dict]:
    """The cases that the wait between checks is not meant to slow down."""
    def compared(name: str, unit: str, run: Callable[..., float], *arguments: int) -> dict:
        return figure(name, unit, *alternate(stage.rounds, {
            key: functools.partial(run, stage, side, *arguments) for key, side in sides.items()}).values())

    with applications(TABLES) as sides:
        for side in sides.values():
            side.database.sql(latency.ANNOUNCE)
        yield compared("A message after a pause of 200 ms, p50", "ms", one_by_one, 200, 12)
        yield compared("Each message awaits the last one's effect, p50", "ms", one_by_one, 0, 100)
        for side in sides.values():
            side.database.sql("DROP TRIGGER announce ON effects")
        yield compared("A lone event with three subscribers, p50", "ms", subscribers, 15)
        yield compared("One caller, beside 5 other messages a second", "calls/s", caller, 300)
        yield compared("A backlog, `prefetch` 100", "messages/s", drained, 100, stage.size(5_000))
        yield compared("A backlog, `prefetch` 1", "messages/s", drained, 1, stage.size(150))
