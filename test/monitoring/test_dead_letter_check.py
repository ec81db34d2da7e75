"""The doctor fails while dead or parked messages wait, and its hint cures that."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, consume, publish, publish_numbers
from dead_rows import await_rows, consume_to_table, multiply
from doctor import await_clean_doctor, await_finding, findings, hint, statements

pytestmark = pytest.mark.both_installs

CHECK = "dead letters"
UNTIL_FIXED = "IF m.id <> 'm0' AND NOT EXISTS (TABLE public.fixed) THEN RAISE 'no'; END IF;"


def fix_and_follow_the_hint(db):
    db.sql("INSERT INTO fixed DEFAULT VALUES")
    db.sql(*statements(db, CHECK))


@pytest.mark.quick
def test_a_good_message_does_not_hide_dead_letters_in_the_table(db):
    db.sql("CREATE TABLE fixed (); GRANT SELECT ON fixed TO PUBLIC")
    consume_to_table(db, UNTIL_FIXED, max_attempts=1)
    publish_numbers(db, range(1, 13))
    await_rows(db, 12)
    publish_numbers(db, [0])
    await_consumer(db, acked=1, problem=None)
    assert 'consumer "q" has 12 in acemq.dead_letters' in findings(db)[CHECK]

    fix_and_follow_the_hint(db)
    assert sorted(effect["payload"]["n"] for effect in await_effects(db, 13)) == list(range(13))
    await_clean_doctor(db)


@pytest.mark.long_only
def test_the_queues_of_consumers_and_applications(db):
    db.sql("CREATE TABLE fixed (); GRANT SELECT ON fixed TO PUBLIC")
    consume(db, UNTIL_FIXED, max_attempts=1, dead_letters="queue")
    consume(db, "RAISE 'declined';", "quotes", "jsonb", mode="serve", max_attempts=1)
    call(db, "declare_queue", "charges", "classic")
    call(db, "topology_wait", "60 s")
    publish(db, {}, "quotes", reply_to=db.vhost.declare("out"))
    await_until(lambda: db.sql("SELECT FROM acemq.queues WHERE name = 'quotes.dlq' AND messages = 1"), WAIT)
    assert CHECK not in findings(db), "a refusal is an answer"

    publish(db, {}, "charges", expiration="1")
    publish(db, {}, "quotes.parked")
    await_finding(db, CHECK, '2 with dead or parked messages, such as queue "charges.dlq" holds 1')
    assert ("acemq.replay(" in hint(db, CHECK)) != db.is_plain == ("saga's request" in hint(db, CHECK))
    assert "acemq.saga." not in hint(db, CHECK), "there is no saga here"
    db.vhost.drain("charges.dlq")
    db.vhost.drain("quotes.parked")
    if not db.is_plain:
        publish_numbers(db, [1, 2])
        await_finding(db, CHECK, 'queue "q.dlq" holds 2')
        fix_and_follow_the_hint(db)
        await_effects(db, 2)
    await_clean_doctor(db)


@pytest.mark.long_only
def test_it_leaves_out_what_the_alert_does_and_reads_few_rows(db):
    consume_to_table(db, "RAISE 'declined';", returns="jsonb", mode="serve", max_attempts=1)
    publish(db, {}, message_id="m", reply_to=db.vhost.declare("out"))
    await_rows(db, 1)
    assert CHECK not in findings(db)
    db.sql("ANALYZE acemq.dead_letter")
    multiply(db, 10000)
    db.sql("VACUUM acemq.dead_letter")

    def finding_and_rows_read():
        read = """SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class
                  WHERE relnamespace = 'acemq'::regnamespace AND relname ~ '^dead_letter'"""
        db.sql("BEGIN")
        before, finding, after = db.value(read), findings(db).get(CHECK), db.value(read)
        db.sql("COMMIT")
        return finding, after - before

    alerted = """SELECT sum(CASE name WHEN 'acemq.dead.letters' THEN value ELSE -value END)
                 FROM acemq.metrics WHERE name LIKE 'acemq.dead.letters%'"""
    for kind, code, count in [("dead_lettered", "23505", 0), ("dead_lettered", "42P01", 1), ("dead_lettered", None, 1),
                              ("dead_lettered", "57014", 1), ("parked", "P0001", 1)]:
        db.sql("UPDATE acemq.dead_letter SET kind = %s, error_code = %s WHERE message_id = 'm10000'", (kind, code))
        finding, read = finding_and_rows_read()
        assert db.value(alerted) == count and read < 100
        assert 'consumer "q" has 1 in' in finding if count else finding is None
    assert "may have asked again" in hint(db, CHECK)

    call(db, "consumer_drop", "q")
    finding, read = finding_and_rows_read()
    assert "has at least 1000" in finding and 1000 <= read < 1100


@pytest.mark.long_only
def test_the_expired_requests_of_a_responder_that_was_away(db):
    def request(queue):
        call(db, "outbox_add", "", queue, "{}", reply_to="acemq.saga.s", expiration="200 ms")

    call(db, "declare_queue", "q", "classic")
    call(db, "declare_queue", "limited", "classic", arguments='{"x-max-length": 9}')
    call(db, "topology_wait", "60 s")
    for queue in "q", "limited":
        request(queue)
        await_until(lambda queue=queue: db.vhost.count(queue + ".dlq"), WAIT)
        consume_to_table(db, "RETURN '{}';", queue, "jsonb", declare=False, mode="serve")
    await_until(lambda: db.value("SELECT sum(messages) FROM acemq.queues WHERE name ~ 'dlq'") == 2, WAIT, interval=0.3)
    assert findings(db)[CHECK] == '1 with dead or parked messages: queue "limited.dlq" holds 1'


@pytest.mark.long_only
@pytest.mark.parametrize("reply_to, is_reported", [
    ("acemq.saga.s", False), pytest.param("other", True, marks=pytest.mark.long_only)])
def test_a_request_that_expires_behind_a_slow_one(db, reply_to, is_reported):
    consume_to_table(db, "PERFORM pg_sleep(1); RETURN '{}';", returns="jsonb", mode="serve")
    db.sql("SELECT acemq.outbox_add('', 'q', '{}', reply_to => %s, expiration => lifetime)"
           " FROM unnest('{1 min, 700 ms}'::interval[]) lifetime", (db.vhost.declare(reply_to),))
    assert "expired" in await_rows(db, 1)[0]["error"]
    assert (CHECK in findings(db)) == is_reported
    assert db.value("SELECT value FROM acemq.metrics WHERE name = 'acemq.dead.letters.refused'") == (not is_reported)


@pytest.mark.long_only
@pytest.mark.extension_only("the plain SQL install has no sagas, discard or replay")
def test_the_hint_discards_just_the_requests_of_sagas(db):
    db.sql("""SELECT acemq.declare_queue('pay', 'classic'), acemq.saga_define('s',
              '[{"name": "pay", "action": {"routing_key": "pay"}, "timeout": "100 ms", "attempts": 2}]')""")
    call(db, "topology_wait", "60 s")
    db.sql("SELECT acemq.saga_start('s', '{}') FROM generate_series(1, 8)")
    publish(db, b"not a request", "pay.dlq")
    await_until(lambda: db.value("SELECT bool_and(state = 'compensated') FROM acemq.sagas"), WAIT)
    await_until(lambda: db.vhost.count("pay") == 0, WAIT)
    await_finding(db, CHECK, "pay.dlq")
    discard, replay = statements(db, CHECK)
    assert db.value(discard) >= 8 and db.value(discard) == 0
    db.sql(replay)
    assert [message.body for message in db.vhost.drain("pay")] == [b"not a request"]
    await_clean_doctor(db)
