"""The handler processes: shared fairly, bounded, and in nobody's way."""

import contextlib
import hashlib
import pathlib
import random
import re

import pytest

from cluster import Database
from consuming import await_consumer, call, calls, consume, consumer, handler, publish_all, publish_numbers, role
from receiving import (AT_GATE, await_at_gate, await_numbers, closed_gate, eventually, handlers, numbers, own_server,
                       set_for_database)


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension runs handlers in background workers, which all roles share")
def test_fifty_consumers_under_three_roles(broker):
    """With the default max_worker_processes.  A fast stop then cancels a running handler."""
    with own_server(broker, max_worker_processes=8) as db:
        function = handler(db, "ASSERT session_user = 'r' || substr(m.queue, 2)::int % 3;" + AT_GATE)
        for n in range(3):
            db.sql(f"CREATE ROLE r{n} LOGIN; SELECT acemq.grant_access('r{n}', 'consumer')")
        db.sql("SELECT acemq.declare_queue('q' || n, 'classic'), acemq.bind('q' || n, 'amq.fanout'),"
               " acemq.consumer_create('q' || n, 'q' || n, %s, run_as => 'r' || n %% 3)"
               " FROM generate_series(1, 50) n", (function,))
        eventually(lambda: db.value("SELECT bool_and(state = 'consuming') FROM acemq.consumers"))
        publish_all(db, [({"n": n}, {"message_id": str(n)}) for n in range(100)], exchange="amq.fanout")
        eventually(lambda: db.value("SELECT bool_and(acked = 100 AND in_flight = 0) FROM acemq.consumers"))
        assert len(numbers(db)) == 5000 and len(handlers(db)) <= 4
        assert not re.search("WARNING|ERROR|FATAL|is stopped", db.cluster.log_since())

        with closed_gate(db):
            publish_numbers(db, [100], "q1")
            await_at_gate(db)
            assert db.cluster.stop("fast") < 10
        db.cluster.start()
        assert await_numbers(db, 5001)[5000:] == [100]


@pytest.mark.long_only
def test_a_slow_handler_holds_up_nothing_else(db, long_run):
    """It keeps its connection through many heartbeats.  Meanwhile the other process is idle, and exits."""
    set_for_database(db, "acemq.heartbeat", "2")
    consume(db, f"PERFORM pg_sleep({25 if long_run else 10});" + AT_GATE, "slow", idempotency_key="none",
            timeout="3 min")
    consume(db)
    mark = db.cluster.log_mark()
    with closed_gate(db):
        publish_numbers(db, [0], "slow")
        eventually(lambda: calls(db) == 1)
        db.sql("SELECT acemq.outbox_add('', 'q', jsonb_build_object('n', n)) FROM generate_series(1, 300) n")
        await_consumer(db, acked=300, in_flight=0)
        eventually(lambda: handlers(db) == await_at_gate(db))
    await_consumer(db, "slow", acked=1, in_flight=0)
    log = db.cluster.log_since(mark)
    assert calls(db) == 301 and "given up" not in log
    # acemq-relay ends the sessions that are older than the handlers.
    assert log.count("FATAL") == log.count("function acemq._consume_quit_if_outdated()")


@pytest.mark.extension_only("only the extension runs handlers in background workers, which all roles share")
def test_a_backlog_does_not_starve_another_role(db):
    set_for_database(db, "acemq.max_handlers", "1")
    with role(db, "consumer") as name:
        consume(db, "PERFORM pg_sleep(0.2);", "busy", concurrency=2, prefetch=500)
        consume(db, run_as=name)
        publish_numbers(db, range(1000), "busy")
        await_numbers(db, 1)
        publish_numbers(db, [1])
        await_consumer(db, acked=1)
        done = consumer(db, "busy")["acked"]
        assert done < 100 and len(handlers(db)) <= 1
        eventually(lambda: consumer(db, "busy")["acked"] > done)


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension runs handlers in background workers, which all roles share")
def test_too_few_background_workers(broker):
    """With none to spare the view says so; with one, consumers of two roles share it."""
    with own_server(broker, max_worker_processes=2, max_logical_replication_workers=0) as db:
        db.sql("CREATE ROLE other LOGIN; SELECT acemq.grant_access('other', 'consumer')")
        for name in ("postgres", "other"):
            call(db, "consumer_create", name, db.vhost.declare(name), handler(db), run_as=name, concurrency=2)
            publish_numbers(db, range(200), name)
        eventually(lambda: "max_worker_processes" in (consumer(db, "other")["problem"] or ""))
        assert db.vhost.count("other") == 200
        db.cluster.configure(max_worker_processes=3)
        db.cluster.restart()
        assert len(await_numbers(db, 400)) == 400


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension runs handlers in background workers, which all roles share")
def test_busy_handlers_make_room_for_the_worker_of_another_database(broker):
    with own_server(broker, max_worker_processes=4, max_logical_replication_workers=0) as db:
        consume(db, "PERFORM pg_sleep(0.2);", concurrency=2)
        publish_numbers(db, range(2000))
        eventually(lambda: len(handlers(db)) == 2)
        with db.cluster.database("second") as second:
            second.await_state("idle", timeout=60)
            done = len(numbers(db))
            await_numbers(db, done + 2)


def temporary_files(db):
    """Their sizes.  acemq-relay unlinks its files as soon as it has opened them."""
    if not db.is_plain:
        return [size for (size,) in db.sql("SELECT size FROM pg_ls_tmpdir()")]
    sizes = []
    for file in pathlib.Path(f"/proc/{db.relay_pid()}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if file.readlink().name.endswith("(deleted)"):
                sizes.append(file.stat().st_size)
    return sizes


@pytest.mark.long_only
def test_large_messages_wait_on_disk(db):
    bodies = [random.Random(n).randbytes(2_000_000) for n in range(50)]
    db.sql(f"CREATE TABLE digests (n serial, digest text); CREATE FUNCTION digest(m acemq.message) RETURNS void"
           f" LANGUAGE plpgsql AS 'BEGIN {AT_GATE} INSERT INTO digests (digest) VALUES (md5(m.body)); END'")
    call(db, "consumer_create", "large", db.vhost.declare("large"), "digest", timeout="3 min")
    consume(db)
    with closed_gate(db):
        publish_all(db, [(body, {"content_type": "application/octet-stream"}) for body in bodies], "large")
        await_consumer(db, "large", in_flight=50)
        assert sum(temporary_files(db)) > 80_000_000
        publish_numbers(db, [1])
        await_numbers(db, 1)
    await_consumer(db, "large", acked=50, in_flight=0)
    assert db.sql("SELECT digest FROM digests ORDER BY n") == [(hashlib.md5(body).hexdigest(),) for body in bodies]
    assert temporary_files(db) == []


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension runs handlers in background workers, which all roles share")
def test_a_running_handler_makes_room_for_ddl(db, cluster):
    def await_running():
        eventually(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = %s",
                                       (db.name,)))

    db.sql("CREATE FUNCTION slow(jsonb) RETURNS void LANGUAGE sql AS 'SELECT pg_sleep(600)'")
    call(db, "consumer_create", "q", db.vhost.declare("q"), "slow", timeout="1 h")
    publish_numbers(db, [1])
    await_running()
    db.close()
    cluster.sql(f"CREATE DATABASE {db.name}_copy TEMPLATE {db.name}")
    with contextlib.ExitStack() as stack:
        copy = Database(cluster, f"{db.name}_copy")
        stack.callback(copy.drop)
        copy.await_state("fenced", timeout=60)
        assert consumer(copy)["state"] == "waiting" and handlers(copy) == []

    await_running()
    db.sql("SET statement_timeout = '30 s'")
    db.sql("DROP EXTENSION acemq")
    eventually(lambda: handlers(db) == [] and db.vhost.count("q") == 1)

    db.sql("CREATE EXTENSION acemq")
    call(db, "consumer_create", "q", "q", "slow", timeout="1 h")
    await_running()
    db.close()
    cluster.sql(f"DROP DATABASE {db.name}")
    eventually(lambda: db.vhost.count("q") == 1)
