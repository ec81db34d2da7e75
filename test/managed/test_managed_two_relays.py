"""Two relays, of which one is slow or frozen."""

import collections
import contextlib
import json
import signal

import pika
import pytest

from checks import await_until
from managed import Relay
from proxy import Proxy
from slow_link import SlowLink

SWEEP = "SELECT acemq.outbox_sweep('60 s')"
WAIT = "SELECT acemq.topology_wait('60 s')"


@pytest.fixture
def proxy(broker):
    with Proxy(broker.port) as made:
        yield made


def relay_through(proxy, plain, vhost, *arguments):
    return Relay(plain, vhost, *arguments, ACEMQ_URL=vhost.url(password=vhost.broker.password, port=proxy.port),
                 ACEMQ_IO_TIMEOUT="60s", ACEMQ_HEARTBEAT="60s", ACEMQ_SCHEDULER="off")


def test_dropped_events_cost_no_round_trip_each(plain, vhost):
    plain.sql("""
        SELECT acemq.declare_exchange('e', unroutable => 'drop'), acemq.declare_queue('q', 'classic'),
               acemq.bind('q', 'e', 'wanted');
        SELECT acemq.outbox_add('e', CASE mod(n, 10) WHEN 0 THEN 'wanted' ELSE 'other' END, n::text)
        FROM generate_series(1, 500) n""")
    with SlowLink(plain.cluster, 0.03) as link, \
            Relay(plain, vhost, PGHOST=link.sockets), Relay(plain, vhost, PGHOST=link.sockets):
        plain.sql(SWEEP)
    assert [int(m.body) for m in vhost.drain("q")] == list(range(10, 501, 10))


@pytest.mark.long_only
def test_a_relay_that_was_frozen_sends_nothing_that_it_has_lost(plain, vhost, proxy):
    vhost.declare("q")
    plain.sql("SELECT acemq.outbox_add('', 'q', n::text, ordering_key => 'a') FROM generate_series(1, 300) n")
    confirm = proxy.rule("to_worker", "basic.ack", nth=5, part=0, action="hold")
    with relay_through(proxy, plain, vhost, "--lease=2s") as first:
        confirm.wait(60)
        with first.frozen(), Relay(plain, vhost):
            plain.sql(SWEEP)
            proxy.link("relay").to_worker.resume()
        plain.sql("SELECT acemq.outbox_add('', 'q', '301', ordering_key => 'a')")
        plain.sql(SWEEP)
    numbers = [int(m.body) for m in vhost.drain("q")]
    assert list(dict.fromkeys(numbers)) == list(range(1, 302))
    assert numbers[-2:] == [300, 301]
    assert collections.Counter(numbers[:5]) + collections.Counter(range(1, 302)) >= collections.Counter(numbers)


@pytest.mark.long_only
def test_a_relay_that_was_frozen_alone_repeats_nothing(plain, vhost):
    vhost.declare("q")
    plain.sql("SELECT acemq.outbox_add('', 'q', n::text, ordering_key => 'a') FROM generate_series(1, 500) n")
    with Relay(plain, vhost, "--lease=1s") as relay:
        await_until(lambda: plain.value("SELECT count(leased_by) > 0 OR count(*) = 0 FROM acemq.outbox"), 60)
        with relay.frozen():
            await_until(lambda: not plain.sql("SELECT FROM acemq.outbox WHERE leased_until > now()"), 60)
        plain.sql(SWEEP)
    assert [int(m.body) for m in vhost.drain("q")] == list(range(1, 501))


def test_a_message_from_a_closed_channel_stays_ahead_of_a_later_claim(plain, vhost, proxy):
    vhost.declare("q", "e", "k")
    vhost.declare("other", "gone", "k")
    plain.sql("SELECT acemq.outbox_add('e', 'k', '0'), acemq.outbox_add('gone', 'k', '0')")
    with relay_through(proxy, plain, vhost, "--lease=1s"):
        plain.sql(SWEEP)
        with vhost.channel() as channel:
            channel.exchange_delete("gone")
        publish = proxy.rule("to_broker", "basic.publish", part=0, action="hold")
        plain.sql("SELECT acemq.outbox_add('gone', 'k', '0');"
                  "SELECT acemq.outbox_add('e', 'k', n::text, ordering_key => 'a') FROM generate_series(1, 20) n")
        publish.wait(60)
        # The relay releases 2 to 20 and claims them again, unless their lane has stalled by then.
        plain.sql("UPDATE acemq.outbox SET leased_by = NULL, leased_until = NULL WHERE body = '20'")
        await_until(lambda: plain.value("SELECT leased_by IS NOT NULL OR created_at < now() - interval '3 s'"
                                        " FROM acemq.outbox WHERE body = '20'"), 60)
        proxy.link("relay").to_broker.resume()
        assert [int(m.body) for m in vhost.drain("q", 21, 60)] == list(range(21))


def is_bound(vhost):
    with vhost.channel() as channel:
        channel.confirm_delivery()
        channel.basic_publish("e", "k", b"")
    return bool(vhost.drain("q"))


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("stale, newer, killed", [
    ("bind", "unbind", False), ("unbind", "bind", False), ("bind", "unbind", True)])
def test_a_late_request_does_not_undo_a_newer_declaration(plain, vhost, proxy, stale, newer, killed):
    vhost.declare("q", "e", "k" if stale == "unbind" else "other")
    plain.sql(f"SELECT acemq.{stale}('q', 'e', 'k')")
    request = proxy.rule("to_broker", f"queue.{stale}", part=0, action="hold")
    with relay_through(proxy, plain, vhost) as slow:
        request.wait(60)
        plain.sql(f"SELECT acemq.{newer}('q', 'e', 'k')")
        with Relay(plain, vhost) as other:
            plain.sql(WAIT)
            assert is_bound(vhost) == (newer == "bind")
            with slow.frozen():
                for link in proxy.links:
                    link.to_broker.resume()
                await_until(lambda: is_bound(vhost) == (stale == "bind"), 60)
                if killed:
                    slow.process.kill()
                    # It would repeat all declarations within a minute anyway.
                    other.stop()
                    other.start()
            if killed:
                slow.stop(signal.SIGKILL)
            await_until(lambda: is_bound(vhost) == (newer == "bind"), 30)
            if killed:
                plain.sql("UPDATE acemq.binding_request SET requested_at = requested_at - interval '1 hour';"
                          "SELECT acemq.declare_exchange('e')")
            await_until(lambda: plain.sql("SELECT state FROM acemq.topology WHERE kind = 'binding'")
                        == [("applied",)] * (newer == "bind"), 60)


def test_a_rollback_keeps_its_binding_while_a_slow_relay_may_remove_the_other(plain, vhost, proxy):
    vhost.declare("q", "e", "k")
    vhost.declare("new")
    request = proxy.rule("to_broker", "queue.unbind", part=0, action="hold")
    plain.sql("SELECT acemq.unbind('q', 'e', 'k'), acemq.bind('new', 'e', 'k')")
    states = "SELECT name, state FROM acemq.topology ORDER BY name"
    with relay_through(proxy, plain, vhost) as slow:
        request.wait(60)
        with slow.frozen(), Relay(plain, vhost):
            plain.sql("SELECT acemq.bind('q', 'e', 'k'), acemq.unbind('new', 'e', 'k')")
            await_until(lambda: plain.sql(states) == [("e -> new (k)", "refused"), ("e -> q (k)", "applied")], 60)
            for link in proxy.links:
                link.to_broker.resume()
            await_until(lambda: not is_bound(vhost), 60)
            vhost.drain("new")
            plain.sql("SELECT acemq.outbox_add('e', 'k', '1')")
            assert vhost.get("new", 30).body == b"1"
        await_until(lambda: ("e -> new (k)", "refused") not in plain.sql(states) and is_bound(vhost), 60)


def deploy_ordered_consumer(plain, queue):
    plain.sql(f"""
        SELECT acemq.deploy_begin('shop');
        SELECT acemq.declare_exchange('e'), acemq.declare_queue('{queue}', 'classic', dead_letter => false),
               acemq.bind('{queue}', 'e', 'k');
        SELECT acemq.consumer_define('billing', '{queue}', 'handle', '{{"ordered_by": "payload:customer"}}');
        SELECT acemq.deploy_end()""")


@pytest.mark.long_only
@pytest.mark.parametrize("killed", [False, True])
def test_a_late_bind_does_not_break_the_order_of_a_moving_consumer(plain, vhost, proxy, killed):
    def publish(n):
        with vhost.channel() as channel:
            channel.confirm_delivery()
            channel.basic_publish("e", "k", json.dumps({"customer": 1, "n": n}),
                                  pika.BasicProperties("application/json", message_id=f"m{n}"))

    def unbind_is_sent_or_held():
        return plain.value("""
            SELECT EXISTS (SELECT FROM acemq.topology WHERE name = 'e -> old (k)' AND state = 'applied')
                OR EXISTS (SELECT FROM acemq.status WHERE last_error LIKE '%another relay%')""")

    plain.sql("""CREATE TABLE effects (place serial, n integer);
                 CREATE FUNCTION handle(m jsonb) RETURNS void LANGUAGE sql
                     AS $$ INSERT INTO public.effects VALUES (DEFAULT, m['n']::int) $$""")
    deploy_ordered_consumer(plain, "old")
    with Relay(plain, vhost):
        plain.sql(WAIT)
        request = proxy.rule("to_broker", "queue.bind", part=0, action="hold")
        with relay_through(proxy, plain, vhost) as slow:
            request.wait(60)
            deploy_ordered_consumer(plain, "new")
            await_until(unbind_is_sent_or_held, 60)
            hint = plain.value("""SELECT hint FROM acemq.doctor() WHERE "check" = 'access to the outbox'""")
            assert hint is not None and "other relay" in hint and "transaction" not in hint

            # After an unbind, the old queue would miss the first message and get the second.
            publish(1)
            with slow.frozen():
                for link in proxy.links:
                    link.to_broker.resume()
                await_until(lambda: publish(2) or vhost.count("old") > 0, 60)
                if killed:
                    slow.process.kill()
            if killed:
                slow.stop(signal.SIGKILL)
                plain.sql("UPDATE acemq.binding_request SET requested_at = requested_at - interval '30 s'")
            plain.sql(WAIT)
            with Relay(plain, vhost, command="consume", PGUSER="postgres"):
                await_until(lambda: plain.value("SELECT count(*) FROM effects") == 2, 60)
    assert plain.sql("SELECT n FROM effects ORDER BY place") == [(1,), (2,)]


@pytest.mark.long_only
@pytest.mark.parametrize("one_transaction", [True, False])
def test_a_binding_stays_until_the_queue_that_replaces_it_has_started(plain, vhost, one_transaction):
    """RabbitMQ answers the second declaration of a quorum queue at once, while it is still starting the queue."""
    declare = "SELECT acemq.declare_queue('new', 'quorum', dead_letter => false);"
    replace = "SELECT acemq.bind('new', 'e', 'k'), acemq.unbind('q', 'e', 'k')"

    def new_queue_is_known():
        with vhost.channel() as channel:
            return channel.queue_declare("new", passive=True)

    def unbind_is_sent_or_holds(relays):
        return plain.value("""
            SELECT NOT EXISTS (SELECT FROM acemq.topology WHERE state = 'pending')
                OR (SELECT count(*) FROM acemq.relays
                    WHERE status ->> 'obstacle' = 'messages wait for declarations') = %s
            """, (relays,))

    vhost.declare("q", "e", "k")
    plain.sql(declare + replace * one_transaction)
    with contextlib.ExitStack() as relays:
        vhost.broker.eval("ok = sys:suspend(ra_server_sup_sup)")
        try:
            relays.enter_context(Relay(plain, vhost, ACEMQ_IO_TIMEOUT="60s", ACEMQ_SCHEDULER="off"))
            await_until(new_queue_is_known, 60, ignoring=(pika.exceptions.ChannelClosedByBroker,))
            if not one_transaction:
                plain.sql(replace)
            for others in 1, 2:  # The last one repeats a declaration that is applied by then.
                relays.enter_context(Relay(plain, vhost, ACEMQ_SCHEDULER="off"))
                await_until(lambda: unbind_is_sent_or_holds(others), 60, interval=0.2)
            hint = plain.value("""SELECT hint FROM acemq.doctor() WHERE "check" = 'access to the outbox'""")
            # A publisher without confirms would not learn of the nack.
            with vhost.channel() as channel, pytest.raises(pika.exceptions.NackError):
                channel.confirm_delivery()
                channel.basic_publish("e", "k", b"1")
        finally:
            vhost.broker.eval("ok = sys:resume(ra_server_sup_sup)")
        plain.sql(WAIT)
    assert [m.body for m in vhost.drain("q")] == [b"1"]
    assert not is_bound(vhost) and vhost.get("new").body == b""
    assert "other relay" in hint
