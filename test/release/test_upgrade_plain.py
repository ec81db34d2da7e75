"""The plain SQL script upgrades what earlier releases of it have stored, and repairs its own release.

dumps/plain-VERSION.sql.gz was written by that release's script and pg_dump (make_dump.py).
"""

import concurrent.futures
import contextlib
import io
import pathlib
import re
import subprocess

import psycopg2
import pytest

import managed
from catalog import first_rows
from checks import await_until
from cluster import Cluster, Database, fetch
from history import COMMITS, oldest_and_previous, plain_script, previous_in_gate
from make_dump import PRIVILEGE_SETS, SETS_SINCE_0_2_0, client, create_roles, plain_dump
from managed import OWNER, Relay, plain_database, script
from prepared import prepared_database
from upgraded import GRANTS, as_role, check_consumer_roles, check_returns, check_stores

pytestmark = pytest.mark.plain_only("it tests the plain script")

RELEASES = list(COMMITS)[2:]


@pytest.fixture(scope="module")
def own_cluster():
    with Cluster({"timezone": "UTC"}, preload=None) as cluster:
        create_roles(cluster)
        managed.create_roles(cluster)
        yield cluster


@pytest.fixture
def empty(own_cluster):
    with plain_database(own_cluster, "shop", install=False) as db:
        yield db


@pytest.fixture(params=previous_in_gate(RELEASES))
def release(request):
    return request.param


def restored(cluster, release, upgraded):
    """A dump holds the whole schema, so a restore gives the objects of that release."""
    def prepare(db):
        client(db, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-U", OWNER, "-f", plain_dump(release))
        if upgraded:
            as_role(db, OWNER, script())

    return prepared_database(cluster, "shop", f"{release} {upgraded}", prepare, OWNER)


@pytest.fixture
def old(own_cluster, release):
    with restored(own_cluster, release, upgraded=False) as db:
        yield db


@pytest.fixture
def shop(own_cluster, release):
    with restored(own_cluster, release, upgraded=True) as db:
        yield db


@pytest.fixture
def fresh(own_cluster):
    with prepared_database(own_cluster, "fresh", "installed", lambda db: as_role(db, OWNER, script()), OWNER) as db:
        yield db


@pytest.fixture(scope="module")
def fresh_catalogs(own_cluster):
    """With and without privileges, and the rows that the script adds."""
    with plain_database(own_cluster, "model", install=False) as db:
        as_role(db, OWNER, script())
        return catalog(db), catalog(db, "--no-acl"), first_rows(db)


def released_script(release):
    return plain_script(release).read_text()


def catalog(db, *options):
    dump = client(db, "pg_dump", "--schema-only", "--schema=acemq", *options)
    return [line for line in dump.splitlines() if "restrict " not in line]


@pytest.mark.parametrize("release", [RELEASES[0], *previous_in_gate(RELEASES[1:])])
def test_the_catalog_is_that_of_a_fresh_install(shop, release, fresh_catalogs):
    """The oldest release is in the gate too, because its upgrade runs every migration."""
    with plain_database(shop.cluster, "in_place", install=False) as in_place:
        as_role(in_place, OWNER, released_script(release))
        as_role(in_place, OWNER, f"ALTER DEFAULT PRIVILEGES GRANT ALL ON ROUTINES TO had_tester; {script()}")
        assert catalog(in_place) == fresh_catalogs[0]
        assert first_rows(in_place) == fresh_catalogs[2]
    assert catalog(shop, "--no-acl") == fresh_catalogs[1]


def test_rows_views_and_privileges_are_kept(shop, release):
    sets = PRIVILEGE_SETS + SETS_SINCE_0_2_0
    dump = plain_dump(release).read_text()
    # The tables watched_* were a cache, and are placeholders now.
    tables = re.findall(r"^COPY (acemq\.(?!identity|watched_).*?) FROM stdin;\n(.*?)^\\\.", dump, re.S | re.M)
    assert len([rows for _, rows in tables if rows]) >= 7
    for table, rows in tables:
        stored = io.StringIO()
        shop.connect().cursor().copy_expert(f"COPY {table} TO STDOUT", stored)
        assert sorted(stored.getvalue().splitlines()) == sorted(rows.splitlines()), table
    for view in ("relay_health", "numbers", "findings", "waiting"):
        assert as_role(shop, OWNER, f"TABLE {view}"), view
    check_stores(shop)
    for access in sets:
        shop.sql(f"DROP ROLE IF EXISTS gets_{access}; CREATE ROLE gets_{access}")
        as_role(shop, "had_admin", f"SELECT acemq.grant_access('gets_{access}', '{access}')")
        assert set(shop.sql(GRANTS, (f"had_{access}",))) == set(shop.sql(GRANTS, (f"gets_{access}",))), access
    assert "order.later" in client(shop, "pg_dump", "--username=had_backup", "--exclude-table=public.*")


@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_waiting_messages_are_sent(shop, broker):
    as_role(shop, "had_operator", "SELECT acemq.relay_resume(), acemq.outbox_release('retired')")
    as_role(shop, "had_producer", "INSERT INTO orders VALUES (2); SELECT remind(2)")
    broker.ensure_running()
    vhost = broker.vhost()
    with Relay(shop, vhost, PGUSER="had_operator"):
        await_until(lambda: shop.sql("SELECT message_id FROM waiting") == [("later",)], 60)
    keys = [message.routing_key.removeprefix("order.") for message in vhost.drain("events", 7, 60)]
    # Each insert has a lane of its own, so its place among the others is free.
    assert sorted(keys, key="insert".__eq__) == ["retired", "leased", "raw", "large", "reminded", "insert", "insert"]


@pytest.mark.parametrize("release", oldest_and_previous(RELEASES[RELEASES.index("0.5.0"):]))
def test_a_dead_letter_and_a_move_go_on(shop, broker):
    as_role(shop, "had_operator", "SELECT acemq.relay_resume()")
    broker.ensure_running()
    vhost = broker.vhost()
    with Relay(shop, vhost, PGUSER="had_operator"), Relay(shop, vhost, command="consume", PGUSER="had_consumer"):
        check_returns(shop)


@pytest.mark.long_only
@pytest.mark.parametrize("release", ["0.5.0"])
def test_a_part_of_a_set_keeps_working(old):
    """In 0.5.0, managing a consumer also took INSERT on a table that is gone."""
    old.sql("""DROP ROLE IF EXISTS pauser, writer, bystander;
               CREATE ROLE pauser LOGIN; CREATE ROLE writer LOGIN IN ROLE pg_write_all_data;
               CREATE ROLE bystander LOGIN;
               GRANT USAGE ON SCHEMA acemq TO pauser, writer, bystander;
               GRANT EXECUTE ON FUNCTION acemq.consumer_pause, acemq.relay_pause TO pauser, writer, bystander;
               GRANT INSERT ON acemq._consumer_call TO pauser""")
    for upgrade in ("SELECT", script()):
        as_role(old, OWNER, upgrade)
        for role in ("pauser", "writer"):
            as_role(old, "had_consumer", "SELECT acemq.consumer_resume('audit')")
            as_role(old, role, "SELECT acemq.consumer_pause('audit')")
            assert old.value("SELECT paused FROM acemq.consumer WHERE name = 'audit'")
        for role, call in (("bystander", "consumer_pause"), ("pauser", "consumer_drop")):
            with pytest.raises(psycopg2.errors.InsufficientPrivilege):
                as_role(old, role, f"SELECT acemq.{call}('audit')")


@pytest.mark.parametrize("release", oldest_and_previous(RELEASES[RELEASES.index("0.5.0"):]))
def test_roles_manage_consumers_as_before(shop):
    check_consumer_roles(shop)


def test_every_table_has_a_primary_key(fresh):
    """Tools for blue/green upgrades demand it.  test/pgtap/catalog.sql asks the same of the extension."""
    has_key = dict(fresh.sql("""
        SELECT relname, EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)
        FROM pg_class c WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'p')"""))
    assert "outbox" in has_key and [table for table in has_key if not has_key[table]] == []


@pytest.mark.long_only
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_a_failed_upgrade_changes_nothing(old):
    before = catalog(old)
    with pytest.raises(psycopg2.errors.DivisionByZero):
        as_role(old, OWNER, script().replace("END\n$acemq$", "PERFORM 1 / 0; END\n$acemq$"))
    assert catalog(old) == before


@pytest.mark.long_only
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_instances_migrate_at_once(old):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda _: as_role(old, OWNER, script()), range(3)))
    check_stores(old)


def test_an_older_script_refuses(fresh, release):
    """From 1.2.0 on, it only warns."""
    before = catalog(fresh)
    with contextlib.closing(fresh.connect(True, user=OWNER)) as session:
        if RELEASES.index(release) < RELEASES.index("1.2.0"):
            with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState, match="is installed"):
                fetch(session, released_script(release))
        else:
            fetch(session, released_script(release))
            assert f"this script of {release} changes nothing" in "".join(session.notices)
    assert catalog(fresh) == before


@pytest.mark.long_only
def test_running_it_again_repairs_functions(empty):
    as_role(empty, OWNER, script() + "SELECT acemq.grant_access('had_producer', 'producer')")
    before = catalog(empty)
    as_role(empty, OWNER, """
        CREATE OR REPLACE FUNCTION acemq._add(o acemq.outbox) RETURNS text LANGUAGE sql AS $$ SELECT 'lost' $$;
        ALTER FUNCTION acemq.outbox_add_raw SECURITY INVOKER;
        CREATE OR REPLACE VIEW acemq.status AS SELECT * FROM acemq._status() LIMIT 0;
        ALTER VIEW acemq.dead_letters RESET (security_barrier);
        DROP VIEW acemq._watched_queues, acemq._claim_lock CASCADE;
        DROP FUNCTION acemq.outbox_cancel, acemq._privilege_sets""")
    as_role(empty, OWNER, script())
    assert catalog(empty) == before


@pytest.mark.long_only
def test_running_it_again_does_not_wait_for_the_application(fresh):
    fetch(fresh.connect(user=OWNER), "SELECT acemq.outbox_add('e', 'k', '1'), acemq.idempotency_claim('k')")
    as_role(fresh, OWNER, "SET lock_timeout = '1 ms';" + script())


def test_a_driver_finds_no_placeholder(empty):
    """What knex.raw() and SQLAlchemy's text() look for."""
    assert re.findall(r"\?|(?<![:\w]):\w+|\$\{", script()) == []


def test_it_is_installed_as_a_file(own_cluster):
    share = subprocess.check_output([f"{own_cluster.bin}/pg_config", "--sharedir"], text=True).strip()
    with open(f"{share}/extension/acemq-plain.sql", encoding="utf-8") as file:
        assert file.read() == script()


@pytest.mark.parametrize("runner", [OWNER, "postgres"])
@pytest.mark.parametrize("schema_owner", ["had_tester", OWNER])
def test_it_runs_no_code_of_another_role(empty, runner, schema_owner):
    empty.sql(f"CREATE SCHEMA acemq AUTHORIZATION {schema_owner}; GRANT ALL ON SCHEMA acemq TO PUBLIC")
    as_role(empty, "had_tester", """
        CREATE FUNCTION acemq._close_to_public() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'it ran'; END $$;
        CREATE VIEW acemq.installation AS SELECT acemq._close_to_public() AS version;
        GRANT SELECT ON acemq.installation TO PUBLIC""")
    with pytest.raises(psycopg2.errors.DuplicateSchema, match="belongs to role"):
        as_role(empty, runner, script())


@pytest.mark.long_only
@pytest.mark.parametrize("release", ["1.0.0", "1.1.0"])
def test_a_role_that_could_dump_through_public_still_can(empty, release):
    as_role(empty, OWNER, released_script(release))
    empty.sql("GRANT USAGE ON SCHEMA acemq TO PUBLIC; GRANT SELECT ON ALL TABLES IN SCHEMA acemq TO PUBLIC;"
              f"GRANT SELECT ON ALL SEQUENCES IN SCHEMA acemq TO {managed.OPERATOR}")
    as_role(empty, OWNER, script())
    assert "setval('acemq.hint_request'" in client(empty, "pg_dump", "-U", managed.OPERATOR)


ADD = "SELECT acemq.outbox_add('', 'q', '1'), acemq.outbox_add_many('', 'q', '{1, 2}')"
UNLOGGED = "SELECT relname FROM pg_class WHERE relpersistence = 'u'"
HINT_GRANTS = "SELECT unnest(relacl)::text FROM pg_class WHERE relname = 'hint_request' ORDER BY 1"


def check_adds_polls_and_dumps(db):
    as_role(db, OWNER, f"SELECT acemq._relay_poll(NULL, 1000, NULL); {ADD}")
    assert "setval('acemq.hint_request'" in client(db, "pg_dump", "-U", "had_backup")
    assert db.sql(UNLOGGED) == []


@pytest.mark.long_only
def test_adds_and_dumps_work_after_a_promotion(own_cluster):
    """The standby replays the scripts, and makes no restartpoint before it is promoted."""
    grant = "SELECT acemq.grant_access('had_backup', 'backup');"
    histories = {"installed": [script() + grant], "upgraded": [released_script("1.1.0") + grant, script()]}
    with contextlib.ExitStack() as stack:
        databases = [stack.enter_context(plain_database(own_cluster, name, install=False)) for name in histories]
        standby = Cluster(preload=None)
        stack.callback(standby.destroy)
        standby.copy_of(own_cluster)
        for db in databases:
            for step in histories[db.name]:
                as_role(db, OWNER, step)
        ((end,),) = own_cluster.sql("SELECT pg_current_wal_flush_lsn()")
        await_until(lambda: standby.sql("SELECT WHERE pg_last_wal_replay_lsn() >= %s", (end,)), 60)
        standby.promote()
        for name in histories:
            check_adds_polls_and_dumps(stack.enter_context(contextlib.closing(Database(standby, name))))


@pytest.mark.long_only
@pytest.mark.parametrize("content", [bytes(8192), b""], ids=["zeros", "empty"])
def test_the_upgrade_repairs_a_damaged_sequence(empty, content):
    """A promotion leaves a page of zeros."""
    as_role(empty, OWNER, released_script("1.1.0") + """
        SELECT acemq.grant_access('had_backup', 'backup');
        GRANT USAGE ON acemq.hint_request TO PUBLIC; GRANT UPDATE ON acemq.hint_request TO had_admin WITH GRANT OPTION;
        ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO had_tester""")
    grants = empty.sql(HINT_GRANTS)
    file = pathlib.Path(empty.cluster.data, empty.value("SELECT pg_relation_filepath('acemq.hint_request')"))
    empty.cluster.stop()
    file.write_bytes(content)
    empty.cluster.start()
    with pytest.raises(psycopg2.InternalError, match="bad magic number|could not read block"):
        as_role(empty, OWNER, ADD)
    as_role(empty, OWNER, script())
    check_adds_polls_and_dumps(empty)
    assert empty.sql(HINT_GRANTS) == grants


@pytest.mark.long_only
def test_the_upgrade_brings_back_a_sequence_that_a_dump_had_to_leave_out(own_cluster):
    with restored(own_cluster, "1.1.0", upgraded=False) as db:
        as_role(db, OWNER, f"DROP SEQUENCE acemq.hint_request; {script()}")
        assert "setval('acemq.hint_request'" in client(db, "pg_dump", "-U", "had_backup", "--schema=acemq")
