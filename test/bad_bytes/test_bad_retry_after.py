"""Whatever bytes an answer has in Retry-After, its message is postponed by at most a day, and loses no attempt."""

import pytest

from checks import await_until
from consuming import consumer, publish_numbers
from endpoint_app import ACCEPTED, App, define, endpoint_relay
from spoiling import spoiled

pytestmark = pytest.mark.both_installs

GOOD = [b"29.503", b"Sun Jan 10 2027 00:25:30 GMT+0900 (Japan Standard Time)"]
UNREADABLE = [b"", b"soon", b"-5", b"1.5e", b"30,5", b"\xff\xfe", b"Sat, 09 Jan 2100 23:25:30 CST",
              b"2100-01-01T00:00:00"]


def is_header(value):
    """libcurl takes an answer with any other value for none."""
    return len(value) < 50_000 and not set(value) & set(b"\0\r\n")


def test_any_value_postpones_and_an_unreadable_one_briefly(db, rng):
    values = UNREADABLE + [value for good in GOOD for _, value in spoiled(good, rng) if is_header(value)]
    answers = {n: [b"HTTP/1.1 409 X\r\nConnection: close\r\nRetry-After: " + value + b"\r\n\r\n"]
               for n, value in enumerate(values)}

    with App() as app, endpoint_relay(db, app):
        app.handle = lambda message: answers.pop(message["payload"]["n"], ACCEPTED)
        define(db, max_attempts=1, ordered_by="payload:n")
        publish_numbers(db, range(len(values)))

        def waiting():
            return {n for (n,) in db.sql("SELECT (payload -> 'n')::int FROM acemq.held_messages"
                                         " WHERE due_at < now() + '1 day 1 min'")}

        def accepted():
            return {message["payload"]["n"] for message in app.accepted}

        await_until(lambda: accepted() >= set(range(len(UNREADABLE))) and len(accepted() | waiting()) == len(values),
                    30, lambda: str(consumer(db)))
        assert db.sql("TABLE acemq.dead_letters") == []
