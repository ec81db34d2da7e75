"""Only a retry runs a dead letter again, and no routine call deletes a message that has not failed."""

import pytest

from checks import await_until
from consuming import call

pytestmark = pytest.mark.both_installs

OPTIONS = [{}, pytest.param({"ordered_by": "payload:k"}, marks=pytest.mark.long_only)]
DISCARD_ALL = "SELECT count(acemq.dead_letter_discard(id)) FROM acemq.dead_letters"


def send(twin, names, type="paid", **fields):
    """The first letter of a name is its ordering key."""
    for name in names.split():
        members = "".join(f', "{field}": {value}' for field, value in fields.items())
        call(twin.db, "outbox_add", "", "q", f'{{"name": "{name}", "k": "{name[0]}"{members}}}', message_id=name,
             type=type, ordering_key=name[0])


def notices_of_resume(twin):
    session = twin.db.connect(autocommit=True)
    session.cursor().execute("SELECT acemq.consumer_resume('q')")
    return session.notices


@pytest.mark.parametrize("options", OPTIONS)
def test_a_resume_retries_no_dead_letter(twin, options):
    twin.start(bad="a1 b1", **options)
    assert notices_of_resume(twin) == []
    send(twin, "a1 a2 b1")
    twin.expect(dead="a1 b1", held="a2")

    twin.db.sql("DELETE FROM bad; SELECT acemq.consumer_pause('q')")
    [notice] = notices_of_resume(twin)
    assert "2 dead letters" in notice and "acemq.dead_letter_groups" in notice and "SELECT" not in notice
    send(twin, "c1")
    twin.expect(seen="c1", dead="a1 b1", held="a2")

    twin.cure()
    twin.expect(seen="a1 a2 b1 c1")


@pytest.mark.parametrize("options", OPTIONS)
def test_a_discarded_event_that_is_sent_again_needs_one_retry_and_holds_no_key(twin, options):
    twin.start(bad="a1 a2", **options)
    send(twin, "a1 a2")
    twin.expect(dead="a1", held="a2")
    twin.db.sql("DELETE FROM bad WHERE name = 'a1'; " + DISCARD_ALL)
    twin.expect(dead="a2")

    # The first copy waits behind another dead letter, and the second comes when the key is free.
    send(twin, "a1")
    twin.expect(dead="a2", held="a1")
    twin.cure()
    twin.expect(seen="a2", dead="a1")
    send(twin, "a1 a3")
    call(twin.db, "consumer_resume", "q")
    twin.expect(seen="a2 a3", dead="a1")
    assert twin.db.sql("SELECT cause, ordering_key FROM acemq.dead_letters") == [("discarded", None)]

    twin.cure()
    twin.expect(seen="a1 a2 a3")


@pytest.mark.parametrize("options", [
    {"ordered_by": "payload:k", "on_error": "dead_letter"},
    *(pytest.param(options, marks=pytest.mark.long_only) for options in (
        {}, {"on_error": "dead_letter"},
        {"ordered_by": "payload:k", "on_error": "dead_letter", "dead_letters": "queue"}))])
def test_a_message_that_awaits_a_release_is_no_dead_letter(twin, options):
    twin.start(**options)
    call(twin.db, "consumer_defer", "q", "refunded")
    send(twin, "a1", "refunded")
    send(twin, "a2 b1")
    twin.expect(seen="b1", held="a1 a2")
    assert twin.db.sql("SELECT message_id, awaits_release, attempts FROM acemq.held_messages ORDER BY id") == [
        ("a1", True, 0), ("a2", False, 0)]
    assert twin.db.sql("SELECT state, view_name FROM acemq.find_message_rows('a1') WHERE consumer = 'q'") == [
        ("held", "held_messages")]
    assert twin.db.sql("""SELECT FROM acemq.dead_letter_groups UNION ALL SELECT FROM acemq.dead_letter_ids()
                          UNION ALL SELECT FROM acemq.metrics WHERE name ~ 'dead.letter|held.keys' AND value > 0
                          UNION ALL SELECT FROM acemq.consumers WHERE rejected + dead_lettered > 0""") == []
    assert twin.db.value(DISCARD_ALL) == 0
    twin.db.sql("SELECT acemq._purge_dead_letters('0', '{}')")

    twin.define(**options)
    twin.expect(seen="a1 a2 b1")
    assert twin.order_of("a1 a2") == "a1 a2"


@pytest.mark.long_only
@pytest.mark.parametrize("options", [{}, {"ordered_by": "none"}])
def test_a_waiting_message_can_be_discarded_by_its_id(twin, options):
    twin.start(**options)
    call(twin.db, "consumer_defer", "q", "refunded")
    send(twin, "a1 b1", "refunded")
    twin.expect(held="a1 b1")
    assert twin.db.value("SELECT acemq.dead_letter_discard(id) FROM acemq.held_messages WHERE message_id = 'a1'")
    twin.define(**options)
    twin.expect(seen="b1")


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("options", [{}, {"ordered_by": "none"}])
def test_with_stop_after_the_first_such_message_stops_the_consumer_until_the_release(twin, options):
    options = {"on_error": "stop", "stop_after": 5, **options}
    twin.start(**options)
    call(twin.db, "consumer_defer", "q", "refunded")
    send(twin, "a1", "refunded")
    send(twin, "a2")
    twin.expect(is_stopped=True)
    twin.define(**options)
    twin.expect(seen="a1 a2")


def forget_keys(twin):
    twin.db.sql("DELETE FROM acemq.idempotency")


@pytest.mark.parametrize("options, order", [
    ({}, "7"), pytest.param({"ordered_by": "none"}, '{"shop": 1}', marks=pytest.mark.long_only)])
def test_a_deferred_duplicate_stays_one_after_its_key_has_expired(twin, options, order):
    twin.start(idempotency_key="payload:order", **options)
    send(twin, "a1", order=order)
    twin.expect(seen="a1")
    call(twin.db, "consumer_defer", "q", "paid")
    send(twin, "a2", order=order)
    send(twin, "b1", order="8")
    twin.expect(seen="a1", held="a2 b1")
    forget_keys(twin)
    twin.define(idempotency_key="payload:order", **options)
    twin.expect(seen="a1 b1")


@pytest.mark.long_only
def test_a_deferred_event_is_no_duplicate_if_the_next_release_tells_it_apart(twin):
    """The rolled back key takes a refund for the payment of its order."""
    twin.start(idempotency_key="payload:order")
    call(twin.db, "consumer_defer", "q", "refunded")
    send(twin, "a1", order=1)
    twin.expect(seen="a1")
    send(twin, "a2", "refunded", order=1)
    send(twin, "b1", "refunded", order=2)
    twin.expect(seen="a1", held="a2 b1")
    send(twin, "a3", "refunded", order=1)
    send(twin, "c1", order=2)
    twin.expect(seen="a1 c1", held="a2 a3 b1")
    twin.define(idempotency_key="payload:name")
    twin.expect(seen="a1 a2 a3 b1 c1")


def stop_at_too_many_keys(twin):
    twin.db.sql("""SELECT acemq._consumer_stop(id, 0, '{"cause": "held_keys"}') FROM acemq.consumer""")
    return twin.db.value("SELECT problem FROM acemq.consumers")


@pytest.mark.parametrize("twin", ["drain"], indirect=True)
def test_any_freed_key_ends_the_stop_at_too_many_keys(twin):
    """test_held_rows.py reaches that stop with a real consumer."""
    def is_stopped():
        return twin.db.value("SELECT stopped IS NOT NULL FROM acemq.consumer")

    def change(function, name):
        twin.db.sql(f"SELECT acemq.{function}(id) FROM acemq.dead_letter WHERE message_id = %s", (name,))

    twin.start(bad="a1 b1")
    call(twin.db, "consumer_defer", "q", "refunded")
    send(twin, "a1 a2 b1")
    send(twin, "c1", "refunded")
    twin.expect(dead="a1 b1", held="a2 c1")
    problem = stop_at_too_many_keys(twin)
    assert "2 dead letters" in problem and "retry" in problem and "1 message waits for a release" in problem

    change("dead_letter_discard", "a2")
    assert is_stopped()
    for function, name in ("dead_letter_retry", "a1"), ("dead_letter_discard", "b1"):
        stop_at_too_many_keys(twin)
        change(function, name)
        assert not is_stopped()
    assert "retry" not in stop_at_too_many_keys(twin)
    twin.define()
    await_until(lambda: not twin.state()[-1])
