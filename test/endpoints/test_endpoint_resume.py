"""consumer_resume() posts no dead letter again, whatever the route has answered."""

import pytest

from consuming import call
from doctor import hint
from endpoint_app import ACCEPTED, Answer, define
from held_orders import ORDERED, await_held, row_id, send


@pytest.mark.both_installs
def test_a_rejection_and_another_2xx_wait_for_a_person(db, app, relay):
    answers = {"1a": Answer(200, "done"), "2a": Answer(422, "no address")}
    app.handle = lambda message: answers.pop(message["id"], ACCEPTED)
    define(db, **ORDERED)
    send(db, "1a 2a 1b 2b")
    await_held(db, "1a 2a", "1b 2b")
    assert "its work may be done" in hint(db, "held keys")

    call(db, "consumer_pause", "q")
    call(db, "consumer_resume", "q")
    await_held(db, "1a 2a", "1b 2b")
    call(db, "dead_letter_retry", row_id(db, "2a"))
    call(db, "dead_letter_discard", row_id(db, "1a"))
    await_held(db, "", "")
    assert [len(app.posts(name)) for name in ("1a", "1b", "2a", "2b")] == [1, 1, 2, 1]
