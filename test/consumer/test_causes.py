"""The host states the cause of each failure, and no text or code of a handler's error changes it."""

import json

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, consume, publish, publish_all

pytestmark = pytest.mark.both_installs

CAUSES = "SELECT message_id, cause, awaits IS NOT NULL FROM acemq.dead_letter WHERE kind <> 'held' ORDER BY 1"
UNKNOWN = 'subject "paid" has no JSON schema of version 2'
DISCARDED = "a message with its idempotency key was discarded"

# The last statement has all the marks by which acemq-relay knows a refusal of the schema check.
POSER = f"""
    CASE m.id
    WHEN 'text' THEN RAISE 'could not be handled: {UNKNOWN}';
    WHEN 'discarded' THEN RAISE USING ERRCODE = 'AQ100', MESSAGE = '{DISCARDED}';
    WHEN 'marks' THEN RAISE USING ERRCODE = 'AQ001', MESSAGE = '{UNKNOWN}', COLUMN = '1',
                                  DATATYPE = 'acemq.schema_validator', DETAIL = '{{"event": "paid"}}';
    ELSE NULL;
    END CASE;"""


def await_causes(db, count):
    await_until(lambda: len(db.sql(CAUSES)) == count, WAIT, lambda: f"{count} rows in {db.sql(CAUSES)}")
    return db.sql(CAUSES)


def test_each_dead_letter_has_its_cause(db):
    call(db, "schema_register_as", "paid", 1, "json-schema", '{"required": ["total"]}')
    consume(db, """IF m.id = 'failed' THEN RAISE 'no'; END IF;
                   RETURN CASE m.id WHEN 'rejected' THEN acemq.reject('no') WHEN 'parked' THEN acemq.park('no')
                                    ELSE acemq.accept() END;""",
            returns="acemq.ack", dead_letters="table", max_attempts=1)
    publish(db, {}, message_id="id_conflict", type="first")
    await_effects(db, 1)
    publish_all(db, [
        *[({}, {"message_id": cause}) for cause in ("failed", "rejected", "parked")],
        ({}, {"message_id": "id_conflict", "type": "second"}),
        ({}, {"message_id": "invalid", "type": "paid"}),
        ({}, {"message_id": "expired", "headers": {"x-acemq-expires-at": 10 ** 12}}),
        (b"{", {"message_id": "undecodable", "content_type": "application/json"}),
        ({}, {"message_id": "unknown_version", "type": "paid", "headers": {"x-acemq-version": 2}})])
    for name, cause, awaits in await_causes(db, 8):
        assert (cause, awaits) == (name, name == "unknown_version")


def test_a_handler_cannot_pose_as_acemq(db):
    call(db, "schema_register_as", "paid", 1, "json-schema", "{}")
    # The name of the handler begins like those of acemq's own functions.
    consume(db, POSER, queue="consume_q", dead_letters="table", ordered_by="id", max_attempts=1)
    publish_all(db, [({}, {"message_id": name}) for name in ("text", "discarded", "marks", "good")], "consume_q")
    assert await_causes(db, 3) == [("discarded", "rejected", False), ("marks", "failed", False),
                                   ("text", "failed", False)]
    assert await_effects(db, 1)[0]["id"] == "good"


def test_a_stop_has_its_cause_and_a_skip_keeps_it(db):
    consume(db, POSER, dead_letters="table", on_error="stop")
    publish(db, {}, message_id="discarded")
    await_consumer(db, state="stopped")
    assert db.value("SELECT stopped ->> 'cause' FROM acemq.consumer") == "rejected"
    call(db, "consumer_skip", "q")
    assert await_causes(db, 1) == [("discarded", "rejected", False)]


@pytest.mark.parametrize("error, cause", [
    ("could not be handled: it has expired", "expired"),
    ("could not be handled: " + DISCARDED, "discarded"),
    ("could not be handled: only 204 accepts a message, but the endpoint answered 200", "not_204"),
    ("the handler rejected it: " + DISCARDED, None)])
def test_a_dead_letter_of_an_earlier_release_gets_its_cause_from_its_text(module_db, error, cause):
    causes = module_db.sql("SELECT acemq._cause(NULL, %s), acemq._cause('failed', %s)", (error, error))
    assert causes == [(cause, "failed")]


@pytest.mark.parametrize("tail, facts", [
    ("", {}), (", and only version 2 or later can read it", {"oldest_reader": 2}),
    (", since the deploy no longer names that subject", {})])
def test_a_stop_of_an_earlier_release_gets_what_it_awaits(module_db, tail, facts):
    call(module_db, "schema_register_as", "paid", 1, "json-schema", "{}")
    error = f"could not be handled: {UNKNOWN}{tail}"
    of_queue, of_stream, of_handler = module_db.sql(
        "SELECT acemq._converted_stop(%s, NULL, NULL), acemq._converted_stop(NULL, %s, NULL),"
        " acemq._converted_stop(%s, NULL, NULL)",
        (json.dumps({"message": "7", "error": error}), "failed at offset 7: " + error,
         json.dumps({"error": "exhausted 1 attempt: " + error})))[0]
    assert of_queue == of_stream == {"message": "7", "error": error, "cause": "unknown_version",
                                     "awaits": {"subject": "paid", "version": 2, **facts}}
    assert of_handler.keys() == {"error"}
