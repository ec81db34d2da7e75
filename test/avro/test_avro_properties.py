"""Seeded schemas, values and changes: a value arrives as it was sent, or a call fails.

The test keeps a model of each schema in which a record and a field have an identity that survives renaming.  What a
reader must get follows from these identities, not from a second copy of Avro's resolution.  The few names and types
make records in a union resemble each other.
"""

import collections
import copy
import dataclasses
import itertools
import random
from decimal import Decimal

import psycopg2
import pytest

from avro_support import Schema, array, logical, varint

D = Decimal
UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"


@dataclasses.dataclass
class Scalar:
    schema: object
    values: list   # that it holds exactly
    default: tuple  # (in the schema, as JSON)

    @property
    def kind(self):
        return self.schema if isinstance(self.schema, str) else self.schema["type"]


def decimal(precision, scale):
    top = D(10 ** precision - 1).scaleb(-scale)
    return Scalar(logical("bytes", "decimal", precision=precision, scale=scale), [D("0.65"), D("19.99"), -top],
                  ("\x07\xc6", D(1990).scaleb(-scale)))


SCALARS = [
    Scalar("null", [None], (None, None)), Scalar("boolean", [True, False], (True, True)),
    Scalar("int", [7, -1, 2 ** 24 + 1], (3, 3)), Scalar("long", [7, 2 ** 53 + 1, 1234567890123456800], (3, 3)),
    Scalar("float", [D("0.5"), D("19.99"), 7], (1.5, D("1.5"))),
    Scalar("double", [D("19.99"), D("0.123456789012"), 7], (1.5, D("1.5"))),
    Scalar("string", ["19.90", "é", "\\xAB", UUID.upper(), "2024-01-02", "09:30", "2024-01-02T03:04:05.0001"],
           ("ö", "ö")),
    Scalar("bytes", ["\\xff00", "\\x41"], ("\0\xff", "\\x00ff")), decimal(10, 2), decimal(12, 2), decimal(12, 3),
    Scalar(logical("bytes", "big-decimal"), ["\\x020104"], ("\x02\x01\x04", "\\x020104")),
    Scalar(logical("string", "uuid"), [UUID], (UUID, UUID)),
    Scalar(logical("int", "date"), ["2024-01-02"], (1, "1970-01-02")),
    Scalar(logical("int", "time-millis"), ["09:30:00.001"], (0, "00:00:00")),
    Scalar(logical("long", "time-micros"), ["09:30:00.000001"], (0, "00:00:00")),
    Scalar(logical("long", "timestamp-millis"), ["2024-01-02T03:04:05.006+00:00"], (0, "1970-01-01T00:00:00+00:00")),
    Scalar(logical("long", "timestamp-micros"), ["2024-01-02T03:04:05.0001+00:00"], (0, "1970-01-01T00:00:00+00:00")),
    Scalar(logical("long", "local-timestamp-micros"), ["2024-01-02T03:04:05.0001"], (0, "1970-01-01T00:00:00")),
    Scalar(logical("long", "timestamp-nanos"), [1704164645000000001], (3, 3))]
NUMBERS = SCALARS[2:6]


@dataclasses.dataclass
class Field:
    identity: int
    name: str
    type: object
    has_default: bool
    aliases: tuple = ()


@dataclasses.dataclass
class Record:
    identity: int
    name: str
    fields: list
    aliases: tuple = ()


@dataclasses.dataclass
class Array:
    items: object


# A value, with the types that it was made for.  `content` is JSON, a list of Sent, or Sent by field identity.
Sent = collections.namedtuple("Sent", "type content in_union")


def branches(type_):
    return type_ if isinstance(type_, list) else [type_]


def default_of(type_):
    """(in the schema, as JSON).  A union's is null if it has that branch, wherever it stands."""
    type_ = SCALARS[0] if SCALARS[0] in branches(type_) else branches(type_)[0]
    return type_.default if isinstance(type_, Scalar) else ([], []) if isinstance(type_, Array) else None


def default_of_field(field):
    return default_of(field.type) if field.has_default else None


def definition(type_):
    if isinstance(type_, list):
        return [definition(branch) for branch in type_]
    if isinstance(type_, Record):
        return {"type": "record", "name": type_.name, "aliases": type_.aliases, "fields": [
            {"name": field.name, "type": definition(field.type), "aliases": field.aliases,
             **({"default": default_of_field(field)[0]} if default_of_field(field) else {})} for field in type_.fields]}
    return array(definition(type_.items)) if isinstance(type_, Array) else type_.schema


class Model:
    def __init__(self, seed):
        self.random, self.numbers = random.Random(seed), itertools.count()

    def scalar(self):
        return self.random.choice(self.random.choice([SCALARS, NUMBERS]))

    def record(self, depth, name=None):
        names = self.random.sample(["id", "n"], self.random.randint(1, 2))
        number = next(self.numbers)
        return Record(number, f"n{number}.{name or f'R{number}'}", [self.field(name, depth) for name in names])

    def field(self, name, depth):
        return Field(next(self.numbers), name, self.type(depth - 1), self.random.random() < 0.6)

    def union(self, depth):
        members = list({scalar.kind: scalar for scalar in [self.scalar() for _ in range(3)]}.values())
        if depth > 0:
            members += [self.record(depth, self.random.choice(["Created", None]))
                        for _ in range(self.random.randrange(4))]
        self.random.shuffle(members)
        return members

    def type(self, depth):
        kind = self.random.choice(["scalar", "scalar", "union"] + ["union", "record", "array"] * (depth > 0))
        if kind == "array":
            return Array(self.type(depth - 1))
        return self.scalar() if kind == "scalar" else getattr(self, kind)(depth)

    def value(self, type_):
        branch = self.random.choice(branches(type_))
        if isinstance(branch, Record):
            content = {field.identity: self.value(field.type) for field in branch.fields}
        elif isinstance(branch, Array):
            content = [self.value(branch.items) for _ in range(self.random.randrange(3))]
        else:
            content = self.random.choice(branch.values)
        return Sent(branch, content, isinstance(type_, list))

    def changed(self, type_):
        """Another version, which a level may refuse."""
        chance = self.random.random
        if isinstance(type_, list):
            members = [self.changed(branch) for branch in type_ if chance() < 0.93] or [SCALARS[0]]
            members = [branch for member in members for branch in branches(member)]
            return self.random.sample(members, len(members)) if chance() < 0.3 else members
        if isinstance(type_, Scalar):
            return self.random.choice([self.scalar(), [self.scalar(), type_]]) if chance() < 0.15 else type_
        if isinstance(type_, Array):
            return Array(self.changed(type_.items))
        record = copy.copy(type_)
        record.fields = [dataclasses.replace(field, type=self.changed(field.type))
                         for field in type_.fields if chance() < 0.9]
        if chance() < 0.2:
            record.name, record.aliases = record.name + "2", (record.name,)
        for field in list(record.fields):
            if chance() < 0.15:
                field.name, field.aliases = field.name + "2", (field.name,)
                if chance() < 0.5:
                    record.fields.append(self.field(self.random.choice([*field.aliases, field.name + "x"]), 0))
        return record


def as_json(sent, named):
    """With `named`, each record of a union has the key "@type"."""
    if isinstance(sent.type, Record):
        key = {"@type": sent.type.name} if named and sent.in_union else {}
        return {field.name: as_json(sent.content[field.identity], named) for field in sent.type.fields} | key
    return [as_json(item, named) for item in sent.content] if isinstance(sent.type, Array) else sent.content


def unnamed(value):
    if isinstance(value, dict):
        return {key: unnamed(item) for key, item in value.items() if key != "@type"}
    return [unnamed(item) for item in value] if isinstance(value, list) else value


def check_read(sent, reader, value):
    """`value` is what a reader of that type got."""
    if isinstance(sent.type, Scalar):
        as_bytes = isinstance(sent.content, str) and "\\x" + sent.content.encode().hex()
        assert value == sent.content or (as_bytes and value == as_bytes and SCALARS[7] in branches(reader))
    elif isinstance(sent.type, Array):
        items, = [branch.items for branch in branches(reader) if isinstance(branch, Array)]
        for item, read in zip(sent.content, value, strict=True):
            check_read(item, items, read)
    else:
        record, = [branch for branch in branches(reader) if getattr(branch, "identity", None) == sent.type.identity]
        assert value.get("@type", record.name) == record.name
        assert value.keys() - {"@type"} == {field.name for field in record.fields}
        for field in record.fields:
            if field.identity not in sent.content:
                assert value[field.name] == default_of_field(field)[1]
            else:
                check_read(sent.content[field.identity], field.type, value[field.name])


@pytest.mark.long_only
def test_decoding_and_encoding_again_keeps_value_and_record(database, long_run):
    seen = collections.Counter()
    for seed in range(5000 if long_run else 300):
        model = Model(seed)
        union = model.union(2)
        schema = Schema(database, definition(union))
        for sent in (model.value(union) for _ in range(4)):
            data = schema.encode(as_json(sent, named=True))
            decoded = schema.decode(data)
            assert unnamed(decoded) == as_json(sent, named=False), seed
            assert schema.encode(decoded) == data, seed
            if isinstance(sent.type, Record):
                branch = varint(union.index(sent.type))
                assert data[:1] == branch, seed
                bare = schema.encode({key: value for key, value in decoded.items() if key != "@type"})
                assert ("@type" in decoded) == (bare[:1] != branch), seed
                seen["@type" in decoded] += 1
            assert unnamed(schema.decode(schema.encode(as_json(sent, named=False)))) == unnamed(decoded), seed
    assert min(seen[True], seen[False]) >= 10, seen


@pytest.mark.long_only
def test_a_reader_that_a_level_accepts_gets_the_value(database, long_run):
    seen = collections.Counter()
    for seed in range(10_000 if long_run else 1000):
        model = Model(seed)
        old = model.record(3)
        new = model.changed(old)
        level = model.random.choice(["backward", "forward"])
        first = Schema(database, definition(old))
        database.sql("SELECT acemq.schema_set_compatibility(%s, %s)", (first.subject, level))
        try:
            Schema(database, definition(new), first.subject)
        except psycopg2.Error as error:
            assert error.pgcode == "AQ009", seed
            seen["refused"] += 1
            continue
        seen[level] += new != old
        writer, reader = (old, new) if level == "backward" else (new, old)
        writing, reading = Schema(database, definition(writer)), Schema(database, definition(reader))
        for sent in (model.value(writer) for _ in range(4)):
            try:
                check_read(sent, reader, writing.decode(writing.encode(as_json(sent, named=True)), reading))
            except (AssertionError, ValueError) as error:
                raise AssertionError(f"seed {seed}: {definition(writer)} read as {definition(reader)}") from error
    assert min(seen[outcome] for outcome in ("refused", "backward", "forward")) >= 20, seen


@pytest.mark.long_only
def test_a_change_that_a_level_accepts_keeps_the_record_of_a_value(database, long_run):
    """A payload of one version, or a producer's value without "@type", is the same record in the other, or fails."""
    seen = collections.Counter()
    for seed in range(5000 if long_run else 400):
        model = Model(seed)
        types = model.random.choice([NUMBERS[:1], NUMBERS, SCALARS])
        model.scalar = lambda: model.random.choice(types)
        old = [model.record(0) for _ in range(model.random.randint(2, 3))]
        new = model.changed(old)
        for record in new:
            if isinstance(record, Record) and model.random.random() < 0.3:
                record.fields.append(model.field("added", 0))
        if model.random.random() < 0.2:
            new.insert(model.random.randint(0, len(new)), model.record(0))
        first = Schema(database, definition(old))
        if first.check(definition(new), model.random.choice(["backward", "forward"])):
            seen["refused"] += 1
            continue
        versions = [(old, first), (new, Schema(database, definition(new)))]
        for (source, writing), (target, other) in (versions, versions[::-1]):
            for sent in (model.value(source) for _ in range(3)):
                if not isinstance(sent.type, Record):
                    continue
                payload = writing.decode(writing.encode(as_json(sent, named=True)))
                optional = {field.name for field in sent.type.fields if default_of_field(field)} | {"@type"}
                for value in (payload, {key: item for key, item in payload.items() if key not in optional}):
                    record = source[writing.encode(value)[0] // 2]
                    try:
                        again = target[other.encode(value)[0] // 2]
                    except psycopg2.errors.InvalidParameterValue:
                        continue
                    assert again.identity == record.identity, (seed, value, definition(old), definition(new))
                    seen["kept"] += 1
    assert min(seen["refused"], seen["kept"]) >= 50, seen
