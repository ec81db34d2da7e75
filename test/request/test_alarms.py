"""A broker with an alarm does not notice that a publisher has closed its connection."""

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, call, publish
from replaying import dead_letters, discard, numbers, replay
from requesting import ask, disk_alarm, fails, reply_queues, server


@pytest.mark.long_only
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


@pytest.mark.long_only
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


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("statement", ["resend('q.dlq', 'm20')", "replay('q.dlq')"])
def test_a_call_that_fails_during_an_alarm_hides_no_message_from_the_next(db, broker, statement):
    dead_letters(db, 50)
    with disk_alarm(broker):
        assert "blocked" in fails("AQ004", db.sql, f"SET LOCAL acemq.confirm_timeout = '1 s'; SELECT acemq.{statement}")
        assert discard(db, ids=["m10"]) == [10]
        other = db.connect(autocommit=True)
        assert fetch(other, "SELECT id FROM acemq.discard('q.dlq', '{m11}')") == [("m11",)] and other.notices == []
    assert numbers(db, "q.dlq") == [n for n in range(1, 51) if n not in (10, 11)]


def test_a_replay_makes_do_with_one_connection(db, broker):
    db.sql("SELECT acemq.relay_pause()")
    dead_letters(db, 50)
    call(db, "queue_info", "q")
    broker.eval(f'''ok = rabbit_vhost_limit:set(<<"{db.vhost.name}">>, [{{<<"max-connections">>, 0}}], <<"test">>)''')
    assert replay(db) == (50, 0, "drained")
    assert numbers(db, "q") == list(range(1, 51))
