"""An endpoint gets only the versions of a schema that a SQL handler would get."""

import json

import pytest

from consuming import await_awaiting, await_consumer, call, publish
from doctor import hint
from endpoint_app import ROLE, define

pytestmark = pytest.mark.both_installs


def test_an_endpoint_waits_at_a_version_that_it_cannot_read(db, app, relay):
    define(db, ordered_by="payload:order")
    db.sql("""SELECT acemq.schema_set_compatibility('paid', 'full'),
                     acemq.schema_register_as('paid', 1, 'json-schema', '{"required": ["order"]}')""")
    publish(db, {"order": 7}, message_id="m0", type="paid", headers={"x-acemq-version": 3, "acemq-oldest-reader": 3})
    assert await_awaiting(db, 1)[0].endswith("only version 3 or later can read it")

    publish(db, {"order": 7}, message_id="m1", type="paid", headers={"acemq-is-reply": "true"})
    call(db, "schema_register_as", "paid", 3, "json-schema", '{"required": ["order"], "title": "euros"}')
    # The route's old instances may still run.  This is what the hosts call while messages wait.
    db.sql("SELECT acemq._poll_waiting()")
    assert db.value("SELECT cause FROM acemq.dead_letter WHERE awaits IS NOT NULL") == "unknown_version"
    assert app.accepted == []
    call(db, "consumer_resume", "q")
    await_consumer(db, acked=2)
    assert [message["id"] for message in app.accepted] == ["m0", "m1"]


def test_unlabelled_json_that_does_not_parse_is_not_posted(db, app, relay):
    define(db, dead_letters="table")
    call(db, "schema_register_as", "paid", 1, "json-schema", "{}")
    for name, body in ("nan", b'{"total": NaN}'), ("text", b"total: 1"):
        publish(db, body, message_id=name, type="paid", content_type=None)
    await_consumer(db, rejected=1, acked=1)
    assert [message["id"] for message in app.accepted] == ["text"]


def test_an_endpoint_gets_nothing_that_only_another_release_could_read(db, app, relay):
    def release(keys, *schemas, deferred=()):
        db.sql("SELECT acemq.deploy_begin(), acemq.declare_exchange('e'), acemq.declare_queue('q', 'classic');"
               "SELECT acemq.bind('q', 'e', key) FROM unnest(%s) key;"
               "SELECT acemq.schema_register_as(s ->> 0, (s ->> 1)::integer, 'json-schema', s ->> 2)"
               " FROM jsonb_array_elements(%s) s;"
               "SELECT acemq.consumer_define('q', 'q', 'acemq.endpoint', %s);"
               "SELECT acemq.consumer_defer('q', event) FROM unnest(%s::text[]) event; SELECT acemq.deploy_end()",
               (keys, json.dumps(schemas), json.dumps({"run_as": ROLE, "dead_letters": "table"}), list(deferred)))

    cents, euros = {"required": ["cents"]}, {"required": ["euros"]}
    keys = ["paid", "refunded", "paid.v2"]
    release(keys[:2])
    release(keys, ("paid", 1, cents), ("paid", 2, euros), ("refunded", 1, cents), ("refunded", 2, euros),
            ("paid.v2", 1, euros))
    release(keys, ("refunded", 2, euros), deferred=["paid", "paid.v2"])
    await_consumer(db, state="consuming")
    db.sql("SELECT acemq.topology_wait('1 min')")
    for key, version, field in [("paid", 1, "cents"), ("paid", 2, "euros"), ("refunded", 1, "cents"),
                                ("refunded", 2, "euros"), ("paid.v2", 1, "euros")]:
        publish(db, {field: 1}, key, "e", message_id=f"{key} {version}", headers={"x-acemq-version": version})
    await_consumer(db, acked=1, rejected=0)
    await_awaiting(db, 4)
    assert [message["id"] for message in app.accepted] == ["refunded 2"]
    assert hint(db, "awaited releases").endswith("have gone, run SELECT acemq.consumer_resume('q');")

    release(keys, ("paid", 1, cents), ("paid", 2, euros), ("refunded", 1, cents), ("refunded", 2, euros),
            ("paid.v2", 1, euros))
    db.sql("SELECT acemq._poll_waiting()")
    assert db.value("SELECT count(*) FROM acemq.held_messages WHERE awaits_release") == 4
    assert db.sql("SELECT retries, released FROM acemq.consumer_resume_effects('q')") == [(0, 4)]
    call(db, "consumer_resume", "q")
    await_consumer(db, acked=5)


@pytest.mark.long_only
def test_a_newer_version_with_its_idempotency_key_elsewhere_waits(db, app, relay):
    define(db, dead_letters="table", idempotency_key="payload:order")
    call(db, "schema_register_as", "paid", 1, "json-schema", '{"type": "object"}')
    for version in 1, 2:
        publish(db, {"number": 1}, type="paid", headers={"x-acemq-version": version})
    await_consumer(db, rejected=1)
    assert "version 2" in await_awaiting(db, 1)[0]
    assert db.sql("SELECT version, cause FROM acemq.dead_letters") == [(1, "unusable")]
