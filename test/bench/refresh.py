"""A view's long jobs: a refresh against the calls that read all rows, and a fresh change behind a shared parent."""

import concurrent.futures
import contextlib
import itertools
import os
import threading
import time
from collections.abc import Iterator
from typing import Any

from checks import await_until
from cluster import Database, fetch
from figures import figure
from stage import Stage
from views import INSTALLS, database_of

ROWS = int(os.environ.get("ACEMQ_BENCH_ROWS", "100000"))
PARENT_ROWS = 2000

SETUP = """
    CREATE TABLE teams (id int PRIMARY KEY, name text); INSERT INTO teams VALUES (0, 'others'), (1, 'large');
    CREATE TABLE users (id bigint PRIMARY KEY, team_id int, name text, balance numeric);
    INSERT INTO users SELECT n, (n <= %(large)s)::int, 'user ' || n, n FROM generate_series(1, %(rows)s) n;
    CREATE INDEX ON users (team_id); ANALYZE users, teams;
    CREATE VIEW user_state AS SELECT u.id, u.name, balance, t.name AS team FROM users u JOIN teams t ON t.id = team_id;
    SELECT acemq.declare_exchange('people', unroutable => 'drop'), acemq.state_define('people', 'user', 'user_state',
        '{"users": "SELECT changed.id", "teams": "SELECT id FROM users WHERE team_id = changed.id"}')"""
REFRESH = "SELECT acemq.state_refresh('people', 'user')"
SEND_ALL = "CALL acemq.state_send_all('people', 'user', 'user_state')"
DIFF = "SELECT count(*) FROM acemq.state_diff('people', 'user', 'user_state')"
REVISION = "SELECT revision FROM acemq.state WHERE name = 'user' AND id = %s"
ADDED = "SELECT last_value FROM acemq.outbox_id_seq"


def seconds_until_quiet(database: Database, statement: str) -> float:
    """A job adds its next page to the outbox, so all have ended when nothing has been added for a second."""
    began = changed_at = time.monotonic()
    database.sql(statement)
    added = None
    while (now := time.monotonic()) < changed_at + 1 or added is None:
        if (last := database.value(ADDED)) != added:
            added, changed_at = last, now
        time.sleep(0.02)
    return changed_at - began


def one_round(database: Database, number: int) -> dict[str, float]:
    times = {"all": seconds_until_quiet(database, SEND_ALL)}
    database.sql("SET session_replication_role = replica; UPDATE teams SET name = name || %s;"
                 "RESET session_replication_role", (number,))
    database.sql("VACUUM")
    times["every"] = seconds_until_quiet(database, REFRESH)
    database.sql("VACUUM")
    began = time.monotonic()
    assert database.value(DIFF) == 0
    times["diff"] = time.monotonic() - began
    times["none"] = seconds_until_quiet(database, REFRESH)
    return times


def longest_delay(database: Database, seconds: int) -> float:
    """Of changes to a row of its own, while the large team is renamed 50 times a second."""
    done, delays = threading.Event(), []

    def rename() -> None:
        with contextlib.closing(database.connect(True)) as session:
            for number in itertools.takewhile(lambda _: not done.wait(0.02), itertools.count()):
                fetch(session, "UPDATE teams SET name = %s WHERE id = 1", (f"name {number}",))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(rename)
        end = time.monotonic() + seconds
        while (began := time.monotonic()) < end:
            before = database.value(REVISION, (str(ROWS),))
            database.sql("UPDATE users SET balance = balance + 1 WHERE id = %s", (ROWS,))
            await_until(lambda: database.value(REVISION, (str(ROWS),)) > before, 600, interval=0.01)  # noqa: B023
            delays.append(time.monotonic() - began)
        done.set()
    seconds_until_quiet(database, "SELECT")
    return 1000 * max(delays)


def measure(stage: Stage) -> Iterator[dict[str, Any]]:
    for install, name in INSTALLS.items():
        with database_of(stage, install) as database:
            database.sql(SETUP, {"rows": ROWS, "large": PARENT_ROWS})
            if install == "plain":
                database.serve("postgres")
            seconds_until_quiet(database, SEND_ALL)
            rounds = [one_round(database, number) for number in range(stage.rounds)]
            rates = {side: [ROWS / times[side] for times in rounds] for side in rounds[0]}
            yield figure(f"{name}: A refresh in which every row differs", "rows/s", rates["every"], rates["all"])
            yield figure(f"{name}: A refresh in which none does", "rows/s", rates["none"], rates["diff"])
            yield figure(f"{name}: The longest delay behind a parent", "ms",
                         [longest_delay(database, 3 if stage.quick else 10) for _ in range(stage.rounds)])
