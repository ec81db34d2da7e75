"""Starting and stopping: consumer groups, pauses, and problems that end by themselves."""

import struct
import time

import pytest

from cluster import fetch
from consuming import (assert_clean, await_consumer, call, calls, consume, consumer, handler, publish, publish_all,
                       publish_numbers, role)
from doctor import await_clean_doctor, await_finding
from proxy import Proxy
from receiving import (AT_GATE, await_at_gate, await_numbers, closed_gate, eventually, numbers, own_server, prefetches,
                       set_for_database)


def test_a_group_is_that_many_subscriptions(db):
    """CONSUME-001"""
    consume(db, AT_GATE, concurrency=3, prefetch=1, ordered_by="none")
    assert prefetches(db) == [1, 1, 1]
    with closed_gate(db):
        publish_all(db, [({"n": n}, {}) for n in range(6)])
        await_at_gate(db, 3)
        assert calls(db) == 3 and db.vhost.count("q") == 3
    assert sorted(await_numbers(db, 6)) == list(range(6))
    assert_clean(db)
    await_consumer(db, unkeyed=6)
    assert calls(db) == 6

    call(db, "consumer_alter", "q", concurrency=2, prefetch=7)
    eventually(lambda: prefetches(db) == [7, 7])
    call(db, "consumer_alter", "q", ordered_by="routing_key")
    eventually(lambda: prefetches(db) == [7])


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("function, prefetch", [("consumer_pause", 1), ("consumer_drop", 5)])
def test_stopping_lets_the_running_handler_finish(db, function, prefetch):
    """CONSUME-002.  An ordered consumer keeps its subscription until then."""
    consume(db, AT_GATE, prefetch=prefetch, ordered_by="none")
    with closed_gate(db):
        publish_numbers(db, [1, 2])
        await_at_gate(db)
        await_consumer(db, in_flight=min(prefetch, 2))
        call(db, function, "q")
        eventually(lambda: prefetches(db) == [])
        assert db.sql("SELECT 1 FROM acemq.consumers WHERE state = 'paused'") == []
    left = db.vhost.get("q", 60)
    assert (left.properties.message_id, left.redelivered) == ("m2", prefetch > 1)
    assert await_numbers(db, 1) == [1]
    db.restart_worker(60)
    assert calls(db) == 1 and db.vhost.count("q") == 0


def test_a_missing_queue_stops_only_its_consumer(db):
    call(db, "consumer_create", "late", "late", handler(db))
    consume(db)
    for n in (1, 3):
        eventually(lambda: "no queue 'late'" in (consumer(db, "late")["problem"] or ""))
        assert consumer(db, "late")["state"] == "stopped"
        publish_numbers(db, [n])
        await_numbers(db, n)
        db.vhost.declare("late")
        publish_numbers(db, [n + 1], "late")
        await_numbers(db, n + 1)
        await_consumer(db, "late", state="consuming", problem=None)
        db.vhost.delete("late")


def test_a_dead_letter_queue_of_another_type_is_used(db):
    db.vhost.declare("q.dlq", x_queue_type="quorum")
    consume(db, "RAISE 'no';", dead_letters="queue")
    publish_numbers(db, [1])
    assert db.vhost.get("q.dlq", 60).properties.message_id == "m1"
    publish(db, b"bound", "q.parked", "acemq.dlx")
    assert db.vhost.get("q.parked").body == b"bound"


@pytest.mark.long_only
@pytest.mark.extension_only("it tests the worker's own process or settings")
def test_a_role_that_cannot_connect(db):
    with role(db, "consumer") as name:
        consume(db, run_as=name)
        db.sql(f"ALTER ROLE {name} NOLOGIN")
        db.restart_worker(60)
        await_consumer(db, state="stopped", problem=f'role "{name}" is not permitted to log in')
        publish_numbers(db, [1])
        db.sql(f"ALTER ROLE {name} LOGIN; REVOKE CONNECT ON DATABASE {db.name} FROM PUBLIC")
        await_consumer(db, state="stopped", problem=f'permission denied for database "{db.name}"')
        assert db.vhost.count("q") == 1
        db.sql(f"GRANT CONNECT ON DATABASE {db.name} TO PUBLIC")
        assert await_numbers(db, 1) == [1]


@pytest.mark.extension_only("it tests the worker's own process or settings")
def test_a_database_that_does_not_relay_consumes_nothing(db):
    consume(db)
    call(db, "relay_pause")
    assert "relay_resume" in await_consumer(db, state="waiting")["problem"]
    eventually(lambda: prefetches(db) == [])
    publish_numbers(db, [1])
    set_for_database(db, "acemq.relay", "off")
    call(db, "relay_resume")
    await_consumer(db, state="waiting", problem="acemq.relay is off")
    assert db.vhost.count("q") == 1
    set_for_database(db, "acemq.relay", "on")
    assert await_numbers(db, 1) == [1]


@pytest.mark.usefixtures("two_phase")
def test_a_prepared_transaction_and_truncate_take_effect(db):
    db.vhost.declare("q")
    function = handler(db)
    session = db.connect(autocommit=True)
    fetch(session, f"BEGIN; SELECT acemq.consumer_create('q', 'q', '{function}'); PREPARE TRANSACTION 'consumer'")
    consume(db, queue="other")
    db.sql("COMMIT PREPARED 'consumer'")
    await_consumer(db, state="consuming")
    db.sql("TRUNCATE acemq.consumer")
    eventually(lambda: prefetches(db) == [])


def test_counters_outlive_the_worker_but_not_the_consumer(db):
    consume(db)
    publish_numbers(db, [1, 1, 2])
    await_consumer(db, acked=2, in_flight=0)
    db.restart_worker(60)
    await_consumer(db, state="consuming", acked=2, duplicates=1)
    db.sql("SELECT acemq.consumer_drop('q'); SELECT acemq.consumer_create('q', 'q', 'handle_q')")
    await_consumer(db, state="consuming", acked=0, duplicates=0)


@pytest.mark.long_only
def test_the_brokers_acknowledgement_timeout(db, broker):
    """The broker closes the channel or, from 4.3 on, cancels the consumer."""
    saved = {name: broker.eval(f"application:get_env(rabbit, {name}, 60000)")
             for name in ("consumer_timeout", "channel_tick_interval")}
    db.vhost.declare("q", x_queue_type="quorum", x_single_active_consumer=True)
    with closed_gate(db):
        try:
            for name in saved:
                broker.eval(f"application:set_env(rabbit, {name}, 1000)")
            consume(db, AT_GATE, declare=False, timeout="2 min")
            publish_numbers(db, range(5))
            assert "the broker" in await_consumer(db, state="stopped")["problem"]
        finally:
            for name, value in saved.items():
                broker.eval(f"application:set_env(rabbit, {name}, {value})")
    await_consumer(db, state="consuming", acked=5, duplicates=1, in_flight=0)
    assert sorted(numbers(db)) == list(range(5))
    assert_clean(db)


@pytest.mark.long_only
def test_worker_restarts_lose_no_message(db, long_run):
    """None is blamed for the restarts, or reaches the delivery limit of RabbitMQ 4."""
    call(db, "declare_queue", "q")
    consume(db, AT_GATE, declare=False, prefetch=50)
    with closed_gate(db):
        publish_numbers(db, range(60))
        for _ in range(30 if long_run else 7):
            (pid,) = await_at_gate(db)
            db.restart_worker(60)
            eventually(lambda: not db.sql("SELECT 1 FROM pg_stat_activity WHERE pid = %s", (pid,)))
    assert sorted(await_numbers(db, 60)) == list(range(60))
    assert_clean(db)


@pytest.mark.long_only
def test_a_lasting_failure_to_write_does_not_use_up_the_delivery_limit(db):
    db.vhost.declare("q", x_queue_type="quorum", x_delivery_limit=2)
    consume(db, "IF currval('calls') <= 4 THEN RAISE disk_full; END IF;", declare=False)
    publish_numbers(db, [1])
    assert "disk_full" in await_consumer(db, state="stopped")["problem"]
    assert await_numbers(db, 1) == [1]
    await_consumer(db, state="consuming", problem=None, retried=0)


@pytest.mark.long_only
def test_a_broker_restart(db, broker):
    consume(db)
    broker.stop_app()
    eventually(lambda: "not connected to the broker" in (consumer(db)["problem"] or ""), lambda: consumer(db))
    broker.start_app()
    publish_numbers(db, [1])
    assert await_numbers(db, 1) == [1]


@pytest.mark.long_only
def test_a_queue_that_hangs(db, broker):
    set_for_database(db, "acemq.io_timeout", "3s")
    db.vhost.declare("hung")
    with broker.suspended_queue(db.vhost, "hung"):
        call(db, "consumer_create", "hung", "hung", handler(db))
        consume(db)
        publish_numbers(db, [1])
        await_consumer(db, "hung", state="stopped", problem="its queue does not answer")
        assert await_numbers(db, 1) == [1]
    await_consumer(db, "hung", state="consuming")


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("hung", ["q.dlq", "q.parked"])
def test_a_hung_queue_for_copies_delays_neither_declaring_nor_consuming(db, broker, hung):
    """On RabbitMQ 4, a classic queue behaves like this while its node is down."""
    db.vhost.declare(hung)
    with broker.suspended_queue(db.vhost, hung):
        call(db, "declare_queue", "q")
        call(db, "topology_wait", "60 s")
        consume(db, declare=False)
        publish_numbers(db, [1])
        assert await_numbers(db, 1) == [1]


@pytest.mark.long_only
def test_refused_access_is_tried_on_one_new_connection(db, broker):
    """The login may have expired.  After that the other consumers are left alone."""
    def allow(read):
        broker.eval(f'rabbit_auth_backend_internal:set_permissions(<<"acemq">>, <<"{db.vhost.name}">>,'
                    f' <<".*">>, <<".*">>, <<"{read}">>, <<"acemq">>)')

    consume(db)
    old = time.monotonic() + 5
    allow("^(q|acemq.*)$")
    eventually(lambda: time.monotonic() > old)
    mark = db.cluster.log_mark()
    call(db, "consumer_create", "secret", db.vhost.declare("secret"), "handle_q")
    assert "403" in await_consumer(db, "secret", state="stopped")["problem"]
    publish_numbers(db, [1])
    await_numbers(db, 1)
    allow(".*")
    await_consumer(db, "secret", state="consuming")
    assert db.cluster.log_since(mark).count("receiver: connected") == 1


@pytest.mark.extension_only("it tests the worker's own process or settings")
@pytest.mark.long_only
@pytest.mark.parametrize("declared_again", [False, True])
def test_a_subscription_that_the_broker_forgets_to_cancel(broker, declared_again):
    """That happens to a queue which is deleted as a consumer subscribes.  Here the proxy hides the basic.cancel."""
    with Proxy(broker.port) as proxy, own_server(broker) as db:
        db.cluster.configure(**{"acemq.url": db.vhost.url(password=broker.password, port=proxy.port)})
        hidden = proxy.rule("to_worker", "basic.cancel", action=struct.pack(">BHI", 9, 0, 13 + len("acemq-q")))
        consume(db)
        db.vhost.delete("q")
        hidden.wait()
        if declared_again:
            db.vhost.declare("q")
        await_consumer(db, wait=120, last_error="the queue has lost the subscription")
        db.vhost.declare("q")
        publish_numbers(db, [1])
        assert await_numbers(db, 1) == [1]


def test_doctor_reports_a_consumer_whose_messages_all_fail(db):
    def reported():
        return bool(db.sql("SELECT 1 FROM acemq.doctor() d WHERE NOT ok AND d::text ~ 'were all dead-lettered'"))

    consume(db, "IF m.id <> 'm0' THEN RAISE insufficient_privilege; END IF;", max_attempts=2, retry_delay="0")
    publish_numbers(db, range(1, 10))
    await_consumer(db, dead_lettered=9, in_flight=0)
    assert not reported()
    if not db.is_plain:  # acemq-relay counts them for each process
        db.restart_worker(60)
    publish_numbers(db, [10])
    eventually(reported)
    publish_numbers(db, [0])
    await_consumer(db, acked=1, problem=None)
    assert not reported()


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("code, options, problem", [("RAISE 'bad';", {"max_attempts": 1}, "were all dead-lettered"),
                                                    ("", {"on_error": "dead_letter",
                                                          "ordered_by": "payload:key"}, "key that ordered_by names")])
def test_a_resume_clears_a_problem_that_past_messages_have_left(db, code, options, problem):
    """On a quiet queue no good message comes to clear it.  More bad ones bring it back."""
    consume(db, code, dead_letters="queue", **options)
    for first, restart in [(0, False), (10, not db.is_plain)]:
        publish_numbers(db, range(first, first + 10))
        await_finding(db, "consumers", problem)
        assert "consumer_resume()" in db.value("""SELECT hint FROM acemq.doctor() WHERE "check" = 'consumers'""")
        if code:
            db.vhost.drain("q.dlq", 10, 60)
        db.sql("SELECT acemq.consumer_resume('q')" + ", acemq.worker_restart()" * restart)
        await_clean_doctor(db, 20)
