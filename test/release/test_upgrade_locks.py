"""An upgrade gets its locks from a busy application, fails none of its transactions, and locks no more than it must."""

import concurrent.futures
import contextlib
import itertools
import pathlib
import re
import threading

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from history import PREVIOUS, this_version
from upgrades import INSTALLS, RELEASES, long_only, upgrading

# What an application's transaction does before and after it spends time on work of its own.
STATEMENTS = {"add": "SELECT acemq.outbox_add('e', 'k', '1')", "view": "TABLE acemq.outbox_pending",
              # The lock of "add", for the extension's releases under which today's library adds no message.
              "insert": "INSERT INTO acemq.outbox (exchange, routing_key, body) VALUES ('e', 'k', '1')",
              "runs": "TABLE acemq.saga_run", "letters": "TABLE acemq.dead_letter"}
USE_OF_STORES = ", acemq.idempotency_claim('k'), acemq.claim_check_put('1')"

upgrades = pytest.mark.parametrize("install, release",
                                   [*itertools.product(INSTALLS, ["0.3.0", PREVIOUS]), ("plain", None)])


@pytest.fixture
def upgrade(own_cluster, install, release):
    with upgrading(own_cluster, install, release) as made:
        yield made


def change_views(db, *views):
    db.sql("".join(f"ALTER VIEW acemq.{view} SET (security_invoker);" for view in views))


@pytest.mark.long_only
@upgrades
def test_a_reader_of_several_views(upgrade):
    db, connection, statement = upgrade
    change_views(db, "topology", "consumers", "sagas", "status")
    reader = db.connect()
    fetch(reader, "TABLE acemq.topology")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(fetch, connection, statement)
        try:
            await_until(lambda: db.sql("SELECT FROM pg_locks WHERE NOT granted"), 60)
            fetch(reader, "TABLE acemq.consumers; TABLE acemq.sagas; TABLE acemq.status")
        finally:
            reader.rollback()
        running.result()
    assert db.sql("SELECT relname FROM pg_class WHERE reloptions::text ~ 'security_invoker'") == []


@pytest.mark.long_only
@upgrades
def test_the_lock_timeout_ends_the_wait(upgrade):
    db, connection, statement = upgrade
    change_views(db, "topology")
    fetch(db.connect(), "TABLE acemq.topology")
    with pytest.raises(psycopg2.errors.LockNotAvailable):
        fetch(connection, "SET lock_timeout = '300 ms';" + statement)


@pytest.mark.long_only
@pytest.mark.parametrize("install, release", [("extension", "0.6.0"), ("plain", "0.6.0"), ("plain", None)])
def test_only_the_views_that_change_are_locked(own_cluster, install, release):
    views = ("SELECT relname, pg_get_viewdef(oid) FROM pg_class"
             " WHERE relnamespace = 'acemq'::regnamespace AND relkind = 'v'")
    with upgrading(own_cluster, install, release) as (db, connection, statement):
        db.sql("CREATE OR REPLACE VIEW acemq.metrics AS SELECT * FROM acemq._metrics() LIMIT 0")
        before = db.sql(views)
        fetch(db.connect(), "LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE")  # as a relay's claim does
        fetch(connection, "BEGIN; SET lock_timeout = '5 s';" + statement)
        locked = db.sql("SELECT relname FROM pg_locks JOIN pg_class c ON c.oid = relation"
                        " WHERE relkind = 'v' AND mode = 'AccessExclusiveLock'")
        changed = dict(set(before) - set(fetch(connection, views)))
        assert "metrics" in changed and {name for (name,) in locked} == set(changed)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_two_transactions_that_update_one_row(own_cluster, install):
    """The upgrade gets one table and waits for another, whose reader then waits for a reader of the first."""
    def await_wait(session, seconds):
        await_until(lambda: running.done() or db.sql(
            "SELECT FROM pg_locks WHERE pid = %s AND waitstart < now() - %s * interval '1 s'",
            (session.get_backend_pid(), seconds)), 60)

    update = "UPDATE counter SET n = n + 1"
    with concurrent.futures.ThreadPoolExecutor() as pool, \
            upgrading(own_cluster, install, "0.5.0") as (db, connection, statement):
        db.sql("CREATE TABLE counter AS SELECT 0 AS n")
        holder, first, second = db.connect(), db.connect(), db.connect()
        fetch(holder, STATEMENTS["letters"])
        fetch(first, update)
        fetch(second, STATEMENTS["runs"])
        running = pool.submit(fetch, connection, statement)
        await_wait(connection, 0.3)  # its second attempt
        reading = pool.submit(fetch, first, STATEMENTS["letters"] + "; COMMIT")
        await_wait(connection, 0.6)
        holder.rollback()
        await_until(lambda: db.sql("SELECT FROM pg_locks WHERE relation = 'acemq.saga_run'::regclass"
                                   " AND NOT granted"), 60)
        fetch(second, update + "; COMMIT")
        reading.result()
        running.result()
        assert db.value("TABLE counter") == 2


@contextlib.contextmanager
def busy(db, transactions, seconds):
    """Three sessions for each pair of statements, whose transactions overlap.  None of them may fail."""
    stop = threading.Event()

    def work(first, last, delay):
        session = db.connect()
        stop.wait(delay)
        while not stop.is_set():
            fetch(session, f"{STATEMENTS[first]}; SELECT pg_sleep({seconds}); {STATEMENTS[last]}")
            session.commit()

    with concurrent.futures.ThreadPoolExecutor(3 * len(transactions)) as pool:
        workers = [pool.submit(work, *statements, seconds * n / 3) for statements in transactions for n in range(3)]
        try:
            await_until(lambda: db.value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
                        == len(workers), 60, "all sessions work")
            yield
        finally:
            stop.set()
    for worker in workers:
        worker.result()


@pytest.mark.long_only
@pytest.mark.parametrize("install, release, transactions, seconds", [
    long_only("plain", "0.5.0", [("add", "add")] * 2, 1),
    long_only("extension", "0.5.0", [("runs", "insert"), ("letters", "insert")], 1),
    ("plain", PREVIOUS, [("view", "add")] * 2, 1),
    long_only("extension", PREVIOUS, [("view", "add")] * 2, 1),
    long_only("plain", "0.5.0", [("add", "add")], 5),
    *(long_only(install, "0.5.0", [order], 1) for install in INSTALLS
      for order in [("runs", "view"), ("view", "runs"), ("runs", "letters"), ("letters", "runs")]),
    long_only("plain", "0.5.0", [("add", "view"), ("runs", "view")], 1),
], ids=str)
def test_overlapping_transactions(own_cluster, install, release, transactions, seconds):
    with upgrading(own_cluster, install, release) as (db, connection, statement):
        change_views(db, "outbox_pending")
        with busy(db, transactions, seconds):
            fetch(connection, "SET lock_timeout = '60 s';" + statement)


@pytest.mark.long_only
@pytest.mark.parametrize("install, release", [("extension", PREVIOUS), ("plain", PREVIOUS), ("plain", None)])
def test_it_does_not_wait_for_producers(own_cluster, install, release):
    with upgrading(own_cluster, install, release) as (db, connection, statement):
        fetch(db.connect(), STATEMENTS["add"] + USE_OF_STORES)
        fetch(connection, "SET lock_timeout = '10 s';" + statement)


@pytest.mark.long_only
@pytest.mark.plain_only("only the plain install has a table of settings")
@pytest.mark.parametrize("release, work", [("3.0.0", STATEMENTS["add"]), ("0.7.0", "SELECT 1")])
def test_producers_hold_it_up_only_by_reading_the_settings(own_cluster, install, release, work):
    """That table gets a column in 4.0.0.  The outbox of 0.7.0 changes too, but its stores do not."""
    with upgrading(own_cluster, install, release) as (db, connection, statement):
        producer = db.connect()
        fetch(producer, work + USE_OF_STORES)
        used = db.sql("SELECT relation::regclass::text FROM pg_locks JOIN pg_class c ON c.oid = relation"
                      " WHERE pid = %s AND relkind IN ('r', 'v') AND relnamespace = 'acemq'::regnamespace",
                      (producer.get_backend_pid(),))
        producer.rollback()
        others = {name for (name,) in used} - {"acemq.settings"}
        assert "acemq.idempotency" in others
        fetch(producer, f"LOCK {', '.join(others)} IN ROW EXCLUSIVE MODE")
        fetch(connection, "SET lock_timeout = '10 s';" + statement)


@pytest.mark.long_only
@pytest.mark.extension_only("the plain outbox gets no index in 1.1.0")
def test_producers_go_on_while_the_update_waits_to_build_an_index(own_cluster):
    with upgrading(own_cluster, "extension", "1.0.0") as (db, connection, statement):
        with busy(db, [("insert", "insert")] * 2, 0.2):
            fetch(connection, "SET lock_timeout = '60 s';" + statement)
        assert db.value("SELECT to_regclass('acemq.outbox_inserted_id')")


def listed_and_altered(cluster, server, install, release):
    """The relations that an upgrade would lock first, and those that it then closes to writers."""
    def only_telling(text):
        return re.sub("'(LOCK|ALTER VIEW) %s.*?'", "'INSERT INTO public.listed VALUES (%L::regclass)'", text)

    path = pathlib.Path(f"{server.extensions}/acemq--{release}--{this_version()}.sql")
    update = path.read_text()
    with upgrading(cluster, install, release) as (db, connection, statement):
        names = dict(db.sql("SELECT oid, relname FROM pg_class WHERE relnamespace = 'acemq'::regnamespace"
                            " AND relkind IN ('r', 'v')"))
        path.write_text(only_telling(update))
        try:
            fetch(connection, "BEGIN; CREATE TABLE public.listed (id oid);" + only_telling(statement))
        finally:
            path.write_text(update)
        locks = ("SELECT relation FROM pg_locks WHERE pid = pg_backend_pid()"
                 " AND mode ~ '^(Share|ShareRowExclusive|Exclusive|AccessExclusive)Lock'")
        return [{names[table] for (table,) in fetch(connection, query) if table in names}
                for query in ("TABLE public.listed", locks)]


@pytest.mark.parametrize("release", [*map(long_only, RELEASES[:-1]), PREVIOUS])
@pytest.mark.compares_installs
def test_exactly_the_altered_tables_are_listed(own_cluster, server, release):
    """The list in sql/upgrade/lock.sql serves both installs."""
    listed, altered = zip(*(listed_and_altered(own_cluster, server, install, release) for install in INSTALLS))
    assert set().union(*listed) == set().union(*altered)
