"""A handler that postpones a message until a later one of its key arrives waits for ever, so the doctor says so."""

import pytest

from checks import await_until
from consuming import await_consumer
from doctor import await_clean_doctor, await_finding, findings, hint
from held_orders import await_handled, await_held, fix, row_id, send, start

pytestmark = pytest.mark.both_installs

CODE = """IF m.id IN (TABLE public.declined) THEN
              RETURN CASE m.id WHEN '3a' THEN acemq.retry('busy') ELSE acemq.postpone('1 h') END;
          END IF;
          RETURN acemq.accept();"""


def let_pass(db, time):
    db.sql("UPDATE acemq.dead_letter SET received_at = received_at - t, postponed_since = postponed_since - t,"
           " postponed_at = postponed_at - t FROM CAST(%s AS interval) t", (time,))


def try_again(db, messages):
    for message in messages.split():
        row = row_id(db, message)
        db.sql("SELECT acemq.dead_letter_retry(%s)", (row,))
        await_until(lambda row=row: db.sql("SELECT FROM acemq.held_messages WHERE id = %s AND due_at > now()", (row,)))


def test_five_minutes_of_postponements_are_reported_if_messages_wait_behind_them(db):
    """Nothing waits behind 2a, 3a fails, and 4a has been postponed only once."""
    start(db, "1a", "2a", "3a", "4a", code=CODE, returns="acemq.ack", max_attempts=9, retry_delay="1 h")
    send(db, "1a 2a 3a 4a 1b 3b 4b")
    await_held(db, "", "1a 2a 3a 4a 1b 3b 4b")
    let_pass(db, "3 min")
    try_again(db, "1a 2a 3a")
    assert "postponed keys" not in findings(db)

    let_pass(db, "2 min")
    try_again(db, "1a 2a 3a")
    assert await_finding(db, "postponed keys") == (
        '1 postponed for over five minutes: '
        f'consumer "q" keeps postponing message {row_id(db, "1a")} with the key "1"')
    assert '"ordered_by": "none"' in hint(db, "postponed keys")
    await_consumer(db, state="consuming", problem=None)

    fix(db)
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages WHERE due_at IS NOT NULL")
    await_handled(db, "1a 1b 2a 3a 3b 4a 4b")
    await_clean_doctor(db)


@pytest.mark.long_only
def test_the_time_behind_a_dead_letter_does_not_count(db):
    start(db, "3a", "3b", code=CODE, returns="acemq.ack", max_attempts=1)
    send(db, "3a 3b 3c")
    await_held(db, "3a", "3b 3c")
    let_pass(db, "25 h")
    db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    await_until(lambda: db.sql("SELECT FROM acemq.held_messages WHERE due_at > now()"))
    try_again(db, "3b")
    assert "postponed keys" not in findings(db)
