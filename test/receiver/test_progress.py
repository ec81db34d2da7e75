"""Errors that cost no attempt leave a trace, make batches smaller, and are not repeated for ever."""

import json
import random

import pika
import pytest

from checks import await_until
from cluster import fetch
from consuming import (WAIT, absorbed, await_consumer, await_lock_wait, call, calls, consume, consumer, effects,
                       publish, publish_all, publish_numbers)
from receiving import consumer_timeout, eventually


def define_batches(db, code, **options):
    db.sql(f"""CREATE SEQUENCE calls; CREATE FUNCTION many(payloads jsonb[]) RETURNS void LANGUAGE plpgsql
               AS $$ DECLARE payload jsonb; BEGIN PERFORM nextval('calls'); {code} END $$""")
    call(db, "consumer_define", "q", "q", "many", json.dumps(options))


@pytest.mark.long_only
def test_batches_that_deadlock_shrink_and_are_reported(db):
    db.sql("CREATE TABLE counters (id int PRIMARY KEY, n int); INSERT INTO counters SELECT generate_series(0, 49), 0")
    draw, mark = random.Random(1), db.cluster.log_mark()
    publish_all(db, [(draw.randrange(50), {"message_id": str(n)}) for n in range(5000)], db.vhost.declare("q"))
    define_batches(db, """FOREACH payload IN ARRAY payloads LOOP
                              UPDATE counters SET n = n + 1 WHERE id = payload::int;
                              IF cardinality(payloads) > 1 THEN PERFORM pg_sleep(0.001); END IF;
                          END LOOP;""", concurrency=4)
    row = await_consumer(db, acked=5000)
    assert row["last_error"] == "deadlock detected" and 0 < absorbed(db) <= 12
    assert db.value("SELECT sum(n) FROM counters") == 5000
    assert db.cluster.log_since(mark).count("absorbed an error: deadlock detected") == 1


@pytest.mark.long_only
def test_batches_shrink_while_large_ones_fail_and_grow_again(db):
    db.sql("CREATE TABLE largest AS SELECT 30 AS size; CREATE TABLE sizes (size int)")
    publish_numbers(db, range(3000), db.vhost.declare("q"))
    define_batches(db, """IF cardinality(payloads) > (TABLE largest) THEN
                              PERFORM pg_sleep(0.3); RAISE 'too many';
                          END IF;
                          INSERT INTO sizes VALUES (cardinality(payloads));""")
    await_consumer(db, acked=3000, last_error="too many")
    assert 0 < absorbed(db) < 10  # of 30 full batches
    db.sql("UPDATE largest SET size = 100")
    eventually(lambda: publish_all(db, [(0, {})] * 300) or db.sql("SELECT FROM sizes WHERE size = 100"))


def test_a_conflict_is_shown_while_it_is_being_repeated(db):
    db.sql("CREATE TABLE account ()")
    consume(db, "SET LOCAL lock_timeout = '50 ms'; PERFORM FROM account;", timeout="10 min")
    with db.connect() as session:
        fetch(session, "LOCK account")
        publish_numbers(db, [1])
        await_consumer(db, last_error="canceling statement due to lock timeout", in_flight=1, problem=None)
    await_consumer(db, acked=1, retried=0)
    assert 1 <= absorbed(db) <= calls(db) - 1


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("options", [{}, {"ordered_by": "payload:n"}], ids=["unordered", "ordered"])
def test_a_locked_row_lets_the_messages_for_other_rows_pass(db, options):
    db.sql("CREATE TABLE account AS SELECT generate_series(0, 9) AS id")
    consume(db, "UPDATE account SET id = id WHERE id = (m.payload ->> 'n')::int;", timeout="1 s", **options)
    with db.connect() as session:
        fetch(session, "UPDATE account SET id = id WHERE id = 0")
        publish_numbers(db, range(10))
        await_consumer(db, acked=9, in_flight=1, dead_lettered=0)
    await_consumer(db, acked=10)


@pytest.mark.long_only
def test_a_retry_delay_and_a_pause_are_no_stall(db):
    consume(db, "ASSERT m.attempt > 1;", ordered_by="routing_key", timeout="1 s", max_attempts=2, retry_delay="14 s",
            retry_backoff=1)
    consume(db, queue="paused", timeout="1 s")
    call(db, "consumer_pause", "paused")
    publish_numbers(db, [1])
    publish_numbers(db, [2], "paused")

    def handled_without_a_problem():
        assert db.sql("SELECT problem FROM acemq.consumers") == [(None,), (None,)]
        return consumer(db)["acked"]

    await_until(handled_without_a_problem, WAIT, interval=0.1)


@pytest.mark.long_only
def test_a_pause_that_waits_for_an_endless_call_is_reported(db):
    db.sql("CREATE TABLE account ()")
    consume(db, "BEGIN PERFORM FROM account; EXCEPTION WHEN query_canceled THEN PERFORM FROM account; END;",
            timeout="1 s")
    with db.connect() as session:
        fetch(session, "LOCK account")
        publish_numbers(db, [1])
        await_lock_wait(db)
        call(db, "consumer_pause", "q")
        await_consumer(db, problem="no progress for more than 11 s; "
                                   f"its handler is blocked by process {session.get_backend_pid()}")
    await_consumer(db, state="paused", problem=None, acked=1)


@pytest.mark.long_only
def test_repeats_end_although_the_broker_takes_the_message_back(db, broker):
    with consumer_timeout(broker, 2000):
        db.vhost.declare("q", x_queue_type="quorum")
        consume(db, "PERFORM pg_sleep(0.2); RAISE 'always';", declare=False)
        publish_numbers(db, [1])
        ddl = "DO $$ BEGIN EXECUTE format('CREATE VIEW %I AS SELECT', gen_random_uuid()); END $$;"
        await_until(lambda: db.value(ddl + "SELECT dead_lettered > 0 AND in_flight = 0 FROM acemq.consumers"), WAIT,
                    interval=0.05)
    assert calls(db) <= 22  # the broker may take it back during the last call too


@pytest.mark.long_only
def test_retries_in_place_end_although_the_broker_takes_the_message_back(db, broker):
    with consumer_timeout(broker, 1500):
        consume(db, "PERFORM pg_sleep(0.3); RAISE 'always';", on_error="dead_letter",
                ordered_by="routing_key", max_attempts=10,
                retry_delay="0", dead_letters="queue")
        publish_numbers(db, [1])
        assert db.vhost.get("q.dlq", WAIT).headers["x-acemq-error"] == "exhausted 10 attempts: always"


@pytest.mark.long_only
@pytest.mark.parametrize("message_id, expiration", [(None, "600000"), (None, "3000"), ("same", "3000")])
def test_a_message_does_not_inherit_the_expiration_of_a_finished_one(db, message_id, expiration):
    """Another client gets the second message first, so it is new to the consumer but marked as redelivered."""
    consume(db, idempotency_key="none")
    publish(db, {}, message_id=message_id, expiration="3000")
    await_consumer(db, acked=1, in_flight=0)
    db.sql("SELECT pg_sleep(3)")
    with db.vhost.channel() as channel:
        messages = channel.consume("q", arguments={"x-priority": 1}, inactivity_timeout=0.01)
        next(messages)
        channel.basic_publish("", "q", b"{}", pika.BasicProperties(message_id=message_id, expiration=expiration))
        eventually(lambda: next(messages)[0])
    eventually(lambda: consumer(db)["acked"] + consumer(db)["dead_lettered"] == 2)
    assert [effect["redelivered"] for effect in effects(db)] == [False, True]
