"""What the manual says of a managed server works for an owner who is no superuser."""

import contextlib
import os
import subprocess

import psycopg2
import pytest

from checks import await_until
from managed import OPERATOR, OWNER, Relay
from page_runner import owners_database, run_block
from pages import TOP, blocks_for, program

pytestmark = pytest.mark.plain_only("these passages are about the plain SQL install")

APPLICATION = """
    CREATE TABLE users (id bigint PRIMARY KEY);
    CREATE TRIGGER publish AFTER INSERT ON users FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('changes');
    CREATE ROLE shop_app LOGIN;
    CREATE ROLE on_call LOGIN;
    GRANT INSERT ON users TO shop_app;
    SELECT acemq.grant_access('shop_app', 'producer'), acemq.grant_access('on_call', 'operator')"""


@pytest.fixture
def shop(cluster):
    with owners_database(cluster) as (database, session):
        def read(page):
            for block in blocks_for(TOP / page, "plain"):
                run_block(session, TOP / page, block, "\n".join(block.lines))

        database.read = read
        database.run = lambda role, query: cluster.sql(query, dbname=database.name, user=role)
        yield database


def test_a_writer_needs_the_set_producer(shop):
    shop.run(OWNER, APPLICATION)
    shop.run("shop_app", "INSERT INTO users VALUES (1)")
    assert shop.sql("SELECT routing_key FROM acemq.outbox_pending") == [("public.users.insert",)]
    shop.run(OWNER, "SELECT acemq.revoke_access('shop_app', 'producer')")
    with pytest.raises(psycopg2.errors.InsufficientPrivilege):
        shop.run("shop_app", "INSERT INTO users VALUES (2)")


def test_monitoring(shop, broker):
    shop.run(OWNER, APPLICATION)
    shop.read("monitoring/README.md")
    shop.run(OWNER, "SELECT acemq.declare_queue('billing', 'classic', dead_letter => false)")
    vhost = broker.vhost()
    with vhost.channel() as channel:
        channel.queue_declare("billing", durable=True)  # so that the relay's first count finds it
    with Relay(shop, vhost):
        await_until(lambda: shop.run("on_call", "SELECT messages FROM acemq.queues WHERE name = 'billing'") == [(0,)],
                    60, "the relay has counted the queue")
        assert shop.run("on_call", "SELECT * FROM acemq.doctor()")
        connected = "SELECT value FROM acemq.metrics WHERE name = 'acemq.relay.connected'"
        await_until(lambda: shop.run("prometheus", connected) == [(1,)], 60, "the exporter's role sees the relay")


@pytest.mark.long_only
@pytest.mark.parametrize("role", [OWNER, "backups"])
def test_backup_and_restore(cluster, shop, tmp_path, role):
    """The copy belongs to another role, as it may on another server."""
    shop.run(OWNER, APPLICATION)
    shop.run(OWNER, "CREATE ROLE backups LOGIN; SELECT acemq.grant_access('backups', 'backup');"
                    " GRANT SELECT ON users TO backups; INSERT INTO users VALUES (1)")
    cluster.sql("CREATE ROLE new_owner LOGIN")
    cluster.sql("CREATE DATABASE restored OWNER new_owner")
    environment = dict(cluster.environment(), PATH=cluster.bin + os.pathsep + os.environ["PATH"],
                       DIRECT_DATABASE_URL=f"dbname=shop user={role}",
                       NEW_DIRECT_DATABASE_URL="dbname=restored user=new_owner")

    def is_fenced_after(commands):
        subprocess.run(["sh", "-ec", commands], env=environment, cwd=tmp_path, check=True, timeout=120)
        return cluster.sql("SELECT state = 'fenced' FROM acemq.status", dbname="restored", user=OPERATOR)[0][0]

    assert is_fenced_after(program("backups.md", "sh", "pg_restore"))
    resume = program("backups.md", "sql", "relay_resume")
    assert not is_fenced_after(f'psql -c "{resume}" "$NEW_DIRECT_DATABASE_URL"')
    cluster.sql("INSERT INTO users VALUES (2)", dbname="restored", user="shop_app")
    assert cluster.sql("SELECT count(*) FROM acemq.outbox_pending", dbname="restored", user="on_call") == [(2,)]


@pytest.mark.long_only
def test_the_command_of_an_upgrade(cluster, shop):
    """It gives up on a lock, and otherwise runs the script, which here repairs a view."""
    environment = dict(cluster.environment(), PATH=cluster.bin + os.pathsep + os.environ["PATH"],
                       DIRECT_DATABASE_URL=f"dbname=shop user={OWNER}")

    def upgrade():
        return subprocess.run(["sh", "-c", program("upgrading.md", "sh")], env=environment, check=False,
                              capture_output=True, text=True, timeout=120)

    shop.run(OWNER, "DROP VIEW acemq.checks CASCADE")
    with contextlib.closing(shop.connect()) as holder:
        holder.cursor().execute("BEGIN; LOCK acemq.installation")
        blocked = upgrade()
    assert blocked.returncode != 0 and "lock timeout" in blocked.stderr
    assert upgrade().returncode == 0
    assert shop.run(OWNER, "SELECT * FROM acemq.checks")


def test_handling_messages_again(shop, broker):
    """test_examples.py runs the page too.  Here it has the roles of managed.md."""
    shop.run(OWNER, "UPDATE acemq.settings SET outbox_retention = '1d'")
    with Relay(shop, broker.vhost(), PGUSER=OWNER):
        shop.read("docs/idempotency/idempotency.md")
    assert shop.run(OWNER, "SELECT acemq.idempotency_forget('billing:order-1')") == [(False,)]
