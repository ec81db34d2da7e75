"""G5: a message with an ordering key is never retired, so none overtakes it."""

import json
import re

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, call
from doctor import await_clean_doctor
from managed import current_status
from pgbench import cpu_seconds

pytestmark = pytest.mark.both_installs

DEPLOY = "SELECT acemq.declare_exchange('shop'), acemq.declare_queue('q'), acemq.bind('q', 'shop', 'order.paid')"


@pytest.fixture
def shop(db):
    """Only order.paid is bound."""
    db.configure(retry_delay="10ms", retry_delay_max="100ms", max_attempts=2)
    db.sql(DEPLOY)
    call(db, "topology_wait")
    return db


def add(db, event, key, **options):
    return call(db, "outbox_add", "shop", f"order.{event}", json.dumps(f"{event} {key}"), ordering_key=key, **options)


def arrived(db, count):
    return [json.loads(message.body) for message in db.vhost.drain("q", count, WAIT)]


def hold(db, **options):
    """Returns the id of a message that has failed more often than max_attempts, while another key flows."""
    held = add(db, "placed", "1", **options)
    add(db, "paid", "1")
    await_until(lambda: db.value("SELECT max(attempts) > 3 OR count(retired_at) > 0 FROM acemq.outbox"), WAIT)
    add(db, "paid", "2")
    assert arrived(db, 1) == ["paid 2"]
    assert not db.sql("TABLE acemq.outbox_retired")
    return held


@pytest.mark.long_only
def test_a_key_waits_for_its_binding(shop):
    hold(shop)
    await_until(lambda: shop.value("SELECT value > 0 FROM acemq.metrics WHERE name = 'acemq.outbox.held.age'"), WAIT)
    call(shop, "bind", "q", "shop", "order.placed")
    assert arrived(shop, 2) == ["placed 1", "paid 1"]


@pytest.mark.long_only
def test_the_doctors_recipe_covers_one_unread_routing_key(shop):
    hold(shop)
    ((detail, hint),) = await_until(lambda: shop.sql(
        "SELECT detail, hint FROM acemq.doctor() WHERE \"check\" = 'held lanes' AND NOT ok"), WAIT)
    exchange, routing_key = re.search(r'exchange "(.*?)", routing key "(.*?)"', detail).groups()
    assert "bind the queue that needs" in hint
    shop.sql(re.search(r"SELECT .*'ROUTING_KEY'\)", hint)[0].replace("EXCHANGE", exchange)
             .replace("ROUTING_KEY", routing_key))
    assert arrived(shop, 1) == ["paid 1"]
    await_empty_outbox(shop)
    await_until(lambda: shop.vhost.count("unread") == 0, WAIT)
    await_clean_doctor(shop)
    add(shop, "cancelled", "1")
    await_until(lambda: shop.value("SELECT max(attempts) > 3 FROM acemq.outbox"), WAIT)


@pytest.mark.long_only
@pytest.mark.parametrize("options", [{}, {"message_id": "m"}], ids=["generated id", "given id"])
def test_discarding_the_failed_message_frees_its_key(shop, options):
    held = hold(shop, **options)
    behind = shop.value("SELECT message_id FROM acemq.outbox WHERE ordering_key = '1' AND attempts = 0")
    assert not call(shop, "outbox_discard", behind, "it has not failed")
    await_until(lambda: call(shop, "outbox_discard", held, "out of date"), WAIT, "it is between two attempts")
    assert arrived(shop, 1) == ["paid 1"]
    await_until(lambda: current_status(shop)["pending"] == 0, WAIT)


def test_a_relay_of_your_own_retires_only_a_message_without_a_key(offline):
    offline.configure(retry_delay="1ms", retry_delay_max="1ms", max_attempts=1)
    call(offline, "relay_pause")
    offline.sql("""SELECT acemq.outbox_add('e', 'k', '1', message_id => id, ordering_key => key)
                   FROM (VALUES ('first', 'a'), ('second', 'a'), ('keyless', NULL)) m (id, key)""")
    fail = "SELECT message_id FROM acemq.outbox_claim() WHERE acemq.outbox_mark_failed(id, 'NO_ROUTE') ORDER BY 1"
    assert offline.sql(fail) == [("first",), ("keyless",)]
    assert await_until(lambda: offline.sql(fail), WAIT) == [("first",)]
    assert offline.sql("SELECT message_id FROM acemq.outbox_retired") == [("keyless",)]


@pytest.mark.long_only
def test_a_fresh_message_passes_a_weekend_of_blocked_keys(shop):
    """All their retries are due at once, as after an outage.  It waits for a small part of them."""
    keys = 100_000
    shop.configure(retry_delay="1s", retry_delay_max="5min", max_attempts=10)
    with shop.relay_stopped():
        shop.sql("""INSERT INTO acemq.outbox (exchange, routing_key, body, ordering_key, attempts, next_attempt_at,
                                              last_error)
                    SELECT 'shop', 'order.placed', '1', n, 10, now(), 'returned by the broker: 312 NO_ROUTE'
                    FROM generate_series(1, %s) n; ANALYZE acemq.outbox""", (keys,))
    await_until(lambda: shop.status()["failed"] > 1000, 2 * WAIT)
    retried = "SELECT count(*) FROM acemq.outbox WHERE attempts > 10"
    before = shop.value(retried)
    add(shop, "paid", "fresh")
    assert arrived(shop, 1) == ["paid fresh"]
    assert shop.value(retried) - before < keys / 5
    assert shop.value("SELECT count(*) FROM acemq.outbox_retired") == 0


def store_held_keys(db, keys, event="placed", error="returned by the broker: 312 NO_ROUTE"):
    """As after ten attempts each.  With a retry_delay_max of an hour, no back-off ends by itself."""
    db.sql("""INSERT INTO acemq.outbox (exchange, routing_key, body, ordering_key, attempts, next_attempt_at,
                                        last_error)
              SELECT 'shop', %s, '1', n, 10, now() + interval '50 min', %s FROM generate_series(1, %s) n;
              ANALYZE acemq.outbox""", (f"order.{event}", error, keys))


def await_held_lanes(db, count):
    await_until(lambda: f"{count} lanes are held" in (db.status()["held_by"] or ""), 300, db.status, interval=0.5)


def deploy_again(db):
    """acemq-relay learns of a repeat with the next message that it claims."""
    db.vhost.declare("other")
    db.sql(DEPLOY)
    call(db, "outbox_add", "", "other", "1")
    await_until(lambda: not db.sql("SELECT FROM acemq.declaration_repeat"), 2 * WAIT)


@pytest.mark.long_only
def test_an_unchanged_deploy_leaves_held_keys_alone(shop):
    shop.configure(retry_delay_max="1h")
    store_held_keys(shop, 20)
    versions = "SELECT xmin::text, attempts FROM acemq.outbox WHERE exchange = 'shop' ORDER BY id"
    before = shop.sql(versions)
    deploy_again(shop)
    assert shop.sql(versions) == before


@pytest.mark.long_only
@pytest.mark.parametrize("error", ["returned by the broker: 312 NO_ROUTE", "404 NOT_FOUND - no exchange 'shop'"],
                         ids=["binding", "exchange"])
def test_an_unchanged_deploy_frees_the_keys_whose_route_it_restores(shop, error):
    shop.configure(retry_delay_max="1h")
    store_held_keys(shop, 20, "paid", error)
    deploy_again(shop)
    assert len(arrived(shop, 20)) == 20


@pytest.mark.long_only
def test_keys_that_lacked_a_binding_leave_together(site):
    """Each has only its failed message.  A probe channel would take one at a time, so they share the main one."""
    site.start(retry_delay_max="1h")
    site.sql(DEPLOY)
    call(site, "topology_wait")
    store_held_keys(site, 300)
    shared = site.proxy.rule("to_broker", "basic.publish", nth=200, channel=1, action=lambda link: None, who="relay")
    call(site, "bind", "q", "shop", "order.placed")
    assert len(arrived(site, 300)) == 300
    assert shared.fired.is_set()


@pytest.mark.long_only
@pytest.mark.extension_only("only the worker limits the keys that it keeps in memory")
def test_a_message_that_has_waited_for_a_deploy_passes_more_keys_than_memory_has_lanes(shop):
    shop.configure(retry_delay_max="1h")
    store_held_keys(shop, 100_100)
    await_held_lanes(shop, 100_100)
    add(shop, "paid", "first")
    assert arrived(shop, 1) == ["paid first"]
    for key in "abc":
        shop.sql(f"""{DEPLOY}; SELECT acemq.outbox_add('shop', 'order.paid', '"{key}"', ordering_key => '{key}')""")
        assert arrived(shop, 1) == [key]


@pytest.mark.long_only
@pytest.mark.timeout(900)
@pytest.mark.extension_only("only the worker keeps held keys in memory")
def test_held_keys_cost_nothing_between_their_attempts(shop):
    """Reading each of them once is the yardstick.  To visit all at each poll costs about as much again."""
    keys = 500_000
    shop.configure(retry_delay_max="1h")
    store_held_keys(shop, keys)
    await_held_lanes(shop, keys)
    worker = shop.relay_pid()
    reading = cpu_seconds(worker)
    until = shop.value("SELECT clock_timestamp() + interval '20 s'")
    await_until(lambda: shop.value("SELECT clock_timestamp() > %s", (until,)), interval=1)
    assert cpu_seconds(worker) - reading < reading / 4
    add(shop, "paid", "fresh")
    assert arrived(shop, 1) == ["paid fresh"]
