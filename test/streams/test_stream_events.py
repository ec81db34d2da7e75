"""A reader passes over the messages that its option "events" omits."""

import json

import pytest

from consuming import await_consumer, call, consumer, handler, publish
from receiving import AT_GATE, await_at_gate, await_numbers, closed_gate, numbers
from streaming import append_events, declare

pytestmark = pytest.mark.both_installs


def define(db, function="handle", **options):
    call(db, "consumer_define", "q", "q", function, json.dumps({"stream_offset": "first"} | options))


def test_other_events_only_move_the_position(db):
    """Each of those would stop a reader that wanted it."""
    declare(db)
    handler(db)
    call(db, "schema_register", "noise", "json-schema", '{"type": "object"}')
    append_events(db, [("noise", 0), ("a, b", 1), ("noise", 1)])
    publish(db, {}, type="noise", headers={"x-acemq-version": 7})
    publish(db, b"{", type="noise", content_type="application/json")
    publish(db, db.value("SELECT acemq.claim_check_encode(convert_to(repeat('x', 300000), 'UTF8'))").tobytes(),
            type="noise")
    db.sql("DELETE FROM acemq.claim_check")
    append_events(db, [("a, b", 2), ("a, b", 2), ("a", 3), ("noise", 4)])
    define(db, events=["a, b"])
    await_consumer(db, state="consuming", stream_position=9, acked=2, duplicates=1, passed_over=7)
    assert numbers(db) == [1, 2]
    assert db.sql("SELECT name, sum(value) FROM acemq.metrics WHERE name = ANY (%s) GROUP BY 1 ORDER BY 1",
                  (["acemq.consume.passed.over.total", "acemq.consume.total"],)) == [
        ("acemq.consume.passed.over.total", 7), ("acemq.consume.total", 3)]

    define(db, events=["q"])  # the routing key
    append_events(db, [("other", 5)])
    assert await_numbers(db, 3) == [1, 2, 5]


def test_a_deferred_event_stops_the_reader_although_events_omits_it(db):
    declare(db)
    handler(db)
    define(db, events=["a"])
    call(db, "consumer_defer", "q", "b")
    append_events(db, [("a", 0), ("c", 1), ("b", 2), ("a", 3)])
    problem = await_consumer(db, state="stopped", acked=1)["problem"]
    assert "offset 2" in problem and 'defers the event "b"' in problem
    define(db, events=["a", "b"])
    assert await_numbers(db, 3) == [0, 2, 3]


def test_a_new_name_holds_for_the_messages_that_were_read_ahead(db):
    declare(db)
    handler(db, AT_GATE)
    with closed_gate(db):
        append_events(db, [("a", 0), ("b", 1), ("a", 2), ("b", 3)])
        define(db, events=["a"])
        await_at_gate(db)
        await_consumer(db, in_flight=2)
        define(db, events=["a", "b"])
    assert await_numbers(db, 4) == [0, 1, 2, 3] and consumer(db)["passed_over"] == 0


def test_they_end_no_batch(db):
    declare(db)
    db.sql("""CREATE TABLE batches (size integer);
              CREATE FUNCTION many(messages jsonb[]) RETURNS void LANGUAGE sql
              AS 'INSERT INTO public.batches SELECT cardinality(messages) FROM pg_sleep(0.02)'""")
    append_events(db, [("a" if n % 2 else "b", n) for n in range(400)])
    define(db, "many", events=["a"], batch_size=50)
    await_consumer(db, acked=200, passed_over=200)
    assert db.value("SELECT count(*) FROM batches") < 40


def test_the_test_functions_pass_over_them_too(module_db):
    db = module_db
    handler(db)
    call(db, "declare_stream", "q")
    define(db, events=["a"])
    call(db, "consumer_define", "route", "q", "acemq.endpoint", '{"stream_offset": "first", "events": ["b"]}')
    for n, kind in enumerate("aba"):
        call(db, "outbox_add", "", "q", json.dumps({"n": n}), type=kind)
    assert db.sql("SELECT outcome FROM acemq.test_drain()") == [("acked",), ("passed_over",), ("acked",)]
    assert db.sql("SELECT body::jsonb -> 'payload' FROM acemq.test_requests('route')") == [({"n": 1},)]
