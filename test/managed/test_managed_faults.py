"""Two relays under random faults: nothing lost, no ghosts, few duplicates, each key in order.

Each connects through PgBouncer, or directly, where it listens for commits and prepares its statements.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import random
import signal
import threading
import time

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from doctor import await_clean_doctor
from managed import OPERATOR, Relay
from pooler import PgBouncer
from proxy import Proxy
from slow_link import SlowLink

MAX_IN_FLIGHT = 20

# The row lock makes the numbers of a key follow the order of commits.
WRITE = """
    WITH next AS (UPDATE counters SET n = n + 3 WHERE key = %s RETURNING key, n)
    INSERT INTO committed
    SELECT acemq.outbox_add('', 'q', json_build_array(key, i), ordering_key => nullif(key, 0)::text)
    FROM next, generate_series(n - 2, n) i"""

WARN = """
    CREATE TABLE warnings AS SELECT false AS wanted;
    CREATE FUNCTION warn() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
    BEGIN
        IF (TABLE public.warnings) THEN RAISE WARNING 'somebody has something to say'; END IF;
        RETURN NULL;
    END $$;
    CREATE TRIGGER warn AFTER UPDATE ON acemq.outbox EXECUTE FUNCTION warn()"""


def write(database, seed, done):
    """Asynchronous commits, so that a crash loses some; a few commit late or roll back."""
    rng = random.Random(seed)
    while not done.wait(0.1):
        # psycopg2 reports a connection that is lost during a commit as a plain DatabaseError.
        with contextlib.suppress(psycopg2.DatabaseError, psycopg2.InterfaceError), \
                contextlib.closing(database.cluster.connect(database.name, False)) as connection:
            while not done.is_set():
                fetch(connection, "SET synchronous_commit = off;" + WRITE, (rng.randrange(8),))
                time.sleep(2 if rng.random() < 0.003 else rng.random() / 50)
                (connection.rollback if rng.random() < 0.1 else connection.commit)()


def faults(database, broker, link, pool, proxy, relays, rng):
    sessions = []

    def restart_relay(number):
        relay = rng.choice(relays)
        assert relay.process.poll() is None, relay.logged()
        relay.stop(number)
        relay.start()

    def freeze_past_the_lease():
        with rng.choice(relays).frozen():
            time.sleep(rng.uniform(1.2, 2.5))

    def change_latency():
        link.delay = 0 if link.delay else rng.uniform(0.01, 0.06)

    def toggle_warnings():
        database.sql("UPDATE warnings SET wanted = NOT wanted")

    def leave_a_transaction_open():
        """Until the next one, or a restart.  Row locks hold their keys, so they do not last."""
        while sessions:
            sessions.pop().close()
        sessions.append(database.connect())
        fetch(sessions[0], "SAVEPOINT s; SELECT FROM acemq.outbox WHERE published_at IS NULL FOR SHARE SKIP LOCKED")
        time.sleep(rng.uniform(0, 1.5))
        fetch(sessions[0], "ROLLBACK TO s;" + rng.choice(["ANALYZE acemq.identity, acemq.outbox, acemq.relays"] * 2
                                                         + ["SELECT acemq.relay_pause()", "LOCK acemq.idempotency"]))

    def cut_database():
        database.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = %s", (OPERATOR,))

    quick = [lambda: restart_relay(signal.SIGKILL), lambda: restart_relay(signal.SIGTERM), freeze_past_the_lease,
             cut_database, proxy.end_links, pool.restart, lambda: database.cluster.restart("immediate"),
             change_latency, toggle_warnings, leave_a_transaction_open]
    yield from rng.sample(quick, len(quick))
    while True:
        yield from rng.sample(2 * quick + [broker.restart, database.cluster.restart, quick[0], proxy.end_links], 24)


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("routes", [pytest.param("direct pooled", marks=pytest.mark.quick),
                                    pytest.param("direct direct", marks=pytest.mark.long_only),
                                    pytest.param("pooled pooled", marks=pytest.mark.long_only)])
def test_random_faults(plain, vhost, broker, by_size, routes):
    rng = random.Random(1)
    done = threading.Event()
    vhost.declare("q")
    plain.sql("CREATE TABLE counters AS SELECT generate_series(0, 7) key, 0 n; CREATE TABLE committed (id text);"
              "UPDATE acemq.settings SET outbox_retention = '1 day', retry_delay = '100 ms';" + WARN)
    rounds = by_size(gate=10, release=50, long=100)
    published = "SELECT count(published_at) FROM acemq.outbox"
    with contextlib.ExitStack() as stack:
        link = stack.enter_context(SlowLink(plain.cluster))
        pool = stack.enter_context(contextlib.closing(PgBouncer(plain.cluster, link.sockets, OPERATOR)))
        pool.restart()
        connections = {"direct": {"PGHOST": link.sockets}, "pooled": pool.environment()}
        proxy = stack.enter_context(Proxy(broker.port))
        relays = [stack.enter_context(Relay(
            plain, vhost, "--lease=1s", **connections[route], ACEMQ_MAX_IN_FLIGHT=str(MAX_IN_FLIGHT),
            ACEMQ_URL=vhost.url(password=broker.password, port=proxy.port))) for route in routes.split()]
        threads = stack.enter_context(concurrent.futures.ThreadPoolExecutor())
        stack.callback(done.set)
        writers = [threads.submit(write, plain, seed, done) for seed in range(3)]

        def await_progress(before):
            await_until(lambda: plain.value(published) > before, 90,
                        lambda: [plain.status(), writers, *(relay.logged() for relay in relays)], interval=0.1)

        for fault in itertools.islice(faults(plain, broker, link, pool, proxy, relays, rng), rounds):
            await_progress(plain.value(published))
            time.sleep(rng.random() / 10)
            fault()
        done.set()
        link.delay = 0
        for writer in writers:
            writer.result()
        # The backlog depends on the machine, so only a stall is a failure.
        total = plain.value("SELECT count(*) FROM acemq.outbox")
        while (sent := plain.value(published)) < total:
            await_progress(sent)
        assert plain.status()["pending"] == 0
        await_clean_doctor(plain)

    count = vhost.count("q")
    with vhost.collect("q") as collector:
        first = {m.properties.message_id: json.loads(m.body) for m in collector.wait(count, 120)}
    assert first.keys() == {id for id, in plain.sql("TABLE committed")}
    arrived = collections.defaultdict(list)
    for key, number in first.values():
        arrived[key].append(number)
    for key, last in plain.sql("SELECT key, n FROM counters WHERE key <> 0"):
        assert arrived[key] == list(range(1, last + 1))
    # A broker that is stopping or starting may nack or return a message.
    assert plain.sql("SELECT last_error FROM acemq.outbox WHERE attempts > 0 AND last_error !~ 'nack|NO_ROUTE'") == []
    # A fault repeats at most what the relays hold.
    assert count - len(first) <= rounds * len(relays) * MAX_IN_FLIGHT
    print(f"{len(first)} messages, {count - len(first)} duplicates")
