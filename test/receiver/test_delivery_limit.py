"""acemq never uses up a delivery limit, and one consumer's trouble costs no other its deliveries.

The queues are as RabbitMQ 4 makes them by default: quorum, a limit of 20, no dead-letter exchange.
"""

import contextlib
import pathlib

import pika
import pytest

from consuming import (WAIT, assert_clean, await_consumer, call, calls, consume, consumer, handler, publish,
                       publish_all, publish_numbers)
from receiving import (AT_GATE, await_at_gate, await_numbers, close_connections, closed_gate, eventually, numbers,
                       set_for_database)


def limited_queue(db, count=0, name="q", limit=20):
    db.vhost.declare(name, x_queue_type="quorum", x_delivery_limit=limit)
    publish_numbers(db, range(count), name)


@contextlib.contextmanager
def broker_setting(broker, name, value):
    """It applies to new connections."""
    saved = broker.eval(f"application:get_env(rabbit, {name}, none)")
    broker.eval(f"application:set_env(rabbit, {name}, {value})")
    try:
        yield
    finally:
        broker.eval(f"application:set_env(rabbit, {name}, {saved})")


@contextlib.contextmanager
def bystander(db):
    """Another consumer holds deliveries meanwhile, and must get none of them twice."""
    with closed_gate(db):
        limited_queue(db, 10, "other")
        consume(db, AT_GATE, "other", declare=False, timeout="10 min")
        await_consumer(db, "other", in_flight=10)
        yield
    await_consumer(db, "other", acked=10)
    assert not db.value("SELECT bool_or(redelivered) FROM effects WHERE queue = 'other'")


@pytest.mark.long_only
@pytest.mark.parametrize("frame_max, size", [(2_000_000, 300_000), (2_000_000, 1_500_000), (8192, 20_000)])
def test_headers_that_exceed_a_frame(db, broker, monkeypatch, frame_max, size):
    """As from an AMQP 1.0 publisher.  A copy leaves the largest out, and says so."""
    monkeypatch.setattr(pika.spec, "FRAME_MAX_SIZE", 2_000_000)
    monkeypatch.setattr(pika.connection.Parameters, "DEFAULT_FRAME_MAX", 2_000_000)
    limited_queue(db)
    with broker_setting(broker, "frame_max", 2_000_000):
        for n in (0, 1):
            publish(db, {"n": n}, message_id=f"m{n}", headers={"a": 1, "huge": "x" * size, "z": 2})
    with broker_setting(broker, "frame_max", frame_max):
        db.restart_worker(WAIT)
        with bystander(db):
            consume(db, "IF m.id = 'm1' THEN RAISE 'no'; END IF;", declare=False, max_attempts=2, retry_delay="0",
                    dead_letters="queue")
            dead = db.vhost.get("q.dlq", WAIT).headers
            assert db.sql("SELECT length(headers ->> 'huge') FROM effects") == [(size,)]
    assert (dead["a"], dead["z"], dead["acemq-omitted-headers"]) == (1, 2, "huge") and "huge" not in dead
    assert dead["x-acemq-error"] == "exhausted 2 attempts: no"


def test_more_subscriptions_than_channels(db, broker):
    limited_queue(db, 20)
    with broker_setting(broker, "channel_max", 16):
        consume(db, declare=False, concurrency=16, ordered_by="none")
    assert sorted(await_numbers(db, 20)) == list(range(20))
    assert "only 7 of 16 subscriptions" in consumer(db)["last_error"]
    consume(db, queue="late")


@pytest.mark.long_only
def test_a_channel_limit_of_the_broker_user(db, broker):
    """The broker does not announce it, and closes the connection that exceeds it."""
    limited_queue(db, 20)
    broker.ctl("set_user_limits", "acemq", '{"max-channels": 24}')
    try:
        consume(db, declare=False, concurrency=40, ordered_by="none")
        assert sorted(await_numbers(db, 20)) == list(range(20))
    finally:
        broker.ctl("clear_user_limits", "acemq", "all")


@pytest.mark.long_only
def test_one_message_cannot_be_written_while_others_can(db):
    limited_queue(db, 1, limit=2)
    db.sql("CREATE SEQUENCE failures")
    code = "IF m.id = 'm0' THEN PERFORM nextval('failures'); RAISE disk_full; END IF;"
    call(db, "consumer_create", "q", "q", handler(db, code), concurrency=2)
    sent = 0
    while db.value("SELECT last_value FROM failures") < 5:
        sent += 1
        assert sent < 500, "the first message is gone"
        publish_numbers(db, [sent])
        await_numbers(db, sent)
    assert "disk_full" in consumer(db)["problem"]
    handler(db)
    assert await_numbers(db, sent + 1)[-1] == 0
    await_consumer(db, state="consuming", problem=None)


@pytest.mark.extension_only("it tests the worker's own process or settings")
@pytest.mark.long_only
@pytest.mark.parametrize("ordered_by", ["none", "routing_key"])
def test_temporary_files_cannot_be_written(db, ordered_by):
    directory = pathlib.Path(db.cluster.data, "base", "pgsql_tmp")
    limited_queue(db)
    publish_all(db, [({"n": n, "filling": "x" * 1_000_000}, {}) for n in range(24)])
    with contextlib.suppress(FileNotFoundError):
        directory.rmdir()
    directory.mkdir(0o555)
    try:
        worker = db.value("SELECT worker_pid FROM acemq.status")
        with closed_gate(db):
            call(db, "consumer_create", "q", "q", handler(db, AT_GATE), ordered_by=ordered_by, timeout="10 min")
            eventually(lambda: "Permission denied" in (consumer(db)["last_error"] or ""))
        handled = await_numbers(db, 24)
    finally:
        directory.rmdir()
    assert (sorted(handled) if ordered_by == "none" else handled) == list(range(24))
    assert "temporary files" in consumer(db)["problem"]
    assert db.value("SELECT worker_pid FROM acemq.status") == worker


def pause(db, _):
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    call(db, "consumer_resume", "q")


def alter(db, turn):
    call(db, "consumer_alter", "q", prefetch=101 + turn)


def pause_relay(db, _):
    call(db, "relay_pause")
    await_consumer(db, state="waiting", in_flight=0)
    call(db, "relay_resume")


def restart(db, _):
    db.restart_worker(WAIT)


def reconnect(db, _):
    close_connections(db)


def interrupt_often(db, interruption, times, **options):
    """Interrupt a slow consumer whenever it is at work again, then let it catch up."""
    consume(db, "PERFORM pg_sleep(0.1);", declare=False, **options)
    for turn in range(times):
        before = calls(db)
        eventually(lambda: calls(db) > before + 1 or consumer(db)["parked"] or len(numbers(db)) == 100)
        interruption(db, turn)
    handler(db, name="handle_q")


@pytest.mark.long_only
@pytest.mark.parametrize("ordered_by", ["none", "routing_key"])
@pytest.mark.parametrize("interruption", [pause, alter])
def test_pauses_and_changes(db, interruption, ordered_by):
    """These keep within a low limit too, and need no idempotency key."""
    limited_queue(db, 100, limit=3)
    interrupt_often(db, interruption, 6, ordered_by=ordered_by, idempotency_key="none")
    handled = await_numbers(db, 100)
    assert_clean(db)
    assert (sorted(numbers(db)) if ordered_by == "none" else handled) == list(range(100))


@pytest.mark.long_only
@pytest.mark.parametrize("interruption", [pause, pause_relay, restart, reconnect])
def test_many_interruptions(db, interruption):
    limited_queue(db, 100)
    interrupt_often(db, interruption, 23)
    assert sorted(await_numbers(db, 100)) == list(range(100))
    assert db.sql("SELECT DISTINCT attempt FROM effects") == [(1,)]
    assert_clean(db)


def lose_connections(db, count, times):
    """Another client takes all messages and goes away."""
    for _ in range(times):
        with db.vhost.channel() as channel:
            for _ in range(count):
                eventually(lambda: channel.basic_get("q")[0])


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_copy_replaces_a_message_whose_handler_is_busy(db):
    limited_queue(db, 3)
    lose_connections(db, 3, 20)
    with closed_gate(db):
        consume(db, AT_GATE, declare=False)
        await_at_gate(db)
        db.restart_worker(WAIT)
    assert sorted(await_numbers(db, 3)) == [0, 1, 2]


def test_an_ordered_consumer_parks_what_the_queue_would_drop_next_if_it_has_no_key(db):
    limited_queue(db, 3)
    lose_connections(db, 3, 19)
    consume(db, declare=False, on_error="dead_letter", ordered_by="header:key", dead_letters="queue")
    parked = db.vhost.drain("q.parked", 3, WAIT)
    assert sorted(message.properties.message_id for message in parked) == ["m0", "m1", "m2"]
    assert "interrupted so often" in parked[0].headers["x-acemq-error"]
    await_consumer(db, parked=3, acked=0, in_flight=0)


def test_a_message_with_a_user_id_is_parked_rather_than_copied_without_it(db):
    limited_queue(db)
    publish(db, {}, user_id="acemq")
    lose_connections(db, 1, 19)
    consume(db, declare=False)
    await_consumer(db, parked=1, acked=0, in_flight=0)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("ordered_by", ["none", "routing_key"])
def test_a_classic_queue_counts_nothing(db, ordered_by):
    """The header was forwarded from a quorum queue, which writes it as a 64-bit integer."""
    db.vhost.declare("q")
    publish_all(db, [({"n": n}, {"headers": {"x-delivery-count": 2 ** 40}, "user_id": "acemq"}) for n in range(3)])
    db.sql("""SELECT acemq.outbox_add('', 'q', '{"n": 3}', headers => '{"x-delivery-count": 20}')""")
    lose_connections(db, 4, 1)
    consume(db, declare=False, ordered_by=ordered_by)
    eventually(lambda: consumer(db)["acked"] + consumer(db)["parked"] == 4)
    assert numbers(db) == [0, 1, 2, 3]
    assert_clean(db)


def test_it_stays_away_if_it_can_neither_handle_nor_copy(db):
    limited_queue(db, 3)
    lose_connections(db, 3, 19)
    db.sql("ALTER TABLE acemq.outbox ADD CONSTRAINT no_space CHECK (false)")
    call(db, "consumer_create", "q", "q", handler(db, "RAISE disk_full;"))
    eventually(lambda: "consumer_resume" in (consumer(db)["problem"] or ""), lambda: consumer(db))
    eventually(lambda: db.vhost.count("q") == 3)
    db.sql("ALTER TABLE acemq.outbox DROP CONSTRAINT no_space")
    handler(db)
    call(db, "consumer_resume", "q")
    assert sorted(await_numbers(db, 3)) == [0, 1, 2]


@pytest.mark.long_only
def test_a_queue_that_is_slow_to_confirm_a_subscription(db, broker):
    """The busy handler process keeps the new consumer between its declarations and its subscription."""
    set_for_database(db, "acemq.max_handlers", "1")
    set_for_database(db, "acemq.io_timeout", "2s")
    mark = db.cluster.log_mark()
    with contextlib.ExitStack() as suspension:
        with bystander(db):
            await_at_gate(db)
            call(db, "consumer_create", "q", db.vhost.declare("q"), handler(db))
            eventually(lambda: "busy" in (consumer(db)["problem"] or ""))
            suspension.enter_context(broker.suspended_queue(db.vhost, "q"))
        await_consumer(db, problem="its queue does not answer")
        publish_numbers(db, [10], "other")
        await_numbers(db, 11)
    await_consumer(db, state="consuming", problem=None)
    assert db.cluster.log_since(mark).count("receiver: connected") == 1
