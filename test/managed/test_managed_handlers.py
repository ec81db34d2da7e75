"""What only acemq-relay has to get right when it calls handlers: outages, poolers, slow calls and DDL.

The tests of consumers that both installs share are in test/consumer and test/receiver.
"""

import contextlib
import itertools
import json
import os
import random
import signal
import time

import psycopg2
import pytest

import processes
from cluster import Cluster, fetch
from consuming import (await_consumer, await_lock_wait, calls, consumer, effects, handler, publish,
                       publish_all, publish_numbers)
from managed import OPERATOR, Relay, plain_database
from pooler import PgBouncer
from receiving import AT_GATE, await_at_gate, await_numbers, closed_gate, eventually, handlers, numbers

FAILS_AT_SEVENS = "IF (m.payload ->> 'n')::int % 7 = 0 AND m.attempt = 1 THEN RAISE 'seven'; END IF;"


def define(db, vhost, code="", returns="void", function=None, **options):
    """The consumer q of a quorum queue, which runs as the relay's role.  No process is started."""
    db.vhost = vhost
    vhost.declare("q", x_queue_type="quorum")
    db.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_define('q', 'q', %s, %s)",
           (OPERATOR, function or handler(db, code, returns=returns), json.dumps({"run_as": OPERATOR, **options})))


def relay(db, command="run", **environment):
    return Relay(db, db.vhost, "--poll-interval=20ms", "--lease=1s", command=command, **environment)


def await_all_acknowledged(db):
    await_consumer(db, in_flight=0)
    assert [db.vhost.count("q" + suffix) for suffix in ("", ".dlq", ".parked")] == [0, 0, 0]
    assert db.sql("SELECT error FROM acemq.dead_letters") == []


@pytest.fixture
def own(vhost):
    """A plain install on a server that the test may stop."""
    with Cluster({"wal_writer_delay": "10s"}, preload=None) as cluster, plain_database(cluster, "shop") as database:
        yield database


@contextlib.contextmanager
def frozen(cluster):
    pids = [cluster.pid, *processes.children_of(cluster.pid)]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@pytest.mark.long_only
def test_an_outage_costs_no_attempt_and_no_delivery(own, vhost):
    define(own, vhost, AT_GATE, max_attempts=1, prefetch=50, timeout="3 s")
    with relay(own, ACEMQ_HEARTBEAT="1") as process:
        await_consumer(own, state="consuming")
        with closed_gate(own):
            publish_numbers(own, range(50))
            await_at_gate(own)
            with frozen(own.cluster):
                time.sleep(4)  # the broker drops a connection after two or three silent heartbeats
            await_consumer(own, last_error="canceling statement due to statement timeout")
            await_at_gate(own)
            own.cluster.stop("immediate")
        own.close()
        own.cluster.start()
        assert sorted(await_numbers(own, 50)) == list(range(50))  # others may pass the one that timed out
        await_all_acknowledged(own)
        assert {(m["attempt"], m["headers"].get("x-delivery-count", 0)) for m in effects(own)} == {(1, 0)}
        assert process.logged().count("receiver: connected") == 1


@pytest.mark.long_only
def test_what_is_acknowledged_survives_a_crash(own, vhost):
    define(own, vhost)
    own.sql("CHECKPOINT")
    with relay(own, "consume") as process:
        publish_numbers(own, range(200))
        await_numbers(own, 200)
        await_all_acknowledged(own)
        process.stop(signal.SIGKILL)
    own.cluster.stop("immediate")
    own.close()
    own.cluster.start()
    assert numbers(own) == list(range(200)) and vhost.count("q") == 0


@pytest.mark.long_only
def test_a_cancelled_wait_for_the_standby_acknowledges_nothing(own, vhost):
    waiting = "SELECT pid, query_start FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    define(own, vhost)
    with relay(own, "consume") as process:
        await_consumer(own, state="consuming")
        own.cluster.configure(synchronous_standby_names="nobody")
        try:
            publish(own, {"n": 1}, message_id="m1")
            first = eventually(lambda: own.sql(waiting))
            own.sql("SELECT pg_cancel_backend(%s)", first[0][:1])
            eventually(lambda: own.sql(waiting) not in ([], first), "it waits again, now for the duplicate")
            process.stop(signal.SIGKILL)
            eventually(lambda: vhost.count("q") == 1, "the message is still in its queue")
        finally:
            own.cluster.configure(synchronous_standby_names="")
    assert calls(own) == 1


@pytest.mark.long_only
def test_through_a_pooler_order_holds_and_no_session_state_is_left(plain, vhost):
    define(plain, vhost, "SET work_mem = 77; PERFORM pg_advisory_lock(5, 5);" + FAILS_AT_SEVENS,
           max_attempts=2, retry_delay="1 ms", on_error="dead_letter", ordered_by="routing_key", timeout="41 s")
    with contextlib.closing(PgBouncer(plain.cluster, plain.cluster.sockets, OPERATOR, resets=False)) as pooler:
        pooler.restart()
        with relay(plain, "consume", **pooler.environment()) as process:
            publish_numbers(plain, range(200))
            assert await_numbers(plain, 200) == list(range(200))
            await_consumer(plain, acked=200, retried=29, duplicates=0, in_flight=0)
            assert process.stop() == 0

        backends = plain.value("SELECT count(*) FROM pg_stat_activity WHERE usename = %s", (OPERATOR,))
        with contextlib.ExitStack() as stack:
            for _ in range(backends):
                client = stack.enter_context(contextlib.closing(psycopg2.connect(
                    host="127.0.0.1", port=pooler.port, user=OPERATOR, password="secret", dbname=plain.name)))
                assert fetch(client, "SELECT name FROM pg_settings WHERE setting <> reset_val"
                                     " AND name IN ('work_mem', 'statement_timeout', 'synchronous_commit')") == []
        assert backends > 0 and plain.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory'") == []


@pytest.mark.long_only
def test_a_slow_call_holds_up_nothing_and_sigterm_lets_it_finish(plain, vhost):
    define(plain, vhost, AT_GATE)
    vhost.declare("out")
    with relay(plain, ACEMQ_HEARTBEAT="1") as process:
        with closed_gate(plain):
            publish_numbers(plain, range(3))
            await_at_gate(plain)
            plain.sql("SELECT acemq.schedule_in('4 s', '', 'out', '{}')")
            assert vhost.get("out", 60)
            process.process.send_signal(signal.SIGTERM)
            await_consumer(plain, state="waiting")
            assert process.process.poll() is None
        assert process.process.wait(60) == 0
        process.process = None
        assert process.logged().count("receiver: connected") == 1
    assert numbers(plain) == [0]
    eventually(lambda: vhost.count("q") == 2, "the others are back in the queue")


def test_calls_that_were_sent_ahead_come_back_when_they_turn_slow(plain, vhost):
    define(plain, vhost, "PERFORM pg_sleep(0.5) WHERE (m.payload ->> 'n')::int >= 100;")
    with relay(plain, "consume") as process:
        publish_numbers(plain, range(200))
        await_numbers(plain, 101)
        assert process.stop() == 0
    handled = numbers(plain)
    assert handled == list(range(len(handled))) and len(handled) < 110
    eventually(lambda: vhost.count("q") == 200 - len(handled), "the others are back in the queue")


def test_a_call_that_fails_on_a_migration_keeps_its_last_attempt(plain, vhost):
    plain.sql("CREATE TABLE rates (old int); GRANT ALL ON rates TO PUBLIC")
    define(plain, vhost, "INSERT INTO public.rates (old) VALUES (1);", max_attempts=1)
    with relay(plain, "consume"), contextlib.closing(plain.connect()) as migration:
        await_consumer(plain, state="consuming")
        fetch(migration, "ALTER TABLE rates RENAME old TO new")
        fetch(migration, "CREATE OR REPLACE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE sql"
                         " AS 'INSERT INTO public.rates (new) VALUES (2)'")
        publish(plain, {"n": 1})
        await_lock_wait(plain)
        migration.commit()
        assert await_consumer(plain, acked=1)["dead_lettered"] == 0
    assert plain.sql("TABLE rates") == [(2,)]


def test_a_dead_letter_is_never_retired_and_frees_its_lane(plain, vhost):
    plain.sql("UPDATE acemq.settings SET max_attempts = 2, retry_delay = '10 ms', retry_delay_max = '100 ms'")
    vhost.declare("q.dlq", x_max_length=1, x_overflow="reject-publish")
    define(plain, vhost, "RAISE 'no';", dead_letters="queue")
    publish(plain, b"fills the queue", "q.dlq")
    with relay(plain):
        publish_numbers(plain, range(2))
        eventually(lambda: plain.value("SELECT count(*) FROM acemq.outbox WHERE attempts > 3") == 2, "both go on")
        assert plain.sql("SELECT 1 FROM acemq.outbox WHERE retired_at IS NOT NULL") == []
        # Reading makes room.  Deleting the queue instead would confirm and drop a message that is on its way.
        assert [message.properties.message_id for message in vhost.drain("q.dlq", 3, 60)] in (
            [None, "m0", "m1"], [None, "m1", "m0"])


def random_json(rng, depth=0):
    """JSON text with repeated names, escapes, and numbers in several spellings."""
    kind = rng.choice("ooooas" if depth == 0 else "ooas" if depth < 2 else "oassss" if depth < 3 else "s")
    if kind == "o":
        members = (f'{rng.choice(NAMES)} : {random_json(rng, depth + 1)}' for _ in range(rng.randrange(5)))
        return "{" + ", ".join(members) + "}"
    if kind == "a":
        return "[" + ",".join(random_json(rng, depth + 1) for _ in range(rng.randrange(3))) + "]"
    return rng.choice(["null", "true", '""', '"a"', '"0"', '"\\u00e9"', "1e2", "-0", "-0.0", "1.50",
                       str(rng.getrandbits(70)), f'"k{rng.random()}"'])


NAMES = ['"a"', '"\\u0061"', '"0"', '"0"', '"b"']


@pytest.mark.long_only
def test_the_program_finds_the_key_in_a_payload_as_the_server_does(plain, vhost):
    rng = random.Random(51)
    bodies = [random_json(rng) for _ in range(600)]
    define(plain, vhost, idempotency_key="payload:a.0", idempotency_scope="", dead_letters="table")
    keys = [key for (key,) in plain.sql("SELECT acemq._consume_field(convert_to(body, 'UTF8'), '{a,0}')"
                                        " FROM unnest(%s) body", (bodies,))]
    expected = set(keys) - {None}
    assert len(expected) > 30
    with relay(plain, "consume"):
        publish_all(plain, [(body.encode(), {"content_type": "application/json"}) for body in bodies])
        await_consumer(plain, acked=len(expected), rejected=keys.count(None),
                       duplicates=len(keys) - keys.count(None) - len(expected))
    assert {key for (key,) in plain.sql("SELECT message_id FROM acemq.idempotency")} == expected


@pytest.mark.long_only
@pytest.mark.parametrize("pooled", [False, True], ids=["direct", "pooled"])
def test_sessions_are_replaced_when_a_column_changes_its_type(plain, vhost, pooled):
    plain.sql("CREATE TABLE account AS SELECT 1 AS id, 0::numeric(12, 2) AS amount; GRANT ALL ON account TO PUBLIC")
    define(plain, vhost, """DECLARE rec record; exact account.amount%TYPE := 1.2345; BEGIN
        SELECT * INTO rec FROM account; UPDATE account SET amount = exact WHERE id = rec.id; END;""")
    with contextlib.closing(PgBouncer(plain.cluster, plain.cluster.sockets, OPERATOR)) as pooler:
        pooler.restart()
        with relay(plain, "consume", **(pooler.environment() if pooled else {})):
            publish_numbers(plain, range(10))
            await_numbers(plain, 10)
            plain.sql("ALTER TABLE account ALTER id TYPE bigint, ALTER amount TYPE numeric(12, 4)")
            publish_numbers(plain, range(10, 20))
            assert await_consumer(plain, acked=20)["dead_lettered"] == 0

            # A call that began just after the change may still have had the old scale.
            eventually(lambda: publish(plain, {"n": 0}) or plain.value("SELECT amount::text FROM account") == "1.2345")


@pytest.mark.long_only
def test_a_running_process_follows_the_retention_of_keys(plain, vhost):
    def newest_key_lasts(retention):
        publish(plain, {"n": 0}, message_id=f"m{next(numbers_of_ids)}")
        return plain.sql("SELECT expires_at = recorded_at + %s::interval FROM acemq.idempotency"
                         " ORDER BY recorded_at DESC LIMIT 1", (retention,)) == [(True,)]

    numbers_of_ids = itertools.count()
    define(plain, vhost)
    with relay(plain, "consume"):
        for retention in ("90.5 min", "1 year 1 mon 2 days", "3660 days"):
            plain.sql("UPDATE acemq.settings SET idempotency_retention = %s", (retention,))
            eventually(lambda retention=retention: newest_key_lasts(retention))


def test_a_role_can_neither_serve_nor_act_for_the_consumer_of_another(plain, vhost):
    define(plain, vhost, run_as="postgres")
    ((identity, generation),) = plain.sql("SELECT id, xmin::text::bigint FROM acemq.consumer")
    session = plain.connect(autocommit=True, user=OPERATOR)
    with relay(plain, "consume") as process, contextlib.closing(session):
        process.await_log("connected to database")
        assert fetch(session, "SELECT acemq._consume_definitions('x', '1 s', 'take') -> 'consumers'") == [(None,)]
        for begin in ("_consume_begin(%s, %s, '{k}', NULL, '')", "_consume_begin_single(%s, %s, 'k', NULL, '', '1h')"):
            with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState):
                fetch(session, f"SELECT acemq.{begin}", (identity, generation))
        with pytest.raises(psycopg2.errors.InsufficientPrivilege):
            fetch(session, "SELECT acemq._consume_copy(%s, 'retry', 'm', '', '', 0, NULL,"
                           " NULL, NULL, NULL, NULL, NULL, NULL, NULL)", (identity,))
        assert handlers(plain) == [] and consumer(plain)["state"] == "waiting"
