"""G11 and G13 through generated sequences of stop, resume, skip, pause, deploy, rollback and orderly restart.

The consumer is ordered and stops at an error.  Its idempotency keys are deleted before each resume, as a long stop
would let them expire, or it has none.  So a lost acknowledgement shows as a second effect.
"""

import collections
import json
import random

import pytest

from consuming import await_consumer, call, consumer, publish_all
from receiving import eventually

pytestmark = pytest.mark.both_installs

COUNT = 1500

SCHEMA = """
    CREATE TABLE entries (place bigserial, n int);
    CREATE TABLE bad (n int PRIMARY KEY);
    CREATE FUNCTION single(entry jsonb) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        ASSERT NOT EXISTS (SELECT FROM bad WHERE n = (entry ->> 'n')::int), 'a bug';
        INSERT INTO entries (n) VALUES ((entry ->> 'n')::int);
    END $$;
    CREATE FUNCTION batch(entries jsonb[]) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        PERFORM single(entry) FROM unnest(entries) entry;
        PERFORM pg_sleep(0.002 * cardinality(entries));
    END $$"""

Release = collections.namedtuple("Release", "name queue handler concurrency prefetch batch_size")


class Ledger:
    """A backlog with some bad entries, its consumer, and what an operator can do to them."""

    def __init__(self, db, seed, stops):
        self.db, self.rng = db, random.Random(seed)
        self.queue_type = "classic" if seed % 4 == 3 else "quorum"
        self.idempotency_key = "none" if seed % 3 == 2 else "id"
        accounts = self.rng.choice([5, 40, 400])
        self.account = [n // 25 % accounts if seed % 2 == 0 else self.rng.randrange(accounts) for n in range(COUNT)]
        self.bad = {10, *self.rng.sample(range(COUNT), stops - 1)}
        self.skipped = []
        self.releases = [self.new_release()._replace(queue="q", handler="single")]

        db.sql(SCHEMA)
        db.sql("INSERT INTO bad SELECT unnest(%s)", (list(self.bad),))
        db.sql("SELECT acemq.declare_queue('q', %s)", (self.queue_type,))
        call(db, "topology_wait", "1 min")
        publish_all(db, [({"n": n, "account": self.account[n]}, {"message_id": str(n)}) for n in range(COUNT)])
        self.releases.append(Release("ledger", "q", "batch", 4, None, None))
        self.apply()

    @property
    def name(self):
        return self.releases[-1].name

    def new_release(self):
        return Release(*map(self.rng.choice, (["ledger", "ledger", "books"], ["q", "q", "q", "renamed"],
                                              ["single", "batch"], [1, 2, 4], [None, None, 20, 300], [None, 50])))

    def apply(self):
        release = self.releases[-1]
        print(release)
        options = {"ordered_by": "payload:account", "on_error": "stop", "dead_letters": "table",
                   "idempotency_scope": "ledger", "idempotency_key": self.idempotency_key,
                   "concurrency": release.concurrency, "prefetch": release.prefetch, "batch_size": release.batch_size}
        self.db.sql("""SELECT acemq.deploy_begin('bank');
                       SELECT acemq.declare_queue(%(queue)s, %(type)s);
                       SELECT acemq.consumer_define(%(name)s, %(queue)s, %(handler)s, %(options)s);
                       SELECT acemq.deploy_end()""",
                    {**release._asdict(), "type": self.queue_type, "options": json.dumps(options)})

    def await_stop(self):
        """The entry at which it has stopped.  It may keep messages that have returned three times."""
        problem = eventually(lambda: self.db.value("SELECT stopped ->> 'problem' FROM acemq.consumer"), self.describe)
        self.await_rest()
        return int(problem.split('"')[1])

    def await_rest(self):
        eventually(lambda: not self.db.sql(
            "SELECT FROM pg_stat_activity WHERE datname = current_database() AND xact_start IS NOT NULL"
            " AND 'acemq handler' IN (backend_type, application_name)"))

    def describe(self):
        return str(consumer(self.db, self.name))

    def go_on(self, function="consumer_resume"):
        self.db.sql("DELETE FROM acemq.idempotency")
        call(self.db, function, self.name)

    # ---- at any time ----

    def deploy(self):
        self.releases.append(self.new_release())
        self.apply()

    def roll_back(self):
        self.releases.append(self.releases[-2])
        self.apply()

    def restart(self):
        self.db.configure()

    def pause(self):
        call(self.db, "consumer_pause", self.name)
        self.await_rest()
        self.go_on()

    def resume_in_vain(self):
        self.go_on()

    # ---- to get past an entry ----

    def fix(self, n):
        self.db.sql("DELETE FROM bad WHERE n = %s", (n,))
        self.go_on()

    def skip(self, n):
        self.skipped.append(n)
        self.go_on("consumer_skip")

    def do_one_of(self, actions, *arguments):
        action = self.rng.choice(actions)
        print(action.__name__, *arguments)
        action(*arguments)

    def assert_once_and_in_order(self):
        wanted = [n for n in range(COUNT) if n not in self.skipped]
        eventually(lambda: self.db.value("SELECT count(DISTINCT n) FROM entries") == len(wanted), self.describe)
        eventually(lambda: self.db.value("SELECT count(*) FROM acemq.dead_letters") >= len(self.skipped))
        await_consumer(self.db, self.name, in_flight=0)
        handled = self.db.value("SELECT array_agg(n ORDER BY place) FROM entries")
        assert len(handled) - len(wanted) == 0, "entries took effect twice"
        assert sorted(handled, key=self.account.__getitem__) == sorted(wanted, key=self.account.__getitem__)
        assert self.db.sql("SELECT message_id::int FROM acemq.dead_letters ORDER BY 1") == [
            (n,) for n in sorted(self.skipped)]


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long_only) for seed in range(1, 12))])
@pytest.mark.sampled
def test_each_entry_takes_effect_once_and_in_order(db, seed):
    ledger = Ledger(db, seed, stops=5 if seed else 3)
    events = [ledger.deploy, ledger.roll_back, ledger.roll_back, ledger.restart, ledger.pause, ledger.resume_in_vain]
    while ledger.bad:
        for _ in range(ledger.rng.randint(1, 2)):
            ledger.await_stop()
            ledger.do_one_of(events)
        n = ledger.await_stop()
        ledger.bad.remove(n)
        handled = db.value("SELECT count(*) FROM entries")
        ledger.do_one_of([ledger.fix, ledger.skip], n)

        if ledger.bad and ledger.rng.random() < 0.5:
            eventually(lambda handled=handled: db.value(
                "SELECT stopped IS NOT NULL OR (SELECT count(*) FROM entries) > %s FROM acemq.consumer", (handled,)))
            ledger.do_one_of(events)
    ledger.assert_once_and_in_order()
