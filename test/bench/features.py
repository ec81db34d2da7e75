"""What spans and saga steps cost, against a consumer whose handler does the same insert.

Every message has a trace context that is sampled.  The runs of the saga have four steps and are started beforehand.
"""

import json

import consume
from figures import figure
from otlp import Collector, exporting
from stage import noise

TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
STEPS = [{"name": name, "action": "step"} for name in "abcd"]
STEP = """CREATE FUNCTION step(data jsonb) RETURNS void LANGUAGE plpgsql
          AS $$ BEGIN INSERT INTO effects (payload) VALUES (data); END $$"""
DATA = json.dumps({"text": noise(288)})


def saga(database, count):
    def run(_):
        database.sql("SELECT acemq.consumer_pause('saga:bench')")
        database.sql("SELECT count(acemq.saga_start('bench', %s, gen_random_uuid()::text)) FROM generate_series(1, %s)",
                     (DATA, count // len(STEPS)))
        database.sql("SELECT acemq.outbox_sweep('5 min')")
        consume.empty_tables(database)
        database.sql("SELECT acemq.consumer_resume('saga:bench')")
        consume.await_effects(database, count)
        return consume.rate(database)

    return consume.Side(0, run)


def traced(stage, database, side):
    def run(queue):
        with Collector(keeps=False) as collector, exporting(stage.cluster, collector.url):
            rate = side.run(queue)
            problems = database.sql("SELECT detail FROM acemq.doctor() WHERE \"check\" = 'span export' AND NOT ok")
        assert collector.requests and not problems, problems
        return rate

    return consume.Side(side.backlog, run)


def measure(stage):
    with stage.database("features") as database:
        database.sql(consume.SCHEMA + STEP)
        database.sql("SELECT acemq.saga_define('bench', %s)", (json.dumps(STEPS),))
        consumer = consume.ours(stage, database, stage.size(25_000), "handle", consume.GUIDE)
        runs = consume.compare(stage, {"traced": traced(stage, database, consumer), "consumer": consumer,
                                       "saga": saga(database, stage.size(12_000))}, traceparent=TRACEPARENT)
    yield figure("Extension: With spans, all sampled", "messages/s", runs["traced"], runs["consumer"])
    yield figure("Extension: Local saga steps", "steps/s", runs["saga"], runs["consumer"])
