"""acemq.queue_info(), acemq.peek() and acemq.replay()."""

import re
import struct

import pika
import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from consuming import (WAIT, await_consumer, await_effects, call, consume, handler, publish, publish_all,
                       publish_numbers, role)
from proxy import Proxy
from replaying import await_depth, dead_letters, numbers, replay, where
from requesting import fails


@pytest.mark.quick
def test_peek_leaves_the_messages_in_place(db):
    dead_letters(db, 100)
    assert db.sql("SELECT id, queue FROM acemq.peek('q.dlq')") == [(f"m{n}", "q.dlq") for n in range(1, 11)]
    for _ in range(25):
        assert numbers(db, "q.dlq") == list(range(1, 101))
    assert numbers(db, "q") == []
    assert db.sql("SELECT * FROM acemq.queue_info('q.dlq')") == [(100, 0)]
    with db.vhost.collect("q"):
        await_until(lambda: call(db, "queue_info", "q") == "(0,1)", WAIT)
    assert [m.properties.message_id for m in db.vhost.drain("q.dlq")] == [f"m{n}" for n in range(1, 101)]


def test_a_classic_queue_is_recognized_whatever_its_arguments(db):
    dead_letters(db, 1, x_message_ttl=600000, x_max_length=10, x_dead_letter_exchange="", x_max_priority=3,
                 x_dead_letter_routing_key="q", x_single_active_consumer=True, x_queue_type="classic")
    assert numbers(db, "q.dlq") == [1]


@pytest.mark.long_only
def test_a_quorum_queue_is_only_read_to_be_emptied(db):
    dead_letters(db, 1200, x_queue_type="quorum", x_delivery_limit=0, x_max_length=5000)
    fails("42809", numbers, db, "q.dlq")
    for options in ({"dry_run": True}, {"error_like": "%"}, {"filter": where(db, "true")}):
        fails("42809", replay, db, **options)
    assert replay(db, max_messages=7) == (7, 0, "limit")
    assert replay(db) == (1193, 0, "drained")
    assert numbers(db, "q") == list(range(1, 1201)) and db.vhost.count("q.dlq") == 0
    assert "x-delivery-count" not in db.vhost.get("q").headers


@pytest.mark.long_only
@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_the_requests_of_sagas_stay_among_many(db, kind):
    db.vhost.declare("q")
    db.vhost.declare("q.dlq", x_queue_type=kind)
    # In turn, the queue of a saga as a property, that as a header, and two queues with similar names.
    senders = [{"reply_to": "acemq.saga.s"}, {"headers": {"acemq-reply-to": "acemq.saga.s"}},
               {"reply_to": "acemq.saga"}, {"reply_to": "my.acemq.saga.s"}]
    publish_all(db, [({"n": n}, senders[n % 4]) for n in range(2400)], "q.dlq")
    await_depth(db, "q.dlq", 2400)
    for moved in (1200, 0):
        assert replay(db) == (moved, 1200, "drained")
        await_depth(db, "q.dlq", 1200)
    assert numbers(db, "q") == [n for n in range(2400) if n % 4 > 1]


@pytest.mark.long_only
@pytest.mark.parametrize("count", [24, 3600])
def test_replay_001_what_the_filter_declines_is_ready_on_return(db, count):
    dead_letters(db, count)
    result = (count // 3, count // 3 * 2, "drained")
    assert replay(db, filter=where(db, "nullif(mod(n, 3), 1) = 0"), dry_run=True) == result
    with db.vhost.channel() as observer:
        assert replay(db, filter="chosen") == result
        assert observer.queue_declare("q.dlq", passive=True).method.message_count == result[1]
    assert numbers(db, "q") == list(range(3, count + 1, 3))
    assert numbers(db, "q.dlq") == [n for n in range(1, count + 1) if n % 3]
    assert db.sql("SELECT labels ->> 'outcome', value FROM acemq.metrics WHERE name = 'acemq.replay.total' "
                  "ORDER BY 1") == [("moved", result[0]), ("skipped", result[1])]


@pytest.mark.quick
def test_replay_002_only_the_stamps_change(db):
    dead_letters(db, 0)
    kept = {"x-acemq-id": "r1", "x-acemq-first-seen": 1700000000000, "x-acemq-origin": "orders@host-7",
            "x-acemq-type": "order.placed", "x-acemq-version": 2, "x-acemq-correlation": "c", "x-acemq-new": [1, True],
            "tenant": b"\xff"}
    failure = {"x-acemq-attempt": 3, "x-acemq-error": "boom"}
    for restart, expected in ((True, {"x-acemq-attempt": 1}), (False, failure)):
        publish(db, b"\0body", "q.dlq", message_id="r1", content_type="a/b", app_id="shop", expiration="600000",
                headers={**kept, **failure, "acemq-replay-count": 1, "CC": ["elsewhere"]})
        assert replay(db, restart=restart) == (1, 0, "drained")
        copy = db.vhost.get("q")
        assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", copy.headers.pop("acemq-replayed-at"))
        assert copy.headers == {**kept, **expected, "acemq-replay-count": 2, "acemq-replayed-from": "q.dlq"}
        assert (copy.body, copy.properties.message_id, copy.properties.content_type) == (b"\0body", "r1", "a/b")
        assert (copy.properties.app_id, copy.properties.expiration, copy.properties.delivery_mode) == ("shop", None, 2)
        assert db.vhost.count("q.dlq") == 0


def publish_encoded_headers(db, headers):
    properties = pika.BasicProperties()
    properties.encode = lambda: [struct.pack(">HI", properties.FLAG_HEADERS, len(headers)), headers]
    with db.vhost.channel() as channel:
        channel.confirm_delivery()
        channel.basic_publish("", "q.dlq", b"x", properties)


def test_every_header_kind_has_a_json_form(db):
    dead_letters(db, 0)
    kinds = {"b": (b"\xff", -1), "B": (b"\xff", 255), "s": (b"\xff\xfe", -2), "u": (b"\xff\xfe", 65534),
             "I": (b"\xff" * 4, -1), "i": (b"\xff" * 4, 2 ** 32 - 1), "l": (b"\xff" * 8, -1), "t": (b"\1", True),
             "f": (struct.pack(">f", 0.1), 0.1), "d": (struct.pack(">d", 2.5), 2.5), "V": (b"", None),
             "D": (struct.pack(">Bi", 2, -1999), -19.99), "T": (struct.pack(">Q", 1700000000), 1700000000),
             "x": (b"\0\0\0\2ok", "ok"), "S": (b"\0\0\0\2\0\xff", "\\x00ff"), "A": (b"\0\0\0\1V", [None]),
             "F": (b"\0\0\0\3\1kV", {"k": None})}
    publish_encoded_headers(db, b"".join(b"\1" + kind.encode() * 2 + value for kind, (value, _) in kinds.items()))
    assert db.value("SELECT headers FROM acemq.peek('q.dlq')") == {kind: form for kind, (_, form) in kinds.items()}


@pytest.mark.long_only
def test_unreadable_headers_and_large_bodies_are_moved_whole(db):
    dead_letters(db, 0)
    deep = []
    for _ in range(120):
        deep = [deep]
    bodies = [bytes([n]) * 500_000 for n in range(80)]
    publish_all(db, [(body, {"headers": {"deep": deep}}) for body in bodies], "q.dlq")
    assert replay(db) == (80, 0, "drained")
    copies = db.vhost.drain("q")
    assert [copy.body for copy in copies] == bodies and copies[0].headers["deep"] == deep


@pytest.mark.long_only
def test_limit_deadline_and_progress(db):
    dead_letters(db, 200)
    assert replay(db, filter=where(db, "n > 5"), max_messages=3) == (3, 5, "limit")
    session = db.connect(autocommit=True)
    where(db, "pg_sleep(0.1) IS NOT NULL")
    ((moved, _, reason),) = fetch(
        session, "SELECT * FROM acemq.replay('q.dlq', filter => 'chosen', deadline => '5.1 s')")
    assert 0 < moved <= 52 and reason == "deadline"
    assert "so far" in session.notices[0]
    assert fetch(session, "SELECT count(*) FROM acemq.peek('q.dlq', 200)") == [(197 - moved,)]
    assert sorted(numbers(db, "q") + numbers(db, "q.dlq")) == list(range(1, 201))


def test_bad_calls_and_loops_move_nothing(db):
    dead_letters(db, 3)
    for sqlstate, text, options in [
        ("22023", "into itself", {"routing_key": "q.dlq"}),
        ("22023", "into itself", {"exchange": "acemq.dlx"}),
        ("22023", "needs a destination", {"queue": "q"}),
        ("22023", "max_messages", {"max_messages": 0}),
        ("22023", "returns boolean", {"filter": "now"}),
        *(("22004", name, {name: None}) for name in ("error_like", "filter", "max_messages", "deadline", "dry_run")),
        ("22001", "exchange", {"exchange": "e" * 256}),
        ("42704", "does not exist", {"queue": "other.dlq"}),
        ("AQ005", "NO_ROUTE", {"routing_key": "nobody"}),
        ("AQ005", "no exchange", {"exchange": "nowhere"}),
    ]:
        assert text in fails(sqlstate, replay, db, **options)
        assert numbers(db, "q.dlq") == [1, 2, 3]
    for function in ("queue_info", "peek"):
        fails("42704", call, db, function, "other")

    db.vhost.declare("q.dlq", exchange="round")
    assert replay(db, exchange="round") == (3, 0, "drained"), "a loop through a binding ends after one pass"


def test_a_stream_is_never_the_default_destination(db):
    dead_letters(db, 0)
    call(db, "declare_stream", "declared")
    call(db, "consumer_create", "reader", "read", handler(db), stream_offset="first")
    for stream in ("declared", "read"):
        publish(db, {}, db.vhost.declare(f"{stream}.dlq"))
        assert "stream" in fails("22023", replay, db, f"{stream}.dlq")
        assert replay(db, f"{stream}.dlq", routing_key="q") == (1, 0, "drained")


def test_only_routed_messages_leave_the_queue(db):
    """They have no id and the same body: only a header tells them apart."""
    dead_letters(db, 0)
    with db.vhost.channel() as channel:
        channel.queue_bind("q", "amq.headers", arguments={"go": "yes"})
    publish_all(db, [(b"same", {"headers": {"go": go}}) for go in ("yes", "no") * 10], "q.dlq")
    assert "after moving 10" in fails("AQ005", replay, db, exchange="amq.headers")
    for queue, go in (("q", "yes"), ("q.dlq", "no")):
        assert [message.headers["go"] for message in db.vhost.drain(queue)] == [go] * 10


def test_the_filter_runs_as_the_caller_and_may_use_the_broker(db):
    dead_letters(db, 50)
    with role(db, "operator") as operator:
        where(db, f"current_user = '{operator}' AND (acemq.queue_info('q')).messages = 0")
        db.sql(f"REVOKE ALL ON FUNCTION chosen FROM PUBLIC; SET ROLE {operator}")
        fails("42501", replay, db, filter="chosen")
        db.sql(f"RESET ROLE; GRANT ALL ON FUNCTION chosen TO PUBLIC; SET ROLE {operator}")
        assert replay(db, filter="chosen") == (50, 0, "drained")


@pytest.mark.long_only
@pytest.mark.parametrize("end", ["1 / (n - 700) = 0", "pg_terminate_backend(pg_backend_pid())"])
def test_a_replay_that_ends_in_its_filter_says_how_far_it_came(db, end):
    dead_letters(db, 1000)
    where(db, f"CASE WHEN n = 700 THEN {end} ELSE true END")
    mark = db.cluster.log_mark()
    with pytest.raises(psycopg2.Error):
        fetch(db.connect(), "SELECT acemq.replay('q.dlq', filter => 'chosen')")
    assert "after moving 500 and skipping 0" in db.cluster.log_since(mark)
    await_depth(db, "q.dlq", 500)
    assert numbers(db, "q") + numbers(db, "q.dlq") == list(range(1, 1001))


@pytest.mark.long_only
@pytest.mark.parametrize("frame, nth", [("basic.publish", 700), ("basic.ack", 2)])
def test_a_replay_that_is_cut_off_loses_nothing(db, frame, nth):
    dead_letters(db, 1200)
    with Proxy(db.vhost.broker.port) as proxy:
        proxy.rule("to_broker", frame, nth)
        fails("AQ004", db.sql, "SET LOCAL acemq.url = %s; SELECT acemq.replay('q.dlq')",
              (db.vhost.url(port=proxy.port),))
    await_depth(db, "q.dlq", 700)
    assert replay(db) == (700, 0, "drained")
    arrived = numbers(db, "q")
    assert set(arrived) == set(range(1, 1201)) and len(arrived) <= 1700


def test_a_replayed_message_is_tried_afresh_whatever_set_it_aside(db):
    consume(db, """CASE m.id WHEN 'm1' THEN RAISE 'broken'; WHEN 'm2' THEN RAISE SQLSTATE 'AQ100';
                   ELSE PERFORM pg_terminate_backend(pg_backend_pid()); END CASE;""", dead_letters="queue")
    publish_numbers(db, [1, 2, 3])
    await_depth(db, "q.parked", 1)
    await_depth(db, "q.dlq", 2)
    handler(db, name="handle_q")
    assert replay(db, error_like="%broken%") == (1, 1, "drained")
    assert replay(db) == replay(db, "q.parked") == (1, 0, "drained")
    assert [(m["id"], m["attempt"], m["error"]) for m in await_effects(db, 3)] == [
        (f"m{n}", 1, None) for n in (1, 2, 3)]


def test_a_replay_into_a_failing_handler_makes_one_pass(db):
    consume(db, "RAISE 'still broken';", dead_letters="queue")
    db.vhost.declare("q", exchange="orders", binding="placed")
    publish_all(db, [({"n": n}, {}) for n in range(100)], "placed", "orders")
    await_depth(db, "q.dlq", 100)
    assert replay(db, exchange="orders", filter=where(db, "pg_sleep(0.002) IS NOT NULL AND n < 50")) \
        == (50, 50, "drained")
    await_depth(db, "q.dlq", 100)
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    await_until(lambda: call(db, "queue_info", "q") == "(0,0)", WAIT)
    assert replay(db, filter="chosen") == (50, 50, "drained")
    assert call(db, "queue_info", "q.dlq") == "(50,0)"
