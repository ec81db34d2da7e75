"""The recipes of the page on scheduling do what it says, on both installs."""

import datetime
import json
import random
import time
import zoneinfo

import pytest

from checks import await_until
from cluster import fetch
from consuming import await_consumer, call
from pages import TOP, blocks
from shop import replaced

pytestmark = pytest.mark.both_installs

BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")


def block_with(text):
    texts = ["\n".join(block.lines) for block in blocks(TOP / "docs/outbox/scheduling.md")]
    (found,) = [block for block in texts if text in block]
    return found


def start_holds(db):
    db.sql(block_with("TABLE holds"))
    call(db, "topology_wait", "1 min")


def move(hold, delay):
    return replaced(replaced(block_with("SET expires_at"), "20 min", delay), "id = 1", f"id = {hold}")


@pytest.mark.long_only
def test_a_hold_that_is_moved_after_its_timer_has_left_expires_at_the_new_time(db):
    start_holds(db)
    call(db, "consumer_pause", "holds")
    await_consumer(db, "holds", state="paused")
    db.sql("INSERT INTO holds SELECT id, now() FROM generate_series(2, 4) id")
    call(db, "outbox_sweep", "1 min")
    db.sql(move(2, "100 ms") + move(3, "1 h") + "UPDATE holds SET state = 'sold' WHERE id = 4")
    call(db, "consumer_resume", "holds")
    await_consumer(db, "holds", acked=4, duplicates=0)
    assert db.sql("SELECT state FROM holds ORDER BY id") == [("held",), ("expired",), ("held",), ("sold",)]

    # Back to a deadline whose first timer was handled and ignored.
    db.sql("UPDATE holds SET expires_at = (SELECT expires_at FROM holds WHERE id = 4) WHERE id = 3")
    await_until(lambda: db.value("SELECT state FROM holds WHERE id = 3") == "expired", 60)
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox_pending") == 1, 60)


@pytest.mark.long_only
def test_holds_that_are_moved_around_their_deadlines_all_expire_and_none_early(db):
    start_holds(db)
    db.sql("ALTER TABLE holds ADD CHECK (state = 'held' OR expires_at <= clock_timestamp())")
    chance, session = random.Random(1), db.connect()
    for hold in range(2, 102):
        db.sql("INSERT INTO holds VALUES (%s, now() + interval '20 ms')", (hold,))
        for _ in range(3):
            fetch(session, move(max(2, hold - chance.randrange(5)), f"{chance.randrange(-10, 40)} ms"))
            chance.choice([session.commit, session.commit, session.rollback])()
        if hold == 50:
            db.kill_relay()
    await_until(lambda: db.sql("SELECT id FROM holds WHERE state = 'held'") == [(1,)], 60)
    assert db.sql("SELECT retried, dead_lettered FROM acemq.consumers") == [(0, 0)]


def start_offers(db):
    db.sql(block_with("TABLE offers"))
    call(db, "topology_wait", "1 min")
    db.vhost.declare("copy", exchange="catalog")


def await_offers(db, copy, expected):
    """Reads the queue as a copy does, until that has these ids."""
    def has_them():
        for row in (json.loads(message.body) for message in db.vhost.drain("copy")):
            copy[row["id"]] = max(copy.get(row["id"], (0, True)), (row["revision"], row["deleted"]))
        return {key for key, (_, deleted) in copy.items() if not deleted} == expected

    await_until(has_them, 60, lambda: f"{expected} in {copy}")


@pytest.mark.long_only
def test_offers_appear_and_end_in_the_copy_without_a_write(db):
    start_offers(db)
    copy, early = {}, db.connect()
    fetch(early, "SELECT now()")
    db.sql("""INSERT INTO offers VALUES (1, 5, now() + interval '1 s', 'infinity'),
                                        (2, 5, '-infinity', now() + interval '2 s'),
                                        (3, 5, now() + interval '1 s', now() + interval '2 s'),
                                        (4, 5, now(), now() + interval '1 s'),
                                        (5, 5, now() + interval '1 h', now() + interval '2 h');
              UPDATE offers SET ends_at = now() + interval '1 h' WHERE id = 4""")
    await_consumer(db, "offers", acked=5, dead_lettered=0)
    await_offers(db, copy, {1, 4})
    assert db.sql("SELECT FROM acemq.state_diff('catalog', 'offer', 'offer_state')") == []

    # With now() in the view, a transaction that began earlier would undo what the timers have sent.
    assert fetch(early, "SELECT count(acemq.state_add('catalog', 'offer', 'offer_state', id))"
                        " FROM generate_series(1, 4) id") == [(0,)]
    early.rollback()

    db.sql("UPDATE offers SET ends_at = now() + interval '1 s' WHERE id = 1")
    await_offers(db, copy, {4})


def start_series(db, now, at="06:00"):
    """The recipe reads its clock from a table. That is far ahead, so nothing falls due by itself."""
    db.sql("CREATE TABLE clock AS SELECT %s::timestamptz AS now", (now,))
    recipe = replaced(block_with("FUNCTION plan_reports"), "now()", "(TABLE clock)")
    db.sql(replaced(recipe, "06:00", at))


def planned(db):
    return dict(db.sql("SELECT message_id, not_before FROM acemq.outbox_pending"
                       " WHERE not_before > now() + interval '1 year'"))


def week_from(first):
    days = [datetime.date.fromisoformat(first) + datetime.timedelta(days=n) for n in range(7)]
    return {f"report-{day}": datetime.datetime.combine(day, datetime.time(6), BERLIN) for day in days}


def run_next(db):
    """Sets the clock to the first scheduled message, and sends it."""
    name, due, body = db.sql("SELECT message_id, not_before, body FROM acemq.outbox"
                             " WHERE message_id = %s", (min(planned(db)),))[0]
    db.sql("UPDATE clock SET now = %s", (due,))
    assert db.value("SELECT acemq.outbox_cancel(%s)", (name,))
    db.sql("SELECT acemq.outbox_add('', 'reports', %s::jsonb, message_id => %s)", (bytes(body).decode(), name))


def await_reports(db, *days):
    await_until(lambda: [str(day) for (day,) in db.sql("TABLE reports ORDER BY day")] == list(days), 60)


@pytest.mark.long_only
def test_a_series_outlives_a_dead_letter_and_repeats_no_day(db):
    """The clocks go forward on 2085-03-25, and it is already the 22nd in Berlin when the series begins."""
    start_series(db, "2085-03-21 23:30 UTC")
    db.sql("ALTER TABLE reports ADD CONSTRAINT broken CHECK (day <> '2085-03-24')")
    db.sql("SELECT acemq.consumer_alter('reports', retry_delay => '10 ms')")
    assert planned(db) == week_from("2085-03-23")

    run_next(db)
    await_reports(db, "2085-03-23")
    assert planned(db) == week_from("2085-03-24")

    run_next(db)
    await_until(lambda: db.sql("SELECT message_id FROM acemq.dead_letters") == [("report-2085-03-24",)], 60)
    run_next(db)
    await_reports(db, "2085-03-23", "2085-03-25")
    assert planned(db) == week_from("2085-03-26")

    db.sql("ALTER TABLE reports DROP CONSTRAINT broken")
    db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters")
    await_reports(db, "2085-03-23", "2085-03-24", "2085-03-25")
    assert planned(db) == week_from("2085-03-26")
    assert db.value("SELECT count(*) FROM acemq.outbox_pending WHERE not_before > now()") == 7


def test_a_time_that_the_clocks_skip_or_repeat_runs_once(db):
    """The session's zone and date style do not matter."""
    start_series(db, "2085-03-21 12:00 UTC", at="02:30")
    db.sql("UPDATE clock SET now = '2085-10-24 12:00 UTC'")
    db.sql("BEGIN; SET LOCAL TimeZone = 'Pacific/Kiritimati'; SET LOCAL DateStyle = German;"
           " SELECT plan_reports(); COMMIT")
    times = {name: f"{due.astimezone(BERLIN):%F %H:%M}" for name, due in planned(db).items()}
    days = [*week_from("2085-03-22"), *week_from("2085-10-25")]
    expected = {name: f"{name.removeprefix('report-')} 02:30" for name in days}
    assert times == expected | {"report-2085-03-25": "2085-03-25 03:30"}


@pytest.mark.long_only
def test_a_queue_of_the_plugin_gets_its_messages_from_schedule_in(db):
    """The queue is the application's own. The plugin itself is not needed for the new route."""
    db.vhost.declare("mail")
    began = time.monotonic()
    db.sql(block_with("'reminders', 'direct'"))
    message = db.vhost.get("mail", 60)
    assert time.monotonic() - began >= 1.5
    assert (message.routing_key, json.loads(message.body)) == ("remind", {"remind": 1002})
    assert "x-delay" not in message.headers
