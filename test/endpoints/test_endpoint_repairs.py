"""The groups and the corrections of an endpoint's dead letters."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, publish, publish_all
from dead_rows import await_rows
from endpoint_app import ACCEPTED, Answer, define

pytestmark = [pytest.mark.both_installs, pytest.mark.long_only]


def test_failures_are_grouped_by_status_and_rejections_by_text(db, app, relay):
    answers = {"a1": Answer(500, "timeout"), "a2": Answer(500, "no memory"), "b1": Answer(404, "timeout"),
               "c1": Answer(422, "order 7 is closed"), "c2": Answer(422, "order 18 is closed"),
               "d1": Answer(422, "order 7 is unpaid")}
    app.handle = lambda message: answers[message["id"]]
    define(db, max_attempts=1)
    publish_all(db, [({}, {"message_id": name}) for name in answers])
    await_rows(db, len(answers))
    assert db.sql("SELECT array_agg(message_id ORDER BY message_id) FROM acemq.dead_letters"
                  " GROUP BY error_group ORDER BY 1") == [(["a1", "a2"],), (["b1"],), (["c1", "c2"],), (["d1"],)]


def test_the_first_body_stays_until_the_endpoint_accepts_a_correction(db, app, relay):
    app.handle = lambda message: ACCEPTED if message["payload"] == {"n": 2} else Answer(422)
    define(db, max_attempts=1)
    publish(db, {"n": 0}, message_id="m1")
    call(db, "dead_letter_retry", await_rows(db, 1)[0]["id"], '{"n": 1}')
    again, = await_rows(db, 1)
    assert (again["payload"], again["first_payload"]) == ({"n": 1}, {"n": 0})
    call(db, "dead_letter_retry", again["id"], '{"n": 2}')
    await_consumer(db, acked=1)
    await_until(lambda: not db.sql("TABLE acemq.dead_letter"), WAIT)
