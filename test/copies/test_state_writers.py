"""What the triggers of state_define do to writers, through migrations, and what the consumer does meanwhile."""

import collections
import contextlib
import re

import pytest

from checks import await_until
from cluster import Cluster, fetch
from consuming import WAIT, await_consumer, role
from doctor import await_clean_doctor, findings
from managed import installed_database
from publishing import QUERIES, TABLES, assert_exact, copy_of, define, drained, error_of, live, received, settle

CONSUMER = "state:x:order:1"
VIEW = TABLES[TABLES.index("CREATE VIEW"):]


def assert_copy(db, bodies):
    assert copy_of(bodies) == dict(db.sql("SELECT id, row_to_json(v) FROM order_state v"))


@pytest.mark.quick
def test_the_wire(live_shop):
    live_shop.sql(define(version=3))
    with role(live_shop) as writer:
        live_shop.sql(f"GRANT INSERT ON orders TO {writer}")
        fetch(live_shop.connect(True, user=writer), "INSERT INTO orders VALUES (1, 5)")
    (message,) = live_shop.vhost.drain("all", 1, WAIT)
    assert (message.routing_key, message.headers["x-acemq-version"]) == ("order.changed", 3)
    assert re.fullmatch(rb'{"id":1,"total":5,"seats":null,"revision":\d{16},"deleted":false}', message.body)


@pytest.mark.parametrize("autocommit", [True, False])
def test_lastval_is_kept(shop, autocommit):
    """The sequence is not that of acemq's owner, and the writer has no privilege of ours."""
    with role(shop) as writer:
        shop.sql(f"""CREATE SEQUENCE ids MINVALUE -9223372036854775808 START -9223372036854775808;
                     CREATE TABLE hidden (n int GENERATED ALWAYS AS IDENTITY);
                     GRANT USAGE ON ids TO {writer}; GRANT ALL ON orders, lines, hidden TO {writer};"""
                 + define() + define(name="second"))
        session = shop.connect(autocommit, user=writer)
        fetch(session, "INSERT INTO orders VALUES (1)")  # lastval() is not defined yet
        for value in (-2 ** 63, 2 ** 63 - 1):
            shop.sql("SELECT setval('ids', %s, false)", (value,))
            fetch(session, "INSERT INTO lines VALUES (nextval('ids'))")
            fetch(shop.connect(True), "SELECT nextval('hidden_n_seq');"
                                      "INSERT INTO lines VALUES (1)")
            fetch(session, "UPDATE orders SET total = random() * 1e9; INSERT INTO lines VALUES (1), (1)")
            assert fetch(session, "SELECT lastval(), currval('ids')") == [(value, value)]
        fetch(session, "INSERT INTO hidden DEFAULT VALUES; INSERT INTO lines VALUES (1)")  # the writer may not read it
        assert fetch(session, "SELECT lastval()") == [(0,)]
        session.close()


@pytest.mark.parametrize("before", ["SELECT", "INSERT INTO hidden DEFAULT VALUES"], ids=["undefined", "unreadable"])
def test_a_bulk_write_rolls_back_at_most_one_subtransaction(shop, before):
    """Each rollback walks the deferred triggers of all rows, so one for each row would take quadratic time."""
    with role(shop) as writer:
        shop.sql("ALTER TABLE lines ADD FOREIGN KEY (order_id) REFERENCES orders DEFERRABLE INITIALLY DEFERRED;"
                 "CREATE TABLE hidden (n int GENERATED ALWAYS AS IDENTITY); INSERT INTO orders VALUES (1);"
                 f"GRANT ALL ON lines, hidden TO {writer};" + define())
        for rows in (20, 200):
            with contextlib.closing(shop.connect(user=writer)) as session:
                session.notices = collections.deque()
                fetch(session, f"{before}; SET client_min_messages = debug5;"
                               f"INSERT INTO lines SELECT 1, generate_series(1, {rows})")
                assert sum("AbortSubTransaction(1)" in notice for notice in session.notices) == shop.is_plain


def test_other_roles_do_not_see_the_last_id(shop):
    shop.sql("CREATE SEQUENCE ids START 500;" + define())
    assert shop.value("INSERT INTO orders VALUES (nextval('ids')); SELECT lastval()") == 500
    with role(shop) as stranger:
        assert fetch(shop.connect(True, user=stranger),
                     "SELECT last_value FROM pg_sequences WHERE sequencename = 'state_lastval'") == [(None,)]


@pytest.mark.long_only
def test_a_regclass_key_does_not_depend_on_the_search_path(live_shop):
    live_shop.sql("CREATE SCHEMA far; CREATE TABLE far.away ();"
                  "CREATE TABLE marks (id int PRIMARY KEY, target regclass);"
                  + define("marks", {"marks": "SELECT id FROM marks WHERE target = changed.target"}))
    settle(live_shop)
    fetch(live_shop.connect(True), "SET search_path = far, public; INSERT INTO marks VALUES (1, 'away')")
    assert list(copy_of(received(live_shop))) == [1]


@pytest.mark.parametrize("mode", ["ALWAYS", "REPLICA"])
@pytest.mark.parametrize("table", ["p", "p1"])
def test_a_replaced_trigger_still_fires_for_a_subscription(session, table, mode):
    """A subscription's worker writes with this setting."""
    fetch(session, "CREATE TABLE p (id int, n int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;"
          + define("p", {"p": "SELECT changed.id"}))
    for (name,) in fetch(session, "SELECT tgname FROM pg_trigger WHERE tgrelid = 'p'::regclass"):
        fetch(session, f"ALTER TABLE {table} ENABLE {mode} TRIGGER {name}")
    fetch(session, define("p", {"p": "SELECT changed.id"}, columns={"p": ["n"]}))
    assert drained(session, "SET session_replication_role = replica; INSERT INTO p VALUES (1, 2);"
                            "RESET session_replication_role") == [{"id": 1, "n": 2, "deleted": False}]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("loss, words", [
    ("DROP VIEW order_state;" + VIEW, "SELECT on public.order_state"),
    ("REVOKE USAGE ON SCHEMA public FROM PUBLIC;", "USAGE on schema public")])
def test_a_privilege_that_the_consumer_has_lost_is_reported(shop, loss, words):
    with role(shop, "producer") as reader:
        shop.sql(f"GRANT SELECT (id, total, seats) ON order_state TO {reader};" + define(run_as=reader))
        assert "published views" not in findings(shop)
        shop.sql(loss)
        assert f'role "{reader}" lacks {words}' in findings(shop)["published views"]
        assert error_of(shop.connect(True), define()).pgcode == "42501"
    assert "published views" not in findings(shop)  # a role that is gone is the consumer's problem


def test_a_new_partition_takes_the_set_that_the_manual_names(shop):
    partition = "CREATE TABLE p1 PARTITION OF p DEFAULT"
    with role(shop) as owner:
        shop.sql(f"CREATE TABLE p (id int) PARTITION BY LIST (id); ALTER TABLE p OWNER TO {owner};"
                 f"GRANT CREATE ON SCHEMA public TO {owner};" + define("p", {"p": "SELECT changed.id"}))
        session = shop.connect(True, user=owner)
        assert error_of(session, partition).pgcode == "42501"
        shop.sql(f"SELECT acemq.grant_access('{owner}', 'consumer')")
        fetch(session, partition + "; INSERT INTO p VALUES (1)")
        assert drained(shop.connect(True), "UPDATE p SET id = 2") == [{"id": 2, "deleted": False}]


def test_a_migration_can_write_and_then_alter(session):
    assert drained(session, define() + "INSERT INTO orders VALUES (1); ALTER TABLE orders ADD x int") == [live(1)]


def test_a_call_that_changes_no_trigger_blocks_no_writer(shop):
    shop.sql(define(columns={"lines": ["seats"]}))
    writer, migration = shop.connect(), shop.connect(options="-c lock_timeout=10s")
    fetch(writer, "INSERT INTO orders VALUES (1); INSERT INTO lines VALUES (1)")
    fetch(migration, VIEW.replace("CREATE", "CREATE OR REPLACE").replace("seats FROM", "seats, note FROM")
          + define(tables={"public.orders": "select changed.id -- a comment", "lines": QUERIES["lines"]},
                   columns={"lines": ["seats", "seats"]}))
    fetch(shop.connect(True, options="-c lock_timeout=10s"),
          "INSERT INTO orders VALUES (2); INSERT INTO lines VALUES (2)")


# The migration, what the doctor says, and the steps that restore the view and its definition.
MIGRATIONS = {
    "the view is dropped": ("ALTER TABLE orders DROP total CASCADE; ALTER TABLE orders ADD total int",
                            "public.order_state does not exist", VIEW + define()),
    "the view is renamed": ("ALTER VIEW order_state RENAME TO other", "public.order_state does not exist",
                            "ALTER VIEW other RENAME TO order_state;"
                            "SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters"),
    "a key is renamed": ("ALTER TABLE lines RENAME order_id TO to_json", "column order_id of public.lines does not",
                         define(tables={**QUERIES, "lines": "SELECT changed.to_json"})),
    "a table is renamed": ("ALTER TABLE orders RENAME TO sales; CREATE VIEW orders AS TABLE sales", "",
                           define(tables={"sales": QUERIES["orders"], "lines": QUERIES["lines"]})),
    "a trigger is disabled": ("ALTER TABLE lines DISABLE TRIGGER USER", "trigger on public.lines is missing", define()),
    "a table is replaced": ("DROP TABLE lines CASCADE; CREATE TABLE lines (order_id int, seats int);" + VIEW,
                            "trigger on public.lines is missing", define()),
    "the view reads another table": ("CREATE TABLE more () INHERITS (lines)", "lacks public.more",
                                     define(tables={**QUERIES, "more": QUERIES["lines"]})),
}


@pytest.mark.long_only
@pytest.mark.parametrize("case", MIGRATIONS)
@pytest.mark.sampled
def test_writes_go_on_and_the_steps_of_the_page_recover(live_shop, case):
    migration, finding, steps = MIGRATIONS[case]
    db = live_shop
    db.sql(define() + f"SELECT acemq.consumer_alter('{CONSUMER}', max_attempts => 1)")
    db.sql("INSERT INTO orders VALUES (1, 1), (2, 2)")
    bodies = received(db)
    db.sql(migration)
    db.sql("INSERT INTO orders (id) VALUES (3); INSERT INTO lines VALUES (1, 4); UPDATE lines SET seats = 5;"
           "DELETE FROM orders WHERE id = 2")
    assert finding in findings(db)["published views"]
    if "order_state" in finding or "column" in finding:
        await_until(lambda: db.value("SELECT count(*) FROM acemq.dead_letters")
                    >= (4 if "order_state" in finding else 2), WAIT)

    # A message of the same commit can arrive before the handler's session has heard of a new name, and is then retried.
    db.sql(f"SELECT acemq.consumer_alter('{CONSUMER}', max_attempts => 10)")
    db.sql(steps)
    assert_copy(db, bodies + received(db))
    await_clean_doctor(db)


def test_the_doctor_reports_what_else_has_drifted(session):
    def finding(statements):
        fetch(session, "SAVEPOINT s;" + statements)
        found = fetch(session, "SELECT detail FROM acemq.doctor() WHERE \"check\" = 'published views' AND NOT ok")
        fetch(session, "ROLLBACK TO s")
        return found and found[0][0]

    fetch(session, "CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;"
          + define(tables={**QUERIES, "p": "SELECT changed.id"}, columns={"orders": ["total"]}))
    assert not finding("CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2)")
    assert "public.p does not exist" in finding("DROP TABLE p")
    assert "trigger on public.p is" in finding("ALTER TABLE p1 DISABLE TRIGGER ALL")
    assert not finding("ALTER TABLE p1 DISABLE TRIGGER ALL;" + define(tables={**QUERIES, "p": "SELECT changed.id"}))
    assert "lacks note" in finding("DROP VIEW order_state; CREATE VIEW order_state AS SELECT id, note FROM orders")
    assert "has no definition" in finding("DELETE FROM acemq.state_view")


@pytest.mark.long_only
def test_a_row_that_fails_holds_up_no_other(live_shop):
    db = live_shop
    db.sql("CREATE TABLE rates (n int); INSERT INTO rates VALUES (0);"
           "INSERT INTO orders SELECT n, n FROM generate_series(1, 30) n;"
           "DROP VIEW order_state; CREATE VIEW order_state AS SELECT id, 100 / (total - n) AS share FROM orders, rates;"
           + define(tables={"orders": "SELECT changed.id", "rates": "SELECT id FROM orders"})
           + f"SELECT acemq.consumer_alter('{CONSUMER}', max_attempts => 1)")
    db.sql("UPDATE rates SET n = 7; UPDATE orders SET total = 50 WHERE id = 30")
    assert copy_of(received(db)).keys() == set(range(1, 31)) - {7}
    assert db.sql("SELECT payload, error_code FROM acemq.dead_letters") == [({"id": "7"}, "22012")]


@pytest.mark.long_only
def test_a_key_of_many_ids_is_sent_in_parts(live_shop, by_size):
    db, count = live_shop, by_size(gate=2500, release=20000, long=200000)
    db.sql(f"CREATE TABLE rates (n int); INSERT INTO orders SELECT generate_series(1, {count});"
           + define(tables={**QUERIES, "rates": "SELECT id FROM orders"}))
    db.sql("INSERT INTO rates VALUES (1), (2)")
    settle(db)
    assert db.sql("SELECT * FROM acemq.state_diff('x', 'order', 'order_state')") == []
    assert db.value("SELECT max(count) FROM (SELECT count(*) FROM acemq.state GROUP BY read_in) parts") <= 1000


@pytest.mark.long_only
def test_ten_times_the_ids_of_a_key_take_no_more_memory(shop):
    shop.sql("CREATE TABLE rates (n int);"
             + define(tables={**QUERIES, "rates": "SELECT generate_series(1, changed.n)"}))

    def peak(ids):
        session = shop.connect(options="-c work_mem=64kB")
        assert fetch(session, f"INSERT INTO rates VALUES ({ids});"
                     "SELECT acemq._state_handle(array_agg("
                     "    jsonb_populate_record(m, jsonb_build_object('queue', routing_key))))"
                     " FROM acemq.test_messages() m;"
                     "SELECT count(*) FROM acemq.outbox") == [(2,)]  # the key, and what is left of it
        with open(f"/proc/{session.info.backend_pid}/status", encoding="ascii") as status:
            most = int(re.search(r"VmHWM:\s*(\d+)", status.read())[1])
        session.close()
        return most

    small, large = peak(30000), peak(300000)
    assert large < small + 2000, "kB"


@pytest.mark.long_only
@pytest.mark.parametrize("level", ["repeatable read", "serializable"])
def test_the_consumer_ignores_its_roles_isolation_level(live_shop, level):
    db = live_shop
    db.sql("DROP VIEW order_state; CREATE VIEW order_state AS"
           " SELECT id, current_setting('transaction_isolation') AS level FROM orders;"
           f"ALTER DATABASE {db.name} SET default_transaction_isolation = '{level}';" + define())
    await_consumer(db, CONSUMER, state="consuming")
    for id in range(3):
        db.sql("INSERT INTO orders VALUES (%s)", (id,))
        assert [body["level"] for body in received(db)] == ["read committed"]


@pytest.mark.long_only
@pytest.mark.parametrize("rewrite", ["ALTER TABLE orders ALTER note TYPE varchar(9)",
                                     "ALTER TABLE lines ADD r float8 DEFAULT random()"])
def test_an_old_snapshot_deletes_no_row_after_a_rewrite(shop, rewrite):
    """test_drain() keeps the session's isolation level."""
    shop.sql(define() + "INSERT INTO orders VALUES (1); SELECT FROM acemq.test_drain(); DELETE FROM acemq.outbox;"
             "INSERT INTO lines VALUES (1, 1)")
    with contextlib.closing(shop.connect()) as old:
        fetch(old, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT")
        shop.sql(rewrite)
        assert fetch(old, "SELECT error ~ 'snapshot' FROM acemq.test_drain()") == [(True,)]
    assert drained(shop.connect(True), "UPDATE lines SET seats = 2") == [live(1, None, 2)]


@pytest.mark.long_only
@pytest.mark.parametrize("order", ["defined first", "subscribed first"])
def test_a_table_that_a_subscription_fills_is_published(install, order):
    with Cluster({"wal_level": "logical", "acemq.relay": "off"}) as cluster:
        with cluster.database("source", extensions=()) as source, installed_database(cluster, "target", install) as db:
            source.sql(TABLES + "INSERT INTO orders VALUES (1); CREATE PUBLICATION orders FOR TABLE orders")
            source.sql("SELECT pg_create_logical_replication_slot('orders', 'pgoutput')")
            db.sql(TABLES + define() * (order == "defined first"))
            db.sql("CREATE SUBSCRIPTION orders CONNECTION %s PUBLICATION orders WITH (create_slot = off)",
                   (f"host={cluster.sockets} port={cluster.port} dbname=source user=postgres",))
            try:
                await_until(lambda: db.sql("TABLE orders"), WAIT, cluster.log_since)
                assert ("published views" in findings(db)) == (order == "defined first")
                if order == "defined first":
                    db.sql("SELECT acemq._state_watch(); SELECT FROM acemq.test_drain()")
                    assert_exact(db.connect(True))
                db.sql(define() + "SELECT acemq.state_add('x', 'order', 'order_state', 1)")
                assert "published views" not in findings(db)
                source.sql("INSERT INTO orders VALUES (2), (3); UPDATE orders SET total = 5 WHERE id = 2")
                await_until(lambda: db.sql("SELECT FROM orders WHERE total = 5"), WAIT, cluster.log_since)
                db.sql("SELECT FROM acemq.test_drain()")
                assert_exact(db.connect(True))
            finally:
                db.sql("DROP SUBSCRIPTION orders")
