"""Local saga steps against a consumer whose handler does the same insert.

A rate is taken from the first effect to the last.  The runs have four steps and are started beforehand.
"""

import json

from consume import SCHEMA, our_rate, prepare, rate
from figures import figure
from pgbench import alternate
from stage import noise

STEPS = [{"name": name, "action": "step"} for name in "abcd"]
STEP = """CREATE FUNCTION step(data jsonb) RETURNS void LANGUAGE plpgsql
          AS $$ BEGIN INSERT INTO effects (payload) VALUES (data); END $$"""
DATA = json.dumps({"text": noise(288)})

# Their ids rise with time, as those of saga_start() do.
KEEP = """
INSERT INTO acemq.saga_run (id, started_at, finished_at, name, version, key, state, data, completed)
SELECT lpad(to_hex(n), 32, '0')::uuid, now(), now(), 'bench', 1, n, 'complete', %s, '{a,b,c,d}'
FROM generate_series(1, %s) n"""


def step_rate(stage, database, count):
    database.sql("SELECT acemq.consumer_pause('saga:bench')")
    database.sql("SELECT count(acemq.saga_start('bench', %s, gen_random_uuid()::text)) FROM generate_series(1, %s)",
                 (DATA, count // len(STEPS)))
    database.sql("SELECT acemq.outbox_sweep('5 min')")
    prepare(stage, database, 0)
    database.sql("SELECT acemq.consumer_resume('saga:bench')")
    return rate(database, count)


def put_to_sleep(database, count):
    """Runs of an earlier version of the measured saga, so that they share its queue and consumer."""
    database.sql("SELECT acemq.saga_define('bench', %s)", (json.dumps([{"name": "nap", "sleep": "2 days"}]),))
    database.sql("SELECT count(acemq.saga_start('bench', %s)) FROM generate_series(1, %s)", (DATA, count))
    database.sql("VACUUM ANALYZE acemq.saga_run, acemq.outbox")


def measure(stage):
    """Figures, one at a time."""
    count, kept, asleep = (10_000, 100_000, 10_000) if stage.quick else (20_000, 1_000_000, 100_000)
    with stage.database("saga") as empty, stage.database("saga_kept") as full, stage.database("asleep") as sleeping:
        put_to_sleep(sleeping, asleep)
        for database in (empty, full, sleeping):
            database.sql(SCHEMA + STEP)
            database.sql("SELECT acemq.saga_define('bench', %s)", (json.dumps(STEPS),))
        full.sql(KEEP, (DATA, kept))
        full.sql("VACUUM ANALYZE acemq.saga_run")
        runs = alternate(stage.rounds, {"consumer": lambda: our_rate(stage, empty, count),
                                        "empty": lambda: step_rate(stage, empty, count),
                                        "full": lambda: step_rate(stage, full, count),
                                        "sleeping": lambda: step_rate(stage, sleeping, count)})
    yield figure("saga", "local steps, against the consumer", "steps/s", runs["empty"], runs["consumer"],
                 "higher", 0.4, 0.7)
    yield figure("saga", f"with {kept:,} finished runs kept, against none", "steps/s", runs["full"], runs["empty"],
                 "higher", 0.9)
    yield figure("saga", f"beside {asleep:,} sleeping runs, against none", "steps/s", runs["sleeping"], runs["empty"],
                 "higher", 0.9)
