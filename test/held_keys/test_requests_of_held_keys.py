"""test_requests() returns what acemq-relay posts to a route that accepts everything."""

import json

import pytest

import endpoint_app
from consuming import call, consumer
from managed import relaying_database
from receiving import eventually

pytestmark = pytest.mark.both_installs

SCHEMA = """SELECT acemq.schema_register_as('paid', 1, 'json-schema', '{"type": "object", "required": ["total"]}')"""
GOOD = {"total": 1, "event": "e"}

# The first letter of an id is its key, and x stands for none.  The relay itself refuses a2, b2, c1 and x1.
MESSAGES = [("a1", GOOD), ("a2", {"event": "e"}), ("b1", GOOD), ("b2", {"total": 1}), ("c1", None), ("d1", GOOD),
            ("a3", GOOD), ("b3", GOOD), ("c2", GOOD), ("d2", GOOD), ("x1", {}), ("d3", GOOD)]


def prepare(db, options):
    for name, payload in MESSAGES:
        call(db, "outbox_add_bytes", "", "q", json.dumps(payload).encode() if payload is not None else b"{",
             content_type="application/json", message_id=name, type="paid",
             headers=json.dumps({"key": name[0]} if name[0] != "x" else {}))
    db.sql(SCHEMA)  # not before, or the sender would refuse those messages
    options = {"ordered_by": "header:key", "idempotency_key": "id, payload:event", "concurrency": 1, **options}
    call(db, "consumer_define", "q", "q", "acemq.endpoint", json.dumps(options))


@pytest.mark.parametrize("on_error, expected", [
    ("hold", "a1 b1 d1 d2"),
    pytest.param("stop", "a1", marks=pytest.mark.long_only),
    pytest.param("dead_letter", "a1 b1 d1 a3 b3 c2 d2 d3", marks=pytest.mark.long_only)])
def test_a_message_that_the_relay_refuses_holds_its_key(db, on_error, expected):
    with relaying_database(db.cluster, f"{db.name}_offline") as offline:
        prepare(offline, {"on_error": on_error})
        predicted = [json.loads(body)["id"] for (body,) in offline.sql("SELECT body FROM acemq.test_requests('q')")]
    assert predicted == expected.split()

    db.vhost.declare("q")
    with endpoint_app.App() as app, endpoint_app.endpoint_relay(db, app):
        prepare(db, {"on_error": on_error, "run_as": endpoint_app.ROLE})
        app.await_accepted(len(predicted))
        eventually(lambda: on_error == "dead_letter" or consumer(db)["state"] == "stopped")
        assert sorted(message["id"] for message in app.accepted) == sorted(predicted)
