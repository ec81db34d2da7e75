"""A definition whose option "events" leaves out the message at which a reader has stopped ends that stop."""

import json

import pytest

from checks import await_until
from consuming import await_consumer, call, calls, effects, handler
from streaming import append, declare

pytestmark = pytest.mark.both_installs

FAIL = "ASSERT m.type = 'paid';"
STOPPED_BY = "SELECT stopped_by FROM acemq.consumers"


def definition(**options):
    return f"""SELECT acemq.consumer_define('q', 'q', 'handle', '{json.dumps({"stream_offset": "0"} | options)}');"""


def stop_at(db, type):
    """The reader stops at offset 1, which has this type."""
    declare(db)
    for n, kind in enumerate(["paid", type, "paid"]):
        append(db, [n], type=kind)
    call(db, "consumer_define", "q", "q", handler(db, FAIL), '{"stream_offset": "0"}')
    await_consumer(db, state="stopped", stream_position=0)


def stop_after_poll(db, statements):
    """The reader's stop, when the hosts' poll has seen the statements.  All is rolled back."""
    session = db.cluster.connect(db.name, autocommit=False)
    with session.cursor() as cursor:
        cursor.execute(f"{statements} SELECT acemq._poll_waiting(); {STOPPED_BY}")
        [(stop,)] = cursor.fetchall()
    session.close()
    return stop


def test_the_stop_ends_unless_the_event_is_wanted_or_deferred(db):
    stop_at(db, "geprüft")
    for statements in (definition(events=["paid", "geprüft"]), definition(events=["q"]),
                       definition(events=["paid"]) + "SELECT acemq.consumer_defer('q', 'geprüft');"):
        assert "failed at offset 1" in stop_after_poll(db, statements)

    db.sql(definition(events=["paid"]))
    await_consumer(db, state="consuming", stream_position=2, passed_over=1)
    assert [effect["payload"]["n"] for effect in effects(db)] == [0, 2] and calls(db) == 3


@pytest.mark.long_only
def test_a_stop_from_before_the_option_is_tried_once(db):
    stop_at(db, "checked")
    forget_names = "UPDATE acemq.consumer_position SET stop = stop - '{type, routing_key}'::text[];"
    db.cluster.sql(forget_names, dbname=db.name)
    db.sql(definition(events=["paid", "checked"]))
    await_until(lambda: calls(db) == 3 and db.value(STOPPED_BY))
    assert stop_after_poll(db, "")

    db.cluster.sql(forget_names + definition(events=["paid"]), dbname=db.name)
    await_consumer(db, state="consuming", stream_position=2)
