"""Following one order through a saga, and keeping its reply ahead of its timeout."""

import concurrent.futures
import json

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, await_lock_wait, call, consume, publish, publish_all, role
from managed import installed_database
from saga_steps import FAIL, await_all_finished, define, finished, journals, local, remote, start

APPROVAL = {"name": "approval", "wait": "approved"}
ANNOUNCE = "SELECT acemq.outbox_add('', 'events', '{}')"


def found(db, text):
    return db.sql("SELECT message_id, state, place FROM acemq.find_message(%s)", (text,))


@pytest.mark.long_only
def test_a_reply_that_is_ahead_of_its_timeout_wins(db):
    """The consumer has no ordered_by, like that of an earlier release.  Replies bring their token in three ways."""
    define(db, remote(db, "a"), local(db, "b"))
    call(db, "consumer_alter", "saga:s", concurrency=4)
    call(db, "consumer_pause", "saga:s")
    queue = await_consumer(db, "saga:s", state="paused", ordered_by=None)["queue"]
    db.sql("SELECT acemq.saga_start('s', jsonb_build_object('n', n)) FROM generate_series(1, 160) n")
    messages = []
    for n, request in enumerate(db.vhost.drain("a", 160, WAIT)):
        token = request.properties.correlation_id
        forms = [{"correlation_id": token}, {"headers": {"x-acemq-correlation": token}},
                 {"correlation_id": token, "headers": {"x-acemq-correlation": f"own-{n}"}}]
        # A large reply takes longer to read than the timeout behind it.
        messages += [(list(range(5000)), forms[n % 3]), (1, {"correlation_id": token, "type": "acemq.saga.timeout"})]
    publish_all(db, messages, queue)
    call(db, "consumer_resume", "saga:s")
    await_all_finished(db)
    assert db.sql("SELECT state, count(*) FROM acemq.sagas GROUP BY 1") == [("complete", 160)]


def test_the_messages_of_a_run_carry_one_correlation_id(db):
    db.vhost.declare("events")
    define(db, local(db, "a"), APPROVAL, local(db, "b"), remote(db, "c"))
    data = json.dumps(dict.fromkeys(["a", "b", "undo_a"], ANNOUNCE))
    consume(db, "PERFORM acemq.saga_start('s', m.payload, 'order-1');")
    publish(db, json.loads(data), message_id="m1", correlation_id="checkout-1")
    inherited = await_until(lambda: call(db, "saga_id", "s", "order-1"), WAIT)
    own = call(db, "saga_start", "s", data)
    events = db.vhost.drain("events", 2, WAIT)
    assert call(db, "saga_signal", inherited, "approved") and call(db, "saga_signal", own, "approved")
    assert {r.properties.correlation_id[:37] for r in db.vhost.drain("c", 2, WAIT)} == {inherited + ":", own + ":"}
    db.sql("SELECT acemq.saga_cancel(id) FROM acemq.sagas")
    events += db.vhost.drain("events", 4, WAIT)
    assert sorted(event.properties.correlation_id for event in events) == sorted(3 * ["checkout-1", own])

    await_all_finished(db)
    for text in (inherited, inherited.upper(), inherited + ":3", "order-1", "checkout-1"):
        assert (inherited, "compensated", "saga s") in found(db, text), text
    assert [row for row in found(db, own) if row[2] == "saga s"] == [(own, "compensated", "saga s")]
    assert found(db, "order-'%s") == []


def test_saga_id_takes_the_name_and_the_key(cluster):
    with cluster.database("saga_ids") as db, role(db, "producer") as producer:
        for name in "st":
            call(db, "saga_define", name, json.dumps([APPROVAL]))
        db.sql(f"SET ROLE {producer}")
        runs = [call(db, "saga_start", name, "{}", key) for name, key in [("s", "k"), ("t", "k"), ("s", None)]]
        assert [call(db, "saga_id", *given) for given in [("s", "k"), ("t", "k"), ("s", "K"), ("s", None), ("u", "k")]
                ] == [*runs[:2], None, None, None]


@pytest.mark.both_installs
def test_find_message_finds_the_keys_of_an_application(cluster, install):
    with installed_database(cluster, "own_keys", install) as db:
        for key in ["billing:m:1", "billing2:m:1", "billing-eu:m:1", "billing:m:2", "audit:xm:1", "bare", "z:m:1"]:
            db.sql("SELECT acemq.idempotency_claim(%(key)s), acemq.idempotency_confirm(%(key)s)", {"key": key})
        db.sql("SELECT acemq.idempotency_claim('unfinished:m:1')")
        expected = [("m:1", "handled", "application " + scope) for scope in ("billing", "billing-eu", "billing2", "z")]
        assert sorted(found(db, "m:1")) == expected
        # Now there are too many scopes to list them.
        db.sql("SELECT acemq.idempotency_confirm(n || ':paid') FROM generate_series(1, 600) n")
        assert sorted(found(db, "m:1")) == expected


@pytest.mark.parametrize("first", ["saga_signal(%s, 'approved')", "saga_cancel(%s)"])
def test_signaling_before_an_update_does_not_deadlock_with_a_step(db, first):
    db.sql("CREATE TABLE orders AS SELECT 0 AS changes; CREATE SEQUENCE tries; SELECT pg_advisory_lock(1)")
    update = "UPDATE orders SET changes = changes + 1"
    define(db, local(db, "a"), APPROVAL, local(db, "b"))
    run = start(db, a=f"SELECT nextval('tries'), pg_advisory_xact_lock(1); {update}", b=FAIL)
    await_lock_wait(db)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        application = pool.submit(fetch, db.connect(autocommit=True), f"SELECT acemq.{first}; {update}", (run,))
        await_lock_wait(db, "client backend")
        db.sql("SELECT pg_advisory_unlock(1)")
        application.result(WAIT)
    assert finished(db, run)["state"] == "compensated" and journals(db) == {0: "a undo_a"}
    assert db.sql("SELECT changes, last_value FROM orders, tries") == [(2, 1)]
