"""Held keys: what they cost the other keys, and the CPU time for appending and releasing one key's rows.

Every message has the same payload and routing key, and an id of its own.  So `ordered_by` chooses between a key for
each message and one for all.
"""

import contextlib

from arrivals import server_seconds
from callgrind import Counter
from checks import await_until
from cluster import Cluster
from consume import SCHEMA as CONSUMER_SCHEMA
from consume import await_count, await_effects, databases, empty_tables
from figures import figure
from managed import Relay, plain_database
from pgbench import QUIET_SETTINGS, cpu_seconds
from stage import MB, QUEUE, WINDOW, MemoryWatch, build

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
# The other connection of acemq-relay polls, so its count depends on the time that passes.
COUNTED = """SELECT pid FROM pg_stat_activity
             WHERE backend_type IN ('acemq worker', 'acemq handler') OR application_name = 'acemq handler'"""


def fail_first(database, count):
    database.sql(f"ALTER SEQUENCE calls MINVALUE {-count} RESTART {1 - count}")


@contextlib.contextmanager
def receiver(stage, database):
    """The id of the process that holds the keys."""
    if database.is_plain:
        with Relay(database, stage.vhost, command="consume", PGUSER="postgres") as relay:
            yield relay.process.pid
            relay.stop()
    else:
        yield database.status()["worker_pid"]


@contextlib.contextmanager
def own_database(stage, is_plain):
    """On a server of its own, which callgrind can take over."""
    with Cluster(QUIET_SETTINGS | {"fsync": "off"}, preload=None if is_plain else "acemq") as cluster:
        settings = {"acemq.url": stage.vhost.url(),
                    "acemq.password_file": cluster.secret_file("password", stage.broker.password)}
        with plain_database(cluster, "held") if is_plain else cluster.database("held", settings) as database:
            database.is_plain = is_plain
            database.sql(CONSUMER_SCHEMA + SCHEMA)
            yield database


def define(database):
    database.sql("SELECT acemq.consumer_define('bench', %s, 'fail_at_first', %s)", (QUEUE, '{"ordered_by": "id"}'))


def hold_keys(stage, database):
    stage.fresh_queue("quorum")
    fail_first(database, HELD_KEYS)
    define(database)
    stage.baseline("publish", count=HELD_KEYS, window=WINDOW)
    with receiver(stage, database):
        await_until(lambda: database.value("SELECT dead_lettered FROM acemq.consumers") == HELD_KEYS, 600)


def per_message(stage, database, counter):
    """The first messages only warm the processes up."""
    def handle(count):
        database.sql("TRUNCATE effects, acemq.idempotency RESTART IDENTITY")
        stage.baseline("publish", count=count, window=WINDOW)
        await_effects(database, count)
        return counter.read_processes({pid for pid, in database.sql(COUNTED)}) / count

    with receiver(stage, database):
        handle(200)
        return [handle(600)]


def beside_held_keys(stage):
    for name, is_plain in ("Extension", False), ("Plain install", True):
        with own_database(stage, is_plain) as database:
            hold_keys(stage, database)
            database.sql("VACUUM ANALYZE")
            if is_plain:  # as instructions.py explains
                database.cluster.server_environment["LD_PRELOAD"] = build("slow_clock.so")
            counter = Counter(database.cluster)
            held = per_message(stage, database, counter)
            database.sql("DELETE FROM acemq.dead_letter WHERE consumer = 'bench';"
                         "SELECT acemq.consumer_drop('bench')")
            database.sql("VACUUM FULL acemq.dead_letter")
            define(database)
            yield figure(f"{name}: A message beside {HELD_KEYS:,} held keys", "instructions", held,
                         per_message(stage, database, counter))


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
        database.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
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
