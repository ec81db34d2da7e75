"""Dump and restore of everything: no error line, every store answers as before, no id is given out twice."""

import itertools
import os

import pytest

from cluster import Cluster
from managed import create_roles, script
from processes import new_dir

_numbers = itertools.count(1)

FILL = """
SELECT acemq.outbox_add('orders', 'placed', '{"n": 1}', headers => '{"a": 1}', message_id => 'waits-1');
SELECT acemq.outbox_add('orders', 'placed', '\\x00ff'::bytea, message_id => 'waits-2', ordering_key => 'o');
SELECT acemq.schedule_in('1 year', 'orders', 'reminder', '{}', message_id => 'later');
SELECT acemq.schedule_in('90 s', 'orders', 'reminder', '{}', message_id => 'ladder', via => 'ladder');
SELECT acemq.outbox_add('orders', 'placed', acemq.claim_check_encode('\\x01020304', 0), message_id => 'checked');
SELECT acemq.outbox_add('orders', 'lost', 'null', message_id => 'retired-' || n) FROM generate_series(1, 2) n;
UPDATE acemq.outbox SET retired_at = clock_timestamp(), attempts = 10, last_error = 'no route' WHERE message_id LIKE 'retired-%';
SELECT acemq.idempotency_claim('claimed-' || n, owner => 'me', lease => '1 day') FROM generate_series(1, 2) n;
SELECT acemq.idempotency_claim('confirmed-' || n, owner => 'me') FROM generate_series(1, 2) n;
SELECT acemq.idempotency_confirm('confirmed-' || n, owner => 'me', retention => '1 day') FROM generate_series(1, 2) n;
SELECT acemq.schema_register('s' || n % 2, 'avro', '{"type": "v' || n || '"}') FROM generate_series(1, 5) n;
DELETE FROM acemq.schema_registry WHERE id = 5;
"""

# What has to be the same.  Ids of the outbox are internal, but their order is the order of sending.
ANSWERS = {
    "outbox": "SELECT message_id, exchange, routing_key, body, headers, ordering_key, not_before, retired_at, attempts,"
              " last_error, content_type, ladder_due_at, correlation_id FROM acemq.outbox ORDER BY id",
    "claims": "SELECT k, acemq.idempotency_claim(k, owner => 'another'), acemq.idempotency_confirmed(k)"
              " FROM unnest(ARRAY['claimed-1', 'claimed-2', 'confirmed-1', 'confirmed-2']) k",
    "idempotency": "SELECT * FROM acemq.idempotency ORDER BY 1",
    "schemas": "SELECT s.* FROM unnest(ARRAY['s0', 's1']) n, acemq.schema_versions(n) s ORDER BY s.id",
    "counter": "SELECT * FROM acemq.schema_registry_seq",
    "known schema": "SELECT id, schema_version FROM acemq.schema_register('s1', 'avro', '{\"type\": \"v3\"}')",
    "payloads": "SELECT acemq.claim_check_decode(body) FROM acemq.outbox WHERE message_id = 'checked'",
    "stored": "SELECT * FROM acemq.claim_check",
}


def answers(cluster, dbname):
    def comparable(value):
        return bytes(value) if isinstance(value, memoryview) else repr(value)

    return {name: [[comparable(value) for value in row] for row in cluster.sql(query, dbname=dbname)]
            for name, query in ANSWERS.items()}


def fill(database):
    for statement in FILL.strip().split(";\n"):
        database.sql(statement)


def install_script(install):
    return script() if install == "plain" else "CREATE EXTENSION acemq"


@pytest.fixture
def source(module_db):
    if not module_db.sql("SELECT FROM acemq.outbox"):
        fill(module_db)
    return module_db


@pytest.fixture
def target(cluster):
    """The name of an empty database."""
    name = f"restored{next(_numbers)}"
    cluster.sql(f'CREATE DATABASE "{name}" TEMPLATE template0')
    yield name
    cluster.sql(f'DROP DATABASE "{name}" WITH (FORCE)')


def dump(cluster, database, *options, suffix="dump", user="postgres"):
    file = os.path.join(new_dir("dump", cluster.user), f"{database}.{suffix}")
    said = cluster.run("pg_dump", *cluster_options(cluster, user), "-d", database, "-f", file, *options)
    assert said == ""
    return file


def cluster_options(cluster, user="postgres"):
    return ["-h", cluster.sockets, "-p", str(cluster.port), "-U", user]


def restore_plain(cluster, target, file):
    said = cluster.run("psql", *cluster_options(cluster), "-d", target, "-X", "-q", "-v", "ON_ERROR_STOP=1", "-f", file)
    # CREATE EXTENSION says that a restored copy is fenced; nothing else is worth a warning.
    warnings = [line for line in said.splitlines() if "WARNING" in line]
    assert "ERROR" not in said and len(warnings) <= 1, said
    assert all("does not relay from this database until acemq.relay_resume() is called" in line for line in warnings), said


def restore(cluster, target, file, *options):
    said = cluster.run("pg_restore", *cluster_options(cluster), "-d", target, "--exit-on-error", *options, file)
    assert said == ""


def check_same(cluster, source, target):
    assert answers(cluster, target) == answers(cluster, source.name)
    highest, = cluster.sql("SELECT max(id), (SELECT last_id FROM acemq.schema_registry_seq) FROM acemq.outbox",
                           dbname=source.name)
    cluster.sql("SELECT acemq.outbox_add('orders', 'placed', '{}', message_id => 'new')", dbname=target)
    assert cluster.sql("SELECT id > %s FROM acemq.outbox WHERE message_id = 'new'", (highest[0],), dbname=target) == [(True,)]
    new_schema = cluster.sql("SELECT id FROM acemq.schema_register('s1', 'avro', '\"new\"')", dbname=target)
    assert new_schema == [(highest[1] + 1,)]


@pytest.mark.long_only
def test_plain(cluster, source, target):
    restore_plain(cluster, target, dump(cluster, source.name))
    check_same(cluster, source, target)


@pytest.mark.long_only
def test_plain_with_inserts(cluster, source, target):
    restore_plain(cluster, target, dump(cluster, source.name, "--inserts"))
    check_same(cluster, source, target)


@pytest.mark.long_only
def test_custom(cluster, source, target):
    restore(cluster, target, dump(cluster, source.name, "-Fc"))
    check_same(cluster, source, target)


@pytest.mark.long_only
def test_directory_by_four_jobs(cluster, source, target):
    restore(cluster, target, dump(cluster, source.name, "-Fd", "-j", "4", suffix="dir"), "-j", "4")
    check_same(cluster, source, target)


def test_data_only_into_a_new_install(cluster, install, source, target):
    cluster.sql(install_script(install), dbname=target)
    restore_plain(cluster, target, dump(cluster, source.name, "--data-only"))
    check_same(cluster, source, target)


@pytest.mark.long_only
def test_schema_only_is_an_empty_install(cluster, source, target):
    """The plain install adds the row of the counter when it is first needed."""
    restore_plain(cluster, target, dump(cluster, source.name, "--schema-only"))
    assert cluster.sql("SELECT (SELECT count(*) FROM acemq.outbox), (SELECT last_id FROM acemq.schema_registry_seq)",
                       dbname=target) == [(0, None if source.is_plain else 0)]
    assert cluster.sql("SELECT id FROM acemq.schema_register('s', 'text', 'x')", dbname=target) == [(1,)]


@pytest.mark.long_only
def test_made_by_another_superuser(cluster, install, target):
    """Who restores need not be who has made the extension; what was granted comes along."""
    cluster.sql("CREATE ROLE first_admin SUPERUSER LOGIN; CREATE ROLE dumped_app")
    with cluster.database("of_another", extensions=()) as database:
        cluster.sql(install_script(install), dbname=database.name, user="first_admin")
        database.sql("SELECT acemq.grant_access('dumped_app', 'producer')")
        fill(database)
        restore_plain(cluster, target, dump(cluster, database.name))
        check_same(cluster, database, target)
        assert cluster.sql("SET ROLE dumped_app; SELECT acemq.outbox_add('orders', 'placed', '{}', message_id => 'app')",
                           dbname=target) == [("app",)]
        cluster.sql("DROP OWNED BY dumped_app; REASSIGN OWNED BY first_admin TO postgres", dbname=target)
        cluster.sql("DROP OWNED BY dumped_app", dbname=database.name)
    cluster.sql("DROP ROLE first_admin, dumped_app")


@pytest.mark.long_only
def test_by_an_owner_without_superuser(cluster, source, target):
    cluster.sql(f"CREATE ROLE dumper LOGIN; ALTER DATABASE {source.name} OWNER TO dumper")
    try:
        with pytest.raises(RuntimeError, match="permission denied for " + ("schema" if source.is_plain else "table")):
            dump(cluster, source.name, user="dumper")
        source.sql("SELECT acemq.grant_access('dumper', 'backup')")
        file = dump(cluster, source.name, user="dumper")
        source.sql("SELECT acemq.revoke_access('dumper', 'backup')")
        restore_plain(cluster, target, file)
        check_same(cluster, source, target)
    finally:
        cluster.sql(f"ALTER DATABASE {source.name} OWNER TO postgres")
        cluster.sql("DROP OWNED BY dumper", dbname=source.name)
        cluster.sql("DROP OWNED BY dumper", dbname=target)
        cluster.sql("DROP ROLE dumper")


@pytest.mark.long_only
def test_of_a_restored_database(cluster, source, target):
    """And once more: what came by a restore is dumped like anything else."""
    restore(cluster, target, dump(cluster, source.name, "-Fc"))
    name = f"again{next(_numbers)}"
    cluster.sql(f'CREATE DATABASE "{name}" TEMPLATE template0')
    try:
        restore_plain(cluster, name, dump(cluster, target))
        check_same(cluster, source, name)
    finally:
        cluster.sql(f'DROP DATABASE "{name}" WITH (FORCE)')


@pytest.mark.long_only
def test_into_another_server(cluster, source):
    with Cluster() as other:
        create_roles(other)
        other.sql("CREATE DATABASE target TEMPLATE template0")
        restore_plain(other, "target", dump(cluster, source.name))
        assert answers(other, "target") == answers(cluster, source.name)
        if source.is_plain:
            assert other.sql("SELECT state FROM acemq.status", dbname="target") == [("fenced",)]
        else:
            assert other.sql("SELECT count(*) FROM acemq.identity", dbname="target") == [(3,)]  # fenced twice
