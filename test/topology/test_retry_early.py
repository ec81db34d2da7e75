"""A message that lacked an exchange, queue or binding is tried again when that is declared, at no cost."""

import pytest

from checks import await_until
from either_relay import WAIT, await_complaint

QUEUE = "acemq.declare_queue('q', 'classic')"


@pytest.fixture
def patient(site):
    """No back-off ends by itself, and a second failed attempt would retire the message."""
    if site.built_in:
        site.start(retry_delay="1h", retry_delay_max="1h", max_attempts="2")
    else:
        site.sql("UPDATE acemq.settings SET retry_delay = '1h', retry_delay_max = '1h', max_attempts = 2")
        site.start()
    return site


def await_failures(db, count, error):
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox_pending WHERE attempts = 1"
                                 " AND next_attempt_at > now() AND last_error ~ %s", (error,)) == count,
                30, lambda: db.sql("SELECT attempts, last_error FROM acemq.outbox"))


def test_each_step_of_a_repair(patient):
    patient.sql("SELECT acemq.outbox_add('e', 'a.b', n::text, ordering_key => mod(n, 3)::text)"
                " FROM generate_series(1, 9) n")
    await_failures(patient, 3, "NOT_FOUND")
    await_complaint(patient, "held lanes", "3 lanes are held")
    patient.sql("SELECT acemq.declare_exchange('e')")
    await_failures(patient, 3, "NO_ROUTE")

    back_offs = "SELECT next_attempt_at FROM acemq.outbox ORDER BY id"
    before = patient.sql(back_offs)
    patient.sql(f"SELECT acemq.declare_exchange('e'), {QUEUE}, acemq.bind('q', 'e', 'other.*')")
    patient.sql(WAIT)
    assert patient.sql(back_offs) == before

    patient.sql("SELECT acemq.bind('q', 'e', 'a.*')")
    numbers = [int(message.body) for message in patient.vhost.drain("q", 9, 30)]
    assert sorted(numbers, key=lambda n: n % 3) == [3, 6, 9, 1, 4, 7, 2, 5, 8]


@pytest.mark.long_only
@pytest.mark.parametrize("exchange, cure, delivered", [
    ("", QUEUE, 1),
    ("e", f"{QUEUE}, acemq.bind('q', 'amq.fanout', ''), acemq.bind_exchange('amq.fanout', 'e', '#')", 1),
    ("e", "acemq.declare_exchange('e', unroutable => 'drop')", 0)], ids=["queue", "chain", "drop"])
def test_other_cures_in_a_large_outbox(patient, exchange, cure, delivered):
    patient.sql("SELECT count(acemq.schedule_in('1 day', 'e', 'later', to_jsonb(repeat('x', 1500))))"
                " FROM generate_series(1, 12000)")
    patient.sql("SELECT acemq.declare_exchange('e'), acemq.outbox_add(%s, 'q', '1')", (exchange,))
    await_complaint(patient, "held lanes", "message")
    patient.sql(f"SELECT {cure}")
    await_until(lambda: not patient.sql("SELECT FROM acemq.outbox WHERE routing_key = 'q'"), 30)
    assert not delivered or patient.vhost.count("q") == 1
