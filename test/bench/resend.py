"""The CPU time of outbox_resend for a short period among many kept messages.  See releases.py for a baseline."""

import functools
from collections.abc import Iterator

import releases
from cluster import Database
from figures import figure
from pgbench import alternate, cpu_seconds
from stage import BODY, Stage

RESENT = 1000
KEYS = [f"kind{number}.*" for number in range(20)]
KEEP = f"""
    UPDATE acemq.settings SET outbox_retention = '30d';
    INSERT INTO acemq.outbox (exchange, routing_key, body, created_at, published_at)
    SELECT 'events', 'kind' || mod(age, 20) || '.changed', repeat('1', {BODY})::bytea, at, at
    FROM generate_series(%s, 1, -1) age, LATERAL (SELECT now() - age * interval '1 s') AS sent (at);
    ANALYZE acemq.outbox"""
RESEND = f"""
    SELECT acemq.outbox_resend('events', max(published_at) - interval '{RESENT - 1} s', now(), 'again', %s)
    FROM acemq.outbox"""
OLD_TIMER = """
    UPDATE acemq.outbox SET not_before = created_at, created_at = now() - interval '20 days'
    WHERE published_at = (SELECT max(published_at) FROM acemq.outbox)"""


def seconds(database: Database) -> float:
    backend = database.value("SELECT pg_backend_pid()")
    before = cpu_seconds(backend)
    assert database.value(RESEND, (KEYS,)) == RESENT
    return cpu_seconds(backend) - before


def measure(stage: Stage) -> Iterator[dict]:
    with releases.on_one_server() as sides:
        for name, statement in (("A resend", KEEP % stage.size(1_000_000)),
                                ("A resend that includes a timer from the beginning", OLD_TIMER)):
            for side in sides.values():
                side.database.sql(statement)
            yield figure(name, "s", *alternate(stage.rounds, {
                key: functools.partial(seconds, side.database) for key, side in sides.items()}).values())
