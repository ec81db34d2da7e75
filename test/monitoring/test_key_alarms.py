"""A held key pages only if somebody is needed now.  acemq.checks and the metrics of the alerts agree on that."""

import pytest

from checks import await_until
from consuming import await_consumer, call, publish
from doctor import await_clean_doctor, hint
from held_orders import await_handled, await_held, fix, send, start

pytestmark = pytest.mark.both_installs

CRITICAL_METRICS = {"held keys": "acemq.held.keys.critical", "awaited releases": "acemq.held.awaiting.critical",
                    "postponed keys": "acemq.held.postponed.critical"}
POSTPONING = "RETURN CASE WHEN m.id IN (TABLE public.declined) THEN acemq.postpone('1 h') END;"


def await_severities(db, **wanted):
    """Of all checks that fail, with an underscore for each space of their names."""
    wanted = {check.replace("_", " "): severity for check, severity in wanted.items()}

    def found():
        return dict(db.sql('SELECT "check", severity FROM acemq.checks WHERE NOT ok'))

    await_until(lambda: found() == wanted, what=lambda: f"{wanted}, not {found()}")
    raised = {name for (name,) in db.sql("SELECT name FROM acemq.metrics WHERE name ~ 'critical$' AND value = 1")}
    assert raised == {CRITICAL_METRICS[check] for check, severity in wanted.items() if severity == "critical"}


def send_refund(db, order):
    publish(db, {"order": order}, message_id=f"{order}r", type="refunded")


def test_a_held_key_pages_once_a_message_waits_behind_it(db):
    start(db, "1a", "3a", code="""RETURN CASE m.id WHEN '1a' THEN acemq.reject('no')
                                                   WHEN '3a' THEN acemq.postpone('1 h') END;""", returns="acemq.ack")
    call(db, "consumer_defer", "q", "refunded")
    send(db, "1a 3a 3b")
    send_refund(db, 2)
    await_held(db, "1a", "2r 3a 3b")
    await_severities(db, dead_letters="warning", held_keys="warning", awaited_releases="warning")

    send(db, "2b")
    await_severities(db, dead_letters="warning", held_keys="warning", awaited_releases="critical")
    send(db, "1b")
    await_severities(db, dead_letters="warning", held_keys="critical", awaited_releases="critical")
    for check in "dead letters", "held keys":
        assert "WHERE consumer" not in hint(db, check) and "consumer_resume" not in hint(db, check)

    db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    await_severities(db, awaited_releases="critical")
    call(db, "consumer_define", "q", "q", "handle", '{"ordered_by": "payload:order"}')
    await_handled(db, "1b 2r 2b")
    await_clean_doctor(db)


@pytest.mark.long_only
@pytest.mark.parametrize("is_waiting, on_error, severity", [
    (False, "hold", "critical"), (True, "hold", "critical"), (True, "dead_letter", "warning")])
def test_held_keys_page_halfway_to_the_stop(db, is_waiting, on_error, severity):
    def add_keys(first, last):
        db.sql("""INSERT INTO acemq.dead_letter (consumer_id, consumer, run_as, queue, kind, attempts, error, headers,
                                                 properties, body, lane, lane_rule, awaits)
                  SELECT consumer_id, consumer, run_as, queue, kind, attempts, error, headers,
                         properties, body, n, lane_rule, awaits
                  FROM (SELECT * FROM acemq.dead_letter ORDER BY id LIMIT 1) d, generate_series(%s, %s) n""",
               (first, last))

    start(db, "1r", on_error=on_error)
    if is_waiting:
        call(db, "consumer_defer", "q", "refunded")
    send_refund(db, 1)
    await_until(lambda: db.sql("SELECT FROM acemq.dead_letter"))
    check, others = ("awaited_releases", {}) if is_waiting else ("held_keys", {"dead_letters": "warning"})
    add_keys(2, 4999)
    await_severities(db, **{check: "warning"}, **others)
    add_keys(5000, 5000)
    await_severities(db, **{check: severity}, **others)


def postpone_again(db, orders, after):
    """As if that time had passed since the first postponement."""
    db.sql("""UPDATE acemq.dead_letter SET postponed_since = now() - %(after)s::interval
              WHERE message_id = ANY (%(ids)s);
              SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages WHERE message_id = ANY (%(ids)s)""",
           {"after": after, "ids": [f"{order}a" for order in orders]})
    await_until(lambda: not db.sql("SELECT FROM acemq.held_messages WHERE message_id ~ 'a' AND due_at IS NULL"))


def test_postponed_keys_page_only_if_ten_wait_and_nothing_is_accepted(db):
    orders = range(1, 12)
    start(db, *(f"{order}a" for order in orders), code=POSTPONING, returns="acemq.ack")
    messages = " ".join(f"{order}a {order}b" for order in orders[:10]) + " 11a"
    send(db, messages)
    await_held(db, "", messages)
    postpone_again(db, orders, "4 min")
    await_severities(db)
    postpone_again(db, orders[1:], "5 min")
    await_severities(db, postponed_keys="warning")
    postpone_again(db, [1], "5 min")
    await_severities(db, postponed_keys="critical")

    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    await_severities(db, postponed_keys="warning")
    call(db, "consumer_resume", "q")
    await_consumer(db, state="consuming")
    postpone_again(db, orders, "6 min")
    await_severities(db, postponed_keys="critical")

    # A limiter lets one message through.
    send(db, "12c")
    await_handled(db, "12c")
    await_severities(db, postponed_keys="warning")
    fix(db)
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages WHERE due_at IS NOT NULL")
    await_severities(db)
