"""Handlers that acemq-relay calls, against the C services of consume.py and batches.py."""

import asyncio
import contextlib
import json
import time
import types

import batches
import consume
from checks import await_until
from consume import IN_TABLE
from figures import figure
from managed import Relay, plain_database
from managed_relay import peak_memory
from pgbench import alternate
from slow_link import SlowLink
from stage import QUEUE

BEST = {"batch_size": 500, "concurrency": 2}
MEMORY_MUST_MB = 200

REJECTS = """CREATE TABLE invoices (amount int);
             CREATE FUNCTION rejects(m jsonb) RETURNS acemq.ack LANGUAGE plpgsql
             AS $$ DECLARE a invoices.amount%TYPE;
                   BEGIN INSERT INTO invoices VALUES (a); RETURN acemq.reject('no'); END $$"""


class Distance(SlowLink):
    """Each answer is late by the delay, however many are under way."""

    async def _pass(self, reader, writer, delayed):
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(1 << 20):
                if delayed:
                    loop.call_later(self.delay, writer.write, data)
                else:
                    writer.write(data)


@contextlib.contextmanager
def serving(stage, database, handler, options=None, sockets=None):
    database.sql("SELECT acemq.consumer_define('bench', %s, %s, %s)", (QUEUE, handler, json.dumps(options)))
    try:
        with Relay(database, stage.vhost, command="consume", PGUSER="postgres",
                   PGHOST=sockets or stage.cluster.sockets) as relay:
            yield relay
            relay.stop()
    finally:
        database.sql("SELECT acemq.consumer_drop('bench')")


def our_rate(stage, database, count, handler, options=None, sockets=None):
    consume.prepare(stage, database, count)
    with serving(stage, database, handler, options, sockets):
        return consume.rate(database, count)


def single(stage, database):
    count = 10_000 if stage.quick else 30_000
    runs = alternate(stage.rounds, {"ours": lambda: our_rate(stage, database, count, "handle"),
                                    "client": lambda: consume.service_rate(stage, database, count // 4, 1, 100)})
    yield figure("managed-consume", "single messages, against a commit per message", "messages/s", runs["ours"],
                 runs["client"], "higher", 2, 4)


def distant(stage, database):
    count = 8_000 if stage.quick else 20_000

    def client():
        consume.prepare(stage, database, count // 10)
        stage.baseline("service", types.SimpleNamespace(name=f"{database.name} host={link.sockets}"), queue=QUEUE,
                       count=count // 10, burst=1, window=100)
        return consume.rate(database, count // 10)

    with Distance(stage.cluster, 0.002) as link:
        runs = alternate(stage.rounds, {"ours": lambda: our_rate(stage, database, count, "handle", None, link.sockets),
                                        "client": client})
    yield figure("managed-consume", "the database 2 ms away, against the same client", "messages/s", runs["ours"],
                 runs["client"], "higher", 4, 10)


def arrays(stage, database):
    count = 20_000 if stage.quick else 60_000
    runs = alternate(stage.rounds, {"messages": lambda: our_rate(stage, database, count, "handle_many", BEST),
                                    "client": lambda: batches.service_rate(stage, database, count),
                                    "payloads": lambda: our_rate(stage, database, count, "handle_payloads", BEST)})
    for name, ours in (("batch handler", "messages"), ("payloads only", "payloads")):
        yield figure("managed-consume", f"{name}, against a client that sends arrays of 500", "messages/s", runs[ours],
                     runs["client"], "higher", 0.9, 1.2)


def in_table(stage, database):
    """With the option that the guide teaches."""
    count = 20_000 if stage.quick else 60_000
    consume.keep_a_dead_letter(database)
    runs = alternate(stage.rounds, {
        "single": lambda: our_rate(stage, database, count // 2, "handle", IN_TABLE),
        "commits": lambda: consume.service_rate(stage, database, count // 8, 1, 100),
        "batch": lambda: our_rate(stage, database, count, "handle_many", BEST | IN_TABLE),
        "arrays": lambda: batches.service_rate(stage, database, count)})
    database.sql("TRUNCATE acemq.dead_letter")
    yield figure("managed-consume", "in table, single messages, against a commit per message", "messages/s",
                 runs["single"], runs["commits"], "higher", 3, 4)
    yield figure("managed-consume", "in table, batches, against a client that sends arrays of 500", "messages/s",
                 runs["batch"], runs["arrays"], "higher", 1.0, 1.2)


def memory(stage, database):
    count = 100 if stage.quick else 400
    consume.prepare(stage, database, 0)
    stage.baseline("publish", count=count, window=10, body=1_000_000)
    with serving(stage, database, "handle_many", {"batch_size": 10_000, "concurrency": 4}) as relay:
        consume.rate(database, count)
        peak = peak_memory(relay.process.pid)
    yield figure("managed-consume", "peak memory, 1 MB bodies", "MB", [peak], None, "lower", MEMORY_MUST_MB)


def large_schema(stage, _):
    """The rate depends on the machine's load, and the number of buffers does not."""
    count = 300 if stage.quick else 1_500
    buffers = {}

    def blocks_read(database):
        relays = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND application_name ~ '^acemq'"
        await_until(lambda: not database.sql(relays), 60, "the relay has left")
        database.sql("SELECT pg_stat_force_next_flush()")
        return database.value("SELECT blks_hit + blks_read FROM pg_stat_database WHERE datname = current_database()")

    def failure_rate(database):
        database.sql("TRUNCATE acemq.dead_letter")
        stage.fresh_queue("quorum")
        stage.baseline("publish", count=count, window=1000)
        before = blocks_read(database)
        with serving(stage, database, "rejects", IN_TABLE):
            await_until(lambda: database.value("SELECT count(*) FROM acemq.dead_letter") == count, 600,
                        "the messages have failed", interval=0.2)
        buffers.setdefault(database, []).append((blocks_read(database) - before) / count)
        return database.value("SELECT count(*) / extract(epoch FROM max(failed_at) - min(failed_at))::float8"
                              " FROM acemq.dead_letter")

    with plain_database(stage.cluster, "few_tables") as few, plain_database(stage.cluster, "many_tables") as many:
        for database, tables in ((few, 10), (many, 2_500)):
            database.sql(REJECTS)
            for n in range(tables - 1):
                database.sql(f"CREATE TABLE t{n} (id int PRIMARY KEY, a int, b int, c date, d float8)")
            database.sql("ANALYZE")
        runs = alternate(stage.rounds, {"many": lambda: failure_rate(many), "few": lambda: failure_rate(few)})
    yield figure("managed-consume", "failures with 2,500 tables, against 10 tables", "messages/s", runs["many"],
                 runs["few"], "higher", 0.8)
    yield figure("managed-consume", "buffers of a failure with 2,500 tables, against 10 tables", "buffers",
                 buffers[many], buffers[few], "lower", 1.25)


def idle(stage, database):
    seconds = 10 if stage.quick else 60
    consume.prepare(stage, database, 0)
    database.sql("SELECT acemq.consumer_define('idle' || n, %s, 'handle', %s) FROM generate_series(1, 99) n",
                 (QUEUE, json.dumps(IN_TABLE)))
    with SlowLink(stage.cluster) as link, serving(stage, database, "handle", IN_TABLE, link.sockets):
        await_until(lambda: database.value("SELECT bool_and(state = 'consuming') FROM acemq.consumers"), 120,
                    "all are consuming", interval=0.5)
        before = link.bytes
        time.sleep(seconds)
        traffic = (link.bytes - before) / seconds / 1000
    database.sql("SELECT acemq.consumer_drop(name) FROM acemq.consumer")
    yield figure("managed-consume", "traffic with 100 idle consumers", "kB/s", [traffic], None, "lower", 20)


def measure(stage):
    """Figures, one at a time; --match takes single, distant, arrays, in_table, memory, large_schema or idle."""
    with plain_database(stage.cluster, "managed_consume") as database:
        database.sql(batches.SCHEMA)
        for group in (single, distant, arrays, in_table, memory, large_schema, idle):
            if stage.wants(group.__name__):
                yield from group(stage, database)
