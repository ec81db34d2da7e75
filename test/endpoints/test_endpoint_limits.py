"""An endpoint behind a rate limiter or an ingress slows down, and its messages lose no attempt."""

import contextlib
import itertools
import time

import pytest

from checks import await_until
from consuming import await_consumer, consumer, publish_numbers
from doctor import await_finding
from endpoint_app import ACCEPTED, Answer, dead_letters, define, endpoint_relay
from limiter import LIMITED, CountingLimiter, Limiter

long_only = pytest.mark.long_only


@pytest.mark.both_installs
@pytest.mark.parametrize("relays, options", [
    pytest.param(1, {}, id="one relay"),
    pytest.param(1, {"ordered_by": "payload:n"}, id="ordered", marks=long_only),
    pytest.param(2, {"prefetch": 3, "ordered_by": "none"}, id="two relays", marks=long_only)])
def test_a_backlog_passes_nginx_and_loses_no_attempt(db, app, relays, options, by_size):
    count = by_size(gate=30, release=200, long=1000)
    with Limiter(app, rate=20, burst=2) as limiter, contextlib.ExitStack() as running:
        for _ in range(relays):
            running.enter_context(endpoint_relay(db, limiter))
        for name in LIMITED:
            define(db, name, concurrency=8, **options)
        for name in LIMITED:
            publish_numbers(db, range(count), name)
        for name, status in LIMITED.items():
            await_consumer(db, name, wait=60 + count / 5, acked=count, retried=0, state="consuming", problem=None)
            statuses = limiter.statuses(name)
            assert statuses[204] == count and 0 < statuses[status] < 4 * count, statuses
    assert {message["attempt"] for message in app.accepted} == {1}


@long_only
@pytest.mark.both_installs
def test_a_backlog_passes_a_limiter_that_counts_its_refusals(db, app, relay):
    """A rest is longer than the consumer's timeout allows a call.  test/unit/test_throttle.c has other limiters."""
    define(db, max_attempts=1, timeout="5 s")
    app.front = CountingLimiter(limit=6, window_s=8)
    publish_numbers(db, range(18))
    await_consumer(db, wait=100, acked=18, retried=0, state="consuming", problem=None)
    assert "no progress" not in relay.logged()


@long_only
def test_a_consumer_starts_behind_such_a_limiter_that_is_used_up(db, app, relay):
    app.front = limiter = CountingLimiter(limit=8, window_s=15)
    limiter.times = [time.monotonic()] * 8
    define(db, state="stopped", max_attempts=1)
    publish_numbers(db, [1])
    await_consumer(db, acked=1, state="consuming")


@long_only
@pytest.mark.parametrize("rate, burst, outcome", [(20, 7, "rejected"), (4, 2, "dead_lettered")])
def test_a_rejected_message_ends_although_the_limiter_refuses_checks(db, app, rate, burst, outcome):
    """Only the larger burst has room for a message and a whole series of checks.

    On a busy machine, the checks themselves can be slower than 20 a second, so the small burst has a lower rate.
    """
    app.handle = lambda message: Answer(422) if message["id"] == "m20" else ACCEPTED
    with Limiter(app, rate=rate, burst=burst) as limiter, endpoint_relay(db, limiter):
        for name in LIMITED:
            define(db, name, max_attempts=1)
            publish_numbers(db, range(40), name)
        for name in LIMITED:
            await_consumer(db, name, acked=39, **{outcome: 1})


@long_only
def test_a_message_that_another_relay_has_crowded_out_for_long_loses_no_attempt(db, app, relay):
    """A limiter answers 503 until the message has had its free outage.  The checks then use up what it allows."""
    define(db, max_attempts=1)
    app.front = lambda request: Answer(503)
    publish_numbers(db, [1])
    await_consumer(db, state="stopped")
    refused = len(app.posts()) + 5

    def front(request):
        return Answer(503) if refused - 5 < len(app.posts()) <= refused else None

    app.front = front
    await_consumer(db, acked=1, dead_lettered=0)


def test_429_slows_the_endpoint_until_it_takes_messages_again(db, app, relay):
    app.handle = lambda message: Answer(429)
    define(db, max_attempts=1, concurrency=4)
    publish_numbers(db, range(200))

    def has_slowed():
        times = [post.at for post in app.posts()]
        return len(times) > 10 and times[-1] - times[-2] > 0.9

    await_until(has_slowed)
    assert len(app.posts()) < 30
    assert consumer(db)["last_error"] == "the endpoint answered 429"
    app.handle = lambda message: ACCEPTED
    await_consumer(db, acked=200, retried=0, problem=None)


@long_only
@pytest.mark.parametrize("refusal, every", [(Answer(429), 10), (Answer(409, "", {"Retry-After": "1"}), 1.1)])
def test_messages_that_are_always_refused_do_not_slow_the_others(db, app, relay, refusal, every):
    """At one request a second, the wait would fail."""
    refused = {int(n * every) for n in range(1000)}
    app.handle = lambda message: refusal if message["payload"]["n"] in refused else ACCEPTED
    define(db, max_attempts=1)
    publish_numbers(db, range(300))
    await_consumer(db, acked=len(set(range(300)) - refused), retried=0, problem=None)


@long_only
def test_the_retry_after_of_a_maintenance_page_does_not_outlast_it(db, app, relay):
    define(db, max_attempts=1, concurrency=4)
    app.front = lambda request: Answer(503, "back at noon", {"Retry-After": "3600"})
    publish_numbers(db, range(20))
    await_finding(db, "consumers", "must get 401, but the endpoint answered 503: back at noon")
    app.front = lambda request: None
    await_consumer(db, acked=20, state="consuming", problem=None)


@long_only
def test_a_broken_instance_does_not_keep_a_message_from_being_postponed(db, app, relay):
    define(db, max_attempts=1)
    turns = itertools.count()
    app.front = lambda request: Answer(404) if next(turns) % 2 else None
    app.handle = lambda message: Answer(503, "", {"Retry-After": "3600"})
    publish_numbers(db, [1])
    await_until(lambda: db.sql("SELECT FROM acemq.outbox WHERE not_before > now() + '59 min'"))
    assert [request.is_signed for request in app.requests[-3:]] == [True, False, False]


class Ingress:
    """Answers as Envoy does: with 503 and no Retry-After, both for a request that is cut off and without instances."""

    def __init__(self, fatal=None, restart_s=0):
        self.fatal, self.restart_s = fatal, restart_s
        self.down_until = 0
        self.crashes = 0

    def __call__(self, request):
        if time.monotonic() < self.down_until:
            return Answer(503, "no healthy upstream")
        if request.is_signed and request.message["id"] == self.fatal:
            self.crashes += 1
            self.down_until = time.monotonic() + self.restart_s
            return Answer(503, "upstream connect error or disconnect/reset before headers")
        return None


@long_only
def test_an_ingress_without_instances_is_named_and_costs_no_attempt(db, app, relay):
    app.front = ingress = Ingress()
    define(db, max_attempts=1, concurrency=8)
    ingress.down_until = float("inf")
    publish_numbers(db, range(50))
    await_finding(db, "consumers", "must get 401, but the endpoint answered 503: no healthy upstream")
    ingress.down_until = 0
    await_consumer(db, acked=50, state="consuming", problem=None)


@pytest.mark.parametrize("restart_s, options", [
    pytest.param(0.02, {"max_attempts": 1}, id="quick restart"),
    pytest.param(3, {"max_attempts": 2}, id="slow restart", marks=long_only),
    pytest.param(3, {"max_attempts": 2, "ordered_by": "payload:n"}, id="ordered", marks=long_only)])
def test_a_message_that_ends_the_application_behind_an_ingress_becomes_a_dead_letter(db, app, relay, restart_s,
                                                                                     options):
    app.front = ingress = Ingress("m3", restart_s)
    define(db, retry_delay="10 ms", **options)
    publish_numbers(db, range(8))
    await_consumer(db, wait=120, acked=7, dead_lettered=1)
    assert list(dead_letters(db)) == ["m3"] and ingress.crashes <= 22 * options["max_attempts"]


@long_only
def test_a_held_message_keeps_count_of_its_outages_when_the_consumer_starts_again(db, app, relay):
    """A consumer that stops drops its held messages from memory, and reads them again afterwards."""
    down_until = [0.0]

    def front(request):
        if request.is_signed and request.message["id"] == "m0" and request.message["attempt"] == 2:
            down_until[0] = float("inf")
        return Answer(502) if time.monotonic() < down_until[0] else None

    app.front = front
    app.handle = lambda message: Answer(500) if message["id"] == "m0" else ACCEPTED
    define(db, ordered_by="payload:n", max_attempts=2, retry_delay="10 ms")
    publish_numbers(db, [0])
    await_consumer(db, state="stopped")
    down_until[0] = 0
    await_until(lambda: dead_letters(db))
    assert [post.message["attempt"] for post in app.posts("m0")] == [1, 2, 2]
