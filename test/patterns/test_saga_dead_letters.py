"""A saga's request that its responder has dead-lettered."""

import json

from checks import await_until
from consuming import WAIT, await_effects, call, publish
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
