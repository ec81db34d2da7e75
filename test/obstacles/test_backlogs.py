"""Every due message of a free lane is found, wherever it lies in a backlog, and within the manual's bound (G6)."""

import random

import pytest

from backlogs import SHAPES, STEP, Backlog, Claims, generate
from checks import await_until

pytestmark = pytest.mark.plain_only("these are the claims of acemq-relay")

MESSAGES_PER_POLL = 5000  # nearly the manual's 60,000 a second, at ten polls a second


def seeds(in_gate):
    return [pytest.param(seed, marks=[] if seed in in_gate else [pytest.mark.long_only]) for seed in range(len(SHAPES))]


def check_claims(db, backlog):
    """The healthy messages are confirmed at once, and the others never.  Returns the rows that were read."""
    print(backlog)
    expected, claims, sent, rows_read = backlog.add(db), Claims(db), [], 0
    healthy = backlog.healthy()
    for _ in range(2 + backlog.size // MESSAGES_PER_POLL):
        ids = claims.claim()
        assert claims.rows_read < 5 * STEP
        rows_read += claims.rows_read
        assert not backlog.is_held or set(ids) <= set(healthy)
        sent += [id for id in ids if id in healthy]
        claims.confirm(set(ids) & set(healthy))
    assert backlog.by_tenant(sent) == expected
    return rows_read


@pytest.mark.both_installs
@pytest.mark.parametrize("seed", seeds({0}))
@pytest.mark.sampled
def test_both_installs_send_what_a_held_backlog_hides(site, seed):
    backlog = generate(seed)
    print(backlog)
    site.vhost.declare("all", "events", "#")
    expected = backlog.add(site)
    site.start(retry_delay_max="1h")
    left = backlog.size - len(backlog.healthy())
    await_until(lambda: site.value("SELECT count(*) FROM acemq.outbox") <= left, 60, site.status, interval=0.3)
    assert backlog.by_tenant(int(message.body) for message in site.vhost.drain("all")) == expected


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("seed", seeds({1, 2}))
@pytest.mark.sampled
def test_claims_find_what_a_held_backlog_hides(plain, seed):
    check_claims(plain, generate(seed))


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("keys, routing_keys, due_times", [
    ("shared", "distinct", "none"), ("distinct", "shared", "shared"),
    *(pytest.param(*shape, marks=pytest.mark.long_only) for shape in [
        ("none", "distinct", "distinct"), ("shared", "shared", "shared"), ("distinct", "shared", "none")])])
def test_claims_find_what_a_slow_backlog_hides(plain, keys, routing_keys, due_times):
    check_claims(plain, Backlog(keys, routing_keys, "shared", due_times, 3 * STEP, is_held=False))


@pytest.mark.long_only
@pytest.mark.parametrize("keys, routing_keys, exchanges", sorted({shape[:3] for shape in SHAPES}))
@pytest.mark.sampled
def test_ten_times_the_backlog_takes_ten_times_the_reading(plain, keys, routing_keys, exchanges):
    small = check_claims(plain, Backlog(keys, routing_keys, exchanges, "none", 2 * STEP))
    plain.sql("TRUNCATE acemq.outbox RESTART IDENTITY")
    assert check_claims(plain, Backlog(keys, routing_keys, exchanges, "none", 20 * STEP)) < 11 * small


def sent_between_held_backlogs(db, key, pauses_ms):
    """How many of 5,000 messages the claim after each pause takes."""
    # The length of a step follows from the time since the last claim, and a busy machine must not add to that.
    claim = db.value("SELECT pg_get_functiondef(oid) FROM pg_proc WHERE proname = '_relay_claim' AND proretset")
    db.sql(claim.replace("clock_timestamp()", "now()"))
    held = ("INSERT INTO acemq.outbox (exchange, routing_key, body, next_attempt_at) SELECT 'held', '', '',"
            f" CASE n WHEN 1 THEN now() + interval '1 h' END FROM generate_series(1, {2 * STEP}) n;")
    db.sql(held + f"INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body)"
           f" SELECT 'e', '', {key}::text, '' FROM generate_series(1, 5000) n;" + held)
    claims, sent = Claims(db), []
    for pause in pauses_ms:
        ids = claims.claim(pause)
        claims.confirm(ids)
        sent.append(len(ids))
    return sent


@pytest.mark.parametrize("key", ["n", *(pytest.param(key, marks=pytest.mark.long_only)
                                        for key in ("NULL", "0", "mod(n, 40)", "mod(n, 300)"))])
def test_a_healthy_backlog_between_held_ones_fills_the_claims(plain, key):
    polls = 4 + 5000 // (200 if key == "0" else 500)
    assert sum(sent_between_held_backlogs(plain, key, [100] * polls)) == 5000


@pytest.mark.long_only
@pytest.mark.parametrize("seed", range(5))
def test_what_uneven_polls_leave_behind_goes_in_the_next_round(plain, seed):
    rng = random.Random(seed)
    polls, one_round = 4 + 5000 // 500, 4 * STEP // MESSAGES_PER_POLL
    pauses = [100 + rng.expovariate(1 / 12) for _ in range(polls + one_round)]
    sent = sent_between_held_backlogs(plain, "mod(n, 40)", pauses)
    assert sum(sent[:polls]) > 4500 and sum(sent) == 5000, sent


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("event", [
    "SELECT acemq.outbox_release('freed')", "SELECT acemq.outbox_cancel('freed')",
    "UPDATE acemq.outbox SET next_attempt_at = now() WHERE message_id = 'freed'"], ids=["release", "cancel", "retry"])
def test_the_sweep_slows_down_until_a_lane_is_freed(plain, event):
    plain.sql(f"""
        INSERT INTO acemq.outbox (exchange, routing_key, body, message_id, attempts, next_attempt_at)
        SELECT CASE WHEN n IN (9000, 9001) THEN 'small' ELSE 'large' END, '', '',
               CASE n WHEN 9000 THEN 'freed' ELSE n::text END, 1,
               CASE WHEN n IN (1, 9000) THEN now() + interval '1 h' END FROM generate_series(1, {STEP + 1000}) n""")
    claims = Claims(plain)
    assert not any(claims.claim() for _ in range(5))
    assert claims.rows_read < 1000
    plain.sql(event)
    assert 9001 in sum((claims.claim() for _ in range(5)), [])
