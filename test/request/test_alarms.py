"""A broker with a memory alarm does not notice that a publisher has closed its connection."""

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, call, publish
from requesting import ask, fails, reply_queues, server


@pytest.mark.parametrize("statement_timeout, timeout, sqlstate", [("0", "200 ms", "AQ007"), ("200", "60 s", "57014")])
def test_failed_requests_leave_no_pile_of_connections(db, broker, statement_timeout, timeout, sqlstate):
    session = db.connect(autocommit=True)
    with server(db):
        assert ask(session) == 1
    with broker.memory_alarm():
        fails("AQ007", ask, session, timeout="2 s")
        fetch(session, f"SET statement_timeout = {statement_timeout}")
        for _ in range(9):
            fails(sqlstate, ask, session, timeout=timeout)
        fetch(session, "RESET statement_timeout")
        assert reply_queues(db) == 1
        assert fetch(session, "SELECT messages FROM acemq.queue_info('q')") == [(0,)]
    await_until(lambda: reply_queues(db) == 0, WAIT)
    with server(db):
        assert ask(session, 2) == 2


def test_a_blocked_replay_lets_go_of_its_messages_when_the_alarm_ends(db, broker):
    db.vhost.declare("q")
    db.vhost.declare("q.dlq")
    publish(db, 1, "q.dlq")
    call(db, "queue_info", "q")
    with broker.memory_alarm():
        for timeout in ("2s", "300ms"):
            fails("57014", db.sql, f"SET statement_timeout = '{timeout}'; SELECT acemq.replay('q.dlq')")
    await_until(lambda: db.vhost.count("q.dlq") == 1, WAIT)
    assert db.value("SELECT moved FROM acemq.replay('q.dlq')") == 1
