"""session_replication_role = replica, which data dumps, test cleaners and logical replication use."""

import pytest

from checks import await_until
from cluster import Cluster, fetch
from consuming import WAIT, handler
from history import PREVIOUS
from make_dump import client, run_script
from managed import installed_database
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

REPLICA = "SET session_replication_role = replica;"

# Every other trigger must fire in that mode.
SILENT = {
    "moved_back": "a subscriber gets the declarations that it has written on the publisher",
    "reset_saga_failures": "likewise for the rows that it has deleted",
    "keep_for_saga": "it is like a foreign key, and cleaners delete in any order",
    "restore_resumed": "it only warns the person who resumes",
    "warn": "it only warns the person who changes a setting",
}


@pytest.fixture(params=["new", "upgraded"])
def target(request, own_cluster, install):
    if request.param == "new":
        with installed_database(own_cluster, "shop", install) as db:
            yield db
    else:
        with upgrading(own_cluster, install, PREVIOUS) as (db, connection, statement):
            fetch(connection, statement)
            yield db


def truncate(db):
    return db.value("SELECT 'TRUNCATE ' || string_agg('acemq.' || tablename, ', ') FROM pg_tables"
                    " WHERE schemaname = 'acemq'")


def fill(db, install):
    db.sql(f"""SELECT acemq.deploy_try_begin('shop', 7), acemq.consumer_define('c', 'q', '{handler(db)}');
               SELECT acemq.deploy_end(), acemq.outbox_add('', 'q', '1'), acemq.schema_register('s', 'f', 'd');
               CREATE OR REPLACE TEMPORARY VIEW one AS SELECT 1 AS id; SELECT acemq.state_add('', 'n', 'one', 1)""")
    if install == "plain":
        db.sql("UPDATE acemq.settings SET max_attempts = 3")


def contents(db, install):
    tables = ["outbox", "consumer", "deploy_version", "schema_registry_seq", "state",
              *["settings"] * (install == "plain")]
    return {table: db.sql(f"SELECT t::text FROM acemq.{table} t") for table in tables}


def test_each_trigger_fires_or_has_a_reason(target):
    triggers = target.sql("""SELECT tgname, tgenabled, relname FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
                             WHERE relnamespace = 'acemq'::regnamespace
                             UNION ALL SELECT evtname, evtenabled, NULL FROM pg_event_trigger""")
    modes = {"guard_rows": "R", **dict.fromkeys(SILENT, "O")}
    assert len(triggers) > 20
    assert [(table, name) for name, mode, table in triggers if mode != modes.get(name, "A")] == []


@pytest.mark.long_only
def test_a_data_dump_loads_into_another_install_and_into_its_emptied_source(target, install, tmp_path):
    with installed_database(target.cluster, "source", install) as source:
        fill(source, install)
        before = contents(source, install)
        dump = tmp_path / "dump.sql"
        dump.write_text(REPLICA + client(source, "pg_dump", "--data-only", "--exclude-table=public.*"))
        fetch(source.connect(True), REPLICA + truncate(source))
        if install == "plain":
            assert source.value("SELECT max_attempts FROM acemq.settings") == 10
        for db in target, source:
            run_script(db, dump)
            assert contents(db, install) == before
            assert db.value("SELECT fenced FROM acemq._fence()")


@pytest.mark.long_only
def test_a_subscriber_copies_and_truncates_all_tables(install):
    with Cluster({"wal_level": "logical", "acemq.relay": "off"}) as cluster:
        with (installed_database(cluster, "source", install) as source,
              installed_database(cluster, "target", install) as target):
            fill(source, install)
            source.sql("CREATE PUBLICATION everything FOR TABLES IN SCHEMA acemq")
            source.sql("SELECT pg_create_logical_replication_slot('everything', 'pgoutput')")
            target.sql("CREATE SUBSCRIPTION everything CONNECTION %s PUBLICATION everything WITH (create_slot = off)",
                       (f"host={cluster.sockets} port={cluster.port} dbname=source user=postgres",))
            try:
                await_until(lambda: target.value("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel"), WAIT,
                            cluster.log_since)
                assert contents(target, install) == contents(source, install)
                source.sql(truncate(source))
                fill(source, install)
                await_until(lambda: contents(target, install) == contents(source, install), WAIT, cluster.log_since)
                assert target.value("SELECT fenced FROM acemq._fence()")
            finally:
                target.sql("DROP SUBSCRIPTION everything")
