"""The spans that the extension exports, and the context that goes with its messages."""

import psycopg2
import pytest

from checks import await_until
from consuming import WAIT, consume

TRACE, ROOT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
PARENT = f"00-{TRACE}-{ROOT}-01"
UNSAMPLED = f"00-{'a' * 32}-{'b' * 16}-02"
SET = f"SET LOCAL acemq.traceparent = '{PARENT}'; SET LOCAL acemq.tracestate = 'k=v';"
ERROR = 2


def header_of(span):
    return f"00-{span['traceId']}-{span['spanId']}-01"


def outcome_of(span):
    return span["attributes"]["messaging.acemq.outcome"], span.get("status", {}).get("code")


def test_a_publish_span(db, collector):
    db.vhost.declare("q", "orders")
    db.sql(f"ALTER DATABASE {db.name} SET acemq.otlp_service_name = 'shop \"é\"'")
    db.restart_worker()
    db.sql(f"SET LOCAL acemq.traceparent = '{UNSAMPLED}'; SELECT acemq.outbox_add('orders', 'unsampled', '1')")
    assert db.vhost.get("q", WAIT).headers["traceparent"] == UNSAMPLED
    before = db.value("SELECT extract(epoch FROM now()) * 1e9")
    db.sql(f"""{SET} SELECT acemq.outbox_add('orders', 'placed', '"secret"', 'Placed', '{{"x": "secret"}}', 'm"1', 'c1');
               SELECT acemq.outbox_add_raw('', 'q', 'secret'); SELECT pg_sleep(0.2)""")
    messages = {message.routing_key: message for message in db.vhost.drain("q", 2, WAIT)}

    assert len(collector.await_spans(2)) == 2
    (span,), (raw,) = collector.spans(name="orders publish"), collector.spans(name="q publish")
    start, end = int(span["startTimeUnixNano"]), int(span["endTimeUnixNano"])
    assert before < start < end - 2e8 and end < db.value("SELECT extract(epoch FROM now()) * 1e9")
    assert [span[key] for key in ("traceId", "parentSpanId", "traceState", "kind", "service", "scope")] == [
        TRACE, ROOT, "k=v", 4, 'shop "é"', "org.acemq.amqp"]
    assert span["attributes"] == {
        "messaging.system": "rabbitmq", "messaging.operation": "publish", "messaging.destination.name": "orders",
        "messaging.message.id": 'm"1', "messaging.message.conversation_id": "c1", "messaging.acemq.message_type": "Placed",
        "messaging.acemq.outcome": "confirmed", "messaging.rabbitmq.destination.routing_key": "placed",
        "messaging.acemq.outbox_lag_ms": (end - start) // 10**6}
    assert [messages[key].headers["traceparent"] for key in ("placed", "q")] == [header_of(span), header_of(raw)]
    assert messages["q"].headers["tracestate"] == "k=v" and b"secret" not in b"".join(collector.bodies)


def test_each_failed_publish_has_a_span(db, collector):
    db.sql(f"{SET} SELECT acemq.outbox_add('', 'late', '1')")
    collector.await_spans(1)
    db.vhost.declare("late")
    message = db.vhost.get("late", WAIT)
    await_until(lambda: outcome_of(collector.spans()[-1]) == ("confirmed", None), WAIT)
    *failures, last = collector.spans()
    assert {outcome_of(span) for span in failures} == {("unroutable", ERROR)}
    assert "NO_ROUTE" in failures[0]["events"]["outbox.publish_failed"]["messaging.acemq.reason"]
    assert message.headers["traceparent"] == header_of(last) != header_of(failures[0])


def test_request_spans(db, collector):
    db.vhost.declare("silent")
    consume(db, "RETURN '1';", returns="jsonb", mode="serve")
    db.sql(f"{SET} SELECT acemq.request('', 'q', '1')")
    for queue, timeout in (("silent", "2 s"), ("nowhere", "60 s")):
        with pytest.raises(psycopg2.Error):
            db.sql(f"{SET} SELECT acemq.request('', %s, '1', %s)", (queue, timeout))
    spans = collector.await_spans(3, kind=3)
    assert [(span["name"], span["parentSpanId"], *outcome_of(span)) for span in spans] == [
        ("q request", ROOT, "answered", None), ("silent request", ROOT, "timed_out", ERROR),
        ("nowhere request", ROOT, "failed", ERROR)]
    assert db.vhost.get("silent", WAIT).headers["traceparent"] == header_of(spans[1])
