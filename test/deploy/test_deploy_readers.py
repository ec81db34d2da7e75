"""No deploy lets a stream reader miss or misread an event in silence, or cuts a shared stream's history."""

import json

import pytest

from consuming import handler
from deploying import LENIENT, ROLLBACK, STRICT, advance, deploy, deploy_pasted, lines_for, script, warnings_of
from failures import error_of

BOTH = ["paid", "refunded"]
DEFER = "consumer_defer('r', 'refunded')"
UNBINDS = """SELECT name FROM acemq.topology WHERE definition @> '{"bound": false}'"""


@pytest.fixture
def db(module_db):
    handler(module_db)
    yield module_db
    module_db.sql("TRUNCATE acemq.consumer, acemq.consumer_position, acemq.former_consumer, acemq.declaration,"
                  " acemq.deploy_claim, acemq.deploy_schema")


def subscriber(*keys, name="r", **options):
    """The file of a service that reads the stream log, which another one declares."""
    options = json.dumps({"stream_offset": "first", "idempotency_scope": "r"} | options)
    bindings = [f"bind('log', 'orders', '{key}')" for key in keys]
    return [*bindings, f"consumer_define('{name}', 'log', 'handle', '{options}')"]


def said(db, *calls):
    return "".join(warnings_of(db, STRICT + script(*calls)))


def refusal(db, *calls):
    return error_of(db.sql, STRICT + script(*calls)).diag.message_primary


@pytest.mark.parametrize("name", ["r", "renamed"])
def test_a_dropped_event_must_be_deferred_or_confirmed(db, name):
    deploy(db, *subscriber(events=BOTH))
    advance(db, "r", 7)
    earlier = subscriber(name=name, events=["paid"])
    assert lines_for(db, ROLLBACK, *earlier) == [f"consumer_defer('{name}', 'refunded')"]
    deploy_pasted(db, ROLLBACK, *earlier)

    # The deferral alone keeps the reader from passing over the event.
    assert f"\n    {LENIENT}" in refusal(db, *earlier)
    db.sql(LENIENT + script(*earlier))
    assert said(db, *earlier) == ""


def test_a_reader_that_returns_with_fewer_events_is_reported(db):
    deploy(db, *subscriber(events=BOTH))
    deploy(db)
    assert lines_for(db, ROLLBACK, *subscriber(events=["paid"])) == [DEFER]


def test_removing_the_option_must_be_explained(db):
    deploy(db, *subscriber(events=BOTH))
    assert lines_for(db, ROLLBACK, *subscriber()) == ["consumer_defer('r', 'paid')", DEFER]
    assert f"\n    {LENIENT}" in refusal(db, *subscriber())
    assert said(db, *subscriber(), DEFER) == ""


def test_the_option_and_a_new_name_get_a_notice(db):
    assert said(db, *subscriber(name="new", events=["paid"], idempotency_scope="new")) == ""
    db.sql("SELECT acemq.consumer_drop('new')")
    deploy(db, *subscriber())
    assert said(db, *subscriber(events=["paid"])).startswith('NOTICE:  reader "r" now handles only "paid"')
    assert said(db, *subscriber(events=BOTH)).startswith('NOTICE:  reader "r" now also handles "refunded"')
    assert said(db, *subscriber(events=BOTH)) == ""

    # A deferred event has not been passed over.
    deploy(db, *subscriber(events=["paid"]), DEFER)
    assert said(db, *subscriber(events=BOTH)) == ""

    [by_hand] = warnings_of(db, f"SELECT acemq.{subscriber(events=[*BOTH, 'sent'])[0]}")
    assert by_hand.startswith('NOTICE:  reader "r" now also handles "sent"')


def test_readers_of_different_events_may_share_a_handler(db):
    first = subscriber(events=["paid"])
    assert said(db, *first) == ""
    assert "both call" in refusal(db, *first, *subscriber(name="other", idempotency_scope="other", events=BOTH))
    db.sql(STRICT + script(*first, *subscriber(name="other", idempotency_scope="other", events=["sent"])))


def test_a_reader_needs_no_schema_of_what_it_passes_over(db):
    deploy(db, *subscriber(events=["paid"]), """schema_register('sent', 'json-schema', '{"type": "object"}')""")
    assert said(db, *subscriber(events=["paid"])) == ""


@pytest.mark.parametrize("omitted, rest", [
    ("refunded", [*subscriber("paid"), DEFER]), ("#", [*subscriber("paid"), DEFER]),
    ("refunded", subscriber("paid", events=["paid"])), ("refunded", subscriber("paid", "#")),
    ("refunded", ["declare_exchange('orders')"]), ("refunded", [])])
def test_an_omitted_binding_of_a_shared_stream_stays(db, omitted, rest):
    deploy(db, *subscriber("paid", omitted))
    rows = db.sql(STRICT + script(*rest))
    assert ("removed", "binding", f"orders -> log ({omitted})", "it stays in the broker") in rows
    assert db.sql(UNBINDS) == []


@pytest.mark.parametrize("sender", [[], ["declare_stream('log')", "bind('log', 'orders', 'refunded')"]])
def test_a_reader_that_still_gets_the_event_is_reported(db, sender):
    deploy(db, *sender, name="sender")
    deploy(db, *subscriber(*BOTH))
    message = refusal(db, *subscriber("paid"))
    assert '"events"' in message and "unbind" not in message
    assert lines_for(db, ROLLBACK, *subscriber("paid")) == [DEFER]


def test_the_owner_of_a_stream_can_unbind_it(db):
    deploy(db, "declare_stream('log')", *subscriber(*BOTH))
    assert "unbind('log', 'orders', 'refunded')" in refusal(db, "declare_stream('log')", *subscriber("paid"))
    deploy(db, *subscriber("paid"), "unbind('log', 'orders', 'refunded')")
    assert db.sql(UNBINDS) == [("orders -> log (refunded)",)]


def test_a_stored_reader_keeps_its_dead_letter_queue_until_it_is_defined_again(db):
    deploy(db, *subscriber())
    db.sql("UPDATE acemq.consumer SET dead_letters = 'queue'")  # the default of 4.0.0
    db.sql("SELECT acemq.consumer_alter('r', prefetch => 7)")
    assert '"dead_letters": "queue"' in db.value("SELECT acemq.definitions()")
    assert "its dead letters go to acemq.dead_letters" in said(db, *subscriber())
    assert db.value("SELECT dead_letters FROM acemq.consumers") == "table"

    deploy(db, *subscriber(dead_letters="queue"))
    assert said(db, *subscriber()) == ""
