"""acemq-relay and the schema can be upgraded in either order, while messages flow."""

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from cluster import bin_dir
from consuming import await_consumer, handler, publish_numbers
from history import COMMITS, PREVIOUS, extension_script, plain_script, previous_in_gate, source_of, this_version
from managed import OPERATOR, OWNER, Relay, create_roles, plain_database, script
from priced_view import CHANGE_VIEW, ORDERS, REFRESH, ROWS, TABLES, await_exact_copy, define, without_triggers
from upgrades import long_only

ADD = "SELECT count(acemq.outbox_add('', 'q', n::text, ordering_key => 'a')) FROM generate_series(%s, %s) n"
# The schemas that have all that today's program calls.
SERVED = list(COMMITS)[list(COMMITS).index("1.2.0"):]


@pytest.fixture
def release():
    return PREVIOUS


@pytest.fixture
def old_program(release):
    tree = source_of(release)
    subprocess.run(["make", "-s", "-j2", "-C", tree, f"PG_CONFIG={os.path.join(bin_dir(), 'pg_config')}",
                    "COPT=-O0 -g0 -w -MD", "managed/acemq-relay"], check=True)
    return os.path.join(tree, "managed/acemq-relay")


@pytest.fixture(scope="module")
def bare_cluster(server):
    for release in (*SERVED, "1.1.1", "1.0.0", "0.8.0"):
        shutil.copy(extension_script(release), server.extensions)
    with server.cluster(preload=None) as cluster:
        create_roles(cluster)
        yield cluster


@pytest.fixture
def db(both_installs, bare_cluster, broker, release):
    """The old release, with a function `upgrade` and the words of the command that does it."""
    with contextlib.ExitStack() as stack:
        db = stack.enter_context(plain_database(bare_cluster, "old", install=False))
        db.vhost = broker.vhost()
        stack.callback(broker.delete_vhost, db.vhost)
        db.vhost.declare("q")
        if both_installs == "plain":
            bare_cluster.sql(plain_script(release).read_text(), dbname="old", user=OWNER)
            db.command = "acemq-relay sql | psql"
            db.upgrade = lambda: bare_cluster.sql(script(), dbname="old", user=OWNER)
        else:
            db.sql(f"CREATE EXTENSION acemq VERSION '{release}'")
            db.command = "ALTER EXTENSION acemq UPDATE"
            db.upgrade = lambda: db.sql(db.command)
        db.sql(f"SELECT acemq.grant_access('{OPERATOR}', 'operator')")
        yield db


@pytest.mark.timeout(600)
def test_a_running_old_relay_keeps_sending(db, old_program, release):
    with Relay(db, db.vhost, executable=old_program) as relay:
        assert release in relay.call("--version").stdout
        db.sql(ADD, (1, 1000))
        await_until(lambda: db.vhost.count("q"), 60)
        db.upgrade()
        db.sql("SELECT acemq.declare_exchange('e', unroutable => 'drop'), acemq.bind('q', 'e', 'k'),"
               " acemq.outbox_add('e', 'dropped', '0'), acemq.outbox_add('e', 'k', '1001', ordering_key => 'a')")
        await_empty_outbox(db, 120, relay.logged)
        assert relay.call("check").returncode == 0 and relay.stop() == 0
    assert [int(m.body) for m in db.vhost.drain("q")] == list(range(1, 1002))


@pytest.mark.timeout(600)
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
def test_a_running_old_relay_keeps_consuming(db, old_program):
    options = f'{{"run_as": "{OPERATOR}", "dead_letters": "table"}}'
    db.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_define('q', 'q', %s, %s)",
           (OPERATOR, handler(db, "ASSERT m.id <> 'm15';"), options))
    with Relay(db, db.vhost, executable=old_program):
        publish_numbers(db, range(10))
        await_consumer(db, acked=10)
        db.upgrade()
        publish_numbers(db, range(10, 20))
        await_consumer(db, acked=19, dead_lettered=1, state="consuming")


@pytest.mark.timeout(600)
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("release", ["1.3.0"])
@pytest.mark.parametrize("level", ["read committed", long_only("repeatable read")])
def test_an_old_relay_runs_the_consumer_of_a_view(db, old_program, level):
    """The role has its privileges from before the upgrade."""
    db.sql(f"""SELECT acemq.grant_access('{OPERATOR}', 'consumer'), acemq.grant_access('{OPERATOR}', 'producer');
               CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE rates (n int);
               CREATE VIEW priced AS SELECT id, n FROM orders, rates; GRANT ALL ON orders, rates, priced TO {OPERATOR};
               ALTER DATABASE old SET default_transaction_isolation = '{level}'""")
    db.vhost.declare("copy", exchange="x")
    with Relay(db, db.vhost, executable=old_program):
        db.upgrade()
        db.cluster.sql("""SELECT acemq.state_define('x', 'order', 'priced',
                              '{"orders": "SELECT changed.id", "rates": "SELECT id FROM orders"}')""",
                       dbname=db.name, user=OPERATOR)
        for statement in ("INSERT INTO rates VALUES (1); INSERT INTO orders SELECT generate_series(1, 20)",
                          "UPDATE rates SET n = 2", "DELETE FROM rates"):
            db.sql(statement)
            assert {json.loads(m.body)["id"] for m in db.vhost.drain("copy", 20, 60)} == set(range(1, 21))
    assert db.sql("SELECT * FROM acemq.state_diff('x', 'order', 'priced')") == []


@pytest.mark.timeout(600)
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("release", ["1.4.0"])
@pytest.mark.parametrize("program", ["old", long_only("new")])
def test_a_running_relay_serves_a_view_across_the_upgrade_and_then_refreshes_it(request, db, program):
    """The role has its privileges from before the upgrade.  Each pass of the refresh takes several pages."""
    executable = request.getfixturevalue("old_program") if program == "old" else None
    db.sql(f"SELECT acemq.grant_access('{OPERATOR}', 'consumer'), acemq.grant_access('{OPERATOR}', 'producer');"
           + TABLES + define(OPERATOR))
    db.vhost.declare("copy", exchange="x")
    with Relay(db, db.vhost, executable=executable), db.vhost.collect("copy") as collector:
        for statements in ORDERS.format(1, 30), "UPDATE rates SET rate = 2":
            db.sql(statements)
            await_exact_copy(db, collector)
        db.upgrade()
        for statements in ("UPDATE rates SET rate = 3", without_triggers(ORDERS.format(31, ROWS)) + REFRESH,
                           without_triggers("DELETE FROM orders WHERE id % 100 = 0") + CHANGE_VIEW + define()):
            db.sql(statements)
            await_exact_copy(db, collector)


@pytest.mark.timeout(600)
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("release", ["1.0.0"])
def test_an_old_relay_gives_each_call_a_transaction_despite_a_batch_size(db, old_program):
    """The role has its privileges from before the upgrade."""
    db.sql("SELECT acemq.grant_access(%s, 'consumer')", (OPERATOR,))
    db.upgrade()
    db.sql("SELECT acemq.consumer_define('q', 'q', %s, %s)", (
        handler(db, "ASSERT m.id <> 'm15';"), f'{{"run_as": "{OPERATOR}", "dead_letters": "table", "batch_size": 50}}'))
    counts = "SELECT count(*), count(DISTINCT id), count(DISTINCT xmin::text) FROM effects"
    publish_numbers(db, [*range(100), 7])
    with Relay(db, db.vhost, executable=old_program) as relay:
        await_consumer(db, acked=99, duplicates=1, dead_lettered=1, in_flight=0, state="consuming")
        assert relay.stop() == 0
    assert db.sql(counts) == [(99, 99, 99)]

    publish_numbers(db, range(90, 200))
    with Relay(db, db.vhost):
        await_until(lambda: db.sql(counts)[0][:2] == (199, 199), 60)
    assert db.sql(counts)[0][2] < 199


@pytest.mark.timeout(600)
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("order", ["none", "routing_key"])
@pytest.mark.long_only
@pytest.mark.parametrize("release", ["0.8.0"])
def test_an_old_relay_leaves_a_consumer_that_stops_to_a_new_one(db, old_program, order):
    db.upgrade()
    db.sql("SELECT acemq.grant_access(%s, 'consumer'),"
           " acemq.consumer_create('q', 'q', %s, run_as => %s, ordered_by => %s)",
           (OPERATOR, handler(db, "ASSERT m.id <> 'm1';"), OPERATOR, order))
    with Relay(db, db.vhost, "--lease=1s", executable=old_program):
        await_consumer(db, state="consuming")
        db.sql("SELECT acemq.consumer_alter('q', on_error => 'stop')")
        publish_numbers(db, range(3))
        assert "upgrade this program" in await_consumer(db, state="stopped", in_flight=0, acked=0)["problem"]
        with Relay(db, db.vhost):
            await_until(lambda: db.sql("SELECT 1 FROM acemq.consumers WHERE problem ~ 'failed at message .m1.'"), 60)
            await_consumer(db, in_flight=0, acked=1, dead_lettered=0)


@pytest.mark.parametrize("release", ["1.1.1", long_only("1.0.0"), long_only("0.8.0")])
def test_a_new_relay_waits_for_the_upgrade(db, release):
    db.sql(ADD, (1, 3))
    with Relay(db, db.vhost) as relay:
        relay.await_log(db.command)
        assert f"acemq-relay {this_version()} does not fit schema version {release}" in relay.logged()
        assert (relay.call("check").returncode, relay.call("alive").returncode, db.vhost.count("q")) == (1, 0, 0)
        db.upgrade()
        await_empty_outbox(db, 120, relay.logged)
    assert [m.body for m in db.vhost.drain("q")] == [b"1", b"2", b"3"]


@pytest.mark.parametrize("release", previous_in_gate(SERVED))
def test_a_new_relay_sends_from_an_earlier_schema(db):
    with Relay(db, db.vhost) as relay:
        checked = relay.call("check")
        assert checked.returncode == 0, checked.stderr
        db.sql(ADD, (1, 3))
        db.sql("SELECT acemq.declare_exchange('e'), acemq.bind('q', 'e', 'k'),"
               " acemq.outbox_add('e', 'k', '4', ordering_key => 'a')")
        await_empty_outbox(db, 120, relay.logged)
        db.upgrade()
        db.sql(ADD, (5, 6))
        await_empty_outbox(db, 120, relay.logged)
    assert [int(m.body) for m in db.vhost.drain("q")] == list(range(1, 7))


@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("release", previous_in_gate(SERVED))
def test_a_new_relay_consumes_for_an_earlier_schema(db):
    """Its role has only the set `consumer`, for which `check` compares the versions itself."""
    db.sql("SELECT acemq.revoke_access(%s, 'operator')", (OPERATOR,))
    db.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_define('q', 'q', %s, %s)", (
        OPERATOR, handler(db, "ASSERT m.id <> 'm5';"), f'{{"run_as": "{OPERATOR}", "dead_letters": "table"}}'))
    with Relay(db, db.vhost, command="consume") as relay:
        checked = relay.call("check")
        assert checked.returncode == 0, checked.stderr
        publish_numbers(db, range(10))
        await_consumer(db, acked=9, dead_lettered=1)
        db.upgrade()
        publish_numbers(db, range(10, 20))
        await_consumer(db, acked=19, dead_lettered=1, state="consuming")


def test_a_schema_serves_every_program_up_to_its_minor_version(db):
    db.upgrade()
    installed = tuple(map(int, re.search(r"SQL (\d+)\.(\d+)", db.value("SELECT acemq.version()")).groups()))
    for version in itertools.product((0, 1, 2, 10), (0, 1, 9, 10), (0, 11)):
        refused = pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState, match="does not fit schema version")
        with refused if version[:2] > installed else contextlib.nullcontext():
            db.sql("SELECT acemq._relay_heartbeat(%s, 'r', '1 min', '{}', NULL, '{}', NULL)",
                   (".".join(map(str, version)),))
