"""A call that waits for a row's lock must find the row that the other transaction has put in its place.

At READ COMMITTED a statement follows an updated row, but not one that was deleted and inserted again.
"""

import collections
import random
from concurrent.futures import ThreadPoolExecutor

import psycopg2
import pytest

from checks import await_until
from cluster import fetch

pytestmark = pytest.mark.both_installs

ADD = "SELECT acemq.schedule_in('1 day', '', 'q', '0', message_id => 'm')"
CANCEL = "SELECT acemq.outbox_cancel(%(id)s)"
SCHEDULE = "SELECT acemq.schedule_in('2 days', '', 'q', %(body)s::text, message_id => %(id)s)"
MOVE = SCHEDULE + " WHERE acemq.outbox_cancel(%(id)s)"
BODIES = "SELECT coalesce(string_agg(convert_from(body, 'UTF8'), ','), '') FROM acemq.outbox"
CLAIM = "SELECT acemq.idempotency_claim('k', owner => 'o')"
FORGET = "SELECT acemq.idempotency_forget('k', 'o')"
DEFINE = "SELECT acemq.consumer_create('c', 'q', 'work')"
DROP = "SELECT acemq.consumer_drop('c')"
DECLARE = "SELECT acemq.declare_exchange('e')"
UNDECLARE = "SELECT acemq.undeclare('exchange', 'e')"
PAUSED = "SELECT bool_or(paused) FROM acemq.identity"

# What creates the row and returns its id, what replaces it, the call that waits, its result, a query and its answer.
RACES = {
    "cancel": (ADD, MOVE, CANCEL, True, BODIES, ""),
    "move": (ADD, MOVE, MOVE, "m", BODIES, "2"),
    "cancel a generated id": ("SELECT acemq.schedule_in('1 day', '', 'q', '0')", MOVE, CANCEL, True, BODIES, ""),
    "cancel an unscheduled message": ("SELECT acemq.outbox_add('', 'q', '0')", MOVE, CANCEL, True, BODIES, ""),
    "cancel what is gone": (ADD, CANCEL, CANCEL, False, BODIES, ""),
    "release what has not failed": (ADD + "; UPDATE acemq.outbox SET retired_at = now() RETURNING message_id", MOVE,
                                    "SELECT acemq.outbox_release(%(id)s)", False, BODIES, "1"),
    "discard what has not failed": (ADD + "; UPDATE acemq.outbox SET retired_at = now() RETURNING message_id", MOVE,
                                    "SELECT acemq.outbox_discard(%(id)s, 'why')", False, BODIES, "1"),
    "forget": (CLAIM, f"{FORGET}; {CLAIM}", FORGET, True, "SELECT count(*) FROM acemq.idempotency", 0),
    "forget what is gone": (CLAIM, FORGET, FORGET, False, "SELECT count(*) FROM acemq.idempotency", 0),
    "confirm": (CLAIM, f"{FORGET}; {CLAIM}", "SELECT acemq.idempotency_confirm('k', owner => 'o')", True,
                "SELECT acemq.idempotency_confirmed('k')", True),
    "pause a consumer": (DEFINE, f"{DROP}; {DEFINE}", "SELECT acemq.consumer_pause('c')", "",
                         "SELECT paused FROM acemq.consumer", True),
    "create a consumer": (DEFINE, f"{DROP}; {DEFINE}", DEFINE, "", "SELECT count(*) FROM acemq.consumer", 1),
    "drop a consumer": (DEFINE, f"{DROP}; {DEFINE}", DROP, "", "SELECT count(*) FROM acemq.consumer", 0),
    "drop a consumer that is gone": (DEFINE, DROP, DROP, "42704", "SELECT count(*) FROM acemq.consumer", 0),
    "undeclare": (DECLARE, f"{UNDECLARE}; {DECLARE}", UNDECLARE, True, "SELECT count(*) FROM acemq.declaration", 0),
    "undeclare what is gone": (DECLARE, UNDECLARE, UNDECLARE, False, "SELECT count(*) FROM acemq.declaration", 0),
    "pause": ("SELECT 1", "SELECT acemq.relay_resume()", "SELECT acemq.relay_pause()", "", PAUSED, True),
    "resume": ("SELECT 1", "SELECT acemq.relay_resume(), acemq.relay_pause()", "SELECT acemq.relay_resume()", "",
               PAUSED, False),
}


def race(db, first, second, create, replace, call):
    """The result of the call, or its SQLSTATE.  No row and no value count as the empty result of a void function."""
    name = db.value(create)
    fetch(first, replace, {"id": name, "body": "1"})
    with ThreadPoolExecutor() as pool:
        result = pool.submit(fetch, second, call, {"id": name, "body": "2"})
        try:
            await_until(lambda: db.value("SELECT pg_blocking_pids(%s)", (second.get_backend_pid(),)), 60, call)
        finally:
            first.commit()
        if result.exception():
            return result.exception().pgcode
    return next((value for (value,) in result.result() if value is not None), "")


@pytest.mark.long_only
def test_a_call_that_has_waited_looks_again(db):
    first, second = db.connect(), db.connect(autocommit=True)
    db.sql("CREATE FUNCTION work(jsonb) RETURNS void LANGUAGE sql AS ''; SELECT acemq.relay_pause()")
    db.await_state("paused", timeout=60)
    found = {}
    for name, (create, replace, call, _, query, _) in RACES.items():
        found[name] = race(db, first, second, create, replace, call), db.value(query)
        db.sql("DELETE FROM acemq.outbox; DELETE FROM acemq.idempotency")
    assert found == {name: (case[3], case[5]) for name, case in RACES.items()}


@pytest.mark.long_only
def test_clients_that_move_and_cancel_at_random(db):
    """Each cancel schedules its message anew in the same transaction.  So all always exist, and no call may miss."""
    ids = [db.value(SCHEDULE, {"id": name, "body": "0"}) for name in ("a", None)]
    db.sql("CREATE TABLE moves (n serial, id text, body text)")

    def client(seed):
        rng, session, outcomes = random.Random(seed), db.connect(), collections.Counter()
        for turn in range(100):
            values = {"id": rng.choice(ids), "body": f"{seed}.{turn}"}
            level = rng.choice(["READ COMMITTED"] * 4 + ["REPEATABLE READ", "SERIALIZABLE"])
            try:
                fetch(session, f"SET TRANSACTION ISOLATION LEVEL {level}")
                if rng.random() < 0.5:
                    found = bool(fetch(session, MOVE, values))
                else:
                    ((found,),) = fetch(session, CANCEL, values)
                    fetch(session, SCHEDULE, values)
                fetch(session, "INSERT INTO moves (id, body) VALUES (%(id)s, %(body)s)", values)
                (session.commit if rng.random() < 0.8 else session.rollback)()
                outcomes["found" if found else f"missed at {level}"] += 1
            except psycopg2.errors.SerializationFailure:
                session.rollback()
                assert level != "READ COMMITTED"
        return outcomes

    with ThreadPoolExecutor(4) as pool:
        outcomes = sum(pool.map(client, range(4)), collections.Counter())
    assert list(outcomes) == ["found"], outcomes
    assert (sorted(db.sql("SELECT message_id, convert_from(body, 'UTF8') FROM acemq.outbox"))
            == sorted(db.sql("SELECT DISTINCT ON (id) id, body FROM moves ORDER BY id, n DESC")))
