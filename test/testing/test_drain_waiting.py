"""test_drain() and test_requests() with messages that their consumer cannot read yet."""

import json

import pytest

from consuming import call, effects
from draining import add, consume, drain

UNKNOWN = 'subject "paid" has no JSON schema of version 2'
WAITS = ("postponed", "could not be handled: " + UNKNOWN)
ACKED = ("acked", None)


def send(app):
    """The first letter of an id is its key, and the digit its version.  The sender would refuse an unknown one."""
    for name in "a2", "a1", "b1":
        add(app, {"k": name[0]}, message_id=name, type="paid", version=int(name[1]))
    call(app, "schema_register_as", "paid", 1, "json-schema", "{}")
    call(app, "schema_set_compatibility", "paid", "none")


def register(app):
    call(app, "schema_register_as", "paid", 2, "json-schema", '{"title": "euros"}')


@pytest.mark.parametrize("options, before, after", [
    ({"ordered_by": "payload:k"}, [WAITS, ACKED], "b1 a2 a1"),
    ({"dead_letters": "queue"}, [WAITS, ACKED, ACKED], "a1 b1 a2"),
    ({"on_error": "stop"}, [("stopped", WAITS[1])], "a2 a1 b1"),
    ({"ordered_by": "payload:k", "on_error": "dead_letter"}, [WAITS, ACKED], "b1 a2 a1")])
def test_a_drain_lets_an_unknown_version_wait(app, options, before, after):
    consume(app, **options)
    send(app)
    assert drain(app) == before and drain(app) == []
    register(app)
    drain(app)
    assert [row["id"] for row in effects(app)] == after.split()


def test_in_a_drain_a_handler_cannot_pose_as_acemq(app):
    consume(app, f"IF m.id = 'a' THEN RAISE '{UNKNOWN}' USING ERRCODE = 'AQ001'; END IF;",
            ordered_by="id", max_attempts=1)
    add(app, message_id="a")
    add(app, message_id="b")
    assert [outcome for outcome, _ in drain(app)] == ["dead_lettered", "acked"]
    assert app.sql("SELECT cause, awaits_release FROM acemq.dead_letters") == [("failed", False)]


@pytest.mark.parametrize("on_error, unknown", [("hold", "b1"), ("stop", ""), ("dead_letter", "b1")])
def test_no_request_is_made_of_what_an_endpoint_cannot_read(app, on_error, unknown):
    def posted():
        return " ".join(json.loads(body)["id"] for (body,) in app.sql("SELECT body FROM acemq.test_requests('q')"))

    call(app, "consumer_define", "q", "q", "acemq.endpoint",
         json.dumps({"ordered_by": "payload:k", "on_error": on_error}))
    send(app)
    assert posted() == unknown
    register(app)
    assert posted() == "a2 a1 b1"
    call(app, "consumer_defer", "q", "paid")
    assert posted() == ""


def test_a_newer_version_with_its_idempotency_key_elsewhere_waits(app):
    consume(app, dead_letters="table", idempotency_key="payload:order")
    send(app)
    drain(app)
    assert app.sql("SELECT message_id, cause FROM acemq.dead_letters ORDER BY 1") == [
        ("a1", "unusable"), ("b1", "unusable")]
    assert app.sql("SELECT message_id, awaits_release FROM acemq.held_messages") == [("a2", True)]
