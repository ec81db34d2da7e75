"""One number pairs acemq-relay with the schema.  Neither works with another's, and the messages wait."""

import concurrent.futures
import contextlib
import os
import re
import subprocess
import threading

import psycopg2
import pytest

import held_orders
from checks import await_empty_outbox, await_until
from cluster import bin_dir, fetch
from consuming import await_consumer, handler, publish_numbers
from history import PREVIOUS, TOP, plain_script, source_of, this_version
from managed import OPERATOR, OWNER, Relay, create_roles, plain_database, script
from upgrades import RELEASES, filling, long_only, offer

ADD = "SELECT count(acemq.outbox_add('', 'q', n::text, ordering_key => 'a')) FROM generate_series(%s, %s) n"
NUMBER = re.search(r'OLDEST_SCHEMA "(.*)"', (TOP / "managed/base/runtime.h").read_text())[1]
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


@pytest.mark.long_only
@pytest.mark.parametrize("release", [PREVIOUS, "1.1.1", "0.8.0"])
def test_a_new_relay_waits_for_the_upgrade(db, release):
    with filling(db):
        db.sql(ADD, (1, 3))
    with Relay(db, db.vhost) as relay:
        relay.await_log(db.command)
        assert f"acemq-relay {this_version()} does not fit schema version {release}" in relay.logged()
        assert (relay.call("check").returncode, relay.call("alive").returncode, db.vhost.count("q")) == (1, 0, 0)
        db.upgrade()
        await_empty_outbox(db, 120, relay.logged)
    assert [m.body for m in db.vhost.drain("q")] == [b"1", b"2", b"3"]


class Traffic:
    """During a `with` block, adds numbered messages with four ordering keys to the queue q."""

    def __init__(self, db):
        self.db, self.added, self.stopping = db, 0, threading.Event()
        self.pool = concurrent.futures.ThreadPoolExecutor(1)

    def add(self):
        session = self.db.connect(True)
        while not self.stopping.wait(0.02):
            fetch(session, "SELECT acemq.outbox_add('', 'q', to_jsonb(n), message_id => 'm' || n,"
                           " ordering_key => (n %% 4)::text) FROM generate_series(%s, %s) n",
                  (self.added + 1, self.added + 4))
            self.added += 4

    def __enter__(self):
        self.running = self.pool.submit(self.add)
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.running.result()
        self.pool.shutdown()

    def await_sending(self):
        """Until a message that is added from now on has been sent."""
        added = self.added
        await_until(lambda: self.db.sql("SELECT FROM acemq.outbox_sent WHERE message_id = %s", (f"m{added + 8}",)), 90)


def upgrade_under_traffic(db, old_program, new_first):
    """Returns how many messages were added.  The program of the previous release sends the first ones."""
    if db.value("SELECT to_regclass('acemq.settings')"):
        db.sql("UPDATE acemq.settings SET outbox_retention = '1 day'")
    else:
        db.sql("ALTER DATABASE old SET acemq.outbox_retention = '1d'")
    old, new = Relay(db, db.vhost, "--lease=4s", executable=old_program), Relay(db, db.vhost, "--lease=4s")
    with contextlib.ExitStack() as programs:
        programs.enter_context(old)
        with Traffic(db) as traffic:
            traffic.await_sending()
            if new_first:
                programs.enter_context(new).await_log(db.command)
                traffic.await_sending()
            db.upgrade()
            old.await_log(f"{TOO_OLD} for schema {this_version()}. Replace it with acemq-relay {this_version()}.")
            if new_first:
                traffic.await_sending()
            else:
                refused = old.call("check")
                assert refused.returncode == 1 and "Replace it" in refused.stderr
                first = db.value("SELECT max(id) FROM acemq.outbox")
                await_until(lambda: db.value("SELECT max(id) FROM acemq.outbox") > first + 200)
                assert not db.sql("SELECT FROM acemq.outbox WHERE id > %s AND"
                                  " num_nonnulls(published_at, leased_by) > 0", (first,))
            old.stop()
            if not new_first:
                programs.enter_context(new)
            traffic.await_sending()
        await_until(lambda: not db.sql("SELECT FROM acemq.outbox_pending"), 120)
        if db.value("SELECT count(*) FROM acemq.consumer"):
            await_until(lambda: db.value("SELECT count(*) FROM handled") >= traffic.added, 120)
    assert db.sql("SELECT count(*), max(attempts), max(last_error) FROM acemq.outbox") == [(traffic.added, 0, None)]
    return traffic.added


def by_key(numbers):
    return [[n for n in numbers if n % 4 == key] for key in range(4)]


ORDERS = pytest.mark.parametrize("new_first", [True, long_only(False)], ids=["program first", "schema first"])


@pytest.mark.long_only
@pytest.mark.timeout(600)
@ORDERS
def test_an_upgrade_under_traffic_loses_no_message_and_no_attempt(db, old_program, new_first):
    """The old program cannot report its last batch, so that may be sent again."""
    added = upgrade_under_traffic(db, old_program, new_first)
    received = [int(m.body) for m in db.vhost.drain("q")]
    assert by_key(dict.fromkeys(received)) == by_key(range(1, added + 1))


@pytest.mark.long_only
@pytest.mark.timeout(600)
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("options", ['{}', long_only('{"ordered_by": "routing_key"}'), long_only('{"batch_size": 1}')],
                         ids=["default", "ordered", "single"])
@ORDERS
def test_an_upgrade_under_traffic_costs_a_consumer_no_attempt(db, old_program, new_first, options):
    db.sql(f"""
        CREATE TABLE handled (position serial, n integer, attempt integer);
        GRANT ALL ON handled, handled_position_seq TO PUBLIC;
        CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE sql
        AS 'INSERT INTO public.handled (n, attempt) VALUES (m.payload::integer, m.attempt)';
        SELECT acemq.grant_access('{OPERATOR}', 'consumer');
        SELECT acemq.consumer_define('q', 'q', 'handle', jsonb_build_object(
            'run_as', '{OPERATOR}', 'dead_letters', 'table', 'max_attempts', 1) || %s)""", (options,))
    added = upgrade_under_traffic(db, old_program, new_first)
    assert db.sql("SELECT DISTINCT attempt FROM handled") == [(1,)] and not db.sql("TABLE acemq.dead_letters")
    numbers = [n for n, in db.sql("SELECT n FROM handled ORDER BY position")]
    assert by_key(numbers if "ordered_by" in options else sorted(numbers)) == by_key(range(1, added + 1))


@pytest.mark.timeout(600)
@pytest.mark.long_only
@pytest.mark.parametrize("release", ["0.3.0", "0.8.0", "1.1.1"])
def test_a_relay_that_is_too_old_stops_sending_and_loses_nothing(db, old_program):
    with Relay(db, db.vhost, "--lease=2s", executable=old_program) as relay:
        with filling(db):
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
@pytest.mark.parametrize("release", ["0.8.0", "1.1.1", PREVIOUS])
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


@pytest.mark.timeout(600)
@pytest.mark.long_only
@pytest.mark.plain_only("only the plain install's consumers are served by acemq-relay")
@pytest.mark.parametrize("release", ["2.1.0"])
@pytest.mark.parametrize("cure, handled", [("consumer_resume", "1a 1b 1c"), ("consumer_skip", "1b 1c")])
def test_a_stop_from_before_held_keys_keeps_its_order(db, old_program, cure, handled):
    define = f"""SELECT acemq.consumer_define('q', 'q', 'handle',
                                              '{{"ordered_by": "payload:order", "run_as": "{OPERATOR}"}}')"""
    held_orders.create_handler(db, "1a")
    db.sql(f"SELECT acemq.grant_access('{OPERATOR}', 'consumer'); {define}")
    with Relay(db, db.vhost, "--lease=2s", executable=old_program, command="consume"):
        held_orders.send(db, "1a 1b 1c")
        await_consumer(db, state="stopped", in_flight=0)
    db.upgrade()
    db.sql(define)
    assert db.sql("SELECT state FROM acemq.find_message('1a')") == [("stopped",)]
    held_orders.fix(db)
    with Relay(db, db.vhost):
        await_consumer(db, state="stopped", on_error="hold")
        db.sql(f"SELECT acemq.{cure}('q')")
        held_orders.await_handled(db, handled)


@pytest.mark.long_only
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
