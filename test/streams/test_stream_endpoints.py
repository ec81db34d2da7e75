"""An endpoint reads a stream, one request at a time."""

import json
import threading

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from consuming import await_consumer, call, consumer
from endpoint_app import ACCEPTED, ROLE, Answer, App, endpoint_relay
from stream_site import StreamSite
from streaming import SMALL_RETENTION, append, append_events, await_retention, declare


@pytest.fixture
def app(db):
    with App() as application, endpoint_relay(db, application) as relay:
        application.relay = relay
        yield application
        print(relay.logged())


def define(db, **options):
    call(db, "consumer_define", "q", "q", "acemq.endpoint",
         json.dumps({"stream_offset": "first", "run_as": ROLE} | options))


def accepted(app, count):
    return [message["payload"]["n"] for message in app.await_accepted(count)]


@pytest.mark.both_installs
def test_each_request_follows_the_record_of_the_one_before(db, app):
    positions = []

    def handle(message):
        positions.append(db.cluster.sql("SELECT handled FROM acemq.consumer_position", dbname=db.name)[0][0])
        return Answer(500) if message["id"] == "m2" and message["attempt"] == 1 else ACCEPTED

    app.handle = handle
    declare(db)
    append_events(db, [("a", 0), ("a", 1), ("a", 1), ("a", 2), ("b", 3), ("b", 4), ("a", 5), ("b", 6)])
    define(db, events=["a"], retry_delay="10 ms")
    row = await_consumer(db, stream_position=7, acked=4, duplicates=1, retried=1, passed_over=3)
    assert accepted(app, 4) == [0, 1, 2, 5] and positions == [None, 0, 2, 2, 3]
    assert (row["max_attempts"], row["on_error"]) == (25, "stop")
    await_consumer(db, stream_lag="00:00:00")


def test_a_refused_message_stops_it_and_keeps_its_key(db, app):
    """These messages have no id."""
    app.handle = lambda message: Answer(422, "no") if message["payload"]["n"] == 1 else ACCEPTED
    declare(db)
    append(db, [0, 0, 1, 2], content_type="application/json")
    define(db)
    assert "offset 2" in await_consumer(db, state="stopped", stream_position=1)["problem"]
    app.relay.stop()
    app.relay.start()
    call(db, "consumer_resume", "q")
    await_until(lambda: len(app.posts()) == 4 and consumer(db)["state"] == "stopped")
    first, second, refused, again = (request.message["key"] for request in app.posts())
    assert first != second and refused == again

    call(db, "consumer_skip", "q")
    assert accepted(app, 3) == [0, 0, 2]
    assert db.sql("SELECT payload FROM acemq.dead_letters") == [({"n": 1},)]


@pytest.mark.long_only
def test_an_outage_needs_nobody(db, app):
    declare(db)
    define(db, max_attempts=1)
    await_consumer(db, state="consuming")
    app.stop()
    append_events(db, [("a", 0), ("a", 1)])
    await_consumer(db, state="stopped")
    app.handle = lambda _: Answer(503, "back tomorrow", {"Retry-After": "86400"})
    app.start()
    await_until(lambda: "it tries offset 0 again at" in str(consumer(db)["problem"]), what=lambda: consumer(db))
    assert "back tomorrow" in await_consumer(db, in_flight=0)["problem"]
    assert db.value("SELECT error FROM acemq.consumer_position") is None

    app.handle = lambda _: ACCEPTED
    app.relay.stop()
    app.relay.start()
    assert accepted(app, 2) == [0, 1]


@pytest.mark.long_only
def test_a_locked_position_repeats_no_request(db, app):
    declare(db)
    define(db)
    append_events(db, [("a", 0)])
    await_consumer(db, stream_position=0)
    seek = db.connect()
    fetch(seek, "SELECT acemq.consumer_seek('q', '9')")
    append_events(db, [("a", 1), ("a", 2)])
    await_consumer(db, last_error="another transaction has locked its position")
    seek.rollback()
    await_consumer(db, stream_position=2)
    assert [request.message["id"] for request in app.posts()] == ["m0", "m1", "m2"]


def test_it_seeks_only_forward(db, app):
    declare(db)
    append_events(db, [("a", 0), ("a", 1)])
    define(db)
    await_consumer(db, stream_position=1)
    for target in ("first", "0", "1", "last", "2020-01-01"):
        with pytest.raises(psycopg2.errors.FeatureNotSupported, match="second endpoint.*repeats"):
            call(db, "consumer_seek", "q", target)
    with pytest.raises(psycopg2.errors.FeatureNotSupported):
        db.sql("SELECT acemq.consumer_seek('q', 'next'), acemq.consumer_seek('q', '0')")
    call(db, "consumer_seek", "q", "3")
    append_events(db, [("a", 2), ("a", 3), ("a", 0), ("a", 4)])
    assert accepted(app, 4) == [0, 1, 3, 4]


@pytest.mark.long_only
def test_it_seeks_anywhere_once_retention_has_overtaken_it(db, app):
    declare(db, **SMALL_RETENTION)
    append_events(db, [("a", 0)])
    define(db)
    await_consumer(db, stream_position=0)
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    append(db, range(1, 30), padding=3000, content_type="application/json")
    await_retention(db, beyond=5)
    call(db, "consumer_resume", "q")
    assert "discarded unread" in await_consumer(db, state="stopped")["problem"]
    call(db, "consumer_seek", "q", "first")
    await_until(lambda: app.accepted[-1]["payload"] == {"n": 29})


@pytest.mark.long_only
@pytest.mark.parametrize("commits_before", [True, False], ids=["its commit is lost", "it commits on the standby"])
def test_a_request_that_runs_during_a_failover(broker, install, commits_before):
    events = [("a", n) for n in range(4)]
    replicated = 2 if commits_before else 1
    is_posted, may_continue = threading.Event(), threading.Event()

    def handle(message):
        if message["id"] != "m2" or is_posted.is_set():
            return site.route(message)
        answer = site.route(message) if commits_before else None
        is_posted.set()
        may_continue.wait(60)
        return answer or site.route(message)

    with StreamSite(broker, install, relays=1) as site:
        site.app.handle = handle
        site.define_endpoint(timeout="2 min")
        append_events(site.db, events[:replicated])
        await_until(lambda: site.sql("SELECT FROM acemq.consumer_position WHERE handled = %s", (replicated - 1,)))
        with site.failover():
            append_events(site.db, events[replicated:])
            assert is_posted.wait(60)
        may_continue.set()

        if commits_before:
            site.await_numbers("route", [0, 1, 2, 3])
        else:
            await_until(lambda: site.sql("SELECT FROM acemq.consumers WHERE state = 'stopped'"
                                         " AND problem LIKE '%before the messages from offset 1 on%'"), what=site.logs)
            site.sql("SELECT acemq.consumer_resume('route')")
            site.await_numbers("route", [0, 2, 1, 3])
