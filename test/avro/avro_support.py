"""What the Avro tests share: calls of the SQL functions, and random schemas and values."""

import contextlib
import copy
import datetime
import json
import re
import uuid
from decimal import Decimal

import psycopg2
import pytest


def record(name="R", /, **fields):
    """A field is its type, or (type, default)."""
    return {"type": "record", "name": name, "fields": [
        {"name": key, **dict(zip(("type", "default"), value if isinstance(value, tuple) else (value,)))}
        for key, value in fields.items()]}


def array(items):
    return {"type": "array", "items": items}


def logical(base, name, **more):
    return {"type": base, "logicalType": name, **more}


def varint(number):
    bits, out = (number << 1) ^ (number >> 63), []
    while bits >= 0x80:
        bits, out = bits >> 7, out + [bits & 0x7f | 0x80]
    return bytes(out + [bits])


def dumps(value):
    """JSON, with a Decimal as a number."""
    return re.sub(r'"<number>(.*?)"', r"\1", json.dumps(value, default=lambda number: f"<number>{number}"))


@contextlib.contextmanager
def raises(sqlstate, text=""):
    with pytest.raises(psycopg2.Error) as caught:
        yield caught
    assert caught.value.pgcode == sqlstate and text in caught.value.diag.message_primary, caught.value


class Schema:
    """A schema that is registered, by default under a subject of its own.  Data has no frame."""

    def __init__(self, database, schema, subject=None):
        self.database, self.definition, self.subject = database, schema, subject or uuid.uuid4().hex
        self.id = database.value("SELECT id FROM acemq.schema_register(%s, 'avro', %s)",
                                 (self.subject, json.dumps(schema)))
        self.frame = b"\0" + self.id.to_bytes(4, "big")

    def encode(self, value):
        body = bytes(self.database.value("SELECT acemq.avro_encode(%s, %s)", (self.subject, dumps(value))))
        assert body[:5] == self.frame
        return body[5:]

    def decode(self, data, reader=None):
        text = self.database.value("SELECT acemq.avro_decode(%s, %s)::text",
                                   (self.frame + data, reader and reader.subject))
        return json.loads(text, parse_float=Decimal)

    def check(self, schema, level):
        return self.database.sql("SELECT * FROM acemq.schema_check(%s, %s, %s)",
                                 (self.subject, json.dumps(schema), level))


def as_json(datum):
    """What a datum of Apache's library is in acemq's JSON."""
    if isinstance(datum, dict):
        return {key: as_json(value) for key, value in datum.items()}
    if isinstance(datum, list):
        return [as_json(item) for item in datum]
    if isinstance(datum, bytes):
        return "\\x" + datum.hex()
    if isinstance(datum, (datetime.date, datetime.time)):
        return re.sub(r"(\.\d*[1-9])0+(?!\d)", r"\1", datum.isoformat())
    return Decimal(repr(datum)) if isinstance(datum, float) else datum


class Generator:
    """One random schema, data for it in the form of Apache's library, and changed versions."""

    PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
    LOGICAL = {"date": "int", "time-millis": "int", "time-micros": "long", "timestamp-millis": "long",
               "timestamp-micros": "long", "uuid": "string"}
    # A union takes at most one of each group, so that every implementation picks the same branch.
    GROUPS = [["null"], ["boolean", "int", "long", "float", "double"], ["bytes", "string", "enum", "fixed"], ["array"],
              ["map", "record"]]

    def __init__(self, random, with_logical=True):
        self.random, self.with_logical, self.named = random, with_logical, {}
        self.schema = self.type(3, random.choice(["record", "record", None]))

    def type(self, depth, kind=None):
        random = self.random
        kind = kind or random.choice(
            self.PRIMITIVES + ["enum", "fixed"] + [*self.LOGICAL, "decimal", "decimal"] * self.with_logical
            + ["record", "array", "map", "union", "union"] * max(depth, 0) + ["reference"] * bool(self.named))
        if kind in self.PRIMITIVES:
            return kind
        if kind in self.LOGICAL:
            return logical(self.LOGICAL[kind], kind)
        if kind == "decimal":
            decimal = {"logicalType": "decimal", "precision": 28, "scale": random.randrange(12)}
            return self.define("fixed", size=12, **decimal) if random.random() < 0.5 else {"type": "bytes", **decimal}
        if kind == "reference":
            return ["null", random.choice(list(self.named))]
        if kind == "union":
            return [self.type(depth - 1, random.choice(group))
                    for group in random.sample(self.GROUPS, random.randint(1, 4))]
        if kind in ("array", "map"):
            return {"type": kind, "items" if kind == "array" else "values": self.type(depth - 1)}
        if kind == "enum":
            return self.define(kind, symbols=random.sample(["A", "BB", "C", "d_1"], random.randint(1, 4)))
        if kind == "fixed":
            return self.define(kind, size=random.randint(1, 5))
        schema = self.define(kind)
        schema["fields"] = [{"name": name, "type": self.type(depth - 1)}
                            for name in random.sample(["z", "id", "a_long_one", "B", "aa", "k9"], random.randint(1, 5))]
        return schema

    def define(self, kind, **attributes):
        name = f"T{len(self.named)}"
        return self.named.setdefault(f"n.{name}", {"type": kind, "name": name, "namespace": "n", **attributes})

    def datum(self, schema, depth=0):
        random = self.random
        if isinstance(schema, list):
            return self.datum(schema[0] if depth > 5 else random.choice(schema), depth)
        if isinstance(schema, str):
            schema = self.named.get(schema, {"type": schema})

        def integer(bits):
            number = random.getrandbits(random.randint(1, bits))
            return random.choice([number, ~number])

        def moment(unit):
            since = datetime.timedelta(microseconds=integer(55) // unit * unit)
            return datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc) + since

        return {
            "null": lambda: None,
            "boolean": lambda: random.random() < 0.5,
            "int": lambda: integer(31 if self.with_logical else 20),
            "long": lambda: integer(63 if self.with_logical else 20),
            "float": lambda: integer(12) / 4,
            "double": lambda: random.uniform(-1, 1) * 10.0 ** random.randint(-300, 15),
            "bytes": lambda: random.randbytes(random.randrange(9)) if self.with_logical else b"text",
            "fixed": lambda: random.randbytes(schema["size"]),
            "string": lambda: "".join(random.choices('ab "\\\né€😀', k=random.choice([0, 1, 2, 70]))),
            "enum": lambda: random.choice(schema["symbols"]),
            "array": lambda: [self.datum(schema["items"], depth + 1) for _ in range(random.randrange(4))],
            "map": lambda: {self.datum("string"): self.datum(schema["values"], depth + 1)
                            for _ in range(random.randrange(4))},
            "record": lambda: {field["name"]: self.datum(field["type"], depth + 1) for field in schema["fields"]},
            "decimal": lambda: Decimal(f"{integer(92)}e-{schema['scale']}"),
            "uuid": lambda: str(uuid.UUID(int=random.getrandbits(128), version=4)),
            "date": lambda: moment(1).date(),
            "time-millis": lambda: moment(1000).time(),
            "time-micros": lambda: moment(1).time(),
            "timestamp-millis": lambda: moment(1000),
            "timestamp-micros": lambda: moment(1),
        }[schema.get("logicalType", schema["type"])]()

    def changed(self, schema):
        """A version with a few random changes.  It may be invalid."""
        random, schema = self.random, copy.copy(schema)
        change = random.random() < 0.25
        if isinstance(schema, list):
            schema = [self.changed(branch) for branch in schema]
            return random.choice([schema[::-1], schema[0], schema + ["null"]]) if change else schema
        if isinstance(schema, str):
            return random.choice([*self.PRIMITIVES, ["null", schema], schema]) if change else schema
        for key in {"items", "values"} & schema.keys():
            schema[key] = self.changed(schema[key])
        if "fields" in schema:
            schema["fields"] = [self.changed_field(field) for field in schema["fields"] if random.random() < 0.9]
            if change:
                added = random.choice(["int", ("int", 7), (["null", "string"], None), (array("string"), ["é"])])
                schema["fields"][:0] = record(added=added)["fields"]
        elif change and "symbols" in schema:
            schema["symbols"] = ["NEW"] + schema["symbols"][random.randrange(2):]
            schema.update(random.choice([{}, {"default": "NEW"}]))
        elif change and "size" in schema:
            schema["size"] += 1
        if "name" in schema and random.random() < 0.05:
            schema.update(name=schema["name"] + "x", aliases=random.choice([[], ["n." + schema["name"]]]))
        return schema

    def changed_field(self, field):
        renamed = {"name": field["name"] + "2", "aliases": [field["name"]]} if self.random.random() < 0.05 else {}
        return {**field, "type": self.changed(field["type"]), **renamed}
