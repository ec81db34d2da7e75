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
