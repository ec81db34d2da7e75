"""Sources that share a name: sending all rows of one never deletes a row that another has sent."""

import random

import pytest

from cluster import fetch
from publishing import SENT, copy_of, gone, live, sent, trigger, triggers

SCHEMAS = ["acme", '"Big Corp"', '"a ""b"" 1"']
MIGRATION = """
    CREATE SCHEMA {0}; CREATE TABLE {0}.orders (id int PRIMARY KEY, total int);
    CREATE VIEW {0}.order_state AS SELECT id, total FROM {0}.orders;
"""


def send_all(db, source, exchange="x", version=1, queue=None):
    db.sql("CALL acemq.state_send_all(%s, 'order', %s, %s, %s)", (exchange, source, version, queue))


@pytest.mark.long_only
@pytest.mark.parametrize("queue", [None, "finance"])
@pytest.mark.parametrize("seed", [0, 1, 2, *(pytest.param(n, marks=pytest.mark.long_only) for n in range(3, 18))])
@pytest.mark.sampled
def test_the_copy_has_the_rows_of_all_tenants(shop, seed, queue):
    """The tenants share an exchange, a version or both.  Rows come, go and move, with and without triggers."""
    draw = random.Random(seed)
    channels = {schema: [("x", 1), (f"x {n}", 1), ("x", n + 1)][seed % 3] for n, schema in enumerate(SCHEMAS)}
    for n, (schema, (exchange, version)) in enumerate(channels.items()):
        shop.sql(MIGRATION.format(schema) + f"INSERT INTO {schema}.orders SELECT generate_series({n}, 60, 3);")
        if draw.random() < 0.5:
            shop.sql(trigger(f"{schema}.orders", exchange, "order", "order_state", "id", version))
    for _ in range(4):
        for schema in draw.sample(SCHEMAS, len(SCHEMAS)):
            send_all(shop, f"{schema}.order_state", *channels[schema], queue)
        rows = shop.sql(" UNION ALL ".join(f"SELECT id, row_to_json(v) FROM {s}.order_state v" for s in SCHEMAS))
        assert copy_of(body for (body,) in shop.sql(SENT)) == dict(rows)
        for _ in range(8):
            (one, other), id = draw.sample(SCHEMAS, 2), draw.randrange(60)
            moves = seed % 3 == 0 and draw.random() < 0.5
            shop.sql(f"CREATE TEMP TABLE gone AS TABLE {one}.orders; DELETE FROM {one}.orders WHERE id = {id};"
                     f"INSERT INTO {other}.orders SELECT * FROM gone WHERE id = {id} AND {moves}; DROP TABLE gone")


def test_the_rows_of_a_source_that_is_gone_are_deleted(shop):
    shop.sql(MIGRATION.format("acme") + "INSERT INTO acme.orders VALUES (1); INSERT INTO orders VALUES (2)")
    send_all(shop, "acme.order_state")
    session, call = shop.connect(True), "CALL acemq.state_send_all('x', 'order', 'order_state')"
    assert sent(session, call) == [live(2)]
    fetch(session, "DROP SCHEMA acme CASCADE")
    assert sent(session, call) == [gone(1), live(2)]


def test_a_new_version_deletes_what_only_the_old_one_has(shop):
    shop.sql(triggers() + "INSERT INTO orders VALUES (1); CREATE VIEW v2 AS TABLE order_state LIMIT 0")
    assert sent(shop.connect(True), "CALL acemq.state_send_all('y', 'order', 'v2', 2)") == [gone(1)]
