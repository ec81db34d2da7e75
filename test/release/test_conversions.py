"""The dead letters and stops of 3.0.0 are converted once: by the upgrade, or when a dump brings them."""

import json
from pathlib import Path

import pytest

from cluster import Cluster, Database, fetch
from make_dump import client, run_script
from managed import plain_database, script
from upgrades import long_only, upgrading

pytestmark = pytest.mark.both_installs

EXPIRED = "could not be handled: it has expired"
UNKNOWN = 'could not be handled: subject "paid" has no JSON schema of version 2'
AWAITS = {"subject": "paid", "version": 2}
HEADERS = "\x1cx-acemq-original-routing-keyS\0\0\0\x05süß".encode() + b"\x0fx-acemq-versionb\x02"
PROPERTIES = b"\x20\0" + len(HEADERS).to_bytes(4) + HEADERS

CONSUMERS = """
    CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS '';
    SELECT acemq.schema_register_as('paid', 1, 'json-schema', '{}');
    SELECT acemq.deploy_begin('old');
    SELECT acemq.consumer_define('removed', 'removed', 'handle', '{"on_error": "stop"}');
    SELECT acemq.deploy_end();
    SELECT acemq.consumer_define(name, name, 'handle', '{"on_error": "stop"}')
    FROM unnest('{skipped, waiting}'::text[]) name"""
STOP = "UPDATE acemq.consumer SET stopped = %s"
REMOVE = "SELECT acemq.deploy_begin('old'); SELECT acemq.deploy_end()"
READER = """
    SELECT acemq.consumer_define('reader', 'stream', 'handle', '{"stream_offset": "first", "on_error": "stop"}');
    INSERT INTO acemq.consumer_position (consumer, start, error)
    SELECT id, 'first', 'failed at offset 7: ' || %s FROM acemq.consumer WHERE name = 'reader'"""
ADD_ROWS = """
    INSERT INTO acemq.dead_letter (attempts, consumer_id, consumer, run_as, queue, kind, error, headers,
                                   properties, body)
    SELECT 1, id, name, run_as, queue, kind, error, '{}', properties, '{}'
    FROM acemq.consumer, (VALUES (1, 'dead_lettered', %s, %s), (2, 'parked', 'no', '\\xff'::bytea),
                                 (3, 'held', NULL, '\\x0000')) rows (place, kind, error, properties)
    WHERE name = 'waiting' ORDER BY place"""
ROWS = "SELECT cause, payload_version, first_routing_key, error_group IS NOT NULL FROM acemq.dead_letter ORDER BY id"
CONVERTED = [("expired", 2, "süß", True), (None, 1, "", True), (None, 1, "", False)]
AWAITED = """
    SELECT stopped -> 'awaits' FROM acemq.consumer WHERE name = 'waiting'
    UNION ALL SELECT consumer #> '{stopped, awaits}' FROM acemq.former_consumer
    UNION ALL SELECT stop -> 'awaits' FROM acemq.consumer_position"""
WRITERS = """SELECT xmin::text FROM acemq.dead_letter UNION ALL SELECT xmin::text FROM acemq.consumer
             UNION ALL SELECT xmin::text FROM acemq.former_consumer ORDER BY 1"""


def fill(db: Database, install: str) -> int:
    """Returns how many stops AWAITED finds."""
    db.sql(CONSUMERS)
    db.sql(STOP, (json.dumps({"problem": "failed", "message": "7", "error": UNKNOWN}),))
    db.sql(REMOVE)
    db.sql(ADD_ROWS, (EXPIRED, PROPERTIES))
    if install == "plain":  # It reads no streams.
        return 2
    db.sql(READER, (UNKNOWN,))
    return 3


@pytest.mark.long_only
def test_by_the_upgrade(own_cluster: Cluster, install: str) -> None:
    with upgrading(own_cluster, install, "3.0.0") as (db, connection, upgrade):
        stops = fill(db, install)
        fetch(connection, upgrade)
        assert db.sql(ROWS) == CONVERTED
        assert db.sql(AWAITED) == [(AWAITS,)] * stops

        writers = db.sql(WRITERS)
        db.sql("INSERT INTO acemq.identity VALUES (0, 0); SELECT acemq.relay_resume()")
        assert db.sql(WRITERS) == writers


@pytest.mark.parametrize("has_triggers", [True, long_only(False)])
def test_after_a_restore(own_cluster: Cluster, install: str, has_triggers: bool, tmp_path: Path) -> None:
    # Without their triggers, the only rows of these two tables would collide with those of the new install.
    single_rows = "--exclude-table-data=acemq.(settings|schema_registry_seq)"
    options = [] if has_triggers else ["--disable-triggers", single_rows]
    with upgrading(own_cluster, install, "3.0.0") as (db, _, _):
        stops = fill(db, install)
        client(db, "pg_dump", "--data-only", *options, "--file", tmp_path / "dump.sql")
    with plain_database(own_cluster, "restored", install=False) as db:
        db.sql(script() if install == "plain" else "CREATE EXTENSION acemq")
        db.sql("CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS ''")
        run_script(db, tmp_path / "dump.sql")

        # A person can work in the copy while it is fenced.
        assert db.value("SELECT acemq._is_fenced()")
        assert db.value("SELECT count(*) FROM acemq.dead_letters") == 2
        if has_triggers:
            assert db.sql(ROWS) == CONVERTED
        db.sql("SELECT acemq.consumer_skip('skipped')")
        assert db.value("SELECT skips #>> '{7, cause}' FROM acemq.consumer WHERE name = 'skipped'") == "unknown_version"

        db.sql("SELECT acemq.relay_resume()")
        assert db.sql(ROWS) == CONVERTED
        assert db.sql(AWAITED) == [(AWAITS,)] * stops
