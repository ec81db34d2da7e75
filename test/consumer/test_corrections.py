"""A correction is checked, can be undone, and leaves a record.  The person has only the privilege set operator."""

import gzip
import json

import pytest

from checks import await_until
from consuming import WAIT, await_effects, call, handler, publish
from dead_rows import await_rows, consume_to_table
from failures import error_of

pytestmark = pytest.mark.both_installs

SCHEMA = {"type": "object", "required": ["order", "cents"], "properties": {"cents": {"type": "integer"}}}
CHARGE = "IF (m.payload ->> 'cents')::integer < 0 OR m.payload -> 'order' IS NULL THEN RAISE 'cannot charge'; END IF;"
ORDER = {"order": 7, "cents": -1}
BY_ORDER = {"ordered_by": "payload:order"}
STORED = "SELECT d::text FROM acemq.dead_letter d ORDER BY id"


def fail(db, body=ORDER, **properties):
    publish(db, body, **{"message_id": "m1", "correlation_id": "c1", "type": "order"} | properties)
    return await_rows(db, 1)[0]


def fail_again(db, operator, payload):
    before, = await_rows(db, 1)
    correction = payload and json.dumps(payload)
    assert operator("SELECT acemq.dead_letter_retry(%s, %s)", before["id"], correction) == [(True,)]
    return await_rows(db, 1)[0]


def await_nothing_stored(db):
    await_until(lambda: db.sql(STORED) == [], WAIT, lambda: f"no rows in {db.sql(STORED)}")


def test_a_correction_that_breaks_the_schema_of_its_version_is_refused(db, operator):
    call(db, "schema_register_as", "order", 1, "json-schema", "{}")
    call(db, "schema_set_compatibility", "order", "none")
    call(db, "schema_register_as", "order", 2, "json-schema", json.dumps(SCHEMA))
    consume_to_table(db, CHARGE, **BY_ORDER)
    letter = fail(db, headers={"x-acemq-version": 2})
    publish(db, {"order": 7, "cents": 1}, message_id="m2", type="order", headers={"x-acemq-version": 2})
    await_until(lambda: operator("SELECT id FROM acemq.held_messages"), WAIT, "a held message")
    before = db.sql(STORED)

    for view in ("dead_letters", "held_messages"):
        assert operator(f"SELECT version, content_type, routing_key FROM acemq.{view}") == [
            (2, "application/json", "q")]
        error = error_of(operator, f"""SELECT acemq.dead_letter_retry(id, '{{"cents": 4500}}') FROM acemq.{view}""")
        assert error.pgcode == "22023" and "order" in error.diag.message_primary.partition(": ")[2]
        assert "whole payload" in error.diag.message_hint
        assert operator(f"""SELECT acemq.dead_letter_check(id, '{{"cents": 4500}}'),
                                   acemq.dead_letter_check(id, payload || '{{"cents": 4500}}') FROM acemq.{view}""",
                        before="SET TRANSACTION READ ONLY;") == [(error.diag.message_primary, None)]
    assert error_of(operator, "SELECT acemq.dead_letter_check(0, '1')").pgcode == "42704"
    assert db.sql(STORED) == before and operator("TABLE acemq.repairs") == []

    operator("SELECT acemq.dead_letter_retry(%s, %s)", letter["id"], json.dumps(ORDER | {"cents": 4500}))
    assert [effect["payload"]["cents"] for effect in await_effects(db, 2)] == [4500, 1]
    await_nothing_stored(db)


@pytest.mark.parametrize("options",
                         [BY_ORDER, {}, pytest.param({"idempotency_key": "none"}, marks=pytest.mark.long_only)],
                         ids=["holds_key", "holds_none", "no_ids"])
def test_without_a_schema_corrections_can_be_undone(db, operator, options):
    consume_to_table(db, CHARGE, **options)
    body = b'{"order":  7, "cents": -1}'
    first = fail(db, gzip.compress(body), content_type="application/json; v=1", content_encoding="gzip",
                 message_id=None if "idempotency_key" in options else "m1")
    assert first["first_body"] is None and operator("SELECT acemq.dead_letter_restore(%s)", first["id"]) == [(False,)]

    for payload in ({"cents": 4500}, None, {"order": 8, "cents": -2}):
        again = fail_again(db, operator, payload)
        assert (again["first_payload"], again["first_body"]) == (ORDER, first["body"])
        assert again["ordering_key"] == first["ordering_key"]
    assert len(db.sql(STORED)) == 1

    assert operator("SELECT acemq.dead_letter_restore(%s)", again["id"]) == [(True,)]
    restored, = await_rows(db, 1)
    for column in ("body", "payload", "content_type", "first_body", "first_payload"):
        assert restored[column] == first[column]
    handler(db, name="handle_q")
    operator("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    effect, = await_effects(db, 1)
    assert (effect["payload"], effect["properties"]["content_encoding"]) == (ORDER, "gzip")
    assert operator("SELECT action, role FROM acemq.repairs ORDER BY id") == [
        (action, operator.name) for action in ("corrected", "corrected", "restored")]


@pytest.mark.long_only
def test_a_first_payload_that_breaks_the_schema_can_be_retried(db, operator):
    call(db, "schema_register_as", "order", 1, "json-schema", json.dumps(SCHEMA))
    consume_to_table(db, CHARGE)
    first = fail(db, {"order": 7, "cents": "45"})
    fail_again(db, operator, ORDER)
    again = fail_again(db, operator, first["payload"])
    assert (again["body"], again["first_body"], again["error"]) == (first["body"], None, first["error"])


@pytest.mark.parametrize("key", ["id", pytest.param("payload:order", marks=pytest.mark.long_only)])
def test_the_first_body_goes_when_the_retry_takes_effect(db, operator, key):
    consume_to_table(db, CHARGE, idempotency_key=key)
    letter = fail(db)
    call(db, "consumer_pause", "q")
    operator("SELECT acemq.dead_letter_retry(%s, %s)", letter["id"], json.dumps({"order": 8, "cents": 1}))
    assert operator("SELECT id FROM acemq.dead_letters UNION ALL SELECT id FROM acemq.held_messages") == []
    assert operator("""SELECT acemq.dead_letter_retry(id), acemq.dead_letter_discard(id), acemq.dead_letter_restore(id)
                       FROM CAST(%s AS bigint) id""", letter["id"]) == [(False, False, False)]
    call(db, "consumer_resume", "q")
    await_effects(db, 1)
    await_nothing_stored(db)


@pytest.mark.long_only
@pytest.mark.parametrize("options", [BY_ORDER, {}], ids=["holds_key", "holds_none"])
def test_a_corrected_claim_check_keeps_its_payload(db, operator, options):
    consume_to_table(db, CHARGE, **options)
    claim = bytes(db.value("SELECT acemq.claim_check_encode(%s, 0)", (json.dumps(ORDER).encode(),)))
    first = fail(db, claim, content_type="application/json")
    again = fail_again(db, operator, {"cents": 1})
    assert (again["payload"], again["first_payload"], again["first_body"]) == ({"cents": 1}, ORDER, first["body"])
    db.sql("UPDATE acemq.claim_check SET created_at = created_at - interval '1 year'")
    assert call(db, "claim_check_purge", "0") == 0
    handler(db, name="handle_q")
    operator("SELECT acemq.dead_letter_retry(id, first_payload) FROM acemq.dead_letters")
    assert await_effects(db, 1)[0]["payload"] == ORDER


@pytest.mark.long_only
@pytest.mark.parametrize("header", [{"acemq-is-reply": "true"}, {"x-acemq-route-position": 1}], ids=["reply", "step"])
def test_a_message_that_only_repeats_a_type_is_not_held_to_its_schema(db, operator, header):
    call(db, "schema_register_as", "order", 1, "json-schema", json.dumps(SCHEMA))
    consume_to_table(db)
    letter = fail(db, {"answer": 1}, headers=header)
    assert letter["cause"] == "failed"
    assert operator("SELECT acemq.dead_letter_check(%s, '{}')", letter["id"]) == [(None,)]


@pytest.mark.parametrize("options", [BY_ORDER, {}], ids=["holds_key", "holds_none"])
def test_a_correction_as_text_keeps_its_bytes(db, operator, options):
    correct = "SELECT acemq.dead_letter_correct(%s, %s)"
    call(db, "schema_register_as", "order", 1, "json-schema", json.dumps(SCHEMA))
    consume_to_table(db, CHARGE, **options)
    text = '\ufeff{"$type": "Zoë",\r\n\t"order":7, "cents": -1, "rate": 1.10e0}\n'
    letter = fail(db, text.encode(), content_type="application/json")
    for wrong, code in ((None, "22004"), ("", "22P02"), ("{'order': 7}", "22P02"), ('{"order": 7}', "22023")):
        assert error_of(operator, correct, letter["id"], wrong).pgcode == code
    assert operator("""SELECT acemq.dead_letter_check_text(id, '{"order": 7}') LIKE '%%cents%%',
                              acemq.dead_letter_check_text(id, %s) FROM acemq.dead_letters""", text,
                    before="SET TRANSACTION READ ONLY;") == [(True, None)]

    # Only the same bytes undo a correction.
    for body, has_first_body in ((text.replace("-1", "-2"), True), (text.strip(), True), (text, False)):
        assert operator(correct, letter["id"], body) == [(True,)]
        letter, = await_rows(db, 1)
        assert (letter["body"], bool(letter["first_body"])) == ("\\x" + body.encode().hex(), has_first_body)

    corrected = text.replace("-1", "45")
    assert operator(correct, letter["id"], corrected) == [(True,)]
    assert await_effects(db, 1)[0]["body"] == "\\x" + corrected.encode().hex()
