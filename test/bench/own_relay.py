"""The server's CPU time for a relay of one's own: outbox_claim, then outbox_mark_published for each message.

The baseline leases and deletes the same rows with two plain statements, which keep no order and build no envelope.
The limit is twice the ratio of 0.3.0, whose functions were written in C.
"""

import contextlib

from cluster import fetch
from figures import figure
from managed import plain_database
from pgbench import alternate, cpu_seconds
from stage import EXCHANGE, ROUTING_KEY, json_body

OURS = ("SELECT * FROM acemq.outbox_claim(100, relay => 'own')", "SELECT acemq.outbox_mark_published(%s, 'own')")
BASELINE = ("""UPDATE acemq.outbox SET leased_by = 'own', leased_until = now() + interval '1 min'
               WHERE id = ANY (ARRAY(SELECT id FROM acemq.outbox ORDER BY id LIMIT 100 FOR UPDATE SKIP LOCKED))
               RETURNING id, message_id, exchange, routing_key, body""",
            "DELETE FROM acemq.outbox WHERE id = %s AND leased_by = 'own'")


def cpu_per_message(database, statements, count):
    """In microseconds.  Each statement is a transaction."""
    claim, report = statements
    database.sql("TRUNCATE acemq.outbox")
    database.sql("SELECT count(acemq.outbox_add(%s, %s, %s)) FROM generate_series(1, %s)",
                 (EXCHANGE, ROUTING_KEY, json_body(300), count))
    with contextlib.closing(database.connect(autocommit=True, options="-c synchronous_commit=off")) as session:
        pid = session.get_backend_pid()
        before = cpu_seconds(pid)
        while rows := fetch(session, claim):
            for row in rows:
                fetch(session, report, (row[0],))
        used = cpu_seconds(pid) - before
    assert not database.sql("SELECT FROM acemq.outbox")
    return used / count * 1e6


def measure(stage):
    count = 5_000 if stage.quick else 20_000
    with stage.database("own_relay") as extension, plain_database(stage.cluster, "own_plain") as plain:
        stage.pause(extension)
        for install, database in (("extension", extension), ("plain install", plain)):
            if stage.wants(name := f"outbox_claim and outbox_mark_published, {install}"):
                runs = alternate(stage.rounds, {"ours": lambda: cpu_per_message(database, OURS, count),
                                                "baseline": lambda: cpu_per_message(database, BASELINE, count)})
                yield figure("own", name, "us CPU", runs["ours"], runs["baseline"], "lower", 3)
