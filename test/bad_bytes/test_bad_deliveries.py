"""G7 and G11: whatever bytes arrive, each kind of consumer handles the message or sets it aside, and goes on."""

import itertools
import json

import pika
import psycopg2
import pytest

import ladder
from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, consume, consumer, publish_all
from endpoint_app import App, define, endpoint_relay
from spoiling import MB, SCHEMA, in_both_encodings, order, spoiled

pytestmark = pytest.mark.both_installs

OUTCOMES = ("acked", "duplicates", "rejected", "dead_lettered", "parked", "skipped")

# The name of a consumer and of its queue; the handler's argument and result; the options.
CONSUMERS = [
    ("message", "acemq.message", "void", {}),
    ("payload", "jsonb", "void", {"dead_letters": "table"}),
    ("shared", "jsonb", "void", {"batch_size": 20, "idempotency_key": "payload:k"}),
    ("batch", "acemq.message[]", "void", {"idempotency_key": "routing_key"}),
    ("ordered", "acemq.message", "void", {"ordered_by": "payload:k", "on_error": "dead_letter"}),
    ("responder", "acemq.message", "jsonb", {"mode": "serve"}),
]
EXTENSION_CONSUMERS = [
    ("step", "jsonb", "jsonb", {"mode": "step", "pipeline": "line"}),
    ("stream", "acemq.message", "void", {"stream_offset": "first", "on_error": "skip"}),
]

HEADERS = {
    "x-acemq-type": b"order", "x-acemq-id": b"id", "x-acemq-version": b"1", "x-acemq-correlation": b"c",
    "x-acemq-first-seen": b"1761134400000", "x-acemq-route": b"a,b", "x-acemq-route-id": b"run", "acemq-reply-to": b"r",
    "acemq-routing-slip": b'{"steps": [{"exchange": "", "routingKey": "r"}]}', "tracestate": b"a=b",
    "traceparent": b"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", "own": order()}
PROPERTIES = {"message_id": b"id", "correlation_id": b"00000000-0000-0000-0000-000000000001:1", "reply_to": b"r",
              "type": b"order", "app_id": b"app", "content_type": b"application/json; charset=utf-8",
              "content_encoding": b"gzip"}
LABELS = [{}, {"content_type": None}, {"content_encoding": "gzip"},
          {"content_type": "application/json; charset=utf-16"}, {"content_type": "application/vnd.acemq.avro"}]
GOOD = {"content_type": "application/json", "type": "order", "reply_to": "r"}


@pytest.fixture
def app(watched):
    """An endpoint, which only a database in UTF-8 can have.  Its route fails on a request that is not JSON."""
    if watched.value("SHOW server_encoding") != "UTF8":
        with pytest.raises(psycopg2.errors.FeatureNotSupported, match="needs a database in the encoding UTF8"):
            call(watched, "consumer_define", "endpoint", "endpoint", "acemq.endpoint")
        yield None
        return
    with App() as application, endpoint_relay(watched, application):
        define(watched, "endpoint", max_attempts=1)
        yield application


def define_consumers(db):
    """Each gets all messages of the exchange `all`.  Returns their names."""
    db.vhost.declare("r")
    db.sql("""CREATE TABLE rows (id integer PRIMARY KEY);
              SELECT acemq.state_define('all_rows', 'row', 'rows', '{"rows": "SELECT changed.id"}')""")
    # An id that is no integer would use up ten attempts, which takes minutes.
    db.sql("UPDATE acemq.consumer SET max_attempts = 1 WHERE name = 'state:all_rows:row:1'")
    db.vhost.declare("copies", "all_rows")
    for name, argument, result, options in CONSUMERS + ([] if db.is_plain else EXTENSION_CONSUMERS):
        db.vhost.declare(name, **({"x_queue_type": "stream"} if "stream_offset" in options else {}))
        db.sql(f"CREATE FUNCTION take_{name}({argument}) RETURNS {result} LANGUAGE plpgsql"
               f" AS $$ BEGIN PERFORM $1::text; RETURN {'' if result == 'void' else 'to_jsonb(1)'}; END $$")
        call(db, "consumer_define", name, name, f"take_{name}", json.dumps(options))
    if not db.is_plain:
        db.sql("""CREATE FUNCTION act(jsonb) RETURNS jsonb RETURN $1;
                  SELECT acemq.declare_pipeline('line', '{a, b}'),
                         acemq.saga_define('trip', '[{"name": "a", "action": "act"}]')""")
    queues = dict(db.sql("SELECT name, queue FROM acemq.consumers"))
    db.vhost.declare_exchange("all", "fanout")
    for name, queue in queues.items():
        await_consumer(db, name, state="consuming")
        with db.vhost.channel() as channel:
            channel.queue_bind(queue, "all")
    return list(queues)


def bad_messages(rng, sizes, spoilers):
    """The routing key, body and properties of each.  One part is spoiled, and the others let the message reach it."""
    for size in sizes:
        for label in LABELS if size == 0 else LABELS[:1]:
            for _, body in spoiled(order(size), rng, None if size == 0 and not label else spoilers or 6):
                yield "k", body[:15 * MB], {**GOOD, **label}
    for _, key in spoiled(b"order", rng):
        yield key[:255], order(), {**GOOD, "type": None}
    for name, good in PROPERTIES.items():
        for _, value in spoiled(good, rng, spoilers):
            yield "k", order(), {**GOOD, name: value[:255]}
    for name, good in HEADERS.items():
        for _, value in spoiled(good, rng, spoilers):
            yield "k", order(), {**GOOD, "headers": {name: value[:100_000]}}


def send(db, messages):
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        for key, body, properties in messages:
            channel.basic_publish("all", key, body, pika.BasicProperties(**properties))


def fits_a_stream(message):
    """RabbitMQ 4 closes the connection of a publisher whose reply address for a stream is not UTF-8."""
    _, _, properties = message
    address = properties["reply_to"]
    return isinstance(address, str) or address.decode(errors="ignore").encode() == address


def send_to_all(db, broker, names, messages):
    """Returns how many of the messages each consumer gets."""
    if "stream" not in names or broker.version() < (4, 0):
        send(db, messages)
        return dict.fromkeys(names, len(messages))
    fitting = list(filter(fits_a_stream, messages))
    send(db, fitting)
    with db.vhost.channel() as channel:
        channel.queue_unbind("stream", "all")
    send(db, itertools.filterfalse(fits_a_stream, messages))
    return {**dict.fromkeys(names, len(messages)), "stream": len(fitting)}


def await_outcomes(db, name, count):
    def finished():
        row = consumer(db, name)
        return sum(row[outcome] for outcome in OUTCOMES) == count and row

    return await_until(finished, 5 * WAIT, lambda: f"{count} outcomes in {consumer(db, name)}", 0.1)


def is_readable(request):
    """Python parses less deeply than PostgreSQL, so its route fails on such a payload.  Other errors are raised."""
    try:
        return bool(request.message)
    except RecursionError:
        return False


@in_both_encodings
@pytest.mark.parametrize("with_schema", [pytest.param(False, id="no schema", marks=pytest.mark.long_only),
                                         pytest.param(True, id="schema")])
def test_every_message_has_an_outcome(watched, broker, app, with_schema, rng, by_size):
    db = watched
    if with_schema:
        call(db, "schema_register", "order", "json-schema", SCHEMA)
    names = define_consumers(db)
    sizes = by_size(gate=[0], release=[0, MB], long=[0, MB, 12 * MB])
    messages = list(bad_messages(rng, sizes, by_size(gate=2, release=None, long=None)))
    messages += [("k", b"\0\0\0\0\x01" + order(by_size(gate=1, release=12, long=12) * MB), GOOD)]
    sent = send_to_all(db, broker, names, messages)
    before = {name: await_outcomes(db, name, sent[name]) for name in names}
    assert app is None or sum(map(is_readable, app.posts())) == len(app.accepted) == before["endpoint"]["acked"] > 0

    own = [name for name in names if not name.startswith(("state:", "saga:"))]
    for name in own:
        route = {"x-acemq-route": "a,b"} if name == "step" else None
        publish_all(db, [({"id": 1, "k": "new"}, {**GOOD, "message_id": "new", "headers": route})], name)
    for name in own:
        assert await_outcomes(db, name, sent[name] + 1)["acked"] == before[name]["acked"] + 1, name
    db.vhost.drain("copies")
    db.sql("INSERT INTO rows VALUES (99)")
    await_until(lambda: any(b"99" in message.body for message in db.vhost.drain("copies")), WAIT, "the row is sent")
    if not db.is_plain:
        run = call(db, "saga_start", "trip", "{}")
        await_until(lambda: db.sql("SELECT FROM acemq.sagas WHERE id = %s AND state = 'complete'", (run,)), WAIT)


# They are equal up to a zero byte.
KEYS = [b"a", b"a\0", b"a\0b", b"a\0c", b"\0", b"\0a"]


def as_text(data):
    return "\\x" + data.hex() if b"\0" in data else data.decode()


@pytest.mark.parametrize("selector", ["routing_key", "id", "correlation_id"])
def test_keys_that_differ_after_a_zero_byte_are_no_duplicates(db, selector):
    db.vhost.declare("q", "all", kind="fanout")
    consume(db, "IF m.attempt = 1 THEN RAISE 'again'; END IF;", declare=False, idempotency_key=selector,
            max_attempts=2, retry_delay="0")
    send(db, [(key, b"{}", {"message_id": key, "correlation_id": key}) for key in KEYS])
    assert await_outcomes(db, "q", len(KEYS))["duplicates"] == 0
    assert sorted(effect[selector] for effect in await_effects(db, len(KEYS))) == sorted(map(as_text, KEYS))


def test_the_scheduler_keeps_ids_with_a_zero_byte(db):
    db.vhost.declare("due", "orders")
    ladder.await_consuming(db)
    for key in KEYS:  # each takes one hop
        ladder.put_raw(db.vhost, ladder.schedule_headers(due=ladder.in_ms(1.2)), message_id=key, correlation_id=key,
                       reply_to=key)
    arrived = [message.properties for message in db.vhost.drain("due", len(KEYS), WAIT)]
    for name in ("message_id", "correlation_id", "reply_to"):
        assert sorted(getattr(properties, name).encode() for properties in arrived) == sorted(KEYS), name


@pytest.mark.extension_only("the plain install has no replay")
def test_replay_does_not_send_to_a_cut_routing_key(db):
    db.vhost.declare("q.dlq", "all", kind="fanout")
    db.vhost.declare("other", "orders", "a")
    send(db, [(b"a\0b", b"{}", {})])
    with pytest.raises(psycopg2.Error, match="zero byte"):
        call(db, "replay", "q.dlq", exchange="orders")
    assert db.vhost.get("q.dlq", WAIT).routing_key == "a\0b" and db.vhost.count("other") == 0
