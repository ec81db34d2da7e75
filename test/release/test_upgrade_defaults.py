"""A consumer of 3.0.0 gets the table and the default order at its next consumer_define(), and no call is refused."""

import pytest

from cluster import fetch
from failures import error_of
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

BY_KEY = "header:ordering-key"
CREATE = """
    SELECT acemq.consumer_create('created', 'created', 'handle', max_attempts => 3);
    SELECT acemq.consumer_create('posted', 'posted', 'acemq.endpoint')"""
FILE = """
    SELECT acemq.deploy_begin('{}');
    SELECT acemq.declare_queue('bare', arguments => '{{"x-delivery-limit": 5}}');
    SELECT acemq.consumer_define('bare', 'bare', 'handle');
    SELECT acemq.consumer_define('rows', 'rows', 'handle', '{{"dead_letters": "table"}}');
    SELECT acemq.consumer_define('queued', 'queued', 'handle', '{{"dead_letters": "queue"}}');
    SELECT acemq.consumer_define('shared', 'shared', 'handle', '{{"idempotency_scope": ""}}');
    SELECT acemq.consumer_define('stops', 'stops', 'handle', '{{"ordered_by": "id", "on_error": "stop"}}');
    SELECT name FROM acemq.deploy_end()"""
OPTIONS = "SELECT name, dead_letters, ordered_by, on_error FROM acemq.consumer"


def test_unchanged_calls_pass_and_only_consumer_define_applies_the_defaults(own_cluster, install):
    with upgrading(own_cluster, install, "3.0.0") as (db, connection, upgrade):
        db.sql("CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''")
        db.sql(";".join([CREATE, FILE.format("shop"), FILE.format("sharing")]))
        stored = set(db.sql(OPTIONS))
        fetch(connection, upgrade)

        db.sql(CREATE)
        db.sql("SELECT acemq.consumer_alter('created', log => true), acemq.consumer_alter('posted', log => true)")
        assert set(db.sql(OPTIONS)) == stored
        assert error_of(db.sql, CREATE.replace("=> 3", "=> 4")).pgcode == "42710"

        session = db.connect()
        fetch(session, "SET LOCAL acemq.deploy_strict = off;" + db.value("SELECT acemq.definitions()"))
        assert set(fetch(session, OPTIONS)) == stored
        assert not [notice for notice in session.notices if "new defaults" in notice]
        session.close()

        session = db.connect(True)
        assert fetch(session, FILE.format("shop")) == [("bare",), ("rows",), ("stops",)]
        assert set(db.sql(OPTIONS)) - stored == {("bare", "table", BY_KEY, "hold"), ("rows", "table", BY_KEY, "hold"),
                                                 ("stops", "table", "id", "stop")}
        fetch(session, FILE.format("sharing"))
        assert not [notice for notice in session.notices if "WARNING" in notice]
        bare, rows, stops = [notice for notice in session.notices if "gets new defaults" in notice]
        assert "acemq.dead_letters" in bare and "ordering_key" in bare and '"dead_letters": "queue"' in bare
        assert "acemq.dead_letters" not in rows and '"ordered_by": "none"' in rows
        assert "ordering_key" not in stops and '"dead_letters": "queue"' in stops
