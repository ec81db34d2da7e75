"""How long a lone message takes: from the commit to its delivery, and from its publication to the committed effect.

The plain publisher is that of an application that commits the hand-written row
and then publishes itself.  The time counts from the moment COMMIT returned,
because the wait for the WAL is the application's with any table.  Those sides
take turns within each run (baseline/latency.c).

May depend on: consume.py, stage.py, figures.py, test/lib.
"""

import statistics

import consume
from figures import figure
from pgbench import alternate
from stage import BODY, HAND_WRITTEN, ORIGIN, QUEUE, WINDOW

ANNOUNCE = """
CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NOTIFY effects; RETURN NULL; END $$;
CREATE TRIGGER announce AFTER INSERT ON effects FOR EACH ROW EXECUTE FUNCTION announce()"""


def sending(stage):
    runs = []
    with stage.database("latency", acemq__origin=ORIGIN) as database:
        database.sql(HAND_WRITTEN)
        for _ in range(stage.rounds):
            stage.fresh_queue("quorum")
            runs.append(stage.baseline("latency", database, queue=QUEUE, body=BODY, window=WINDOW, timeout_s=60,
                                       count=200 if stage.quick else 400))
    yield figure("Extension: Commit to delivery", "ms", [run["commit_p50"] for run in runs],
                 [run["plain_p50"] for run in runs])


def consuming(stage):
    count = stage.size(200)

    def median(database, receiving):
        stage.fresh_queue("quorum")
        with receiving:
            return statistics.median(stage.baseline("trickle", database, count=count, timeout_s=30).values())

    with consume.databases(stage) as (extension, plain):
        for database in (extension, plain):
            database.sql(ANNOUNCE)
        runs = alternate(stage.rounds, {
            "extension": lambda: median(extension, consume.consumer(stage, extension, QUEUE, "handle", consume.GUIDE)),
            "client": lambda: median(plain, stage.running("service", plain, queue=QUEUE, count=count, window=100)),
            "program": lambda: median(plain, consume.consumer(stage, plain, QUEUE, "handle", consume.GUIDE))})
    yield figure("Extension: Publish to effect", "ms", runs["extension"], runs["client"])
    yield figure("Plain install: Publish to effect", "ms", runs["program"], runs["client"])


def measure(stage):
    yield from sending(stage)
    yield from consuming(stage)
