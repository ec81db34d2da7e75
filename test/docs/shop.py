"""The guide's finished shop in production, made from its pages and examples/shop.

A plan is a list of parts, each of which is SQL for psql or a command line of acemq-relay.  The hosts and paths in it
are the guide's, and Shop replaces them with those of the test's own servers.
"""

import collections
import contextlib
import itertools
import re
import shlex
import signal

from cluster import Database
from managed import Relay, script
from pages import SHOP, blocks, files, text_of
from psql import Psql

# kind: "code" (tables and functions), "setup", "definitions" or "command".
Part = collections.namedtuple("Part", "kind text")

ORDERS = 12  # of each kind, which is more than the ten failures in a row that the doctor reports

# The first order fails once, and the invoices are numbered.  That shows whether retries and their order work.
PROBE = """
ALTER TABLE invoices ADD n bigint GENERATED ALWAYS AS IDENTITY;
CREATE FUNCTION fail_once() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not yet'; END $$;
CREATE TRIGGER fail_once BEFORE INSERT ON invoices FOR EACH ROW WHEN (NEW.n = 1) EXECUTE FUNCTION fail_once();
"""
PLACE_ORDERS = f"""
RESET SESSION AUTHORIZATION;
SET ROLE shop_app;
SELECT count(place_order(id, 'acme', 30, 'EUR')) FROM generate_series(1, {ORDERS}) id;
RESET ROLE;
"""
# The runs succeed, are declined, or are refunded because their order exists already.
CHECK_OUT = f"""
SELECT count(acemq.saga_start('checkout', jsonb_build_object('cart', cart)))
FROM (SELECT first + n AS id, 'other' AS customer, total, 'EUR' AS currency
      FROM generate_series(1, {ORDERS}) n, (VALUES (100, 30), (200, 500), (0, 30)) AS runs (first, total)) cart;
"""

_numbers = itertools.count(1)


def block_with(text, page=""):
    """The guide's last block that has this text."""
    found = ["\n".join(block.lines) for page in files(f"docs/guide/{page}*.md") for block in blocks(page)]
    return [block for block in found if text in block][-1]


def shop_file(name):
    return text_of(SHOP / name)


def replaced(text, old, new):
    assert old in text, f"{old!r} is not in {text}"
    return text.replace(old, new)


def in_production(definitions, **options):
    """With further options for each consumer."""
    more = [f'"{name}": {value}' for name, value in options.items()]

    def with_more(call):
        return f"{call['start']}, '{{{', '.join(filter(None, [call['given'], *more]))}}}')"

    text, count = re.subn(r"(?P<start>consumer_define\('\w+', '\w+', '\w+')(, '\{(?P<given>.*)\}')?\)", with_more,
                          definitions)
    assert count == definitions.count("consumer_define") > 0
    return Part("definitions", text)


def plan_of(install, **options):
    """Billing also gets the options that the guide's table and checklist recommend, and keeps a customer's order."""
    definitions = replaced(shop_file("db/definitions.sql"), '"max_attempts": 3',
                           '"max_attempts": 3, "retry_delay": "200 ms", "ordered_by": "payload:customer"')
    orders = replaced(shop_file("db/1_orders.sql"), "ordering_key => 'order-' || id", "ordering_key => customer")
    create_handlers = block_with("CREATE ROLE shop_handlers").partition("\n")[0]
    roles = "\n".join([block_with("CREATE ROLE shop_app"), create_handlers, shop_file("db/handler_grants.sql")])
    shop = [Part("code", orders), Part("code", shop_file("db/2_billing.sql") + PROBE),
            Part("setup", roles), in_production(definitions, **options)]
    if install == "plain":
        commands = [block_with("acemq-relay run", "01"), block_with("acemq-relay consume", "03")]
        commands = [replaced(line, "guest:guest@localhost", "guest:secret@localhost/production ACEMQ_IO_TIMEOUT=10s")
                    for line in commands]
        return [*shop, Part("setup", block_with("UPDATE acemq.settings")), *(Part("command", c) for c in commands)]

    connect = "\n".join(line for line in block_with("acemq.password_file", "01").splitlines() if "ALTER" in line)
    stand_in, begin, payments = shop_file("db/payment_service.sql").partition("\nBEGIN;")
    return [Part("setup", replaced(connect, "@localhost", "@localhost/production")),
            Part("setup", block_with("acemq.outbox_retention")), *shop,
            Part("code", shop_file("db/4_checkout.sql") + "\n" + stand_in),
            in_production(begin + payments, run_as='"shop_handlers"', **options),
            Part("definitions", shop_file("db/checkout_definitions.sql"))]


class Shop(Database):
    """A new database with acemq installed, as a context manager.  Roles have fixed names, so a cluster has one."""

    def __init__(self, cluster, broker, install):
        super().__init__(cluster, f"shop{next(_numbers)}")
        self.is_plain = install == "plain"
        self.broker = broker
        self.vhost = None
        self.relays = []
        self.said = []  # by psql
        self._stack = contextlib.ExitStack()

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.broker.ensure_running()
            self.cluster.secret_file("acemq.password", self.broker.password)
            self.vhost = self.broker.vhost()
            stack.callback(self.broker.delete_vhost, self.vhost)
            stack.callback(self._drop_roles)
            stack.callback(self.drop)
            self.cluster.sql("CREATE ROLE owner LOGIN " + ("CREATEROLE" if self.is_plain else "SUPERUSER"))
            self.cluster.sql(f"CREATE DATABASE {self.name} OWNER owner")
            self.cluster.sql(script() if self.is_plain else "CREATE EXTENSION acemq", dbname=self.name, user="owner")
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _drop_roles(self):
        for (role,) in self.cluster.sql("SELECT rolname FROM pg_roles WHERE oid >= 16384"):
            self.cluster.sql(f'DROP ROLE "{role}"')

    def _for_our_servers(self, text):
        user = re.search(r"//(\w+)@", self.vhost.url())[1]
        stand_ins = {r"\bguest\b": user, ":secret@": f":{self.broker.password}@", "db.example": "",
                     "@localhost/": f"@127.0.0.1:{self.broker.port}/", r"/production\b": f"/{self.vhost.name}",
                     "/etc/postgresql": self.cluster.directory, r"(?<=DATABASE )shop\b|(?<=@/)shop\b": self.name}
        for written, real in stand_ins.items():
            text = re.sub(written, real, text)
        return text

    def run(self, part):
        """SQL gets a session of its own, as from a file.  A command runs until the shop ends."""
        text = self._for_our_servers(part.text)
        if part.kind != "command":
            with contextlib.closing(Psql(self)) as session:
                self.said += session.run(f"SET SESSION AUTHORIZATION owner;\n{text}")
            return
        for line in text.splitlines():
            variables, _, arguments = line.partition("acemq-relay ")
            command, *arguments = shlex.split(arguments)
            environment = {"ACEMQ_URL": "", **self.cluster.server_environment,
                           **dict(word.split("=", 1) for word in variables.split())}
            relay = Relay(self, None, *arguments, command=command, **environment)
            relay.start()
            self._stack.callback(relay.stop, signal.SIGKILL)
            self.relays.append(relay)

    def complaints(self):
        """The errors and warnings of psql, and of acemq-relay's start."""
        return [line for line in self.said if re.search(r"\b(ERROR|WARNING): ", line)] + [
            line for relay in self.relays for line in relay.logged().splitlines()
            if (relay.process.poll() or "warning: " in line) and "ACEMQ_TEST_CLOCK" not in line]

    def do_business(self):
        self.run(Part("code", PLACE_ORDERS + ("" if self.is_plain else CHECK_OUT)))

    def results(self):
        found = {"invoices": self.value("SELECT array_agg(order_id ORDER BY n) FROM invoices WHERE order_id < 100"),
                 "mails": self.value("SELECT count(*) FROM mails"),
                 "dead letters": self.value("SELECT count(*) FROM acemq.dead_letters")}
        if not self.is_plain:
            found["runs"] = dict(self.sql("SELECT concat_ws(': ', state, left(failure, 13)), count(*)"
                                          " FROM acemq.sagas GROUP BY 1"))
            found["reservations"] = self.value("SELECT count(*) FROM reservations")
        return found

    def right_results(self):
        right = {"invoices": list(range(1, ORDERS + 1)), "mails": ORDERS, "dead letters": 0}
        runs = dict.fromkeys(["complete", "compensated: card declined", "compensated: duplicate key"], ORDERS)
        return right if self.is_plain else {**right, "mails": 2 * ORDERS, "runs": runs, "reservations": ORDERS}
