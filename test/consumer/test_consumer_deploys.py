"""A migration under load costs no message an attempt."""

import pytest

from checks import await_until
from cluster import fetch
from consuming import (WAIT, absorbed, assert_clean, await_consumer, await_lock_wait, calls, consume, effects,
                       publish_numbers, role)

ACCOUNT = """CREATE TABLE account (id int, amount numeric(10, 2)); INSERT INTO account VALUES (1, 0);
             GRANT ALL ON account TO PUBLIC;"""


def assert_undisturbed(db, count):
    """All have taken effect at their first attempt and delivery.  An error on the way has been counted as absorbed."""
    await_until(lambda: db.value("SELECT acked + dead_lettered + rejected FROM acemq.consumers") >= count, WAIT)
    assert [(e["attempt"], e["redelivered"]) for e in effects(db)] == count * [(1, False)]
    assert (await_consumer(db, in_flight=0)["last_error"] is not None) == (absorbed(db) > 0)
    assert_clean(db)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_record_follows_a_columns_new_type(db):
    db.sql(ACCOUNT)
    consume(db, "DECLARE rec record; BEGIN SELECT * INTO rec FROM account; PERFORM pg_sleep(rec.id / 1e3); END;",
            ordered_by="routing_key")
    publish_numbers(db, range(10))
    await_consumer(db, acked=10)
    publish_numbers(db, range(10, 300))
    db.sql("ALTER TABLE account ALTER id TYPE bigint")
    assert_undisturbed(db, 300)
    assert [effect["payload"]["n"] for effect in effects(db)] == list(range(300))


@pytest.mark.long_only
@pytest.mark.parametrize("statements", [
    ["ALTER TABLE account ALTER amount TYPE numeric(12, 4)"],
    ["BEGIN; ALTER TABLE account ALTER amount TYPE numeric(12, 4); PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'"],
    ["DROP TABLE account; CREATE TABLE account AS SELECT 0.0 AS amount"]], ids=["altered", "prepared", "replaced"])
@pytest.mark.usefixtures("two_phase")
def test_a_variable_follows_a_columns_new_scale(db, statements):
    db.sql(ACCOUNT)
    consume(db, "DECLARE v account.amount%TYPE := 1.2345; BEGIN UPDATE account SET amount = v; END;")
    publish_numbers(db, [1])
    await_consumer(db, acked=1)
    for statement in statements:
        db.sql(statement)
    publish_numbers(db, [2])
    assert_undisturbed(db, 2)
    assert db.value("SELECT amount::text FROM account") == "1.2345"


@pytest.mark.long_only
def test_temporary_tables_and_maintenance_replace_no_process(db):
    db.sql(ACCOUNT + "CREATE TABLE pids (pid int); CREATE MATERIALIZED VIEW copy AS TABLE account;"
           "CREATE UNIQUE INDEX ON copy (id)")
    temporary = """DROP TABLE IF EXISTS t; CREATE TEMP TABLE t (id serial PRIMARY KEY, a text);
                   ALTER TABLE t ALTER id TYPE bigint, ADD b int;"""
    consume(db, temporary + "INSERT INTO pids VALUES (pg_backend_pid());")
    statements = ["SELECT", 50 * temporary, "VACUUM FULL ANALYZE account", "TRUNCATE account",
                  "CREATE INDEX ON account (id)", "REFRESH MATERIALIZED VIEW copy",
                  "REFRESH MATERIALIZED VIEW CONCURRENTLY copy"]
    for n, statement in enumerate(statements, 1):
        db.sql(statement)
        publish_numbers(db, [n])
        await_consumer(db, acked=n)
        assert db.value("SELECT count(DISTINCT pid) FROM pids") == 1, statement


@pytest.mark.long_only(except_every=3)
@pytest.mark.both_installs
@pytest.mark.parametrize("ending, migration", [
    ("", "ALTER TABLE account RENAME id TO number; {replace}"),
    ("EXCEPTION WHEN OTHERS THEN RETURN acemq.reject(SQLERRM);", "ALTER TABLE account RENAME id TO number; {replace}"),
    ("", "ALTER TABLE account RENAME id TO number; SELECT acemq.consumer_alter('q', 'v2'); DROP FUNCTION handle_q"),
    ("", "ALTER TABLE account ADD CHECK (id < 2); SELECT acemq.consumer_alter('q', 'v2')")],
    ids=["replaced", "caught", "altered", "constrained"])
def test_calls_that_wait_for_a_migration_run_its_code(db, ending, migration):
    db.sql(ACCOUNT)
    consume(db, "INSERT INTO account (id) VALUES (2); RETURN NULL;" + ending, returns="acemq.ack", concurrency=2)
    replace = db.value("SELECT pg_get_functiondef('handle_q'::regproc)").replace("(id)", "(amount)")
    db.sql(replace.replace("handle_q", "v2"))
    with db.connect() as session:
        fetch(session, migration.format(replace=replace))
        publish_numbers(db, range(10))
        await_lock_wait(db)
    assert_undisturbed(db, 10)


def gated(db, code, **options):
    """A consumer whose handler runs `code` once open_gate() has been called."""
    db.sql("CREATE SEQUENCE gate; GRANT ALL ON gate TO PUBLIC")
    consume(db, f"WHILE NOT (SELECT is_called FROM gate) LOOP PERFORM pg_sleep(0.01); END LOOP; {code}", **options)


def open_gate(db):
    db.sql("SELECT nextval('gate')")


TO_CENTS = "ALTER TABLE account ALTER amount TYPE bigint USING amount * 100;"
ROWS_TO_CENTS = "LOCK account; UPDATE account SET amount = amount * 100;"
PRICE = "CREATE OR REPLACE FUNCTION price() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN {}; END';"


@pytest.mark.long_only
@pytest.mark.extension_only("acemq-relay does not repeat a call that has succeeded during a migration")
@pytest.mark.parametrize("migration, waits", [
    (TO_CENTS + "{replace}", True), (TO_CENTS + "{replace}", False), (ROWS_TO_CENTS + "{replace}", False),
    (ROWS_TO_CENTS + PRICE.format(3000), False), (ROWS_TO_CENTS + "SELECT acemq.consumer_alter('q', 'v2')", False),
    (TO_CENTS + "{replace}; " + 300 * "CREATE VIEW v AS SELECT; DROP VIEW v;", False)],
    ids=["short wait", "no wait", "rows only", "inner function", "other handler", "many objects"])
def test_old_code_does_not_commit_after_a_migration(db, migration, waits):
    db.sql(ACCOUNT + PRICE.format(30))
    consume(db, """DECLARE v int := price(); BEGIN
                       PERFORM pg_advisory_xact_lock(1); INSERT INTO account VALUES (2, v); END;""")
    replace = db.value("SELECT pg_get_functiondef('handle_q'::regproc)").replace("price()", "3000")
    db.sql(replace.replace("handle_q", "v2"))
    db.sql("SELECT pg_advisory_lock(1)")
    publish_numbers(db, [1])
    await_lock_wait(db)
    with db.connect() as session:
        fetch(session, migration.format(replace=replace))
        if waits:
            db.sql("SELECT pg_sleep(1), pg_advisory_unlock(1)")
            await_until(lambda: db.sql("SELECT 1 FROM pg_locks WHERE relation = 'account'::regclass AND NOT granted"),
                        WAIT, interval=0.01)
    db.sql("SELECT pg_advisory_unlock_all()")
    assert_undisturbed(db, 1)
    assert db.value("SELECT amount FROM account WHERE id = 2") == 3000


def test_unrelated_ddl_repeats_no_successful_call(db):
    db.sql(ACCOUNT + f"ALTER DATABASE {db.name} SET default_transaction_isolation = 'repeatable read'")
    gated(db, "CREATE TEMP TABLE t (); TRUNCATE account;")
    publish_numbers(db, [1])
    await_until(lambda: calls(db) == 1, WAIT)
    db.sql("""CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1; CREATE FUNCTION g() RETURNS int RETURN 1;
              CREATE TABLE other (id int); ALTER TABLE other ALTER id TYPE bigint; ANALYZE effects;
              SELECT acemq.consumer_alter('q', max_attempts => 3)""")
    db.sql(f"ALTER DATABASE {db.name} SET work_mem = '5MB'")
    open_gate(db)
    assert_undisturbed(db, 1)
    assert calls(db) == 1


def test_ddl_that_no_handler_can_see_repeats_no_failed_call(db):
    gated(db, "RAISE 'always';")
    publish_numbers(db, [1])
    await_until(lambda: calls(db) == 1, WAIT)
    with role(db) as name:
        db.sql(2 * "CREATE OR REPLACE FUNCTION pg_temp.f() RETURNS int RETURN 1;" + "DROP FUNCTION pg_temp.f")
        db.sql(f"ALTER ROLE {name} SET work_mem = '5MB'")
        db.sql("ALTER ROLE CURRENT_USER IN DATABASE template1 SET work_mem = '5MB'")
        db.sql("ALTER ROLE CURRENT_USER IN DATABASE template1 RESET work_mem")
        open_gate(db)
        await_consumer(db, dead_lettered=1)
    assert calls(db) == 1


@pytest.mark.extension_only("acemq-relay does not repeat a call that has succeeded during a migration")
def test_an_old_snapshot_does_not_miss_a_rewritten_table(db):
    db.sql(ACCOUNT + f"ALTER DATABASE {db.name} SET default_transaction_isolation = 'repeatable read'")
    consume(db, "UPDATE account SET amount = amount + 1;")
    with db.connect() as session:
        fetch(session, "ALTER TABLE account ALTER id TYPE bigint")
        publish_numbers(db, [1])
        await_lock_wait(db)
    assert_undisturbed(db, 1)
    assert db.value("SELECT amount FROM account") == 1


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("lock_timeout, timeout, migration", [
    ("100 ms", "30 s", "CREATE INDEX ON account (id)"), ("0", "1 s", "UPDATE account SET id = 2")])
def test_a_lock_wait_costs_no_attempt(db, lock_timeout, timeout, migration):
    db.sql(ACCOUNT)
    with role(db) as name:
        db.sql(f"ALTER ROLE {name} SET lock_timeout = '{lock_timeout}'")
        consume(db, "UPDATE account SET amount = amount + 1;", run_as=name, timeout=timeout)
        with db.connect() as session:
            fetch(session, migration)
            publish_numbers(db, range(20))
            await_until(lambda: calls(db) >= 3, WAIT, "two calls have timed out")
        assert_undisturbed(db, 20)


@pytest.mark.long_only
def test_a_failing_message_ends_although_every_call_overlaps_ddl(db):
    consume(db, """DECLARE before bigint := (SELECT count(*) FROM pg_views); BEGIN
                       WHILE (SELECT count(*) FROM pg_views) < before + 2 LOOP PERFORM pg_sleep(0.005); END LOOP;
                   END; RAISE 'always';""")
    publish_numbers(db, [1])
    await_until(lambda: db.value("DO $$ BEGIN EXECUTE format('CREATE VIEW %I AS SELECT', gen_random_uuid()); END $$;"
                                 "SELECT dead_lettered FROM acemq.consumers"), WAIT, interval=0.01)
    assert calls(db) == 21


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_roles_new_setting_applies_from_the_next_message(db):
    with role(db) as name:
        consume(db, "ASSERT current_setting('work_mem') = (m.payload ->> 'n') || 'MB';", run_as=name)
        # The first change comes after the session has begun, and before it has called any handler.
        await_until(lambda: db.sql("SELECT FROM pg_stat_activity WHERE usename = %s"
                                   " AND 'acemq handler' IN (backend_type, application_name)", (name,)), WAIT)
        for count, megabytes in enumerate((7, 9), 1):
            db.cluster.sql(f"ALTER ROLE {name} SET work_mem = '{megabytes}MB'")
            publish_numbers(db, [megabytes])
            assert_undisturbed(db, count)
