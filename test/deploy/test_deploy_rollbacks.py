"""Each situation of docs/deploys/rollbacks.md, between a sender and a receiver that run.

A file that must fail is run as it is, and then with the lines from its error.  test_deploy_omitted_schemas.py has the
old instance at an equal version, and test/release/test_upgrade_guards.py the unchanged file of 3.0.0.
"""

import json

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, await_consumer, call, consumer
from deploying import MEANT, ROLLBACK, deploy, deploy_pasted, lines_for, service
from failures import error_of
from schema_releases import CENTS, EUROS, VERSIONS, WITH_NOTE, level, schemas

pytestmark = pytest.mark.both_installs
long_only = pytest.mark.long_only

ORDERED = {"ordered_by": "payload:order"}
UNORDERED = {"ordered_by": "none", "dead_letters": "queue"}
either_order = pytest.mark.parametrize("options", [ORDERED, UNORDERED], ids=["ordered", "unordered"])
BOTH_KEYS = ("paid", "paid.v2")
NEW_SCHEMA = schemas(EUROS, subject="paid.v2")


def billing(handler, keys=("paid",), options=ORDERED):
    return service("billing", keys=keys, handler=handler, **options)


class Trade:
    """The receiver has the handlers `old` and `new`, which note what they get.  A message's id is its name."""

    def __init__(self, sender, receiver):
        self.sender, self.receiver = sender, receiver
        receiver.sql("CREATE TABLE booked (n serial, name text, handler text)")
        for name in "old", "new":
            receiver.sql(f"""CREATE FUNCTION book_{name}(m acemq.message) RETURNS void LANGUAGE sql
                             AS $$ INSERT INTO public.booked VALUES (DEFAULT, m.id, '{name}') $$""")

    def release(self, *calls, reason=None):
        """With a reason, the file must first fail."""
        if reason:
            deploy_pasted(self.receiver, reason, *calls)
        else:
            deploy(self.receiver, *calls)
        call(self.receiver, "topology_wait", "1 min")

    def send(self, name, event="paid", version=1, **payload):
        """The digit in the name is the number of its order."""
        call(self.sender, "outbox_add", "orders", event, json.dumps({"order": name[0], "amount": 50, **payload}),
             version=version, message_id=name)
        await_empty_outbox(self.sender)

    def pause(self, name="billing"):
        call(self.receiver, "consumer_pause", name)
        await_consumer(self.receiver, name, state="paused")

    def resume(self, name="billing"):
        call(self.receiver, "consumer_resume", name)

    def state(self):
        return (sorted(f"{name} {handler}" for name, handler in self.receiver.sql("SELECT name, handler FROM booked")),
                sorted(name for (name,) in self.receiver.sql("SELECT message_id FROM acemq.held_messages")))

    def expect(self, old="", new="", waiting=""):
        """Each handler has got these messages, once."""
        booked = sorted([*(f"{name} old" for name in old.split()), *(f"{name} new" for name in new.split())])
        await_until(lambda: self.state() == (booked, sorted(waiting.split())), WAIT, lambda: str(self.state()))

    def assert_ordered(self):
        names = [name for (name,) in self.receiver.sql("SELECT name FROM booked ORDER BY n")]
        assert sorted(names, key=lambda name: name[0]) == sorted(names)


@pytest.fixture
def trade(db, shop):
    return Trade(shop, db)


# ---- a receiver's rollback, and its roll-forward ----

@pytest.mark.parametrize("options, schema", [
    pytest.param(ORDERED, [], id="ordered"),
    pytest.param(ORDERED, NEW_SCHEMA, id="ordered, with a schema", marks=long_only),
    pytest.param(UNORDERED, [], id="unordered", marks=long_only),
    pytest.param(UNORDERED, NEW_SCHEMA, id="unordered, with a schema", marks=long_only)])
def test_a_new_event_waits_through_a_rollback(trade, options, schema):
    old, new = billing("book_old", options=options), [*schema, *billing("book_new", BOTH_KEYS, options)]
    trade.release(*old)
    trade.release(*new)
    trade.pause()
    trade.send("1a", "paid.v2")
    trade.release(*old, reason=ROLLBACK)
    trade.resume()
    for name, event in ("1b", "paid"), ("2a", "paid"), ("2b", "paid.v2"):
        trade.send(name, event)
    behind, overtaking = ("1b", "") if options is ORDERED else ("", "1b")
    trade.expect(old=f"2a {overtaking}", waiting=f"1a 2b {behind}")

    trade.release(*new)
    trade.expect(old=f"2a {overtaking}", new=f"1a 2b {behind}")
    if options is ORDERED:
        trade.assert_ordered()


@long_only
def test_with_its_own_consumer_it_waits_in_the_queue(trade, db):
    old = billing("book_old")
    new = [*old, *NEW_SCHEMA, *service("euros", "euros", ["paid.v2"], "book_new", **ORDERED)]
    trade.release(*new)
    trade.pause("euros")
    trade.send("1a", "paid.v2")
    trade.release(*old, reason=ROLLBACK)
    trade.send("1b", "paid.v2")
    trade.send("2a")
    trade.expect(old="2a")
    assert db.vhost.count("euros") == 2

    trade.release(*new)
    trade.resume("euros")
    trade.expect(old="2a", new="1a 1b")
    trade.assert_ordered()


@long_only
@either_order
@pytest.mark.parametrize("history", ["upgraded", "created under the new release", "bound by the broker's tools"])
def test_the_old_handler_gets_no_breaking_change(trade, db, history, options):
    is_declared = history != "bound by the broker's tools"
    old = [*schemas(CENTS), *billing("book_old", ["paid"] * is_declared, options)]
    new = [*schemas(CENTS), *NEW_SCHEMA, *billing("book_new", BOTH_KEYS * is_declared, options)]
    if history != "created under the new release":
        trade.release(*old)
    trade.release(*new)
    if not is_declared:
        with db.vhost.channel() as channel:
            channel.queue_bind("billing", "orders", "paid.#")
    trade.release(*old, reason=ROLLBACK)
    trade.send("1a", "paid.v2", amount=25.5)
    trade.send("2a")
    trade.expect(old="2a", waiting="1a")
    trade.release(*new)
    trade.expect(old="2a", new="1a")


@long_only
@either_order
@pytest.mark.parametrize("compatibility, handled", [("forward", "1a"), ("full", "1a"), ("backward", "")])
def test_only_a_compatible_version_passes_and_only_at_a_forward_level(trade, shop, compatibility, handled, options):
    """The same holds after a rollback, and when the sender goes first."""
    deploy(shop, *schemas(*VERSIONS))
    old = [*schemas(CENTS), level(compatibility), *billing("book_old", options=options)]
    new = [level("none"), *schemas(*VERSIONS), *billing("book_new", options=options)]
    booked = {"old": "", "new": ""}
    for first, second in ("1a", "2a"), ("3a", "4a"):
        trade.release(*old)
        trade.send(first, version=2)
        trade.send(second, version=3)
        booked["old"] += f" {first}" * bool(handled)
        waiting = second if handled else f"{first} {second}"
        trade.expect(**booked, waiting=waiting)
        trade.release(*new)
        booked["new"] += f" {waiting}"
        trade.expect(**booked)


@long_only
def test_an_event_that_was_handled_before_its_first_schema_is_handled_again(trade):
    trade.release(*billing("book_old"))
    trade.release(*schemas(CENTS), *billing("book_new"))
    trade.release(*billing("book_old"), reason=MEANT)
    trade.send("1a", amount="unchecked")
    trade.expect(old="1a")


@long_only
@pytest.mark.timeout(600)
def test_a_roll_forward_handles_more_keys_than_a_consumer_can_hold(trade, db, shop):
    keys = 10_100
    new = billing("book_new", BOTH_KEYS, ORDERED | {"concurrency": 2})
    trade.release(*new)
    trade.release(*billing("book_old"), reason=ROLLBACK)
    for suffix, event in ("a", "paid.v2"), ("b", "paid"):
        shop.sql("SELECT acemq.outbox_add('orders', %s, jsonb_build_object('order', n), message_id => n || %s)"
                 " FROM generate_series(1, %s) n", (event, suffix, keys))
    await_until(lambda: consumer(db, "billing")["state"] == "stopped", 240, "the consumer holds all that it can")
    trade.release(*new)
    await_until(lambda: db.value("SELECT count(*) FROM booked") == 2 * keys, 300, interval=0.5)
    assert db.sql("""SELECT DISTINCT string_agg(right(name, 1) || handler, ' ' ORDER BY n) FROM booked
                     GROUP BY left(name, -1)""") == [("anew bnew",)]


# ---- files that omit something on purpose ----

@long_only
def test_the_queued_messages_of_a_retired_event_are_handled_unchecked(trade):
    trade.release(*schemas(CENTS), *NEW_SCHEMA, *billing("book_new", BOTH_KEYS))
    trade.pause()
    trade.send("1a", amount="unchecked")
    trade.release(*NEW_SCHEMA, *billing("book_new", ["paid.v2"]), reason=MEANT)
    trade.resume()
    trade.expect(new="1a")


@long_only
def test_schemas_that_move_to_another_deploy_are_still_checked(trade, db):
    trade.release(*schemas(CENTS), *billing("book_new"))
    deploy(db, *schemas(CENTS), name="schemas")
    trade.release(*billing("book_new"), reason=MEANT)
    trade.send("1a", amount="wrong")
    trade.send("2a")
    trade.expect(new="2a")
    await_consumer(db, "billing", rejected=1)
    assert db.sql("SELECT message_id, awaits_release FROM acemq.dead_letters") == [("1a", False)]


@long_only
def test_renames_splits_merges_and_moves_need_no_line(trade, db):
    def part(queue, name, keys):
        return service(queue, name, keys, "book_new", ordered_by="none", idempotency_scope="billing")

    files = [("shop", part("billing", "billing", BOTH_KEYS)),
             ("shop", part("invoices", "invoices", BOTH_KEYS)),
             ("shop", part("invoices", "invoices", ["paid"]) + part("euros", "euros", ["paid.v2"])),
             ("shop", part("invoices", "invoices", BOTH_KEYS)),
             ("shop", part("invoices", "invoices", ["paid.#"])),
             ("store", part("invoices", "invoices", ["paid.#"]))]
    sent = ""
    for n, (name, file) in enumerate(files):
        deploy(db, *schemas(CENTS), *NEW_SCHEMA, *file, name=name)
        call(db, "topology_wait", "1 min")
        trade.send(f"{n}a")
        trade.send(f"{n}b", "paid.v2")
        sent += f" {n}a {n}b"
        trade.expect(new=sent)


# ---- versions that a file skips ----

@long_only
@pytest.mark.parametrize("second, is_handled", [(WITH_NOTE, True), (EUROS, False)], ids=["compatible", "breaking"])
def test_a_skipped_version_is_handled_unless_it_broke_with_the_one_before(trade, shop, second, is_handled):
    third = schemas(WITH_NOTE | {"title": "third"}, first=3)
    deploy(shop, *schemas(CENTS, second))
    trade.release(*third, *billing("book_new"))
    trade.send("1a")
    trade.expect(new="1a")

    trade.release(*schemas(CENTS), *third, *billing("book_new"))
    trade.send("2a", version=2)
    trade.send("3a")
    trade.expect(new="1a 3a" + " 2a" * is_handled, waiting="2a" * (not is_handled))


# ---- a sender's rollback ----

@long_only
def test_the_new_instances_of_a_sender_that_is_rolled_back_can_still_send(trade, db, shop):
    trade.release(*schemas(*VERSIONS), *NEW_SCHEMA, *billing("book_new", BOTH_KEYS))
    deploy(shop, *schemas(*VERSIONS), *NEW_SCHEMA)
    deploy(shop, *schemas(CENTS))
    trade.send("1a", version=3)
    trade.send("1b", "paid.v2")
    trade.expect(new="1a 1b")
    assert error_of(trade.send, "1c", version=3, amount="wrong").pgcode == "22023"

    # It might receive the type itself, by a binding for which it has no schema.
    shop.sql("CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''")
    receiving = [*schemas(CENTS), *service("news", "news", ["shipped"])]
    deploy(shop, *NEW_SCHEMA, *receiving)
    assert lines_for(shop, MEANT, *receiving) == ["schema_stop_check('paid.v2')"]
