"""Cancelling a timer that has fired does not read the timers that wait."""

import uuid

import pytest

from cluster import fetch
from managed import installed_database

IDS = ["hold-7", "", "7", "x" * 36, "hold-1234-2026-12-31 18:22:26.123+00", "ü" * 18,
       "0b9c6f0e-5a52-7c1b-9d53-7f1f4e2a8c11", "expire:0b9c6f0e-5a52-4c1b-9d53-7f1f4e2a8c11"]
CANCEL = "SELECT acemq.outbox_cancel(%s)"


@pytest.fixture
def db(install_cluster, install):
    with installed_database(install_cluster, "timers", install) as database:
        yield database


@pytest.mark.both_installs
@pytest.mark.parametrize("timers", [2000, pytest.param(30000, marks=pytest.mark.long_only)])
def test_an_id_of_the_caller_needs_no_scan(db, timers):
    db.sql("SELECT count(acemq.schedule_in('1 h', '', 'q', '1', message_id => 't' || nullif(n %% 2, 0) * n))"
           " FROM generate_series(1, %s) n", (timers,))
    read = """SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class
              WHERE relnamespace = 'acemq'::regnamespace AND relname ~ '^outbox'"""
    for preparation in ("SELECT", "ANALYZE acemq.outbox"):
        db.sql(preparation)
        with db.connect() as session:
            for message_id in IDS:
                assert fetch(session, CANCEL, (message_id,)) == [(False,)]
            assert fetch(session, read)[0][0] < 20


@pytest.mark.both_installs
def test_a_row_that_was_inserted_directly_is_found_whatever_its_id(db):
    for message_id in [*IDS, str(uuid.uuid4()), "üüüüüüüü-üüüü-4üüü-üüüü-üüüüüüüüüüüü"]:
        for properties, mandatory, is_cancelled in [(None, None, True), (b"\0\0", True, True), (b"\0\0", None, False)]:
            db.sql("INSERT INTO acemq.outbox (message_id, exchange, routing_key, body, properties, mandatory)"
                   " VALUES (%s, '', 'q', '1', %s, %s)", (message_id, properties, mandatory))
            assert db.value(CANCEL, (message_id,)) == is_cancelled


@pytest.mark.extension_only("the plain SQL install always runs an INSERT")
def test_the_index_for_such_rows_leaves_adding_its_fast_path(db):
    plans = "SELECT FROM pg_backend_memory_contexts WHERE starts_with(ident, 'INSERT INTO acemq.outbox ')"
    with db.connect() as session:
        fetch(session, "SELECT acemq.outbox_add('', 'q', '1', ordering_key => key, not_before => due)"
                       " FROM unnest(ARRAY['k', NULL]) key, unnest(ARRAY[now() + '1 h', NULL]) due")
        assert not fetch(session, plans)
        fetch(session, "SELECT acemq.outbox_add('', 'q', '1', message_id => 'm')")
        assert fetch(session, plans)
