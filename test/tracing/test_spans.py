"""The spans that the extension exports, and the context that goes with its messages."""

import psycopg2
import pytest

from checks import await_until
from consuming import WAIT, call, consume, publish, publish_all
from traced_saga import start_saga

pytestmark = pytest.mark.extension_only("the plain install exports no spans")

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
    db.sql(f"""{SET} SELECT acemq.outbox_add('orders', 'placed', '"secret"', 'Placed', '{{"x": "secret"}}', 'm"1', 'c');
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
        "messaging.message.id": 'm"1', "messaging.message.conversation_id": "c",
        "messaging.acemq.message_type": "Placed", "messaging.acemq.outcome": "confirmed",
        "messaging.rabbitmq.destination.routing_key": "placed",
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


@pytest.mark.long_only
def test_request_spans(db, collector):
    db.vhost.declare("silent")
    consume(db, "RETURN '1';", returns="jsonb", mode="serve")
    db.sql(f"{SET} SELECT acemq.request('', 'q', '1')")
    for queue, timeout in (("silent", "2 s"), ("nowhere", "60 s")):
        with pytest.raises(psycopg2.Error):
            db.sql(f"{SET} SELECT acemq.request('', %s, '1', %s)", (queue, timeout))
    spans = collector.await_spans(3, kind=3)
    assert [(span["name"], span["parentSpanId"], *outcome_of(span)) for span in spans] == [
        ("q request", ROOT, "answered", None), ("silent request", ROOT, "timed_out", None),
        ("nowhere request", ROOT, "failed", ERROR)]
    assert db.vhost.get("silent", WAIT).headers["traceparent"] == header_of(spans[1])


@pytest.mark.quick
def test_what_a_handler_adds_is_a_child_of_its_span(db, collector):
    db.vhost.declare("out")
    consume(db, "PERFORM acemq.outbox_add('', 'out', '1'), acemq.outbox_add_raw('', 'out', '1'); RETURN '1';",
            returns="jsonb", mode="serve")
    publish(db, 0, reply_to="out", headers={"traceparent": UNSAMPLED})
    assert [message.headers.get("traceparent") for message in db.vhost.drain("out", 3, WAIT)] == [
        UNSAMPLED, None, UNSAMPLED]
    publish(db, 1, reply_to="out", message_id="m", correlation_id="c",
            headers={"traceparent": PARENT, "tracestate": "k=v", "x-acemq-type": b"a\xff\n"})
    messages = db.vhost.drain("out", 3, WAIT)

    assert len(collector.await_spans(4)) == 4
    (span,), published = collector.spans(name="q process"), collector.spans(kind=4)
    assert sorted(child["name"] for child in published) == ["(reply) publish", "out publish", "out publish"]
    assert (span["traceId"], span["parentSpanId"], span["kind"], span["events"]) == (TRACE, ROOT, 5, {})
    assert span["attributes"] == {
        "messaging.system": "rabbitmq", "messaging.operation": "process", "messaging.destination.name": "q",
        "messaging.message.id": "m", "messaging.message.conversation_id": "c", "messaging.acemq.message_type": "a? ",
        "messaging.acemq.outcome": "acked", "messaging.acemq.attempt": 1}
    assert [child["parentSpanId"] for child in published] == [span["spanId"]] * 3
    assert {(message.headers["traceparent"], message.headers["tracestate"]) for message in messages} == {
        (header_of(child), "k=v") for child in published}


def test_the_hop_of_a_routing_slip_is_a_child(db, collector):
    db.vhost.declare("out")
    consume(db, "RETURN m.payload;", returns="jsonb", mode="step")
    db.sql(f"""{SET} SELECT acemq.slip_start('[{{"routing_key": "q"}}, {{"routing_key": "out"}}]', '1')""")
    children = {span["parentSpanId"]: span for span in collector.await_spans(3)}
    step = children[children[ROOT]["spanId"]]
    assert step["name"] == "q process"
    assert db.vhost.get("out", WAIT).headers["traceparent"] == header_of(children[step["spanId"]])


@pytest.mark.long_only
def test_retries_and_dead_letters(db, collector):
    consume(db, """CASE m.id WHEN 'cast' THEN PERFORM (m.payload #>> '{}')::int;
                             WHEN 'raise' THEN RAISE 'our words';
                             WHEN 'reject' THEN RETURN acemq.reject('no');
                             WHEN 'park' THEN RETURN acemq.park('later');
                             ELSE END CASE;
                   RETURN NULL;""", returns="acemq.ack", max_attempts=2, retry_delay="20 ms", retry_backoff=1,
            dead_letters="queue")
    for name in ("cast", "raise", "reject", "park", "twice", "twice"):
        publish(db, "secret", message_id=name, headers={"traceparent": PARENT})
    publish(db, b"{secret", message_id="garbled", content_type="application/json", headers={"traceparent": PARENT},
            content_encoding="gzip")
    spans = collector.await_spans(9)

    def story(name):
        return [(*outcome_of(span), span["events"]) for span in spans
                if span["attributes"]["messaging.message.id"] == name]

    def event(name, attempt, **more):
        return {f"message.{name}": {"messaging.destination.name": "q", "messaging.acemq.attempt": attempt,
                                    **{f"messaging.acemq.{key}": value for key, value in more.items()}}}

    for name, state, reason in (("cast", "22P02", "SQLSTATE 22P02"), ("raise", "P0001", "our words")):
        exception = {"exception": {"exception.type": state}}
        assert story(name) == [
            ("retried", ERROR, exception | event("retried", 1, retry_delay_ms=20)),
            ("dead_lettered", ERROR, exception | event("dead_lettered", 2, reason=f"exhausted 2 attempts: {reason}"))]
    assert story("reject") == [("rejected", None, event("dead_lettered", 1, reason="the handler rejected it: no"))]
    assert story("park") == [("parked", None, event("parked", 1, reason="the handler parked it: later"))]
    assert story("garbled") == [("parked", None, event("parked", 1, reason="could not be decoded"))]
    assert story("twice") == [("acked", None, {}),
                              ("acked", None, {"message.duplicate": {"messaging.destination.name": "q"}})]
    assert {span["parentSpanId"] for span in spans} == {ROOT} and b"secret" not in b"".join(collector.bodies)
    assert {message.headers["traceparent"] for message in db.vhost.drain("q.dlq", 3, WAIT)} == {PARENT}


def test_a_batch_links_to_its_messages(db, collector):
    db.vhost.declare("q")
    db.vhost.declare("out")
    db.sql("CREATE FUNCTION handle(jsonb[]) RETURNS void LANGUAGE sql AS $$ SELECT acemq.outbox_add('', 'out', '1') $$")
    traces = [f"{n:032x}" for n in range(1, 201)]
    publish_all(db, [(1, {"headers": {"traceparent": f"00-{trace}-{ROOT}-01"}}) for trace in traces])
    call(db, "consumer_create", "q", "q", "handle")
    await_until(lambda: sum(len(span["links"]) for span in collector.spans(kind=5)) == len(traces), WAIT)

    spans = collector.spans(kind=5)
    assert [link for span in spans for link in span["links"]] == [
        {"traceId": trace, "spanId": ROOT} for trace in traces]
    assert all(span["attributes"]["messaging.batch.message_count"] == len(span["links"]) for span in spans)
    several = [span for span in spans if len(span["links"]) > 1]
    assert several and not any("parentSpanId" in span or span["traceId"] in traces for span in several)
    assert {(child["traceId"], child["parentSpanId"]) for child in collector.await_spans(len(spans), kind=4)} == {
        (span["traceId"], span["spanId"]) for span in spans}


def test_each_saga_step_has_a_span(db, collector):
    start_saga(db, SET, '"work"')
    await_until(lambda: db.value("SELECT state FROM acemq.sagas") == "compensated", WAIT)
    spans = collector.await_spans(4, kind=5)
    assert [(span["attributes"]["messaging.acemq.saga_step"], outcome_of(span)[1]) for span in spans] == [
        ("a", None), ("b", None), ("c", ERROR), ("a", None)]
    assert {span["traceId"] for span in spans} == {TRACE} and len({span["spanId"] for span in spans}) == 4


@pytest.mark.long_only
def test_a_message_that_is_sent_again_names_the_same_span(db, broker, collector):
    db.vhost.declare("q")
    with broker.suspended_queue(db.vhost, "q"):
        db.sql(f"{SET} SELECT acemq.outbox_add('', 'q', '1')")
        await_until(lambda: db.status()["in_flight"] == 1, WAIT)
        db.restart_worker(WAIT)
    messages = db.vhost.drain("q", 2, WAIT)
    (span,) = collector.await_spans(1)
    assert [message.headers["traceparent"] for message in messages] == [header_of(span)] * 2
