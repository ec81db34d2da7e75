"""Helpers for tests of test_drain() and test_queue().  Each takes the `app` fixture."""

import json

from consuming import call, handler
from failures import error_of


def consume(db, code="", name="q", returns="void", queue=None, **options):
    call(db, "consumer_define", name, queue or name, handler(db, code, "handle_" + name, returns), json.dumps(options))


def add(db, payload=1, queue="q", **options):
    return call(db, "outbox_add", "", queue, json.dumps(payload), **options)


def drain(db, advance="0"):
    return db.sql("SELECT outcome, error FROM acemq.test_drain(%s)", (advance,))


def waiting(db, columns="routing_key"):
    return db.sql(f"SELECT {columns} FROM acemq.test_messages()")


def sqlstate(db, statement):
    db.sql("SAVEPOINT attempt")
    error = error_of(db.sql, statement)
    db.sql("ROLLBACK TO attempt")
    return error.pgcode
