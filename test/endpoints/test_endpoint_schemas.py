"""An endpoint gets only the versions of a schema that a SQL handler would get."""

import pytest

from consuming import await_consumer, call, publish
from endpoint_app import define

pytestmark = pytest.mark.both_installs


def test_an_endpoint_waits_at_a_version_that_it_cannot_read(db, app, relay):
    define(db, ordered_by="payload:order")
    db.sql("""SELECT acemq.schema_set_compatibility('paid', 'full'),
                     acemq.schema_register_as('paid', 1, 'json-schema', '{"required": ["order"]}')""")
    publish(db, {"order": 7}, message_id="m0", type="paid", headers={"x-acemq-version": 3, "acemq-oldest-reader": 3})
    problem = await_consumer(db, state="stopped")["problem"]
    assert problem.endswith('only version 3 or later can read it (its ordered_by value is "7")') and app.accepted == []

    publish(db, {}, message_id="m1", type="paid", headers={"acemq-is-reply": "true"})
    call(db, "schema_register_as", "paid", 3, "json-schema", '{"required": ["order"], "title": "euros"}')
    await_consumer(db, acked=2)
    assert sorted(message["id"] for message in app.accepted) == ["m0", "m1"]


def test_unlabelled_json_that_does_not_parse_is_not_posted(db, app, relay):
    define(db, dead_letters="table")
    call(db, "schema_register_as", "paid", 1, "json-schema", "{}")
    for name, body in ("nan", b'{"total": NaN}'), ("text", b"total: 1"):
        publish(db, body, message_id=name, type="paid", content_type=None)
    await_consumer(db, rejected=1, acked=1)
    assert [message["id"] for message in app.accepted] == ["text"]
