"""acemq.metrics and acemq.doctor() on consumers and the patterns built on them."""

import json

import psycopg2
import pytest

from checks import await_until
from consuming import await_consumer, consume, publish, publish_numbers
from every_pattern import use_every_pattern


def metric(db, name, **labels):
    labels = {label.replace("_", "."): value for label, value in labels.items()}
    if db.is_plain and name == "outbox.total":  # acemq-relay does not count by destination
        labels["routing.key"] = "(other)"
    return db.value("SELECT sum(value) FROM acemq.metrics WHERE name = %s AND labels @> %s",
                    (f"acemq.{name}", json.dumps(labels)))


def await_finding(db, check, words):
    query = 'SELECT hint FROM acemq.doctor() WHERE "check" = %s AND NOT ok AND detail ~ %s'
    rows = await_until(lambda: db.sql(query, (check, words)), 60, lambda: str(db.sql("SELECT acemq.doctor()")), 0.1)
    return rows[0][0]


def test_tel_001_a_message_that_fails_once(db):
    consume(db, "PERFORM pg_sleep(0.05); IF m.attempt = 1 THEN RAISE 'no'; END IF;",
            max_attempts=3, retry_delay="200 ms")
    db.sql("SELECT acemq.outbox_add('', 'q', '1')")
    await_consumer(db, acked=1, in_flight=0)
    for outcome in ("retried", "acked"):
        assert metric(db, "consume.total", queue="q", outcome=outcome) == 1
        assert 0.05 <= metric(db, "consume.duration.sum", queue="q", outcome=outcome) < 30
    expected = {"consume.total": 2, "consume.duration.count": 2, "consume.attempts.count": 2, "consume.attempts.sum": 3,
                "messages.retried.total": 1, "messages.dead.lettered.total": 0, "consume.in.flight": 0}
    assert {name: metric(db, name, queue="q") for name in expected} == expected
    await_until(lambda: metric(db, "outbox.total", routing_key="q", outcome="published") == 2, 60)


def test_tel_002_a_queue_that_refuses(db):
    db.vhost.declare("full", x_max_length=0, x_overflow="reject-publish")
    db.sql("SELECT acemq.outbox_add('', 'full', '1')")
    await_until(lambda: metric(db, "outbox.total", routing_key="full", outcome="failed"), 60)
    await_until(lambda: metric(db, "outbox.nacked.total"), 60)
    assert metric(db, "outbox.total", outcome="published") == 0


def test_tel_003_the_lag_gauge_grows_while_the_broker_blocks(db, broker):
    db.vhost.declare("q")
    db.await_state("idle", timeout=60)
    assert metric(db, "outbox.lag") == 0
    with broker.memory_alarm():
        await_until(lambda: db.sql("SELECT acemq.outbox_add('', 'q', '1')")
                    and metric(db, "relay.in.state", state="blocked"), 60, interval=0.2)
        await_until(lambda: metric(db, "outbox.lag") > 0.5, 60)
    await_until(lambda: metric(db, "outbox.lag") == 0, 60)
    assert metric(db, "outbox.total", outcome="failed") == 0


def test_every_delivery_has_one_outcome(db):
    consume(db, "RETURN CASE m.id WHEN 'm2' THEN acemq.reject('no') WHEN 'm3' THEN acemq.retry('no') END;",
            returns="acemq.ack")
    publish_numbers(db, [1, 1, 2, 3])
    publish(db, b"{", content_type="application/json")
    await_consumer(db, parked=1, in_flight=0)
    assert dict(db.sql("SELECT labels ->> 'outcome', value FROM acemq.metrics WHERE name = 'acemq.consume.total'")) == {
        "acked": 2, "rejected": 1, "dead_lettered": 1, "parked": 1, "retried": 0, "in_progress": 0}
    assert metric(db, "consume.duplicates.total") == 1
    assert metric(db, "messages.dead.lettered.total", outcome="dead_lettered") == 2


@pytest.mark.long_only
@pytest.mark.extension_only("the plain SQL install has no sagas, request() or replay()")
def test_patterns_and_their_problems(db):
    use_every_pattern(db)
    assert metric(db, "request.total", routing_key="echo", message_type="ping", outcome="answered") == 1
    assert metric(db, "replay.total", queue="echo.dlq", outcome="moved") == 1
    assert metric(db, "pipeline.run.total", pipeline="line", step="only", outcome="completed") == 1
    assert metric(db, "saga.run.total", saga="trip", outcome="compensated") == 1
    assert metric(db, "saga.unresolved") == metric(db, "topology.refused") == 0

    db.vhost.declare_exchange("orders")
    db.sql("""SELECT acemq.consumer_create('lost', 'no such queue', 'work'), acemq.declare_exchange('orders', 'fanout');
              SELECT acemq.outbox_add('amq.topic', 'nobody', '1');
              INSERT INTO broken VALUES (true)""")
    assert "saga_retry" in await_finding(db, "sagas", db.value("SELECT acemq.saga_start('trip', '{}')"))
    assert "undeclare" in await_finding(db, "topology", "orders.*PRECONDITION_FAILED")
    assert "acemq.consumers" in await_finding(db, "consumers", "lost.*no such queue")
    assert "unroutable => 'drop'" in await_finding(db, "held lanes", "amq.topic")
    assert metric(db, "saga.unresolved") == metric(db, "topology.refused") == 1

    db.connect().cursor().execute("LOCK acemq.saga_run, acemq.declaration_result")
    db.sql("SET statement_timeout = '30 s'")
    assert metric(db, "saga.unresolved") is None and metric(db, "topology.refused") is None


@pytest.mark.extension_only("the plain SQL install has no request()")
def test_label_sets_are_bounded(db):
    db.await_state("idle", timeout=60)
    for number in range(260):
        with pytest.raises(psycopg2.Error) as refused:
            db.sql("SELECT acemq.request('', %s, '1')", (f"{number}" + "é" * 100,))
        assert refused.value.pgcode == "AQ005"
    assert metric(db, "request.total", outcome="failed") == 260
    assert metric(db, "request.total", routing_key="(other)") == 4


@pytest.mark.long_only
def test_duration_histograms(db):
    consume(db, "PERFORM pg_sleep(m.payload::float8); RETURN '1';", returns="jsonb", mode="serve")
    durations = {"consume": []} if db.is_plain else {"consume": [], "request": []}
    for count, seconds in enumerate(("0", "0", "0.03", "0.3"), start=1):
        if db.is_plain:
            publish(db, float(seconds), reply_to=db.vhost.declare("out"))
        else:
            db.sql("SELECT acemq.request('', 'q', %s)", (seconds,))
        await_consumer(db, acked=count)
        for family, seen in durations.items():
            seen.append(round(metric(db, f"{family}.duration.sum") - sum(seen), 6))
    for family, seen in durations.items():
        buckets = db.sql("SELECT labels ->> 'le', value FROM acemq.metrics WHERE name = %s"
                         " ORDER BY (labels ->> 'le')::float8", (f"acemq.{family}.duration.bucket",))
        assert (buckets[0][0], buckets[-2][0], buckets[-1]) == ("0.0001", "60", ("+Inf", 4))
        assert buckets == [(bound, sum(duration <= float(bound) for duration in seen)) for bound, _ in buckets]
