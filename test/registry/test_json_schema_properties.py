"""Checks of payloads and of changes, compared with Python's jsonschema on generated schemas."""

import collections
import json
import random
import re

import pytest

from cluster import fetch
from json_checks import register, verdicts
from json_schemas import any_value, changed, root_schema, sent_values, validator

pytestmark = pytest.mark.both_installs

REGISTER = "SELECT acemq.schema_register_as(%s, 1, 'json-schema', %s)"


def test_the_path_and_the_walker_give_the_verdict_of_jsonschema(module_db, by_size):
    session = module_db.connect(autocommit=True)
    seen = collections.Counter()
    for seed in range(by_size(gate=60, release=500, long=5000)):
        chance = random.Random(seed)
        schema = root_schema(chance)
        subject, error = register(session, json.dumps(schema))
        assert error is None and session.notices == [], (seed, schema)
        payloads = [*sent_values(chance, schema, 5), *sent_values(chance, changed(chance, schema), 5),
                    *(any_value(chance) for _ in range(3))]
        for payload, breach in zip(payloads, verdicts(session, subject, list(map(json.dumps, payloads)))):
            assert validator(schema).is_valid(payload) == (breach is None), (seed, schema, payload, breach)
            assert breach is None or re.fullmatch(r'\$.* breaks "\w+"', breach)
            seen[breach is None] += 1
    assert min(seen[True], seen[False]) > seen.total() / 12, seen


def test_the_parts_of_another_version_do_not_change_how_a_schema_is_read(module_db, by_size):
    query = """SELECT acemq._json_try(%(old)s, known) IS NOT DISTINCT FROM acemq._json_try(%(old)s, NULL), known <> '{}'
               FROM acemq._json_known_parts(%(new)s, acemq._json_parts(%(new)s)) known"""
    shared = {"properties": {"a": {"$ref": "#/$defs/a"}, "b": {"dependentRequired": {"x": ["y"]}},
                             "c": {"items": [{"type": "null"}], "additionalItems": {"type": "string"}},
                             "d": {"nullable": True, "properties": {"e": {"const": 1}}}}, "$defs": {"a": {}}}
    pairs = [(shared | {"$schema": "http://json-schema.org/draft-07/schema#"}, shared),
             (shared | {"$defs": {"a": {"discriminator": {"mapping": {"b": "#/b"}}}}}, shared),
             (shared | {"$defs": {}}, shared), ({"items": {"items": [{"type": "null"}]}}, shared)]
    for seed in range(by_size(gate=30, release=500, long=5000)):
        chance = random.Random(seed)
        old = root_schema(chance)
        pairs.append((old, changed(chance, old)))
    with_known_parts = 0
    for old, new in pairs:
        ((is_same, has_known_parts),) = module_db.sql(query, {"old": json.dumps(old), "new": json.dumps(new)})
        assert is_same, (old, new)
        with_known_parts += has_known_parts
    assert with_known_parts > len(pairs) / 3


def test_no_accepted_change_has_a_counterexample(module_db, by_size):
    session = module_db.connect(autocommit=True)
    seen = collections.Counter()
    for seed in range(by_size(gate=60, release=500, long=5000)):
        chance = random.Random(seed)
        old = root_schema(chance)
        new = changed(chance, old if seed % 3 else changed(chance, old))
        fetch(session, REGISTER, (f"changes {seed}", json.dumps(old)))
        for level, writer, reader in ("backward", old, new), ("forward", new, old):
            problems = fetch(session, "SELECT * FROM acemq.schema_check(%s, %s, %s)",
                             (f"changes {seed}", json.dumps(new), level))
            assert all(version == 1 for version, _, _ in problems), (seed, problems)
            seen["refused" if problems else "accepted"] += 1
            for payload in [] if problems else sent_values(chance, writer, 20):
                assert validator(reader).is_valid(payload), (seed, writer, reader, payload)
                seen["payloads"] += 1
    assert seen["payloads"] > 5 * seen["accepted"] > 5 * seen["refused"] > 50, seen
