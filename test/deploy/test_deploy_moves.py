"""A consumer that a deploy gives another queue finishes the old one first."""

import json

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, calls, consumer, effects, handler, publish_numbers
from dead_rows import await_rows
from deploying import (STRICT, await_moved, broker_bindings, declared, deploy, script, second_database, send, service,
                       warnings_of)
from doctor import await_clean_doctor

pytestmark = pytest.mark.usefixtures("lenient")
HEARTBEAT = 10  # seconds; the default


def handled(db, count):
    """The numbers, once that many have taken effect."""
    return [effect["payload"]["n"] for effect in await_effects(db, count)]


def deploy_paused(db, *lines):
    db.sql("BEGIN")
    deploy(db, *lines)
    db.sql("SELECT acemq.consumer_pause('billing'); COMMIT")


@pytest.mark.quick
def test_backlog_retries_and_postponed_messages_follow(db):
    db.sql("CREATE TABLE ready ()")
    handler(db, returns="acemq.ack", code="""
        IF m.id = 'm0' THEN RETURN acemq.postpone('1 hour'); END IF;
        IF EXISTS (TABLE public.ready) THEN RETURN NULL; END IF;
        IF m.payload['n']::int > 10 THEN RAISE 'not yet'; END IF;
        RETURN acemq.postpone('5 s');""")
    options = {"max_attempts": 100, "retry_delay": "5 s", "retry_backoff": 1, "type": "quorum"}
    deploy(db, *service("a", **options))
    send(db, range(21))
    await_until(lambda: calls(db) >= 21, WAIT, "all have been put off")
    call(db, "consumer_pause", "billing")
    await_consumer(db, "billing", state="paused", in_flight=0)
    db.sql("INSERT INTO ready DEFAULT VALUES")
    send(db, range(21, 321))

    deploy(db, *service("b", **options))
    send(db, range(321, 341))
    assert consumer(db, "billing")["moving_from"] == ["a"]
    call(db, "consumer_resume", "billing")
    await_moved(db)
    assert db.sql("SELECT routing_key FROM acemq.outbox WHERE message_id = 'm0'") == [("b",)]
    assert sorted(handled(db, 340)) == list(range(1, 341))
    assert all(e["queue"] == ("a" if e["payload"]["n"] <= 320 else "b") for e in effects(db) if e["payload"]["n"] > 20)
    assert consumer(db, "billing")["duplicates"] == db.vhost.count("a") == 0


@pytest.mark.long_only
@pytest.mark.parametrize("queues", ["aba", pytest.param("abcbac", marks=pytest.mark.long_only)])
def test_order_is_kept_through_rollbacks_in_the_middle_of_a_move(db, queues):
    handler(db)
    for n, queue in enumerate(queues):
        deploy_paused(db, *service(queue, ordered_by="routing_key", idempotency_key="none"))
        # As an application does when it starts.
        call(db, "bind", queue, "orders", "placed")
        send(db, range(n * 10, n * 10 + 10))
    call(db, "consumer_resume", "billing")
    await_moved(db)
    total = len(queues) * 10 + 10
    send(db, range(total - 10, total))
    assert handled(db, total) == list(range(total)) and effects(db)[-1]["queue"] == queues[-1]
    assert declared(db) == {"orders", queues[-1], f"orders -> {queues[-1]} (placed)"}


@pytest.mark.long_only
def test_it_waits_for_messages_that_another_connection_holds(db):
    handler(db)
    deploy_paused(db, *service("a"))
    send(db, [1])
    with db.vhost.channel() as channel:
        assert next(channel.consume("a", inactivity_timeout=WAIT))[0]
        deploy(db, *service("b"))
        call(db, "consumer_resume", "billing")
        # Far longer than a move takes otherwise.
        db.sql("SELECT pg_sleep(3)")
        assert consumer(db, "billing")["moving_from"] == ["a"]
    await_moved(db)
    assert handled(db, 1) == [1]


@pytest.mark.long_only
def test_an_old_queue_that_is_gone_or_stays_bound_does_not_hold_it(db):
    handler(db)
    deploy(db, "consumer_define('billing', 'missing', 'handle')")
    deploy(db, *service("a"))
    send(db, [1])
    assert handled(db, 1) == [1]

    call(db, "consumer_pause", "billing")
    await_consumer(db, "billing", state="paused", in_flight=0)
    publish_numbers(db, range(2, 51), "a")
    rows = deploy(db, *service("b"), "bind('a', 'orders', 'placed')")
    assert 'queue "a" is still bound' in rows[-1][3]
    call(db, "consumer_resume", "billing")
    await_moved(db)
    assert sorted(handled(db, 50)) == list(range(1, 51))


def test_rolling_back_a_queue_that_the_broker_refused(db):
    handler(db)
    good = service("a", ordered_by="routing_key")
    deploy(db, *good)
    send(db, [1])
    deploy(db, *(line.replace("'classic'", """arguments => '{"x-max-length": "many"}'""")
                 for line in service("b", ordered_by="routing_key")))
    send(db, [2])
    assert handled(db, 2) == [1, 2]
    deploy(db, *good)
    send(db, [3])
    await_moved(db)
    call(db, "topology_wait")
    send(db, [4])
    assert handled(db, 4) == [1, 2, 3, 4]


@pytest.mark.long_only
@pytest.mark.parametrize("mistake", ["autocommit", "no deploy_end"])
def test_a_file_that_is_run_wrongly_strands_no_backlog(db, mistake):
    handler(db)
    deploy_paused(db, *service("a"))
    send(db, range(300))
    statements = [f"SELECT acemq.{line}" for line in ("deploy_begin('shop')", *service("b"))]
    for statement in statements if mistake == "autocommit" else [";".join(statements)]:
        db.sql(statement)
    send(db, range(300, 320))
    deploy(db, *service("b"))
    call(db, "consumer_resume", "billing")
    await_moved(db)
    await_consumer(db, "billing", duplicates=20)
    assert sorted(handled(db, 320)) == list(range(320)) and db.vhost.count("a") == 0


@pytest.mark.long_only
def test_dead_letters_follow_a_consumer_whose_name_and_queue_change(db):
    handler(db, "ASSERT m.queue = 'b';")
    deploy(db, *service("a", dead_letters="table"))
    send(db, range(3))
    await_rows(db, 3)
    deploy(db, *service("b", "invoicing", dead_letters="table", idempotency_scope="billing"))
    assert db.sql("SELECT consumer, acemq.dead_letter_retry(id) FROM acemq.dead_letters") == [("invoicing", True)] * 3
    assert sorted(handled(db, 3)) == [0, 1, 2]


@pytest.mark.long_only
@pytest.mark.parametrize("ordered_by", ["none", "routing_key"])
def test_bindings_stay_for_another_database_and_go_with_the_last_consumer(db, relay_settings, ordered_by):
    with second_database(db, relay_settings) as second:
        for database in db, second:
            handler(database)
            deploy(database, *service("a", ordered_by=ordered_by))
            call(database, "topology_wait", "60 s")
            await_consumer(db, "billing", state="consuming")
        # An ordered consumer waits for the other one to go.
        await_until(lambda: "another consumer" in str(consumer(second, "billing")["problem"]) if ordered_by != "none"
                    else consumer(second, "billing")["state"] == "consuming", WAIT, "it has looked at the queue")
        deploy(db, "declare_exchange('orders')")
        call(db, "topology_wait", "60 s")
        assert broker_bindings(db) == [("a", "placed")] and db.sql("SELECT name FROM acemq.topology") == [("orders",)]

        # The decision is not made again while the other database is away.
        call(second, "consumer_pause", "billing")
        await_consumer(second, "billing", state="paused")
        db.restart_worker(60)
        send(db, range(5))
        call(second, "consumer_resume", "billing")
        assert handled(second, 5) == list(range(5))
        await_clean_doctor(db)

        deploy(second)
        call(second, "topology_wait", "60 s")
        assert broker_bindings(db) == []


@pytest.mark.long_only
def test_it_stays_with_an_old_queue_that_does_not_answer(db):
    options = {"ordered_by": "routing_key", "type": "quorum", "prefetch": 2}
    db.sql("CREATE TABLE gate ()")
    handler(db, "PERFORM FROM public.gate;")
    deploy(db, *service("a", **options))
    await_consumer(db, "billing", state="consuming")
    lock = db.connect()
    lock.cursor().execute("LOCK gate")
    send(db, range(20))
    deploy(db, *service("b", **options))
    send(db, range(20, 30))
    await_consumer(db, "billing", in_flight=2)
    with db.vhost.broker.suspended_queue(db.vhost, "a"):
        lock.commit()
        await_consumer(db, "billing", problem="its old queue does not answer, and may still have messages")
        # Longer than a lost connection is waited for.
        db.sql("SELECT pg_sleep(3 * %s + 2)", (HEARTBEAT,))
        assert consumer(db, "billing")["moving_from"] == ["a"]
    assert handled(db, 30) == list(range(30))
    await_moved(db)
    await_clean_doctor(db)


@pytest.mark.long_only
def test_order_is_kept_when_a_split_is_rolled_back(db):
    def pay(numbers):
        db.sql("SELECT acemq.outbox_add('orders', 'paid', jsonb_build_object('n', n), ordering_key => 'k')"
               " FROM unnest(%s) n", (list(numbers),))
        call(db, "outbox_sweep", "60 s")

    handler(db)
    handler(db, name="on_payment")
    options = {"ordered_by": "routing_key", "idempotency_scope": "billing"}
    whole = service("a", keys=["placed", "paid"], **options)
    deploy_paused(db, *whole)
    pay(range(20))
    db.sql(STRICT + script(*service("a", **options), *service("b", "payments", ["paid"], "on_payment", **options),
                           "consumer_pause('payments')"))
    pay(range(20, 30))
    [warning] = warnings_of(db, script(*whole))
    assert 'finishes queue "a" before queue "b"' in warning
    pay(range(30, 40))
    call(db, "consumer_resume", "billing")
    await_moved(db)
    pay(range(40, 50))
    assert handled(db, 50) == list(range(50))


@pytest.mark.long_only
def test_another_spelling_of_a_binding_loses_no_message(db):
    def bind(arguments, function="bind"):
        return f"""{function}('q', 'e', '', '{{"x-match": "all", {arguments}}}')"""

    def count_after(n):
        # topology_wait() would send all declarations again, and so repair a lost binding.
        await_until(lambda: not db.sql("SELECT FROM acemq.topology WHERE state <> 'applied'"), WAIT, "all are applied")
        db.sql("SELECT acemq.outbox_add('e', '', '1', headers => %s)", (json.dumps({"n": n}),))
        call(db, "outbox_sweep", "60 s")
        return db.vhost.count("q")

    rest = ["declare_exchange('e', 'headers', unroutable => 'drop')", "declare_queue('q', 'classic')"]
    files = [['"n": 1.5, "a": null'], ['"n": 1.5'], ['"n": 1.50'], ['"n": 1.5, "b": null', '"n": 1.5'],
             ['"n": 1.5, "b": null'], ['"n": 1.5']]
    for count, spellings in enumerate(files, 1):
        deploy(db, *rest, *map(bind, spellings))
        assert count_after(1.5) == count, spellings

    # By hand, any spelling removes it, and any brings it back while the unbind is pending.
    db.sql(f"""SELECT acemq.{bind('"n": 1.5, "c": null', "unbind")}""")
    assert count_after(1.5) == len(files) and declared(db) == {"e", "q"}
    db.sql(f"""SELECT acemq.{bind('"n": 1.5', "unbind")}, acemq.{bind('"n": 1.5, "c": null')}""")
    assert count_after(1.5) == len(files) + 1

    # These differ to the broker.
    deploy(db, *rest, bind('"n": 2'))
    db.sql("BEGIN")
    deploy(db, *rest, bind('"n": 2.0'))
    assert db.value("""SELECT count(*) FROM acemq.topology WHERE definition @> '{"arguments": {"n": 2}}'""") == 2
    db.sql("COMMIT")
    assert count_after(2.0) == len(files) + 2
