"""The delay of live traffic beside a backlog of other lanes, with two instances of acemq-relay at a distance.

Each backlog is also measured at ten times its size, where neither the delay nor the relays' memory should grow.
"""

import concurrent.futures
import contextlib
import pathlib
import random
import statistics
import time

import distance
from checks import await_until
from figures import figure
from managed import Relay
from processes import private_memory
from stage import BODY, EXCHANGE, MB, QUEUE, ROUTING_KEY, json_body

RATE = 50  # live messages a second
SECONDS = 10  # from the backlog's commit or repair

# The size, exchange and ordering key of each backlog, and whether its missing exchange gets declared.
BACKLOGS = {
    "keys wait for a missing exchange": (5_000, "missing", "'order' || n", False),
    "messages of one key are sent": (30_000, EXCHANGE, "'import'", False),
    "messages without keys drain": (100_000, "repaired", "NULL", True),
}


def live_delays(stage, database, event):
    """Milliseconds from commit to delivery, from just before the event until SECONDS after it."""
    draw, committed = random.Random(1), []
    with stage.vhost.collect("live") as collector, concurrent.futures.ThreadPoolExecutor() as pool:
        ended = pool.submit(lambda: (event(), time.sleep(stage.size(SECONDS))))
        next_at = time.monotonic()
        while not ended.done():
            database.sql("SELECT acemq.outbox_add(%s, 'live', %s, ordering_key => %s)",
                         (EXCHANGE, str(len(committed)), f"tenant{draw.randrange(200)}"))
            committed.append(time.monotonic())
            next_at += draw.expovariate(RATE)
            time.sleep(max(0, next_at - time.monotonic()))
        ended.result()
        return [1000 * (message.at - committed[int(message.body)]) for message in collector.wait(len(committed), 600)]


def run(stage, way, size, exchange, key, is_repaired):
    """The live traffic's p99, and the megabytes of the larger relay."""
    stage.begin_log()
    for queue, binding in ("live", "live"), ("bulk", ROUTING_KEY):
        stage.vhost.declare(queue, EXCHANGE, binding, x_queue_type="quorum")
    with distance.slow_commits(stage) as database, contextlib.ExitStack() as stack:
        relays = [stack.enter_context(Relay(database, stage.vhost, **way.program)) for _ in range(2)]
        bulk = database.connect()
        bulk.cursor().execute(f"SELECT count(acemq.outbox_add(%s, %s, %s, ordering_key => {key}))"
                              " FROM generate_series(1, %s) n", (exchange, ROUTING_KEY, json_body(BODY), size))
        if is_repaired:
            bulk.commit()
            await_until(lambda: database.sql("SELECT FROM acemq.outbox WHERE next_attempt_at IS NOT NULL"), 60)
            bulk.cursor().execute("SELECT acemq.declare_exchange(%s), acemq.bind('bulk', %s, '#')", (exchange,) * 2)
        database.sql("CHECKPOINT")
        stage.await_quiet()
        delays = live_delays(stage, database, bulk.commit)
        memory = max(private_memory(relay.process.pid) for relay in relays) / MB
    with stage.vhost.channel() as channel:
        channel.exchange_delete("repaired")
        channel.queue_delete("live")
        channel.queue_delete("bulk")
    return statistics.quantiles(delays, n=100, method="inclusive")[-1], memory


def hide(database, held, behind):
    """Adds held messages with two for each ordering key, and 20 healthy ones before the last `behind`."""
    insert = ("INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body, attempts, next_attempt_at)"
              f" SELECT '{EXCHANGE}', 'live', {{}} || n, convert_to(%(body)s, 'UTF8'), {{}}"
              " FROM generate_series(1, {}) n;")
    database.sql("UPDATE acemq.settings SET retry_delay_max = '1 h';"
                 + insert.format("'held'", "1, now() + interval '1 h'", held // 2)
                 + insert.format("'held'", "0, NULL", held // 2 - behind)
                 + insert.format("'healthy'", "0, NULL", 20)
                 + insert.format("'held'", "0, NULL", behind), {"body": json_body(BODY)})


def server_cpu(database):
    """Seconds of CPU time that the backends of the relay have used."""
    pids = database.sql("SELECT pid FROM pg_stat_activity WHERE application_name = 'acemq-relay'")
    return sum(int(pathlib.Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid, in pids) / 1e9


def beside_held(stage, way, held, behind=0.5):
    """Milliseconds until the healthy messages are delivered, and the percentage of a core that the idle relay uses."""
    stage.vhost.declare("live", EXCHANGE, "live", x_queue_type="quorum")
    with distance.slow_commits(stage) as database, Relay(database, stage.vhost, **way.program):
        database.sql("SELECT acemq.topology_wait('60 s')")
        with stage.vhost.collect("live") as collector:
            hide(database, held, int(held * behind))
            committed = time.monotonic()
            delay = 1000 * (max(message.at for message in collector.wait(20, 600)) - committed)
        time.sleep(stage.size(15))  # the sweep's last rounds at full speed
        before, began = server_cpu(database), time.monotonic()
        time.sleep(stage.size(SECONDS))
        idle = 100 * (server_cpu(database) - before) / (time.monotonic() - began)
    stage.vhost.delete("live")
    return delay, idle


def held_backlog(stage):
    stage.vhost.delete(QUEUE)
    with distance.route(stage, 1) as way:
        delays, _ = zip(*(beside_held(stage, way, stage.size(200_000)) for _ in range(stage.rounds)))
        yield figure("20 messages in the middle of 200,000 held ones, all of them", "ms", delays)
        delays, _ = zip(*(beside_held(stage, way, stage.size(200_000), 0.01) for _ in range(stage.rounds)))
        yield figure("The same near their far end", "ms", delays)
        _, idle = zip(*(beside_held(stage, way, stage.size(100_000)) for _ in range(stage.rounds)))
        yield figure("An idle relay beside 100,000 held messages", "% of a core", idle)


def measure(stage):
    stage.vhost.delete(QUEUE)
    with distance.route(stage, 1) as way:
        def rounds(size, *backlog):
            return zip(*(run(stage, way, stage.size(size), *backlog) for _ in range(stage.rounds)))

        quiet, _ = rounds(0, EXCHANGE, "NULL", False)
        yield figure("No backlog", "ms", quiet)
        for name, (size, *backlog) in BACKLOGS.items():
            delay, memory = rounds(size, *backlog)
            yield figure(f"{size:,} {name}", "ms", delay, quiet)
            larger_delay, larger_memory = rounds(10 * size, *backlog)
            yield figure(f"{10 * size:,} {name}", "ms", larger_delay, quiet)
            yield figure(f"Memory, {10 * size:,} against {size:,}", "MB", larger_memory, memory)
