"""test_drain() and test_requests() with held keys.  test_drain_twins.py compares a drain with a broker."""

import json

import pytest

from consuming import call, effects
from draining import add, consume, drain, sqlstate, waiting

RETRY_ALL = "SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters"
FAIL_BAD = "IF m.id IN (TABLE public.bad) AND m.payload -> 'fixed' IS NULL THEN RAISE 'no'; END IF;"
ACKED, DEAD = ("acked", None), ("dead_lettered", "exhausted 1 attempt: no")


def start(app, ids, bad, code=FAIL_BAD, **options):
    app.sql("CREATE TABLE bad AS SELECT unnest(%s::text[])", (bad.split(),))
    consume(app, code, **{"ordered_by": "payload:k", **options})
    send(app, ids)


def send(app, ids):
    """The first letter of an id is its key."""
    for message_id in ids.split():
        add(app, {"k": message_id[0], "all": 1}, message_id=message_id)


def handled(app):
    return " ".join(effect["id"] for effect in effects(app))


def held(app):
    return " ".join(message_id for (message_id,) in app.sql("SELECT message_id FROM acemq.held_messages ORDER BY id"))


@pytest.mark.parametrize("cure, rest", [
    ("DELETE FROM bad; SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters", "a2 a3 a4 a5"),
    ("""SELECT acemq.dead_letter_retry(id, payload || '{"fixed": 1}') FROM acemq.dead_letters""", "a2 a3 a4 a5"),
    ("DELETE FROM bad; SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters", "a3 a4 a5")],
    ids=["retry", "correction", "discard"])
def test_a_dead_letter_holds_only_its_key(app, cure, rest):
    start(app, "a1 a2 b1 a3 b2", "a2")
    assert drain(app) == [ACKED, DEAD, ACKED, ACKED]
    send(app, "a4 a3 a1 b3")
    assert drain(app, "1 day") == [ACKED]
    assert app.sql("SELECT message_id, ordering_key, held FROM acemq.dead_letters") == [("a2", "a", 2)]
    assert (held(app), waiting(app)) == ("a3 a4", [])
    assert sqlstate(app, "SELECT acemq.consumer_skip('q')") == "55000"

    app.sql(RETRY_ALL)
    assert drain(app) == [DEAD]
    send(app, "a5")
    app.sql(cure)
    drain(app)
    send(app, "a2")
    drain(app)
    assert handled(app) == "a1 b1 b2 b3 " + rest
    assert app.sql("SELECT cause FROM acemq.dead_letter") == ([] if "a2" in rest else [("discarded",)])
    assert waiting(app) == []


@pytest.mark.parametrize("delay", ["0", "1 s"])
def test_a_retry_keeps_its_place_its_route_and_its_attempts(app, delay):
    consume(app, "ASSERT m.attempt = 3;", ordered_by="routing_key", max_attempts=3, retry_delay=delay)
    app.sql("""SELECT acemq.declare_exchange('e'), acemq.bind('q', 'e', '#');
               SELECT acemq.outbox_add('e', 'k', to_jsonb(n)) FROM generate_series(1, 3) n""")
    while drain(app, "1 min"):
        pass
    assert [(e["payload"], e["exchange"], e["routing_key"]) for e in effects(app)] == [(n, "e", "k") for n in (1, 2, 3)]


def test_a_postponement_of_a_day(app):
    start(app, "a1 a2 b1", "a1", "RETURN CASE WHEN m.id IN (TABLE public.bad) THEN acemq.postpone('1 day') END;",
          returns="acemq.ack")
    assert [outcome for outcome, _ in drain(app)] == ["postponed", "acked"]
    app.sql("DELETE FROM bad")
    assert (drain(app, "23 h"), held(app)) == ([], "a1 a2")
    assert (drain(app, "1 h"), handled(app)) == ([ACKED, ACKED], "b1 a1 a2")


def test_a_bad_message_without_a_key_stops_all_keys(app):
    start(app, "", "x")
    add(app, {}, message_id="x")
    send(app, "a1")
    assert drain(app) == [("stopped", DEAD[1])]
    call(app, "consumer_skip", "q")
    assert drain(app) == [DEAD, ACKED]
    assert app.sql("SELECT message_id, ordering_key FROM acemq.dead_letters") == [("x", None)]


def test_held_rows_follow_a_pause_a_new_name_and_another_selector(app):
    start(app, "a1 a2", "a1")
    drain(app)
    call(app, "consumer_drop", "q")
    consume(app, FAIL_BAD, "heir", queue="q", ordered_by="payload:all")
    send(app, "b1")
    assert drain(app) == []
    assert app.sql("SELECT consumer, ordering_key, held FROM acemq.dead_letters") == [("heir", "1", 2)]
    app.sql("DELETE FROM bad; SELECT acemq.consumer_pause('heir'), acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    assert drain(app) == waiting(app) == []
    call(app, "consumer_resume", "heir")
    drain(app)
    assert handled(app) == "a1 a2 b1"


def test_an_endpoint_gets_no_request_for_a_held_key(app):
    start(app, "a1 a2", "a1")
    drain(app)
    call(app, "consumer_define", "q", "q", "acemq.endpoint", '{"ordered_by": "payload:k"}')
    send(app, "b1 a3")

    def posted():
        return [json.loads(body)["id"] for (body,) in app.sql("SELECT body FROM acemq.test_requests('q')")]

    assert posted() == ["b1"]
    call(app, "consumer_resume", "q")
    assert posted() == ["b1"]
    app.sql(RETRY_ALL)
    assert posted() == ["a1", "a2", "b1", "a3"]


@pytest.mark.long_only
def test_a_long_key_is_no_endless_loop(app):
    start(app, "a0", "a0")
    app.sql("""SELECT acemq.outbox_add('', 'q', '{"k": "a"}', message_id => 'a' || n)
               FROM generate_series(1, 2100) n""")
    drain(app)
    app.sql("DELETE FROM bad; " + RETRY_ALL)
    drain(app)
    assert handled(app).split() == [f"a{n}" for n in range(2101)]
