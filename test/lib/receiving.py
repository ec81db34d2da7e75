"""Helpers for tests of the receiver: handlers that wait, and what the broker knows of subscriptions."""

import contextlib
import re

import psycopg2

import managed
from checks import await_until
from cluster import Cluster, fetch
from consuming import WAIT, await_consumer, publish

# PL/pgSQL that waits while the gate is closed.
AT_GATE = "PERFORM pg_advisory_xact_lock_shared(1);"


def eventually(condition, what=None):
    """await_until() for a loaded machine and a server that may be restarting."""
    return await_until(condition, WAIT, what, 0.05, (psycopg2.DatabaseError, psycopg2.InterfaceError))


@contextlib.contextmanager
def closed_gate(db):
    with contextlib.closing(db.connect(autocommit=True)) as session:
        fetch(session, "SELECT pg_advisory_lock(1)")
        yield


def await_at_gate(db, count=1):
    """Wait until exactly so many handlers wait at the gate; their process ids."""
    query = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'"
    return eventually(lambda: len(rows := db.sql(query)) == count and [pid for (pid,) in rows], f"{count} at the gate")


@contextlib.contextmanager
def key_unacknowledged(db, **properties):
    """Meanwhile the deliveries with the ordering key of such a message stay unacknowledged, and take no process.

    A dead letter holds their key, and a trigger keeps them from becoming rows.
    """
    publish(db, b"{", content_type="application/json", **properties)
    eventually(lambda: db.sql("SELECT FROM acemq.dead_letters WHERE ordering_key IS NOT NULL"))
    db.sql("""CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not now'; END $$;
              CREATE TRIGGER refuse BEFORE INSERT ON acemq.dead_letter
              FOR EACH ROW WHEN (NEW.kind = 'held') EXECUTE FUNCTION refuse()""")
    await_consumer(db, in_flight=0, parked=1)
    yield
    eventually(lambda: db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters"))


def handlers(db):
    return [pid for (pid,) in db.cluster.sql("SELECT pid FROM pg_stat_activity WHERE datname = %s"
                                             " AND 'acemq handler' IN (backend_type, application_name)", (db.name,))]


def kill_worker(db):
    if db.is_plain:
        db.restart_worker(WAIT)
    else:
        db.sql("SELECT pg_terminate_backend(worker_pid) FROM acemq.status")


def numbers(db):
    """The field n of the messages that took effect, in that order."""
    return [n for (n,) in db.sql("SELECT (payload ->> 'n')::int FROM effects ORDER BY n")]


def await_numbers(db, count):
    eventually(lambda: db.value("SELECT count(*) FROM effects") >= count,
               lambda: f"{count} effects; {db.sql('SELECT to_jsonb(c) FROM acemq.consumers c')}")
    return numbers(db)


def subscriptions(db, queue="q"):
    """The prefetch count of each subscription to the queue, by the broker's channel that reports it."""
    said = db.vhost.broker.eval(
        f'Q = rabbit_misc:r(<<"{db.vhost.name}">>, queue, <<"{queue}">>), '
        "[{Channel, Prefetch} || {{Queue, Channel, _}, _, _, Prefetch, _, _, _} <- ets:tab2list(consumer_created),"
        " Queue =:= Q, is_process_alive(Channel)]")
    return {channel: int(count) for channel, count in re.findall(r"(<[^>]+>),\s*(\d+)", said)}


def prefetches(db, queue="q"):
    return list(subscriptions(db, queue).values())


def close_connections(db):
    """The broker closes every connection to the database's virtual host."""
    db.vhost.broker.eval(
        '[catch rabbit_networking:close_connection(C, "closed by the test")'
        " || C <- rabbit_networking:local_connections(),"
        f' (catch rabbit_networking:connection_info(C, [vhost])) =:= [{{vhost, <<"{db.vhost.name}">>}}]], ok')


def set_for_database(db, name, value):
    if db.is_plain:
        db.environment[name.upper().replace(".", "_")] = str(value)
    else:
        db.sql(f'ALTER DATABASE "{db.name}" SET {name} = %s', (value,))
    db.restart_worker(WAIT)


@contextlib.contextmanager
def own_server(broker, **settings):
    """Like the `db` fixture, in a cluster with these settings."""
    broker.ensure_running()
    vhost = broker.vhost()
    try:
        if managed.install == "plain":
            with Cluster(settings, preload=None) as cluster, managed.served_database(cluster, "shop", vhost) as db:
                yield db
            return
        with Cluster({"acemq.url": vhost.url(password=broker.password), **settings}) as cluster:
            with cluster.database("shop") as db:
                db.vhost = vhost
                yield db
    finally:
        broker.delete_vhost(vhost)


@contextlib.contextmanager
def consumer_timeout(broker, milliseconds):
    saved = {name: broker.eval(f"application:get_env(rabbit, {name}, 60000)")
             for name in ("consumer_timeout", "channel_tick_interval")}
    broker.eval(f"application:set_env(rabbit, consumer_timeout, {milliseconds}),"
                " application:set_env(rabbit, channel_tick_interval, 100)")
    try:
        yield
    finally:
        for name, value in saved.items():
            broker.eval(f"application:set_env(rabbit, {name}, {value})")
