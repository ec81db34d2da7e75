"""outbox_claim() and the claim of acemq-relay take turns, in both installs."""

import random

import psycopg2
import pytest

from cluster import fetch
from managed import installed_database

OWN = "SELECT id FROM acemq.outbox_claim(1, relay => 'own')"
PROGRAM = "SELECT id FROM acemq._relay_claim('program', '1 min', 1, 1000, '{}', '{}', NULL, NULL) WHERE id IS NOT NULL"

pytestmark = pytest.mark.both_installs


@pytest.fixture
def either(bare_cluster, install):
    with installed_database(bare_cluster, "either", install) as db:
        yield db


@pytest.fixture
def two_rows(either):
    either.sql("SELECT acemq.outbox_add('', 'q' || n, '1') FROM generate_series(1, 2) n")
    return either


@pytest.mark.long_only
def test_outbox_claim_gets_nothing_during_a_claim_of_the_program(two_rows):
    claiming = two_rows.connect()
    assert fetch(claiming, PROGRAM) == [(1,)]
    assert two_rows.sql(OWN) == []
    claiming.rollback()
    assert two_rows.sql(OWN) == [(1,)]


def test_the_program_waits_for_outbox_claim(two_rows):
    claiming = two_rows.connect()
    assert fetch(claiming, OWN) == [(1,)]
    with pytest.raises(psycopg2.errors.LockNotAvailable):
        two_rows.sql(PROGRAM)
    claiming.rollback()
    assert two_rows.sql(PROGRAM) == [(1,)]


def test_a_claim_finds_the_free_rows_behind_a_long_lane(either):
    either.sql("SELECT acemq.outbox_add('', 'q', '1', ordering_key => 'busy') FROM generate_series(1, 3000);"
               "SELECT acemq.outbox_add('', 'q', '1')")
    assert either.sql("SELECT id FROM acemq.outbox_claim(5)") == [(1,), (3001,)]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("claim", [OWN, PROGRAM], ids=["own", "program"])
def test_a_claim_looks_past_any_number_of_locked_rows(either, claim):
    """Lanes of random kinds and lengths, of which the first row or all are locked, and then one free row."""
    draw = random.Random(50)
    for _ in range(8):
        either.sql("TRUNCATE acemq.outbox RESTART IDENTITY")
        locked = []
        for lane in range(draw.randint(1, 4)):
            key = draw.choice(["NULL", f"'k{lane}'", f"'k{lane}.' || n"])
            ids = [id for id, in either.sql(
                f"INSERT INTO acemq.outbox (exchange, routing_key, body, ordering_key) SELECT 'e{lane}', '', '', {key}"
                f" FROM generate_series(1, {draw.choice([1, 60, 700])}) n RETURNING id")]
            locked += ids[:1] if key.endswith("'") else ids
        either.sql("SELECT acemq.outbox_add('free', '', '1')")
        locker = either.connect()
        fetch(locker, "SELECT FROM acemq.outbox WHERE id = ANY (%s) FOR UPDATE", (locked,))
        assert either.sql(claim) == [(ids[-1] + 1,)]
        locker.rollback()
        assert either.sql(claim) == [(1,)]


def test_a_claim_passes_the_row_lock_of_a_user_but_not_that_of_a_relay(either):
    """The lane has no key.  Its first message is locked, and has a lease that the claim may take over."""
    claim = "SELECT id FROM acemq._relay_claim('program', '1 min', 100, 100000, '{}', '{}', NULL, NULL)"
    report = "SELECT acemq._relay_report('{}', '{{}}', '{{1}}', '{{{}}}', '{{reason}}', '{{{}}}')"
    renewal = "SELECT acemq._relay_heartbeat('5.0.0', 'program', '1 h', '{1}', NULL, '{}', NULL)"
    either.sql("SELECT acemq.outbox_add('', 'q', '1') FROM generate_series(1, 3)")
    locker = either.connect()
    for holder, lease, statement, claimed in [
            ("program", "1 h", "SELECT FROM acemq.outbox WHERE id = 1 FOR UPDATE", [(2,), (3,)]),
            ("other", "0", "UPDATE acemq.outbox SET priority = 1 WHERE id = 1", [(2,), (3,)]),
            *((holder, lease, report.format(holder, *outcome), [])
              for outcome in [("released", False), ("released", True), ("failed", False)]
              for holder, lease in [("program", "1 h"), ("other", "0")]),
            ("program", "1 min", renewal, [])]:
        either.sql("UPDATE acemq.outbox SET leased_by = CASE id WHEN 1 THEN %s END,"
                   " leased_until = CASE id WHEN 1 THEN now() + %s END", (holder, lease))
        fetch(locker, statement)
        assert either.sql(claim) == claimed, statement
        locker.rollback()


def test_the_program_never_retires_the_copy_of_a_consumer(either):
    """It stops holding its lane instead.  The others are an ordinary message and one of outbox_add_raw()."""
    either.sql(r"""INSERT INTO acemq.outbox (exchange, routing_key, body, attempts, leased_by, properties, mandatory)
                   SELECT '', 'q', '', 9, 'program', * FROM (VALUES ('\x0000'::bytea, NULL), ('\x0000', false),
                                                                    (NULL, NULL), ('\x0000', true)) kinds;
                   SELECT acemq._relay_report('program', '{}', '{1,2,3,4}', array_fill('failed'::text, '{4}'),
                                              '{}', '{}')""")
    assert either.sql("SELECT retired_at IS NOT NULL, not_before > now(), next_attempt_at FROM acemq.outbox"
                      " ORDER BY id") == [(False, True, None)] * 2 + [(True, None, None)] * 2


@pytest.mark.parametrize("claim", [OWN, PROGRAM], ids=["own", "program"])
def test_no_back_off_is_longer_than_the_setting(either, claim):
    """The second message has failed while the clock was eight hours ahead."""
    either.sql("INSERT INTO acemq.outbox (exchange, routing_key, body, attempts, next_attempt_at)"
               " VALUES ('a', '', '', 9, now() + interval '5 min'), ('b', '', '', 1, now() + interval '8 h')")
    assert either.sql(claim) == [(2,)]


def test_nor_is_that_of_a_stuck_copy(either):
    either.sql(r"""INSERT INTO acemq.outbox (exchange, routing_key, body, properties, attempts, last_error, not_before)
                   SELECT '', queue, '', '\x0000', attempts, 'NO_ROUTE', now() + interval '8 h'
                   FROM (VALUES ('a retry', 0), ('stuck', 10)) AS copies (queue, attempts);
                   SELECT acemq._relay_purge()""")
    assert either.sql(PROGRAM) == [(2,)]


@pytest.mark.parametrize("timing", ["", "INITIALLY DEFERRED"])
@pytest.mark.parametrize("table, key", [("idempotency", "message_id"), ("outbox", "id")])
def test_a_foreign_key_stops_only_the_purge_of_its_table(either, table, key, timing):
    either.sql(f"""
        INSERT INTO acemq.idempotency VALUES ('old', 'CONFIRMED', NULL, '2020-01-01', '2020-01-02');
        INSERT INTO acemq.outbox (exchange, routing_key, body, published_at) VALUES ('e', '', '', '2020-01-01');
        CREATE TABLE mine AS SELECT {key} FROM acemq.{table};
        ALTER TABLE mine ADD FOREIGN KEY ({key}) REFERENCES acemq.{table} {timing}""")
    session = either.connect(True)
    assert [fetch(session, "SELECT acemq._relay_purge()") for _ in range(2)] == [[(False,)]] * 2
    assert [name for name in ("idempotency", "outbox") if either.sql(f"SELECT FROM acemq.{name}")] == [table]
    assert [f"acemq.{table}_retention" in notice for notice in session.notices] == [True]


def test_an_error_in_the_bookmark_is_reported_and_leases_are_renewed(two_rows):
    two_rows.sql(PROGRAM)
    two_rows.sql("ALTER FUNCTION acemq._occupied_ids RENAME TO missing")
    [(renewed, stall)] = two_rows.sql(
        "SELECT renewed, stall FROM acemq._relay_heartbeat('5.0.0', 'program', '1 h', '{1}', NULL, '{}', NULL)")
    assert renewed and "_occupied_ids" in stall
    assert two_rows.value("SELECT leased_until > now() + interval '50 min' FROM acemq.outbox WHERE id = 1")
