"""A view that 1.4.0 has published goes on after an upgrade or a restore, and its roles can refresh it."""

import contextlib

import pytest

import managed
from checks import await_empty_outbox, await_until
from consuming import await_consumer
from history import plain_script
from make_dump import DUMPS, client, create_roles, plain_dump, run_script
from managed import OPERATOR, OWNER, Relay, plain_database, script
from priced_view import (CHANGE_VIEW, CONSUMER, DIFF, ORDERS, REFRESH, ROWS, TABLES, await_exact_copy, define,
                         without_triggers)
from upgraded import as_role, connect_to
from upgrades import filling, offer, upgrading

RELEASE = "1.4.0"
WAITING = "SELECT convert_from(body, 'UTF8')::jsonb FROM acemq.outbox ORDER BY id"
GRANT = """SELECT acemq.grant_access('sender', 'producer'), acemq.grant_access('deployer', 'consumer'),
                  acemq.grant_access('application', 'producer'), acemq.grant_access('application', 'consumer')"""
BEGIN = {"refresh": "begin"}


@pytest.fixture(scope="module")
def own_cluster(server):
    """Unlike the folder's, it sends once a database has a broker."""
    offer(server, RELEASE)
    with server.cluster() as cluster:
        create_roles(cluster)
        managed.create_roles(cluster)
        cluster.sql("CREATE ROLE sender LOGIN; CREATE ROLE deployer LOGIN NOINHERIT IN ROLE sender;"
                    "CREATE ROLE application LOGIN")
        yield cluster


def upgrade(db, install):
    if install == "plain":
        as_role(db, OWNER, script())
    else:
        db.sql("ALTER EXTENSION acemq UPDATE")


def publish(db, definer, run_as=None):
    """The definer owns the tables.  All three rows count as sent."""
    db.sql(f"GRANT CREATE ON SCHEMA public TO {definer};" + GRANT)
    as_role(db, definer, TABLES + define(run_as) + ORDERS.format(1, 3))
    assert len(drained(db)) == 3


def drained(db):
    """Run the consumer of the view, as its role.  Takes the rows that it sends from the outbox."""
    assert db.sql("SELECT DISTINCT outcome FROM acemq.test_drain()") == [("acked",)]
    bodies = [body for (body,) in db.sql(WAITING)]
    db.sql("DELETE FROM acemq.outbox")
    return {body["id"]: body.get("price") for body in bodies}


@contextlib.contextmanager
def restored(db, path):
    client(db, "pg_dump", "--file", path)
    with plain_database(db.cluster, "copy", install=False) as copy:
        run_script(copy, path)
        yield copy


@pytest.fixture(params=["upgraded", "restored"])
def shop(request, own_cluster, install, tmp_path):
    """Function of the arguments of publish(): a database of this version, in which 1.4.0 has published the view."""
    def make(*roles):
        db, _, _ = stack.enter_context(upgrading(own_cluster, install, RELEASE))
        db.sql("SELECT acemq.relay_resume()")
        with filling(db):
            publish(db, *roles)
        if request.param == "upgraded":
            upgrade(db, install)
            return db
        db = stack.enter_context(restored(db, tmp_path / "dump.sql"))
        if install == "plain":  # its dump restores its own release
            upgrade(db, install)
        else:  # it has no grants on what is new
            db.sql(GRANT)
        db.sql("SELECT acemq.relay_resume()")
        return db

    with contextlib.ExitStack() as stack:
        yield make


@pytest.mark.long_only
def test_an_unchanged_definition_refreshes_once_and_a_producer_can_refresh(shop):
    """The release may have missed a change, so its fingerprint does not count."""
    db = shop("application")
    as_role(db, "application", define())
    assert db.sql(WAITING) == [(BEGIN,)] and drained(db) == {}
    as_role(db, "application", define())
    assert db.sql(WAITING) == []

    db.sql(without_triggers("UPDATE orders SET id = 4 WHERE id = 1; UPDATE orders SET total = 20 WHERE id = 2"))
    as_role(db, "sender", REFRESH)
    assert drained(db) == {1: None, 2: 20, 4: 1}


@pytest.mark.long_only
@pytest.mark.parametrize("definer, run_as", [("deployer", "sender"), ("application", None)])
def test_the_first_definition_after_a_change_refreshes(shop, definer, run_as):
    """The deployer has only the set `consumer`."""
    db = shop(definer, run_as)
    as_role(db, definer, CHANGE_VIEW + define(run_as))
    assert db.sql(WAITING) == [(BEGIN,)]
    assert as_role(db, definer, DIFF) == [("1",), ("2",), ("3",)]
    assert drained(db) == {1: -1, 2: -2, 3: -3}
    assert as_role(db, definer, DIFF) == []


@pytest.mark.long_only
def test_the_released_dump_is_refreshed_once(own_cluster, install):
    definition = """SELECT acemq.state_define('depots', 'depot', 'depot_sizes',
                        '{"depots": "SELECT changed.id", "shelves": "SELECT changed.depot"}',
                        columns => '{"shelves": ["depot"]}')"""
    jobs = "SELECT convert_from(body, 'UTF8')::jsonb FROM acemq.outbox WHERE routing_key ~ '^acemq.state.'"
    with plain_database(own_cluster, "shop", install=False) as db:
        run_script(db, plain_dump(RELEASE) if install == "plain" else DUMPS / f"{RELEASE}.sql")
        if install == "plain":
            upgrade(db, install)
        db.sql("SELECT acemq.relay_resume()")
        definer = OWNER if install == "plain" else "postgres"
        as_role(db, definer, definition + ";" + definition)
        assert db.sql(jobs) == [(BEGIN,)]
        as_role(db, definer, "ALTER TABLE shelves DISABLE TRIGGER USER;" + definition)
        assert db.sql(jobs) == [(BEGIN,)] * 2


@pytest.mark.long_only
def test_a_dump_of_this_version_has_its_definitions(own_cluster, install, tmp_path):
    with upgrading(own_cluster, install, RELEASE) as (db, _, _):
        upgrade(db, install)
        publish(db, "deployer", "sender")
        as_role(db, "deployer", CHANGE_VIEW + define())
        assert len(drained(db)) == 3
        with restored(db, tmp_path / "dump.sql") as copy:
            assert copy.sql("TABLE acemq.state_view") == db.sql("TABLE acemq.state_view") != []
            copy.sql("SELECT acemq.relay_resume(); UPDATE orders SET total = 10 WHERE id = 1")
            assert drained(copy) == {1: -10}
            copy.sql(without_triggers("DELETE FROM orders WHERE id = 2"))
            as_role(copy, "sender", REFRESH)
            assert drained(copy) == {2: None}


@pytest.mark.long_only
def test_the_ids_of_a_large_parent_wait_in_the_queue(own_cluster, install, broker):
    """They are all that tells of the parent's change, and keys of later changes wait behind them."""
    with contextlib.ExitStack() as stack:
        db = stack.enter_context(plain_database(own_cluster, "shop", install=False))
        # The refresh after the upgrade would add messages, and would make up for lost ids.
        db.sql(f"ALTER DATABASE {db.name} SET acemq.state_auto_refresh = off")
        if install == "plain":
            as_role(db, OWNER, plain_script(RELEASE).read_text())
            db.sql(f"SELECT acemq.grant_access('{OPERATOR}', 'operator'), acemq.grant_access('{OPERATOR}', 'producer'),"
                   f" acemq.grant_access('{OPERATOR}', 'consumer')")
            db.vhost = broker.vhost()
            stack.enter_context(Relay(db, db.vhost))
        else:
            db.sql(f"CREATE EXTENSION acemq VERSION '{RELEASE}'; SELECT acemq.grant_access('{OPERATOR}', 'producer')")
            connect_to(broker, db)
        db.vhost.declare("copy", exchange="x")
        collector = stack.enter_context(db.vhost.collect("copy"))
        with filling(db):
            db.sql(TABLES + ORDERS.format(1, ROWS)
                   + "INSERT INTO rates VALUES (2, 1); INSERT INTO orders VALUES (0, 2, 1);"
                   + define(OPERATOR) + f"SELECT acemq.consumer_pause('{CONSUMER}')")
            db.sql("SELECT acemq.state_add('x', 'order', 'priced', id) FROM orders WHERE id < 10")
            queue = db.value("SELECT queue FROM acemq.consumer")

            # The release's own handler turns the parent's key into ids.
            db.sql("""UPDATE rates SET rate = 2 WHERE id = 1;
                      WITH key AS (DELETE FROM acemq.outbox WHERE routing_key = %(queue)s RETURNING body)
                      SELECT acemq._state_handle(array_agg(
                          acemq.make_message(convert_from(body, 'UTF8')::jsonb, queue => %(queue)s))) FROM key""",
                   {"queue": queue})
            db.sql("DELETE FROM orders WHERE id = 1; UPDATE rates SET rate = 3 WHERE id = 2;" + ORDERS.format(-1, -1))
        upgrade(db, install)  # this version's library and program send nothing before it
        await_empty_outbox(db)
        await_until(lambda: db.vhost.count(queue) == ROWS + 3)

        db.sql(f"SELECT acemq.consumer_resume('{CONSUMER}')")
        await_exact_copy(db, collector)
        await_consumer(db, CONSUMER, acked=ROWS + 3, dead_lettered=0, in_flight=0)
