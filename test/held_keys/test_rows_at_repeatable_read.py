"""Operators and deploys at REPEATABLE READ, whose snapshot is older than the rows of a held key."""

import contextlib
import json

import psycopg2
import pytest

from cluster import fetch
from consuming import await_consumer, call
from held_orders import CODE, ORDERED, await_handled, await_held, create_handler, fix, retry_all, row_id, send, start
from receiving import AT_GATE, await_at_gate, closed_gate

pytestmark = [pytest.mark.both_installs, pytest.mark.long_only]


@contextlib.contextmanager
def old_snapshot(db):
    with contextlib.closing(db.connect()) as session:
        fetch(session, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        yield session


def test_a_discard_does_not_succeed_for_a_message_that_has_begun_since(db):
    start(db, "1a", code=f"{CODE} {AT_GATE}", idempotency_key="none", max_attempts=2, retry_delay="3 s",
          retry_backoff=1, timeout="10 min")
    send(db, "1a")
    await_held(db, "", "1a")
    with old_snapshot(db) as session, closed_gate(db):
        fix(db)
        await_at_gate(db)
        with pytest.raises(psycopg2.errors.SerializationFailure):
            fetch(session, "SELECT acemq.dead_letter_discard(%s)", (row_id(db, "1a"),))
    await_handled(db, "1a")


@pytest.mark.parametrize("queue", ["q", "other"])
def test_a_successor_gets_the_rows_that_its_deploy_could_not_see(db, queue):
    file = """SELECT acemq.deploy_begin('shop'); SELECT acemq.declare_queue(%(queue)s);
              SELECT acemq.consumer_define(%(name)s, %(queue)s, 'handle', %(options)s); SELECT acemq.deploy_end()"""
    options = json.dumps(ORDERED | {"idempotency_scope": "billing"})
    create_handler(db, "1a", "2a")
    db.sql(file, {"name": "q", "queue": "q", "options": options})
    call(db, "topology_wait", "60 s")
    send(db, "1a")
    await_held(db, "1a", "")
    with old_snapshot(db) as session:
        send(db, "1b 2a 2b")
        await_held(db, "1a 2a", "1b 2b")
        await_consumer(db, in_flight=0)
        fetch(session, file, {"name": "heir", "queue": queue, "options": options})
        session.commit()
    call(db, "topology_wait", "60 s")
    send(db, "1c 2c", queue)
    await_held(db, "1a 2a", "1b 2b 1c 2c")
    fix(db)
    retry_all(db)
    await_handled(db, "1a 1b 1c 2a 2b 2c")
