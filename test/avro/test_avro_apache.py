"""Seeded random schemas and values, against Apache's implementation."""

import collections
import io
import json
import random
import re

import avro.compatibility
import avro.errors
import avro.io
import avro.schema
import pytest

from avro_support import Generator, Schema, as_json


def parse(schema):
    return avro.schema.parse(json.dumps(schema))


def write(schema, datum):
    out = io.BytesIO()
    avro.io.DatumWriter(schema).write(datum, avro.io.BinaryEncoder(out))
    return out.getvalue()


def read(writer, data, reader=None):
    source = io.BytesIO(data)
    datum = avro.io.DatumReader(writer, reader).read(avro.io.BinaryDecoder(source))
    assert source.read() == b""
    return datum


def compatible(writer, reader):
    result = avro.compatibility.ReaderWriterCompatibilityChecker().get_compatibility(reader, writer)
    return result.compatibility is avro.compatibility.SchemaCompatibilityType.compatible


def accepted(problems):
    """Apache's checker accepts the changes that can lose a value."""
    return all(re.search("rounding large values|unless they are UTF-8", problem) for _, _, problem in problems)


@pytest.mark.long_only
def test_values_agree_in_both_directions(database, long_run):
    for seed in range(3000 if long_run else 200):
        generator = Generator(random.Random(seed))
        ours, theirs = Schema(database, generator.schema), parse(generator.schema)
        for _ in range(3):
            datum = generator.datum(generator.schema)
            assert ours.decode(write(theirs, datum)) == as_json(datum), seed
            assert read(theirs, ours.encode(as_json(datum))) == datum, seed


def test_verdicts_and_resolved_values_agree(database, long_run):
    seen = collections.Counter()
    for seed in range(6000 if long_run else 500):
        generator = Generator(random.Random(seed), with_logical=False)
        changed = generator.changed(generator.schema)
        ours, old = Schema(database, generator.schema), parse(generator.schema)
        try:
            new = parse(changed)
        except avro.errors.AvroException:
            assert ours.check(changed, "none"), seed
            seen["invalid"] += 1
            continue
        assert accepted(ours.check(changed, "forward")) == compatible(new, old), seed
        assert accepted(ours.check(changed, "backward")) == compatible(old, new), seed
        if not compatible(old, new):
            seen["incompatible"] += 1
            continue
        data = write(old, generator.datum(generator.schema))
        resolved = ours.decode(data, Schema(database, changed))
        try:
            expected = read(old, data, new)
        except avro.errors.SchemaResolutionException:
            continue  # Apache's reader lacks aliases, enum defaults and the promotion between string and bytes.
        assert resolved == as_json(expected), seed
        seen["resolved"] += changed != generator.schema
    assert min(seen[outcome] for outcome in ("invalid", "incompatible", "resolved")) >= 25, seen
