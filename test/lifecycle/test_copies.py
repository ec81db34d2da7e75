"""A copy does not talk to production: what was restored, or upgraded, starts fenced, and one call lets it send."""

import contextlib
import os
import socket

import psycopg2
import pytest

import processes
from checks import await_until
from cluster import Cluster, Database
from copies import pg_upgrade

FILL = """
SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'waits-' || n) FROM generate_series(1, 3) n;
SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'retired');
UPDATE acemq.outbox SET retired_at = clock_timestamp(), attempts = 10 WHERE message_id = 'retired';
SELECT acemq.schedule_in('1 d', 'orders', 'k', '1', message_id => 'later');
SELECT acemq.idempotency_claim('claimed', '1 d', 'me'), acemq.idempotency_claim('done'), acemq.idempotency_confirm('done');
SELECT acemq.schema_register('s', 'avro', '"' || n || '"') FROM generate_series(1, 3) n;
SELECT acemq.claim_check_put('\\x01');
SELECT acemq.grant_access('copy_app', 'producer'), acemq.grant_access('copy_ops', 'operator');
"""

KEPT = {
    "messages": "SELECT id, message_id, body, retired_at, attempts, not_before FROM acemq.outbox ORDER BY id",
    "next id": "SELECT last_value, is_called FROM acemq.outbox_id_seq",
    "idempotency": "SELECT * FROM acemq.idempotency ORDER BY 1",
    "schemas": "SELECT s.*, c.last_id FROM acemq.schema_registry s, acemq.schema_registry_seq c ORDER BY s.id",
    "payloads": "SELECT key, payload FROM acemq.claim_check",
    "functions": "SELECT oid::regprocedure::text, COALESCE(proacl, acldefault('f', proowner))::text FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace ORDER BY 1",
    "relations": "SELECT oid::regclass::text, COALESCE(relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::\"char\", relowner))::text"
                 " FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'v', 'S') ORDER BY 1",
    "extension": "SELECT extversion, extconfig::regclass[]::text[], extcondition FROM pg_extension WHERE extname = 'acemq'",
}


def kept(cluster, dbname):
    """Everything that must be the same; array orders aside."""
    return {name: [tuple(sorted(map(str, value)) if isinstance(value, list) else str(value) if value is None else
                         bytes(value) if isinstance(value, memoryview) else str(value) for value in row)
                   for row in cluster.sql(query, dbname=dbname)] for name, query in KEPT.items()}


def fill(cluster, dbname):
    for role in ("copy_app", "copy_ops"):
        cluster.sql(f"DO $$BEGIN CREATE ROLE {role}; EXCEPTION WHEN duplicate_object THEN NULL; END$$")
    for statement in FILL.strip().split(";\n"):
        cluster.sql(statement, dbname=dbname)


def status(cluster, dbname):
    ((row,),) = cluster.sql("SELECT to_jsonb(s) FROM acemq.status s", dbname=dbname)
    return row


def is_fenced_and_silent(cluster, dbname, vhost, mark):
    """The state, the warning, the doctor; and nothing was sent, nor the broker asked for a connection."""
    said = await_until(lambda: (now := status(cluster, dbname))["state"] == "fenced" and now["scheduler"] == "off" and now, 30,
                       lambda: status(cluster, dbname))
    assert said["reconnects"] == 0 and said["published"] == 0
    assert "WARNING:  acemq: this database is a copy of another one" in cluster.log_since(mark)
    ok, hint = cluster.sql("SELECT ok, hint FROM acemq.doctor() WHERE \"check\" = 'identity'", dbname=dbname)[0]
    assert not ok and "relay_resume" in hint
    assert vhost.drain("events") == []


def resumed_sends(cluster, dbname, vhost):
    cluster.sql("SELECT acemq.relay_resume()", dbname=dbname)
    ids = [message.properties.message_id for message in vhost.drain("events", 3, 30)]
    assert ids == ["waits-1", "waits-2", "waits-3"]
    await_until(lambda: cluster.sql("SELECT message_id FROM acemq.outbox ORDER BY 1", dbname=dbname)
                == [("later",), ("retired",)], 20, "what was sent is gone, the rest is there")
    assert vhost.drain("events") == []


@pytest.mark.long_only
def test_pg_upgrade(broker):
    """From this version to the same one, which goes the whole way: dump and restore of the schema, files handed over.

    Nothing hangs, nothing is lost, the new cluster is fenced until it is told to send.
    """
    broker.ensure_running()
    vhost = broker.vhost()
    vhost.declare("events", exchange="orders", binding="#")
    new = Cluster()
    with Cluster() as old:
        try:
            settings = {"acemq__password_file": old.secret_file("broker-password", broker.password + "\n")}
            old.configure(acemq__relay="off", **settings)
            old.sql("CREATE DATABASE shop TEMPLATE template0")
            old.sql(f"ALTER DATABASE shop SET acemq.url = '{vhost.url()}'")
            old.sql("CREATE EXTENSION acemq", dbname="shop")
            fill(old, "shop")
            before = kept(old, "shop")
            old.stop("fast")

            new.create()
            new.configure(**settings)
            new.stop("fast")
            said = pg_upgrade(old, new)
            assert "Upgrade Complete" in said

            mark = new.log_mark()
            new.start()
            is_fenced_and_silent(new, "shop", vhost, mark)
            assert kept(new, "shop") == before
            assert new.sql("SELECT count(*) FROM acemq.identity", dbname="shop") == [(1,)], "no mark of a restored dump"
            assert "acemq worker" not in said and "WARNING" not in said
            new.restart()
            is_fenced_and_silent(new, "shop", vhost, mark)
            resumed_sends(new, "shop", vhost)
        finally:
            new.destroy()


def options_of(cluster):
    return ["-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres"]


def dumped(cluster, source, *options):
    file = os.path.join(processes.new_dir("dump", cluster.user), "shop.dump")
    cluster.run("pg_dump", *options_of(cluster), *options, "-d", source, "-f", file)
    return file


def restored(cluster, source, name):
    """A copy made by dump and restore."""
    file = dumped(cluster, source, "-Fc")
    cluster.run("pg_restore", *options_of(cluster), "--exit-on-error", "-d", name, file)


def from_template(cluster, source, name):
    cluster.sql(f'DROP DATABASE "{name}"')
    cluster.sql(f'CREATE DATABASE "{name}" TEMPLATE "{source}"')


@pytest.mark.quick
@pytest.mark.parametrize("copy", [restored, from_template], ids=lambda copy: copy.__name__)
def test_a_copy_in_the_same_cluster(db, cluster, relay_settings, copy):
    """Fenced over restarts of its worker and when paused; the original goes on."""
    db.vhost.declare("events", exchange="orders", binding="#")
    db.sql("SELECT acemq.relay_pause()")
    fill(cluster, db.name)
    with contextlib.ExitStack() as stack:
        name = f"{db.name}_copy"
        cluster.sql(f'CREATE DATABASE "{name}" TEMPLATE template0')
        stack.callback(lambda: cluster.sql(f'DROP DATABASE "{name}" WITH (FORCE)'))
        mark = cluster.log_mark()
        db.close()
        copy(cluster, db.name, name)
        for setting, value in relay_settings(db.vhost).items():
            cluster.sql(f'ALTER DATABASE "{name}" SET {setting} = \'{value}\'')
        copied = Database(cluster, name)
        stack.callback(copied.close)
        copied.sql("SELECT acemq.worker_restart()")
        is_fenced_and_silent(cluster, name, db.vhost, mark)
        cluster.sql("SELECT acemq.relay_pause()", dbname=name)
        copied.sql("SELECT acemq.worker_restart()")
        is_fenced_and_silent(cluster, name, db.vhost, mark)
        db.await_state("paused")
        resumed_sends(cluster, name, db.vhost)
    resumed_sends(cluster, db.name, db.vhost)


@contextlib.contextmanager
def empty_database(cluster, name):
    cluster.sql(f'CREATE DATABASE "{name}" TEMPLATE template0')
    try:
        yield name
    finally:
        cluster.sql(f'DROP DATABASE "{name}" WITH (FORCE)')


def test_a_copy_that_sends_nothing_old(db, cluster, relay_settings):
    """What waits in it is deleted while it is fenced, as docs/how-to/backups.md says; what is added afterwards goes out."""
    db.vhost.declare("events", exchange="orders", binding="#")
    db.sql("SELECT acemq.relay_pause()")
    fill(cluster, db.name)
    db.close()
    with empty_database(cluster, f"{db.name}_copy") as name:
        from_template(cluster, db.name, name)
        for setting, value in relay_settings(db.vhost).items():
            cluster.sql(f'ALTER DATABASE "{name}" SET {setting} = \'{value}\'')
        with contextlib.closing(Database(cluster, name)) as copied:
            copied.sql("SELECT acemq.worker_restart()")
            copied.await_state("fenced")
            copied.sql("DELETE FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL")
            copied.sql("SELECT acemq.relay_resume()")
            copied.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'new')")
            copied.sql("SELECT acemq.outbox_sweep('20 s')")
            assert [message.properties.message_id for message in db.vhost.drain("events")] == ["new"]
            assert copied.sql("SELECT message_id FROM acemq.outbox") == [("retired",)]


@contextlib.contextmanager
def url_of_nobody(cluster):
    """In the configuration file, so that a worker has it from its first moment: a port that counts who comes."""
    with contextlib.closing(socket.create_server(("127.0.0.1", 0))) as listener:
        listener.setblocking(False)
        cluster.configure(acemq__url=f"amqp://nobody:x@127.0.0.1:{listener.getsockname()[1]}")
        try:
            yield listener
        finally:
            cluster.configure(acemq__url=None)


@pytest.mark.parametrize("jobs", ["1", "4"])
def test_nothing_is_sent_while_a_dump_is_restored(cluster, jobs):
    """By several jobs the largest tables come first and the identity last; the extension is there before any of them."""
    cluster.ensure_running()
    with cluster.database("restored_from", {"acemq.relay": "off", "acemq.scheduler": "off"}) as source:
        source.sql("SELECT acemq.outbox_add('orders', 'k', repeat('x', 1000), content_type => 'text/plain')"
                   " FROM generate_series(1, 2000)")
        for n in range(6):
            source.sql(f"CREATE TABLE large{n} AS SELECT n, repeat('x', 100) AS filler FROM generate_series(1, 60000) n")
        file = dumped(cluster, source.name, "-Fd", "-j", jobs, "-Z", "0")
        with empty_database(cluster, "restored_to") as name, url_of_nobody(cluster) as listener:
            mark = cluster.log_mark()
            cluster.run("pg_restore", *options_of(cluster), "--exit-on-error", "-j", jobs, "-d", name, file)
            assert "does not relay from this database until acemq.relay_resume() is called" in cluster.log_since(mark)
            await_until(lambda: status(cluster, name)["state"] == "fenced", 30, lambda: status(cluster, name))
            with pytest.raises(BlockingIOError):
                listener.accept()
            assert cluster.sql("SELECT count(*) FROM acemq.outbox", dbname=name) == [(2000,)]
            assert status(cluster, name)["scheduler"] == "off"
            # And the port was the right one.
            cluster.sql("SELECT acemq.relay_resume()", dbname=name)
            await_until(lambda: listener.accept()[0].close() is None, 20, "it connects", ignoring=(BlockingIOError,))


def test_a_structure_without_data(db, cluster, relay_settings):
    """What a framework loads for development: fenced too, and CREATE EXTENSION and the doctor say what to do."""
    db.vhost.declare("events", exchange="orders", binding="#")
    file = dumped(cluster, db.name, "--schema-only")
    with empty_database(cluster, f"{db.name}_copy") as name:
        for setting, value in relay_settings(db.vhost).items():
            cluster.sql(f'ALTER DATABASE "{name}" SET {setting} = \'{value}\'')
        mark = cluster.log_mark()
        said = cluster.run("psql", *options_of(cluster), "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", name, "-f", file)
        assert "WARNING" in said and "Call acemq.relay_resume() if this database is to send messages" in said
        cluster.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'waits-' || n) FROM generate_series(1, 3) n",
                    dbname=name)
        is_fenced_and_silent(cluster, name, db.vhost, mark)
        cluster.sql("SELECT acemq.relay_resume()", dbname=name)
        assert [m.properties.message_id for m in db.vhost.drain("events", 3, 30)] == ["waits-1", "waits-2", "waits-3"]


def test_a_dump_restored_into_its_own_database(db, cluster):
    """That is no copy: it goes on when the restore is over."""
    db.vhost.declare("events", exchange="orders", binding="#")
    db.await_state("idle")
    file = dumped(cluster, db.name, "-Fc")
    db.close()
    cluster.run("pg_restore", *options_of(cluster), "--exit-on-error", "--clean", "--if-exists", "-d", db.name, file)
    await_until(lambda: db.sql("SELECT count(*) FROM acemq.identity") == [(1,)], 30)
    db.await_state("idle", "relaying")
    db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
    assert db.vhost.get("events", 20).body == b"1"


@pytest.mark.long_only
def test_copies_keep_no_process(broker):
    """More of them than there are background workers or slots.  Each shows its state and can be resumed."""
    broker.ensure_running()
    vhost = broker.vhost()
    vhost.declare("events")
    settings = {"acemq.url": vhost.url(password=broker.password), "max_worker_processes": 8, "acemq.max_databases": 3}
    with Cluster(settings) as cluster, cluster.database("dev") as dev:
        dev.sql("SELECT acemq.schedule_in('1 d', '', 'events', '1')")
        dev.close()
        copies = [f"copy{n}" for n in range(8)]
        for name in copies:
            cluster.sql(f"CREATE DATABASE {name} TEMPLATE dev")
            await_until(lambda: status(cluster, name)["state"] == "fenced", 30)
        await_until(lambda: cluster.backends("acemq worker") == [dev.status()["worker_pid"]], 30)
        assert status(cluster, copies[-1])["pending"] == 1

        for name in (copies[0], copies[-1]):
            assert cluster.sql("SELECT state, worker_pid FROM acemq.status", dbname=name) == [("fenced", None)]
            checks = dict(cluster.sql('SELECT "check", ok FROM acemq.doctor()', dbname=name))
            assert checks["worker"] and not checks["identity"]
            cluster.sql("SELECT acemq.outbox_add('', 'events', '1')", dbname=name)
            with pytest.raises(psycopg2.Error, match="fenced"):
                cluster.sql("SELECT acemq.outbox_sweep()", dbname=name)
        for name in ("dev", copies[0], copies[-1]):
            cluster.sql("SELECT acemq.relay_resume(), acemq.outbox_add('', 'events', '2')", dbname=name)
            cluster.sql("SELECT acemq.outbox_sweep('30 s')", dbname=name)
        assert vhost.count("events") == 5
