"""Messages share checks of the catalogs.  unit/test_catalog_checks.c tests when a check is due."""

import contextlib
import itertools
import json
import pathlib
import random
import time

import pika
import pytest

import processes
from checks import await_until
from cluster import Cluster, Database, fetch
from consuming import WAIT, await_consumer, await_effects, await_lock_wait, handler, publish, publish_numbers
from managed import OPERATOR, Relay, plain_database
from pooler import PgBouncer

# Each check is counted, and takes as long as in a large database.
SLOW_CHECKS = """
    CREATE SEQUENCE checks; GRANT ALL ON checks TO PUBLIC;
    ALTER FUNCTION acemq._catalog_checksum RENAME TO _quick_checksum;
    CREATE FUNCTION acemq._catalog_checksum() RETURNS numeric LANGUAGE sql AS $$
        SELECT pg_sleep(0.008), nextval('public.checks'); SELECT acemq._quick_checksum() $$"""

# The call for the message `gated` waits for an advisory lock.  That for `bad` also fails then.
RECORDS_SCALE = """
    DECLARE a item.amount%TYPE := 1;
    BEGIN
        PERFORM pg_advisory_xact_lock(1) WHERE m.id IN ('gated', 'bad');
        ASSERT m.id <> 'bad';
        INSERT INTO scales VALUES (m.id, scale(a));
    END;"""
MIGRATION = "ALTER TABLE item ALTER amount TYPE numeric(12, 2)"


def define(db, vhost, queues, code=""):
    db.vhost = vhost
    db.sql("CREATE TABLE item (amount numeric(12, 1)); CREATE TABLE scales (id text, scale int);"
           f"GRANT ALL ON scales TO PUBLIC; SELECT acemq.grant_access('{OPERATOR}', 'consumer')")
    function = handler(db, code)
    for queue in queues:
        vhost.declare(queue)
        db.sql("SELECT acemq.consumer_define(%s, %s, %s, %s)",
               (queue, queue, function, json.dumps({"run_as": OPERATOR, "dead_letters": "table"})))


def await_scale(db, message_id):
    return await_until(lambda: db.sql("SELECT scale FROM scales WHERE id = %s", (message_id,)), WAIT, interval=0)[0][0]


@contextlib.contextmanager
def steady_traffic(db, vhost, consumers, pooled, code=""):
    """The block gets a function that publishes so many messages at random times, for random consumers."""
    queues, rng, numbers = [f"q{n}" for n in range(consumers)], random.Random(1), itertools.count()
    define(db, vhost, queues, code)
    db.sql(SLOW_CHECKS)

    def send(count, prefix="m"):
        for n in itertools.islice(numbers, count):
            channel.basic_publish("", rng.choice(queues), "{}", pika.BasicProperties(message_id=f"{prefix}-{n}"))
            time.sleep(rng.expovariate(200))

    with contextlib.closing(PgBouncer(db.cluster, db.cluster.sockets, OPERATOR, resets=False)) as pooler:
        if pooled:
            pooler.restart()
        with Relay(db, vhost, command="consume", **(pooler.environment() if pooled else {})), \
                vhost.channel() as channel:
            for queue in queues:
                await_consumer(db, queue, state="consuming")
            yield send


TRAFFIC = pytest.mark.parametrize("consumers, pooled", [
    (10, False), pytest.param(1, False, marks=pytest.mark.long_only),
    pytest.param(10, True, marks=pytest.mark.long_only)])


@pytest.mark.long_only
@TRAFFIC
def test_checks_take_a_bounded_share_of_the_time(plain, vhost, consumers, pooled):
    """A check for each round would make at least 50 a second.  The first 40 find out what one costs."""
    with steady_traffic(plain, vhost, consumers, pooled) as send:
        began = time.monotonic()
        send(500)
        await_effects(plain, 500)
        assert plain.value("SELECT last_value FROM checks") < 50 + 20 * (time.monotonic() - began)


@pytest.mark.long_only
@TRAFFIC
def test_each_message_meets_the_migrations_before_it(plain, vhost, consumers, pooled, by_size):
    """Migrations commit before, during and after checks.  An id begins with the least scale that its call must find."""
    migrations = by_size(gate=12, release=50, long=500)
    with steady_traffic(plain, vhost, consumers, pooled, RECORDS_SCALE) as send:
        for scale in range(2, 2 + migrations):
            plain.sql(f"SET synchronous_commit = off; ALTER TABLE item ALTER amount TYPE numeric(1000, {scale})")
            send(30, scale)
            await_until(lambda scale=scale: plain.sql("SELECT FROM scales WHERE scale >= %s", (scale,)), WAIT)
            send(10, scale)
        await_effects(plain, 40 * migrations)
    assert plain.sql("SELECT * FROM scales WHERE scale < split_part(id, '-', 1)::int") == []


def test_a_waiting_message_meets_the_migration_that_changes_its_consumer(plain, vhost):
    """Another consumer's check has covered it just before that migration's commit."""
    define(plain, vhost, ["q"], RECORDS_SCALE)
    vhost.declare("other")
    plain.sql("SELECT acemq.consumer_define('other', 'other', %s, %s)",
              (handler(plain, name="other"), json.dumps({"run_as": OPERATOR})))
    with Relay(plain, vhost, command="consume"), contextlib.closing(plain.connect()) as migration:
        publish_numbers(plain, [0])
        assert await_scale(plain, "m0") == 1
        fetch(migration, "SELECT pg_advisory_xact_lock(1)")
        publish(plain, {}, message_id="gated")
        await_lock_wait(plain)
        publish_numbers(plain, [1])
        await_consumer(plain, in_flight=2)
        fetch(migration, f"{MIGRATION}; SELECT acemq.consumer_alter('q', max_attempts => 2)")
        publish_numbers(plain, [2], "other")
        await_until(lambda: plain.value("SELECT count(*) = 2 FROM effects"), WAIT, interval=0)
        migration.commit()
        assert await_scale(plain, "m1") == 2


@pytest.mark.long_only
def test_a_check_serves_no_session_of_another_server(vhost):
    """After a failover, the relay's main connection still leads to the old primary, where it examines a failure."""
    link = pathlib.Path(processes.new_dir("link"), ".s.PGSQL.5432")

    def lead_to(cluster):
        link.unlink(missing_ok=True)
        link.symlink_to(f"{cluster.sockets}/.s.PGSQL.{cluster.port}")

    standby = Cluster(preload=None)
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(Cluster(preload=None))
        stack.callback(standby.destroy)
        old = stack.enter_context(plain_database(primary, "shop"))
        define(old, vhost, ["q"], RECORDS_SCALE)
        old.sql("SELECT acemq._consume_outdated_at(false)")
        standby.copy_of(primary)
        standby.promote()
        new = stack.enter_context(contextlib.closing(Database(standby, old.name)))
        lead_to(primary)
        stack.enter_context(Relay(old, vhost, command="consume", PGHOST=str(link.parent), PGPORT="5432"))
        await_consumer(old, state="consuming")
        lead_to(standby)
        old.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity"
                " WHERE application_name = 'acemq handler'")
        publish_numbers(old, [0])
        assert await_scale(new, "m0") == 1

        new.sql("SELECT pg_advisory_lock(1)")
        publish(old, {}, message_id="bad")
        await_lock_wait(new)
        new.sql(MIGRATION)
        publish_numbers(old, [1])
        await_consumer(old, in_flight=2)
        new.sql("SELECT pg_advisory_unlock(1)")
        assert await_scale(new, "m1") == 2


@pytest.mark.parametrize("handlers", [3, pytest.param(30, marks=pytest.mark.long_only)])
def test_lone_messages_use_prepared_statements_even_after_a_handler_has_dropped_them(plain, vhost, handlers):
    """A session has one call for each handler, and the two statements around it, up to a limit."""
    define(plain, vhost, [])
    code = ("INSERT INTO scales SELECT m.id, count(*) FROM pg_prepared_statements WHERE NOT from_sql;"
            "IF m.id LIKE 'drop%' THEN DEALLOCATE ALL; END IF;")
    for n in range(handlers):
        vhost.declare(f"q{n}")
        plain.sql("SELECT acemq.consumer_define(%s, %s, %s, %s)",
                  (f"q{n}", f"q{n}", handler(plain, code, f"handle_{n}"), json.dumps({"run_as": OPERATOR})))
    plain.sql("SELECT acemq._consume_outdated_at(false)")

    def prepared(message_id, queue):
        publish(plain, {}, f"q{queue}", message_id=message_id)
        return await_scale(plain, message_id)

    with Relay(plain, vhost, command="consume", ACEMQ_MAX_HANDLERS="1"):
        prepared("first", 0)
        assert [prepared(f"m{n}", n % handlers) for n in range(2 * handlers)][-1] == min(2 + handlers, 16)
        for n in range(3):
            prepared(f"drop{n}", n)
    assert plain.value("SELECT last_value - (SELECT count(*) FROM effects) FROM calls") == 1
