"""How the messages of a held key get into the table and out of it: core/receiver/held.c and the SQL that it calls."""

import concurrent.futures
import contextlib
import itertools
import json
import threading

import psycopg2
import pytest

from cluster import fetch
from consuming import assert_clean, await_consumer, call, consumer, effects, handler, publish, publish_all
from receiving import await_numbers, eventually, kill_worker, numbers

pytestmark = pytest.mark.both_installs

FAIL_BAD = "IF (m.payload ->> 'n')::int IN (TABLE public.bad) THEN RAISE 'declined'; END IF;"


def start(db, bad=(), code=FAIL_BAD, returns="void", **options):
    db.vhost.declare("q")
    db.sql("CREATE TABLE bad AS SELECT unnest(%s::int[]) AS n", (list(bad),))
    handler(db, code, returns=returns)
    define(db, **options)


def define(db, name="q", **options):
    call(db, "consumer_define", name, "q", "handle", json.dumps({"ordered_by": "payload:key", **options}))


def send(db, keys, first=0, **properties):
    """A message for each of `keys`, numbered from `first`."""
    publish_all(db, [({"n": n, "key": key}, {"message_id": f"m{n}", **properties})
                     for n, key in enumerate(keys, first)])


def rows(db):
    return db.sql("SELECT message_id, kind FROM acemq.dead_letter WHERE lane IS NOT NULL ORDER BY id")


def await_rows(db, count):
    eventually(lambda: len(rows(db)) == count, lambda: f"{count} rows, not {rows(db)[:20]}; {consumer(db)}")


def cure(db, name="q"):
    db.sql("DELETE FROM bad; SELECT count(acemq.dead_letter_retry(id)) FROM acemq.dead_letters")
    call(db, "consumer_resume", name)


def await_end(db, expected):
    assert await_numbers(db, len(expected)) == expected
    await_rows(db, 0)


@pytest.mark.quick
def test_a_dead_letter_holds_its_key_and_nothing_stays_unacknowledged(db):
    """The prefetch is smaller than what waits, and the rows come back in several pages."""
    start(db, [0], prefetch=10)
    send(db, "a" * 60 + "b", headers={"tenant": "acme"}, user_id="acemq", type="paid")
    assert await_numbers(db, 1) == [60]
    await_rows(db, 60)
    await_consumer(db, state="consuming", in_flight=0, dead_lettered=1)
    assert rows(db) == [("m0", "dead_lettered")] + [(f"m{n}", "held") for n in range(1, 60)]
    assert db.sql("SELECT DISTINCT ordering_key, type, headers, payload -> 'key' FROM acemq.held_messages") == [
        ("a", "paid", {"tenant": "acme"}, "a")]
    cure(db)
    send(db, "aaa", 61)
    await_end(db, [60, *range(60), 61, 62, 63])
    direct, _, held = effects(db)[:3]
    for attribute in ("type", "attempt", "exchange", "routing_key", "queue", "headers"):
        assert held[attribute] == direct[attribute]
    assert held["properties"]["user_id"] == "acemq"
    assert_clean(db)


def test_attempts_and_delays_outlast_a_restart(db):
    start(db, [0], max_attempts=3, retry_delay="1 day", retry_backoff=1)
    send(db, "aab")
    await_rows(db, 2)
    waiting = "SELECT attempts, error, due_at > now() + '23 h' FROM acemq.held_messages WHERE message_id = 'm0'"
    assert db.sql(waiting) == [(1, "declined", True)]
    await_consumer(db, in_flight=0, acked=1, problem=None)

    kill_worker(db)
    send(db, "ab", 3)
    assert await_numbers(db, 2) == [2, 4]
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages WHERE message_id = 'm0'")
    eventually(lambda: db.sql(waiting) == [(2, "declined", True)])
    db.sql("DELETE FROM bad; SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages WHERE message_id = 'm0'")
    await_end(db, [2, 4, 0, 1, 3])
    assert [effect["attempt"] for effect in effects(db)] == [1, 1, 3, 1, 1]


@pytest.mark.long_only
def test_a_message_is_not_acknowledged_before_its_row_is_stored(db):
    start(db, [0])
    send(db, "a")
    await_rows(db, 1)
    db.sql("""CREATE FUNCTION swallow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NULL; END $$;
              CREATE TRIGGER swallow BEFORE INSERT ON acemq.dead_letter FOR EACH ROW EXECUTE FUNCTION swallow()""")
    send(db, "aab", 1)
    eventually(lambda: "has kept a message from being added" in (consumer(db)["last_error"] or ""))
    await_consumer(db, in_flight=2, acked=1)
    db.sql("DROP TRIGGER swallow ON acemq.dead_letter")
    await_rows(db, 3)
    cure(db)
    await_end(db, [3, 0, 1, 2])


@pytest.mark.long_only
def test_duplicates_are_dropped_when_they_are_appended(db):
    """Their keys may have expired by the time that they would have their turn."""
    start(db, [1])
    send(db, "aa")
    await_rows(db, 1)
    publish_all(db, [({"n": n, "key": "a"}, {"message_id": f"m{n}"}) for n in (0, 1, 2, 2)])
    await_rows(db, 2)
    send(db, "aa", 2)
    await_rows(db, 3)
    assert rows(db) == [("m1", "dead_lettered"), ("m2", "held"), ("m3", "held")]
    db.sql("DELETE FROM acemq.idempotency")
    cure(db)
    await_end(db, [0, 1, 2, 3])


@pytest.mark.long_only
def test_a_copy_of_a_discarded_message_holds_no_key_and_another_body_does(db):
    start(db, [0])
    send(db, "aa")
    await_rows(db, 2)
    db.sql("DELETE FROM bad; SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    send(db, "a")
    send(db, "a", 2)
    await_end(db, [1, 2])
    publish(db, {"n": 3, "key": "a"}, message_id="m0")
    await_rows(db, 1)
    assert db.sql("SELECT cause, ordering_key FROM acemq.dead_letters ORDER BY id") == [
        ("discarded", None), ("discarded", "a")]


@pytest.mark.long_only
def test_rows_without_an_idempotency_key_run_once(db):
    start(db, [0, 150], idempotency_key="none", prefetch=20, concurrency=2)
    send(db, "a" * 300)
    await_rows(db, 300)
    db.sql("DELETE FROM bad WHERE n = 0; SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    await_numbers(db, 20)
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    cure(db)
    await_end(db, list(range(300)))


@pytest.mark.long_only
def test_a_failed_message_without_a_key_stops_the_consumer(db):
    start(db, [0])
    publish_all(db, [({"n": 0}, {"message_id": "m0"})])
    send(db, "a", 1)
    assert 'failed at message "m0"' in await_consumer(db, state="stopped")["problem"]
    call(db, "consumer_skip", "q")
    await_end(db, [1])


@pytest.mark.long_only
def test_expired_messages_and_requests_of_sagas_hold_nothing(db):
    start(db, [0, 2])
    send(db, "a")
    await_rows(db, 1)
    send(db, "a", 1, expiration="2000")
    send(db, "b", 2, headers={"acemq-reply-to": "acemq.saga.trip"})
    send(db, "ab", 3)
    assert await_numbers(db, 1) == [4]
    eventually(lambda: db.sql("SELECT FROM acemq.dead_letter WHERE expires_at < now()"))
    cure(db)
    await_end(db, [4, 0, 3])
    assert db.sql("SELECT message_id, ordering_key FROM acemq.dead_letters ORDER BY 1") == [("m1", None), ("m2", None)]


@pytest.mark.long_only
@pytest.mark.parametrize("options, meanwhile", [({"ordered_by": "payload:half"}, [5]), ({"ordered_by": "none"}, [4, 5]),
                                                ({"ordered_by": "payload:missing"}, [4, 5])], ids=str)
def test_lanes_follow_a_change_of_ordered_by(db, options, meanwhile):
    def send_halves(halves, first):
        publish_all(db, [({"n": n, "key": "a", "half": half}, {"message_id": f"m{n}"})
                         for n, half in enumerate(halves, first)])

    start(db, [0])
    send_halves("xxxx", 0)
    await_rows(db, 4)
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    define(db, **options)
    send_halves("xy", 4)
    db.sql("UPDATE acemq.consumer SET paused = false")
    assert await_numbers(db, len(meanwhile)) == meanwhile
    cure(db)
    await_end(db, meanwhile + [n for n in range(5) if n not in meanwhile])


@pytest.mark.long_only
def test_the_next_consumer_of_a_queue_gets_the_rows_of_a_dropped_one(db):
    start(db, [0])
    send(db, "aa")
    await_rows(db, 2)
    await_consumer(db, in_flight=0)
    call(db, "consumer_drop", "q")
    send(db, "ab", 2)

    # As after logical replication, which copies no sequence.
    db.sql("UPDATE acemq.dead_letter SET id = id + 1000")
    define(db, "heir")
    assert await_numbers(db, 1) == [3]
    await_rows(db, 3)
    cure(db, "heir")
    await_end(db, [3, 0, 1, 2])


@pytest.mark.long_only
def test_a_message_whose_key_is_unknown_waits_in_the_table_with_all_behind_it(db):
    start(db, [0], prefetch=5)
    send(db, "a")
    await_rows(db, 1)
    claim = "0" * 32
    publish(db, b"\xac\x01\x01" + claim.encode(), message_id="m1", content_type="application/json")
    send(db, "ab" * 5, 2)
    await_rows(db, 12)
    await_consumer(db, in_flight=0)
    assert numbers(db) == []

    db.sql("INSERT INTO acemq.claim_check (key, payload) VALUES (%s, %s)", (claim, b'{"n": 1, "key": "b"}'))
    assert await_numbers(db, 6) == [1, 3, 5, 7, 9, 11]
    cure(db)
    await_end(db, [1, 3, 5, 7, 9, 11, 0, 2, 4, 6, 8, 10])


@pytest.mark.long_only
def test_an_open_change_of_the_consumer_delays_only_the_appending(db):
    start(db, [0])
    send(db, "a")
    await_rows(db, 1)
    with contextlib.closing(db.connect()) as session:
        fetch(session, "SELECT acemq.consumer_pause('q')")
        send(db, "ab", 1)
        await_consumer(db, acked=1, in_flight=1)
    await_rows(db, 2)


def add_rows_like_the_first(db, count):
    """Each has a key of its own, and no other row or message is like it."""
    db.sql("""INSERT INTO acemq.dead_letter (consumer_id, consumer, run_as, queue, kind, attempts, headers, properties,
                                             body, lane, lane_rule, due_at)
              SELECT consumer_id, consumer, run_as, queue, kind, attempts, headers, properties,
                     body, 1000 + n, lane_rule, due_at
              FROM acemq.dead_letter, generate_series(1, %s) n;
              UPDATE acemq.consumer SET prefetch = prefetch""", (count,))


@pytest.mark.long_only
def test_it_stops_when_dead_letters_hold_ten_thousand_keys(db):
    start(db, [0, 2])
    send(db, "a")
    await_rows(db, 1)
    add_rows_like_the_first(db, 9998)
    send(db, "b", 1)
    await_numbers(db, 1)
    assert consumer(db)["state"] == "consuming"
    send(db, "c", 2)
    assert "10000 dead letters hold a key each" in await_consumer(db, state="stopped")["problem"]
    send(db, "cd", 3)
    cure(db)
    await_rows(db, 0)
    assert [n for n in await_numbers(db, 5) if n in (2, 3)] == [2, 3]


@pytest.mark.long_only
def test_that_stop_returns_until_fewer_keys_are_held(db):
    def discard_one():
        db.sql("SELECT acemq.dead_letter_discard(max(id)) FROM acemq.dead_letter")

    start(db, [0])
    send(db, "a")
    await_rows(db, 1)
    add_rows_like_the_first(db, 10_000)
    assert "retry or discard" in await_consumer(db, state="stopped")["problem"]
    send(db, "b", 1)
    call(db, "consumer_resume", "q")
    eventually(lambda: db.value("SELECT stopped IS NOT NULL FROM acemq.consumer"))
    discard_one()
    eventually(lambda: "10000 dead letters" in (consumer(db)["problem"] or "") and consumer(db)["state"] == "stopped")
    assert db.value("SELECT count(*) FROM effects") == 0
    discard_one()
    assert await_numbers(db, 1) == [1]


@pytest.mark.long_only
def test_calls_of_an_operator_do_not_stop_the_free_keys(db, by_size):
    """The calls follow each other faster than the held keys can be listed."""
    start(db, [0, 1], max_attempts=2, retry_delay="1 day")
    send(db, "a")
    await_rows(db, 1)
    add_rows_like_the_first(db, by_size(gate=20_000, release=30_000, long=300_000))
    send(db, "bbc", 1)
    await_numbers(db, 1)
    db.sql("DELETE FROM bad WHERE n = 1")
    [(waiting,)] = db.sql("SELECT id FROM acemq.dead_letter WHERE message_id = 'm1'")
    has_ended = threading.Event()

    def discard_rows():
        with contextlib.closing(db.connect(autocommit=True)) as session:
            for row in itertools.count(100):
                fetch(session, "SELECT acemq.dead_letter_discard(%s)", (row,))
                if has_ended.wait(0.02):
                    return

    with concurrent.futures.ThreadPoolExecutor() as pool:
        discards = pool.submit(discard_rows)
        try:
            eventually(lambda: not db.sql("SELECT FROM acemq.dead_letter WHERE id = 110"))
            send(db, "adef", 4)
            assert await_numbers(db, 4) == [3, 5, 6, 7]
            call(db, "dead_letter_retry", waiting)
            assert await_numbers(db, 6)[4:] == [1, 2]
        finally:
            has_ended.set()
        discards.result()


@pytest.mark.long_only
def test_rows_are_adopted_and_sorted_anew_in_pages(db, by_size):
    """The receiver's process also sends, so none of its transactions may grow with the rows that wait."""
    count = by_size(gate=1200, release=12_000, long=120_000)
    start(db, range(3))
    send(db, "abc" * (count // 3))
    eventually(lambda: db.value("SELECT count(*) FROM acemq.dead_letter") == count)
    call(db, "consumer_drop", "q")
    db.sql("""CREATE TABLE changes (transaction xid8);
              CREATE FUNCTION note_change() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
              AS 'BEGIN INSERT INTO public.changes VALUES (pg_current_xact_id()); RETURN NULL; END';
              CREATE TRIGGER note_change AFTER UPDATE OF consumer_id, lane ON acemq.dead_letter
              FOR EACH ROW EXECUTE FUNCTION note_change()""")
    define(db, "renamed")
    send(db, "ad", count)
    assert await_numbers(db, 1) == [count + 1]
    assert db.value("SELECT count(*) FROM changes GROUP BY transaction ORDER BY 1 DESC LIMIT 1") <= 500
    cure(db, "renamed")
    handled = await_numbers(db, count + 2)[1:]
    assert sorted(handled, key=lambda n: n % 3) == sorted(range(count + 1), key=lambda n: n % 3)


@pytest.mark.long_only
def test_keys_that_wait_for_a_retry_do_not_count_toward_that(db):
    start(db, [0], max_attempts=2, retry_delay="1 day")
    send(db, "a")
    await_rows(db, 1)
    add_rows_like_the_first(db, 12000)
    send(db, "ab", 1)
    await_rows(db, 12002)
    await_consumer(db, state="consuming", problem=None, acked=1, in_flight=0)


@pytest.mark.long_only
def test_the_default_and_what_hold_needs(db):
    def defined(function="handle", **options):
        call(db, "consumer_define", "q", "q", function, json.dumps({"ordered_by": "id", **options}))
        return db.sql("SELECT on_error, dead_letters FROM acemq.consumer")[0]

    handler(db)
    handler(db, "RETURN '1';", "answer", "jsonb")
    assert defined() == defined(on_error="HOLD") == defined(dead_letters="table") == ("hold", "table")
    assert defined(dead_letters="queue") == ("stop", "queue")
    assert defined(stop_after=3) == defined(on_error="stop") == ("stop", "table")
    assert defined("answer", mode="serve") == (None, "queue")
    for options in [{"ordered_by": "none"}, {"dead_letters": "queue"}, {"function": "answer", "mode": "serve"}]:
        with pytest.raises(psycopg2.errors.InvalidParameterValue, match='invalid value for argument "on_error"'):
            defined(on_error="hold", **options)
    assert defined(dead_letters="queue") == ("stop", "queue")
    call(db, "consumer_alter", "q", on_error="hold")
    assert db.sql("SELECT on_error, dead_letters FROM acemq.consumer") == [("hold", "table")]
    call(db, "consumer_alter", "q", ordered_by="none")
    assert db.sql("SELECT on_error, dead_letters FROM acemq.consumer") == [(None, "table")]


def test_an_ordered_consumer_can_become_a_responder_without_naming_on_error(db):
    handler(db)
    handler(db, "RETURN '1';", "answer", "jsonb")
    call(db, "consumer_define", "q", "q", "handle", json.dumps({"ordered_by": "id"}))
    with pytest.raises(psycopg2.errors.InvalidParameterValue, match='invalid value for argument "on_error"'):
        call(db, "consumer_alter", "q", "answer", mode="serve", on_error="hold")
    call(db, "consumer_alter", "q", "answer", mode="serve")
    assert db.sql("SELECT mode, on_error FROM acemq.consumer") == [("serve", None)]


@pytest.mark.long_only
def test_a_request_of_a_saga_that_has_waited_in_a_row_holds_nothing_either(db):
    start(db, [0, 1], max_attempts=2, retry_delay="10 ms")
    send(db, "a")
    eventually(lambda: rows(db) == [("m0", "dead_lettered")])
    send(db, "a", 1, headers={"acemq-reply-to": "acemq.saga.trip"})
    send(db, "a", 2)
    await_rows(db, 3)
    db.sql("DELETE FROM bad WHERE n = 0; SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    await_end(db, [0, 2])
    assert db.sql("SELECT message_id, ordering_key, acemq.dead_letter_retry(id) FROM acemq.dead_letters") == [
        ("m1", None, False)]
