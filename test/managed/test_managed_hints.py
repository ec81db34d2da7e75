"""A commit wakes an idle acemq-relay with a notification, which is rare and on which nothing depends."""

import contextlib
import random
import time

import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch
from managed import OPERATOR, Relay
from pooler import PgBouncer

ADD = "SELECT acemq.outbox_add('', 'q', '1')"
INSERT = "INSERT INTO acemq.outbox (exchange, routing_key, body) VALUES ('', 'q', '1')"
REQUEST = "SELECT acemq._request_hint(600000)"
REQUESTED = "SELECT to_timestamp(last_value / 1000.0) > clock_timestamp() FROM acemq.hint_until"
DUE = [ADD, "SELECT acemq.outbox_add('', 'q', '1', not_before => now())",
       "SELECT acemq.outbox_add_bytes('', 'q', 'x')", "SELECT acemq.outbox_add_many('', 'q', '{1, 2}')",
       "SELECT acemq._outbox_add_copy('q', 'id', '\\x0000', 'x')", f"{ADD}; TRUNCATE acemq.outbox"]
SILENT = [INSERT, "SELECT acemq.outbox_add('', 'q', '1', not_before => now() + '1 h')",
          "SELECT acemq.outbox_add_many('', 'q', '{1, 2}', not_before => now() + '1 h')"]


def listen(db):
    """A function that returns the number of notifications since its last call."""
    session = db.connect(True)
    fetch(session, "LISTEN acemq_relay")

    def count():
        fetch(session, "NOTIFY acemq_relay, 'last'")  # they come in order
        heard, session.notifies = session.notifies, []
        assert heard[-1].payload == "last"
        return len(heard) - 1

    return count


def send_one(db, vhost, statement=ADD):
    db.sql(statement)
    assert vhost.get("q", 60).body == b"1"
    await_empty_outbox(db)


def replace_function(db, function, body):
    header = db.value("SELECT split_part(pg_get_functiondef(%s::regproc), '$function$', 1)", (function,))
    db.sql(f"{header} $$ BEGIN {body}; END $$")


def test_each_request_gets_one_hint_from_the_next_due_message(plain):
    draw, hints, is_requested = random.Random(1), listen(plain), False
    for _ in range(200):
        if draw.random() < 0.4:
            is_requested = draw.random() < 0.8
            plain.sql(REQUEST if is_requested else "SELECT acemq._request_hint(-1)")
        statement, end = draw.choice(DUE + SILENT), draw.choice(["COMMIT"] * 4 + ["ROLLBACK"])
        plain.sql(f"BEGIN; {statement}; {end}")
        assert hints() == (is_requested and statement in DUE and end == "COMMIT"), statement
        is_requested &= statement in SILENT


def test_one_of_many_overlapping_transactions_notifies(plain):
    hints, sessions = listen(plain), [plain.connect() for _ in range(10)]
    plain.sql(REQUEST)
    for session in sessions:
        fetch(session, ADD)
    for session in sessions:
        session.commit()
    assert hints() == 1


@pytest.mark.quick
def test_a_commit_wakes_the_relay_also_after_a_lost_connection(plain, vhost):
    """Here no poll finds anything, so only a hint can lead to a claim."""
    vhost.declare("q")
    replace_function(plain, "acemq._relay_has_work", "RETURN false")
    with Relay(plain, vhost, "--poll-interval=60s") as relay:
        for _ in range(2):
            await_until(lambda: plain.value(REQUESTED), 60, relay.logged)
            await_until(lambda: plain.sql(ADD) and vhost.count("q"), 60, relay.logged, interval=0.1)
            plain.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = %s", (OPERATOR,))
            plain.sql("TRUNCATE acemq.outbox; SELECT acemq._request_hint(-1)")
            vhost.drain("q")


def test_without_a_hint_the_poll_finds_the_message(db):
    db.vhost.declare("q")
    replace_function(db, "acemq._send_hint", "NULL")
    for statement in (ADD, INSERT, "SELECT acemq.outbox_add('', 'q', '1', not_before => now() + '200 ms')"):
        await_until(lambda: db.value(REQUESTED), 60)
        send_one(db, db.vhost, statement)


def test_idle_polls_write_one_request_in_ten_seconds(plain):
    hints, began, values = listen(plain), time.monotonic(), set()
    for _ in range(100):
        plain.sql("SELECT acemq._relay_poll(NULL, 200, NULL)")
        values.add(plain.value("SELECT last_value FROM acemq.hint_until"))
    assert len(values) <= 1 + (time.monotonic() - began) / 10
    for _ in range(2):  # a request that was used up is made again at once
        plain.sql("SELECT acemq._relay_poll(NULL, 60000, NULL)")
        plain.sql(f"{ADD}; TRUNCATE acemq.outbox")
        assert hints() == 1


def test_a_request_does_not_wait_for_a_standby(plain):
    poll = "SELECT acemq._relay_poll(NULL, 60000, NULL); SHOW synchronous_commit"
    assert [plain.value(poll), plain.value(poll)] == ["off", "on"]


@pytest.mark.long_only
def test_a_frozen_relay_gets_no_hints(db):
    hints = listen(db)
    await_until(lambda: db.value(REQUESTED), 60)
    with db.relay.frozen():
        await_until(lambda: db.value(f"SELECT NOT ({REQUESTED}) AND bool_and(state = 'idle') FROM pg_stat_activity"
                                     " WHERE usename = %s", (OPERATOR,)), 60)
        db.sql(ADD)
        assert hints() == 0


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("reason", ["setting", "pooler", "full queue"])
def test_the_relay_only_polls(plain, vhost, reason):
    vhost.declare("q")
    environment = {"ACEMQ_NOTIFY": "off" if reason == "setting" else "on"}
    with contextlib.closing(PgBouncer(plain.cluster, plain.cluster.sockets, OPERATOR)) as pooler:
        if reason == "pooler":
            pooler.restart()
            environment |= pooler.environment()
        elif reason == "full queue":  # to fill it takes 8 GB
            plain.sql("ALTER FUNCTION pg_notification_queue_usage RENAME TO real_usage;"
                      "CREATE FUNCTION pg_catalog.pg_notification_queue_usage() RETURNS float8 RETURN 0.5")
        with Relay(plain, vhost, **environment) as relay:
            for _ in range(3):
                send_one(plain, vhost)
            assert "prepared statement" not in relay.logged()
    assert not plain.value("SELECT is_called FROM acemq.hint_until")


@pytest.mark.usefixtures("two_phase")
def test_a_transaction_can_be_prepared_whatever_was_requested(db):
    db.vhost.declare("q")
    for _ in range(3):
        send_one(db, db.vhost)
    assert not db.value("SELECT is_called FROM acemq.hint_until")
    for statement in DUE:
        db.sql(REQUEST)
        db.sql(f"BEGIN; {statement}; PREPARE TRANSACTION 'p'")
        db.sql("ROLLBACK PREPARED 'p'")
    db.sql(f"BEGIN; {ADD}; PREPARE TRANSACTION 'p'")
    send_one(db, db.vhost, "COMMIT PREPARED 'p'")


def test_the_relay_stops_preparing_in_a_session_that_loses_its_statements(db):
    db.vhost.declare("q")
    replace_function(db, "acemq._relay_check_allowed", "EXECUTE 'DEALLOCATE ALL'")
    db.relay.await_log("prepared statement")
    send_one(db, db.vhost)


@pytest.mark.long_only
def test_steady_traffic_is_claimed_in_batches(plain, vhost):
    """A slow machine makes fewer claims, and so cannot fail this.  The messages are too few for a sweep."""
    vhost.declare("q")
    plain.sql("UPDATE acemq.settings SET outbox_retention = '1 h'")
    with Relay(plain, vhost):
        plain.await_state("idle", timeout=60)
        for _ in range(3):
            began = time.monotonic()
            plain.sql("DO $$ BEGIN FOR i IN 1..30 LOOP PERFORM acemq.outbox_add_many('', 'q', '{1, 2}'); COMMIT;"
                      " PERFORM pg_sleep(0.01); END LOOP; END $$")
            await_empty_outbox(plain, rows="acemq.outbox_pending")
            reports = set(plain.sql("DELETE FROM acemq.outbox RETURNING published_at"))
            assert len(reports) <= 2 + (time.monotonic() - began) / 0.04
    assert len(vhost.drain("q")) == 180
