"""The tests that share module_session stay independent."""

import pytest

from cluster import fetch

pytestmark = pytest.mark.extension_only("it tests the fixture, which is the same on both installs")

LEFT_BEHIND = """SELECT to_regclass('uncommitted'), to_regclass('pg_temp.fleeting'), current_user::text,
                        current_setting('application_name'), current_setting('transaction_isolation'),
                        (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())"""


@pytest.mark.parametrize("autocommit", [False, True, False], ids=["first", "autocommit", "last"])
def test_a_case_finds_nothing_of_the_one_before(module_session, autocommit):
    session = module_session
    assert not session.autocommit and session.notices == []
    assert fetch(session, LEFT_BEHIND) == [(None, None, "postgres", "", "read committed", 0)]
    fetch(session, "CREATE TEMPORARY TABLE fleeting (); SET application_name = 'a'; SELECT pg_advisory_lock(1);"
                   "DO $$ BEGIN RAISE NOTICE 'a notice'; END $$; SET ROLE pg_monitor")
    session.commit()
    session.set_session(isolation_level="SERIALIZABLE", autocommit=autocommit)
    fetch(session, "BEGIN; " * autocommit + "SET LOCAL ROLE postgres; CREATE TABLE uncommitted ()")
