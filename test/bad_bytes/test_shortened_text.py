"""A SQL_ASCII database counts bytes, but text that acemq shortens there must stay valid UTF-8."""

import json

import pytest

from consuming import call, publish
from dead_rows import await_rows, consume_to_table
from failures import error_of

# Whatever the limit is, it falls inside a character of one of these.
LONG = ["€" * 400, "a" + "€" * 400]


@pytest.mark.extension_only("the plain install needs UTF-8")
@pytest.mark.parametrize("encoded_db", ["SQL_ASCII"], indirect=True)
def test_no_character_is_cut(encoded_db):
    db = encoded_db
    db.sql("SET client_encoding = 'UTF8'")
    call(db, "schema_register_as", "closed", 1, "json-schema", '{"additionalProperties": {"type": "string"}}')
    consume_to_table(db, "RAISE '%', m.payload ->> 'k';", ordered_by="payload:k")
    for text in LONG:
        publish(db, json.dumps({"k": text}, ensure_ascii=False).encode(), content_type="application/json")
        letter, = await_rows(db, 1)
        assert "€€" in db.value("SELECT problem FROM acemq.consumers")
        assert "€€" in db.value("SELECT detail FROM acemq.doctor() WHERE \"check\" = 'held keys'")
        call(db, "dead_letter_discard", letter["id"])

        for options in ({text: 1}, {"on_error": text}):
            error = error_of(call, db, "consumer_define", "c", "q", "handle_q", json.dumps(options, ensure_ascii=False))
            assert error.pgcode == "22023" and "€€" in error.diag.message_primary
        error = error_of(call, db, "outbox_add", "", "q", json.dumps({text: 1}, ensure_ascii=False), type="closed")
        assert error.pgcode == "22023" and "€€" in error.diag.message_primary
