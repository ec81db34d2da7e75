"""docs/views/copies.md as it is printed: through all that the page covers, each copy ends equal to the view."""

import concurrent.futures
import contextlib
import random

import psycopg2
import pytest

import managed
from checks import await_until
from cluster import fetch
from manual import edited
from order_damages import DAMAGES, migrate, restless_parent
from order_scripts import ADD_TO_THE_COPY, StateDefine, StateTrigger
from order_services import (Service, ShufflingSubscriber, Subscriber, WrongCopy, compare, printed, repair,
                            send_to)
from order_writers import EXPECTED, ROLES, add_orders, write

pytestmark = pytest.mark.both_installs


class Shop:
    """The page's first sections.  Each phase of writes then takes orders of its own."""

    def __init__(self, stack, install, install_cluster, broker, way, seed, size):
        broker.ensure_running()
        vhost = broker.vhost()
        stack.callback(broker.delete_vhost, vhost)
        self.standby = managed.new_cluster()
        stack.callback(self.standby.destroy)
        primary = stack.enter_context(managed.new_cluster())
        managed.create_roles(primary)
        primary.sql(f"ALTER ROLE {managed.OWNER} CREATEROLE")
        self.way, self.seed, self.size, self.next = way, seed, size, 10
        self.sender = Service(stack, primary, vhost, install)
        self.finance, self.search, self.shuffled = self.subscribers = [
            kind(stack, install_cluster, vhost, install) for kind in (Subscriber, Subscriber, ShufflingSubscriber)]

        self.sender.run(printed("TABLE customers"))
        add_orders(self.sender.db, 10, 10 + 6 * size)
        for script in (way.publish, ROLES, printed("topology_wait")):
            self.sender.run(script)
        self.sender.run("UPDATE orders SET total = 0 WHERE draft")  # acemq knows only these ids so far

    def write(self, beside=lambda: None, **options):
        first, self.next = self.next, self.next + self.size
        with concurrent.futures.ThreadPoolExecutor() as pool:
            other = pool.submit(beside)
            write(self.sender.db, self.seed, first, self.next, **options)
            other.result()

    def join(self, subscriber, queue):
        subscriber.subscribe(queue)
        send_to(self.sender, queue)

    def add_the_customer(self, subscribers):
        for subscriber in subscribers:
            subscriber.run(ADD_TO_THE_COPY)
        self.sender.run(self.way.add_the_customer)

    def lose_writes(self):
        """They reach the copies.  The order 8 is among them, whatever the seed."""
        self.write()
        self.sender.run("INSERT INTO orders VALUES (8, 1, 1); UPDATE orders SET total = total + 1 WHERE id = 7")
        compare(self.sender, self.subscribers)

    def recover(self):
        self.sender.run("UPDATE orders SET total = total + 100 WHERE id = 7")
        compare(self.sender, self.subscribers, "id = 7")  # its revision has ascended
        with pytest.raises(WrongCopy):
            compare(self.sender, self.subscribers, "id = 8")
        self.next -= self.size  # the same orders again
        self.write(beside=lambda: repair(self.sender, self.subscribers))
        compare(self.sender, self.subscribers)


def assert_no_diff(shop):
    assert shop.sender.run("SELECT * FROM acemq.state_diff('orders', 'order', 'order_state')") == []


def join_and_write(shop):
    shop.join(shop.finance, "finance")
    shop.write(beside=lambda: shop.join(shop.shuffled, "shuffled"))
    compare(shop.sender, [shop.finance, shop.shuffled])
    assert_no_diff(shop)
    shop.search.subscribe("search")
    shop.add_the_customer(shop.subscribers)
    shop.write()
    compare(shop.sender, shop.subscribers)


def restore_a_receiver(shop):
    dump = shop.finance.dump()
    shop.write()
    shop.sender.run("DELETE FROM orders WHERE id IN (SELECT max(id) FROM order_state WHERE id < 20)")
    compare(shop.sender, shop.subscribers)
    if shop.seed % 2:
        assert shop.sender.run("SELECT acemq.state_purge('order', '0')") > [(0,)]
    shop.finance.restore(dump)
    repair(shop.sender, [shop.finance], "finance")
    compare(shop.sender, shop.subscribers)


def restore_the_sender(shop):
    dump = shop.sender.dump()
    shop.lose_writes()
    shop.sender.restore(dump)
    shop.recover()


def promote_a_standby_that_lags(shop):
    shop.standby.copy_of(shop.sender.cluster)
    shop.standby.configure(primary_conninfo="")
    await_until(lambda: shop.standby.sql("SHOW primary_conninfo") == [("",)]
                and not shop.standby.backends("walreceiver"))
    shop.lose_writes()
    shop.sender.fail_over(shop.standby)
    shop.recover()


def change_the_version_and_truncate(shop):
    sender = shop.sender
    for script in (*shop.way.change_a_type, shop.way.add_a_version, printed("topology_wait")):
        sender.run(script)
    sender.vhost.declare("second", exchange="orders.v2")
    shop.write(beside=lambda: sender.run(
        "CALL acemq.state_send_all('orders.v2', 'order', 'order_state_v2', version => 2, queue => 'second')"))
    compare(sender, shop.subscribers)
    messages = sender.vhost.drain("second")
    assert {message.headers["x-acemq-version"] for message in messages} == {2}
    assert sender.db.sql("""
        SELECT * FROM (SELECT DISTINCT ON (b -> 'id') b - 'revision' FROM unnest(%s::jsonb[]) b
                       ORDER BY b -> 'id', b -> 'revision' DESC) last (body) WHERE body -> 'deleted' = 'false'
        ORDER BY body -> 'id'""", ([message.body.decode() for message in messages],)) == sender.db.sql(
        """SELECT to_jsonb(v) || '{"deleted": false}' FROM order_state_v2 v ORDER BY id""")

    sender.run("TRUNCATE orders, lines; INSERT INTO orders VALUES (7, 1, 30)")
    sender.run(shop.way.after_truncate)
    compare(sender, shop.subscribers)


@pytest.fixture
def new_shop(install, install_cluster, broker):
    with contextlib.ExitStack() as stack:
        yield lambda way, seed, size: Shop(stack, install, install_cluster, broker, way, seed, size)


@pytest.mark.long_only
@pytest.mark.parametrize("way, seed", [(StateDefine, 1), *(
    pytest.param(*case, marks=pytest.mark.long_only)
    for case in [(StateDefine, 2), (StateTrigger, 1), (StateTrigger, 2)])])
def test_each_copy_ends_equal_to_the_view(new_shop, by_size, way, seed):
    shop = new_shop(way, seed, by_size(gate=20, release=100, long=1000))
    for phase in (join_and_write, restore_a_receiver, restore_the_sender, promote_a_standby_that_lags,
                  change_the_version_and_truncate):
        phase(shop)
        assert_no_diff(shop)


def fill_for_damages(shop):
    subscribe_all(shop)
    add_orders(shop.sender.db, 11 + 6 * shop.size, 10 + 40 * shop.size)
    shop.sender.run("INSERT INTO orders SELECT -n, 1, n FROM generate_series(1000, 2200) n")
    shop.sender.run("CALL acemq.state_send_all('orders', 'order', 'order_state')")
    shop.write()
    compare(shop.sender, shop.subscribers)


def damage_and_heal(shop, names):
    """No later write repairs a damage, because each phase has orders of its own."""
    sender, draw = shop.sender, random.Random(shop.seed)
    for name in draw.sample(names, len(names)):
        for damage, call in DAMAGES[name]:
            with restless_parent(sender.db) if draw.random() < 0.5 else contextlib.nullcontext():
                migrate(sender, damage)
                shop.write()
                shop.write(beside=lambda: migrate(sender, call))
                shop.write()
            compare(sender, shop.subscribers)
            assert_no_diff(shop)
    assert sender.db.sql("SELECT error FROM acemq.dead_letters") == []


@pytest.mark.sampled
@pytest.mark.long_only
@pytest.mark.parametrize("seed", range(1, 5))
def test_one_call_heals_each_copy(new_shop, by_size, seed):
    shop = new_shop(StateDefine, seed, by_size(gate=6, release=20, long=200))
    fill_for_damages(shop)
    damage_and_heal(shop, list(DAMAGES))


@pytest.mark.long_only
@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.sampled
def test_the_copies_stay_wrong_without_the_refresh(new_shop, damage):
    shop = new_shop(StateDefine, 1, 20)
    fill_for_damages(shop)
    # A refresh that the relay has yet to begin for an earlier change would heal the damage too.
    is_current = "SELECT fingerprint = acemq._state_fingerprint(v) FROM acemq.state_view v"
    await_until(lambda: shop.sender.db.value(is_current))
    compare(shop.sender, shop.subscribers)
    spoil(shop.sender, "acemq.state_refresh", ("PERFORM acemq.outbox_add", "PERFORM concat"))
    with pytest.raises(WrongCopy):
        damage_and_heal(shop, [damage])


@pytest.mark.long_only
def test_the_move_from_state_trigger_loses_no_change(new_shop, by_size):
    shop = new_shop(StateTrigger, 3, by_size(gate=20, release=100, long=1000))
    join_and_write(shop)

    def move():
        for step in (StateDefine.define, "DROP TRIGGER publish ON customers", "DROP TRIGGER lock_customer ON orders",
                     *printed("DROP TRIGGER").split(";")[:3]):
            await_until(lambda step=step: shop.sender.run(step + "; SELECT"), ignoring=EXPECTED)

    shop.write(beside=move)
    shop.write()
    compare(shop.sender, shop.subscribers)
    assert_no_diff(shop)


def test_the_printed_test_finds_a_query_that_looks_its_row_up(offline):
    publish = printed("CREATE VIEW", "Publish a view")
    for query, missed in [("SELECT changed.order_id", 0), ("SELECT order_id FROM lines WHERE id = changed.id", 1)]:
        with contextlib.closing(offline.connect()) as session:
            fetch(session, printed("TABLE customers") + edited(publish, "SELECT changed.order_id", query))
            for statement in ("UPDATE orders SET total = 1;", printed("DELETE FROM lines")):
                fetch(session, statement + "SELECT FROM acemq.test_drain()")
            assert fetch(session, printed("state_diff")) == [(missed,)]


def subscribe_all(shop):
    for subscriber, queue in zip(shop.subscribers, ("finance", "search", "shuffled")):
        subscriber.subscribe(queue)
    shop.add_the_customer(shop.subscribers)


def spoil(service, function, *replacements):
    definition = service.db.value("SELECT pg_get_functiondef(%s::regproc)", (function,))
    for old, new in replacements:
        definition = edited(definition, old, new)
    service.run(definition)


MISTAKES = {
    "the lock": ("acemq._state_lock_set", ("BEGIN", "BEGIN IF EXISTS (SELECT FROM acemq.state s WHERE (s.name, s.id)"
                                                    " = (t.name, ids[1])) THEN RETURN ids; END IF;")),
    "the write of the lock's row": ("acemq._state_lock_set", ("WHERE (s.read_in", "WHERE false AND (s.read_in"),
                                    ("RETURN ids", "RETURN given"), ("DECLARE", "DECLARE given text[] := ids;")),
    "the customer's lock": ("lock_customer", ("IF NEW", "IF false AND NEW")),
}


@pytest.mark.long_only
@pytest.mark.parametrize("missing", MISTAKES)
def test_the_copies_go_wrong_without(new_shop, missing):
    shop = new_shop(StateTrigger, 1, 400)
    subscribe_all(shop)
    spoil(shop.sender, *MISTAKES[missing])
    with pytest.raises(WrongCopy):
        for _ in range(6):
            # An old snapshot can show a deleted order beside a new one with its id.
            shop.write(expected=(*EXPECTED, psycopg2.errors.CardinalityViolation))
            compare(shop.sender, shop.subscribers)


@pytest.mark.long_only
def test_the_copies_go_wrong_without_the_clock(new_shop):
    shop = new_shop(StateTrigger, 1, 20)
    without_clock = ("acemq._state_send_rows", ("acemq._state_clock()", "0"))
    subscribe_all(shop)
    spoil(shop.sender, *without_clock)
    dump = shop.sender.dump()
    shop.lose_writes()
    shop.sender.restore(dump)
    if not shop.sender.is_plain:  # the extension's dump has no functions
        spoil(shop.sender, *without_clock)
    with pytest.raises(WrongCopy, match="'id': 7"):
        shop.recover()
