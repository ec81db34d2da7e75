"""Typed causes come with 4.0.0.  What 3.0.0 has stored without them is treated as before."""

import json

import pytest

from cluster import fetch
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

STOPS = """
    CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        IF m.type = 'posed' THEN
            RAISE 'could not be handled: subject "paid" has no JSON schema of version 2';
        END IF;
    END $$;
    SELECT acemq.consumer_define(name, name, 'handle', '{"ordered_by": "id", "max_attempts": 1}'),
           acemq.outbox_add('', name, '{}', type => name, version => 2)
    FROM unnest('{paid, posed}'::text[]) name;
    SELECT acemq.schema_register_as('paid', 1, 'json-schema', '{}'), acemq.schema_set_compatibility('paid', 'none')"""
UNKNOWN = 'could not be handled: subject "paid" has no JSON schema of version 2'
ERRORS = {"paid": UNKNOWN, "posed": "exhausted 1 attempt: " + UNKNOWN}
DRAIN = "SELECT consumer, outcome FROM acemq.test_drain() ORDER BY 1"


@pytest.mark.long_only
def test_a_stop_at_an_unknown_version_still_ends_by_itself(own_cluster, install):
    with upgrading(own_cluster, install, "3.0.0") as (db, connection, upgrade):
        db.sql(STOPS)
        if install == "plain":
            assert db.sql(DRAIN) == [("paid", "stopped"), ("posed", "stopped")]
            assert dict(db.sql("SELECT name, stopped ->> 'error' FROM acemq.consumer")) == ERRORS
        else:  # The new library cannot drain with the old SQL.
            for name, error in ERRORS.items():
                db.sql("UPDATE acemq.consumer SET stopped = %s WHERE name = %s",
                       (json.dumps({"problem": "failed", "message": "1", "error": error}), name))
        fetch(connection, upgrade)
        assert db.sql(DRAIN) == []

        db.sql("""SELECT acemq.schema_register_as('paid', 2, 'json-schema', '{"title": "euros"}')""")
        assert db.sql(DRAIN) == [("paid", "acked")]
        db.sql("SELECT acemq.consumer_resume('posed')")
        assert db.sql(DRAIN) == [("posed", "dead_lettered")]
