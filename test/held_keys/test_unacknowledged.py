"""An ordered consumer leaves no delivery to the broker's timeout or to its delivery limit."""

import contextlib

import pytest

from cluster import fetch
from consuming import await_consumer, call, consumer, effects
from held_orders import await_handled, await_held, create_handler, send, start
from receiving import AT_GATE, await_at_gate, closed_gate, eventually
from wall_clock import clocked_database

pytestmark = pytest.mark.both_installs


def test_messages_near_the_delivery_limit_become_rows_and_go_on_in_order(db):
    db.vhost.declare("q", x_queue_type="quorum", x_delivery_limit=20)
    send(db, "1a 1b 2a")
    for _ in range(19):
        with db.vhost.channel() as channel:
            for _ in range(3):
                eventually(lambda: channel.basic_get("q")[0])
    send(db, "1c")
    create_handler(db, code=AT_GATE)
    with closed_gate(db):
        call(db, "consumer_define", "q", "q", "handle", '{"ordered_by": "payload:order", "timeout": "10 min"}')
        await_held(db, "", "1a 1b 1c 2a")
        await_consumer(db, state="consuming", in_flight=0)
    await_handled(db, "1a 1b 1c 2a")
    await_consumer(db, state="consuming", problem=None, parked=0)


@contextlib.contextmanager
def full_table(db):
    db.sql("ALTER TABLE acemq.dead_letter ADD CONSTRAINT no_space CHECK (false) NOT VALID")
    yield
    db.sql("ALTER TABLE acemq.dead_letter DROP CONSTRAINT no_space")


@contextlib.contextmanager
def open_deploy(db):
    with contextlib.closing(db.connect()) as session:
        fetch(session, "SELECT acemq.consumer_pause('q')")
        yield


@pytest.mark.long_only
@pytest.mark.parametrize("obstacle, message", [(full_table, "1b"), (open_deploy, "1b"), (full_table, "2a")])
def test_deliveries_that_cannot_become_rows_wait_in_their_queue_after_ten_minutes(install, broker, obstacle, message):
    """1b follows a dead letter, and 2a fails itself."""
    with clocked_database(broker) as db:
        start(db, "1a", "2a")
        send(db, "1a")
        await_held(db, "1a", "")
        with obstacle(db):
            send(db, message)
            await_consumer(db, in_flight=1)
            db.clock.set(660)
            eventually(lambda: "ten minutes" in (consumer(db)["problem"] or ""), lambda: consumer(db))
            eventually(lambda: db.vhost.count("q") == 1)
            await_consumer(db, in_flight=0)
        await_held(db, *(("1a", "1b") if message == "1b" else ("1a 2a", "")))
        await_consumer(db, state="consuming")


@pytest.mark.long_only
def test_deliveries_behind_a_slow_handler_stay(install, broker):
    with clocked_database(broker) as db:
        start(db, code=AT_GATE, timeout="25 min")
        with closed_gate(db):
            send(db, "1a 1b")
            await_at_gate(db)
            await_consumer(db, in_flight=2)
            db.clock.set(660)
            send(db, "1c")
            await_consumer(db, in_flight=3)
        await_handled(db, "1a 1b 1c")
        assert not any(effect["redelivered"] for effect in effects(db))
        assert db.sql("SELECT FROM acemq.dead_letter") == []
