"""The scenarios, and how one is played under a schedule and judged.

A schedule is FAULT@STEP#N, or several of those joined by "+".  It places the fault at the n-th such step after the
previous fault, so it replays although the timing varies.  "freeze@clock#N" stops acemq-relay at a reading of the clock.

A message is named by its lane and its number.  Lane u has no ordering key, and lane s is scheduled.
Messages of the lane "-" only fill a backlog: each has a key of its own, and gets no faults.
"""

import collections
import contextlib
import json
import signal
import threading

import pika
import psycopg2.errors

from checks import await_until
from sweep_faults import DIVERTING, PUBLISHES, Faults

# `excused` are violations within a stated limit.  `trace` has the steps, each with its fault if it got one.
Result = collections.namedtuple("Result", "schedule violations excused is_reached trace log")


class Run:
    """One scenario under one schedule.  A subclass says what happens, and what must come of it."""

    FIRST_STEPS = ()  # the trace begins with one of these
    STEPS = ()  # those that get faults

    def __init__(self, site, schedule):
        self.site = site
        self._schedule = schedule
        self._plan = [tuple(part.split("@")) for part in schedule.split("+") if part]
        self._freeze_at = int(self._plan.pop()[1].removeprefix("clock#")) if "@clock" in schedule else 0
        self._faults = Faults(self)
        self._lock = threading.Lock()  # of what the proxies' threads share
        self._is_armed = True
        self._trace = []
        self._seen = collections.Counter()
        self._signalled = set()  # processes that are about to end
        self._violations = []
        self._excused = []
        self._expected = set()  # in the queue
        self._unordered = set()

    def play(self):
        site = self.site
        mark = site.log_mark()
        site.begin_run()
        try:
            self._act()
        except AssertionError as stall:
            self._violations.append(str(stall))
        finally:
            site.edit_steps(None)
            self._faults.finish()
        self._judge(site.drain())
        log = site.log_since(mark)
        is_reached = not self._plan and (not self._freeze_at or "frozen at" in log)
        return Result(self._schedule, self._violations, self._excused, is_reached, self._trace, log)

    # -- in the threads of the proxies and faults -------------------------------

    def _edit(self, node, pipe, step):
        label = (step.label or "").removesuffix(self.site.suffix)
        matters = label and "-" not in label and pipe.link.who not in ("queue depths", "topology")
        fault = self._fault_at(label) if matters else None
        data = getattr(self._faults, fault)(node, pipe, step) if fault else None
        if matters:
            self._note(pipe, label, fault)
        return self._faults.forward(pipe, step, data or step.data)

    def _fault_at(self, label):
        kind = label.split(".")[0]
        with self._lock:
            if not self._is_armed or kind not in (self.STEPS if self._trace else self.FIRST_STEPS):
                return None
            self._seen[label] += 1
            point = f"{label}#{self._seen[label]}"
            if not self._plan or self._plan[0][1] != point:
                self._trace.append(point)
                return None
            fault, _ = self._plan.pop(0)
            self._seen.clear()
            self._trace.append(f"{fault}@{point}")
            return fault

    def _note(self, pipe, label, fault):
        pass

    def plans(self, fault):
        return any(planned == fault for planned, _ in self._plan)

    def signal(self, relay, number):
        self._signalled.add(relay.process)
        relay.process.send_signal(number)

    def add_followers(self):
        """Called while a step is delayed: give the relay something that could overtake it."""

    def cancel_what_was_sent(self):
        pass

    # -- in the run's own thread ------------------------------------------------

    def _restart_ended_programs(self):
        for relay in self.site.processes:
            status = relay.process.poll()
            if status is not None:
                # A program that has only just started has no handler for SIGTERM yet.
                if relay.process not in self._signalled or status not in (0, -signal.SIGTERM, -signal.SIGKILL):
                    self._violations.append(f"acemq-relay ended with status {status}")
                relay.start()

    def _is_quiet(self):
        return self._faults.are_over() and not any(relay.process in self._signalled for relay in self.site.processes)

    def _await(self, condition):
        """Wait until the faults so far are over, the outbox is empty and the condition holds."""
        def is_settled():
            self._restart_ended_programs()
            self.cancel_what_was_sent()
            return (self._is_quiet() and condition() and not self.site.db.sql("SELECT FROM acemq.outbox")
                    and self._is_quiet())

        state = "SELECT to_jsonb(c) FROM acemq.consumers c UNION ALL SELECT to_jsonb(s) FROM acemq.status s"
        await_until(is_settled, 90, lambda: f"all is done; the state is {self.site.db.sql(state)}", 0.1)

    def _finish(self, ending, condition=lambda: True):
        """The ending gets no faults.  It shows that all goes on, and its messages come behind any duplicates."""
        self._await(condition)
        with self._lock:
            self._is_armed = False
        ending()
        self._await(condition)

    def _report(self, what, ids):
        if ids:
            self._violations.append(f"{what}: {' '.join(ids)}")

    def _check_order(self, guarantee, ids):
        """A duplicate may come late."""
        for lane in "absu":
            first = [id for id in dict.fromkeys(ids) if id[0] == lane and id not in self._unordered]
            if first != sorted(first, key=lambda id: int(id[1:])):
                self._report(f"{guarantee}, out of order", first)

    def _judge(self, arrived):
        self._report("G4, lost", sorted(self._expected - set(arrived)))
        self._check_order("G5", arrived)


class Sending(Run):
    """Four lanes are sent, and more messages are added meanwhile."""

    FIRST_STEPS = ("claim", *PUBLISHES)
    STEPS = (*FIRST_STEPS, "confirm", "returned", "open", "closed", "report", "heartbeat")
    PAUSE, RESUME = "SELECT acemq.relay_pause()", "SELECT acemq.relay_resume()"
    FIRST_LANES = "abuauabuass"

    def __init__(self, site, schedule):
        super().__init__(site, schedule)
        self._adding = threading.Lock()
        self._numbers = collections.Counter()
        self._sent = set()
        self._cancelled = set()
        self._cancelled_after_late_report = set()

    def _act(self):
        self.site.reconnect(self._freeze_at)
        self.site.edit_steps(self._edit)
        self._add(self.FIRST_LANES)
        self._finish(self.add_followers)

    def _add(self, lanes):
        with self._adding:
            ids = []
            for lane in lanes:
                self._numbers[lane] += 1
                ids.append(f"{lane}{self._numbers[lane]}")
            self._expected.update(ids)
            self.site.db.sql("""
                SELECT acemq.outbox_add(current_database(), 'ok', '0', message_id => id || %s,
                                        ordering_key => CASE WHEN id ^@ '-' THEN id ELSE nullif(left(id, 1), 'u') END,
                                        not_before => CASE WHEN id ~ 's' THEN now() + '300 ms' END)
                FROM unnest(%s) id""", (self.site.suffix, ids))

    def add_followers(self):
        self._add("au")

    def _note(self, pipe, label, fault):
        kind, _, message = label.partition(".")
        if kind in PUBLISHES:
            if not self._sent and not fault:
                self._faults.hold(pipe, lambda: self._add("aub"))
            if fault not in DIVERTING:
                self._sent.add(message)
            elif fault != "close" and message[0] == "u":
                self._unordered.add(message)  # without a key, those in flight may overtake one that fails
        elif label == "report.answer" and not fault and any("@" in point for point in self._trace):
            self._faults.hold(pipe, self.cancel_what_was_sent)

    def cancel_what_was_sent(self):
        """Lane u is spared, because the lock of a cancel lets later messages without a key pass."""
        self.cancel([id for id in list(self._sent) if id[0] != "u"])

    def cancel(self, ids):
        """The timeout keeps the run going while a fault holds a lock."""
        with contextlib.suppress(psycopg2.errors.LockNotAvailable):
            rows = self.site.db.sql(
                "SET LOCAL lock_timeout = '100 ms';"
                "SELECT id FROM unnest(ARRAY(SELECT message_id FROM acemq.outbox WHERE message_id = ANY (%s))) id"
                " WHERE acemq.outbox_cancel(id)", ([id + self.site.suffix for id in ids],))
            cancelled = self.site.own(id for id, in rows)
            self._cancelled.update(cancelled)
            if "report" in self._faults.arrived_late:
                self._cancelled_after_late_report.update(cancelled)

    def _judge(self, arrived):
        self._report("G1, never added", sorted(set(arrived) - self._expected))
        # As docs/outbox/scheduling.md says, a report that arrives after its repeat can end a newer lease.
        excused = self._cancelled_after_late_report & set(arrived)
        self._excused += [f"G17, cancelled after a late report: {id}" for id in sorted(excused)]
        self._report("G17, cancelled but arrived", sorted(self._cancelled & set(arrived) - excused))
        self._expected -= self._cancelled
        super()._judge(arrived)


class SendingBacklog(Sending):
    """The lanes lie amid so many others that the claims of acemq-relay take the front of the outbox."""

    # Lane p has only the message that probes the exchange, because that step is to get faults too.
    FIRST_LANES = "p" + "-" * 60 + ("-" * 24).join(["aabu", "aa", "aabu", "aa", "aab", "aas"]) + "-" * 100

    def _judge(self, arrived):
        early = self.site.db.value("SELECT ARRAY(SELECT id FROM early_claims)")
        self._report("G6, claimed during its back-off", self.site.own(early))
        super()._judge(arrived)


class Consuming(Run):
    """A consumer gets two keys, with a duplicate, a retry and a dead letter.  Its handler adds a message for each."""

    FIRST_STEPS = ("subscribe",)
    STEPS = (*FIRST_STEPS, "deliver", "ack", "begin", "each", "examine", "copy", "held_read", "held_write", "flush",
             "version", "heartbeat")
    PAUSE, RESUME = "SELECT acemq.consumer_pause('c')", "SELECT acemq.consumer_resume('c')"
    OPTIONS = {"concurrency": 2, "prefetch": 5, "max_attempts": 2, "retry_delay": "100 ms", "dead_letters": "table"}

    def _act(self):
        site = self.site
        is_defined = site.db.sql("SELECT FROM acemq.consumer")
        if is_defined:
            site.db.sql(self.PAUSE)
        await_until(lambda: self._declare().consumer_count == 0, 60, "the consumer has paused", 0.1)
        self._publish("a1 b1 a2 b2 a3 a1")
        site.edit_steps(self._edit)
        if is_defined:
            site.db.sql(self.RESUME)
        else:
            site.db.sql("SELECT acemq.consumer_define('c', %s, 'handle', %s)",
                        (f"{site.name}.in", json.dumps({**self.OPTIONS, **site.scenario.options})))
        self._finish(lambda: self._publish("a4 b3"), lambda: self._expected <= {*self._effects(), *self._dead()})

    def _declare(self):
        arguments = {"x-queue-type": self.site.scenario.queue_type}
        return self.site.channel.queue_declare(f"{self.site.name}.in", durable=True, arguments=arguments).method

    def _publish(self, ids):
        for id in ids.split():
            self._expected.add(id)
            self.site.channel.basic_publish("", f"{self.site.name}.in", b"0", pika.BasicProperties(
                "application/json", message_id=id + self.site.suffix, correlation_id=id[0]))

    def _effects(self):
        return self.site.own(self.site.db.value("SELECT ARRAY(SELECT id FROM effects ORDER BY place)"))

    def _dead(self):
        return self.site.own(self.site.db.value("SELECT ARRAY(SELECT message_id FROM acemq.dead_letters)"))

    def _judge(self, arrived):
        effects, dead = self._effects(), self._dead()
        self._expected.remove("b2")
        if self.site.scenario.options["ordered_by"] == "none":
            self._unordered = self._expected
        if sorted(effects) != sorted(self._expected):
            self._report("G11, the effects", effects or ["none"])
        if dead != ["b2"]:
            self._report("G12, the dead letters", dead or ["none"])
        self._check_order("G13", effects)
        self._report("G1, rolled back but sent", sorted(set(arrived) - self._expected))
        super()._judge(arrived)


# `relays` counts the processes of acemq-relay, and `window` is max_in_flight.
Scenario = collections.namedtuple("Scenario", "name run relays window queue_type options", defaults=(None, None))

SCENARIOS = {scenario.name: scenario for scenario in [
    Scenario("send", Sending, relays=1, window=16),
    Scenario("send-narrow", Sending, relays=2, window=6),
    Scenario("send-backlog", SendingBacklog, relays=2, window=40),
    Scenario("consume", Consuming, 1, 16, "classic", {"on_error": "dead_letter", "ordered_by": "correlation_id"}),
    Scenario("consume-batches", Consuming, 1, 16, "quorum", {"on_error": "dead_letter",
                                                             "ordered_by": "correlation_id", "batch_size": 3}),
    Scenario("consume-unordered", Consuming, 2, 16, "classic", {"ordered_by": "none"}),
]}
