"""An upgrade does not deadlock with those who read acemq's views."""

import concurrent.futures
import shutil

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from make_dump import HERE
from managed import OWNER, plain_database, script


@pytest.fixture(scope="module")
def own_cluster(server):
    shutil.copy(HERE / "released/acemq--0.3.0.sql", server.extensions)
    with server.cluster(preload=None) as cluster:
        yield cluster


@pytest.fixture(params=["extension", "plain", "plain again"])
def upgrade(request, own_cluster):
    """A database, a connection to it, and the statement that upgrades it."""
    with plain_database(own_cluster, "shop", install=False) as db:
        if request.param == "extension":
            db.sql("CREATE EXTENSION acemq VERSION '0.3.0'")
            yield db, db.connect(True), "ALTER EXTENSION acemq UPDATE"
        else:
            owner = db.connect(True, user=OWNER)
            released = (HERE / "released/acemq-plain--0.3.0.sql").read_text()
            fetch(owner, released if request.param == "plain" else script())
            yield db, owner, script()


def test_a_reader_of_several_views(upgrade):
    db, connection, statement = upgrade
    reader = db.connect()
    fetch(reader, "TABLE acemq.topology")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(fetch, connection, statement)
        try:
            await_until(lambda: db.sql("SELECT FROM pg_locks WHERE NOT granted"), 60)
            fetch(reader, "TABLE acemq.consumers; TABLE acemq.sagas; TABLE acemq.status")
        finally:
            reader.rollback()
        running.result()


def test_the_lock_timeout_ends_the_wait(upgrade):
    db, connection, statement = upgrade
    fetch(db.connect(), "TABLE acemq.topology")
    with pytest.raises(psycopg2.errors.LockNotAvailable):
        fetch(connection, "SET lock_timeout = '300 ms';" + statement)
