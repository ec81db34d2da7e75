"""test_queue() shows what has reached a queue, whoever consumes it."""

import json
import random

import pytest

from checks import await_until
from consuming import call, effects, role
from draining import add, consume, drain, sqlstate, waiting

KEYS = ["order.placed", "order.paid", "order.paid.late", "mail"]
MATCHES = {"#": KEYS, "order.*": KEYS[:2], "order.#": KEYS[:3], "mail": ["mail"], "order.plcaed": []}


def reached(db, queue, column="id"):
    return [value for (value,) in db.sql(f"SELECT {column} FROM acemq.test_queue(%s)", (queue,))]


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long_only) for seed in (1, 2, 3))])
def test_each_queue_shows_its_messages_once_before_and_after_a_drain(app, seed):
    chance = random.Random(seed)
    patterns = {queue: chance.sample(list(MATCHES), 2) for queue in ("own", "other", "sql", "paused", "ordered")}
    call(app, "declare_exchange", "e")
    for queue in patterns:
        call(app, "declare_queue", queue)
        for pattern in patterns[queue]:
            call(app, "bind", queue, "e", pattern)
    consume(app, name="sql")
    consume(app, name="paused")
    consume(app, "ASSERT m.attempt > 1;", "ordered", ordered_by="routing_key", max_attempts=2)
    call(app, "consumer_pause", "paused")

    sent = []
    for step in "test_drain()", "test_drain('1 h')", "consumer_resume('paused')", "test_drain('1 h')":
        for key in chance.choices(KEYS, k=3):
            call(app, "outbox_add", "e", key, json.dumps(len(sent)))
            sent.append(key)
        expected = {queue: [n for n, key in enumerate(sent) if any(key in MATCHES[pattern] for pattern in bound)]
                    for queue, bound in patterns.items()}
        assert {queue: reached(app, queue, "payload") for queue in patterns} == expected
        app.sql(f"SELECT acemq.{step}")
        assert {queue: reached(app, queue, "payload") for queue in patterns} == expected


def test_a_drained_message_stays_whole_until_the_reset(app):
    app.sql("""SELECT acemq.declare_exchange('e', 'headers'), acemq.declare_queue('own'),
                      acemq.bind('own', 'e', '', '{"a": 1}'), acemq.bind('q', 'e')""")
    consume(app)
    for a in 1, 2:
        call(app, "outbox_add", "e", "k", "7", headers=json.dumps({"a": a}), correlation_id="c")
    whole = [{**waiting(app, "to_jsonb(test_messages)")[0][0], "queue": "own"}]
    with role(app, "tester") as tester:
        for _ in "before", "after":
            app.sql(f"SET ROLE {tester}")
            assert reached(app, "own", "to_jsonb(test_queue)") == whole
            app.sql("RESET ROLE")
            drain(app)
    assert waiting(app) == []
    call(app, "test_reset")
    assert reached(app, "own") == []


def test_scheduled_messages_retries_and_dead_letters_arrive_when_they_are_due(app):
    call(app, "declare_queue", "own")
    consume(app, "RAISE 'no';", max_attempts=2, retry_delay="1 min", dead_letters="queue")
    add(app, message_id="bad")
    call(app, "schedule_in", "1 h", "", "own", "1", message_id="outbox")
    call(app, "schedule_in", "1 h", "", "own", "1", message_id="ladder", via="ladder")
    drain(app)
    assert (reached(app, "own"), reached(app, "q", "attempt"), reached(app, "q.dlq")) == ([], [1], [])
    drain(app, "1 h")
    assert reached(app, "own") == ["outbox", "ladder"]
    assert (reached(app, "q", "attempt"), reached(app, "q.dlq")) == ([1, 2], ["bad"])


@pytest.mark.long_only
@pytest.mark.parametrize("seed", range(3))
def test_messages_are_listed_in_the_order_of_their_arrival(app, seed):
    """Each goes to a queue with a SQL consumer, or to one without, or to both.  The queue "all" gets every one."""
    chance = random.Random(seed)
    call(app, "declare_exchange", "e")
    for queue, pattern in ("all", "#"), ("own", "own.*"), ("q", "*.sql"):
        call(app, "declare_queue", queue)
        call(app, "bind", queue, "e", pattern)
    consume(app)
    messages = []  # the minute of arrival, the number and the routing key
    for now in 0, 100, 200, 300:
        for delay in chance.sample([0, 0, 0, 10, 20, 30, 140, 150, 260], 6):
            key = chance.choice(["own.sql", "own.none", "none.sql"])
            if delay:
                call(app, "schedule_in", f"{delay} min", "e", key, json.dumps(len(messages)),
                     via=chance.choice(["outbox", "ladder"]))
            else:
                call(app, "outbox_add", "e", key, json.dumps(len(messages)))
            messages.append((now + delay, len(messages), key))
        assert reached(app, "all", "payload") == [n for at, n, _ in sorted(messages) if at <= now]
        drain(app, "100 min")
        arrived = [(n, key) for at, n, key in sorted(messages) if at <= now + 100]
        assert reached(app, "all", "payload") == [n for n, _ in arrived]
        assert reached(app, "own", "payload") == [n for n, key in arrived if key.startswith("own")]
        assert reached(app, "q", "payload") == [effect["payload"] for effect in effects(app)]


@pytest.mark.long_only
def test_a_message_that_falls_due_without_a_drain_comes_after_the_others(app):
    call(app, "declare_queue", "own")
    call(app, "schedule_in", "500 ms", "", "own", "1", message_id="scheduled")
    add(app, queue="own", message_id="at once")
    await_until(lambda: len(reached(app, "own")) == 2)
    assert reached(app, "own") == ["at once", "scheduled"]


def test_the_first_route_is_read_from_x_death(app):
    deaths = [{"queue": "q.dlq", "exchange": "acemq.dlx", "routing-keys": ["q.dlq"]},
              {"queue": "q", "exchange": "mail", "routing-keys": ["mail.welcome", "cc"]}]
    for queue in "q.dlq.dlq", "q.dlq", "q", "other":
        add(app, queue=queue, headers=json.dumps({"x-death": deaths}))
    assert waiting(app, "exchange, routing_key") == [("mail", "mail.welcome")] * 3 + [("", "other")]


def test_an_unknown_queue_is_an_error(app):
    add(app, queue="misspelt")
    codes = [sqlstate(app, f"SELECT acemq.test_queue({name})") for name in ("'misspelt'", "''", "NULL")]
    assert codes == ["42704", "42704", "22004"]
