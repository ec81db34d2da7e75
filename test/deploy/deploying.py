"""Helpers for tests of deploys."""

import json

from checks import await_until
from consuming import WAIT, consumer


def script(*calls, name="shop"):
    """A definitions file with these calls of acemq's functions."""
    return (f"SELECT acemq.deploy_begin('{name}');" + "".join(f"SELECT acemq.{call};" for call in calls)
            + "SELECT * FROM acemq.deploy_end()")


def deploy(db, *calls, name="shop"):
    """Run that file in one transaction; its rows."""
    return db.sql(script(*calls, name=name))


def changes(rows):
    return [row[:3] for row in rows]


def declared(db):
    """The names of the declarations, without unbinds."""
    return {name for (name,) in db.sql("""SELECT name FROM acemq.topology WHERE NOT definition @> '{"bound":false}'""")}


def service(queue, name="billing", keys=("placed",), handler="handle", type="classic", **options):
    """The calls for a consumer and its queue, which is bound to the exchange orders."""
    return ["declare_exchange('orders')", f"declare_queue('{queue}', '{type}')",
            *(f"bind('{queue}', 'orders', '{key}')" for key in keys),
            f"consumer_define('{name}', '{queue}', '{handler}', '{json.dumps(options)}')"]


def send(db, numbers):
    """For each number N, a message {"n": N} with the id mN.  Waits until the broker has them."""
    db.sql("SELECT acemq.outbox_add('orders', 'placed', jsonb_build_object('n', n), message_id => 'm' || n)"
           " FROM unnest(%s) n", (list(numbers),))
    db.sql("SELECT acemq.outbox_sweep('60 s')")


def await_moved(db, name="billing"):
    await_until(lambda: consumer(db, name)["moving_from"] is None, WAIT,
                lambda: f"the end of the move: {consumer(db, name)}, {db.sql('TABLE acemq.topology')}", 0.05)
