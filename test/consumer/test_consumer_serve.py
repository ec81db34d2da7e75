"""Responders, asked by a plain AMQP client."""

import json

import pika
import pytest

from checks import await_until
from consuming import WAIT, assert_clean, await_consumer, calls, consume, effects, publish, publish_all


def serve(db, code, returns="jsonb", **options):
    db.vhost.declare("replies")
    consume(db, code, returns=returns, mode="serve", **options)


@pytest.mark.quick
@pytest.mark.both_installs
def test_a_reply_is_matched_by_property_or_header(db):
    """The responder of RR-001."""
    serve(db, "RETURN m.payload -> 'echo';")
    publish(db, {"echo": {"price": 42}}, reply_to="replies", correlation_id=b"\xff\x00")
    publish(db, {}, reply_to="ignored",
            headers={"acemq-reply-to": "replies", "x-acemq-id": "m", "x-acemq-correlation": "c", "traceparent": "t"})
    plain, family = db.vhost.drain("replies", 2, WAIT)
    assert (json.loads(plain.body), plain.properties.correlation_id) == ({"price": 42}, b"\xff\x00")
    assert (family.body, family.properties.content_type) == (b"null", "application/json")
    assert [family.headers.get(name) for name in ("x-acemq-correlation", "x-acemq-causation", "traceparent",
                                                  "acemq-error")] == ["c", "m", "t", None]
    assert family.headers["x-acemq-id"] == family.properties.message_id != "m"
    await_consumer(db, answered=2, acked=2)
    assert len(effects(db)) == 2


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("returns, literal, body, content_type", [
    ("json", '{"b":1,  "a":2}', b'{"b":1,  "a":2}', "application/json"),
    ("bytea", "\\x00ff", b"\x00\xff", "application/octet-stream")])
def test_other_result_types_keep_their_bytes(db, returns, literal, body, content_type):
    serve(db, f"RETURN '{literal}';", returns)
    publish(db, b"", reply_to="replies")
    reply = db.vhost.get("replies", WAIT)
    assert (reply.body, reply.properties.content_type) == (body, content_type)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_last_failure_is_answered_and_rejected(db):
    """The responder of RR-004."""
    serve(db, "RAISE 'out of stock';", max_attempts=2, retry_delay="0")
    publish(db, {}, reply_to="replies", correlation_id="c")
    reply = db.vhost.get("replies", WAIT)
    assert (reply.headers["acemq-error"], reply.properties.correlation_id) == ("out of stock", "c")
    assert db.vhost.get("q.dlq", WAIT).properties.reply_to == "replies"
    publish(db, b"{", reply_to="replies", content_type="application/json")
    assert "json" in db.vhost.get("replies", WAIT).headers["acemq-error"]
    await_consumer(db, answered=2, retried=1, rejected=1, parked=1)
    assert effects(db) == []


def test_a_request_without_a_usable_address_is_rejected(db):
    serve(db, "RETURN '1';")
    publish_all(db, [({}, {}), ({}, {"reply_to": b"a\x00\xff"}), ({}, {"headers": {"acemq-reply-to": "x" * 256}})])
    assert all("reply address" in dead.headers["x-acemq-error"] for dead in db.vhost.drain("q.dlq", 3, WAIT))
    await_consumer(db, unanswerable=3, rejected=3, answered=0)
    assert calls(db) == 0


def test_direct_reply_to_gets_one_reply_and_departed_requesters_hold_nothing_up(db):
    serve(db, "RETURN m.payload;")
    publish_all(db, [({}, {"reply_to": f"gone-{n}"}) for n in range(1000)])
    replies = []
    with db.vhost.channel() as channel:
        channel.basic_consume("amq.rabbitmq.reply-to", lambda *delivery: replies.append(delivery[3]), auto_ack=True)
        for body in (b"1", b"2"):
            channel.basic_publish("", "q", body, pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
            await_until(lambda: channel.connection.process_data_events() or body in replies, WAIT, "the reply comes")
            assert_clean(db)
    assert replies == [b"1", b"2"]
    await_consumer(db, answered=1002)
