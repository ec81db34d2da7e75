"""Claim checks between services: the shared directory, and the fetch function."""

import os
import shutil
import uuid
from pathlib import Path

import psycopg2.errors
import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, await_effects, call, consume, publish, publish_all, role

pytestmark = pytest.mark.extension_only("the plain install keeps payloads only in its own table")

CHECKED = b"\xac\x01\x01"


def configure(db, name, value):
    """For this session, and for processes that start later."""
    db.sql(f"ALTER DATABASE {db.name} SET acemq.{name} = %s; SET acemq.{name} = %s", (str(value),) * 2)


@pytest.fixture
def directory(db):
    path = Path(db.cluster.directory, f"claims-{db.name}")
    path.mkdir()
    path.chmod(0o750)
    os.chown(path, os.stat(db.cluster.data).st_uid, -1)
    configure(db, "claim_check_directory", path)
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def sender(db, relay_settings):
    """Another database on the same virtual host."""
    settings = {**relay_settings(db.vhost), "acemq.claim_check_threshold": "64kB"}
    with db.cluster.database(f"{db.name}_sender", settings) as other:
        yield other


def assert_40_mb_arrive(sender, db, **options):
    db.vhost.declare("q")
    db.sql("""CREATE TABLE digests (md5 text); GRANT ALL ON digests TO PUBLIC;
              CREATE FUNCTION digest(jsonb) RETURNS void LANGUAGE sql
              AS $$ INSERT INTO digests VALUES (md5($1 ->> 'text')) $$""")
    call(db, "consumer_create", "q", "q", "digest", **options)
    (sent, _), = sender.sql("""SELECT md5(t), acemq.outbox_add('', 'q', jsonb_build_object('text', t))
                               FROM repeat('0123456789', 4 * 1024 * 1024) t""")
    await_consumer(db, acked=1)
    assert db.sql("TABLE digests") == [(sent,)]


@pytest.mark.long_only
def test_two_databases_share_a_directory(db, sender, directory):
    configure(sender, "claim_check_directory", directory)
    assert_40_mb_arrive(sender, db)
    file, = directory.iterdir()
    assert uuid.UUID(file.name).version == 4 and file.stat().st_mode & 0o777 == 0o640
    assert call(db, "claim_check_purge", "0") == 0 and file.exists()
    await_until(lambda: call(sender, "claim_check_purge", "0") == 1, WAIT, "the sender purges its file")
    assert not file.exists()


@pytest.mark.long_only
def test_two_databases_share_a_table_through_postgres_fdw(db, sender):
    address = sender.cluster.environment()
    db.sql("""CREATE EXTENSION postgres_fdw;
              CREATE SERVER sender FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host %s, port %s, dbname %s);
              CREATE USER MAPPING FOR CURRENT_USER SERVER sender;
              IMPORT FOREIGN SCHEMA acemq LIMIT TO (claim_check) FROM SERVER sender INTO public;
              CREATE FUNCTION from_sender(text) RETURNS bytea
              RETURN (SELECT payload FROM public.claim_check WHERE key = $1)""",
           (address["PGHOST"], address["PGPORT"], sender.name))
    configure(db, "claim_check_fetch", "public.from_sender")
    assert_40_mb_arrive(sender, db)


def test_files_follow_the_transaction(db, directory):
    session = db.connect()

    def put():
        return fetch(session, "SELECT acemq.claim_check_put('x')")[0][0]

    put()
    session.rollback()
    kept = put()
    assert (directory / kept).read_bytes() == b"x"
    fetch(session, "SAVEPOINT a; SAVEPOINT b")
    put()
    assert fetch(session, "SELECT acemq.claim_check_delete(%s), acemq.claim_check_get(%s)", (kept, kept)) == [
        (True, None)]
    fetch(session, "RELEASE b; ROLLBACK TO a")
    assert call(db, "claim_check_purge", "0") == 0
    session.commit()
    assert fetch(session, "SELECT acemq.claim_check_purge('0')") == [(1,)]
    session.rollback()
    assert os.listdir(directory) == [kept]

    fetch(session, "SET synchronous_commit = off; SELECT acemq.claim_check_delete(%s)", (kept,))
    assert fetch(session, "SHOW synchronous_commit") == [("on",)]
    session.commit()
    assert os.listdir(directory) == [] and call(db, "claim_check_delete", kept) is False


def test_a_prepared_transaction_loses_no_file(db, directory):
    old = call(db, "claim_check_put", b"old")
    new = db.value("BEGIN; SELECT acemq.claim_check_put('new')")
    db.sql("PREPARE TRANSACTION 'put'")
    db.sql("BEGIN; SELECT acemq.claim_check_delete(%s); PREPARE TRANSACTION 'delete'", (old,))
    for statement in ("BEGIN; ROLLBACK", "COMMIT PREPARED 'put'", "ROLLBACK PREPARED 'delete'"):
        db.sql(statement)
    assert [bytes(call(db, "claim_check_get", key)) for key in (old, new)] == [b"old", b"new"]


def test_the_purge_keeps_what_is_pending_or_foreign(db, directory):
    foreign = directory / str(uuid.uuid4())
    foreign.write_bytes(b"theirs")
    os.utime(foreign, (0, 0))
    session = db.connect(autocommit=True)
    fetch(session, "SET acemq.claim_check_threshold = 0")
    for _ in range(2):
        fetch(session, "SELECT acemq.schedule_at('2100-01-01', '', 'q', '[1]', message_id => 'once')")
    assert session.notices == []
    call(db, "claim_check_put", b"unused")
    assert db.value("SET LOCAL acemq.claim_check_directory = ''; SELECT acemq.claim_check_purge('0')") == 0
    assert [call(db, "claim_check_purge", age) for age in ("1 hour", "0")] == [0, 1]
    assert sorted(file.read_bytes() for file in directory.iterdir()) == [b"[1]", b"theirs"]


def test_a_missing_file_parks_and_an_unreadable_one_retries(db, directory):
    for name in ("../outside", ".hidden", "half.partial", "locked", "both"):
        (directory / name).write_bytes(b"1")
    (directory / "locked").chmod(0)
    (directory / "link").symlink_to("../outside")
    os.mkfifo(directory / "fifo")
    db.sql("INSERT INTO acemq.claim_check VALUES ('both', '2')")
    consume(db, max_attempts=2, retry_delay="0", dead_letters="queue")
    publish_all(db, [(CHECKED + key, {}) for key in (
        b"missing", b"../outside", b".hidden", b"half.partial", b"both\0", b"locked", b"link", b"fifo", b"both")])
    await_consumer(db, parked=5, retried=3, dead_lettered=3, acked=1)
    await_until(lambda: db.vhost.count("q.dlq") == 3, WAIT, "the dead letters arrive")
    assert db.sql("SELECT payload, error ~ 'claim-check file' FROM acemq.peek('q.dlq')") == [(None, True)] * 3

    (directory / "locked").chmod(0o644)
    call(db, "replay", "q.dlq")
    assert [effect["payload"] for effect in await_effects(db, 2)] == [2, 1]


def test_a_missing_directory_is_an_error_of_the_store(db, directory):
    directory.rmdir()
    for function in ("claim_check_put", "claim_check_decode"):
        with pytest.raises(psycopg2.errors.UndefinedFile, match="claim-check directory"):
            call(db, function, CHECKED + b"key")
    for path in ("relative", db.value("SHOW data_directory") + "/"):
        with pytest.raises(psycopg2.errors.InvalidParameterValue):
            db.sql("SET acemq.claim_check_directory = %s", (path,))


def test_the_function_runs_as_the_reader_and_keeps_the_order(db):
    db.sql("""CREATE SEQUENCE fetches; GRANT ALL ON fetches TO PUBLIC;
              CREATE FUNCTION "Fetch it"(key text) RETURNS bytea LANGUAGE plpgsql AS $$
              BEGIN
                  IF nextval('fetches') = 1 THEN PERFORM pg_sleep(600); END IF;
                  RETURN CASE WHEN key <> 'missing' THEN format('{"k": 1, "by": "%s"}', current_user)::bytea END;
              END $$""")
    configure(db, "claim_check_fetch", 'public."Fetch it"')
    db.restart_worker(WAIT)
    with role(db, "stores") as reader:
        consume(db, run_as=reader, on_error="dead_letter",
                ordered_by="payload:k", concurrency=2, timeout="2 s", max_attempts=2,
                retry_delay="0")
        publish_all(db, [(CHECKED + b"slow", {"message_id": "m"})] * 2 + [({"k": 1}, {})])
        assert [effect["payload"].get("by") for effect in await_effects(db, 2)] == [reader, None]
        publish(db, CHECKED + b"missing")
        await_consumer(db, retried=1, duplicates=1, parked=1)
        assert db.value("SELECT last_value FROM fetches") == 3

        db.sql(f"SET ROLE {reader}")
        assert reader.encode() in bytes(call(db, "claim_check_decode", CHECKED + b"key"))
        db.sql(f'RESET ROLE; REVOKE ALL ON FUNCTION "Fetch it" FROM PUBLIC; SET ROLE {reader}')
        for statement in ("SELECT acemq.claim_check_get('key')", "SET acemq.claim_check_fetch = 'f'",
                          "SET acemq.claim_check_directory = '/srv'"):
            with pytest.raises(psycopg2.errors.InsufficientPrivilege):
                db.sql(statement)
    for name in ("nothing", "md5"):
        with pytest.raises(psycopg2.errors.UndefinedFunction, match="claim_check_fetch"):
            db.sql("SET acemq.claim_check_fetch = %s; SELECT acemq.claim_check_get('key')", (name,))
