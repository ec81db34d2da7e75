"""A change with a token does nothing unless its row is still what the person has seen."""

import concurrent.futures

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, await_consumer, await_effects, call, handler, publish, role
from dead_rows import await_rows, consume_to_table
from failures import error_of

pytestmark = pytest.mark.both_installs

BY_ORDER = {"ordered_by": "payload:order"}
ROW = """SELECT id, token, attempts FROM acemq.dead_letters WHERE message_id = %(id)s
         UNION ALL SELECT id, token, attempts FROM acemq.held_messages WHERE message_id = %(id)s"""
CHANGE = "SELECT acemq.dead_letter_change(%s, %s, %s)"
CHANGE_UNSENT = "SELECT acemq.outbox_change(%s, %s, %s, 'it has no receiver')"


def seen(db, message_id="m1", attempts=1):
    """The id and the token of a message, once so many of its attempts have failed."""
    rows = await_until(lambda: [row for row in db.sql(ROW, {"id": message_id}) if row[2] == attempts], WAIT)
    return rows[0][:2]


def test_a_token_changes_with_each_failure_and_repair_of_a_waiting_message(db, operator):
    consume_to_table(db, max_attempts=5, retry_delay="1 h", retry_delay_max="1 h", **BY_ORDER)
    publish(db, {"order": 7}, message_id="m1")
    row_id, first = seen(db)
    publish(db, {"order": 7}, message_id="m2")
    behind = seen(db, "m2", attempts=0)
    assert seen(db) == (row_id, first)

    assert operator(CHANGE, row_id, first, "retry") == [(True,)]
    _, failed_again = seen(db, attempts=2)
    for action in ("discard", "retry", "restore"):
        assert operator(CHANGE, row_id, first, action) == [(False,)]
    assert operator("SELECT acemq.dead_letter_correct(%s, '{}', %s)", row_id, first) == [(False,)]
    assert seen(db, attempts=2) == (row_id, failed_again) and operator("TABLE acemq.repairs") == []

    # Nothing fails during the pause, so only the repairs change the token.
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    tokens = [first, failed_again]
    for repair in ("dead_letter_correct(%s, '{}', %s)", "dead_letter_change(%s, %s, 'restore')",
                   "dead_letter_change(%s, %s, 'retry')"):
        assert operator(f"SELECT acemq.{repair}", row_id, tokens[-1]) == [(True,)]
        tokens.append(seen(db, attempts=2)[1])
    assert len(set(tokens)) == 5

    for arguments, code in (((row_id, None, "discard"), "22004"), ((row_id, first, None), "22004"),
                            ((None, first, "discard"), "22004"), ((row_id, tokens[-1], "delete"), "22023")):
        assert error_of(operator, CHANGE, *arguments, with_hint=True).pgcode == code
    with role(db, "consumer") as stranger:
        assert error_of(db.sql, f"SET LOCAL ROLE {stranger}; {CHANGE}", (*behind, "discard")).pgcode == "42501"

    assert operator(CHANGE, row_id, tokens[-1], "discard") == [(True,)]
    assert operator(CHANGE, row_id, tokens[-1], "discard") == [(False,)]
    assert seen(db, "m2", attempts=0) == behind


@pytest.mark.parametrize("options", [BY_ORDER, pytest.param({}, marks=pytest.mark.long_only)],
                         ids=["holds_key", "holds_none"])
def test_a_discard_that_waits_for_a_correction_leaves_it(db, options):
    consume_to_table(db, "IF m.payload -> 'cents' IS NULL THEN RAISE 'no amount'; END IF;", **options)
    publish(db, {"order": 7}, message_id="m1")
    letter, = await_rows(db, 1)
    colleague, console = db.connect(), db.connect(autocommit=True).cursor()
    colleague.cursor().execute("""SELECT acemq.dead_letter_retry(%s, '{"order": 7, "cents": 1}')""", (letter["id"],))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            discard = pool.submit(
                console.execute, "SELECT acemq.dead_letter_change(id, token, 'discard') FROM acemq.dead_letters")
            await_until(lambda: db.value("SELECT pg_blocking_pids(%s)", (console.connection.get_backend_pid(),)), WAIT)
        finally:
            colleague.commit()
        discard.result()
    assert console.fetchall() == [(False,)]
    assert await_effects(db, 1)[0]["payload"] == {"order": 7, "cents": 1}


def test_a_consumer_is_changed_only_in_the_state_that_was_seen(db, operator):
    def stop_at(message_id):
        query = "SELECT token FROM acemq.consumers WHERE stopped_by LIKE %s"
        return await_until(lambda: operator(query, f'failed at message "{message_id}": %'), WAIT)[0][0]

    change = "SELECT acemq.consumer_change('q', %s, %s)"
    consume_to_table(db, on_error="stop", concurrency=1, prefetch=1)
    publish(db, {}, message_id="m1")
    first = stop_at("m1")
    assert operator(change, first, "skip") == [(True,)]
    await_rows(db, 1)
    publish(db, {}, message_id="m2")
    second = stop_at("m2")
    call(db, "consumer_pause", "q")
    paused = stop_at("m2")
    for token in (first, second):
        assert operator(change, token, "skip") == operator(change, token, "resume") == [(False,)]
    assert error_of(operator, change, paused, "drop", with_hint=True).pgcode == "22023"
    with role(db, "consumer") as stranger:
        assert "m2" not in db.value(f"SET LOCAL ROLE {stranger}; SELECT stopped_by FROM acemq.consumers")
        assert error_of(db.sql, f"SET LOCAL ROLE {stranger}; {change}", (paused, "skip")).pgcode == "42501"

    handler(db, name="handle_q")
    assert operator(change, paused, "resume") == [(True,)]
    assert await_effects(db, 1)[0]["id"] == "m2"
    assert operator("SELECT stopped_by FROM acemq.consumers") == [(None,)]


def test_any_unsent_message_is_discarded_as_it_was_seen(db, operator):
    def failing(message_id, attempts=1):
        query = """SELECT id, token FROM acemq.outbox_pending
                   WHERE message_id = %s AND last_error IS NOT NULL AND attempts >= %s"""
        return await_until(lambda: operator(query, message_id, attempts), WAIT)[0]

    db.configure(max_attempts=1000)
    db.vhost.declare("q")
    call(db, "outbox_add", "", "nobody", "{}", message_id="lone")
    call(db, "outbox_add", "", "nobody", "{}", message_id="first", ordering_key="k")
    call(db, "outbox_add", "", "q", "{}", message_id="behind", ordering_key="k")
    lone = failing("lone")
    assert failing("lone", attempts=2) == lone
    assert operator(CHANGE_UNSENT, lone[0], "another token", "discard") == [(False,)]
    assert error_of(operator, "SELECT acemq.outbox_change(%s, %s, 'discard')", *lone).pgcode == "22004"
    assert error_of(operator, CHANGE_UNSENT, *lone, "cancel", with_hint=True).pgcode == "22023"

    assert operator(CHANGE_UNSENT, *lone, "discard") == [(True,)]
    assert operator(CHANGE_UNSENT, *lone, "discard") == [(False,)]
    assert operator(CHANGE_UNSENT, *failing("first"), "discard") == [(True,)]
    await_empty_outbox(db)
    assert operator("SELECT message_id, action, role FROM acemq.repairs ORDER BY id") == [
        (message_id, "discarded", operator.name) for message_id in ("lone", "first")]
    await_until(lambda: db.value("SELECT (pending, retired, published) = (0, 0, 1) FROM acemq.status"), WAIT)


def test_a_release_outdates_the_token_of_a_retired_message(db, operator):
    def retired():
        return await_until(lambda: operator("SELECT id, token FROM acemq.outbox_retired"), WAIT)[0]

    db.configure(max_attempts=1)
    call(db, "outbox_add", "", "nobody", "{}")
    first = retired()
    assert operator(CHANGE_UNSENT, *first, "release") == [(True,)]
    again = retired()
    assert operator(CHANGE_UNSENT, *first, "discard") == operator(CHANGE_UNSENT, *first, "release") == [(False,)]
    assert operator(CHANGE_UNSENT, *again, "discard", before="SET LOCAL timezone = 'Asia/Tokyo';") == [(True,)]
    assert db.sql("TABLE acemq.outbox") == []


@pytest.mark.long_only
def test_a_message_that_a_relay_has_leased_is_not_discarded(db, operator):
    with db.relay_stopped():
        call(db, "outbox_add", "", "nobody", "{}")
        db.sql("UPDATE acemq.outbox SET leased_by = 'relay', leased_until = now() + '1 h'")
        row, = operator("SELECT id, token FROM acemq.outbox_pending")
        assert error_of(operator, CHANGE_UNSENT, *row, "discard", with_hint=True).pgcode == "55000"
        db.sql("UPDATE acemq.outbox SET leased_until = now()")
        assert operator(CHANGE_UNSENT, *row, "discard") == [(True,)]
