"""acemq.discard() and acemq.resend()."""

import gzip
import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_effects, call, consume, publish, publish_numbers, role
from proxy import Proxy
from replaying import await_depth, dead_letters, discard, numbers, where
from requesting import fails


def through(db, proxy, statement):
    return db.sql(f"SET LOCAL acemq.url = %s; {statement}", (db.vhost.url(port=proxy.port),))


def numbers_once_back(db, wanted):
    """The numbers in q.dlq, once the broker has requeued what an ended call held."""
    def all_back():
        found = numbers(db, "q.dlq")
        return set(wanted) <= set(found) and found

    return await_until(all_back, WAIT, "the messages that were not selected are back", 0.1)


@pytest.mark.long_only
def test_discard_removes_returns_and_logs_what_is_selected(db):
    dead_letters(db, 1300)
    assert discard(db, ids=["m7", "nowhere", "m3", "m7"], dry_run=True) == [3, 7]
    assert discard(db, ids=["nowhere"]) == discard(db, ids=["*"]) == discard(db, error_like="%") == []
    mark = db.cluster.log_mark()
    with role(db, "operator") as operator:
        db.sql(f"SET ROLE {operator}")
        assert discard(db, ids=["m7", "m3"]) == [3, 7]
    log = db.cluster.log_since(mark)
    assert f'role "{operator}" (session user "postgres") discards 2 messages of queue "q.dlq"' in log
    assert 'Message ids: "m3", "m7".' in log

    assert discard(db, ids=["m1", "m2"], filter=where(db, "mod(n, 2) = 0")) == [2]
    assert discard(db, filter="chosen", max_messages=3) == [4, 6, 8]
    assert discard(db, filter="chosen") == list(range(10, 1301, 2))
    assert numbers(db, "q.dlq") == [1, 5, *range(9, 1301, 2)]
    assert len(discard(db, filter=where(db, "true"))) == 648 and db.vhost.count("q.dlq") == 0


@pytest.mark.long_only
def test_bad_calls_remove_nothing(db):
    dead_letters(db, 3)
    db.vhost.declare("quorum.dlq", x_queue_type="quorum")
    for sqlstate, text, options in [
        ("22023", "needs a selection", {}),
        ("22023", "needs a selection", {"max_messages": 3}),
        *(("22004", f'"{name}" must not be null', {"ids": ["m1"], "error_like": "%", name: None})
          for name in ("ids", "error_like", "filter", "max_messages")),
        ("22023", "must not be empty", {"ids": []}),
        ("22004", "nulls", {"ids": ["m1", None]}),
        ("22004", "dry_run", {"ids": ["m1"], "dry_run": None}),
        ("22023", "max_messages", {"ids": ["m1"], "max_messages": 0}),
        ("22023", "returns boolean", {"filter": "now"}),
        ("42704", "does not exist", {"queue": "other.dlq", "ids": ["m1"]}),
        ("42809", "classic", {"queue": "quorum.dlq", "ids": ["m1"]}),
    ]:
        assert text in fails(sqlstate, discard, db, **options)
    for sqlstate, arguments in [("22023", ("q", "m1")), ("22004", ("q.dlq", None)), ("22023", ("q.dlq", "")),
                                ("42809", ("quorum.dlq", "m1")),
                                ("54000", ("q.dlq", "m1", json.dumps("x" * 20_000_000)))]:
        fails(sqlstate, call, db, "resend", *arguments)
    db.vhost.delete("q")
    fails("AQ005", call, db, "resend", "q.dlq", "m2", "{}")
    assert numbers(db, "q.dlq") == [1, 2, 3]


def test_resend_moves_one_message(db):
    dead_letters(db, 700)
    publish_numbers(db, [2], "q.dlq")
    assert [call(db, "resend", "q.dlq", id) for id in ("m2", "m650", "m650")] == [True, True, False]
    assert [(m.properties.message_id, m.body) for m in db.vhost.drain("q")] == [
        ("m2", b'{"n": 2}'), ("m650", b'{"n": 650}')]
    assert numbers(db, "q.dlq") == [n for n in range(1, 701) if n not in (2, 650)] + [2]


def test_a_corrected_payload_is_labelled_as_what_it_is(db):
    consume(db, dead_letters="queue")
    labels = {"application/json; charset=utf-16": "application/json",
              "application/vnd.a+json": "application/vnd.a+json"}
    mark = db.cluster.log_mark()
    for count, (label, new_label) in enumerate(labels.items(), 1):
        publish(db, gzip.compress(b"{broken"), message_id=label, content_type=label, content_encoding="gzip",
                headers={"tenant": "a", "compression": "application/x-gzip"})
        await_depth(db, "q.parked", 1)
        assert call(db, "resend", "q.parked", label, '{"name": "Zoë"}')
        handled = await_effects(db, count)[-1]
        assert (handled["id"], handled["payload"], handled["content_type"]) == (label, {"name": "Zoë"}, new_label)
        assert (handled["attempt"], handled["error"], handled["headers"]["tenant"]) == (1, None, "a")
        assert "content_encoding" not in handled["properties"] and "compression" not in handled["headers"]
        assert db.vhost.count("q.parked") == 0
    log = db.cluster.log_since(mark)
    assert 'resends message "application/vnd.a+json" of queue "q.parked" with a new payload' in log


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("end", ["pg_cancel_backend", "pg_terminate_backend"])
def test_a_discard_that_is_ended_keeps_what_was_not_selected(db, end):
    dead_letters(db, 1000)
    where(db, f"CASE WHEN n = 700 THEN {end}(pg_backend_pid()) ELSE mod(n, 2) = 0 END")
    mark = db.cluster.log_mark()
    with pytest.raises(psycopg2.Error):
        fetch(db.connect(), "SELECT acemq.discard('q.dlq', filter => 'chosen')")
    left = numbers_once_back(db, [*range(1, 500, 2), *range(501, 1001)])
    log = db.cluster.log_since(mark)
    assert "after removing up to 250 messages" in log
    assert all(f'"m{n}"' in log for n in set(range(1, 1001)) - set(left))


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("frame, nth", [("basic.get", 700), ("basic.ack", 100)])
def test_a_discard_that_is_cut_off_keeps_what_was_not_selected(db, frame, nth):
    dead_letters(db, 1000)
    where(db, "mod(n, 2) = 0")
    with Proxy(db.vhost.broker.port) as proxy:
        proxy.rule("to_broker", frame, nth)
        fails("AQ004", through, db, proxy, "SELECT acemq.discard('q.dlq', filter => 'chosen')")
    numbers_once_back(db, [*range(1, 500, 2), *range(501, 1001)])
    discard(db, filter="chosen")
    assert numbers(db, "q.dlq") == list(range(1, 1001, 2))


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("direction, frame, copies", [("to_broker", "basic.publish", 0), ("to_worker", "basic.ack", 1),
                                                      ("to_broker", "basic.ack", 1)])
def test_a_resend_that_is_cut_off_keeps_the_original(db, direction, frame, copies):
    dead_letters(db, 50)
    with Proxy(db.vhost.broker.port) as proxy:
        proxy.rule(direction, frame)
        fails("AQ004", through, db, proxy, "SELECT acemq.resend('q.dlq', 'm20', '{\"n\": 0}')")
    assert numbers_once_back(db, range(1, 51)) == list(range(1, 51))
    assert numbers(db, "q") == [0] * copies


def end_while_waiting(db, direction, frame, nth, statement, end):
    """Run the statement until the proxy swallows that frame and all after it, and then call end(pid)."""
    session = db.connect(autocommit=True)
    pid = session.get_backend_pid()
    with Proxy(db.vhost.broker.port) as proxy, ThreadPoolExecutor() as pool:
        rule = proxy.rule(direction, frame, nth, action="swallow")
        running = pool.submit(fetch, session, f"SET LOCAL acemq.url = %s; {statement}",
                              (db.vhost.url(port=proxy.port),))
        rule.wait(WAIT)
        end(pid)
        assert isinstance(running.exception(WAIT), psycopg2.Error)


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("end", ["pg_cancel_backend", "pg_terminate_backend"])
def test_a_resend_that_is_ended_before_the_confirm_keeps_the_original(db, end):
    dead_letters(db, 50)
    end_while_waiting(db, "to_worker", "basic.ack", 1, "SELECT acemq.resend('q.dlq', 'm20')",
                      lambda pid: db.sql(f"SELECT {end}(%s)", (pid,)))
    assert numbers_once_back(db, range(1, 51)) == list(range(1, 51))


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("frame, statement, selected", [
    (("to_worker", "basic.ack", 1), "SELECT acemq.resend('q.dlq', 'm20')", []),
    (("to_broker", "basic.ack", 2), "SELECT acemq.discard('q.dlq', '{m20, m30}')", [20])], ids=["resend", "discard"])
def test_a_call_whose_process_is_killed_keeps_what_was_not_selected(db, frame, statement, selected):
    dead_letters(db, 50)
    mark = db.cluster.log_mark()
    end_while_waiting(db, *frame, statement, lambda pid: os.kill(pid, signal.SIGKILL))
    await_until(lambda: "ready to accept connections" in db.cluster.log_since(mark), WAIT, "the server has recovered")
    db.close()
    numbers_once_back(db, set(range(1, 51)) - set(selected))
