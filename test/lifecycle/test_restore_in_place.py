"""A dump that is restored into the database that it came from fences that."""

import concurrent.futures
import os

import pytest

import processes
from checks import await_until
from consuming import WAIT, await_consumer, publish_numbers
from receiving import AT_GATE, await_at_gate, closed_gate, eventually

# Loading table `slow`, which comes after acemq's tables and before the sequences, waits at the gate.
APPLICATION = f"""
    CREATE FUNCTION pass_gate() RETURNS boolean LANGUAGE plpgsql AS 'BEGIN {AT_GATE} RETURN true; END';
    CREATE TABLE slow (n int CHECK (pass_gate()));
    INSERT INTO slow VALUES (1);
    CREATE TABLE seen (id serial PRIMARY KEY, n int);
    CREATE FUNCTION see(data jsonb) RETURNS void LANGUAGE sql
    AS $$ INSERT INTO seen (n) VALUES ((data ->> 'n')::int) $$;
    SELECT acemq.declare_stream('q'), acemq.consumer_create('q', 'q', 'see', stream_offset => 'first'),
           acemq.saga_define('saga', '[{{"name": "see", "action": "see"}}]');
"""


@pytest.mark.long_only
@pytest.mark.extension_only("it has a stream reader and a saga")
@pytest.mark.parametrize("jobs", ["1", "3"])
def test_handlers_wait_until_it_is_resumed(db, cluster, jobs):
    options = ["-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres", "-d", db.name]
    dump = os.path.join(processes.new_dir("dump", cluster.user), "dump")
    db.sql(APPLICATION)
    await_consumer(db, state="consuming")
    publish_numbers(db, range(20))
    await_consumer(db, stream_position=19)
    cluster.run("pg_dump", *options, "-Fc", "-f", dump)
    publish_numbers(db, range(20, 30))
    await_consumer(db, stream_position=29)

    with concurrent.futures.ThreadPoolExecutor() as threads, closed_gate(db):
        restore = threads.submit(cluster.run, "pg_restore", *options, "--clean", "--if-exists", "-j", jobs, dump)
        await_at_gate(db)
        eventually(lambda: db.value("SELECT count(*) FROM seen") >= 20)
        db.await_state("fenced", timeout=WAIT)
        assert db.value("SELECT count(*) FROM acemq.identity") == 2
    restore.result()
    assert db.value("SELECT acemq._is_fenced()")
    db.sql("SELECT acemq.relay_resume()")
    await_consumer(db, stream_position=29)
    assert db.sql("SELECT id, n FROM seen ORDER BY 1") == [(n + 1, n) for n in range(30)]


@pytest.mark.both_installs
@pytest.mark.parametrize("how", ["--clean", pytest.param("--data-only", marks=pytest.mark.long_only)])
def test_a_cancelled_reminder_is_not_sent(db, how):
    cluster = db.cluster
    options = ["-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres", "-d", db.name]
    dump = os.path.join(processes.new_dir("dump", cluster.user), "dump")
    db.vhost.declare("events")
    db.sql("SELECT acemq.schedule_in('1 d', '', 'events', '1', message_id => 'reminder')")
    cluster.run("pg_dump", *options, "-Fc", "-f", dump)
    assert db.value("SELECT acemq.outbox_cancel('reminder')")
    if how == "--data-only":
        db.sql("TRUNCATE acemq.identity, acemq.outbox")
        options += ["-t", "identity", "-t", "outbox"]

    for _ in range(2):
        db.sql("DELETE FROM acemq.outbox")
        db.close()
        cluster.run("pg_restore", *options, "--exit-on-error", how, dump)
        await_until(lambda: db.status()["state"] == "fenced")
        db.sql("UPDATE acemq.outbox SET not_before = now(); SELECT acemq.relay_pause()")
        assert db.value("SELECT acemq._is_fenced()")
        assert db.sql("DELETE FROM acemq.outbox RETURNING message_id") == [("reminder",)]

        # A script may resume in the session of its restore.
        db.sql("SET LOCAL row_security = off; SELECT acemq.relay_pause(); SELECT acemq.relay_resume()")
        db.sql("SELECT acemq.outbox_add('', 'events', '2')")
        assert db.vhost.get("events", WAIT).body == b"2"
