"""A move to another server by logical replication, as docs/operating/backups.md describes it."""

import json
import os

import pytest

import processes
from cluster import Cluster
from consuming import WAIT, call, publish, publish_numbers
from receiving import eventually, own_server

APPLICATION = """
    CREATE TABLE seen (queue text, n int);
    CREATE FUNCTION see(m acemq.message) RETURNS void LANGUAGE sql
    AS $$ INSERT INTO seen VALUES (m.queue, (m.payload ->> 'n')::int) $$;
    SELECT acemq.declare_stream('events'), acemq.declare_queue(q) FROM unnest('{q,out,answers,silent}'::text[]) q;
    SELECT acemq.consumer_create('events', 'events', 'see', stream_offset => 'first'),
           acemq.consumer_create('q', 'q', 'see');
"""


def conninfo(db):
    return f"host={db.cluster.sockets} port={db.cluster.port} user=postgres dbname={db.name}"


def copy_dump(old, new, *options):
    dump = os.path.join(processes.new_dir("dump", old.cluster.user), "dump.sql")
    old.cluster.run("pg_dump", *options, "-f", dump, conninfo(old))
    new.cluster.run("psql", "-1", "-v", "ON_ERROR_STOP=1", "-f", dump, conninfo(new))


def start_remote_step(db, queue, timeout):
    call(db, "saga_define", queue, json.dumps([{"name": "ask", "action": {"routing_key": queue}, "timeout": timeout}]))
    call(db, "saga_start", queue, "{}")
    db.vhost.get(queue, WAIT)


def await_seen(db, count):
    """Both consumers have handled the numbers below `count`, once."""
    eventually(lambda: db.value("SELECT count(*) FROM seen WHERE n = %s", (count - 1,)) >= 2)
    assert db.sql("SELECT * FROM seen ORDER BY 1, 2") == [(queue, n) for queue in ("events", "q") for n in range(count)]


@pytest.mark.long_only
@pytest.mark.extension_only("it moves sagas and a stream reader; test_managed_providers.py moves the plain install")
def test_move_by_logical_replication(broker):
    with (own_server(broker, wal_level="logical") as old,
          Cluster({"acemq.url": old.cluster.settings["acemq.url"]}) as server,
          server.database("shop", extensions=()) as new):
        old.sql(APPLICATION)
        call(old, "topology_wait", "1 min")
        copy_dump(old, new, "--schema-only")
        old.sql("CREATE PUBLICATION move FOR TABLES IN SCHEMA public")
        new.sql("CREATE SUBSCRIPTION move CONNECTION %s PUBLICATION move", (conninfo(old),))
        publish_numbers(old, range(100), "events")
        publish_numbers(old, range(100))
        await_seen(old, 100)
        start_remote_step(old, "answers", "10 min")
        start_remote_step(old, "silent", "15 s")

        call(old, "relay_pause")
        old.await_state("paused", timeout=WAIT)
        eventually(lambda: old.status()["in_flight"] == old.value("SELECT sum(in_flight) FROM acemq.consumers") == 0)
        call(old, "outbox_add", "", "out", "1")
        publish_numbers(old, range(100, 150), "events")
        publish_numbers(old, range(50, 150))  # half of them are duplicates
        await_seen(new, 100)
        new.sql("DROP SUBSCRIPTION move")
        copy_dump(old, new, "-a", "-n", "acemq", "-e", "acemq")
        assert new.sql("SELECT state FROM acemq.sagas") == [("running",)] * 2
        new.await_state("fenced", timeout=WAIT)
        call(new, "relay_resume")

        call(new, "outbox_add", "", "out", "2")
        assert [message.body for message in old.vhost.drain("out", 2, WAIT)] == [b"1", b"2"]
        await_seen(new, 150)
        request = old.vhost.get("answers", WAIT).properties
        publish(old, {}, request.reply_to, correlation_id=request.correlation_id)
        runs = "SELECT name, state FROM acemq.sagas ORDER BY 1"
        eventually(lambda: new.sql(runs) == [("answers", "complete"), ("silent", "compensated")], lambda: new.sql(runs))


@pytest.mark.parametrize("rows", [1, 3])
def test_resume_advances_the_sequence_past_copied_rows(db, queue, rows):
    call(db, "relay_pause")
    db.sql("INSERT INTO acemq.outbox (id, exchange, routing_key, body, not_before)"
           " SELECT n, 'orders', 'k', '0', now() + '1 day' FROM generate_series(1, %s) n", (rows,))
    call(db, "relay_resume")
    call(db, "outbox_add", "orders", "k", "1")
    assert db.vhost.get(queue, WAIT).body == b"1"

    eventually(lambda: db.value("SELECT max(id) FROM acemq.outbox") == rows)
    call(db, "relay_resume")
    assert db.value("SELECT nextval('acemq.outbox_id_seq')") == rows + 2, "the sequence was set back"
