"""The check `consumers` tells a broken responder from one that refuses, and its hint ends a report."""

import pytest

from consuming import await_consumer, await_effects, call, handler, publish_all, publish_numbers
from dead_rows import await_rows, consume_to_table, define
from doctor import await_clean_doctor, await_finding, findings, hint, statements

CHECK = "consumers"
RESPONDER = "EXECUTE m.payload #>> '{}'; RETURN '{}';"
ACCIDENTS = [f"INSERT INTO public.cards VALUES ({value})" for value in ("'too long'", "'bad'", "'old'", "1 / 0")]
REFUSALS = [f"DO $$ BEGIN RAISE SQLSTATE '{code}'; END $$" for code in ("P0001", "22001", "23514", "AQ100")]


def ask(db, requests):
    publish_all(db, [(request, {"reply_to": "out"}) for request in requests])


def errors(db, count):
    """Of the next replies."""
    return [reply.properties.headers.get("acemq-error") for reply in db.vhost.drain("out", count, 60)]


@pytest.mark.both_installs
def test_ten_errors_that_a_responder_did_not_raise(db):
    db.vhost.declare("out")
    db.sql("CREATE TABLE cards (name varchar(3) UNIQUE CHECK (name <> 'bad')); INSERT INTO cards VALUES ('old')")
    consume_to_table(db, RESPONDER, returns="jsonb", mode="serve")
    nine = (ACCIDENTS * 3)[:9]
    ask(db, [*nine, "SELECT", *nine, *REFUSALS * 3])
    assert errors(db, 31).count(None) == 1
    await_consumer(db, answered=31)
    assert not findings(db).keys() & {CHECK, "dead letters"}

    ask(db, ACCIDENTS[:1])
    assert errors(db, 1) == ["value too long for type character varying(3)"]
    await_finding(db, CHECK, "its last 10", wait=20)
    db.sql("ALTER TABLE cards ALTER name TYPE text")
    db.sql(*statements(db, CHECK))
    await_clean_doctor(db)
    ask(db, ACCIDENTS[:1])
    assert errors(db, 1) == [None]


@pytest.mark.long_only
def test_a_refusal_stops_a_responder_that_is_told_to_stop(db):
    db.vhost.declare("out")
    consume_to_table(db, RESPONDER, returns="jsonb", mode="serve", on_error="stop")
    ask(db, [REFUSALS[0], "SELECT"])
    await_finding(db, CHECK, "stopped")
    assert 'remove "on_error"' in hint(db, CHECK)
    define(db, mode="serve")
    db.sql(*statements(db, CHECK))
    assert errors(db, 2) == ["P0001", None]
    await_clean_doctor(db)


@pytest.mark.long_only
def test_a_discarded_message_that_had_ten_attempts(db):
    name = "Bob's"
    define(db, name, db.vhost.declare("q"), handler(db, "ASSERT m.id <> 'm1';"), max_attempts=10, retry_delay="1 ms")
    publish_numbers(db, [1])
    call(db, "dead_letter_discard", await_rows(db, 1)[0]["id"])
    await_finding(db, CHECK, name)
    db.sql(*statements(db, CHECK))
    await_clean_doctor(db)
    publish_numbers(db, [2])
    assert [effect["id"] for effect in await_effects(db, 1)] == ["m2"]
