"""A 401 to a signed message stops the consumer if all messages get it, and blocks no others if only some do."""

import itertools

import pytest

from checks import await_until
from consuming import await_consumer, publish_all, publish_numbers
from doctor import await_clean_doctor, await_finding
from endpoint_app import ACCEPTED, Answer, dead_letters, define

NO_TOKEN = Answer(401, "the customer's token was revoked")


def refuse(app, names):
    app.handle = lambda message: NO_TOKEN if message["id"] in names else ACCEPTED


def keep_busy_until(db, app, condition):
    """Send good messages, each when the one before has been accepted."""
    numbers = itertools.count(1000)

    def send_one():
        accepted = len(app.accepted)
        publish_numbers(db, [next(numbers)])
        app.await_accepted(accepted + 1)
        return condition()

    await_until(send_one)


@pytest.mark.both_installs
def test_among_accepted_messages_the_eleventh_401_is_a_failed_attempt(db, app, relay):
    refuse(app, {"m0"})
    define(db, max_attempts=1)
    publish_numbers(db, range(2))
    keep_busy_until(db, app, lambda: dead_letters(db))
    assert dead_letters(db)["m0"]["error"].endswith("answered 401: " + NO_TOKEN.text)
    assert len(app.posts("m0")) >= 11
    await_consumer(db, state="consuming", problem=None, dead_lettered=1)


@pytest.mark.long_only
def test_many_messages_that_get_401_leave_turns_for_a_later_one(db, app, relay):
    """With nothing but 401s there is one request a second, and each of these is due again after 5 s at most."""
    refuse(app, {f"m{n}" for n in range(8)})
    define(db, max_attempts=1)
    publish_numbers(db, range(8))
    await_until(lambda: len(app.posts("m0")) >= 8, 120)
    await_consumer(db, state="stopped")
    publish_numbers(db, [8])
    app.await_accepted(1)
    assert dead_letters(db) == {}


@pytest.mark.long_only
def test_the_messages_behind_one_that_gets_401_do_not_fill_the_prefetch(db, app, relay):
    refuse(app, {"a0"})
    define(db, ordered_by="payload:key", prefetch=10)
    publish_all(db, [({"key": key}, {"message_id": f"{key}{n}"}) for key in "ab" for n in range(20)])
    assert [message["id"] for message in app.await_accepted(20)] == [f"b{n}" for n in range(20)]
    refuse(app, set())
    assert [message["id"] for message in app.await_accepted(40)[20:]] == [f"a{n}" for n in range(20)]


@pytest.mark.long_only
@pytest.mark.parametrize("options", [{}, {"ordered_by": "payload:key"}], ids=["unordered", "ordered"])
def test_a_login_in_front_is_named_and_not_hammered(db, app, relay, options):
    app.front = lambda request: Answer(401, "Please sign in")
    define(db, max_attempts=1, **options)
    publish_all(db, [({"key": n % 2}, {"message_id": f"m{n}"}) for n in range(50)])
    await_until(lambda: len(posts := app.posts()) >= 25 and posts[-1].at - posts[-6].at > 4.5, 120)
    await_finding(db, "consumers", "a login stands in front of the route: to a signed message "
                                   "the endpoint answered 401: Please sign in")
    assert len(app.posts()) < 50
    app.front = lambda request: None
    await_consumer(db, acked=50, state="consuming")
    assert dead_letters(db) == {}
    await_clean_doctor(db)
