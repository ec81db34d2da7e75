"""SQL consumers against a C service that deduplicates, inserts, commits and acknowledges.

A rate is taken from the first effect to the last, on a quorum queue that was filled beforehand.
"""

import concurrent.futures
import contextlib
import statistics

from checks import await_until
from figures import figure
from pgbench import alternate
from stage import MB, MEMORY_MUST_MB, QUEUE, MemoryWatch

SCHEMA = """
CREATE TABLE inbox (LIKE acemq.idempotency INCLUDING ALL);
CREATE TABLE effects (id bigserial PRIMARY KEY, payload jsonb, at timestamptz DEFAULT clock_timestamp());
CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql
AS $$ BEGIN INSERT INTO effects (payload) VALUES (m.payload); END $$;
CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NOTIFY effects; RETURN NULL; END $$;
"""
IN_TABLE = {"dead_letters": "table"}
BEST = ", concurrency => 2, prefetch => 1000"


def prepare(stage, database, backlog, kind="quorum"):
    database.sql("TRUNCATE inbox, effects, acemq.idempotency RESTART IDENTITY")
    database.sql("CHECKPOINT")
    stage.fresh_queue(kind)
    if backlog:
        stage.baseline("publish", count=backlog, window=1000)
        stage.await_quiet()


@contextlib.contextmanager
def consumer(database, options=""):
    database.sql(f"SELECT acemq.consumer_create('bench', '{QUEUE}', 'handle'{options})")
    try:
        yield
    finally:
        database.sql("SELECT acemq.consumer_drop('bench')")


def rate(database, count):
    """Of the first `count` effects, once they are there."""
    await_until(lambda: database.value("SELECT last_value FROM effects_id_seq") >= count, 600,
                "the messages are handled", interval=0.2)
    return database.value("SELECT count(*) / extract(epoch FROM max(at) - min(at))::float8 FROM effects WHERE id <= %s",
                          (count,))


def our_rate(stage, database, count, options="", kind="quorum"):
    prepare(stage, database, count, kind)
    with consumer(database, options):
        return rate(database, count)


def service_rate(stage, database, count, per_commit, prefetch):
    prepare(stage, database, count)
    stage.baseline("service", database, queue=QUEUE, count=count, burst=per_commit, window=prefetch)
    return rate(database, count)


def rates(stage, database):
    count = 20_000 if stage.quick else 50_000
    runs = alternate(stage.rounds, {
        "single": lambda: service_rate(stage, database, count // 5, 1, 100),
        "default": lambda: our_rate(stage, database, count),
        "stream": lambda: our_rate(stage, database, count, ", stream_offset => 'first'", "stream"),
        "best": lambda: our_rate(stage, database, count, BEST),
        "pipelined": lambda: service_rate(stage, database, count, 100, 1000)})
    for name, ours, baseline, must, stretch in (
            ("default options, against a commit per message", "default", "single", 8, 10),
            ("concurrency 2 and prefetch 1,000, against a pipelined commit per 100", "best", "pipelined", 1.0, 1.2),
            ("stream reader, against the queue consumer", "stream", "default", 0.9, None)):
        yield figure("consume", name, "messages/s", runs[ours], runs[baseline], "higher", must, stretch)


def keep_a_dead_letter(database):
    """An empty table of dead letters is cheaper to search than the one of a system in use."""
    database.sql("""INSERT INTO acemq.dead_letter (consumer_id, consumer, run_as, queue, kind, attempts, headers,
                                                   properties, body, key)
                    VALUES (gen_random_uuid(), 'old', 'postgres', 'old', 'parked', 1, '{}', '', '', 'old:1')""")


def latency(stage, database):
    count = 200 if stage.quick else 500

    def median():
        return statistics.median(stage.baseline("trickle", database, count=count, timeout_s=30).values())

    def ours():
        prepare(stage, database, 0)
        with consumer(database):
            return median()

    def service():
        prepare(stage, database, 0)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(stage.baseline, "service", database, queue=QUEUE, count=count, window=100)
            return median()

    database.sql("CREATE TRIGGER announce AFTER INSERT ON effects FOR EACH ROW EXECUTE FUNCTION announce()")
    runs = alternate(stage.rounds, {"ours": ours, "service": service})
    database.sql("DROP TRIGGER announce ON effects")
    yield figure("consume", "publish to committed effect, idle, p50", "ms", runs["ours"], runs["service"],
                 "lower", 1.5, 1.0)


def backlog(stage, database):
    """The large backlog is drained once, between two small ones."""
    small = 10_000 if stage.quick else 100_000
    before = our_rate(stage, database, small)
    with MemoryWatch(database) as memory:
        large = our_rate(stage, database, 10 * small)
    after = our_rate(stage, database, small)
    yield figure("consume", f"backlog of {10 * small:,}, against {small:,}", "messages/s", [large], [before, after],
                 "higher", 0.9)
    yield figure("consume", "private memory of the worker with that backlog", "MB", [memory.most / MB], None,
                 "lower", MEMORY_MUST_MB)


def measure(stage):
    """Figures, one at a time; --match takes rates, latency or backlog."""
    with stage.database("consume") as database:
        database.sql(SCHEMA)
        for group in (rates, latency, backlog):
            if stage.wants(group.__name__):
                yield from group(stage, database)
