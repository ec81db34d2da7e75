"""A handler of acemq-relay gets the right session, however the role, the pooler and the server are set up."""

import contextlib
import json
import pathlib
import re
import subprocess
import time

import psycopg2
import pytest

from cluster import Cluster, Database, fetch, major_version
from consuming import (await_consumer, calls, consumer, effects, handler, publish, publish_all,
                       publish_numbers, role)
from managed import OPERATOR, Relay, plain_database
from pooler import PgBouncer, pgbouncer_version
from receiving import await_numbers, eventually
from slow_link import SlowLink

INVOICES = "CREATE TABLE invoices (amount int); GRANT ALL ON invoices TO PUBLIC"
STORES_AMOUNT = "DECLARE a invoices.amount%TYPE := 10.49; BEGIN INSERT INTO invoices (amount) VALUES (a); END;"


def define(db, vhost, code="", function=None, run_as=OPERATOR, **options):
    """The consumer q, with dead letters in the table.  No process is started."""
    db.vhost = vhost
    vhost.declare("q")
    options = {"run_as": run_as, "dead_letters": "table", **options}
    db.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_define('q', 'q', %s, %s)",
           (run_as, function or handler(db, code), json.dumps(options)))


def relay(db, **environment):
    return Relay(db, db.vhost, command="consume", **environment)


@contextlib.contextmanager
def pool(cluster, **options):
    with contextlib.closing(PgBouncer(cluster, cluster.sockets, OPERATOR, resets=False, **options)) as pooler:
        pooler.restart()
        yield pooler


def in_each_backend(pooler, db, query, count=4):
    """The rows that the application gets in so many transactions that are open at once."""
    def connect():
        return psycopg2.connect(host="127.0.0.1", port=pooler.port, user=OPERATOR, password="secret", dbname=db.name)

    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(eventually(connect))) for _ in range(count)]
        rows = [fetch(client, query)[0] for client in clients]
        for client in clients:
            client.commit()
    return rows


def amounts(db):
    return [amount for (amount,) in db.sql("SELECT amount::text FROM invoices")]


def test_a_migration_while_the_relay_is_stopped_outdates_the_pool(plain, vhost):
    plain.sql(INVOICES)
    define(plain, vhost, STORES_AMOUNT)
    with pool(plain.cluster) as pooler:
        with relay(plain, **pooler.environment()) as process:
            publish_numbers(plain, [0])
            await_consumer(plain, acked=1)
            process.stop()
        in_each_backend(pooler, plain, "SELECT handle(NULL)")
        plain.sql("TRUNCATE invoices, effects; ALTER TABLE invoices ALTER amount TYPE numeric")
        publish_numbers(plain, range(1, 11))
        with relay(plain, **pooler.environment()):
            await_consumer(plain, acked=11, last_error=None)
    assert amounts(plain) == 10 * ["10.49"] and not any(effect["redelivered"] for effect in effects(plain))


def test_the_first_call_after_a_migration_has_the_new_type(plain, vhost):
    plain.sql(INVOICES + "; ALTER TABLE invoices ADD new0 bigint, ADD new1 numeric(9, 1), ADD new2 numeric")
    define(plain, vhost, STORES_AMOUNT)
    with relay(plain):
        for n, expected in enumerate(["10", "10.5", "10.49"]):
            plain.sql(f"TRUNCATE invoices; ALTER TABLE invoices RENAME amount TO old{n};"
                      f"ALTER TABLE invoices RENAME new{n} TO amount")
            publish_numbers(plain, [n])
            await_numbers(plain, n + 1)
            assert amounts(plain) == [expected]


def test_the_pool_keeps_its_backends_and_what_connect_query_has_set(plain, vhost):
    state = ("SELECT current_user::text, current_setting('search_path'), current_setting('app.tenant'),"
             " current_setting('app.region'), nullif(current_setting('app.other', true), '')")
    with role(plain, "consumer", "operator") as name:
        plain.sql(f"""{INVOICES}; GRANT {name} TO {OPERATOR}; CREATE SCHEMA shop; GRANT ALL ON SCHEMA shop TO PUBLIC;
                      CREATE TABLE shop.seen (who text, path text, tenant text, region text, other text);
                      GRANT ALL ON shop.seen TO PUBLIC; CREATE VIEW shop.state (a, b, c, d, e) AS {state};
                      GRANT ALL ON shop.state TO PUBLIC""")
        define(plain, vhost, f"INSERT INTO seen TABLE state; {STORES_AMOUNT} EXECUTE m.payload #>> '{{}}';")
        changes = ["SET search_path = nowhere", "SET app.tenant = 'b'", "SET app.other = 'b'", "RESET ALL",
                   "RESET ROLE", "SET statement_timeout = 0", "SELECT 1 / 0", "SELECT"]
        with pool(plain.cluster, connect_query=f"SET search_path = shop, public; SET statement_timeout = '7min';"
                  f"SET app.tenant = 'a'; SET app.region = 'ü'; SET ROLE {name}") as pooler:
            # A relay has seen the last migration, and the pooler's settings.
            in_each_backend(pooler, plain, "SELECT acemq._consume_open(0)", 1)
            pooler.restart()
            backends = in_each_backend(pooler, plain, "SELECT pg_backend_pid()")
            with relay(plain, **pooler.environment()) as process:
                for turn in (1, 2):
                    publish_all(plain, [(change, {}) for change in changes])
                    await_consumer(plain, acked=7 * turn, dead_lettered=turn)
                    plain.sql("ANALYZE invoices; TRUNCATE invoices")
                process.stop()
            expected = (name, "shop, public", "a", "ü", None)
            assert plain.sql("TABLE shop.seen") == 14 * [expected]
            after = in_each_backend(pooler, plain, f"{state}, current_setting('statement_timeout'), pg_backend_pid()")
            assert sorted(after) == [(*expected, "7min", pid) for (pid,) in sorted(backends)]


@pytest.mark.long_only
@pytest.mark.parametrize("connect_query", [None, pytest.param("SET search_path = public; SET app.tenant = 'a'",
                                                              marks=pytest.mark.long_only)])
def test_a_handler_gets_no_setting_that_another_client_has_left(plain, vhost, connect_query):
    """Each is left twice: on backends that handlers have used, and on new ones."""
    def leave(statement):
        if statement == "pg_dump":
            in_each_backend(pooler, plain, "SELECT", 1)
            dump = subprocess.run(["pg_dump", "--schema-only", "--table=seen"], env=process.environment,
                                  capture_output=True, text=True, check=False)
            # With PostgreSQL 18 or later, PgBouncer 1.26 drops a client that takes an empty search_path to a
            # second backend.  pg_dump has left that path in the first one by then.
            assert dump.returncode == 0 or (
                major_version() >= 18 and "invalid server parameter" in dump.stderr), dump.stderr
        else:
            in_each_backend(pooler, plain, f"{statement}; SELECT", 2)

    def handle_some():
        handled = len(effects(plain))
        publish_numbers(plain, range(handled, handled + 4))
        eventually(lambda: plain.sql("TABLE acemq.dead_letters") or len(effects(plain)) == handled + 4)
        assert plain.sql("SELECT error FROM acemq.dead_letters") == []
        assert plain.value("SELECT count(*) FROM seen") == handled + 4

    mark = plain.cluster.log_mark()
    with role(plain, "consumer") as other, pool(plain.cluster, connect_query=connect_query) as pooler:
        plain.sql(f"""CREATE TABLE seen (who text, tenant text, settings jsonb); GRANT ALL ON seen TO PUBLIC;
                      GRANT {other} TO {OPERATOR}; ALTER DATABASE {plain.name} SET work_mem = '7MB'""")
        define(plain, vhost, """INSERT INTO seen SELECT current_user, nullif(current_setting('app.tenant', true), ''),
                                                        jsonb_object_agg(name, setting) FROM pg_settings;""")
        with relay(plain, **pooler.environment()) as process:
            handle_some()
            for statement in ("pg_dump", "pg_dump", "SET search_path = nowhere", "SET app.tenant = 'b'",
                              f"SET ROLE {other}", "SET work_mem = '1MB'; SET TimeZone = 'Asia/Tokyo'",
                              "CREATE TEMP TABLE IF NOT EXISTS seen (LIKE public.seen)"):
                leave(statement)
                handle_some()
                process.stop()
                pooler.restart()
                leave(statement)
                process.start()
                handle_some()
    assert plain.sql("SELECT DISTINCT who, tenant, settings ->> 'work_mem' FROM seen") == [
        (OPERATOR, connect_query and "a", "7168")]
    assert plain.sql("SELECT key FROM seen, jsonb_each(settings) GROUP BY key HAVING count(DISTINCT value) > 1") == []
    adopted = set(re.findall("settings of a pooled session: (.*)", plain.cluster.log_since(mark)))
    assert adopted == ({"app.tenant, search_path"} if connect_query else set())


@pytest.mark.long_only
def test_a_pooler_may_give_each_backend_other_settings(plain, vhost):
    define(plain, vhost, "ASSERT current_setting('app.backend')::int = pg_backend_pid();", concurrency=3)
    with pool(plain.cluster, connect_query="SELECT set_config('app.backend', pg_backend_pid()::text, false)") as pooler:
        with relay(plain, **pooler.environment()):
            publish_numbers(plain, range(1000))
            await_consumer(plain, acked=1000)


@pytest.mark.long_only
def test_a_timeout_behind_a_lock_costs_no_attempt_with_slow_commits_and_another_role(plain, vhost):
    with role(plain, "consumer") as name, role(plain, "consumer") as login:
        plain.sql(f"""{INVOICES}; INSERT INTO invoices VALUES (0); GRANT {name} TO {login};
                      ALTER ROLE {login} SET role = {name}; ALTER ROLE {login} SET commit_delay = 100000;
                      ALTER ROLE {login} SET commit_siblings = 0""")
        define(plain, vhost, "UPDATE invoices SET amount = amount + 1;", run_as=login, timeout="400 ms", concurrency=3)
        with relay(plain, PGUSER=login):
            with contextlib.closing(plain.connect()) as holder:
                fetch(holder, "SELECT FROM invoices FOR UPDATE")
                publish_numbers(plain, range(12))
                eventually(lambda: calls(plain) >= 15)
            eventually(lambda: consumer(plain)["acked"] + consumer(plain)["dead_lettered"] == 12)
        assert amounts(plain) == ["12"]


@pytest.mark.long_only
def test_a_long_call_takes_effect_once_although_the_login_switches_roles(plain, vhost):
    with role(plain, "consumer") as name, role(plain, "consumer") as login:
        plain.sql(f"GRANT {name} TO {login}; ALTER ROLE {login} SET role = {name}")
        define(plain, vhost, "PERFORM pg_sleep(33);", run_as=login, timeout="2 min")
        with relay(plain, PGUSER=login):
            publish(plain, {})
            await_consumer(plain, acked=1)
        assert calls(plain) == 1


def test_what_one_call_leaves_fails_no_other_message(plain, vhost):
    define(plain, vhost, "EXECUTE m.payload #>> '{}';")
    harmless = ["SET TRANSACTION READ ONLY", "PREPARE p AS SELECT", "DEALLOCATE ALL",
                "CREATE TEMP TABLE t (); DECLARE c CURSOR FOR TABLE t"]
    failing = {"SET TRANSACTION READ ONLY; DELETE FROM effects": "25006", "PREPARE p AS SELECT; SELECT 1 / 0": "22012"}
    statements = 30 * ["SELECT"] + [each for statement in harmless for each in 5 * [statement, "SELECT"]]
    publish_all(plain, [(statement, {}) for statement in [*statements, *failing, *statements]])
    with relay(plain):
        await_consumer(plain, acked=2 * len(statements), dead_lettered=len(failing))
    assert plain.value("SELECT array_agg(error_code ORDER BY id) FROM acemq.dead_letter") == [*failing.values()]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("argument, options", [("jsonb", {}), ("VARIADIC jsonb[]", {"batch_size": 3})])
def test_an_immutable_handler_is_not_called_for_a_duplicate(plain, vhost, argument, options):
    plain.sql(f"""{INVOICES}; CREATE FUNCTION store() RETURNS void LANGUAGE sql AS 'INSERT INTO invoices VALUES (1)';
                  CREATE FUNCTION handle({argument}) RETURNS void LANGUAGE plpgsql IMMUTABLE
                      AS 'BEGIN PERFORM store(); END'""")
    define(plain, vhost, function="handle", **options)
    with relay(plain):
        publish_numbers(plain, 7 * [1])
        await_consumer(plain, acked=1, duplicates=6)
    assert amounts(plain) == ["1"]


def test_a_responder_that_has_switched_roles_still_replies(plain, vhost):
    with role(plain) as name:
        plain.sql(f"GRANT {name} TO {OPERATOR}")
        define(plain, vhost, function=handler(plain, f"SET LOCAL ROLE {name}; RETURN '7';", returns="jsonb"),
               mode="serve")
        with relay(plain):
            publish(plain, {}, reply_to="answers")
            eventually(lambda: plain.sql("SELECT 1 FROM acemq.outbox"))
        assert plain.sql("SELECT routing_key, convert_from(body, 'UTF8') FROM acemq.outbox") == [("answers", "7")]


def test_an_ambiguous_name_stops_the_consumer(plain, vhost):
    define(plain, vhost)
    with relay(plain):
        await_consumer(plain, state="consuming")
        plain.sql("CREATE FUNCTION handle(m acemq.message, flag int = 0) RETURNS void LANGUAGE sql AS ''")
        publish_numbers(plain, range(3))
        assert "is not unique" in await_consumer(plain, state="stopped")["problem"]
        plain.sql("DROP FUNCTION handle(acemq.message, int)")
        await_consumer(plain, acked=3, dead_lettered=0)


def test_a_handler_that_ends_its_backend_lets_other_messages_pass(plain, vhost):
    define(plain, vhost, "PERFORM pg_terminate_backend(pg_backend_pid()) WHERE m.id = 'm0';")
    with relay(plain):
        publish_numbers(plain, range(10))
        # A call that committed just before the session ended is repeated, and then counts as a duplicate.
        eventually(lambda: plain.value("SELECT acked + duplicates = 9 AND parked = 1 FROM acemq.consumers"))
        assert sorted(await_numbers(plain, 9)) == list(range(1, 10))


@pytest.mark.long_only
def test_read_only_spells_cost_no_attempt_and_few_errors(plain, vhost):
    define(plain, vhost, concurrency=2)
    with pool(plain.cluster) as pooler, relay(plain, **pooler.environment()):
        try:
            for spell in range(3):
                publish_numbers(plain, range(100 * spell, 100 * spell + 50))
                await_numbers(plain, 100 * spell + 1)
                mark, began = plain.cluster.log_mark(), time.monotonic()
                plain.cluster.configure(default_transaction_read_only="on")
                publish_numbers(plain, range(100 * spell + 50, 100 * spell + 100))
                eventually(lambda: "read-only" in plain.cluster.log_since(mark))
                time.sleep(0.5)  # a relay that spins causes hundreds of errors in this time
                plain.cluster.configure(default_transaction_read_only=None)
                assert plain.cluster.log_since(mark).count("ERROR") < 10 + 10 * (time.monotonic() - began)
        finally:
            plain.cluster.configure(default_transaction_read_only=None)
        assert sorted(await_numbers(plain, 300)) == list(range(300))
        assert await_consumer(plain, in_flight=0)["dead_lettered"] == 0


def make_read_only(cluster, stack):
    """Until the stack is left.  Since 1.26, PgBouncer overrides the setting with the value that it saw first."""
    if pgbouncer_version() < (1, 26):
        cluster.configure(default_transaction_read_only="on")
        stack.callback(eventually, lambda: cluster.sql("SHOW transaction_read_only") == [("off",)])
        stack.callback(cluster.configure, default_transaction_read_only=None)
    else:
        pathlib.Path(cluster.data, "standby.signal").touch()
        cluster.restart()
        stack.callback(cluster.promote)


@pytest.mark.long_only
def test_handlers_follow_the_writer_through_poolers_that_remember_its_former_role(vhost):
    """The old primary still answers, but is read-only.  Each pooler has met its server before the switch."""
    standby = Cluster(preload=None)
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(Cluster(preload=None))
        stack.callback(standby.destroy)
        db = stack.enter_context(plain_database(primary, "shop"))
        define(db, vhost)
        standby.copy_of(primary)
        poolers = [stack.enter_context(pool(cluster)) for cluster in (primary, standby)]
        for pooler in poolers:
            in_each_backend(pooler, db, "SELECT 1", 1)
        stack.enter_context(relay(db, PGHOST="127.0.0.1,127.0.0.1", PGPASSWORD="secret",
                                  PGPORT=",".join(str(pooler.port) for pooler in poolers)))
        publish_numbers(db, range(10))
        promoted = stack.enter_context(contextlib.closing(Database(standby, db.name)))
        await_numbers(promoted, 10)

        make_read_only(primary, stack)
        eventually(lambda: in_each_backend(poolers[0], db, "SHOW transaction_read_only") == 4 * [("on",)])
        standby.promote()
        publish_numbers(db, range(10, 20))
        assert sorted(await_numbers(promoted, 20)) == list(range(20))


@pytest.mark.long_only
def test_idle_consumers_cause_little_traffic_and_stay_reported(plain, vhost):
    define(plain, vhost)
    for number in range(1, 20):
        vhost.declare(f"q{number}")
    plain.sql("SELECT acemq.consumer_define('c' || n, 'q' || n, 'handle', %s) FROM generate_series(1, 19) n",
              (json.dumps({"run_as": OPERATOR, "dead_letters": "table"}),))
    consuming = "SELECT count(*) = 20 FROM acemq.consumers WHERE state = 'consuming'"
    with SlowLink(plain.cluster) as link, relay(plain, PGHOST=link.sockets):
        eventually(lambda: plain.value(consuming))
        before, began = link.bytes, time.monotonic()
        since = plain.value("SELECT clock_timestamp()")
        eventually(lambda: plain.value("SELECT min(seen_at) > %s FROM acemq._live_reports", (since,)))
        eventually(lambda: plain.value("SELECT (SELECT seen_at FROM acemq.consumer_process) > max(seen_at) + '1 s'"
                                       " FROM acemq.consumer_reports"))
        assert link.bytes - before < 10_000 * (1 + time.monotonic() - began)
        plain.sql("DELETE FROM acemq.consumer_reports")
        eventually(lambda: plain.value(consuming))
