"""What holds for all spans: their names, their ids, their sampling, and that they keep users' data out."""

import json
import random

import psycopg2
import pytest

from checks import await_until
from cluster import Database
from consuming import WAIT, call, consume, handler, publish_all

pytestmark = pytest.mark.extension_only("the plain install exports no spans")

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
SET = f"SET LOCAL acemq.traceparent = '{PARENT}';"


@pytest.mark.long_only
def test_requests_and_replies_have_few_names(db, collector):
    db.vhost.declare("q", "rpc")
    consume(db, "RETURN '1';", returns="jsonb", mode="serve")
    with db.vhost.channel() as channel:
        channel.queue_bind("q", "amq.fanout")
        generated = channel.queue_declare("", exclusive=True).method.queue
        db.sql(f"{SET} SELECT acemq.outbox_add('', %s, '1'); COMMIT; SELECT acemq.outbox_sweep()", (generated,))
    for exchange, key in (("rpc", "price"), ("amq.fanout", "")):
        db.cluster.sql(f"{SET} SELECT acemq.request(%s, %s, '1')", (exchange, key), dbname=db.name)
    assert sorted(span["name"] for span in collector.await_spans(7)) == [
        *["(reply) publish"] * 3, "amq.fanout request", "price request", "q process", "q process"]
    assert len({span["attributes"]["messaging.destination.name"] for span in collector.spans(kind=4)}) == 3


@pytest.mark.long_only
def test_a_batch_does_not_multiply_the_sampled_messages(db, collector):
    db.vhost.declare("q")
    db.vhost.declare("out")
    db.sql("""CREATE FUNCTION handle(jsonb[]) RETURNS void LANGUAGE sql
              AS $$ SELECT acemq.outbox_add('', 'out', n) FROM unnest($1) n $$""")
    publish_all(db, [(n, {"headers": {"traceparent": f"00-{n:032x}-{n:016x}-0{int(n % 100 == 0)}"} if n % 7 else {}})
                     for n in range(1, 501)])
    call(db, "consumer_create", "q", "q", "handle")
    sampled = [int(message.body) for message in db.vhost.drain("out", 500, WAIT)
               if message.headers.get("traceparent", "").endswith("-01")]
    assert all(n % 100 == 0 for n in sampled)
    assert any(len(span["links"]) > 1 for span in collector.await_spans(1, kind=5))


def test_no_span_quotes_a_header_or_a_payload(db, collector):
    chance = random.Random(52)
    consume(db, "RETURN to_jsonb((m.payload #>> '{}')::int);", returns="jsonb", mode="step", pipeline="p",
            idempotency_key="header:key")
    slip = json.dumps({"steps": [{"routingKey": "q"}], "secret": "secret"})
    odd_headers = [{"acemq-routing-slip": text} for text in (
        slip, "secret", '{"steps": "secret"}', '["secret"]', *(slip[:n] + "secret" for n in range(len(slip))))]
    odd_headers += [{"x-acemq-route": b"secret\xff"}, {"x-acemq-route": "secret" * 50}, {"secret": "secret"}]
    publish_all(db, [(chance.choice([b'"secret"', b"{secret"]) if n else b'"secret"',
                      {"content_type": chance.choice(["application/json", "application/secret"]),
                       "headers": {"traceparent": PARENT, "key": f"secret{n}" if n % 9 < 8 else None, **headers}})
                     for n, headers in enumerate(odd_headers)])
    collector.await_spans(len(odd_headers), kind=5)

    # The broker refuses the first row, and the relay the others.
    for n, headers in enumerate([{"CC": "secret"}, {"secret" * 30: 1}, {"secret": 10**30}]):
        db.sql("INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, headers)"
               " VALUES ('m', '', %s, '', 'secret', %s)", (f"k{n}", json.dumps({"traceparent": PARENT, **headers})))
        assert "outbox.publish_failed" in collector.await_spans(1, name=f"k{n} publish")[0]["events"]
    assert [span for span in collector.spans() if "secret" in repr(span)] == []


@pytest.mark.long_only
def test_no_two_spans_share_an_id(db, collector):
    consume(db, "RAISE 'again';", max_attempts=3, retry_delay="1 ms")
    db.sql(f"{SET} SELECT acemq.outbox_add('', 'q', '1'), acemq.outbox_add('', 'late', '1', message_id => 'm')")
    for count in (1, 2, 3):
        collector.await_spans(count, name="late publish")
        if count == 3:
            db.vhost.declare("late")
        await_until(lambda: call(db, "outbox_release", "m") or db.vhost.count("q") == 0 == db.status()["pending"], WAIT)
    collector.await_spans(4, name="late publish")
    collector.await_spans(3, kind=5)
    ids = [span["spanId"] for span in collector.spans()]
    assert len(set(ids)) == len(ids)


@pytest.mark.long_only
@pytest.mark.parametrize("encoding, name", [("LATIN1", "é"), ("EUC_JP", "日本"), ("SQL_ASCII", "é"), ("UTF8", "é日")])
def test_the_end_of_a_pipeline_and_all_names_in_any_encoding(db, relay_settings, collector, encoding, name):
    db.cluster.sql(f"CREATE DATABASE encoded ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0")
    other = Database(db.cluster, "encoded")
    try:
        connection = other.connect(autocommit=True)
        connection.set_client_encoding("UTF8")
        other.sql = lambda *query: connection.cursor().execute(*query)
        for setting, value in {**relay_settings(db.vhost), "acemq.otlp_service_name": name}.items():
            other.sql(f"ALTER DATABASE encoded SET {setting} = %s", (value,))
        other.sql("CREATE EXTENSION acemq")
        handler(other, f"IF m.payload = '3' THEN RAISE '{name}'; END IF; RETURN nullif(m.payload, '2');",
                returns="jsonb")
        other.sql(f"""SELECT acemq.declare_pipeline('{name}', '{{s1, s2}}');
                      SELECT acemq.consumer_create(q, q, 'handle', mode => 'step', pipeline => '{name}')
                      FROM unnest('{{{name}.s1, {name}.s2}}'::text[]) q""")
        other.sql(f"{SET} SELECT acemq.pipeline_start('{name}', to_jsonb(n)) FROM generate_series(1, 3) n")
        spans = collector.await_spans(8)
        with pytest.raises(psycopg2.Error):
            other.sql(f"{SET} SET acemq.otlp_service_name = '{name}'; SELECT acemq.request('', '{name}', '1', '1 ms')")
        (request,) = collector.await_spans(1, kind=3)
    finally:
        other.drop()

    assert {(span["service"], span["name"]) for span in [*spans, request]} == {
        (name, f"{name}{rest}") for rest in (" publish", ".s1 process", ".s2 process", " request")}
    assert request["attributes"]["messaging.acemq.message_type"] == name
    (reason,) = [span["events"]["message.dead_lettered"]["messaging.acemq.reason"] for span in spans
                 if "message.dead_lettered" in span["events"]]
    assert reason == f"exhausted 1 attempt: {name}"
    ends = [span["events"]["pipeline.run_finished"] for span in spans if "pipeline.run_finished" in span["events"]]
    assert all(0 <= end.pop("messaging.acemq.run_age_ms") < WAIT * 1000 for end in ends)
    assert sorted(ends, key=lambda end: end["step"]) == [
        {"pipeline": name, "step": "s1", "outcome": "ended_early"},
        {"pipeline": name, "step": "s2", "outcome": "completed"}]
