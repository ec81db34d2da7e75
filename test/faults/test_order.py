"""The order of an ordering key where the relay is slow to look (G5)."""

import pytest

from checks import await_empty_outbox, await_until
from fake_broker import FakeBroker


def await_placed(db):
    """Until all scheduled messages are due.  The extension then gives each its place by a new id, and clears its time."""
    waiting = "not_before > now()" if db.is_plain else "not_before IS NOT NULL"
    await_until(lambda: not db.sql(f"SELECT 1 FROM acemq.outbox WHERE {waiting}"), 15, "all are due and have their place")


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("frame", ["connection.tune", "connection.open-ok", "channel.open-ok"])
def test_a_late_commit_and_what_came_after_it(proxied, frame):
    """Both are committed while the relay connects.  The ids of the first one were passed over before, and still it goes first."""
    proxy = proxied.proxy
    with proxied.connect() as late, late.cursor() as cursor:
        cursor.execute("SELECT acemq.outbox_add('orders', 'k', to_jsonb(n), ordering_key => 'a') FROM generate_series(1, 4) n")
        proxied.sql("SELECT acemq.outbox_add('orders', 'other', '0')")
        proxied.sql("SELECT acemq.outbox_sweep()")
        rule = proxy.rule("to_worker", frame, action="stall", who="relay")
        proxy.shut()
        proxy.end_links()
        proxied.sql("SELECT acemq.outbox_add('orders', 'other', '0')")  # there is something to read, once it is connected
        proxied.await_state("disconnected")
        proxy.open()
        rule.wait()
        late.commit()
        proxied.sql("SELECT acemq.outbox_add('orders', 'k', '5', ordering_key => 'a')")
    for pipe in proxy.link().pipes:
        pipe.resume()
    messages = proxied.vhost.drain(proxied.queue, 7)
    assert [message.body for message in messages if message.routing_key == "k"] == [b"1", b"2", b"3", b"4", b"5"]


def test_large_messages_of_a_key_of_which_one_is_scheduled(make_database):
    """It becomes due while the one before it is on the wire, and goes before those that are added after that."""
    held = []
    with FakeBroker() as fake, make_database({"acemq.url": fake.url(), "acemq.confirm_timeout": "60s"}) as db:
        def add(name, **more):
            options = "".join(f", {option} => {value}" for option, value in more.items())
            db.sql(f"SELECT acemq.outbox_add('orders', 'k', repeat('x', 1200000), content_type => 'text/plain',"
                   f" message_id => %s, ordering_key => 'a'{options})", (name,))

        def on_publish(conn, message):
            if message.id == "first":
                held.append(message)
            else:
                conn.ack(message.tag, channel=message.channel)

        fake.on_publish = on_publish
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1', message_id => 'small')")
        await_empty_outbox(db, 15)
        add("first")
        await_until(lambda: held, 15, "it is on the wire")
        add("scheduled", not_before="clock_timestamp() + interval '300 ms'")
        await_until(lambda: db.value("SELECT bool_and(not_before < clock_timestamp() - interval '300 ms') FROM acemq.outbox"
                                     " WHERE message_id = 'scheduled'") is not False, 15, "it is due, or has its place")
        for name in ("third", "fourth"):
            add(name)
        db.sql("SELECT acemq.outbox_add('others', 'k', '1', message_id => 'marker')")
        await_until(lambda: "marker" in fake.ids, 15, "all have been read")
        held[0].conn.ack(held[0].tag, channel=held[0].channel)
        await_until(lambda: "fourth" in fake.ids, 15, "all come")
        assert [one for one in fake.ids if one not in ("small", "marker")] == ["first", "scheduled", "third", "fourth"]


@pytest.mark.long_only
@pytest.mark.parametrize("key", [None, "a"])
def test_what_becomes_due_in_an_outage(proxied, key):
    """It leaves between what was added before it was due and what was added after that, however much that is."""
    proxied.proxy.shut()
    proxied.proxy.end_links()
    proxied.await_state("disconnected")
    for first in range(0, 3200, 800):
        proxied.sql("SELECT acemq.schedule_in('300 ms', 'orders', 'k', to_jsonb(%s), ordering_key => %s);"
                    " SELECT acemq.outbox_add('orders', 'k', to_jsonb(n), ordering_key => %s) FROM generate_series(%s, %s) n",
                    (first + 799, key, key, first, first + 798))
        await_placed(proxied)
    expected = list(range(3200))
    if proxied.is_plain:  # on a busy machine, its adds last beyond the due time
        expected = proxied.value("SELECT ARRAY(SELECT encode(body, 'escape')::int FROM acemq.outbox"
                                 " ORDER BY greatest(created_at, not_before), id)")
    proxied.proxy.open()
    assert [int(message.body) for message in proxied.vhost.drain(proxied.queue, 3200, 120)] == expected


@pytest.mark.long_only
def test_what_is_committed_late_in_an_outage(proxied):
    """It is due before others that have their places already, and still leaves before all that is added afterwards."""
    proxied.proxy.shut()
    proxied.proxy.end_links()
    proxied.await_state("disconnected")
    with proxied.connect() as late, late.cursor() as cursor:
        cursor.execute("SELECT acemq.schedule_in('200 ms', 'orders', 'k', '1', ordering_key => 'a')")
        proxied.sql("SELECT acemq.schedule_in('400 ms', 'orders', 'k', '0', ordering_key => 'a')")
        await_placed(proxied)
        late.commit()
    await_placed(proxied)
    proxied.sql("SELECT acemq.outbox_add('orders', 'k', to_jsonb(n), ordering_key => 'a') FROM generate_series(2, 3000) n")
    proxied.proxy.open()
    first = [1, 0] if proxied.is_plain else [0, 1]  # acemq-relay goes by the due times alone
    assert [int(message.body) for message in proxied.vhost.drain(proxied.queue, 3001, 120)] == [*first, *range(2, 3001)]


@pytest.mark.long_only
def test_what_becomes_due_behind_a_backlog(proxied):
    """Of its ordering key something was added before that, which the relay comes to seconds later."""
    proxied.sql("SELECT acemq.outbox_add('orders', 'k', to_jsonb(n), ordering_key => n::text) FROM generate_series(1, 29998) n")
    proxied.sql("SELECT acemq.outbox_add('orders', 'k', to_jsonb(n), ordering_key => 'a') FROM generate_series(29999, 30000) n")
    proxied.sql("SELECT acemq.schedule_in('100 ms', 'orders', 'k', '30001', ordering_key => 'a')")
    bodies = [int(message.body) for message in proxied.vhost.drain(proxied.queue, 30001, 240)]
    assert [body for body in bodies if body >= 29999] == [29999, 30000, 30001]


def test_due_between_two_of_its_key_after_a_start(proxied):
    """The worker knows nothing yet, and the ids begin anywhere."""
    proxied.sql("SELECT setval('acemq.outbox_id_seq', 100000)")
    proxied.sql("SELECT acemq.relay_pause()")
    proxied.sql("SELECT acemq.schedule_in('2 s', 'orders', 'k', '2', ordering_key => 'a'),"
                " acemq.outbox_add('orders', 'k', '1', ordering_key => 'a')")
    await_until(lambda: proxied.value("SELECT coalesce(max(not_before) < clock_timestamp(), true) FROM acemq.outbox"), 15, "it is due")
    proxied.sql("SELECT acemq.outbox_add('orders', 'k', '3', ordering_key => 'a')")
    proxied.restart_worker()
    proxied.sql("SELECT acemq.relay_resume()")
    assert [message.body for message in proxied.vhost.drain(proxied.queue, 3)] == [b"1", b"2", b"3"]


@pytest.mark.extension_only("only the extension gives a due message a new id")
def test_what_is_leased_keeps_its_id(proxied):
    """It is due, and something older of its key has not been read; whoever has leased it still names it by the id that he knows."""
    proxied.sql("SELECT acemq.relay_pause()")
    with proxied.connect() as late, late.cursor() as cursor:
        cursor.execute("SELECT acemq.outbox_add('orders', 'other', '0') FROM generate_series(1, 200)")
        proxied.sql("SELECT acemq.schedule_in('1 s', 'orders', 'k', '1', ordering_key => 'a')")
        cursor.execute("SELECT acemq.outbox_add('orders', 'k', '2', ordering_key => 'a')")
        leased = await_until(lambda: proxied.value("SELECT max(id) FROM acemq.outbox_claim()"), 15, "it is due")
        cursor.execute("SELECT acemq.outbox_add('orders', 'other', '0')")
        late.commit()
    proxied.sql("SELECT acemq.relay_resume()")
    assert len(proxied.vhost.drain(proxied.queue, 201)) == 201
    assert proxied.value("SELECT acemq.outbox_mark_published(%s)", (leased,))
    assert [message.body for message in proxied.vhost.drain(proxied.queue, 1)] == [b"2"]


@pytest.mark.long_only
def test_due_at_once_before_a_younger_one(proxied):
    """Both are far from what the relay is reading."""
    proxied.sql("SELECT acemq.outbox_add('orders', 'other', '0')")
    proxied.sql("SELECT acemq.outbox_sweep()")  # the exchange is known
    proxied.sql("SELECT acemq.outbox_add('orders', 'other', '0', ordering_key => n::text) FROM generate_series(1, 25000) n;"
                " SELECT acemq.outbox_add('orders', 'k', '1', ordering_key => 'a', not_before => clock_timestamp());"
                " SELECT acemq.outbox_add('orders', 'k', '2', ordering_key => 'a')")
    messages = proxied.vhost.drain(proxied.queue, 25003, 240)
    assert [message.body for message in messages if message.routing_key == "k"] == [b"1", b"2"]
