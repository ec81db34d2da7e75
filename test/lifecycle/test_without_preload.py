"""G7: every function is safe to call on a server that has not preloaded the library.

Such a server has no shared memory, no hooks and no transaction callbacks of acemq, and a session has acemq's settings
only once it has called a C function.  The catalog says which functions exist, and example_calls.py must have a call of
each.  The release check also runs this file with assertions and under the sanitizers.
"""

import contextlib
from collections.abc import Iterator

import psycopg2
import pytest
from psycopg2.extensions import connection as Session

from cluster import Cluster, Database, fetch
from example_calls import EXAMPLES, EXTENSION_STATE, ROWS, STATE, VALUES
from example_statements import FUNCTIONS, statement_of
from rabbit import Broker

pytestmark = pytest.mark.extension_only("only the extension has a library")

VIEWS = "SELECT viewname FROM pg_views WHERE schemaname = 'acemq' AND viewname !~ '^_'"

# The outcomes that differ from those of example_calls.py.
ERRORS = {"worker_restart": "AQ003"}

type Calls = list[tuple[str, str, str | None]]  # the name, the statement and its SQLSTATE


@pytest.fixture
def unloaded(bare_cluster: Cluster, broker: Broker) -> Iterator[Database]:
    bare_cluster.ensure_running()
    broker.ensure_running()
    vhost, mark = broker.vhost(), bare_cluster.log_mark()
    vhost.declare("real.dlq")
    settings = {"acemq.url": vhost.url(), "acemq.relay": "off", "acemq.outbox_retention": "1d",
                "acemq.password_file": bare_cluster.secret_file("broker-password", broker.password),
                "acemq.deploy_strict": "off"}  # some deploys lack their end
    with bare_cluster.database("not_preloaded", settings) as db:
        yield db
    broker.delete_vhost(vhost)
    assert "terminated by signal" not in bare_cluster.log_since(mark)


@pytest.fixture
def calls(unloaded: Database) -> Calls:
    functions = [row for row in unloaded.sql(FUNCTIONS, ("postgres",)) if row[0][0] != "_" or row[0] in EXAMPLES]
    assert {name for name, *_ in functions} - set(EXAMPLES) == set(), "add a call to example_calls.py"
    unloaded.sql(STATE + EXTENSION_STATE + ROWS)
    values = {name: unloaded.value(f"SELECT quote_literal(({query}))") for name, query in VALUES.items()}
    return [*((name, f"{EXAMPLES[name].before}; {statement_of(name, types, kind, values)}",
               ERRORS.get(name, EXAMPLES[name].error)) for name, types, kind in functions),
            *((view, f"SELECT * FROM acemq.{view}", None) for (view,) in unloaded.sql(VIEWS))]


def error_of(session: Session, statement: str) -> psycopg2.Error | None:
    """Runs the statement, and rolls back what it has not committed.  The test fails if the session ends."""
    try:
        fetch(session, statement)
    except psycopg2.Error as error:
        assert not session.closed, f"{statement}: {error}"
        return error
    finally:
        if not session.closed:
            session.rollback()
    return None


def test_registering_schemas_in_several_transactions(unloaded: Database) -> None:
    for number in range(10):
        unloaded.sql("""SELECT acemq.schema_register_as(%s, 1, 'json-schema', '{"type": "object"}')""", (f"s{number}",))
    assert unloaded.value("SELECT count(*) FROM generate_series(0, 9) n, acemq.schema_versions('s' || n)") == 10


def test_every_function_repeatedly_in_one_session(unloaded: Database, calls: Calls) -> None:
    wrong = []
    with contextlib.closing(unloaded.connect()) as session:
        for name, statement, expected in calls:
            for transaction in (statement, f"SAVEPOINT s; {statement}; ROLLBACK TO s; COMMIT", statement):
                error = error_of(session, transaction)
                if (error and error.pgcode) != expected:
                    wrong.append(f"{name}: {error}")

        # A committed call changes what the later ones find, so any ordinary error is right here.
        for name, statement, _ in [call for call in calls if not call[0].startswith("_")] * 2:
            error = error_of(session, f"{statement}; COMMIT")
            if error and error.pgcode.startswith("XX"):
                wrong.append(f"{name}, committed: {error}")
    assert not wrong, "\n".join(wrong)


def test_a_setting_is_known_to_the_first_call_of_a_session(unloaded: Database) -> None:
    assert fetch(unloaded.connect(), "SELECT acemq.outbox_retention()::text") == [("1 day",)]


@pytest.mark.long_only
def test_every_function_as_the_first_call_of_a_session(unloaded: Database, calls: Calls) -> None:
    wrong = []
    for name, statement, expected in calls:
        with contextlib.closing(unloaded.connect()) as session:
            error = error_of(session, statement)
        if (error and error.pgcode) != expected:
            wrong.append(f"{name}: {error}")
    assert not wrong, "\n".join(wrong)
