"""The two rules of G5 for scheduled messages, wherever the relay is when their time comes."""

import random

import pytest

from checks import await_until
from cluster import fetch
from proxy import Proxy

pytestmark = pytest.mark.both_installs

KEYS = [None, *"abcde"]
# The relay passes over one long lane, and works its way through many short ones.
IMPORTS = [pytest.param("NULL", id="one_lane"), pytest.param("n::text", id="many_lanes", marks=pytest.mark.long_only)]
DUE_AT_ONCE = [
    "acemq.schedule_at(now(), {})", "acemq.schedule_at(clock_timestamp(), {})", "acemq.schedule_in('0', {})",
    "acemq.schedule_at(greatest(now() - interval '1 h', now()), {})", "acemq.outbox_add({}, not_before => now())"]


@pytest.fixture
def session(db):
    db.vhost.declare("q", exchange="orders")
    db.vhost.declare("import", **{"x-max-length": 1})
    db.sql("SELECT acemq.outbox_add('', 'import', '0'), acemq.outbox_add('orders', 'k', '0')")
    db.vhost.get("q", 60)
    return db.connect()


def add_import(session, count, key):
    fetch(session, f"SELECT cardinality(acemq.outbox_add_many('', 'import', array_agg('0'::jsonb), persistent => false,"
                   f" ordering_keys => array_agg({key}::text))) FROM generate_series(1, {count}) n")


def add(session, first, last=None, call="acemq.outbox_add({})"):
    """These numbers, in each of the lanes."""
    call = call.format("'orders', coalesce(key, 'none'), to_jsonb(n), ordering_key => key")
    fetch(session, f"SELECT {call} FROM generate_series(%s, %s) n, unnest(%s) key ORDER BY n",
          (first, last or first, KEYS))


def assert_in_order(db, count):
    with db.vhost.collect("q") as collector:
        messages = collector.wait(count * len(KEYS), 240)
    for key in KEYS:
        assert [int(m.body) for m in messages if m.routing_key == (key or "none")] == list(range(count)), key


@pytest.mark.long_only
@pytest.mark.parametrize("import_key", IMPORTS)
def test_a_message_that_is_due_when_it_is_added_keeps_its_place(db, session, import_key, by_size):
    calls = random.Random(1).choices(DUE_AT_ONCE + ["acemq.outbox_add({})"] * 5, k=60)
    add_import(session, by_size(gate=3000, release=30_000, long=200_000), import_key)
    for number, call in enumerate(calls):
        add(session, number, call=call)
    shown = fetch(session, "SELECT count(not_before) FROM acemq.outbox_pending")
    assert shown == [(sum(call in DUE_AT_ONCE for call in calls) * len(KEYS),)]
    session.commit()
    assert_in_order(db, len(calls))


@pytest.mark.parametrize("commits_late", [True, pytest.param(False, marks=pytest.mark.long_only)])
@pytest.mark.parametrize("import_key", IMPORTS)
def test_a_timer_waits_for_a_message_at_the_end_of_an_import(db, session, import_key, commits_late, by_size):
    add(session, 1, call="acemq.schedule_in('1 h', {})")
    add_import(session, by_size(gate=5000, release=30_000, long=200_000), import_key)
    add(session, 0)
    fetch(session, "UPDATE acemq.outbox SET not_before = statement_timestamp() WHERE not_before IS NOT NULL")
    add(session, 2, call="acemq.schedule_in('5 ms', {})")
    if commits_late:
        db.sql("SELECT acemq.outbox_add('orders', 'k', '0')")
        db.vhost.get("q", 60)
    session.commit()
    assert_in_order(db, 3)


@pytest.mark.parametrize("cause", ["row lock", "pause", "restart", "failure"])
@pytest.mark.long_only
def test_a_timer_that_had_to_wait_does_not_go_by_its_old_id(db, session, cause):
    """The timer is added long before the messages that it must follow."""
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    add(session, 100, call="acemq.schedule_in('1 h', {})")
    fetch(session, "SELECT setval('acemq.outbox_id_seq', 100000)")
    add(session, 0, 99)
    fetch(session, "UPDATE acemq.outbox SET not_before = statement_timestamp() WHERE not_before IS NOT NULL")
    session.commit()
    if cause == "row lock":
        fetch(session, "SELECT FROM acemq.outbox WHERE body = '100' OR body = '40' AND ordering_key > '' FOR UPDATE")
    elif cause == "restart":
        db.restart_worker()
    elif cause == "failure":
        with db.vhost.channel() as channel:
            channel.exchange_delete("orders")
    db.sql("SELECT acemq.relay_resume()")
    if cause == "row lock":
        await_until(lambda: db.vhost.count("q") >= 100, 60)
        session.rollback()
    elif cause == "failure":
        await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox WHERE attempts > 0") >= len(KEYS), 60)
        db.sql("SELECT acemq.declare_exchange('orders'), acemq.bind('q', 'orders', '#')")
    assert_in_order(db, 101)


@pytest.mark.long_only
@pytest.mark.extension_only("in the plain install, a message whose time has passed is no timer")
@pytest.mark.parametrize("keys", [1, 100])
def test_a_backfill_leaves_in_the_order_of_its_times_beside_a_held_key(db, session, keys):
    db.configure(retry_delay="1h", retry_delay_max="1h")
    db.sql("SELECT acemq.outbox_add('', 'nowhere', '0', ordering_key => 'held'),"
           " acemq.schedule_in('1 ms', 'orders', 'k', '0')")
    db.vhost.get("q", 60)
    db.sql(f"""SELECT count(acemq.schedule_at(now() - n * interval '1 s', 'orders', key, to_jsonb(-n),
                                              ordering_key => key, persistent => false))
               FROM (SELECT n, CASE WHEN n <= {200 * keys} THEN mod(n, {keys})::text ELSE 'held' END AS key
                     FROM generate_series(1, {200 * keys + 500}) n ORDER BY md5(n::text)) shuffled""")
    with db.vhost.collect("q") as collector:
        messages = collector.wait(200 * keys, 240)
    for key in range(keys):
        numbers = [int(m.body) for m in messages if m.routing_key == str(key)]
        assert len(numbers) == 200 and numbers == sorted(numbers), key


# The first timers of 3,000 keys have failed, and another waits behind each.  Between them are those of 20 free keys.
TIMERS_OF_ONE_MOMENT = """
    INSERT INTO acemq.outbox (created_at, not_before, exchange, routing_key, ordering_key, body, attempts,
                              next_attempt_at)
    SELECT now() - interval '2 h', now() - interval '1 h', 'orders', key, key, n::text::bytea, has_failed::int,
           CASE WHEN has_failed THEN now() + interval '1 h' END
    FROM generate_series(1, %s) series (n),
         LATERAL (SELECT n < 9000 AND mod(n, 3) <> 0) kind (is_held),
         LATERAL (SELECT CASE WHEN is_held THEN 'held' || least(n, 9000 - n) ELSE 'free' || mod(n, 20) END,
                         is_held AND n < 4500) message (key, has_failed)
    ORDER BY series.n"""


@pytest.mark.parametrize("count, new_ids", [(9000, 6000), pytest.param(30_000, 1, marks=pytest.mark.long_only)])
def test_timers_keep_their_order_beside_failed_ones_after_a_start_in_an_outage(broker, make_database, count, new_ids):
    """If the extension gives timers new ids meanwhile, the outage ends when all have one, or when the first has."""
    vhost = broker.vhost()
    vhost.declare("q", exchange="orders")
    with Proxy(broker.port) as proxy, make_database({"acemq.url": vhost.url(port=proxy.port),
                                                     "acemq.retry_delay_max": "1h"}, vhost) as db:
        db.sql("SELECT acemq.relay_pause()")
        db.await_state("paused")
        proxy.shut()
        proxy.end_links()
        db.sql(TIMERS_OF_ONE_MOMENT, (count,))
        free = db.sql("SELECT ordering_key, array_agg(id ORDER BY id) FROM acemq.outbox"
                      " WHERE ordering_key ~ '^free' GROUP BY 1")
        db.restart_worker()
        resumed = db.value("SELECT now() FROM acemq.relay_resume()")
        await_until(lambda: db.value("SELECT max(id) >= %s OR now() > %s + interval '1 s' FROM acemq.outbox",
                                     (count + new_ids, resumed)),
                    what="timers have new ids, or the relay has had the time to give them", interval=0.005)
        proxy.open()

        await_until(lambda: not db.sql("SELECT FROM acemq.outbox WHERE ordering_key ~ '^free' LIMIT 1"), 120)
        messages = vhost.drain("q")
    for key, ids in free:
        assert [int(m.body) for m in messages if m.routing_key == key] == ids, key
    assert {m.routing_key for m in messages} == {key for key, _ in free}


@pytest.mark.long_only
def test_keys_that_failed_timers_hold_delay_no_other_after_a_start(db, session):
    """Each of those keys also has an ordinary message, which the relay may read before it finds the timer (G6)."""
    db.configure(retry_delay_max="1h")
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql("""
        SELECT acemq.outbox_add('orders', 'k', '0', ordering_key => n::text) FROM generate_series(1, 3000) n;
        INSERT INTO acemq.outbox (not_before, exchange, routing_key, ordering_key, body, attempts, next_attempt_at)
        SELECT now() - interval '1 h', 'orders', 'k', n, '0', 1, now() + interval '1 h'
        FROM generate_series(1, 3000) n;
        SELECT acemq.outbox_add('orders', 'k', '1', ordering_key => 'free') FROM generate_series(1, 100)""")
    db.restart_worker()
    db.sql("SELECT acemq.relay_resume()")
    await_until(lambda: not db.sql("SELECT FROM acemq.outbox WHERE ordering_key = 'free' LIMIT 1"), 30, db.status)
    assert [m.body for m in db.vhost.drain("q")].count(b"1") == 100
