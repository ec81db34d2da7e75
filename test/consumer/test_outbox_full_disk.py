"""A backlog has filled the disk: the ways out that docs/operating/maintenance.md gives."""

import itertools

import psycopg2
import pytest

from checks import await_until
from consuming import WAIT
from managed import Relay, plain_database

pytestmark = pytest.mark.long_only
PENDING = "SELECT count(*) FROM acemq.outbox_pending"


def fill(db):
    """Moves acemq's tables to the small disk, and adds messages until it is full.  Returns their ids."""
    for (name,) in db.sql("SELECT oid::regclass::text FROM pg_class"
                          " WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'i')"):
        db.sql(f"ALTER TABLE {name} SET TABLESPACE small")
    db.sql("SELECT acemq.relay_pause()")
    with pytest.raises(psycopg2.errors.DiskFull):
        for n in itertools.count():
            db.sql("SELECT acemq.outbox_add('', 'q', repeat('1', 1500), message_id => %s)", (str(n),))
    db.sql("SELECT acemq.relay_resume()")
    return set(map(str, range(n)))


@pytest.mark.extension_only("only the worker sends without writing a lease")
def test_the_extension_sends_without_retention(small_disk, db):
    db.vhost.declare("q")
    db.sql(f"ALTER DATABASE {db.name} SET acemq.outbox_retention = '1d'")
    db.restart_worker()
    mark = db.cluster.log_mark()
    ids = fill(db)
    await_until(lambda: db.cluster.log_since(mark).count("No space left") > 2, WAIT)
    assert db.value(PENDING) > len(ids) / 2

    db.sql(f"ALTER DATABASE {db.name} SET acemq.outbox_retention = 0")
    db.restart_worker()
    await_until(lambda: db.value(PENDING) == 0, WAIT, db.status)
    assert {message.properties.message_id for message in db.vhost.drain("q")} == ids


@pytest.mark.plain_only("acemq-relay must write a lease before it sends")
def test_the_program_sends_once_there_is_some_space(small_disk, db):
    db.vhost.declare("q")
    with plain_database(db.cluster, "full_disk") as plain:
        plain.sql("CREATE TABLE spare TABLESPACE small AS SELECT repeat('1', 1500) FROM generate_series(1, 2000)")
        ids = fill(plain)
        with Relay(plain, db.vhost) as relay:
            relay.await_log("No space left")
            assert plain.value(PENDING) == len(ids)

            def is_sent():
                plain.sql("VACUUM acemq.outbox")
                return plain.value(PENDING) == 0

            plain.sql("DROP TABLE spare")
            await_until(is_sent, WAIT, relay.logged, 1)
    assert {message.properties.message_id for message in db.vhost.drain("q")} == ids
