"""Avro bodies as the payload of handlers, selectors and peek()."""

import gzip
import json

import pytest

from avro_support import Schema, array, record, varint
from checks import await_until
from consuming import await_effects, call, consume, handler, publish, publish_all, role

AVRO = {"content_type": "application/vnd.acemq.avro"}
UNKNOWN_ID = b"\0\0\0\0\x63\x02"


def test_peek_shows_the_payload_or_null_and_a_message_handler_gets_no_unread_avro(db):
    body = Schema(db, record(n="int")).frame + b"\x02"
    db.vhost.declare("q")
    publish_all(db, [(body, AVRO), (body, {"content_type": "Application/VND.acemq.avro; v=1"}),
                     (gzip.compress(body), {**AVRO, "content_encoding": "gzip"}),
                     (body + b"\0", AVRO), (UNKNOWN_ID, AVRO), (body, {"content_type": "avro/binary"})])
    expected = [{"n": 1}] * 3 + [None] * 3
    with role(db, "operator") as operator:
        db.sql(f"SET ROLE {operator}")
        assert [payload for payload, in db.sql("SELECT payload FROM acemq.peek('q')")] == expected
    await_until(lambda: db.vhost.count("q") == 6, 60, "the messages are back")
    consume(db, declare=False, dead_letters="queue")
    assert [effect["payload"] for effect in await_effects(db, 4)] == expected[:4]
    await_until(lambda: db.vhost.count("q.parked") == 2, 60, "two are parked")
    assert [message.body for message in db.vhost.drain("q.parked")] == [body + b"\0", UNKNOWN_ID]


def test_an_unknown_version_takes_effect_once_its_schema_is_imported(db):
    frame = Schema(db, record(n="int")).frame
    db.vhost.declare("q")
    call(db, "consumer_define", "q", "q", handler(db), '{"dead_letters": "table"}')
    publish_all(db, [(UNKNOWN_ID, {**AVRO, "message_id": "new"}), (frame + b"\x02", AVRO)])
    assert [effect["payload"] for effect in await_effects(db, 1)] == [{"n": 1}]
    [(id, kind, error)] = await_until(lambda: db.sql("SELECT id, kind, error FROM acemq.dead_letters"), 60)
    assert kind == "parked" and "no schema has the id 99" in error
    call(db, "schema_import", 99, "late", "AVRO", '"long"')
    call(db, "dead_letter_retry", id)
    assert await_effects(db, 2)[1]["payload"] == 1


def test_a_database_that_only_forwards_avro_goes_on(db):
    """Either it has no Avro schema, or the handler takes the bytes."""
    call(db, "schema_register", "other", "json-schema", "{}")
    consume(db)
    publish(db, UNKNOWN_ID, **AVRO)
    [effect] = await_effects(db, 1)
    assert (effect["payload"], effect["body"]) == (None, "\\x" + UNKNOWN_ID.hex())

    Schema(db, record(n="int"))
    db.sql("CREATE TABLE got (body bytea); CREATE FUNCTION take(bytea) RETURNS void LANGUAGE sql"
           " AS 'INSERT INTO got VALUES ($1)'")
    db.vhost.declare("raw")
    call(db, "consumer_create", "raw", "raw", "take")
    publish(db, UNKNOWN_ID, "raw", **AVRO)
    await_until(lambda: db.sql("SELECT FROM got WHERE body = %s", (UNKNOWN_ID,)), 60, "the bytes arrive")


def test_a_jsonb_handlers_message_is_parked_until_its_schema_is_imported(db):
    frame = Schema(db, record(n="int")).frame
    db.sql("CREATE TABLE got (payload jsonb); CREATE FUNCTION take(jsonb) RETURNS void LANGUAGE sql"
           " AS 'INSERT INTO got VALUES ($1)'")
    db.vhost.declare("q")
    call(db, "consumer_define", "q", "q", "take", '{"dead_letters": "queue"}')
    publish_all(db, [(body, AVRO) for body in (frame, UNKNOWN_ID, b"{}", frame + b"\x02")])
    await_until(lambda: db.sql("TABLE got") == [({"n": 1},)] and db.vhost.count("q.parked") == 3, 60,
                "three are parked")
    errors = " ".join(error for error, in db.sql("SELECT error FROM acemq.peek('q.parked')"))
    for reason in ("$.n: the body ends too early", "no schema has the id 99", "does not begin with a zero byte"):
        assert reason in errors

    call(db, "schema_import", 99, "late", "AVRO", '"long"')
    publish(db, UNKNOWN_ID, **AVRO)
    await_until(lambda: (1,) in db.sql("TABLE got"), 60, "the running handler finds the schema")


@pytest.mark.long_only
def test_a_message_whose_jsonb_exceeds_the_body_limit_arrives(db):
    line = {"order_line_number": 1, "quantity_ordered": 2, "warehouse_location": "A-1", "unit_price_in_cents": 1990}
    schema = Schema(db, array(record(**{key: "string" if value == "A-1" else "int" for key, value in line.items()})))
    db.sql("CREATE TABLE got (size int, lines int, last jsonb); CREATE FUNCTION take(jsonb) RETURNS void LANGUAGE sql"
           " AS 'INSERT INTO got VALUES (pg_column_size($1), jsonb_array_length($1), $1 -> -1)'")
    db.vhost.declare("q")
    call(db, "consumer_create", "q", "q", "take")
    db.sql("SELECT acemq.outbox_add('', 'q', acemq.avro_encode(%s, jsonb_agg(%s::jsonb)), content_type => %s)"
           " FROM generate_series(1, 160000)", (schema.subject, json.dumps(line), AVRO["content_type"]))
    await_until(lambda: db.sql("TABLE got"), 60, "the message is handled")
    assert db.sql("SELECT size > 15 * 2 ^ 20, lines, last FROM got") == [(True, 160_000, line)]


@pytest.mark.quick
def test_selectors_read_avro_fields(db):
    frame = Schema(db, record(k="int", n="int")).frame
    consume(db, "PERFORM pg_advisory_xact_lock((m.payload->>'n')::int);", concurrency=2,
            on_error="dead_letter", ordered_by="payload:k", idempotency_key="payload:n")
    db.sql("SELECT pg_advisory_lock(1)")
    publish(db, frame + varint(7) + varint(1), **AVRO)
    await_until(lambda: db.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"), 60,
                "key 7 is busy")
    publish_all(db, [(frame + varint(k) + varint(n), AVRO) for k, n in ((7, 2), (7, 2), (7, 3), (8, 4))])
    assert [effect["payload"]["n"] for effect in await_effects(db, 1)] == [4]
    db.sql("SELECT pg_advisory_unlock(1)")
    assert [effect["payload"]["n"] for effect in await_effects(db, 4)] == [1, 4, 2, 3]
