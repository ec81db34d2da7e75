"""A message without an idempotency key gets one for its requests, and keeps it from one attempt to the next."""

import threading

import pytest

from checks import await_until
from consuming import await_consumer, publish, publish_all
from endpoint_app import ACCEPTED, Answer, claiming, define

long_only = pytest.mark.long_only


def keys(app, number):
    return [(request.message["key"], request.headers["webhook-id"])
            for request in app.posts() if request.message["payload"] == {"n": number}]


@pytest.mark.both_installs
def test_a_route_that_outlasts_the_timeout_works_once(db, app, relay):
    work, has_ended = claiming(db), threading.Event()

    def work_and_answer_late(message):
        answer = work(message)
        has_ended.wait(60)
        return answer

    app.handle = work_and_answer_late
    define(db, timeout="1 s", retry_delay="10 ms", max_attempts=3)
    publish(db, {"n": 1})
    await_until(lambda: db.value("SELECT duplicates > 0 OR dead_lettered > 0 FROM acemq.consumers"))
    has_ended.set()
    assert db.sql("SELECT n FROM effects") == [(1,)] and db.sql("TABLE acemq.dead_letters") == []


@pytest.mark.parametrize("options, properties", [
    pytest.param({"ordered_by": "payload:n"}, {}, id="ordered"),
    pytest.param({}, {}, id="no id", marks=long_only),
    pytest.param({"idempotency_key": "none"}, {"message_id": "m"}, id="no key", marks=long_only)])
def test_retries_postponements_and_outages_keep_the_key(db, app, relay, options, properties):
    answers = {number: iter([Answer(500), Answer(503, "", {"Retry-After": "1"}), [], ACCEPTED]) for number in (1, 2)}
    app.handle = lambda message: next(answers[message["payload"]["n"]])
    define(db, retry_delay="10 ms", **options)
    publish_all(db, [({"n": number}, properties) for number in answers])
    await_consumer(db, acked=2)
    first, second = keys(app, 1), keys(app, 2)
    assert first == 4 * first[:1] and second == 4 * second[:1] and first != second
    assert all(request.message["id"] == properties.get("message_id") for request in app.posts())
    assert all(request.message["headers"] == {} for request in app.posts())
    assert db.value("SELECT count(*) FROM acemq.idempotency") == 0, "only a route's claim stores such a key"


@long_only
def test_a_retried_dead_letter_keeps_the_key(db, app, relay):
    app.handle = lambda message: Answer(422)
    define(db)
    publish(db, {"n": 1})
    await_consumer(db, rejected=1)
    app.handle = lambda message: ACCEPTED
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    await_consumer(db, acked=1)
    first, second = keys(app, 1)
    assert first == second


@long_only
def test_equal_messages_are_not_taken_for_one(db, app, relay):
    work = claiming(db)
    app.handle = lambda message: Answer(500) if message["attempt"] == 1 else work(message)
    define(db, retry_delay="10 ms", concurrency=4)
    publish_all(db, 20 * [({"n": 1}, {})])
    await_consumer(db, acked=20, unkeyed=20, duplicates=0)
    assert db.value("SELECT count(*) FROM effects") == 20


@long_only
def test_a_publishers_header_of_any_kind_stops_nothing(db, app, relay):
    values = [b"\xff\x00", "x" * 5000, 7, "", {"a": 1}, None]
    app.handle = lambda message: Answer(500) if message["attempt"] == 1 else ACCEPTED
    define(db, retry_delay="10 ms")
    publish_all(db, [({"n": n}, {"headers": {"x-acemq-request-key": value}}) for n, value in enumerate(values)])
    await_consumer(db, acked=len(values))
    assert all(len(set(keys(app, number))) == 1 for number in range(len(values)))
