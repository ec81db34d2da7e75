"""What the relay costs besides time, and how soon it is back.

Memory of the worker, what an idle worker does, WAL of a message, the error of
due times, a worker that was killed, a broker that comes back.

May depend on: stage.py, figures.py, test/lib.
"""

import concurrent.futures
import contextlib
import socket
import time

import psycopg2

from checks import await_until
from figures import figure
from pgbench import alternate
from stage import EXCHANGE, HAND_WRITTEN, ORIGIN, QUEUE, ROUTING_KEY, MB, MEMORY_MUST_MB, MemoryWatch, json_body

BODY = 300
# No measurable CPU: a thousandth of a core.
IDLE_CPU_MS = 60
# Of the broker, on a machine that is busy with other things, seconds.
START_TIMEOUT = 180


def cpu_ms(pid):
    """Time on a core, finer than the kernel's ticks."""
    with open(f"/proc/{pid}/schedstat", encoding="ascii") as stat:
        return int(stat.read().split()[0]) / 1e6


def wal_position(database):
    return int(database.value("SELECT pg_current_wal_insert_lsn() - '0/0'"))


# ---- memory ----

def memory(stage, database):
    """With large bodies; flatness.py looks at it in the hard states of the table."""
    count = 1_000 if stage.quick else 30_000
    stage.fill(database, count, 8000)
    stage.fresh_queue("classic")
    with MemoryWatch(database) as watch:
        stage.baseline("watch", database, count=count)
    yield figure("cost", "private memory of the worker, bodies of 8 kB", "MB", [watch.most / MB], None, "lower", MEMORY_MUST_MB)


# ---- idle ----

def activity(stage, name, pid):
    ((statements, wal),) = stage.cluster.sql(
        "SELECT xact_commit, (pg_current_wal_insert_lsn() - '0/0')::bigint FROM pg_stat_database WHERE datname = %s", (name,))
    return int(statements), int(wal), cpu_ms(pid)


def await_idle(stage, name):
    """Until ten seconds pass with at most one transaction: the poll interval has its full length then."""
    last = [time.monotonic(), activity(stage, name, 1)[0]]

    def quiet():
        now, count = time.monotonic(), activity(stage, name, 1)[0]
        if count > last[1] + 1:
            last[:] = [now, count]
        return now - last[0] > 10

    await_until(quiet, 90, "the worker is idle", interval=0.5)


def idle(stage, database):
    """Per minute.  The quick form looks while the poll interval is still short, so it asks for nothing."""
    seconds = 5 if stage.quick else 120
    pid = database.status()["worker_pid"]
    database.sql("SELECT pg_stat_force_next_flush()")
    database.close()
    stage.cluster.sql("CHECKPOINT")
    if not stage.quick:
        time.sleep(20)  # the background writer notes the checkpoint's snapshot in the WAL
        await_idle(stage, database.name)
    before = activity(stage, database.name, pid)
    time.sleep(seconds)
    spent = [(now - then) * 60 / seconds for now, then in zip(activity(stage, database.name, pid), before)]
    limits = (6, 0, IDLE_CPU_MS)
    for name, unit, value, must in zip(("statements", "WAL", "CPU"), ("per min", "bytes/min", "ms/min"), spent, limits):
        yield figure("cost", f"idle worker: {name}", unit, [value], None, "lower", None if stage.quick else must)


# ---- WAL ----

def wal_of_ours(stage, database, count):
    stage.pause(database)
    database.sql("VACUUM acemq.outbox")
    stage.fresh_queue("classic")
    database.sql("CHECKPOINT")
    begun = wal_position(database)
    for _ in range(10):
        database.sql(f"SELECT count(acemq.outbox_add('{EXCHANGE}', '{ROUTING_KEY}', '{json_body(BODY)}'::text))"
                     " FROM generate_series(1, %s)", (count // 10,))
    stage.baseline("watch", database, count=count)
    return (wal_position(database) - begun) / count


def wal_by_hand(stage, database, count):
    """A tenth at a time, deleted by hundreds."""
    database.sql("TRUNCATE hand_written")
    database.sql("CHECKPOINT")
    begun = wal_position(database)
    for _ in range(10):
        database.sql("INSERT INTO hand_written (message_id, exchange, routing_key, body, content_type)"
                     f" SELECT gen_random_uuid()::text, '{EXCHANGE}', '{ROUTING_KEY}', '{json_body(BODY)}', 'application/json'"
                     " FROM generate_series(1, %s)", (count // 10,))
    for _ in range(count // 200):
        database.sql("DELETE FROM hand_written WHERE ctid = ANY (ARRAY(SELECT ctid FROM hand_written ORDER BY id LIMIT 200))")
    return (wal_position(database) - begun) / count


def wal(stage, database):
    count = 2_000 if stage.quick else 20_000
    database.sql(HAND_WRITTEN)
    runs = alternate(stage.rounds, {"ours": lambda: wal_of_ours(stage, database, count),
                                    "hand": lambda: wal_by_hand(stage, database, count)})
    yield figure("cost", f"WAL of a message of {BODY} B, added and sent", "bytes", runs["ours"], runs["hand"], "lower")


# ---- due times ----

def schedule(stage, database):
    shape = {"count": 200, "gap_us": 5000} if stage.quick else {"count": 5000, "gap_us": 4000}
    runs = []
    for _ in range(stage.rounds):
        stage.fresh_queue("classic")
        runs.append(stage.baseline("schedule", database, queue=QUEUE, timeout_s=120, **shape))
    for share, must, stretch in (("50", None, None), ("99", 20, 5)):
        yield figure("cost", f"due time to delivery, p{share}", "ms", [run[f"due_p{share}"] for run in runs], None,
                     "lower", must, stretch, earliest_ms=[run["due_p1"] for run in runs])


# ---- coming back ----

def scheduled_stream(database, seconds):
    """One message every 10 ms from a second on, whatever becomes of the backends."""
    database.sql(f"SELECT count(acemq.schedule_in(interval '1 s' + n * interval '10 ms', '{EXCHANGE}', '{ROUTING_KEY}', '1'::text))"
                 " FROM generate_series(1, %s) n", (seconds * 100,))


def gap_after(stage, database, kill):
    """The longest time without a delivery once kill() has been called, in seconds."""
    stage.fresh_queue("classic")
    seconds = 4 if stage.quick else 8
    with stage.vhost.collect(QUEUE) as collector:
        scheduled_stream(database, seconds)
        collector.wait(100, 30)
        killed = time.monotonic()
        kill()
        messages = collector.wait(seconds * 100, 60)
    arrivals = [killed] + sorted(message.at for message in messages if message.at > killed)
    return max(later - earlier for earlier, later in zip(arrivals, arrivals[1:]))


def terminate(stage, database):
    stage.cluster.sql("SELECT pg_terminate_backend(%s)", (database.status()["worker_pid"],))


def crash(stage, database):
    """kill -9: the server ends all its processes and recovers."""
    pid = database.status()["worker_pid"]
    database.close()
    stage.kill(pid)
    await_until(lambda: stage.cluster.sql("SELECT 1"), 60, "the server is back", ignoring=(psycopg2.OperationalError,))


def worker_killed(stage, database):
    for name, kill, must, stretch in (("worker terminated", terminate, 2, 1), ("worker killed with SIGKILL", crash, 2, 1)):
        gaps = [gap_after(stage, database, lambda kill=kill: kill(stage, database)) for _ in range(1 if stage.quick else stage.rounds)]
        yield figure("cost", f"{name}, to the next delivery", "s", gaps, None, "lower", must, stretch)


def first_login(stage):
    """When the broker first lets somebody in.  A port that refuses is asked often, since that costs little."""
    def login():
        with contextlib.suppress(Exception):
            socket.create_connection(("127.0.0.1", stage.broker.port), 1).close()
            stage.broker.connection(stage.vhost.name).close()
            return True
        return False

    await_until(login, START_TIMEOUT, "the broker is back", interval=0.01)
    return time.monotonic()


def broker_back(stage, database, outage):
    """Seconds from the first login that works to the first confirm; 0 if the relay was the first."""
    stage.fresh_queue("classic")
    stage.broker.ctl("stop_app", timeout=START_TIMEOUT)
    database.sql(f"SELECT acemq.outbox_add('{EXCHANGE}', '{ROUTING_KEY}', '1'::text)")
    before = database.status()["published"]
    time.sleep(outage)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        started = threads.submit(stage.broker.ctl, "start_app", timeout=START_TIMEOUT)
        back = threads.submit(first_login, stage)
        await_until(lambda: database.status()["published"] > before, START_TIMEOUT + 60, "the message is confirmed", interval=0.005)
        confirmed = time.monotonic()
        started.result()
        return max(0.0, confirmed - back.result())


def outages(stage, database):
    for outage in (1,) if stage.quick else (3, 60):
        times = [broker_back(stage, database, outage) for _ in range(1 if stage.quick else stage.rounds)]
        yield figure("cost", f"broker back after {outage} s, to the first confirm", "s", times, None, "lower", 1.0, 0.25)


PARTS = (("memory", memory), ("due time", schedule), ("WAL", wal), ("broker back", outages), ("worker", worker_killed), ("idle", idle))


def measure(stage):
    with stage.database("cost", acemq__origin=ORIGIN) as database:
        for name, part in PARTS:
            if stage.wants(name):
                yield from part(stage, database)
