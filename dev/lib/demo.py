"""The story that dev/demo tells, against servers of its own.

Every step checks what it shows; a step that does not hold ends the demo with
an error.

May depend on: test/lib.
"""

import contextlib
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import textwrap
import time
from collections.abc import Iterator

TOP = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
sys.path.insert(0, os.path.join(TOP, "test", "lib"))

from checks import await_until  # noqa: E402
from cluster import Cluster, Database  # noqa: E402
from demo_route import Application  # noqa: E402
from managed import Relay  # noqa: E402
from rabbit import Broker, Vhost  # noqa: E402
from wire import properties_set  # noqa: E402

COMMITS = 200

# In psql's output. A function that returns void prints a row of blanks.
ROW_COUNT = re.compile(r"^\(\d+ rows?\)\n", re.M)
EMPTY_RESULT = re.compile(r"^ .*\n-[-+]+\n(?:[ |]+\n)*\(\d+ rows?\)\n\n", re.M)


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
        """Run SQL through psql, printing each statement and any result that has a value."""
        argv = [os.path.join(self.cluster.bin, "psql"), "-X", "-q", "-e", "-v", "ON_ERROR_STOP=1", "-P", "pager=off"]
        done = subprocess.run(argv, input=textwrap.dedent(script).strip() + "\n", text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env={**os.environ, **self.cluster.environment("shop"), "PGUSER": self.user})
        shown = ROW_COUNT.sub("", EMPTY_RESULT.sub("", done.stdout))
        print(textwrap.indent(shown.rstrip("\n"), "    "), flush=True)
        expect(done.returncode == 0, "psql failed")
        return done.stdout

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
    """)
    await_until(lambda: shop.value("SELECT state FROM acemq.status") in ("idle", "relaying"), 15,
                lambda: f"the worker relays; status is {cluster.sql('SELECT * FROM acemq.status', dbname='shop')}")
    shop.run("SELECT state, broker FROM acemq.status;")
    return shop


def webhook(shop: Shop) -> None:
    heading("1. A webhook arrives twice: its key, its row and its message commit together, once")
    shop.run(readme_block("FUNCTION receive_sale"))
    shop.run("""
        SELECT acemq.declare_queue('order-events'), acemq.bind('order-events', 'orders', 'order.#');
        SELECT acemq.topology_wait('60 s');
    """)
    answers = re.findall(r"^ (claimed|duplicate)$", shop.run(readme_block("SELECT receive_sale")), re.M)
    expect(answers == ["claimed", "duplicate"], f"the deliveries got {answers}")
    shop.run("SELECT acemq.outbox_sweep('60 s');")


def read_back(vhost: Vhost) -> str:
    """Returns the id of the message."""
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
    expect(message.headers["x-acemq-version"] == 1, "the schema's version is missing")
    expect(message.headers["x-acemq-id"] == message.properties.message_id, "two different message ids")
    return message.properties.message_id


def roll_back(shop, vhost):
    heading("3. A rollback undoes the schema, the key, the row and the message")
    shop.run("""
        BEGIN;
        SELECT schema_version FROM acemq.schema_register_as('order.placed', 2, 'json-schema', '{"type": "object",
            "required": ["id", "total"], "properties": {"total": {"type": "number"}, "note": {"type": "string"}}}');
        SELECT receive_sale('event-2', '{"id": 2, "total": 12.00}');
        ROLLBACK;
        SELECT acemq.outbox_sweep('60 s');
    """)
    left = ("SELECT schema_version, acemq.idempotency_confirmed('webhook:event-2') AS key_is_known,\n"
            "       (SELECT count(*) FROM sales) AS sales FROM acemq.schema_latest('order.placed');")
    shop.run(left)
    expect(shop.cluster.sql(left, dbname="shop") == [(1, False, 1)], "the rollback left something behind")
    waiting = vhost.count("order-events")
    print(f"\n    messages in order-events: {waiting}")
    expect(waiting == 0, "a rolled-back message was sent")


def schedule(shop: Shop, vhost: Vhost) -> None:
    heading("4. A scheduled message arrives when it is due")
    with vhost.collect("order-events") as consumer:
        begun = time.monotonic()
        shop.run("""SELECT acemq.schedule_in('2 s', 'orders', 'order.reminder', '{"id": 1}');""")
        (message,) = consumer.wait(1, 60)
    print(f"\n    {message.routing_key} arrived after {message.at - begun:.2f} s")
    expect(message.at - begun >= 2, "it came early")


def latency(shop, vhost):
    heading(f"9. From COMMIT to the consumer, {COMMITS} commits one after the other")
    delays, commits = [], []
    connection = shop.cluster.connect("shop", autocommit=False)
    with vhost.collect("order-events") as consumer, connection.cursor() as cursor:
        for number in range(COMMITS):
            cursor.execute("INSERT INTO sales VALUES (%s, 1)", (number + 1000,))
            cursor.execute("SELECT acemq.outbox_add('orders', 'order.timed', %s)", (json.dumps({"id": number}),))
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


def readme_block(text):
    """The README's SQL block that has this text."""
    with open(os.path.join(TOP, "README.md"), encoding="utf-8") as readme:
        (block,) = [block for block in re.findall(r"^```sql.*?\n(.*?)^```", readme.read(), re.S | re.M) if text in block]
    return block


def consume(shop):
    heading("5. A SQL function handles a queue")
    shop.run(readme_block("FUNCTION bill"))
    shop.wait_for("SELECT count(*) = 1 FROM invoices WHERE (order_id, total) = (1, 99.50)")
    shop.run("SELECT * FROM invoices;")


def duplicate_and_dead_letter(shop: Shop, handled_id: str) -> None:
    heading("6. It skips a duplicate, and a bad sale is retried and then kept as a dead letter")
    shop.run(f"""
        SELECT acemq.outbox_add('', 'billing', '{{"id": 1, "total": 99.50}}',
                                message_id => '{handled_id}', type => 'order.placed');
        SELECT acemq.outbox_add('', 'billing', '{{"id": 2, "total": -5}}', message_id => 'bad-sale');
    """)
    shop.wait_for("SELECT (duplicates, retried, dead_lettered) = (1, 2, 1) FROM acemq.consumers")
    shop.run("""
        SELECT duplicates, retried, dead_lettered FROM acemq.consumers;
        SELECT message_id, payload, error_code FROM acemq.dead_letters;
    """)
    expect(shop.value("SELECT count(*) FROM invoices") == 1, "a duplicate or a failed handler left a row")
    expect(shop.value("SELECT array_agg(message_id) FROM acemq.dead_letters") == ["bad-sale"], "no dead letter")


def retry(shop):
    heading("7. The dead letter is corrected and handled")
    shop.run("""SELECT acemq.dead_letter_retry(id, payload || '{"total": 5}') FROM acemq.dead_letters;""")
    shop.wait_for("SELECT count(*) = 2 FROM invoices")
    shop.run("SELECT * FROM invoices;")


@contextlib.contextmanager
def endpoint(shop: Shop, vhost: Vhost) -> Iterator[None]:
    """The application and its relay run until the end of the block."""
    heading("8. A route of the application handles a queue, whose message waits while the application is down")
    application = Application()
    shop.run("""
        SELECT acemq.declare_queue('welcome');
        SELECT acemq.topology_wait('60 s');
    """)
    shop.run(readme_block("'acemq.endpoint'"))
    shop.run("""SELECT acemq.outbox_add('', 'welcome', '{"email": "ada@example.com"}');""")
    print(f"    $ ACEMQ_ENDPOINT_URL='{application.url}' ACEMQ_ENDPOINT_SECRET=... acemq-relay consume &")
    with Relay(Database(shop.cluster, "shop"), vhost, command="consume", PGUSER=shop.user,
               ACEMQ_ENDPOINT_URL=application.url, ACEMQ_ENDPOINT_SECRET=application.secret):
        shop.wait_for("SELECT state = 'stopped' FROM acemq.consumers WHERE name = 'welcome'")
        shop.run("SELECT state, problem FROM acemq.consumers WHERE name = 'welcome';")
        print("    The application starts.", flush=True)
        with application.running():
            shop.wait_for("SELECT acked = 1 FROM acemq.consumers WHERE name = 'welcome'")
            shop.run("SELECT state, acked, retried FROM acemq.consumers WHERE name = 'welcome';")
            expect(application.greeted == ["ada@example.com"], f"the route greeted {application.greeted}")
            yield


def health(shop):
    heading("10. Status")
    shop.wait_for("SELECT bool_and(ok) FROM acemq.doctor()")
    shop.run("""
        SELECT published, failed, returned, pending FROM acemq.status;
        SELECT count(*) AS checks, count(*) FILTER (WHERE ok) AS passing FROM acemq.doctor();
    """)


def on_either_install(shop: Shop, vhost: Vhost) -> None:
    webhook(shop)
    message_id = read_back(vhost)
    roll_back(shop, vhost)
    schedule(shop, vhost)
    consume(shop)
    duplicate_and_dead_letter(shop, message_id)
    retry(shop)


def main():
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, lambda number, _frame: sys.exit(128 + number))
    with Cluster() as cluster, Broker() as broker:
        vhost = broker.vhost()
        shop = set_up(cluster, vhost)
        on_either_install(shop, vhost)
        with endpoint(shop, vhost):
            latency(shop, vhost)
            health(shop)
        print("\nDone: both servers are being stopped.", flush=True)


if __name__ == "__main__":
    main()
