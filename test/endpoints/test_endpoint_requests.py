"""What an endpoint gets."""

import base64
import gzip
import hashlib
import json
import random
import threading

import pytest

from consuming import assert_clean, await_consumer, publish, publish_all, publish_numbers
from doctor import await_clean_doctor
from endpoint_app import ACCEPTED, dead_letters, define

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


@pytest.mark.quick
@pytest.mark.both_installs
def test_a_message_is_posted_once_with_its_envelope(db, app, relay):
    row = define(db)
    assert (row["handler"], row["max_attempts"], row["dead_letters"]) == ("acemq.endpoint.q", 25, "table")
    for _ in range(2):
        publish(db, {"id": 7, "text": 'é"'}, message_id="m-1", type="order.paid", correlation_id="c",
                headers={"tenant": "a", "traceparent": TRACEPARENT})
    await_consumer(db, acked=1, duplicates=1)

    (request,) = app.posts()
    message = request.message
    attributes = db.value("SELECT ARRAY(SELECT jsonb_object_keys(to_jsonb(acemq.make_message('1'))))")
    assert sorted(message) == sorted([*attributes, "consumer", "key"])
    assert message.items() >= {"consumer": "q", "key": "q:m-1", "id": "m-1", "type": "order.paid", "version": 1,
                               "attempt": 1, "correlation_id": "c", "payload": {"id": 7, "text": 'é"'},
                               "body": None}.items()
    assert message["headers"]["tenant"] == "a" and message["first_seen"].endswith("+00:00")
    assert request.path == "/acemq/q"
    assert request.headers.items() >= {"content-type": "application/json", "traceparent": TRACEPARENT,
                                       "webhook-id": hashlib.sha256(b"q:m-1").hexdigest()[:32]}.items()
    assert db.value("SELECT acemq.idempotency_confirmed('q:m-1')")
    assert db.value("SELECT value FROM acemq.metrics WHERE name = 'acemq.consume.total'"
                    " AND labels @> '{\"consumer\": \"q\", \"outcome\": \"acked\"}'") == 2
    assert_clean(db)
    await_clean_doctor(db)


@pytest.mark.both_installs
def test_bodies_of_each_kind(db, app, relay):
    db.sql("""SELECT acemq.schema_register_as('order', 1, 'json-schema', '{"type": "object", "required": ["id"]}')""")
    define(db)
    as_json, binary = {"content_type": "application/json"}, bytes(range(256))
    claim = bytes(db.value("""SELECT acemq.claim_check_encode('{"stored": true}', 0)"""))
    payloads = {"zipped": (gzip.compress(b"[1]"), {**as_json, "content_encoding": "gzip"}, [1]),
                "unlabelled": (b'{"a": 1}', {}, {"a": 1}),
                "claimed": (claim, as_json, {"stored": True}),
                "valid": (b'{"id": 1}', {**as_json, "type": "order"}, {"id": 1})}
    bodies = {"avro": (binary, {"content_type": "application/vnd.acemq.avro"}),
              "encrypted": (binary, {"content_type": "application/vnd.acemq.encrypted"}),
              "tokens": (b"1 2 3", {}), "empty": (b"", {})}
    refused = {"broken": (b'{"a": ', as_json), "deep": (b"[" * 200000 + b"]" * 200000, as_json),
               "invalid": (b"{}", {**as_json, "type": "order"})}
    publish_all(db, [(case[0], {**case[1], "message_id": name})
                     for name, case in {**refused, **payloads, **bodies}.items()])
    publish(db, b"[1e100000]", **as_json)
    publish(db, b"[1e100000]", **as_json)
    await_consumer(db, acked=len(payloads) + len(bodies) + 2, unkeyed=2, parked=2, rejected=1)

    got = {message["id"]: (message["payload"], message["body"]) for message in app.accepted if message["id"]}
    assert got == {**{name: (case[2], None) for name, case in payloads.items()},
                   **{name: (None, base64.b64encode(case[0]).decode()) for name, case in bodies.items()}}
    first, second = app.posts()[-2:]
    assert first.message["key"] != second.message["key"] and b"[1e100000]" in first.body
    assert dead_letters(db).keys() == refused.keys()
    assert 'does not fit version 1 of subject "order"' in dead_letters(db)["invalid"]["error"]


@pytest.mark.both_installs
def test_a_request_has_each_attribute_as_postgresql_would_write_it(module_db):
    chance = random.Random(1)

    def text():
        return "".join(chance.choices('a"\\/%s{},: \n\t\x01\x7fé😀', k=chance.randrange(12)))

    values = {"text": text, "integer": lambda: chance.randrange(-2 ** 31, 2 ** 31),
              "bigint": lambda: chance.randrange(2 ** 63), "boolean": lambda: chance.random() < 0.5,
              "timestamp with time zone": lambda: chance.choice(["2027-01-08 12:00:00.25+01", "infinity"]),
              "jsonb": lambda: {text(): [text(), 1.5, None]}, "bytea": lambda: "\\x" + chance.randbytes(80).hex()}
    attributes = module_db.sql("SELECT attname, atttypid::regtype::text FROM pg_attribute"
                               " WHERE attrelid = 'acemq.message'::regclass")
    messages = [{name: values[kind]() for name, kind in attributes if chance.random() < 0.7} for _ in range(100)]
    rows = module_db.sql("""
        SELECT to_jsonb(m), (acemq._endpoint_request('c', 'c:"%%s', m, m.payload::text)).body
        FROM jsonb_populate_recordset(NULL::acemq.message, %s) m""", (json.dumps([{}, *messages]),))
    for message, request in rows:
        has_body = message["payload"] is None and message["body"] is not None
        body = base64.b64encode(bytes.fromhex(message["body"][2:])).decode() if has_body else None
        assert json.loads(request) == message | {"consumer": "c", "key": 'c:"%s', "body": body}


@pytest.mark.long_only
def test_the_largest_bodies(db, app, relay):
    define(db, concurrency=2)
    size = 15 * 1024 * 1024
    text, binary = "x" * (size - 2), bytes(range(256)) * (size // 256)
    for number in range(3):
        publish(db, text, message_id=f"text{number}")
        publish(db, binary, message_id=f"binary{number}", content_type="image/png")
    await_consumer(db, acked=6)
    assert len(app.posts()) == 6
    assert all(message["payload"] == text or base64.b64decode(message["body"]) == binary for message in app.accepted)


@pytest.mark.long_only
def test_calls_run_in_parallel_beyond_the_limit_of_handlers(db, app, relay):
    together = threading.Barrier(40, timeout=50)
    app.handle = lambda message: (together.wait(), ACCEPTED)[1]
    for name in "ab":
        define(db, name, concurrency=20, timeout="1 min")
        publish_numbers(db, range(20), name)
    assert len(app.await_accepted(40)) == len(app.posts()) == 40


@pytest.mark.long_only
def test_a_backlog_of_several_endpoints(db, app, relay):
    for name, concurrency in (("a", 1), ("b", 8)):
        define(db, name, concurrency=concurrency)
        publish_numbers(db, [*range(1500), *range(1000, 1500)], name)
    for name in "ab":
        await_consumer(db, name, acked=1500, duplicates=500)
    keys = [f"{name}:m{n}" for name in "ab" for n in range(1500)]
    assert sorted(message["key"] for message in app.accepted) == sorted(keys)
    assert all(json.loads(request.body)["consumer"] == request.path[-1] for request in app.posts())
