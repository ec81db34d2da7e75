"""The examples of avro.md give the right result or an error, also for input that the page does not show."""

import pytest

from checks import await_until
from consuming import WAIT, call, publish_all
from pages import program

pytestmark = pytest.mark.extension_only("Avro")


def run(db, *words):
    """Run the blocks that have these words, each once."""
    for text in dict.fromkeys(program("avro.md", "sql", word) for word in words):
        db.sql(text)


@pytest.mark.parametrize("release", [pytest.param(1, marks=pytest.mark.long_only), 2])
def test_a_message_without_an_order_is_not_billed(db, release):
    run(db, "CREATE TABLE orders", "outbox_add", "FUNCTION bill(", *(["currency"] if release == 2 else []))
    call(db, "outbox_sweep", "1 min")
    call(db, "schema_register", "ping", "avro",
         '{"type": "record", "name": "Ping", "fields": [{"name": "id", "type": "long"}]}')
    order = bytes(call(db, "avro_encode", "order", '{"id": 1, "total": 19.9}', 1))
    bodies = {"unknown schema": b"\0\0\0\x27\x0f" + order[5:], "cut off": order[:-1], "unframed": order[5:],
              "empty": b"", "another event": bytes(call(db, "avro_encode", "ping", '{"id": 2}')), "repeated": order}
    publish_all(db, [(body, {"message_id": name, "content_type": "application/vnd.acemq.avro"})
                     for name, body in bodies.items()], "billing")
    settled = "SELECT (SELECT count(*) FROM invoices) + (SELECT count(*) FROM acemq.dead_letters)"
    await_until(lambda: db.value(settled) == 1 + len(bodies), WAIT)
    assert db.sql("SELECT i::text FROM invoices i") == [("(1,19.90,EUR)" if release == 2 else "(1,19.90)",)]


@pytest.mark.long_only
def test_the_sender_keeps_its_version_and_sends_only_the_new_row(db):
    call(db, "relay_pause")
    run(db, "CREATE TABLE orders", "outbox_add", "FUNCTION bill(", "currency")
    db.sql(program("avro.md", "sql", "outbox_add").replace("(1, 19.90)", "(2, 5)"))
    assert db.sql("SELECT acemq.avro_decode(body) FROM acemq.outbox ORDER BY id") == [
        ({"id": 1, "total": 19.9},), ({"id": 2, "total": 5},)]
    assert db.sql("SELECT ordering_key FROM acemq.outbox ORDER BY id") == [("order-1",), ("order-2",)]


@pytest.mark.long_only
def test_the_schema_of_an_old_java_class_becomes_the_newest_unless_its_version_is_stated(offline):
    """A generated class has its schema without white space."""
    run(offline, "CREATE TABLE orders", "FUNCTION bill(", "currency")
    of_class = "".join(offline.value("SELECT definition FROM acemq.schema_registry WHERE schema_version = 1").split())
    newest = "SELECT schema_version, definition ~ 'currency' FROM acemq.schema_latest('order')"
    call(offline, "schema_register_as", "order", 1, "avro", of_class)
    assert offline.sql(newest) == [(2, True)]
    call(offline, "schema_register", "order", "avro", of_class)
    assert offline.sql(newest) == [(3, False)]


@pytest.mark.long_only
@pytest.mark.parametrize("aliases", ["[]", '["shop.Status"]'])
def test_a_moved_type_is_accepted_with_or_without_an_alias(offline, aliases):
    enum = '{"type": "enum", "name": "%s.Status", "aliases": %s, "symbols": ["PAID"]}'
    call(offline, "schema_set_compatibility", "status", "full")
    call(offline, "schema_register_as", "status", 1, "avro", enum % ("shop", "[]"))
    call(offline, "schema_register_as", "status", 2, "avro", enum % ("sales", aliases))
    assert call(offline, "avro_decode", call(offline, "avro_encode", "status", '"PAID"', 1), "status", 2) == "PAID"
