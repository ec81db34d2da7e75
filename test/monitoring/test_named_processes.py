"""The check `sending` names a process only if its lock is in the way."""

import re

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, call
from doctor import await_clean_doctor, await_finding, findings, hint

IMPORT = "SELECT acemq.outbox_add('', 'q', '1') FROM generate_series(1, 100)"
BYSTANDERS = [IMPORT, "SELECT acemq.outbox_cancel('tomorrow')", "LOCK acemq.dead_letter IN SHARE MODE"]
LOCK = "SELECT FROM acemq.outbox WHERE message_id = 'first' FOR UPDATE"


def begin(db, statement):
    session = db.connect()
    fetch(session, statement)
    return session


def named(db):
    return {int(pid) for pid in re.findall(r"process (\d+)", findings(db).get("sending", ""))}


@pytest.fixture(autouse=True)
def outbox(db):
    db.vhost.declare("q")
    call(db, "schedule_in", "1 day", "", "q", "1", message_id="tomorrow")


@pytest.mark.long_only
@pytest.mark.parametrize("others", [BYSTANDERS, [IMPORT]])
def test_a_missing_binding_beside_an_import(db, others):
    sessions = [begin(db, statement) for statement in others]
    call(db, "outbox_add", "amq.topic", "unbound", "1")
    await_finding(db, "sending")
    assert not named(db) and "pg_terminate_backend" not in hint(db, "sending")
    call(db, "bind", "q", "amq.topic", "unbound")
    db.vhost.get("q", WAIT)
    for session in sessions:
        session.commit()
    assert len(db.vhost.drain("q", 100, WAIT)) == 100
    await_clean_doctor(db)


@pytest.mark.long_only
@pytest.mark.parametrize("lock, due, others", [
    (LOCK, "NULL", BYSTANDERS), (LOCK, "now() + interval '1 s'", BYSTANDERS),
    ("SAVEPOINT s; SELECT acemq.outbox_cancel('first'); RELEASE s", "NULL", [])],
    ids=["added", "scheduled", "in a savepoint"])
def test_a_locked_message_beside_an_import(db, lock, due, others):
    call(db, "relay_pause")
    db.await_state("paused")
    for statement in others:
        begin(db, statement)
    db.sql(f"SELECT acemq.outbox_add('', 'q', '2', message_id => 'first', not_before => {due})")
    locker = begin(db, lock).get_backend_pid()
    begin(db, IMPORT)
    db.sql("SELECT " + re.search(r"acemq\.\w+\(\)", hint(db, "not paused"))[0])
    assert await_until(lambda: named(db), WAIT, lambda: findings(db), 0.3) == {locker}
    assert "pg_terminate_backend" in hint(db, "sending")
    db.sql("SELECT pg_terminate_backend(%s)", (locker,))
    assert db.vhost.get("q", WAIT).body == b"2"
    await_clean_doctor(db)
