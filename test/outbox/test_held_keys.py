"""G5: a message with an ordering key is never retired, so none overtakes it."""

import json
import re

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, call
from doctor import await_clean_doctor
from managed import current_status

pytestmark = pytest.mark.both_installs


@pytest.fixture
def shop(db):
    """Only order.paid is bound."""
    db.configure(retry_delay="10ms", retry_delay_max="100ms", max_attempts=2)
    db.sql("SELECT acemq.declare_exchange('shop'), acemq.declare_queue('q'), acemq.bind('q', 'shop', 'order.paid')")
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


def test_a_key_waits_for_its_binding(shop):
    hold(shop)
    await_until(lambda: shop.value("SELECT value > 0 FROM acemq.metrics WHERE name = 'acemq.outbox.held.age'"), WAIT)
    call(shop, "bind", "q", "shop", "order.placed")
    assert arrived(shop, 2) == ["placed 1", "paid 1"]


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
