"""acemq.metrics: the numbers are those of what happened."""

import contextlib
import time

import pytest

import ladder
from checks import await_until


def metrics(db, name):
    """{labels as sorted pairs: value} of that name."""
    rows = db.sql("SELECT labels, value FROM acemq.metrics WHERE name = %s", (name,))
    return {tuple(sorted(labels.items())): value for labels, value in rows}


def metric(db, name, **labels):
    """The one value of that name with those labels; a dot in a label is written as two underscores."""
    labels = {label.replace("__", "."): value for label, value in labels.items()}
    return metrics(db, name).get(tuple(sorted(labels.items())))


def outcomes(db, exchange, routing_key):
    return [metric(db, "acemq.outbox.total", exchange=exchange, routing__key=routing_key, outcome=outcome)
            for outcome in ("published", "failed")]


def await_metric(db, name, holds, timeout=20):
    return await_until(lambda: holds(metric(db, name)), timeout, lambda: f"{name} is {metric(db, name)}")


@pytest.fixture
def queue(db):
    queue = db.vhost.declare("events", exchange="orders", binding="order.*")
    db.await_state("idle", "relaying")
    return queue


@pytest.mark.long_only
def test_outcomes_by_destination(db, queue):
    """Counted where they belong, and together as many as status says."""
    db.sql("SELECT acemq.outbox_add('orders', 'order.' || n % 3, '1') FROM generate_series(1, 30) n")
    db.sql("SELECT acemq.outbox_add('', 'events', '1')")
    db.sql("SELECT acemq.outbox_sweep()")
    db.configure(max_attempts="2", retry_delay="10ms")
    db.sql("SELECT acemq.outbox_add('orders', 'no queue', '1')")
    await_metric(db, "acemq.outbox.retired", lambda value: value == 1)

    if db.is_plain:
        await_until(lambda: outcomes(db, "(other)", "(other)") == [31, 2], what="the relay has reported")
    else:
        assert [outcomes(db, "orders", f"order.{n}") for n in range(3)] == [[10, 0]] * 3
        assert outcomes(db, "", "events") == [1, 0]
        assert outcomes(db, "orders", "no queue") == [0, 2]
    status = db.status()
    total = metrics(db, "acemq.outbox.total")
    assert status["published"] == 31 == sum(value for labels, value in total.items() if ("outcome", "published") in labels)
    assert status["failed"] == 2 == sum(value for labels, value in total.items() if ("outcome", "failed") in labels)
    assert metric(db, "acemq.outbox.returned.total") == 2 == status["returned"]
    assert metric(db, "acemq.outbox.added.total") == (None if db.is_plain else 32)
    db.sql("SELECT acemq.outbox_release((SELECT message_id FROM acemq.outbox_retired))")
    await_metric(db, "acemq.outbox.retired", lambda value: value == 1)
    assert metric(db, "acemq.outbox.added.total") == (None if db.is_plain else 32)  # released, not added
    if db.is_plain:  # acemq-relay reports once a second
        await_metric(db, "acemq.outbox.in.flight", lambda value: value == 0)
    assert metric(db, "acemq.outbox.pending") == 0 == metric(db, "acemq.outbox.in.flight")
    assert db.vhost.count(queue) == 31


def test_lag(db, queue):
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql("SELECT acemq.outbox_add('orders', 'order.late', '1')")
    await_metric(db, "acemq.outbox.oldest.age", lambda age: age > 1)
    db.sql("SELECT acemq.relay_resume()")
    db.sql("SELECT acemq.outbox_sweep()")
    labels = {"exchange": "orders", "routing__key": "order.late", "outcome": "published"}
    if db.is_plain:
        await_metric(db, "acemq.outbox.lag.p50", bool)
        assert metrics(db, "acemq.outbox.lag.count") == metrics(db, "acemq.outbox.lag.sum") == {}
    else:
        assert metric(db, "acemq.outbox.lag.count", **labels) == 1
        assert 1 < metric(db, "acemq.outbox.lag.sum", **labels) < 60
    for quantile in ("p50", "p95", "p99"):
        assert 1 < metric(db, f"acemq.outbox.lag.{quantile}") < 60
    await_metric(db, "acemq.outbox.oldest.age", lambda age: age == 0)


@pytest.mark.long_only
def test_oldest_age_under_constant_load(db, queue):
    """A lane that is never empty has no old row: the age is that of what waits, not of the time since it was empty."""
    db.configure(max_in_flight=4, max_in_flight_bytes="64kB")
    db.await_state("idle", "relaying")
    begun, wrong = time.monotonic(), []
    added, gap = begun, 0
    while time.monotonic() < begun + 10:
        if db.status()["pending"] < 2000:
            # Few at a time: the age falls by as much as lies between two of these, and is looked at once a second.
            gap, added = max(gap, time.monotonic() - added), time.monotonic()
            db.sql("SELECT count(acemq.outbox_add('orders', 'order.k', to_json(repeat('x', 300))::text)) FROM generate_series(1, 100)")
        ((shown, real),) = db.sql("SELECT extract(epoch FROM oldest_age)::float,"
                                  " (SELECT extract(epoch FROM clock_timestamp() - min(created_at))::float FROM acemq.outbox) FROM acemq.status")
        if shown is not None and shown > (real or 0) + 2.5 + gap:
            wrong.append((shown, real))
    assert db.status()["published"] > 200 and not wrong, wrong[-3:]


@pytest.mark.extension_only("the plain install does not count by destination")
def test_more_destinations_than_there_is_room_for(db, queue):
    """An id in the routing key does not make more than so many rows; nothing is left out of the sum."""
    db.vhost.declare("all", exchange="wide", binding="#")
    db.sql("SELECT acemq.outbox_add('wide', 'order.' || n, '1') FROM generate_series(1, 300) n")
    db.sql("SELECT acemq.outbox_sweep('30 s')")
    assert outcomes(db, "(other)", "(other)") == [44, 0]
    assert len(metrics(db, "acemq.outbox.total")) == 2 * 257
    assert sum(metrics(db, "acemq.outbox.total").values()) == 300
    db.sql("SELECT acemq.outbox_add('wide', 'order.1', '1')")
    db.sql("SELECT acemq.outbox_sweep()")
    assert outcomes(db, "wide", "order.1") == [2, 0]


def test_counters_outlive_the_worker(db, queue):
    db.sql("SELECT acemq.outbox_add('orders', 'order.1', '1')")
    db.sql("SELECT acemq.outbox_sweep()")
    before = metric(db, "acemq.relay.reconnects.total")
    db.configure()
    db.sql("SELECT acemq.outbox_add('orders', 'order.1', '1')")
    db.sql("SELECT acemq.outbox_sweep()")
    if db.is_plain:
        await_until(lambda: outcomes(db, "(other)", "(other)") == [2, 0], what="the relay has reported")
    else:
        assert outcomes(db, "orders", "order.1") == [2, 0]
    assert metric(db, "acemq.relay.reconnects.total") > before


@pytest.mark.extension_only("the plain install lacks this metric")
def test_blocked_seconds(db, queue, broker):
    assert metric(db, "acemq.relay.blocked.seconds.total") == 0
    with broker.memory_alarm():
        db.sql("SELECT acemq.outbox_add('orders', 'order.1', '1')")
        db.await_state("blocked")
        await_metric(db, "acemq.relay.blocked.seconds.total", lambda seconds: seconds > 0.2)
        assert metric(db, "acemq.relay.connected") == 1 == metric(db, "acemq.relay.in.state", state="blocked")
    db.await_state("idle", "relaying")
    blocked = metric(db, "acemq.relay.blocked.seconds.total")
    assert 0.2 < blocked < 60
    db.sql("SELECT acemq.outbox_sweep()")
    assert metric(db, "acemq.relay.blocked.seconds.total") == blocked


def test_held_lane(db, queue):
    assert metric(db, "acemq.outbox.held.age") == 0
    db.sql("SELECT acemq.outbox_add('orders', 'no queue', '1', message_id => 'bad')")
    await_metric(db, "acemq.outbox.held.age", lambda age: age > 0.5)
    # Neither while it is just being tried again.
    await_until(lambda: "bad" in (db.status()["held_by"] or ""), what="status names it")
    await_until(lambda: db.value("SELECT acemq.outbox_cancel('bad')"), what="it is cancelled")
    await_metric(db, "acemq.outbox.held.age", lambda age: age == 0)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_housekeeping_keeps_what_has_not_expired(db, queue):
    db.configure(outbox_retention="1h")
    db.sql("SELECT acemq.idempotency_claim('old', '1 ms'), acemq.idempotency_claim('new'),"
           " acemq.outbox_add('orders', 'order.1', '1', message_id => 'sent');"
           "INSERT INTO acemq.outbox (exchange, routing_key, body, published_at) VALUES ('', 'q', '', '2020-01-01')")
    db.sql("SELECT acemq.outbox_sweep('60 s')")
    db.restart_worker()  # a new one purges at once
    left = "SELECT message_id FROM acemq.idempotency UNION ALL SELECT message_id FROM acemq.outbox_sent"
    await_until(lambda: db.sql(left) == [("new",), ("sent",)], 60, lambda: db.sql(left))


def await_purged(db, table, count, timeout=20):
    await_until(lambda: not db.sql(f"SELECT 1 FROM acemq.{table}"), timeout, "the table is empty")
    await_metric(db, f"acemq.{table}.purged.total", lambda total: total == (None if db.is_plain else count))


@pytest.mark.long_only
def test_what_housekeeping_removed(db, queue):
    db.sql("SELECT acemq.idempotency_claim('key ' || n, '1 ms') FROM generate_series(1, 700) n")
    db.configure(outbox_retention="1s")
    await_purged(db, "idempotency", 700)
    db.sql("SELECT acemq.outbox_add('orders', 'order.1', '1') FROM generate_series(1, 7)")
    db.sql("SELECT acemq.outbox_sweep()")
    await_purged(db, "outbox", 7)


@pytest.mark.long_only
@pytest.mark.extension_only("the plain install does not count what it purges")
def test_purging_while_a_snapshot_is_held(db, queue):
    """What has been purged is still in the index then: it is not gone through again each time."""
    read = ("SELECT idx_tup_read FROM pg_stat_all_indexes WHERE indexrelid = 'acemq.outbox_published_idx'::regclass",)
    db.configure(outbox_retention="1s")
    with contextlib.closing(db.connect()) as session:
        session.set_session(isolation_level="REPEATABLE READ")
        session.cursor().execute("SELECT 1")
        db.sql("SELECT acemq.outbox_add('orders', 'order.1', '1') FROM generate_series(1, 5000)")
        await_metric(db, "acemq.outbox.purged.total", lambda count: count == 5000, 60)
        before = await_until(lambda: db.value(*read) >= 5000 and db.value(*read), 30, "the statistics have it")
        for count in range(5001, 5004):
            db.sql("SELECT acemq.outbox_add('orders', 'order.1', '1')")
            await_metric(db, "acemq.outbox.purged.total", lambda purged, count=count: purged == count, 60)
        await_until(lambda: db.value(*read) >= before + 3, 30, "the statistics have these too")
        assert db.value(*read) < before + 5000


def test_expired_claims_among_many_that_are_gone(db):
    """The worker takes such an index in stretches: also where thousands of entries have the same time."""
    with contextlib.closing(db.connect()) as session:
        session.set_session(isolation_level="REPEATABLE READ")
        session.cursor().execute("SELECT 1")
        db.sql("INSERT INTO acemq.idempotency SELECT 'gone ' || n, 'CONFIRMED', NULL, now(),"
               " now() - interval '1 h' + greatest(n - 25000, 0) * interval '1 ms' FROM generate_series(1, 50000) n")
        db.sql("DELETE FROM acemq.idempotency")
        for late in ("2 h", "1 h", "3590 s", "1 min"):
            db.sql("INSERT INTO acemq.idempotency VALUES (%s, 'CONFIRMED', NULL, now(), now() - %s::interval)", (late, late))
        db.restart_worker()
        await_purged(db, "idempotency", 4, 60)


def test_the_ladder(db, queue):
    ladder.await_consuming(db)
    db.sql("SELECT acemq.schedule_in('1 s', 'orders', 'order.later', '1', via => 'ladder')")
    await_metric(db, "acemq.schedule.delivered.total", lambda count: count == 1, 60)
    assert metric(db, "acemq.schedule.scheduled.total") == 1
    assert metric(db, "acemq.schedule.malformed.total") == 0
    assert metric(db, "acemq.schedule.hops.total") == db.status()["ladder_hops"]
    assert metric(db, "acemq.scheduler.in.state", state="consuming") == 1


@contextlib.contextmanager
def other_encoding(cluster, settings, encoding):
    """A database of that encoding, with a worker; the client speaks UTF-8."""
    with cluster.encoded_database("other_encoding", encoding) as cursor:
        for name, value in settings.items():
            cursor.execute(f"ALTER DATABASE other_encoding SET {name} = %s", (value,))
        cursor.execute("SELECT acemq.worker_restart()")
        cursor.connection.commit()
        cursor.connection.autocommit = True
        yield cursor


def counts_by_key(cursor, outcome):
    cursor.execute("SELECT labels->>'routing.key', value FROM acemq.metrics"
                   " WHERE name = 'acemq.outbox.total' AND labels->>'outcome' = %s", (outcome,))
    return cursor.fetchall()


@pytest.mark.extension_only("the plain install needs UTF-8")
def test_names_beyond_ascii(cluster, broker, relay_settings):
    """A database in another encoding shows its own characters."""
    vhost = broker.vhost()
    vhost.declare("schl\u00fcssel")
    with other_encoding(cluster, relay_settings(vhost), "LATIN1") as cursor:
        cursor.execute("SELECT acemq.outbox_add('', %s, '1')", ("schl\u00fcssel",))
        await_until(lambda: counts_by_key(cursor, "published") == [("schl\u00fcssel", 1)], 20,
                    lambda: f"published: {counts_by_key(cursor, 'published')}")


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("encoding", ["EUC_JP", "SQL_ASCII"])
@pytest.mark.extension_only("the plain install needs UTF-8")
def test_headers_beyond_ascii(cluster, broker, relay_settings, encoding):
    """A row put in by hand whose headers cannot be sent: the error names the one that is to blame."""
    with other_encoding(cluster, relay_settings(broker.vhost()), encoding) as cursor:
        cursor.execute("INSERT INTO acemq.outbox (message_id, exchange, routing_key, body, content_type, headers)"
                       " VALUES ('m', '', 'k', '1', 'text/plain', %s)", ('{"\u65e5\u672c": 1e30}',))

        def errors():
            cursor.execute("SELECT last_error FROM acemq.outbox_pending")
            return cursor.fetchall()

        shown = 'message cannot be built: argument "headers" has a whole number beyond 64 bits in "\u65e5\u672c"'
        await_until(lambda: errors() == [(shown,)], 20, lambda: f"errors: {errors()}")


@pytest.mark.extension_only("the plain install needs UTF-8")
def test_names_that_are_no_text(cluster, broker, relay_settings):
    """Rows put in by hand, where nothing is known of the bytes: the metrics of everything else are there still."""
    with other_encoding(cluster, relay_settings(broker.vhost()), "SQL_ASCII") as cursor:
        cursor.execute("INSERT INTO acemq.outbox (message_id, exchange, routing_key, body, content_type)"
                       " SELECT 'm' || n, '', name, '1', 'text/plain' FROM (VALUES (1, E'caf\\351'), (2, E'caf\\350')) rows (n, name)")

        def errors():
            cursor.execute("SELECT message_id, last_error FROM acemq.outbox_pending ORDER BY 1")
            return cursor.fetchall()

        shown = 'returned by the broker: 312 NO_ROUTE (exchange "", routing key "caf?")'
        await_until(lambda: errors() == [("m1", shown), ("m2", shown)], 20, lambda: f"errors: {errors()}")
        assert [key for key, _ in counts_by_key(cursor, "failed")] == ["caf?"], "one, or a reader would see the same metric twice"


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("encoding, key", [("LATIN1", "schl\u00fcssel"), ("EUC_JP", "\u65e5\u672c"), ("SQL_ASCII", "schl\u00fcssel")])
@pytest.mark.extension_only("the plain install needs UTF-8")
def test_errors_beyond_ascii(cluster, broker, relay_settings, encoding, key):
    """What is written down of a failed attempt has the characters of the names in it, in the encoding of the database."""
    with other_encoding(cluster, relay_settings(broker.vhost()), encoding) as cursor:
        cursor.execute("SELECT acemq.outbox_add('', %s, '1')", (key,))

        def errors():
            cursor.execute("SELECT last_error FROM acemq.outbox_pending")
            return cursor.fetchall()

        shown = f'returned by the broker: 312 NO_ROUTE (exchange "", routing key "{key}")'
        await_until(lambda: errors() == [(shown,)], 20, lambda: f"errors: {errors()}")
        assert [name for name, _ in counts_by_key(cursor, "failed")] == [key]
