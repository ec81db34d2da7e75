"""What triggers and state_send_all() cost, against a trigger of the same install that only calls outbox_add()."""

import functools
import time
from collections.abc import Iterator
from typing import Any

from cluster import Database
from figures import figure
from managed import plain_database
from pgbench import alternate
from stage import Stage

ROWS = 5000
SETUP = """
    CREATE TABLE users (id bigint PRIMARY KEY, name text, password_hash text, balance numeric, seen timestamptz);
    CREATE VIEW user_state AS SELECT id, name, balance, seen FROM users;
    CREATE FUNCTION only_add() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        PERFORM acemq.outbox_add('changes', 'user.update', json_build_object('before', OLD, 'after', NEW),
                                 ordering_key => 'user:' || NEW.id);
        RETURN NULL;
    END $$"""
TRIGGER = "CREATE TRIGGER publish AFTER UPDATE ON users FOR EACH ROW EXECUTE FUNCTION "
UPDATE = "UPDATE users SET balance = balance + 1"
# What each side sets up, what is timed, and what removes the set-up.
SIDES = {side: (TRIGGER + function, UPDATE, "DROP TRIGGER publish ON users") for side, function in {
    "whole": "acemq.outbox_trigger('changes', 'user')",
    "baseline": "only_add()",
    "omitting": "acemq.outbox_trigger('changes', 'user', 'only: id, name, balance, seen')",
    "state": "acemq.state_trigger('changes', 'user', 'user_state', 'id')"}.items()} | {
    "keys": ("""SELECT acemq.state_define('changes', 'user', 'user_state', '{"users": "SELECT changed.id"}')""",
             UPDATE, "SELECT acemq.state_drop('changes', 'user')"),
    "all": ("", "CALL acemq.state_send_all('changes', 'user', 'user_state')", "SELECT")}


def rate(database: Database, set_up: str, statement: str, removal: str) -> float:
    """The rows a second of a statement that adds a message for each."""
    database.sql(f"""
        TRUNCATE acemq.outbox, acemq.state, users;
        INSERT INTO users SELECT n, 'user ' || n, md5(n::text), n, now() FROM generate_series(1, {ROWS}) n; {set_up}""")
    database.sql("CHECKPOINT")
    began = time.monotonic()
    database.sql(statement)
    seconds = time.monotonic() - began
    assert database.value("SELECT count(*) FROM acemq.outbox") == ROWS
    database.sql(removal)
    return ROWS / seconds


def measure(stage: Stage) -> Iterator[dict[str, Any]]:
    with stage.cluster.database("rows") as extension, plain_database(stage.cluster, "plain_rows") as plain:
        for name, database in ("Extension", extension), ("Plain install", plain):
            database.sql(SETUP)
            runs = alternate(stage.rounds, {side: functools.partial(rate, database, *statements)
                                            for side, statements in SIDES.items()})
            yield figure(f"{name}: `outbox_trigger`", "rows/s", runs["whole"], runs["baseline"])
            yield figure(f"{name}: `outbox_trigger`, omitting a column", "rows/s", runs["omitting"], runs["baseline"])
            yield figure(f"{name}: `state_trigger`", "rows/s", runs["state"], runs["baseline"])
            yield figure(f"{name}: The triggers of `state_define`", "rows/s", runs["keys"], runs["baseline"])
            yield figure(f"{name}: `state_send_all`", "rows/s", runs["all"], runs["baseline"])
