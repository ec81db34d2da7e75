"""What outbox_add() costs on both installs, against the INSERT a user would write by hand.

The hand-written table has an identity key, no index on the message id, and the
columns such a table needs.  No relay runs.

May depend on: stage.py, figures.py, test/lib.
"""

import functools

from figures import figure
from managed import plain_database
from pgbench import alternate, pgbench
from stage import HAND_WRITTEN

PAYLOAD = ('{"order": 12345, "customer": "c-99", "lines": [{"sku": "ABC-1234", "quantity": 3, "price": 12.50},'
           ' {"sku": "DEF-9", "quantity": 1, "price": 99.00}, {"sku": "GHI-77", "quantity": 10, "price": 0.75}],'
           ' "note": "please leave the parcel with the neighbour, thank you very much indeed", "total": 144.00}')
HEADERS = '{"tenant": "acme", "shard": 7, "trace": "00-4bf92f3577b34da6a3ce929d0e0e4736-01"}'

INSERT = ("INSERT INTO hand_written (message_id, exchange, routing_key, body, content_type, headers) SELECT"
          f" gen_random_uuid()::text, 'orders', 'order.placed', '{PAYLOAD}'::bytea, 'application/json', '{HEADERS}'")
CALL = (f"acemq.outbox_add('orders', 'order.placed', '{PAYLOAD}', content_type => 'application/json',"
        f" headers => '{HEADERS}')")
MANY = " FROM generate_series(1, 1000)"

SHAPES = {"Add one message per transaction": (INSERT, f"SELECT {CALL}", 1),
          "Add 1,000 in a statement": (INSERT + MANY, f"SELECT count({CALL})" + MANY, 1000)}


def rate(stage, database, statement, messages):
    database.sql("TRUNCATE acemq.outbox, hand_written")
    database.sql("CHECKPOINT")
    return messages * 1e6 / pgbench(stage.cluster, database, statement + ";\n", 1)


def measure(stage):
    with stage.cluster.database("add") as extension, plain_database(stage.cluster, "plain_add") as plain:
        for database in (extension, plain):
            database.sql(HAND_WRITTEN)
        for shape, (insert, call, messages) in SHAPES.items():
            runs = alternate(stage.rounds, {"extension": functools.partial(rate, stage, extension, call, messages),
                                            "insert": functools.partial(rate, stage, extension, insert, messages),
                                            "plain": functools.partial(rate, stage, plain, call, messages)})
            yield figure(f"Extension: {shape}", "messages/s", runs["extension"], runs["insert"])
            yield figure(f"Plain install: {shape}", "messages/s", runs["plain"], runs["insert"])
