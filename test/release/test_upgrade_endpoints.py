"""An endpoint that 2.1.0 has stored with its defaults keeps them until it is next defined, and no call is refused."""

import pytest

from cluster import fetch
from failures import error_of
from upgrades import upgrading

CREATE = """
    SELECT acemq.consumer_create('created', 'created', 'acemq.endpoint');
    SELECT acemq.consumer_create('slow', 'slow', 'acemq.endpoint', retry_delay => '20 min');
    SELECT acemq.consumer_create('ordered', 'ordered', 'acemq.endpoint', ordered_by => 'routing_key')"""
FILE = """
    SELECT acemq.deploy_begin('{}');
    SELECT acemq.consumer_define('deployed', 'deployed', 'acemq.endpoint');
    SELECT action, name FROM acemq.deploy_end()"""
OPTIONS = "SELECT name, max_attempts, retry_delay_max::text FROM acemq.consumers ORDER BY 1"


@pytest.mark.long_only
@pytest.mark.both_installs
def test_old_defaults_pass_consumer_create_and_an_unchanged_deploy(own_cluster, install):
    with upgrading(own_cluster, install, "2.1.0") as (db, connection, upgrade):
        db.sql(";".join([CREATE, FILE.format("shop"), FILE.format("sharing")]))
        stored = db.sql(OPTIONS)
        assert {attempts for _, attempts, _ in stored} == {10}
        fetch(connection, upgrade)

        db.sql(CREATE)
        assert db.sql(OPTIONS) == stored
        for option in "max_attempts => 25", "retry_delay_max => '1 h'":
            other = f"SELECT acemq.consumer_create('created', 'created', 'acemq.endpoint', {option})"
            assert "already exists with another definition" in str(error_of(db.sql, other))

        session = db.connect(True)
        assert [name for _, name in fetch(session, FILE.format("shop"))] == ["deployed"]
        db.sql(FILE.format("sharing"))
        assert not [notice for notice in session.notices if "WARNING" in notice]
        assert set(db.sql(OPTIONS)) - set(stored) == {("deployed", 25, "01:00:00")}
