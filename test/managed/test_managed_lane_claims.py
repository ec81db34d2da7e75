"""Generated outboxes, emptied by the claims of two relays that are slow in random ways.  No broker is needed."""

import collections
import random

import pytest

from cluster import fetch

WINDOW = 24
CLAIM = """SELECT id FROM acemq._relay_claim(%s, '1 hour', %s, 20000, %s::bigint[], '{}', NULL, NULL)
           WHERE id IS NOT NULL"""
REPORT = "SELECT acemq._relay_report(%s, %s::bigint[], %s::bigint[], %s::text[], '{}', '{}')"


def fill(db, draw):
    """The ids of each lane in order.  Keys, exchanges and queues have the same names, and a key has many routes."""
    rows, lanes = [], collections.defaultdict(list)
    while len(rows) < 400:
        keys = draw.choice([[None], ["a"], ["a", "b", None], [f"k{n}" for n in range(60)]])
        for _ in range(draw.choice([1, 5, 80])):
            due = len(rows) + draw.choice([-50, 0, 0, 0, 1, 90])
            rows.append((len(rows), due, draw.choice(["", "a", "b"]), draw.choice("ab"), draw.choice(keys),
                         draw.choice([1] * 30 + [3000, 30000])))
    db.sql("INSERT INTO acemq.outbox (id, created_at, not_before, exchange, routing_key, ordering_key, body)"
           " SELECT id, to_timestamp(id), to_timestamp(nullif(due, id)), e, r, k, repeat('x', size)::bytea"
           " FROM unnest(%s, %s, %s, %s, %s, %s) AS m (id, due, e, r, k, size)", [list(c) for c in zip(*rows)])
    for id, _, exchange, routing_key, key, _ in sorted(rows, key=lambda row: (max(row[:2]), row[0])):
        lanes[key or (exchange, not exchange and routing_key)].append(id)
    return list(lanes.values())


def settle_some(draw, lanes, held, failed, speed=1, share_failed=0.2):
    """Checks that a relay has the beginning of each lane.  Returns what it has published, and the other outcomes."""
    published, outcomes = [], {}
    for lane in lanes:
        mine = [id for id in held if id in lane]
        assert mine == lane[:len(mine)]
        sent = min(len(mine), draw.randint(0, speed * len(mine)))
        published += mine[:sent]
        del lane[:sent]
        if mine[sent:] and draw.random() < share_failed:
            outcomes.update(dict.fromkeys(mine[sent:], "released") | {mine[sent]: "timed out"})
            failed.add(mine[sent])
    held[:] = [id for id in held if id not in published and id not in outcomes]
    return published, outcomes


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.long_only) for n in range(1, 12))])
@pytest.mark.sampled
def test_a_relay_always_has_the_beginning_of_a_lane(plain, seed):
    draw = random.Random(seed)
    lanes = fill(plain, draw)
    holding, failed = {"first": [], "second": []}, set()
    for step in range(2000):
        if not any(lanes):
            break
        relay, held = draw.choice(list(holding.items()))
        held += [id for id, in plain.sql(CLAIM, (relay, WINDOW - len(held), held))]
        assert len(held) <= WINDOW and not failed & set(held)

        published, outcomes = settle_some(draw, lanes, held, failed)
        plain.sql("UPDATE acemq.settings SET retry_delay = '5 min';" + REPORT,
                  (relay, published, list(outcomes), list(outcomes.values())))
        assert not set(holding["first"]) & set(holding["second"])
        if step % 10 == 0:
            plain.sql("UPDATE acemq.outbox SET next_attempt_at = now() WHERE next_attempt_at > now()")
            failed.clear()
    assert plain.sql("SELECT FROM acemq.outbox") == []


@pytest.mark.long_only
def test_the_shortcut_for_a_few_messages_takes_what_the_lanes_would_give(plain):
    draw, session = random.Random(1), plain.connect()
    troubles = [(None, None)] * 20 + [("1 min", None), ("-1 min", None), (None, "1 min"), (None, "-1 min")]
    claim = ("SAVEPOINT s; SELECT id, leased_before"
             " FROM acemq._relay_claim('r', '1 h', %s, 20000, %s::bigint[], %s::bigint[], NULL, NULL)"
             " WHERE id IS NOT NULL")
    for _ in range(150):
        keys, window = draw.choice([["a"], [None], ["a", "b", None]]), draw.choice([1, 6, 24, 60, 1000])
        for _ in range(draw.choice([1, 2, 4, 7, 11, 20])):
            fetch(session, "INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body, next_attempt_at,"
                  " leased_until) VALUES ('', 'q', %s, %s, now() + %s::interval, now() + %s::interval)",
                  (draw.choice(keys), "x" * draw.choice([1] * 10 + [1000, 6000]), *draw.choice(troubles)))
        holding = [id for id, _ in fetch(session, claim, (draw.choice([0, 6]), [], []))]
        taken = fetch(session, claim, (window, holding, []))
        # A stalled id rules the shortcut out.
        assert taken == fetch(session, "ROLLBACK TO s;" + claim, (window, holding, [-1]))
        session.rollback()


def test_a_claim_without_a_sweep_leaves_no_new_message_behind(plain):
    """The relay lets messages gather after such a claim."""
    for count in (1, 63, 64, 65, 199, 200, 2000):
        ids = plain.sql("TRUNCATE acemq.outbox; INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body)"
                        " SELECT '', 'q', 'a', '' FROM generate_series(1, %s) RETURNING id", (count,))
        taken = plain.sql("SELECT id FROM acemq._relay_claim('r', '1 h', 1000, 1000000, '{}', '{}', NULL, NULL)")
        assert taken == (ids if count < 200 else [(None,), *ids[:len(taken) - 1]])


AFTER_FULL_CLAIM = """
    SELECT id FROM acemq._relay_claim(%s, '1 h', %s, 8000000, %s::bigint[], '{}', NULL,
        jsonb_build_object('was_full', true, 'may_rest', %s, 'at', now(), 'issued', 1))
    WHERE id IS NOT NULL"""


def add_in_random_places(db, keys, due_times):
    """Message n was added at second n.  The order of the table is not that of the ids."""
    db.sql("SELECT setval('acemq.outbox_id_seq', 1);"
           "INSERT INTO acemq.outbox (id, created_at, not_before, exchange, routing_key, ordering_key, body)"
           " SELECT n - 1, to_timestamp(n - 1), to_timestamp(due), 'e', '', key, ''"
           " FROM unnest(%s::text[], %s::int[]) WITH ORDINALITY m (key, due, n) ORDER BY hashint8(n)",
           (keys, due_times))


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.long_only) for n in range(1, 12))])
@pytest.mark.sampled
def test_the_front_of_a_backlog_keeps_each_lane_in_order(plain, seed):
    """Three relays meet timers, failures, row locks and lost answers, with and without a search."""
    draw, lanes, locker = random.Random(seed), collections.defaultdict(list), plain.connect()
    keys = [draw.choices([str(n // 3 + draw.randrange(20)), None, "busy"], (30, 1, 1))[0] for n in range(3000)]
    due_times = [n + draw.choice([1, 9, 400]) if draw.random() < 0.03 else None for n in range(len(keys))]
    add_in_random_places(plain, keys, due_times)
    for id in sorted(range(len(keys)), key=lambda id: due_times[id] or id):
        lanes[keys[id]].append(id)
    plain.sql("UPDATE acemq.settings SET retry_delay = '5 min'")
    holding, failed = {"a": [], "b": [], "c": []}, set()
    for step in range(50):
        relay, held = draw.choice(list(holding.items()))
        locked = draw.choice(sorted(lane[0] for key, lane in lanes.items() if key and lane)[:40])
        fetch(locker, "SELECT FROM acemq.outbox WHERE id = %s FOR UPDATE", (locked,))
        for _ in range(2 if step % 7 == 3 else 1):
            ids = [id for id, in plain.sql(AFTER_FULL_CLAIM, (relay, 60 - len(held), held, step % 3 == 0))]
        locker.rollback()
        assert not {locked, *failed, *sum(holding.values(), [])} & set(ids)
        held += ids
        assert len(held) <= 60
        published, outcomes = settle_some(draw, lanes.values(), held, failed, speed=3, share_failed=0.1)
        plain.sql(REPORT, (relay, published, list(outcomes), list(outcomes.values())))
        if step % 5 == 0:
            plain.sql("UPDATE acemq.outbox SET next_attempt_at = now() WHERE next_attempt_at > now()")
            failed.clear()
    assert sum(map(len, lanes.values())) < len(keys) - 500


@pytest.mark.parametrize("timer_key, due", [(None, 9000), ("reminder", 9000), ("reminder", 50)])
def test_due_timers_leave_the_shortcut_on(plain, timer_key, due):
    """Reading the backlog's lane would return at least a claim's messages from the index on lanes."""
    add_in_random_places(plain, [timer_key] * 10 + [None] * 2000, [due] * 10 + [None] * 2000)
    session = plain.connect()
    ids = [id for id, in fetch(session, AFTER_FULL_CLAIM, ("a", 1000, [], False))]
    [(read,)] = fetch(session, "SELECT pg_stat_get_xact_tuples_returned('acemq.outbox_by_lane'::regclass)")
    first = 0 if timer_key else 10
    assert sorted(ids) == list(range(first, first + 888)) and read < 100
