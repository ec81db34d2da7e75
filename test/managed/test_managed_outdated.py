"""When acemq-relay checks the catalogs.  differential/test_like_a_new_session.py tests what a check finds."""

import contextlib
import json
import pathlib
import random

import pika
import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, await_effects, await_lock_wait, consumer, handler, publish, publish_numbers
from managed import OPERATOR, Relay
from pooler import PgBouncer

STORES_AMOUNT = "DECLARE a invoices.amount%TYPE := 10.49; BEGIN UPDATE invoices SET amount = a; END;"
DEFINE = f"""SELECT acemq.consumer_define('q', 'q', 'handle', '{json.dumps({"run_as": OPERATOR})}')"""


def consume(db, code):
    db.sql("CREATE TABLE invoices AS SELECT 0 AS amount; GRANT ALL ON invoices TO PUBLIC;"
           f"SELECT acemq.grant_access('{OPERATOR}', 'consumer')")
    db.vhost.declare("q")
    handler(db, code)
    db.sql(DEFINE)
    publish_numbers(db, [0])
    await_consumer(db, acked=1)


@contextlib.contextmanager
def served(db, vhost, mode, settings=""):
    """By a relay that connects directly, or through PgBouncer in this mode."""
    db.vhost = vhost
    with contextlib.closing(PgBouncer(db.cluster, db.cluster.sockets, OPERATOR, resets=mode == "resetting")) as pooler:
        config = pathlib.Path(pooler.config)
        if mode == "session":
            config.write_text(config.read_text().replace("= transaction", "= session") + settings)
        if mode != "direct":
            pooler.restart()
        with Relay(db, vhost, command="consume", **({} if mode == "direct" else pooler.environment())):
            yield


# What the handler's variables are declared as, and the migrations that give each a new {type}, in their order.
CHANGES = {
    "item.amount%TYPE": ["ALTER TABLE item ALTER amount TYPE {type}", "CREATE TABLE front.item (amount {type})",
                         "ALTER TABLE front.item ALTER amount TYPE {type}"],
    "pair.amount%TYPE": ["ALTER TYPE pair ALTER ATTRIBUTE amount TYPE {type}"],
    "price": ["ALTER DOMAIN price RENAME TO old_price; CREATE DOMAIN price AS {type}",
              "CREATE DOMAIN front.price AS {type}"],
}
MANY_ROUNDS = """DO $$ BEGIN
    WHILE clock_timestamp() < now() + interval '400 ms' LOOP PERFORM acemq._consume_outdated_at(false); END LOOP;
    END $$"""


@pytest.mark.long_only
@pytest.mark.parametrize("mode", ["direct", "transaction", "session", "resetting"])
def test_a_busy_consumer_sees_each_new_type_at_once(plain, vhost, mode):
    columns = ", ".join(f"c{n} int" for n in range(1000))
    plain.sql("".join(f"CREATE TYPE wide{n} AS ({columns});" for n in range(20)))
    plain.sql("""CREATE SCHEMA front; GRANT USAGE ON SCHEMA front TO PUBLIC; CREATE TABLE item (amount int);
                 CREATE TYPE pair AS (amount int); CREATE DOMAIN price AS int;
                 CREATE TABLE seen (id text, name text, scale int); GRANT ALL ON seen TO PUBLIC""")
    code = "".join(f"DECLARE a {name} := 0; BEGIN INSERT INTO seen VALUES (m.id, '{name}', scale(a)); END;"
                   for name in CHANGES)
    plain.sql(f"ALTER DATABASE {plain.name} SET search_path = front, public")
    names = [name for name, migrations in CHANGES.items() for _ in migrations]
    random.Random(mode).shuffle(names)
    with served(plain, vhost, mode):
        consume(plain, code)
        plain.sql(MANY_ROUNDS)
        for n, name in enumerate(names, 1):
            plain.sql(CHANGES[name][names[:n - 1].count(name)].format(type=f"numeric(12, {n})"))
            plain.sql("DELETE FROM seen")
            publish_numbers(plain, range(30 * n, 30 * n + 30))
            await_effects(plain, 30 * n + 1)
            assert plain.sql("SELECT DISTINCT scale FROM seen WHERE name = %s", (name,)) == [(n,)], name


# Each statement writes one catalog only, so no other part of the check can notice it instead.
OBJECTS = """
    CREATE SCHEMA other; CREATE TYPE state AS ENUM (); CREATE DOMAIN price AS int;
    CREATE FUNCTION place(state) RETURNS int RETURN 1; CREATE FUNCTION plus(int, int) RETURNS int RETURN 1"""
CHANGES_OF_OBJECTS = [
    "CREATE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'",
    "CREATE OR REPLACE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 2; END'",
    "CREATE OR REPLACE FUNCTION f(n int = 1) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 2; END'",
    "DROP FUNCTION f; CREATE FUNCTION f(n int) RETURNS numeric RETURN 1",
    "CREATE FUNCTION f(n bigint) RETURNS int RETURN 1", "DROP FUNCTION f(bigint)",
    "ALTER FUNCTION f IMMUTABLE", "ALTER FUNCTION f SECURITY DEFINER", "ALTER FUNCTION f SET search_path = other",
    f"ALTER FUNCTION f OWNER TO {OPERATOR}", "REVOKE ALL ON FUNCTION f FROM PUBLIC",
    "ALTER FUNCTION f RENAME TO g; ALTER FUNCTION g RENAME TO f", "ALTER FUNCTION f SET SCHEMA other",
    "CREATE PROCEDURE p() LANGUAGE sql AS ''", "CREATE AGGREGATE total(int) (sfunc = plus, stype = int)",
    "ALTER SCHEMA other RENAME TO another",
    "CREATE OPERATOR + (function = plus, leftarg = int, rightarg = int)",
    "CREATE CAST (state AS int) WITH FUNCTION place",
    "ALTER DOMAIN price ADD CHECK (VALUE > 0)",
    'CREATE COLLATION sorting FROM "C"',
    "CREATE TEXT SEARCH CONFIGURATION words (COPY = simple)",
    "CREATE TEXT SEARCH DICTIONARY words (template = simple)",
    "ALTER DATABASE plain SET work_mem = '5MB'", f"ALTER ROLE {OPERATOR} IN DATABASE plain SET work_mem = '6MB'"]


@pytest.mark.long_only
def test_each_change_of_a_function_or_another_object_ends_the_session(db):
    """PostgreSQL renews most plans by itself, so a handler's results would not show a part that the check lacks."""
    db.sql(OBJECTS + "; CREATE TABLE backends (id text, pid int); GRANT ALL ON backends TO PUBLIC")
    consume(db, "INSERT INTO backends VALUES (m.id, pg_backend_pid());")
    kept = []
    for n, statement in enumerate(["SELECT", *CHANGES_OF_OBJECTS], 1):
        db.sql(statement)
        publish_numbers(db, [n])
        await_effects(db, n + 1)
        if db.value("SELECT count(DISTINCT pid) = 1 FROM backends WHERE id IN (%s, %s)", (f"m{n - 1}", f"m{n}")):
            kept.append(statement)
    assert kept == ["SELECT"]


@pytest.mark.long_only
def test_a_failure_costs_one_check(db):
    """The check after the failure also serves the next round."""
    db.sql(f"ALTER DATABASE {db.name} SET track_functions = pl")
    db.relay.stop()
    db.relay.start()
    consume(db, "ASSERT m.id = 'm0';")
    publish_numbers(db, range(1, 41))
    await_consumer(db, dead_lettered=40)
    db.relay.stop()
    await_until(lambda: not db.sql("SELECT FROM pg_stat_activity WHERE usename = %s", (OPERATOR,)), WAIT)
    assert 40 <= db.value("SELECT pg_stat_get_function_calls('acemq._catalog_checksum'::regproc)") < 70


def test_a_message_that_follows_a_failure_sees_a_migration_in_between(db):
    consume(db, "ASSERT m.id <> 'bad';" + STORES_AMOUNT)
    for n in range(1, 4):
        publish(db, {}, message_id="bad")
        await_until(lambda: db.relay.logged().count("failed on message") >= n, WAIT, interval=0)
        db.sql(f"ALTER TABLE invoices ALTER amount TYPE numeric(12, {n})")
        publish_numbers(db, [n])
        await_effects(db, n + 1)
        assert db.value("SELECT amount::text FROM invoices") == ["10.5", "10.49", "10.490"][n - 1]


def test_only_the_first_round_of_a_session_can_go_unchecked(plain):
    is_outdated = "SELECT is_outdated FROM acemq._consume_open(pg_backend_pid(), may_check => false)"
    plain.sql("CREATE TABLE item (amount int); SELECT acemq._consume_outdated_at(false)")
    with contextlib.closing(plain.connect(autocommit=True)) as session:
        plain.sql("ALTER TABLE item ALTER amount TYPE numeric")
        assert fetch(session, is_outdated) == [(False,)]
        fetch(session, "DISCARD ALL")
        assert fetch(session, is_outdated) == [(True,)]


def test_a_call_that_fails_behind_a_truncate_costs_no_attempt(db):
    db.sql(f"ALTER DATABASE {db.name} SET default_transaction_isolation = 'repeatable read'")
    consume(db, "ASSERT EXISTS (SELECT FROM invoices);")
    with contextlib.closing(db.connect()) as reload:
        fetch(reload, "TRUNCATE invoices; INSERT INTO invoices VALUES (1)")
        publish_numbers(db, [1])
        await_lock_wait(db)
        reload.commit()
    await_until(lambda: db.value("SELECT acked + dead_lettered = 2 FROM acemq.consumers"), WAIT)
    assert db.sql("SELECT attempt FROM effects") == [(1,), (1,)]


def test_no_call_is_sent_on_a_connection_that_a_small_pool_cannot_serve(plain, vhost):
    """It would wait until another connection has been idle for long enough to be closed."""
    plain.vhost = vhost
    vhost.declare("q")
    plain.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_define('q', 'q', %s, %s)",
              (OPERATOR, handler(plain), json.dumps({"run_as": OPERATOR, "concurrency": 4})))
    plain.sql("SELECT acemq._consume_outdated_at(false)")
    publish_numbers(plain, range(400))
    with served(plain, vhost, "session", "default_pool_size = 3\nquery_wait_timeout = 5\n"):
        assert not any(effect["redelivered"] for effect in await_effects(plain, 400))


def test_a_failure_after_a_migration_costs_no_attempt(db):
    consume(db, """DECLARE r record; BEGIN SELECT * INTO r FROM invoices; PERFORM r.amount + 1;
                   EXCEPTION WHEN OTHERS THEN RAISE 'could not bill: %', SQLERRM; END;""")
    db.sql("ALTER TABLE invoices ALTER amount TYPE bigint")
    publish_numbers(db, range(1, 6))
    assert await_consumer(db, acked=6)["dead_lettered"] == 0


@pytest.mark.long_only
def test_constant_ddl_stops_no_consumer(db):
    consume(db, "")
    publish_numbers(db, range(1, 20))

    def migrate():
        db.sql("ALTER FUNCTION handle COST 100")
        return db.value("SELECT count(*) = 20 FROM effects")

    await_until(migrate, WAIT, lambda: consumer(db), interval=0)


def test_columns_are_read_only_after_a_change_of_a_relation(plain):
    def reads_after(statement):
        count = "SELECT coalesce(pg_stat_get_xact_function_calls('acemq._sum_relations'::regproc), 0)"
        plain.sql(statement)
        plain.sql("BEGIN; SET LOCAL track_functions = pl")
        before = plain.value(count)
        plain.sql("SELECT acemq._consume_outdated_at(n > 2) FROM generate_series(1, 5) n")
        reads = plain.value(count) - before
        plain.sql("COMMIT")
        return reads

    assert reads_after("CREATE TABLE item (amount int); CREATE TEMP TABLE first ()") == 1
    for statement in ("INSERT INTO item VALUES (1)", "CREATE TEMP TABLE second ()",
                      "SELECT acemq._consume_finish('', ''), acemq._consume_flush()"):
        assert reads_after(statement) == 0, statement
    for statement in ("ALTER TABLE item RENAME amount TO total", "REVOKE ALL ON TYPE item FROM PUBLIC",
                      "DEALLOCATE ALL"):
        assert reads_after(statement) == 1, statement


def test_the_check_does_not_execute_a_statement_of_its_caller(plain):
    plain.sql("CREATE SEQUENCE ran; GRANT ALL ON ran TO PUBLIC")
    plain.sql(plain.value("SELECT acemq._types_statement()") + ", nextval('public.ran')")
    plain.sql("SELECT acemq._consume_outdated_at(false)")
    assert not plain.value("SELECT is_called FROM ran")


@pytest.mark.long_only
def test_times_from_another_clock_stop_neither_checks_nor_calls(db):
    consume(db, STORES_AMOUNT)
    db.sql("UPDATE acemq.catalog_state SET changed_at = now() + interval '1 day'")
    for n, (type, amount) in enumerate([("int", "10"), ("numeric", "10.49")], 1):
        db.sql(f"ALTER TABLE invoices ALTER amount TYPE {type}")
        publish_numbers(db, [n])
        await_consumer(db, acked=n + 1)
        assert db.value("SELECT amount::text FROM invoices") == amount


@pytest.mark.long_only
def test_a_message_behind_a_backlog_of_shared_transactions_sees_a_migration_in_between(db):
    """Those rounds get calls after their check was sent.  Each body is the least scale that its call must find."""
    def await_calls(count):
        await_until(lambda: db.value("SELECT count(*) FROM scales") >= count, WAIT, interval=0)

    consume(db, "")
    db.sql("""CREATE TABLE scales (expected int, found int); GRANT ALL ON scales TO PUBLIC;
              ALTER TABLE invoices ALTER amount TYPE numeric(12, 0);
              CREATE OR REPLACE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
              DECLARE a invoices.amount%TYPE := 1;
              BEGIN INSERT INTO scales VALUES (encode(m.body, 'escape')::int, scale(a)); END $$""")
    db.sql("SELECT acemq.consumer_define('q', 'q', 'handle', %s)",
           (json.dumps({"run_as": OPERATOR, "batch_size": 20}),))
    with db.vhost.channel() as channel:
        channel.tx_select()
        for scale in range(8):
            for n in range(900):
                channel.basic_publish("", "q", str(scale), pika.BasicProperties(message_id=f"{scale}-{n}"))
            channel.tx_commit()
            await_calls(901 * scale + 1)
            db.sql(f"ALTER TABLE invoices ALTER amount TYPE numeric(12, {scale + 1})")
            channel.basic_publish("", "q", str(scale + 1), pika.BasicProperties(message_id=f"after {scale}"))
            channel.tx_commit()
            await_calls(901 * (scale + 1))
    assert db.sql("SELECT * FROM scales WHERE found < expected") == []
