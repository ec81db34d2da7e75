"""Whatever acemq has declared is declared again after somebody deletes it in the broker."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, call, consume, publish
from declaring import ORDER, SHOP, exists, states
from either_relay import SWEEP
from failures import error_of


def declare(db, statement=SHOP):
    db.sql(statement)
    call(db, "topology_wait", "60 s")


def is_bound(db):
    """Publishes an order with another client."""
    publish(db, 1, "order.placed", "orders")
    return exists(db.vhost, "billing") and db.vhost.count("billing") > 0


def test_a_migration_that_is_run_again_restores_a_queue_before_its_messages(db):
    declare(db)
    db.vhost.delete("billing")
    db.sql(SHOP + ";" + ORDER)
    db.sql(SWEEP)
    assert db.vhost.count("billing") == 1


@pytest.mark.extension_only("in the plain install, topology_wait() does not declare again")
def test_topology_wait_binds_or_reports_a_queue_that_was_made_by_hand(db):
    declare(db, SHOP.replace("'classic'", "'classic', false"))
    db.vhost.delete("billing")
    db.vhost.declare("billing")
    call(db, "topology_wait", "60 s")
    assert is_bound(db)
    db.vhost.delete("billing")
    db.vhost.declare("billing", x_max_length=1)
    assert error_of(db.sql, "SELECT acemq.topology_wait('60 s')").pgcode == "AQ006"
    assert states(db)["billing"] == "refused"


def test_a_refused_message_restores_its_exchange(db):
    declare(db, SHOP.replace("drop", "retry"))
    with db.vhost.channel() as channel:
        channel.exchange_delete("orders")
    db.sql(ORDER)
    assert db.vhost.get("billing", 30).body == b"1"


def test_a_dropped_message_restores_its_queue(db):
    declare(db)
    db.vhost.delete("billing")
    db.sql(ORDER)
    await_until(lambda: is_bound(db), 30)


def test_a_consumer_gets_its_queue_and_binding_back(db):
    declare(db)
    consume(db, queue="billing", declare=False)
    db.vhost.delete("billing")
    await_until(lambda: exists(db.vhost, "billing"), 30)
    await_until(lambda: is_bound(db) or db.sql("SELECT FROM effects"), 30)
    await_effects(db, 1)
    await_consumer(db, "billing", state="consuming")


def test_a_consumer_gets_its_dead_letter_and_parked_queues_back(db):
    consume(db, "RAISE 'no';", dead_letters="queue")
    for queue, body in [("q.dlq", b"1"), ("q.parked", b"{")]:
        db.vhost.delete(queue)
        publish(db, body, content_type="application/json")
        await_until(lambda: exists(db.vhost, queue), 30)
        assert db.vhost.get(queue, WAIT).body == body


@pytest.mark.long_only
def test_a_queue_that_nobody_here_uses_comes_back(db):
    declare(db)
    db.vhost.delete("billing")
    await_until(lambda: is_bound(db), 120, "the binding", 1)
