"""peek(), replay(), resend() and discard() give a whole answer or an error, and do not harm the broker."""

import concurrent.futures

import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch
from consuming import WAIT, await_effects, call, consume, handler, publish
from rabbit import Broker, Vhost
from replaying import await_depth, dead_letters, discard, numbers, replay, where
from requesting import disk_alarm, fails

LARGE = 20_000


def fill(db, count, size=300):
    """Faster than through pika."""
    for queue in ("q", "q.dlq"):
        db.vhost.declare(queue)
    db.sql("""SELECT count(acemq.outbox_add('', 'q.dlq', jsonb_build_object('n', n, 'text', repeat('x', %s)),
                                            message_id => 'm' || n)) FROM generate_series(1, %s) n""", (size, count))
    await_empty_outbox(db, 300)


def refused(function, *arguments, **options):
    assert "acemq.dead_letters" in fails("54000", function, *arguments, **options)


def with_warnings(db, query):
    session = db.connect(autocommit=True)
    return fetch(session, "SELECT " + query)[0][0], [text for text in session.notices if text.startswith("WARNING")]


def large_calls(count):
    """Calls that each read past nearly so many messages, with their results."""
    return {f"count(*) FROM acemq.peek('q.dlq', {count})": count,
            "moved FROM acemq.replay('q.dlq', dry_run => true)": count,
            "skipped FROM acemq.replay('q.dlq', error_like => 'nothing')": count,
            f"acemq.resend('q.dlq', 'm{count}')": True,
            "id FROM acemq.discard('q.dlq', '{m1}')": "m1"}


@pytest.mark.long_only
@pytest.mark.parametrize("count, size", [(21_000, 300), (110, 1_050_000), (14, 10_000_000)])
def test_a_large_call_warns_once_and_answers(db, slow_steps, count, size):
    fill(db, count, size)
    for query, expected in list(large_calls(count).items())[0 if slow_steps else -2:]:
        result, (warning,) = with_warnings(db, query)
        assert result == expected and "memory alarm" in warning and "acemq.dead_letters" in warning
    assert with_warnings(db, "count(*) FROM acemq.peek('q.dlq', 2)") == (2, [])
    assert with_warnings(db, "moved FROM acemq.replay('q.dlq')") == (count - 2, [])
    assert (db.vhost.count("q.dlq"), db.vhost.count("q")) == (0, count - 1)


def test_the_setting_is_a_hard_limit_and_the_next_call_sees_all(db):
    dead_letters(db, 60)
    db.sql("SET acemq.queue_read_limit = 10")
    refused(discard, db, ids=["m1"])
    refused(discard, db, error_like="%", dry_run=True)
    refused(db.sql, "SELECT acemq.peek('q.dlq', 11)")
    assert db.sql("SELECT redelivered FROM acemq.peek('q.dlq', 10)") == [(False,)] * 10  # they failed before reading

    refused(call, db, "resend", "q.dlq", "m12")
    refused(replay, db, dry_run=True)
    refused(replay, db, error_like="nothing")
    assert call(db, "resend", "q.dlq", "m11")
    assert discard(db, ids=["m12"], max_messages=1) == [12]
    assert replay(db) == (58, 0, "drained")


@pytest.mark.long_only
def test_a_memory_alarm_stops_a_large_call_but_no_small_one(db, broker):
    fill(db, LARGE + 2)
    with broker.memory_alarm():
        assert "memory alarm" in fails("54000", discard, db, ids=["m0"])
        assert db.value("SELECT state FROM acemq.status") == "idle", "the call has found the alarm by itself"
        db.sql("SELECT acemq.outbox_add('', 'q', '1')")
        db.await_state("blocked", timeout=WAIT)
        assert discard(db, ids=["m3000"], max_messages=1) == [3000]
    await_depth(db, "q.dlq", LARGE + 1)


@pytest.mark.parametrize("count, size, relay_is_blocked", [
    (2000, 300, True), pytest.param(160, 1_000_000, False, marks=pytest.mark.long_only)])
def test_a_memory_alarm_that_begins_during_a_call_stops_it(db, broker, count, size, relay_is_blocked):
    fill(db, count, size)
    where(db, "CASE n WHEN 130 THEN pg_advisory_xact_lock(1) IS NULL END")
    db.sql("SELECT pg_advisory_lock(1)")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(fetch, db.connect(autocommit=True),
                              "SET statement_timeout = '2 min'; SELECT acemq.discard('q.dlq', filter => 'chosen')")
        await_until(lambda: db.sql("SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"), WAIT)
        with broker.memory_alarm():
            if relay_is_blocked:
                db.sql("SELECT acemq.outbox_add('', 'q', '1')")
                db.await_state("blocked", timeout=WAIT)
            db.sql("SELECT pg_advisory_unlock(1)")
            assert "memory alarm" in fails("54000", running.result, WAIT)
    await_depth(db, "q.dlq", count)


@pytest.mark.long_only
def test_a_disk_alarm_stops_no_call(db, broker):
    fill(db, LARGE + 2000)
    with disk_alarm(broker):
        assert discard(db, ids=["m1"]) == [1]


@pytest.mark.long_only
def test_a_user_that_may_not_publish_can_read_a_large_queue(db, broker):
    fill(db, LARGE + 2000)
    broker.ctl("set_permissions", "-p", db.vhost.name, "acemq", ".*", "^$", ".*")
    assert discard(db, ids=["m1"]) == [1]


@pytest.mark.long_only
def test_a_call_that_raises_a_memory_alarm_lets_go_of_its_messages(cluster):
    count = 100_000
    with Broker({"vm_memory_high_watermark.absolute": "400MB"}) as broker:
        vhost = broker.vhost()
        settings = {"acemq.url": vhost.url(), "acemq.password_file": cluster.secret_file("small", broker.password)}
        with cluster.database("small_broker", settings) as db:
            db.vhost = vhost
            fill(db, count)
            await_until(lambda: broker.eval("rabbit_alarm:get_alarms()").strip() == "[]", WAIT)
            # The broker measures its memory only every few seconds, and a fast call may have ended by then.
            slow = where(db, "CASE mod(n, 10000) WHEN 0 THEN pg_sleep(2) IS NULL END")
            assert "memory alarm" in fails("54000", discard, db, filter=slow)
            await_depth(db, "q.dlq", count)
            assert discard(db, ids=["m100"], max_messages=1) == [100]


@pytest.mark.long_only
def test_a_call_right_after_a_cancelled_one_waits_for_its_messages(db):
    fill(db, 6000)
    sessions = [db.connect(autocommit=True) for _ in range(2)]
    fetch(sessions[1], "SELECT acemq.peek('q.dlq', 1)")
    where(db, "CASE n WHEN 6000 THEN pg_cancel_backend(pg_backend_pid()) AND pg_sleep(9) IS NULL END")
    fails("57014", fetch, sessions[0], "SELECT acemq.discard('q.dlq', filter => 'chosen')")
    assert fetch(sessions[1], "SELECT count(*) FROM acemq.peek('q.dlq', 10000)") == [(6000,)]
    assert sessions[1].notices == []


def test_messages_that_do_not_come_back_are_reported_once(db):
    dead_letters(db, 5)
    session = db.connect(autocommit=True)
    where(db, "1 / (n - 5) = 7")
    fails("22012", discard, db, filter="chosen")
    await_depth(db, "q.dlq", 5)
    db.vhost.get("q.dlq")
    for _ in range(2):
        assert fetch(session, "SELECT count(*) FROM acemq.peek('q.dlq')") == [(4,)]
        assert len(session.notices) == 1 and "fewer messages than the last call left" in session.notices[0]


@pytest.mark.long_only
@pytest.mark.parametrize("count", [34, 500])
def test_a_replay_leaves_nothing_in_a_quorum_queue(db, count):
    for limit in (2**63 - 1, count):
        dead_letters(db, count, x_queue_type="quorum")
        session = db.connect(autocommit=True)
        assert fetch(session, "SELECT moved FROM acemq.replay('q.dlq', max_messages => %s)", (limit,)) == [(count,)]
        session.close()
        with db.vhost.channel() as channel:
            def settled():
                answer = channel.queue_declare("q.dlq", passive=True).method
                return answer.consumer_count == 0 and answer

            assert await_until(settled, WAIT).message_count == 0 and session.notices == []
    assert db.vhost.count("q") == 2 * count


@pytest.mark.long_only
def test_operators_who_resend_at_once_find_every_message(db):
    dead_letters(db, 200)

    def resend(first):
        session = db.connect(autocommit=True)
        return [fetch(session, "SELECT acemq.resend('q.dlq', %s)", (f"m{n}",))[0][0] for n in range(first, 140, -3)]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert sum(pool.map(resend, (200, 199, 198)), []) == [True] * 60
    assert numbers(db, "q.dlq") == list(range(1, 141))


@pytest.mark.long_only
def test_where_queues_are_quorum_by_default(cluster, broker, relay_settings):
    broker.ctl("add_vhost", "quorums", "--default-queue-type", "quorum")
    broker.ctl("set_permissions", "-p", "quorums", "acemq", ".*", ".*", ".*")
    vhost = Vhost(broker, "quorums")
    try:
        for queue in ("old.dlq", "old.parked"):
            vhost.declare(queue)  # as a library does
        with cluster.database("quorums", relay_settings(vhost)) as db:
            db.vhost = vhost
            db.sql("SELECT acemq.declare_queue(q) FROM unnest('{q, old, own, own.dlq}'::text[]) q")
            call(db, "topology_wait", "60 s")
            for queue in ("q", "old"):
                consume(db, "RAISE 'no';", queue, declare=False, dead_letters="queue")
                publish(db, {"n": 1}, queue, message_id="m1")
                publish(db, b"{", queue, message_id="m2", content_type="application/json")
                await_depth(db, queue + ".dlq", 1)
                await_depth(db, queue + ".parked", 1)

            assert "acemq.dead_letters" in fails("42809", numbers, db, "old.dlq")
            handler(db, name="handle_q")
            assert numbers(db, "q.dlq") == [1] and discard(db, "q.parked", ids=["m2"]) == [None]
            assert call(db, "resend", "q.dlq", "m1") and await_effects(db, 1)
            assert db.sql("SELECT DISTINCT state FROM acemq.topology") == [("applied",)]
    finally:
        broker.delete_vhost(vhost)
