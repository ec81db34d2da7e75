"""An ordered backlog outlasts the outage of a provider behind the route, and the doctor names that meanwhile."""

import contextlib
import time

import pytest

import managed
from checks import await_until
from consuming import await_consumer, consumer, publish_all, publish_numbers
from doctor import await_clean_doctor, await_finding, findings, hint
from endpoint_app import ACCEPTED, Answer, App, dead_letters, define, endpoint_relay

# By consumer: what its route answers while the provider is down.
ANSWERS = {"fails": Answer(500, "the provider is down"),
           "waits": Answer(503, "the provider is down", {"Retry-After": "1"})}
PROBLEMS = {"fails": "its last 10 calls have all failed; see last_error",
            "waits": "for over a minute it has only been told to wait: the endpoint answered 503: the provider is down"}
STEPS = 3


class Outage:
    """Each consumer gets three messages for each key, and two that have no key."""

    def __init__(self, db, app, keys, **options):
        self.db, self.app, self.keys = db, app, keys
        app.handle = lambda message: ANSWERS[message["consumer"]]
        payloads = [{"step": 0}] * 2 + [{"key": key, "step": step} for step in range(STEPS) for key in range(keys)]
        self.count = len(payloads)
        for name in ANSWERS:
            define(db, name, ordered_by="payload:key", **options)
            publish_all(db, [(payload, {"message_id": f"m{n}"}) for n, payload in enumerate(payloads)], name)

    def problems(self):
        return {name: consumer(self.db, name)["problem"] for name in ANSWERS}

    def end(self):
        self.app.handle = lambda message: ACCEPTED

    def check_recovery(self, wait=60):
        for name in ANSWERS:
            await_consumer(self.db, name, wait, acked=self.count, state="consuming")
            payloads = [message["payload"] for message in self.app.accepted if message["consumer"] == name]
            for key in range(self.keys):
                assert [payload["step"] for payload in payloads if payload.get("key") == key] == list(range(STEPS))
        assert consumer(self.db, "waits")["retried"] == 0
        assert dead_letters(self.db) == {}
        await_clean_doctor(self.db)


@pytest.mark.both_installs
def test_an_ordered_backlog_outlasts_more_than_ten_attempts(db, app, relay):
    outage = Outage(db, app, keys=3, retry_delay="100 ms", retry_delay_max="500 ms")
    await_finding(db, "consumers", '"fails" is consuming')
    await_until(lambda: db.sql("SELECT FROM acemq.held_messages WHERE attempts > 10"))
    outage.end()
    outage.check_recovery()


@pytest.mark.long_only
@pytest.mark.timeout(1800)
@pytest.mark.compares_installs
def test_the_default_options_outlast_a_long_outage(bare_cluster, cluster, broker, relay_settings, by_size):
    """Both installs wait side by side.  After eleven minutes, the next attempt can be ten more minutes away."""
    vhost = broker.vhost()
    with contextlib.ExitStack() as stack:
        extension = stack.enter_context(cluster.database("outage", relay_settings(vhost)))
        extension.vhost = vhost
        plain = stack.enter_context(managed.served_database(bare_cluster, "outage", broker.vhost()))
        outages = []
        for db in extension, plain:
            app = stack.enter_context(App())
            stack.enter_context(endpoint_relay(db, app))
            outages.append(Outage(db, app, keys=150))
        end = time.monotonic() + by_size(gate=75, release=75, long=660)

        await_until(lambda: all(outage.problems() == PROBLEMS for outage in outages), 120,
                    lambda: str([outage.problems() for outage in outages]), interval=1)
        while time.monotonic() < end:
            for outage in outages:
                assert outage.problems() == PROBLEMS and "2 with a problem" in findings(outage.db)["consumers"]
            time.sleep(5)
        for outage in outages:
            outage.end()
        await_until(lambda: all(len(outage.app.accepted) >= 2 * outage.count for outage in outages), 900, interval=1)
        for outage in outages:
            outage.check_recovery()


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_message_that_has_failed_ten_attempts_is_a_problem_while_others_flow(db, app, relay):
    app.handle = lambda message: Answer(500) if message["id"] == "m0" else ACCEPTED
    define(db, retry_delay="1 h")
    publish_all(db, [({}, {"message_id": "m0", "headers": {"x-acemq-attempt": 9}})])
    await_consumer(db, retried=1, problem=None)
    publish_all(db, [({}, {"message_id": "m0", "headers": {"x-acemq-attempt": 10}})])
    await_consumer(db, retried=2)
    publish_numbers(db, [1])
    await_consumer(db, acked=1)
    await_finding(db, "consumers", "a message has failed 10 attempts, and is still retried")
    assert "the messages are retried automatically" in hint(db, "consumers")


@pytest.mark.long_only
def test_the_problem_of_a_late_message_ends_when_it_is_accepted(db, app, relay):
    app.handle = lambda message: Answer(500)
    define(db, retry_delay="200 ms", retry_backoff=1, max_attempts=1000)
    publish_all(db, [({}, {"headers": {"x-acemq-attempt": 10}})])
    await_finding(db, "consumers", "is consuming")
    app.handle = lambda message: ACCEPTED
    await_consumer(db, acked=1)
    await_consumer(db, wait=30, problem=None)  # A minute later it would end anyway.


@pytest.mark.long_only
def test_409_raises_no_alarm_and_any_other_answer_ends_that_of_429(db, app, relay):
    answers = {"limited": Answer(429, "slow down"), "early": Answer(409, "not yet", {"Retry-After": "1"})}
    app.handle = lambda message: answers[message["consumer"]] if message["id"] == "m0" else ACCEPTED
    for name in "early", "limited":
        define(db, name)
        publish_numbers(db, [0], name)
    began = time.monotonic()
    assert "1 with a problem" in await_finding(db, "consumers", "told to wait: the endpoint answered 429: slow", 120)
    assert time.monotonic() - began > 59 and consumer(db, "early")["problem"] is None
    publish_numbers(db, [1], "limited")
    await_consumer(db, "limited", acked=1, problem=None)


@pytest.mark.long_only
def test_give_up_after_ends_the_postponements_of_a_bare_429(db, app, relay):
    app.handle = lambda message: Answer(429)
    define(db, give_up_after="2 s")
    publish_numbers(db, [0])
    await_consumer(db, dead_lettered=1, retried=0)
    assert dead_letters(db)["m0"]["error"] == "exceeded the maximum message age of 2 s: the endpoint answered 429"
