"""peek(), replay(), resend() and discard() give a whole answer or an error, and do not harm the broker."""

import concurrent.futures

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_effects, call, consume, handler, publish
from rabbit import Broker, Vhost
from requesting import fails
from test_discard import discard
from test_replay import await_depth, dead_letters, numbers, replay, where

LIMIT = 20_000


def fill(db, count, size=300):
    """Faster than through pika."""
    for queue in ("q", "q.dlq"):
        db.vhost.declare(queue)
    db.sql("""SELECT count(acemq.outbox_add('', 'q.dlq', jsonb_build_object('n', n, 'text', repeat('x', %s)),
                                            message_id => 'm' || n)) FROM generate_series(1, %s) n""", (size, count))
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox") == 0, 300, interval=0.2)


def refused(function, *arguments, **options):
    assert "acemq.dead_letters" in fails("54000", function, *arguments, **options)


def test_a_call_that_would_hold_too_many_fails_and_the_next_sees_all(db):
    fill(db, LIMIT + 2)
    refused(discard, db, ids=["m1"])
    refused(discard, db, error_like="%", dry_run=True)
    refused(numbers, db, "q.dlq")
    assert not db.value("SELECT redelivered FROM acemq.peek('q.dlq', 1)")  # they have failed before reading

    refused(call, db, "resend", "q.dlq", f"m{LIMIT + 2}")
    assert discard(db, ids=["m1"], max_messages=1) == [1]
    assert discard(db, ids=[f"m{LIMIT + 2}"]) == [LIMIT + 2]
    assert db.vhost.count("q.dlq") == LIMIT


def test_large_messages_count_by_their_size(db):
    fill(db, 12, 10_000_000)
    refused(replay, db, dry_run=True)
    assert replay(db) == (12, 0, "drained")


@pytest.mark.long_only
@pytest.mark.parametrize("count, size", [(100_000, 300), (2_000, 100_000)])
def test_no_call_raises_a_memory_alarm(cluster, count, size):
    with Broker({"vm_memory_high_watermark.absolute": "400MB"}) as broker:
        vhost = broker.vhost()
        settings = {"acemq.url": vhost.url(), "acemq.password_file": cluster.secret_file("small", broker.password)}
        with cluster.database("small_broker", settings) as db:
            db.vhost = vhost
            fill(db, count, size)
            await_until(lambda: broker.eval("rabbit_alarm:get_alarms()").strip() == "[]", WAIT)
            alarms = broker.log_text().count("alarm set")
            refused(discard, db, ids=["m0"])
            refused(call, db, "resend", "q.dlq", f"m{count}")
            refused(replay, db, error_like="nothing")
            assert call(db, "resend", "q.dlq", "m900")
            assert vhost.count("q.dlq") == count - 1 and broker.log_text().count("alarm set") == alarms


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


@pytest.mark.parametrize("count", [34, 500])
def test_a_replay_leaves_nothing_in_a_quorum_queue(db, count):
    for limit in (None, count):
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


def test_operators_who_resend_at_once_find_every_message(db):
    dead_letters(db, 200)

    def resend(first):
        session = db.connect(autocommit=True)
        return [fetch(session, "SELECT acemq.resend('q.dlq', %s)", (f"m{n}",))[0][0] for n in range(first, 140, -3)]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert sum(pool.map(resend, (200, 199, 198)), []) == [True] * 60
    assert numbers(db, "q.dlq") == list(range(1, 141))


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
                consume(db, "RAISE 'no';", queue, declare=False)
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
