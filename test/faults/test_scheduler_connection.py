"""The scheduler's connection, beside the relay's in the same process: one that cannot be made, and one that is to end."""

import time

import pytest

import ladder
from checks import await_until
from fake_broker import FakeBroker


@pytest.fixture
def fake():
    with FakeBroker() as broker:
        yield broker


@pytest.mark.long_only
def test_a_broker_that_takes_no_second_connection(make_database, fake):
    """While the scheduler tries to connect the relay waits: it tries rarely."""
    fake.on_login = lambda conn: conn.tune() if conn.who == "relay" else None
    with make_database({"acemq.url": fake.url(), "acemq.scheduler": "on", "acemq.connect_timeout": "1s"}) as db:
        await_until(lambda: db.status()["scheduler_problem"] and db.status()["state"] == "idle", 20, lambda: db.status())
        tried = fake.accepted
        until = time.monotonic() + 12
        while time.monotonic() < until:
            added = db.value("SELECT acemq.outbox_add('orders', 'k', '{}')")
            await_until(lambda added=added: added in fake.ids, 5, "it is relayed", interval=0.02)
            time.sleep(0.05)  # the load of somebody who adds messages now and then
        assert fake.accepted <= tried + 1  # the first time the relay may not have been connected yet


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension reloads its settings")
def test_switched_off_with_a_message_on_the_wire(install_cluster, fake):
    """Its confirm is waited for, and then nothing else is."""
    settings = {"acemq.url": fake.url(), "acemq.heartbeat": "60s", "acemq.poll_interval": "60s"}
    with install_cluster.database("switched", settings) as db:
        held = []
        fake.on_publish = lambda conn, message: held.append(message)
        conn = fake.conn("scheduler")
        await_until(lambda: conn.consumers, 10, what="the control queue is consumed")
        conn.deliver(ladder.schedule_headers(due=ladder.in_ms(0)))
        await_until(lambda: held, 10, what="it is on the wire")
        db.cluster.configure(acemq__scheduler="off")
        try:
            await_until(lambda: db.status()["scheduler"] == "off", 10, what="it is switched off")
            assert conn.alive
            conn.ack(held[0].tag, channel=held[0].channel)
            await_until(lambda: not conn.alive, 8, "it hangs up")
            assert [one.what for one in fake.settled] == ["basic.ack"]
        finally:
            db.cluster.configure(acemq__scheduler=None)
