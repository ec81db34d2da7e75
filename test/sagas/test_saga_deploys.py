"""Sagas during migrations, and after their messages are lost."""

import concurrent.futures
import json

import pytest

from checks import await_until
from cluster import Cluster, Database, fetch
from consuming import WAIT, await_consumer, await_lock_wait, call
from saga_steps import await_all_finished, define, finished, journals, local, remote, start

DEFINE = """SELECT acemq.saga_define('s', '[{"name": "%s", "action": "a"}]');"""
START = "SELECT acemq.saga_start('s', '{}', 'key');"
DROP = "SELECT acemq.saga_drop('s');"
CANCEL = "SELECT acemq.saga_cancel(id) FROM acemq.sagas;"
AGE = "UPDATE acemq.saga_run SET sent_at = sent_at - interval '1 h'"


def test_a_step_that_waits_for_a_migration_is_not_compensated(db):
    db.sql("CREATE TABLE t (a int)")
    step = "CREATE OR REPLACE FUNCTION b(jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM {} FROM t; END'"
    db.sql(step.format("a"))
    define(db, local(db, "a"), {"name": "b", "action": "b"}, local(db, "c"))
    with db.connect() as session:
        fetch(session, "ALTER TABLE t RENAME a TO b;" + step.format("b"))
        run = start(db)
        await_lock_wait(db)
    assert finished(db, run)["state"] == "complete" and journals(db) == {0: "a c"}


def test_an_uncommitted_drop_holds_up_no_other_saga(db):
    define(db, local(db, "a"), local(db, "b"))
    call(db, "saga_define", "other", json.dumps([local(db, "a")]))
    await_consumer(db, "saga:s", state="consuming")
    fetch(db.connect(), "SELECT acemq.saga_drop('other')")
    db.sql("SET lock_timeout = '5 s'")
    assert finished(db, start(db))["state"] == "complete"


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_concurrent_management_strands_no_run(cluster, level):
    """The second waits for the first.  It then sees its effect, or else fails to serialize."""
    defined = DEFINE % "a"
    with cluster.database("saga_management") as db, concurrent.futures.ThreadPoolExecutor() as pool:
        local(db, "a")
        for before, first, second, code in [
                (defined, START, DROP, "55006"), (defined, DROP, START, "42704"), (defined, DROP, DROP, "42704"),
                (defined, START, START, None), (defined, DROP + defined, START, None), ("", defined, defined, None),
                (defined, DEFINE % "b", defined, None), (defined, DEFINE % "b", DEFINE % "c", None),
                (defined, DEFINE % "b", DROP, None), (defined, DROP, defined, None),
                (defined + START, CANCEL, CANCEL, None)]:
            db.sql("DELETE FROM acemq.saga_run; DELETE FROM acemq.saga; DELETE FROM acemq.consumer;" + before)
            with db.connect() as session:
                fetch(session, first)
                waiting = pool.submit(cluster.sql, f"SET TRANSACTION ISOLATION LEVEL {level}; {second}", None, db.name)
                await_lock_wait(db, "client backend")
            error = waiting.exception(WAIT)
            assert (error and error.pgcode) == (code if level == "READ COMMITTED" else "40001"), (first, second, error)
            assert db.sql("SELECT name, version FROM acemq.saga_run EXCEPT SELECT name, version FROM acemq.saga") == []


@pytest.mark.long_only
def test_lost_orders_and_timeouts_are_sent_again(db):
    define(db, remote(db, "a", timeout="3 s"))
    call(db, "consumer_pause", "saga:s")
    queue = await_consumer(db, "saga:s", state="paused")["queue"]
    start(db, 1)
    define(db, local(db, "a"), local(db, "b"))
    start(db, 2)
    call(db, "topology_wait", "60 s")
    db.vhost.drain(queue, 2, WAIT)
    define(db, remote(db, "a", timeout="2 h"))
    start(db, 3)
    db.sql(AGE + "; SELECT acemq.consumer_resume('saga:s')")
    await_until(lambda: db.value("SELECT count(finished_at) FROM acemq.sagas") >= 2, WAIT)
    await_consumer(db, "saga:s", in_flight=0)
    assert journals(db) == {1: "undo_a", 2: "a b"}


@pytest.mark.long_only
def test_runs_continue_after_point_in_time_recovery(broker):
    vhost = broker.vhost()
    with Cluster() as original:
        original.configure(acemq__url=vhost.url(password=broker.password))
        db = Database(original, "postgres")
        db.sql("CREATE EXTENSION acemq")
        define(db, local(db, "a"), local(db, "b"))
        call(db, "consumer_pause", "saga:s")
        await_consumer(db, "saga:s", state="paused")
        for n in range(5):
            start(db, n)
        call(db, "outbox_sweep", "60 s")
        recovered = Cluster({"recovery_target": "immediate"})
        try:
            recovered.copy_of(original)
            call(db, "consumer_resume", "saga:s")
            await_all_finished(db)
            await_consumer(db, "saga:s", in_flight=0)
            original.stop()
            recovered.promote()
            db = Database(recovered, "postgres")
            assert journals(db) == {} and db.sql("TABLE acemq.outbox") == []
            db.await_state("fenced", timeout=60)
            call(db, "relay_resume")
            call(db, "consumer_resume", "saga:s")
            await_all_finished(db)
            assert journals(db) == dict.fromkeys(range(5), "a b")
        finally:
            recovered.destroy()
