"""test_messages() and test_reset() in the plain SQL install."""

import json
import random

import psycopg2
import pytest

from cluster import Database, fetch
from consuming import WAIT, call, role
from twin_calls import SIGNATURES, VALUES, outcome, random_call, random_json


def test_a_tester_reads_and_resets(plain):
    plain.sql("""SELECT acemq.outbox_add('e', 'k', '{"a": 1}'), acemq.idempotency_confirm('k'),
                        acemq.claim_check_put('x'), acemq.schema_register('s', 'f', 'x'),
                        acemq.declare_exchange('e')""")
    with role(plain, "tester") as name:
        plain.sql(f"SET ROLE {name}")
        assert plain.sql("SELECT exchange, routing_key, payload FROM acemq.test_messages()") == [("e", "k", {"a": 1})]
        call(plain, "test_reset")
    tables = ("outbox", "idempotency", "claim_check", "schema_registry", "declaration")
    assert [plain.value(f"SELECT count(*) FROM acemq.{table}") for table in tables] == [0, 0, 0, 1, 1]


def test_both_are_refused_once_a_relay_has_served_the_database(db):
    db.await_state("idle", timeout=WAIT)
    db.relay.stop()
    sent = call(db, "outbox_add", "e", "k", "1")
    for function in ("test_messages", "test_reset"):
        with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState, match="database that relays"):
            call(db, function)

    db.close()
    db.cluster.sql(f"CREATE DATABASE clone TEMPLATE {db.name}")
    clone = Database(db.cluster, "clone")
    try:
        assert clone.sql("SELECT id FROM acemq.test_messages()") == [(sent,)]
    finally:
        clone.drop()

    db.sql("DELETE FROM acemq.relays")
    assert db.sql("SELECT id FROM acemq.test_messages()") == [(sent,)]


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
