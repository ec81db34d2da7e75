"""A message is acknowledged when its effect is durable, and not before."""

import contextlib
import json
import os
import signal

import pytest

from cluster import Cluster, Database
from consuming import assert_clean, await_consumer, call, consume, consumer, publish_numbers
from proxy import Proxy
from receiving import await_numbers, eventually, key_unacknowledged, kill_worker, numbers, own_server


@pytest.mark.both_installs
@pytest.mark.parametrize("batch_size", [pytest.param(None, marks=pytest.mark.quick),
                                        pytest.param(20, marks=pytest.mark.long_only)])
def test_an_immediate_stop_loses_nothing(broker, batch_size):
    """Only the receiver flushes the WAL here."""
    with own_server(broker, synchronous_commit="off", wal_writer_delay="10s", wal_writer_flush_after="1GB") as db:
        consume(db)
        call(db, "consumer_define", "q", "q", "handle_q", json.dumps({"batch_size": batch_size, "prefetch": 100}))
        db.sql("CHECKPOINT")
        publish_numbers(db, [0])
        await_consumer(db, acked=1, in_flight=0)
        db.cluster.restart("immediate")
        assert numbers(db) == [0]

        for first in (1, 1001, 2001):
            publish_numbers(db, [n for n in range(first, first + 1000) for _ in range(2)])
            await_numbers(db, first + 100)
            db.cluster.restart("immediate")
        await_numbers(db, 3001)
        eventually(lambda: db.vhost.count("q") == 0)
        assert_clean(db)
        assert sorted(numbers(db)) == list(range(3001))


@pytest.mark.long_only
def test_a_clean_stop_acknowledges_what_has_taken_effect(install, broker):
    """The keys may expire while the server is off, so this consumer has none.  acemq-relay is stopped first."""
    with own_server(broker) as db:
        consume(db, "PERFORM pg_sleep(0.0005) WHERE m.id LIKE '%0';", idempotency_key="none", concurrency=2, log=True)
        for first in range(0, 4000, 1000):
            publish_numbers(db, range(first, first + 1000))
            await_numbers(db, first + 50)
            relays = list(db.relays.values()) if db.is_plain else []
            assert all(relay.stop() == 0 for relay in relays)
            assert db.cluster.stop("fast") < 10
            db.cluster.start()
            for relay in relays:
                relay.start()
        eventually(lambda: len(set(numbers(db))) == 4000 and db.vhost.count("q") == 0)
        assert_clean(db)
        assert sorted(numbers(db)) == list(range(4000))


@pytest.mark.long_only
@pytest.mark.extension_only("it tests the worker's own process or settings")
def test_a_silent_broker_does_not_hold_up_a_stop_with_running_handlers(broker):
    """G7: the worker is inside a call to the broker when its time for acknowledging ends."""
    with Proxy(broker.port) as proxy, own_server(broker, **{"acemq.connect_timeout": "60s"}) as db:
        db.cluster.configure(**{"acemq.url": db.vhost.url(password=broker.password, port=proxy.port)})
        # The shutdown would end a session that holds a gate, and so let the handler finish.
        consume(db, "PERFORM pg_sleep(500) WHERE NOT m.redelivered;", timeout="10 min")
        publish_numbers(db, [1])
        eventually(lambda: db.sql("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        greeting = proxy.rule("to_worker", "connection.start", action="hold")
        proxy.link("relay", 60).reset()
        greeting.wait(60)
        assert db.cluster.stop("fast") < 10
        db.cluster.start()
        await_consumer(db, acked=1, parked=0, in_flight=0)
        assert numbers(db) == [1]


@pytest.mark.long_only
def test_a_cumulative_acknowledgement_stops_at_an_unfinished_message(db):
    consume(db, ordered_by="id", idempotency_key="none")
    with key_unacknowledged(db, message_id="m5"):
        publish_numbers(db, range(1, 51))
        await_consumer(db, acked=49, in_flight=1)
        kill_worker(db)
        eventually(lambda: consumer(db)["in_flight"] == 1)
    assert await_numbers(db, 50) == [1, 2, 3, 4, *range(6, 51), 5]
    assert_clean(db)


@pytest.mark.quick
@pytest.mark.extension_only("acemq-relay keeps its deliveries meanwhile: see test_managed_serving.py")
def test_acknowledgements_wait_for_the_synchronous_standby(broker):
    """So the standby, once promoted, gets again what it has missed, duplicates included."""
    standby = Cluster()
    with own_server(broker, synchronous_commit="local") as db, contextlib.ExitStack() as stack:
        stack.callback(standby.destroy)
        consume(db)
        standby.settings["acemq.url"] = db.cluster.settings["acemq.url"]
        standby.copy_of(db.cluster)
        db.cluster.configure(synchronous_standby_names="*")
        eventually(lambda: db.sql("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'"))
        publish_numbers(db, range(300))
        await_consumer(db, acked=300, in_flight=0)

        standby.stop()
        publish_numbers(db, [300, 300, 301])
        await_consumer(db, in_flight=3, problem="acknowledgements are waiting for a synchronous standby")
        assert db.cluster.stop("fast") < 10

        standby.start()
        standby.promote()
        promoted = stack.enter_context(contextlib.closing(Database(standby, db.name)))
        await_consumer(promoted, acked=2, duplicates=1, in_flight=0)
        assert numbers(promoted) == list(range(302))


@pytest.mark.extension_only("acemq-relay keeps its deliveries meanwhile: see test_managed_serving.py")
@pytest.mark.long_only
@pytest.mark.parametrize("fault, code", [("stopped", ""), ("frozen", "SET LOCAL synchronous_commit = on;")])
def test_without_its_standby_a_server_returns_its_deliveries_once(broker, fault, code):
    """It may have been deposed, and the new primary needs them."""
    standby = Cluster()
    with own_server(broker, synchronous_commit="local") as db, contextlib.ExitStack() as stack:
        stack.callback(standby.destroy)
        db.vhost.declare("q", x_queue_type="quorum", x_delivery_limit=1)
        consume(db, code, declare=False, on_error="dead_letter", ordered_by="routing_key", timeout="10 min")
        standby.copy_of(db.cluster)
        db.cluster.configure(synchronous_standby_names="*")
        ((sender,),) = eventually(lambda: db.sql("SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'"))
        with contextlib.ExitStack() as outage:
            if fault == "stopped":
                standby.stop()
                outage.callback(standby.start)
            else:
                os.kill(sender, signal.SIGSTOP)
                outage.callback(os.kill, sender, signal.SIGCONT)
            publish_numbers(db, range(150))
            await_consumer(db, in_flight=100)
            assert "no synchronous standby" in await_consumer(db, state="waiting")["problem"]
            eventually(lambda: db.vhost.count("q") == 150)
            if fault == "stopped":
                db.restart_worker(60)
                eventually(lambda: "no synchronous standby" in (consumer(db)["problem"] or ""))
        assert await_numbers(db, 150) == list(range(150))
        await_consumer(db, state="consuming", problem=None, in_flight=0, duplicates=100 if fault == "stopped" else 1)
