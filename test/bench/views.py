"""What state_define() costs: for its writers, and for a whole system that keeps a copy."""

import contextlib
import functools
import re
import time
from collections.abc import Iterator
from typing import Any

from callgrind import Counter
from checks import await_until
from cluster import Cluster, Database, fetch
from figures import figure
from managed import installed_database, served_database
from pgbench import alternate
from stage import Stage

INSTALLS = {"extension": "Extension", "plain": "Plain install"}

# The receiver is that of docs/views/copies.md, with one table for both views.
SETUP = """
    CREATE VIEW account_state AS SELECT aid AS id, bid, abalance FROM pgbench_accounts;
    CREATE VIEW branch_state AS
    SELECT bid AS id, bbalance,
           (SELECT json_agg(tbalance ORDER BY tid) FROM pgbench_tellers t WHERE t.bid = b.bid) AS tellers
    FROM pgbench_branches b;
    CREATE TABLE copies (is_branch boolean, id bigint, revision bigint, state jsonb, PRIMARY KEY (is_branch, id));
    CREATE FUNCTION keep(state jsonb) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO copies VALUES (state ? 'tellers', (state ->> 'id')::bigint, (state ->> 'revision')::bigint, state)
        ON CONFLICT (is_branch, id) DO UPDATE SET revision = excluded.revision, state = excluded.state
        WHERE copies.revision < excluded.revision;
    END $$;
    SELECT acemq.declare_exchange('bank'), acemq.declare_queue('copies'), acemq.bind('copies', 'bank', '#'),
           acemq.consumer_define('copies', 'copies', 'keep')"""
# Without the setting, each round after the first would begin with a refresh that sends a million accounts.
DEFINE = """
    SET LOCAL acemq.state_auto_refresh = off;
    SELECT acemq.state_define('bank', 'account', 'account_state', '{"pgbench_accounts": "SELECT changed.aid"}'),
           acemq.state_define('bank', 'branch', 'branch_state',
                              '{"pgbench_branches": "SELECT changed.bid", "pgbench_tellers": "SELECT changed.bid"}')"""
DROP = "SELECT acemq.state_drop('bank', 'account'), acemq.state_drop('bank', 'branch')"
# A last change of each view passes through the same queues as the others.
MARK = """UPDATE pgbench_accounts SET abalance = %(n)s WHERE aid = 1;
          UPDATE pgbench_branches SET bbalance = %(n)s WHERE bid = 1"""
HAS_ARRIVED = """SELECT count(*) = 2 FROM copies WHERE is_branch IN (false, true) AND id = 1
                 AND coalesce(state ->> 'abalance', state ->> 'bbalance')::bigint = %(n)s"""


def pgbench(database: Database, *options: str) -> str:
    cluster = database.cluster
    return cluster.run("pgbench", "-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres", *options,
                       database.name, timeout=600)


def rate(database: Database, seconds: int, is_published: bool) -> float:
    """The transactions a second, counting the time until the copies have caught up."""
    database.sql("VACUUM")
    database.sql("CHECKPOINT")
    if is_published:
        database.sql(DEFINE)
        database.sql("SELECT acemq.topology_wait('1 min')")
    began = time.monotonic()
    output = pgbench(database, "-n", "-c", "8", "-j", "2", "-T", str(seconds))
    if is_published:
        mark = {"n": int(began)}
        database.sql(MARK, mark)
        await_until(lambda: database.value(HAS_ARRIVED, mark), 600, interval=0.1)
    elapsed = time.monotonic() - began
    if is_published:
        assert database.sql("SELECT * FROM acemq.state_diff('bank', 'branch', 'branch_state')") == []
        database.sql(DROP)
    return int(re.findall(r"actually processed: (\d+)", output)[0]) / elapsed


def database_of(stage: Stage, install: str) -> contextlib.AbstractContextManager[Database]:
    if install == "plain":
        return served_database(stage.cluster, "plain_bank", stage.vhost)
    return stage.database("bank")


def measure(stage: Stage) -> Iterator[dict[str, Any]]:
    for install, name in INSTALLS.items():
        with database_of(stage, install) as database:
            pgbench(database, "-i", "-q", "-s", "10")
            database.sql(SETUP)
            if install == "plain":
                database.serve("postgres")
            runs = alternate(stage.rounds, {side: functools.partial(rate, database, 3 if stage.quick else 10, side)
                                            for side in (True, False)})
            yield figure(f"{name}: pgbench with two published views", "transactions/s", runs[True], runs[False])


WRITERS_TABLE = "CREATE TABLE users (id bigint PRIMARY KEY, name text, password_hash text, balance numeric, seen date)"
TRIGGERS = {
    "none": "",
    "outbox_trigger": "CREATE TRIGGER t AFTER INSERT OR UPDATE ON users FOR EACH ROW"
                      " EXECUTE FUNCTION acemq.outbox_trigger('changes')",
    "state_define": """SELECT acemq.state_define('changes', 'user', 'users', '{"users": "SELECT changed.id"}')"""}
# The statement, how often it runs, and its rows.  Without a sequence, reading lastval() raises an error.
WRITES = {"an insert": ("INSERT INTO users VALUES (nextval('ids'), 'name', md5(''), 1, now())", 50, 1),
          "an update": ("UPDATE users SET balance = balance + 1 WHERE id = 1", 50, 1),
          "a row of a bulk update": ("UPDATE users SET balance = balance + 1 WHERE id <= 200", 2, 200)}


def instructions_of(database: Database, counter: Counter, trigger: str) -> Iterator[float]:
    """For a row of each kind of write, by a role without any privilege that it does not need."""
    database.sql(f"""{WRITERS_TABLE}; INSERT INTO users SELECT generate_series(1, 200), 'name', md5(''), 1, now();
                     CREATE SEQUENCE ids START 1000; GRANT ALL ON users, ids TO writer;
                     SELECT acemq.grant_access('writer', 'producer'); {trigger}""")
    for statement, times, rows in WRITES.values():
        with contextlib.closing(database.connect(True, user="writer", application_name="writer")) as session:
            for repeats in (8, times):
                for _ in range(repeats):
                    fetch(session, statement)
                counted = counter.read("writer")
        counter.read("writer")
        yield counted / times / rows


def instructions(_stage: Stage) -> Iterator[dict[str, Any]]:
    """What the triggers add to a write, against what outbox_trigger() adds."""
    with Cluster({"autovacuum": "off", "acemq.relay": "off"}) as cluster, contextlib.ExitStack() as stack:
        cluster.sql("CREATE ROLE writer LOGIN")
        databases = {(install, side): stack.enter_context(installed_database(cluster, f"{install}_{side}", install))
                     for install in INSTALLS for side in TRIGGERS}
        for database in databases.values():
            database.close()
        counter = Counter(cluster)
        for install, name in INSTALLS.items():
            none, baseline, ours = (list(instructions_of(databases[install, side], counter, trigger))
                                    for side, trigger in TRIGGERS.items())
            for n, write in enumerate(WRITES):
                yield figure(f"{name}: {write}", "instructions", [ours[n] - none[n]], [baseline[n] - none[n]])
