"""acemq.outbox_trigger()."""

import concurrent.futures
import contextlib
import json
import random
import time

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, call, role
from doctor import await_clean_doctor
from managed import current_status, relaying_database
from manual import code_block


def publish_changes(db, arguments="'changes'", table="t", when="AFTER INSERT OR UPDATE OR DELETE", each="ROW"):
    db.sql(f"CREATE OR REPLACE TRIGGER each_{each} {when} ON {table} FOR EACH {each}"
           f" EXECUTE FUNCTION acemq.outbox_trigger({arguments})")


def writer_role(db):
    """A role with as few privileges as the trigger needs."""
    return role(db, "producer") if db.is_plain else role(db)


def added(db, expression):
    return [value for (value,) in db.sql(f"SELECT {expression} FROM acemq.test_messages()")]


@pytest.mark.quick
def test_events_on_the_wire_from_a_role_without_privileges(db):
    db.vhost.declare("q", exchange="changes")
    db.sql("CREATE TABLE t (id int PRIMARY KEY, v text); GRANT ALL ON t TO PUBLIC")
    publish_changes(db)
    publish_changes(db, when="AFTER TRUNCATE", each="STATEMENT")
    began = int(time.time() * 1000)
    with writer_role(db) as name:
        db.sql(f"SET ROLE {name}")
        db.sql("BEGIN; INSERT INTO t VALUES (9, 'rolled back'); ROLLBACK")
        db.sql("INSERT INTO t VALUES (1, 'é'); UPDATE t SET v = NULL; UPDATE t SET id = 2; DELETE FROM t; TRUNCATE t")
    messages = db.vhost.drain("q", 6, WAIT)
    events = [json.loads(message.body) for message in messages]
    first, changed, moved = {"id": 1, "v": "é"}, {"id": 1, "v": None}, {"id": 2, "v": None}
    assert [(e["op"], e["before"], e["after"]) for e in events] == [
        ("c", None, first), ("u", first, changed), ("d", changed, None), ("c", None, moved), ("d", moved, None),
        ("t", None, None)]
    assert [m.routing_key for m in messages] == [
        f"public.t.{operation}" for operation in ("insert", "update", "delete", "insert", "delete", "truncate")]
    assert all(e["source"] == {"db": db.name, "schema": "public", "table": "t"} for e in events)
    assert all(began <= e["ts_ms"] <= time.time() * 1000 for e in events)
    assert {m.headers["ordering-key"] for m in messages} == {"public.t"}


@pytest.mark.long_only
def test_columns_without_equality_and_changing_columns(db):
    db.vhost.declare("q", exchange="changes")
    table = '"a ""T"""'
    db.sql(f'CREATE TABLE {table} (j json, p point, x xml, "createdAt" date, id int PRIMARY KEY, large text)')
    db.sql(f"""INSERT INTO {table} SELECT '{{"a": 1}}', '(1,2)', '<a/>', '2026-01-01', 1, string_agg(md5(i::text), '')
               FROM generate_series(1, 32768) i""")
    publish_changes(db, table=table)
    for change in ("ADD n int DEFAULT 7", "RENAME x TO y", "DROP j", "ADD g int GENERATED ALWAYS AS (id * 2) STORED"):
        db.sql(f"ALTER TABLE {table} {change}")
        before = db.value(f"SELECT to_json(r) FROM {table} r")
        after = db.value(f'UPDATE {table} r SET "createdAt" = "createdAt" + 1 RETURNING to_json(r)')
        event = json.loads(db.vhost.get("q", WAIT).body)
        assert (event["op"], event["before"], event["after"], event["source"]["table"]) == ("u", before, after, 'a "T"')


def test_prefix_and_omitted_columns(offline):
    offline.sql('CREATE TABLE t (id int, secret text, "apiKey" text, "a, b" text)')
    publish_changes(offline, """'changes', 'user', 'SECRET, apiKey,"a, b"'""")
    offline.sql("INSERT INTO t VALUES (1, 's', 'k', 'x')")
    assert (added(offline, "routing_key"), added(offline, "payload -> 'after'")) == (["user.insert"], [{"id": 1}])
    offline.sql("ALTER TABLE t RENAME secret TO password")
    with pytest.raises(psycopg2.errors.UndefinedColumn, match="SECRET"):
        offline.sql("DELETE FROM t")


@pytest.mark.long_only(except_every=2)
@pytest.mark.both_installs
@pytest.mark.parametrize("secrets", [1, 200])
def test_only_the_listed_columns_are_sent(offline, secrets):
    offline.sql('CREATE TABLE t (id int PRIMARY KEY, gone int, secret text, "apiKey" text, "a, b" text)')
    publish_changes(offline, """'changes', '', 'only: "a, b",apiKey , ID, id'""")
    offline.sql("ALTER TABLE t DROP gone" + "".join(f", ADD later{n} text DEFAULT 's'" for n in range(secrets)))
    offline.sql("INSERT INTO t VALUES (1, 's', 'k', 'x'); ALTER TABLE t RENAME secret TO password; DELETE FROM t")
    row = {"id": 1, "apiKey": "k", "a, b": "x"}
    assert added(offline, "payload - '{op, ts_ms, source}'::text[]") == [
        {"before": None, "after": row}, {"before": row, "after": None}]
    offline.sql('ALTER TABLE t RENAME "apiKey" TO key')
    with pytest.raises(psycopg2.errors.UndefinedColumn, match="apiKey"):
        offline.sql("INSERT INTO t VALUES (2)")


@pytest.mark.both_installs
@pytest.mark.parametrize("listed", ["id", "id, later"])
def test_a_column_that_is_newer_than_the_writers_snapshot(offline, listed):
    """The plain install cannot see it in the catalogs, and lets the writer retry."""
    offline.sql("CREATE TABLE t (id int PRIMARY KEY)")
    publish_changes(offline, "'changes', '', 'only: id'")
    with contextlib.closing(offline.connect(True)) as writer:
        fetch(writer, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
        offline.sql("ALTER TABLE t ADD later int DEFAULT 1, ADD secret text DEFAULT 's'")
        publish_changes(offline, f"'changes', '', 'only: {listed}'")
        if offline.is_plain:
            with pytest.raises(psycopg2.errors.SerializationFailure):
                fetch(writer, "INSERT INTO t VALUES (1)")
            fetch(writer, "ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ")
        fetch(writer, "INSERT INTO t VALUES (1); COMMIT")
    assert added(offline, "payload -> 'after'") == [dict.fromkeys(listed.split(", "), 1)]


def test_a_wrong_trigger_fails_the_write(offline):
    offline.sql("CREATE TABLE t (id int)")
    for definition, sqlstate in (({"when": "BEFORE INSERT"}, "39P01"), ({"each": "STATEMENT"}, "39P01"),
                                 ({"arguments": ""}, "22023"), ({"arguments": "'e', '', 'id', 'id'"}, "22023"),
                                 ({"arguments": "'e', '', 'a b'"}, "22023"),
                                 ({"arguments": "'e', '', 'only: '"}, "22023"),
                                 ({"arguments": "'e', '', 'only id'"}, "22023"),
                                 ({"arguments": "'e', '', 'only: xmin'"}, "42703"),
                                 ({"arguments": "'e', '', 'xmin'"}, "42703"),
                                 ({"arguments": f"'e', '{'p' * 250}'"}, "22001")):
        offline.sql("BEGIN")
        publish_changes(offline, **definition)
        with pytest.raises(psycopg2.Error) as refused:
            offline.sql("INSERT INTO t VALUES (1)")
        offline.sql("ROLLBACK")
        assert refused.value.pgcode == sqlstate, definition


def test_a_row_has_one_lane_whatever_the_session(offline):
    offline.sql("CREATE TABLE t (v int, at timestamptz, name varchar, PRIMARY KEY (name, at))")
    publish_changes(offline)
    offline.sql("INSERT INTO t VALUES (1, now(), repeat('a', 5000)), (2, now(), 'b')")
    offline.sql("SET timezone = 'Asia/Tokyo'; UPDATE t SET v = 3 WHERE v = 1; DELETE FROM t WHERE v = 2")
    keys = offline.value("SELECT array_agg(ordering_key ORDER BY id) FROM acemq.outbox")
    assert keys[0] == keys[2] != keys[1] == keys[3]
    assert added(offline, "headers ->> 'ordering-key'") == keys


def test_partitions_publish_as_their_table(offline):
    offline.sql("""CREATE TABLE t (id int PRIMARY KEY, v text) PARTITION BY LIST (id);
                   CREATE TABLE one PARTITION OF t FOR VALUES IN (1);
                   CREATE TABLE two (v text, id int NOT NULL); ALTER TABLE t ATTACH PARTITION two DEFAULT""")
    publish_changes(offline, "'changes', '', 'v'")
    offline.sql("INSERT INTO t VALUES (1, 'x'); UPDATE t SET id = 2")
    assert added(offline, "routing_key") == ["public.t.insert", "public.t.delete", "public.t.insert"]
    assert added(offline, "payload -> 'after'") == [{"id": 1}, None, {"id": 2}]


def test_a_deferred_trigger_publishes_at_commit(offline):
    offline.sql("CREATE TABLE t (id int PRIMARY KEY); CREATE CONSTRAINT TRIGGER c AFTER INSERT ON t INITIALLY DEFERRED"
                " FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('changes')")
    offline.sql("INSERT INTO t VALUES (1), (2); INSERT INTO t VALUES (3)")
    assert added(offline, "payload -> 'after' -> 'id'") == [1, 2, 3]


TABLE = "CREATE TABLE t (id int PRIMARY KEY, n numeric, f float DEFAULT random(), at timestamptz DEFAULT now(), v text)"
APPLY = """
CREATE FUNCTION apply(event jsonb) RETURNS void LANGUAGE sql AS $$
    DELETE FROM t WHERE event ->> 'op' = 't' OR id = (event -> 'before' ->> 'id')::int;
    INSERT INTO t SELECT * FROM jsonb_populate_record(NULL::t, event -> 'after') WHERE event ->> 'op' IN ('c', 'u');
$$"""
WRITES = {
    "INSERT INTO t (id, n) VALUES ({a}, {b}) ON CONFLICT (id) DO UPDATE SET n = t.n + 0.1": 50,
    "UPDATE t SET f = random() WHERE id BETWEEN {a} AND {a} + 3": 20,
    "UPDATE t SET id = {b} WHERE id = {a}": 15,
    "DELETE FROM t WHERE id = {a}": 10,
    "UPDATE t SET v = repeat(md5('{b}'), 32768) WHERE id = {a}": 1,
    "UPDATE t SET n = 0 WHERE id = {a}; SELECT 1 / 0": 3,
}


def write_randomly(session, seed, count, truncate):
    chance = random.Random(seed)
    for n, statement in enumerate(chance.choices(list(WRITES), list(WRITES.values()), k=count)):
        with contextlib.suppress(psycopg2.errors.UniqueViolation, psycopg2.errors.DivisionByZero,
                                 psycopg2.errors.DeadlockDetected):
            session.cursor().execute(statement.format(a=chance.randrange(30), b=chance.randrange(30)))
        if truncate and n == count * 3 // 4:
            session.cursor().execute("TRUNCATE t")


@pytest.mark.long_only
@pytest.mark.parametrize("truncate", [False, True])
def test_a_consumer_rebuilds_the_table_in_another_database(db, long_run, truncate):
    db.vhost.declare("q", exchange="changes")
    db.sql(TABLE)
    publish_changes(db)
    if truncate:
        publish_changes(db, when="AFTER TRUNCATE", each="STATEMENT")
    with relaying_database(db.cluster, f"{db.name}_replica", db.vhost) as replica:
        replica.sql(f"{TABLE}; {APPLY}")
        call(replica, "consumer_create", "q", "q", "apply", concurrency=3, ordered_by="header:ordering-key")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for writer in [pool.submit(write_randomly, db.connect(True), seed, 2000 if long_run else 150, truncate)
                           for seed in range(3)]:
                writer.result()
        call(db, "outbox_sweep", "10 min")
        await_until(lambda: db.status()["in_flight"] == 0, WAIT)
        published = current_status(db)["published"]
        await_consumer(replica, wait=10 * WAIT if long_run else WAIT, acked=published, dead_lettered=0)
        rows = "SELECT id, md5(t::text) FROM t ORDER BY id"
        assert replica.sql(rows) == db.sql(rows) != []
        await_clean_doctor(db)
        await_clean_doctor(replica)


def test_a_deferred_trigger(db):
    db.sql("""CREATE TABLE t (id int PRIMARY KEY); GRANT ALL ON t TO PUBLIC;
              CREATE CONSTRAINT TRIGGER publish AFTER INSERT ON t DEFERRABLE INITIALLY DEFERRED
              FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('', 't')""")
    db.vhost.declare("t.insert")
    with writer_role(db) as name:
        db.sql(f"SET ROLE {name}")
        db.sql("INSERT INTO t VALUES (101)")
    assert json.loads(db.vhost.get("t.insert", WAIT).body)["after"] == {"id": 101}


@pytest.mark.both_installs
@pytest.mark.parametrize("other", ["complete", '"Complete"', '"10_complete"'])
def test_the_manuals_triggers_keep_the_order_beside_one_that_changes_the_row_again(module_db, other):
    session = module_db.connect()
    for containing in ("CREATE TABLE users", "AFTER TRUNCATE"):
        fetch(session, code_block("outbox/row-changes.md", "sql", containing=containing))
    fetch(session, f"""
        CREATE FUNCTION complete() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            INSERT INTO users SELECT 1, 'seed' WHERE TG_OP = 'TRUNCATE';
            UPDATE users SET name = 'final' WHERE id = NEW.id;
            RETURN NULL;
        END $$;
        CREATE TRIGGER {other} AFTER INSERT ON users FOR EACH ROW EXECUTE FUNCTION complete();
        CREATE TRIGGER add_seed AFTER TRUNCATE ON users EXECUTE FUNCTION complete();
        TRUNCATE users""")
    events = fetch(session, "SELECT payload ->> 'op', payload #>> '{after, name}' FROM acemq.test_messages()")
    session.close()
    assert events == [("t", None), ("c", "seed"), ("u", "final")]
