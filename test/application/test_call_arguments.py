"""Arguments as drivers and people pass them: taken, refused at the call, or warned of."""

import json
import uuid

import pika
import psycopg2
import pytest

from checks import await_until
from consuming import WAIT, call, role


def warnings(db, statement, params=None):
    session = db.connect(autocommit=True)
    session.cursor().execute(statement, params)
    session.close()
    return "".join(session.notices)


def broker_takes(db, exchange, headers):
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        try:
            channel.basic_publish(exchange, "q", b"1", pika.BasicProperties(headers=headers))
            return True
        except pika.exceptions.ChannelClosedByBroker:
            return False


def test_what_the_broker_refuses_fails_at_the_call(db):
    db.vhost.declare("q")
    cases = [("", {name: value}) for name in ("CC", "BCC") for value in ("a@example.com", 1, True, {"a": "b"})]
    cases += [(f"amq.{name}", {}) for name in ("default", "rabbitmq.trace", "rabbitmq.log", "rabbitmq.event")]
    for exchange, headers in cases:
        assert not broker_takes(db, exchange, headers)
        for function in (["outbox_add"], ["schedule_in", "1 h"]):
            with pytest.raises(psycopg2.errors.InvalidParameterValue, match=exchange or "must be an array"):
                call(db, *function, exchange, "q", "1", headers=json.dumps(headers))
    assert db.value("SELECT count(*) FROM acemq.outbox") == 0


def test_copy_headers_that_the_broker_takes(db):
    db.vhost.declare("q")
    db.vhost.declare("copy")
    call(db, "outbox_add", "", "q", "1", headers='{"CC": ["copy"], "BCC": null, "cc": "a@example.com"}')
    assert [db.vhost.get(queue, WAIT).headers["cc"] for queue in ("q", "copy")] == ["a@example.com"] * 2


def test_an_untyped_parameter_of_outbox_add_bytes_is_bytea(db):
    db.vhost.declare("q")
    assert not warnings(db, "PREPARE a AS SELECT acemq.outbox_add_bytes('', 'q', $1,"
                            r" content_type => 'application/x-protobuf'); EXECUTE a('\x089601')")
    assert db.vhost.get("q", WAIT).body == b"\x08\x96\x01"


def test_text_under_a_binary_content_type_is_refused(offline):
    add = "SELECT acemq.outbox_add('e', 'k', '1', content_type => %s)"
    for binary in ("application/x-protobuf", " Application/Octet-Stream; a=b", "avro/binary", "application/x+cbor",
                   "application/vnd.acemq.avro", "application/vnd.acemq.encrypted"):
        for statement in (add, add.replace("outbox_add(", "schedule_in('1 h', ")):
            with pytest.raises(psycopg2.errors.InvalidParameterValue, match='(?s)"payload" is text.*HINT.*add_bytes'):
                offline.sql(statement, (binary,))
        assert not warnings(offline, add.replace("'1'", "convert_to('1', 'UTF8')"), (binary,))
    for textual in ("text/plain", "image/svg+xml", "application/avro+json", None):
        assert not warnings(offline, add, (textual,)), textual
    assert offline.value("SELECT count(*) FROM acemq.outbox") == 10


@pytest.mark.both_installs
def test_bytes_that_arrive_as_hex_digits_are_refused_unless_the_type_is_text(offline):
    add = "SELECT acemq.outbox_add('e', 'k', %s, content_type => %s)"
    for content_type in ("image/tiff", "application/x-ndjson", "application/vnd.ms-excel; a=text/b", "font/woff2"):
        for payload in (r"\x49492a00", r"\xABcd", r"\x", r"\x" + "00" * 100_000):
            for statement in (add, add.replace("outbox_add(", "schedule_in('1 h', ")):
                with pytest.raises(psycopg2.errors.InvalidParameterValue, match="(?s)hex digits.*HINT.*add_bytes"):
                    offline.sql(statement, (payload, content_type))
    texts = [(r"\x4949", " Text/Plain; a=b"), (r"\x4949", "text/x-tex"), (r"\x494", "image/tiff"), ("4949", "a/b"),
             (r"\xi = 1", "application/x-latex"), ("\\x49\n", "a/b"), (r"\x4é", "a/b"), ("\\", "a/b"), ("", "a/b")]
    for payload, content_type in texts:
        offline.sql(add, (payload, content_type))
    offline.sql(add, (b"II*\0", "image/tiff"))
    assert [bytes(body) for (body,) in offline.sql("SELECT body FROM acemq.outbox ORDER BY id")] == [
        *(payload.encode() for payload, _ in texts), b"II*\0"]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("claim_check_threshold", [-1, 0])
def test_a_different_message_under_a_used_id_warns(offline, claim_check_threshold):
    offline.configure(claim_check_threshold=claim_check_threshold)
    plain, hour = "outbox_add('e', 'k', '1'", "schedule_in('1 h', 'e', 'k', '1'"
    past, future = (f"schedule_at('{year}-01-01', 'e', 'k', '1'" for year in (2020, 2090))
    cases = [(plain, plain, None), (hour, hour, None), (past, past, None), (future, future, None),
             (plain, "outbox_add('e', 'k', '2'", "another body"),
             (plain, hour, "another due time"), (hour, plain, "another due time"), (hour, future, "another due time"),
             (hour + ", via => 'ladder'", future + ", via => 'ladder'", "another due time")]
    for n, (first, second, expected) in enumerate(cases):
        said = warnings(offline, f"SELECT acemq.{first}, message_id => '{n}'), acemq.{second}, message_id => '{n}')")
        assert expected in said if expected else not said, (first, second, said)
    assert offline.value("SELECT count(*) FROM acemq.outbox") == len(cases)

    offline.sql("UPDATE acemq.outbox SET retired_at = now()")
    assert "is retired" in warnings(offline, f"SELECT acemq.{plain}, message_id => '0')")


@pytest.mark.parametrize("state", ["attempts = 0", "retired_at = now()"])
def test_a_used_id_for_another_destination_is_refused(offline, state):
    offline.sql(f"SELECT acemq.outbox_add('e', 'k', '1', message_id => 'm'); UPDATE acemq.outbox SET {state}")
    for second in ("outbox_add('f', 'k', '1', message_id => 'm')", "outbox_add('e', 'l', '1', message_id => 'm')",
                   "schedule_in('1 h', '', 'q', '1', message_id => 'm')",
                   "outbox_add_many('e', 'l', '{1,2}', message_ids => '{n,m}')",
                   """outbox_add_raw('e', 'l', '1', '{"message_id": "m"}')"""):
        with pytest.raises(psycopg2.errors.UniqueViolation, match='(?s)"message_id" .* destination: "m".*HINT'):
            offline.sql(f"SELECT acemq.{second}")
    assert offline.value("SELECT count(*) FROM acemq.outbox") == 1


def test_a_job_that_schedules_its_next_run_under_its_own_id_is_warned(offline):
    schedule = "SELECT acemq.schedule_in('200 ms', 'e', 'k', '1', message_id => 'job')"
    offline.sql(schedule)
    await_until(lambda: offline.value("SELECT coalesce(not_before < now(), true) FROM acemq.outbox"))
    assert "another due time" in warnings(offline, schedule)


def test_a_given_correlation_id_is_also_the_property(db):
    db.vhost.declare("q")
    for message_id, correlation_id in (("a", "c"), ("b", "b"), ("d", None), ("e", "x" * 256)):
        call(db, "outbox_add", "", "q", "1", message_id=message_id, correlation_id=correlation_id)
    assert [(m.properties.correlation_id, m.headers["x-acemq-correlation"]) for m in db.vhost.drain("q", 4, WAIT)] == [
        ("c", "c"), ("b", "b"), (None, "d"), (None, "x" * 256)]


def test_empty_headers_byte_order_marks_and_keywords(offline):
    for headers in ("[]", "null"):
        call(offline, "schedule_in", "1 h", "e", "k", "1", headers=headers, via="Ladder")
    assert offline.sql("SELECT headers IS NULL, ladder_due_at IS NOT NULL FROM acemq.outbox") == [(True, True)] * 2
    with pytest.raises(psycopg2.errors.InvalidParameterValue):
        call(offline, "outbox_add", "e", "k", "1", headers="[null]")
    with pytest.raises(psycopg2.errors.InvalidTextRepresentation, match="byte order mark"):
        call(offline, "outbox_add", "e", "k", "\ufeff{}")
    with role(offline, "Producer") as name:
        assert offline.value(f"SET ROLE {name}; SELECT acemq.outbox_add('e', 'k', '1', message_id => 'm')") == "m"


def test_a_uuid_key_is_its_text(offline):
    key = str(uuid.uuid4())
    with role(offline, "stores") as name:
        offline.sql(f"SET ROLE {name}")
        assert [offline.value(f"SELECT acemq.idempotency_{function}(%s::uuid)", (key.upper(),))
                for function in ("claim", "first_time", "forget", "confirmed", "first_time", "confirm", "confirmed")
                ] == ["claimed", False, True, False, True, True, True]
        offline.sql("PREPARE untyped AS SELECT acemq.idempotency_claim($1)")
        assert [offline.value("EXECUTE untyped(%s)", (k,)) for k in (key, "no uuid")] == ["duplicate", "claimed"]


def test_a_consumers_copy_is_neither_cancelled_nor_claimed(offline):
    offline.sql("INSERT INTO acemq.outbox (message_id, exchange, routing_key, body, properties, not_before)"
                r" VALUES ('m', '', 'q', '', '\x0000', NULL), ('m', '', 'q', '', '\x0000', now())")
    assert not call(offline, "outbox_cancel", "m")
    offline.sql("SELECT acemq.relay_pause(), acemq.outbox_add('', 'q', '1', message_id => 'own')")
    assert offline.sql("SELECT message_id FROM acemq.outbox_claim()") == [("own",)]
