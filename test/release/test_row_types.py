"""A user's column whose type is a view that has gained columns since 0.4.0."""

import re

import pytest

from history import TOP
from make_dump import client
from upgrades import offer

pytestmark = pytest.mark.extension_only("it tests ALTER EXTENSION UPDATE or the extension's dumps")

STORED = "SELECT (run).name, (run).state, (run).problem, (run).version FROM archive"


@pytest.fixture(scope="module")
def own_cluster(server):
    offer(server, "0.4.0")
    with server.cluster() as cluster:
        yield cluster


@pytest.fixture
def old(own_cluster):
    with own_cluster.database("old", extensions=["acemq VERSION '0.4.0'"]) as db:
        db.sql("""CREATE TABLE archive AS
                  SELECT jsonb_populate_record(NULL::acemq.sagas, '{"name": "order", "state": "complete"}') AS run""")
        yield db


@pytest.mark.long_only
def test_the_update_keeps_the_column(old):
    old.sql("ALTER EXTENSION acemq UPDATE")
    assert old.sql(STORED) == [("order", "complete", None, None)]


@pytest.mark.long_only
def test_an_old_dump_is_restored_as_the_manual_says(old, own_cluster, tmp_path):
    page = (TOP / "CHANGELOG.md").read_text()
    before, after = re.findall(r'^psql -c "(ALTER TABLE archive .*)"', page, re.M)
    dump = tmp_path / "dump"
    client(old, "pg_dump", "-Fc", "-f", dump)

    with own_cluster.database("new", extensions=()) as new:
        client(new, "pg_restore", "-d", "new", "--section=pre-data", dump)
        new.sql(before)
        client(new, "pg_restore", "-d", "new", "--section=data", dump)
        new.sql(after)
        client(new, "pg_restore", "-d", "new", "--section=post-data", dump)
        assert new.sql(STORED) == [("order", "complete", None, None)]
