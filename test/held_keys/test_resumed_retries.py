"""After a fix, consumer_resume ends the delays of a consumer's retries."""

import pytest

from consuming import call
from held_orders import CODE, await_handled, fix, send, start
from receiving import eventually

pytestmark = pytest.mark.both_installs

WAITING = """SELECT message_id FROM acemq.held_messages WHERE due_at > now() + '30 min'
             UNION ALL SELECT message_id FROM acemq.outbox_pending WHERE not_before > now() + '30 min' ORDER BY 1"""


def waiting(db):
    return [name for (name,) in db.sql(WAITING)]


@pytest.mark.parametrize("ordered_by", ["payload:order", "none"])
def test_retries_come_at_once_and_postponements_and_timers_do_not(db, ordered_by):
    code = f"IF m.id = '2a' THEN RETURN acemq.postpone('1 day'); END IF; {CODE} RETURN NULL;"
    start(db, "1a", "3a", code=code, returns="acemq.ack", ordered_by=ordered_by, max_attempts=3,
          retry_delay="1 h", retry_backoff=1)
    db.vhost.declare("other")
    call(db, "consumer_define", "other", "other", "handle", '{"max_attempts": 3, "retry_delay": "1 h"}')
    db.sql("""SELECT acemq.outbox_add('', 'q', '1', message_id => 'timer', not_before => now() + '1 h'),
                     acemq.outbox_add_raw('', 'q', '1', '{"message_id": "raw"}', not_before => now() + '1 h')""")
    send(db, "1a 2a")
    send(db, "3a", "other")
    eventually(lambda: len(waiting(db)) == 5)
    fix(db)
    call(db, "consumer_resume", "q")
    assert "1a" not in waiting(db) and len(waiting(db)) == 4
    await_handled(db, "1a")
    assert db.sql("SELECT attempt FROM effects") == [(2,)]
