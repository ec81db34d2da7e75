"""acemq.publish.total and acemq.publish.duration, on both installs."""

import time

import pytest

from checks import await_until
from consuming import WAIT, call


@pytest.mark.long_only
def test_the_outcomes_of_the_libraries(either):
    db = either
    db.vhost.declare("full", x_max_length=0, x_overflow="reject-publish")
    call(db, "declare_exchange", "events", unroutable="drop")
    call(db, "topology_wait", f"{WAIT} s")

    def totals():
        return dict(db.sql("SELECT labels ->> 'outcome', sum(value) FROM acemq.metrics"
                           " WHERE name = 'acemq.publish.total' GROUP BY 1 HAVING sum(value) > 0"))

    db.sql("SELECT acemq.outbox_add(exchange, 'q', '1') FROM unnest(ARRAY['', '', 'events']) exchange")
    await_until(lambda: totals() == {"confirmed": 2, "unroutable": 1}, WAIT, totals)
    db.sql("SELECT acemq.outbox_add('', 'full', '1')")
    await_until(lambda: "failed" in totals(), WAIT, totals)
    assert {**totals(), "failed": 1} == {"confirmed": 2, "unroutable": 1, "failed": 1}


@pytest.mark.long_only
def test_the_duration_runs_from_the_publish_to_the_confirm(either, broker):
    def duration(part):
        return either.value("SELECT sum(value) FROM acemq.metrics WHERE name = %s AND labels @> %s",
                            (f"acemq.publish.duration.{part}", '{"outcome": "confirmed"}'))

    began = time.monotonic()
    with broker.suspended_queue(either.vhost, "q"):
        either.sql("SELECT acemq.outbox_add('', 'q', '1')")
        await_until(lambda: either.status()["in_flight"] == 1, WAIT)
        either.sql("SELECT pg_sleep(0.2)")
    await_until(lambda: duration("count") == 1, WAIT)
    assert 0.2 < duration("sum") < time.monotonic() - began


def test_the_type_defaults_to_message(either):
    with either.vhost.channel() as channel:
        channel.queue_bind("q", "amq.fanout")
    either.sql("SELECT acemq.outbox_add('amq.fanout', '', '1'), acemq.outbox_add('amq.fanout', 'k', '1')")
    assert [message.headers["x-acemq-type"] for message in either.vhost.drain("q", 2, WAIT)] == ["message", "k"]


def test_a_message_that_cannot_be_built_is_refused(db):
    db.sql("INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, headers)"
           " VALUES ('m', '', 'k', '', '', '[1]')")
    query = "SELECT labels FROM acemq.metrics WHERE name = 'acemq.publish.total' AND value > 0"
    labels = ("(other)", "(other)", "failed") if db.is_plain else ("", "k", "refused")
    assert await_until(lambda: db.sql(query), WAIT) == [(dict(zip(("exchange", "routing.key", "outcome"), labels)),)]
