"""acemq-relay and the plain SQL install, against the built-in relay and the C functions.

Both relays are timed alike, from the deletion of an early row to that of a late one.
"""

import time

from add import PAYLOAD
from checks import await_until
from figures import figure
from managed import Relay, plain_database
from pgbench import alternate, pgbench
from stage import EXCHANGE, MB, MEMORY_MUST_MB, ROUTING_KEY, json_body


def fill(database, count, size=300, not_before=None):
    """The id of the first of the new rows."""
    last = database.value("SELECT nextval('acemq.outbox_id_seq')")
    database.sql("INSERT INTO acemq.outbox (exchange, routing_key, body, not_before)"
                 " SELECT %s, %s, %s, %s FROM generate_series(1, %s)",
                 (EXCHANGE, ROUTING_KEY, json_body(size), not_before, count))
    return last + 1


def sent_at(database, row):
    await_until(lambda: not database.sql("SELECT 1 FROM acemq.outbox WHERE id = %s", (row,)), 600)
    return time.monotonic()


def rate(stage, database, count, size=300, scheduled=0):
    """Messages per second while a backlog of `count` drains."""
    stage.pause(database)
    database.sql("TRUNCATE acemq.outbox")
    fill(database, scheduled, not_before="2099-01-01")
    first = fill(database, count, size)
    database.sql("CHECKPOINT")
    stage.fresh_queue("quorum")
    database.sql("SELECT acemq.relay_resume()")
    began = sent_at(database, first + count // 10)
    return 0.9 * count / (sent_at(database, first + count - 1) - began)


def peak_memory(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) / 1024


def measure(stage):
    count, many = (20_000, 40_000) if stage.quick else (150_000, 1_000_000)
    add = f"SELECT acemq.outbox_add('{EXCHANGE}', '{ROUTING_KEY}', '{PAYLOAD}')"

    def compare(name, unit, ours, baseline, *limits):
        if stage.wants(name):
            runs = alternate(stage.rounds, {"ours": ours, "baseline": baseline})
            yield figure("managed", name, unit, runs["ours"], runs["baseline"], *limits)

    def add_time(database):
        stage.pause(database)
        return pgbench(stage.cluster, database, add, 1, 1 if stage.quick else 3)[0]

    with stage.database("built_in") as built_in, plain_database(stage.cluster, "plain") as plain:
        with Relay(plain, stage.vhost) as relay:
            yield from compare("acemq-relay against the built-in relay", "messages/s",
                               lambda: rate(stage, plain, count), lambda: rate(stage, built_in, count),
                               "higher", 0.5, 0.8)
            yield from compare(f"acemq-relay, {many:,} rows waiting", "messages/s", lambda: rate(stage, plain, many),
                               lambda: rate(stage, plain, count), "higher", 0.8)
            yield from compare(f"acemq-relay, {many:,} rows scheduled", "messages/s",
                               lambda: rate(stage, plain, count, scheduled=many), lambda: rate(stage, plain, count),
                               "higher", 0.8)
            if stage.wants(name := "acemq-relay, peak memory with 1 MB bodies"):
                rate(stage, plain, 100, MB)
                yield figure("managed", name, "MB", [peak_memory(relay.process.pid)], None, "lower", MEMORY_MUST_MB)
        yield from compare("outbox_add in PL/pgSQL against C, one per transaction", "us", lambda: add_time(plain),
                           lambda: add_time(built_in), "lower", 2.5)
