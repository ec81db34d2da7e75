"""Only superusers write the tables that decide which functions run as which role."""

import psycopg2
import pytest

from checks import await_until
from cluster import Cluster
from consuming import WAIT, await_consumer, call, consume, publish_numbers, role
from ownership import TABLES

pytestmark = pytest.mark.extension_only("only the extension switches to the role that a row names; acemq-relay logs in")

# With a column to update.
GUARDED = {"consumer": "handler", "consumer_position": "start", "saga": "name", "saga_run": "state"}
SAGA = """CREATE FUNCTION a(jsonb) RETURNS jsonb RETURN $1;
          SELECT acemq.saga_define('s', '[{"name": "a", "action": "a"}]'); SELECT acemq.saga_start('s', '{}');"""


def test_every_kind_of_statement_is_refused(cluster):
    with cluster.database("guarded") as db, role(db) as writer:
        db.sql(f"GRANT pg_write_all_data TO {writer}; GRANT ALL ON ALL TABLES IN SCHEMA acemq TO {writer};"
               f"SET ROLE {writer}")
        for table, column in GUARDED.items():
            for statement in ("INSERT INTO {} DEFAULT VALUES", f"UPDATE {{}} SET {column} = 'x'", "DELETE FROM {}",
                              "TRUNCATE {}", "MERGE INTO {} USING (SELECT) s ON true WHEN MATCHED THEN DELETE"):
                with pytest.raises(psycopg2.errors.InsufficientPrivilege, match=f"to write table acemq.{table}"):
                    db.sql(statement.format(f"acemq.{table}"))


@pytest.mark.long_only
def test_a_subscription_writes_them_only_for_a_superuser():
    settings = {"wal_level": "logical", "wal_retrieve_retry_interval": "200ms", "max_logical_replication_workers": 8}
    with Cluster(settings) as cluster, cluster.database("source") as source:
        cluster.sql("CREATE EXTENSION acemq; CREATE ROLE subscriber SUPERUSER LOGIN"
                    " IN ROLE pg_write_all_data, pg_read_all_data")
        recent = source.value("SELECT current_setting('server_version_num')::int >= 160000")
        for table in GUARDED:
            source.sql(f"CREATE PUBLICATION {table} FOR TABLE acemq.{table}")
            source.sql("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", (table,))
            cluster.sql(f"""CREATE SUBSCRIPTION {table}
                            CONNECTION 'host={cluster.sockets} port={cluster.port} dbname=source user=postgres'
                            PUBLICATION {table} WITH (create_slot = off, copy_data = off, enabled = off
                                {", run_as_owner, password_required = off" if recent else ""})""", user="subscriber")
        cluster.sql("ALTER ROLE subscriber NOSUPERUSER")
        source.sql(SAGA + "INSERT INTO acemq.consumer_position (consumer, start) VALUES (gen_random_uuid(), 'first')")
        try:
            for table in GUARDED:
                cluster.sql(f"ALTER SUBSCRIPTION {table} ENABLE")
                await_until(lambda: f"denied to write table acemq.{table}\n" in cluster.log_since()
                            or cluster.sql(f"TABLE acemq.{table}"), WAIT, cluster.log_since)
                assert cluster.sql(f"TABLE acemq.{table}") == []
            cluster.sql("ALTER ROLE subscriber SUPERUSER")
            await_until(lambda: all(cluster.sql(f"TABLE acemq.{table}") for table in GUARDED), WAIT)
        finally:
            for table in GUARDED:
                cluster.sql(f"DROP SUBSCRIPTION {table}")


def test_consumers_work_after_the_other_tables_are_transferred(db):
    with role(db) as owner:
        try:
            db.sql(f"GRANT USAGE ON SCHEMA acemq TO {owner};"
                   + "".join(f"ALTER TABLE acemq.{table} OWNER TO {owner};" for table in TABLES))
            call(db, "declare_stream", "log")
            for queue, options in (("q", {}), ("log", {"declare": False, "stream_offset": "first"})):
                consume(db, "ASSERT m.attempt = 2;", queue, max_attempts=2, retry_delay="0", **options)
                publish_numbers(db, range(3), queue)
                await_consumer(db, queue, acked=3)
            assert db.value("SELECT state FROM acemq.saga_wait(%s)", (db.value(SAGA),)) == "complete"
            assert db.sql("TABLE acemq.metrics")
            assert db.sql("SELECT * FROM acemq.doctor() WHERE NOT ok AND detail ~ 'denied|changed'") == []
        finally:
            db.sql(f"REASSIGN OWNED BY {owner} TO postgres")
