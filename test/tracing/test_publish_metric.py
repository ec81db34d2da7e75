"""acemq.publish.total, on both installs."""

from checks import await_until
from consuming import WAIT, call


def test_the_outcomes_of_the_libraries(either):
    db = either
    db.vhost.declare("full", x_max_length=0, x_overflow="reject-publish")
    call(db, "declare_exchange", "events", unroutable="drop")
    call(db, "topology_wait", f"{WAIT} s")

    def totals():
        return dict(db.sql("SELECT labels ->> 'outcome', sum(value) FROM acemq.metrics"
                           " WHERE name = 'acemq.publish.total' GROUP BY 1 HAVING sum(value) > 0"))

    db.sql("SELECT acemq.outbox_add(exchange, 'q', '1') FROM unnest(ARRAY['', '', 'events']) exchange")
    await_until(lambda: totals() == {"confirmed": 2, "unroutable": 1}, WAIT, totals)
    db.sql("SELECT acemq.outbox_add('', 'full', '1')")
    await_until(lambda: "failed" in totals(), WAIT, totals)
    assert {**totals(), "failed": 1} == {"confirmed": 2, "unroutable": 1, "failed": 1}


def test_a_message_that_cannot_be_built_is_refused(db):
    db.sql("INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, headers)"
           " VALUES ('m', '', 'k', '', '', '[1]')")
    query = "SELECT labels FROM acemq.metrics WHERE name = 'acemq.publish.total' AND value > 0"
    assert await_until(lambda: db.sql(query), WAIT) == [({"exchange": "", "routing.key": "k", "outcome": "refused"},)]
