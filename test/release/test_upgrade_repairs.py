"""The dead letters of 3.0.0 get their new columns, and can be repaired."""

import struct

import pytest

from cluster import fetch
from consuming import call, role
from failures import error_of
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

# The header x-acemq-version as clients encode it, and what it means.
VERSIONS = [(None, 1), (b"b\x02", 2), (b"s\0\x02", 2), (b"I\0\0\0\x02", 2), (b"l" + bytes(7) + b"\x02", 2),
            (b"S\0\0\0\x012", 2)]
ERRORS = ["the handler rejected it: order 7 is closed", "the handler rejected it: order ORD-18 is closed",
          "the handler rejected it: order 7 is unpaid", "exhausted 1 attempt: the endpoint answered 500",
          "exhausted 1 attempt: the endpoint answered 404", "exhausted 3 attempts: the endpoint answered 403"]


def properties(version):
    headers = b"\x1cx-acemq-original-routing-keyS\0\0\0\x06placed"
    headers += b"\x0fx-acemq-version" + version if version else b""
    return b"\xa0\0\x10application/json" + struct.pack(">I", len(headers)) + headers


@pytest.mark.long_only
def test_old_dead_letters_are_described_grouped_and_checked(own_cluster, install):
    with upgrading(own_cluster, install, "3.0.0") as (db, connection, upgrade), role(db, "operator") as operator:
        db.sql("""CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS '';
                  SELECT acemq.consumer_define('c', 'q', 'handle', '{"dead_letters": "table"}');
                  CREATE VIEW my_search AS SELECT * FROM acemq.find_message('m0');
                  CREATE VIEW my_letters AS SELECT * FROM acemq.dead_letters""")
        for number, ((version, _), error) in enumerate(zip(VERSIONS, ERRORS, strict=True)):
            db.sql("""INSERT INTO acemq.dead_letter (attempts, consumer_id, consumer, run_as, queue, kind, message_id,
                                                     type, error, headers, payload, properties, body)
                      SELECT 1, id, name, run_as, queue, 'dead_lettered', %s, 'order', %s, '{}', '{}', %s, '{}'
                      FROM acemq.consumer""", (f"m{number}", error, properties(version)))
        fetch(connection, upgrade)
        assert db.sql("SELECT state FROM my_search") == [("dead_lettered",)] and len(db.sql("TABLE my_letters")) == 6
        call(db, "schema_register_as", "order", 2, "json-schema", '{"required": ["order"]}')

        # A role that may only read needs none of acemq's functions.
        assert len(db.sql("SET LOCAL ROLE pg_read_all_data; TABLE acemq.dead_letters")) == 6
        db.sql(f"SET ROLE {operator}")
        assert db.sql("SELECT version, content_type, routing_key FROM acemq.dead_letters ORDER BY id") == [
            (version, "application/json", "placed") for _, version in VERSIONS]
        assert db.sql("SELECT ARRAY(SELECT acemq.dead_letter_ids(0, 9, error_group))"
                      " FROM acemq.dead_letter_groups ORDER BY first_id") == [([1, 2],), ([3],), ([4],), ([5],), ([6],)]
        plan = db.sql("SET LOCAL enable_seqscan = off;"
                      " EXPLAIN SELECT id FROM acemq.dead_letters WHERE error_group = 'a'")
        assert any("dead_letter_error_group" in line for (line,) in plan), plan

        for row_id in range(2, 7):
            assert "version 2" in error_of(call, db, "dead_letter_retry", row_id, '{"cents": 1}').diag.message_primary
        assert db.value("SELECT acemq.dead_letter_change(id, token, 'discard') FROM acemq.dead_letters WHERE id = 1")
        assert db.sql("SELECT state, role FROM acemq.find_message_rows('m0')") == [("discarded", operator)]
        assert db.sql("SELECT action FROM acemq.repairs") == [("discarded",)]
