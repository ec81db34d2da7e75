"""state_define, state_drop and state_diff: what they send and what they refuse, with test_drain() as the broker."""

import json

import pytest

from cluster import fetch
from consuming import role
from publishing import (QUERIES, SENT, assert_exact, define, drained, error_of, gone, live, sent, trigger,
                        triggers)
from unusual import SHADOW, UNUSUAL

DIFF = "SELECT * FROM acemq.state_diff('x', 'order', 'order_state')"
CUSTOMERS = """
    CREATE TABLE customers (id int PRIMARY KEY, name text, visits int, extra json);
    CREATE VIEW named AS SELECT o.id, c.name FROM orders o JOIN customers c ON c.id = o.total;
"""
NAMED = {"orders": "SELECT changed.id", "customers": "SELECT id FROM orders WHERE total = changed.id"}


def keys(session, statements):
    return [body["keys"] for body in sent(session, statements)]


@pytest.mark.long_only
def test_each_change_arrives(session):
    assert drained(session, define() + "INSERT INTO orders VALUES (1, 5), (2, 5)") == [live(1, 5), live(2, 5)]
    assert drained(session, "INSERT INTO lines VALUES (1, 3), (NULL, 1)") == [live(1, 5, 3)]
    assert drained(session, "UPDATE lines SET order_id = 2") == [live(1, 5), live(2, 5, 4)]
    assert drained(session, "UPDATE orders SET note = 'private'") == []
    assert drained(session, "UPDATE orders SET id = 3 WHERE id = 1") == [gone(1), live(3, 5)]
    assert drained(session, "DELETE FROM orders WHERE id = 3") == [gone(3)]
    assert fetch(session, DIFF) == []


def test_an_id_that_was_never_sent_is_not_deleted(shop):
    session = shop.connect(True)
    assert drained(session, define() + "INSERT INTO lines VALUES (9, 1); INSERT INTO orders VALUES (8);"
                                       "DELETE FROM orders") == []
    assert sent(session, "CALL acemq.state_send_all('x', 'order', 'order_state')") == []
    assert shop.sql("TABLE acemq.state") == []


def test_an_update_that_changes_nothing_that_matters_sends_no_key(session):
    fetch(session, CUSTOMERS + "INSERT INTO customers SELECT 1, string_agg(md5(n::text), ''), 0, '{}'"
                               " FROM generate_series(1, 1000) n;" + define("named", NAMED))
    assert keys(session, "UPDATE customers SET name = name || '', visits = 0, extra = '{}'") == []
    assert keys(session, "UPDATE customers SET extra = '{ }'") == [[{"id": "1"}]]
    fetch(session, define("named", NAMED, columns={"customers": ["name"]}))
    assert keys(session, "UPDATE customers SET visits = 1, extra = NULL") == []
    assert keys(session, "UPDATE customers SET name = NULL") == [[{"id": "1"}]]
    assert keys(session, "UPDATE customers SET id = 2") == [[{"id": "1"}, {"id": "2"}]]
    fetch(session, "ALTER TABLE customers RENAME name TO title")
    assert keys(session, "UPDATE customers SET title = 'a'") == [[{"id": "2"}]]


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("type, value", [
    ("text", "é'\"\\,{}%s\n"), ("text", ""), ("char(4)", "ab"), ("numeric(9, 2)", "1.50"),
    ("float8", "0.30000000000000004"),
    ("timestamptz", "2026-02-03 04:05:06.789+00"), ("date", "2026-02-03"), ("interval", "-1 day +2 hours"),
    ("bytea", "\\x00ff"), ("boolean", "t"), ("int[]", "{1,NULL}"), ("jsonb", '{"a": 1}'), ("jsonb", "null"),
    ("bit(3)", "101"), ("mood", "ok"), ("pair", "(,)"), ("positive", "3"), ("int4range", "[1,3)")])
def test_a_key_keeps_its_type_and_value_under_any_settings(session, type, value):
    fetch(session, "CREATE TYPE mood AS ENUM ('ok'); CREATE TYPE pair AS (a int, b int);"
                   "CREATE DOMAIN positive AS int CHECK (VALUE > 0);"
                   f'CREATE TABLE owners (id int, k {type}); CREATE TABLE parts ("the ""K"" %s" {type});'
                   'CREATE VIEW v AS SELECT id, (SELECT count(*) FROM parts WHERE "the ""K"" %s" = k) AS n FROM owners;'
                   + define("v", {"owners": None,
                                  "parts": 'SELECT id FROM owners WHERE k = CHANGED . "the ""K"" %s"; \n'}))
    fetch(session, "INSERT INTO owners VALUES (1, %s);" + SHADOW, (value,))
    for name in UNUSUAL.keys() - {"default_transaction_isolation", "DateStyle"}:
        fetch(session, "SELECT set_config(%s, %s, true)", (name, UNUSUAL[name]))
    fetch(session, "SET LOCAL datestyle = 'SQL, DMY'; INSERT INTO parts SELECT k FROM owners; RESET ALL;"
                   "SELECT FROM acemq.test_drain()")
    assert [(body["id"], body["n"]) for (body,) in fetch(session, SENT)] == [(1, 1)]


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("id", ["k::text", "concat(k)", "k::varchar"])
@pytest.mark.parametrize("type, value", [("char(4)", "ab"), ("inet", "10.0.0.1"), ("boolean", "t"),
                                         ("varchar(4)", "a "), ("numeric(4, 1)", "7"), ("name", "n")])
def test_a_key_finds_the_id_that_is_its_cast_or_its_output(session, type, value, id):
    fetch(session, f"CREATE TABLE t (k {type}); CREATE VIEW v AS SELECT {id} AS id FROM t;"
          + define("v", {"t": "SELECT changed.k"}))
    bodies = drained(session, f"INSERT INTO t VALUES ('{value}')")
    ((wanted,),) = fetch(session, "TABLE v")
    assert bodies == [{"id": wanted, "deleted": False}] and drained(session, "DELETE FROM t") == [gone(wanted)]


@pytest.mark.parametrize("query", [
    "VALUES (changed.order_id)", "(SELECT changed.order_id) UNION (SELECT NULL)", "SELECT changed.order_id::text",
    "SELECT changed.order_id * 1.0", "WITH job AS (SELECT changed.order_id AS after) TABLE job",
    "SELECT id FROM orders q WHERE q.id = changed.order_id ORDER BY 1 LIMIT 1"])
def test_each_form_of_a_query_works(session, query):
    drained(session, with_query(query) + "INSERT INTO orders VALUES (1)")
    assert drained(session, "INSERT INTO lines VALUES (1, 2)") == [live(1, None, 2)]


def with_query(query, table="lines"):
    return define(tables={**QUERIES, table: query})


EF = 'CREATE TABLE "Parts" ("Id" int, "OrderId" int);'
ONLY_COLUMNS = "changed.COLUMN"
MISTAKES = [
    (define(tables={"orders": "SELECT changed.id"}), "22023", "lacks public.lines"),
    ("CREATE VIEW outer_view AS TABLE order_state;" + define("outer_view", {"orders": None}),
     "22023", "lacks public.lines"),
    ("CREATE FUNCTION f() RETURNS bigint RETURN (SELECT count(*) FROM lines);"
     "CREATE VIEW v AS SELECT id, f() FROM orders;" + define("v", {"orders": None}), "22023", "lacks public.lines"),
    ("CREATE TABLE more () INHERITS (lines);" + define(), "22023", "lacks public.more"),
    (with_query("SELECT changed.id", "public.orders"), "42710", "names public.orders twice"),
    (with_query("SELECT changed.id", "ORDERS"), "42710", "twice"),
    ("CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;"
     + define("p", {"p": "SELECT changed.id", "p1": "SELECT changed.id"}), "42710", "its partition"),
    (with_query("SELECT 1", "nowhere"), "42P01", "nowhere"),
    (with_query("SELECT 1", "a.b.c.d"), "42P01", "a.b.c.d"),
    (with_query("SELECT 1", "order_state"), "42809", "not a local table"),
    (with_query("SELECT changed.order_id, changed.seats"), "42601", "one column"),
    (with_query("SELECT changed.*"), "42P10", "one column"),
    (with_query("SELECT changed.nothing"), "42703", "nothing"),
    (with_query("SELECT id FROM missing"), "42P01", "missing"),
    (with_query("SELECT id FROM orders WHERE note = $1"), "42P02", ONLY_COLUMNS),
    (with_query("SELECT gen_random_uuid()"), "42846", "uuid to bigint"),
    (with_query("changed.order_id"), "42601", "public.lines"),
    (with_query("changed.order_id + 0"), "42601", "public.lines"),
    ("CREATE FUNCTION g(int) RETURNS bigint RETURN 1; CREATE SCHEMA far;"
     "CREATE FUNCTION f(int) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT g($1)';"
     "CREATE VIEW far.v AS SELECT id, f(id) FROM orders;" + define("far.v", {"orders": None}),
     "42883", "the view's schema"),
    (with_query(""), "42601", "public.lines"),
    (with_query("DELETE FROM orders RETURNING id"), "42601", "public.lines"),
    (with_query("SELECT order_id"), "42703", ONLY_COLUMNS),
    (with_query("SELECT order_id WHERE changed.order_id > 0"), "42702", ONLY_COLUMNS),
    (with_query("SELECT to_jsonb(changed) ->> 'order_id'"), "42702", ONLY_COLUMNS),
    (with_query("SELECT (changed).order_id"), "42702", ONLY_COLUMNS),
    (with_query("SELECT to_jsonb(changed.*) ->> 'order_id'"), "42P10", ONLY_COLUMNS),
    (with_query("SELECT changed.to_jsonb ->> 'order_id'"), "42P10", ONLY_COLUMNS),
    (with_query("SELECT id FROM orders WHERE note = (SELECT concat(changed.*))"), "42P10", ONLY_COLUMNS),
    (with_query(7), "22023", "as a string"),
    (define(tables=["orders"]), "22023", "JSON object"),
    (EF + with_query('SELECT changed."OrderId"', "Parts"), "42P01", '"Parts"'),
    (EF + with_query("SELECT changed.OrderId", '"Parts"'), "42703", '"OrderId"'),
    (EF + with_query('SELECT "OrderId" FROM public.Parts WHERE "Id" = changed.seats'), "42P01", '"Parts"'),
    (define(columns={"lines": []}), "22023", "lacks seats of public.lines"),
    ("CREATE VIEW v AS SELECT id, to_json(o) FROM orders o;"
     + define("v", {"orders": "SELECT changed.id"}, columns={"orders": ["total"]}), "22023", "lacks note"),
    (define(columns={"lines": ["Seats"]}), "42703", '"seats"'),
    (define(columns={"lines": "seats"}), "22023", "no array"),
    (EF + define(columns={'"Parts"': ["Id"]}), "22023", "no query"),
    *((f'CREATE VIEW v AS SELECT 1 AS id, 2 AS "{name}";' + define("v", {}), "42701", name)
      for name in ("Deleted", "REVISION", "deleted")),
    ('CREATE VIEW v AS SELECT 1 AS "Id";' + define("v", {}), "42703", '"id"'),
    ("CREATE TEMP VIEW v AS SELECT 1 AS id;" + define("v", {}), "42809", "temporary"),
    (define(name=""), "22023", "name"),
    (define(version=0), "22023", "version"),
    (define(exchange="amq.default"), "22023", "exchange"),
    (define(run_as="nobody"), "42704", "nobody"),
    ("SELECT acemq.state_define('x', 'order', NULL, '{}')", "22004", "source"),
    ("SELECT acemq.state_define(NULL, 'order', 'orders', '{}')", "22004", "exchange"),
    ("SELECT acemq.state_define('x', 'order', 'orders', NULL)", "22023", "tables"),
    ("SELECT acemq.state_drop('x', 'order')", "42704", "not defined"),
    ("SELECT acemq.state_refresh('x', 'order')", "42704", "not defined"),
    (define() + "SELECT acemq.state_refresh('x', 'order', 2)", "42704", "version 2"),
    ("SELECT acemq.state_refresh('x', NULL)", "22004", "name"),
    ("SELECT acemq.state_diff('x', 'order', NULL)", "22004", "source"),
    ("SELECT acemq.state_diff('x', 'order', 'lines')", "42703", '"id"'),
    (define() + "SELECT acemq.consumer_drop('state:x:order:1')", "2BP01", "state_drop"),
    (define() + "CREATE FUNCTION f(jsonb) RETURNS void RETURN pg_sleep(0);"
     "SELECT acemq.consumer_define('state:x:order:1', 'q', 'f')", "2BP01", "state_drop"),
    (define() + "CREATE FUNCTION f(jsonb) RETURNS void RETURN pg_sleep(0);"
     "SELECT acemq.consumer_alter('state:x:order:1', 'f')", "2BP01", "state_drop"),
]


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("statements, code, words", MISTAKES, ids=map(str, range(len(MISTAKES))))
def test_a_mistake_is_refused_at_the_call(session, statements, code, words):
    error = error_of(session, statements)
    assert error.pgcode == code and words in f"{error.diag.message_primary} {error.diag.message_hint}", error
    assert error.diag.message_hint


def test_a_virtual_column_is_no_key_and_a_list_has_the_columns_behind_it(session):
    """Before PostgreSQL 18, the catalog is made to call a stored column virtual."""
    kind = "VIRTUAL" if session.server_version >= 180000 else "STORED"
    fetch(session, f"ALTER TABLE orders ADD twice int GENERATED ALWAYS AS (2 * total) {kind};"
                   "CREATE VIEW v AS SELECT id, twice FROM orders; UPDATE pg_attribute SET attgenerated = 'v'"
                   " WHERE attrelid = 'orders'::regclass AND attname = 'twice'")
    by_id = {"orders": "SELECT changed.id"}
    fetch(session, define("v", by_id, columns={"orders": ["total"]}) + "SAVEPOINT s")
    assert "lacks total" in str(error_of(session, define("v", by_id, columns={"orders": ["note"]})))
    error = error_of(session, "ROLLBACK TO s;" + define("v", {"orders": "SELECT changed.twice"}))
    assert error.pgcode == "0A000" and "STORED" in error.diag.message_hint


def test_the_released_functions_take_a_column_in_another_case(session):
    fetch(session, 'CREATE VIEW v AS SELECT 1 AS id, 2 AS "Deleted"')
    assert sent(session, "SELECT acemq.state_add('x', 'n', 'v', 1)") == [{"id": 1, "Deleted": 2, "deleted": False}]


def test_all_names_resolve_in_the_callers_path(session):
    fetch(session, CUSTOMERS + 'CREATE SCHEMA "The Views"; ALTER VIEW named SET SCHEMA "The Views";'
          'CREATE TABLE "The Views".orders (id int, total int); INSERT INTO orders VALUES (1, 1);'
          'SET LOCAL search_path = public, "The Views";' + define("named", NAMED) + "SET LOCAL search_path = ''")
    assert drained(session, "INSERT INTO public.customers VALUES (1, 'a')") == [
        {"id": 1, "name": "a", "deleted": False}]


@pytest.mark.long_only
@pytest.mark.parametrize("exchange, name", [("", "order"), ("a:b", "c"), ("é" * 127, "n" * 247), ("x", "a b'\"")])
def test_any_exchange_and_name(session, exchange, name):
    fetch(session, define(exchange=exchange, name=name, version=2) + define(exchange="a", name="b:c", version=2))
    assert drained(session, "INSERT INTO orders VALUES (1)") == [live(1)] * 2
    assert (exchange, name + ".changed", 2) in fetch(session, "SELECT exchange, routing_key, version FROM acemq.outbox")
    fetch(session, "SELECT acemq.state_drop(%s, %s, 2)", (exchange, name))
    assert drained(session, "DELETE FROM orders") == [gone(1)]


def test_a_drop_leaves_nothing(session):
    fetch(session, define() + "INSERT INTO orders VALUES (1); SELECT acemq.state_drop('x', 'order')")
    assert fetch(session, "SELECT tgname::text FROM pg_trigger WHERE tgrelid IN ('orders'::regclass, 'lines'::regclass)"
                          " UNION ALL SELECT name FROM acemq.consumers UNION ALL SELECT name FROM acemq.topology"
                          " UNION ALL SELECT name FROM acemq.queues"
                          " UNION ALL SELECT routing_key FROM acemq.outbox") == []


def test_a_view_of_the_same_tables_replaces_another(session):
    fetch(session, define() + define() + CUSTOMERS + "INSERT INTO customers VALUES (1, 'a')")
    drained(session, "INSERT INTO orders VALUES (1, 1), (2, 2)")
    session.notices.clear()
    sent = sorted(drained(session, define("named", NAMED)), key=lambda body: body["id"])
    assert sent == [{"id": 1, "name": "a", "deleted": False}, gone(2)]
    assert not any("WARNING" in notice for notice in session.notices)
    assert keys(session, "INSERT INTO lines VALUES (1, 1)") == []
    assert drained(session, "DELETE FROM orders") == [gone(1)]


@pytest.mark.parametrize("table, shared", [("orders", False), ("orders", True), ("sales", False)])
def test_a_second_tenant_cannot_take_the_name(session, table, shared):
    view = f"CREATE VIEW two.v AS SELECT id FROM two.{table} {'WHERE id IN (SELECT order_id FROM lines)' * shared};"
    tables = {f"two.{table}": QUERIES["orders"], **({"lines": QUERIES["lines"]} if shared else {})}
    fetch(session, define() + f"CREATE SCHEMA two; CREATE TABLE two.{table} (id int);" + view + "SAVEPOINT s")
    error = error_of(session, define("two.v", tables))
    assert error.pgcode == "42710" and "public.order_state" in error.diag.message_primary
    fetch(session, "ROLLBACK TO s; DROP VIEW order_state;" + define("two.v", tables))


TIMES = ["now()", "CURRENT_TIMESTAMP", "CURRENT_TIMESTAMP(0)", "CURRENT_DATE", "CURRENT_TIME", "LOCALTIME(1)",
         "LOCALTIMESTAMP", "LOCALTIMESTAMP(2)", "transaction_timestamp()", "statement_timestamp()",
         "age(timestamp '2020-01-01')", "age(timestamptz '2020-01-01')"]
PLACES = {
    "view v": "CREATE VIEW v AS SELECT id FROM orders WHERE note < ({})::text;",
    "view a": "CREATE VIEW a AS SELECT id FROM orders WHERE note < ({})::text; CREATE VIEW b AS TABLE a;"
              "CREATE VIEW v AS TABLE b;",
    "function f()": "CREATE FUNCTION f() RETURNS text STABLE RETURN ({})::text;"
                    "CREATE VIEW v AS SELECT id FROM orders WHERE note < f();",
    "function f(text)": "CREATE FUNCTION f(t text = ({})::text) RETURNS text STABLE LANGUAGE sql AS 'SELECT t';"
                        "CREATE VIEW v AS SELECT id FROM orders WHERE note < f();",
    "function quoted()": "CREATE FUNCTION quoted() RETURNS text STABLE LANGUAGE sql AS $$SELECT ({})::text$$;"
                         "CREATE VIEW v AS SELECT id FROM orders WHERE note < quoted();",
    "function inner_one()": "CREATE FUNCTION inner_one() RETURNS text STABLE LANGUAGE plpgsql AS"
                            " $$BEGIN /* it's */ RETURN '--' || {}; END$$;"
                            "CREATE FUNCTION outer_one() RETURNS text STABLE RETURN inner_one();"
                            "CREATE VIEW v AS SELECT id FROM orders WHERE note < outer_one();",
}


@pytest.mark.parametrize("place", PLACES)
def test_a_view_that_reads_the_time_is_refused(session, place):
    fetch(session, "SAVEPOINT s")
    for time in TIMES:
        error = error_of(session, "ROLLBACK TO s;" + PLACES[place].format(time) + define("v"))
        assert error.pgcode == "0A000" and place.split()[1] in error.diag.message_primary, time
        assert "timer" in error.diag.message_hint


def with_function(statement):
    return (f"CREATE FUNCTION f(o orders) RETURNS text LANGUAGE plpgsql AS $f$ DECLARE t text; BEGIN {statement};"
            " RETURN t; END $f$; CREATE VIEW v AS SELECT id, f(o) FROM orders o;" + define("v"))


def test_a_function_can_spell_the_time_in_other_ways(session):
    fetch(session, "SAVEPOINT s")
    for statement in ("t := pg_catalog.NOW (\n)", 't := "now"()', "t:=current_date", "t := 'now'::timestamptz",
                      "t := date 'Today'", "t := age(min(o.note::date))", "EXECUTE 'SELECT now()' INTO t"):
        assert error_of(session, "ROLLBACK TO s;" + with_function(statement)).pgcode == "0A000", statement


def test_a_function_that_only_mentions_the_time_is_accepted(session):
    fetch(session, "SAVEPOINT s")
    for statement in ("t := clock_timestamp() -- isn't now()\n", "/* not now(), ** nor\n current_date */ t := ''",
                      "t := known_now() || is_current_date || current_dates", "t := o.localtime", "t := 'today'",
                      "t := json_build_object('current_time', 1)", "RAISE 'not now (%)', o.id",
                      "t := age(date(o.note), date(o.note)) || average(o.total)"):
        fetch(session, "ROLLBACK TO s;" + with_function(statement))
        assert fetch(session, "SELECT source FROM acemq.state_view") == [("public.v",)], statement


def test_what_only_looks_like_the_time_is_accepted(session):
    fetch(session, """
        CREATE FUNCTION public.made() RETURNS timestamptz STABLE RETURN now();
        CREATE DOMAIN moment AS timestamptz DEFAULT made();
        ALTER TABLE orders ADD a timestamptz DEFAULT made(), ADD b moment;
        CREATE MATERIALIZED VIEW m AS SELECT now() AS at;
        CREATE VIEW v AS SELECT id, 'now() CURRENT_DATE' AS "FUNCEXPR :funcid 1299 ", age(a, b), CURRENT_CATALOG, at
        FROM orders, m WHERE a < clock_timestamp();""" + define("v", {"orders": QUERIES["orders"], "m": None}))
    assert fetch(session, "SELECT source FROM acemq.state_view") == [("public.v",)]


def test_a_tenant_does_not_delete_the_id_of_another(session):
    """Both views show the lines, whose query also returns the other's ids."""
    fetch(session, "CREATE TABLE others (LIKE orders);"
                   "CREATE VIEW other_state AS SELECT id, (SELECT sum(seats) FROM lines WHERE order_id = id)"
                   " FROM others;"
          + define() + define("other_state", {"others": "SELECT changed.id", "lines": QUERIES["lines"]}, "y"))
    assert drained(session, "INSERT INTO orders VALUES (1)") == [live(1)]
    assert drained(session, "INSERT INTO lines VALUES (1, 2)") == [live(1, None, 2)]


@pytest.mark.long_only
def test_the_role_is_chosen_and_kept(shop):
    role_of = "SELECT run_as, max_attempts FROM acemq.consumers"
    with role(shop, "consumer") as owner, role(shop) as reader, role(shop, "consumer", "producer") as stranger:
        shop.sql(f"ALTER TABLE orders OWNER TO {owner}; ALTER TABLE lines OWNER TO {owner};"
                 f"ALTER VIEW order_state OWNER TO {owner}")
        session = shop.connect(True, user=owner)
        assert "grant_access" in error_of(session, define()).diag.message_hint
        assert "SET ROLE" in error_of(session, define(run_as=reader)).diag.message_hint
        shop.sql(f"GRANT {reader} TO {owner}; SELECT acemq.grant_access('{reader}', 'producer')")
        assert f'"{reader}" must be able to read' in error_of(session, define(run_as=reader)).diag.message_hint
        shop.sql(f"GRANT SELECT ON order_state TO {reader}, {stranger}")
        fetch(session, define(run_as=reader) + "SELECT acemq.consumer_alter('state:x:order:1', max_attempts => 3)")
        assert fetch(session, "SELECT current_user") == [(owner,)] and fetch(session, DIFF) == []
        shop.sql(define())
        assert shop.sql(role_of) == [(reader, 3)]
        assert drained(shop.connect(True), "INSERT INTO orders VALUES (1)") == [live(1)]

        for statement in (define(), define(run_as=stranger), define(name="own"),
                          "SELECT acemq.state_drop('x', 'order')"):
            error = error_of(shop.connect(True, user=stranger), statement)
            assert error.pgcode == "42501" and error.diag.message_hint
        fetch(session, "SELECT acemq.state_drop('x', 'order')")


@pytest.mark.long_only
def test_row_security_hides_no_row_silently(shop):
    with role(shop, "producer") as reader:
        shop.sql(CUSTOMERS + f"GRANT SELECT ON named, orders TO {reader};" + define("named", NAMED, run_as=reader))
        session = shop.connect(True)
        drained(session, "INSERT INTO orders VALUES (1, 1); INSERT INTO customers VALUES (1, 'a')")
        shop.sql("ALTER TABLE orders ENABLE ROW LEVEL SECURITY; DELETE FROM acemq.outbox;"
                 "UPDATE customers SET name = 'b'")
        assert shop.sql("SELECT outcome, error ~ 'row-level security' FROM acemq.test_drain()") == [("retried", True)]
        error = error_of(session, define("named", NAMED))
        assert error.pgcode == "42501" and "row security" in error.diag.message_hint

        shop.sql("ALTER VIEW named SET (security_invoker); DELETE FROM acemq.outbox; UPDATE orders SET note = 'a';"
                 f"GRANT SELECT ON customers TO {reader}")
        assert shop.sql("SELECT outcome, error ~ 'row-level security' FROM acemq.test_drain()") == [("retried", True)]


@pytest.mark.parametrize("payload, outcome", [
    ({"table": "public.orders", "keys": [{"id": "1); DROP TABLE lines; --"}]}, "retried"),
    ({"table": "public.orders", "keys": [{"id": "1", "query": "DROP TABLE lines"}], "query": "SELECT 1 / 0"}, "acked"),
    ({"table": "public.orders", "keys": [{"other": "1"}]}, "rejected"),
    ({"table": "public.orders"}, "rejected"),
    ({"table": "public.gone", "keys": []}, "rejected"),
    ({"table": "pg_catalog.pg_class", "keys": [{}]}, "acked"),
    ({"id": "1 OR true"}, "retried"),
    (None, "rejected")])
def test_a_message_is_only_data(session, payload, outcome):
    fetch(session, define())
    fetch(session, "SELECT acemq.outbox_add('', queue, %s::jsonb) FROM acemq.consumers", (json.dumps(payload),))
    assert fetch(session, "SELECT outcome FROM acemq.test_drain()") == [(outcome,)]
    assert fetch(session, "TABLE lines") == fetch(session, "TABLE acemq.state") == []


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("way", ["state_define", "state_trigger"])
def test_the_diff_lists_what_was_missed(shop, way):
    session = shop.connect(True)
    fetch(session, "INSERT INTO orders SELECT generate_series(1, 5)")
    fetch(session, define() if way == "state_define" else triggers())
    assert len(fetch(session, DIFF)) == 5
    fetch(session, "CALL acemq.state_send_all('x', 'order', 'order_state', queue => 'first')")
    assert fetch(session, DIFF) == [] and not any("no trigger" in notice for notice in session.notices)
    drained(session, "UPDATE orders SET total = 1 WHERE id < 3")
    fetch(session, "SET session_replication_role = replica; UPDATE orders SET total = 2 WHERE id IN (2, 3);"
                   "DELETE FROM orders WHERE id = 4; INSERT INTO orders VALUES (10); RESET session_replication_role")
    writer = shop.connect()
    fetch(writer, "SELECT FROM orders FOR UPDATE; SELECT FROM acemq.state FOR UPDATE")
    fetch(session, "SET default_transaction_read_only = on")
    assert fetch(session, DIFF) == [("2",), ("3",), ("4",), ("10",)]
    writer.rollback()

    # The first subscriber has still missed the changes that a second one gets.
    fetch(session, "RESET default_transaction_read_only")
    fetch(session, "CALL acemq.state_send_all('x', 'order', 'order_state', queue => 'second')")
    assert fetch(session, DIFF) == [("2",), ("3",), ("4",)]
    fetch(session, "CALL acemq.state_send_all('x', 'order', 'order_state')")
    assert fetch(session, DIFF) == []


def test_the_diff_shows_no_id_of_another_view(shop):
    with role(shop, "consumer") as name:
        shop.sql(define() + f"CREATE VIEW own AS SELECT 0 AS id; GRANT SELECT ON own TO {name};"
                 "INSERT INTO acemq.state (name, id, revision) VALUES ('order', '2', 1)")  # as 1.3.0 left it
        drained(shop.connect(True), "INSERT INTO orders VALUES (1)")
        session = shop.connect(True, user=name)
        assert fetch(session, "SELECT id FROM acemq._state_digests(current_user, 'x', 'order', 'own', 1)") == []
        assert fetch(session, "SELECT id FROM acemq.state_diff('x', 'order', 'own')") == [("0",)]
        assert shop.sql(DIFF) == [("2",)]


@pytest.mark.parametrize("call", ["CALL acemq.state_send_all", "SELECT acemq.state_diff"])
def test_a_call_for_all_rows_warns_of_other_arguments(shop, call):
    shop.sql(define())
    session = shop.connect(True)
    for arguments in ["'x', 'order', 'order_state'", "'x', 'order', 'orders'", "'x', 'order', 'order_state', 2",
                      "'y', 'order', 'order_state'"]:
        fetch(session, f"{call}({arguments})")
        assert any("no trigger" in notice for notice in session.notices) == (arguments != "'x', 'order', 'order_state'")
        session.notices.clear()


def test_both_ways_side_by_side_send_each_state_once(session):
    fetch(session, define() + trigger("orders", "x", "order", "order_state", "id"))
    assert drained(session, "INSERT INTO orders VALUES (1)") == [live(1)]
    assert_exact(session)
