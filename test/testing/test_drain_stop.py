"""test_drain() with a queue's consumer that stops at a message.  test_consumer_stop.py has the same with a broker."""

import random

import pytest

from consuming import call, consumer, effects
from draining import add, consume, drain

FAIL_BAD = "IF m.payload::int IN (TABLE public.bad) THEN RAISE division_by_zero USING MESSAGE = 'no'; END IF;"
STOPPED = ("stopped", "exhausted 1 attempt: no")


def start(app, count, bad, **options):
    app.sql("CREATE TABLE bad AS SELECT unnest(%s::int[])", (bad,))
    consume(app, FAIL_BAD, on_error="stop", dead_letters="table", **options)
    for n in range(1, count + 1):
        add(app, n, message_id=f"m{n}")


def numbers(app):
    return [effect["payload"] for effect in effects(app)]


def dead(app):
    return [n for (n,) in app.sql("SELECT payload FROM acemq.dead_letters ORDER BY id")]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("options", [{}, {"ordered_by": "routing_key"}], ids=str)
def test_it_stays_stopped_until_a_resume_or_a_skip(app, options):
    start(app, 5, [2, 4], **options)
    assert drain(app) == [("acked", None), STOPPED]
    problem = f'failed at message "m2": {STOPPED[1]}' + (' (its ordered_by value is "q")' if options else "")
    assert (consumer(app)["state"], consumer(app)["problem"]) == ("stopped", problem)
    assert drain(app, "1 h") == []
    call(app, "consumer_resume", "q")
    assert drain(app) == [STOPPED]

    app.sql("DELETE FROM bad WHERE unnest = 2")
    call(app, "consumer_skip", "q")
    assert drain(app) == [("dead_lettered", STOPPED[1]), ("acked", None), STOPPED]
    assert app.sql("SELECT message_id, error_code FROM acemq.dead_letters") == [("m2", "22012")]
    app.sql("DELETE FROM bad; SELECT acemq.consumer_resume('q'), acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    drain(app)
    assert numbers(app) == [1, 3, 4, 5, 2]


def test_messages_that_other_queues_get_too_keep_their_place(app):
    start(app, 1, [1], ordered_by="header:x-acemq-type")
    consume(app, name="other")
    app.sql("""SELECT acemq.declare_exchange('e'), acemq.bind('q', 'e', '#'), acemq.bind('other', 'e', 'both');
               SELECT acemq.outbox_add('e', 'both', '2', type => 'q');
               SELECT acemq.outbox_add('e', 'one', '3', type => 'q')""")
    assert drain(app) == [STOPPED, ("acked", None)]
    app.sql("TRUNCATE bad, effects; SELECT acemq.consumer_resume('q')")
    drain(app)
    assert numbers(app) == [1, 2, 3]


def test_stop_after_counts_across_drains(app):
    start(app, 6, [1, 2, 4, 5, 6, 7, 8], stop_after=4)
    drain(app)
    add(app, 7)
    add(app, 8)
    assert drain(app) == [STOPPED] and dead(app) == [1, 2, 4, 5, 6]

    call(app, "test_reset")
    add(app, 9)
    assert drain(app) == [("acked", None)]


@pytest.mark.long_only
@pytest.mark.parametrize("seed", range(4))
def test_the_order_of_a_key_survives_retries_and_stops(app, seed):
    rng = random.Random(seed)
    start(app, 0, rng.sample(range(20), 6), ordered_by="header:key", max_attempts=2)
    for n in range(20):
        add(app, n, headers=f'{{"key": {n % 2}}}')
        for _ in range(rng.randrange(3)):
            app.sql(rng.choice(["SELECT acemq.test_drain()", "SELECT acemq.test_drain('1 min')",
                                "SELECT acemq.consumer_resume('q')"]))
    app.sql("DELETE FROM bad; SELECT acemq.consumer_resume('q')")
    drain(app, "1 min")
    assert sorted(numbers(app), key=lambda n: n % 2) == [*range(0, 20, 2), *range(1, 20, 2)]
