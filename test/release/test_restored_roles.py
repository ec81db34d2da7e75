"""A role keeps what it could do when the dump of an earlier release is restored, and gains nothing else."""

import shutil

import psycopg2
import pytest

from history import COMMITS, extension_script, previous_in_gate
from make_dump import DUMPS, client, create_roles, run_script
from upgraded import GRANTS, as_role

pytestmark = pytest.mark.extension_only("it tests ALTER EXTENSION UPDATE or the extension's dumps")

RELEASES = list(COMMITS)


@pytest.fixture(scope="module")
def own_cluster(server):
    for release in RELEASES:
        shutil.copy(extension_script(release), server.extensions)
    with server.cluster() as cluster:
        create_roles(cluster)
        yield cluster


@pytest.fixture
def empty(own_cluster):
    with own_cluster.database("copy", extensions=()) as db:
        yield db


@pytest.fixture(scope="module", params=previous_in_gate(RELEASES))
def old(request, own_cluster):
    with own_cluster.database("shop", extensions=()) as db:
        db.sql("CREATE EXTENSION acemq VERSION %s", (request.param,))
        run_script(db, DUMPS / f"{request.param}.sql")
        yield db


def check_roles(db):
    assert "all-options" in client(db, "pg_dump", "--username=had_backup", "--exclude-table=public.*")
    for source in ("status", "metrics", "doctor()"):
        assert as_role(db, "had_operator", f"SELECT * FROM acemq.{source}"), source
    assert len({table for table, _ in db.sql(GRANTS, ("had_tables",))}) == 3


@pytest.mark.parametrize("release", previous_in_gate(RELEASES))
def test_a_script(empty, release):
    run_script(empty, DUMPS / f"{release}.sql")
    check_roles(empty)


def test_an_operator_can_still_run_the_relay_program(empty):
    run_script(empty, DUMPS / "0.5.0.sql")
    assert empty.sql("""SELECT proname FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND prosecdef
                        AND proname IN (SELECT member FROM acemq._privilege_sets() WHERE member ~ '^_relay_')
                        AND NOT has_function_privilege('had_operator', oid, 'EXECUTE')""") == []
    assert as_role(empty, "had_operator", "SELECT version FROM acemq._relay_holds('')") == []


@pytest.mark.parametrize("option", ["--jobs=4", "--single-transaction"])
def test_an_archive(old, empty, tmp_path, option):
    client(old, "pg_dump", "--format=custom", "--file", tmp_path / "dump")
    client(empty, "pg_restore", "--dbname", empty.name, option, tmp_path / "dump")
    check_roles(empty)


def test_before_the_update(old):
    check_roles(old)
    if old.value("SELECT extversion < '0.4' FROM pg_extension WHERE extname = 'acemq'"):
        with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState, match="ALTER EXTENSION acemq UPDATE"):
            old.sql("SELECT acemq.grant_access('had_tester', 'producer'), acemq.outbox_purge('0')")


def test_a_table_that_was_denied_stays_denied(empty, tmp_path):
    script = (DUMPS / "0.2.0.sql").read_text().replace("GRANT SELECT ON TABLE acemq.saga_run TO had_backup;", "")
    (tmp_path / "dump.sql").write_text(script)
    run_script(empty, tmp_path / "dump.sql")
    assert len(empty.sql(GRANTS, ("had_backup",))) == 11


def test_only_a_restore_completes_the_set(empty):
    lines = (DUMPS / "0.1.0.sql").read_text().splitlines()
    empty.sql("CREATE EXTENSION acemq; CREATE TABLE own (); ALTER TABLE own OWNER TO had_backup")
    empty.sql("".join(line for line in lines if line.endswith("TO had_backup;")))
    as_role(empty, "had_backup", "SET row_security = off; GRANT SELECT ON own TO PUBLIC")
    assert len(empty.sql(GRANTS, ("had_backup",))) == 7


@pytest.mark.parametrize("row_security", ["on", "off"])
def test_an_ordinary_grant_needs_no_catalog(empty, row_security):
    empty.sql("CREATE EXTENSION acemq; CREATE TABLE own (); ALTER TABLE own OWNER TO had_backup;"
              " REVOKE SELECT ON pg_roles, pg_extension, pg_class, pg_namespace FROM PUBLIC")
    as_role(empty, "had_backup", f"SET row_security = {row_security}; GRANT SELECT ON own TO had_tester")
    assert as_role(empty, "had_tester", "TABLE own") == []


def test_the_owner_of_transferred_tables_gains_nothing(old, empty, tmp_path):
    """Its tables are exactly those that a backup role of 0.1.0 could read."""
    tables = "outbox identity idempotency schema_registry schema_registry_seq claim_check".split()
    old.sql("DROP ROLE IF EXISTS keeper; CREATE ROLE keeper")
    try:
        old.sql("".join(f"ALTER TABLE acemq.{table} OWNER TO keeper;" for table in tables))
        client(old, "pg_dump", "--file", tmp_path / "dump.sql")
    finally:
        old.sql("REASSIGN OWNED BY keeper TO postgres")
    run_script(empty, tmp_path / "dump.sql")
    assert {name for name, _ in empty.sql(GRANTS, ("keeper",))} == {f"acemq.{t}" for t in (*tables, "outbox_id_seq")}
    assert empty.value("SELECT has_table_privilege('had_backup', 'acemq.saga_run', 'SELECT')")
