"""Handlers that take an array, against the single-message consumer and a C service that sends arrays.

The tables and the way a rate is taken are those of consume.py.
"""

import contextlib
import json

import consume
from checks import await_until
from figures import figure
from pgbench import alternate
from stage import MB, QUEUE

# The failing handlers do their work first, so that all of it is wasted.  An id ends in a serial number in hex.
SCHEMA = consume.SCHEMA + """
CREATE FUNCTION handle_many(messages acemq.message[]) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN INSERT INTO effects (payload) SELECT payload FROM unnest(messages); END $$;
CREATE FUNCTION handle_payloads(payloads jsonb[]) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN INSERT INTO effects (payload) SELECT unnest(payloads); END $$;
CREATE FUNCTION fail_some(messages acemq.message[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM handle_many(messages);
    ASSERT NOT EXISTS (SELECT FROM unnest(messages) WHERE ('x' || right(id, 8))::bit(32)::int % 1000 = 500);
END $$;
CREATE FUNCTION fail_many(messages acemq.message[]) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN PERFORM handle_many(messages); ASSERT false; END $$;
CREATE FUNCTION fail(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM handle(m); ASSERT false; END $$;
CREATE TABLE memory (kilobytes bigint);
CREATE FUNCTION measure_memory(messages acemq.message[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    WITH inserted AS (INSERT INTO effects (payload) SELECT payload FROM unnest(messages) RETURNING 1)
    INSERT INTO memory
    SELECT substring(pg_read_file('/proc/self/status') FROM 'RssAnon:[^0-9]*([0-9]+)')::bigint FROM inserted;
END $$;
"""
BEST = {"batch_size": 500}
ARRAY_LENGTH = 500
HANDLER_MEMORY_MUST_MB = 128


@contextlib.contextmanager
def consumer(stage, database, handler, options=None):
    database.sql("SELECT acemq.consumer_define('bench', %s, %s, %s)", (QUEUE, handler, json.dumps(options)))
    try:
        yield
    finally:
        database.sql("SELECT acemq.consumer_drop('bench')")
        database.sql("SELECT acemq.outbox_sweep('60 s')")
        stage.vhost.delete(QUEUE + ".dlq")


def await_settled(database, count):
    """Wait until so many messages are accepted or dead-lettered; the exact number, and the time of the last error."""
    return await_until(lambda: database.sql("SELECT acked + dead_lettered, last_error_at FROM acemq.consumers"
                                            " WHERE acked + dead_lettered >= %s", (count,)),
                       600, "the messages are handled", interval=0.2)[0]


def our_rate(stage, database, count, handler, options=None):
    consume.prepare(stage, database, count)
    with consumer(stage, database, handler, options):
        await_settled(database, count)
    return count / database.value("SELECT extract(epoch FROM max(at) - min(at))::float8 FROM effects")


def service_rate(stage, database, count):
    consume.prepare(stage, database, count)
    stage.baseline("arrays", database, queue=QUEUE, count=count, burst=ARRAY_LENGTH, window=4 * ARRAY_LENGTH)
    return consume.rate(database, count)


def failure_rate(stage, database, count, handler):
    """Nothing takes effect, so the rate is taken between an early failure and the last."""
    consume.prepare(stage, database, count)
    with consumer(stage, database, handler):
        early, began = await_settled(database, 1)
        _, ended = await_settled(database, count)
    return (count - early) / (ended - began).total_seconds()


def rates(stage, database):
    count = 20_000 if stage.quick else 60_000
    runs = alternate(stage.rounds, {
        "single": lambda: our_rate(stage, database, count // 2, "handle"),
        "default": lambda: our_rate(stage, database, count, "handle_many"),
        "failing": lambda: our_rate(stage, database, count, "fail_some"),
        "best": lambda: our_rate(stage, database, count, "handle_many", BEST),
        "arrays": lambda: service_rate(stage, database, count),
        "payloads": lambda: our_rate(stage, database, count, "handle_payloads", BEST)})
    for name, ours, baseline, must, stretch in (
            ("default options, against the single-message consumer", "default", "single", 2, 3),
            ("best options, against a client that sends arrays of 500", "best", "arrays", 1.2, 1.6),
            ("payloads only, against the same client", "payloads", "arrays", 1.0, 1.3),
            ("1 in 1,000 fails, against no failures", "failing", "default", 0.5, 0.7)):
        yield figure("batches", name, "messages/s", runs[ours], runs[baseline], "higher", must, stretch)


def in_table(stage, database):
    """With the option that the guide teaches."""
    count = 20_000 if stage.quick else 60_000
    consume.keep_a_dead_letter(database)
    runs = alternate(stage.rounds, {
        "single": lambda: our_rate(stage, database, count // 2, "handle", consume.IN_TABLE),
        "commits": lambda: consume.service_rate(stage, database, count // 8, 1, 100),
        "batch": lambda: our_rate(stage, database, count, "handle_many", BEST | consume.IN_TABLE),
        "arrays": lambda: service_rate(stage, database, count)})
    database.sql("TRUNCATE acemq.dead_letter")
    yield figure("batches", "in table, single messages, against a commit per message", "messages/s", runs["single"],
                 runs["commits"], "higher", 7, 10)
    yield figure("batches", "in table, batches, against a client that sends arrays of 500", "messages/s", runs["batch"],
                 runs["arrays"], "higher", 1.3, 1.6)


def failures(stage, database):
    count = 4_000 if stage.quick else 8_000
    runs = alternate(stage.rounds, {handler: lambda handler=handler: failure_rate(stage, database, count, handler)
                                    for handler in ("fail_many", "fail")})
    yield figure("batches", "every message fails, against the single-message consumer", "messages/s",
                 runs["fail_many"], runs["fail"], "higher", 0.4)


def memory(stage, database):
    """Sampled inside the handler's statement, while the process holds the jobs, the array and its expansion."""
    count = 50 if stage.quick else 150
    consume.prepare(stage, database, 0)
    stage.baseline("publish", count=count, window=10, body=1_000_000)
    with consumer(stage, database, "measure_memory", {"batch_size": 10_000}):
        await_settled(database, count)
    peak = database.value("SELECT max(kilobytes) * 1024 FROM memory")
    yield figure("batches", "private memory of a handler process, 1 MB bodies", "MB", [peak / MB], None, "lower",
                 HANDLER_MEMORY_MUST_MB)


def measure(stage):
    """Figures, one at a time; --match takes rates, in_table, failures or memory."""
    with stage.database("batches") as database:
        database.sql(SCHEMA)
        for group in (rates, in_table, failures, memory):
            if stage.wants(group.__name__):
                yield from group(stage, database)
