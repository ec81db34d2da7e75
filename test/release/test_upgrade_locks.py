"""An upgrade does not deadlock with those who read acemq's views."""

import concurrent.futures
import itertools
import shutil

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from history import PREVIOUS
from make_dump import HERE
from managed import OWNER, plain_database, script

RELEASES = ["0.3.0", PREVIOUS]


@pytest.fixture(scope="module")
def own_cluster(server):
    for release in RELEASES:
        shutil.copy(HERE / f"released/acemq--{release}.sql", server.extensions)
    with server.cluster(preload=None) as cluster:
        yield cluster


@pytest.fixture(params=[*itertools.product(["extension", "plain"], RELEASES), ("plain", None)], ids=str)
def upgrade(request, own_cluster):
    """A database, a connection to it, and the statement that upgrades it."""
    install, release = request.param
    with plain_database(own_cluster, "shop", install=False) as db:
        if install == "extension":
            db.sql("CREATE EXTENSION acemq VERSION %s", (release,))
            yield db, db.connect(True), "ALTER EXTENSION acemq UPDATE"
        else:
            owner = db.connect(True, user=OWNER)
            fetch(owner, (HERE / f"released/acemq-plain--{release}.sql").read_text() if release else script())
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
