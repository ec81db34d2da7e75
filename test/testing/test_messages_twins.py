"""test_messages() in the plain SQL install."""

import json
import random

import pytest

from cluster import fetch
from twin_calls import SIGNATURES, VALUES, outcome, random_call, random_json


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_the_messages_are_those_of_the_extension(both):  # noqa: F811
    extension, plain = both
    fetch(extension, "SET synchronous_commit = off; SET acemq.claim_check_threshold = 2000")
    fetch(plain, "SET synchronous_commit = off; UPDATE acemq.settings SET claim_check_threshold = 2000")
    rng = random.Random(1)
    signatures = fetch(extension, SIGNATURES, ("^(outbox_add|schedule_)",))
    calls = [random_call(rng, *rng.choice(signatures)) for _ in range(300)]
    calls += [("SELECT acemq.outbox_add_raw('e', 'k', '[2]', %s, %s)", (properties, json.dumps(random_json(rng))))
              for properties in VALUES["properties"][0] * 20]
    calls += [("SELECT acemq.declare_pipeline('p', '{a, b}'),"
               " acemq.pipeline_start('p', '[1]', 't', %s, 'id', 'c', 'd', 2)", ('{"h": 1}',))]
    for statement in calls:
        assert outcome(plain, *statement)[0] == outcome(extension, *statement)[0], statement

    messages = """SELECT key, value, first_seen = to_timestamp(1e9)
                  FROM acemq.test_messages() m, jsonb_each(to_jsonb(m) - 'first_seen')"""
    (expected, _), (got, _) = outcome(extension, messages), outcome(plain, messages)
    assert len(got) == len(expected) > 150 * 19
    assert [pair for pair in zip(got, expected) if pair[0] != pair[1]] == []
