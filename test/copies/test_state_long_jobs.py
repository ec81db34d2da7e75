"""A long job neither fills the outbox ahead of a slow relay, nor reads more for each row of a larger view."""

import itertools

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer
from publishing import copy_of, define, drained, received

REFRESH = "SELECT acemq.state_refresh('x', 'order');"
RENAME = "UPDATE rates SET rate = rate + 1 WHERE id = 1;"
WAITING = "SELECT count(*) FROM acemq.outbox WHERE exchange = 'x'"
DIFF = "SELECT count(*) FROM acemq.state_diff('x', 'order', 'priced')"
# What the relay and the consumer do with the view's own messages, while those of its subscribers stay.
TURN = """
    WITH jobs AS (DELETE FROM acemq.outbox WHERE exchange = '' RETURNING *)
    SELECT acemq._state_handle(array_agg(jsonb_populate_record(
        acemq.make_message(convert_from(body, 'UTF8')::jsonb), jsonb_build_object('queue', routing_key))))
    FROM jobs HAVING count(*) > 0"""
JOBS = "SELECT convert_from(body, 'UTF8')::jsonb FROM acemq.outbox WHERE exchange = ''"


def priced(rows):
    return (f"""CREATE TABLE rates (id int PRIMARY KEY, rate int); INSERT INTO rates VALUES (0, 0), (1, 0);
                INSERT INTO orders SELECT n, sign(n) FROM generate_series(0, {rows}) n;
                CREATE INDEX ON orders (total); ANALYZE orders;
                CREATE VIEW priced AS SELECT o.id, note, rate FROM orders o JOIN rates r ON r.id = o.total;"""
            + define("priced", {"orders": "SELECT changed.id",
                                "rates": "SELECT id FROM orders WHERE total = changed.id"}))


def turns(session, count=1):
    """How many messages they add for the subscribers."""
    ((before,),) = fetch(session, WAITING)
    for _ in range(count):
        fetch(session, TURN)
    return fetch(session, WAITING)[0][0] - before


def stall(session, job=RENAME):
    fetch(session, priced(6000) + job)
    assert 1000 < turns(session, 5) <= 2100
    assert turns(session) == 0


@pytest.mark.long_only
@pytest.mark.parametrize("job", [RENAME, REFRESH], ids=["parent", "refresh"])
def test_a_job_waits_until_its_pages_have_left(session, job):
    stall(session, job)
    fetch(session, "DELETE FROM acemq.outbox WHERE exchange = 'x'")
    assert turns(session) >= 1000


@pytest.mark.long_only
def test_a_fresh_change_passes_a_waiting_job_and_a_long_one_joins_it(session):
    stall(session)
    fetch(session, "UPDATE rates SET rate = 7 WHERE id = 0")
    assert turns(session) == 1
    fetch(session, "CREATE TEMPORARY TABLE delayed AS SELECT * FROM acemq.outbox WHERE exchange = '';"
                   "DELETE FROM acemq.outbox WHERE exchange = '';" + RENAME)
    assert turns(session) == 0
    fetch(session, "INSERT INTO acemq.outbox OVERRIDING SYSTEM VALUE TABLE delayed")
    assert turns(session) == 0
    assert [(job["after"], job["again"]) for (job,) in fetch(session, JOBS)] == [("1020", True)]


BEGAN_AN_HOUR_AGO = """
    UPDATE acemq.outbox SET body = convert_to((convert_from(body, 'UTF8')::jsonb
        || jsonb_build_object('since', clock_timestamp() - interval '1 h'))::text, 'UTF8') WHERE exchange = '';"""


@pytest.mark.long_only
def test_a_job_waits_however_slow_the_relay_is(session):
    stall(session)
    fetch(session, BEGAN_AN_HOUR_AGO + "UPDATE acemq.outbox SET created_at = created_at - interval '1 h';"
          "DELETE FROM acemq.outbox WHERE id IN (SELECT id FROM acemq.outbox ORDER BY id LIMIT 5)")
    assert turns(session, 3) == 0


FAIL = "UPDATE acemq.outbox SET attempts = 1, next_attempt_at = now() + interval '1 h' WHERE exchange = 'x';"
FOLLOW = "SELECT acemq.outbox_add('x', 'k', '1', ordering_key => ordering_key) FROM acemq.outbox WHERE exchange = 'x'"


@pytest.mark.long_only
@pytest.mark.parametrize("change", [
    FAIL + FOLLOW,
    FAIL + "SELECT setval('acemq.outbox_id_seq', nextval('acemq.outbox_id_seq') + 1000000);" + FOLLOW,
    "UPDATE acemq.outbox SET retired_at = now() WHERE exchange = 'x'",
    "UPDATE acemq.outbox SET published_at = now() WHERE exchange = 'x'",
    "UPDATE acemq.outbox SET ordering_key = replace(ordering_key, 'order', 'orders') WHERE exchange = 'x'",
    BEGAN_AN_HOUR_AGO + "UPDATE acemq.outbox SET created_at = clock_timestamp() + interval '1 min'",
], ids=["held", "held for long", "retired", "kept", "another view's", "always fresh"])
@pytest.mark.sampled
def test_what_does_not_stop_a_job(session, change):
    stall(session)
    fetch(session, change)
    assert turns(session) == 1000


@pytest.mark.long_only
def test_no_job_waits_in_test_drain(session):
    fetch(session, priced(2100) + RENAME + "SELECT FROM acemq.test_drain()")
    assert fetch(session, WAITING) == [(2100,)]


@pytest.mark.long_only
def test_a_hot_parent_leaves_a_slow_relay_no_backlog(live_shop, by_size):
    db, session, backlog = live_shop, live_shop.connect(True), [0]
    db.configure(max_in_flight=1)
    db.sql(priced(4000))
    await_consumer(db, "state:x:order:1", state="consuming")
    goal = db.value("SELECT last_value FROM acemq.outbox_id_seq") + by_size(gate=6000, release=6000, long=40000)

    def has_added_enough():
        fetch(session, RENAME)
        backlog.append(db.value(WAITING))
        return db.value("SELECT last_value FROM acemq.outbox_id_seq") > goal

    await_until(has_added_enough, 10 * WAIT, interval=0.05)
    assert max(backlog) <= 2500  # two pages, and the first ids of some new jobs
    db.configure(max_in_flight=None)
    db.sql("UPDATE rates SET rate = 1 WHERE id = 0")
    assert copy_of(received(db)) == dict(db.sql("SELECT id, row_to_json(v) FROM priced v"))


@pytest.mark.long_only
def test_a_job_ends_although_all_its_lanes_are_held(db):
    db.vhost.declare("other", exchange="y")
    db.configure(retry_delay="1h")
    db.sql("CREATE TABLE orders (id int PRIMARY KEY, total int, note text); SELECT acemq.declare_exchange('x');"
           + priced(4000))
    if db.is_plain:
        db.serve("postgres")
    for job in (REFRESH, RENAME):
        db.sql(job)
        await_until(lambda: db.value(DIFF) == 0, WAIT)
    assert db.value(WAITING) == 4001 + 4000


CHILD_JOINS = {
    "grouped": "SELECT o.id, sum(seats) AS seats FROM orders o JOIN lines ON order_id = o.id GROUP BY o.id",
    "left": "SELECT o.id, sum(seats) AS seats FROM orders o LEFT JOIN lines ON order_id = o.id GROUP BY o.id",
    "subquery": "SELECT id, seats FROM orders JOIN (SELECT order_id, sum(seats) AS seats FROM lines GROUP BY 1) l"
                " ON order_id = id"}
ROWS_READ = """SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class
               WHERE relnamespace = 'public'::regnamespace"""


@pytest.mark.long_only
@pytest.mark.parametrize("view, children", [("grouped", 1), *((name, 3) for name in CHILD_JOINS)])
def test_a_refresh_reads_few_rows_for_each_of_a_view_with_a_child(shop, by_size, view, children):
    rows = by_size(gate=30_000, release=100_000, long=1_000_000)
    shop.sql(f"""INSERT INTO orders SELECT generate_series(1, {rows});
                 INSERT INTO lines SELECT id, 1 FROM orders, generate_series(1, {children}) ORDER BY id;
                 CREATE VIEW joined AS {CHILD_JOINS[view]};
                 INSERT INTO acemq.state (name, id, revision, digests)
                 SELECT 'order', id, 1,
                        jsonb_build_object('1 public.joined x', acemq._state_digest(row_to_json(v)::text))
                 FROM joined v WHERE id <> {rows} - 1;""" + define("joined"))
    shop.sql("VACUUM ANALYZE orders, lines")
    session = shop.connect(options="-c max_parallel_workers_per_gather=0")  # their reads would not count
    assert drained(session, REFRESH) == [{"id": rows - 1, "seats": children, "deleted": False}]
    ((read,),) = fetch(session, ROWS_READ)
    assert read / rows < (30 if rows > 100_000 else 5 + 3 * children)


@pytest.mark.long_only
@pytest.mark.parametrize("new", [lambda n: n % 700 == 0, lambda n: n % 3 == 0, lambda n: 7000 < n <= 9000,
                                 lambda n: n in (1000, 1001, 3000, 3001, 12000)],
                         ids=["sparse", "dense", "a block", "at the ends of the reads"])
def test_a_refresh_finds_each_new_row_once_however_far_it_reads(session, new):
    unsent = list(itertools.compress(range(1, 12001), map(new, range(1, 12001))))
    fetch(session, """INSERT INTO orders SELECT generate_series(1, 12000);
                      INSERT INTO acemq.state (name, id, revision, digests)
                      SELECT 'order', id, 1, jsonb_build_object('1 public.orders x', 'any')
                      FROM orders WHERE id <> ALL (%s);""", (unsent,))
    bodies = drained(session, define("orders", {"orders": "SELECT changed.id"}) + """DELETE FROM acemq.outbox;
        SELECT acemq.outbox_add('', queue, '{"refresh": "view"}') FROM acemq.consumer""")
    assert sorted(body["id"] for body in bodies) == unsent
    assert fetch(session, "SELECT max(count) FROM (SELECT count(*) FROM acemq.state WHERE revision > 1"
                          " GROUP BY revision) pages")[0][0] <= 1100
