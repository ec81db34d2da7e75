"""What an earlier release has recorded about deploys still counts after the upgrade."""

import pytest

from cluster import fetch
from failures import error_of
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
            assert db.sql(f"BEGIN; {earlier} SET LOCAL acemq.deploy_strict = off;"
                          + deploy("new", *TOPOLOGY[:-1], *rest)) == [("removed", "e -> q (b)")]
            db.sql("ROLLBACK")
        assert [action for action, _ in db.sql(deploy("new"))] == ["removed"] * 4


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_schemas_that_2_1_0_has_registered_are_rolled_back_by_the_same_rule(own_cluster, install):
    schemas = [f"""schema_register_as('{subject}', {version}, 'json-schema', '{{"required": ["{field}"]}}')"""
               for subject, version, field in [("a", 1, "cents"), ("a", 2, "euros"), ("b", 1, "euros")]]
    with upgrading(own_cluster, install, "2.1.0") as (db, connection, upgrade):
        db.sql("CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''")
        db.sql(deploy("shop", *TOPOLOGY[:-1], CONSUMER))
        db.sql(deploy("shop", *schemas, *TOPOLOGY, CONSUMER))
        fetch(connection, upgrade)
        # The consumer gets today's defaults, and the schemas stay as they are.
        assert db.sql(deploy("shop", *schemas, *TOPOLOGY, CONSUMER)) == [("changed", "c")]
        assert db.sql(deploy("shop", *schemas, *TOPOLOGY, CONSUMER)) == []
        deferrals = ["consumer_defer('c', 'a')", "consumer_defer('c', 'b')"]
        error = error_of(db.sql, deploy("shop", *TOPOLOGY, CONSUMER))
        assert all(line in error.pgerror for line in deferrals)
        assert db.sql(deploy("shop", *TOPOLOGY, CONSUMER, *deferrals)) == [
            ("changed", "c"), ("removed", "a"), ("removed", "b")]
