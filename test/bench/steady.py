"""Ordinary traffic through acemq-relay: its cost, and its latency.

See releases.py for a baseline.  Only one relay runs at a time.
"""

import concurrent.futures
import contextlib
import functools
import pathlib
import re
import statistics
import time
from collections.abc import Callable, Iterator

import managed
import quiet
import releases
from cluster import Database
from figures import figure
from pgbench import alternate
from releases import Release
from stage import BODY, EXCHANGE, HAND_WRITTEN, QUEUE, ROUTING_KEY, WINDOW, Stage

WRITERS = 8
SECONDS = 4
ADD = (f"SELECT acemq.outbox_add('{EXCHANGE}', '{ROUTING_KEY}',"
       f" to_json(rpad(extract(epoch FROM clock_timestamp())::text, {BODY - 2})))")


@contextlib.contextmanager
def installs() -> Iterator[dict[str, Release]]:
    with releases.on_one_server() as sides:
        for side in sides.values():
            side.database.sql(HAND_WRITTEN)
        yield sides


def compare(stage: Stage, sides: dict[str, Release], run: Callable[..., dict], *arguments: object) -> dict[str, list]:
    """For each value that `run` returns, its rounds with each build."""
    runs = alternate(stage.rounds, {name: functools.partial(run, stage, sides[name], *arguments) for name in sides})
    return {key: [[values[key] for values in runs[name]] for name in sides] for key in runs["new"][0]}


def backend_seconds(database: Database) -> float:
    """The CPU time of the relays' backends so far."""
    pids = database.sql("SELECT pid FROM pg_stat_activity"
                        " WHERE application_name = 'acemq-relay' AND datname = current_database()")
    return sum(int(pathlib.Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid, in pids) / 1e9


@contextlib.contextmanager
def relaying(stage: Stage, release: Release) -> Iterator[Callable[[], float]]:
    """Run the relay.  The block gets a function that returns the CPU seconds of its backend."""
    database = release.database
    database.sql("TRUNCATE acemq.outbox")
    stage.fresh_queue("quorum")
    with managed.Relay(database, stage.vhost, executable=release.program) as running:
        for _ in range(quiet.WARM_UP):
            database.sql(ADD)
            stage.vhost.drain(QUEUE, 1, timeout=60)
        yield functools.partial(backend_seconds, database)
        running.stop()


def write(database: Database, *options: str) -> float:
    """Transactions a second."""
    cluster = database.cluster
    output = cluster.run("pgbench", "-h", cluster.sockets, "-p", str(cluster.port), "-n", "-M", "prepared",
                         f"--client={WRITERS}", "-f", cluster.secret_file("add.sql", ADD), *options, database.name)
    return float(re.findall(r"tps = ([0-9.]+)", output)[0])


def at_rate(stage: Stage, release: Release, rate: int) -> dict[str, float]:
    """The messages come at random times, which are the same in each run."""
    with relaying(stage, release) as cpu_seconds, concurrent.futures.ThreadPoolExecutor(1) as pool:
        ages = pool.submit(stage.baseline, "ages", queue=QUEUE, count=rate * SECONDS * 3 // 4, timeout_s=60)
        began, before = time.monotonic(), cpu_seconds()
        write(release.database, f"--rate={rate}", f"--time={SECONDS}", "--random-seed=1")
        share = (cpu_seconds() - before) / (time.monotonic() - began)
        warm = list(ages.result().values())[rate // 2:]
    return {"cpu": 100 * share, "p50": statistics.median(warm), "p95": statistics.quantiles(warm, n=20)[-1]}


def traffic(stage: Stage) -> Iterator[dict]:
    assert stage.program  # built before anything is timed
    with installs() as sides:
        for rate in (50, 500):
            runs = compare(stage, sides, at_rate, rate)
            yield figure(f"Send {rate} a second", "% of a core", *runs["cpu"]) | {
                "beside": [figure(f"    {quantile} latency", "ms", *runs[quantile]) for quantile in ("p95", "p50")]}


def one_by_one(stage: Stage, release: Release, gap_ms: int, count: int) -> dict[str, float]:
    with relaying(stage, release):
        return stage.baseline("latency", release.database, queue=QUEUE, body=BODY, window=WINDOW, timeout_s=60,
                              count=2 * count, gap_us=1000 * gap_ms, from_call=1)


def lone(stage: Stage) -> Iterator[dict]:
    with installs() as sides:
        runs = compare(stage, sides, one_by_one, 200, 15)
        ours, *old = runs["commit_p50"]
        yield figure("Plain install: Call to delivery", "ms", ours, runs["plain_p50"][0], *old)
        runs = compare(stage, sides, one_by_one, 0, 100)
        yield figure("Each message awaits the last one's delivery, p50", "ms", *runs["commit_p50"])


def saturated(stage: Stage, release: Release) -> dict[str, float]:
    with relaying(stage, release):
        rate = write(release.database, f"--time={SECONDS}")
        return {"added": rate, "sent": stage.vhost.count(QUEUE) / SECONDS}


def writers(stage: Stage) -> Iterator[dict]:
    with installs() as sides:
        runs = compare(stage, sides, saturated)
    yield figure("Eight writers at full speed", "commits/s", *runs["added"])
    yield figure("Sent beside those writers", "messages/s", *runs["sent"])
