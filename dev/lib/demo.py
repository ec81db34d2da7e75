"""The story that dev/demo tells, against servers of its own.

Every step checks what it shows; a step that does not hold ends the demo with
an error.

May depend on: test/lib.
"""

import json
import os
import re
import signal
import statistics
import subprocess
import sys
import textwrap
import time

TOP = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
sys.path.insert(0, os.path.join(TOP, "test", "lib"))

from checks import await_until  # noqa: E402
from cluster import Cluster  # noqa: E402
from rabbit import Broker  # noqa: E402
from wire import properties_set  # noqa: E402

COMMITS = 200


def heading(text):
    print(f"\n{text}\n{'-' * len(text)}", flush=True)


def expect(truth, text):
    if not truth:
        sys.exit(f"demo: this should not have happened: {text}")


class Shop:
    """A database with an orders table, and psql sessions shown as they run."""

    def __init__(self, cluster, user="postgres"):
        self.cluster = cluster
        self.user = user

    def run(self, script):
        """Run SQL through psql, printing each statement and its result."""
        argv = [os.path.join(self.cluster.bin, "psql"), "-X", "-e", "-v", "ON_ERROR_STOP=1", "-P", "pager=off"]
        done = subprocess.run(argv, input=textwrap.dedent(script).strip() + "\n", text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env={**os.environ, **self.cluster.environment("shop"), "PGUSER": self.user})
        print(textwrap.indent(done.stdout.rstrip("\n"), "    "), flush=True)
        expect(done.returncode == 0, "psql failed")

    def value(self, query):
        return self.cluster.sql(query, dbname="shop")[0][0]

    def wait_for(self, query):
        await_until(lambda: self.value(query), 60, query)


def set_up(cluster, vhost):
    heading("Setting up")
    password_file = cluster.secret_file("broker-password", vhost.broker.password + "\n")
    cluster.sql("CREATE DATABASE shop")
    shop = Shop(cluster)
    shop.run(f"""
        ALTER DATABASE shop SET acemq.url = '{vhost.url()}';
        ALTER DATABASE shop SET acemq.password_file = '{password_file}';
        CREATE EXTENSION acemq;
        CREATE TABLE orders (id int PRIMARY KEY, customer text NOT NULL, total numeric NOT NULL);
    """)
    await_until(lambda: shop.value("SELECT state FROM acemq.status") in ("idle", "relaying"), 15,
                lambda: f"the worker relays; status is {cluster.sql('SELECT * FROM acemq.status', dbname='shop')}")
    shop.run("""
        SELECT acemq.declare_exchange('orders'), acemq.declare_queue('order-events'),
               acemq.bind('order-events', 'orders', 'order.#');
        SELECT acemq.topology_wait('60 s');
        SELECT state, broker FROM acemq.status;
    """)
    return shop


def commit(shop):
    heading("1. An order and its message, committed together")
    shop.run("""
        BEGIN;
        INSERT INTO orders VALUES (1, 'acme', 99.50);
        SELECT acemq.outbox_add('orders', 'order.placed', '{"id": 1, "total": 99.50}',
                                headers => '{"x-tenant": "acme", "x-items": 3}');
        COMMIT;
        SELECT acemq.outbox_sweep();
    """)


def read_back(vhost):
    heading("2. What is in the queue, read by a client that is not ours (pika)")
    message = vhost.get("order-events")
    print(f"    body         {message.body.decode()}")
    print(f"    exchange     {message.exchange}")
    print(f"    routing key  {message.routing_key}")
    print("    properties")
    for name, value in properties_set(message.properties).items():
        print(f"        {name:24} {value!r}")
    print("    headers")
    for name, value in sorted(message.headers.items()):
        print(f"        {name:24} {value!r}")
    expect(json.loads(message.body) == {"id": 1, "total": 99.5}, "the body changed on the way")
    expect(message.headers["x-tenant"] == "acme" and message.headers["x-items"] == 3, "headers are missing")
    expect(message.headers["x-acemq-id"] == message.properties.message_id, "two different message ids")


def roll_back(shop, vhost):
    heading("3. An order that is rolled back sends nothing")
    shop.run("""
        BEGIN;
        INSERT INTO orders VALUES (2, 'acme', 12.00);
        SELECT acemq.outbox_add('orders', 'order.placed', '{"id": 2, "total": 12.00}');
        ROLLBACK;
        SELECT acemq.outbox_sweep();
        SELECT * FROM orders;
    """)
    waiting = vhost.count("order-events")
    print(f"\n    messages in order-events: {waiting}")
    expect(waiting == 0, "a rolled-back message was sent")


def latency(shop, vhost):
    heading(f"4. From COMMIT to the consumer, {COMMITS} commits one after the other")
    delays, commits = [], []
    connection = shop.cluster.connect("shop", autocommit=False)
    with vhost.collect("order-events") as consumer, connection.cursor() as cursor:
        for number in range(COMMITS):
            cursor.execute("INSERT INTO orders VALUES (%s, 'acme', 1)", (number + 1000,))
            cursor.execute("SELECT acemq.outbox_add('orders', 'order.placed', %s)", (json.dumps({"id": number}),))
            begun = time.monotonic()
            connection.commit()
            commits.append(time.monotonic() - begun)
            message = consumer.wait(number + 1)[number]
            expect(json.loads(message.body)["id"] == number, "out of order")
            delays.append(message.at - begun)
    connection.close()
    print(f"    {'':38} median     p99")
    for label, values in (("COMMIT itself (with its flush to disk)", commits), ("COMMIT sent until consumer has it", delays)):
        p99 = statistics.quantiles(values, n=100)[98]
        print(f"    {label:38} {statistics.median(values) * 1000:6.2f}  {p99 * 1000:6.2f}  ms")


def readme_block(number):
    """One of the README's SQL blocks."""
    with open(os.path.join(TOP, "README.md"), encoding="utf-8") as readme:
        return re.findall(r"^```sql.*?\n(.*?)^```", readme.read(), re.S | re.M)[number]


def consume(shop):
    heading("5. The README's example: a SQL function handles a queue")
    shop.run(readme_block(0))
    shop.run(readme_block(1))
    shop.wait_for("SELECT count(*) = 1 FROM invoices WHERE (order_id, total) = (1, 99.50)")
    shop.run(readme_block(2))


def duplicate_and_dead_letter(shop):
    heading("6. A duplicate is skipped, and a bad order is retried and then kept as a dead letter")
    shop.run(readme_block(3))
    shop.wait_for("SELECT (duplicates, retried, dead_lettered) = (1, 2, 1) FROM acemq.consumers")
    shop.run(readme_block(4) + readme_block(5))
    expect(shop.value("SELECT count(*) FROM invoices") == 1, "a duplicate or a failed handler left a row")
    expect(shop.value("SELECT array_agg(message_id) FROM acemq.dead_letters") == ["order-2"], "no dead letter")


def retry(shop):
    heading("7. The dead letter is corrected and handled")
    shop.run("""SELECT acemq.dead_letter_retry(id, payload || '{"total": 5}') FROM acemq.dead_letters;""")
    shop.wait_for("SELECT count(*) = 2 FROM invoices")
    shop.run("SELECT * FROM invoices;")


def health(shop):
    heading("8. Status")
    shop.run("""
        SELECT published, failed, returned, pending FROM acemq.status;
        SELECT "check", ok, detail FROM acemq.doctor();
    """)


def main():
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, lambda number, _frame: sys.exit(128 + number))
    with Cluster() as cluster, Broker() as broker:
        vhost = broker.vhost()
        shop = set_up(cluster, vhost)
        commit(shop)
        read_back(vhost)
        roll_back(shop, vhost)
        latency(shop, vhost)
        consume(shop)
        duplicate_and_dead_letter(shop)
        retry(shop)
        health(shop)
        print("\nDone: both servers are being stopped.", flush=True)


if __name__ == "__main__":
    main()
