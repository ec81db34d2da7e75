"""What a handler sees, what it sends, and duplicates."""

import hashlib
import re

import pytest

from consuming import (WAIT, assert_clean, await_consumer, await_effects, call, calls, consume, effects, publish,
                       publish_all, publish_numbers)


def assert_has(row, **expected):
    assert {name: row[name] for name in expected} == expected


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_envelope_and_its_fallbacks(db):
    db.vhost.declare("q", "orders")
    db.sql("SET TimeZone = 'UTC'")
    consume(db)
    standard = dict(correlation_id="pc", type="pt", app_id="app", reply_to="pr", timestamp=1700000000, priority=3)
    publish(db, {"a": "é"}, "order.placed", "orders", message_id="i", **standard, headers={
        "x-acemq-id": "i", "x-acemq-type": b"t", "x-acemq-version": "3", "x-acemq-correlation": "c",
        "x-acemq-causation": "u", "x-acemq-attempt": 2, "x-acemq-first-seen": 1767323045678, "x-acemq-origin": "o",
        "x-acemq-error": "e", "x-acemq-future": "hidden", "acemq-reply-to": "r", "tenant": {"ids": [1, None]}})
    publish(db, 1, message_id="pi", **standard,
            headers={"x-acemq-id": "", "x-acemq-version": True, "x-acemq-attempt": -4, "x-acemq-first-seen": "soon"})
    ours, foreign = await_effects(db, 2)
    assert_has(ours, id="i", type="t", version=3, correlation_id="c", causation_id="u", attempt=2, origin="o",
               first_seen="2026-01-02T03:04:05.678+00:00", exchange="orders", routing_key="order.placed", queue="q",
               redelivered=False, content_type="application/json", reply_to="r", error="e", stream_offset=None,
               headers={"acemq-reply-to": "r", "tenant": {"ids": [1, None]}}, payload={"a": "é"})
    assert_has(foreign, id="pi", type="pt", version=1, correlation_id="pc", causation_id=None, attempt=1, origin="app",
               first_seen="2023-11-14T22:13:20+00:00", exchange="", reply_to="pr", body="\\x31")
    assert_has(foreign["properties"], message_id="pi", **standard)


def test_a_publisher_that_sets_no_property(db):
    consume(db, "IF m.body = 'bad' THEN RAISE 'no'; END IF;", max_attempts=2, retry_delay="0", dead_letters="queue")
    publish_all(db, [(b'{"n": 1}', {})] * 3 + [(b"plain", {}), (b"", {})] + [(b"bad", {})] * 3)
    assert [dead.body for dead in db.vhost.drain("q.dlq", 3, WAIT)] == [b"bad"] * 3
    await_consumer(db, acked=5, unkeyed=5, retried=3, dead_lettered=3)
    assert [effect["payload"] for effect in effects(db)] == [{"n": 1}] * 3 + [None] * 2
    assert_has(effects(db)[4], id=None, type="q", correlation_id=None, content_type=None, headers={}, body="\\x")
    assert calls(db) == 11 and db.value("SELECT count(*) FROM acemq.idempotency") == 0


def test_a_sql_handler_of_jsonb_gets_json_only(db):
    db.vhost.declare("q")
    db.sql("""CREATE TABLE seen (payload jsonb); CREATE SCHEMA "My.A";
              CREATE FUNCTION "My.A"."it's ""x"" "(jsonb) RETURNS void LANGUAGE sql AS 'INSERT INTO seen SELECT $1'""")
    call(db, "consumer_create", "q", "q", '''"My.A"."it's ""x"" "''')
    labels = [None, "", "Application/JSON ; charset=utf-8", "text/json", "application/cloudevents+json"]
    publish_all(db, [(b"1", {"content_type": label}) for label in labels] + [(b"\xef\xbb\xbf1", {})]
                + [(b"2", {"content_type": "text/csv"}), (b"plain", {})])
    await_consumer(db, acked=6, parked=2)
    assert db.sql("TABLE seen") == [(1,)] * 6


@pytest.mark.long_only
@pytest.mark.both_installs
def test_claim_checks_are_redeemed(db):
    """CLAIM-002, with the table as the store."""
    consume(db, "IF m.payload = '3' THEN RAISE 'no'; END IF;", dead_letters="queue")
    checked, inline, failing = (bytes(call(db, "claim_check_encode", body, threshold))
                                for body, threshold in [(b"1", 0), (b"2", 100), (b"3", 0)])
    publish_all(db, [(checked, {"message_id": "m"}), (inline, {}), (failing, {})])
    assert [(effect["payload"], effect["body"]) for effect in await_effects(db, 2)] == [(1, "\\x31"), (2, "\\x32")]
    assert db.vhost.get("q.dlq", WAIT).body == failing

    db.sql("DELETE FROM acemq.claim_check")
    publish_all(db, [(checked, {"message_id": "m"}), (checked, {"message_id": "other"})])
    assert "is not in the store" in db.vhost.get("q.parked", WAIT).headers["x-acemq-error"]
    await_consumer(db, duplicates=1, parked=1)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_added_messages_inherit_the_context(db):
    db.vhost.declare("out")
    consume(db, "PERFORM acemq.outbox_add('', 'out', m.payload, correlation_id => m.payload ->> 'own');")
    trace = {"traceparent": "00-" + "a" * 32 + "-" + "b" * 16 + "-01", "tracestate": "k=v"}
    publish_all(db, [({}, {"message_id": "m1", "correlation_id": "c", "headers": trace}),
                     ({"own": "mine"}, {"message_id": "m2"}), ({}, {})])
    first, second, third = (message.headers for message in db.vhost.drain("out", 3, WAIT))
    assert_has(first, **trace, **{"x-acemq-correlation": "c", "x-acemq-causation": "m1"})
    assert_has(second, **{"x-acemq-correlation": "mine", "x-acemq-causation": "m2"})
    assert not {"traceparent", "x-acemq-causation"} & third.keys()


@pytest.mark.long_only
@pytest.mark.both_installs
def test_duplicates_are_acknowledged_and_logged(db):
    """IDEM-001."""
    mark = db.cluster.log_mark()
    consume(db, log=True)
    publish_all(db, [({}, {"headers": {"x-acemq-id": "d-1"}}), ({}, {"message_id": "d-2", "type": 'a"\n%s'})] * 2)
    await_consumer(db, acked=2, duplicates=2)
    assert calls(db) == 2
    assert_clean(db)
    assert re.findall(r'consumer "q": id="d-2" type="a\\x22\\x0a%s" attempt=1 outcome=(\w+) duration=[\d.]+ ms',
                      db.cluster.log_since(mark)) == ["acked", "duplicate"]

    db.sql("UPDATE acemq.idempotency SET state = 'CLAIMED', expires_at = now() WHERE message_id = 'q:d-2'")
    publish_all(db, [({}, {"message_id": "d-2"})] * 2)
    await_consumer(db, acked=3, duplicates=3)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_copies_handled_at_once_have_one_effect(db):
    consume(db, "PERFORM pg_sleep(0.01);", concurrency=3, prefetch=1)
    publish_numbers(db, [n // 3 for n in range(90)])
    await_consumer(db, acked=30, duplicates=60)
    assert calls(db) == 30


def test_each_queue_of_a_fan_out_has_its_own_keys(db):
    for queue in "ab":
        consume(db, queue=db.vhost.declare(queue, "events"))
    publish(db, {}, "k", "events", message_id="m")
    assert sorted(effect["queue"] for effect in await_effects(db, 2)) == ["a", "b"]


@pytest.mark.long_only
@pytest.mark.both_installs
def test_selectors(db):
    selectors = {"c": "correlation_id", "r": "routing_key", "h": "header:kéy", "p": "payload:a.0.b", "n": "none"}
    for queue, selector in selectors.items():
        consume(db, queue=db.vhost.declare(queue, "events"), idempotency_key=selector, dead_letters="queue")
    long = "x" * 300
    publish_all(db, [({"a": [{"b": key}]}, {"correlation_id": "co", "headers": {"kéy": key}})
                     for key in (7, "7", long, long, None)], "rk", "events")
    for queue in "hp":
        await_consumer(db, queue, acked=2, duplicates=2, rejected=1)
        assert f"{selectors[queue]} is missing" in db.vhost.get(f"{queue}.dlq", WAIT).headers["x-acemq-error"]
    for queue, acked in [("c", 1), ("r", 1), ("n", 5)]:
        await_consumer(db, queue, acked=acked, duplicates=5 - acked)
    hashed = hashlib.sha256(long.encode()).hexdigest()
    assert {key for (key,) in db.sql("SELECT message_id FROM acemq.idempotency")} == {
        "c:co", "r:rk", "h:7", f"h:{hashed}", "p:7", f"p:{hashed}"}

    publish_all(db, [({"a": [{"b": key}]}, {}) for key in ({"x": 1, "y": 2}, {"y": 2, "x": 1}, {"x": 2})], "p")
    await_consumer(db, "p", acked=4, duplicates=3)


@pytest.mark.long_only
def test_a_key_that_a_library_has_claimed_is_put_back(db):
    consume(db, idempotency_scope="")
    call(db, "idempotency_claim", "m1", owner="library")
    uncommitted = db.connect()
    uncommitted.cursor().execute("SELECT acemq.idempotency_confirm('m2')")
    publish_numbers(db, [1, 2, 3])
    assert [effect["id"] for effect in await_effects(db, 1)] == ["m3"]
    call(db, "idempotency_forget", "m1", owner="library")
    uncommitted.commit()
    await_consumer(db, acked=2, duplicates=1, retried=0)
    assert_has(effects(db)[1], id="m1", attempt=1)
    assert_clean(db)
