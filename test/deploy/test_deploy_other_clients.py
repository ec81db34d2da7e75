"""A deploy that removes the binding of another client's queue says so, and can let go of it instead."""

import re

import pytest

from checks import await_until
from consuming import WAIT, call
from deploying import STRICT
from manual import code_blocks

PAGE = "deploys/deploys.md"
BINDING = "events -> shipping (order.placed)"


def details(db, file):
    """Of a strict run of the file, which is rolled back."""
    rows = db.sql(file.replace("BEGIN;", "BEGIN;" + STRICT).replace("COMMIT;", ""))
    db.sql("ROLLBACK")
    return {name: detail for _, _, name, detail in rows}


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_result_names_the_client_and_the_recipe_keeps_its_binding(db):
    shared, let_go = code_blocks(PAGE, "sql", "Let go of another service's binding")
    dropped = re.sub(r".*undeclare.*\n", "", let_go)
    unbound = re.sub(r"undeclare.*", "unbind('shipping', 'events', 'order.placed');", let_go)
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql(shared)
    assert details(db, unbound) == {"shipping": "it stays in the broker", BINDING: None}

    db.vhost.declare("shipping", x_queue_type="quorum", x_dead_letter_exchange="acemq.dlx",
                     x_dead_letter_routing_key="shipping.dlq")
    with db.vhost.collect("shipping") as receiver:
        db.sql("SELECT acemq.relay_resume()")
        await_until(lambda: db.value("SELECT consumers FROM acemq.queues WHERE name = 'shipping'"), WAIT)
        said = details(db, unbound)
        assert "another client consumes it" in said["shipping"]
        assert 'another client consumes queue "shipping"' in said[BINDING]
        cure = said[BINDING].partition("deploy_end(): ")[2]
        cured = dropped.replace("SELECT * FROM", cure + "SELECT * FROM")
        assert details(db, cured)[BINDING] == details(db, let_go)[BINDING] == "it stays in the broker"

        for n, file in enumerate([shared, cured, dropped, shared, let_go, let_go, dropped], 1):
            db.sql(file)
            call(db, "topology_wait", "60 s")
            call(db, "outbox_add", "events", "order.placed", str(n))
            assert receiver.wait(n, WAIT)[-1].body == str(n).encode()
    assert db.sql("SELECT name FROM acemq.topology") == [("events",)]
