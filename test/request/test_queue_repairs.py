"""resend() checks a correction, and both it and discard() leave a record."""

import json

import pytest

from consuming import WAIT, call, handler, publish, role
from failures import error_of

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
