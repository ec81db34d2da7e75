"""The story of dev/demo --managed: no superuser, and a server that does not load the library."""

import signal
import sys

import demo  # also puts test/lib on the path
from cluster import Cluster
from managed import OWNER, Relay, plain_database
from rabbit import Broker, Vhost


def outage(shop: demo.Shop, relay: Relay, vhost: Vhost) -> None:
    demo.heading("9. While no relay runs, messages wait and the doctor says so")
    demo.expect(relay.stop() == 0, "the relay did not stop cleanly")
    shop.run("""SELECT acemq.outbox_add('orders', 'order.shipped', '{"id": 1}', message_id => 'shipped-1');""")
    shop.run('SELECT "check", detail, hint FROM acemq.doctor() WHERE NOT ok \\gx')
    demo.expect(shop.value("SELECT NOT ok FROM acemq.doctor() WHERE \"check\" = 'relay'"), "the doctor saw nothing")
    print("    $ acemq-relay run &")
    relay.start()
    shop.run("SELECT acemq.outbox_sweep('60 s');")
    demo.expect(vhost.get("order-events").properties.message_id == "shipped-1", "the message was not sent")


def main() -> None:
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, lambda number, _frame: sys.exit(128 + number))
    with Cluster(preload=None) as cluster, Broker() as broker, plain_database(cluster, "shop") as database:
        vhost = broker.vhost()
        shop = demo.Shop(cluster, OWNER)
        demo.heading("Setting up")
        print("    $ acemq-relay sql | psql\n    $ acemq-relay run &")
        with Relay(database, vhost, PGUSER=OWNER) as relay:
            shop.run("SELECT current_user, current_setting('is_superuser') AS is_superuser, acemq.version();")
            demo.on_either_install(shop, vhost)
            with demo.endpoint(shop, vhost):
                outage(shop, relay, vhost)
                demo.health(shop)
        print("\nDone: the relay and both servers are being stopped.", flush=True)


if __name__ == "__main__":
    main()
