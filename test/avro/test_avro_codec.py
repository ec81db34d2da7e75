"""avro_encode() and avro_decode(): the form of the JSON, resolution, bad input and limits."""

import json
import random
from decimal import Decimal

import psycopg2.errors
import pytest

from avro_support import Schema, array, logical, raises, record, varint

DATE = logical("int", "date")
MILLIS = logical("long", "timestamp-millis")
MICROS = logical("long", "timestamp-micros")
LOCAL = logical("long", "local-timestamp-micros")
MONEY = logical("bytes", "decimal", precision=6, scale=2)
UUID = logical("string", "uuid")
DURATION = logical("fixed", "duration", size=12) | {"name": "D"}
COLOUR = {"type": "enum", "name": "Colour", "symbols": ["RED", "GREEN"]}
MAP = {"type": "map", "values": "int"}
LIST = record("List", next=["null", "List"])


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("settings", [
    "SET TimeZone = UTC",
    "SET DateStyle = 'German'; SET TimeZone = 'Europe/Amsterdam'; SET bytea_output = escape; SET search_path = ''",
    "SET DateStyle = 'SQL, MDY'; SET TimeZone = 'America/St_Johns'; SET IntervalStyle = sql_standard",
    "SET IntervalStyle = iso_8601; SET extra_float_digits = -5",
    "SET IntervalStyle = postgres_verbose"])
def test_a_row_comes_back_under_any_settings(database, settings):
    schema = Schema(database, record(n="long", f="float", d="double", m=MONEY, b="bytes", u=UUID, day=DATE,
                                     t=logical("long", "time-micros"), at=MICROS, local=LOCAL, i=DURATION,
                                     tags=["null", array("string")]))
    cursor = database.connect(autocommit=True).cursor()
    cursor.execute(r"""
        CREATE TEMPORARY TABLE r (n int8, f float4, d float8, m numeric(6, 2), b bytea, u uuid, day date, t time,
                                  at timestamptz, local timestamp, i interval, tags text[]);
        INSERT INTO r VALUES
            (-9223372036854775808, 0.1, 1e300, -12.50, '\x5c7800ff41', gen_random_uuid(), '2024-02-03', '23:59:59.9999',
             '2024-02-03 04:05:06.7+01', '1969-12-31 23:59:59.5', '14 mons 3 days 100:00:00.25', '{é,""}'),
            (0, 'NaN', '-Infinity', 0, '', gen_random_uuid(), '0044-03-15 BC', '00:00',
             '0001-02-29 12:00+00 BC', '12345-01-01', '0', NULL);
        SET TimeZone = UTC;
        SELECT to_jsonb(r)::text, true FROM r""")
    expected = cursor.fetchall()
    cursor.execute(settings)
    cursor.execute("SELECT j::text, jsonb_populate_record(NULL::r, j) = r"
                   " FROM r, acemq.avro_decode(acemq.avro_encode(%s, to_jsonb(r))) j", (schema.subject,))
    assert cursor.fetchall() == expected


def test_decimals_of_any_length(database):
    generator = random.Random(1)
    for precision, scale in ((1, 0), (3, 3), (19, 4), (38, 10), (1000, 0), (1000, 1000)):
        schema = Schema(database, logical("bytes", "decimal", precision=precision, scale=scale))
        top = 10 ** precision
        for size in (0, 1, 127, 128, 129, 256, 2 ** 63, top - 1, generator.randrange(top)):
            for number in (size % top, -(size % top)):
                data = number.to_bytes(max(number, ~number).bit_length() // 8 + 1, "big", signed=True)
                value = Decimal(f"{number}e-{scale}")
                assert schema.encode(value) == varint(len(data)) + data
                assert schema.decode(varint(len(data)) + data) == value


@pytest.mark.parametrize("schema, value, decoded", [
    (MILLIS, "1969-12-31T23:59:59.9999Z", "1969-12-31T23:59:59.999+00:00"),
    (MILLIS, "2024-01-01 05:30+0530", "2024-01-01T00:00:00+00:00"),
    (MILLIS, "2024-01-01T00:00:00", "2024-01-01T00:00:00+00:00"),
    (MILLIS, 1500, "1970-01-01T00:00:01.5+00:00"),
    (MILLIS, 2 ** 63 - 1, 2 ** 63 - 1),
    (DURATION, "\\x" + "ff" * 12, "\\x" + "ff" * 12),
    (UUID, "A0EEBC999C0B4EF8BB6D6BB9BD380A11", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    ("int", Decimal("7.00"), 7),
    (logical("bytes", "decimal", precision=1, scale=2), "\\x01", "\\x01"),
    (logical("long", "unheard-of"), 5, 5),
    (record("my-service.R", **{"a-b": ("int", "no int")}), {"a-b": 1}, {"a-b": 1}),
])
def test_other_forms(database, schema, value, decoded):
    schema = Schema(database, schema)
    assert schema.decode(schema.encode(value)) == decoded


@pytest.mark.parametrize("union, value, branch", [
    (["int", "long"], 1, 0), (["int", "long"], 2 ** 31, 1), (["double", "long"], 2 ** 53 + 1, 1),
    (["float", "double"], 0.5, 0), (["float", "double"], 0.123456789012, 1), (["int", "float"], 0.123456789012, 1),
    (["float", "double"], Decimal("0." + "3" * 20), 1),
    (["bytes", "string"], "text", 1), (["bytes", "string"], "\\x00", 0), ([COLOUR, "string"], "BLUE", 1),
    ([DATE, "long"], 5, 1), ([DATE, MICROS], "2024-01-01T10:00:00Z", 1), ([DURATION, "string"], "5", 1),
    ([record("A", x="int", y=("int", 0)), record("B", x="int")], {"x": 1}, 1),
    ([record("A", x="int"), MAP], {"x": 1, "y": 2}, 1),
    (["null", "float", "double"], 19.99, 2), (["float", "double"], 10 ** 30, 1), (["float", "long"], 3 * 10 ** 10, 1),
    (["double", "long"], 1234567890123456800, 1), (["double", "long"], 2 ** 60, 1), (["double", "long"], 10 ** 18, 0),
    (["float", MONEY], 19.99, 1), (["double", MONEY], 19.99, 0), ([MONEY, "double"], 0.001, 1),
    ([logical("int", "time-millis"), logical("long", "time-micros")], "09:30:00.000001", 1),
    ([MILLIS, "string"], "2024-01-01T00:00:00.0001+00:00", 1), ([MILLIS, "string"], "2024-01-01T00:00:00.1000-05", 0),
    ([MICROS, "string"], "2024-01-01T00:00:00.0000001Z", 1), ([MICROS, "string"], "2024-01-01T00:00:00", 1),
    (["bytes", MILLIS], "2024-01-01T00:00:00.0001Z", 1), (["bytes", "string"], "\\xAB", 1),
    (["bytes", UUID], "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", 1),
    ([record("A", x=UUID), record("B", x="string")], {"x": "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"}, 1),
    ([record("A", x=MICROS), record("B", x=LOCAL)], {"x": "2024-01-01T00:00:00"}, 1),
    ([record("A", x=array("float")), record("B", x=array("double"))], {"x": [0.5, 19.99]}, 1),
    ([record("A", x="float"), record("B", x="double", y=("int", 0))], {"x": 0.123456789012}, 1),
    ([record("A", x="float", y=("int", 0)), record("B", x="float")], {"x": 19.99}, 1),
])
def test_the_branch_that_keeps_the_value_is_chosen(database, union, value, branch):
    assert Schema(database, union).encode(value)[:1] == varint(branch)


def test_defaults_fill_values_and_old_data_alike(database):
    new = Schema(database, record(
        b=("bytes", "\0\xff\\u0000"), m=(MONEY, "\x04\xd2"), s=("string", "é\\€"), day=(DATE, 1), c=(COLOUR, "GREEN"),
        u=(["null", "int"], None), r=(record("S", x=("int", 1), y=MAP), {"y": {"\\é": 2}})))
    expected = {"b": "\\x00ff" + b"\\u0000".hex(), "m": Decimal("12.34"), "s": "é\\€", "day": "1970-01-02",
                "c": "GREEN",
                "u": None, "r": {"x": 1, "y": {"\\é": 2}}}
    assert new.decode(new.encode({})) == expected
    assert Schema(database, record()).decode(b"", new) == expected


@pytest.mark.parametrize("schema, value, message", [
    (record(lines=array(record("L", n="int"))), {"lines": [{"n": 1}, {"n": "2"}]}, "$.lines[1].n: this string"),
    (record(a="int"), {"a": 1, 'b"\n': 2}, '$."b\\"\\n": the record has no such field'),
    (record(a=["null", "int"]), {}, "$.a: the field is missing"),
    (record(a=("int", 1)), {"a": None}, "$.a: this null"),
    ([record("A", a="int"), record("B", b="int")], {"b": True}, "$.b: this boolean"),
    (["null", "int"], [], "[null, int]"), ([], None, "[]"), ("int", 2 ** 31, "int"), ("long", 2 ** 63, "long"),
    ("long", 1.5, "long"), ("float", 1e39, "float"), ("double", "1", "double"), ("bytes", "\\x0", "bytes"),
    (MONEY, 0.001, "decimal(6,2)"), (MONEY, 10000, "decimal(6,2)"), (COLOUR, "red", "Colour"), (UUID, "x", "uuid"),
    ({"type": "fixed", "name": "F", "size": 2}, "\\x00", "2 bytes"), (DURATION, "-1 day", "negative"),
    (DATE, "01/02/2024", "YYYY"), (DATE, "2023-02-29", "YYYY"), (DATE, "infinity", "YYYY"), (MICROS, "now", "YYYY"),
    (MICROS, "2024-01-01T00:00:00 CET", "YYYY"), (LOCAL, "2024-01-01T00:00:00+01:00", "without an offset"),
])
def test_a_value_that_does_not_fit(database, schema, value, message):
    with raises("22023", message):
        Schema(database, schema).encode(value)


@pytest.mark.parametrize("schema, data, message", [
    (array("null"), varint(2 ** 60) + b"\0", "claims more items"),
    (array("int"), varint(-2 ** 63), "claims more items"),
    (MAP, varint(2 ** 60) + b"\0", "claims more items"), (array("int"), b"\x01\x04\x02\x00", "another size"),
    ("bytes", varint(2 ** 60), "ends too early"), ("string", b"\x01", "negative"), ("string", b"\x02\xff", "UTF-8"),
    ("int", varint(2 ** 31), "32 bits"), ("long", b"\xff" * 10, "64 bits"), ("boolean", b"\x02", "boolean"),
    (COLOUR, b"\x04", "no index 2"), (["null"], b"\x01", "no index -1"), ("int", b"\0\0", "trailing"),
    (record(a="int", b="double"), bytes(8), "$.b"), (MONEY, varint(500) + b"\1" * 500, "too long"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_damaged_data(database, schema, data, message):
    with raises("22P03", message):
        Schema(database, schema).decode(data)


def test_blocks_and_repeated_keys(database):
    assert Schema(database, array("int")).decode(b"\x03\x04\x02\x04" + varint(40) + bytes(41)) == [1, 2] + [0] * 40
    assert Schema(database, MAP).decode(b"\x04\x02b\x02\x02a\x04" b"\x02\x02b\x06\x00") == {"a": 2, "b": 3}


@pytest.mark.parametrize("writer, data, reader, value", [
    ("string", b"\x02\0", "bytes", "\\x00"), ("bytes", b"\x02a", "string", "a"),
    ("long", varint(2 ** 24 + 1), "float", 2 ** 24), ("long", varint(2 ** 24 + 1), ["float", "long"], 2 ** 24 + 1),
    (MILLIS, varint(1000), MICROS, "1970-01-01T00:00:01+00:00"), (DATE, b"\x02", "long", 1),
    (COLOUR, b"\x02", COLOUR | {"symbols": ["OTHER", "RED"], "default": "OTHER"}, "OTHER"),
    (record(gone="string", a="int"), b"\x02\0\x02", record("moved.R", a="int"), {"a": 1}),
    (record("n.Old", a="int"), b"\x02",
     record("n.New") | {"aliases": ["Old"], "fields": [{"name": "b", "type": "long", "aliases": ["a"]}]}, {"b": 1}),
])
def test_resolution(database, writer, data, reader, value):
    assert Schema(database, writer).decode(data, Schema(database, reader)) == value


@pytest.mark.parametrize("writer, reader", [
    ("long", "int"), (["null", "int"], "int"), (COLOUR, COLOUR | {"symbols": ["GREEN"]}), (MONEY, MONEY | {"scale": 3}),
    (record(a="int"), record(b="int")), (record("A", a="int"), record("B", a="int"))])
def test_what_cannot_be_resolved_is_also_incompatible(database, writer, reader):
    writer = Schema(database, writer)
    assert len(writer.check(reader, "backward")) == 1
    with raises("AQ009", "could not resolve"):
        writer.decode(b"\0", Schema(database, reader))


def doubling(levels):
    """A record of 2 ** levels empty records, which take no bytes."""
    return record("T0") if levels == 0 else record(f"T{levels}", a=(doubling(levels - 1), {}), b=(f"T{levels - 1}", {}))


def test_limits(database):
    with raises("54000", "nesting"):
        Schema(database, LIST).decode(b"\x02" * 100_000)
    with raises("54000", "nesting"):
        Schema(database, record(again=("R", {}))).encode({})
    nulls = Schema(database, array("null"))
    assert len(nulls.decode(nulls.encode([None] * 100_000))) == 100_000
    with raises("54000", "take no bytes"):
        nulls.encode([None] * 100_001)
    with raises("54000", "take no bytes"):
        nulls.decode(varint(100_000) + b"\x02\0")
    with raises("22P05", "U+0000"):
        Schema(database, "string").decode(b"\x02\0")


def test_size_and_work_are_bounded(database, request):
    request.addfinalizer(database.close)
    database.sql("SET acemq.max_body_size = '64kB'")
    huge, text = Schema(database, doubling(60)), Schema(database, "string")
    assert len(text.decode(text.encode("x" * 65_000))) == 65_000
    for call in (lambda: huge.decode(b""), lambda: huge.decode(b"", Schema(database, record("T60"))),
                 lambda: huge.encode({}), lambda: text.encode("x" * 66_000)):
        with raises("54000"):
            call()


@pytest.mark.long_only(except_every=6)
@pytest.mark.parametrize("max_payload_size", ["128MB", "256kB", "1kB"])
@pytest.mark.parametrize("name", ["quantity", "x" * 1000], ids=["short", "long"])
def test_what_can_be_encoded_can_be_decoded(database, request, max_payload_size, name):
    request.addfinalizer(database.close)
    database.sql("SET acemq.max_body_size = '64kB'; SET acemq.max_payload_size = %s", (max_payload_size,))
    schema = Schema(database, array(record(**{name: ("int", 1)})))
    sent = []
    for count in (2 ** power for power in range(18)):
        try:
            data = schema.encode([{}] * count)
        except psycopg2.errors.ProgramLimitExceeded:
            continue
        assert len(data) < database.value("SELECT pg_size_bytes(%s)", (max_payload_size,))
        assert len(schema.decode(data)) == count
        sent.append(count)
    assert sent[-1] == {"128MB": (32768, 256), "256kB": (4096, 128), "1kB": (512, 32)}[max_payload_size][len(name) > 8]


def test_nested_unions_take_no_exponential_time(database):
    """Each level fits A until its last field.  Work of 2 ** 200 steps would hit the test's timeout."""
    schema = Schema(database, record("A", x=["null", "A", record("B", x=["null", "A", "B"], y="string")], y="int"))
    value, wrong = None, 1
    for _ in range(200):
        value, wrong = {"x": value, "y": "b"}, {"x": wrong, "y": "b"}
    assert schema.decode(schema.encode({"x": value, "y": 1})) == {"x": value, "y": 1}
    with raises("22023", ".x.x: this number"):
        schema.encode({"x": wrong, "y": 1})
    assert schema.check(record("Top", a=(schema.definition, {"x": value, "y": 1})), "none") == []


def test_cancel(database, request):
    request.addfinalizer(database.close)
    huge = Schema(database, doubling(60))
    database.sql("SET acemq.max_body_size = '128MB'")
    for call, argument in (("avro_decode(%s)", huge.frame), ("avro_encode(%s, '{}')", huge.subject)):
        with raises("57014"):
            database.sql(f"SET LOCAL statement_timeout = 20; SELECT acemq.{call}", (argument,))


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("encoding", ["UTF8", "LATIN1", "SQL_ASCII"])
def test_names_with_escapes(cluster, encoding):
    size = {"type": "enum", "name": "E", "symbols": ["klein", "groß", "a\\b"]}
    schema = record(größe=size, maß=("E", "groß"), r=(record("S", ü="E"), {"ü": "a\\b"}))
    with cluster.encoded_database("avro_names", encoding) as cursor:
        cursor.execute("SELECT acemq.schema_register('s', 'avro', %s)", (json.dumps(schema),))
        cursor.execute("""SELECT acemq.avro_decode(acemq.avro_encode('s', '{"größe": "groß"}'))""")
        assert cursor.fetchall() == [({"größe": "groß", "maß": "groß", "r": {"ü": "a\\b"}},)]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("encoding", ["LATIN1", "SQL_ASCII"])
def test_the_wire_has_utf8_in_any_database(cluster, encoding):
    with cluster.encoded_database("avro_encoded", encoding) as cursor:
        cursor.execute("SELECT acemq.schema_register('s', 'avro', %s)",
                       (json.dumps(record(m=MAP, b=("bytes", "\xff"))),))
        cursor.execute("""SELECT encode(b, 'hex'), acemq.avro_decode(b)
                          FROM acemq.avro_encode('s', '{"m": {"é": 1}}') b""")
        assert cursor.fetchall() == [("0000000001" "0204c3a90200" "02ff", {"m": {"é": 1}, "b": "\\xff"})]


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("encoding", ["UTF8", "LATIN1", "WIN1252", "EUC_JP", "SQL_ASCII"])
def test_escapes_that_the_encoding_lacks(cluster, encoding):
    text = "it\u2019s \u65e5\U0001f600 \\u2019 \xe9"
    inner = {**record("S", a=("string", text)), "doc": text, text: [text]}
    with cluster.encoded_database("avro_escapes", encoding) as cursor:
        cursor.execute("SELECT acemq.schema_set_compatibility('s', 'full'), acemq.avro_bundle(%s, %s)",
                       (json.dumps(record(s="S")), [json.dumps(inner)]))
        bundle = cursor.fetchone()[1]
        assert json.loads(bundle) == record(s=inner)
        cursor.execute("SELECT acemq.schema_register('s', 'avro', %s)", (bundle,))
        cursor.execute("""SELECT acemq.avro_encode('s', '{"s": {}}')""")
        assert bytes(cursor.fetchone()[0])[5:] == varint(len(text.encode())) + text.encode()
