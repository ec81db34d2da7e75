"""A backup that is restored under a running acemq-relay is fenced, and nothing harmless is."""

import json
import subprocess

import pytest

from checks import await_empty_outbox, await_until
from cluster import Cluster, fetch
from managed import Relay, plain_database

GO_BACK = "UPDATE acemq.relays SET seen_at = seen_at - %s::interval"


class Program:
    """The calls of one relay.  Each heartbeat has other counters, so it is written."""

    def __init__(self, db, name="r"):
        self.db, self.name, self.bookmark, self.beats = db, name, None, 0

    def beat(self, is_answered=True):
        """Whether the database is fenced.  The relay has reconnected since its last heartbeat."""
        self.beats += 1
        [(fenced, bookmark)] = self.db.sql(
            "SELECT fenced, lasting_bookmark FROM acemq._relay_heartbeat("
            "'5.0.0', %s, '1 min', '{}', '{state, idle}', ARRAY['published', %s], %s)",
            (self.name, str(self.beats), self.bookmark))
        if is_answered:
            self.bookmark = bookmark
        return fenced

    def claim(self):
        return self.db.sql("SELECT id FROM acemq._relay_claim(%s, '1 min', 9, 999, '{}', '{}', %s, NULL)",
                           (self.name, self.bookmark))

    def shift(self, by):
        """As if all that has happened so far had happened so much earlier."""
        self.db.sql(GO_BACK, (by,))
        self.bookmark = json.dumps({"heartbeats": self.db.value(
            "SELECT jsonb_object_agg(key, value::timestamptz - %s::interval) FROM jsonb_each_text(%s)",
            (by, json.dumps(json.loads(self.bookmark)["heartbeats"])))})


@pytest.fixture
def program(plain):
    program = Program(plain)
    assert not program.beat()
    return program


def restore(db, rows):
    db.sql("DELETE FROM acemq.relays;"
           " INSERT INTO acemq.relays SELECT * FROM jsonb_populate_recordset(NULL::acemq.relays, %s)", (rows,))


def backup(db):
    return db.value("SELECT jsonb_agg(r)::text FROM acemq.relays r")


def test_a_claim_does_not_wait_for_the_heartbeat_to_notice(plain, program):
    plain.sql(GO_BACK + "; SELECT acemq.outbox_add('', 'q', '1')", ("70 s",))
    assert program.claim() == [] and program.beat()
    plain.sql("SELECT acemq.relay_resume()")
    assert not program.beat() and program.claim() == [(1,)]


def test_a_backup_from_before_the_start_of_the_relay(plain, program):
    plain.sql("UPDATE acemq.relays SET name = 'predecessor', seen_at = seen_at - interval '1 h'")
    assert program.beat()


def test_the_heartbeat_of_a_new_relay_does_not_hide_it(plain, program):
    plain.sql(GO_BACK, ("1 h",))
    assert not Program(plain, "new").beat() and program.beat()


def test_what_is_harmless_fences_nothing(plain, program):
    plain.sql(GO_BACK, ("50 s",))
    assert not program.beat(), "a failover that loses less than a minute"

    plain.sql("DELETE FROM acemq.relays")
    assert not program.beat(), "an empty table"

    locker = plain.connect()
    fetch(locker, "LOCK acemq.relays")
    plain.sql("SELECT acemq.outbox_add('', 'q', '1')")
    assert program.claim() == [(1,)] and not program.beat(), "a locked table"
    locker.rollback()

    program.shift("-1 h")
    assert not any(program.beat(is_answered) for is_answered in (False, True, False, True, True)), "a clock set back"


@pytest.mark.parametrize("age", ["12 h", "50 s"])
def test_a_copy_that_was_resumed_before_the_relay_saw_it_is_not_fenced_again(plain, program, age):
    """A script restores a dump, resumes it, and half a minute later gives it the name of the relay's database."""
    plain.sql("UPDATE acemq.relays SET name = 'of production', counters = '{\"published\": 100}';"
              "INSERT INTO acemq.identity VALUES (0, 0);" + GO_BACK, (age,))
    plain.sql("SELECT acemq.relay_resume()")
    plain.sql(GO_BACK + "; SELECT acemq.outbox_add('', 'q', '1')", ("30 s",))
    assert program.claim() == [(1,)] and not program.beat()
    assert plain.status()["published"] == 100 + program.beats

    plain.sql(GO_BACK, ("1 h",))
    assert program.beat(), "a later restore"


def test_resuming_a_database_that_is_not_fenced_hides_no_restore(plain, program):
    plain.sql("SELECT acemq.relay_pause();" + GO_BACK, ("1 h",))
    plain.sql("SELECT acemq.relay_resume()")
    assert program.beat()


def test_a_failover_soon_after_a_gap_fences_nothing(plain, program):
    """An outage and a step of the clock look the same.  So does the first heartbeat of a relay."""
    program.shift("1 h")
    before = backup(plain)
    for relay in program, Program(plain, "new"):
        assert not relay.beat() and not relay.beat()
        restore(plain, before)
        assert not relay.beat()
        restore(plain, before)


def test_a_minute_after_a_gap_its_loss_counts(plain, program):
    program.shift("1 h")
    before = backup(plain)
    for _ in range(8):
        assert not program.beat()
        program.shift("10 s")
    restore(plain, before)
    assert program.beat()


def test_the_program_sends_nothing_until_it_is_resumed(db):
    db.vhost.declare("q")
    db.await_state("idle", timeout=60)
    with db.relay.frozen():
        db.sql("SELECT acemq.outbox_add('', 'q', '1');" + GO_BACK, ("1 h",))
    db.relay.await_log("the database has gone back by")
    assert db.status()["state"] == "fenced" and db.vhost.count("q") == 0
    db.sql("SELECT acemq.relay_resume()")
    await_empty_outbox(db)
    assert db.vhost.count("q") == 1


@pytest.mark.long_only
@pytest.mark.timeout(600)
def test_a_real_restore_does_not_send_a_cancelled_reminder(vhost):
    """Before that, the server crashes after an outage of over a minute."""
    vhost.declare("q")
    with Cluster(preload=None) as cluster, plain_database(cluster, "restored") as db, Relay(db, vhost) as relay:
        def send(body):
            db.sql("SELECT acemq.outbox_add('', 'q', %s)", (body,))
            await_until(lambda: not db.sql("SELECT FROM acemq.outbox WHERE message_id <> 'reminder'"))

        def while_stopped(mode, command):
            cluster.stop(mode)
            subprocess.run(["sh", "-c", command, "sh", cluster.data, cluster.directory], check=True)
            cluster.start()

        db.sql("SELECT acemq.schedule_in('100 s', '', 'q', '0', message_id => 'reminder')")
        send("1")
        while_stopped("fast", 'cp -a "$1" "$2/backup"')
        assert db.value("SELECT acemq.outbox_cancel('reminder')")
        while_stopped("fast", "sleep 65")
        send("2")
        while_stopped("immediate", "true")
        send("3")
        resumed = db.value("SELECT now()")
        await_until(lambda: db.value("SELECT max(seen_at) > %s + '65 s' FROM acemq.relays", (resumed,)), 120)

        while_stopped("immediate", 'rm -r "$1" && mv "$2/backup" "$1"')
        relay.await_log("the database has gone back by 00:0")
        assert db.value("SELECT not_before < now() FROM acemq.outbox WHERE message_id = 'reminder'")
        assert db.value("SELECT acemq.outbox_cancel('reminder')")
        db.sql("SELECT acemq.relay_resume()")
        send("4")
    assert sorted({message.body for message in vhost.drain("q")}) == [b"1", b"2", b"3", b"4"]
