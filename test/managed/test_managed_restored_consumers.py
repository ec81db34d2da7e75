"""A dump that is restored under another owner, on a server that also has the role of its consumers."""

import pytest

from cluster import fetch
from failures import error_of
from managed import OWNER

DEPLOY = """SELECT acemq.deploy_begin('shop'), acemq.declare_queue('q'), acemq.declare_exchange('copies'),
                   acemq.consumer_define('c', 'q', 'handle'),
                   acemq.state_define('copies', 'order', 'orders', '{"orders": "SELECT changed.id"}');
            SELECT * FROM acemq.deploy_end()"""


@pytest.fixture
def staging(plain):
    """A session of the copy's owner."""
    server = plain.cluster
    login = ["-h", server.sockets, "-p", str(server.port)]
    fetch(plain.connect(True, user=OWNER), f"""CREATE TABLE orders (id integer PRIMARY KEY);
        CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''; {DEPLOY}""")
    dump = server.secret_file("dump.sql", server.run("pg_dump", *login, "-U", OWNER, "--no-owner", plain.name))
    server.sql("CREATE ROLE staging LOGIN; CREATE ROLE stranger LOGIN")
    server.sql("CREATE DATABASE staging OWNER staging")
    server.run("psql", *login, "-U", "staging", "-Xq1", "-vON_ERROR_STOP=1", "-f", dump, "staging")
    session = type(plain)(server, "staging").connect(True, user="staging")
    yield session
    session.close()
    server.sql("DROP DATABASE staging (FORCE)")
    server.sql("DROP ROLE staging, stranger")


def roles(session):
    return {role for (role,) in fetch(session, "SELECT run_as FROM acemq.consumers")}


@pytest.mark.long_only
def test_the_owner_deploys_and_so_takes_the_consumers_over(staging):
    assert roles(staging) == {OWNER}
    fetch(staging, DEPLOY)
    assert roles(staging) == {"staging"}


@pytest.mark.long_only
def test_the_owner_alters_and_drops_them_and_others_do_not(plain, staging):
    fetch(staging, "SELECT acemq.grant_access('stranger', 'consumer'), acemq.grant_access('stranger', 'operator')")
    stranger = type(plain)(plain.cluster, "staging").connect(True, user="stranger")
    assert error_of(fetch, stranger, "SELECT acemq.consumer_drop('c')").pgcode == "42501"

    fetch(staging, "SELECT acemq.consumer_alter('c', max_attempts => 7)")
    assert roles(staging) == {OWNER}
    fetch(staging, "CREATE FUNCTION other(jsonb) RETURNS void LANGUAGE sql AS ''")
    for change in "'other'", "run_as => 'stranger'":
        assert error_of(fetch, staging, f"SELECT acemq.consumer_alter('c', {change})").pgcode == "42501"
    fetch(staging, "SELECT acemq.consumer_alter('c', run_as => 'staging')")
    assert roles(staging) == {OWNER, "staging"}

    fetch(staging, "SELECT acemq.deploy_begin('shop'); SELECT * FROM acemq.deploy_end()")
    assert roles(staging) == set()
