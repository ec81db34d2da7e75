"""What an earlier release has recorded about deploys still counts after the upgrade."""

import pytest

from cluster import fetch
from upgrades import upgrading

TOPOLOGY = ["declare_exchange('e')", "declare_queue('q')", "bind('q', 'e', 'a')", "bind('q', 'e', 'b')"]
CONSUMER = "consumer_define('c', 'q', 'handle')"


def deploy(name, *calls):
    return "".join(f"SELECT acemq.{call};" for call in [f"deploy_begin('{name}')", *calls]) + \
        "SELECT action, name FROM acemq.deploy_end();"


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_deploy_that_0_7_0_took_for_renamed_gets_nothing_back(own_cluster, install):
    with upgrading(own_cluster, install, "0.7.0") as (db, connection, upgrade):
        db.sql("CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''")
        db.sql("SET acemq.deploy_strict = off")  # as it was by default in that release
        for name in "oldest", "old", "new":
            db.sql(deploy(name, *TOPOLOGY))
        fetch(connection, upgrade)
        db.sql("SET acemq.deploy_strict = on")
        for earlier in "", deploy("new", *TOPOLOGY, CONSUMER):
            rest = [CONSUMER] if earlier else []
            assert db.sql(f"BEGIN; {earlier} {deploy('new', *TOPOLOGY[:-1], *rest)}") == [("removed", "e -> q (b)")]
            db.sql("ROLLBACK")
        assert [action for action, _ in db.sql(deploy("new"))] == ["removed"] * 4
