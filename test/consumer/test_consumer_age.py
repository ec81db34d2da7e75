"""give_up_after counts from when a message was due or restarted, and an operator can end a postponement."""

import time

import pytest

from checks import await_until
from consuming import WAIT, assert_clean, await_consumer, await_effects, call, calls, consume, handler, publish
from dead_rows import await_rows, consume_to_table

FAILS_ONCE = "IF m.attempt = 1 THEN RAISE 'not yet'; END IF;"
OPTIONS = {"give_up_after": "1 h", "max_attempts": 5, "retry_delay": "0"}


def publish_old(db, **headers):
    publish(db, {}, message_id="m1", headers={"x-acemq-first-seen": int(time.time() - 7200) * 1000, **headers})


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("via", ["outbox", "ladder"])
def test_a_scheduled_message_keeps_its_retries(db, via):
    """It was added two hours ago."""
    consume(db, FAILS_ONCE, **OPTIONS)
    db.sql("""BEGIN; SELECT acemq.schedule_in('1500 ms', '', 'q', '{}', via => %s);
              UPDATE acemq.outbox SET created_at = created_at - interval '2 h'; COMMIT""", (via,))
    effect, = await_effects(db, 1)
    assert (effect["attempt"], effect["headers"]) == (2, {})
    assert db.value("SELECT first_seen < now() - interval '2 h' FROM effects")


def test_an_external_relay_sends_the_due_time(db):
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql("""SELECT acemq.schedule_at('2020-01-02 UTC', '', 'q', '{}', message_id => 'due'),
                     acemq.outbox_add('', 'other', '{}', message_id => 'ordinary');
              UPDATE acemq.outbox SET created_at = '2020-01-01 UTC'""")
    assert dict(db.claim("SELECT message_id, headers -> 'x-acemq-due-at' FROM acemq.outbox_claim()")) == {
        "due": 1577923200000, "ordinary": None}


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("restart", ["replay('q.dlq')", "resend('q.dlq', 'm1')", "resend('q.dlq', 'm1', '2')"])
@pytest.mark.extension_only("replay needs the extension")
def test_a_replayed_message_keeps_its_retries(db, restart):
    consume(db, FAILS_ONCE, dead_letters="queue", **OPTIONS)
    publish_old(db)
    await_until(lambda: db.vhost.count("q.dlq") == 1, WAIT)
    db.sql("SELECT acemq.replay('q.dlq', restart => false)")
    await_consumer(db, dead_lettered=2, retried=0)
    await_until(lambda: db.vhost.count("q.dlq") == 1, WAIT)
    db.sql(f"SELECT acemq.{restart}")
    assert await_effects(db, 1)[0]["attempt"] == 2


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_retried_row_keeps_its_retries(db):
    consume_to_table(db, FAILS_ONCE, **OPTIONS)
    publish_old(db)
    row, = await_rows(db, 1)
    assert row["error"] == "exceeded the maximum message age of 3600 s: not yet"
    call(db, "dead_letter_retry", row["id"])
    assert await_effects(db, 1)[0]["attempt"] == 2


def test_a_due_time_or_restart_that_is_old_or_unreadable_saves_no_message(db):
    consume(db, FAILS_ONCE, **OPTIONS)
    an_hour_ago = time.time() - 3601
    cases = [{"x-acemq-due-at": value} for value in (int(an_hour_ago * 1000), -1, 2 ** 62, "soon")]
    cases += [{"acemq-replayed-at": value} for value in (
        time.strftime("%Y-%m-%dT%H:%M:%S.123456789012Z", time.gmtime(an_hour_ago)), "", "2999", b"\xff", 7, True)]
    for headers in cases:
        publish_old(db, **headers)
    await_consumer(db, dead_lettered=len(cases), retried=0)


@pytest.mark.long_only(except_every=2)
@pytest.mark.both_installs
@pytest.mark.parametrize("verdict, message_id", [("postpone('1 day')", "m1"), ("retry()", None)])
def test_an_operator_discards_a_message_that_waits_for_its_consumer(db, verdict, message_id):
    consume(db, f"RETURN acemq.{verdict};", returns="acemq.ack", max_attempts=2, retry_delay="1 day")
    db.sql("SELECT acemq.schedule_in('1 day', '', 'q', '{}', message_id => 'scheduled')")
    publish(db, {}, message_id=message_id)
    (name,), = await_until(lambda: db.sql("SELECT message_id FROM acemq.outbox WHERE message_id <> 'scheduled'"), WAIT)
    assert db.sql("SELECT state FROM acemq.find_message(%s)", (name,)) == [("scheduled",)]
    mark = db.cluster.log_mark()
    assert not call(db, "outbox_cancel", name) and not call(db, "outbox_discard", "scheduled", "no copy")
    assert call(db, "outbox_discard", name, "never ready") and not call(db, "outbox_discard", name, "again")
    assert f'discards delayed message "{name}"' in db.cluster.log_since(mark)
    assert call(db, "outbox_cancel", "scheduled") and calls(db) == 1
    assert_clean(db)


def test_a_message_that_is_discarded_never_comes_back(db):
    """It is postponed so briefly that the calls meet the relay."""
    consume(db, "RETURN acemq.postpone('2 ms');", returns="acemq.ack")
    for n in range(20):
        publish(db, {}, message_id=f"m{n}")
        await_until(lambda: call(db, "outbox_discard", f"m{n}", "enough"), WAIT, interval=0.001)
    handler(db, "RETURN NULL;", "handle_q", "acemq.ack")
    publish(db, {}, message_id="last")
    await_effects(db, 1)
    assert_clean(db)
    assert db.sql("SELECT id FROM effects") == [("last",)]
