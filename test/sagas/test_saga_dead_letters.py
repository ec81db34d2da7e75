"""A saga's request that its responder or the broker has dead-lettered."""

import json

from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, await_effects, call, publish
from dead_rows import await_rows, consume_to_table, rows


def test_a_bulk_retry_runs_no_step_of_a_compensated_run(db):
    db.vhost.declare("out")
    consume_to_table(db, "PERFORM FROM public.fixed; RETURN '{}';", returns="jsonb", mode="serve")
    call(db, "saga_define", "checkout", json.dumps([{"name": "pay", "action": {"routing_key": "q"}}]))
    call(db, "saga_start", "checkout", "{}")
    await_until(lambda: db.value("SELECT state FROM acemq.sagas") == "compensated", WAIT)
    publish(db, {}, message_id="other", reply_to="out")
    of_the_saga, _ = await_rows(db, 2)

    db.sql("CREATE TABLE fixed ()")
    connection = db.connect(autocommit=True)
    with connection.cursor() as cursor:
        cursor.execute("SELECT acemq.dead_letter_retry(id) FROM (SELECT id FROM acemq.dead_letters ORDER BY id) d")
        assert cursor.fetchall() == [(False,), (True,)] and "request of a saga" in connection.notices[0]
    assert [effect["id"] for effect in await_effects(db, 1)] == ["other"] and rows(db) == [of_the_saga]


def test_a_replay_moves_everything_but_a_request_that_has_timed_out(db):
    call(db, "declare_queue", "charge", "classic")
    call(db, "topology_wait", "60 s")
    call(db, "saga_define", "s", json.dumps([{"name": "pay", "action": {"routing_key": "charge"}, "timeout": "1 s"}]))
    await_consumer(db, "saga:s", state="consuming")
    call(db, "saga_start", "s", "{}")
    publish(db, {}, "charge", message_id="event", expiration="1")
    publish(db, {}, "charge", message_id="request", expiration="1", reply_to="out")
    await_until(lambda: db.value("SELECT state FROM acemq.sagas") == "compensated", WAIT)
    await_until(lambda: db.vhost.count("charge.dlq") == 3, WAIT)

    request = db.value("SELECT id FROM acemq.peek('charge.dlq') WHERE reply_to <> 'out'")
    session = db.connect(autocommit=True)
    assert fetch(session, "SELECT acemq.resend('charge.dlq', %s), acemq.resend('charge.dlq', %s, '{}')",
                 (request, request)) == [(False, False)]
    for options in ("dry_run => true", "restart => false"):
        assert fetch(session, f"SELECT * FROM acemq.replay('charge.dlq', {options})") == [(2, 1, "drained")]
    assert [notice.count('requests of sagas stay in queue "charge.dlq": 1') for notice in session.notices] == [1] * 4
    assert db.sql("SELECT id FROM acemq.peek('charge', 9)") == [("event",), ("request",)]
    assert db.sql("SELECT id FROM acemq.discard('charge.dlq', %s)", ([request],)) == [(request,)]
    assert db.vhost.count("charge.dlq") == 0
