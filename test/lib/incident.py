"""The incident of the guide's chapter 7, with the ledger in a database of its own.

The console's tests, dev/demo --console and the manual's pictures all begin here.  The SQL is the guide's.

May depend on: checks.py, manual.py, shop_files.py.
"""

from checks import await_until
from manual import code_block
from shop_files import without_roles

PAGE = "guide/07-incident.md"
DOLLAR_ORDERS = 12


def _await_consumers(db):
    await_until(lambda: db.value("SELECT bool_and(state = 'consuming') FROM acemq.consumers"),
                what=lambda: db.sql("SELECT name, state, problem FROM acemq.consumers"))
    db.sql("SELECT acemq.topology_wait('60 s')")


def set_up(shop, ledger):
    """Both databases must relay to one virtual host."""
    shop.configure(outbox_retention="1d")
    for name in ("1_orders.sql", "2_billing.sql", "definitions.sql"):
        shop.sql(without_roles(f"db/{name}"))
    ledger.sql("SELECT acemq.declare_exchange('shop');" + code_block(PAGE, "sql", containing="CREATE TABLE ledger"))
    _await_consumers(shop)
    _await_consumers(ledger)


def begin(shop, ledger):
    """Place the orders that billing cannot take, and send the charge that holds its key in the ledger."""
    shop.sql(code_block(PAGE, "sql", containing="count(place_order"))
    shop.sql(code_block(PAGE, "sql", containing='"euros": "45,00"'))
    await_until(lambda: shop.value("SELECT count(*) FROM acemq.dead_letters") == DOLLAR_ORDERS + 2,
                what=lambda: shop.sql("SELECT to_jsonb(c) FROM acemq.consumers c"))
    await_until(lambda: ledger.sql("SELECT held FROM acemq.dead_letters") == [(1,)],
                what=lambda: ledger.sql("SELECT to_jsonb(c) FROM acemq.consumers c"))


def add_missing_rate(shop):
    shop.sql("INSERT INTO rates VALUES ('USD', 0.9)")
