"""Idempotency keys and order, also through kills and outages."""

import collections
import contextlib
import random
import signal
import threading
import time

import pytest

from checks import await_until
from consuming import await_consumer, consumer, publish, publish_all, publish_numbers
from endpoint_app import ACCEPTED, ROLE, Answer, claiming, dead_letters, define, endpoint_relay
from pooler import PgBouncer


def by_remainder(numbers, keys=5):
    groups = collections.defaultdict(list)
    for number in numbers:
        groups[number % keys].append(number)
    return groups


def publish_ordered(db, count, keys=5):
    publish_all(db, [({"n": n, "of": n % keys}, {"message_id": f"m{n}"}) for n in range(count)])


@pytest.mark.both_installs
@pytest.mark.parametrize("kills", [False, pytest.param(True, marks=pytest.mark.long_only)])
def test_effects_happen_once_and_in_order_through_failures(db, app, relay, kills):
    work, rng = claiming(db), random.Random(1)
    app.handle = lambda message: Answer(500) if message["attempt"] == 1 and rng.random() < 0.1 else work(message)
    define(db, concurrency=4, ordered_by="payload:of", retry_delay="10 ms", state=None)
    publish_ordered(db, 80)
    if kills:
        app.await_accepted(30)
        relay.stop(signal.SIGKILL)
        relay.start()
    await_until(lambda: db.value("SELECT count(*) FROM effects") >= 80)
    await_consumer(db, in_flight=0)
    assert by_remainder(db.value("SELECT array_agg(n ORDER BY place) FROM effects")) == by_remainder(range(80))
    assert dead_letters(db) == {}


@pytest.mark.parametrize("claims", [True, pytest.param(False, marks=pytest.mark.long_only)])
def test_a_duplicate_renews_its_key_and_another_event_under_its_id_is_rejected(db, app, relay, claims):
    if claims:
        app.handle = claiming(db)
    define(db)
    publish_all(db, [({"n": 1}, {"message_id": "order-7", "type": kind}) for kind in ("placed", "paid")])
    await_consumer(db, acked=1, rejected=1)
    db.sql("UPDATE acemq.idempotency SET expires_at = now() + '1 h'")
    publish(db, {"n": 1}, message_id="order-7", type="placed")
    await_consumer(db, duplicates=1)
    assert db.value("SELECT expires_at > now() + '23 h' FROM acemq.idempotency") and len(app.posts()) == 1
    assert 'already used by a message of the type "placed"' in dead_letters(db)["order-7"]["error"]


@pytest.mark.long_only
def test_a_duplicate_waits_for_its_running_twin(db, app, relay):
    release = threading.Event()
    app.handle = lambda message: (message["id"] == "m1" and release.wait(60), ACCEPTED)[1]
    define(db, concurrency=4)
    publish_numbers(db, [1, 1, 1, 2])
    await_consumer(db, acked=1, in_flight=3)
    release.set()
    await_consumer(db, acked=2, duplicates=2)
    assert len(app.posts("m1")) == 1


@pytest.mark.long_only
def test_a_key_that_another_process_confirms_meanwhile_is_not_posted(db, app, relay):
    def handle(message):
        if message["id"] == "m40":
            db.cluster.sql("SELECT acemq.idempotency_confirm('q:m41')", dbname=db.name)
            time.sleep(0.5)  # a slow call, after which the lookups are out of date
        return ACCEPTED

    app.handle = handle
    define(db)
    publish_numbers(db, range(50))
    await_consumer(db, acked=49, duplicates=1)


@pytest.mark.long_only
@pytest.mark.parametrize("commits", [True, False], ids=["committed", "open"])
def test_204_with_a_claimed_key_is_a_failed_attempt(db, app, relay, commits):
    connection = db.connect(autocommit=commits)

    def handle(message):
        if message["id"] == "m5":
            connection.cursor().execute("SELECT acemq.idempotency_claim('q:m5', '1 h')")
        return ACCEPTED

    app.handle = handle
    define(db, retry_delay="1 min")
    publish_numbers(db, range(10))
    row = await_consumer(db, acked=9, retried=1)
    assert row["last_error"] == "the endpoint answered 204 while the key was claimed and not confirmed"


@pytest.mark.long_only
def test_nothing_is_posted_again_while_keys_cannot_be_recorded(db, app, relay):
    db.sql("""CREATE FUNCTION full_disk() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$;
              CREATE TRIGGER full_disk BEFORE INSERT ON acemq.idempotency EXECUTE FUNCTION full_disk()""")
    define(db, max_attempts=1)
    publish_numbers(db, range(200))
    first = await_until(lambda: "disk_full" in (consumer(db)["last_error"] or "") and consumer(db))
    await_until(lambda: consumer(db)["last_error_at"] != first["last_error_at"])
    assert consumer(db)["acked"] == 0
    db.sql("DROP TRIGGER full_disk ON acemq.idempotency")
    await_consumer(db, acked=200)
    assert len(app.posts()) == 200


@pytest.mark.long_only
def test_lost_connections_repeat_no_request(db, app, relay):
    define(db, max_attempts=1, concurrency=2)
    app.handle = lambda message: (time.sleep(0.01), ACCEPTED)[1]
    publish_numbers(db, range(300))
    for count in (50, 150):
        app.await_accepted(count)
        db.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = %s"
               " AND datname = current_database()", (ROLE,))
    await_consumer(db, acked=300)
    assert len(app.posts()) == 300


@pytest.mark.long_only
def test_a_stop_lets_running_calls_finish(db, app, relay):
    app.handle = lambda message: (time.sleep(0.05), ACCEPTED)[1]
    define(db, concurrency=4)
    publish_numbers(db, range(100))
    app.await_accepted(10)
    assert relay.stop() == 0
    relay.start()
    app.await_accepted(100)
    await_consumer(db, acked=100)
    assert len(app.posts()) == 100


def test_a_bad_message_holds_only_its_key(db, app, relay):
    app.handle = lambda message: Answer(422, "no") if message["id"] == "m2" else ACCEPTED
    define(db, ordered_by="payload:of")
    publish_ordered(db, 8, keys=2)
    await_consumer(db, acked=5, in_flight=0, state="consuming")
    assert db.sql("SELECT message_id, held FROM acemq.dead_letters") == [("m2", 2)]
    app.handle = lambda message: ACCEPTED
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    assert [message["id"] for message in app.await_accepted(8)][5:] == ["m2", "m4", "m6"]


@pytest.mark.long_only
def test_an_ordered_endpoint_stops_at_a_bad_message_until_it_is_skipped(db, app, relay):
    app.handle = lambda message: Answer(422, "no") if message["id"] == "m2" else ACCEPTED
    define(db, ordered_by="payload:of", on_error="stop")
    publish_ordered(db, 6, keys=1)
    assert 'failed at message "m2"' in await_consumer(db, state="stopped")["problem"]
    assert [message["id"] for message in app.accepted] == ["m0", "m1"]
    db.sql("SELECT acemq.consumer_skip('q')")
    assert [message["id"] for message in app.await_accepted(5)] == ["m0", "m1", "m3", "m4", "m5"]
    assert list(dead_letters(db)) == ["m2"]


@pytest.mark.long_only
def test_a_success_removes_the_dead_letter_of_its_key(db, app, relay):
    answers = iter([Answer(422), ACCEPTED])
    app.handle = lambda message: next(answers)
    define(db)
    publish(db, {}, message_id="m")
    await_consumer(db, rejected=1)
    publish(db, {}, message_id="m")
    await_consumer(db, acked=1)
    assert dead_letters(db) == {}


@pytest.mark.long_only
def test_behind_a_pooler(db, app):
    pooler = PgBouncer(db.cluster, db.cluster.sockets, ROLE)
    app.handle = claiming(db)
    with contextlib.closing(pooler), endpoint_relay(db, app, **pooler.environment()):
        pooler.restart()
        define(db, concurrency=4, ordered_by="payload:of")
        publish_ordered(db, 200)
        app.await_accepted(50)
        pooler.restart()
        await_until(lambda: db.value("SELECT count(*) FROM effects") >= 200)
        await_consumer(db, in_flight=0)
    assert by_remainder(db.value("SELECT array_agg(n ORDER BY place) FROM effects")) == by_remainder(range(200))
