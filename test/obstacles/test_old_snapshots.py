"""An old snapshot keeps sent rows in the outbox's indexes, and acemq-relay does not read them again and again."""

import json
import random

import pytest

from backlogs import Claims
from cluster import Cluster, fetch
from managed import plain_database
from wall_clock import WallClock

pytestmark = pytest.mark.plain_only("the bookmark is that of acemq-relay")

# What is left in the outbox before each burst: how many messages, and what is wrong with the first.
LEFT = {"nothing": (0, "NULL, NULL"), "retired": (1, "now(), NULL"), "held": (40, "NULL, now() + interval '1 h'")}


@pytest.fixture(scope="module")
def server():
    cluster, clock = Cluster(preload=None, use_templates=True), WallClock()
    cluster.server_environment = {"LD_PRELOAD": clock.library, "ACEMQ_TEST_CLOCK": clock.path}
    cluster.clock, cluster.ahead = clock, 0
    with cluster:
        yield cluster


@pytest.fixture
def db(server):
    with plain_database(server, "snapshot") as db:
        db.sql("UPDATE acemq.settings SET retry_delay_max = '1 h'")
        fetch(db.connect(), "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT")
        yield db


def add(db, exchange, count, is_scheduled, first="NULL, NULL"):
    due = "clock_timestamp() + interval '1 s'" if is_scheduled else "NULL::timestamptz"
    insert = "INSERT INTO acemq.outbox (exchange, routing_key, body, not_before, retired_at, next_attempt_at)"
    return [id for id, in db.sql(f"""
        WITH first AS ({insert} SELECT '{exchange}', '', '', {due}, {first} WHERE {count} > 0 RETURNING id),
        others AS ({insert} SELECT '{exchange}', '', '', {due}, NULL, NULL FROM first, generate_series(2, {count})
                   RETURNING id)
        TABLE first UNION ALL TABLE others""")]


def pass_time(db, claims, heartbeats=4):
    """The least pages that a heartbeat has read, since the rare look between the ranges reads them all."""
    pages = []
    for _ in range(heartbeats):
        db.cluster.ahead += 7
        db.cluster.clock.set(db.cluster.ahead)
        claims.heartbeat()
        pages.append(claims.pages_read)
    return min(pages)


@pytest.mark.long_only
@pytest.mark.parametrize("is_scheduled", [False, True], ids=["immediate", "scheduled"])
@pytest.mark.parametrize("left", LEFT)
def test_no_call_reads_more_with_each_message_that_was_sent(db, left, is_scheduled):
    claims, (count, first) = Claims(db), LEFT[left]
    for burst in range(3):
        add(db, f"left{burst}", count, is_scheduled, first)
        pass_time(db, claims, 1)
        add(db, "live", 8000, is_scheduled)  # they fill 200 pages
        db.sql("DELETE FROM acemq.outbox WHERE exchange = 'live'")
        pass_time(db, claims)

    assert pass_time(db, claims, 2) < 100
    claims.call("SELECT acemq._relay_has_work(%s)", (json.dumps(claims.bookmark),))
    assert claims.pages_read < 30
    ids = add(db, "live", 1, False)
    assert claims.claim() == ids
    assert claims.rows_read < 1000


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.long_only) for n in range(1, 10))])
@pytest.mark.sampled
def test_the_bookmark_hides_no_message(db, seed):
    """Messages are sent, retired, released and committed late, far apart.  A claim gets all that are free."""
    draw, claims, writers = random.Random(seed), Claims(db), []
    fetch(claims.session, "SET datestyle = 'SQL, DMY'; SET timezone = 'Asia/Kolkata'; COMMIT")
    for n in range(60):
        event = draw.choice(["add", "retire", "retire", "release", "begin", "commit", "skip", "skip"])
        if event in ("add", "retire"):
            add(db, f"e{n}", 1, draw.random() < 0.5, "now(), NULL" if event == "retire" else "NULL, NULL")
        elif event == "release":
            db.sql("SELECT acemq.outbox_release(message_id) FROM acemq.outbox_retired ORDER BY md5(id::text) LIMIT 1")
        elif event == "begin":
            writers.append(db.connect())
            fetch(writers[-1], "SELECT acemq.schedule_in(%s, 'late', '', '1')", (draw.choice(["0", "1 ms"]),))
        elif event == "commit" and writers:
            writers.pop(draw.randrange(len(writers))).commit()
        else:
            db.sql("SELECT setval('acemq.outbox_id_seq', nextval('acemq.outbox_id_seq') + 2000)")
        claims.bookmark["look_at"] = "infinity"
        due = db.sql("SELECT id FROM acemq.outbox_pending WHERE (not_before > now()) IS NOT TRUE")
        ids = claims.claim()
        assert {id for id, in due} <= set(ids)
        claims.confirm(ids)
        pass_time(db, claims, draw.randint(1, 3))


def test_a_writer_in_a_copy_of_the_database_does_not_hold_the_bookmark(db):
    with plain_database(db.cluster, "copy") as copy:
        assert len({each.value("SELECT 'acemq.outbox'::regclass::oid") for each in (db, copy)}) == 1
        fetch(copy.connect(), "SELECT acemq.outbox_add('e', '', '1')")
        claims = Claims(db)
        db.sql("SELECT setval('acemq.outbox_id_seq', 5000)")
        pass_time(db, claims)
        assert claims.bookmark["settled"] == 5000


@pytest.mark.parametrize("due", ["NULL", "'2020-02-02'"], ids=["immediate", "scheduled"])
def test_a_row_with_an_old_id_of_its_own_is_found(db, due):
    claims = Claims(db)
    db.sql("SELECT setval('acemq.outbox_id_seq', 5000)")
    pass_time(db, claims)
    db.sql("INSERT INTO acemq.outbox (id, created_at, not_before, exchange, routing_key, body)"
           f" VALUES (7, '2020-01-01', {due}, 'e', '', '')")
    pass_time(db, claims, 1)
    assert claims.claim() == [7]
