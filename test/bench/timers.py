"""The CPU time that the extension's worker needs for many timers.  See releases.py for a baseline."""

import functools
from collections.abc import Iterator

import releases
from checks import await_until
from cluster import Cluster, Database
from figures import figure
from managed import relaying_database
from pgbench import alternate, cpu_seconds
from stage import BODY, EXCHANGE, ROUTING_KEY, Stage, json_body

MESSAGES = 300_000
TIMERS = 2000


def add(count: int, due: str = "NULL", key: str = "NULL") -> str:
    return f"""SELECT count(acemq.outbox_add('{EXCHANGE}', '{ROUTING_KEY}', '{json_body(BODY)}',
                                             not_before => {due}, ordering_key => {key}, persistent => false))
               FROM generate_series(1, {count}) n;"""


def send(database: Database, statements: str, count: int) -> None:
    total = database.status()["published"] + count
    database.sql(statements)
    await_until(lambda: database.status()["published"] >= total, 900, database.status, 0.2)


def seconds(stage: Stage, cluster: Cluster, statements: str, count: int) -> float:
    stage.fresh_queue("classic", x_max_length=1)  # the broker is not what is measured
    with relaying_database(cluster, "timers", stage.vhost) as database:
        database.await_state("idle", timeout=60)
        # The overdue timers then lie before the time up to which the worker has read.
        send(database, add(1, "clock_timestamp() + '0.1 s'"), 1)
        worker = database.status()["worker_pid"]
        before = cpu_seconds(worker)
        send(database, statements, count)
        return cpu_seconds(worker) - before


def measure(stage: Stage) -> Iterator[dict]:
    messages = stage.size(MESSAGES)
    cases = {
        "2,000 timers behind 300,000 messages of their lane":
            (add(messages) + add(TIMERS, "clock_timestamp() + '0.1 s'"), messages + TIMERS),
        "300,000 shuffled overdue timers of 100 keys":
            ("SELECT setseed(0);" + add(messages, "now() - random() * interval '1 day'", "mod(n, 100)::text"),
             messages),
    }
    with releases.extension_servers() as servers:
        for name, case in cases.items():
            yield figure(name, "s", *alternate(stage.rounds, {
                side: functools.partial(seconds, stage, cluster, *case) for side, cluster in servers.items()}).values())
