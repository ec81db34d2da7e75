"""The README's examples run as they are written, and are safe to copy."""

import contextlib
import json

import psycopg2
import pytest

from checks import await_until
from cluster import Database, fetch
from managed import OWNER, Relay
from page_runner import creates_extension, left_as_it_was, owners_database, run_block, run_page
from pages import TOP, blocks_for

README = TOP / "README.md"
RECEIVE = "SELECT receive_sale(%s, %s::text::jsonb)"

# What docs/operating/install.md asks for: to configure, to write and to read.
PERMISSIONS = ("orders|sales|acemq.dlx|(welcome|billing|order-log)(.dlq|.parked)?|acemq.state.*",
               "orders|sales|acemq.dlx|(welcome|billing|order-log)(.dlq|.parked)?|acemq.state.*|amq.default",
               "orders|order-log|acemq.dlx|welcome|billing|billing.dlq|acemq.state.*")


@pytest.fixture
def follow_readme(install, install_cluster, broker, relay_settings):
    """A function of a virtual host, which returns the database of a reader who has run the whole page."""
    def with_extension(vhost, scheduler="on"):
        stack.enter_context(left_as_it_was(install_cluster))
        install_cluster.configure(acemq__scheduler=scheduler)
        run_page(README, Database(install_cluster, "postgres"), vhost, relay_settings(vhost))
        return stack.enter_context(contextlib.closing(Database(install_cluster, "demo")))

    def as_plain_sql(vhost, scheduler="on"):
        database, session = stack.enter_context(owners_database(install_cluster))
        stack.enter_context(Relay(database, vhost, PGUSER=OWNER, ACEMQ_SCHEDULER=scheduler))
        for block in blocks_for(README, "plain"):
            if not creates_extension(block):
                run_block(session, README, block, "\n".join(block.lines))
        return database

    broker.ensure_running()
    with contextlib.ExitStack() as stack:
        yield as_plain_sql if install == "plain" else with_extension


@pytest.mark.quick
@pytest.mark.both_installs
def test_the_examples(follow_readme, broker):
    vhost = broker.vhost()
    db = follow_readme(vhost)
    (welcome,) = vhost.drain("welcome", 1, 60)
    assert [(json.loads(welcome.body)["email"],)] == db.sql("TABLE signups")

    db.sql("SELECT acemq.declare_queue('copy'), acemq.bind('copy', 'sales', 'sale.*')")
    assert db.value(RECEIVE, ("event-1", '{"id": 9, "total": 1}')) == "duplicate"

    # A failed delivery leaves its key free, and one that is still running holds it.
    with pytest.raises(psycopg2.errors.NotNullViolation):
        db.sql(RECEIVE, ("event-2", "{}"))
    running = db.connect()
    assert fetch(running, RECEIVE, ("event-2", '{"id": 2, "total": 5}')) == [("claimed",)]
    assert db.value(RECEIVE, ("event-2", '{"id": 9, "total": 1}')) == "in_progress"
    running.commit()
    assert db.sql("SELECT id FROM sales ORDER BY id") == [(1,), (2,)]

    db.sql("SELECT acemq.outbox_sweep('60 s')")
    send = "SELECT acemq.outbox_add('', 'billing', %s, type => 'order.placed', message_id => %s)"
    handled = db.value("SELECT min(message_id) FROM acemq.idempotency WHERE message_id LIKE 'billing:%'")
    db.sql(send, ('{"id": 9, "total": 1}', handled.removeprefix("billing:")))
    db.sql(send, ('{"id": 3, "total": -5}', "negative"))
    counters = "SELECT duplicates, retried, dead_lettered FROM acemq.consumers WHERE name = 'billing'"
    await_until(lambda: db.sql(counters) == [(1, 2, 1)], 60, lambda: db.sql(counters), 0.1)
    assert db.sql("TABLE invoices ORDER BY 1") == [(1, 99.5), (2, 5)]
    assert db.sql("SELECT message_id, payload, error_code FROM acemq.dead_letters") == [
        ("negative", {"id": 3, "total": -5}, "23514")]
    assert any(json.loads(vhost.drain("copy", 1, 60)[0].body).items() >= {"id": 2, "total": 5, "billed": True}.items()
               for _ in range(2))
    problems = """SELECT * FROM acemq.doctor() WHERE NOT ok AND "check" <> 'dead letters'"""
    await_until(lambda: not db.sql(problems), 60, lambda: db.sql(problems), 0.1)


@pytest.mark.long_only
def test_narrow_broker_permissions_are_enough(follow_readme, broker):
    vhost = broker.vhost()
    broker.ctl("set_permissions", "-p", vhost.name, "acemq", *(f"^({names})$" for names in PERMISSIONS))
    db = follow_readme(vhost, scheduler="off")
    db.sql("SELECT acemq.outbox_add('', 'billing.dlq', '{}')")
    db.sql("SELECT acemq.outbox_sweep('60 s')")
    if not db.is_plain:
        assert db.sql("SELECT moved FROM acemq.replay('billing.dlq')") == [(1,)]
