"""Rows with encoded properties, as consumers add them, and the correlation-id property."""

import pika
import pytest

from checks import await_empty_outbox, await_until
from wire import properties_set


def add_copies(db, exchange, routing_key, count=1, mandatory=None, **properties):
    """Their bodies are the numbers from 1 on."""
    encoded = b"".join(pika.BasicProperties(**properties).encode())
    db.sql("INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, properties, mandatory)"
           " SELECT 'copy', %s, %s, '', n::text::bytea, %s, %s FROM generate_series(1, %s) n",
           (exchange, routing_key, encoded, mandatory, count))


@pytest.fixture
def quick(db):
    """Retries soon."""
    db.configure(retry_delay="100ms", retry_delay_max="100ms", max_attempts=2)
    return db


def test_properties_are_sent_as_stored(quick):
    queue = quick.vhost.declare("work")
    properties = {"content_encoding": "gzip", "timestamp": 1700000000, "app_id": "shop", "type": "order"}
    add_copies(quick, "", queue, headers={"x-acemq-attempt": 3, "long": "x" * 50000}, **properties)
    message = quick.vhost.get(queue, 30)
    assert properties_set(message.properties) == properties
    assert dict(message.headers) == {"x-acemq-attempt": 3, "long": "x" * 50000}


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("message_id", ["same", None])
def test_equal_ids_are_pipelined(quick, broker, message_id):
    queue = quick.vhost.declare("work")
    with broker.suspended_queue(quick.vhost, queue):
        add_copies(quick, "", queue, 200, message_id=message_id)
        await_until(lambda: quick.status()["in_flight"] == 200, 20, lambda: quick.status())
    assert [int(message.body) for message in quick.vhost.drain(queue, 200, 30)] == list(range(1, 201))


@pytest.mark.long_only
@pytest.mark.extension_only("the consumers of the plain install use only the default exchange", cases=["dlx"])
@pytest.mark.parametrize("exchange", ["dlx", pytest.param("", id="default", marks=pytest.mark.long_only)])
def test_each_destination_is_a_lane(quick, exchange):
    quick.configure(max_attempts=100000)
    queue = quick.vhost.declare("a", exchange="dlx", binding="a")
    add_copies(quick, exchange, "b", 100)
    await_until(lambda: quick.status()["returned"], 30, "the first copy is returned")
    add_copies(quick, exchange, "a", 100)
    quick.sql("SELECT acemq.outbox_add(%s, 'a', '0')", (exchange,))
    assert len(quick.vhost.drain(queue, 101, 30)) == 101
    late = quick.vhost.declare("b", exchange="dlx", binding="b")
    assert [int(message.body) for message in quick.vhost.drain(late, 100, 30)] == list(range(1, 101))


def test_a_refused_copy_is_never_retired_and_lets_others_pass(quick):
    queue = quick.vhost.declare("work")
    add_copies(quick, "", queue, expiration="no number")
    add_copies(quick, "", queue, message_id="good")
    assert quick.vhost.get(queue, 30).properties.message_id == "good"
    await_until(lambda: quick.value("SELECT max(attempts) FROM acemq.outbox") > 4, 30, "it is tried on")
    assert quick.sql("SELECT * FROM acemq.outbox_retired") == []


def test_a_reply_that_nobody_waits_for_is_done(quick):
    add_copies(quick, "", "gone", mandatory=False)
    await_empty_outbox(quick, 30)
    assert quick.status()["failed"] == 0


@pytest.mark.long_only
def test_a_given_correlation_id_is_a_property_too(db):
    queue = db.vhost.declare("work")
    for given, expected in [("basket-3", "basket-3"), (None, None), ("x" * 255, "x" * 255), ("x" * 256, None)]:
        message_id = db.value("SELECT acemq.outbox_add('', 'work', '1', correlation_id => %s)", (given,))
        message = db.vhost.get(queue, 30)
        assert message.properties.correlation_id == expected
        assert message.headers["x-acemq-correlation"] == (given or message_id)
    db.sql("SELECT acemq.schedule_in('3 s', '', 'work', '1', correlation_id => 'hops', via => 'ladder')")
    assert db.vhost.get(queue, 30).properties.correlation_id == "hops"
