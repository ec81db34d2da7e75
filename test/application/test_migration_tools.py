"""What schema files, structure dumps and migrations need without a superuser."""

import psycopg2
import pytest

from consuming import call, role


@pytest.mark.long_only
@pytest.mark.extension_only("it tests how CREATE EXTENSION is run and dumped")
def test_an_empty_schema_of_a_superuser_is_adopted(offline):
    offline.sql("DROP EXTENSION acemq; CREATE SCHEMA acemq; GRANT USAGE ON SCHEMA acemq TO PUBLIC")
    offline.sql("CREATE EXTENSION acemq")
    assert call(offline, "outbox_add", "e", "k", "1", message_id="m") == "m"
    assert not offline.value("SELECT has_schema_privilege('public', 'acemq', 'USAGE')")
    offline.sql("DROP EXTENSION acemq")
    assert offline.value("SELECT to_regnamespace('acemq')") is None


@pytest.mark.extension_only("it tests how CREATE EXTENSION is run and dumped")
def test_any_other_schema_is_refused(offline):
    offline.sql("DROP EXTENSION acemq")
    with role(offline) as name:
        for change, cause in ((f"ALTER SCHEMA acemq OWNER TO {name}", "not a superuser"),
                              (f"GRANT CREATE ON SCHEMA acemq TO {name}", "not a superuser"),
                              ("GRANT CREATE ON SCHEMA acemq TO PUBLIC", "not a superuser"),
                              ("CREATE FUNCTION acemq.f() RETURNS int RETURN 1", "not empty")):
            with pytest.raises(psycopg2.errors.DuplicateSchema, match=cause):
                offline.sql(f"CREATE SCHEMA acemq; {change}; CREATE EXTENSION acemq")


@pytest.mark.extension_only("it tests how CREATE EXTENSION is run and dumped")
def test_the_owner_of_a_database_dumps_its_structure(offline, cluster):
    with role(offline) as name:
        offline.sql(f"ALTER DATABASE {offline.name} OWNER TO {name}")
        try:
            dump = cluster.run("pg_dump", "-s", "-h", cluster.sockets, "-p", str(cluster.port), "-U", name,
                               offline.name)
        finally:
            offline.sql(f"ALTER DATABASE {offline.name} OWNER TO postgres")
    assert "CREATE EXTENSION IF NOT EXISTS acemq" in dump


def test_admin_has_every_set_and_grants_them(offline):
    with role(offline, "admin") as admin, role(offline) as app:
        assert offline.sql("SELECT proname FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_'"
                           " AND NOT has_function_privilege(%s, oid, 'EXECUTE')", (admin,)) == []
        offline.sql(f"SET ROLE {admin}; SELECT acemq.grant_access('{app}', 'producer'); RESET ROLE")
        call(offline, "revoke_access", admin, "admin")
        offline.sql(f"DROP ROLE {admin}")  # fails if a privilege is left
        assert offline.value(f"SET ROLE {app}; SELECT acemq.outbox_add('e', 'k', '1', message_id => 'm')") == "m"
