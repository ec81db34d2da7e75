"""The dumps of every release restore whole, also with grants on every object, and also if they hold only data."""

import contextlib
import io
import pathlib
import re

import pytest

from history import COMMITS, PREVIOUS, migrations, this_version
from make_dump import DUMPS, client, create_roles, plain_dump, run_script
from managed import OWNER, plain_database, script
from upgrades import offer

pytestmark = pytest.mark.extension_only("it tests ALTER EXTENSION UPDATE or the extension's dumps")

RELEASES = [*(("extension", release) for release in COMMITS), *(("plain", release) for release in list(COMMITS)[2:])]


def every_release(in_gate):
    return pytest.mark.parametrize("old", [
        pytest.param(each, id="-".join(each), marks=[] if in_gate in each else pytest.mark.long_only)
        for each in RELEASES], indirect=True)


restores = every_release(in_gate=PREVIOUS)

# An extension's dump can have a grant on anything, and a data-only dump names the columns of tables.  The other
# dumps of the plain install create what they name.
NAMED = """
    SELECT oid::regprocedure::text FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND %(extension)s
    UNION ALL
    SELECT oid::regtype::text FROM pg_type WHERE typnamespace = 'acemq'::regnamespace AND %(extension)s
    UNION ALL
    SELECT concat_ws(' ', c.oid::regclass, relkind, attname, atttypid::regtype)
    FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
    WHERE relnamespace = 'acemq'::regnamespace AND (relkind IN ('r', 'S') OR relkind = 'v' AND %(extension)s)"""

BLANKET_GRANTS = """
    GRANT USAGE ON SCHEMA acemq TO blanket;
    GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA acemq TO blanket;
    GRANT ALL ON ALL TABLES IN SCHEMA acemq TO blanket;
    GRANT ALL ON ALL SEQUENCES IN SCHEMA acemq TO blanket"""


@pytest.fixture(scope="module")
def own_cluster(server):
    offer(server, *COMMITS)
    with server.cluster(settings={"timezone": "UTC"}) as cluster:
        create_roles(cluster)
        cluster.sql("CREATE ROLE blanket LOGIN")
        yield cluster


def load(db, install, path):
    client(db, "psql", "-X", "-1", "-v", "ON_ERROR_STOP=1", "-U", OWNER if install == "plain" else "postgres",
           "-f", path)


def install_this_version(db, install):
    if install == "plain":
        db.cluster.sql(script(), dbname=db.name, user=OWNER)
    else:
        db.sql("CREATE EXTENSION acemq")


@pytest.fixture(scope="module")
def old(request, own_cluster):
    """The install, and a database of that release with the rows of its dump."""
    install, release = request.param
    with plain_database(own_cluster, "shop", install=False) as db:
        if install == "plain":
            load(db, install, plain_dump(release))
        else:
            db.sql("CREATE EXTENSION acemq VERSION %s", (release,))
            run_script(db, DUMPS / f"{release}.sql")
        db.sql(BLANKET_GRANTS)
        yield install, db


@pytest.fixture(scope="module")
def current(own_cluster):
    with contextlib.ExitStack() as stack:
        databases = {install: stack.enter_context(plain_database(own_cluster, f"current_{install}", install=False))
                     for install in ("extension", "plain")}
        for install, db in databases.items():
            install_this_version(db, install)
        yield databases


@pytest.fixture
def empty(own_cluster):
    with plain_database(own_cluster, "copy", install=False) as db:
        yield db


def check_rows(db, dump):
    """A restore adds the row of its own database to acemq.identity."""
    tables = re.findall(r"^COPY (acemq\.(?!identity).*?) FROM stdin;\n(.*?)^\\\.", dump.read_text(), re.S | re.M)
    assert len([rows for _, rows in tables if rows]) >= 5
    cursor = db.connect(autocommit=True).cursor()
    for table, rows in tables:
        stored = io.StringIO()
        cursor.copy_expert(f"COPY {table} TO STDOUT", stored)
        assert sorted(stored.getvalue().splitlines()) == sorted(rows.splitlines()), table


@every_release(in_gate=PREVIOUS)
def test_nothing_that_a_dump_can_name_is_gone(old, current):
    """The previous release passed this test, so it has the names of all earlier ones."""
    install, db = old
    before, now = ({name for (name,) in each.sql(NAMED, {"extension": install == "extension"})}
                   for each in (db, current[install]))
    gone = sorted(before - now)
    assert len(before) > 50 and not gone, f"these need a placeholder, see sql/upgrade/retired.sql: {gone}"


def test_a_placeholder_makes_no_call_ambiguous(current):
    assert current["extension"].sql("""
        SELECT kept.oid::regprocedure::text FROM pg_proc gone JOIN pg_proc kept USING (pronamespace, proname)
        WHERE obj_description(gone.oid, 'pg_proc') ~ 'placeholder' AND kept.pronargs > gone.pronargs
          AND kept.pronargs - kept.pronargdefaults <= gone.pronargs""") == []


@pytest.mark.long_only
def test_the_next_update_gets_past_the_placeholders(server, empty):
    """The function files name functions without their arguments, which an overload would make ambiguous."""
    extensions = pathlib.Path(server.extensions)
    update = (extensions / f"acemq--{PREVIOUS}--{this_version()}.sql").read_text()
    (extensions / f"acemq--{this_version()}--next.sql").write_text(
        update.replace(migrations(this_version(), ".plain.sql"), ""))
    empty.sql("CREATE EXTENSION acemq;" + BLANKET_GRANTS)
    before = set(empty.sql(NAMED, {"extension": True}))
    empty.sql("ALTER EXTENSION acemq UPDATE TO next")
    assert set(empty.sql(NAMED, {"extension": True})) == before


@pytest.mark.long_only
@restores
def test_with_blanket_grants(old, empty, tmp_path):
    install, db = old
    client(db, "pg_dump", "--file", tmp_path / "dump.sql")
    load(empty, install, tmp_path / "dump.sql")
    check_rows(empty, tmp_path / "dump.sql")
    if install == "plain":
        install_this_version(empty, install)
    else:  # its dump has no grants on what is new
        empty.sql("SELECT acemq.grant_access('blanket', 'admin')")
    assert "acemq.outbox" in client(empty, "pg_dump", "--username=blanket", "--data-only", "--exclude-table=public.*")
    assert empty.cluster.sql("SELECT acemq.outbox_add('e', 'k', '1', message_id => 'new'), count(*) > 0"
                             " FROM acemq.doctor()", dbname=empty.name, user="blanket") == [("new", True)]


@restores
def test_data_only(old, empty, tmp_path):
    install, db = old
    client(db, "pg_dump", "--data-only", "--exclude-table=public.*", "--file", tmp_path / "dump.sql")
    install_this_version(empty, install)
    load(empty, install, tmp_path / "dump.sql")
    check_rows(empty, tmp_path / "dump.sql")
    assert empty.value("SELECT nextval('acemq.outbox_id_seq') > max(id) FROM acemq.outbox")
