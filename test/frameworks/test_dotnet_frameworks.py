"""The recipes of docs/stacks/dotnet-frameworks.md, as printed, against the real libraries and in both directions."""

import functools
import json
import pathlib
import re
import shutil
import textwrap
import uuid

import pytest
from pika.exceptions import ChannelClosedByBroker

import pins
import processes
from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, consume, role
from manual import DOCS, code_block, edited
from other_side import HERE, apply
from proxy import Proxy

pytestmark = [pytest.mark.long_only, pytest.mark.dotnet]

PAGE = DOCS / "stacks/dotnet-frameworks.md"
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
TRACEPARENT = f"00-{TRACE}-00f067aa0ba902b7-01"


def printed(marker):
    block = code_block(PAGE, "csharp", containing=marker[2])
    if "AddMassTransit" in block:
        block = edited(block, "    x.AddConsumer", "    x.DisableUsageTelemetry();\n    x.AddConsumer")
    return textwrap.indent(block, marker[1])


@functools.cache
def built(without=None):
    """The project of the folder dotnet with the printed blocks, less the one match of the pattern `without`."""
    pinned, environment = pins.dotnet("dotnet-frameworks")
    project = pathlib.Path(processes.new_dir("dotnet"))
    for name in "frameworks.csproj", "packages.lock.json":
        shutil.copy(pinned / name, project)
    removed = 0
    for path in HERE.glob("dotnet/*.cs"):
        source = re.sub(r"^( *)// PRINTED (.*)\n", printed, path.read_text(encoding="utf-8"), flags=re.M)
        if without:
            source, count = re.subn(without, "", source)
            removed += count
        (project / path.name).write_text(source, encoding="utf-8")
    assert removed == bool(without)
    pins.shell("dotnet build -o out", project, environment)
    return project


@pytest.fixture
def shop(db, programs):
    """A function that gives the command of the program.  Its handlers insert invoices, and fail for a negative id."""
    db.sql("CREATE TABLE invoices (n serial, order_id bigint CONSTRAINT positive CHECK (order_id >= 0),"
           " correlation_id text, trace text)")
    with role(db, "stores") as user:
        db.sql(f"GRANT ALL ON invoices, invoices_n_seq TO {user}; GRANT CREATE ON DATABASE {db.name} TO {user}")
        programs.environment.update(
            pins.dotnet("dotnet-frameworks").environment,
            CONNECTION_STRING=f"Host={db.cluster.sockets};Port={db.cluster.port};Database={db.name};Username={user}")
        yield lambda *arguments, without=None: ["dotnet", built(without) / "out/Shop.dll", *arguments]


def recipe(containing):
    return code_block(PAGE, "sql", containing=containing)


def place(db, order, **options):
    """Send the order, and wait until it has left the outbox, which would skip a second message with its id."""
    options.setdefault("message_id", f"placed-{order}")
    call(db, "outbox_add", "orders", "order.placed", json.dumps({"id": order}), **options)
    call(db, "outbox_sweep", f"{WAIT} s")


def await_invoices(db, programs, last):
    """The orders that have been billed, in that order, once `last` is among them."""
    def billed():
        orders = [order for (order,) in db.sql("SELECT order_id FROM invoices ORDER BY n")]
        return last in orders and orders

    return await_until(billed, WAIT, programs.log.read_text)


def send_again(db, message, exchange, routing_key):
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        channel.basic_publish(exchange, routing_key, message.body, message.properties, mandatory=True)


def await_dead_letters(db, programs, queue, count):
    """MassTransit declares that queue only when it needs it."""
    await_until(lambda: db.vhost.count(queue) == count, WAIT, programs.log.read_text, ignoring=(ChannelClosedByBroker,))


def test_the_code_is_formatted():
    pins.shell("dotnet format --verify-no-changes --no-restore", built(), pins.dotnet("dotnet-frameworks").environment)


# ---- what the receiving recipes of MassTransit and Wolverine both promise ----


def check_a_duplicate_is_skipped(db, programs):
    place(db, 1)
    await_invoices(db, programs, 1)
    place(db, 1)
    place(db, 2)
    assert await_invoices(db, programs, 2) == [1, 2], "the duplicate was handled"


@pytest.mark.parametrize("arguments, dead_letters", [
    pytest.param(("masstransit", "serve"), "billing_error", id="masstransit"),
    pytest.param(("wolverine",), "wolverine-dead-letter-queue", id="wolverine")])
def test_each_order_is_handled_once_and_in_turn_or_kept(db, programs, shop, arguments, dead_letters):
    with programs.serving(*shop(*arguments), prints="listening"):
        check_a_duplicate_is_skipped(db, programs)

        db.sql("SELECT acemq.outbox_add('orders', 'order.placed', jsonb_build_object('id', n), ordering_key => 'one')"
               " FROM generate_series(3, 200) n")
        assert await_invoices(db, programs, 200) == list(range(1, 201))

        place(db, -1)
        await_dead_letters(db, programs, dead_letters, 1)
        db.sql("ALTER TABLE invoices DROP CONSTRAINT positive")
        if db.is_plain:  # it has no replay(), so do what a shovel does
            send_again(db, db.vhost.get(dead_letters), "", "billing")
        else:
            assert db.value("SELECT moved FROM acemq.replay(%s, routing_key => 'billing')", (dead_letters,)) == 1
        await_invoices(db, programs, -1)

        place(db, 201, type="order.shredded")
        place(db, 202)
        assert await_invoices(db, programs, 202)[200:] == [-1, 202]
        assert json.loads(db.vhost.get(dead_letters, WAIT).body) == {"id": 201}


def test_wolverine_handles_a_duplicate_without_the_mapping_of_ids(db, programs, shop):
    mapping = r"(?s)map\.MapIncomingProperty\(e => e\.Id,.*?;"
    with programs.serving(*shop("wolverine", without=mapping), prints="listening"):
        with pytest.raises(AssertionError, match="the duplicate was handled"):
            check_a_duplicate_is_skipped(db, programs)


# ---- MassTransit ----


def test_masstransit_sends_to_sql_consumers_and_gets_an_answer(db, programs, shop):
    apply(db, recipe("on_paid"), recipe("responseAddress"),
          "SELECT acemq.declare_exchange('bound', 'fanout'), acemq.bind('payments', 'bound')")
    db.vhost.declare("unbound")
    with programs.serving(*shop("masstransit", "send"), prints="PRECONDITION_FAILED"):
        await_until(lambda: programs.log.read_text().count("S-FAULT") > 1, WAIT, "it tries queue:payments again")
    assert [line for line in programs.log.read_text().splitlines() if line.startswith(("sent", "Quote"))] == [
        "Quote { Cents = 420 }", "sent to exchange:unbound", "sent to exchange:bound"]
    await_consumer(db, "payments", acked=2, duplicates=1, unkeyed=0)
    assert db.sql("SELECT order_id, total::text FROM payments ORDER BY 1") == [(7, "19.90"), (8, "5")]
    assert db.vhost.count("unbound") == 0


def test_an_unchanged_masstransit_service_reads_the_envelope(db, programs, shop):
    send = recipe("Shop:IEvent")
    with programs.serving(*shop("masstransit", "serve"), prints="listening"):
        apply(db, send)
        programs.await_output("handled PriceChanged { Cents = 420 }")
        programs.await_output("handled an event")
        apply(db, edited(send, "gen_random_uuid()", "'price-1'::text"))
        await_dead_letters(db, programs, "price_list_error", 1)


def test_the_silent_mistakes_with_masstransit(db, programs, shop):
    db.vhost.declare("q", "Shop:Seen", kind="fanout")
    consume(db, declare=False)
    known = str(uuid.uuid4())
    with programs.serving(*shop("masstransit", "report"), prints="listening"):
        place(db, 1, headers=json.dumps({"traceparent": TRACEPARENT}))
        place(db, 2, headers=json.dumps({"MT-Activity-Id": TRACEPARENT}), message_id=known)
        call(db, "outbox_add", "", "careless", '{"id": 3}', type="order.placed", version=2, message_id="placed-3")
        programs.await_output("handled OrderPlaced { Id = 3 }")
        programs.await_output("handled OrderCancelled { Id = 3 }")
        reports = {report["payload"]["message"]["id"]: report for report in await_effects(db, 3)}
    first, second = (reports[order]["payload"]["message"] for order in (1, 2))
    assert (first.get("messageId"), second["messageId"]) == (None, known)
    assert first["trace"] != TRACE and second["trace"] == TRACE
    assert reports[1]["type"] != "order.placed"
    assert (reports[3]["type"], reports[3]["version"]) == ("order.placed", 2) and reports[3]["id"] != "placed-3"


# ---- Wolverine ----


def test_wolverine_keeps_the_context_and_sends_to_a_sql_consumer(db, programs, shop):
    apply(db, recipe("add_receipt"))
    db.vhost.declare("tap", "paid", kind="fanout")
    with programs.serving(*shop("wolverine"), prints="listening"):
        place(db, 1, correlation_id="cart-9", headers=json.dumps({"traceparent": TRACEPARENT}))
        await_consumer(db, "receipts", acked=1, unkeyed=0)
        assert db.sql("SELECT correlation_id, trace FROM invoices") == [("cart-9", TRACE)]
        await_until(lambda: db.sql("SELECT FROM wolverine.wolverine_incoming_envelopes"
                                   " WHERE keep_until > now() + '23 h'"), WAIT, "the inbox keeps the id for a day")

        paid = db.vhost.get("tap", WAIT)
        send_again(db, paid, "paid", "")
        await_consumer(db, "receipts", acked=1, duplicates=1)
        assert db.sql("SELECT order_id, total::text FROM receipts") == [(1, "19.90")]

        # A sender that has not moved yet gives an order the form of that payment.
        paid.properties.type = "Shop.OrderPlaced"
        paid = paid._replace(body=b'{"id": 2}')
        send_again(db, paid, "", "billing")
        await_invoices(db, programs, 2)
        assert db.value("SELECT trace FROM invoices WHERE order_id = 2") == TRACE

        paid = paid._replace(body=b'{"id": 3}')
        for queue in "first", "second":
            send_again(db, paid, "", queue)
        await_until(lambda: db.value("SELECT count(*) FROM invoices WHERE order_id = 3") == 2, WAIT,
                    "both queues handle it")

    call(db, "outbox_add", "paid", "", '{"id": 4, "total": 1}', type="Shop.OrderRefunded")
    [(error,)] = await_until(lambda: db.sql("SELECT error FROM acemq.dead_letters WHERE consumer = 'receipts'"), WAIT)
    assert "unknown type Shop.OrderRefunded" in error


def test_wolverine_sends_a_message_again_that_a_broken_connection_lost(db, broker, programs, shop):
    apply(db, recipe("add_receipt"))
    with Proxy(broker.port) as proxy:
        programs.environment["BROKER_URL"] = db.vhost.url(password=broker.password, port=proxy.port)
        with programs.serving(*shop("wolverine"), prints="listening"):
            cut = proxy.rule("to_broker", "basic.publish")
            place(db, 1)
            cut.wait(WAIT)
            await_consumer(db, "receipts", acked=1)
    assert db.sql("SELECT order_id FROM receipts") == [(1,)]


# ---- EasyNetQ ----


def test_easynetq(db, programs, shop):
    db.vhost.declare("tap", "Shop.OrderPaid, Shop")
    with programs.serving(*shop("easynetq"), prints="listening"):
        apply(db, recipe("note_paid"))
        paid = db.vhost.get("tap", WAIT)
    assert paid.properties.message_id is None
    send_again(db, paid, paid.exchange, paid.routing_key)
    await_consumer(db, "paid_orders", acked=1, duplicates=1)
    assert db.sql("TABLE paid_orders") == [(7,)]
