"""A Citus coordinator and two nodes, set up by the manual's recipes.  Skipped where Citus is not installed."""

import collections
import concurrent.futures
import contextlib
import json
import os
import random
import subprocess
import threading

import psycopg2
import pytest

from checks import await_until, same_set
from cluster import Cluster, Database, bin_dir, fetch
from consuming import WAIT, await_consumer, call, consume, publish_numbers
from receiving import eventually
from recipes import recipe

pytestmark = [pytest.mark.long_only, pytest.mark.extension_only("the recipes need the extension's worker on each node")]

SETTINGS = {"citus.node_conninfo": "sslmode=prefer", "citus.shard_count": 4, "citus.recover_2pc_interval": "1s",
            "citus.enable_unsafe_triggers": "on", "citus.enable_statistics_collection": "off"}


@contextlib.contextmanager
def citus_server(vhost):
    server = Cluster({**SETTINGS, "acemq.url": vhost.url(password=vhost.broker.password)}, preload="citus, acemq")
    server.settings["citus.local_hostname"] = server.sockets
    with server:
        server.sql("CREATE EXTENSION citus")
        yield Database(server, "postgres")


@pytest.fixture(scope="module")
def db(request):
    """The coordinator; db.servers has it and the nodes."""
    share = subprocess.check_output([os.path.join(bin_dir(), "pg_config"), "--sharedir"], text=True).strip()
    if not os.path.exists(f"{share}/extension/citus.control"):
        pytest.skip("Citus is not installed")
    broker = request.getfixturevalue("broker")
    vhost = broker.vhost()
    with contextlib.ExitStack() as stack:
        stack.callback(broker.delete_vhost, vhost)
        servers = [stack.enter_context(citus_server(vhost)) for _ in range(3)]
        db = servers[0]
        db.vhost, db.servers = vhost, servers
        db.sql("SELECT citus_set_coordinator_host(%s, %s)", (db.cluster.sockets, db.cluster.port))
        for node in servers[1:]:
            db.sql("SELECT citus_add_node(%s, %s)", (node.cluster.sockets, node.cluster.port))
        db.sql("CREATE EXTENSION acemq")
        for heading in ("Citus", "Send from the node that has the row", "Handle a message once"):
            said = db.cluster.run("psql", "-h", db.cluster.sockets, "-p", str(db.cluster.port), "-U", "postgres",
                                  "-v", "ON_ERROR_STOP=1", "-f",
                                  db.cluster.secret_file("recipe.sql", recipe(heading)))
            assert "ERROR" not in said
        yield db


def distributed_table(db, name, columns="k int, n bigint"):
    db.sql(f"CREATE TABLE {name} ({columns})")
    db.sql(f"SELECT create_distributed_table('{name}', 'k')")


def outboxes_are_empty(db):
    return all(server.value("SELECT count(*) FROM acemq.outbox") == 0 for server in db.servers)


def sent(db, queue):
    eventually(lambda: outboxes_are_empty(db), "all is sent")
    return db.vhost.drain(queue)


def test_each_node_relays_what_the_function_adds(db):
    for server in db.servers:
        server.await_state("idle", timeout=WAIT)
    before = [server.status()["published"] for server in db.servers]
    for customer in range(10):
        db.cluster.sql("SELECT place_order(%s, -1)", (customer,), user="shop")
        db.cluster.sql("BEGIN; SELECT place_order(%s, -2); COMMIT", (customer,), user="shop")
        db.cluster.sql("BEGIN; SELECT place_order(%s, -3); ROLLBACK", (customer,), user="shop")
    eventually(lambda: db.value("SELECT count(*) FROM invoices WHERE order_id < 0") == 20 and outboxes_are_empty(db))
    assert [server.status()["published"] > count for server, count in zip(db.servers, before)] == [False, True, True]
    with pytest.raises(psycopg2.errors.AssertFailure):
        db.sql("SELECT place_order(n, -4) FROM generate_series(1, 2) n")


@pytest.mark.parametrize("name, rows",
                         [("one_shard", "VALUES (1, 1)"), ("all_shards", "SELECT generate_series(1, 20)")])
def test_a_failed_handler_is_rolled_back(db, name, rows):
    distributed_table(db, name)
    consume(db, f"INSERT INTO {name} {rows}; RAISE 'no';", name, max_attempts=3, retry_delay="10 ms")
    publish_numbers(db, [1], name)
    assert await_consumer(db, name, dead_lettered=1)["last_error"] == "exhausted 3 attempts: no"
    assert db.sql(f"TABLE {name}") == []


@pytest.mark.parametrize("table", ["items", "items_2", "long" * 15])
def test_row_changes_have_the_name_of_the_table(db, table):
    """And keep their order, although only the updates of all rows commit in two phases."""
    db.vhost.declare(table, table)
    distributed_table(db, table, "k int PRIMARY KEY, n int")
    db.sql(f"INSERT INTO {table} SELECT generate_series(1, 8), 0")
    db.sql(f"CREATE TRIGGER publish AFTER UPDATE ON {table}"
           f" FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('{table}')")
    db.sql(f"CREATE ROLE {table} LOGIN")
    db.sql(f"GRANT SELECT, UPDATE ON {table} TO {table}")
    with contextlib.closing(db.cluster.connect(user=table)) as writer:
        for _ in range(20):
            fetch(writer, f"UPDATE {table} SET n = n + 1")
            fetch(writer, f"UPDATE {table} SET n = n + 1 WHERE k = 1")
    messages = sent(db, table)
    events = [json.loads(message.body) for message in messages]
    assert [event["after"]["n"] for event in events if event["after"]["k"] == 1] == list(range(1, 41))
    assert {message.routing_key for message in messages} == {f"public.{table}.update"}
    assert {event["source"]["table"] for event in events} == {table}


def test_a_transaction_block_undoes_pushed_down_messages(db):
    db.vhost.declare("pushed")
    distributed_table(db, "pushed")
    db.sql("INSERT INTO pushed SELECT generate_series(1, 20)")
    statement = "BEGIN; SELECT acemq.outbox_add('', 'pushed', to_jsonb(k + 0 / (k - %s))) FROM pushed; COMMIT"
    with pytest.raises(psycopg2.errors.DivisionByZero):
        db.cluster.sql(statement, (20,))
    db.cluster.sql(statement, (0,))
    same_set((int(message.body) for message in sent(db, "pushed")), range(1, 21))


def test_a_failed_saga_step_is_rolled_back(db):
    distributed_table(db, "steps", "k int, step text")
    for step, end in (("reserve", ""), ("unreserve", ""), ("pay", "RAISE 'no';")):
        db.sql(f"CREATE FUNCTION {step}(jsonb) RETURNS void LANGUAGE plpgsql"
               f" AS $$ BEGIN INSERT INTO steps VALUES (1, '{step}'); {end} END $$")
    call(db, "saga_define", "buy", json.dumps([{"name": "reserve", "action": "reserve", "compensation": "unreserve"},
                                               {"name": "pay", "action": "pay"}]))
    run = call(db, "saga_start", "buy", "{}")
    assert db.sql("SELECT state, failure FROM acemq.saga_wait(%s, '1 min')", (run,)) == [("compensated", "no")]
    assert db.sql("SELECT step FROM steps ORDER BY 1") == [("reserve",), ("unreserve",)]


def test_a_new_node_relays_the_changes_of_a_moved_shard(db):
    """The move itself sends nothing."""
    db.vhost.declare("moved", "moved")
    db.sql("CREATE TABLE moved AS SELECT 1 AS k")
    db.sql("SELECT create_distributed_table('moved', 'k', colocate_with => 'none', shard_count => 1)")
    db.sql("CREATE TRIGGER publish AFTER INSERT ON moved FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('moved')")
    with citus_server(db.vhost) as node:
        address = (node.cluster.sockets, node.cluster.port)
        db.sql("SELECT citus_add_node(%s, %s)", address)
        try:
            (source,) = db.sql("SELECT shardid, nodename, nodeport FROM citus_shards"
                               " WHERE table_name = 'moved'::regclass")
            db.sql("SELECT citus_move_shard_placement(%s, %s, %s, %s, %s, 'block_writes')", source + address)
            db.sql("INSERT INTO moved VALUES (2)")
            assert json.loads(db.vhost.get("moved", WAIT).body)["after"] == {"k": 2}
            eventually(lambda: node.status()["published"] == 1)
        finally:
            db.sql("DROP TABLE moved")
            db.sql("SELECT citus_remove_node(%s, %s)", address)


def place_orders(db, stop):
    """Through crashes; the ids whose commit was reported."""
    placed, order = [], 10_000
    while not stop.wait(0.05):
        with contextlib.suppress(psycopg2.Error), contextlib.closing(db.cluster.connect(user="shop")) as session:
            while not stop.wait(0.002):
                order += 1
                fetch(session, "SELECT place_order(%s, %s)", (order % 50, order))
                placed.append(order)
    return placed


def test_fifteen_crashes_lose_and_double_nothing(db):
    """The manual's handler writes to one shard.  A second one writes to both nodes, and has no key table."""
    distributed_table(db, "entries")
    keys = db.sql("SELECT min(k) FROM generate_series(1, 20) k JOIN pg_dist_placement"
                  " ON shardid = get_shard_id_for_distribution_column('entries', k) GROUP BY groupid")
    assert len(keys) == 2
    eventually(lambda: outboxes_are_empty(db))
    db.vhost.declare("entries", "orders")
    inserts = "".join(f"INSERT INTO entries VALUES ({key}, id);" for (key,) in keys)
    consume(db, f"DECLARE id bigint := m.payload ->> 'id'; BEGIN {inserts} END;", "entries", declare=False,
            max_attempts=100, retry_delay_max="2 s")
    call(db, "consumer_alter", "billing", retry_delay_max="2 s")

    def counts():
        return [db.value(f"SELECT count(*) FROM {table}") for table in ("orders", "invoices", "entries")]

    stop, chance = threading.Event(), random.Random(1)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        producer = threads.submit(place_orders, db, stop)
        try:
            for victim in [0, 1, 0, 2, 0] * 3:
                goals = [count + chance.randrange(50, 150) for count in eventually(counts)]
                eventually(lambda: all(count >= goal for count, goal in zip(counts(), goals)), "all make progress")
                db.servers[victim].cluster.restart("immediate")
        finally:
            stop.set()

    def settled():
        return (outboxes_are_empty(db) and db.vhost.count("billing") == db.vhost.count("entries") == 0
                and db.value("SELECT bool_and(state = 'consuming' AND in_flight = 0) FROM acemq.consumers")
                and not any(server.sql("TABLE pg_prepared_xacts") for server in db.servers))

    def ids(table, column):
        return collections.Counter(n for (n,) in db.sql(f"SELECT {column} FROM {table} WHERE {column} > 10000"))

    orders = eventually(lambda: ids("orders", "id"))
    assert set(producer.result()) <= orders.keys()
    await_until(lambda: orders <= ids("invoices", "order_id") and orders + orders <= ids("entries", "n") and settled(),
                180, lambda: f"nothing is lost: {counts()}", 0.5)
    assert ids("invoices", "order_id") == orders and ids("entries", "n") == orders + orders
    print(len(orders), "orders")
