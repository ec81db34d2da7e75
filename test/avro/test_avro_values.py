"""If avro_encode() accepts a value and a level accepts a change, then the reader gets that value."""

import json
from decimal import Decimal

import pytest

from avro_support import Schema, array, logical, raises, record, varint

DECIMAL = logical("bytes", "decimal", precision=10, scale=2)
BIG_DECIMAL = logical("bytes", "big-decimal")
MILLIS, NANOS = logical("long", "timestamp-millis"), logical("long", "timestamp-nanos")
UUID = logical("string", "uuid")
FIXED = {"type": "fixed", "name": "F", "size": 16}
FIXED_UUID, FIXED_DECIMAL = FIXED | {"logicalType": "uuid"}, DECIMAL | FIXED
PLACED, CANCELLED = record("shop.Placed", id="long"), record("shop.Cancelled", id="long")
ORDER_CREATED, USER_CREATED = record("order.Created", total=("int", 0)), record("user.Created", age="int")


def at_level(database, schema, level):
    registered = Schema(database, schema)
    database.sql("SELECT acemq.schema_set_compatibility(%s, %s)", (registered.subject, level))
    return registered


def fields(**aliases):
    """A record of ints with the default 0, each with the given aliases."""
    return record() | {"fields": [{"name": name, "type": "int", "default": 0, "aliases": list(names)}
                                  for name, names in aliases.items()]}


@pytest.mark.long_only(except_every=13)
@pytest.mark.parametrize("union, data, value", [
    ([PLACED, CANCELLED], b"\x02\x0e", {"@type": "shop.Cancelled", "id": 7}),
    ([PLACED, CANCELLED], b"\x00\x0e", {"id": 7}),
    (["null", CANCELLED], b"\x02\x0e", {"id": 7}),
    ([record("A", id="string"), CANCELLED], b"\x02\x0e", {"id": 7}),
    ([record("A", id="long", more=("int", 0)), CANCELLED], b"\x02\x0e", {"id": 7}),
    ([record("A", id="int"), CANCELLED], b"\x02" + varint(2 ** 40), {"id": 2 ** 40}),
    ([record("A", id="int"), CANCELLED], b"\x02\x0e", {"@type": "shop.Cancelled", "id": 7}),
    ([{"type": "map", "values": "long"}, CANCELLED], b"\x02\x0e", {"@type": "shop.Cancelled", "id": 7}),
    ([record("A"), record("B")], b"\x02", {"@type": "B"}),
    ([record("A", x="float"), record("B", x="double")], b"\x00\x85\xeb\x9f\x41", {"@type": "A", "x": Decimal("19.99")}),
    ([record("A", e=[PLACED]), record("B", e=["shop.Placed", CANCELLED])], b"\x02\x02\x0e",
     {"e": {"@type": "shop.Cancelled", "id": 7}}),
    ([record("A", **{"@type": "string"}), record("B")], b"\x00\x02B", {"@type": "B"}),
    ([PLACED, {"type": "map", "values": "string"}], b"\x02\x02\x0a@type\x02x\x00", {"@type": "x"}),
])
def test_a_record_is_named_only_where_it_would_be_taken_for_another(database, union, data, value):
    schema = Schema(database, union)
    assert schema.decode(data) == value
    assert schema.encode(value) == data


def test_the_key_that_names_a_record(database):
    events = Schema(database, ["null", PLACED, CANCELLED, ORDER_CREATED, USER_CREATED])
    assert events.encode({"@type": "Cancelled", "id": 7}) == b"\x04\x0e"
    assert events.encode({"@type": "shop.Placed", "id": 7}) == b"\x02\x0e"
    assert Schema(database, ["null", PLACED]).encode({"@type": "Placed", "id": 7}) == b"\x02\x0e"
    for name in ("Shipped", "Created", "null", 1, None):
        with raises("22023", '$."@type": it must name exactly one record'):
            events.encode({"@type": name, "id": 7})
    with raises("22023", "$.id: the record has no such field"):
        events.encode({"@type": "user.Created", "id": 7})
    with raises("22023", "no such field"):
        Schema(database, PLACED).encode({"@type": "Placed", "id": 7})
    assert Schema(database, CANCELLED).decode(b"\x0e", events) == {"@type": "shop.Cancelled", "id": 7}


def event(name, **more):
    return record(f"shop.{name}", **{"id": "long"} | more)


def kind(symbol):
    return {"type": "enum", "name": symbol, "symbols": [symbol]}


EUR = ("string", "EUR")


@pytest.mark.parametrize("old, new", [
    ([PLACED, CANCELLED], [event("Placed", cur=EUR), CANCELLED]), ([PLACED, CANCELLED], [CANCELLED, PLACED]),
    ([PLACED, event("Cancelled", cur=EUR)], [event("Placed", cur=EUR), event("Cancelled", cur=EUR)]),
    ([event("Placed", id="int"), CANCELLED], [PLACED, CANCELLED]), (CANCELLED, [PLACED, CANCELLED]),
    ([event("Placed", cur=EUR)], [event("Placed", cur=EUR), CANCELLED])])
def test_a_value_cannot_become_another_record(database, old, new):
    with raises("AQ009", "could be taken for"):
        Schema(database, new, at_level(database, old, "backward").subject)
    with raises("AQ009", "could be taken for"):
        Schema(database, old, at_level(database, new, "forward").subject)


@pytest.mark.parametrize("old, new", [
    ([PLACED, CANCELLED], [PLACED, CANCELLED, event("Shipped")]),
    ([PLACED, CANCELLED], [PLACED, event("Cancelled", cur=EUR)]),
    ([PLACED, CANCELLED], [event("Placed", cur=EUR), event("Cancelled", cur=EUR)]),
    ([event("Placed", cur=EUR), CANCELLED], [event("Placed", cur=EUR, tax=EUR), CANCELLED]),
    ([event("Placed", total="int"), CANCELLED], [CANCELLED, event("Placed", total="int", cur=EUR)]),
    ([event("A", k=kind("X")), event("B", k=kind("Y"))], [event("B", k=kind("Y"), cur=EUR), event("A", k=kind("X"))]),
    ([event("A", o=PLACED), event("B", o="Placed")], [event("A", o=event("Placed", cur=EUR)), event("B", o="Placed")]),
    ([event("A", o=["null", "A"]), event("B", o="null")], [event("A", o=["null", "A"]), event("B", o="null"), "int"])])
def test_changes_that_keep_the_record(database, old, new):
    assert Schema(database, old).check(new, "backward") == []


@pytest.mark.parametrize("old, new", [
    ("string", DECIMAL), ("bytes", DECIMAL), (UUID, DECIMAL), (DECIMAL, BIG_DECIMAL), ("string", BIG_DECIMAL),
    (DECIMAL, DECIMAL | {"scale": 3}), (DECIMAL, DECIMAL | {"precision": 1001}),
    (DECIMAL | {"precision": 2000}, DECIMAL | {"precision": 2000, "scale": 3}),
    (MILLIS, NANOS), (NANOS, logical("long", "local-timestamp-nanos")), ("long", MILLIS), ("long", NANOS),
    (logical("int", "date"), "long"), (MILLIS, "double"), (FIXED, FIXED_DECIMAL), (FIXED_UUID, FIXED_DECIMAL),
    (["null", "string"], ["null", DECIMAL]), (array("string"), array(DECIMAL)),
], ids=str)
def test_bytes_cannot_get_another_meaning(database, old, new):
    for level in ("backward", "forward"):
        with raises("AQ009", "cannot be read as"):
            Schema(database, new, at_level(database, old, level).subject)


@pytest.mark.parametrize("old, new", [
    ("int", "float"), ("long", "float"), ("long", "double"), ("bytes", "string"), ("string", UUID),
    ("int", [MILLIS, "double"]), (DECIMAL, DECIMAL | {"precision": 9})], ids=str)
def test_a_reader_that_cannot_hold_every_value_is_refused(database, old, new):
    with raises("AQ009", "cannot be read as"):
        Schema(database, new, at_level(database, old, "backward").subject)


@pytest.mark.parametrize("old, new, value", [
    (DECIMAL, DECIMAL | {"precision": 12}, Decimal("19.90")), ("float", "double", Decimal("19.99")),
    (FIXED_DECIMAL, FIXED_DECIMAL | {"precision": 38}, Decimal("-0.65")), ("int", "double", 2 ** 31 - 1),
    ("long", ["double", "long"], 2 ** 53 + 1), (UUID, "string", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    (NANOS, ["null", NANOS], 1), ("string", [DECIMAL, "string"], "19.90")], ids=str)
def test_changes_that_keep_the_value(database, old, new, value):
    old = at_level(database, old, "backward")
    data = old.encode(value)
    assert old.decode(data, Schema(database, new, old.subject)) == value


@pytest.mark.parametrize("old, new, value", [
    ("string", DECIMAL, "19.90"), (DECIMAL, "string", Decimal("0.65")), (NANOS, MILLIS, 1),
    ([ORDER_CREATED, USER_CREATED], [ORDER_CREATED], {"age": 5})], ids=str)
def test_without_a_level_the_body_stays_readable_but_is_not_misread(database, old, new, value):
    old = Schema(database, old)
    data = old.encode(value)
    assert old.decode(data) == value
    with raises("AQ009", "could not resolve"):
        old.decode(data, Schema(database, new))


@pytest.mark.parametrize("kind, default, problem", [
    (DECIMAL, "0.00", "looks like text"), (DECIMAL, "AA==", "looks like text"), (DECIMAL, "0", "looks like text"),
    (DECIMAL, "\\u0000", "looks like text"), (["null", DECIMAL], "0.00", "looks like text"),
    ([DECIMAL, "string"], "0.00", "looks like text"), (array(DECIMAL), ["-1"], "looks like text"),
    (DECIMAL, "", "it is empty"), (DECIMAL, 0, "not the bytes"), (FIXED_DECIMAL, "0.00", "not the bytes"),
    (DECIMAL, "\x02\x54\x0b\xe4\x00", "beyond the precision")], ids=str)
def test_a_decimals_default_must_be_bytes(database, kind, default, problem):
    subject = at_level(database, record(), "full").subject
    with raises("AQ009", problem) as caught:
        Schema(database, record(price=(kind, default)), subject)
    assert r'"\u0000" is zero' in caught.value.diag.message_hint


def test_an_empty_default_without_a_level_is_sent_as_one_zero_byte(database):
    assert Schema(database, record(price=(DECIMAL, ""))).encode({}) == b"\x02\x00"


@pytest.mark.parametrize("kind, default", [
    (DECIMAL, "0.00"), (DECIMAL, "0"), (DECIMAL, "AA=="), ([DECIMAL, "null"], "0.00"),
    (array(DECIMAL), ["-1"])], ids=str)
def test_a_default_that_looks_like_text_is_never_used(database, kind, default):
    """Without a level it can be registered, and the bodies of that version must open."""
    new = Schema(database, record(price=(kind, default)))
    value = {"price": [1] if isinstance(default, list) else 1}
    assert new.decode(new.encode(value)) == value
    with raises("AQ009", "looks like text"):
        new.encode({})
    with raises("AQ009", "looks like text"):
        Schema(database, record()).decode(b"", new)


def test_a_bad_default_that_was_registered_without_a_level(database):
    old = Schema(database, record(price=(DECIMAL, "AA=="), tax=(DECIMAL | {"precision": 4}, "\x7f\xff")))
    assert old.decode(old.encode({"price": 1, "tax": 2})) == {"price": 1, "tax": 2}
    with raises("AQ009", "beyond the precision"):
        old.encode({"price": 1})
    assert [path for _, path, _ in old.check(record(), "forward")] == ["$.price", "$.tax"]


@pytest.mark.parametrize("kind, default, value", [
    (DECIMAL, "\0", 0), (DECIMAL, "\x07\xc6", Decimal("19.90")), (DECIMAL, "d", 1), (DECIMAL, "\0002", Decimal("0.5")),
    (DECIMAL, "\x02\x54\x0b\xe3\xff", Decimal("99999999.99")),
    (["string", "null"], None, None), (["null", "int", "string"], "none", "none"),
    (["null", array(["int", "null"])], [None], [None])], ids=ascii)
def test_defaults_that_a_level_accepts(database, kind, default, value):
    old = at_level(database, record(), "full")
    new = Schema(database, record(a=(kind, default)), old.subject)
    assert old.decode(b"", new) == new.decode(new.encode({})) == {"a": value}


@pytest.mark.parametrize("others", [[ORDER_CREATED], [record("user.Created", total=("int", 0))]])
def test_a_renamed_record_is_found_by_its_alias(database, others):
    old = at_level(database, [ORDER_CREATED, USER_CREATED] if ORDER_CREATED in others else [USER_CREATED], "backward")
    data = old.encode({"age": 5})
    renamed = [*others, record("user.Joined", age="int") | {"aliases": ["Created"]}]
    new = Schema(database, renamed, old.subject)
    assert old.decode(data, new) == {"age": 5}
    data = new.encode({"total": 3})
    assert new.decode(data, Schema(database, renamed + ["null"], old.subject)) == {"total": 3}


@pytest.mark.parametrize("old, new, sent, read", [
    (fields(a=""), fields(a="", b="a"), {"a": 1}, {"a": 0, "b": 1}),
    (fields(a="", b=""), fields(b="a", c="b"), {"a": 1, "b": 2}, {"b": 1, "c": 2}),
    (fields(a="", b=""), fields(a="b", b="a"), {"a": 1, "b": 2}, {"a": 2, "b": 1}),
    (fields(a="", b=""), fields(b="a"), {"a": 1, "b": 2}, {"b": 2}),
    (fields(a="", b=""), fields(a="", b="a"), {"a": 1, "b": 2}, {"a": 1, "b": 2}),
    (fields(a="b", b="a"), fields(a="b", b="a", c=""), {"a": 1, "b": 2}, {"a": 1, "b": 2, "c": 0}),
    (fields(b="a", c="b"), fields(b="a", c="b", d=""), {"b": 1, "c": 2}, {"b": 1, "c": 2, "d": 0}),
], ids=lambda value: json.dumps([[field["name"], *field["aliases"]] for field in value.get("fields", [])]))
def test_a_renamed_field_is_found_by_its_alias(database, old, new, sent, read):
    old = at_level(database, old, "backward")
    data = old.encode(sent)
    assert old.decode(data, Schema(database, new, old.subject)) == read


@pytest.mark.parametrize("new", [fields(b="a"), fields(a="", b="a")], ids=["renamed", "name reused"])
def test_an_old_reader_must_not_miss_a_renamed_field(database, new):
    assert Schema(database, fields(a="")).check(new, "full") == [
        (1, "$.a", 'old reader, new data: the field is written as "b", which the reader does not know')]
