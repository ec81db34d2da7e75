"""An update keeps the grants on single functions, and gives the holders of a set its new members."""

import pytest

from cluster import fetch
from consuming import handler
from history import PREVIOUS, oldest_and_previous
from make_dump import client
from upgraded import GRANTS
from upgrades import RELEASES, upgrading

# Without a marker the role holds no set, so the update does not complete one for it.
MEMBERS = """
    SELECT DISTINCT proname::text, oid::regprocedure::text, has_function_privilege('by_hand', oid, 'EXECUTE')
    FROM pg_proc JOIN acemq._privilege_sets() ON member = proname
    WHERE pronamespace = 'acemq'::regnamespace AND member NOT IN (
        SELECT member FROM acemq._privilege_sets() WHERE is_marker)"""


@pytest.mark.both_installs
def test_grants_by_hand_are_kept(own_cluster, install):
    own_cluster.sql("DROP ROLE IF EXISTS by_hand; CREATE ROLE by_hand")
    with upgrading(own_cluster, install, PREVIOUS) as (db, connection, statement):
        before = db.sql(MEMBERS)
        fetch(connection, f"GRANT EXECUTE ON ROUTINE {', '.join(signature for _, signature, _ in before)} TO by_hand")
        fetch(connection, statement)
        lost = {name for name, _, may in db.sql(MEMBERS) if not may} & {name for name, _, _ in before}
        assert len(before) > 100 and lost == set()


@pytest.mark.both_installs
def test_one_statement_grants_a_new_member_to_all_holders(module_db):
    """Each GRANT rewrites the access list, so one for each role would take quadratic time."""
    roles = [f'"{module_db.name} {n}"' for n in range(3)]
    module_db.sql("BEGIN")
    try:
        for role in roles:
            module_db.sql(f"""CREATE ROLE {role}; SELECT acemq.grant_access('{role[1:-1]}', 'requester')""")
        ((statement,),) = module_db.sql("""
            SELECT acemq._missing_set_grants(array_agg(key), '{}', '{}') FROM acemq._grantable_objects()
            WHERE member IS DISTINCT FROM 'request_bytes'""")
        assert "acemq.request_bytes(" in statement and all(role in statement for role in roles)
    finally:
        module_db.sql("ROLLBACK")


def check_whole_sets(db, connection, statement):
    sets = [access for (access,) in db.sql("SELECT access FROM acemq._privilege_sets() WHERE is_marker")]

    def grant_to(prefix):
        for access in sets:
            db.sql(f"DROP ROLE IF EXISTS {prefix}_{access}; CREATE ROLE {prefix}_{access};"
                   f"SELECT acemq.grant_access('{prefix}_{access}', '{access}')")

    grant_to("earlier")
    fetch(connection, statement)
    grant_to("later")
    assert len(sets) >= 10
    for access in sets:
        assert set(db.sql(GRANTS, (f"earlier_{access}",))) >= set(db.sql(GRANTS, (f"later_{access}",))), access


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_a_role_with_a_set_gets_its_new_members(own_cluster, install, release):
    with upgrading(own_cluster, install, release) as upgrade:
        check_whole_sets(*upgrade)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_an_old_function_can_join_a_set(own_cluster, install):
    """The previous release is made to lack a member of each set that has functions."""
    with upgrading(own_cluster, install, PREVIOUS) as (db, connection, statement):
        definition = db.value("SELECT pg_get_functiondef('acemq._privilege_sets'::regproc)")
        fetch(connection, definition.replace(", version}", "}"))
        assert db.value("SELECT count(*) FROM acemq._privilege_sets() WHERE member = 'version'") < 2
        check_whole_sets(db, connection, statement)


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES))
def test_an_earlier_producer_can_publish_a_view(own_cluster, install, release):
    own_cluster.sql("DROP ROLE IF EXISTS writer; CREATE ROLE writer LOGIN")
    with upgrading(own_cluster, install, release) as (db, connection, statement):
        fetch(connection, "SELECT acemq.grant_access('writer', 'producer')")
        fetch(connection, statement)
        db.sql("GRANT CREATE ON SCHEMA public TO writer")
        writer = db.connect(True, user="writer")
        fetch(writer, """CREATE TABLE orders AS SELECT 1 AS id;
                         SELECT acemq.state_add('x', 'order', 'orders', 1);
                         CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON orders
                         FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('x', 'order', 'orders', 'id');
                         UPDATE orders SET id = 2""")
        fetch(writer, "CALL acemq.state_send_all('x', 'order', 'orders')")
        assert db.sql("SELECT routing_key, count(*) FROM acemq.outbox GROUP BY 1 ORDER BY 1") == [
            ("order.changed", 3), ("order.deleted", 2)]


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("release", oldest_and_previous(RELEASES[RELEASES.index("0.5.0"):]))
def test_a_role_that_could_define_consumers_can_define_a_view(own_cluster, install, release):
    own_cluster.sql("DROP ROLE IF EXISTS deployer, sender; CREATE ROLE deployer LOGIN;"
                    "CREATE ROLE sender LOGIN ROLE deployer; ALTER ROLE deployer NOINHERIT")
    with upgrading(own_cluster, install, release) as (db, connection, statement):
        fetch(connection, "SELECT acemq.grant_access('deployer', 'consumer'), acemq.grant_access('sender', 'producer')")
        fetch(connection, statement)
        db.sql("GRANT CREATE ON SCHEMA public TO deployer")
        deployer = db.connect(True, user="deployer")
        fetch(deployer, """CREATE TABLE orders (id int); GRANT SELECT ON orders TO sender;
                           SELECT acemq.state_define('x', 'order', 'orders', '{"orders": "SELECT changed.id"}',
                                                     run_as => 'sender');
                           INSERT INTO orders VALUES (1)""")
        assert fetch(deployer, "SELECT * FROM acemq.state_diff('x', 'order', 'orders')") == [("1",)]
        assert db.sql("SELECT outcome FROM acemq.test_drain()") == [("acked",)]
        fetch(deployer, "SELECT acemq.state_drop('x', 'order')")


@pytest.mark.long_only
@pytest.mark.both_installs
def test_only_a_reader_of_all_tables_gets_the_results(own_cluster, install):
    """Neither role has a grant on the sequences, which the database's owner does not need for pg_dump."""
    own_cluster.sql("DROP ROLE IF EXISTS reads_all, reads_most; CREATE ROLE reads_all; CREATE ROLE reads_most")
    with upgrading(own_cluster, install, "1.0.0") as (db, connection, statement):
        fetch(connection, "GRANT SELECT ON ALL TABLES IN SCHEMA acemq TO reads_all, reads_most;"
                          "REVOKE SELECT ON acemq.outbox FROM reads_most")
        fetch(connection, statement)
        assert [db.value("SELECT has_table_privilege(%s, 'acemq.idempotency_result', 'SELECT')", (role,))
                for role in ("reads_all", "reads_most")] == [True, False]


@pytest.mark.both_installs
def test_a_role_that_reads_the_tables_through_public_can_still_dump(own_cluster, install):
    """Neither that role nor PUBLIC holds the set "backup", and pg_dump reads the new sequences too."""
    own_cluster.sql("DROP ROLE IF EXISTS dumper; CREATE ROLE dumper LOGIN")
    with upgrading(own_cluster, install, PREVIOUS) as (db, connection, statement):
        fetch(connection, "GRANT USAGE ON SCHEMA acemq TO PUBLIC; GRANT SELECT ON ALL TABLES IN SCHEMA acemq TO PUBLIC;"
                          "GRANT SELECT ON ALL SEQUENCES IN SCHEMA acemq TO dumper")
        fetch(connection, statement)
        assert "setval('acemq.repair_id_seq'" in client(db, "pg_dump", "--username=dumper")


@pytest.mark.long_only
def test_the_role_of_an_older_consumer_can_be_renamed(own_cluster, install):
    own_cluster.sql("DROP ROLE IF EXISTS old_name, new_name; CREATE ROLE old_name LOGIN")
    with upgrading(own_cluster, install, "0.7.0") as (db, connection, statement):
        define = f"SELECT acemq.consumer_define('c', 'q', '{handler(db)}')"
        db.sql("SELECT acemq.grant_access('old_name', 'consumer')")
        fetch(db.connect(True, user="old_name"), define)
        fetch(connection, statement)
        db.sql("ALTER ROLE old_name RENAME TO new_name")
        fetch(db.connect(True, user="new_name"), define)
        assert db.value("SELECT run_as FROM acemq.consumers") == "new_name"
