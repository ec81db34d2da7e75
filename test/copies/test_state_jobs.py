"""A view's long jobs on a real broker: beside fresh changes, locks, migrations and faults."""

import json

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, handler, publish_numbers
from publishing import copy_of, define, received, settle

CONSUMER = "state:x:order:1"
REFRESH = "SELECT acemq.state_refresh('x', 'order');"
PRICED = {"orders": "SELECT changed.id", "rates": "SELECT id FROM orders WHERE total = changed.id"}
DIFF = "SELECT count(*) FROM acemq.state_diff('x', 'order', 'priced')"


def publish(db, rows, parents=1):
    db.sql(f"""CREATE TABLE rates (id int PRIMARY KEY, rate int);
               INSERT INTO rates SELECT generate_series(0, {parents}), 0; CREATE INDEX ON orders (total);
               INSERT INTO orders SELECT n, 1 + n % {parents} FROM generate_series(1, {rows}) n; ANALYZE orders;
               CREATE VIEW priced AS SELECT o.id, note, rate FROM orders o JOIN rates r ON r.id = o.total;"""
           + define("priced", PRICED))
    await_consumer(db, CONSUMER, state="consuming")


def assert_copy(db, bodies):
    assert copy_of(bodies) == dict(db.sql("SELECT id, row_to_json(v) FROM priced v"))
    assert db.sql("SELECT payload, error FROM acemq.dead_letters") == []


@pytest.mark.long_only
@pytest.mark.parametrize("job", ["UPDATE rates SET rate = 1 WHERE id = 1;", REFRESH], ids=["parent", "refresh"])
def test_a_fresh_change_waits_for_a_page(live_shop, by_size, job):
    """The delay is counted in rows: those whose revision lies between the change and its own."""
    db = live_shop
    publish(db, by_size(gate=8000, release=30000, long=100000))
    db.sql(job)
    await_until(lambda: db.value("SELECT count(*) > 1000 FROM acemq.state"), WAIT, interval=0.01)
    db.sql("INSERT INTO orders VALUES (0, 0)")
    changed_at = db.value("SELECT acemq._state_clock()")
    settle(db)
    assert db.value("SELECT count(*) FROM acemq.state WHERE revision > %s"
                    " AND revision < (SELECT revision FROM acemq.state WHERE id = '0')", (changed_at,)) <= 3200
    assert db.value("SELECT max(count) FROM (SELECT count(*) FROM acemq.state GROUP BY read_in) parts") <= 1100


@pytest.mark.long_only
@pytest.mark.parametrize("parents", [1, 10])
def test_parents_that_never_rest_leave_no_backlog_and_their_jobs_end(live_shop, parents):
    db, session = live_shop, live_shop.connect(True)
    publish(db, 4000, parents)
    db.sql(f"SELECT acemq.consumer_pause('{CONSUMER}')")
    await_consumer(db, CONSUMER, state="paused")
    for _ in range(1000 // parents):
        fetch(session, "UPDATE rates SET rate = rate + 1 WHERE id > 0;" + REFRESH)
    db.sql(f"SELECT acemq.consumer_resume('{CONSUMER}')")

    def has_sent_all_since(moment):
        fetch(session, "UPDATE rates SET rate = rate + 1 WHERE id > 0")
        return db.value("SELECT count(*) FROM acemq.state WHERE revision > %s", (moment,)) == 4000

    for _ in range(2):
        now = db.value("SELECT acemq._state_clock()")
        await_until(lambda now=now: has_sent_all_since(now), 2 * WAIT, interval=0.02)
    last = db.value("SELECT last_value FROM acemq.outbox_id_seq")
    assert_copy(db, received(db))
    assert db.value("SELECT last_value FROM acemq.outbox_id_seq") - last < 4000 + 500  # the rows, and a few jobs


def test_the_jobs_of_a_batch_merge_into_the_one_that_has_come_furthest(session):
    key = {"table": "public.orders", "keys": [{"id": "1"}]}
    near, far = {**key, "page": 2, "after": "999"}, {**key, "page": 10, "after": "10000"}
    fetch(session, define())
    for payloads, job, again in [([key, key], key, False), ([far, far], far, False), ([key, far, near], far, True),
                                 ([{**near, "again": True}, near], near, True)]:
        ((jobs,),) = fetch(session, "SELECT to_jsonb(acemq._state_jobs(v, ARRAY(SELECT acemq.make_message(p)"
                           " FROM jsonb_array_elements(%s) p))) FROM acemq.state_view v", (json.dumps(payloads),))
        assert jobs == [{**job, "again": again, "size": 1000} if "page" in job else {**job, "size": 20}]


@pytest.mark.long_only
def test_refreshes_overlap_writes_and_kills(live_shop, by_size):
    db = live_shop
    publish(db, by_size(gate=5000, release=20000, long=100000))
    db.sql(f"SELECT acemq.consumer_alter('{CONSUMER}', concurrency => 2)")
    for number in range(by_size(gate=2, release=4, long=10)):
        since = db.value("SELECT acemq._state_clock()")
        db.sql("SET LOCAL session_replication_role = replica; UPDATE orders SET note = %s;"
               "DELETE FROM orders WHERE id %% 50 = %s;" + REFRESH, (f"note {number}", number))
        await_until(lambda: db.value("SELECT count(*) > 0 FROM acemq.state WHERE revision > %s", (since,)), WAIT)
        db.sql("UPDATE orders SET note = 'written' WHERE id % 97 = 0")
        db.kill_relay()
    await_until(lambda: db.value(DIFF) == 0, 2 * WAIT)
    assert_copy(db, received(db))


@pytest.mark.long_only
def test_a_refresh_outlasts_a_killed_broker(live_shop, broker):
    db = live_shop
    publish(db, 30000)
    broker.save_queues()
    db.sql(REFRESH)
    await_until(lambda: db.value("SELECT count(*) > 3000 FROM acemq.state"), WAIT, interval=0.01)
    broker.kill()
    broker.ensure_running()
    await_until(lambda: db.value(DIFF) == 0, 4 * WAIT)
    assert db.sql("SELECT error FROM acemq.dead_letters") == []


WAITERS = "SELECT waitstart FROM pg_locks WHERE waitstart IS NOT NULL AND relation = %s::regclass"


@pytest.mark.long_only
@pytest.mark.parametrize("first, second", [("rates", "orders"), ("orders", "rates")])
def test_a_migration_loses_no_deadlock(live_shop, first, second):
    """A handler that went on waiting would have looked for a deadlock, and left the next one to the migration."""
    db, migration = live_shop, live_shop.connect()
    publish(db, 50)
    fetch(migration, f"ALTER TABLE {first} ADD a int")
    db.sql(REFRESH)
    await_until(lambda: db.sql(WAITERS, (first,)), WAIT, interval=0.01)
    fetch(migration, f"SELECT pg_sleep(1.2); ALTER TABLE {second} ADD b int")
    migration.commit()
    assert_copy(db, received(db))


@pytest.mark.long_only
def test_no_wait_for_a_lock_is_too_long(live_shop, slow_steps):
    """Another consumer would give up after 20 timeouts."""
    db, migration, waits = live_shop, live_shop.connect(), set()
    db.sql(f"ALTER DATABASE {db.name} SET deadlock_timeout = '200 ms'")
    publish(db, 50)
    db.sql(f"SELECT acemq.consumer_alter('{CONSUMER}', max_attempts => 1, timeout => '1 s')")
    fetch(migration, "LOCK rates")
    db.sql("UPDATE orders SET note = 'new' WHERE id = 1")
    await_until(lambda: waits.update(db.sql(WAITERS, ("rates",))) or len(waits) > 60, WAIT, interval=0.01)
    if slow_steps:
        await_until(lambda: db.sql("SELECT FROM acemq.consumers WHERE problem ~ 'no progress.* lock'"), WAIT,
                    lambda: db.sql("SELECT problem FROM acemq.consumers"))
    migration.commit()
    assert [body["note"] for body in received(db)] == ["new"]
    assert db.sql("SELECT retried, dead_lettered FROM acemq.consumers") == [(0, 0)]


@pytest.mark.long_only
def test_blocked_views_leave_the_application_its_handlers(live_shop):
    db, migration, views = live_shop, live_shop.connect(), 10
    db.vhost.declare("q")
    db.sql("".join(define(name=f"order{n}") for n in range(views))
           + f"SELECT acemq.consumer_define('q', 'q', '{handler(db)}')")
    await_until(lambda: db.value("SELECT count(*) FROM acemq.consumers WHERE state = 'consuming'") == views + 1, WAIT)
    fetch(migration, "LOCK lines")
    db.sql("INSERT INTO orders VALUES (1), (2)")
    await_until(lambda: db.value("SELECT count(*) FROM pg_locks WHERE NOT granted") >= 4, WAIT, interval=0.01)
    publish_numbers(db, range(200))
    await_consumer(db, "q", acked=200)
    migration.commit()
    assert len(received(db)) == 2 * views


@pytest.mark.long_only
def test_a_row_that_hangs_holds_up_no_other(live_shop):
    db = live_shop
    publish(db, 10)
    db.sql("CREATE FUNCTION hangs(id int) RETURNS int LANGUAGE plpgsql STABLE"
           " AS 'BEGIN PERFORM pg_sleep(60) WHERE id = 7; RETURN 1; END';"
           f"SELECT acemq.consumer_alter('{CONSUMER}', max_attempts => 2, timeout => '500 ms');" + REFRESH)
    settle(db)
    db.sql("CREATE OR REPLACE VIEW priced AS SELECT o.id, note, rate, hangs(o.id) FROM orders o"
           " JOIN rates r ON r.id = o.total;" + define("priced", PRICED))
    await_until(lambda: db.sql("SELECT payload FROM acemq.dead_letters") == [({"id": "7"},)], WAIT)
    assert {body["id"] for body in received(db) if "hangs" in body} == set(range(1, 11)) - {7}
