"""The manual's SQL senders and handlers stay right when a row changes after its first message."""

import concurrent.futures
import json
import random

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, call
from manual import code_block
from shop import shop_file

pytestmark = pytest.mark.long_only

ROWS = 200
SENDERS = {
    "sale": ([code_block("../README.md", containing="FUNCTION receive_sale")], "orders"),
    "order": ([shop_file("db/1_orders.sql"), shop_file("db/topology.sql")], "shop"),
}
CHANGES = ["INSERT INTO prices VALUES (%(id)s, %(amount)s) ON CONFLICT DO NOTHING",
           "INSERT INTO prices VALUES (%(id)s, %(amount)s) ON CONFLICT (id) DO UPDATE SET amount = excluded.amount",
           "UPDATE prices SET amount = amount + 1 WHERE id = %(id)s",
           "DELETE FROM prices WHERE id = %(id)s"]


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


def test_the_copy_of_the_prices_ends_exact_after_late_dead_letters(db):
    def write(seed):
        draw, session = random.Random(seed), db.connect()
        for _ in range(200):
            fetch(session, draw.choice(CHANGES), {"id": draw.randrange(20), "amount": draw.randrange(1000)})
            (session.rollback if draw.random() < 0.1 else session.commit)()

    def await_settled():
        await_until(lambda: db.value("""SELECT (SELECT count(*) FROM acemq.idempotency)
            + (SELECT count(*) FROM acemq.dead_letters)""") == events, WAIT)

    for text in ("declare_exchange", "TABLE prices", "copy_price"):
        db.sql(code_block("how-to/row-changes.md", containing=text))
    db.sql("ALTER TABLE price_copies ADD CONSTRAINT mistake CHECK (mod(revision, 7) <> 0)")
    with db.relay_stopped(), concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(write, range(4)))
        events = db.value("SELECT count(*) FROM acemq.outbox")
    await_settled()
    db.sql("ALTER TABLE price_copies DROP CONSTRAINT mistake")
    assert len(db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters ORDER BY id DESC")) > 20
    await_settled()
    assert db.sql("TABLE acemq.dead_letters") == []
    assert db.sql("SELECT id, amount FROM price_copies WHERE NOT deleted ORDER BY id") == db.sql(
        "TABLE prices ORDER BY id")
