"""A new broker that has imported the old one's definitions has lost the keys that waited for a published view."""

import json

import pytest

from checks import await_empty_outbox, await_until
from consuming import await_consumer, call
from doctor import await_clean_doctor
from either_relay import WAIT

CONSUMER = "state:events:item:1"
REVISION = "SELECT revision FROM acemq.declaration WHERE kind = 'queue' AND name ~ '^acemq.state.'"


@pytest.fixture
def witness(db):
    """The queue with the witness, once a view has been published and its row has been sent."""
    db.vhost.declare("copy", exchange="events")
    db.sql("CREATE TABLE items (id int, n int); CREATE VIEW item_state AS TABLE items")
    if db.is_plain:
        db.serve("postgres")
    call(db, "state_define", "events", "item", "item_state", '{"items": "SELECT changed.id"}', run_as="postgres")
    db.sql("INSERT INTO items VALUES (1, 0)")
    db.vhost.drain("copy", 1, 60)
    return db.value("""SELECT format('acemq.state.witness.%s-%s', system_identifier, oid)
                       FROM pg_control_system(), pg_database WHERE datname = current_database()""")


def import_into_empty_broker(vhost):
    """Through the broker's own export of the virtual host."""
    file = f"{vhost.broker.directory}/{vhost.name}.json"
    vhost.broker.ctl("export_definitions", file)
    with open(file, encoding="utf-8") as export:
        definitions = json.load(export)
    with open(file, "w", encoding="utf-8") as export:
        json.dump({kind: [item for item in definitions[kind] if item["vhost"] == vhost.name]
                   for kind in ("exchanges", "queues", "bindings")}, export)
    vhost.replace()
    vhost.broker.ctl("import_definitions", file)


def reconnect(db):
    """Returns when the pass after the connect has ended."""
    with db.relay_stopped():
        db.sql("SELECT acemq.outbox_add('', 'copy', '0')")
    await_empty_outbox(db)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_copy_heals(db, witness):
    call(db, "consumer_pause", CONSUMER)
    await_consumer(db, CONSUMER, state="paused")
    db.sql("UPDATE items SET n = 1")
    await_empty_outbox(db)
    with db.relay_stopped():
        import_into_empty_broker(db.vhost)
    call(db, "consumer_resume", CONSUMER)
    assert json.loads(db.vhost.drain("copy", 1, 60)[0].body)["n"] == 1
    await_clean_doctor(db)


@pytest.mark.long_only
def test_restarts_cause_no_refresh(db, witness):
    revision = db.value(REVISION)
    reconnect(db)
    db.vhost.broker.restart()
    reconnect(db)
    assert db.value(REVISION) == revision and db.vhost.count(witness) == 1


@pytest.mark.long_only
def test_a_policy_that_expires_messages_raises_no_alarm(db, witness):
    revision = db.value(REVISION)
    db.vhost.broker.ctl("set_policy", "-p", db.vhost.name, "ttl", "witness", '{"message-ttl": 2000}')
    with db.vhost.channel() as channel:
        channel.queue_purge(witness)  # a policy applies only to later messages
    await_until(lambda: db.vhost.count(witness) == 1, 120, "a later pass restores it")
    assert db.value(REVISION) == revision

    await_until(lambda: db.vhost.count(witness) == 0)
    reconnect(db)
    await_until(lambda: db.value("SELECT refreshed_at FROM acemq.state_view"))
    db.sql(WAIT)
    await_clean_doctor(db)
    assert [message.body for message in db.vhost.drain("copy")] == [b"0"]


@pytest.mark.long_only
def test_an_alarm_of_the_broker_does_not_hold_up_declarations(db, witness):
    """Publishing the witness blocks the connection."""
    with db.vhost.broker.memory_alarm():
        with db.relay_stopped(), db.vhost.channel() as channel:
            channel.queue_purge(witness)
        db.sql("SELECT acemq.declare_queue('later')")
        await_until(lambda: not db.sql("SELECT FROM acemq.topology WHERE state <> 'applied'"))
