"""The rows of a held key follow their consumer's idempotency_scope and idempotency_key."""

import json

import pytest

from consuming import await_consumer, call, publish_all
from held_orders import ORDERED, await_handled, await_held, create_handler, fix, row_id
from receiving import eventually

pytestmark = pytest.mark.both_installs

# The name and the options of the new definition, and the key that the message 1a has with them.
CHANGES = {
    "scope": ("q", {"idempotency_scope": "other"}, "other:1a"),
    "header": ("q", {"idempotency_key": "header:event"}, "q:event 1a"),
    "payload": ("q", {"idempotency_key": "payload:event, id"}, "q:8:event 1a,2:1a"),
    "successor": ("heir", {}, "heir:1a"),
}


def send(db, messages):
    publish_all(db, [({"order": int(name[:-1]), "event": f"event {name}"},
                      {"message_id": name, "app_id": f"app {name}", "headers": {"event": f"event {name}"}})
                     for name in messages.split()])


def deploy(db, name, options):
    db.sql("""SET acemq.deploy_strict = off;
              SELECT acemq.deploy_begin('shop'); SELECT acemq.declare_queue('q');
              SELECT acemq.consumer_define(%s, 'q', 'handle', %s); SELECT acemq.deploy_end()""",
           (name, json.dumps(ORDERED | options)))


def hold(db):
    create_handler(db, "1a")
    deploy(db, "q", {})
    await_consumer(db, state="consuming")
    send(db, "1a 1b")
    await_held(db, "1a", "1b")


@pytest.mark.long_only(except_every=4)
@pytest.mark.parametrize("change", CHANGES)
def test_a_discard_marks_the_new_key_before_the_consumer_has_run(db, change):
    name, options, key = CHANGES[change]
    hold(db)
    call(db, "consumer_pause", "q")
    await_consumer(db, state="paused")
    deploy(db, name, options)
    assert call(db, "dead_letter_discard", row_id(db, "1a"))
    assert db.sql("SELECT message_id FROM acemq.idempotency") == [(key,)]
    fix(db)
    call(db, "consumer_resume", name)
    send(db, "1a 1c")
    await_handled(db, "1b 1c")
    await_held(db, "1a", "")


@pytest.mark.long_only
@pytest.mark.parametrize("name, options, key", [
    *CHANGES.values(), ("q", {"idempotency_key": "property:app_id"}, "q:app 1a")], ids=[*CHANGES, "property"])
def test_appending_and_the_purge_go_by_the_new_keys(db, name, options, key):
    hold(db)
    deploy(db, name, options)
    eventually(lambda: db.sql("SELECT FROM acemq.dead_letter WHERE key = %s", (key,)))
    send(db, "1a 1b 1c")
    await_held(db, "1a", "1b 1c")

    # A route has committed after its timeout.  The consumer is not behind, so the other key goes.
    def purged():
        db.sql("""DELETE FROM acemq.idempotency;
                  INSERT INTO acemq.idempotency SELECT key, 'CONFIRMED', NULL, now() - interval '2 days',
                                                       now() - interval '1 day' FROM unnest(%s) key""",
               ([key, key + " too"],))
        call(db, "idempotency_purge")
        return not db.sql("SELECT FROM acemq.idempotency WHERE message_id = %s", (key + " too",))

    eventually(purged)
    assert db.sql("SELECT message_id FROM acemq.idempotency") == [(key,)]


@pytest.mark.long_only
def test_a_new_key_that_equals_the_old_key_of_a_row_does_not_delete_it(db):
    """A consumer without ordered_by leaves the keys of its rows as they are."""
    hold(db)
    deploy(db, "q", {"ordered_by": "none", "idempotency_key": "header:event"})
    publish_all(db, [({"order": 2}, {"message_id": name, "headers": {"event": event}})
                     for name, event in [("2a", "1a"), ("2b", "1b")]])
    await_handled(db, "2a 2b")
    await_held(db, "1a", "1b")
