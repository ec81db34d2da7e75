"""acemq.outbox_add_raw(): the caller's properties, no envelope, and the guarantees of outbox_add()."""

import gzip
import json

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, call, consume, publish, role
from failures import error_of
from manual import code_block
from wire import properties_set

PROPERTIES = {"content_type": "text/plain", "content_encoding": "gzip", "delivery_mode": 1, "priority": 7,
              "correlation_id": "größe", "reply_to": "answers", "expiration": "600000", "message_id": "m1",
              "timestamp": 1700000000, "type": "order", "app_id": "shop"}


def add(db, properties=None, exchange="", key="q", body=b"\0\xff", **options):
    return call(db, "outbox_add_raw", exchange, key, body, json.dumps(properties), **options)


def test_only_what_the_caller_gives_is_on_the_wire(db):
    db.vhost.declare("q")
    db.configure(claim_check_threshold=0)
    with role(db, "producer") as name:
        db.sql(f"SET ROLE {name}; COMMIT; BEGIN; SELECT acemq.outbox_add_raw('', 'q', 'undone'); ROLLBACK")
        generated = add(db)
        assert add(db, PROPERTIES, headers='{"n": 1}') == "m1"
        add(db, PROPERTIES | {"message_id": 7, "expiration": 600000, "priority": "7"})
        add(db, {"message_id": None, "delivery_mode": None})
    messages = db.vhost.drain("q", 4, WAIT)
    assert [properties_set(m.properties) for m in messages] == [
        {"message_id": generated, "delivery_mode": 2}, PROPERTIES, PROPERTIES | {"message_id": "7"}, {}]
    assert [m.properties.headers for m in messages] == [None, {"n": 1}, None, None]
    assert {m.body for m in messages} == {b"\0\xff"}


def test_a_handler_forwards_a_message_unchanged(db):
    db.vhost.declare("out")
    consume(db, "PERFORM acemq.outbox_add_raw('', 'out', m.body, m.properties, m.headers);")
    properties = PROPERTIES | {"content_encoding": "utf-8"}
    publish(db, b"text", headers={"a": "b"}, **properties)
    message = db.vhost.get("out", WAIT)
    assert (message.body, properties_set(message.properties), dict(message.headers)) == (
        b"text", properties, {"a": "b"})


def test_the_manuals_handler_forwards_type_and_version(db):
    db.vhost.declare("out", "archive")
    db.sql(code_block("outbox/sending.md", "sql", "Forward a message"))
    consume(db, "PERFORM public.forward(m);")
    headers = {"x-acemq-type": "paid", "x-acemq-version": 2, "acemq-oldest-reader": 2}
    publish(db, b'{"euros":1.50}', headers=headers, content_type="application/json")
    publish(db, gzip.compress(b'{"euros":2.50}'), headers=headers, content_encoding="gzip")
    publish(db, b"\0\xff", headers=headers, content_type="image/png")
    messages = db.vhost.drain("out", 3, WAIT)
    assert {m.body: m.properties.content_type for m in messages} == {
        b'{"euros":1.50}': "application/json", b'{"euros": 2.50}': "application/json", b"\0\xff": "image/png"}
    assert all(headers.items() <= dict(m.headers).items() for m in messages)


def test_it_is_added_once_waits_and_can_be_cancelled(db):
    later = db.value("SELECT now() + '1 h'")
    ids = [add(db, properties, not_before=later) for properties in (None, PROPERTIES, PROPERTIES)]
    assert db.value("SELECT count(*) FROM acemq.outbox_pending") == 2
    assert call(db, "outbox_sweep", "60 s") == 0
    assert [call(db, "outbox_cancel", message_id) for message_id in ids] == [True, True, False]


def test_it_holds_the_lane_of_its_exchange_until_it_is_retired(db):
    db.configure(max_attempts=2)
    db.vhost.declare("q", "shop", "good")
    failing = add(db, exchange="shop", key="typo")
    await_until(lambda: db.status()["failed"], WAIT)
    add(db, exchange="shop", key="good", body=b"1")
    call(db, "outbox_add", "shop", "good", "2")
    add(db, exchange="shop", key="good", body=b"3")
    assert [m.body for m in db.vhost.drain("q", 3, WAIT)] == [b"1", b"2", b"3"]
    assert db.sql("SELECT message_id FROM acemq.outbox_retired") == [(failing,)]
    db.vhost.declare("q", "shop", "typo")
    assert call(db, "outbox_release", failing)
    assert db.vhost.get("q", WAIT).properties.message_id == failing

    add(db, {"user_id": "another"})
    assert "user_id" in await_until(lambda: db.sql("SELECT last_error FROM acemq.outbox_retired"), WAIT)[0][0]


@pytest.mark.long_only
def test_bad_input_fails_at_the_call(db):
    def refused(code, name, *properties, **options):
        error = error_of(add, db, *properties, **options)
        assert error.pgcode == code and f'"{name}"' in error.diag.message_primary

    for name, value in [("content-type", "a"), ("headers", {}), ("type", True), ("priority", 256), ("priority", -1),
                        ("delivery_mode", 3), ("expiration", "1 s"), ("expiration", ""), ("expiration", 2 ** 32),
                        ("timestamp", 1.5), ("timestamp", 10 ** 30), ("message_id", ""),
                        ("reply_to", "amq.rabbitmq.reply-to")]:
        refused("22023", name, {name: value})
    refused("22001", "app_id", {"app_id": "ä" * 128})
    refused("22023", "properties", [1])
    refused("22023", "exchange", key="")
    refused("22004", "body", body=None)
    refused("22023", "CC", headers='{"CC": "q"}')
    refused("54000", "headers", headers=json.dumps({"a": "x" * 200000}))
    refused("22008", "not_before", not_before="infinity")
    db.configure(claim_check_threshold=0)
    limit = db.value("SELECT max_body_size FROM acemq.settings" if db.is_plain else
                     "SELECT pg_size_bytes(current_setting('acemq.max_body_size'))")
    refused("54000", "body", body=bytes(limit + 1))
    assert db.sql("SELECT FROM acemq.outbox") == []


def test_the_manuals_handler_derives_the_id_and_passes_the_key_on(db):
    """The handler runs twice for each message, as after a restore.  Other publishers' ids and keys can be long."""
    def forwarded():
        for message_id, key in ("m1", "order-1"), ("m2", None), ("m" * 255, "k" * 300), (None, None):
            publish(db, b"1", message_id=message_id, headers={"ordering-key": key} if key else {})
        messages = db.vhost.drain("out", 4, WAIT)
        await_empty_outbox(db)
        return {m.properties.message_id: m.headers.get("ordering-key") for m in messages}

    db.vhost.declare("out", "archive")
    db.sql(code_block("outbox/sending.md", "sql", "Forward a message"))
    db.sql("""CREATE TABLE lanes (key text);
              CREATE FUNCTION note_lane() RETURNS trigger LANGUAGE plpgsql
              AS 'BEGIN INSERT INTO public.lanes VALUES (NEW.ordering_key); RETURN NULL; END';
              CREATE TRIGGER note AFTER INSERT ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION note_lane();
              GRANT INSERT ON lanes TO PUBLIC""")
    consume(db, "PERFORM public.forward(m);", idempotency_key="none")
    repeated = dict(forwarded().items() & forwarded().items())
    assert len(repeated) == 3 and (repeated["forwarded-m1"], repeated["forwarded-m2"]) == ("order-1", None)
    assert {key for (key,) in db.sql("TABLE lanes")} == set(repeated.values())
