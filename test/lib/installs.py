"""Fixtures that follow the install of the running case, which install_rule.py chooses."""

import contextlib
import functools
import itertools
import uuid
from collections.abc import Iterator

import pika
import pytest
from psycopg2.extensions import TRANSACTION_STATUS_IDLE, connection as Connection

import managed
from cluster import Cluster, Database, fetch
from unusual import SHADOW, UNUSUAL

_numbers = itertools.count(1)

_DISCARD_ALL_BUT_PLANS = """CLOSE ALL; SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; DEALLOCATE ALL;
    UNLISTEN *; SELECT pg_advisory_unlock_all(); DISCARD TEMP; DISCARD SEQUENCES"""


@pytest.fixture
def both_installs(install):
    """`install`, for a fixture that gives all its tests the marker both_installs."""
    return install


@pytest.fixture(scope="module")
def module_databases(request, cluster):
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda install: stack.enter_context(
            managed.installed_database(cluster, f"{request.path.stem}_{install}", install)))


@pytest.fixture
def module_db(module_databases, cluster, install):
    """A database without a broker.  The tests of a file share one for each install."""
    cluster.ensure_running()
    return module_databases(install)


@pytest.fixture(scope="module")
def module_sessions() -> dict[tuple[Database, int], Connection]:
    """By database and start of the server.  They end with their database."""
    return {}


@pytest.fixture
def module_session(module_db: Database, module_sessions: dict[tuple[Database, int], Connection],
                   long_run: bool) -> Iterator[Connection]:
    """A connection to module_db that is rolled back after the test.

    The tests of a file share it, because a new session compiles every function again.  With --long, none do.
    """
    key = module_db, module_db.cluster.pid
    session = module_sessions.pop(key, None) or module_db.connect()
    yield session
    if long_run or session.closed:
        session.close()
        return
    session.rollback()
    session.autocommit = True
    if session.info.transaction_status != TRANSACTION_STATUS_IDLE:  # the test has sent its own BEGIN
        fetch(session, "ROLLBACK")
    fetch(session, _DISCARD_ALL_BUT_PLANS)
    session.set_session(isolation_level="DEFAULT", readonly="DEFAULT", deferrable="DEFAULT", autocommit=False)
    session.notices = []
    module_sessions[key] = session


@pytest.fixture
def offline(cluster, install):
    """A new database without a broker."""
    cluster.ensure_running()
    with managed.installed_database(cluster, f"offline_{uuid.uuid4().hex[:8]}", install) as database:
        yield database


@pytest.fixture(scope="session")
def bare_cluster(long_run):
    """A server without the library."""
    with Cluster(preload=None, use_templates=not long_run) as server:
        yield server


@pytest.fixture
def install_cluster(install, cluster, request):
    """The session's server for this install, on which `db` is."""
    server = request.getfixturevalue("bare_cluster") if install == "plain" else cluster
    server.ensure_running()
    return server


@pytest.fixture
def two_phase(install, install_cluster):
    """Let that server prepare transactions.  It may restart, so request this before any database."""
    def allow(count: int | None) -> None:
        if install == "plain":
            install_cluster.ensure_running()
            install_cluster.configure(max_prepared_transactions=count)
            install_cluster.restart()

    allow(20)
    yield
    allow(None)


@pytest.fixture
def plain_db(bare_cluster, broker):
    """What `db` is on the plain SQL install."""
    bare_cluster.ensure_running()
    broker.ensure_running()
    vhost, mark = broker.vhost(), bare_cluster.log_mark()
    with managed.served_database(bare_cluster, f"plain{next(_numbers)}", vhost) as database:
        yield database
        print(bare_cluster.log_since(mark)[-6000:])
    broker.delete_vhost(vhost)


@pytest.fixture
def encoded_db(request, install, cluster, broker, relay_settings):
    """What `db` is, in the encoding that the test names as an indirect parameter.  The plain install has UTF8."""
    if install == "plain":
        yield request.getfixturevalue("plain_db")
        return
    database = Database(cluster, f"any_bytes_{request.param.lower()}")
    database.vhost = broker.vhost()
    cluster.sql(f"CREATE DATABASE {database.name} ENCODING '{request.param}' LOCALE 'C' TEMPLATE template0")
    for setting, text in {**relay_settings(database.vhost), "client_encoding": "UTF8"}.items():
        cluster.sql(f"ALTER DATABASE {database.name} SET {setting} = %s", (text,))
    database.sql("CREATE EXTENSION acemq")
    yield database
    database.drop()


@pytest.fixture
def undecoded(monkeypatch):
    """Has pika leave received properties encoded, as Message.headers."""
    def keep(properties, encoded, offset=0):
        properties.exact, properties.kinds = encoded[offset:], None

    monkeypatch.setattr(pika.spec.BasicProperties, "decode", keep)


@pytest.fixture(params=[{}, UNUSUAL], ids=["usual", "unusual"])
def both(request, bare_cluster):
    """A session on each install.  The settings are the database's, so they also apply to installing."""
    settings = request.param
    with bare_cluster.database("extension", {"acemq.max_body_size": "4kB"}, ()) as extension, \
            managed.plain_database(bare_cluster, "plain", install=False) as plain:
        sessions = []
        for db, install, user in ((extension, "CREATE EXTENSION acemq", "postgres"),
                                  (plain, managed.script(), managed.OWNER)):
            db.sql(SHADOW + "; GRANT ALL ON SCHEMA shadow TO PUBLIC")
            for name, value in settings.items():
                db.sql(f"SELECT pg_catalog.set_config(%s, %s, true); ALTER DATABASE {db.name} SET {name} FROM CURRENT",
                       (name, value))
            fetch(db.connect(True, user=user), install)
            sessions.append(db.connect(True, options="-c acemq.origin=here -c bytea_output=escape"))
            fetch(sessions[-1], "SET DateStyle = %s", (settings.get("DateStyle", "ISO"),))  # the driver has reset it
        plain.sql("UPDATE acemq.settings SET max_body_size = 4096")
        yield sessions
