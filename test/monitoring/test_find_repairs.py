"""What happened to this order?  The answers of find_message() and find_message_rows(), for an operator."""

import pytest

from checks import await_until
from consuming import WAIT, await_effects, call, publish, role
from dead_rows import await_rows, consume_to_table
from held_orders import await_handled, await_held, row_id, send, start

pytestmark = pytest.mark.both_installs


def as_operator(db, operator, statement, *params):
    return db.sql(f"SET LOCAL ROLE {operator}; {statement}", params or None)


def test_a_search_says_who_has_corrected_and_discarded_an_order_and_when(db):
    start(db, "1a")
    send(db, "1a 1b")
    await_held(db, "1a", "1b")
    with role(db, "operator") as operator:
        def found(text, columns="message_id, state, role"):
            return as_operator(db, operator, f"SELECT {columns} FROM acemq.find_message_rows(%s)", text)

        as_operator(db, operator, "SELECT acemq.dead_letter_retry(id, '{}') FROM acemq.dead_letters")
        await_held(db, "1a", "1b")
        assert sorted(found("1", "state, consumer, ordering_key, view_name, row_id")) == [
            ("corrected", "q", "1", "repairs", db.value("SELECT id FROM acemq.repairs")),
            ("dead_lettered", "q", "1", "dead_letters", row_id(db, "1a")),
            ("held", "q", "1", "held_messages", row_id(db, "1b"))]

        before = db.value("SELECT clock_timestamp()")
        as_operator(db, operator, "SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
        await_handled(db, "1b")
        await_held(db, "", "")
        for text in ("1", "1a", "of 1a"):
            assert found(text) == [("1a", "corrected", operator), ("1a", "discarded", operator)]
        (at, detail), = as_operator(
            db, operator, "SELECT at, detail FROM acemq.find_message('1') WHERE state = 'discarded'")
        assert before < at < db.value("SELECT clock_timestamp()") and operator in detail
        assert found("1b") == [("1b", "handled", None)]

        # The idempotency key may outlast the record.
        db.sql("DELETE FROM acemq.repair")
        assert found("1a") == [("1a", "discarded", None)]


def test_the_outbox_is_searched_by_key_and_a_retry_is_no_second_sending(db):
    db.configure(outbox_retention="1d")
    consume_to_table(db, max_attempts=2, retry_delay="0", ordered_by="none")
    call(db, "outbox_add", "", "q", '{"n": 1}', message_id="m1", ordering_key="ann")
    await_rows(db, 1)
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox_sent") == 2, WAIT)
    with role(db, "operator") as operator:
        def states(text):
            found = as_operator(db, operator, "SELECT state FROM acemq.find_message(%s)", text)
            return sorted(state for (state,) in found)

        assert states("m1") == ["dead_lettered", "retried", "sent"]
        assert states("ann") == ["dead_lettered", "sent"]
        assert as_operator(db, operator, """
            SELECT view_name, content_type, payload, acemq.outbox_retention() = '1 day'
            FROM acemq.find_message_rows('ann'), acemq.outbox_body(row_id) WHERE state = 'sent'""") == [
            ("outbox_sent", "application/json", {"n": 1}, True)]
        as_operator(db, operator, "SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
        assert states("ann") == ["discarded", "sent"]


def test_an_id_that_is_a_uuid_is_found_in_either_case(db):
    def states(text):
        return sorted(state for (state,) in db.sql("SELECT state FROM acemq.find_message(%s)", (text,)))

    handled, dead, correlation = (f"0b9e2c1a-ffff-4abc-8def-abcdefabcde{n}" for n in range(3))
    consume_to_table(db, "IF m.payload = '0' THEN RAISE 'no'; END IF;")
    publish(db, 1, message_id=handled.upper())
    publish(db, 1, message_id="order-a")
    publish(db, 0, message_id=dead, correlation_id=correlation.upper())
    await_effects(db, 2)
    await_rows(db, 1)
    call(db, "schedule_in", "1 day", "", "q", "1", message_id=dead.upper(), correlation_id=correlation)
    for spell in (str.lower, str.upper, str.title):
        assert states(spell(handled)) == ["handled"]
        assert states(spell(dead)) == states(spell(correlation)) == ["dead_lettered", "scheduled"]
    db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    assert states(dead.upper()) == states(correlation) == ["discarded", "scheduled"]
    assert (states("order-a"), states("ORDER-A")) == (["handled"], [])


@pytest.mark.long_only
def test_a_key_is_found_in_each_of_its_spellings(db):
    uuid = "0b9e2c1a-ffff-4abc-8def-abcdefabcdef"
    same = [["42", "42.0", "42.00"], ["420"], ["42.5"], [uuid, uuid.upper(), uuid.title()], ["ann"], ["Ann"], ["ann.0"]]
    consume_to_table(db, max_attempts=1, ordered_by="header:ordering-key", on_error="dead_letter")
    db.configure(outbox_retention="1d")
    for keys in same:
        for key in keys:
            call(db, "outbox_add", "", "q", "{}", message_id=f"m{key}m", ordering_key=key)
    await_rows(db, sum(map(len, same)))
    await_until(lambda: not db.sql("TABLE acemq.outbox_pending"), WAIT)
    for state, next_step in (("sent", "DELETE FROM acemq.outbox"),
                             ("dead_lettered", "SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters"),
                             ("discarded", "SELECT")):
        for keys in same:
            for key in keys:
                found = db.sql("SELECT ordering_key FROM acemq.find_message_rows(%s) WHERE state = %s", (key, state))
                assert sorted(name for (name,) in found) == sorted(keys)
        db.sql(next_step)


@pytest.mark.long_only
def test_a_long_key_is_cut_off_after_its_dead_letter_and_its_oldest_messages(db):
    start(db, "1a")
    send(db, "1a")
    await_held(db, "1a", "")
    db.sql("""BEGIN;
              SELECT acemq.relay_pause(), acemq.consumer_pause('q');
              SELECT count(acemq.outbox_add('', 'q', '{}', message_id => 'o' || n, ordering_key => '1'))
              FROM generate_series(1, 1001) n;
              INSERT INTO acemq.dead_letter (attempts, consumer_id, consumer, run_as, queue, kind, message_id,
                                             headers, properties, body, lane, lane_rule, ordering_key)
              SELECT 0, consumer_id, consumer, run_as, queue, 'held', 'h' || n, headers, properties, body,
                     lane, lane_rule, ordering_key
              FROM acemq.dead_letter, generate_series(1, 1000) n ORDER BY n;
              UPDATE acemq.dead_letter SET attempts = 2 WHERE kind <> 'held';
              COMMIT""")
    rows = db.sql("SELECT message_id, state, place FROM acemq.find_message('1')")
    assert sorted(rows[-2:]) == [(None, "more", "dead letters and held messages"), (None, "more", "outbox")]
    assert {row[0] for row in rows[:-2]} == {"1a", "o1000"} | {f"{store}{n}" for store in "oh" for n in range(1, 1000)}


@pytest.mark.long_only
def test_discarding_a_retry_in_the_outbox_is_recorded(db):
    consume_to_table(db, max_attempts=2, retry_delay="1 h", retry_delay_max="1 h")
    publish(db, {}, message_id="m1")
    await_until(lambda: db.sql("TABLE acemq.outbox_pending"), WAIT)
    with role(db, "operator") as operator:
        assert as_operator(db, operator, "SELECT acemq.outbox_discard('m1', 'no')") == [(True,)]
        assert db.sql("SELECT state, place, role FROM acemq.find_message_rows('m1')") == [
            ("discarded", "outbox", operator)]


@pytest.mark.long_only
def test_records_and_first_bodies_go_after_thirty_days_by_default(db):
    consume_to_table(db, "IF m.payload = '0' THEN RAISE 'no'; END IF;", idempotency_key="none")
    for name in ("fails", "passes", "young"):
        publish(db, b"0", message_id=name, content_type="application/json")
    await_rows(db, 3)
    db.sql("SELECT acemq.dead_letter_retry(id, CASE message_id WHEN 'passes' THEN jsonb '1' ELSE '0' END)"
           " FROM acemq.dead_letters")
    await_effects(db, 1)
    await_rows(db, 2)
    stored = "SELECT message_id, first_body IS NOT NULL FROM acemq.dead_letter ORDER BY 1"
    assert db.sql(stored) == [("fails", True), ("passes", True), ("young", True)]

    age = "CASE message_id WHEN 'young' THEN interval '29 days 23 h' ELSE '30 days 1 h' END"
    db.sql(f"UPDATE acemq.dead_letter SET corrected_at = now() - {age}; UPDATE acemq.repair SET at = now() - {age}")
    await_until(lambda: db.sql("SELECT message_id FROM acemq.repairs") == [("young",)], 2 * WAIT)
    assert db.sql(stored) == [("fails", False), ("young", True)]
