"""outbox_resend sends kept messages again, as they were and in their order, to one receiver."""

import itertools
import pathlib
import random
import re

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch
from consuming import WAIT, call

pytestmark = pytest.mark.both_installs

RESEND = "SELECT acemq.outbox_resend('events', now() - interval '1 h', 'infinity', 'again')"
# Half of them have no ordering key, and every seventh was scheduled.
KEPT = """
    INSERT INTO acemq.outbox (exchange, routing_key, message_id, body, ordering_key,
                              created_at, not_before, published_at)
    SELECT 'events', 'k', n, repeat('1', 300)::bytea, nullif(mod(n, 2) * mod(n, 100), 0),
           at, CASE mod(n, 7) WHEN 0 THEN at + '1 us' END, now()
    FROM generate_series(1, %s) n, LATERAL (SELECT now() - interval '30 min' + n * interval '1 ms') AS added (at)"""
OPTIONS = dict(type="t", headers='{"h": [1, "é"]}', correlation_id="c", causation_id="a", version=2, priority=3,
               expiration="1 h", reply_to="r", persistent=False, content_type="text/plain")


@pytest.fixture
def keeping(db):
    db.configure(outbox_retention="1d")
    for name in "events", "again":
        db.vhost.declare(name, name)
    return db


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long_only) for seed in (1, 2, 3))])
def test_each_lane_arrives_as_it_did(keeping, seed):
    """Some messages fall due behind later ones.  A body is the name of its lane.

    A message that falls due while the worker is stopped can be passed, as G5 allows.
    Its copy may return there.
    """
    def arrivals(queue):
        return {m.properties.message_id: (m.body, m.routing_key, vars(m.properties))
                for m in db.vhost.drain(queue, 202, WAIT)}

    def swapped_pairs(arrived):
        return {(a, b) for a, b in itertools.combinations(arrived, 2)
                if arrived[a][0] == arrived[b][0] and joined_at[a] > joined_at[b]}

    db, rng = keeping, random.Random(seed)
    with db.relay_stopped():
        call(db, "schedule_in", "1.5 s", "events", "k", '"ladder"', via="ladder")
        call(db, "outbox_add_raw", "events", "", b"\0raw", '{"app_id": "x", "timestamp": 1}')
        for n in range(200):
            lane = rng.choice(["0", "1", "2"])
            options = dict(rng.sample(sorted(OPTIONS.items()), 3), ordering_key=None if lane == "0" else lane,
                           message_id=rng.choice([None, f"m{n}"]))
            delay = [f"{rng.randrange(1, 500)} ms"] if lane != "0" and rng.random() < 0.3 else []
            call(db, "schedule_in" if delay else "outbox_add", *delay, "events", rng.choice("ab"), lane, **options)
        joined_at = dict(db.sql("SELECT message_id, greatest(created_at, not_before) FROM acemq.outbox"))
    first = arrivals("events")
    await_empty_outbox(db, rows="acemq.outbox_pending")
    db.sql(f"BEGIN; {RESEND}; ROLLBACK")
    for _ in range(2):
        assert db.value(RESEND) == 202
        copies = arrivals("again")
        assert len(copies) == 202 and copies == first
        assert swapped_pairs(copies) <= swapped_pairs(first)
    await_empty_outbox(db, rows="acemq.outbox_pending")
    assert [db.vhost.count(queue) for queue in ("events", "again")] == [0, 0]


@pytest.mark.long_only
def test_a_call_that_commits_late_is_sent_in_order(keeping, long_run):
    db, count = keeping, 20_000 if long_run else 2_000
    db.sql(KEPT, (count,))
    session = db.connect()
    assert fetch(session, RESEND) == [(count,)]
    call(db, "outbox_add", "events", "k", "1")
    db.vhost.get("events", WAIT)
    with db.vhost.collect("again") as collector:
        session.commit()
        ids = [int(m.properties.message_id) for m in collector.wait(count, 3 * WAIT)]
    assert sorted(ids, key=lambda n: n % 2 * n % 100) == sorted(range(1, count + 1), key=lambda n: n % 2 * n % 100)
    await_until(lambda: db.value("SELECT pending FROM acemq.status") == 0, WAIT)


@pytest.mark.long_only
def test_the_arguments_select_and_no_mistake_widens_them(keeping):
    db = keeping
    hours = db.value("SELECT ARRAY(SELECT now() - n * interval '1 h' FROM generate_series(0, 25) n)")
    db.sql("""INSERT INTO acemq.outbox (exchange, routing_key, body, published_at) SELECT exchange, key, '1', at
              FROM unnest(ARRAY['events', '']) exchange, unnest(ARRAY['a', 'a.b', 'a.b.c', 'a|b', '']) key,
                   unnest(%s) at""", (hours[:6],))
    call(db, "schedule_in", "1 h", "events", "a", "1")
    good = dict(exchange="events", since=hours[3], until=hours[2], to_exchange="again", routing_keys=["#"])
    for change, count in [({}, 10), ({"until": "infinity"}, 20), ({"routing_keys": ["a.*"]}, 2),
                          ({"routing_keys": ["a.#", "a"]}, 6), ({"routing_keys": ["a|b", ""]}, 4),
                          ({"exchange": "", "routing_keys": ["a"]}, 2), ({"exchange": "event"}, 0)]:
        assert call(db, "outbox_resend", **good | change) == count, change
    for change, state in [*(({name: None}, "22004") for name in good), ({"routing_keys": ["a", None]}, "22004"),
                          ({"routing_keys": []}, "22023"), ({"since": hours[25]}, "22023"),
                          ({"since": "-infinity"}, "22023"), ({"until": hours[4]}, "22023"),
                          ({"to_exchange": ""}, "22023"), ({"exchange": ""}, "22023")]:
        with pytest.raises(psycopg2.Error) as raised:
            call(db, "outbox_resend", **good | change)
        assert raised.value.pgcode == state and raised.value.diag.message_hint, change

    session = db.connect(autocommit=True)
    fetch(session, RESEND)
    assert session.notices == []
    fetch(session, f"SELECT acemq.outbox_purge('30 min'); {RESEND}")
    assert "no message is kept that was sent before" in session.notices[0]


@pytest.mark.long_only
def test_a_million_messages_take_little_memory(keeping):
    def peak_megabytes():
        return int(re.search(r"VmPeak:\s*(\d+)", status.read_text())[1]) // 1024

    with keeping.relay_stopped():
        keeping.sql(KEPT, (1_000_000,))
        session = keeping.connect()
        status = pathlib.Path(f"/proc/{session.get_backend_pid()}/status")
        before = peak_megabytes()
        assert fetch(session, RESEND) == [(1_000_000,)]
        assert peak_megabytes() - before < 64
        session.close()
