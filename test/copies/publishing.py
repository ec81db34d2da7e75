"""A parent, a child and their view, for the tests of the state_ functions."""

import psycopg2
import pytest

from cluster import fetch

TABLES = """
    CREATE TABLE orders (id int PRIMARY KEY, total int, note text);
    CREATE TABLE lines (order_id bigint, seats int);
    CREATE INDEX ON lines (order_id);
    CREATE VIEW order_state AS
    SELECT id, total, (SELECT sum(seats) FROM lines WHERE order_id = o.id) AS seats FROM orders o;
"""
SENT = "SELECT convert_from(body, 'UTF8')::json FROM acemq.outbox ORDER BY id"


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
