"""A database that the fixtures copy from a template is like one in which acemq was installed."""

import pytest

from managed import installed_database

TABLES = "SELECT oid::regclass FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'S')"
DATABASE = """
    SELECT oid, to_jsonb(d) - '{oid, datfrozenxid, datminmxid}'::text[],
           ARRAY(SELECT setconfig::text FROM pg_db_role_setting WHERE setdatabase = d.oid)
    FROM pg_database d WHERE datname = current_database()"""


def contents(db):
    """What the database stores, without its own oids and the random lock_seed."""
    ((oid, *found),) = db.sql(DATABASE)
    identity = db.value("SELECT 'acemq.identity'::regclass::oid")
    for (table,) in sorted(db.sql(TABLES)):
        rows = db.sql(f"SELECT to_jsonb(t) - 'lock_seed' FROM (TABLE {table}) t")
        found.append(f"{table}: {rows}".replace(f"'{oid}'", "its oid").replace(f"'{identity}'", "its table"))
    return found


@pytest.mark.both_installs
def test_a_copy_has_the_rows_of_a_fresh_install(cluster, monkeypatch, install):
    """If an install stores another fact about its database, copy_template() or its callers must set it too."""
    cluster.ensure_running()
    found = []
    for use_templates in (True, False):
        monkeypatch.setattr(cluster, "use_templates", use_templates)
        with installed_database(cluster, "compared", install) as db:
            found.append(contents(db))
    assert found[0] == found[1]
