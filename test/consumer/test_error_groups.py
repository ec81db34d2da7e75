"""The column error_group, the view acemq.dead_letter_groups, and paging with dead_letter_ids()."""

import json

import pytest

from consuming import await_consumer, call, handler, publish
from dead_rows import await_rows, consume_to_table, define, rows
from failures import error_of

pytestmark = pytest.mark.both_installs

HANDLER = """IF m.payload ? 'reject' THEN RETURN acemq.reject(m.payload ->> 'reject'); END IF;
             IF m.payload ? 'park' THEN RETURN acemq.park(m.payload ->> 'park'); END IF;
             IF m.payload ? 'currency' THEN RAISE 'no rate for %', m.payload ->> 'currency'; END IF;
             IF m.payload ? 'shop' THEN RAISE 'no rate for %', m.payload ->> 'shop'; END IF;
             PERFORM (m.payload ->> 'number')::integer;"""

# The messages of each list belong together, and to no other list.
GROUPS = [
    [{"currency": "CHF"}, {"currency": "SEK"}],
    [{"shop": "CHF"}],
    [{"number": "abc"}, {"number": "4 2"}],
    [{"number": "99999999999"}],
    [{"reject": f"order {value} is closed"} for value in (
        7, "12.50", "-3", "ORD-17a", "0b9e2c1a-ffff-4abc-8def-abcdefabcdef", "2027-01-09T10:00:00Z",
        "ann@example.com")],
    [{"reject": "order 7 is unpaid"}],
    [{"park": "order 7 is closed"}],
    [{"reject": f"unknown customer {value}"} for value in ('"Ann Lee"', "'Zoë'", '""')],
    [{"reject": '{"error": "declined", "id": %d}' % n} for n in (1, 22)],
    [{"reject": '{"error": "fraud", "id": 1}'}],
]


def test_errors_that_differ_only_in_their_values_are_one_group(db):
    consume_to_table(db, HANDLER, returns="acemq.ack")
    for number, group in enumerate(GROUPS):
        for payload in group:
            publish(db, payload, correlation_id=str(number), type="order")
    publish(db, GROUPS[0][0], correlation_id="another type", type="refund")
    letters = await_rows(db, sum(map(len, GROUPS)) + 1)
    pairs = {(letter["correlation_id"], letter["error_group"]) for letter in letters}
    assert len(pairs) == len({group for _, group in pairs}) == len(GROUPS) + 1, sorted(pairs)

    def pages(group):
        found = [0]
        while page := db.sql("SELECT acemq.dead_letter_ids(%s, 3, %s)", (found[-1], group)):
            assert len(page) <= 3
            found += [row_id for (row_id,) in page]
        return found[1:]

    assert pages(None) == [letter["id"] for letter in letters]
    groups = db.sql("SELECT error_group, consumer, letters, held_keys, first_id, last_id FROM acemq.dead_letter_groups")
    assert len(groups) == len(pairs)
    for group, *counted in groups:
        ids = [letter["id"] for letter in letters if letter["error_group"] == group]
        assert pages(group) == ids and counted == ["q", len(ids), 0, ids[0], ids[-1]]
    assert error_of(db.sql, "SELECT acemq.dead_letter_ids(0, 0)").pgcode == "22023"


TABLES = """CREATE TABLE known (id integer PRIMARY KEY);
            INSERT INTO known VALUES (0);
            CREATE TABLE lines (ref1 integer NOT NULL REFERENCES known, ref2 integer NOT NULL REFERENCES known);
            GRANT ALL ON known, lines TO PUBLIC"""
INSERT = "INSERT INTO public.lines VALUES ((m.payload ->> 0)::integer, (m.payload ->> 1)::integer);"
BREACHES = [[[1, 0], [2, 0]], [[0, 1], [0, 2]], [[None, 0], [None, 1]], [[0, None]]]


def assert_a_group_for_each_breach(letters):
    groups = {}
    for letter in letters:
        groups.setdefault(letter["error_group"], []).append(letter["payload"])
    assert sorted(groups.values(), key=str) == sorted(BREACHES, key=str)


def test_each_constraint_and_column_of_one_statement_has_its_group(db):
    db.sql(TABLES)
    consume_to_table(db, INSERT, concurrency=1)
    payloads = [payload for breach in BREACHES for payload in breach]
    for payload in payloads:
        publish(db, payload)
    assert_a_group_for_each_breach(await_rows(db, len(payloads)))


@pytest.mark.long_only
def test_a_skipped_message_has_the_group_of_its_constraint(db):
    db.sql(TABLES)
    consume_to_table(db, INSERT, on_error="stop")
    for count, payload in enumerate((payload for breach in BREACHES for payload in breach), 1):
        publish(db, payload)
        await_consumer(db, state="stopped")
        call(db, "consumer_skip", "q")
        letters = await_rows(db, count)
    assert_a_group_for_each_breach(letters)


def test_a_drain_tells_constraints_apart_too(module_db):
    db = module_db
    db.sql(TABLES)
    call(db, "declare_queue", "q")
    define(db, function=handler(db, INSERT))
    for breach in BREACHES:
        for payload in breach:
            call(db, "outbox_add", "", "q", json.dumps(payload))
    db.sql("SELECT acemq.test_drain()")
    assert_a_group_for_each_breach(rows(db))
