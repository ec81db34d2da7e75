"""When acemq-relay checks the catalogs.  differential/test_like_a_new_session.py tests what a check finds."""

import json

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, consumer, handler, publish_numbers
from managed import OPERATOR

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


def put_off_checks(db, seconds=59):
    """As with a busy consumer and very many tables."""
    db.sql("SELECT setval('acemq.round_check_due', ((extract(epoch FROM now()) + %s) * 1e6)::bigint)", (seconds,))


@pytest.mark.parametrize("before, after", [
    ("SELECT acemq.consumer_pause('q')", "SELECT acemq.consumer_resume('q')"),
    ("SELECT", "SELECT acemq.consumer_resume('q')"),
    ("SELECT", "SELECT acemq.deploy_begin('other'); SELECT acemq.deploy_end()")], ids=["paused", "resumed", "deployed"])
def test_a_resume_and_a_deploy_force_the_check(db, before, after):
    """Rounds that open before the migration commits must not use up the forced check."""
    consume(db, STORES_AMOUNT)
    db.sql(before)
    db.sql("SELECT acemq._consume_outdated_at(false)")
    put_off_checks(db)
    db.sql(f"BEGIN; ALTER TABLE invoices ALTER amount TYPE numeric; {after}")
    db.cluster.sql("SELECT acemq._consume_outdated_at(false)", dbname=db.name)
    db.sql("COMMIT")
    publish_numbers(db, [1])
    await_consumer(db, acked=2)
    assert db.value("SELECT amount::text FROM invoices") == "10.49"


def test_a_failure_is_checked_although_rounds_are_not(db):
    consume(db, """DECLARE r record; BEGIN SELECT * INTO r FROM invoices; PERFORM r.amount + 1;
                   EXCEPTION WHEN OTHERS THEN RAISE 'could not bill: %', SQLERRM; END;""")
    put_off_checks(db)
    db.sql("ALTER TABLE invoices ALTER amount TYPE bigint")
    publish_numbers(db, range(1, 6))
    assert await_consumer(db, acked=6)["dead_lettered"] == 0


def test_constant_ddl_stops_no_consumer(db):
    consume(db, "")
    publish_numbers(db, range(1, 20))

    def migrate():
        db.sql("SELECT setval('acemq.round_check_due', 1); ALTER FUNCTION handle COST 100")
        return db.value("SELECT count(*) = 20 FROM effects")

    await_until(migrate, WAIT, lambda: consumer(db), interval=0)


@pytest.mark.parametrize("after_failure, allowance", [(False, "round_check_due"), (True, "failure_check_due")])
def test_checks_take_a_small_part_of_the_time(plain, after_failure, allowance):
    """Each check is charged twenty times its duration, so a busy caller runs out, and then reads no catalog."""
    def checks():
        return plain.value("SELECT pg_stat_get_xact_function_calls('acemq._catalog_checksum'::regproc)")

    plain.sql("BEGIN; SET LOCAL track_functions = pl; SELECT acemq._consume_outdated_at(%s)", (after_failure,))
    plain.sql(f"""DO $$ BEGIN
        WHILE (SELECT last_value FROM acemq.{allowance}) < extract(epoch FROM clock_timestamp()) * 1e6 LOOP
            PERFORM acemq._consume_outdated_at({after_failure});
        END LOOP; END $$""")
    before = checks()
    plain.sql("SELECT count(acemq._consume_outdated_at(%s)) FROM generate_series(1, 200)", (after_failure,))
    assert before <= checks() < before + 100
    plain.sql("ROLLBACK")


def test_times_from_another_clock_stop_neither_checks_nor_calls(db):
    consume(db, STORES_AMOUNT)
    put_off_checks(db, 86400)
    db.sql("UPDATE acemq.catalog_state SET changed_at = now() + interval '1 day'")
    for n, (type, amount) in enumerate([("int", "10"), ("numeric", "10.49")], 1):
        db.sql(f"ALTER TABLE invoices ALTER amount TYPE {type}")
        publish_numbers(db, [n])
        await_consumer(db, acked=n + 1)
        assert db.value("SELECT amount::text FROM invoices") == amount
