"""The last steps of "Make a breaking change" lose no event if the sender is rolled back."""

import re

import pytest

from checks import await_until
from cluster import Database
from consuming import WAIT, await_effects, call, handler
from deploying import MEANT, ROLLBACK, deploy, deploy_pasted, lines_for, script, service
from failures import error_of
from manual import code_block

pytestmark = pytest.mark.both_installs

OLD, NEW = "order.refunded", "order.refunded.v2"
DEFERRAL = re.findall(r"SELECT acemq\.(.*);",
                      code_block("registry/schemas.md", "sql", "Make a breaking change", "consumer_defer"))


def schemas(*events: str) -> list[str]:
    return [f"""schema_register_as('{event}', 1, 'json-schema', '{{"type": "object"}}')""" for event in events]


def receiver(function: str, *events: str) -> list[str]:
    return [*schemas(*events), *service("refunds", "refunds", events, function)]


def send(shop: Database, event: str, order: int) -> None:
    call(shop, "outbox_add", "orders", event, "{}", message_id=f"{order} {event}", ordering_key=f"order-{order}")
    call(shop, "outbox_sweep", "60 s")


def test_a_receiver_that_defers_the_old_event_gets_it_after_the_senders_rollback(db: Database, shop: Database) -> None:
    both, only_new = receiver("handle", OLD, NEW), receiver("handle_new", NEW)
    handler(db)
    handler(db, name="handle_new")
    db.vhost.declare("analytics", exchange="orders", binding="order.#")  # so the sender notices no missing binding
    deploy(db, *both)
    assert lines_for(db, ROLLBACK, *only_new) == DEFERRAL
    deploy(db, *only_new, *DEFERRAL)
    call(db, "consumer_resume", "refunds")  # the plain install gets a relay for the consumer's role
    call(db, "topology_wait", "60 s")

    send(shop, OLD, 1)  # The sender is rolled back, and then forward again.
    send(shop, NEW, 1)
    send(shop, NEW, 2)
    await_until(lambda: db.value("SELECT count(*) FROM acemq.dead_letter") == 2, WAIT, "both events of order 1 wait")
    assert [effect["id"] for effect in await_effects(db, 1)] == [f"2 {NEW}"]

    deploy(db, *both)
    assert [effect["id"] for effect in await_effects(db, 3)] == [f"2 {NEW}", f"1 {OLD}", f"1 {NEW}"]
    deploy_pasted(db, MEANT, *only_new)


def test_the_error_says_when_an_event_may_be_removed(offline: Database) -> None:
    handler(offline)
    deploy(offline, *receiver("handle", OLD, NEW))
    without_binding = error_of(offline.sql, script(*receiver("handle", NEW), *schemas(OLD))).pgerror
    without_schema = error_of(offline.sql, script(*service("refunds", "refunds", [OLD, NEW]), *schemas(NEW))).pgerror
    for text in without_binding, without_schema:
        assert "until no sender can be rolled back to it" in text and "once nobody sends it" in text
    assert "If no queue is bound for an event, its sender cannot publish it" in without_binding
