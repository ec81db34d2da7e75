"""0.9.0 marked a message for an early try by negating its attempts.  An upgrade or a restore converts such rows."""

import concurrent.futures

import pytest

from checks import await_until
from cluster import fetch
from make_dump import client, run_script
from managed import installed_database
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

# The optional step of upgrading.md.
PREPARE = "DO $$ BEGIN EXECUTE replace(pg_get_functiondef('acemq._message'::regproc), '::acemq.outbox', ''); END $$"


@pytest.fixture
def old(own_cluster, install):
    with upgrading(own_cluster, install, "0.9.0") as (db, session, upgrade):
        db.sql("""INSERT INTO acemq.outbox (exchange, routing_key, body, attempts, next_attempt_at, published_at)
                  VALUES ('early', '', '', -3, now() + interval '4 min', NULL), ('sent', '', '', -2, NULL, now()),
                         ('held', '', '', 4, now() + interval '4 min', NULL);
                  SELECT acemq.relay_resume(), acemq.outbox_add('new', '', '1')""")
        db.session, db.upgrade = session, lambda: fetch(session, upgrade)
        yield db


def check(db):
    assert db.sql("SELECT attempts FROM acemq.outbox ORDER BY id") == [(3,), (2,), (4,), (0,)]
    assert db.sql("SELECT exchange FROM acemq.outbox_claim()") == [("early",), ("new",)]


def test_an_upgrade(old):
    old.upgrade()
    check(old)


@pytest.mark.long_only
@pytest.mark.parametrize("is_prepared", [False, True])
def test_producers_that_wait_for_the_new_column(old, install, is_prepared):
    """The plain outbox_add() of 0.9.0 builds a row of exactly its columns, and a new session waits in the middle."""
    add = "SELECT acemq.outbox_add('late', '', '1')"
    if is_prepared and install == "plain":
        fetch(old.session, PREPARE)
    sessions = [old.connect(True), old.connect(True)]
    fetch(sessions[0], add)
    fetch(old.session, "BEGIN")
    old.upgrade()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        calls = [pool.submit(fetch, session, add) for session in sessions]
        try:
            await_until(lambda: old.value("SELECT count(*) FROM pg_locks WHERE NOT granted") == 2, 30)
        finally:
            fetch(old.session, "COMMIT")
    errors = [call.exception() and call.exception().pgcode for call in calls]
    assert errors == [None, "42846" if install == "plain" and not is_prepared else None]
    for session in sessions:
        fetch(session, add)
    assert old.value("SELECT count(*) FROM acemq.outbox WHERE exchange = 'late'") == 3 + errors.count(None)


@pytest.mark.long_only
def test_a_dump(old, install, tmp_path):
    """A full dump of the plain install brings its own tables, which the script then upgrades."""
    client(old, "pg_dump", "-f", tmp_path / "dump", *(["--data-only"] if install == "plain" else []))
    with installed_database(old.cluster, "restored", install) as db:
        if install == "extension":
            db.sql("DROP EXTENSION acemq; DROP SCHEMA IF EXISTS acemq")
        run_script(db, tmp_path / "dump")
        db.sql("SELECT acemq.relay_resume()")
        check(db)
