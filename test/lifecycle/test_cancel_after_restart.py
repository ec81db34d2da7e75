"""G17: outbox_cancel refuses a message that a server may have sent before it stopped."""

import pytest

import managed
from checks import await_empty_outbox, await_until
from cluster import Database
from consuming import call
from proxy import Proxy

pytestmark = pytest.mark.extension_only("acemq-relay stores a lease in each row that it sends")
long = pytest.mark.long_only


@pytest.fixture
def shop(broker):
    """It relays through `proxy`, and no back-off ends by itself."""
    broker.ensure_running()
    vhost = broker.vhost()
    vhost.declare("events")
    with Proxy(broker.port) as proxy, managed.new_cluster() as cluster, managed.relaying_database(
            cluster, "shop", vhost, url=vhost.url(port=proxy.port), scheduler="off",
            retry_delay="1h", retry_delay_max="1h") as db:
        db.proxy = proxy
        db.await_state("idle")
        yield db
        cluster.ensure_running()
    broker.delete_vhost(vhost)


def add(db, message_id, queue="events", **options):
    return call(db, "outbox_add", "", queue, "1", message_id=message_id, **options)


def deliver_without_confirm(db, action):
    """Afterwards the broker cannot be reached."""
    db.proxy.rule("to_worker", "basic.ack", action="swallow", who="relay")
    action()
    await_until(lambda: db.vhost.count("events") == 1)
    db.proxy.shut()


def await_attempt(db, message_id):
    await_until(lambda: db.sql("SELECT FROM acemq.outbox WHERE message_id = %s AND attempts = 1"
                               " AND next_attempt_at > now()", (message_id,)))


@pytest.mark.long_only
@pytest.mark.parametrize("mode", ["immediate", pytest.param("fast", marks=long)])
def test_only_what_was_due_before_a_restart_is_refused(shop, mode):
    call(shop, "schedule_in", "1 day", "", "events", "1", message_id="timer")
    add(shop, "backing off", "missing")
    await_attempt(shop, "backing off")
    deliver_without_confirm(shop, lambda: add(shop, "delivered"))
    shop.cluster.restart(mode)
    shop.await_state("disconnected")
    add(shop, "new")
    cancelled = [name for name in ("delivered", "timer", "backing off", "new") if call(shop, "outbox_cancel", name)]
    assert cancelled == ["timer", "backing off", "new"]


@long
def test_a_failover_forgets_too(shop):
    standby = managed.new_cluster()
    try:
        standby.copy_of(shop.cluster)
        deliver_without_confirm(shop, lambda: add(shop, "delivered"))
        await_until(lambda: standby.sql("SELECT FROM acemq.outbox", dbname="shop"))
        shop.cluster.stop("immediate")
        standby.promote()
        assert not call(Database(standby, "shop"), "outbox_cancel", "delivered")
    finally:
        standby.destroy()


@long
def test_an_early_try_is_forgotten_although_its_back_off_goes_on(shop):
    shop.vhost.delete("events")
    add(shop, "delivered")
    await_attempt(shop, "delivered")
    shop.vhost.declare("events", x_queue_type="classic")
    deliver_without_confirm(shop, lambda: call(shop, "declare_queue", "events", "classic", dead_letter=False))
    shop.cluster.restart("immediate")
    assert not call(shop, "outbox_cancel", "delivered")


@long
@pytest.mark.parametrize("message_id", ["behind", None], ids=["given id", "generated id"])
def test_discard_takes_what_cancel_refuses_behind_a_held_message(shop, message_id):
    shop.proxy.shut()
    shop.proxy.end_links()
    shop.await_state("disconnected")
    add(shop, "held", "missing", ordering_key="k")
    behind = add(shop, message_id, ordering_key="k")
    shop.cluster.restart()
    shop.proxy.open()
    await_attempt(shop, "held")
    add(shop, "new", ordering_key="k")
    assert not call(shop, "outbox_cancel", behind)
    assert not call(shop, "outbox_discard", "new", "it can be cancelled")
    assert call(shop, "outbox_discard", behind, "out of date")
    assert call(shop, "outbox_cancel", "held")
    await_empty_outbox(shop)
    assert [message.properties.message_id for message in shop.vhost.drain("events", 1, 60)] == ["new"]
    await_until(lambda: shop.status()["pending"] == 0)


@long
@pytest.mark.parametrize("setting", [{"url": ""}, {"relay": "off"}], ids=["no URL", "relay off"])
def test_a_server_that_does_not_relay_has_forgotten_nothing(shop, setting):
    shop.configure(**setting)
    add(shop, "waiting")
    shop.cluster.restart()
    assert call(shop, "outbox_cancel", "waiting")


@long
def test_a_fenced_copy_cancels_what_is_overdue(shop):
    """Otherwise it would send the message when it is resumed."""
    call(shop, "relay_pause")
    add(shop, "overdue")
    copy = managed.new_cluster()
    try:
        copy.back_up(shop.cluster)
        copy.first_start()
        assert call(Database(copy, "shop"), "outbox_cancel", "overdue")
    finally:
        copy.destroy()
