"""Sessions that add, schedule and cancel at random in shared lanes, and the rules that the queue must then obey.

A seed fixes what each session does, but not how they interleave.  So the rules order two messages only by times
that the sessions have observed.
"""

import collections
import concurrent.futures
import dataclasses
import itertools
import random
import time

import psycopg2.errors

from checks import await_empty_outbox, await_until
from cluster import fetch

SESSIONS = 4
TRANSACTIONS = 8
LONGEST_HOLD = 60  # seconds; a back-off beyond retry_delay_max counts as over

# With `per_key`, a bulk add begins a new lane after so many messages, so the relay falls behind while no lane is busy.
Profile = collections.namedtuple("Profile", "share_scheduled bulk_sizes per_key interruption")
PROFILES = {
    "unscheduled": Profile(0, (3, 40, 90), None, "pauses"),
    "calm": Profile(0.4, (2,), None, None),
    "busy_lanes": Profile(0.4, (3, 40, 150), None, "pauses"),
    "many_lanes": Profile(0.4, (5, 30, 700), 1, None),
    "outage": Profile(0.4, (2, 10, 60), None, "outage"),
    "backlog": Profile(0.05, (30, 600, 900), 3, "takeover"),
}

ADD_EACH = """
    SELECT count(acemq.outbox_add('', 'q', '0', message_id => id, ordering_key => key, not_before => {due}))
    FROM unnest(%s, %s::text[]) AS m (id, key)"""
ADD_MANY = """
    SELECT acemq.outbox_add_many('', 'q', array_fill('0'::jsonb, ARRAY[{count}]), message_ids => %s,
                                 ordering_keys => %s::text[], not_before => {due})"""
END_HOLDS = """
    UPDATE acemq.outbox SET next_attempt_at = CASE WHEN next_attempt_at IS NOT NULL THEN now() END,
                            leased_until = CASE WHEN leased_by = 'dead' THEN now() ELSE leased_until END
    WHERE message_id = ANY (%s::text[]) AND caller_id"""


@dataclasses.dataclass
class Message:
    id: str
    key: str | None
    transaction: str
    kind: str  # ordinary, timer, overdue, or unsure if its time came during the call
    due: float
    ready_after: float  # it was both added and due at some moment between these two
    ready_before: float
    number: int
    committed_at: float | None = None
    held_until: float = 0  # by a back-off or a lease
    was_locked: bool = False
    cancelled: bool = False


def must_precede(first, second):
    """G5, and the limits that the manual states for locked rows."""
    if first.key is None and first.was_locked:
        return False
    if first.kind != "ordinary":
        if first.kind == "overdue" or second.kind != "timer" or first.was_locked or second.was_locked:
            return False
    if first.transaction == second.transaction:
        return (first.ready_before < second.ready_after
                or first.number < second.number and first.due <= second.ready_after)
    return max(first.ready_before, first.committed_at) < second.ready_after


class Session:
    def __init__(self, history, number, connection):
        self.history, self.connection = history, connection
        self.name = f"{history.name}.{number}"
        self.random = random.Random(self.name)

    def sql(self, statement, *parameters):
        return fetch(self.connection, statement, parameters or None)

    def dawdle(self):
        time.sleep(self.random.choice((0, 0, 0, 0.002, 0.01, 0.03, 0.1)))

    def choose_time(self, now):
        """The kind of message, its due time if that is ahead, and the argument not_before."""
        if self.random.random() >= self.history.profile.share_scheduled:
            return "ordinary", 0, "NULL"
        due = round(now + self.random.choice((0.01, 0.05, 0.2, 0.5)), 5)
        return self.random.choices([
            ("timer", due, f"to_timestamp({due})"),
            ("ordinary", 0, "now()"),
            ("ordinary" if self.history.db.is_plain else "overdue", 0,
             f"now() - interval '{self.random.randint(1, 60)} s'")], (6, 2, 1))[0]

    def add(self, transaction, count):
        history = self.history
        numbers = [next(history.numbers) for _ in range(count)]
        ids = [f"{history.name}-{number}" for number in numbers]
        if history.profile.per_key and count > 1:
            keys = [ids[n // history.profile.per_key] for n in range(count)]
        else:
            keys = self.random.choices(history.keys, k=count)
        began = time.time()
        kind, due, argument = self.choose_time(began)
        self.sql(self.random.choice((ADD_EACH, ADD_MANY)).format(due=argument, count=count), ids, keys)
        ended = time.time()
        if kind == "timer" and due <= ended:
            kind = "unsure"
        added = [Message(id, key, transaction, kind, due, max(began, due), max(ended, due), number)
                 for id, key, number in zip(ids, keys, numbers)]
        history.messages.extend(added)
        return added

    def cancel(self):
        recent = self.history.messages[-self.random.choice((3, 20, 200)):]
        message = recent[int(self.random.random() * len(recent))]  # one draw, however many there are
        message.was_locked = True
        self.sql("SAVEPOINT cancel; SET lock_timeout = '30ms'")  # two sessions could wait for each other
        try:
            [(done,)] = self.sql("SELECT acemq.outbox_cancel(%s)", message.id)
        except (psycopg2.errors.LockNotAvailable, psycopg2.errors.QueryCanceled):
            done = False
            self.sql("ROLLBACK TO cancel")
        self.sql("RESET lock_timeout; RELEASE cancel")
        return [message] if done else []

    def run_steps(self, transaction, count):
        """Returns the messages that the steps have added, and those that they have cancelled."""
        added, cancelled = [], []
        for step in self.random.choices(("one", "bulk", "cancel", "savepoint"), (6, 1, 3, 2), k=count):
            self.dawdle()
            if step == "cancel":
                cancelled += self.cancel()
            elif step == "savepoint":
                self.sql("SAVEPOINT inner_steps")
                inner_added, inner_cancelled = self.run_steps(transaction, count // 3)
                if self.random.random() < 0.5:
                    self.sql("ROLLBACK TO inner_steps")
                else:
                    added += inner_added
                    cancelled += inner_cancelled
                self.sql("RELEASE inner_steps")
            else:
                sizes = self.history.profile.bulk_sizes if step == "bulk" else [1]
                added += self.add(transaction, self.random.choice(sizes))
        return added, cancelled

    def run_transaction(self, name):
        self.sql("BEGIN; SET LOCAL synchronous_commit = %s", self.random.choice(("on", "off")))
        first = self.add(name, 1)
        added, cancelled = self.run_steps(name, self.random.randint(0, 7))
        self.dawdle()
        end = "COMMIT" if self.random.random() < 0.85 else "ROLLBACK"
        if self.random.random() < 0.25:
            self.sql("PREPARE TRANSACTION %s", name)
            self.dawdle()
            self.sql(f"{end} PREPARED %s", name)
        else:
            self.sql(end)
        if end == "COMMIT":
            for message in first + added:
                message.committed_at = time.time()
            for message in cancelled:
                message.cancelled = True

    def run(self):
        for number in range(TRANSACTIONS):
            self.run_transaction(f"{self.name}.{number}")
            self.dawdle()


class History:
    """One run on a `site` that has the empty queue q."""

    def __init__(self, db, profile, seed):
        self.db, self.profile, self.name = db, PROFILES[profile], f"{profile}{seed}"
        self.random = random.Random(self.name)
        self.keys = [None, *"abcdefgh"[:self.random.choice((1, 3, 8))]]
        self.messages = []
        self.numbers = itertools.count()

    def leave_failures_and_leases(self):
        """As a relay does that has died.  Each is on the first message of a lane from a bulk add.

        Half of them end by themselves.  On a busy machine they do so before the relay gets there, so the others
        outlast the backlog.  Returns the messages that have those.
        """
        heads = {message.key: message for message in reversed(self.messages)}
        heads = [head for head in heads.values() if head.key not in self.keys and head.kind == "ordinary"]
        held = self.random.sample(heads, len(heads) // 50)
        lasting = held[::2]
        for head in held:
            head.held_until = time.time() + (LONGEST_HOLD if head in lasting else self.random.uniform(1, 2.5))
            change = self.random.choice(("attempts = 1, next_attempt_at", "leased_by = 'dead', leased_until"))
            self.db.sql(f"UPDATE acemq.outbox SET {change} = to_timestamp(%s) WHERE message_id = %s AND caller_id",
                        (head.held_until, head.id))
        return lasting

    def release_after_the_backlog(self, heads):
        keys = [head.key for head in heads]
        other_lanes = f"acemq.outbox_pending WHERE (ordering_key = ANY (ARRAY{keys}::text[])) IS NOT TRUE"
        await_empty_outbox(self.db, 90, rows=other_lanes)
        now = time.time()
        for head in heads:
            head.held_until = min(head.held_until, now)
        self.db.sql(END_HOLDS, ([head.id for head in heads],))

    def interrupt_relay(self):
        if self.profile.interruption == "pauses":
            for function in ["relay_pause", "relay_resume"] * self.random.randint(0, 2):
                time.sleep(self.random.uniform(0, 0.5))
                self.db.sql(f"SELECT acemq.{function}()")
        elif self.profile.interruption == "outage":
            time.sleep(self.random.choice((0, 0.3)))
            self.db.proxy.shut()
            self.db.proxy.end_links()
            time.sleep(self.random.uniform(0.2, 1.5))
            self.db.proxy.open()

    def play(self, connections):
        """Returns when each id first arrived, in the order of the queue."""
        db = self.db
        with db.vhost.collect("q") as collector, concurrent.futures.ThreadPoolExecutor(SESSIONS) as threads:
            is_takeover = self.profile.interruption == "takeover"
            if is_takeover:
                db.sql("SELECT acemq.relay_pause()")
                db.await_state("paused", timeout=60)
            runs = [threads.submit(Session(self, *numbered).run) for numbered in enumerate(connections)]
            self.interrupt_relay()
            for run in runs:
                run.result()
            if is_takeover:
                held = self.leave_failures_and_leases()
                db.sql("SELECT acemq.relay_resume()")
                self.release_after_the_backlog(held)
            waiting = "SELECT * FROM acemq.outbox_pending LIMIT 3"
            await_empty_outbox(db, 90, lambda: (self.name, db.sql(waiting), db.status()), rows="acemq.outbox_pending")
            last = db.value("SELECT acemq.outbox_add('', 'q', '0')")
            await_until(lambda: last in collector.ids, 60, "the last message has arrived")
        arrivals = {}
        for message in collector.messages:
            arrivals.setdefault(message.properties.message_id, message.wall_time)
        return arrivals

    def violations(self, arrivals):
        for message in self.messages:
            if (message.id in arrivals) != (message.committed_at is not None and not message.cancelled):
                yield f"{'arrived' if message.id in arrivals else 'lost'}: {message}"
            if message.id in arrivals and arrivals[message.id] < max(message.due, message.held_until):
                yield f"early: {message}"
        committed = {message.id: message for message in self.messages if message.committed_at}
        lanes = collections.defaultdict(list)
        for message in filter(None, map(committed.get, arrivals)):
            yield from (f"{other} passed {message}" for other in lanes[message.key] if must_precede(message, other))
            lanes[message.key].append(message)
