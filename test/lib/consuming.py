"""Helpers for tests of consumers.  Each takes the `db` fixture.

    consume(db, "IF m.attempt = 1 THEN RAISE 'not yet'; END IF;", max_attempts=2)
    publish(db, {"n": 1}, message_id="m1")
    assert await_effects(db, 1)[0]["attempt"] == 2 and calls(db) == 2
"""

import contextlib
import json
import uuid

import pika
import psycopg2

from checks import await_empty_outbox, await_until

WAIT = 60  # seconds; only a failing test waits that long


def handler(db, code="", name="handle", returns="void"):
    """A PL/pgSQL handler of `m` that counts its call, records `m` in table effects, and then runs `code`."""
    db.sql(f"""
        CREATE SEQUENCE IF NOT EXISTS calls;
        CREATE TABLE IF NOT EXISTS effects (LIKE acemq.message, n bigint, at timestamptz DEFAULT clock_timestamp());
        GRANT ALL ON calls, effects TO PUBLIC;
        CREATE OR REPLACE FUNCTION "{name}"(m acemq.message) RETURNS {returns} LANGUAGE plpgsql AS $handler$
        BEGIN
            INSERT INTO public.effects SELECT m.*, nextval('public.calls');
            {code}
        END $handler$""")
    return f'"{name}"'


def call(db, function, *arguments, **options):
    """acemq.function(arguments, option => value, ...); its result."""
    placeholders = ["%s"] * len(arguments) + [f"{option} => %s" for option in options]
    result = db.value(f"SELECT acemq.{function}({', '.join(placeholders)})", [*arguments, *options.values()])
    if db.is_plain and function.startswith("consumer_"):
        for (run_as,) in db.cluster.sql("SELECT run_as FROM acemq.consumer", dbname=db.name):
            db.serve(run_as)
    return result


def consume(db, code="", queue="q", returns="void", declare=True, **options):
    """A classic queue, a handler() named handle_QUEUE and a consumer named like the queue; waits until it consumes."""
    if declare:
        db.vhost.declare(queue)
    function = handler(db, code, f"handle_{queue}", returns)
    # A process that is older than the function would repeat a failed call, and calls() would vary.  This replaces it.
    db.sql("CREATE TYPE deploy AS ENUM (); DROP TYPE deploy")
    if "dead_letters" in options:  # consumer_create() has no such argument
        call(db, "consumer_define", queue, queue, function, json.dumps(options))
    else:
        call(db, "consumer_create", queue, queue, function, **options)
    await_consumer(db, queue, state="consuming")


def publish_all(db, messages, queue="q", exchange=""):
    """Publish (body, properties) pairs in one AMQP transaction.  A body that is not bytes is sent as labelled JSON."""
    with db.vhost.channel() as channel:
        channel.tx_select()
        for body, properties in messages:
            if not isinstance(body, bytes):
                body, properties = json.dumps(body).encode(), {"content_type": "application/json", **properties}
            channel.basic_publish(exchange, queue, body, pika.BasicProperties(**properties))
        channel.tx_commit()


def publish(db, body, queue="q", exchange="", **properties):
    publish_all(db, [(body, properties)], queue, exchange)


def publish_numbers(db, numbers, queue="q"):
    """For each number N, a persistent message {"n": N} with the id mN."""
    publish_all(db, [({"n": n}, {"message_id": f"m{n}", "delivery_mode": 2}) for n in numbers], queue)


def consumer(db, name="q"):
    """The row of acemq.consumers as a dict."""
    return db.value("SELECT to_jsonb(c) FROM acemq.consumers c WHERE name = %s", (name,))


def await_consumer(db, name="q", wait=WAIT, **columns):
    """Wait until the consumer's row has these values; the row."""
    def matching():
        row = consumer(db, name)
        return all(row[column] == value for column, value in columns.items()) and row

    return await_until(matching, wait, lambda: f"{columns} in {consumer(db, name)}", 0.05, (psycopg2.OperationalError,))


def await_awaiting(db, count):
    """Wait until so many messages wait for a release; their errors."""
    query = "SELECT error FROM acemq.held_messages WHERE awaits_release ORDER BY id"
    await_until(lambda: len(db.sql(query)) == count, WAIT, lambda: f"{count} waiting messages in {db.sql(query)}")
    return [error for (error,) in db.sql(query)]


def effects(db):
    """The messages whose handler has committed, as dicts, in the order of the calls."""
    return [row for (row,) in db.sql("SELECT to_jsonb(e) FROM effects e ORDER BY n")]


def await_effects(db, count, wait=WAIT):
    """Wait for at least so many effects(); all of them."""
    await_until(lambda: db.value("SELECT count(*) FROM effects") >= count, wait,
                lambda: f"{count} effects; {db.sql('SELECT to_jsonb(c) FROM acemq.consumers c')}", 0.05,
                (psycopg2.OperationalError,))
    return effects(db)


def calls(db):
    """How often a handler() has been called, rolled back or not.  Too high after a server crash."""
    return db.value("SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM calls")


def await_lock_wait(db, backend_type="acemq handler"):
    await_until(lambda: db.sql("SELECT 1 FROM pg_stat_activity WHERE %s IN (backend_type, application_name)"
                               " AND wait_event_type = 'Lock' AND datname = current_database()", (backend_type,)),
                WAIT, "it waits for a lock")


def assert_clean(db, queue="q", rows=0):
    """Once nothing is in flight or in the outbox: the queue, its .dlq and its .parked are empty, and it has so many
    rows in acemq.dead_letters."""
    await_consumer(db, queue, in_flight=0)
    await_empty_outbox(db)
    assert [db.vhost.count(queue + suffix) for suffix in ("", ".dlq", ".parked")] == [0, 0, 0]
    assert db.value("SELECT count(*) FROM acemq.dead_letters WHERE queue = %s", (queue,)) == rows


@contextlib.contextmanager
def role(db, *privilege_sets):
    """A role with a unique name that can log in."""
    name = f"role_{uuid.uuid4().hex[:12]}"
    db.sql(f"CREATE ROLE {name} LOGIN")
    for privileges in privilege_sets:
        call(db, "grant_access", name, privileges)
    try:
        yield name
    finally:
        db.sql("RESET ROLE")
        if db.value("SELECT to_regrole(%s)", (name,)):
            db.sql(f"DROP OWNED BY {name} CASCADE; DROP ROLE {name}")


def absorbed(db):
    return db.value("SELECT value FROM acemq.metrics WHERE name = 'acemq.consume.absorbed.errors.total'")
