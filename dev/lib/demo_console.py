"""dev/demo --console: two services in the middle of the guide's incident, and a console for both."""

import contextlib
import itertools
import signal
import sys
import time
from collections.abc import Iterator

import demo  # also puts test/lib on the path
import incident
from cluster import Cluster, Database
from console import Console, as_operator, as_role
from managed import relaying_database
from rabbit import Broker

TASKS = """
The shop has the extension, and the ledger the plain SQL install.  Open this link:

    {link}

1. In the ledger, the charge of order 21 has a comma in its amount, and holds back its refund.  Correct it.
2. Billing has no rate for USD.  Add one, and then retry that group of dead letters:
       {psql} -c "INSERT INTO rates VALUES ('USD', 0.9)"
3. Order 33 has the currency EURO, which should be EUR.  Order 34 is a test, so discard it.
4. Find order-21, to see where it has been.

Press Ctrl-C to stop."""


@contextlib.contextmanager
def two_services() -> Iterator[tuple[Database, Database]]:
    """The shop and the ledger, whose incident has begun."""
    with Cluster() as cluster, Broker() as broker:
        vhost = broker.vhost()
        with (relaying_database(cluster, "shop", vhost, on="extension") as shop,
              relaying_database(cluster, "ledger", vhost, on="plain") as ledger):
            incident.set_up(shop, ledger)
            incident.begin(shop, ledger)
            yield shop, ledger


def place_healthy_order(shop: Database, number: int) -> None:
    shop.sql("""SELECT place_order(%(id)s, 'acme', 20, 'EUR'),
                       acemq.outbox_add('shop', 'card.charged', jsonb_build_object('id', %(id)s, 'euros', 20),
                                        ordering_key => 'order-' || %(id)s)""", {"id": number})


def main() -> None:
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, lambda number, _frame: sys.exit(128 + number))
    with two_services() as (shop, ledger), Console(as_operator(shop), as_operator(ledger)) as console:
        demo.heading("The console")
        print(TASKS.format(link=console.link, psql=f"psql '{as_role(shop, 'postgres')}'"), flush=True)
        for order in itertools.count(1000):
            place_healthy_order(shop, order)
            time.sleep(0.5)


if __name__ == "__main__":
    main()
