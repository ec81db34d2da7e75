"""The stories of dev/demo shop and dev/demo payments, which run the programs in examples/."""

import os
import signal
import sys
import textwrap

import demo  # also puts test/lib on the path
import processes
from cluster import Cluster, Database
from rabbit import Broker, Vhost

sys.path.insert(0, os.path.join(demo.TOP, "test", "examples"))

from payments_example import CREDIT_LIMIT, EXAMPLES, Payments, build  # noqa: E402


def show_shop(database: Database, _vhost: Vhost) -> None:
    psql = demo.Shop(database.cluster)
    os.chdir(EXAMPLES / "shop")

    demo.heading("1. Migrate and deploy examples/shop")
    psql.run("CREATE ROLE shop_handlers LOGIN;")
    for file in ("db/1_orders.sql", "db/2_billing.sql", "db/3_mail_dates.sql", "db/handler_grants.sql", "deploy.sql"):
        psql.run(f"\\i {file}")

    demo.heading("2. An order is billed, and its mail is queued")
    psql.run("SELECT place_order(1, 'acme', 30, 'EUR');")
    psql.wait_for("SELECT count(*) = 1 FROM mails")
    psql.run("SELECT * FROM invoices JOIN mails USING (order_id);")

    demo.heading("3. An order in an unknown currency becomes a dead letter")
    psql.run("SELECT place_order(2, 'acme', 50, 'USD');")
    psql.wait_for("SELECT count(*) = 1 FROM acemq.dead_letters")
    psql.run("SELECT message_id, error FROM acemq.dead_letters;")

    demo.heading("4. Add the rate, and retry")
    psql.run("""
        INSERT INTO rates VALUES ('USD', 0.9);
        SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters;
    """)
    psql.wait_for("SELECT count(*) = 2 FROM mails")
    psql.run("SELECT * FROM invoices ORDER BY order_id;")


def show_payments(database: Database, vhost: Vhost) -> None:
    psql = demo.Shop(database.cluster)

    demo.heading("1. Build and deploy a copy of examples/payments")
    directory = processes.new_dir("payments")
    build(directory)
    with Payments(directory, database, vhost) as service:
        print(textwrap.indent(service.install(), "    "), end="")
        service.start_api()

        def show_orders() -> None:
            psql.run("""
                SELECT customer, cents, status, not_before AS expires_at
                FROM orders o LEFT JOIN acemq.outbox_pending ON message_id = 'overdue-' || o.id ORDER BY customer;
            """)
            print(f"    The provider has had {len(service.provider.calls)} calls. Charges: {service.provider.charges}")

        demo.heading("2. The API commits each order with its event and its expiry")
        small, large = service.order("customer-1"), service.order("customer-2", CREDIT_LIMIT + 1)
        show_orders()

        demo.heading("3. The worker calls the provider, and cancels the expiries")
        service.start("worker")
        service.await_status(small, "paid")
        service.await_status(large, "declined")
        show_orders()

        demo.heading("4. A wrong constraint makes the recording fail after the charge")
        with service.recording_fails():
            order = service.order("customer-3")
            service.await_dead_letters(1)
        psql.run("SELECT error FROM acemq.dead_letters;")
        show_orders()

        demo.heading("5. After the fix the dead letter is retried, and nobody is charged twice")
        psql.run("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters;")
        service.await_status(order, "paid")
        show_orders()
        demo.expect([customer for customer, _ in service.provider.charges] == ["customer-1", "customer-3"],
                    "a customer was not charged exactly once")


def main() -> None:
    story = {"shop": show_shop, "payments": show_payments}[sys.argv[1]]
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, lambda number, _frame: sys.exit(128 + number))
    with Cluster() as cluster, Broker() as broker:
        vhost = broker.vhost()
        settings = {"acemq.url": vhost.url(), "acemq.password_file": cluster.secret_file("password", broker.password)}
        with cluster.database("shop", settings) as database:
            story(database, vhost)
        print("\nDone: both servers are being stopped.", flush=True)


if __name__ == "__main__":
    main()
