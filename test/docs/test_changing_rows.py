"""The manual's SQL senders stay right when a row changes after its first message."""

import json

import pytest

from consuming import WAIT, call
from manual import code_block
from shop import shop_file

pytestmark = pytest.mark.long_only

ROWS = 200
SENDERS = {
    "sale": ([code_block("../README.md", containing="FUNCTION receive_sale")], "orders"),
    "order": ([shop_file("db/1_orders.sql"), shop_file("db/topology.sql")], "shop"),
}


@pytest.mark.parametrize("kind", SENDERS)
def test_no_change_overtakes_the_creation_after_a_stop_of_the_relay(db, kind):
    scripts, exchange = SENDERS[kind]
    for script in scripts:
        db.sql(script)
    call(db, "bind", "billing", exchange, "order.changed")
    call(db, "topology_wait", "1 min")
    with db.relay_stopped():
        for n in range(ROWS):
            row = json.dumps({"id": n, "customer": "acme", "total": 1, "currency": "EUR"})
            db.sql(f"SELECT receive_{kind}(%s, %s)", (f"event-{n}", row))
            db.sql("SELECT acemq.outbox_add(%s, 'order.changed', %s, ordering_key => %s)",
                   (exchange, row, f"{kind}-{n}"))
    first = {}
    for message in db.vhost.drain("billing", 2 * ROWS, WAIT):
        first.setdefault(json.loads(message.body)["id"], message.routing_key)
    assert list(first.values()).count("order.placed") == ROWS
