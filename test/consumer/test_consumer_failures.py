"""Retries, dead letters and parked messages."""

import contextlib
import time

import pytest

import wire
from checks import await_until
from consuming import (WAIT, assert_clean, await_consumer, await_effects, call, calls, consume, effects, publish,
                       publish_all, publish_numbers)

pytestmark = pytest.mark.quick

ENVELOPE = {"x-acemq-id": "m1", "x-acemq-type": "order.placed", "x-acemq-version": 2, "x-acemq-correlation": "corr",
            "x-acemq-causation": "cause", "x-acemq-attempt": 1, "x-acemq-first-seen": 1767323045678,
            "x-acemq-origin": "orders@host-7", "x-tenant": "acme", "x-acemq-future": "kept"}
FROM_Q = {"x-acemq-original-exchange": "", "x-acemq-original-routing-key": "q"}


@contextlib.contextmanager
def refusing(db, queue):
    """The broker nacks what is published to the queue."""
    policy = f'<<"{db.vhost.name}">>, <<"refuse">>'
    db.vhost.broker.eval(f'ok = rabbit_policy:set({policy}, <<"^{queue}$">>, [{{<<"max-length">>, 0}},'
                         ' {<<"overflow">>, <<"reject-publish">>}], 0, <<"queues">>, <<"test">>)')
    yield
    db.vhost.broker.eval(f'ok = rabbit_policy:delete({policy}, <<"test">>)')


def await_refused_copy(db):
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox WHERE attempts > 0"), WAIT, "a copy is refused")


@pytest.mark.both_installs
@pytest.mark.parametrize("attempts, error", [(3, "exhausted 3 attempts: boom"), (None, "exhausted 1 attempt: boom")],
                         ids=["RETRY-002", "RETRY-004"])
def test_the_last_failure_is_dead_lettered(db, attempts, error):
    mark = db.cluster.log_mark()
    consume(db, "PERFORM acemq.outbox_add('', 'q.parked', '{}'); RAISE 'boom' USING DETAIL = 'row data';",
            max_attempts=attempts, retry_delay="300 ms", retry_backoff=1, dead_letters="queue")
    attempts, began = attempts or 1, time.monotonic()
    publish(db, {}, message_id="m1", headers=ENVELOPE)
    dead = db.vhost.get("q.dlq", WAIT)
    assert dead.headers.pop("acemq-failed-at") and dead.headers.pop("acemq-error-code") == "P0001"
    assert dead.headers.pop("acemq-error-context") == "handle_q line 4"
    assert dead.headers == {**ENVELOPE, **FROM_Q, "x-acemq-attempt": attempts, "x-acemq-error": error}
    assert dead.at - began >= 0.3 * (attempts - 1)
    await_consumer(db, retried=attempts - 1, dead_lettered=1, last_error=error)
    assert_clean(db)
    assert calls(db) == attempts and effects(db) == [] and db.sql("TABLE acemq.idempotency") == []
    assert "DETAIL:  row data" in db.cluster.log_since(mark)


def test_a_refused_retry_waits_and_harms_no_other_message(db):
    """RETRY-001 and RETRY-003: the copy waits in the outbox, so nothing is redelivered."""
    db.vhost.declare("q", "orders")
    consume(db, "IF (m.id, m.attempt) = ('m1', 1) THEN PERFORM pg_advisory_xact_lock(1); RAISE 'once'; END IF;",
            max_attempts=3, retry_delay="100 ms")
    db.sql("SELECT pg_advisory_lock(1)")
    publish_all(db, [({}, {"message_id": f"m{n}"}) for n in range(1, 6)], "order.placed", "orders")
    await_consumer(db, in_flight=5)  # a new length limit drops the messages that are still ready
    with refusing(db, "q"):
        db.sql("SELECT pg_advisory_unlock(1)")
        await_refused_copy(db)
        await_consumer(db, state="consuming", acked=4, retried=1)
    handled = await_effects(db, 5)
    assert [(m["id"], m["attempt"]) for m in handled] == [("m2", 1), ("m3", 1), ("m4", 1), ("m5", 1), ("m1", 2)]
    assert {(m["exchange"], m["routing_key"], m["type"], m["redelivered"]) for m in handled} == {
        ("orders", "order.placed", "order.placed", False)}
    assert_clean(db)


def test_delays_grow_up_to_their_limit_and_old_messages_are_given_up(db):
    consume(db, "RAISE 'boom';", max_attempts=2**31 - 1, retry_delay="1000 s", retry_backoff=3,
            retry_delay_max="20000 s", give_up_after="1 hour", dead_letters="queue")
    publish_all(db, [({}, {"headers": {"x-acemq-attempt": n}}) for n in (1, 2, 3, 4, 100000)]
                + [({}, {"timestamp": int(time.time()) - 3601}), ({}, {"headers": {"x-acemq-attempt": 2**40}})])
    assert [dead.headers["x-acemq-error"] for dead in db.vhost.drain("q.dlq", 2, WAIT)] == [
        "exceeded the maximum message age of 3600 s: boom", "exhausted 2147483647 attempts: boom"]
    delays = db.value("SELECT array_agg(extract(epoch FROM not_before - created_at)::float8 ORDER BY id)"
                      " FROM acemq.outbox WHERE routing_key = 'q'")
    assert delays == pytest.approx([1000, 3000, 9000, 20000, 20000], rel=0.21)


def test_a_message_without_a_date_ages_from_its_first_attempt(db):
    consume(db, "RAISE 'boom';", max_attempts=10000, retry_delay="50 ms", retry_backoff=1, give_up_after="0.3 s",
            dead_letters="queue")
    publish(db, b"")
    assert "maximum message age" in db.vhost.get("q.dlq", WAIT).headers["x-acemq-error"]


@pytest.mark.both_installs
def test_an_undecodable_body_is_parked(db):
    """PARK-001, while the parked queue refuses at first as in PARK-002."""
    consume(db, max_attempts=3, dead_letters="queue")
    headers = {**ENVELOPE, "x-acemq-attempt": 2}
    with refusing(db, "q.parked"):
        publish(db, b"not json{", content_type="application/json", message_id="m1", headers=headers)
        await_refused_copy(db)
    parked = db.vhost.get("q.parked", WAIT)
    assert parked.headers.pop("x-acemq-error").startswith("could not be decoded: ")
    assert parked.headers.pop("acemq-failed-at")
    assert (parked.body, parked.headers) == (b"not json{", {**headers, **FROM_Q})
    assert (parked.properties.content_type, parked.properties.message_id) == ("application/json", "m1")
    await_consumer(db, state="consuming", parked=1)
    assert calls(db) == 0
    assert_clean(db)


@pytest.mark.both_installs
def test_only_an_accept_commits(db):
    consume(db, """IF m.id = 'm7' THEN RAISE SQLSTATE 'AQ100' USING MESSAGE = 'never'; END IF;
                   RETURN (ARRAY[acemq.accept(), NULL, acemq.retry('later'), acemq.reject(),
                                 acemq.park(repeat('é', 99999)), ('huh', '')::acemq.ack])[(m.payload -> 'n')::int];""",
            returns="acemq.ack", max_attempts=2, retry_delay="0", dead_letters="queue")
    publish_numbers(db, range(1, 8))
    assert {dead.properties.message_id: dead.headers["x-acemq-error"] for dead in db.vhost.drain("q.dlq", 4, WAIT)} == {
        "m3": "exhausted 2 attempts: later", "m4": "the handler rejected it: no reason given",
        "m6": 'exhausted 2 attempts: unrecognized kind of ack: "huh"', "m7": "the handler rejected it: never"}
    assert db.vhost.get("q.parked", WAIT).headers["x-acemq-error"] == "the handler parked it: " + "é" * 450
    await_consumer(db, acked=2, retried=2, rejected=2, dead_lettered=2, parked=1)
    assert [effect["id"] for effect in effects(db)] == ["m1", "m2"]


def test_a_copy_has_nothing_that_the_broker_would_act_on_again(db):
    db.vhost.declare("cc")
    consume(db, "RAISE 'boom';", max_attempts=2, retry_delay="0", dead_letters="queue")
    kept = dict(content_type="text/plain", content_encoding="identity", priority=4, correlation_id="c", reply_to="r",
                message_id="m", timestamp=1700000000, type="t", app_id="a")
    publish(db, b"x", user_id="acemq", expiration="60000", delivery_mode=1, **kept,
            headers={"CC": ["cc"], "x-delivery-count": 19, "raw": b"\xff"})
    dead = db.vhost.get("q.dlq", WAIT)
    assert wire.properties_set(dead.properties) == {**kept, "delivery_mode": 2}
    assert {name: kind for name, kind in dead.kinds.items() if "acemq-" not in name} == {"raw": "x"}
    assert db.vhost.count("cc") == 1


@pytest.mark.both_installs
def test_a_message_stays_queued_while_its_copy_cannot_be_written(db):
    consume(db, "RAISE 'boom';", dead_letters="queue")
    db.sql("ALTER TABLE acemq.outbox ADD CONSTRAINT refuse CHECK (false)")
    publish(db, {})
    assert "could not keep a copy" in await_consumer(db, state="stopped")["problem"]
    failed = dict(db.sql("SELECT labels ->> 'target', value FROM acemq.metrics"
                         " WHERE name = 'acemq.messages.set.aside.failed'"))
    assert failed.keys() == {None, "q.dlq"} and failed[None] == failed["q.dlq"] > 0
    db.sql("ALTER TABLE acemq.outbox DROP CONSTRAINT refuse")
    assert db.vhost.get("q.dlq", WAIT).headers["x-acemq-attempt"] == 1
    assert_clean(db)


def test_a_copy_is_exempt_from_the_outbox_size_limit_and_claim_check(db):
    db.sql(f"ALTER DATABASE {db.name} SET acemq.max_body_size = '64kB'")
    db.sql(f"ALTER DATABASE {db.name} SET acemq.claim_check_threshold = 1000")
    if db.is_plain:
        db.sql("UPDATE acemq.settings SET max_body_size = 65536, claim_check_threshold = 1000")
    db.restart_worker(WAIT)
    db.vhost.declare("q", x_queue_type="quorum")
    consume(db, "RETURN m.body;", returns="bytea", declare=False, mode="serve", max_attempts=2, retry_delay="0")
    body = bytes(range(256)) * 12000
    publish(db, body, reply_to="nobody")
    dead = db.vhost.get("q.dlq", WAIT)
    assert dead.headers["x-acemq-error"] == "exhausted 2 attempts: the handler's result is too large"
    assert dead.body == body


@pytest.mark.extension_only("it tests the worker's own process or settings")
@pytest.mark.long_only
def test_no_outcome_leaks_memory(db):
    db.sql("""CREATE TABLE memory (pid int, bytes bigint);
              CREATE FUNCTION divide(jsonb) RETURNS acemq.ack LANGUAGE sql AS $$
                  INSERT INTO memory SELECT pg_backend_pid(), (SELECT sum(used_bytes) FROM pg_backend_memory_contexts)
                  WHERE $1 = '3';
                  SELECT CASE WHEN 1 / $1::int = 1 THEN acemq.reject() END $$""")
    call(db, "consumer_create", "q", db.vhost.declare("q"), "divide")
    outcomes = [(0, {}), (1, {}), (2, {}), (2, {"message_id": "same"}), (b"{", {})]
    publish_all(db, (outcomes * 300 + [(3, {})]) * 3)
    await_consumer(db, dead_lettered=900, rejected=900, acked=904, duplicates=899, parked=900)
    _, (pid, before), (same_pid, after) = db.sql("TABLE memory")
    assert pid == same_pid and after - before < 50_000
