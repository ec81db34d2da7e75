"""A logical subscriber applies the changes of every table, although an administrator owns the subscription."""

import pytest

from checks import await_until
from cluster import Cluster, fetch
from consuming import WAIT, handler
from history import PREVIOUS
from managed import OWNER, create_roles, installed_database
from upgrades import offer, upgrading

pytestmark = pytest.mark.both_installs

# All that security.md allows an ordinary role to own in the extension.
TRANSFERRED = ("outbox", "identity", "idempotency", "schema_registry", "schema_registry_seq", "claim_check")

SAMPLE_ROW = """
    SELECT string_agg(quote_ident(attname), ', '), string_agg(quote_literal(CASE
               WHEN typcategory = 'A' OR typname ~ '^json' THEN '{}' WHEN typcategory = 'D' THEN '2100-01-01'
               WHEN typname = 'uuid' THEN md5('') ELSE '1' END), ', ')
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = %s::regclass AND attnum > 0 AND attnotnull"""


def tables(db):
    """Those that can be published, each with its last column."""
    return dict(db.sql("""SELECT oid::regclass::text, quote_ident(attname) FROM pg_class JOIN pg_attribute
                          ON (attrelid, attnum) = (oid, relnatts)
                          WHERE relnamespace = 'acemq'::regnamespace AND relkind = 'r' AND relpersistence = 'p'"""))


def prepare(db):
    """Without the checks, any row fits."""
    for table, check in db.sql("SELECT conrelid::regclass, conname FROM pg_constraint"
                               " WHERE connamespace = 'acemq'::regnamespace AND contype = 'c' AND conrelid <> 0"):
        db.sql(f"ALTER TABLE {table} DROP CONSTRAINT {check}")
    db.sql(f"GRANT USAGE ON SCHEMA acemq TO {OWNER}; CREATE TABLE steps (statement text)")
    for table in TRANSFERRED:
        db.sql(f"ALTER TABLE acemq.{table} OWNER TO {OWNER}")
    handler(db)


def contents(db):
    """Each side keeps its own identity."""
    return {table: sorted(db.sql(f"SELECT t::text FROM {table} t")) for table in tables(db).keys() - {"acemq.identity"}}


def changes(db):
    for version, end in enumerate(["acemq.deploy_end()", "", "acemq.deploy_end()"], 1):
        yield f"""SELECT acemq.deploy_try_begin('shop', {version}), acemq.declare_queue('q{version}'),
                         acemq.consumer_define('c{version}', 'q{version}', 'handle'); SELECT {end}"""
    for table, column in tables(db).items():
        if not db.sql(f"TABLE {table}"):
            [(columns, values)] = db.sql(SAMPLE_ROW, (table,))
            yield f"INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE VALUES ({values})"
        yield f"UPDATE {table} SET {column} = {column}"
    for table in tables(db):
        yield f"DELETE FROM {table}"
    yield "SELECT acemq.relay_resume(); TRUNCATE " + ", ".join(tables(db))


@pytest.mark.long_only
def test_the_changes_of_every_table_are_applied(install):
    with (Cluster({"wal_level": "logical", "acemq.relay": "off"}) as cluster,
          installed_database(cluster, "source", install) as source,
          installed_database(cluster, "target", install) as target):
        create_roles(cluster)
        prepare(source)
        prepare(target)
        source.sql("SET acemq.deploy_strict = off")  # some of the deploys have no end
        source.sql("SELECT acemq.deploy_begin('copied')")
        source.sql("CREATE PUBLICATION everything FOR ALL TABLES")
        source.sql("SELECT pg_create_logical_replication_slot('everything', 'pgoutput')")
        target.sql("CREATE SUBSCRIPTION everything CONNECTION %s PUBLICATION everything"
                   " WITH (create_slot = off, disable_on_error)",
                   (f"host={cluster.sockets} port={cluster.port} dbname=source user=postgres",))

        def await_true(query):
            await_until(lambda: target.value(f"SELECT ({query}) OR NOT subenabled FROM pg_subscription"), WAIT, query)
            assert target.value("SELECT subenabled FROM pg_subscription"), cluster.log_since()[-2000:]

        try:
            await_true("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")
            for number, statement in enumerate(changes(source), 1):
                source.sql(statement + "; INSERT INTO steps VALUES (%s)", (statement,))
                await_true(f"SELECT count(*) = {number} FROM steps")
                assert contents(target) == contents(source), statement
            assert target.value("SELECT fenced FROM acemq._fence()")
            assert not target.value("SELECT acemq.relay_resume(); SELECT fenced FROM acemq._fence()")
        finally:
            target.sql("DROP SUBSCRIPTION everything")


@pytest.mark.long_only
def test_the_deploy_of_another_transaction_defers_no_trigger(own_cluster, install):
    """From PostgreSQL 16 on, a subscriber has the restrictions that a materialized view has in any version."""
    with upgrading(own_cluster, install, PREVIOUS) as (db, connection, statement):
        fetch(connection, statement)
        assert db.sql("SELECT relname FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid"
                      " WHERE relnamespace = 'acemq'::regnamespace AND tgdeferrable") == [("deploy",)]
        db.sql("""SET session_replication_role = replica;
                  CREATE FUNCTION apply() RETURNS text LANGUAGE sql AS $$
                      INSERT INTO acemq.deploy VALUES ('shop', '7', now(), false);
                      UPDATE acemq.deploy SET open_in = pg_current_xact_id(), began_at = '2020-01-01' RETURNING name
                  $$;
                  CREATE MATERIALIZED VIEW applied AS SELECT apply()""")
        assert db.sql("TABLE applied") == [("shop",)]


@pytest.mark.long_only
def test_an_upgrade_publishes_no_table_that_a_subscriber_lacks(server, install):
    offer(server, PREVIOUS)
    with server.cluster(settings={"wal_level": "logical", "acemq.relay": "off"}) as cluster:
        create_roles(cluster)
        with upgrading(cluster, install, PREVIOUS) as (db, connection, statement):
            db.sql("CREATE PUBLICATION everything FOR ALL TABLES; CREATE TABLE own (id int)")
            db.sql("SELECT pg_create_logical_replication_slot('everything', 'pgoutput', temporary => true)")
            fetch(connection, statement)
            db.sql("INSERT INTO own VALUES (1)")
            sent = db.sql("SELECT data FROM pg_logical_slot_get_binary_changes('everything', NULL, NULL,"
                          " 'proto_version', '1', 'publication_names', 'everything') WHERE get_byte(data, 0) = 82")
            # A message R has a table's oid, schema and name.
            published = {b".".join(bytes(data)[5:].split(b"\0")[:2]).decode() for (data,) in sent}
            assert published - tables(db).keys() == {"public.own"}
