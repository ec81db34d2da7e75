"""A copy heals without any call, after each change that the catalogs show, and after a loss of keys."""

import json

import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch, major_version
from consuming import WAIT, await_consumer
from copies import restored_copy
from doctor import await_clean_doctor, await_finding, findings
from publishing import SENT, assert_exact, copy_of, define, drained, gone, received, sent

# What a relay does, without its pause.
LOOK = "SET acemq_relay.watch = ''; SELECT acemq._state_watch();"
DRAIN = "SELECT FROM acemq.test_drain();"
# A session reports its writes to the statistics within seconds.  This makes it do so at once.
COUNT = "SELECT pg_stat_force_next_flush();"
CONSUMER = "state:x:order:1"
RESUME = f"SELECT acemq.consumer_resume('{CONSUMER}')"
ROWS = "INSERT INTO t (id, n) VALUES (1, 1), (2, 2), (11, 11);"
TABLE = "CREATE TABLE t (id int, n int);"
PARTS = ("CREATE TABLE t (id int, n int) PARTITION BY RANGE (id);"
         "CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10) PARTITION BY RANGE (id);"
         "CREATE TABLE lowest PARTITION OF low DEFAULT; CREATE TABLE high PARTITION OF t FOR VALUES FROM (10) TO (20);")
ENUM = "CREATE TYPE e AS ENUM ('a', 'b');"
RENAME = "ALTER TYPE e RENAME VALUE 'a' TO 'z';"
PAIR = "CREATE TYPE pair AS (a int, b int);"
SEARCH = ("CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = simple); CREATE TEXT SEARCH CONFIGURATION c (COPY = simple);"
          "ALTER TEXT SEARCH CONFIGURATION c ALTER MAPPING FOR asciiword WITH d;")
FUNCTION = "CREATE OR REPLACE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN {}; END';"
TO_JSON = "CREATE OR REPLACE FUNCTION j(e) RETURNS json LANGUAGE sql AS $$ SELECT json '{}' $$;"
CAST = TO_JSON.format(1) + "CREATE CAST (e AS json) WITH FUNCTION j;"
STORED = "CREATE MATERIALIZED VIEW m AS SELECT count(*) AS c FROM orders; CREATE UNIQUE INDEX ON m (c);"
TOUCH = "UPDATE t SET id = id + 2;" + DRAIN


def view(shown):
    return f"CREATE OR REPLACE VIEW v AS SELECT id, {shown} AS shown FROM t;"


def with_column(type, value):
    return f"CREATE TABLE t (id int, n int, c {type} DEFAULT {value});"


# The objects, what the view shows, and the change.
CHANGES = {
    "truncate": (TABLE, "n", "TRUNCATE t"),
    "load with disabled triggers": (TABLE, "n", "ALTER TABLE t DISABLE TRIGGER USER; UPDATE t SET n = 0;"
                                                "ALTER TABLE t ENABLE TRIGGER USER"),
    "replace the view": (TABLE, "n", view("-n")),
    "revert the view": (TABLE, "n", view("-n") + TOUCH + view("n")),
    "rename its column": (TABLE, "n", "ALTER VIEW v RENAME shown TO other"),
    "change a column's type": (TABLE, "n", "DROP VIEW v; ALTER TABLE t ALTER n TYPE int USING -n;" + view("n")),
    "swap the schemas": (TABLE, "n", "CREATE SCHEMA old; ALTER VIEW v SET SCHEMA old;" + view("-n")),
    "truncate a partition": (PARTS, "n", "TRUNCATE lowest"),
    "drop a partition": (PARTS, "n", "DROP TABLE lowest"),
    "detach a partition": (PARTS, "n", "ALTER TABLE t DETACH PARTITION high"),
    "attach a partition": (PARTS, "n", "CREATE TABLE p AS SELECT 21 AS id, 0 AS n;"
                                       "ALTER TABLE t ATTACH PARTITION p DEFAULT"),
    "change a detached partition": (PARTS, "n", "ALTER TABLE t DETACH PARTITION high; UPDATE high SET n = 0;"
                                                "ALTER TABLE t ATTACH PARTITION high DEFAULT"),
    "disable a partition's triggers": (PARTS, "n", "ALTER TABLE lowest DISABLE TRIGGER USER; UPDATE t SET n = 0"),
    "rename a partition": (PARTS, "tableoid::regclass", "ALTER TABLE high RENAME TO higher"),
    "inherit": (TABLE, "n", "CREATE TABLE p AS SELECT 21 AS id, 0 AS n; ALTER TABLE p INHERIT t"),
    "add to a whole row": (TABLE, "t", "ALTER TABLE t ADD more int"),
    "drop from a whole row": (TABLE, "to_jsonb(t)", "ALTER TABLE t DROP n"),
    "rename in a whole row": (TABLE, "to_jsonb(t)", "ALTER TABLE t RENAME n TO m"),
    "rewrite a whole row": (TABLE, "to_jsonb(t)", "ALTER TABLE t ALTER n TYPE int USING -n"),
    "rename a label": (ENUM + with_column("e", "'a'"), "c", RENAME),
    "revert a label": (ENUM + with_column("e", "'a'"), "c", RENAME + TOUCH + "ALTER TYPE e RENAME VALUE 'z' TO 'a'"),
    "a label in an array's domain": (ENUM + "CREATE DOMAIN es AS e[];" + with_column("es", "'{a}'"), "c::text", RENAME),
    "a label in a range": (ENUM + "CREATE TYPE r AS RANGE (SUBTYPE = e);" + with_column("r", "'[a,b]'"), "c", RENAME),
    "a label in a whole row": (ENUM + with_column("e", "'a'"), "to_jsonb(t)", RENAME),
    "a label in a composite": (ENUM + "CREATE TYPE p AS (l e);" + with_column("p", "'(a)'"), "c", RENAME),
    "add a label": (ENUM + TABLE, "enum_range(NULL::e)", "ALTER TYPE e ADD VALUE 'c'"),
    "rename a type": (ENUM + with_column("e", "'a'"), "pg_typeof(c)", "ALTER TYPE e RENAME TO other"),
    "rename a schema": ("CREATE SCHEMA s; CREATE DOMAIN s.d AS int;" + with_column("s.d", 1), "pg_typeof(c)",
                        "ALTER SCHEMA s RENAME TO other"),
    "rename an attribute": (PAIR + with_column("pair", "'(1,2)'"), "c", "ALTER TYPE pair RENAME ATTRIBUTE a TO z"),
    "add an attribute": (PAIR + with_column("pair", "'(1,2)'"), "c", "ALTER TYPE pair ADD ATTRIBUTE z int"),
    "drop an attribute": (PAIR + with_column("pair", "'(1,2)'"), "c", "ALTER TYPE pair DROP ATTRIBUTE a"),
    "create a cast to json": (ENUM + with_column("e", "'a'"), "c", CAST),
    "replace its function": (ENUM + CAST + with_column("e", "'a'"), "c", TO_JSON.format(2)),
    "replace a function": (TABLE + FUNCTION.format("n"), "f(n)", FUNCTION.format("-n")),
    "revert a function": (TABLE + FUNCTION.format("n"), "f(n)", FUNCTION.format("-n") + TOUCH + FUNCTION.format("n")),
    "alter a function": (TABLE + FUNCTION.format("0"), "f(nullif(n, 1))", "ALTER FUNCTION f STRICT"),
    "a search mapping": (TABLE + SEARCH, "to_tsvector('c', 'the cats')",
                         "ALTER TEXT SEARCH CONFIGURATION c ALTER MAPPING FOR asciiword WITH english_stem"),
    "a dictionary": (TABLE + SEARCH, "to_tsvector('c', 'the cats')",
                     "ALTER TEXT SEARCH DICTIONARY d (STOPWORDS = english)"),
    "refresh": (TABLE + STORED, "(TABLE m)", "INSERT INTO orders VALUES (1); REFRESH MATERIALIZED VIEW m"),
    "refresh concurrently": (TABLE + STORED, "(TABLE m)",
                             "INSERT INTO orders VALUES (1); REFRESH MATERIALIZED VIEW CONCURRENTLY m"),
    "restart a sequence": (TABLE + "CREATE SEQUENCE s;", "(SELECT last_value FROM s)", "ALTER SEQUENCE s RESTART 5"),
}
for since, kind in [(17, "STORED"), (18, "VIRTUAL")]:
    if major_version() >= since:
        CHANGES[f"the expression of a {kind} column"] = (
            f"CREATE TABLE t (id int, n int, c int GENERATED ALWAYS AS (n) {kind});", "c",
            "ALTER TABLE t ALTER c SET EXPRESSION AS (-n)")


def publish(objects, shown, **options):
    tables = {"t": "SELECT changed.id", **({"m": None} if STORED in objects else {})}
    return objects + view(shown) + define("v", tables, **options) + ROWS


@pytest.mark.long_only
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.sampled
def test_a_look_heals_the_copy(shop, change):
    objects, shown, statements = CHANGES[change]
    session = shop.connect(True)
    for step in (publish(objects, shown), DRAIN, statements, DRAIN + COUNT):
        fetch(session, step)
    with pytest.raises(AssertionError):
        assert_exact(session, "v")
    fetch(session, LOOK + DRAIN)
    assert_exact(session, "v")
    assert sent(session, LOOK) == []


@pytest.mark.long_only
@pytest.mark.parametrize("change", ["rename a label", "rename an attribute", "a search mapping"])
def test_a_definition_heals_the_copy_before_any_look(shop, change):
    objects, shown, statements = CHANGES[change]
    session = shop.connect(True)
    for step in (publish(objects, shown), DRAIN, statements, define("v", {"t": "SELECT changed.id"}), DRAIN):
        fetch(session, step)
    assert_exact(session, "v")


OTHER = "CREATE TABLE u (n int); INSERT INTO u VALUES (1);"
# The options of the definition, a change after which its triggers miss writes, and such a write.
MISFITS = {
    "another table": ({}, OTHER + view("(SELECT sum(n) FROM u)::int"), "INSERT INTO u VALUES (1)"),
    "another column": ({"columns": {"t": ["n"]}}, "ALTER TABLE t ADD m int DEFAULT 0;" + view("m"),
                       "UPDATE t SET m = m + 1"),
    "a recreated table": ({}, "DROP TABLE t CASCADE;" + TABLE + ROWS + view("n"), "UPDATE t SET n = n + 1"),
    "a new heir": ({}, "CREATE TABLE heir () INHERITS (t); INSERT INTO heir VALUES (21, 0), (22, 0)",
                   "DELETE FROM heir WHERE id = (SELECT max(id) FROM heir)"),
    "disabled triggers": ({}, "ALTER TABLE t DISABLE TRIGGER USER", "UPDATE t SET n = n + 1"),
}


@pytest.mark.long_only
@pytest.mark.parametrize("misfit", MISFITS)
def test_a_look_finds_the_writes_that_the_triggers_miss(shop, misfit):
    options, change, write = MISFITS[misfit]
    session = shop.connect(True)
    fetch(session, publish(TABLE, "n", **options) + DRAIN)
    for step in (change, write, write):
        fetch(session, step + ";" + DRAIN + COUNT)
        fetch(session, LOOK + DRAIN)
        assert_exact(session, "v")
    assert sent(session, LOOK) == []


def test_such_writes_wait_while_the_last_refresh_may_be_running(shop):
    session = shop.connect(True)
    fetch(session, publish(TABLE, "n") + "ALTER TABLE t DISABLE TRIGGER USER;" + DRAIN + COUNT)
    fetch(session, LOOK + DRAIN)
    shop.cluster.sql("UPDATE pg_class SET reltuples = 1e7 WHERE oid = 'acemq.state'::regclass", dbname=shop.name)
    fetch(session, "UPDATE t SET n = 0;" + COUNT)
    assert sent(session, LOOK) == []
    shop.sql("UPDATE acemq.state_view SET refreshed_at = refreshed_at - interval '1 hour'")
    fetch(session, LOOK + DRAIN)
    assert_exact(session, "v")
    assert sent(session, view("-n") + LOOK) == [{"refresh": "begin"}]


def test_a_foreign_table_that_reads_another_source_is_refreshed(shop):
    session = shop.connect(True)
    fetch(session, TABLE + "CREATE EXTENSION file_fdw; CREATE SERVER files FOREIGN DATA WRAPPER file_fdw;"
          "CREATE FOREIGN TABLE f (c text) SERVER files OPTIONS (filename '/dev/null');"
          + view("(SELECT count(*) FROM f)") + define("v", {"t": "SELECT changed.id", "f": None}) + ROWS + DRAIN)
    fetch(session, "ALTER FOREIGN TABLE f OPTIONS (SET filename 'PG_VERSION');" + LOOK + DRAIN)
    assert_exact(session, "v")


def test_the_first_rows_can_come_without_a_trigger(shop):
    """The definition is repeated before any look, while the view has yet to send a row."""
    session = shop.connect(True)
    fetch(session, define())
    fetch(session, "ALTER TABLE orders DISABLE TRIGGER USER; INSERT INTO orders VALUES (1);" + define())
    fetch(session, LOOK + DRAIN)
    assert_exact(session)


@pytest.mark.long_only
def test_routine_work_starts_no_refresh(shop):
    session = shop.connect(True)
    fetch(session, publish(ENUM + PARTS, "n") + DRAIN)
    for statement in ("UPDATE t SET n = 0;" + DRAIN, "VACUUM (FREEZE, ANALYZE)", "CREATE INDEX ON t (n)",
                      "REINDEX TABLE t", "ALTER TABLE t ADD unread e", RENAME, "GRANT SELECT ON t, v TO PUBLIC",
                      "TRUNCATE orders", "BEGIN; TRUNCATE t;" + view("-n") + "ROLLBACK",
                      define("v", {"t": "SELECT changed.id"}, name="other"),
                      f"ALTER DATABASE {shop.name} SET work_mem = '5MB'"):
        fetch(session, statement)
        assert sent(session, LOOK) == [], statement


def test_a_look_writes_nothing_and_locks_nothing_of_the_user(shop):
    session, migration = shop.connect(), shop.connect()
    shop.sql(publish(PARTS + FUNCTION.format("n"), "f(n)") + DRAIN)
    fetch(session, LOOK)
    assert fetch(session, "SELECT pg_current_xact_id_if_assigned()") == [(None,)]
    assert fetch(session, "SELECT relname FROM pg_locks JOIN pg_class c ON c.oid = relation"
                          " WHERE pid = pg_backend_pid() AND relnamespace = 'public'::regnamespace") == []
    session.rollback()

    # Nor does an open migration of one view keep another from healing.
    shop.sql(define(exchange="y", name="other"))
    shop.sql("TRUNCATE t, orders")
    fetch(migration, view("-n") + "LOCK t;" + define("v", {"t": "SELECT changed.id"}))
    assert sent(session, LOOK) == [{"refresh": "begin"}]


@pytest.mark.long_only
def test_the_setting_leaves_the_change_to_the_doctor(shop):
    shop.sql(publish(TABLE, "n") + DRAIN)
    shop.sql("SET acemq.state_auto_refresh = off")
    assert "published views" not in findings(shop)
    shop.sql("TRUNCATE t; DELETE FROM acemq.outbox;" + LOOK)
    assert shop.sql(SENT) == [] and "state_auto_refresh is off" in findings(shop)["published views"]
    assert len(drained(shop.connect(True), LOOK)) == 3
    assert "published views" not in findings(shop)


def failure(session):
    """What a relay reports after a look."""
    return fetch(session, "SELECT concat(current_setting('acemq_relay.watch_error', true))")[0][0]


@pytest.mark.long_only
def test_a_refresh_that_fails_keeps_no_other_view_from_healing(shop):
    session = shop.connect(True)
    fetch(session, publish(TABLE, "n") + define(exchange="y", name="other") + "INSERT INTO orders VALUES (7);" + DRAIN)
    ((queue,),) = fetch(session, "SELECT queue FROM acemq.consumer WHERE name = %s", (CONSUMER,))
    fetch(session, "ALTER TABLE acemq.outbox ADD CONSTRAINT no_jobs CHECK (routing_key <> %s) NOT VALID", (queue,))
    fetch(session, "TRUNCATE t, orders")
    assert drained(session, LOOK) == [gone(7)]
    assert '"order" on exchange "x"' in failure(session) and "no_jobs" in failure(session)
    fetch(session, "ALTER TABLE acemq.outbox DROP CONSTRAINT no_jobs")
    assert len(drained(session, LOOK)) == 3 and failure(session) == ""


@pytest.mark.long_only
def test_a_refresh_that_meets_a_lock_is_no_failure(shop):
    session, other = shop.connect(True), shop.connect()
    fetch(session, publish(TABLE, "n") + DRAIN)
    fetch(session, "TRUNCATE t")
    fetch(other, "LOCK acemq.outbox IN SHARE MODE")
    fetch(session, LOOK)
    other.rollback()
    assert failure(session) == "" and len(drained(session, LOOK)) == 3


def test_a_view_that_is_missing_is_refreshed_when_it_returns(shop):
    session = shop.connect(True)
    fetch(session, publish(TABLE, "n") + DRAIN)
    assert sent(session, "DROP VIEW v;" + LOOK) == []
    assert len(drained(session, view("-n") + LOOK)) == 3


def await_exact(db, bodies, source):
    def is_exact():
        bodies.extend(json.loads(message.body) for message in db.vhost.drain("all"))
        return copy_of(bodies) == {row["id"]: row for (row,) in db.sql(f"SELECT row_to_json(v) FROM {source} v")}

    await_until(is_exact, WAIT, lambda: f"an exact copy, and not {copy_of(bodies)}", 0.2)


@pytest.mark.quick
def test_the_relay_heals_a_reverted_migration(live_shop):
    db, bodies = live_shop, []
    db.sql(publish(TABLE, "n"))
    db.sql(view("-n") + "UPDATE t SET n = n + 1")
    await_exact(db, bodies, "v")
    db.sql(view("n"))
    await_exact(db, bodies, "v")


@pytest.mark.long_only
def test_the_doctor_reports_a_refresh_that_fails(live_shop):
    db, bodies = live_shop, []
    db.sql(publish(TABLE, "n"))
    await_exact(db, bodies, "v")
    db.sql("ALTER TABLE acemq.state_view ADD CONSTRAINT refuses CHECK (false) NOT VALID;" + view("-n"))
    assert "changed views are not refreshed" in await_finding(db, "background jobs", '"refuses"')
    db.sql("ALTER TABLE acemq.state_view DROP CONSTRAINT refuses")
    await_exact(db, bodies, "v")
    await_clean_doctor(db)


@pytest.mark.long_only
def test_the_relay_heals_a_new_setting_of_the_database(live_shop):
    db, bodies = live_shop, []
    db.sql(publish(TABLE, "current_setting('shop.vat', true)"))
    await_exact(db, bodies, "v")
    db.sql(f"ALTER DATABASE {db.name} SET shop.vat = 19; SET shop.vat = 19")
    await_exact(db, bodies, "v")


def leave_keys_in_the_queue(db):
    """Returns the bodies that were sent before, and the queue."""
    db.sql(define() + "SELECT acemq.declare_queue('stays'); INSERT INTO orders VALUES (1, 1), (2, 2)")
    bodies = received(db)
    assert db.sql("SELECT fingerprint = acemq._state_fingerprint(v), refreshed_at FROM acemq.state_view v") == [
        (True, None)]
    db.sql(f"SELECT acemq.consumer_pause('{CONSUMER}')")
    await_consumer(db, CONSUMER, state="paused")
    db.sql("UPDATE orders SET total = 0 WHERE id = 1; DELETE FROM orders WHERE id = 2")
    queue = db.value("SELECT queue FROM acemq.consumer")
    await_until(lambda: db.vhost.count(queue) == 2, WAIT)
    await_empty_outbox(db)
    return bodies, queue


@pytest.mark.long_only
@pytest.mark.parametrize("found_by", ["a repeated definition", "a new relay", "the consumer"])
def test_keys_that_are_lost_with_their_queue_start_a_refresh(live_shop, found_by):
    db = live_shop
    bodies, queue = leave_keys_in_the_queue(db)
    db.vhost.delete(queue)
    if found_by == "a repeated definition":
        db.sql(define() + "SELECT acemq.outbox_add('', %s, jsonb_build_object('id', '0'))", (queue,))
        await_empty_outbox(db)
    elif found_by == "a new relay":
        db.kill_relay()
    db.sql(RESUME)
    await_exact(db, bodies, "order_state")
    await_clean_doctor(db)


@pytest.mark.long_only
def test_so_does_a_replaced_broker(live_shop):
    db = live_shop
    bodies, _ = leave_keys_in_the_queue(db)
    with db.relay_stopped():
        db.vhost.replace()
        db.vhost.declare("all", exchange="x")
    await_finding(db, "replaced broker")
    db.sql("SELECT acemq.relay_resume();" + RESUME)  # the rows would wait five minutes for other subscribers
    await_exact(db, bodies, "order_state")


@pytest.mark.long_only
def test_so_does_a_move_of_the_database(live_shop, relay_settings):
    bodies, _ = leave_keys_in_the_queue(live_shop)
    with restored_copy(live_shop, relay_settings(live_shop.vhost)) as copy:
        copy.vhost = live_shop.vhost
        copy.sql("SELECT acemq.relay_resume();" + RESUME)
        await_exact(copy, bodies, "order_state")


@pytest.mark.long_only
def test_ten_times_the_views_take_ten_times_the_reads(shop):
    """Both for a look and for the doctor."""
    reads = """SELECT sum(pg_stat_get_xact_tuples_returned(oid) + pg_stat_get_xact_tuples_fetched(oid))
               FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace"""

    def measure(first, last):
        for n in range(first, last):
            shop.sql(f"CREATE TABLE t{n} (id int); CREATE VIEW v{n} AS TABLE t{n};"
                     + define(f"v{n}", {f"t{n}": "SELECT changed.id"}, name=f"v{n}"))
        session = shop.connect()
        for call in (LOOK, "SELECT FROM acemq._check_published_views()"):
            fetch(session, call)
            ((before,),) = fetch(session, reads)
            fetch(session, call)
            yield fetch(session, reads)[0][0] - before
        session.close()

    few, many = list(measure(0, 8)), list(measure(8, 80))
    assert many[0] < 12 * few[0] and many[1] < 12 * few[1], (few, many)
