"""Messages that a handler adds together inherit what a single one does."""

import pytest

from consuming import WAIT, call, consume, publish, role

pytestmark = pytest.mark.both_installs


@pytest.mark.long_only
def test_each_message_inherits_the_ids_and_the_trace(db):
    db.vhost.declare("out")
    with role(db, "consumer", "producer") as producer:
        consume(db, "PERFORM acemq.outbox_add('', 'out', '0'), acemq.outbox_add_many('', 'out', '{1, 2}');",
                run_as=producer)
        publish(db, {}, message_id="cause", correlation_id="order",
                headers={"traceparent": f"00-{'a' * 32}-{'b' * 16}-01", "tracestate": "a=b"})
        messages = db.vhost.drain("out", 3, WAIT)
        call(db, "consumer_drop", "q")

    assert [message.body for message in messages] == [b"0", b"1", b"2"]
    for message in messages:
        headers = message.properties.headers
        assert (headers["x-acemq-causation"], headers["x-acemq-correlation"]) == ("cause", "order")
        assert "a" * 32 in headers["traceparent"] and headers["tracestate"] == "a=b"
