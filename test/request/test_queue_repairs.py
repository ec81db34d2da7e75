"""resend() checks a correction, and both it and discard() leave a record."""

import json

import pytest

from consuming import WAIT, await_effects, call, consume, handler, publish, role
from failures import error_of
from repairing import CONTENT_TYPES, ENCRYPTED, FRAME

SCHEMA = json.dumps({"type": "object", "required": ["order"]})


@pytest.mark.parametrize("has_consumer", [True, pytest.param(False, marks=pytest.mark.long_only)])
def test_a_slip_stays_in_its_queue_and_repairs_are_recorded(db, has_consumer):
    call(db, "schema_register_as", "order", 1, "json-schema", SCHEMA)
    db.vhost.declare("q.dlq")
    db.vhost.declare("q")
    if has_consumer:
        db.sql("SELECT acemq.consumer_define('q', 'q', %s, '{\"dead_letters\": \"table\"}'), acemq.consumer_pause('q')",
               (handler(db),))
    for name in ("m1", "m2"):
        publish(db, {"order": 7}, "q.dlq", message_id=name, type="order", headers={"ordering-key": "ann"})

    with role(db, "operator") as operator:
        db.sql(f"SET ROLE {operator}")
        error = error_of(call, db, "resend", "q.dlq", "m1", '{"cents": 4500}')
        assert error.pgcode == "22023" and "does not fit version 1" in error.diag.message_primary
        assert call(db, "resend", "q.dlq", "m1", '{"order": 8}')
        assert len(db.sql("SELECT id FROM acemq.discard('q.dlq', '{m2}', dry_run => true)")) == 1
        assert len(db.sql("SELECT id FROM acemq.discard('q.dlq', '{m2}')")) == 1
        assert db.sql("SELECT message_id, state, place, role FROM acemq.find_message_rows('ann')") == [
            ("m1", "corrected", "queue q.dlq", operator), ("m2", "discarded", "queue q.dlq", operator)]
    assert json.loads(db.vhost.get("q", WAIT).body) == {"order": 8}


def test_a_harmful_correction_is_refused(db):
    consume(db, idempotency_key="payload:payment", dead_letters="queue")
    publish(db, {"payment": 1})
    await_effects(db, 1)
    claim = bytes(db.value("SELECT acemq.claim_check_encode(%s, 0)", (FRAME,)))
    publish(db, FRAME, "q.dlq", message_id="encrypted", content_type=ENCRYPTED)
    publish(db, claim, "q.dlq", message_id="claimed")
    publish(db, {"payment": 2}, "q.dlq", message_id="plain")

    for message_id, payload, reason in (("encrypted", {"payment": 3}, "encrypted"),
                                        ("claimed", {"payment": 3}, "encrypted"),
                                        ("plain", '{"payment": 3}', "string"), ("plain", {"payment": 1}, '"q:1"')):
        error = error_of(call, db, "resend", "q.dlq", message_id, json.dumps(payload), with_hint=True)
        assert error.pgcode == "22023" and reason in error.diag.message_primary
    assert call(db, "resend", "q.dlq", "plain", '{"payment": 3}')
    assert await_effects(db, 2)[1]["payload"] == {"payment": 3}
    assert call(db, "resend", "q.dlq", "encrypted")


def test_a_resent_message_keeps_its_json_content_type(db):
    db.vhost.declare("q.dlq")
    db.vhost.declare("q")
    for label, kept in CONTENT_TYPES.items():
        publish(db, b"{}", "q.dlq", message_id="m1", content_type=label)
        assert call(db, "resend", "q.dlq", "m1", "[]")
        assert db.vhost.get("q", WAIT).properties.content_type == kept
