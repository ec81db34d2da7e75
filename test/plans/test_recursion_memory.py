"""A recursive query takes little memory for a small input.

PostgreSQL allocates the hash table of a recursive UNION for the estimated rows.  Version 19 has no
limit for that.  Earlier ones stop at a multiple of work_mem, so a large one makes them show it too.
"""

import contextlib
import json
import pathlib
import re

import pytest

from cluster import fetch

pytestmark = pytest.mark.both_installs

MAX_GROWTH_MB = 30


def peak_mb(session):
    status = pathlib.Path(f"/proc/{session.info.backend_pid}/status").read_text()
    return int(re.search(r"VmPeak:\s*(\d+)", status)[1]) / 1024


def growth_mb(db, statements):
    if db.cluster.sanitized:
        pytest.skip("AddressSanitizer keeps freed memory")
    with contextlib.closing(db.connect()) as session:
        fetch(session, "SET work_mem = '500MB'; SET jit = off")
        before = peak_mb(session)
        for statement in statements:
            fetch(session, statement)
        return peak_mb(session) - before


def register(version, schema):
    return f"SELECT acemq.schema_register_as('s', {version}, 'json-schema', '{json.dumps(schema)}')"


def tree(name_type):
    return {"properties": {"name": {"type": name_type}, "child": {"$ref": "#"}},
            "additionalProperties": False}


PARTLY_UNKNOWN = {"items": {"$ref": "other.json"}}
REGISTRATIONS = {
    "two versions": [register(1, tree("string")), register(2, tree(["string", "null"]))],
    "union": [register(1, {"oneOf": [{"format": "email"}, {"format": "uri"}]})],
    "unevaluated": [register(1, {"allOf": [tree("string")], "unevaluatedProperties": False})],
    "partly unknown": [
        f"SELECT acemq.schema_import(100, 's', 'json-schema', '{json.dumps(PARTLY_UNKNOWN)}', 1)",
        register(1, PARTLY_UNKNOWN)],
}


@pytest.mark.parametrize("case", REGISTRATIONS)
def test_registering_a_small_schema(module_db, case):
    assert growth_mb(module_db, REGISTRATIONS[case]) < MAX_GROWTH_MB


@pytest.mark.long_only
def test_the_routes_of_many_declarations(offline):
    """The relay asks for all of them after a restart of the broker."""
    offline.sql("""SELECT acemq.declare_exchange('e');
                   SELECT acemq.declare_queue('q' || n), acemq.bind('q' || n, 'e', 'k.' || n)
                   FROM generate_series(1, 3000) n;
                   ANALYZE acemq.declaration""")
    revisions = offline.value("SELECT array_agg(revision)::text FROM acemq.declaration")
    routes = f"SELECT count(*) FROM acemq._routes_to('{revisions}')"
    assert offline.value(routes) > 9000
    assert growth_mb(offline, [routes]) < MAX_GROWTH_MB


def test_publishing_a_view(offline):
    offline.sql("""CREATE TABLE orders (id bigint PRIMARY KEY, total numeric);
                   CREATE VIEW order_state AS TABLE orders;
                   SELECT acemq.declare_exchange('orders', unroutable => 'drop')""")
    define = """SELECT acemq.state_define('orders', 'order', 'order_state',
                                          '{"orders": "SELECT changed.id"}')"""
    assert growth_mb(offline, [define]) < MAX_GROWTH_MB
