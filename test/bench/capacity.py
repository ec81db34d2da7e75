"""CPU time and WAL per message on each side, from which docs/operating/scaling.md estimates larger systems."""

import collections
import contextlib

import consume
import processes
from checks import await_until
from figures import figure
from pgbench import cpu_seconds
from stage import EXCHANGE, QUEUE, ROUTING_KEY, json_body


def totals(stage, database):
    postmaster = stage.cluster.pid
    postgres = cpu_seconds(postmaster, children=True) + sum(map(cpu_seconds, processes.children_of(postmaster)))
    return (1e6 * postgres, 1e6 * cpu_seconds(stage.broker.process.pid),
            database.value("SELECT (pg_current_wal_insert_lsn() - '0/0')::float8"))


def measure(stage):
    """The same messages are added, relayed and consumed, one phase after the other, each with its vacuum."""
    count = stage.size(30_000)
    costs = collections.defaultdict(list)

    @contextlib.contextmanager
    def phase(name):
        before = totals(stage, database)
        yield
        database.sql("VACUUM acemq.outbox, acemq.idempotency, effects")
        costs[name].append([(total - earlier) / count for total, earlier in zip(totals(stage, database), before)])

    with stage.database("capacity") as database:
        database.sql(consume.SCHEMA)
        for _ in range(stage.rounds):
            consume.empty_tables(database)
            stage.fresh_queue("quorum")
            stage.pause(database)
            with phase("add and commit, with `synchronous_commit = off`"):
                database.sql(f"DO $$ BEGIN FOR n IN 1..{count} LOOP SET LOCAL synchronous_commit = off;"
                             f" PERFORM acemq.outbox_add('{EXCHANGE}', '{ROUTING_KEY}', '{json_body(300)}');"
                             " COMMIT; END LOOP; END $$")
            with phase("relay"):
                database.sql("SELECT acemq.relay_resume()")
                await_until(lambda: database.status()["pending"] == 0, 600, "the messages are sent", 0.5)
            with phase("consume"), consume.consumer(stage, database, QUEUE, "handle"):
                consume.await_effects(database, count)
    for name, rounds in costs.items():
        postgres, rabbit, wal = zip(*rounds)
        yield figure(name, "us", postgres) | {
            "beside": [figure("    RabbitMQ's CPU", "us", rabbit), figure("    WAL", "bytes", wal)]}
