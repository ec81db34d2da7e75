"""acemq.request() and acemq.request_bytes() against pika servers and SQL responders."""

import concurrent.futures
import time

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_effects, call, consume, publish, role
from requesting import ask, fails, reply, reply_queues, server


@pytest.fixture
def session(db):
    return db.connect(autocommit=True)


@pytest.mark.quick
def test_rr_001_a_plain_server_answers(db, session):
    with server(db, lambda channel, request, _: reply(channel, request, b'{"price": 42}')) as seen:
        assert fetch(session, """SELECT acemq.request('', 'q', '{}', type => 'quote', headers => '{"tenant": 7}')""") \
            == [({"price": 42},)]
    (request,) = seen
    assert request.message_id == request.correlation_id == request.exact["x-acemq-correlation"]
    assert request.reply_to == request.exact["acemq-reply-to"]
    assert (request.content_type, request.expiration) == ("application/json", None)
    assert (request.exact["x-acemq-type"], request.exact["tenant"]) == ("quote", 7)
    assert reply_queues(db) == 1
    session.close()
    await_until(lambda: reply_queues(db) == 0, WAIT)


def test_a_reply_is_matched_by_header_or_property_and_others_are_dropped(db, session):
    def answer(channel, request, body):
        ids = [request.message_id, "other"]
        reply(channel, request, b'"stray"', correlation_id="other")
        for _ in range(2):
            reply(channel, request, body, correlation_id=ids[int(body) % 2], content_type="text/plain",
                  headers={"x-acemq-correlation": ids[1 - int(body) % 2]})

    with server(db, answer):
        assert [ask(session, n) for n in range(6)] == list(range(6))


def test_rr_002_a_reply_that_is_not_json(db, session):
    with server(db, lambda channel, request, _: reply(channel, request, b"{\xff", content_type="application/json")):
        assert "request_bytes" in fails("22P02", ask, session)
    assert reply_queues(db) == 1


def test_rr_003_a_timeout_leaves_the_request_in_its_queue(db, session):
    db.vhost.declare("q")
    begun = time.monotonic()
    fails("AQ007", ask, session, "late", timeout="2 s")
    assert time.monotonic() - begun >= 1.99
    assert db.vhost.count("q") == 1
    with server(db) as seen:
        assert ask(session, "next") == "next" and len(seen) == 2
    assert db.sql("SELECT labels ->> 'outcome', value FROM acemq.metrics WHERE name = 'acemq.request.total' "
                  "ORDER BY 1") == [("answered", 1), ("timed_out", 1)]


def test_rr_004_the_responder_failed(db, session):
    with server(db, lambda channel, request, _: reply(channel, request, b"", headers={"acemq-error": "out of stock"})):
        assert "responder failed: out of stock" in fails("AQ008", ask, session)


def test_request_bytes(db):
    with server(db, lambda channel, request, body: reply(channel, request, body, content_type=request.content_type)):
        for body in (b"", bytes(range(256)) * 4000):
            assert db.sql("SELECT body = %s, content_type, payload FROM acemq.request_bytes('', 'q', %s, 'image/png')",
                          (body, body)) == [(True, "image/png", None)]


def test_refusals_and_bad_arguments(db):
    db.vhost.declare("full", x_max_length=0, x_overflow="reject-publish")
    for sqlstate, text, arguments in [
        ("AQ005", "NO_ROUTE", "'', 'nobody', '1'"),
        ("AQ005", "no exchange", "'nowhere', 'k', '1'"),
        ("AQ005", "refused", "'', 'full', '1'"),
        ("22004", "payload", "'', 'q', NULL"),
        ("22001", "routing_key", "'', repeat('k', 256), '1'"),
        ("22023", "timeout", "'', 'q', '1', '-1 s'"),
        ("42939", "x-acemq-id", """'', 'q', '1', headers => '{"x-acemq-id": 1}'"""),
    ]:
        assert text in fails(sqlstate, db.sql, f"SELECT acemq.request({arguments})")


def test_32_sessions_each_get_their_own_answer(db):
    consume(db, "RETURN m.payload;", returns="jsonb", mode="serve", concurrency=2)
    sessions = [db.connect(autocommit=True) for _ in range(32)]
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        answers = list(pool.map(lambda n: [ask(sessions[n], [n, i]) for i in range(5)], range(32)))
    assert answers == [[[n, i] for i in range(5)] for n in range(32)]


@pytest.mark.long_only
def test_a_session_can_ask_again_after_idling_and_after_losing_its_connection(db, session):
    fetch(session, "SET acemq.heartbeat = '1s'")
    with server(db) as seen:
        assert ask(session, 1) == 1
        time.sleep(3.5)  # the idle time is the subject
        assert ask(session, 2) == 2
    assert seen[0].reply_to == seen[1].reply_to
    db.vhost.broker.close_connections()
    with server(db):
        assert ask(session, 3) == 3


def test_a_renewed_password_file_makes_a_new_connection(db, session):
    with server(db) as seen:
        for _ in range(2):
            fetch(session, "SET acemq.password_file = %s", (db.cluster.secret_file("token", db.vhost.broker.password),))
            ask(session)
    assert seen[0].reply_to != seen[1].reply_to


def test_a_responder_that_needs_the_callers_lock(db):
    db.sql("CREATE TABLE stock AS SELECT 0 AS taken")
    consume(db, "UPDATE stock SET taken = taken + 1; RETURN to_jsonb(taken) FROM stock;", returns="jsonb", mode="serve")
    session = db.connect()
    ask(session)
    fetch(session, "SELECT FROM stock FOR UPDATE")
    assert "lock" in fails("AQ007", ask, session, timeout="1 s")
    session.rollback()
    assert ask(session) == 3, "the rollback has not recalled the second request"


def test_a_handler_can_ask(db):
    with server(db, queue="prices") as seen:
        consume(db, "UPDATE effects SET payload = acemq.request('', 'prices', '5');")
        publish(db, {}, message_id="cause", correlation_id="conversation")
        assert await_effects(db, 1)[0]["payload"] == 5
    assert (seen[0].exact["x-acemq-causation"], seen[0].correlation_id) == ("cause", seen[0].message_id)


def test_privileges_and_hidden_credentials(db):
    with server(db), role(db, "requester") as requester, role(db, "operator") as operator:
        session = db.connect(autocommit=True)
        fetch(session, f"SET ROLE {operator}")
        fails("42501", ask, session)
        fetch(session, f"SET ROLE {requester}")
        assert ask(session, 7) == 7
        for function in ("queue_info", "peek", "replay"):
            fails("42501", fetch, session, f"SELECT acemq.{function}('q.dlq')")

        mark = db.cluster.log_mark()
        secret = db.cluster.secret_file("wrong-password", "hunter2\n")
        fetch(session, f"RESET ROLE; SET acemq.password_file = '{secret}'; SET ROLE {requester}")
        error = fails("AQ004", ask, session)
        assert "server log" in error and "127.0.0.1" not in error
        log = db.cluster.log_since(mark)
        assert "ACCESS_REFUSED" in log and "hunter2" not in log


def test_a_fenced_copy_does_not_use_the_broker(db):
    db.vhost.declare("q.dlq")
    db.sql("INSERT INTO acemq.identity (system_identifier, database, paused) VALUES (1, 1, false)")
    fails("AQ003", call, db, "request", "", "q.dlq", "1")
    for function in ("queue_info", "peek", "replay"):
        fails("AQ003", call, db, function, "q.dlq")
    call(db, "relay_resume")
    assert call(db, "queue_info", "q.dlq") == "(0,0)"
