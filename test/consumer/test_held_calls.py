"""What dead_letter_retry, dead_letter_discard and consumer_skip do to held keys."""

import pytest

from cluster import fetch
from consuming import await_consumer, call, effects, publish
from failures import error_of
from held_orders import CODE, await_handled, await_held, fix, retry_all, row_id, send, start

pytestmark = pytest.mark.both_installs


def test_each_call_lets_its_keys_go_on_in_order(db):
    start(db, "1a", "2a", "3a", "4a", "5a", "5b")
    send(db, "1a 2a 3a 4a 5a 1b 2b 3b 4b 5b 1c 5c 6a")
    await_held(db, "1a 2a 3a 4a 5a", "1b 2b 3b 4b 5b 1c 5c")
    assert db.sql("SELECT ordering_key, held FROM acemq.dead_letters ORDER BY 1") == [
        ("1", 2), ("2", 1), ("3", 1), ("4", 1), ("5", 2)]
    refusal = error_of(call, db, "consumer_skip", "q")
    assert refusal.pgcode == "55000" and "acemq.dead_letter_discard()" in refusal.diag.message_hint

    # A message that waits behind a dead letter does not overtake it when it is retried.
    assert call(db, "dead_letter_retry", row_id(db, "1c"))
    place = row_id(db, "1a")
    assert call(db, "dead_letter_retry", place, '{"order": 6, "corrected": true}')
    assert call(db, "dead_letter_discard", row_id(db, "2a"))
    assert call(db, "dead_letter_discard", row_id(db, "3b"))
    assert call(db, "dead_letter_discard", row_id(db, "5a"))
    await_held(db, "3a 4a 5b", "4b 5c")
    await_handled(db, "1a 1b 1c 2b 6a")
    assert not call(db, "dead_letter_retry", place) and not call(db, "dead_letter_discard", place)

    fix(db)
    retry_all(db)
    await_handled(db, "1a 1b 1c 2b 3a 4a 4b 5b 5c 6a")
    await_held(db, "", "")
    assert {effect["attempt"] for effect in effects(db)} == {1}
    await_consumer(db, state="consuming", problem=None)


def test_another_body_under_the_id_of_a_discarded_message_holds_its_key_until_a_retry(db):
    start(db, "1a")
    send(db, "1a 1b")
    await_held(db, "1a", "1b")
    db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    await_handled(db, "1b")
    fix(db)
    publish(db, {"order": 1, "total": 5}, message_id="1a")
    send(db, "1c")
    await_held(db, "1a", "1c")
    assert "was discarded" in db.value("SELECT error FROM acemq.dead_letters")
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    await_handled(db, "1b 1a 1c")


@pytest.mark.long_only
def test_a_retry_ends_the_delay_of_a_held_message(db):
    start(db, "1a", max_attempts=2, retry_delay="1 day")
    send(db, "1a 1b")
    await_held(db, "", "1a 1b")
    assert db.sql("SELECT attempts, error_code, due_at > now() + '12 h' FROM acemq.held_messages ORDER BY id") == [
        (1, "P0001", True), (0, None, None)]
    fix(db)
    assert call(db, "dead_letter_retry", row_id(db, "1a"))
    await_handled(db, "1a 1b")
    assert [effect["attempt"] for effect in effects(db)] == [2, 1]


@pytest.mark.long_only
def test_a_held_message_that_has_just_taken_effect_is_neither_corrected_nor_discarded(db):
    start(db, "1a")
    send(db, "1a 1b")
    await_held(db, "1a", "1b")
    call(db, "idempotency_confirm", "q:1b")
    assert not call(db, "dead_letter_retry", row_id(db, "1b"), "{}")
    assert not call(db, "dead_letter_discard", row_id(db, "1b"))
    await_held(db, "1a", "")


@pytest.mark.long_only
def test_a_transaction_changes_the_consumer_once_however_many_rows_it_retries(db):
    start(db, code=CODE.replace("m.id IN (TABLE public.declined)", "true"))
    names = " ".join(f"{order}a" for order in range(50))
    send(db, names)
    await_held(db, names, "")
    session = db.connect()
    updates = "SELECT pg_stat_get_xact_tuples_updated('acemq.consumer'::regclass)"
    fetch(session, "SAVEPOINT s; SELECT count(acemq.dead_letter_retry(id)) FROM acemq.dead_letters")
    assert fetch(session, updates) == [(1,)]
    fetch(session, "ROLLBACK TO s; SELECT count(acemq.dead_letter_discard(id)) FROM acemq.dead_letters")
    assert fetch(session, updates) == [(2,)]
    session.close()
