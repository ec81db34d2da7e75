"""deploy_begin() and deploy_end(): what a deploy adds, changes, removes and leaves alone.  No broker is involved."""

import psycopg2
import pytest

from cluster import fetch
from consuming import call, consumer, role
from deploying import behind, changes, db_without_broker, declared, deploy, script, service

pytestmark = pytest.mark.usefixtures("lenient")
db = db_without_broker
on_both = pytest.mark.both_installs


@pytest.mark.quick
@on_both
def test_one_row_for_each_change(db):
    assert changes(deploy(db, *service("a"))) == [
        ("added", "exchange", "orders"), ("added", "queue", "a"), ("added", "binding", "orders -> a (placed)"),
        ("added", "consumer", "billing")]
    db.sql("SET intervalstyle = iso_8601; SET extra_float_digits = -3")
    call(db, "consumer_pause", "billing")
    assert deploy(db, *service("a")) == []

    assert deploy(db, *service("b", max_attempts=3)) == [
        ("removed", "queue", "a", "it stays in the broker"), ("added", "queue", "b", None),
        ("removed", "binding", "orders -> a (placed)", None), ("added", "binding", "orders -> b (placed)", None),
        ("changed", "consumer", "billing", 'max_attempts from 1 to 3, queue from "a" to "b"; it first finishes "a"')]
    assert deploy(db, *service("b", max_attempts=3)) == []
    assert (consumer(db, "billing")["queue"], consumer(db, "billing")["moving_from"]) == ("b", ["a"])

    before = call(db, "definitions")
    assert len(db.sql("BEGIN;" + script())) == 4
    db.sql("ROLLBACK")
    assert call(db, "definitions") == before
    assert {row[0] for row in deploy(db)} == {"removed"} and call(db, "definitions") == ""


@on_both
def test_every_kind_of_declaration_is_removed(db):
    added = deploy(db, "declare_stream('s')", "declare_pipeline('p', '{one,two}')", "declare_exchange('e f')",
                   "bind_exchange('e f', 'p', NULL)", """bind('s', 'e f', 'k', '{"x-match": "all", "n": 1.0}')""",
                   "consumer_create('c', 'p.one', 'handle')")
    assert changes(deploy(db)) == [("removed", kind, name) for _, kind, name, _ in added] and len(added) == 10
    assert declared(db) == set() and db.value("SELECT count(*) FROM acemq.topology") == 4


@on_both
def test_it_leaves_what_is_not_its_own(db):
    db.sql("SELECT acemq.declare_queue('by hand'), acemq.bind('by hand', 'orders'), acemq.declare_queue('adopted')")
    deploy(db, "declare_exchange('orders')", "declare_queue('adopted')", "declare_queue('handed over')",
           "declare_queue('remade')", "bind('remade', 'orders')", "declare_queue('repeated')",
           "schema_register('order', 'text', 'one')")
    assert changes(deploy(db, "declare_queue('handed over')", "bind('handed over', 'orders')", name="other")) == [
        ("added", "binding", "orders -> handed  over ()")]
    db.sql("SELECT acemq.unbind('remade', 'orders'), acemq.undeclare('queue', 'remade');"
           "SELECT acemq.declare_queue('remade'), acemq.bind('remade', 'orders'), acemq.declare_queue('repeated')")

    assert [row[2] for row in deploy(db)] == ["orders", "adopted", "repeated"]
    assert declared(db) == {"by hand", "orders -> by  hand ()", "handed over", "orders -> handed  over ()", "remade",
                            "orders -> remade ()"}
    assert "schema_import" in call(db, "definitions")


@pytest.mark.extension_only("sagas need the extension")
def test_a_saga_is_kept_while_it_has_unfinished_runs(db):
    saga = """saga_define('s', '[{"name": "a", "action": {"routing_key": "%s"}}]')"""
    assert changes(deploy(db, saga % "k")) == [("added", "saga", "s")]
    assert deploy(db, saga % "k") == []
    assert deploy(db, saga % "l") == [("changed", "saga", "s", "version from 1 to 2")]
    call(db, "saga_start", "s", "{}")
    for _ in range(2):
        assert deploy(db) == [("kept", "saga", "s", 'saga "s" has unfinished or unresolved runs')]
        assert len(declared(db)) == 1
    db.sql("UPDATE acemq.saga_run SET state = 'complete'")
    assert changes(deploy(db)) == [("removed", "saga", "s")] and declared(db) == set()


@on_both
def test_begin_and_end_must_pair_up_in_one_transaction(db):
    deploy(db, *service("a"))
    before = call(db, "definitions")
    for prelude in ("SELECT", "SELECT acemq.deploy_begin('shop')",
                    "BEGIN; SAVEPOINT s; SELECT acemq.deploy_begin('shop'); ROLLBACK TO s",
                    "BEGIN;" + script(*service("a"))):
        db.sql(prelude)
        with pytest.raises(psycopg2.errors.NoActiveSqlTransaction):
            db.sql("SELECT * FROM acemq.deploy_end()")
        db.sql("ROLLBACK")
    with pytest.raises(psycopg2.errors.ActiveSqlTransaction):
        db.sql("SELECT acemq.deploy_begin(), acemq.deploy_begin('shop')")
    for name in (None, "", "x" * 256):
        with pytest.raises(psycopg2.DataError, match='argument "name"'):
            call(db, "deploy_begin", name)
    assert call(db, "definitions") == before


@pytest.mark.long_only
@on_both
def test_concurrent_deploys(db):
    assert behind(db, script("declare_queue('a')"), script("declare_queue('b')")) == [
        ("removed", "queue", "a"), ("added", "queue", "b")]

    # One deploy hands definitions over to another, in either order.
    calls = ["declare_queue('b')", "consumer_create('c', 'b', 'handle')"]
    deploy(db, *calls)
    assert behind(db, script(*calls, name="other"), script()) == []
    assert behind(db, script(name="other"), script(*calls)) == [("added", "queue", "b"), ("added", "consumer", "c")]

    stale = db.connect()
    fetch(stale, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT")
    deploy(db, "declare_queue('new')")
    with pytest.raises(psycopg2.errors.SerializationFailure):
        fetch(stale, script())


@on_both
def test_nobody_removes_more_than_by_hand(db):
    deploy(db, "declare_queue('q')", name="queues")
    deploy(db, "consumer_define('c', 'q', 'handle')", name="consumers")
    before = call(db, "definitions")
    for sets, name in ((["consumer"], "queues"), (["topology"], "consumers"), (["topology", "consumer"], "consumers"),
                       (["producer", "operator"], "unused")):
        with role(db, *sets) as user, pytest.raises(psycopg2.errors.InsufficientPrivilege):
            db.sql(f"SET ROLE {user}")
            deploy(db, name=name)
    with role(db, "topology", "consumer") as user:
        db.sql(f"SET ROLE {user}")
        assert len(deploy(db, *service("own"))) == len(deploy(db)) == 4
    assert call(db, "definitions") == before


@on_both
def test_a_replaced_consumer_is_reported(db):
    deploy(db, *service("a"))
    connection = db.connect(True)
    rows = fetch(connection, script(*service("a", "second")))
    assert changes(rows) == [("removed", "consumer", "billing"), ("added", "consumer", "second")]
    assert "idempotency_scope" in rows[1][3] and '"idempotency_scope": "billing"' in connection.notices.pop()

    fetch(connection, script(*service("b", "third", idempotency_scope="second")))
    assert connection.notices == [] and consumer(db, "third")["moving_from"] == ["a"]


@pytest.mark.long_only
@on_both
def test_definitions_and_dumps_keep_the_owners(db, new_db, cluster):
    call(db, "declare_queue", "by hand")
    deploy(db, "declare_pipeline('p', '{one}')", name="other")
    for queue in "aba":
        deploy(db, *service(queue, ordered_by="payload:k"))
    text = call(db, "definitions")
    assert "'b'" not in text
    assert text.startswith("SELECT acemq.declare_queue('by hand');\nSELECT acemq.deploy_begin('other');")

    exported, restored = new_db(), new_db(with_acemq=False)
    exported.sql(text)
    server, dump = ["-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres"], f"{cluster.sockets}/deploy.dump"
    cluster.run("pg_dump", *server, "-Fc", "-f", dump, db.name)
    cluster.run("pg_restore", *server, "--exit-on-error", "-d", restored.name, dump)
    assert consumer(restored, "billing")["moving_from"] == ["a", "b"]
    for copy in exported, restored:
        assert call(copy, "definitions") == text
        assert len(deploy(copy)) == 4 and declared(copy) == {"by hand", "p", "p.one", "p -> p.one (one)"}
