"""While healthy backlogs leave at full speed beside live traffic, the claims hide nothing and stay cheap (G6)."""

import collections
import itertools
import json
import random

import pytest

from backlogs import STEP, Claims
from cluster import Cluster
from managed import plain_database

pytestmark = pytest.mark.plain_only("these are the claims of acemq-relay")

DRAIN_STEP = 2000  # the messages that each claim of a drain searches, as the manual says
SIZE = 3 * STEP


def around(*constants):
    return [constant + offset for constant in constants for offset in (-1, 0, 1)]


# A long lane, the scout's limit, the most that a key gets, a crowd, the window, and the steps of a drain and a sweep.
LENGTHS = [1, 2, 10, 20, *around(16, 64, 250, 500, 1000, DRAIN_STEP, STEP)]
# So many lanes are remembered, and so many does the scout pick.
LENGTHS += [SIZE // lanes for lanes in around(16, 80)]


class Drain:
    """A relay that has half of its messages confirmed before each claim.  It checks the order of all lanes."""

    def __init__(self, db):
        self.db, self.claims = db, Claims(db)
        self.lanes, self.lane_of = collections.defaultdict(collections.deque), {}
        self.sent, self.rows_read = [], 0

    def add(self, count, exchange, key="NULL", is_scheduled=False):
        """The exchange and the key are expressions of n.  Returns the ids for each exchange."""
        times = "'2020-01-01', now()" if is_scheduled else "now(), NULL"
        added = collections.defaultdict(set)
        for id, name, lane in self.db.sql(f"""
                INSERT INTO acemq.outbox (created_at, not_before, exchange, routing_key, ordering_key, body)
                SELECT {times}, {exchange}, '', {exchange} || {key}, ''
                FROM generate_series(0, {count - 1}) n RETURNING id, exchange, coalesce(ordering_key, exchange)"""):
            self.lanes[lane].append(id)
            self.lane_of[id] = lane
            added[name].add(id)
        return added

    def run(self, claims):
        for _ in range(claims):
            live = self.add(1, "'live'")["live"]
            ids = self.claims.claim()
            assert live <= set(ids)
            assert ids == [self.lanes[self.lane_of[id]].popleft() for id in ids]
            self.sent += ids
            self.rows_read += self.claims.rows_read
            holding = len(self.claims.holding)
            self.claims.confirm(self.sent[len(self.sent) - holding:][:(holding + 1) // 2])


def imports():
    for length, layout in itertools.product(LENGTHS, ("grouped", "mixed")):
        in_gate = (length, layout) == (20, "grouped")
        yield pytest.param(length, layout, marks=[] if in_gate else [pytest.mark.long_only])


@pytest.mark.long_only
@pytest.mark.parametrize("length, layout", list(imports()))
@pytest.mark.sampled
def test_mails_pass_an_import_that_is_already_there(plain, length, layout):
    draw, drain = random.Random(f"{length} {layout}"), Drain(plain)
    key = f"n / {length}" if layout == "grouped" else f"mod(n, {SIZE // length})"
    is_mail = "mod(n, 1000) = 900"
    mails = drain.add(SIZE, f"CASE WHEN {is_mail} THEN 'mail' ELSE 'import' END",
                      f"CASE WHEN {is_mail} THEN {draw.choice(['NULL', 'n'])} ELSE {key} END",
                      is_scheduled=draw.random() < 0.3)["mail"]
    drain.run(2 + SIZE // DRAIN_STEP)
    assert mails <= set(drain.sent)


@pytest.mark.long_only
@pytest.mark.parametrize("length", [20, 1, *around(16)])
def test_mails_pass_an_import_that_is_faster_than_the_relay(plain, length):
    drain = Drain(plain)
    for part in range(8):
        mail = drain.add(1, "'mail'")["mail"]
        drain.add(3000, "'import'", f"(n + {3000 * part}) / {length}")
        drain.run(1 if part else 2)
        assert mail <= set(drain.sent)


@pytest.mark.long_only
@pytest.mark.parametrize("older, count, length", [
    (kind, *shape) for kind in ("scheduled", "immediate")
    for shape in [(3000, 1), (3000, 15), (3000, 17), *((count, 1) for count in around(64))]])
@pytest.mark.sampled
def test_a_backlog_does_not_wait_for_a_newer_one_of_the_other_kind(plain, older, count, length):
    drain = Drain(plain)
    first = drain.add(count, "'older'", f"n / {length}", is_scheduled=older == "scheduled")["older"]
    drain.add(SIZE, "'newer'", "n", is_scheduled=older != "scheduled")
    while not first <= set(drain.sent):
        assert len(set(drain.sent) - first) <= count + 2 * drain.claims.window
        drain.run(1)


@pytest.fixture
def undisturbed():
    """While autovacuum analyses any table of the server, sent messages stay in the indexes and count as read."""
    with Cluster({"autovacuum": "off"}, preload=None) as server, plain_database(server, "backlog") as db:
        yield db


@pytest.mark.long_only
@pytest.mark.parametrize("is_scheduled", [False, pytest.param(True, marks=pytest.mark.long_only)])
def test_live_traffic_does_not_make_a_drain_search_at_full_pace(undisturbed, is_scheduled):
    drain = Drain(undisturbed)
    drain.add(SIZE, "'import'", "n", is_scheduled)
    drain.run(4)
    sent, drain.rows_read = len(drain.sent), 0
    drain.run(8)
    assert len(drain.sent) - sent > 8 * 400
    assert drain.rows_read < 8 * (DRAIN_STEP + 5 * drain.claims.window)


@pytest.mark.long_only
@pytest.mark.parametrize("is_mail", ["mod(n, 100) = 0", "mod(n, 20) = 0", "n BETWEEN 9000 AND 10000"])
def test_a_small_backlog_does_not_take_as_long_as_a_large_one(plain, is_mail):
    drain = Drain(plain)
    mails = drain.add(SIZE, f"CASE WHEN {is_mail} THEN 'mail' ELSE 'import' END")["mail"]
    drain.run(15)
    assert mails <= set(drain.sent)


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("event, within_ms", [
    ("SELECT acemq.outbox_add('mail', '', '1')", 100),
    ("UPDATE acemq.outbox SET not_before = now() WHERE id = 1", 100),
    ("UPDATE acemq.outbox SET next_attempt_at = now() WHERE id = 2", 1001)], ids=["added", "due", "retry"])
def test_a_search_that_rests_begins_again(plain, event, within_ms):
    plain.sql("INSERT INTO acemq.outbox (exchange, routing_key, body, not_before, next_attempt_at)"
              " VALUES ('timer', '', '', now() + '1 h', NULL), ('retry', '', '', NULL, now() + '4 min')")
    drain = Drain(plain)
    claims, backlog = drain.claims, drain.add(STEP, "'import'")["import"]
    for _ in range(4):
        claims.confirm(claims.claim())
    assert json.loads(claims.sweep)["may_rest"]
    plain.sql(event)
    taken = set()
    for _ in range(4):
        taken.update(claims.claim(within_ms))
        claims.confirm(claims.holding)
    assert len(taken - backlog) == 1
