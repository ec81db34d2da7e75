"""The instructions that sending the rows of a view costs a backend, for each of the senders."""

import contextlib
from collections.abc import Iterator
from typing import Any

from callgrind import Counter
from cluster import Cluster, Database, fetch
from figures import figure
from managed import installed_database
from stage import Stage
from views import INSTALLS

ROWS = 2000
SETUP = f"""
    CREATE TABLE users (id bigint PRIMARY KEY, name text, email text, balance numeric);
    INSERT INTO users SELECT n, 'user ' || n, md5(n::text) || '@example.com', n FROM generate_series(1, {ROWS}) n;
    CREATE TABLE logins (user_id bigint); ANALYZE users;
    CREATE VIEW user_state AS TABLE users;
    SELECT acemq.state_define('people', 'user', 'user_state', '{{"users": "SELECT changed.id"}}');
    CREATE TRIGGER t AFTER INSERT ON logins FOR EACH ROW
    EXECUTE FUNCTION acemq.state_trigger('people', 'user', 'user_state', 'user_id')"""
INSERT = """INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body)
            SELECT 'people', 'user.changed', 'people:user:' || id, convert_to(row_to_json(v)::text, 'UTF8')
            FROM user_state v"""
SEND_ALL = "CALL acemq.state_send_all('people', 'user', 'user_state')"
BATCH = """SELECT array_agg(jsonb_populate_record(acemq.make_message(jsonb_build_object(
               'table', 'public.users', 'keys', jsonb_build_array(jsonb_build_object('id', n::text)))),
               jsonb_build_object('queue', queue)))::text FROM acemq.consumer, generate_series(1, %s) n"""
CHANGE = "UPDATE users SET balance = balance + 1 WHERE id <= 100"
# The first calls of a session compile the functions, and the first five plan each statement anew.
WARM_UP, CALLS = 6, 4


def counts(database: Database, counter: Counter) -> Iterator[tuple[str, float]]:
    """Every call finds its rows changed, by a session that is not counted."""
    with contextlib.closing(database.connect(True, application_name="sender")) as session:
        def cost(statement: str, warm_up: int = WARM_UP, calls: int = CALLS) -> float:
            for repeats in (warm_up, calls):
                for _ in range(repeats):
                    database.sql("SET LOCAL session_replication_role = replica;" + CHANGE)
                    fetch(session, statement)
                counted = counter.read("sender")
            return counted / calls

        fetch(session, "SET deadlock_timeout = '50 s'")  # callgrind must not shrink the sets of state_send_all
        yield "INSERT", cost(INSERT, 1, 1) / ROWS
        yield "A row of `state_send_all`", cost(SEND_ALL, 1, 1) / ROWS
        for name, rows in (("A row in a handler's page of 100", 100), ("A handler's call for one row", 1)):
            fetch(session, "DEALLOCATE ALL; PREPARE handle AS SELECT acemq._state_handle(%s)",
                  (database.value(BATCH, (rows,)),))
            yield name, cost("EXECUTE handle") / rows
        yield "A call of `state_add`", cost("SELECT acemq.state_add('people', 'user', 'user_state', 1)")
        yield "A row of `state_trigger`", cost("INSERT INTO logins SELECT generate_series(1, 20)", 1, 2) / 20
    counter.read("sender")


def instructions(_stage: Stage) -> Iterator[dict[str, Any]]:
    with Cluster({"autovacuum": "off", "acemq.relay": "off"}) as cluster, contextlib.ExitStack() as stack:
        databases = {name: stack.enter_context(installed_database(cluster, install, install))
                     for install, name in INSTALLS.items()}
        for database in databases.values():
            database.sql(SETUP)
            database.close()
        counter = Counter(cluster)
        for install, database in databases.items():
            (_, insert), *ours = counts(database, counter)
            for name, count in ours:
                yield figure(f"{install}: {name}", "instructions", [count], *[[insert]] * ("send_all" in name))
