"""When state_define refreshes, and what a refresh sends, with test_drain() as the broker."""

import random

import pytest

from cluster import fetch
from consuming import role
from managed import installed_database, new_cluster
from publishing import QUERIES, SENT, TABLES, assert_exact, copy_of, define, drained, error_of, gone, live, sent
from unusual import UNUSUAL

REFRESH = "SELECT acemq.state_refresh('x', 'order');"
DRAIN = "SELECT FROM acemq.test_drain();"
ONE_ATTEMPT = "SELECT acemq.consumer_alter('state:x:order:1', max_attempts => 1);"
DEAD = "SELECT payload FROM acemq.dead_letters ORDER BY id"

OBJECTS = """
    CREATE FUNCTION inner_f(n int) RETURNS int IMMUTABLE RETURN n + 1;
    CREATE FUNCTION outer_f(n int) RETURNS int IMMUTABLE RETURN inner_f(n);
    CREATE FUNCTION in_text(n int) RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN n; END';
    CREATE FUNCTION step(a int, b int) RETURNS int LANGUAGE sql STRICT AS 'SELECT a + b';
    CREATE AGGREGATE added(int) (SFUNC = step, STYPE = int, INITCOND = 0);
    CREATE FUNCTION joined(a int, b int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT a + b';
    CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = joined);
    CREATE VIEW nested AS SELECT id, total FROM orders;
"""
VIEW = """
    CREATE OR REPLACE VIEW v AS
    SELECT id, total, outer_f(id) AS a, in_text(id) AS b, id ### 1 AS c,
           (SELECT added(seats) FROM lines WHERE order_id = n.id) AS seats,
           (SELECT json_agg(l) FROM lines l WHERE order_id = n.id) AS lines,
           timestamptz '2026-02-03 04:05+00' AS at, interval '1 day 2 h' AS span, bytea 'a', float8 '0.1', 'a\\b' AS t
    FROM nested n WHERE id > 0;
"""
DEFINE = define("v")
WRITE = "UPDATE lines SET seats = seats + 1; DELETE FROM orders WHERE id = 2; INSERT INTO orders VALUES (3, 3);"
REPLACED = "CREATE OR REPLACE FUNCTION"

CHANGES = {
    "the view": VIEW.replace("id > 0", "id > 1"),
    "a column's name": "ALTER VIEW v RENAME a TO z;",
    "a view behind it": "CREATE OR REPLACE VIEW nested AS SELECT id, -total AS total FROM orders;",
    "a function": REPLACED + " in_text(n int) RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN -n; END';",
    "a function behind that": REPLACED + " inner_f(n int) RETURNS int IMMUTABLE RETURN n + 2;",
    "an aggregate's function": REPLACED + " step(a int, b int) RETURNS int LANGUAGE sql STRICT AS 'SELECT a - b';",
    "an operator's function": REPLACED + " joined(a int, b int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT a - b';",
    "a whole row's columns": "ALTER TABLE lines ADD more int DEFAULT 1;",
    "the view is created anew": "DROP VIEW v, order_state; ALTER TABLE lines ALTER seats TYPE int USING 2 * seats;"
                                + VIEW,
    "the view's name": "DROP VIEW v;" + VIEW.replace("VIEW v", "VIEW w") + define("w") + WRITE + DRAIN
                       + "SELECT acemq.state_drop('x', 'order'); DROP VIEW w; DELETE FROM orders WHERE id = 3;"
                       "INSERT INTO orders VALUES (2, 2);" + VIEW,
    "a query": define("v", {**QUERIES, "lines": "SELECT changed.order_id WHERE false"}) + DRAIN + WRITE + DRAIN,
    "a trigger is disabled": "ALTER TABLE orders DISABLE TRIGGER USER;" + WRITE,
    "it was not published": "SELECT acemq.state_drop('x', 'order');" + WRITE,
    "another view was published": "SELECT acemq.state_drop('x', 'order'); ALTER VIEW v RENAME TO w;" + WRITE
                                  + "ALTER VIEW w RENAME TO v;",
}


@pytest.fixture
def published(session):
    fetch(session, OBJECTS + VIEW + DEFINE + "INSERT INTO orders VALUES (1, 1), (2, 2);"
          "INSERT INTO lines VALUES (1, 1);" + DRAIN)
    return session


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.sampled
def test_the_next_definition_heals_the_copy(published, change):
    fetch(published, CHANGES[change] + DRAIN)
    with pytest.raises(AssertionError):
        assert_exact(published, "v")
    fetch(published, DEFINE + DRAIN)
    assert_exact(published, "v")
    assert fetch(published, DEAD) == sent(published, DEFINE) == drained(published, REFRESH) == []


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("change", ["the view", "a trigger is disabled", "it was not published"])
def test_with_the_setting_off_it_only_warns(published, change):
    fetch(published, CHANGES[change] + "SET LOCAL acemq.state_auto_refresh = off")
    assert sent(published, DEFINE) == []
    assert "CALL acemq.state_send_all('x', 'order', 'public.v', 1)" in published.notices[-1]
    assert drained(published, REFRESH) != []


def test_an_unchanged_call_adds_no_message_under_any_settings(published):
    fetch(published, "ALTER TABLE orders ADD unread int; CREATE INDEX ON orders (total);"
                     "GRANT SELECT ON v, orders TO PUBLIC; GRANT CREATE ON SCHEMA public TO PUBLIC; ANALYZE orders")
    for name in UNUSUAL.keys() - {"default_transaction_isolation", "DateStyle"}:
        fetch(published, "SELECT set_config(%s, %s, true)", (name, UNUSUAL[name]))
    fetch(published, "CREATE SCHEMA first; SET LOCAL search_path = first, public")
    assert sent(published, DEFINE) == []


def test_a_view_that_is_replaced_by_itself_sends_no_row(published):
    assert drained(published, VIEW.replace("  ", " ") + DEFINE) == []


def test_a_view_that_has_never_sent_a_row_adds_no_message(session):
    fetch(session, OBJECTS + VIEW + "INSERT INTO orders VALUES (1); SELECT acemq.state_add('y', 'order', 'orders', 1)")
    assert sent(session, DEFINE + "DROP VIEW v;" + VIEW + DEFINE + "ALTER TABLE lines DISABLE TRIGGER USER;" + DEFINE
                + "SELECT acemq.state_drop('x', 'order');" + DEFINE) == []


@pytest.mark.long_only
def test_a_right_row_is_neither_locked_nor_written(shop):
    rows = "SELECT id, ctid::text, xmin::text, xmax::text FROM acemq.state WHERE id <> '7' ORDER BY id"
    session = shop.connect(True)
    fetch(session, "INSERT INTO orders SELECT generate_series(1, 2500);" + define() + REFRESH + DRAIN)
    before = fetch(session, rows)
    assert drained(session, "SET LOCAL session_replication_role = replica; UPDATE orders SET total = 1 WHERE id = 7;"
                   + REFRESH) == [live(7, 1)]
    assert fetch(session, rows) == before and len(before) == 2499


ID_TYPES = {"int": "n - 1200", "bigint": "n * 10000000000", "uuid": "md5(n::text)::uuid", "char(9)": "n",
            "text": "translate(n::text, '01234', 'aB é\"')",
            "varchar COLLATE \"en-x-icu\"": "translate(n::text, '12', 'aB')"}


@pytest.mark.long_only
@pytest.mark.parametrize("type", ID_TYPES)
def test_the_pages_miss_no_id_of_any_type(session, type):
    """Both a refresh and a parent's key have several pages."""
    draw = random.Random(type)
    rows = f"INSERT INTO t SELECT {ID_TYPES[type]}, 0 FROM generate_series({{}}, {{}}) n;"
    fetch(session, f"CREATE TABLE t (id {type} PRIMARY KEY, n int); CREATE TABLE rates AS SELECT 0 AS rate;"
          "CREATE VIEW v AS SELECT id, n, rate FROM t, rates;" + rows.format(1, draw.choice([2000, 2020, 2345]))
          + define("v", {"t": None, "rates": "SELECT id FROM t UNION ALL SELECT min(id::text)::" + type.split()[0]
                         + " FROM t"}))
    for step in (REFRESH, "UPDATE rates SET rate = 1;",
                 f"UPDATE t SET n = 1 WHERE hashtext(id::text) % {draw.randint(2, 40)} = 0;"
                 "DELETE FROM t WHERE hashtext(id::text) % 7 = 1;" + rows.format(3000, 3100) + REFRESH + REFRESH):
        fetch(session, step + DRAIN)
        assert_exact(session, "v")


@pytest.mark.long_only
@pytest.mark.parametrize("volatility", ["STABLE", "VOLATILE"])
def test_a_row_that_fails_holds_up_no_other(session, volatility):
    function = (f"{REPLACED} f(id int) RETURNS int LANGUAGE plpgsql {volatility}"
                " AS 'BEGIN ASSERT id NOT IN ({}); RETURN {}; END';")
    by_id = define("v", {"orders": "SELECT changed.id"})
    fetch(session, function.format(0, 1) + "CREATE VIEW v AS SELECT id, f(id) FROM orders;" + by_id
          + ONE_ATTEMPT + "INSERT INTO orders SELECT generate_series(1, 60);" + DRAIN)
    bodies = drained(session, function.format("7, 40", 2) + by_id)
    assert {body["id"] for body in bodies} == set(range(1, 61)) - {7, 40}
    assert [payload["id"] for (payload,) in fetch(session, DEAD) if "id" in payload] == ["40", "7"]

    assert drained(session, function.format(0, 2) + by_id) == [{"id": n, "f": 2, "deleted": False} for n in (40, 7)]
    assert fetch(session, DEAD) == []


def test_the_only_new_row_fails_under_its_own_id(session):
    fetch(session, "CREATE VIEW v AS SELECT id, 1 / id AS n FROM orders; INSERT INTO orders VALUES (0);"
          + define("v", {"orders": "SELECT changed.id"}) + ONE_ATTEMPT + REFRESH + DRAIN)
    assert fetch(session, DEAD) == [({"id": "0"},)]


def test_a_view_whose_rows_have_all_failed_is_refreshed(session):
    view = "CREATE OR REPLACE VIEW v AS SELECT id, 1 / (id - {}) AS n FROM orders;"
    by_id = define("v", {"orders": "SELECT changed.id"})
    assert drained(session, view.format(1) + by_id + ONE_ATTEMPT + "INSERT INTO orders VALUES (1)") == []
    assert drained(session, view.format(0) + by_id) == [{"id": 1, "n": 1, "deleted": False}]
    assert fetch(session, DEAD) == []


def test_keys_of_a_former_definition_become_no_dead_letter(published):
    fetch(published, "UPDATE lines SET seats = 9; ALTER TABLE lines RENAME order_id TO parent;"
          "UPDATE orders SET total = 5; ALTER TABLE orders RENAME TO sales;"
          + define("v", {"sales": "SELECT changed.id", "lines": "SELECT changed.parent"}) + DRAIN)
    assert_exact(published, "v")
    assert fetch(published, DEAD) == []


@pytest.mark.long_only
@pytest.mark.parametrize("exchange, version", [("x", 1), ("y", 1), ("x", 2), ("y", 2)])
def test_it_deletes_no_row_of_another_source(session, exchange, version):
    fetch(session, "CREATE TABLE others AS SELECT 2 AS id; CREATE TABLE texts AS SELECT 'a' AS id;" + define()
          + f"SELECT acemq.state_add('{exchange}', 'order', 'others', 2, {version});"
          f"SELECT acemq.state_add('{exchange}', 'order', 'texts', 'a', {version});"
          "INSERT INTO orders VALUES (1), (3);" + DRAIN)
    moves = "SELECT acemq.state_add('x', 'order', 'others', 3);" * ((exchange, version) == ("x", 1))
    fetch(session, "TRUNCATE orders; INSERT INTO others VALUES (3);" + moves)
    assert drained(session, REFRESH) == [gone(1)] + [gone(3)] * (not moves)
    assert fetch(session, DEAD) == []


def test_a_view_that_returns_replaces_the_rows_of_its_successor(session):
    """Both views exist throughout, as after the rollback of a release."""
    fetch(session, "CREATE VIEW next AS SELECT id, -total AS total FROM orders;" + define()
          + "INSERT INTO orders VALUES (1, 1);" + DRAIN)
    for source in ("next", "order_state", "next"):
        fetch(session, define(source) + DRAIN)
        assert_exact(session, source)


def test_it_waits_for_a_transaction_that_has_read_an_older_row(shop):
    session, sender = shop.connect(True), shop.connect()
    fetch(session, "INSERT INTO orders VALUES (1, 1);" + define(tables={"orders": None, "lines": None})
          + REFRESH + DRAIN)
    fetch(session, "UPDATE orders SET total = 2; INSERT INTO orders VALUES (2)")
    fetch(sender, "SELECT acemq.state_add('x', 'order', 'order_state', id) FROM orders")
    fetch(session, "UPDATE orders SET total = 1; DELETE FROM orders WHERE id = 2;" + REFRESH + DRAIN)
    sender.commit()
    fetch(session, "SELECT FROM acemq.test_drain('1 s')")
    assert copy_of(body for (body,) in fetch(session, SENT)) == {1: {"id": 1, "total": 1, "seats": None}}


@pytest.mark.long_only
def test_it_waits_for_a_prepared_transaction_over_a_restart(both_installs, install):
    with new_cluster({"max_prepared_transactions": 1}) as cluster, installed_database(cluster, "shop", install) as db:
        db.sql(TABLES + "INSERT INTO orders VALUES (1, 1);" + define(tables={"orders": None, "lines": None})
               + REFRESH + DRAIN)
        db.sql("UPDATE orders SET total = 2")
        db.sql("BEGIN; SELECT acemq.state_add('x', 'order', 'order_state', 1); PREPARE TRANSACTION 'open'")
        db.sql("UPDATE orders SET total = 1;" + REFRESH + DRAIN)
        db.close()
        cluster.restart()
        db.sql("SELECT FROM acemq.test_drain('1 s')")
        db.sql("COMMIT PREPARED 'open'")
        db.sql("SELECT FROM acemq.test_drain('1 s')")
        assert_exact(db.connect(True))


def test_no_digest_reaches_a_role_that_may_not_read_the_view(shop):
    page = ("SELECT sent ->> '1' IS NOT NULL FROM acemq._state_target_of('x', 'order', 'order_state', 1, NULL) t,"
            " acemq._state_sent_page(current_user, t, NULL, 10)")
    shop.sql(define() + "INSERT INTO orders VALUES (1);" + DRAIN)
    with role(shop, "producer") as name:
        session = shop.connect(True, user=name)
        for columns, sees_digest in [("id, total", False), ("seats", True)]:
            shop.sql(f"GRANT SELECT ({columns}) ON order_state TO {name}")
            assert fetch(session, page) == [(sees_digest,)]


def test_it_takes_the_set_producer_and_a_commit(shop):
    shop.sql("INSERT INTO orders VALUES (1);" + define())
    with role(shop, "producer") as producer, role(shop, "consumer") as consumer:
        assert error_of(shop.connect(True, user=consumer), REFRESH).pgcode == "42501"
        session = shop.connect(user=producer)
        fetch(session, REFRESH)
        session.rollback()
        assert shop.sql(SENT) == []
        fetch(session, REFRESH)
        session.commit()
    shop.sql(DRAIN)
    assert_exact(shop.connect(True))
