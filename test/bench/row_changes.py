"""What outbox_trigger() and state_trigger() cost, against a trigger of the same install that only calls outbox_add().

May depend on: stage.py, figures.py, test/lib.
"""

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
TRIGGERS = {"whole": "acemq.outbox_trigger('changes', 'user')",
            "baseline": "only_add()",
            "omitting": "acemq.outbox_trigger('changes', 'user', 'password_hash')",
            "state": "acemq.state_trigger('changes', 'user', 'user_state', 'id')"}


def rate(database: Database, function: str) -> float:
    """The rows a second of an UPDATE whose trigger calls this function."""
    database.sql(f"""
        TRUNCATE acemq.outbox, acemq.state, users;
        INSERT INTO users SELECT n, 'user ' || n, md5(n::text), n, now() FROM generate_series(1, {ROWS}) n;
        CREATE OR REPLACE TRIGGER publish AFTER UPDATE ON users FOR EACH ROW EXECUTE FUNCTION {function}""")
    database.sql("CHECKPOINT")
    began = time.monotonic()
    database.sql("UPDATE users SET balance = balance + 1")
    seconds = time.monotonic() - began
    assert database.value("SELECT count(*) FROM acemq.outbox") == ROWS
    return ROWS / seconds


def measure(stage: Stage) -> Iterator[dict[str, Any]]:
    with stage.cluster.database("rows") as extension, plain_database(stage.cluster, "plain_rows") as plain:
        for name, database in ("Extension", extension), ("Plain install", plain):
            database.sql(SETUP)
            runs = alternate(stage.rounds, {side: functools.partial(rate, database, function)
                                            for side, function in TRIGGERS.items()})
            yield figure(f"{name}: `outbox_trigger`", "rows/s", runs["whole"], runs["baseline"])
            yield figure(f"{name}: `outbox_trigger`, omitting a column", "rows/s", runs["omitting"], runs["baseline"])
            yield figure(f"{name}: `state_trigger`", "rows/s", runs["state"], runs["baseline"])
