"""However often a message with a key is delivered, it takes effect once or is one row of acemq.dead_letters."""

import random

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, consumer, handler, publish, publish_all
from dead_rows import await_rows, consume_to_table, define, rows
from doctor import await_clean_doctor, discard_dead_letters

pytestmark = pytest.mark.both_installs


@pytest.mark.long_only
@pytest.mark.parametrize("key, ids", [("id", "m" * 255), ("payload:n", None)], ids=["long id", "payload"])
def test_a_second_delivery_adds_no_row_and_its_success_removes_the_first(db, key, ids):
    consume_to_table(db, idempotency_key=key)
    for body in ({"n": 1}, {"n": 1}, {"n": 1, "corrected": True}):
        publish(db, body, message_id=ids)
    publish(db, {"n": 2}, message_id="other")
    await_consumer(db, dead_lettered=4)
    assert [row["payload"] for row in rows(db)] == [{"n": 1}, {"n": 1, "corrected": True}, {"n": 2}]
    assert db.value("SELECT count(*) FROM acemq.idempotency") == 0

    handler(db, name="handle_q")
    publish(db, {"n": 1}, message_id=ids)
    await_effects(db, 1)
    assert [row["message_id"] for row in rows(db)] == ["other"]


@pytest.mark.long_only
def test_a_success_removes_the_row_after_the_index_of_keys_was_replaced(db):
    """The handler's process has used the index before each change."""
    consume_to_table(db, "ASSERT m.headers -> 'fails' = 'false';")
    changes = ["SELECT", "REINDEX INDEX CONCURRENTLY acemq.dead_letter_key", "DROP INDEX acemq.dead_letter_key",
               "CREATE INDEX dead_letter_key ON acemq.dead_letter (key) WHERE key IS NOT NULL"]
    for number, change in enumerate(changes, 1):
        publish(db, {}, message_id=f"m{number}", headers={"fails": True})
        await_rows(db, 1)
        db.sql(change)
        publish(db, {}, message_id=f"m{number}", headers={"fails": False})
        await_effects(db, number)
        assert rows(db) == []
    assert await_consumer(db, acked=len(changes))["dead_lettered"] == len(changes)


@pytest.mark.long_only
def test_without_a_key_every_delivery_is_a_row(db):
    consume_to_table(db, idempotency_key="none")
    publish_all(db, [({}, {"message_id": "m1"})] * 2)
    await_rows(db, 2)


@pytest.mark.long_only
@pytest.mark.parametrize("isolation", ["read committed", "repeatable read"])
@pytest.mark.parametrize("argument", ["acemq.message", "acemq.message[]"])
def test_deliveries_that_race_and_fail_by_chance(db, argument, isolation):
    """A message's deliveries follow each other in the queue, so they run in different processes at once."""
    rng, count = random.Random(49), 100
    db.vhost.declare("q")
    db.sql(f"""ALTER DATABASE {db.name} SET default_transaction_isolation = '{isolation}';
               CREATE TABLE done (id text);
               CREATE FUNCTION handle_q(given {argument}) RETURNS void LANGUAGE plpgsql AS $$
               DECLARE
                   m acemq.message;
               BEGIN
                   FOREACH m IN ARRAY '{{}}'::acemq.message[] || given LOOP
                       INSERT INTO public.done SELECT m.id FROM pg_sleep(0.002);
                       ASSERT m.headers -> 'fails' = 'false';
                   END LOOP;
               END $$""")
    define(db, concurrency=3, prefetch=2)
    publish_all(db, [({}, {"message_id": f"m{n}", "headers": {"fails": rng.random() < 0.7}})
                     for n in range(count) for _ in range(3)])
    await_until(lambda: sum(consumer(db)[name] for name in ("acked", "duplicates", "dead_lettered")) == 3 * count, WAIT,
                interval=0.2)
    outcomes = db.sql("SELECT id, 'effect' FROM done UNION ALL SELECT message_id, 'row' FROM acemq.dead_letters")
    assert sorted(id for id, _ in outcomes) == sorted(f"m{n}" for n in range(count))
    assert {outcome for _, outcome in outcomes} == {"effect", "row"}
    discard_dead_letters(db)
    await_clean_doctor(db, except_for=["consumers"])  # its last messages may all have been set aside
