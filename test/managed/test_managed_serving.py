"""acemq-relay serving the consumers of ordinary roles, with several processes."""

import contextlib
import signal

import pytest

from cluster import Cluster, Database, fetch
from consuming import WAIT, assert_clean, await_consumer, call, consumer, handler, publish, publish_numbers, role
from managed import OWNER, Relay, plain_database
from pooler import PgBouncer
from receiving import AT_GATE, await_at_gate, await_numbers, closed_gate, eventually, numbers


@contextlib.contextmanager
def consuming(db, name, **environment):
    with Relay(db, db.vhost, "--lease=1s", command="consume", PGUSER=name, **environment) as process:
        try:
            yield process
        finally:
            print(process.logged())


@pytest.mark.long_only
def test_the_set_consumer_is_enough_behind_a_pooler(db):
    """`db` has a relay that sends, as another role."""
    for queue in ("q", "many", "ask", "answers"):
        db.vhost.declare(queue)
    handler(db, """RETURN CASE m.id WHEN 'm1' THEN CASE m.attempt WHEN 1 THEN acemq.retry() END
                                    WHEN 'm2' THEN acemq.reject() WHEN 'm3' THEN acemq.park() END;""",
            returns="acemq.ack")
    db.sql("""CREATE FUNCTION many(acemq.message[]) RETURNS void LANGUAGE sql AS 'SELECT 1 / 0';
              CREATE FUNCTION echo(jsonb) RETURNS jsonb RETURN $1""")
    with role(db, "consumer") as name, contextlib.closing(PgBouncer(db.cluster, db.cluster.sockets, name)) as pool:
        pool.restart()
        fetch(db.connect(True, user=name), """
            SELECT acemq.consumer_define('q', 'q', 'handle',
                                         '{"dead_letters": "queue", "max_attempts": 2, "retry_delay": "0"}'),
                   acemq.consumer_define('many', 'many', 'many',
                                         '{"dead_letters": "table", "ordered_by": "id", "on_error": "dead_letter"}'),
                   acemq.consumer_create('ask', 'ask', 'echo', mode => 'serve')""")
        assert "acemq-relay consume" in consumer(db)["problem"]
        with consuming(db, name, **pool.environment()) as process:
            publish_numbers(db, [0, 0, 1, 2, 3])
            publish_numbers(db, [0, 1], "many")
            publish(db, bytes(call(db, "claim_check_encode", b"7", 0)), "ask", reply_to="answers")
            await_consumer(db, acked=2, duplicates=1, retried=1, rejected=1, parked=1, problem=None)
            await_consumer(db, "many", dead_lettered=2)
            assert db.sql("SELECT error_code FROM acemq.dead_letters") == [("22012",)] * 2
            assert [db.vhost.get(queue, WAIT).body for queue in ("q.dlq", "q.parked", "answers")] == [
                b'{"n": 2}', b'{"n": 3}', b"7"]
            assert process.stop() == 0
        assert "acemq-relay consume" in await_consumer(db, state="waiting", acked=2)["problem"]


def test_two_processes_share_a_consumer_and_sigterm_lets_a_call_finish(db):
    with role(db, "consumer") as name, consuming(db, name) as first, consuming(db, name):
        db.sql("SELECT acemq.consumer_create('q', %s, %s, run_as => %s, prefetch => 1, ordered_by => 'none')",
               (db.vhost.declare("q"), handler(db, AT_GATE), name))
        eventually(lambda: db.value("SELECT count(*) FROM acemq.consumer_reports"
                                    " WHERE report ->> 'state' = 'consuming'") == 2)
        with closed_gate(db):
            publish_numbers(db, range(10))
            await_at_gate(db, 2)
            await_consumer(db, in_flight=2)
            first.process.send_signal(signal.SIGTERM)
            eventually(lambda: db.value("SELECT count(*) FROM acemq.consumer_reports"
                                        " WHERE report ->> 'state' = 'consuming'") == 1)
        first.process.wait(WAIT)
        assert first.stop() == 0
        await_consumer(db, acked=10, duplicates=0)
        assert not db.value("SELECT bool_or(redelivered) FROM effects")
        assert_clean(db)


def test_an_ordered_consumer_that_every_process_has_given_up_has_a_problem(db):
    """A process that cannot log in to the broker gives up its leases for a moment, and then has nothing to report."""
    with role(db, "consumer") as name, consuming(db, name, ACEMQ_URL=db.vhost.url("nobody", "wrong")):
        db.sql("SELECT acemq.consumer_create('q', %s, %s, run_as => %s, ordered_by => 'id')",
               (db.vhost.declare("q"), handler(db), name))
        eventually(lambda: "not connected to the broker" in (consumer(db)["problem"] or ""))
        [(problem,)] = eventually(lambda: db.sql("""
            SELECT c.problem FROM acemq.consumers c, acemq.consumer_reports r
            WHERE coalesce(r.report ->> 'problem', '') = '' AND NOT EXISTS (SELECT FROM acemq.consumer_lease)"""))
        assert "cannot reach the broker" in (problem or "")


@pytest.mark.long_only
@pytest.mark.parametrize("fault", [signal.SIGKILL, pytest.param(signal.SIGTERM, marks=pytest.mark.long_only)])
def test_an_ordered_consumer_has_one_process_at_a_time(db, fault):
    with role(db, "consumer") as name, consuming(db, name) as first:
        db.sql("SELECT acemq.consumer_create('q', %s, %s, run_as => %s, ordered_by => 'routing_key', prefetch => 5)",
               (db.vhost.declare("q", x_queue_type="quorum"), handler(db, "PERFORM pg_sleep(0.005);"), name))
        await_consumer(db, state="consuming")
        with consuming(db, name):
            eventually(lambda: db.value("SELECT count(*) FROM acemq.consumer_reports") == 2)
            await_consumer(db, state="consuming", problem=None)
            publish_numbers(db, range(300))
            await_numbers(db, 50)
            first.stop(fault)
            assert await_numbers(db, 300) == list(range(300))


@pytest.mark.quick
def test_nothing_is_acknowledged_that_a_failover_loses(vhost):
    """The process outlives the primary, and repeats on the new one what the standby has missed."""
    standby = Cluster(preload=None)
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(Cluster({"synchronous_commit": "local"}, preload=None))
        stack.callback(standby.destroy)
        db = stack.enter_context(plain_database(primary, "shop"))
        db.vhost = vhost
        call(db, "consumer_create", "q", vhost.declare("q"), handler(db), run_as=OWNER)
        standby.copy_of(primary)
        primary.configure(synchronous_standby_names="*")
        eventually(lambda: db.sql("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'"))
        stack.enter_context(consuming(db, OWNER, PGHOST=f"{primary.sockets},{standby.sockets}",
                                      PGPORT=f"{primary.port},{standby.port}"))
        publish_numbers(db, range(100))
        await_consumer(db, acked=100, in_flight=0)

        standby.stop()
        publish_numbers(db, [100, 100, 101])
        await_numbers(db, 101)
        await_consumer(db, acked=100, in_flight=3)
        primary.crash()
        standby.start()
        standby.promote()
        promoted = stack.enter_context(contextlib.closing(Database(standby, db.name)))
        await_consumer(promoted, acked=102, duplicates=1, in_flight=0)
        assert numbers(promoted) == list(range(102))
