"""A provider's outage is a problem after five minutes, although the messages that need no provider succeed."""

import itertools

import pytest

from checks import await_until
from consuming import await_consumer, consumer, publish_all
from doctor import await_finding, findings
from endpoint_app import ACCEPTED, Answer, define, endpoint_relay
from wall_clock import WallClock

pytestmark = pytest.mark.both_installs
long_only = pytest.mark.long_only

DOWN = Answer(503, "the provider is down", {"Retry-After": "3600"})
PROBLEM = "a message still waits 5 minutes after its first 503; most recently, the endpoint answered 503: " + DOWN.text
ORDERED, UNORDERED = {"ordered_by": "payload:n"}, {}


class Billing:
    """Only the relay's clock is set forward, so a message comes again only when its delay is over in real time."""

    def __init__(self, db, app, clock, relay):
        self.db, self.app, self.clock, self.relay = db, app, clock, relay
        self.numbers = itertools.count()
        self.ahead_s = 0
        self.answer = DOWN
        app.handle = lambda message: self.answer if message["payload"]["needs_provider"] else ACCEPTED

    def send(self, count, needs_provider, **properties):
        publish_all(self.db, [({"n": next(self.numbers), "needs_provider": needs_provider}, properties)
                              for _ in range(count)])

    def charge(self, **properties):
        before = len(self.app.posts())
        self.send(1, True, **properties)
        await_until(lambda: len(self.app.posts()) > before)
        self.pass_seconds(0)

    def pass_seconds(self, seconds):
        """Returns the problem, once the relay has reported another event that has succeeded after that time."""
        self.ahead_s += seconds
        self.clock.set(self.ahead_s)
        acked = consumer(self.db)["acked"]
        self.send(1, False)
        return await_until(lambda: (row := consumer(self.db))["acked"] > acked and row)["problem"]


@pytest.fixture
def billing(db, app):
    clock = WallClock()
    with endpoint_relay(db, app, LD_PRELOAD=clock.library, ACEMQ_TEST_CLOCK=clock.path, ACEMQ_HEARTBEAT="600") as relay:
        yield Billing(db, app, clock, relay)
        print(relay.logged())


@pytest.mark.parametrize("options, properties", [
    pytest.param(ORDERED, {"message_id": "charge"}, id="ordered"),
    pytest.param(UNORDERED, {"message_id": "charge"}, id="unordered", marks=long_only),
    pytest.param(ORDERED, {"message_id": None}, id="ordered, no id", marks=long_only),
    pytest.param(UNORDERED, {"message_id": None}, id="unordered, no id", marks=long_only)])
def test_a_message_without_a_second_try_is_a_problem_until_it_is_accepted(db, billing, options, properties):
    define(db, **options)
    billing.charge(**properties)
    assert billing.pass_seconds(200) is None
    assert billing.pass_seconds(100) == PROBLEM
    assert PROBLEM in findings(db)["consumers"]
    assert db.value("SELECT value FROM acemq.metrics WHERE name = 'acemq.doctor.failing'"
                    " AND labels ->> 'check' = 'consumers'") == 1
    billing.relay.await_log(f"has a problem: {PROBLEM}")

    billing.answer = ACCEPTED
    if options == ORDERED:
        db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages")
    else:
        db.sql("UPDATE acemq.outbox SET not_before = now()")
        db.restart_worker(60)  # The sender remembers when its next message is due.
    await_consumer(db, wait=30, acked=4, problem=None)  # A minute later it would end anyway.


@long_only
@pytest.mark.parametrize("options", [ORDERED, UNORDERED], ids=["ordered", "unordered"])
def test_an_overdue_message_counts_while_the_backlog_is_throttled(db, billing, options):
    """Each is due after a second, but its turn comes only after all the others."""
    billing.answer = Answer(503, DOWN.text, {"Retry-After": "1"})
    define(db, **options)
    for _ in range(30):
        billing.send(9, True)
        billing.send(1, False)
    posts = billing.app.posts
    await_until(lambda: len(posts()) > 12)
    for step in range(1, 12):
        billing.clock.set(30 * step)
        await_until(lambda count=len(posts()): len(posts()) > count + 1)
    await_finding(db, "consumers", PROBLEM, 20)
    assert len({post.message["payload"]["n"] for post in posts()}) == len(posts()), "none had a second try"


@long_only
@pytest.mark.parametrize("status", [409, 429])
def test_other_postponements_are_no_problem(db, billing, status):
    billing.answer = Answer(status, "", {"Retry-After": "3600"})
    define(db, **ORDERED)
    billing.charge()
    assert billing.pass_seconds(400) is None


@long_only
def test_each_message_counts_from_its_own_first_503(db, billing):
    """A provider that fails now and then always has some message waiting."""
    define(db, **ORDERED)
    billing.charge(message_id="first")
    assert billing.pass_seconds(200) is None
    billing.charge(message_id="second")
    billing.answer = ACCEPTED
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages WHERE message_id = 'first'")
    await_until(lambda: any(message["id"] == "first" for message in billing.app.accepted))
    assert billing.pass_seconds(200) is None


@long_only
def test_a_message_that_has_gone_elsewhere_is_forgotten(db, billing):
    """As if another relay had got it."""
    billing.answer = Answer(503, "", {"Retry-After": "100"})
    define(db, **UNORDERED)
    billing.charge()
    db.sql("SELECT acemq.outbox_discard(message_id, 'handled by hand') FROM acemq.outbox_pending")
    assert billing.pass_seconds(310) is None
