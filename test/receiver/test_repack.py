"""REPACK (CONCURRENTLY) moves rows while acemq writes them, also by its paths that bypass the executor."""

import concurrent.futures
import threading

import pytest

from cluster import fetch, major_version
from consuming import assert_clean, await_effects, consume

pytestmark = pytest.mark.skipif(major_version() < 19, reason="REPACK came with PostgreSQL 19")


def test_no_message_or_key_is_lost(db):
    def produce():
        session, ids = db.connect(autocommit=True), []
        while not done.wait(0.01):
            ids += [id for (id,) in fetch(session, "SELECT acemq.outbox_add('', 'q', '1') FROM generate_series(1, 5)")]
        return ids

    consume(db)
    done = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        producing = pool.submit(produce)
        try:
            await_effects(db, 1)
            for table in 5 * ["outbox", "idempotency"]:
                db.sql(f"REPACK (CONCURRENTLY) acemq.{table}")
        finally:
            done.set()
    sent = producing.result()
    assert sorted(effect["id"] for effect in await_effects(db, len(sent))) == sorted(sent)
    assert_clean(db)
    assert db.value("SELECT count(*) FROM acemq.idempotency") == len(sent)
