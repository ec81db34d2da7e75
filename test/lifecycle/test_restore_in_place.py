"""pg_restore --clean into the database that the dump came from."""

import concurrent.futures
import os

import pytest

import processes
from consuming import WAIT, await_consumer, publish_numbers
from receiving import AT_GATE, await_at_gate, closed_gate, eventually

pytestmark = pytest.mark.extension_only("only the extension is fenced during such a restore")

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


@pytest.mark.parametrize("jobs", ["1", "3"])
def test_handlers_wait_until_the_restore_is_over(db, cluster, jobs):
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
    await_consumer(db, stream_position=29)
    assert db.sql("SELECT id, n FROM seen ORDER BY 1") == [(n + 1, n) for n in range(30)]
