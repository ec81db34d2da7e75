"""Here `db` has the plain SQL install, on a server without the library, and acemq-relay serves it."""

import pytest

from cluster import fetch
from managed import OWNER, Relay, plain_database, script
from unusual import SHADOW, UNUSUAL

pytestmark = pytest.mark.plain_only("it tests acemq-relay, or the script and tables of the plain SQL install")


@pytest.fixture
def plain(bare_cluster):
    """Without a relay."""
    bare_cluster.ensure_running()
    with plain_database(bare_cluster, "plain") as database:
        yield database


@pytest.fixture
def vhost(broker):
    broker.ensure_running()
    made = broker.vhost()
    yield made
    broker.delete_vhost(made)


@pytest.fixture
def db(plain, vhost):
    plain.vhost = vhost
    with Relay(plain, vhost, "--poll-interval=20ms", "--lease=1s") as plain.relay:
        yield plain
        print(plain.relay.logged())


@pytest.fixture(params=[{}, UNUSUAL], ids=["usual", "unusual"])
def both(request, bare_cluster):
    """The settings are the database's, so they also apply to installing."""
    settings = request.param
    with bare_cluster.database("extension", {"acemq.max_body_size": "4kB"}, ()) as extension, \
            plain_database(bare_cluster, "plain", install=False) as plain:
        sessions = []
        for db, install, user in (extension, "CREATE EXTENSION acemq", "postgres"), (plain, script(), OWNER):
            db.sql(SHADOW + "; GRANT ALL ON SCHEMA shadow TO PUBLIC")
            for name, value in settings.items():
                db.sql(f"SELECT pg_catalog.set_config(%s, %s, true); ALTER DATABASE {db.name} SET {name} FROM CURRENT",
                       (name, value))
            fetch(db.connect(True, user=user), install)
            sessions.append(db.connect(True, options="-c acemq.origin=here -c bytea_output=escape"))
            fetch(sessions[-1], "SET DateStyle = %s", (settings.get("DateStyle", "ISO"),))  # the driver has reset it
        plain.sql("UPDATE acemq.settings SET max_body_size = 4096")
        yield sessions
