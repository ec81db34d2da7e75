"""A copy does not talk to production: what was restored, or upgraded, starts fenced, and one call lets it send."""

import contextlib
import os
import socket

import psycopg2
import pytest

import managed
import processes
from checks import await_until
from cluster import Cluster
from copies import await_fenced, pg_upgrade, restored_copy, second_database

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
    if managed.install == "plain":  # The totals include what the original's relay had reported, so await a new report.
        ((now,),) = cluster.sql("SELECT now()")
        reports = "SELECT counters FROM acemq.relays WHERE seen_at > %s ORDER BY seen_at DESC LIMIT 1"
        ((said,),) = await_until(lambda: cluster.sql(reports, (now,), dbname=dbname), 30, "the copy's relay reports")
    assert int(said["reconnects"]) == 0 and int(said["published"]) == 0
    speaker = "acemq-relay" if managed.install == "plain" else "WARNING:  acemq"
    await_until(lambda: f"{speaker}: this database is a copy of another one" in cluster.log_since(mark))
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
@pytest.mark.extension_only("pg_upgrade treats an extension specially; test_managed_providers.py has the plain install")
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


@contextlib.contextmanager
def from_template(db, settings):
    """The extension's worker leaves a template by itself, and acemq-relay has to be stopped."""
    if db.is_plain:
        db.relays["postgres"].stop()
    db.close()
    with second_database(db, settings, db.name) as copy:
        restart(db if db.is_plain else copy)  # the copy's worker may have begun before its settings were made
        await_fenced(copy)
        yield copy


def restart(copy):
    """A fenced copy of the extension keeps no worker that restart_worker() could wait for."""
    if copy.is_plain:
        copy.restart_worker()
    else:
        copy.sql("SELECT acemq.worker_restart()")


@pytest.mark.quick
@pytest.mark.parametrize("copy", [restored_copy, from_template], ids=["restored", "from_template"])
def test_a_copy_in_the_same_cluster(db, relay_settings, copy):
    """Fenced over restarts of its worker and when paused; the original goes on."""
    cluster, mark = db.cluster, db.cluster.log_mark()
    db.vhost.declare("events", exchange="orders", binding="#")
    db.sql("SELECT acemq.relay_pause()")
    fill(cluster, db.name)
    with copy(db, relay_settings(db.vhost)) as copied:
        is_fenced_and_silent(cluster, copied.name, db.vhost, mark)
        copied.sql("SELECT acemq.relay_pause()")
        restart(copied)
        is_fenced_and_silent(cluster, copied.name, db.vhost, mark)
        db.await_state("paused")
        resumed_sends(cluster, copied.name, db.vhost)
    resumed_sends(cluster, db.name, db.vhost)


def test_a_copy_that_sends_nothing_old(db, relay_settings):
    """What waits in it is deleted while it is fenced, as docs/operating/backups.md says; what is added afterwards goes out."""
    db.vhost.declare("events", exchange="orders", binding="#")
    db.sql("SELECT acemq.relay_pause()")
    fill(db.cluster, db.name)
    with from_template(db, relay_settings(db.vhost)) as copied:
        copied.sql("DELETE FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL")
        copied.sql("SELECT acemq.relay_resume()")
        copied.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'new')")
        copied.sql("SELECT acemq.outbox_sweep('20 s')")
        assert [message.properties.message_id for message in db.vhost.drain("events")] == ["new"]
        assert copied.sql("SELECT message_id FROM acemq.outbox") == [("retired",)]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("jobs", ["1", "4"])
def test_nothing_is_sent_while_a_dump_is_restored(install_cluster, install, jobs):
    """By several jobs the largest tables come first and the identity last; the relay is there before any of them."""
    cluster = install_cluster
    with managed.installed_database(cluster, "source", install) as source, socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        source.sql("SELECT acemq.outbox_add('orders', 'k', repeat('x', 1000), content_type => 'text/plain')"
                   " FROM generate_series(1, 2000)")
        for n in range(6):
            source.sql(f"CREATE TABLE large{n} AS SELECT n, repeat('x', 100) AS filler FROM generate_series(1, 60000) n")
        file = dumped(cluster, source.name, "-Fd", "-j", jobs, "-Z", "0")
        with second_database(source, {"acemq.url": f"amqp://nobody@127.0.0.1:{listener.getsockname()[1]}"}) as copy:
            name, mark = copy.name, cluster.log_mark()
            if copy.is_plain:
                copy.serve("postgres")
            cluster.run("pg_restore", *options_of(cluster), "--exit-on-error", "-j", jobs, "-d", name, file)
            said = "nothing is sent" if copy.is_plain else "does not relay from this database"
            await_until(lambda: f"{said} until acemq.relay_resume() is called" in cluster.log_since(mark), 30)
            await_until(lambda: status(cluster, name)["state"] == "fenced", 30, lambda: status(cluster, name))
            if copy.is_plain:  # It learns of the fence from one heartbeat, and reports its scheduler with the next.
                await_until(lambda: status(cluster, name)["scheduler"] != "disconnected", 30)
            with pytest.raises(BlockingIOError):
                listener.accept()
            assert cluster.sql("SELECT count(*) FROM acemq.outbox", dbname=name) == [(2000,)]
            assert status(cluster, name)["scheduler"] == "off"
            # And the port was the right one.
            cluster.sql("SELECT acemq.relay_resume()", dbname=name)
            await_until(lambda: listener.accept()[0].close() is None, 20, "it connects", ignoring=(BlockingIOError,))


@pytest.mark.long_only
def test_a_structure_without_data(db, relay_settings):
    """What a framework loads for development: fenced too, and CREATE EXTENSION and the doctor say what to do."""
    db.vhost.declare("events", exchange="orders", binding="#")
    cluster = db.cluster
    file = dumped(cluster, db.name, "--schema-only")
    with second_database(db, relay_settings(db.vhost)) as copy:
        name, mark = copy.name, cluster.log_mark()
        said = cluster.run("psql", *options_of(cluster), "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", name, "-f", file)
        if not db.is_plain:
            assert "WARNING" in said and "Call acemq.relay_resume() if this database is to send messages" in said
        await_fenced(copy)
        cluster.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'waits-' || n) FROM generate_series(1, 3) n",
                    dbname=name)
        is_fenced_and_silent(cluster, name, db.vhost, mark)
        cluster.sql("SELECT acemq.relay_resume()", dbname=name)
        assert [m.properties.message_id for m in db.vhost.drain("events", 3, 30)] == ["waits-1", "waits-2", "waits-3"]


@pytest.mark.long_only
@pytest.mark.extension_only("it tests the extension's workers")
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
