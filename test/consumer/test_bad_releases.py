"""Generated bad releases: the doctor sees each at once, and its hints lead to one effect for every message."""

import contextlib
import dataclasses
import json
import random
import re
import signal

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, consumer, publish_all
from doctor import await_clean_doctor, findings, statements
from managed import Relay
from receiving import eventually

pytestmark = pytest.mark.both_installs

MESSAGES, KEYS = 120, 4
DOCTOR_WAIT = 20  # seconds; it needs five for calls that are retried, and the rest is for a busy machine


@dataclasses.dataclass
class Incident:
    options: dict
    bad: list
    is_quorum: bool
    processes: int
    kills: int
    takes_array: bool

    @property
    def stops(self):
        return self.options["on_error"] == "stop"

    @property
    def keeps_order(self):
        return self.stops and self.options["stop_after"] == 1 and self.options["ordered_by"] != "none"


def generate(seed, shares):
    """Each kind of consumer comes in turn, so that a few seeds have them all."""
    rng = random.Random(seed)
    on_error, stop_after, is_ordered = [("stop", 1, True), ("stop", 3, False), (None, 1, False), ("stop", 1, False),
                                        ("stop", 1, True), ("stop", 3, True), ("dead_letter", 1, True)][seed % 7]
    options = {"on_error": on_error, "stop_after": stop_after, "ordered_by": "payload:key" if is_ordered else "none",
               "max_attempts": rng.choice([1, 3]), "retry_delay": "20 ms", "concurrency": rng.choice([1, 3]),
               "batch_size": rng.choice([None, 8]), "prefetch": rng.choice([10, 200]), "dead_letters": "table"}
    bad = list(range(MESSAGES)) if rng.random() < 0.5 else rng.sample(range(MESSAGES), rng.choice([1, 15]))
    takes_array = options["batch_size"] is not None and not shares
    if shares:
        options["batch_size"] = [8, 100][seed % 2]
    return Incident(options, bad, rng.random() < 0.5, 2 if seed % 3 < 2 else 1, rng.randrange(1, 3), takes_array)


def release(db, incident, bad):
    """Deploy the handler and its consumer in one transaction."""
    is_batch = incident.takes_array
    db.sql(f"""
        SELECT acemq.deploy_begin('service');
        CREATE OR REPLACE FUNCTION handle(given jsonb{'[]' * is_batch}) RETURNS void LANGUAGE plpgsql AS $$
        DECLARE
            event jsonb;
        BEGIN
            FOREACH event IN ARRAY {'given' if is_batch else 'ARRAY[given]'} LOOP
                INSERT INTO public.effects (key, n) VALUES ((event -> 'key')::int, (event -> 'n')::int);
                ASSERT (event -> 'n')::int <> ALL (%s::int[]), 'a bug';
            END LOOP;
        END $$;
        SELECT acemq.consumer_define('q', 'q', 'handle', %s);
        SELECT acemq.deploy_end()""", (bad, json.dumps(incident.options)))


def publish(db, numbers):
    publish_all(db, [({"key": n % KEYS, "n": n}, {"message_id": f"m{n}", "delivery_mode": 2}) for n in numbers])


def counts(db):
    return db.sql("SELECT (SELECT count(*) FROM effects), (SELECT count(*) FROM acemq.dead_letters)")[0]


def follow_hints(db):
    """The cause has been fixed."""
    for check, hint in db.sql('SELECT "check", hint FROM acemq.doctor() WHERE NOT ok'):
        if check == "consumers" and "acemq.consumer_resume()" in hint:
            call(db, "consumer_resume", "q")
        for statement in statements(db, check):
            db.sql(statement)


def check_stop(db, incident, others):
    """It does limited damage, and stays stopped through kills and the deploy of the fix."""
    stopped = await_consumer(db, state="stopped", in_flight=0)
    named = re.fullmatch(r'failed at message "m(\d+)": exhausted \d attempts?: a bug'
                         r'( \(its ordered_by value is ".+"\))?', stopped["problem"])
    assert int(named[1]) in incident.bad
    if incident.options["stop_after"] == 1:
        assert counts(db)[1] == 0
    elif len(incident.bad) == MESSAGES:
        assert 2 <= counts(db)[1] <= (1 + incident.options["concurrency"]) * (1 + len(others))

    # The reports of other processes lag, so they may still have been finishing calls.
    for _ in range(incident.kills):
        for other in others:
            other.stop(signal.SIGKILL)
        db.restart_worker(WAIT)
        before = counts(db)
        for other in others:
            other.start()
    release(db, incident, [])
    await_consumer(db, state="stopped", problem=stopped["problem"], in_flight=0)
    assert "consumers" in findings(db) and counts(db) == before


@pytest.mark.long_only
@pytest.mark.parametrize("seed, shares", [
    (1, False), *(pytest.param(n, False, marks=pytest.mark.long_only) for n in (0, *range(2, 21))),
    (0, True), *(pytest.param(n, True, marks=pytest.mark.long_only) for n in range(1, 7))])
@pytest.mark.sampled
def test_a_bad_release(db, seed, shares):
    """With `shares`, a handler of single messages has a batch_size."""
    incident = generate(seed, shares)
    print(incident)
    db.vhost.declare("q", **({"x_queue_type": "quorum"} if incident.is_quorum else {}))
    db.sql("CREATE TABLE effects (place bigint GENERATED ALWAYS AS IDENTITY, key int, n int)")
    with contextlib.ExitStack() as stack:
        # A stop must not depend on how often another process reads the definitions.
        arguments = ["--lease=1s"] if incident.options["ordered_by"] != "none" else ["--poll-interval=2s"]
        others = [stack.enter_context(Relay(db, db.vhost, *arguments, command="consume", PGUSER="postgres"))
                  for _ in range(incident.processes - 1 if db.is_plain else 0)]
        release(db, incident, incident.bad)
        await_consumer(db, state="consuming")
        await_clean_doctor(db)

        publish(db, range(MESSAGES))
        await_until(lambda: findings(db).keys() & {"consumers", "dead letters"}, DOCTOR_WAIT, lambda: consumer(db), 0.1)
        if incident.stops and (incident.options["stop_after"] == 1 or len(incident.bad) == MESSAGES):
            check_stop(db, incident, others)
        else:
            release(db, incident, [])
        publish(db, range(MESSAGES, MESSAGES + 20))

        await_until(lambda: follow_hints(db) or counts(db) == (MESSAGES + 20, 0), WAIT,
                    lambda: f"{counts(db)}, {consumer(db)}, {findings(db)}", 0.3)
        eventually(lambda: consumer(db)["in_flight"] == 0 and db.vhost.count("q") == 0)
        await_clean_doctor(db)

    handled = [n for (n,) in db.sql("SELECT n FROM effects ORDER BY key, place")]
    assert sorted(handled) == list(range(MESSAGES + 20))
    if incident.keeps_order:
        assert handled == sorted(handled, key=lambda n: (n % KEYS, n))
