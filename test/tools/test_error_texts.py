"""The error texts that code branches on are the same in C, in SQL and in the earlier releases."""

import re

import pytest

from history import TOP

# Stored rows and older programs have these, so a text here never changes.
RELEASED = {
    "returned": "returned by the broker",
    "nacked": "the broker refused the message (basic.nack)",
    "channel_closed": "channel closed by the broker",
    "outbox_table": "table acemq.outbox",
    "awaits_declarations": "messages wait for declarations",
    "awaits_unbind": "messages wait for an unbind",
    "cannot_declare": "could not apply declarations",
    "silent_relay": "relay %s has not reported since %s, and its lease lasts until %s",
    "old_schema": "does not fit schema version",
    "unbind_spared": "the queue has a consumer",
    "unbind_held": "held back until",
    "holds_messages": "messages are held until the queue is available",
    "unusable": "could not be handled",
    "expired": "it has expired",
    "not_204": "only 204 accepts a message",
    "discarded": "a message with its idempotency key was discarded",
    "unknown_version": "has no JSON schema of version",
    "stream_discarded": "the stream has discarded unread messages",
    "stream_replaced": "the stream does not have the message",
}
ONLY_IN_SQL = {"awaits_unbind", "silent_relay", "unbind_held", "holds_messages", "unknown_version"}


def sources(pattern, *folders):
    return {path: path.read_text() for folder in folders for path in (TOP / folder).rglob(pattern)
            if path.stem != "error_texts"}


def test_c_has_the_released_texts():
    defined = re.findall(r'#define ERROR_TEXT_(\w+) +"(.*)"', (TOP / "core/base/error_texts.h").read_text())
    assert dict(defined) == {name.upper(): text for name, text in RELEASED.items() if name not in ONLY_IN_SQL}


@pytest.mark.both_installs
def test_each_name_that_sql_uses_has_its_released_text(module_db):
    used = module_db.sql(r"""SELECT name[1], acemq._error_text(name[1])
                             FROM pg_proc, regexp_matches(prosrc, '\._error_text\(''(.*?)''', 'g') name""")
    assert used and dict(used).items() <= RELEASED.items()
    assert {name: module_db.value("SELECT acemq._error_text(%s)", (name,)) for name in RELEASED} == RELEASED


def test_no_other_literal_begins_with_such_a_text():
    code = {**sources("*.[ch]", "core", "src", "bgworker", "managed"),
            **sources("*.sql", "sql/common", "sql/extension", "sql/plain", "sql/upgrade/functions")}
    found = {(path.name, name) for path, source in code.items() for name, text in RELEASED.items()
             if re.search(rf"""["']\^?{re.escape(text)}""", source)}
    assert found == {("tls.c", "expired")}  # of a certificate
