"""SQL consumers of both installs, against a C service that deduplicates, inserts, commits and acknowledges.

In each round, every side gets a quorum queue.  All queues are filled first, so that the sides run within seconds of
each other.  A rate is taken over the middle eight tenths of the effects.
"""

import collections
import contextlib
import json

from checks import await_until
from figures import figure
from managed import Relay, plain_database

# The failing handlers do their work first, so that all of it is wasted.  An id ends in a serial number in hex.  An
# empty table of dead letters would be cheaper to search than that of a system in use.
SCHEMA = """
CREATE TABLE inbox (LIKE acemq.idempotency INCLUDING ALL);
CREATE TABLE effects (id bigserial PRIMARY KEY, payload jsonb, at timestamptz DEFAULT clock_timestamp());
CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN INSERT INTO effects (payload) VALUES (m.payload); END $$;
CREATE FUNCTION handle_many(messages acemq.message[]) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN INSERT INTO effects (payload) SELECT payload FROM unnest(messages); END $$;
CREATE FUNCTION fail_rarely(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO effects (payload) VALUES (m.payload);
    ASSERT ('x' || right(m.id, 8))::bit(32)::int % 1000 <> 500;
END $$;
CREATE FUNCTION fail(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM handle(m); ASSERT false; END $$;
CREATE FUNCTION fail_some(messages acemq.message[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM handle_many(messages);
    ASSERT NOT EXISTS (SELECT FROM unnest(messages) WHERE ('x' || right(id, 8))::bit(32)::int % 1000 = 500);
END $$;
INSERT INTO acemq.dead_letter (consumer_id, consumer, run_as, queue, kind, attempts, headers, properties, body, key)
VALUES (gen_random_uuid(), 'old', 'postgres', 'old', 'parked', 1, '{}', '', '', 'old:1');
"""

# The options of the examples in the README and the guide, and in docs/consumers/batches.md.
GUIDE = {"max_attempts": 3, "dead_letters": "table"}
BATCHES = {"batch_size": 500, "dead_letters": "table"}
SHARED = GUIDE | {"batch_size": 100}
CLIENT_PREFETCH = 100

# `run` takes the name of a queue with `backlog` messages, and returns a rate.
Side = collections.namedtuple("Side", "backlog run")


@contextlib.contextmanager
def databases(stage):
    """One of each install."""
    with stage.database("consume") as extension, plain_database(stage.cluster, "plain_consume") as plain:
        plain.is_plain = True
        for database in (extension, plain):
            database.sql(SCHEMA)
        plain.sql("VACUUM pg_proc")  # as docs/operating/managed.md says
        yield extension, plain


def empty_tables(database):
    database.sql("TRUNCATE inbox, effects, acemq.idempotency RESTART IDENTITY;"
                 "DELETE FROM acemq.dead_letter WHERE consumer <> 'old'")
    database.sql("CHECKPOINT")


@contextlib.contextmanager
def consumer(stage, database, queue, handler, options=None, **environment):
    """On the plain install also a process of acemq-relay, with this environment."""
    database.sql("SELECT acemq.consumer_define('bench', %s, %s, %s)", (queue, handler, json.dumps(options)))
    try:
        if database.is_plain:
            with Relay(database, stage.vhost, command="consume", PGUSER="postgres", **environment) as relay:
                yield
                relay.stop()
        else:
            yield
    finally:
        database.sql("SELECT acemq.consumer_drop('bench')")


def await_count(database, query, count, timeout=600):
    await_until(lambda: database.value(query) >= count, timeout, "the messages are handled", interval=0.1)


def await_effects(database, count):
    await_count(database, "SELECT last_value FROM effects_id_seq", count)


def rate(database, times="SELECT at FROM effects"):
    return database.value("SELECT 0.8 * n / extract(epoch FROM at[2] - at[1])::float8 FROM ("
                          "SELECT count(*), percentile_disc('{0.1, 0.9}'::float8[]) WITHIN GROUP (ORDER BY at)"
                          f" FROM ({times}) t (at)) p (n, at)")


def ours(stage, database, count, handler, options=None, **environment):
    def run(queue):
        empty_tables(database)
        with consumer(stage, database, queue, handler, options, **environment):
            await_effects(database, count)
        return rate(database)

    return Side(count, run)


def failing(stage, database, count, handler, options, failures):
    """If all messages fail, the rate is that of the dead letters."""
    dead_letters = "FROM acemq.dead_letter WHERE consumer = 'bench'"

    def run(queue):
        empty_tables(database)
        with consumer(stage, database, queue, handler, options):
            await_count(database, f"SELECT count(*) {dead_letters}", failures)
        return rate(database, f"SELECT failed_at {dead_letters}") if failures == count else rate(database)

    return Side(count, run)


def client(stage, database, count, connections=1, **route):
    """The service that commits each message.  No connection runs dry while another still holds messages."""
    def run(queue):
        empty_tables(database)
        with stage.running("service", database, connections, queue=queue, count=backlog, window=CLIENT_PREFETCH,
                           **route):
            await_effects(database, count)
        return rate(database, f"SELECT at FROM effects WHERE id <= {count}")

    backlog = count + (connections - 1) * CLIENT_PREFETCH
    return Side(backlog, run)


def array_client(stage, database, queue, count):
    size = BATCHES["batch_size"]
    return stage.running("arrays", database, queue=queue, count=count, burst=size, window=4 * size)


def arrays(stage, database, count):
    """The service that inserts as many messages in one statement as a batch handler gets."""
    def run(queue):
        empty_tables(database)
        with array_client(stage, database, queue, count) as (process,):
            assert process.wait() == 0
        return rate(database)

    return Side(count, run)


def compare(stage, sides, **messages):
    """The rates of each side, by its name.  Every other round reverses their order."""
    runs = {name: [] for name in sides}
    for number in range(stage.rounds):
        with stage.backlogs({name: side.backlog for name, side in sides.items()}, **messages):
            for name in reversed(sides) if number % 2 else sides:
                runs[name].append(sides[name].run(name))
    return runs


def shared_calls(stage, name, database, count):
    """The handler of single messages with a batch_size.  A message that fails has one attempt."""
    return {name: ours(stage, database, count, "handle", SHARED),
            f"{name}, `concurrency` 2": ours(stage, database, count, "handle", SHARED | {"concurrency": 2}),
            f"{name}, 1 message in 1,000 fails": failing(
                stage, database, count, "fail_rarely", SHARED | {"max_attempts": 1}, count // 1000)}


def single_messages(stage):
    """These rows share their rounds and their baseline, so that they can be compared with each other."""
    count, fewer = stage.size(25_000), stage.size(10_000)
    with databases(stage) as (extension, plain):
        runs = compare(stage, shared_calls(stage, "Extension: Shared transactions", extension, count)
                       | {"Extension: Consume, default options": ours(stage, extension, count, "handle"),
                          "Extension: Consume a backlog": ours(stage, extension, count, "handle", GUIDE),
                          "client": client(stage, plain, stage.size(4_000)),
                          "Plain install: Consume a backlog": ours(stage, plain, fewer, "handle", GUIDE)}
                       | shared_calls(stage, "Plain install: Shared transactions", plain, count))
    for name in sorted(runs.keys() - {"client"}):
        yield figure(name, "messages/s", runs[name], runs["client"])


def failures(stage):
    count = stage.size(500)
    with databases(stage) as (_, plain):
        runs = compare(stage, {"failing": failing(stage, plain, count, "fail", {"dead_letters": "table"}, count)})
    yield figure("Plain install: Every message fails", "messages/s", runs["failing"])


def batches(stage):
    count = stage.size(80_000)
    with databases(stage) as (extension, plain):
        runs = compare(stage, {"failing": failing(stage, extension, count, "fail_some", BATCHES, count // 1000),
                               "extension": ours(stage, extension, count, "handle_many", BATCHES),
                               "client": arrays(stage, plain, count),
                               "program": ours(stage, plain, count, "handle_many", BATCHES)})
    yield figure("Extension: Batch handler", "messages/s", runs["extension"], runs["client"])
    yield figure("Plain install: Batch handler", "messages/s", runs["program"], runs["client"])
    yield figure("Extension: Batch handler, 1 message in 1,000 fails", "messages/s", runs["failing"], runs["extension"])
