"""The order by the header ordering-key, and the messages that have asked for none."""

import json
import signal
import threading

import pytest

import endpoint_app
from checks import await_empty_outbox, await_until
from consuming import await_consumer, await_effects, call, consumer, effects, handler, publish_all
from held_orders import await_held
from receiving import AT_GATE, closed_gate, consumer_timeout, eventually
from wall_clock import clocked_database

pytestmark = pytest.mark.both_installs


def send(twin, *messages):
    for name, key in messages:
        call(twin.db, "outbox_add", "", "q", json.dumps({"name": name}), message_id=name, ordering_key=key)


def test_a_dead_letter_holds_the_senders_key_and_one_without_holds_nothing(twin):
    twin.start("a1 empty1 x1")
    keyless = [(f"x{n}", None) for n in range(1, 14)]
    send(twin, ("a1", "a"), ("empty1", ""), *keyless, ("a2", "a"), ("empty2", ""), ("b1", "b"))
    others = " ".join(name for name, _ in keyless[1:]) + " b1"
    twin.expect(others, "a1 empty1 x1", "a2 empty2")
    assert twin.db.sql("SELECT message_id FROM acemq.dead_letters WHERE ordering_key IS NULL") == [("x1",)]

    twin.cure()
    twin.expect(others + " a1 a2 empty1 empty2 x1")
    assert (twin.order_of("a1 a2"), twin.order_of("empty1 empty2")) == ("a1 a2", "empty1 empty2")


@pytest.mark.long_only
@pytest.mark.parametrize("on_error, outcome", [
    ("hold", {"seen": "x2", "dead": "a1 x1", "held": "a2"}),
    ("dead_letter", {"seen": "x2 a2", "dead": "a1 x1"}),
    ("stop", {"seen": "x2", "held": "a1 a2", "is_stopped": True})])
def test_a_retry_keeps_the_order_whatever_the_last_failure_does(twin, on_error, outcome):
    twin.start("a1 x1", on_error=on_error, max_attempts=2, retry_delay="1 h", retry_delay_max="1 h")
    send(twin, ("a1", "a"), ("x1", None), ("a2", "a"), ("x2", None))
    twin.expect("x2", held="a1 a2")
    copies = "SELECT message_id FROM acemq.outbox WHERE published_at IS NULL"
    await_until(lambda: twin.db.sql(copies) == [("x1",)], what="the keyless message waits in the outbox")

    if on_error == "stop":
        twin.db.sql("SELECT acemq.dead_letter_retry(id) FROM acemq.held_messages WHERE message_id = 'a1'")
    else:
        call(twin.db, "consumer_resume", "q")
    twin.expect(**outcome)


def start(db, code="", **options):
    call(db, "consumer_define", "q", "q", handler(db, code), json.dumps(options))


def publish(db, names, **properties):
    """The key is a name's first letter, and x stands for none."""
    publish_all(db, [({}, {"message_id": name, "headers": {"ordering-key": name[0]} if name[0] != "x" else None,
                           **properties}) for name in names])


@pytest.mark.long_only
def test_messages_without_a_key_are_no_problem(db):
    db.vhost.declare("q")
    start(db, "IF m.id = 'x0' THEN RAISE 'no'; END IF;")
    publish(db, [f"x{n}" for n in range(120)])
    await_consumer(db, acked=119, dead_lettered=1, state="consuming", problem=None)


def return_all(db, count, times):
    for _ in range(times):
        with db.vhost.channel() as channel:
            for _ in range(count):
                eventually(lambda: channel.basic_get("q")[0])


def test_near_the_delivery_limit_a_message_without_a_key_is_copied(db):
    """One that no copy can replace is parked, as by a consumer without an order, which goes on."""
    db.vhost.declare("q", x_queue_type="quorum", x_delivery_limit=20)
    publish(db, ["a1", "x1", "a2"])
    publish(db, ["x2"], expiration="3600000")
    return_all(db, 4, 19)
    start(db)
    assert [effect["id"] for effect in await_effects(db, 3) if effect["id"] != "x1"] == ["a1", "a2"]
    await_held(db, "x2", "")
    await_consumer(db, state="consuming", problem=None, parked=1)
    assert [effect["headers"] for effect in effects(db) if effect["id"] == "x1"] in ([{}], [{"x-delivery-count": 0}])


@pytest.mark.long_only
def test_pauses_do_not_bring_messages_without_a_key_to_a_low_delivery_limit(db):
    db.vhost.declare("q", x_queue_type="quorum", x_delivery_limit=2)
    publish(db, [f"x{n}" for n in range(40)])
    start(db, "PERFORM pg_sleep(0.2);")
    for _ in range(5):
        eventually(lambda: consumer(db)["in_flight"] > 10)
        call(db, "consumer_pause", "q")
        await_consumer(db, state="paused", in_flight=0)
        await_empty_outbox(db)
        call(db, "consumer_resume", "q")
    assert len(await_effects(db, 40)) == 40


@pytest.mark.parametrize("keys", ["x", pytest.param("abcdefgh", marks=pytest.mark.long_only)])
def test_each_call_has_a_prefetch_of_its_own(db, keys):
    db.vhost.declare("q")
    publish(db, [f"{keys[n % len(keys)]}{n}" for n in range(16)])
    with endpoint_app.App() as app, endpoint_app.endpoint_relay(db, app):
        together = threading.Barrier(8)
        app.handle = lambda _: [together.wait(30), endpoint_app.ACCEPTED][1]
        options = {"concurrency": 8, "prefetch": 1, "run_as": endpoint_app.ROLE}
        call(db, "consumer_define", "q", "q", "acemq.endpoint", json.dumps(options))
        app.await_accepted(16)
        assert not together.broken


@pytest.mark.long_only
def test_each_handler_process_has_a_prefetch_of_its_own(db):
    db.vhost.declare("q")
    with closed_gate(db):
        start(db, AT_GATE, concurrency=3, prefetch=2)
        publish(db, [f"x{n}" for n in range(10)])
        await_consumer(db, in_flight=6)
        eventually(lambda: db.vhost.count("q") == 4)
    await_effects(db, 10)


@pytest.mark.long_only
def test_a_slow_key_leaves_the_prefetch_before_the_broker_takes_it_back(install, broker):
    """The key a has more than the share of one process, and b has not."""
    names = ["a0", "b0", "b1", *(f"a{n}" for n in range(1, 30))]
    with clocked_database(broker) as db:
        db.vhost.declare("q")
        start(db, "PERFORM pg_sleep(0.3);", concurrency=4, prefetch=3, timeout="10 min")
        await_consumer(db, state="consuming")
        publish(db, names)
        await_effects(db, 1)
        db.clock.set(40)
        eventually(lambda: db.sql("SELECT FROM acemq.held_messages WHERE message_id = 'a29'"))
        assert db.vhost.count("q") == 0
        handled = [effect["id"] for effect in await_effects(db, len(names))]
        assert sorted(handled, key=lambda name: name[0]) == sorted(names, key=lambda name: name[0])
        assert consumer(db)["last_error"] is None


@pytest.mark.long_only
def test_a_slow_backlog_of_one_key_survives_a_short_consumer_timeout(db, broker):
    names = [f"a{n}" for n in range(150)]
    with consumer_timeout(broker, 1000):
        db.vhost.declare("q", x_queue_type="quorum", x_delivery_limit=20)
        publish(db, names)
        start(db, "PERFORM pg_sleep(0.25);", concurrency=4)
        assert [effect["id"] for effect in await_effects(db, len(names), 180)] == names
    await_consumer(db, state="consuming", parked=0)


def relay(db, app, **environment):
    """Its waits for other clients of a queue end after ten seconds."""
    return endpoint_app.endpoint_relay(db, app, ACEMQ_HEARTBEAT="2s", **environment)


@pytest.mark.long_only
def test_after_a_relay_was_killed_another_client_of_the_queue_delays_its_successor_only_briefly(db):
    with endpoint_app.App() as app, relay(db, app) as process:
        endpoint_app.define(db)
        with db.vhost.channel() as channel:
            channel.basic_qos(prefetch_count=1)
            channel.basic_consume("q", lambda *_: None)
            process.stop(signal.SIGKILL)
            process.start()
            publish(db, ["x1", "x2", "x3"])
            app.await_accepted(2)
