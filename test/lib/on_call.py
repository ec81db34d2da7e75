"""Checks of acemq.queues and acemq.find_message() that hold for both installs."""

from checks import await_until
from consuming import WAIT, call, publish_numbers


def queues(db):
    return {name: (messages, consumers) for name, messages, consumers in
            db.sql("SELECT name, messages, consumers FROM acemq.queues")}


def await_queues(db, expected):
    await_until(lambda: queues(db) == expected, WAIT, lambda: f"{expected} in {queues(db)}", 0.1)


def queue_metric(db):
    return dict(db.sql("SELECT labels ->> 'queue', value FROM acemq.metrics WHERE name = 'acemq.queue.messages'"))


def check_declared_queues(db, operator, restart):
    """restart() makes the next pass of the poller come at once."""
    name = 'größe "1"'
    call(db, "declare_queue", name)
    call(db, "declare_queue", "bare", "classic", dead_letter=False)
    call(db, "declare_stream", "log")
    call(db, "topology_wait", "60 s")
    db.vhost.declare("bare.parked")
    for queue, count in ((name, 3), (f"{name}.dlq", 2), ("bare.parked", 1), ("log", 1)):
        publish_numbers(db, range(count), queue)
    restart()
    db.sql(f"SET ROLE {operator}")
    await_queues(db, {name: (3, 0), f"{name}.dlq": (2, 0), "bare": (0, 0), "bare.parked": (1, 0)})
    assert queue_metric(db) == {name: 3, f"{name}.dlq": 2, "bare": 0, "bare.parked": 1}
    assert db.value("SELECT bool_and(checked_at BETWEEN now() - interval '1 min' AND now()) FROM acemq.queues")
    db.sql("RESET ROLE")
    call(db, "undeclare", "queue", name)
    assert set(queues(db)) == {"bare", "bare.parked"}


def found(db, id):
    return db.sql("SELECT message_id, state, place, detail FROM acemq.find_message(%s)", (id,))


def check_find_message(db, operator):
    """The database keeps sent rows, and retires a message after one attempt."""
    db.vhost.declare("q", exchange="orders", binding="placed")
    for id, key, options in (("sent", "placed", {}), ("retired", "nobody", {}),
                             ("later", "placed", {"not_before": "2090-01-01"})):
        call(db, "outbox_add", "orders", key, "{}", message_id=id, correlation_id="order-42", **options)
    await_until(lambda: db.value("SELECT count(*) FROM acemq.outbox_pending") == 1, WAIT)
    call(db, "idempotency_claim", "sent")
    call(db, "idempotency_confirm", "sent")
    call(db, "idempotency_claim", "claimed")

    db.sql("BEGIN")
    call(db, "outbox_add", "", "q", "{}", message_id="new", correlation_id="order-42")
    db.sql(f"SET LOCAL ROLE {operator}")
    rows = found(db, "order-42")
    assert sorted(row[:3] for row in rows) == [
        ("later", "scheduled", "exchange orders, routing key placed"), ("new", "waiting", "queue q"),
        ("retired", "retired", "exchange orders, routing key nobody"), ("sent", "handled", None),
        ("sent", "sent", "exchange orders, routing key placed")], rows
    assert rows[-1][0] == "later" and "NO_ROUTE" in found(db, "retired")[0][3]
    assert db.sql("SELECT f.at = s.published_at, s.correlation_id FROM acemq.find_message('sent') f, "
                  "acemq.outbox_sent s WHERE state = 'sent'") == [(True, "order-42")]
    assert found(db, "order-4%") == found(db, "claimed") == found(db, "'\\{\"") == []
    db.sql("ROLLBACK")
