"""The column error_group, the view acemq.dead_letter_groups, and paging with dead_letter_ids()."""

import pytest

from consuming import publish
from dead_rows import await_rows, consume_to_table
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
