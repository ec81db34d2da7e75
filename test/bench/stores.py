"""The backend's CPU time for the idempotency store and the schema registry, against SQL written by hand.

Each statement is prepared, and has a round trip and a transaction of its own.  Commits do not wait for the disk.
"""

import contextlib
import functools
import hashlib
import json
import pathlib
import random
import uuid
from collections.abc import Callable, Iterator
from typing import NamedTuple

from cluster import Cluster, Database, fetch
from figures import figure
from managed import plain_database
from pgbench import QUIET_SETTINGS, alternate
from stage import Stage

KEYS = 100_000
KEYS_PER_SCHEMA = 100
CALLS = 500
SCHEMA = json.dumps({"type": "record", "name": "Order",
                     "fields": [{"name": f"field{n}", "type": "string"} for n in range(7)]})
BODY = "x" * 300
FINGERPRINT = hashlib.sha256(SCHEMA.encode()).hexdigest()

OURS = """
PREPARE claim (text) AS SELECT acemq.idempotency_claim($1);
PREPARE confirm (text) AS SELECT acemq.idempotency_confirm($1);
PREPARE begin (text, text) AS SELECT claim, result FROM acemq.idempotency_begin($1, $2);
PREPARE finish (text, text) AS SELECT acemq.idempotency_finish($1, $2);
PREPARE register (text, text) AS SELECT id FROM acemq.schema_register($1, 'avro', $2)"""
BY_HAND = """
PREPARE claim (text) AS
    INSERT INTO acemq.idempotency AS i VALUES ($1, 'CLAIMED', 'me', now(), now() + interval '5 min')
    ON CONFLICT (message_id) DO UPDATE
    SET state = 'CLAIMED', claimed_by = 'me', recorded_at = now(), expires_at = excluded.expires_at
    WHERE i.expires_at <= now() RETURNING 'claimed';
PREPARE confirm (text) AS
    UPDATE acemq.idempotency
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = now(), expires_at = now() + interval '1 day'
    WHERE message_id = $1 RETURNING true;
PREPARE begin (text, text) AS
    WITH claimed AS (
        INSERT INTO requests AS r VALUES ($1, sha256(convert_to($2, 'UTF8')), 'me', NULL, now() + interval '5 min')
        ON CONFLICT (key) DO UPDATE
        SET hash = excluded.hash, owner = 'me', result = NULL, expires_at = excluded.expires_at
        WHERE r.expires_at <= now() RETURNING 'claimed', result)
    TABLE claimed UNION ALL
    SELECT CASE WHEN hash <> sha256(convert_to($2, 'UTF8')) THEN 'refused'
                WHEN owner IS NULL THEN 'duplicate' ELSE 'in_progress' END, result
    FROM requests WHERE key = $1 LIMIT 1;
PREPARE finish (text, text) AS
    UPDATE requests SET owner = NULL, result = $2, expires_at = now() + interval '1 day'
    WHERE key = $1 AND owner = 'me' RETURNING true;
PREPARE register (text, text) AS
    SELECT id FROM acemq.schema_registry
    WHERE subject = $1 AND fingerprint = encode(sha256(convert_to($2, 'UTF8')), 'hex')"""
FILL = """
CREATE TABLE IF NOT EXISTS requests (
    key text COLLATE "C" PRIMARY KEY, hash bytea NOT NULL, owner text, result text, expires_at timestamptz NOT NULL);
CREATE INDEX IF NOT EXISTS requests_expiry ON requests (expires_at);
TRUNCATE requests, acemq.idempotency_result, acemq.idempotency, acemq.schema_registry;
INSERT INTO acemq.idempotency
SELECT md5(n::text), 'CONFIRMED', NULL, now(), now() + interval '1 day' FROM generate_series(1, %s) n;
INSERT INTO acemq.idempotency_result SELECT message_id, recorded_at, sha256(''), NULL, '{}' FROM acemq.idempotency;
INSERT INTO requests SELECT message_id, sha256(''), NULL, '{}', expires_at FROM acemq.idempotency;
INSERT INTO acemq.schema_registry SELECT n, n, 1, 'avro', %s, %s, now() FROM generate_series(1, %s) n"""


class Side(NamedTuple):
    pid: int
    run: Callable[..., list]
    keys: int


def claim_and_confirm(side: Side) -> None:
    key = uuid.uuid4().hex
    assert side.run("EXECUTE claim (%s)", (key,)) == [("claimed",)]
    assert side.run("EXECUTE confirm (%s)", (key,)) == [(True,)]


def begin_and_finish(side: Side) -> None:
    key = uuid.uuid4().hex
    assert side.run("EXECUTE begin (%s, %s)", (key, BODY)) == [("claimed", None)]
    assert side.run("EXECUTE finish (%s, %s)", (key, BODY)) == [(True,)]


def claim_duplicate(side: Side) -> None:
    key = hashlib.md5(str(random.randint(1, side.keys)).encode()).hexdigest()
    assert side.run("EXECUTE claim (%s)", (key,)) in ([("duplicate",)], [])


def register_known(side: Side) -> None:
    number = random.randint(1, side.keys // KEYS_PER_SCHEMA)
    assert side.run("EXECUTE register (%s, %s)", (str(number), SCHEMA)) == [(number,)]


CASES = {"Claim and confirm": claim_and_confirm, "Claim a duplicate": claim_duplicate,
         "Begin and finish": begin_and_finish, "Register a known schema": register_known}


def fill(database: Database, keys: int) -> None:
    database.sql(FILL, (keys, SCHEMA, FINGERPRINT, keys // KEYS_PER_SCHEMA))
    database.sql("VACUUM ANALYZE requests, acemq.idempotency_result, acemq.idempotency, acemq.schema_registry")


def prepared(database: Database, statements: str, keys: int) -> Side:
    session = database.connect(autocommit=True, options="-c synchronous_commit=off")
    fetch(session, statements)
    return Side(session.get_backend_pid(), functools.partial(fetch, session), keys)


def rate(case: Callable[[Side], None], side: Side) -> float:
    """Per second of CPU time.  schedstat counts nanoseconds, while the ticks of cpu_seconds() are too coarse."""
    schedstat = pathlib.Path(f"/proc/{side.pid}/schedstat")
    before = int(schedstat.read_text().split()[0])
    for _ in range(CALLS):
        case(side)
    return CALLS * 1e9 / (int(schedstat.read_text().split()[0]) - before)


def compare(stage: Stage, databases: dict[str, Database], keys: int, suffix: str = "") -> Iterator[dict]:
    """The statements written by hand use the tables of the same database."""
    for install, database in databases.items():
        fill(database, keys)
        sides = {statements: prepared(database, statements, keys) for statements in (OURS, BY_HAND)}
        for name, case in CASES.items():
            runs = alternate(stage.rounds, {statements: functools.partial(rate, case, side)
                                            for statements, side in sides.items()})
            yield figure(f"{install}: {name}{suffix}", "times/s", runs[OURS], runs[BY_HAND])


def measure(stage: Stage) -> Iterator[dict]:
    with contextlib.ExitStack() as stack:
        bare = stack.enter_context(Cluster(QUIET_SETTINGS, preload=None))
        databases = {"Extension": stack.enter_context(stage.cluster.database("stores")),
                     "Plain install": stack.enter_context(plain_database(bare, "stores"))}
        yield from compare(stage, databases, stage.size(KEYS))
        yield from compare(stage, databases, stage.size(10 * KEYS), ", 10 x rows")


def preloaded(stage: Stage) -> Iterator[dict]:
    """The plain install on a server that loads the library for another database."""
    with plain_database(stage.cluster, "preloaded") as database:
        yield from compare(stage, {"Plain install": database}, stage.size(KEYS), ", beside the library")
