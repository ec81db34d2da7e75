"""An example that a newcomer copies gives the right result or an error, also for input that its page does not show.

The functions come from the README, the guide and the pages on which they build.  test_drain() takes the broker's
place.  A case expects the rows of the example's query, or the SQLSTATE of an error or of a dead letter.
"""

import contextlib
import functools
import json
import re

import psycopg2
import pytest

from cluster import fetch
from managed import installed_database
from pages import TOP, blocks, program
from shop import block_with, replaced, shop_file
from shop_files import without_roles

pytestmark = pytest.mark.both_installs

NULL_KEY, BAD_NUMBER, NULL, REPEATED, CHECK, RAISED = "22004", "22P02", "23502", "23505", "23514", "P0001"
MISSING = object()


def readme_block(text):
    (found,) = [block for block in blocks(TOP / "README.md") if text in "\n".join(block.lines)]
    return "\n".join(found.lines)


def shop_with(*names):
    return [without_roles(f"db/{name}.sql") for name in ("1_orders", "2_billing", "definitions", *names)]


def creations(text):
    return "\n".join(re.findall(r"^CREATE [^;]*;", text, re.M))


BILLED = "SELECT order_id, total::float FROM invoices ORDER BY 1"
MAILED = "SELECT recipient, subject FROM mails"

# The scripts that set each example up, and the query for its result.
EXAMPLES = {
    "readme": ([readme_block("FUNCTION receive_sale"), readme_block("FUNCTION bill")], BILLED),
    "shop": (shop_with(), "SELECT order_id, euros::float FROM invoices ORDER BY 1"),
    "mail": (shop_with(), MAILED),
    "dated_mail": (shop_with("3_mail_dates"), MAILED),
    "hello": ([block_with("FUNCTION greet")], "TABLE greetings"),
    "checkout": (shop_with("4_checkout", "checkout_definitions") + ["INSERT INTO rates VALUES ('USD', 0.9)"],
                 "SELECT order_id, o.* FROM reservations FULL JOIN orders o ON id = order_id"),
    "migration_tools": ([program("migration-tools.md", "sql", "FUNCTION bill")], "TABLE invoices"),
    "idempotency": ([creations(program("idempotency.md", "sql", text))
                     for text in ("CREATE TABLE invoices", "CREATE OR REPLACE")], BILLED),
}


# ---- steps, each of which is SQL ----

DRAIN = "SELECT acemq.test_drain()"
EXPIRE_KEYS = "DELETE FROM acemq.idempotency"


def order(**changes):
    fields = {"id": 1, "customer": "acme", "total": 30, "currency": "EUR", **changes}
    return "'" + json.dumps({name: value for name, value in fields.items() if value is not MISSING}) + "'"


def send(exchange, routing_key, version=1, **changes):
    return (f"SELECT acemq.outbox_add('{exchange}', '{routing_key}', {order(**changes)},"
            f" version => {version}, message_id => 'foreign')")


def reply(body=None, error=None):
    answer = f"error => '{error}'" if error else f"'{json.dumps(body)}'"
    return f"{DRAIN}; SELECT acemq.test_reply(id, {answer}) FROM acemq.test_messages() WHERE reply_to <> ''; {DRAIN}"


# ---- cases: (name, steps, expected) ----

BAD_IDS = [("id", MISSING, NULL), ("id", None, NULL), ("id", "", BAD_NUMBER), ("id", 1.5, BAD_NUMBER)]
BAD_TOTALS = [("total", MISSING, NULL), ("total", None, NULL), ("total", "", BAD_NUMBER), ("total", "3,50", BAD_NUMBER),
              *(("total", value, CHECK) for value in ("NaN", "Infinity", "-Infinity", -5))]
BAD_CUSTOMERS = [("customer", MISSING, NULL), ("customer", None, NULL), ("customer", "", CHECK)]


def bad_fields(what, step, table):
    for field, value, sqlstate in table:
        shown = "missing" if value is MISSING else json.dumps(value)
        yield f"{what} whose {field} is {shown}", [step(**{field: value})], sqlstate


def webhook_cases(function, source, bad):
    def receive(event="'e-1'", function=function, **changes):
        return f"SELECT {function}({event}, {order(**changes)})"

    definition = re.search(rf"CREATE FUNCTION {function}.*?END \$\$;", source, re.S)[0]
    second_endpoint = replaced(replaced(definition, function, "second"), "webhook:", "second:")
    # A webhook must refuse its input itself, so no handler gets the chance.
    yield from bad_fields("a webhook", lambda **changes: receive(**changes) + "; SELECT acemq.test_reset()", bad)
    yield "a webhook with quoted numbers", [receive(id="7", total="398.50")], [(7, 398.5)]
    yield "a webhook with a large id", [receive(id=2 ** 53 + 1)], [(2 ** 53 + 1, 30)]
    yield "an empty event id", [receive("''"), receive("''", id=2)], NULL_KEY
    yield "no event id", [receive("NULL")], NULL_KEY
    yield "a repeated webhook", [receive(), DRAIN, receive()], [(1, 30)]
    yield "a late webhook", [receive(), DRAIN, EXPIRE_KEYS, receive()], REPEATED
    yield "another event for the order", [receive(), receive("'e-2'", total=40)], REPEATED
    yield "a second endpoint", [second_endpoint, receive(), DRAIN, receive(function="second", id=2)], [(1, 30), (2, 30)]


def billing_cases(exchange):
    placed = functools.partial(send, exchange, "order.placed")
    yield from bad_fields("a message", placed, BAD_IDS + BAD_TOTALS)
    yield "a message with quoted numbers", [placed(id="7", total="398.50")], [(7, 398.5)]
    yield "a repeated message", [placed(), DRAIN, placed()], [(1, 30)]
    yield "a late message", [placed(), DRAIN, EXPIRE_KEYS, placed()], REPEATED
    yield "a message of the next version", [placed(version=2, total=3000)], "AQ001"
    yield "a new kind of event", [send(exchange, "order.refunded")], []


def mail_cases():
    written = functools.partial(send, "shop", "invoice.written")
    yield from bad_fields("a message", written, BAD_IDS + BAD_CUSTOMERS)
    yield "a quoted id", [written(id="7")], [("acme", "Your invoice for order 7")]
    yield "a late message", [written(), DRAIN, EXPIRE_KEYS, written()], REPEATED
    yield "a new kind of event", [send("shop", "invoice.cancelled")], []


def handler_cases(bad, billed):
    def call(**changes):
        return f"SELECT bill({order(**changes)})"

    yield from bad_fields("a message", call, bad)
    yield "quoted numbers", [call(id="7", total="398.50")], [billed]
    yield "a late message", [call(), call()], REPEATED


def checkout_cases():
    start = re.search(r"SELECT acemq.saga_start[^;]*", block_with("key => 'order-11"))[0]
    again = start.replace("order-11:1", "order-11:2")
    in_dollars = replaced(start, '"total"', '"currency": "USD", "total"').replace("EUR", "USD")
    paid, refunded = reply({"paid": True}), reply({})
    placed = [(11, 11, "acme", 30, "EUR")]
    for field, value in {"id": 9001, "order_id": 9001, "customer": "cus_1", "total": 3000, "currency": "eur"}.items():
        yield f"a reply with its own {field}", [start, reply({"paid": True, field: value})], placed
    for body in ({"paid": False}, {"paid": None}, {"status": "pending"}):
        yield f"the reply {json.dumps(body)}", [start, reply(body), refunded], []
    yield "an order that calls itself paid", [replaced(start, '"total"', '"paid": true, "total"'), reply({}),
                                              refunded], []
    yield "dollars", [in_dollars, paid], [(11, 11, "acme", 30, "USD")]
    yield "a total that is no number", [replaced(start, '"total": 30', '"total": "NaN"'), paid, refunded], []
    yield "an attempt after a declined card", [start, reply(error="declined"), again, paid], placed
    yield "an attempt after a successful one", [start, paid, again, paid], placed
    yield "two attempts at once", [start, again, paid], placed


CASES = {
    "readme": [*webhook_cases("receive_sale", readme_block("FUNCTION receive_sale"), BAD_IDS + BAD_TOTALS),
               *billing_cases("orders")],
    "shop": [*webhook_cases("receive_order", shop_file("db/1_orders.sql"), BAD_IDS + BAD_TOTALS + BAD_CUSTOMERS),
             *billing_cases("shop"), ("no currency", [send("shop", "order.placed", currency=MISSING)], RAISED),
             ("a registered next version", ["SELECT acemq.schema_register('order.placed', 'json-schema', '{}')",
                                            send("shop", "order.placed", version=2)], RAISED)],
    "mail": mail_cases(),
    "dated_mail": mail_cases(),
    "hello": [("no text", [send("", "hello")], NULL)],
    "checkout": checkout_cases(),
    "migration_tools": handler_cases(BAD_IDS, (7,)),
    "idempotency": handler_cases(BAD_IDS + BAD_TOTALS, (7, 398.5)),
}

# The registered schemas refuse these before a handler sees them.  That of the README also gives the total a type.
BREAK_THE_SCHEMA = {
    "readme": 'a message whose (id is missing|total is (missing|null|".*"))|.* with quoted numbers',
    "shop": "a message whose .* is missing|no currency"}
for example, names in BREAK_THE_SCHEMA.items():
    CASES[example] = [(name, steps, "22023" if re.fullmatch(names, name) else expected)
                      for name, steps, expected in CASES[example]]

MARKS = {"checkout": pytest.mark.extension_only("the plain SQL install has no sagas")}


@pytest.fixture(scope="module")
def connections(cluster):
    """One database and one session for each example and install."""
    @functools.cache
    def connect(example, install):
        database = stack.enter_context(installed_database(cluster, f"copied_{example}_{install}", install))
        for script in EXAMPLES[example][0]:
            database.sql(script)
        return stack.enter_context(contextlib.closing(database.connect()))

    cluster.ensure_running()
    with contextlib.ExitStack() as stack:
        yield connect


@pytest.fixture
def sql(connections, example, install):
    """Runs a statement in a transaction that ends with the test."""
    connection = connections(example, install)
    yield functools.partial(fetch, connection)
    connection.rollback()


def use_up_attempts(sql):
    while sql("SELECT FROM acemq.test_drain('10 s')"):
        pass


@pytest.mark.long_only
@pytest.mark.parametrize("example, steps, expected", [
    pytest.param(example, steps, expected, id=f"{example}: {name}", marks=MARKS.get(example, ()))
    for example, cases in CASES.items() for name, steps, expected in cases])
def test_other_input(sql, example, steps, expected):
    try:
        for step in steps:
            sql(step)
    except psycopg2.Error as error:
        assert error.pgcode == expected, error
    else:
        use_up_attempts(sql)
        dead_letters = " ".join(code for (code,) in sql("SELECT error_code FROM acemq.dead_letters"))
        assert (dead_letters or sql(EXAMPLES[example][1])) == expected


@pytest.mark.parametrize("example, function, table", [("readme", "receive_sale", "sales"),
                                                      ("shop", "receive_order", "orders")])
def test_a_later_release_does_not_change_what_the_old_code_sends(sql, function, table):
    sql("""SELECT acemq.schema_set_compatibility('order.placed', 'none'),
                  acemq.schema_register('order.placed', 'json-schema', '{"required": ["cents"]}')""")
    sql(f"ALTER TABLE {table} ADD secret text DEFAULT 'private'")
    sql(f"SELECT {function}('e-1', {order()})")
    assert sql(f"SELECT version, payload = {order()} FROM acemq.test_messages()") == [(1, True)]


@pytest.mark.parametrize("example, calls, keys", [
    ("readme", "receive_sale('e-1', {0})", ["sale-7"]),
    ("shop", "receive_order('e-1', {0}), bill(acemq.make_message({0}))", ["order-7"] * 2)], ids=["readme", "shop"])
def test_every_message_has_the_key_of_its_row(sql, calls, keys):
    sql("SELECT " + calls.format(order(id="007")))
    assert [key for (key,) in sql("SELECT ordering_key FROM acemq.outbox")] == keys


@pytest.mark.long_only
@pytest.mark.parametrize("example", ["shop"])
def test_the_fix_of_the_incident_spares_the_dead_letters_of_another_consumer(sql):
    sql("""SELECT acemq.declare_queue('other'), acemq.bind('other', 'shop', 'order.placed'),
                  acemq.consumer_define('other', 'other', 'bill', '{"dead_letters": "table"}')""")
    sql(block_with("'EURO'", "07"))
    use_up_attempts(sql)
    sql(block_with("dead_letter_discard", "07").removeprefix("BEGIN;").removesuffix("COMMIT;"))
    assert sql("SELECT consumer, count(*) FROM acemq.dead_letters GROUP BY 1") == [("other", 14)]
