"""Databases take turns when the server has too few background workers for all their handlers."""

import contextlib
import time

import pytest

from consuming import WAIT, consume, publish_numbers
from receiving import await_numbers, eventually, handlers, numbers, own_server

pytestmark = pytest.mark.extension_only("it tests the extension's background workers")


@contextlib.contextmanager
def tenants(broker, count, slots):
    with own_server(broker, max_worker_processes=slots, max_connections=100, **{"acemq.max_databases": count}) as first:
        with contextlib.ExitStack() as stack:
            others = [stack.enter_context(first.cluster.database(f"tenant{n}")) for n in range(1, count)]
            for db in others:
                db.vhost = first.vhost
            yield [first, *others]


@pytest.mark.long_only
def test_a_busy_database_does_not_starve_another(broker):
    """With the default max_worker_processes.  The backlog would last longer than the test waits."""
    with tenants(broker, 2, 8) as (busy, quiet):
        consume(busy, "PERFORM pg_sleep(0.2);", "busy", concurrency=4)
        publish_numbers(busy, range(4000), "busy")
        eventually(lambda: len(handlers(busy)) == 4)
        begun = time.monotonic()
        consume(quiet)
        publish_numbers(quiet, [1])
        await_numbers(quiet, 1)
        print(f"waited {time.monotonic() - begun:.1f} s")
        eventually(lambda: len(handlers(busy)) >= 3, "the busy one gets the other slots back")


@pytest.mark.long_only
def test_one_slot_serves_every_role_of_every_database(broker):
    with tenants(broker, 2, 5) as databases:
        databases[0].sql("CREATE ROLE other LOGIN SUPERUSER")
        for db in databases:
            for role in ("postgres", "other"):
                consume(db, "PERFORM pg_sleep(0.1);", db.name + role, run_as=role)
                publish_numbers(db, range(2000), db.name + role)
        for db in databases:
            goal = len(numbers(db)) + 3
            eventually(lambda: db.value("SELECT count(DISTINCT queue) FROM effects WHERE n > %s", (goal,)) == 2)


@pytest.mark.long_only
def test_the_last_handler_makes_room_for_a_worker(broker):
    with own_server(broker, max_worker_processes=4) as db:
        consume(db, "PERFORM pg_sleep(0.2);")
        publish_numbers(db, range(2000))
        await_numbers(db, 1)
        with db.cluster.database("second") as second:
            second.await_state("idle", timeout=WAIT)
        await_numbers(db, len(numbers(db)) + 1)


@pytest.mark.long_only
def test_thirty_databases_share_eight_slots(broker):
    """Each gets a message every 2 s, so no handler is ever idle for long enough to exit by itself."""
    with tenants(broker, 30, 40) as databases:
        for db in databases:
            consume(db, queue=db.name)
        for n in range(15):
            for db in databases:
                db.sql("SELECT acemq.outbox_add('', %s, jsonb_build_object('n', %s))", (db.name, n))
            time.sleep(2)
        assert [db.name for db in databases if len(numbers(db)) < 5] == []
        for db in databases:
            assert await_numbers(db, 15) == list(range(15))
        print("longest wait:", max(db.value("SELECT max(at - first_seen) FROM effects") for db in databases))
