"""An update keeps the grants on single functions, also where a migration drops one to change its arguments."""

import pytest

from cluster import fetch
from history import PREVIOUS
from test_upgrade_locks import INSTALLS, own_cluster, upgrading  # noqa: F401

# Without a marker the role holds no set, so the update does not complete one for it.
MEMBERS = """
    SELECT DISTINCT proname::text, oid::regprocedure::text, has_function_privilege('by_hand', oid, 'EXECUTE')
    FROM pg_proc JOIN acemq._privilege_sets() ON member = proname
    WHERE pronamespace = 'acemq'::regnamespace AND member NOT IN (
        SELECT member FROM acemq._privilege_sets() WHERE is_marker)"""


@pytest.mark.parametrize("install", INSTALLS)
def test_grants_by_hand_are_kept(own_cluster, install):  # noqa: F811
    own_cluster.sql("DROP ROLE IF EXISTS by_hand; CREATE ROLE by_hand")
    with upgrading(own_cluster, install, PREVIOUS) as (db, connection, statement):
        before = db.sql(MEMBERS)
        fetch(connection, f"GRANT EXECUTE ON FUNCTION {', '.join(signature for _, signature, _ in before)} TO by_hand")
        fetch(connection, statement)
        lost = {name for name, _, may in db.sql(MEMBERS) if not may} & {name for name, _, _ in before}
        assert len(before) > 100 and lost == set()
