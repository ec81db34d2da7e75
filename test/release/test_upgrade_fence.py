"""The upgrade neither fences a database, nor lifts its fence or pause, nor holds its messages."""

import pytest

from cluster import fetch
from upgrades import upgrading

pytestmark = pytest.mark.both_installs


@pytest.mark.long_only
@pytest.mark.parametrize("before, expected", [
    ("INSERT INTO acemq.broker_loss DEFAULT VALUES", (False, False)),
    ("SELECT acemq.relay_pause()", (False, True)),
    ("INSERT INTO acemq.identity VALUES (1, 1)", (True, False))],
    ids=["open", "paused", "fenced"])
def test_the_fence_stays_as_it_was(own_cluster, install, before, expected):
    with upgrading(own_cluster, install, "1.5.0") as (db, session, upgrade):
        db.sql("UPDATE acemq.identity SET database = d.oid FROM pg_database d WHERE datname = current_database()")
        db.sql("INSERT INTO acemq.declaration VALUES ('exchange', 'events', '{\"type\": \"topic\"}')")
        db.sql(before)
        fetch(session, upgrade)
        assert db.sql("SELECT * FROM acemq._fence()") == [expected]
        assert db.sql("SELECT exchange FROM acemq._holds('')") == []
