"""4.0.0 showed the messages that wait for a release as dead letters.  They are now held messages."""

import json

import pytest

from cluster import Cluster, Database, fetch
from consuming import call
from upgrades import upgrading

pytestmark = pytest.mark.both_installs

SETUP = """
    CREATE TABLE declined AS SELECT unnest('{a1, rejected}'::text[]) AS id;
    CREATE TABLE handled (place serial, id text);
    CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        IF m.id IN (TABLE declined) THEN
            RAISE 'card declined';
        END IF;
        INSERT INTO handled (id) VALUES (m.id);
    END $$;
    SELECT acemq.consumer_define('q', 'q', 'handle', '{"max_attempts": 1}')"""
ADD = "SELECT acemq.outbox_add('', 'q', '{}', message_id => %s, ordering_key => %s, type => 'paid', version => %s)"
MESSAGES = [("a1", "a", 1), ("a2", "a", 1), ("b1", "b", 2), ("b2", "b", 1), ("rejected", None, 1), ("keyless", None, 2)]
# As the receiver of 4.0.0 begins its record.
STOP = json.dumps({"cause": "held_keys",
                   "problem": "dead letters hold 10000 keys; fix the cause and call acemq.consumer_resume()"})

DEAD = "SELECT message_id, ordering_key, held, cause, awaits_release FROM acemq.dead_letters ORDER BY id"
HELD = "SELECT message_id, ordering_key, version, awaits_release FROM acemq.held_messages ORDER BY id"
GROUPS = "SELECT message_id, error_group FROM acemq.dead_letters WHERE NOT awaits_release ORDER BY id"
STATE = "SELECT state = 'stopped' FROM acemq.consumers"


def register(db: Database, version: int) -> None:
    call(db, "schema_register_as", "paid", version, "json-schema", json.dumps({"title": str(version)}))


def drain(db: Database) -> list[str]:
    """The ids that take effect, in their order."""
    db.sql("TRUNCATE handled; SELECT count(*) FROM acemq.test_drain()")
    return db.value("SELECT ARRAY(SELECT id FROM handled ORDER BY place)")


def test_the_rows_and_the_stop_of_4_0_0_are_shown_and_released(own_cluster: Cluster, install: str) -> None:
    with upgrading(own_cluster, install, "4.0.0") as (db, connection, upgrade):
        db.sql(SETUP)
        for message in MESSAGES:
            db.sql(ADD, message)
        register(db, 1)
        assert drain(db) == []
        assert db.sql("SELECT acemq._consumer_stop(id, 0, %s) FROM acemq.consumer", (STOP,)) == [(True,)]
        assert db.sql("SELECT message_id FROM acemq.dead_letters WHERE awaits_release ORDER BY id") == [
            ("b1",), ("keyless",)]
        groups = db.sql(GROUPS)

        fetch(connection, upgrade)
        dead = [("a1", "a", 1, "failed", False), ("rejected", None, None, "failed", False)]
        assert db.sql(DEAD) == dead and db.sql(GROUPS) == groups
        assert db.sql(HELD) == [
            ("a2", "a", 1, False), ("b1", "b", 2, True), ("b2", "b", 1, False), ("keyless", None, 2, True)]
        assert db.sql("SELECT letters, held_keys FROM acemq.dead_letter_groups") == [(2, 1)]
        assert db.value("SELECT count(*) FROM acemq.dead_letter_ids()") == 2
        assert db.sql("SELECT state FROM acemq.find_message('keyless')") == [("held",)]
        assert db.sql("""SELECT ok FROM acemq.doctor() WHERE "check" = 'awaited releases'""") == [(False,)]
        assert drain(db) == [] and db.value(STATE)
        problem = db.value("SELECT problem FROM acemq.consumers")
        assert "1 dead letter holds a key" in problem and "1 message waits" in problem
        assert "consumer_resume" not in problem

        # The release frees a key, which ends the stop.  It retries no dead letter.
        db.sql("DELETE FROM declined")
        register(db, 2)
        released = drain(db)
        assert sorted(released) == ["b1", "b2", "keyless"] and released.index("b1") < released.index("b2")
        assert not db.value(STATE)
        assert (db.sql(DEAD), db.sql(HELD)) == (dead, [("a2", "a", 1, False)])

        assert db.value("SELECT bool_and(acemq.dead_letter_change(id, token, 'retry')) FROM acemq.dead_letters")
        retried = drain(db)
        assert sorted(retried) == ["a1", "a2", "rejected"] and retried.index("a1") < retried.index("a2")
        assert db.sql("TABLE acemq.dead_letter") == []
