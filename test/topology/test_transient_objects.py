"""Another service declares a shared exchange or queue as transient, as most clients do by default."""

import pytest

from checks import await_empty_outbox, await_until
from declaring import ORDER, SHOP
from doctor import await_clean_doctor, await_finding
from either_relay import SWEEP, WAIT
from failures import error_of

ADVICE = ("a restart of the broker can delete it", "make it durable in every service first, or do not declare it")
HELD = "SELECT FROM acemq.declaration_result WHERE held_until > now()"


def start_other_service(db, exchange="orders", durable=False, queue="theirs"):
    with db.vhost.channel() as channel:
        channel.exchange_declare(exchange, "topic", durable=durable)
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, exchange, "#")


def check_advice(db):
    error = error_of(db.sql, WAIT)
    assert error.pgcode == "AQ006"
    for text in error.diag.message_primary, await_finding(db, "topology"):
        assert "inequivalent arg 'durable'" in text
        assert [text.count(part) for part in ADVICE] == [1] * len(ADVICE), text


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_refusal_says_what_will_happen_and_the_cure_loses_nothing(db):
    start_other_service(db)
    db.sql(SHOP)
    check_advice(db)
    db.sql(ORDER)
    db.sql(SWEEP)
    assert len(db.vhost.drain("theirs", 1)) == 1

    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql(ORDER)
    with db.vhost.channel() as channel:
        channel.exchange_delete("orders")
    start_other_service(db, durable=True)
    db.restart_worker(60)
    db.sql("SELECT acemq.relay_resume()")
    db.sql(SWEEP)
    assert [db.vhost.count("theirs"), db.vhost.count("billing")] == [1, 2]
    await_clean_doctor(db, wait=90)


def start_with_transient_exchange(db):
    """Returns the exchanges that a restart of the broker would delete."""
    start_other_service(db)
    db.sql(SHOP)
    check_advice(db)
    await_until(lambda: db.value("SELECT is_applied FROM acemq._restart_witness()"))
    return ["orders", db.value("SELECT name FROM acemq._restart_witness()")]


def count_held(db):
    """A message for a queue overtakes the older ones only if those are held."""
    message = db.value("SELECT acemq.outbox_add('', 'billing', '0')")
    await_until(lambda: not db.sql("SELECT FROM acemq.outbox_pending WHERE message_id = %s", (message,)))
    return db.value("SELECT count(*) FROM acemq.outbox_pending WHERE attempts = 0")


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("is_first", [True, pytest.param(False, marks=pytest.mark.long_only)],
                         ids=["the relay is back first", "another service is back first"])
def test_a_lost_transient_exchange_waits_for_its_subscribers(db, is_first):
    transient = start_with_transient_exchange(db)
    with db.relay_stopped():
        db.sql(ORDER)
    await_empty_outbox(db)
    assert not db.sql(HELD), "a restart of the relay holds nothing"

    with db.relay_stopped():
        with db.vhost.channel() as channel:
            for exchange in transient:
                channel.exchange_delete(exchange)
        db.sql(ORDER)
        if not is_first:
            start_other_service(db, queue="early")
    assert count_held(db) == 1
    start_other_service(db)
    db.sql("UPDATE acemq.declaration_result SET held_until = held_until - interval '1 min'")
    await_empty_outbox(db, 30)
    assert db.vhost.count("theirs") == 2
    check_advice(db)


@pytest.mark.long_only
def test_a_real_restart_loses_no_message_for_a_transient_exchange(db):
    start_other_service(db)
    db.sql(SHOP)
    assert error_of(db.sql, WAIT).pgcode == "AQ006"
    db.vhost.broker.stop_app()
    try:
        db.sql(ORDER)
    finally:
        db.vhost.broker.start_app()
    count_held(db)
    start_other_service(db)
    await_empty_outbox(db, 120)
    assert db.vhost.count("theirs") == 1
    check_advice(db)


@pytest.mark.long_only
def test_declaring_anew_makes_a_deleted_transient_exchange_durable(db):
    start_with_transient_exchange(db)
    with db.relay_stopped():
        with db.vhost.channel() as channel:
            channel.exchange_delete("orders")
        db.sql("SELECT acemq.undeclare('exchange', 'orders')")
        db.sql(SHOP)
    db.sql(WAIT)
    start_other_service(db, durable=True)


@pytest.mark.long_only
def test_a_reason_that_the_broker_cuts_short_gets_the_advice(db):
    """A reply has 255 bytes, so this one ends before the values."""
    start_other_service(db, "x" * 250)
    db.sql("SELECT acemq.declare_exchange(repeat('x', 250))")
    check_advice(db)


@pytest.mark.long_only
def test_a_transient_queue_gets_the_advice(db):
    if db.vhost.broker.version() >= (4, 3):
        pytest.skip("RabbitMQ 4.3 refuses transient queues")
    with db.vhost.channel() as channel:
        channel.queue_declare("theirs")
    db.sql("SELECT acemq.declare_queue('theirs', 'classic', dead_letter => false)")
    check_advice(db)


@pytest.mark.long_only
@pytest.mark.parametrize("name, durable, call", [
    ("durable", True, "declare_exchange('durable', 'fanout')"),
    ("orders", False, "bind('missing', 'orders')")])
def test_other_refusals_get_no_such_advice(db, name, durable, call):
    start_other_service(db, name, durable)
    db.sql(f"SELECT acemq.{call}")
    assert "transient" not in str(error_of(db.sql, WAIT)) + await_finding(db, "topology")


@pytest.mark.long_only
def test_without_the_declaration_messages_wait_for_the_other_service(db):
    start_other_service(db)
    db.sql("SELECT acemq.declare_exchange('orders', unroutable => 'drop')")
    check_advice(db)
    db.sql("SELECT acemq.undeclare('exchange', 'orders')")
    db.sql(WAIT)
    db.vhost.broker.stop_app()
    try:
        db.sql(ORDER)
    finally:
        db.vhost.broker.start_app()
    await_until(lambda: db.sql("SELECT FROM acemq.outbox WHERE attempts = 0") == [], 60)
    start_other_service(db)
    await_empty_outbox(db)
    assert len(db.vhost.drain("theirs", 1)) == 1
