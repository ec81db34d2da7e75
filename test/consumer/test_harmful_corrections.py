"""A correction changes only what the person has changed, or is refused."""

import gzip
import json

import pytest

from checks import await_until
from consuming import WAIT, await_effects, call, handler, publish
from dead_rows import await_rows, consume_to_table
from failures import error_of
from manual import code_blocks
from repairing import CONTENT_TYPES, ENCRYPTED, FRAME

pytestmark = pytest.mark.both_installs

STORED = "SELECT d::text FROM acemq.dead_letter d ORDER BY id"
KEYED = {"ordering-key": "ann"}
CHECKS = ["dead_letter_check", "dead_letter_check_text"]


def row_of(db, message_id):
    query = "SELECT id FROM acemq.dead_letter WHERE message_id = %s"
    return await_until(lambda: db.sql(query, (message_id,)), WAIT)[0][0]


def assert_refused(db, message_id, payload, reason):
    """By every function that takes a correction."""
    row_id = row_of(db, message_id)
    before = db.sql(STORED)
    for function in (*CHECKS, "dead_letter_retry", "dead_letter_correct"):
        error = error_of(call, db, function, row_id, payload, with_hint=True)
        assert error.pgcode == "22023" and reason in error.diag.message_primary, (message_id, function)
    assert db.sql(STORED) == before


def assert_allowed(db, message_id, payload):
    assert [call(db, function, row_of(db, message_id), payload) for function in CHECKS] == [None, None]


def test_an_encrypted_message_is_not_corrected(db):
    consume_to_table(db)
    claim = bytes(db.value("SELECT acemq.claim_check_encode(%s, 0)", (FRAME,)))
    encrypted = {"labelled": (FRAME, ENCRYPTED, {}), "unlabelled": (FRAME, None, {}),
                 "inline": (b"\xac\x01\x00" + FRAME, None, {}), "claimed": (claim, None, KEYED),
                 "held": (claim, None, KEYED), "compressed": (gzip.compress(FRAME), ENCRYPTED.upper(), {})}
    for name, (body, content_type, headers) in encrypted.items():
        publish(db, body, message_id=name, content_type=content_type, headers=headers)
    publish(db, b"\xae\x01 is no frame", message_id="binary")
    publish(db, b'{"card": 1}', message_id="mislabelled", content_type=ENCRYPTED)
    await_rows(db, len(encrypted) + 1)

    for name in encrypted:
        assert_refused(db, name, '{"card": "4111"}', "encrypted")
    for name in ("binary", "mislabelled"):
        assert_allowed(db, name, '{"card": 2}')
    handler(db, name="handle_q")
    assert call(db, "dead_letter_retry", row_of(db, "labelled"))
    assert await_effects(db, 1)[0]["body"] == "\\x" + FRAME.hex()


def test_a_payload_that_was_encoded_twice_is_refused(db):
    consume_to_table(db)
    bodies = {"object": b'{"n": 1}', "array": b"[1]", "broken": b'{"n": 1', "string": b'"{\\"n\\": 1}"', "number": b"1"}
    for name, body in bodies.items():
        publish(db, body, message_id=name, content_type="application/json")
    publish(db, gzip.compress(b'{"n": 1'), message_id="unreadable", content_type="application/json",
            content_encoding="gzip")
    await_rows(db, len(bodies) + 1)

    twice = json.dumps('{"n": 2}')
    for name in ("object", "array", "broken", "unreadable"):
        assert_refused(db, name, twice, "string")
    assert_refused(db, "object", '"two"', "string")
    for name, payload in (("string", twice), ("string", '{"n": 2}'), ("number", '"two"'), ("object", "[2]")):
        assert_allowed(db, name, payload)


@pytest.mark.parametrize("headers", [KEYED, pytest.param({}, marks=pytest.mark.long_only)],
                         ids=["holds_key", "holds_none"])
def test_a_correction_to_a_confirmed_key_is_refused(db, headers):
    consume_to_table(db, "IF m.payload -> 'cents' IS NULL THEN RAISE 'no amount'; END IF;",
                     idempotency_key="payload:payment")
    publish(db, {"payment": 1, "cents": 1}, message_id="paid")
    publish(db, {"payment": 2}, message_id="wrong", headers=headers)
    publish(db, {"payment": 3}, message_id="discarded", headers={"ordering-key": "bob"})
    await_rows(db, 2)
    await_effects(db, 1)
    assert call(db, "dead_letter_discard", row_of(db, "discarded"))

    assert_refused(db, "wrong", '{"payment": 1, "cents": 2}', '"q:1"')
    for payment in (2, 3):  # its own key, and one that has never taken effect
        assert_allowed(db, "wrong", json.dumps({"payment": payment, "cents": 2}))
    assert call(db, "dead_letter_correct", row_of(db, "wrong"), '{"payment": 4, "cents": 2}')
    assert await_effects(db, 2)[1]["payload"] == {"payment": 4, "cents": 2}


def test_a_json_content_type_stays(db):
    consume_to_table(db)
    for label in CONTENT_TYPES:
        publish(db, b"{}", message_id=str(label), content_type=label)
    await_rows(db, len(CONTENT_TYPES))
    handler(db, name="handle_q")
    db.sql("""SELECT acemq.dead_letter_retry(id, '{"name": "Zoë"}') FROM acemq.dead_letters""")
    assert {effect["id"]: (effect["content_type"], effect["payload"])
            for effect in await_effects(db, len(CONTENT_TYPES))} == {
        str(label): (kept, {"name": "Zoë"}) for label, kept in CONTENT_TYPES.items()}


def test_the_statement_of_the_manual_corrects_a_large_held_message_or_fails(db):
    consume_to_table(db, "IF m.id = 'first' THEN RAISE 'no'; END IF;")
    publish(db, {}, message_id="first", headers=KEYED)
    publish(db, {"cents": "45,00", "notes": "x" * 1_100_000}, message_id="paid-21", headers=KEYED)
    row_of(db, "paid-21")
    statement = code_blocks("consumers/failures.md", "sql", "Correct a payload")[0]
    statement = statement.replace("dead_letters", "held_messages")

    merged = """SELECT acemq.dead_letter_correct(id, (payload || '{"cents": 4500}')::text) FROM acemq.held_messages"""
    assert error_of(db.sql, merged, with_hint=True).pgcode == "22004"
    assert db.value(statement)
    assert db.value("SELECT payload -> 'cents' FROM acemq.held_messages") == 4500
    assert error_of(db.sql, statement, with_hint=True).pgcode == "22023"  # there is nothing left to correct
    call(db, "dead_letter_discard", row_of(db, "first"))
    assert await_effects(db, 1)[0]["payload"]["cents"] == 4500
