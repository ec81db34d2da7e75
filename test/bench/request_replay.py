"""acemq.request() to a SQL responder, and acemq.replay(), against C clients (baseline/request.c)."""

import concurrent.futures
import statistics
import time

from consume import SCHEMA, prepare
from dead_rows import await_rows, define, multiply
from figures import figure
from pgbench import alternate
from stage import EXCHANGE, QUEUE

RESPONDER = """
CREATE FUNCTION respond(m acemq.message) RETURNS jsonb LANGUAGE plpgsql
AS $$ BEGIN INSERT INTO effects (payload) VALUES (m.payload); RETURN m.payload; END $$;
CREATE FUNCTION fail(jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN RAISE 'no'; END $$;
"""
DEAD = QUEUE + ".dlq"


def round_trip(stage, database):
    shape = {"queue": QUEUE, "count": 200 if stage.quick else 500, "timeout_s": 30}

    def ours():
        prepare(stage, database, 0)
        database.sql(f"SELECT acemq.consumer_create('bench', '{QUEUE}', 'respond', mode => 'serve')")
        times = stage.baseline("ask", database, **shape)
        database.sql("SELECT acemq.consumer_drop('bench')")
        return statistics.median(times.values())

    def plain():
        prepare(stage, database, 0)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(stage.baseline, "respond", database, **shape)
            return statistics.median(stage.baseline("request", **shape).values())

    runs = alternate(stage.rounds, {"ours": ours, "plain": plain})
    return figure("request", "round trip to a SQL responder, p50", "ms", runs["ours"], runs["plain"], "lower", 2, 1.2)


def fill_dead_letters(stage, count):
    """A classic queue with so many messages, and the empty quorum queue that they go back to."""
    stage.vhost.delete(QUEUE)
    stage.vhost.delete(DEAD)
    stage.vhost.declare(DEAD, exchange=EXCHANGE)
    stage.baseline("publish", count=count, window=1000)
    with stage.vhost.channel() as channel:
        channel.queue_unbind(DEAD, EXCHANGE, "#")
    stage.fresh_queue("quorum")


def replay_rate(stage, database, count):
    fill_dead_letters(stage, count)
    begun = time.monotonic()
    assert database.value("SELECT moved FROM acemq.replay(%s)", (DEAD,)) == count
    return count / (time.monotonic() - begun)


def replay(stage, database):
    """The loop moves a twentieth of the messages."""
    count = 20_000 if stage.quick else 100_000

    def plain():
        fill_dead_letters(stage, count // 20)
        return stage.baseline("replay", queue=DEAD, count=count // 20)["rate"]

    runs = alternate(stage.rounds, {"ours": lambda: replay_rate(stage, database, count), "plain": plain})
    return figure("request", f"replay of {count:,}", "messages/s", runs["ours"], runs["plain"], "higher", 3)


def dead_letter_retry(stage, database):
    """From the start of the call until the broker has confirmed the last message; the statement alone is printed."""
    count = 20_000 if stage.quick else 100_000

    def ours():
        prepare(stage, database, 0)
        define(database, "bench", QUEUE, "fail")
        stage.baseline("publish", count=1, window=1)
        await_rows(database, 1)
        database.sql("SELECT acemq.consumer_pause('bench')")
        multiply(database, count)
        begun = time.monotonic()
        assert database.value("SELECT sum(acemq.dead_letter_retry(id)::int) FROM acemq.dead_letters") == count
        print(f"the statement alone: {count / (time.monotonic() - begun):,.0f} messages/s")
        database.sql("SELECT acemq.outbox_sweep('10 min')")
        rate = count / (time.monotonic() - begun)
        database.sql("SELECT acemq.consumer_drop('bench')")
        return rate

    runs = alternate(stage.rounds, {"ours": ours, "replay": lambda: replay_rate(stage, database, count)})
    return figure("request", f"dead_letter_retry of {count:,}", "messages/s", runs["ours"], runs["replay"], "higher", 1)


def measure(stage):
    """--match takes round_trip, replay or dead_letter_retry."""
    with stage.database("request") as database:
        database.sql(SCHEMA + RESPONDER)
        groups = (round_trip, replay, dead_letter_retry)
        yield from (group(stage, database) for group in groups if stage.wants(group.__name__))
