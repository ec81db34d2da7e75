"""With ordered_by, the messages of one key take effect in queue order."""

import random

import pytest

from checks import await_until
from cluster import fetch
from consuming import assert_clean, await_consumer, call, consume, consumer, handler, publish_all, publish_numbers, role
from doctor import await_clean_doctor
from receiving import (AT_GATE, await_numbers, close_connections, closed_gate, eventually, handlers, kill_worker,
                       numbers, set_for_database)


def publish_keyed(db, count, keys):
    publish_all(db, [({"n": n, "key": n % keys}, {"message_id": f"m{n}"}) for n in range(count)])


def assert_keys_ascend(handled, count, keys):
    for key in range(keys):
        assert [n for n in handled if n % keys == key] == list(range(key, count, keys))


@pytest.mark.quick
@pytest.mark.both_installs
def test_order_across_processes_and_retries(db, long_run):
    count = 10000 if long_run else 3000
    db.vhost.declare("q", x_queue_type="quorum")
    consume(db, "IF m.attempt = 1 AND (m.payload ->> 'n')::int % 19 = 0 THEN RAISE 'once'; END IF;", declare=False,
            ordered_by="payload:key", concurrency=4, max_attempts=2, retry_delay="5 ms")
    publish_keyed(db, count, 20)
    assert_keys_ascend(await_numbers(db, count), count, 20)
    assert len(handlers(db)) == 4
    await_consumer(db, acked=count, retried=len(range(0, count, 19)), duplicates=0)
    assert_clean(db)


@pytest.mark.long_only
def test_order_across_faults(db):
    db.vhost.declare("q", x_queue_type="quorum")
    consume(db, "PERFORM pg_sleep(0.005);", declare=False, ordered_by="payload:key", concurrency=3)
    publish_keyed(db, 1500, 7)
    faults = [lambda: db.sql("SELECT pg_terminate_backend(unnest(%s::int[]))", (handlers(db),)),
              lambda: kill_worker(db),
              lambda: close_connections(db),
              lambda: call(db, "consumer_alter", "q", prefetch=consumer(db)["prefetch"] + 1)]
    for step, fault in enumerate(faults, 1):
        await_numbers(db, step * 250)
        fault()
    assert_keys_ascend(await_numbers(db, 1500), 1500, 7)


@pytest.mark.long_only
def test_order_across_a_broker_crash(db, broker, long_run):
    """The worker is made to reconnect the moment the broker listens, before the queue has recovered."""
    db.vhost.declare("q", x_queue_type="quorum")
    broker.save_queues()
    consume(db, AT_GATE, declare=False, ordered_by="routing_key", prefetch=10, timeout="10 min")
    for turn in range(5 if long_run else 1):
        with closed_gate(db):
            publish_numbers(db, range(turn * 50, turn * 50 + 50))
            await_consumer(db, in_flight=10)
            broker.kill()
            await_consumer(db, state="waiting")
        broker.start()
        db.sql("SELECT pg_reload_conf()")
        assert await_numbers(db, turn * 50 + 50) == list(range(turn * 50 + 50))
        await_consumer(db, in_flight=0)


def test_a_retry_holds_back_only_its_key(db):
    consume(db, "IF m.payload ? 'fail' THEN RAISE 'later'; END IF;",
            ordered_by="header:key", max_attempts=2, retry_delay="4 min")
    a, b = {"headers": {"key": "a"}}, {"headers": {"key": "b"}}
    publish_all(db, [({"fail": 1}, a), ({"n": 1}, a), ({"n": 2}, b), ({"fail": 1}, {}), ({"n": 3}, {})])
    await_consumer(db, acked=2, retried=2, in_flight=0)
    assert numbers(db) == [2, 3]
    assert db.sql("SELECT payload FROM acemq.held_messages ORDER BY id") == [({"fail": 1},), ({"n": 1},)]


@pytest.mark.long_only
@pytest.mark.both_installs
def test_later_messages_wait_for_one_that_has_failed(db):
    consume(db, "IF m.payload ->> 'n' = '1' THEN RAISE 'not yet'; END IF;", ordered_by="payload:key",
            on_error="stop")
    publish_keyed(db, 3, 1)
    await_until(lambda: consumer(db)["state"] == "stopped" or len(numbers(db)) == 2, 60)
    assert numbers(db) == [0]
    handler(db, name="handle_q")
    call(db, "consumer_resume", "q")
    assert await_numbers(db, 3) == [0, 1, 2]
    assert_clean(db)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_which_definitions_hold_by_default(db):
    def on_error(function, *arguments, **options):
        call(db, function, "q", *arguments, **options)
        return consumer(db)["on_error"]

    function, responder = handler(db), handler(db, "RETURN '1';", "answer", "jsonb")
    assert on_error("consumer_define", "q", function, '{"ordered_by": "id"}') == "hold"
    with_gaps = '{"ordered_by": "id", "on_error": "dead_letter"}'
    assert on_error("consumer_define", "q", function, with_gaps) == "dead_letter"
    assert on_error("consumer_alter", max_attempts=2) == "dead_letter"
    assert on_error("consumer_define", "q", responder, '{"ordered_by": "id", "mode": "serve"}') is None
    assert on_error("consumer_define", "q", function) == "hold"
    assert on_error("consumer_define", "q", function, '{"ordered_by": "none"}') is None
    assert on_error("consumer_alter", ordered_by="id") == "hold"

    db.sql("UPDATE acemq.consumer SET on_error = NULL, given_options = NULL")  # as 1.5.0 has stored it
    assert on_error("consumer_create", "q", function, ordered_by="id") is None
    assert on_error("consumer_alter", max_attempts=2) == "stop"
    assert on_error("consumer_alter", max_attempts=1) == on_error("consumer_create", "q", function, ordered_by="id")
    assert consumer(db)["on_error"] == "stop"
    assert on_error("consumer_define", "q", function, '{"ordered_by": "id"}') == "hold"


@pytest.mark.long_only
def test_a_single_active_consumer_hands_over_in_order(db):
    db.vhost.declare("q", x_queue_type="quorum", x_single_active_consumer=True)
    function = handler(db, "PERFORM pg_sleep(0.005);")
    for name in "ab":
        # As 4.0.0 has accepted it.
        db.sql("""SELECT acemq.consumer_create(%s, 'unused', %s, ordered_by => 'routing_key',
                                               idempotency_key => 'none');
                  UPDATE acemq.consumer SET queue = 'q' WHERE queue = 'unused'""", (name, function))
        await_consumer(db, name, state="consuming")
    for turn, name in enumerate("ab" * 5):
        publish_numbers(db, range(turn * 60, turn * 60 + 60))
        await_numbers(db, turn * 60 + 1)
        call(db, "consumer_pause", name)
        await_consumer(db, name, state="paused")
        call(db, "consumer_resume", name)
        await_consumer(db, name, state="consuming")
    assert await_numbers(db, 600) == list(range(600))
    assert consumer(db, "a")["acked"] > 0 and consumer(db, "b")["acked"] > 0


@pytest.mark.long_only
def test_it_waits_for_a_connection_that_still_holds_messages(db):
    """As after a failover, when the broker has not yet noticed that the old primary is gone."""
    db.vhost.declare("q", x_queue_type="quorum")
    publish_numbers(db, range(10))
    with db.vhost.channel() as channel:
        channel.basic_qos(prefetch_count=3)
        channel.basic_consume("q", lambda *_: None)
        eventually(lambda: db.vhost.count("q") == 7)
        call(db, "consumer_create", "q", "q", handler(db), ordered_by="routing_key")
        eventually(lambda: "another consumer" in (consumer(db)["problem"] or ""))
        close_connections(db)
    assert await_numbers(db, 10) == list(range(10))


@pytest.mark.long_only
def test_a_key_that_cannot_be_read_at_once(db):
    """Behind a claim check it takes a transaction, which the worker skips while the outbox is locked."""
    db.vhost.declare("q")
    db.sql("SET acemq.claim_check_threshold = 1")
    db.sql("SELECT acemq.outbox_add('', 'q', jsonb_build_object('n', n, 'key', n % 2)) FROM generate_series(0, 199) n")
    call(db, "outbox_sweep", "60 s")
    consume(db, "PERFORM pg_sleep(random() / 50);", declare=False, on_error="dead_letter",
            ordered_by="payload:key", concurrency=4, prefetch=8)
    await_numbers(db, 10)
    session = db.connect()
    fetch(session, "LOCK acemq.outbox")
    await_numbers(db, 100)
    session.rollback()
    assert_keys_ascend(await_numbers(db, 200), 200, 2)


@pytest.mark.long_only
def test_random_work_on_a_small_pool(db, long_run):
    """Any mix of sizes, failures and changes of options gives each effect once and in order, with no dedupe key."""
    rng = random.Random(7)
    queues, rounds = ["a", "b", "c"], 100 if long_run else 12
    code = """
        IF m.attempt = 1 AND m.payload ->> 'does' = 'fail' THEN RAISE 'once'; END IF;
        IF NOT m.redelivered AND m.payload ->> 'does' = 'exit' THEN
            PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9);
        END IF;
        PERFORM pg_sleep(0.15) WHERE m.payload ->> 'does' = 'sleep';"""

    def message(n):
        (does,) = rng.choices(["nothing", "fail", "exit", "sleep", "x" * 600_000], [90, 6, 1, 1, 2])
        return {"n": n, "key": n % 5, "does": does}, {}

    # acemq-relay cannot know whether the last commits of a lost connection are durable, and relies on the key.
    key = "payload:n" if db.is_plain else "none"
    set_for_database(db, "acemq.max_handlers", "2")
    with role(db, "consumer") as other:
        for queue in queues:
            consume(db, code, queue, on_error="dead_letter",
                    ordered_by="payload:key", idempotency_key=key, max_attempts=2, retry_delay="0")
        for turn in range(rounds):
            for queue in queues:
                publish_all(db, map(message, range(turn * 40, turn * 40 + 40)), queue)
            call(db, "consumer_alter", rng.choice(queues), concurrency=rng.randint(1, 3),
                 prefetch=rng.choice([1, 7, 500]), run_as=rng.choice(["postgres", other]))
            await_numbers(db, turn * 120)
        await_numbers(db, rounds * 120)
        await_clean_doctor(db)
    for queue in queues:
        handled = db.value("SELECT array_agg(payload -> 'n' ORDER BY n) FROM effects WHERE queue = %s", (queue,))
        assert_keys_ascend(handled, rounds * 40, 5)


@pytest.mark.long_only(except_every=2)
@pytest.mark.extension_only("acemq-relay cannot take back calls sent ahead: see test_managed_handlers.py")
@pytest.mark.parametrize("ordered_by, held", [("none", [300]), ("payload:key", [300, 350])])
def test_short_messages_do_not_wait_behind_a_long_one(db, ordered_by, held):
    consume(db, f"IF m.id = 'm300' THEN {AT_GATE} END IF;", concurrency=4, ordered_by=ordered_by,
            idempotency_key="none", timeout="10 min")
    with closed_gate(db):
        publish_keyed(db, 400, 50)
        assert sorted(await_numbers(db, 400 - len(held)) + held) == list(range(400))
    assert_clean(db)
    assert sorted(numbers(db)) == list(range(400))


@pytest.mark.long_only
def test_a_failing_key_does_not_fill_the_prefetch(db):
    consume(db, "RAISE 'later';", ordered_by="payload:key", max_attempts=500, retry_delay="0.5 s", retry_backoff=1)
    publish_keyed(db, 101, 1)
    eventually(lambda: db.value("SELECT count(*) FROM acemq.held_messages") == 101)
    await_consumer(db, in_flight=0)
    handler(db, name="handle_q")
    await_consumer(db, acked=101, problem=None)
