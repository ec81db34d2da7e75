"""What a consumer reports although its messages flow, and what it does not report."""

import contextlib
import json

import pytest

from cluster import fetch
from consuming import await_consumer, call, consume, consumer, handler, publish, publish_all, publish_numbers
from doctor import await_clean_doctor, await_finding, findings
from receiving import eventually

pytestmark = pytest.mark.both_installs


def metric(db, name):
    """Its values by queue."""
    return dict(db.sql("SELECT labels ->> 'queue', sum(value) FROM acemq.metrics WHERE name = %s GROUP BY 1", (name,)))


@pytest.mark.long_only
def test_one_blocked_message_is_reported_while_others_flow(db):
    """It is repeated after each timeout, or its handler catches the timeout and waits on."""
    db.sql("CREATE TABLE account AS SELECT generate_series(0, 2) AS id")
    update = "UPDATE account SET id = id WHERE id = (m.payload ->> 'n')::int;"
    consume(db, update, "repeated", timeout="1 s", on_error="dead_letter", ordered_by="payload:n")
    consume(db, f"BEGIN {update} EXCEPTION WHEN query_canceled THEN {update} END;", "endless",
            timeout="1 s", concurrency=2)
    mark = db.cluster.log_mark()

    with db.connect() as session, db.vhost.channel() as channel:
        fetch(session, "UPDATE account SET id = id WHERE id = 0")
        expected = ("no progress for more than 11 s with one of its messages; "
                    f"its handler is blocked by process {session.get_backend_pid()}")

        def is_reported(n=1):
            for queue in ("repeated", "endless"):
                channel.basic_publish("", queue, json.dumps({"n": n}))
            db.sql("SELECT pg_sleep(0.3)")
            return db.value("SELECT count(*) FROM acemq.consumers WHERE starts_with(problem, %s)", (expected,)) == 2

        is_reported(n=0)
        eventually(is_reported, lambda: db.sql("SELECT name, problem, acked FROM acemq.consumers"))
        assert "blocked by process" in findings(db)["consumers"]
    await_clean_doctor(db)
    eventually(lambda: db.cluster.log_since(mark).count("works again") == 2)
    assert db.cluster.log_since(mark).count("has made no progress") == 2


@pytest.mark.long_only
def test_messages_that_wait_behind_slow_ones_are_no_problem(db):
    consume(db, "PERFORM pg_sleep(0.5);", timeout="2 s", ordered_by="routing_key")
    publish_numbers(db, range(32))
    eventually(lambda: (row := consumer(db))["problem"] or row["acked"] == 32)
    assert consumer(db)["problem"] is None


@pytest.mark.long_only
def test_a_misspelt_ordering_key_is_counted_and_reported(db):
    def send(count, **headers):
        before = consumer(db)["acked"]
        publish_all(db, [({}, {"headers": headers})] * count)
        return await_consumer(db, acked=before + count)["problem"]

    consume(db, ordered_by="header:tennant")
    assert send(9, tenant="a") is None
    send(1, tenant="a")
    await_finding(db, "consumers", "no recent message has had the key that ordered_by names")

    call(db, "consumer_alter", "q", ordered_by="header:tenant")
    await_consumer(db, state="consuming", problem=None)
    assert send(1, tenant="a") is None and send(99) is None
    send(1)
    await_finding(db, "consumers", "no recent message")
    assert send(1, tenant="a") is None
    assert metric(db, "acemq.consume.unordered.total") == {"q": 110}


@pytest.mark.long_only
def test_refused_requests_are_told_from_failures(db):
    code = """IF m.payload = '"declined"' THEN RAISE 'card declined'; END IF;
              IF m.payload = '"own code"' THEN RAISE SQLSTATE 'CD001'; END IF;
              PERFORM FROM missing_table;"""
    db.vhost.declare("replies")
    for name, mode, place in (("rows", "serve", "table"), ("queued", "serve", "queue"), ("plain", "handle", "table")):
        function = handler(db, code, name, "jsonb" if mode == "serve" else "void")
        options = json.dumps({"mode": mode, "dead_letters": place})
        call(db, "consumer_define", name, db.vhost.declare(name), function, options)
    for name in ("rows", "queued"):
        publish_all(db, [(body, {"reply_to": "replies"}) for body in ["declined"] * 11 + ["own code"]], name)
        assert await_consumer(db, name, answered=12)["problem"] is None
    publish(db, "bug", "rows", reply_to="replies")
    publish(db, "declined", "rows")  # nobody can be told
    publish(db, "declined", "plain", reply_to="replies")

    eventually(lambda: metric(db, "acemq.messages.dead.lettered.total") == {"rows": 14, "queued": 12, "plain": 1})
    assert metric(db, "acemq.dead.letters") == {"rows": 14, "plain": 1}
    assert metric(db, "acemq.messages.dead.lettered.refused.total") == {"rows": 12, "queued": 12, "plain": 0}
    assert metric(db, "acemq.dead.letters.refused") == {"rows": 12, "plain": 0}
    eventually(lambda: metric(db, "acemq.queue.refused.messages") == {"queued.dlq": 12})


@pytest.mark.long_only
def test_a_column_that_a_responder_does_not_fill_is_no_refusal(db):
    db.sql("CREATE TABLE payments (currency text NOT NULL)")
    db.vhost.declare("replies")
    function = handler(db, "INSERT INTO payments DEFAULT VALUES;", "pay", "jsonb")
    call(db, "consumer_define", "q", db.vhost.declare("q"), function, '{"mode": "serve", "dead_letters": "table"}')
    publish_all(db, [(n, {"reply_to": "replies"}) for n in range(10)], "q")
    eventually(lambda: {"consumers", "dead letters"} <= set(findings(db)))


@pytest.mark.long_only
def test_another_client_on_the_queue_is_reported(db):
    consume(db, concurrency=2, ordered_by="none")
    consume(db, queue="with_library", idempotency_scope="")
    consume(db, queue="resized", concurrency=3, ordered_by="none")
    with db.vhost.channel() as channel:
        for queue in ("q", "with_library"):
            channel.basic_consume(queue, lambda *_: None)
        counts = "SELECT array_agg(consumers ORDER BY name) FROM acemq.queues WHERE name !~ '[.]'"
        eventually(lambda: db.value(counts) == [3, 3, 2])
        call(db, "consumer_alter", "resized", concurrency=1)
        await_finding(db, "shared queues")
        for _ in range(10):
            assert findings(db)["shared queues"] == 'queue "q" has 3 subscriptions, of which this database has 2'
            db.sql("SELECT pg_sleep(0.1)")


def warnings_of(db, statement, parameters=None):
    with contextlib.closing(db.connect()) as session:
        fetch(session, statement, parameters)
        return [notice.splitlines()[0].removeprefix("WARNING:  ") for notice in session.notices]


@pytest.mark.long_only
def test_a_duration_without_a_unit_gets_a_warning(db):
    define = f"SELECT acemq.consumer_define('q', 'q', '{handler(db)}', %s)"
    assert warnings_of(db, define, ['{"timeout": 30000}']) == [
        'option "timeout" has no unit, so 30000 means seconds, which is 08:20:00']
    for option in ("timeout", "retry_delay", "retry_delay_max", "give_up_after"):
        for value, count in ((5000, 1), ("5000", 1), (1500.5, 1), (30, 0), ("5000 ms", 0), ("01:00:00", 0), (None, 0)):
            assert len(warnings_of(db, define, [json.dumps({option: value})])) == count, (option, value)

    change = "UPDATE acemq.settings SET {} = %s" if db.is_plain else f"ALTER DATABASE {db.name} SET acemq.{{}} = %s"
    for setting in ("outbox_retention", "idempotency_retention"):
        assert warnings_of(db, change.format(setting), ["7"]) == ["the retention is only 7 s"]
        assert warnings_of(db, change.format(setting), ["7d"]) == []

    if not db.is_plain:
        steps = [{"name": "a", "action": {"routing_key": "q"}, "timeout": 30000}, {"name": "b", "sleep": "5000"},
                 {"name": "c", "wait": "go", "timeout": 5000}, {"name": "d", "sleep": "5000 s"}]
        assert len(warnings_of(db, "SELECT acemq.saga_define('s', %s)", [json.dumps(steps)])) == 3
