"""What each answer of an endpoint does to its message."""

import email.utils
import itertools
import pathlib
import random
import re
import threading
import time

import pytest

from checks import await_until
from consuming import await_consumer, consumer, publish, publish_all, publish_numbers
from doctor import await_finding
from endpoint_app import ACCEPTED, Answer, dead_letters, define

PAGE = "\n<html><body>Fatal error</body></html>"


def by_id(app, answers):
    """Each message gets its answers in turn, and then 204."""
    left = {name: iter(sequence) for name, sequence in answers.items()}
    app.handle = lambda message: next(left.get(message["id"], iter(())), ACCEPTED)


def attempts(app, message_id):
    return [request.message["attempt"] for request in app.posts(message_id)]


def await_problem(db, text):
    return await_until(lambda: text in (consumer(db)["problem"] or "") and consumer(db), what=lambda: str(consumer(db)))


@pytest.mark.both_installs
def test_answers_of_an_endpoint_that_is_up(db, app, relay):
    later = email.utils.formatdate(time.time() + 2, usegmt=True)
    answers = {"once": [Answer(500, "try again")], "always": [Answer(404, "no such\r\norder" + "!" * 300)] * 2,
               "page": [Answer(500, PAGE)] * 2, "cut": [[b"HTTP/1.1 2"]],
               "moved": [Answer(307, "", {"Location": "/elsewhere"})],
               "busy": [Answer(409, "", {"Retry-After": "0"}), Answer(503, "", {"retry-after": later})],
               "limited": [Answer(429)], "conflict": [Answer(409)], "unavailable": [Answer(503)],
               "decorated": [Answer(500, "", {"Retry-After": "3600"})],
               "invalid": [Answer(422, "no address", {"Retry-After": "1"})],
               "ok": [Answer(200, "done")], "fatal": [Answer(200, PAGE)]}
    by_id(app, answers)
    define(db, max_attempts=2, retry_delay="10 ms")
    publish_all(db, [({}, {"message_id": name}) for name in answers])
    await_consumer(db, acked=9, rejected=2, dead_lettered=2)

    assert {name: attempts(app, name) for name in answers} == {
        "once": [1, 2], "always": [1, 2], "page": [1, 2], "cut": [1, 2], "moved": [1, 2], "busy": [1, 1, 1],
        "limited": [1, 1], "conflict": [1, 2], "unavailable": [1, 2], "decorated": [1, 2],
        "invalid": [1], "ok": [1], "fatal": [1, 2]}
    assert {name: row["error"].partition(": ")[2] for name, row in dead_letters(db).items()} == {
        "always": "the endpoint answered 404: no such  order" + "!" * 186, "page": "the endpoint answered 500",
        "invalid": "the endpoint answered 422: no address",
        "ok": "only 204 accepts a message, but the endpoint answered 200: done"}
    assert {request.path for request in app.requests} == {"/acemq/q"}
    runs = itertools.groupby(app.requests, lambda request: request.is_signed)
    series = [len(list(run)) for is_signed, run in runs if not is_signed]
    assert [length for length in series if length not in (4, 6)] == [1], "one follows 503 with Retry-After"

    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    await_consumer(db, acked=13)


@pytest.mark.both_installs
def test_downtime_costs_no_attempt(db, app, relay):
    define(db, max_attempts=1, concurrency=4)
    app.stop()
    publish_numbers(db, range(20))
    assert await_problem(db, "the endpoint gave no answer: could not connect")["state"] == "stopped"
    app.front = lambda request: Answer(200, "broken release")
    app.start()
    await_finding(db, "consumers", "must get 401, but the endpoint answered 200: broken release")
    assert "resumes automatically" in db.value("SELECT hint FROM acemq.doctor() WHERE \"check\" = 'consumers'")
    assert app.posts() == []
    app.front = lambda request: None
    await_consumer(db, acked=20, state="consuming", problem=None, retried=0)
    assert dead_letters(db) == {}


@pytest.mark.long_only
def test_a_route_that_verifies_nothing_gets_no_message(db, app, relay):
    app.front = lambda request: ACCEPTED
    define(db, state=None)
    publish_numbers(db, [1])
    await_problem(db, "must get 401, but the endpoint answered 204")
    await_until(lambda: len(app.requests) > 12)
    assert app.posts() == [] and db.vhost.count("q") == 1


@pytest.mark.long_only
def test_a_message_that_ends_the_application_becomes_a_dead_letter(db, app, relay):
    down_until = [0.0]

    def front(request):
        if request.is_signed and request.message["id"] == "m3":
            down_until[0] = time.monotonic() + 0.5
        return Answer(502) if time.monotonic() < down_until[0] else None

    app.front = front
    define(db, max_attempts=2, retry_delay="10 ms")
    publish_numbers(db, range(8))
    await_consumer(db, acked=7, dead_lettered=1)
    assert list(dead_letters(db)) == ["m3"] and attempts(app, "m3") == [1, 1, 2, 2]


@pytest.mark.long_only
def test_a_slow_message_is_a_failed_attempt(db, app, relay):
    release = threading.Event()
    app.handle = lambda message: (message["id"] == "m0" and release.wait(60), ACCEPTED)[1]
    define(db, max_attempts=1, timeout="3 s", concurrency=2)
    publish_numbers(db, range(30))
    await_consumer(db, acked=29, dead_lettered=1)
    release.set()
    assert dead_letters(db)["m0"]["error"].endswith("the endpoint gave no answer: the timeout has passed")


@pytest.mark.parametrize("instances, concurrency, broken", [
    pytest.param(2, 8, Answer(200), id="empty"),
    *(pytest.param(instances, concurrency, answer, marks=pytest.mark.long_only,
                   id=f"{instances}-{concurrency}-{answer[0]}")
      for instances, concurrency in ((2, 1), (3, 1), (5, 1), (3, 8)) for answer in (Answer(404), Answer(200, PAGE)))])
def test_a_broken_instance_behind_a_balancer_makes_no_dead_letter(db, app, relay, instances, concurrency, broken):
    turns = itertools.count()
    app.front = lambda request: broken if next(turns) % instances == 0 else None
    define(db, concurrency=concurrency, retry_delay="10 ms", retry_backoff=1)
    publish_numbers(db, range(60))
    await_consumer(db, acked=60)
    assert dead_letters(db) == {} and len(app.accepted) == 60


def bad_answers(rng):
    head = b"HTTP/1.1 500 X\r\n"
    yield from ([head, b"\r\n", bytes([byte]) * 300] for byte in (0, 0x1b, 0x80, 0xff))
    yield [head, b"\r\n", b"x" * 199 + "é".encode()]
    yield [head, b"\r\n%s%n%s\\u0000'"]
    yield [head, b"Content-Length: 99\r\n\r\nshort"]
    yield [head, b"Content-Length: -1\r\n\r\n"]
    yield [head, b"Transfer-Encoding: chunked\r\n\r\nzz\r\n"]
    for value in (b"", b" -5", b" soon", b"\xff\x00", b" 1.5e"):
        yield [head, b"Retry-After:" + value + b"\r\n\r\n"]
    yield [b"HTTP/1.1 999999999999 X\r\n\r\n"]
    yield itertools.chain([head, b"\r\n"], itertools.repeat(b"endless " * 8192))
    yield itertools.chain([head], itertools.repeat(b"Endless: header\r\n" * 4096))
    yield itertools.repeat(b"HTTP/1.1 100 Continue\r\n\r\n" * 1024)
    for _ in range(10):
        yield [rng.choice([b"\x16", head, head + b"\r\n"]), rng.randbytes(rng.randrange(1, 400))]


def test_bad_bytes_in_answers(db, app, relay):
    answers = {f"m{n}": [answer] for n, answer in enumerate(bad_answers(random.Random(1)))}
    by_id(app, answers)
    define(db, max_attempts=1, concurrency=4)
    publish_numbers(db, range(len(answers) + 1))
    await_consumer(db, acked=1, dead_lettered=len(answers))

    errors = {name: row["error"] for name, row in dead_letters(db).items()}
    assert errors.keys() == answers.keys()
    assert all("the endpoint" in error and len(error) < 300 and min(error) >= " " for error in errors.values())
    status = pathlib.Path(f"/proc/{relay.process.pid}/status").read_text()
    assert int(re.search(r"VmHWM:\s*(\d+)", status)[1]) < 100 * 1024


@pytest.mark.both_installs
def test_retry_after_is_read_as_people_write_it(db, app, relay):
    """test/unit/test_retry_after.c has more forms."""
    then = time.time() + 600
    values = ["600.0", "599.503", f"{then:.0f}", f"{then:.3f}", f"{then * 1000:.0f}",
              time.strftime("%a %b %d %Y %T GMT+0900 (Japan Standard Time)", time.gmtime(then + 9 * 3600)),
              time.strftime("%a, %d %b %Y %T GMT-0330", time.gmtime(then - 3.5 * 3600))]
    by_id(app, {f"m{n}": [Answer(409, "", {"Retry-After": value})] for n, value in enumerate(values)})
    define(db, max_attempts=1, ordered_by="payload:n")
    publish_numbers(db, range(len(values)))
    await_until(lambda: db.value("SELECT count(*) FROM acemq.dead_letter") == len(values))
    assert db.sql("SELECT message_id FROM acemq.held_messages"
                  " WHERE due_at - to_timestamp(%s) BETWEEN '-2 s' AND '1 min' ORDER BY message_id",
                  (then,)) == [(f"m{n}",) for n in range(len(values))]


@pytest.mark.long_only
def test_a_huge_retry_after_means_a_day(db, app, relay):
    app.handle = lambda message: Answer(429, "", {"Retry-After": "9" * 30})
    define(db)
    publish(db, {}, message_id="m")
    await_until(lambda: db.sql("SELECT FROM acemq.outbox WHERE not_before - now() BETWEEN '23 h' AND '24 h'"))
