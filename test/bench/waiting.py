"""Releasing the messages that have waited for a deploy: beside an old snapshot, and while their keys run.

One message of a deferred event comes through the broker, and the others are copies of its row.
"""

import contextlib
import functools
import time
from collections.abc import Callable, Iterator

import pika

import consume
import keyed
from checks import await_until
from cluster import Database, fetch
from figures import figure
from managed import Relay
from pgbench import alternate
from stage import BODY, EXCHANGE, QUEUE, ROUTING_KEY, Stage, json_body

RELEASED = 100_000
LONGEST_S = 10
HANDLED = "SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM effects_id_seq"
WAITS = "SELECT EXISTS (SELECT FROM acemq.dead_letter WHERE awaits IS NOT NULL)"

COLUMNS = """SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute
             WHERE attrelid = 'acemq.dead_letter'::regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
               AND attname NOT IN ('id', 'lane', 'key', 'properties')"""
COPY = """INSERT INTO acemq.dead_letter ({columns}, lane, key, properties)
          SELECT {columns}, lane # n, replace(key, 'm0000000', name),
                 overlay(properties PLACING name::bytea FROM position('m0000000' IN properties))
          FROM acemq.dead_letter, generate_series(1, %s) n, concat('m', lpad(n::text, 7, '0')) name
          WHERE awaits IS NOT NULL"""


@contextlib.contextmanager
def deferred(stage: Stage, database: Database, way: keyed.Way, count: int, has_keys: bool) -> Iterator[None]:
    """A consumer with so many waiting messages, each with a key of its own or all without one."""
    consume.empty_tables(database)
    database.sql("VACUUM acemq.dead_letter")
    stage.fresh_queue("quorum")
    define = "SELECT acemq.consumer_define('bench', %s, 'handle');"
    database.sql(define + "SELECT acemq.consumer_defer('bench', 'refunded')", (QUEUE,))
    with stage.vhost.channel() as channel:
        channel.basic_publish(EXCHANGE, ROUTING_KEY, json_body(BODY).encode(), pika.BasicProperties(
            "application/json", headers={"ordering-key": "a"} if has_keys else None, message_id="m0000000",
            type="refunded"))
    with Relay(database, stage.vhost, PGUSER="postgres", **way) if database.is_plain else contextlib.nullcontext():
        await_until(lambda: database.value(WAITS))
        database.sql(COPY.format(columns=database.value(COLUMNS)), (count - 1,))
        yield
    database.sql("SELECT acemq.consumer_drop('bench'); DELETE FROM acemq.dead_letter WHERE consumer = 'bench';"
                 "DELETE FROM acemq.outbox")


def release(database: Database) -> None:
    database.sql("SELECT acemq.consumer_define('bench', %s, 'handle')", (QUEUE,))


def rate_until(database: Database, is_over: Callable[[], bool]) -> float:
    """Of the handler's effects, from the first one on."""
    await_until(lambda: database.value(HANDLED) or is_over())
    began, first = time.monotonic(), database.value(HANDLED)
    await_until(lambda: is_over() or time.monotonic() > began + LONGEST_S, interval=0.1)
    return (database.value(HANDLED) - first) / (time.monotonic() - began)


def rate_after_many(stage: Stage, database: Database, way: keyed.Way, has_keys: bool, has_snapshot: bool) -> float:
    """Deleting the first rows leaves the same entries in the indexes as releasing them.

    Without a snapshot a vacuum removes those, so that side needs no such rows.
    """
    gone, count = stage.size(RELEASED) if has_snapshot else 0, stage.size(5_000)
    with deferred(stage, database, way, gone + count, has_keys), contextlib.closing(database.connect()) as dump:
        if has_snapshot:
            fetch(dump, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        database.sql("DELETE FROM acemq.dead_letter WHERE id IN (SELECT id FROM acemq.dead_letter"
                     " WHERE awaits IS NOT NULL ORDER BY id LIMIT %s)", (gone,))
        database.sql("VACUUM acemq.dead_letter")
        release(database)
        return rate_until(database, lambda: database.value(HANDLED) >= count)


def beside_a_snapshot(stage: Stage) -> keyed.Figures:
    with keyed.installs(stage) as databases:
        for install, (database, way) in databases.items():
            for name, has_keys in ("without keys", False), ("with keys", True):
                runs = alternate(stage.rounds, {
                    has_snapshot: functools.partial(rate_after_many, stage, database, way, has_keys, has_snapshot)
                    for has_snapshot in (True, False)})
                yield figure(f"{install}: A release beside a snapshot, {name}", "messages/s", runs[True], runs[False])


def rates_of_release(stage: Stage, database: Database, way: keyed.Way) -> tuple[float, float]:
    """Of the effects while messages still wait, and from the deploy to the last effect."""
    count = stage.size(9_000)
    with deferred(stage, database, way, count, has_keys=True):
        release(database)
        began = time.monotonic()
        await_until(lambda: not database.value(WAITS), 600, interval=0.1)
        meanwhile = database.value(HANDLED) / (time.monotonic() - began)
        consume.await_effects(database, count)
        return meanwhile, count / (time.monotonic() - began)


def large(stage: Stage) -> keyed.Figures:
    with keyed.installs(stage) as databases:
        for install, (database, way) in databases.items():
            meanwhile, overall = zip(*(rates_of_release(stage, database, way) for _ in range(stage.rounds)))
            yield figure(f"{install}: A release of 9,000 keys", "messages/s", overall)
            yield figure(f"{install}: The keys that run during it", "messages/s", meanwhile)
