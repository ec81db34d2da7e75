"""A table of ours that its owner has altered: no process dies of it, status says so, and all goes on when it is put back."""

import contextlib

import psycopg2
import pytest

from checks import await_until

pytestmark = pytest.mark.extension_only("only the extension reads its tables in C, which an altered column could crash")

# What is done to the outbox, what is said of it, and how it is put back.
OUTBOX = {
    "another type": (
        ["ALTER TABLE acemq.outbox ALTER COLUMN reply_to TYPE bigint USING 4711"],
        'no column "reply_to" of type text',
        ["ALTER TABLE acemq.outbox ALTER COLUMN reply_to TYPE text USING NULL"]),
    "another type of headers": (
        ["ALTER TABLE acemq.outbox ALTER COLUMN headers TYPE text USING repeat('x', 9)"],
        'no column "headers" of type jsonb',
        ["ALTER TABLE acemq.outbox ALTER COLUMN headers TYPE jsonb USING NULL"]),
    "a null": (
        ["ALTER TABLE acemq.outbox ALTER COLUMN body DROP NOT NULL", "UPDATE acemq.outbox SET body = NULL"],
        'column "body" of the row with id',
        ["UPDATE acemq.outbox SET body = '1'", "ALTER TABLE acemq.outbox ALTER COLUMN body SET NOT NULL"]),
    "a null name": (
        ["ALTER TABLE acemq.outbox ALTER COLUMN message_id DROP NOT NULL", "UPDATE acemq.outbox SET message_id = NULL"],
        'column "message_id" of the row with id',
        ["UPDATE acemq.outbox SET message_id = 'waits'", "ALTER TABLE acemq.outbox ALTER COLUMN message_id SET NOT NULL"]),
    "another column of the name": (
        ["ALTER TABLE acemq.outbox RENAME COLUMN content_type TO was_content_type",
         "ALTER TABLE acemq.outbox ADD COLUMN content_type integer NOT NULL DEFAULT 4711"],
        'no column "content_type" of type text',
        ["ALTER TABLE acemq.outbox DROP COLUMN content_type",
         "ALTER TABLE acemq.outbox RENAME COLUMN was_content_type TO content_type"]),
}

def restarts(db):
    """Changes when the server has restarted its processes after one of them crashed."""
    return db.cluster.log_since().count("all server processes terminated")


def run(db, statements):
    """In one transaction, so that nobody meets half of it."""
    with contextlib.closing(db.connect()) as session, session.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
        session.commit()


@pytest.mark.long_only
@pytest.mark.parametrize("what", OUTBOX)
def test_the_worker_reads_an_altered_outbox(db, queue, what):
    alter, said, put_back = OUTBOX[what]
    before = restarts(db)
    db.await_state("idle")
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'waits')")
    run(db, alter)
    db.sql("SELECT acemq.relay_resume()")
    await_until(lambda: said in (db.status()["last_error"] or ""), 20, lambda: db.status(),
                ignoring=(psycopg2.OperationalError,))
    with pytest.raises(psycopg2.Error) as refused:
        db.sql("SELECT acemq.outbox_sweep('1 s')")
    assert "null" in what or (refused.value.pgcode == "55000" and said in str(refused.value)), refused.value
    run(db, put_back)
    message = db.vhost.get(queue, 40)
    assert (message.body, message.properties.message_id) == (b"1", "waits")
    assert restarts(db) == before


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("what", OUTBOX)
def test_a_claim_reads_an_altered_outbox(db, what):
    """What a relay outside the server asks for; a row that cannot be handed out is a failed attempt of its own."""
    alter, said, put_back = OUTBOX[what]
    before = restarts(db)
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'waits')")
    run(db, alter)
    if "null" not in what:
        with pytest.raises(psycopg2.Error) as refused:
            db.claim("SELECT * FROM acemq.outbox_claim()")
        assert refused.value.pgcode == "55000" and said in str(refused.value), refused.value
    else:
        assert db.claim("SELECT * FROM acemq.outbox_claim()") == []
        attempts, error = db.sql("SELECT attempts, last_error FROM acemq.outbox")[0]
        assert attempts == 1 and "is null" in error
    run(db, put_back)
    db.sql("UPDATE acemq.outbox SET next_attempt_at = NULL")
    assert [row[1] for row in db.claim("SELECT * FROM acemq.outbox_claim()")] == ["waits"]
    assert restarts(db) == before


def test_the_primary_key_of_the_outbox(db):
    """A sweep reads by it, whatever its name; without it it says what is wrong."""
    db.await_state("idle")
    db.sql("ALTER INDEX acemq.outbox_pkey RENAME TO another_name")
    assert db.value("SELECT acemq.outbox_sweep('10 s')") == 0
    db.sql("ALTER TABLE acemq.outbox DROP CONSTRAINT another_name, ADD PRIMARY KEY (message_id)")
    with pytest.raises(psycopg2.Error, match='table "acemq.outbox" has been changed') as refused:
        db.sql("SELECT acemq.outbox_sweep('10 s')")
    assert refused.value.pgcode == "55000"


# What is done to acemq.identity, and how it is put back.
IDENTITY = {
    "a view": (
        ["ALTER TABLE acemq.identity RENAME TO was_identity", "CREATE VIEW acemq.identity AS SELECT * FROM acemq.was_identity"],
        ["DROP VIEW acemq.identity", "ALTER TABLE acemq.was_identity RENAME TO identity"]),
    "nothing": (
        ["ALTER TABLE acemq.identity RENAME TO was_identity"], ["ALTER TABLE acemq.was_identity RENAME TO identity"]),
    "another type": (
        ["ALTER TABLE acemq.identity ALTER COLUMN paused DROP DEFAULT",
         "ALTER TABLE acemq.identity ALTER COLUMN paused TYPE text"],
        ["ALTER TABLE acemq.identity ALTER COLUMN paused TYPE boolean USING paused::boolean",
         "ALTER TABLE acemq.identity ALTER COLUMN paused SET DEFAULT false"]),
}


@pytest.mark.long_only
@pytest.mark.parametrize("what", IDENTITY)
def test_an_altered_identity(db, queue, what):
    """Who may not be asked whether he may send does not send."""
    alter, put_back = IDENTITY[what]
    before = restarts(db)
    db.await_state("idle")
    run(db, alter)
    db.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'waits')")
    await_until(lambda: 'table "acemq.identity" has been changed' in (db.status()["last_error"] or ""), 20,
                lambda: db.status(), ignoring=(psycopg2.OperationalError,))
    worker = db.status()["worker_pid"]
    with pytest.raises(psycopg2.Error):
        db.sql("SELECT acemq.relay_resume()")
    assert db.vhost.drain(queue) == []
    run(db, put_back)
    assert db.vhost.get(queue, 40).properties.message_id == "waits"
    assert (restarts(db), db.status()["worker_pid"]) == (before, worker)
