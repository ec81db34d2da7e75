"""A key that a dead letter holds is reported with its cure, and one that only waits for a retry is not."""

import pytest

from cluster import fetch
from consuming import await_consumer, call, consumer, publish
from doctor import await_clean_doctor, findings, hint, statements
from held_orders import await_handled, await_held, fix, retry_all, row_id, send, start

pytestmark = pytest.mark.both_installs

THREE_WAYS_TO_FAIL = """IF m.id IN (TABLE public.declined) THEN
                         RETURN CASE m.id WHEN '2a' THEN acemq.retry('busy') WHEN '3a' THEN acemq.postpone('1 day')
                                          ELSE acemq.reject('card declined') END;
                     END IF;
                     RETURN acemq.accept();"""


def metrics(db):
    return dict(db.sql("SELECT name, sum(value) FROM acemq.metrics"
                       " WHERE name ~ '^acemq.(held.keys|held.messages|dead.letters)$'"
                       " AND labels ->> 'consumer' = 'q' GROUP BY 1"))


def found(db, text):
    return db.sql("SELECT message_id, state, place FROM acemq.find_message(%s) ORDER BY 1", (text,))


def test_only_a_dead_letter_makes_a_key_loud(db):
    start(db, "1a", "2a", "3a", "4a", code=THREE_WAYS_TO_FAIL, returns="acemq.ack", max_attempts=2, retry_delay="1 day")
    send(db, "2a 3a 2b 3b 5a")
    await_held(db, "", "2a 3a 2b 3b")
    await_consumer(db, state="consuming", problem=None)
    await_clean_doctor(db)
    assert metrics(db) == {"acemq.held.keys": 0, "acemq.held.messages": 4}

    send(db, "1a 1b")
    await_held(db, "1a", "2a 3a 2b 3b 1b")
    problem = await_consumer(db, state="consuming")["problem"]
    assert problem.startswith(f'dead letter {row_id(db, "1a")} holds the key "1": ') and "card declined" in problem
    assert findings(db) == {"held keys": f'1 with a held key: consumer "q": {problem}',
                            "dead letters": '1 with dead or parked messages: consumer "q" has 1 in acemq.dead_letters'}
    assert metrics(db) == {"acemq.held.keys": 1, "acemq.held.messages": 5, "acemq.dead.letters": 1}

    assert found(db, "1") == [("1a", "dead_lettered", "consumer q"), ("1b", "held", "consumer q")]
    assert found(db, "2b") == found(db, "of 2b") == [("2b", "held", "consumer q")]
    assert found(db, "of 1a") == found(db, "1a") == [("1a", "dead_lettered", "consumer q")]
    assert "due at" in db.value("SELECT detail FROM acemq.find_message('3a')")

    send(db, "4a")
    await_held(db, "1a 4a", "2a 3a 2b 3b 1b")
    assert consumer(db)["problem"].startswith("2 dead letters hold their keys, such as dead letter")
    fix(db)
    db.sql(*statements(db, "held keys"))
    await_handled(db, "1a 1b 4a 5a")
    await_clean_doctor(db)


def test_the_age_is_that_of_the_oldest_held_message(db):
    def age():
        return db.value("SELECT value FROM acemq.metrics WHERE name = 'acemq.held.oldest.age'"
                        " AND labels ->> 'consumer' = 'q'")

    start(db, "1a")
    send(db, "1a")
    await_held(db, "1a", "")
    assert age() == 0
    send(db, "1b 1c")
    await_held(db, "1a", "1b 1c")
    for message_id, hours in ("1a", 3), ("1b", 2), ("1c", 1):
        db.sql("UPDATE acemq.dead_letter SET received_at = now() - %s * interval '1 h' WHERE message_id = %s",
               (hours, message_id))
    assert 2 * 3600 <= age() < 2 * 3600 + 600
    fix(db)
    retry_all(db)
    await_held(db, "", "")
    assert age() == 0


@pytest.mark.long_only
def test_the_hint_does_not_end_a_pause_and_a_lock_does_not_hide_the_consumer(db):
    start(db, "1a")
    send(db, "1a 1b")
    await_held(db, "1a", "1b")
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    locker = db.connect()
    fetch(locker, "LOCK acemq.dead_letter")
    assert consumer(db)["state"] == "paused"
    locker.close()

    assert "consumer_resume" not in hint(db, "held keys")
    db.sql(*statements(db, "held keys"))
    await_held(db, "", "1a 1b")
    assert consumer(db)["state"] == "paused" and "held keys" not in findings(db)


def test_the_message_of_a_stop_and_a_dead_letter_that_holds_nothing_are_found(db):
    start(db, "1a", on_error="stop", dead_letters="table")
    send(db, "1a")
    await_consumer(db, state="stopped")
    assert found(db, "1a") == [("1a", "stopped", "consumer q")]
    assert found(db, "a") == [] and "held keys" not in findings(db)

    call(db, "consumer_skip", "q")
    await_held(db, "1a", "")
    assert found(db, "1a") == found(db, "1") == [("1a", "dead_lettered", "consumer q")]
    assert db.sql("SELECT ordering_key, held FROM acemq.dead_letters") == [(None, None)]
    assert "held keys" not in findings(db)


@pytest.mark.long_only
def test_a_long_key_is_found_and_does_not_fill_the_problem(db):
    key = "".join(str(n * 7919) for n in range(2000))
    start(db, "1a")
    publish(db, {"order": key}, message_id="1a")
    await_held(db, "1a", "")
    assert len(consumer(db)["problem"]) < 1000
    assert found(db, key) == [("1a", "dead_lettered", "consumer q")]
