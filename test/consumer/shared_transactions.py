"""Helpers for tests of calls that share a transaction."""

import json

from consuming import await_consumer, await_lock_wait, call, handler, publish_all

N = "(m.payload ->> 'n')::int"
GATE = "IF m.id = 'm0' THEN PERFORM pg_advisory_xact_lock(1); END IF;"


def define(db, function="handle", **options):
    call(db, "consumer_define", "q", "q", function, json.dumps({"batch_size": 100, "dead_letters": "table", **options}))


def share(db, code="", returns="void", **options):
    """Queue q and its consumer.  The column effects.xact tells the transactions apart."""
    db.vhost.declare("q", **({"x_queue_type": "stream"} if "stream_offset" in options else {}))
    handler(db, GATE + code, returns=returns)
    db.sql("ALTER TABLE effects ADD xact xid8 DEFAULT pg_current_xact_id()")
    define(db, **options)


def traceparent(n):
    return f"00-{n + 1:032x}-{n + 1:016x}-01"


def at_once(db, numbers, headers=None):
    """Have these messages wait for the process, behind message 0, which is alone."""
    def send(some):
        publish_all(db, [({"n": n}, {"message_id": f"m{n}", "correlation_id": f"c{n}", "reply_to": "out",
                                     "headers": {"traceparent": traceparent(n), **(headers or {})}}) for n in some])

    db.sql("SELECT pg_advisory_lock(1)")
    send([0])
    await_lock_wait(db)
    send(numbers)
    await_consumer(db, in_flight=len(numbers) + 1)
    db.sql("SELECT pg_advisory_unlock(1)")


def transactions(db):
    """The numbers in each that has committed, without message 0."""
    return [numbers for (numbers,) in db.sql(
        f"SELECT array_agg({N} ORDER BY n) FROM effects m GROUP BY xact ORDER BY min(n) OFFSET 1")]


def handled(db):
    return [n for numbers in transactions(db) for n in numbers]
