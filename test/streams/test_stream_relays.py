"""What only acemq-relay can meet while it reads a stream."""

import pytest

from checks import await_until
from cluster import fetch
from consuming import await_consumer, call, calls, consumer, handler
from managed import Relay, plain_database
from proxy import Tunnel
from receiving import AT_GATE, await_at_gate, await_numbers, closed_gate, numbers
from streaming import append, declare, read

pytestmark = pytest.mark.plain_only("the extension's processes end with their server, and share its memory")


@pytest.mark.parametrize("position, expected", [("0", [0, 1, 2, 1, 2, 3, 4]), ("3", [0, 1, 2, 4])],
                         ids=["behind", "ahead"])
def test_a_position_that_changes_under_the_relay_decides(db, position, expected):
    """As after a failover, or a commit of another relay."""
    declare(db)
    append(db, range(3))
    read(db)
    await_numbers(db, 3)
    db.sql("UPDATE acemq.consumer_position SET handled = %s, fingerprint = 1", (position,))
    append(db, [3, 4])
    await_consumer(db, stream_position=4)
    assert numbers(db) == expected and calls(db) == len(expected)


def test_a_dump_with_only_data_brings_the_position(db, install_cluster):
    def client(program, database, *arguments):
        return db.cluster.run(program, "-h", db.cluster.sockets, "-p", str(db.cluster.port), "-U", "postgres",
                              "-d", database.name, *arguments)

    declare(db)
    append(db, range(3))
    db.sql("SET row_security = off")  # That must not be taken for a restore.
    read(db)
    await_consumer(db, stream_position=2)
    dump = client("pg_dump", db, "--data-only", "--table=acemq.consumer", "--table=acemq.consumer_position")
    with plain_database(install_cluster, "data_only") as copy:
        client("psql", copy, "-Xq", "-v", "ON_ERROR_STOP=1", "-f", db.cluster.secret_file("readers.sql", dump))
        assert copy.sql("SELECT stream_position, acemq._is_fenced() FROM acemq.consumers") == [(2, True)]


def cut_before_commit(tunnel: Tunnel) -> None:
    """The server gets the next call of a handler, and nothing more on that connection."""
    cut = set()

    def edit(pipe, frame):
        if pipe.direction != "to_broker":
            return frame.data
        if pipe in cut:
            return b""
        end = frame.data.find(b"\0COMMIT AND CHAIN")
        if end < 0 or b"vanishing" not in frame.data:
            return frame.data
        cut.add(pipe)
        return frame.data[:frame.data.rindex(b"P\0\0\0", 0, end)]

    tunnel.editor = edit


@pytest.mark.long_only
@pytest.mark.timeout(300)
def test_a_relay_that_vanishes_before_its_commit_does_not_keep_the_position(db):
    """A slow handler and an open seek hold their positions for longer, and must be left alone."""
    declare(db)
    handler(db, AT_GATE, name="slow")
    handler(db, name="sought")
    db.sql("""ALTER ROLE postgres PASSWORD 'secret';
              CREATE TABLE seen (n jsonb);
              CREATE FUNCTION vanishing(payload jsonb) RETURNS void LANGUAGE sql
              AS $$ INSERT INTO public.seen VALUES (payload -> 'n') $$""")
    with closed_gate(db), Tunnel(db.cluster.port) as tunnel:
        cut_before_commit(tunnel)
        route = {"PGHOST": "127.0.0.1", "PGPORT": str(tunnel.port), "PGUSER": "postgres", "PGPASSWORD": "secret"}
        with Relay(db, db.vhost, "--lease=1s", command="consume", **route) as first:
            db.relays["postgres"].stop()
            for name in "sought", "slow", "vanishing":
                call(db, "consumer_create", name, "q", name, stream_offset="first", timeout="1 h")
                await_consumer(db, name, state="consuming")
            seek = db.connect()
            fetch(seek, "SELECT acemq.consumer_seek('sought', '5')")
            append(db, [7])
            [slow] = await_at_gate(db)
            await_until(lambda: db.sql("SELECT FROM pg_stat_activity WHERE wait_event = 'ClientRead'"
                                       " AND state = 'active' AND query LIKE '%vanishing%'"))
            with first.frozen():
                db.relays["postgres"].start()
                await_until(lambda: db.sql("TABLE seen") == [(7,)], 120, lambda: consumer(db, "vanishing"), 0.5)
                assert await_at_gate(db) == [slow]
                fetch(seek, "SELECT")
                seek.rollback()
    assert await_numbers(db, 2) == [7, 7]
