"""A parent, a child and their view, for the tests of the state_ functions."""

import itertools
import json

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch
from consuming import WAIT

TABLES = """
    CREATE TABLE orders (id int PRIMARY KEY, total int, note text);
    CREATE TABLE lines (order_id bigint, seats int);
    CREATE INDEX ON lines (order_id);
    CREATE VIEW order_state AS
    SELECT id, total, (SELECT sum(seats) FROM lines WHERE order_id = o.id) AS seats FROM orders o;
"""
QUERIES = {"orders": "SELECT changed.id", "lines": "SELECT changed.order_id"}
SENT = "SELECT convert_from(body, 'UTF8')::json FROM acemq.outbox ORDER BY id"

_markers = itertools.count(-900000001, -1)


def trigger(table, *arguments, name="publish", deferred=False):
    listed = ", ".join(f"'{argument}'" for argument in arguments)
    return (f"CREATE CONSTRAINT TRIGGER {name} AFTER INSERT OR UPDATE OR DELETE ON {table}"
            f" {'INITIALLY DEFERRED' * deferred} FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger({listed});")


def triggers(deferred=False):
    return "".join(trigger(table, "x", "order", "order_state", column, deferred=deferred)
                   for table, column in (("orders", "id"), ("lines", "order_id")))


def sent(session, statements="SELECT"):
    """The bodies that the statements add, without their revisions."""
    fetch(session, "DELETE FROM acemq.outbox")
    fetch(session, statements)
    return [{key: value for key, value in body.items() if key != "revision"} for (body,) in fetch(session, SENT)]


def copy_of(bodies):
    """What a receiver makes of whole bodies."""
    last = {body["id"]: body for body in sorted(bodies, key=lambda body: body["revision"])}
    return {id: {key: body[key] for key in body.keys() - {"revision", "deleted"}}
            for id, body in last.items() if not body["deleted"]}


def assert_exact(session, view="order_state"):
    rows = fetch(session, f"SELECT row_to_json(v) FROM {view} v")
    assert copy_of(body for (body,) in fetch(session, SENT)) == {row["id"]: row for (row,) in rows}


def error_of(session, statements):
    with pytest.raises(psycopg2.Error) as raised:
        fetch(session, statements)
    return raised.value


def live(id, total=None, seats=None):
    return {"id": id, "total": total, "seats": seats, "deleted": False}


def gone(id):
    return {"id": id, "deleted": True}


def define(source="order_state", tables=None, exchange="x", name="order", **options):
    """The statement.  A list or a dictionary is passed as JSON."""
    def literal(value):
        return "'" + (json.dumps(value) if isinstance(value, (dict, list)) else str(value)).replace("'", "''") + "'"

    arguments = [*map(literal, (exchange, name, source, QUERIES if tables is None else tables)),
                 *(f"{option} => {literal(value)}" for option, value in options.items())]
    return f"SELECT acemq.state_define({', '.join(arguments)});"


def drained(session, statements="SELECT"):
    """As sent(), once test_drain() has run the views' consumers."""
    return sent(session, f"{statements}; SELECT FROM acemq.test_drain()")


def settle(db):
    """Wait until the views' consumers have finished all jobs, and the outbox is empty.

    A marker is an id that counts as sent and has no row, so that the consumer deletes it.  A refresh takes it for
    another source's.  A long job returns to the queue, so this ends after two turns that have added only markers.
    """
    views = db.sql("SELECT v.name, queue FROM acemq.state_view v JOIN acemq.consumer c ON c.name = 'state:' || key")
    last_id = "SELECT last_value FROM acemq.outbox_id_seq"
    quiet_turns = 0
    while quiet_turns < 2:
        before = db.value(last_id)
        await_empty_outbox(db)
        for name, queue in views:
            marker = str(next(_markers))
            db.sql("""INSERT INTO acemq.state (name, id, revision, digests) VALUES (%s, %s, 1, '{"0 a.b c": ""}');
                      SELECT acemq.outbox_add('', %s, jsonb_build_object('id', %s))""", (name, marker, queue, marker))
            await_until(lambda: db.sql("DELETE FROM acemq.state WHERE id = %s AND deleted_at IS NOT NULL RETURNING id",
                                       (marker,)),
                        2 * WAIT, lambda: db.sql("SELECT to_jsonb(c) FROM acemq.consumers c"))
        quiet_turns = quiet_turns + 1 if db.value(last_id) - before <= 2 * len(views) else 0
    await_empty_outbox(db)


def received(db, queue="all"):
    """The bodies that have arrived since the last call, without the markers."""
    settle(db)
    bodies = [json.loads(message.body) for message in db.vhost.drain(queue)]
    return [body for body in bodies if not str(body["id"]).startswith("-9000")]
