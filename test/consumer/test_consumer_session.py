"""The session that a handler runs in, and failures that are not the message's fault."""

import os

import pytest

from checks import await_until
from consuming import (WAIT, assert_clean, await_consumer, await_effects, call, calls, consume, effects, handler,
                       publish, publish_all, publish_numbers, role)
from processes import new_dir

RUN_PAYLOAD = "EXECUTE m.payload #>> '{}';"


def run(db, *statements):
    publish_all(db, [(statement, {}) for statement in statements])


def errors(db, count):
    return [dead.headers["x-acemq-error"].split(": ", 1)[1] for dead in db.vhost.drain("q.dlq", count, WAIT)]


def at_commit(db, code):
    """A row inserted into table deferred runs `code` when its transaction commits."""
    db.sql(f"""CREATE TABLE deferred (); GRANT ALL ON deferred TO PUBLIC;
               CREATE FUNCTION at_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {code} RETURN NULL; END $$;
               CREATE CONSTRAINT TRIGGER t AFTER INSERT ON deferred INITIALLY DEFERRED
                   FOR EACH ROW EXECUTE FUNCTION at_commit()""")


@pytest.mark.quick
@pytest.mark.both_installs
def test_a_handler_has_its_roles_rights_and_settings(db):
    db.sql("CREATE TABLE seen (who name DEFAULT current_user, memory text DEFAULT current_setting('work_mem'));"
           "GRANT ALL ON seen TO PUBLIC")
    record = "INSERT INTO seen DEFAULT VALUES;"
    at_commit(db, record)
    with role(db) as name:
        db.sql(f"ALTER ROLE {name} SET work_mem = '7MB'")
        consume(db, RUN_PAYLOAD, run_as=name, dead_letters="queue")
        run(db, record, "RESET ROLE; RESET SESSION AUTHORIZATION;" + record, "INSERT INTO deferred DEFAULT VALUES",
            "SET ROLE postgres", "SET SESSION AUTHORIZATION postgres", "TABLE acemq.outbox",
            "SHOW data_directory" if db.is_plain else "SHOW acemq.url")
        assert all("permission denied" in error or "must be superuser" in error for error in errors(db, 4))
        assert db.sql("TABLE seen") == [(name, "7MB")] * 3


@pytest.mark.quick
@pytest.mark.both_installs
def test_nothing_is_left_behind_for_the_next_message(db):
    db.sql("""CREATE VIEW state AS SELECT pg_backend_pid(), current_user, session_user,
                  current_setting('search_path') AS path, current_setting('synchronous_commit') AS sync,
                  nullif(current_setting('app.tenant', true), '') AS tenant, to_regclass('pg_temp.t')::oid AS temp,
                  (SELECT count(*) FROM pg_prepared_statements WHERE from_sql AND name <> 'acemq_types') AS prepared,
                  (SELECT count(*) FROM pg_cursors WHERE name <> '') AS held,
                  (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()) AS locks;
              CREATE TABLE seen (LIKE state)""")
    consume(db, "INSERT INTO public.seen TABLE public.state;" + RUN_PAYLOAD)
    changes = ["SET ROLE pg_monitor", "SET SESSION AUTHORIZATION pg_monitor", "SET search_path = nowhere",
               "SET app.tenant = 'a'", "SET synchronous_commit = on", "SET default_transaction_read_only = on",
               "CREATE TEMP TABLE t ()", "CREATE TEMP TABLE t ()", "PREPARE p AS SELECT", "SELECT pg_advisory_lock(1)",
               "DECLARE c CURSOR WITH HOLD FOR SELECT", "SET client_encoding = 'LATIN1'"]
    if db.is_plain:
        changes.remove("PREPARE p AS SELECT")
    run(db, *changes, "SELECT pg_advisory_lock(2); SELECT 1 / 0", "SELECT")
    await_consumer(db, acked=len(changes) + 1, dead_lettered=1)
    assert [row[1:] for row in db.sql("SELECT DISTINCT * FROM seen")] == [
        ("postgres", "postgres", '"$user", public', "off", None, None, 0, 0, 0)]


@pytest.mark.extension_only("it tests the worker's own process or settings")
def test_sequence_values_are_forgotten_and_listen_is_refused(db):
    db.sql("CREATE SEQUENCE s")
    consume(db, RUN_PAYLOAD, dead_letters="queue")
    run(db, "SELECT nextval('s')", "SELECT currval('s')", "LISTEN news")
    await_consumer(db, acked=1, dead_lettered=2)
    sequence, listen = errors(db, 2)
    assert "not yet defined in this session" in sequence and "LISTEN" in listen


def test_ordinary_sql_works_and_an_error_at_commit_fails_one_message(db):
    db.sql("CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent INITIALLY DEFERRED)")
    listener = db.connect(autocommit=True)
    listener.cursor().execute("LISTEN news")
    consume(db, RUN_PAYLOAD, dead_letters="queue")
    run(db, "INSERT INTO child VALUES (1); INSERT INTO parent VALUES (1)", "INSERT INTO child VALUES (2)",
        "CREATE TEMP TABLE t ON COMMIT DROP AS TABLE child", "NOTIFY news",
        "SET LOCAL synchronous_commit = on; DO $$ BEGIN ASSERT current_setting('synchronous_commit') = 'on'; END $$",
        "SET parallel_setup_cost = 0; SET min_parallel_table_scan_size = 0; SELECT count(*) FROM child")
    assert "child_id_fkey" in errors(db, 1)[0]
    await_consumer(db, acked=5, dead_lettered=1)
    await_until(lambda: listener.poll() or listener.notifies, WAIT, "the notification arrives")


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_timeout_is_a_failed_attempt_and_the_process_lives_on(db):
    at_commit(db, "PERFORM pg_sleep(600);")
    db.sql("CREATE TABLE pids (pid int DEFAULT pg_backend_pid()); SELECT pg_advisory_lock(1)")
    consume(db, RUN_PAYLOAD, timeout="1 s", dead_letters="queue")
    record = "INSERT INTO pids DEFAULT VALUES"
    run(db, record, "SELECT pg_sleep(600)", "SELECT pg_advisory_lock(1)", "INSERT INTO deferred DEFAULT VALUES",
        "SELECT pg_cancel_backend(pg_backend_pid()), pg_sleep(600)", record)
    causes = ["statement timeout"] * 3 + ["user request"]
    assert errors(db, 4) == [f"canceling statement due to {cause}" for cause in causes]
    await_consumer(db, acked=2)
    assert db.value("SELECT count(DISTINCT pid) FROM pids") == 1


def test_a_deadlock_costs_no_attempt(db):
    db.sql(f"ALTER DATABASE {db.name} SET deadlock_timeout = '50 ms'")
    consume(db, """PERFORM pg_advisory_xact_lock((m.payload -> 'n')::int);
                   WHILE (SELECT last_value FROM calls) < 2 LOOP PERFORM pg_sleep(0.01); END LOOP;
                   PERFORM pg_sleep(0.3), pg_advisory_xact_lock(3 - (m.payload -> 'n')::int);""",
            concurrency=2, prefetch=1)
    publish_numbers(db, [1, 2])
    assert [effect["attempt"] for effect in await_effects(db, 2)] == [1, 1]
    assert calls(db) > 2
    assert_clean(db)


def test_serializable_handlers_on_one_row_all_succeed(db):
    db.sql(f"ALTER DATABASE {db.name} SET default_transaction_isolation = serializable")
    db.sql("CREATE TABLE total AS SELECT 0 AS n")
    consume(db, "UPDATE total SET n = n + 1; PERFORM pg_sleep(0.005);", concurrency=3, prefetch=5)
    publish_numbers(db, range(100))
    await_consumer(db, acked=100)
    assert db.value("TABLE total") == 100 < calls(db)


def test_repeats_are_bounded(db):
    consume(db, "RAISE serialization_failure;", timeout="1 s", dead_letters="queue")
    publish(db, {})
    assert errors(db, 1) == ["serialization_failure"] and calls(db) > 1


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_broken_consumer_stops_and_recovers_by_itself(db):
    with role(db) as name:
        consume(db, run_as=name)
        breakages = [
            ("ALTER FUNCTION handle_q RENAME TO away", "does not exist", "ALTER FUNCTION away RENAME TO handle_q"),
            ("ALTER FUNCTION handle_q RENAME TO away; CREATE FUNCTION handle_q(acemq.message) RETURNS int RETURN 1",
             "cannot be a handler", "DROP FUNCTION handle_q; ALTER FUNCTION away RENAME TO handle_q"),
            ("REVOKE ALL ON FUNCTION handle_q FROM PUBLIC", "denied", "GRANT ALL ON FUNCTION handle_q TO PUBLIC"),
            (f"ALTER ROLE {name} NOLOGIN", "log in", f"ALTER ROLE {name} LOGIN"),
            (f"DROP ROLE {name}", "does not exist", f"CREATE ROLE {name} LOGIN")]
        if db.is_plain:
            del breakages[3:]  # NOLOGIN ends no session, and a role with privileges cannot be dropped
        for number, (damage, problem, repair) in enumerate(breakages, 1):
            db.sql(damage)
            publish_numbers(db, [number])
            assert problem in await_consumer(db, state="stopped")["problem"]
            await_until(lambda: db.vhost.count("q") == 1, WAIT, "the message is back in its queue")
            db.sql(repair)
            await_consumer(db, state="consuming", acked=number)
        assert_clean(db)


@pytest.mark.extension_only("it tests the worker's own process or settings")
def test_a_read_only_database_stops_the_consumer_until_it_is_writable(db):
    db.sql(f"ALTER DATABASE {db.name} SET default_transaction_read_only = on")
    call(db, "consumer_create", "q", db.vhost.declare("q"), handler(db))
    publish(db, {})
    assert "read-only" in await_consumer(db, state="stopped")["problem"]
    db.sql(f"ALTER DATABASE {db.name} RESET default_transaction_read_only")
    await_effects(db, 1)
    assert_clean(db)


@pytest.mark.long_only
def test_the_handler_is_replaced_under_load(db):
    """A call that overlaps a replacement is repeated in a new process, which needs some time before the next one."""
    consume(db, "PERFORM pg_sleep(0.001);", concurrency=2, dead_letters="queue")
    source = db.value("SELECT pg_get_functiondef('handle_q'::regproc)")
    publish_numbers(db, range(1000))
    while (handled := db.value(f"DROP FUNCTION handle_q; {source}; SELECT count(*) FROM effects")) < 1000:
        await_until(lambda: db.value("SELECT count(*) FROM effects") >= min(handled + 10, 1000), WAIT,
                    lambda: str(db.sql("TABLE acemq.consumers")), interval=0.05)
    assert handled == 1000
    assert_clean(db)
    handler(db, "RAISE 'new code';", "handle_q")
    publish(db, {})
    assert errors(db, 1) == ["new code"]


@pytest.mark.long_only
@pytest.mark.extension_only("it tests the worker's own process or settings")
def test_a_restored_consumer_goes_on_after_relay_resume(db, cluster, relay_settings):
    dump = os.path.join(new_dir("dump", cluster.user), "dump")
    server = ["-h", cluster.sockets, "-p", str(cluster.port)]
    consume(db, max_attempts=4, ordered_by="payload:n")
    publish_numbers(db, [1])
    await_consumer(db, acked=1, in_flight=0)
    definitions = db.sql("TABLE acemq.consumer")
    cluster.run("pg_dump", *server, "-Fc", "-f", dump, db.name)
    db.drop()
    publish_numbers(db, [1, 2])
    with cluster.database("consumer_restored", relay_settings(db.vhost), extensions=()) as restored:
        cluster.run("pg_restore", *server, "--exit-on-error", "-d", restored.name, dump)
        assert restored.sql("TABLE acemq.consumer") == definitions
        restored.await_state("fenced", timeout=WAIT)
        assert db.vhost.count("q") == 2
        call(restored, "relay_resume")
        await_consumer(restored, acked=1, duplicates=1)
        assert [effect["id"] for effect in effects(restored)] == ["m1", "m2"]
