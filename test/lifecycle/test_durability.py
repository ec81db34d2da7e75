"""G3: nothing is published whose commit could still be lost."""

import time

import pytest

from checks import await_until
from managed import new_cluster, relaying_database
from producers import add_and_cancel_the_wait

pytestmark = pytest.mark.quick


def test_held_for_a_missing_standby(install, broker):
    """What is visible here and not on the synchronous standby stays, until the standby has it or none is asked for."""
    vhost = broker.vhost()
    with new_cluster() as cluster:
        with relaying_database(cluster, "shop", vhost) as db:
            queue = vhost.declare("events", exchange="orders", binding="#")
            db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
            assert vhost.get(queue).body == b"1"
            db.sql("SELECT acemq.outbox_sweep()")

            cluster.configure(synchronous_standby_names="nobody")
            await_until(lambda: db.value("SHOW synchronous_standby_names") == "nobody", 10, "the setting is in force")
            add_and_cancel_the_wait(db, "2")
            with db.connect() as connection, connection.cursor() as cursor:
                cursor.execute("SET synchronous_commit = local")
                cursor.execute("SELECT acemq.outbox_add('orders', 'k', '3')")
            assert db.value("SELECT count(*) FROM acemq.outbox") == 2
            time.sleep(2)  # that nothing comes is what is tested
            assert vhost.drain(queue) == []

            cluster.configure(synchronous_standby_names="")
            assert [message.body for message in vhost.drain(queue, 2)] == [b"2", b"3"]


def test_a_claim_is_on_disk_with_what_it_hands_out(install):
    """Whatever synchronous_commit says; the WAL writer, which would flush later, sleeps."""
    with new_cluster() as cluster:
        cluster.configure(wal_writer_delay="10s")
        with relaying_database(cluster, "shop") as db:
            db.sql("SELECT acemq.relay_pause()")
            cursor = db.connect(autocommit=True).cursor()
            cursor.execute("SET synchronous_commit = off")
            cursor.execute("SELECT acemq.outbox_add('orders', 'k', '1')")
            cursor.execute("SELECT pg_current_wal_insert_lsn()")
            (added,) = cursor.fetchone()
            cursor.execute("SELECT message_id FROM acemq.outbox_claim()")
            assert cursor.rowcount == 1
            cursor.execute("SELECT pg_current_wal_flush_lsn() >= %s::pg_lsn", (added,))
            assert cursor.fetchone() == (True,)


def test_sent_when_the_standby_has_it(install, broker):
    """With a synchronous standby that answers, messages flow."""
    vhost = broker.vhost()
    standby = new_cluster()
    with new_cluster() as primary:
        try:
            standby.copy_of(primary)
            primary.configure(synchronous_standby_names="*")
            with relaying_database(primary, "shop", vhost) as db:
                queue = vhost.declare("events", exchange="orders", binding="#")
                for number in range(20):
                    db.sql("SELECT acemq.outbox_add('orders', 'k', %s::text)", (str(number),))
                    assert vhost.get(queue).body == str(number).encode()
                db.sql("SELECT acemq.outbox_sweep()")
                primary.configure(synchronous_standby_names="")
        finally:
            standby.destroy()
