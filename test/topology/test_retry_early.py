"""A message that lacked an exchange, queue or binding is tried again when that is declared, at no cost."""

import pytest

from checks import await_until
from cluster import fetch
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


def await_failures(db, count, error, timeout=30):
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox_pending WHERE attempts = 1"
                                 " AND next_attempt_at > now() AND last_error ~ %s", (error,)) == count,
                timeout, lambda: db.sql("SELECT attempts, last_error FROM acemq.outbox"))


@pytest.mark.long_only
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


@pytest.mark.long_only
def test_many_keys_drain_together_and_by_index(patient):
    """The statistics are those of one long key, for which the primary key seems as good as the index on lanes."""
    keys = 300
    patient.sql("ALTER TABLE acemq.outbox SET (autovacuum_enabled = off);"
                "SELECT acemq.schedule_in('1 day', 'e', 'k', '1', ordering_key => 'one') FROM generate_series(1, 500);"
                "ANALYZE acemq.outbox; DELETE FROM acemq.outbox")
    patient.sql("SELECT acemq.outbox_add('e', 'k', n::text, ordering_key => mod(n, %s)::text)"
                " FROM generate_series(1, 3 * %s) n", (keys, keys))
    await_failures(patient, keys, "NOT_FOUND", 120)

    confirms = patient.proxy.rule("to_worker", "basic.ack", nth=5, action="hold", who="relay")
    patient.sql(f"SELECT acemq.declare_exchange('e'), {QUEUE}, acemq.bind('q', 'e', 'k')")
    confirms.wait(60)
    await_until(lambda: patient.status()["in_flight"] > 10, 20, patient.status)
    patient.proxy.link("relay").to_worker.resume()
    assert len(patient.vhost.drain("q", 3 * keys, 60)) == 3 * keys

    if patient.built_in:
        patient.restart_worker(60)  # which reports its statistics
        assert patient.value("SELECT pg_stat_get_tuples_returned('acemq.outbox_pkey'::regclass)") < 200 * keys


@pytest.mark.long_only
def test_declarations_change_nothing_about_when_a_message_is_retired(patient):
    """None of them helps.  The rest of the lane stays behind its first message."""
    patient.sql(f"SELECT acemq.declare_exchange('e'), {QUEUE}, acemq.bind('q', 'e', 'good')")
    patient.sql("SELECT acemq.outbox_add('e', 'bad', '1')")
    await_failures(patient, 1, "NO_ROUTE")
    patient.sql("SELECT acemq.outbox_add('e', 'good', '2')")
    schedule = "SELECT attempts, next_attempt_at, retired_at FROM acemq.outbox ORDER BY id"
    before = patient.sql(schedule)
    for key in ("new", "newer"):
        failed = patient.status()["failed"]
        patient.sql("SELECT acemq.bind('q', 'e', %s)", (key,))
        await_until(lambda: patient.status()["failed"] > failed and patient.sql(schedule) == before, 30,
                    lambda: (key, patient.sql(schedule)))
    assert patient.vhost.count("q") == 0


@pytest.mark.long_only
def test_a_message_that_an_early_try_has_sent_keeps_its_attempts(site):
    site.start(retry_delay="1h", retry_delay_max="1h", outbox_retention="1h")
    site.sql("SELECT acemq.outbox_add('', 'q', '1')")
    await_failures(site, 1, "NO_ROUTE")
    site.sql(f"SELECT {QUEUE}")
    sent = await_until(lambda: site.sql("SELECT attempts FROM acemq.outbox WHERE published_at IS NOT NULL"), 30)
    assert sent == [(1,)]


def test_an_own_relay_gets_the_early_try(site):
    """One more failed attempt would retire the message."""
    site.sql("SET acemq.outbox_retention = '1h'" if site.built_in
             else "UPDATE acemq.settings SET outbox_retention = '1h'")
    site.sql(f"SELECT {QUEUE}; INSERT INTO acemq.outbox (exchange, routing_key, body, attempts, next_attempt_at,"
             " last_error) VALUES ('', 'q', '', 9, now() + interval '4 min', 'NO_ROUTE')")
    site.sql("SELECT acemq.relay_pause()")
    before = site.sql("TABLE acemq.outbox_pending")
    declared = "SELECT acemq._retry_early(ARRAY(SELECT revision FROM acemq.declaration), '{}')"
    site.sql(declared)
    fail = "SELECT attempts, acemq.outbox_mark_failed(id, 'NO_ROUTE') FROM acemq.outbox_claim()"
    assert site.sql(fail) + site.sql(fail) == [(9, True)]
    assert site.sql("TABLE acemq.outbox_pending") == before

    site.sql(declared)
    site.sql("SELECT acemq.outbox_mark_published(id) FROM acemq.outbox_claim()")
    assert site.sql("SELECT attempts FROM acemq.outbox WHERE published_at IS NOT NULL") == [(9,)]


@pytest.mark.long_only
def test_the_work_does_not_grow_with_routing_keys_times_bindings(site):
    """No function is called for each message or each pair."""
    def calls(keys, bindings):
        site.sql(f"""
            TRUNCATE acemq.outbox;
            INSERT INTO acemq.outbox (exchange, routing_key, body, attempts, next_attempt_at, last_error)
            SELECT 'e', 'key.' || n, '', 1, now() + interval '1 min', 'NO_ROUTE' FROM generate_series(1, {keys}) n;
            SELECT acemq.bind('q', 'e', n || '.*') FROM generate_series(1, {bindings}) n""")
        with site.connect() as session:
            fetch(session, "SET track_functions = 'all';"
                           "SELECT acemq._retry_early(ARRAY(SELECT revision FROM acemq.declaration), '{}')")
            assert fetch(session, "SELECT count(*) FROM acemq.outbox WHERE attempts < 0") == [(keys,)]
            return fetch(session, "SELECT sum(calls) FROM pg_stat_xact_user_functions")[0][0]

    few = calls(200, 50)
    assert calls(2000, 50) == few and calls(200, 500) <= 10 * few
