"""The manual's advice on consistent hashing and PgBouncer."""

import contextlib

import psycopg2
import pytest

import processes
from checks import same_set
from cluster import fetch
from consuming import WAIT, call, consume
from managed import relaying_database
from receiving import eventually, numbers
from recipes import recipe

pytestmark = pytest.mark.long_only


def test_a_consistent_hash_exchange_keeps_each_key_in_one_shard(db, broker):
    broker.eval("{ok, File} = application:get_env(rabbit, enabled_plugins_file),"
                ' ok = file:write_file(File, "[rabbitmq_consistent_hash_exchange]."),'
                " {ok, _, _} = rabbit_plugins:ensure(File)")
    with relaying_database(db.cluster, "second_shard", db.vhost) as second:
        for shard, queue in ((db, "clicks.1"), (second, "clicks.2")):
            shard.sql(recipe("Shard by key").replace("clicks.1", queue))
            call(shard, "topology_wait", "1 min")
            consume(shard, queue=queue, declare=False)
        db.sql("SELECT acemq.outbox_add('clicks', 'user-' || n % 50, jsonb_build_object('n', n))"
               " FROM generate_series(0, 499) n")
        eventually(lambda: len(numbers(db) + numbers(second)) >= 500)
        same_set(numbers(db) + numbers(second), range(500))
        left, right = ({n % 50 for n in numbers(shard)} for shard in (db, second))
        assert left and right and not left & right


@pytest.fixture
def pooled(db):
    """Two clients of a PgBouncer in transaction mode, with one server connection."""
    server = db.cluster
    directory = processes.new_dir("pgbouncer", server.user, 0o700)
    ini = processes.write_file(f"{directory}/ini", "\n".join([
        "[databases]", f"{db.name} = host={server.sockets} port={server.port} user=postgres",
        "[pgbouncer]", f"unix_socket_dir = {directory}", "auth_type = any", "pool_mode = transaction",
        "default_pool_size = 1", ""]))
    with processes.spawn(["/usr/sbin/pgbouncer", ini], server.user, directory, f"{directory}/log") as pgbouncer:
        with contextlib.ExitStack() as stack:
            stack.callback(pgbouncer.kill)
            yield [eventually(lambda: psycopg2.connect(host=directory, port=6432, dbname=db.name)) for _ in range(2)]


def test_transaction_pooling(db, pooled):
    db.vhost.declare("out")
    consume(db, "RETURN m.payload;", returns="jsonb", mode="serve")
    for n, client in enumerate(pooled * 6):
        fetch(client, "SELECT acemq.outbox_add('', 'out', to_jsonb(%s))", (n,))
        if not db.is_plain:  # it has no request()
            assert fetch(client, "SELECT acemq.request('', 'q', to_jsonb(%s))", (n,)) == [(n,)]
        (client.commit if n % 3 else client.rollback)()
    assert [int(message.body) for message in db.vhost.drain("out", 8, WAIT)] == [n for n in range(12) if n % 3]
