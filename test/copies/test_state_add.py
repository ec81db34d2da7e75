"""state_add, state_trigger and state_purge: what they send, and what they refuse."""

import json
import random

import pytest

from cluster import fetch
from consuming import WAIT, call, consume, publish_numbers, role
from publishing import SENT, TABLES, assert_exact, error_of, gone, live, sent, trigger, triggers
from unusual import SHADOW, UNUSUAL

ADD = "SELECT acemq.state_add('x', 'order', 'order_state', {})"
UUID = "0a000000-0000-0000-0000-00000000000b"
IGNORING_CASE = "CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);"


@pytest.mark.quick
@pytest.mark.both_installs
def test_the_wire(db):
    db.vhost.declare("all", exchange="x")
    db.vhost.declare("one")
    db.sql(TABLES + triggers(deferred=True))
    began = db.value("SELECT extract(epoch FROM clock_timestamp()) * 1e6")
    db.sql("INSERT INTO orders VALUES (1, 5); INSERT INTO lines VALUES (1, 2), (1, 3)")
    revision = call(db, "state_add", "x", "order", "order_state", 1, version=3, queue="one")
    db.sql("DELETE FROM orders")
    changed, deleted = db.vhost.drain("all", 2, WAIT)
    (single,) = db.vhost.drain("one", 1, WAIT)
    messages = [changed, single, deleted]
    assert [(m.routing_key, m.headers["x-acemq-type"], m.headers["x-acemq-version"]) for m in messages] == [
        ("order.changed", "order.changed", 1), ("one", "order.changed", 3), ("order.deleted", "order.deleted", 1)]
    bodies = [json.loads(message.body) for message in messages]
    first, second, third = [body.pop("revision") for body in bodies]
    assert bodies == [live(1, 5, 5), live(1, 5, 5), gone(1)]
    assert began < first < second == revision < third < 2 ** 53


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_handler_writes_a_published_table(db):
    db.vhost.declare("all", exchange="x")
    db.sql(TABLES + triggers(deferred=True))
    consume(db, "INSERT INTO orders VALUES (1, 5) ON CONFLICT DO NOTHING; INSERT INTO lines VALUES (1, 1);")
    publish_numbers(db, range(20))
    assert [json.loads(message.body)["seats"] for message in db.vhost.drain("all", 20, WAIT)] == list(range(1, 21))


@pytest.mark.long_only
def test_only_a_difference_is_sent(session):
    assert sent(session, triggers() + "INSERT INTO orders VALUES (1, 5)") == [live(1, 5)]
    assert sent(session, "UPDATE orders SET note = 'private'; INSERT INTO lines VALUES (NULL, 1)") == []
    assert fetch(session, ADD.format(1)) == [(None,)]
    assert sent(session, "UPDATE orders SET id = 2") == [gone(1), live(2, 5)]
    assert sent(session, "SELECT acemq.test_reset(); UPDATE orders SET id = 2") == [live(2, 5)]


def test_a_revision_ascends_while_the_clock_is_behind(session):
    fetch(session, ADD.format(1) + "; UPDATE acemq.state SET revision = 2 ^ 52; INSERT INTO orders VALUES (1)")
    assert fetch(session, ADD.format(1)) == [(2 ** 52 + 1,)]


def test_a_row_that_only_one_queue_got_is_no_excuse_for_the_others(session):
    to_queue = ADD.format("1, queue => 'q'")
    fetch(session, "INSERT INTO orders VALUES (1, 5);" + ADD.format(1))
    assert sent(session, f"{to_queue}; {ADD.format(1)}") == [live(1, 5)]
    assert sent(session, f"UPDATE orders SET total = 6; {to_queue}; {ADD.format(1)}") == [live(1, 6)] * 2
    assert sent(session, f"UPDATE orders SET total = 7; {to_queue}; UPDATE orders SET total = 6; {ADD.format(1)}") == [
        live(1, 7), live(1, 6)]


@pytest.mark.parametrize("deferred", [False, True])
@pytest.mark.parametrize("second", [("y", "order", "order_state", "id"), ("x", "order", "same", "id"),
                                    ("x", "order", "order_state", "id", 2)], ids=["exchange", "view", "version"])
def test_two_triggers_share_a_name(session, second, deferred):
    fetch(session, "CREATE VIEW same AS TABLE order_state;" + triggers(deferred)
          + trigger("orders", *second, name="second", deferred=deferred))
    for statement, bodies in [("INSERT INTO orders VALUES (1, 5)", [live(1, 5)]), ("UPDATE orders SET note = ''", []),
                              ("UPDATE orders SET total = 6", [live(1, 6)]), ("DELETE FROM orders", [gone(1)])]:
        assert sent(session, f"SET CONSTRAINTS ALL DEFERRED; {statement}; SET CONSTRAINTS ALL IMMEDIATE") == bodies * 2
        revisions = [body["revision"] for (body,) in fetch(session, SENT)]
        assert revisions == sorted(set(revisions))


@pytest.mark.parametrize("type, child_type, stored, given, expected", [
    ("smallint", "bigint", "7", "7", 7),
    ("bigint", "text", "-9007199254740993", " -09007199254740993", -9007199254740993),
    ("uuid", "text", UUID, UUID.upper(), UUID),
    ("own", "uuid", UUID, UUID, UUID),
    ("varchar(9)", "text", 'é"\\,{}', 'é"\\,{}', 'é"\\,{}'),
    ("text", "text", "NULL", "NULL", "NULL"),
    ("text", "text", "", "", ""),
    ("text", "text", "é" * 300, "é" * 300, "é" * 300),
    ("char(4)", "text", "ab", "ab", "ab  "),
    ('text COLLATE "en-x-icu"', 'text COLLATE "POSIX"', "a", "a", "a"),
    ("text COLLATE ci", "text", "Ann", "ANN", "Ann"),
])
def test_an_id_has_one_spelling(session, type, child_type, stored, given, expected):
    fetch(session, f"""{IGNORING_CASE} CREATE DOMAIN own AS uuid;
        CREATE TABLE parent (id {type} PRIMARY KEY, n int); CREATE TABLE child ("parentId" {child_type});
        INSERT INTO parent VALUES ($${stored}$$, 1);"""
          + trigger("parent", "x", "p", "parent", "id") + trigger("child", "x", "p", "parent", "parentId"))
    assert sent(session, f"INSERT INTO child VALUES ($${given}$$)") == [{"id": expected, "n": 1, "deleted": False}]
    assert sent(session, f"UPDATE parent SET n = 1; SELECT acemq.state_add('x', 'p', 'parent', $${given}$$)") == []
    assert sent(session, "DELETE FROM parent") == [gone(expected)]


def test_names_and_ids_that_differ_in_case_stay_different(session):
    fetch(session, IGNORING_CASE + "CREATE TABLE users (id text COLLATE ci PRIMARY KEY);"
          + trigger("users", "x", "user", "users", "id"))
    for statement in ("INSERT INTO users VALUES ('ann')", "UPDATE users SET id = 'Ann'", "UPDATE users SET id = 'ann'"):
        fetch(session, statement)
        assert_exact(session, "users")
    assert len(sent(session, "SELECT acemq.state_add('x', 'USER' COLLATE ci, 'users', id) FROM users")) == 1
    assert sent(session, "DELETE FROM users") == [gone("ann")]
    assert fetch(session, "SELECT acemq.state_purge('USER' COLLATE ci, '0')") == [(0,)]


@pytest.mark.parametrize("statements, code, words", [
    ("CREATE VIEW v AS SELECT 1 AS key", "42703", 'no column "id"'),
    ("CREATE VIEW v AS SELECT 2 AS id, 1 AS revision", "42701", '"revision"'),
    ("CREATE VIEW v AS SELECT 2 AS id, true AS deleted", "42701", '"deleted"'),
    ("CREATE VIEW v AS SELECT 1.0 AS id", "42804", "integer, text or uuid"),
    ("CREATE VIEW v AS SELECT 1 AS id FROM generate_series(1, 2)", "21000", 'the id "1"'),
])
@pytest.mark.parametrize("use", ["SELECT acemq.state_add('x', 'n', 'v', 1)",
                                 trigger("orders", "x", "n", "v", "id") + "INSERT INTO orders VALUES (1)"],
                         ids=["call", "trigger"])
def test_an_unfit_source(session, statements, code, words, use):
    error = error_of(session, f"{statements}; {use}")
    assert error.pgcode == code and words in error.diag.message_primary and error.diag.message_hint


@pytest.mark.parametrize("statement, code, words", [
    *((f"SELECT acemq.{arguments}", code, f'"{name}"') for arguments, code, name in [
        ("state_add(NULL, 'n', 'orders', 1, queue => 'q')", "22004", "exchange"),
        ("state_add('x', NULL, 'orders', 1)", "22004", "name"),
        ("state_add('x', '', 'orders', 1)", "22023", "name"),
        ("state_add('x', repeat('é', 124), 'orders', 1)", "22001", "name"),
        ("state_add('x', 'n', NULL, 1)", "22004", "source"),
        ("state_add('x', 'n', 'orders', NULL)", "22004", "id"),
        ("state_add('x', 'n', 'orders', 1, 0)", "22023", "version"),
        ("state_add('x', 'n', 'orders', 1, queue => '')", "22023", "queue"),
        ("state_purge(NULL, '1 day')", "22004", "name"),
        ("state_purge('n', NULL)", "22004", "older_than"),
        ("state_purge('n', '-1 day')", "22023", "older_than")]),
    (trigger("orders", "x", "n", "orders"), "22023", "invalid arguments"),
    (trigger("orders", "x", "n", "orders", "id", "two"), "22023", "invalid arguments"),
    (trigger("orders", "x", "n", "orders", ""), "22023", "invalid arguments"),
    (trigger("orders", "x", "n", "orders", "key"), "42703", '"key"'),
    (trigger("orders", "x", "n", "missing", "id"), "42P01", "public.missing"),
    *((f"CREATE TRIGGER t {when} EXECUTE FUNCTION acemq.state_trigger('x', 'n', 'orders', 'id');", "39P01", "each row")
      for when in ("BEFORE INSERT ON orders FOR EACH ROW", "AFTER INSERT ON orders")),
])
def test_wrong_arguments(session, statement, code, words):
    error = error_of(session, statement + "; INSERT INTO orders VALUES (1)")
    assert error.pgcode == code and words in error.diag.message_primary and error.diag.message_hint


HIDING = "ALTER TABLE lines ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON lines USING (seats < 3);"
NESTED = ("CREATE VIEW a AS TABLE lines; CREATE VIEW b AS TABLE a; CREATE OR REPLACE VIEW order_state AS"
          " SELECT id, total, (SELECT sum(seats) FROM b WHERE order_id = o.id) AS seats FROM orders o;")
# A table that the view does not read.
UNREAD = ("CREATE TABLE notes (id int REFERENCES orders); ALTER TABLE notes ENABLE ROW LEVEL SECURITY;"
          "CREATE VIEW noted AS SELECT * FROM order_state JOIN notes USING (id);"
          "CREATE RULE r AS ON DELETE TO order_state DO INSTEAD DELETE FROM notes;")


@pytest.mark.parametrize("grants, code", [
    ("GRANT SELECT ON order_state TO {0}", None),
    (HIDING + "GRANT SELECT ON order_state TO {0}", "42501"),  # that grant shows it the hidden lines
    (HIDING + NESTED + "GRANT SELECT ON order_state TO {0}", "42501"),
    (HIDING + "GRANT SELECT ON order_state TO {0}; ALTER ROLE {0} BYPASSRLS", None),
    (HIDING + "GRANT SELECT ON order_state TO {0}; ALTER TABLE lines OWNER TO {0}", None),
    (UNREAD + "GRANT SELECT ON order_state TO {0}", None),
    ("GRANT SELECT ON orders, lines TO {0}", "42501"),
    ("GRANT SELECT (id, total) ON order_state TO {0}", "42501"),
    (HIDING + "GRANT SELECT ON orders, lines, order_state TO {0}; ALTER VIEW order_state SET (security_invoker)",
     "42501"),
    (HIDING + "GRANT SELECT ON orders, lines TO {0}; ALTER VIEW order_state OWNER TO {0}", "42501"),
])
def test_a_role_sends_the_whole_row_or_nothing(session, module_db, grants, code):
    with role(module_db, "producer") as name:
        try:
            fetch(session, f"INSERT INTO lines VALUES (1, 2), (1, 3); {triggers()} {grants.format(name)}")
            write = f"GRANT INSERT ON orders TO {name}; SET ROLE {name}; INSERT INTO orders VALUES (1, 5); RESET ROLE"
            assert error_of(session, write).pgcode == code if code else sent(session, write) == [live(1, 5, 5)]
        finally:
            session.rollback()


def test_the_writers_settings_change_neither_the_source_nor_the_body(shop):
    shop.sql(SHADOW + r"""; CREATE SCHEMA "Own"; SET search_path = "Own";
        CREATE TABLE things (id text, n int) PARTITION BY LIST (n);
        CREATE TABLE shadow.part PARTITION OF things DEFAULT;
        CREATE FUNCTION counted() RETURNS bigint LANGUAGE plpgsql STABLE AS 'BEGIN RETURN count(*) FROM things; END';
        CREATE VIEW "State" AS
        SELECT id, counted(), at, at::date AS day, interval '-1 day 2 h', 0.1::float8 + 0.2 AS f, bytea '\x00',
               1.5::money, tstzrange(at, NULL), 'things'::regclass, '"\u0000"'::json AS s
        FROM things, (VALUES (timestamptz '2030-01-02 23:00+00')) v (at);
        CREATE VIEW shadow."State" AS SELECT 'a' AS id;"""
             + trigger("things", "x", "n", '"State"', "id") + "RESET search_path")
    session = shop.connect()
    fetch(session, 'CREATE TEMPORARY VIEW "State" AS SELECT 1 AS id; CREATE TEMPORARY TABLE things ()')
    for name, value in UNUSUAL.items():
        fetch(session, "SELECT pg_catalog.set_config(%s, %s, false)", (name, value))
    session.commit()
    settings = "SELECT name, setting FROM pg_catalog.pg_settings WHERE name !~ '[.]'"
    before = fetch(session, settings)
    fetch(session, """INSERT INTO "Own".things VALUES ('a', 1)""")
    assert fetch(session, settings) == before
    session.commit()
    shop.sql('UPDATE "Own".things SET n = 2')
    ((body,),) = shop.sql(SENT)
    assert body == {"id": "a", "counted": 1, "at": "2030-01-02T23:00:00+00:00", "day": "2030-01-02",
                    "interval": "-1 days +02:00:00", "f": 0.30000000000000004, "bytea": "\\x00", "money": "$1.50",
                    "tstzrange": '["2030-01-02 23:00:00+00",)', "regclass": "things", "s": "\0",
                    "revision": body["revision"], "deleted": False}
    session.autocommit = True
    fetch(session, """CALL acemq.state_send_all('x', 'n', '"Own"."State"')""")
    assert [{**again, "revision": 0} for (again,) in shop.sql(SENT)] == [{**body, "revision": 0}] * 2


def test_a_view_that_is_newer_than_the_snapshot(shop):
    session = shop.connect()
    fetch(session, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT")
    shop.sql("CREATE VIEW newer AS TABLE order_state;" + trigger("orders", "x", "order", "newer", "id"))
    assert error_of(session, "INSERT INTO orders VALUES (1)").pgcode == "40001"


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("writes", [
    "INSERT INTO parts SELECT 1, generate_series(1, {n})",
    "DO $$ BEGIN FOR n IN 1..{n} LOOP INSERT INTO parts VALUES (1, n); UPDATE orders SET total = n; END LOOP; END $$",
], ids=["one statement", "two tables in turn"])
def test_an_id_is_read_once_for_each_table_and_trigger(session, writes):
    fetch(session, """CREATE SEQUENCE reads; INSERT INTO orders VALUES (1);
        CREATE TABLE parts (LIKE lines) PARTITION BY HASH (seats);
        CREATE TABLE part0 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE part1 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 1);
        CREATE VIEW counting AS
        SELECT id, total, nextval('reads') > 0 AS read, (SELECT count(*) FROM parts) FROM orders;
    """ + "".join(trigger(table, exchange, "n", "counting", column, name=exchange, deferred=True)
                  for exchange in "xy" for table, column in (("orders", "id"), ("parts", "order_id"))))
    bodies = sent(session, writes.format(n=300) + "; SET CONSTRAINTS ALL IMMEDIATE")
    assert [body["count"] for body in bodies] == [300, 300]
    assert fetch(session, "SELECT last_value FROM reads")[0][0] <= 2 * 3


@pytest.mark.long_only
@pytest.mark.parametrize("counts", ["on", "off"])
@pytest.mark.parametrize("seed", range(3))
def test_no_read_that_is_needed_is_skipped(session, seed, counts):
    """All in one statement of the client, with a second trigger that changes the row again."""
    draw = random.Random(seed)
    fetch(session, triggers(deferred=True) + """
        CREATE FUNCTION add_fee() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN UPDATE orders SET total = total + 1 WHERE id = NEW.id AND mod(total, 3) = 0; RETURN NULL; END';
        CREATE TRIGGER a_fee AFTER INSERT OR UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION add_fee()""")
    steps = ["INSERT INTO orders VALUES ({id}, {n}) ON CONFLICT (id) DO UPDATE SET total = {n}",
             "INSERT INTO lines SELECT {id}, generate_series(1, {id})", "UPDATE lines SET order_id = 4 - order_id",
             "UPDATE orders SET total = total + {n}", "DELETE FROM lines WHERE order_id = {id}",
             "DELETE FROM orders WHERE id = {id}", "SET CONSTRAINTS ALL IMMEDIATE", "SET CONSTRAINTS ALL DEFERRED",
             "SAVEPOINT s", "ROLLBACK TO s", ADD.format("{id}"), f"SET track_counts = {counts}"]
    for _ in range(15):
        script = "; ".join(draw.choice(steps).format(id=draw.randint(1, 3), n=draw.randrange(99)) for _ in range(12))
        fetch(session, f"SAVEPOINT s; {script}; SET CONSTRAINTS ALL IMMEDIATE")
        assert_exact(session)


def test_a_truncate_does_not_hide_the_next_write(shop):
    shop.sql(triggers() + "INSERT INTO orders VALUES (1)")
    session = shop.connect()
    fetch(session, "INSERT INTO lines VALUES (1, 2); TRUNCATE lines; INSERT INTO lines VALUES (1, 3)")
    assert_exact(session)


def test_the_purge_forgets_old_deletions_of_its_name(shop):
    shop.sql(triggers() + "INSERT INTO orders SELECT generate_series(1, 5); DELETE FROM orders WHERE id < 5;"
             "SELECT acemq.state_add('x', 'other', 'orders', 1);"
             "UPDATE acemq.state SET deleted_at = deleted_at - interval '2 days' WHERE id <> '4';"
             "INSERT INTO orders VALUES (3)")
    shop.sql("CALL acemq.state_send_all('x', 'order', 'order_state')")  # makes no deletion younger
    fetch(shop.connect(), "INSERT INTO orders VALUES (2)")  # is not waited for
    with role(shop, "operator") as name:
        assert fetch(shop.connect(True, user=name), "SELECT acemq.state_purge('order', '1 day')") == [(1,)]
    assert shop.sql("SELECT name, id FROM acemq.state ORDER BY 1, 2") == [
        *(("order", id) for id in "2345"), ("other", "1")]


@pytest.mark.parametrize("type, value, stored", [
    ("jsonb", "null", None), ("jsonb[]", '{"null"}', "{NULL}"), ("json", '{"b":1, "a":1, "a":2}', '{"a": 2, "b": 1}'),
    ("int[]", "[0:0]={1}", "{1}"), ("float8", "-0", "0"),
    *((type, value, value) for type, value in [
        ("jsonb", '"null"'), ("jsonb", '{"a": null}'), ("text", "null"), ("float8", "NaN"), ("float8", "1e+300"),
        ("numeric", "1.50"), ("bytea", "\\x00ff"), ("date", "infinity"), ("interval", "-1 days +02:00:00"),
        ("int[]", "{{1},{NULL}}"), ("int4range", "[1,5)"), ("money", "$1.50"), ("bigint", "9007199254740993")])])
def test_the_values_that_survive_as_the_manual_says(session, type, value, stored):
    fetch(session, f"CREATE TABLE t (id int, v {type}); INSERT INTO t VALUES (1, %s);"
                   "SELECT acemq.state_add('x', 'n', 't', 1)", (value,))
    assert fetch(session, "SELECT v::text FROM acemq.outbox, jsonb_populate_record(NULL::t,"
                          " convert_from(body, 'UTF8')::jsonb)") == [(stored,)]


def test_a_virtual_column_is_refused(session):
    """A trigger sees null there, so it would send nothing.  Before PostgreSQL 18, the catalog is made to say so."""
    if session.server_version >= 180000:
        fetch(session, "CREATE TABLE parts (n int, order_id int GENERATED ALWAYS AS (nullif(n, 0)) VIRTUAL)")
    else:
        fetch(session, "CREATE TABLE parts (n int, order_id int);"
                       "UPDATE pg_attribute SET attgenerated = 'v' WHERE attrelid = 'parts'::regclass AND attnum = 2")
    fetch(session, trigger("parts", "x", "order", "order_state", "order_id"))
    error = error_of(session, "INSERT INTO parts VALUES (1)")
    assert error.pgcode == "0A000" and "STORED" in error.diag.message_hint


def test_a_type_with_its_own_cast_fails_the_receiver_as_the_manual_says(session):
    fetch(session, "CREATE EXTENSION hstore; CREATE TABLE t (id int, v hstore); INSERT INTO t VALUES (1, 'a=>b');"
                   "SELECT acemq.state_add('x', 'n', 't', 1)")
    error_of(session, "SELECT jsonb_populate_record(NULL::t, convert_from(body, 'UTF8')::jsonb) FROM acemq.outbox")


@pytest.mark.parametrize("table", ["lines", "parted"])
def test_the_trigger_refuses_a_writer_under_row_security(shop, table):
    """Its grant on the view would show it all rows."""
    shop.sql("CREATE TABLE parted (LIKE lines) PARTITION BY LIST (seats);"
             "CREATE TABLE part PARTITION OF parted DEFAULT; INSERT INTO orders VALUES (1);"
             + HIDING.replace("lines", table) + trigger(table, "x", "order", "order_state", "order_id"))
    write = f"INSERT INTO {table} VALUES (1, 1)"
    with role(shop, "producer") as name:
        shop.sql(f"GRANT ALL ON {table}, order_state TO {name}")
        error = error_of(shop.connect(True, user=name), write)
        assert error.pgcode == "42501" and "state_define" in error.diag.message_hint
    assert len(sent(shop.connect(True), write)) == 1
