"""One number pairs acemq-relay with the schema.  Neither works with another's, and the messages wait."""

import contextlib
import os
import re
import subprocess

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from cluster import bin_dir, fetch
from consuming import await_consumer, handler, publish_numbers
from history import PREVIOUS, TOP, plain_script, source_of, this_version
from managed import OPERATOR, OWNER, Relay, create_roles, plain_database, script
from upgrades import RELEASES, long_only, offer

ADD = "SELECT count(acemq.outbox_add('', 'q', n::text, ordering_key => 'a')) FROM generate_series(%s, %s) n"
NUMBER = re.search(r'OLDEST_SCHEMA "(.*)"', (TOP / "managed/runtime.h").read_text())[1]
TOO_OLD = "this acemq-relay is too old"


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
    offer(server, *RELEASES)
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


@pytest.mark.parametrize("release", [PREVIOUS, long_only("1.1.1"), long_only("0.8.0")])
def test_a_new_relay_waits_for_the_upgrade(db, release):
    db.sql(ADD, (1, 3))
    with Relay(db, db.vhost) as relay:
        relay.await_log(db.command)
        assert f"acemq-relay {this_version()} does not fit schema version {release}" in relay.logged()
        assert (relay.call("check").returncode, relay.call("alive").returncode, db.vhost.count("q")) == (1, 0, 0)
        db.upgrade()
        await_empty_outbox(db, 120, relay.logged)
    assert [m.body for m in db.vhost.drain("q")] == [b"1", b"2", b"3"]


@pytest.mark.timeout(600)
@pytest.mark.long_only
@pytest.mark.parametrize("release", ["0.3.0", "0.8.0", "1.1.1"])
def test_a_relay_that_is_too_old_stops_sending_and_loses_nothing(db, old_program):
    with Relay(db, db.vhost, "--lease=2s", executable=old_program) as relay:
        db.sql(ADD, (1, 500))
        await_until(lambda: db.vhost.count("q"), 60)
        db.upgrade()
        relay.await_log(TOO_OLD)
        db.sql(ADD, (501, 510))
        checked = relay.call("check")
        assert checked.returncode == 1 and f"Replace it with acemq-relay {this_version()}" in checked.stderr
        assert db.value("SELECT count(*) FROM acemq.outbox WHERE id > 500 AND leased_by IS NULL") == 10
        with Relay(db, db.vhost):
            await_empty_outbox(db, 120, relay.logged)
    assert list(dict.fromkeys(int(m.body) for m in db.vhost.drain("q"))) == list(range(1, 511))


@pytest.mark.timeout(600)
@pytest.mark.long_only
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("order", ["none", "routing_key"])
@pytest.mark.parametrize("release", ["0.8.0", "1.1.1"])
def test_a_relay_that_is_too_old_leaves_its_consumers_to_a_new_one(db, old_program, order):
    db.sql("SELECT acemq.grant_access(%s, 'consumer'),"
           " acemq.consumer_create('q', 'q', %s, run_as => %s, ordered_by => %s)",
           (OPERATOR, handler(db), OPERATOR, order))
    with Relay(db, db.vhost, "--lease=2s", executable=old_program, command="consume"):
        publish_numbers(db, range(3))
        await_consumer(db, acked=3)
        db.upgrade()
        assert TOO_OLD in await_consumer(db, state="stopped", in_flight=0)["problem"]
        publish_numbers(db, range(3, 6))
        await_until(lambda: db.vhost.count("q") == 3, 60)
        with Relay(db, db.vhost):
            await_consumer(db, acked=6, dead_lettered=0)


def test_the_schema_serves_the_numbers_from_the_programs_to_its_own(db, install):
    db.upgrade()
    major, minor, _ = map(int, this_version().split("."))
    session = db.connect(True, user=OPERATOR)
    db.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_create('q', 'q', %s, run_as => %s)",
           (OPERATOR, handler(db), OPERATOR))
    too_new = "does not fit schema version"
    for stated, refusal in [("", TOO_OLD), ("0.10.0", TOO_OLD), ("1.2.0", TOO_OLD), (PREVIOUS, TOO_OLD),
                            (NUMBER, None), (f"{major}.{minor}.11", None), (f"{major}.{minor + 1}.0", too_new),
                            ("10.0.0", too_new)]:
        refused = pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState, match=refusal)
        with refused if refusal else contextlib.nullcontext():
            fetch(session, "SELECT acemq._relay_heartbeat(%s, 'r', '1 min', '{}', NULL, '{}', NULL)", (stated,))
        if install == "plain":
            ((problem,),) = fetch(session, """SET acemq_relay.version = %s;
                SELECT acemq._consume_definitions('p', '1 min', 'take') #>> '{consumers, 0, problem}'""", (stated,))
            assert refusal in problem if refusal else problem is None, stated
