"""Every kind of message flow in one database, and what must hold for all of them when they meet an obstacle.

The flows are a single-message, a batch, an ordered and a saga consumer, and the relay's messages for the queue "sent".
Two more, the consumer "bystander" and the messages for the queue "sent_too", share no table or queue with those.
"""

import contextlib
import dataclasses
import json
import re
import time
from collections.abc import Callable

from checks import await_empty_outbox, await_until, timing_sensitive
from consuming import WAIT, call, publish_all, role
from receiving import set_for_database

QUEUES = ("single", "batch", "ordered", "bystander")
HANDLERS = frozenset({"single", "batch", "ordered", "saga"})
CONSUMERS = HANDLERS | {"bystander"}
LANES = frozenset({"sent", "sent_too"})
KEYS = 7
RELAY_CHECKS = ("sending", "broker", "confirms", "held lanes", "access to the outbox", "locks")

TIMEOUT = 2
STEADY = 3  # seconds for which a report must last
REPORT_WITHIN = TIMEOUT + 10 + 6  # seconds; the last term is for starting, and for polling a busy server

SCHEMA = """
    CREATE TABLE work (flow text, n int, position serial);
    CREATE TABLE totals (flow text PRIMARY KEY, count int);
    CREATE TABLE bystanders (n int);
    CREATE SEQUENCE spinning MINVALUE 0;
    INSERT INTO totals SELECT unnest('{single, batch, ordered, saga}'::text[]), 0;
    GRANT ALL ON work, work_position_seq, totals, bystanders, spinning TO PUBLIC;

    CREATE FUNCTION work(name text, payloads jsonb[]) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        WHILE (SELECT last_value FROM spinning) = 1 LOOP
            BEGIN
                PERFORM pg_sleep(0.2);
            EXCEPTION WHEN query_canceled THEN
            END;
        END LOOP;
        UPDATE totals SET count = count + cardinality(payloads) WHERE flow = name;
        INSERT INTO work SELECT name, (payload ->> 'n')::int FROM unnest(payloads) payload;
    END $$;
    CREATE FUNCTION single(p jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM work('single', ARRAY[p]); END $$;
    CREATE FUNCTION batch(p jsonb[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM work('batch', p); END $$;
    CREATE FUNCTION ordered(p jsonb) RETURNS void LANGUAGE plpgsql
    AS $$ BEGIN PERFORM work('ordered', ARRAY[p]); END $$;
    CREATE FUNCTION saga(p jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM work('saga', ARRAY[p]); END $$;
    CREATE FUNCTION bystander(p jsonb) RETURNS void LANGUAGE plpgsql
    AS $$ BEGIN INSERT INTO bystanders VALUES ((p ->> 'n')::int); END $$;
"""


@dataclasses.dataclass(frozen=True)
class Obstacle:
    """A flow that is in neither `stops` nor `spares` may go on or be reported."""

    name: str
    arise: Callable  # a context manager of the Flows; it may yield a pattern that the reports must contain
    stops: frozenset
    spares: frozenset
    preloaded: bool = False  # the messages wait before it arises, and acemq starts while it is there


class Flows:
    def __init__(self, db, run_as, long_run):
        self.db, self.run_as, self.broker = db, run_as, db.vhost.broker
        self.user = f"user_{db.vhost.name}"
        self.names = (CONSUMERS | LANES) - ({"saga"} if db.is_plain else set())
        # Above the prefetch of all subscriptions, and above the relay's batch and window.
        self.sizes = {} if long_run else {"prefetch": 20}
        self.volume = {**dict.fromkeys(CONSUMERS, 2100 if long_run else 130), **dict.fromkeys(LANES, 1100)}

    def permit(self, configure=".*", write=".*", read=".*"):
        self.broker.eval(f'U = <<"{self.user}">>, rabbit_auth_backend_internal:set_permissions(U, '
                         f'<<"{self.db.vhost.name}">>, <<"{configure}">>, <<"{write}">>, <<"{read}">>, U)')

    def define(self):
        """acemq logs in as a user of its own, whose limits do not concern the test's client."""
        db = self.db
        self.broker.eval(f'U = <<"{self.user}">>, '
                         f'rabbit_auth_backend_internal:add_user(U, <<"{self.broker.password}">>, U)')
        self.permit()
        set_for_database(db, "acemq.max_handlers", 12)
        set_for_database(db, "acemq.url", db.vhost.url(self.user, self.broker.password if db.is_plain else None))
        db.close()  # the doctor compares the URL with that of its session
        db.sql(SCHEMA)
        for queue in (*QUEUES, *LANES):
            db.vhost.declare(queue)
        common = {"run_as": self.run_as, "timeout": f"{TIMEOUT} s", "max_attempts": 3, **self.sizes}
        options = {"batch": {"concurrency": 2, **({"batch_size": 10} if self.sizes else {})},
                   "ordered": {"concurrency": 2, "ordered_by": "payload:key"}}
        for queue in QUEUES:
            call(db, "consumer_define", queue, queue, f"public.{queue}", json.dumps(common | options.get(queue, {})))
        if "saga" in self.names:
            step = {"name": "only", "action": "saga", "timeout": f"{TIMEOUT} s", "attempts": 3}
            call(db, "saga_define", "saga", json.dumps([step]), run_as=self.run_as)
            call(db, "consumer_alter", "saga:saga", timeout=f"{TIMEOUT} s")
        self.await_health()

    # -- messages -----------------------------------------------------------

    def feed_consumers(self):
        for queue in QUEUES:
            publish_all(self.db, [({"n": n, "key": n % KEYS}, {"message_id": str(n)})
                                  for n in range(self.volume[queue])], queue)
        if "saga" in self.names:
            self.db.sql("SELECT acemq.saga_start('saga', jsonb_build_object('n', n)) FROM generate_series(0, %s) n",
                        (self.volume["saga"] - 1,))

    def feed_lanes(self):
        """The first half of each has one ordering key, and the second half none."""
        for lane in sorted(LANES):
            self.db.sql("""SELECT count(acemq.outbox_add('', %(lane)s, to_jsonb(n),
                                                         ordering_key => CASE WHEN n < %(count)s / 2 THEN %(lane)s END))
                           FROM generate_series(0, %(count)s - 1) n""", {"lane": lane, "count": self.volume[lane]})

    def preload(self):
        """Leave all messages waiting in their queues and in the outbox, with the database paused."""
        db = self.db
        db.sql("SELECT acemq.consumer_pause(name) FROM acemq.consumers")
        await_until(lambda: db.value("SELECT bool_and(state = 'paused') FROM acemq.consumers"), WAIT)
        self.feed_consumers()
        await_empty_outbox(db)
        db.sql("SELECT acemq.relay_pause()")
        db.await_state("paused", timeout=WAIT)
        db.restart_worker(WAIT)
        if db.is_plain:
            # The wait for the killed process's lease is not the obstacle, and must not count towards REPORT_WITHIN.
            db.sql("UPDATE acemq.consumer_lease SET until = clock_timestamp()")
        self.feed_lanes()
        db.sql("SELECT acemq.consumer_resume(name) FROM acemq.consumers")

    def unfinished(self):
        done = dict(self.db.sql("TABLE totals UNION ALL SELECT 'bystander', count(*) FROM bystanders"))
        waiting = {key for (key,) in self.db.sql("SELECT DISTINCT routing_key FROM acemq.outbox")}
        return {name for name in self.names if (name in waiting if name in LANES else done[name] < self.volume[name])}

    # -- reports ------------------------------------------------------------

    def complaints(self):
        return dict(self.db.sql('SELECT "check", detail FROM acemq.doctor() WHERE NOT ok'))

    def reports(self):
        """What is said about each flow: by the doctor, and for a consumer also by its own row."""
        complaints = self.complaints()
        problems = dict(self.db.sql("SELECT split_part(name, ':', 1), problem FROM acemq.consumers"))
        of_sagas = "; ".join(detail for check, detail in complaints.items() if "saga" in check)
        of_relay = "; ".join(detail for check, detail in complaints.items() if check in RELAY_CHECKS)
        found = {name: problems.get(name) if "consumers" in complaints else None for name in CONSUMERS}
        # A run that has not been sent to the saga's queue is the relay's affair.
        if "saga" in self.names and not found["saga"]:
            unsent = self.db.sql("SELECT FROM acemq.outbox WHERE routing_key ~ 'saga' LIMIT 1")
            found["saga"] = of_sagas or (unsent and of_relay)
        return found | dict.fromkeys(LANES, of_relay)

    def await_reports(self, obstacle, cause):
        """Wait until each unfinished flow that the obstacle may stop is reported, and stays so; since when it is."""
        stopped, missing_at = obstacle.stops & self.names, time.monotonic()

        def reported_for_a_while():
            nonlocal missing_at
            unfinished, reports = self.unfinished(), self.reports()
            assert stopped <= unfinished, "the obstacle is none"
            for name in unfinished - obstacle.spares:
                report = reports[name]
                if not report or "paused" in report or (name in stopped and not re.search(cause or "", report)):
                    missing_at = time.monotonic()
            return time.monotonic() - missing_at > STEADY

        await_until(reported_for_a_while, WAIT, self.describe, interval=0.3)
        return missing_at

    def await_health(self):
        await_until(lambda: not self.complaints()
                    and self.db.value("SELECT bool_and(state = 'consuming' AND problem IS NULL) FROM acemq.consumers"),
                    WAIT, self.describe, interval=0.3)

    def describe(self):
        return (f"unfinished: {self.unfinished()}; doctor: {self.complaints()}; status: {self.db.status()}; consumers: "
                f"{self.db.sql('SELECT name, state, problem, in_flight, last_error FROM acemq.consumers')}")

    def assert_all_arrived(self):
        db = self.db
        rows = db.sql("SELECT flow, n FROM work ORDER BY position") + db.sql("SELECT 'bystander', n FROM bystanders")
        for name in self.names & CONSUMERS:
            assert sorted(n for flow, n in rows if flow == name) == list(range(self.volume[name])), name
        for key in range(KEYS):
            numbers = [n for flow, n in rows if flow == "ordered" and n % KEYS == key]
            assert numbers == sorted(numbers)
        for lane in LANES:
            numbers = list(dict.fromkeys(int(message.body) for message in db.vhost.drain(lane)))
            assert sorted(numbers) == list(range(self.volume[lane])), lane
            keyed = [n for n in numbers if n < self.volume[lane] // 2]
            assert keyed == sorted(keyed), lane


def try_obstacle(db, obstacle, long_run):
    """The other flows go on, each that stops is reported in time, and afterwards all is well."""
    with role(db, "consumer") as run_as, contextlib.ExitStack() as cleanup:
        flows = Flows(db, run_as, long_run)
        cleanup.callback(flows.broker.eval, f'U = <<"{flows.user}">>, rabbit_auth_backend_internal:delete_user(U, U)')
        flows.define()
        if obstacle.preloaded:
            flows.preload()
        with obstacle.arise(flows) as cause:
            if obstacle.preloaded:
                db.sql("SELECT acemq.relay_resume()")
            else:
                flows.feed_consumers()
            began = time.monotonic()
            if not obstacle.preloaded:
                flows.feed_lanes()
            took = flows.await_reports(obstacle, cause) - began
            await_until(lambda: not flows.unfinished() & obstacle.spares, WAIT, flows.describe, interval=0.3)
            assert not any(flows.reports()[name] for name in obstacle.spares & CONSUMERS), flows.describe()
            print(f"reported after {took:.1f} s: {flows.describe()}")
        await_until(lambda: not flows.unfinished(), WAIT, flows.describe, interval=0.3)
        flows.await_health()
        flows.assert_all_arrived()
        timing_sensitive(took, REPORT_WITHIN)
