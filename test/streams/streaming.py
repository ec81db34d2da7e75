"""Helpers for tests of stream readers.  The stream and its reader are both named q."""

import json
from collections.abc import Iterable

import pika

from checks import await_until
from consuming import consume, publish_all

# With a padding of 3,000 bytes, the stream keeps about eight messages.
SMALL_RETENTION = {"x_max_length_bytes": 20000, "x_stream_max_segment_size_bytes": 5000}


def declare(db, **arguments):
    db.vhost.declare("q", x_queue_type="stream", **arguments)


def append(db, values, padding=0, **properties):
    """Each message is in a chunk of its own."""
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        for n in values:
            channel.basic_publish("", "q", json.dumps({"n": n}) + " " * padding, pika.BasicProperties(**properties))


def append_events(db, events: Iterable[tuple[str, int]], **properties) -> None:
    """For each pair of a type and a number N, a message {"n": N} with the id mN."""
    publish_all(db, [({"n": n}, {"type": kind, "message_id": f"m{n}", **properties}) for kind, n in events])


def read(db, code="", stream_offset="first", **options):
    consume(db, code, declare=False, stream_offset=stream_offset, **options)


def oldest(db) -> tuple[int, int]:
    """The offset and the number of the oldest message that the stream has.  Each new file of it takes up an offset."""
    with db.vhost.channel() as channel:
        channel.basic_qos(prefetch_count=1)
        _, properties, body = next(channel.consume("q", arguments={"x-stream-offset": "first"}))
        return properties.headers["x-stream-offset"], json.loads(body)["n"]


def await_retention(db, beyond: int) -> None:
    """Wait until the broker has removed the message at this offset."""
    await_until(lambda: oldest(db)[0] > beyond)


def store_client_offset(db) -> None:
    """As a client of the stream protocol does.  That takes up an offset, which no reader gets."""
    db.vhost.broker.eval(f"""
        {{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{db.vhost.name}">>, queue, <<"q">>)),
        Writer = amqqueue:get_pid(Queue),
        Offset = erlang:unique_integer([positive, monotonic]),
        osiris:write_tracking(Writer, <<"client">>, {{offset, Offset}}),
        {{offset, Offset}} = osiris:read_tracking(Writer, offset, <<"client">>), ok""")
