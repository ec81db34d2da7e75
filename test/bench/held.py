"""Held keys: what they cost the other keys, and the CPU time for appending and releasing one key's rows.

Every message has the same payload and routing key, and an id of its own.  So `ordered_by` chooses between a key for
each message and one for all.
"""

import contextlib

from arrivals import server_seconds
from consume import Side, await_count, await_effects, compare, consumer, databases, empty_tables, rate
from figures import figure
from managed import Relay
from pgbench import cpu_seconds
from stage import MB, MemoryWatch

HELD_KEYS = 1000
RESULTS = [("Append", "µs a row"), ("Release", "µs a row"), ("Memory for", "MB")]

# A call fails until the sequence has reached 1.
SCHEMA = """
CREATE SEQUENCE calls;
CREATE FUNCTION fail_at_first(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    ASSERT nextval('calls') > 0;
    INSERT INTO effects (payload) VALUES (m.payload);
END $$;
"""


def fail_first(database, count):
    database.sql(f"ALTER SEQUENCE calls MINVALUE {-count} RESTART {1 - count}")


def beside(stage, database, count, held):
    def run(queue):
        empty_tables(database)
        fail_first(database, held)
        with consumer(stage, database, queue, "fail_at_first", {"ordered_by": "id"}):
            await_effects(database, count)
        return rate(database)

    return Side(count + held, run)


def beside_held_keys(stage):
    count = stage.size(20_000)
    with databases(stage) as pair:
        for name, database in zip(("Extension", "Plain install"), pair):
            database.sql(SCHEMA)
            runs = compare(stage, {"held": beside(stage, database, count, HELD_KEYS),
                                   "healthy": beside(stage, database, count, 0)})
            yield figure(f"{name}: Beside {HELD_KEYS:,} held keys", "messages/s", runs["held"], runs["healthy"])


@contextlib.contextmanager
def receiver(stage, database):
    """The id of the process that holds the keys."""
    if database.is_plain:
        with Relay(database, stage.vhost, command="consume", PGUSER="postgres") as relay:
            yield relay.process.pid
    else:
        yield database.status()["worker_pid"]


def one_key(stage, database, count):
    """The µs of CPU time for appending a row and for releasing it, and the receiver's greatest memory in MB."""
    def seconds():
        return server_seconds(database.cluster) + (cpu_seconds(pid) if database.is_plain else 0)

    empty_tables(database)
    database.sql("VACUUM acemq.dead_letter")
    fail_first(database, 1)
    last_id = "SELECT last_value FROM acemq.dead_letter_id_seq"
    before = database.value(last_id)
    with stage.backlogs({"one": count + 1}), receiver(stage, database) as pid, MemoryWatch(database, pid) as memory:
        began = seconds()
        database.sql("SELECT acemq.consumer_define('bench', 'one', 'fail_at_first', %s)",
                     ('{"ordered_by": "routing_key"}',))
        await_count(database, last_id, before + count + 1, timeout=600 + count / 200)
        appended = seconds()
        database.sql("SELECT acemq.consumer_resume('bench')")
        await_count(database, "SELECT last_value FROM effects_id_seq", count + 1, timeout=600 + count / 200)
        released = seconds()
        database.sql("SELECT acemq.consumer_drop('bench')")
    return 1e6 * (appended - began) / count, 1e6 * (released - appended) / count, memory.most / MB


def long_keys(stage, sizes=(10_000, 100_000)):
    """The baseline is the smallest size, so a ratio near 1 means linear time and constant memory."""
    with databases(stage) as pair:
        for name, database in zip(("Extension", "Plain install"), pair):
            database.sql(SCHEMA)
            runs = {count: list(zip(*(one_key(stage, database, count) for _ in range(stage.rounds))))
                    for count in map(stage.size, sizes)}
            for count, results in runs.items():
                for (what, unit), ours, smallest in zip(RESULTS, results, runs[min(runs)]):
                    yield figure(f"{name}: {what} {count:,} rows of one key", unit, ours, smallest)


def million(stage):
    return long_keys(stage, (10_000, 1_000_000))
