"""The extension gives waiting timers new ids.  After a restart they must still follow those that have kept theirs."""

import json

import pytest

from checks import await_empty_outbox, await_until
from proxy import Proxy

SCHEDULE = """
    SELECT count(acemq.schedule_in(%s, 'orders', %s, to_jsonb(ARRAY[key, n]), ordering_key => key::text,
                                   persistent => false))
    FROM unnest(%s) key, unnest(%s) n"""

# The first timer of a key has its old id, and the second a new one.  So has the last row, which has been sent and kept.
BEFORE_A_KEPT_ROW = """
    INSERT INTO acemq.outbox (created_at, exchange, routing_key, ordering_key, body, not_before, next_attempt_at,
                              published_at)
    SELECT now() - interval '3 h', 'orders', 'bound', key, body::bytea, now() - due, now() - was_due, now() - sent
    FROM (VALUES ('1', '[1, 1]', interval '2 h', NULL::interval, NULL::interval), ('1', '[1, 2]', NULL, '1 h', NULL),
                 ('2', '[2, 1]', '30 min', NULL, '29 min')) row (key, body, due, was_due, sent)"""


@pytest.fixture
def db(broker, make_database):
    """Only the routing key `bound` has a queue, and a failed message waits for a declaration."""
    vhost = broker.vhost()
    vhost.declare("q", exchange="orders", binding="bound")
    with Proxy(broker.port) as proxy, make_database({
            "acemq.url": vhost.url(port=proxy.port), "acemq.retry_delay": "1h", "acemq.retry_delay_max": "1h",
            "acemq.max_in_flight": 1000}, vhost) as database:
        database.await_state("idle", "relaying")
        database.proxy = proxy
        yield database


def cut_off_broker(db):
    db.proxy.shut()
    db.proxy.end_links()
    await_until(lambda: db.status()["state"] not in ("idle", "relaying"))


def await_failures(db, count):
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox WHERE attempts > 0") == count)


def await_new_ids(db, count):
    if not db.is_plain:
        await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox WHERE not_before IS NULL") >= count)


def restart(db):
    """A message that is added last shows that the new relay has read the table, and has sent no timer."""
    db.restart_worker()
    db.proxy.open()
    db.sql("SELECT acemq.outbox_add('orders', 'bound', '[0, 0]')")
    assert db.vhost.get("q", 60).body == b"[0, 0]"
    await_empty_outbox(db, rows="acemq.outbox_pending WHERE ordering_key IS NULL")


def assert_in_order(db, keys, count):
    db.sql("SELECT acemq.bind('q', 'orders', 'unbound')")
    with db.vhost.collect("q") as collector:
        messages = collector.wait(keys * count, 120)
    arrived = {key: [] for key in range(1, keys + 1)}
    for key, n in (json.loads(message.body) for message in messages):
        arrived[key].append(n)
    disordered = {key: numbers for key, numbers in arrived.items() if numbers != list(range(1, count + 1))}
    assert not disordered, str(disordered)[:5000]


@pytest.mark.long_only
def test_a_timer_does_not_pass_a_failed_one_of_its_key(db):
    """The second timers fall due in an outage.  Their ids are far from those of the first, and in reverse order."""
    keys = list(range(1, 3001))
    db.sql(SCHEDULE, ("1 ms", "unbound", keys, [1]))
    await_failures(db, len(keys))
    db.sql("SELECT setval('acemq.outbox_id_seq', 28000)")
    cut_off_broker(db)
    db.sql(SCHEDULE, ("1 s", "bound", keys[::-1], [2]))
    await_new_ids(db, len(keys))
    restart(db)
    assert_in_order(db, len(keys), 2)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("count, restarts", [(300, 1), (2500, 2)])
def test_many_timers_behind_a_failed_one_keep_their_order(db, count, restarts):
    """More wait than a lane lists, and as many again are added after each restart."""
    for first in range(1, count * restarts, count):
        db.sql(SCHEDULE, ("1 ms", "unbound", [1], list(range(first, first + count))))
        await_failures(db, 1)
        await_new_ids(db, first + count - 101)
        restart(db)
    assert_in_order(db, 1, count * restarts)


@pytest.mark.both_installs
def test_timers_keep_their_order_if_the_delay_passes_during_the_call(db):
    """On a busy machine that can happen to any short delay."""
    db.sql(SCHEDULE, ("1 microsecond", "unbound", [1], list(range(1, 1001))))
    await_failures(db, 1)
    restart(db)
    assert_in_order(db, 1, 1000)


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension gives timers new ids")
def test_a_start_in_an_outage_leaves_an_earlier_timer_its_id(db):
    db.configure(outbox_retention="1d")
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    cut_off_broker(db)
    db.sql(BEFORE_A_KEPT_ROW)
    db.restart_worker()
    resumed = db.value("SELECT now() FROM acemq.relay_resume()")
    await_until(lambda: db.value("SELECT max(id) > 3 OR now() > %s + interval '1 s' FROM acemq.outbox", (resumed,)),
                what="the timer has a new id, or the relay has had the time to give it one")
    db.proxy.open()
    assert_in_order(db, 1, 2)
