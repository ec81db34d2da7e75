"""Messages and requests of publishers that are not AceMQ."""

import gzip
import json
import zlib

import psycopg2
import pytest

from consuming import (WAIT, assert_clean, await_consumer, await_effects, call, calls, consume, effects, handler,
                       publish, publish_all)

JSON = "application/json"
TEXT = '{"city": "Málaga"}'
UTF8 = TEXT.encode()


def label(content_type=JSON, content_encoding=None, **headers):
    return {"content_type": content_type, "content_encoding": content_encoding, "headers": headers}


def test_forwarded_headers_do_not_make_duplicates(db):
    consume(db, queue=db.vhost.declare("q", "lines"))
    consume(db, queue=db.vhost.declare("old", "lines"), idempotency_key="header:x-acemq-id")
    publish_all(db, [({}, {"message_id": f"line-{n}", "headers": {"x-acemq-id": "order-1"}}) for n in (1, 2, 3, 3)],
                "k", "lines")
    await_consumer(db, "old", acked=1, duplicates=3)
    await_consumer(db, acked=3, duplicates=1)
    assert [effect["id"] for effect in effects(db) if effect["queue"] == "q"] == ["line-1", "line-2", "line-3"]


def test_generic_labels_are_read_like_none(db):
    consume(db)
    labels = [None, "text/plain", "Text/Plain; charset=UTF-8", "application/octet-stream", "text/x-json"]
    publish_all(db, [(body, label(name)) for name in labels for body in (b"[1]", b"hello")]
                + [(b"1", label("text/csv"))])
    assert [effect["payload"] for effect in await_effects(db, 11)] == [[1], None] * 5 + [None]


def test_declared_compressions_and_charsets_are_decoded(db):
    messages = [(gzip.compress(UTF8), label(JSON, name)) for name in ("gzip", "X-GZIP", "gzip, UTF-8", "gzip:UTF-8")]
    messages += [(zlib.compress(UTF8), label(JSON, name)) for name in ("deflate", "deflate:UTF-8", "zlib", "gzip")]
    messages += [
        (zlib.compress(UTF8), label(JSON, "utf-8", compression="application/x-gzip")),
        (zlib.compress(UTF8)[2:-4], label(JSON, "deflate")),
        (gzip.compress(UTF8[:5]) + gzip.compress(UTF8[5:]), label(None, "gzip")),
        (UTF8, label(JSON, "gzip")), (UTF8, label(JSON, "binary")),
        (UTF8, label(f"{JSON}; charset=utf-8", "ISO-8859-1")),
        (TEXT.encode("latin-1"), label(f'{JSON};charset="ISO-8859-1"')),
        (gzip.compress(TEXT.encode("latin-1")), label("text/plain", "gzip, ISO-8859-1"))]
    messages += [(TEXT.encode(name), label(JSON, name))
                 for name in ("latin1", "ISO-8859-15", "windows-1252", "UTF-16LE", "UTF-16BE")]
    messages += [((mark + TEXT).encode(order), label(f"{JSON}; charset=utf-16"))
                 for mark in ("", "\ufeff") for order in ("utf-16-le", "utf-16-be")]
    consume(db, "IF m.attempt = 1 THEN RAISE 'copy it'; END IF;", max_attempts=2, retry_delay="0")
    publish_all(db, messages)
    assert [(effect["payload"], effect["body"]) for effect in await_effects(db, len(messages))] == [
        (json.loads(TEXT), "\\x" + body.hex()) for body, _ in messages]


def test_a_timestamp_in_milliseconds_counts(db):
    consume(db)
    publish_all(db, [({}, {"timestamp": value}) for value in (1700000000, 1700000000123)])
    await_effects(db, 2)
    assert db.sql("SELECT extract(epoch FROM first_seen) * 1000 FROM effects ORDER BY n") == [
        (1700000000000,), (1700000000123,)]


def test_a_park_reason_names_the_cause(db):
    causes = [
        (b"", label(), "is empty"), (b'{"a": NaN}', label(), '"NaN"'), (b'"\\u0000"', label(), "\\u0000"),
        (("x" + "é" * 5000).encode(), label(), 'Token "xé'),
        (gzip.compress(UTF8), label(), "is compressed"), (zlib.compress(UTF8), label(), "is compressed"),
        (gzip.compress(UTF8)[:-1], label(JSON, "gzip"), "damaged"),
        (gzip.compress(UTF8) + b"more", label(JSON, "gzip"), "damaged"),
        (b"(\xb5/\xfd", label(JSON, "zstd"), "other than gzip"), (TEXT.encode("utf-16"), label(), "is UTF-16"),
        (b'"\x00\x00\xd8"\x00', label(JSON, "UTF-16"), "from UTF-16LE"),
        (b"\0\0\0\2{}", label(springBatchFormat="lengthHeader4"), "Spring batch")]
    consume(db, dead_letters="queue")
    publish_all(db, [(body, properties) for body, properties, _ in causes])
    for (body, _, cause), parked in zip(causes, db.vhost.drain("q.parked", len(causes), WAIT)):
        assert parked.body == body and cause in parked.headers["x-acemq-error"]
    assert calls(db) == 0


def test_the_limit_on_an_expanded_body_is_exact(db):
    db.configure(max_body_size="8kB")
    consume(db, on_error="dead_letter", ordered_by="payload:k", dead_letters="queue")
    publish_all(db, [(gzip.compress(b"[1]".ljust(size)), label(JSON, "gzip")) for size in (8192, 8193)]
                + [(b"[2]".ljust(16384), label("text/plain"))])
    assert [effect["payload"] for effect in await_effects(db, 2)] == [[1], [2]]
    assert "acemq.max_body_size" in db.vhost.get("q.parked", WAIT).headers["x-acemq-error"]


@pytest.mark.extension_only("the plain install has no setting max_payload_size")
def test_the_limit_on_a_parsed_body_is_exact(db):
    db.configure(max_payload_size="16kB")
    consume(db, on_error="dead_letter", ordered_by="payload:k", dead_letters="queue")
    publish_all(db, [(b"[2]".ljust(size), label("text/plain")) for size in (16384, 16385)]
                + [(b"%PDF".ljust(20000), label("application/octet-stream"))])
    assert [effect["payload"] for effect in await_effects(db, 2)] == [[2], None]
    assert "acemq.max_payload_size" in db.vhost.get("q.parked", WAIT).headers["x-acemq-error"]


def test_a_handler_of_bytea_gets_any_body_as_received(db):
    db.vhost.declare("q")
    db.sql("""CREATE TABLE seen (body bytea);
              CREATE FUNCTION keep(bytea) RETURNS void LANGUAGE sql AS 'INSERT INTO seen SELECT $1';
              CREATE FUNCTION keep(jsonb) RETURNS void LANGUAGE sql AS '';
              SELECT acemq.consumer_create('q', 'q', 'keep(bytea)'::regprocedure);
              SELECT acemq.consumer_alter('q', prefetch => 5)""")
    bodies = [b"", b"[NaN]", b"\x08\x96\x01\x00", gzip.compress(UTF8)]
    claims = [bytes(call(db, "claim_check_encode", b"{", 0)), b"\xac\x01\x01missing"]
    publish_all(db, [(body, label(JSON, "gzip")) for body in bodies + claims])
    await_consumer(db, acked=5, parked=1)
    assert [bytes(body) for (body,) in db.sql("TABLE seen")] == bodies + [b"{"]


def test_the_parts_of_a_compound_key_cannot_run_together(db):
    consume(db, idempotency_key="payload:source,payload:id")
    keys = [("ab", "c"), ("a", "bc"), ("a,b", "c"), ("a", "b,c"), ("a,1:b", "c"), ("a", "b,1:c"), ("/db", 7)]
    publish_all(db, [({"source": source, "id": number}, {}) for source, number in keys * 2] + [({"id": 1}, {})])
    await_consumer(db, acked=7, duplicates=7, rejected=1)
    assert call(db, "idempotency_confirmed", "q:3:/db,1:7")


def test_properties_select_and_a_compound_key_orders(db):
    consume(db, "IF m.payload = '1' AND NOT EXISTS (SELECT FROM effects WHERE payload = '3') THEN RAISE 'no'; END IF;",
            idempotency_key="property:timestamp", on_error="dead_letter",
            ordered_by="property:app_id, header:k", max_attempts=1000,
            retry_delay="50 ms", retry_backoff=1)
    publish_all(db, [(n, {"timestamp": n, "app_id": app, "headers": {"k": k}}) for n, app, k in [
        (1, "a", "bc"), (2, "a", "bc"), (3, "ab", "c"), (3, "x", "y"), (None, "x", "y")]])
    await_consumer(db, acked=3, duplicates=1, rejected=1)
    assert [effect["payload"] for effect in effects(db)] == [3, 1, 2]


def test_a_stored_name_with_a_comma_stays_one_name(db):
    db.vhost.declare("q")
    db.sql(f"""SELECT acemq.consumer_create('q', 'q', '{handler(db)}');
               UPDATE acemq.consumer SET idempotency_key = 'header:a,b'""")
    publish_all(db, [({}, {"headers": {"a,b": 1}})] * 2)
    await_consumer(db, acked=1, duplicates=1)


def test_the_claim_header_belongs_to_the_application(db):
    consume(db, queue=db.vhost.declare("q", "events"))
    db.vhost.declare("wire", "events")
    call(db, "outbox_add", "events", "k", "{}", headers='{"x-acemq-claim": "s3://b/k"}')
    assert db.vhost.get("wire", WAIT).headers["x-acemq-claim"] == "s3://b/k"
    assert await_effects(db, 1)[0]["headers"] == {"x-acemq-claim": "s3://b/k"}
    with pytest.raises(psycopg2.errors.ReservedName):
        call(db, "outbox_add", "events", "k", "{}", headers='{"x-acemq-claims": "x"}')


def test_a_failure_is_in_the_body_unless_the_request_has_an_envelope(db):
    consume(db, """RAISE 'no "é"';""", returns="jsonb", mode="serve", max_attempts=2, retry_delay="0")
    address = db.vhost.declare("replies")
    publish_all(db, [({}, {"reply_to": address, "message_id": "m", "headers": headers})
                     for headers in ({}, {"x-acemq-id": "forwarded"}, {"x-acemq-id": "m"})])
    assert [json.loads(reply.body) for reply in db.vhost.drain(address, 3, WAIT)] == [
        {"error": 'no "é"', "err": 'no "é"'}] * 2 + [None]


def test_a_reply_address_with_a_slash_is_a_queue_or_else_an_exchange_and_key(db):
    consume(db, "RETURN m.payload;", returns="jsonb", mode="serve")
    db.vhost.declare("bound", "spring")
    db.vhost.declare("spring/queue")
    db.vhost.declare("plain")
    db.vhost.declare_exchange("unbound")
    addresses = ["gone/key", "unbound/key", "/", "spring/queue", "/plain", "spring/a/b", "spring/"] * 10
    publish_all(db, [(address, {"reply_to": address}) for address in addresses])
    await_consumer(db, answered=len(addresses))
    assert_clean(db)
    for queue, keys in [("bound", ["", "a/b"]), ("spring/queue", ["spring/queue"]), ("plain", ["plain"])]:
        assert sorted(reply.routing_key for reply in db.vhost.drain(queue)) == sorted(keys * 10)


@pytest.mark.extension_only("the plain install has no steps of routing slips")
def test_a_step_does_not_label_its_result_as_compressed(db):
    consume(db, "RETURN m.payload;", returns="jsonb", mode="step")
    slip = json.dumps({"steps": [{"routingKey": "q"}, {"routingKey": db.vhost.declare("next")}]})
    publish(db, zlib.compress(UTF8), **label(compression="application/x-gzip", **{"acemq-routing-slip": slip}))
    hop = db.vhost.get("next", WAIT)
    assert hop.body == UTF8 and "compression" not in hop.headers
