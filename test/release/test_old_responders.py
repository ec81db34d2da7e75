"""The programs of earlier releases serve consumers with this release's plain SQL install."""

import contextlib
import os
import subprocess

import pytest

from checks import await_until
from cluster import bin_dir, fetch
from consuming import WAIT, await_consumer, await_lock_wait, publish, role
from history import source_of
from managed import Relay, plain_database

pytestmark = [pytest.mark.long_only, pytest.mark.timeout(600),
              pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")]


@pytest.fixture(scope="module", params=["0.5.0", "0.6.0"])
def release(request):
    subprocess.run(["make", "-s", "-j2", "-C", source_of(request.param), "COPT=-O0 -g0 -w -MD",
                    f"PG_CONFIG={os.path.join(bin_dir(), 'pg_config')}", "managed/acemq-relay"], check=True)
    return request.param


@pytest.fixture
def db(release, bare_cluster, broker):
    """The old program consumes as `db.role`, and the new one sends."""
    vhost = broker.vhost()
    with plain_database(bare_cluster, "old_program") as db, role(db, "consumer") as db.role, Relay(db, vhost):
        db.vhost = vhost
        vhost.declare("q")
        vhost.declare("answers")
        with Relay(db, vhost, executable=str(source_of(release) / "managed/acemq-relay"), command="consume",
                   PGUSER=db.role) as old:
            assert release in old.call("--version").stdout
            yield db
            print(old.logged())
    broker.delete_vhost(vhost)


def serve(db, result, body):
    db.sql(f"CREATE FUNCTION answer(p jsonb) RETURNS {result} LANGUAGE plpgsql AS $$ {body} $$")
    db.sql("SELECT acemq.consumer_create('q', 'q', 'answer', mode => 'serve', run_as => %s)", (db.role,))
    await_consumer(db, state="consuming")


def ask(db, payload):
    publish(db, payload, reply_to="answers")
    return db.vhost.get("answers", WAIT).body


@pytest.mark.parametrize("result, value, expected", [
    ("jsonb", "p", b'{"n": 1}'), ("json", "'[1,2]'", b"[1,2]"), ("bytea", r"'\x00ff'", b"\x00\xff"),
    ("jsonb", "NULL", b"null")])
def test_it_answers_requests(db, result, value, expected):
    serve(db, result, f"BEGIN RETURN {value}; END")
    assert ask(db, {"n": 1}) == expected


def test_it_answers_after_the_handler_has_switched_roles(db):
    with role(db) as other:
        db.sql(f"GRANT {other} TO {db.role}")
        serve(db, "jsonb", f"BEGIN SET ROLE {other}; RETURN p; END")
        assert ask(db, 1) == b"1"


def test_it_follows_a_migration(db):
    db.sql("CREATE TABLE prices (amount numeric(10, 0))")
    serve(db, "jsonb", "DECLARE a prices.amount%TYPE := p; BEGIN RETURN a; END")
    assert ask(db, 1.25) == b"1"
    db.sql("ALTER TABLE prices ALTER amount TYPE numeric(10, 2)")
    await_until(lambda: ask(db, 1.25) == b"1.25", WAIT, "a new session")


def test_a_call_that_fails_on_a_migration_keeps_its_attempt(db):
    db.sql("CREATE TABLE prices AS SELECT 7 AS old; GRANT SELECT ON prices TO PUBLIC")
    serve(db, "jsonb", "BEGIN RETURN (SELECT old FROM prices); END")
    assert ask(db, 1) == b"7"
    with contextlib.closing(db.connect()) as migration:
        fetch(migration, "ALTER TABLE prices RENAME old TO new; CREATE OR REPLACE FUNCTION answer(p jsonb)"
                         " RETURNS jsonb LANGUAGE sql AS 'SELECT to_jsonb(new) FROM prices'")
        publish(db, 1, reply_to="answers")
        await_lock_wait(db)
        migration.commit()
    assert db.vhost.get("answers", WAIT).body == b"7"
