"""A model of the idempotency store and the schema registry, and sessions that are checked against it.

One thread takes turns between the sessions, so a seed decides the whole history.  No call is made that would wait for
another session: test_claim_race.py and test_schema_registry.py have the real races.  A lease or retention is either an
hour, or a millisecond that has passed before the next step.
"""

import collections
import dataclasses
import random

import psycopg2

from checks import await_until
from cluster import fetch

KEYS = ["a", "A", "a ", "é", "e"]
OWNERS = ["ann", "bob"]
REQUESTS = ["", "pay é"]
SUBJECTS = ["orders", "parcels"]
SESSIONS = 3
CONFLICT = "40001"

# The step tells two writes with the same content apart.  A confirmed key has no owner.
Key = collections.namedtuple("Key", "owner in_force step request")
# What idempotency_begin has added to a key.  It has an owner until that owner finishes.
Request = collections.namedtuple("Request", "text owner result")
Schema = collections.namedtuple("Schema", "id subject version definition")
SCHEMA_COLUMNS = "id, subject, schema_version, definition"


class WrongAnswer(AssertionError):
    """The database and the model disagree."""


class Aborted(Exception):
    """A call has failed as the model allows, which ends its transaction."""


@dataclasses.dataclass(frozen=True)
class State:
    """The contents of the stores, or a transaction's changes to them.  A deleted key is None."""

    keys: dict = dataclasses.field(default_factory=dict)
    schemas: tuple = ()
    messages: tuple = ()
    unfinished: dict = dataclasses.field(default_factory=dict)  # a key's request, once for each such attempt

    def __add__(self, changes):
        return State(self.keys | changes.keys, self.schemas + changes.schemas, self.messages + changes.messages,
                     self.unfinished | changes.unfinished)


def answer_to_claim(row):
    if row is None or not row.in_force:
        return "claimed"
    return "in_progress" if row.owner else "duplicate"


def latest_version(schemas):
    return max((schema.version for schema in schemas), default=0)


class Session:
    def __init__(self, model, number):
        self.model, self.number, self.rng = model, number, model.rng
        self.connection = self.connect()
        self.snapshot, self.changes, self.savepoints = None, State(), []

    def connect(self):
        return self.model.db.connect(autocommit=True, options="-c lock_timeout=20s -c synchronous_commit=off")

    # What the session should see.

    @property
    def latest(self):
        return self.model.committed + self.changes

    @property
    def visible(self):
        """The plain install cannot look past the transaction's snapshot."""
        is_bound = self.model.db.is_plain and self.model.level != "READ COMMITTED"
        return self.snapshot + self.changes if is_bound else self.latest

    def unfinished(self, key, state=None):
        return (state or self.visible).unfinished.get(key, ())

    def is_stale(self, key):
        return (self.model.level != "READ COMMITTED" and key not in self.changes.keys
                and (self.snapshot.keys.get(key) != self.model.committed.keys.get(key)
                     or self.model.db.is_plain and self.unfinished(key) != self.unfinished(key, self.latest)))

    def uncommitted_elsewhere(self):
        return sum((other.changes for other in self.model.sessions if other is not self), State())

    def expect(self, query, arguments, answers, may_conflict=False):
        """Run the query and return its answer, which is a value, a row or a SQLSTATE."""
        failed = False
        try:
            row = (fetch(self.connection, query, arguments) or [(None,)])[0]
            answer = row[0] if len(row) == 1 else row
        except psycopg2.Error as error:
            answer, failed = error.pgcode, True
        self.model.history.append(f"{self.number}: {query} {arguments} -> {answer}")
        if may_conflict or self.model.level == "SERIALIZABLE":
            answers = [*answers, CONFLICT]
        self.model.require(answer in answers, f"expected one of {answers}")
        if failed:
            raise Aborted
        return answer

    def execute(self, statement):
        self.expect(statement, (), [None])

    # The idempotency store.

    def write(self, key, owner, span, request=None):
        self.changes += State({key: Key(owner, span == "1 h", len(self.model.history), request)})
        if span != "1 h":
            fetch(self.connection, "SELECT pg_sleep(0.002)")

    def arguments(self):
        return self.rng.choice(KEYS), self.rng.choice(["1 h", "1 ms", "1 ms"]), self.rng.choice(OWNERS)

    def answers_to_claim(self, key):
        answer = answer_to_claim(self.visible.keys.get(key))
        is_busy = key in self.uncommitted_elsewhere().keys
        is_stale = self.model.db.is_plain and self.is_stale(key)
        if answer == "claimed" and (is_busy or is_stale and self.latest.keys.get(key)):
            answer = "in_progress"
        if is_stale and is_busy and self.visible.keys.get(key) is None:
            return []  # its INSERT could wait for the other session
        return [answer, "in_progress"] if is_busy else [answer]

    def claim(self):
        key, lease, owner = self.arguments()
        if not (answers := self.answers_to_claim(key)):
            return
        answer = self.expect("SELECT acemq.idempotency_claim(%s, %s, %s)", (key, lease, owner), answers,
                             self.model.db.is_plain and self.is_stale(key))
        self.model.seen[answer] += 1
        if answer == "claimed":
            self.model.seen["takeover"] += self.latest.keys.get(key) is not None
            self.write(key, owner, lease)

    def begin(self):
        """Only a conflict or "try again" may come from an old snapshot."""
        key, lease, owner = self.arguments()
        text, row = self.rng.choice(REQUESTS), self.latest.keys.get(key)
        if not (claims := self.answers_to_claim(key)):
            return
        known = row.request if row and row.in_force else None
        is_stale = self.model.db.is_plain and self.is_stale(key)
        if known and known.text != text:
            answers = ["AQ012"]
            self.model.seen["another request"] += 1
        elif answer_to_claim(row) == "duplicate":
            answers = [("duplicate", known and known.result)]
        else:
            answers = [(claim, None) for claim in claims if claim != "duplicate"]
            if ("claimed", None) in answers and set(self.unfinished(key)) - {text}:
                answers = ["AQ012"]
                self.model.seen["unfinished request"] += 1
        claim, result = self.expect("SELECT * FROM acemq.idempotency_begin(%s, %s, %s, %s)", (key, text, lease, owner),
                                    answers + [("in_progress", None)] * is_stale, is_stale)
        self.model.seen["result"] += result is not None
        if claim == "claimed":
            self.write(key, owner, lease, Request(text, owner, None))
            self.changes += State(unfinished={key: (*self.unfinished(key, self.latest), text)})

    def finish(self):
        key, retention, owner = self.arguments()
        if key in self.uncommitted_elsewhere().keys:
            return
        row, result = self.latest.keys.get(key), f" é\r\n{len(self.model.history)}"
        request = row and row.request
        held = self.expect("SELECT acemq.idempotency_finish(%s, %s, %s, %s)", (key, result, retention, owner),
                           [self.holds(key, owner)], self.model.db.is_plain and self.is_stale(key))
        self.model.seen["late finish"] += bool(request and not held)
        if request and request.owner == owner:
            request = Request(request.text, None, result)
        elif request and not request.owner and not row.in_force:
            request = None
        self.write(key, None, retention, request)
        if row:
            self.changes += State(unfinished={key: (request.text,) if request and request.owner else ()})

    def edit_table(self):
        """Extend, expire or delete a key, as an operator or a library does."""
        key, span = self.rng.choice(KEYS), self.rng.choice(["1 h", "0", None])
        row = self.latest.keys.get(key)
        # At the higher levels, a statement of our own could see the key twice.
        if not row or key in self.uncommitted_elsewhere().keys or (
                self.model.level != "READ COMMITTED" and self.snapshot.keys.get(key) != row):
            return
        if span:
            self.expect("UPDATE acemq.idempotency SET expires_at = now() + %s WHERE message_id = %s",
                        (span, key), [None])
            self.write(key, row.owner, span, row.request)
        else:
            self.expect("DELETE FROM acemq.idempotency WHERE message_id = %s", (key,), [None])
            self.changes += State({key: None})

    def holds(self, key, owner):
        row = self.visible.keys.get(key)
        return row is not None and row.owner == owner

    def confirm(self):
        key, retention, owner = self.arguments()
        if key not in self.uncommitted_elsewhere().keys:
            held = self.expect("SELECT acemq.idempotency_confirm(%s, %s, %s)", (key, retention, owner),
                               [self.holds(key, owner)], self.model.db.is_plain and self.is_stale(key))
            self.model.seen[f"confirm {held}"] += 1
            self.write(key, None, retention)

    def forget(self):
        key, _, owner = self.arguments()
        row, holds = self.visible.keys.get(key), self.holds(key, owner)
        frees = not (row and row.in_force) and bool(self.unfinished(key))
        if key in self.uncommitted_elsewhere().keys or frees and not holds and not self.may_free(key):
            return
        if not self.expect("SELECT acemq.idempotency_forget(%s, %s)", (key, owner), [holds or frees],
                           self.is_stale(key)):
            return
        self.model.seen["forget" if holds else "freed request"] += 1
        if frees or row.request:
            self.changes += State(unfinished={key: () if frees else self.unfinished(key, self.latest)[1:]})
        if holds:
            self.changes += State({key: None})
            return
        if row and row.request and row.request.owner:
            self.changes += State({key: row._replace(request=None)})
        self.commit()

    def may_free(self, key):
        """That does not write the key, which the model cannot tell apart.  So it commits before anybody else looks."""
        return self.model.level == "READ COMMITTED" or not self.is_stale(key) and all(
            other.snapshot is None for other in self.model.sessions if other is not self)

    def ask_if_confirmed(self):
        key = self.rng.choice(KEYS)
        self.expect("SELECT acemq.idempotency_confirmed(%s)", (key,),
                    [answer_to_claim(self.visible.keys.get(key)) == "duplicate"])

    def purge(self):
        busy = self.uncommitted_elsewhere().keys
        expired = [key for key, row in self.visible.keys.items() if row and not row.in_force and key not in busy]
        self.model.seen["purge"] += self.expect("SELECT acemq.idempotency_purge()", (), [len(expired)],
                                                any(map(self.is_stale, KEYS)))
        self.changes += State(dict.fromkeys(expired))
        if self.model.level == "READ COMMITTED":
            self.expect("SELECT count(*) FROM acemq.idempotency", (), [sum(map(bool, self.latest.keys.values()))])

    # The registry, and a message that must share the fate of the rest.

    def register(self):
        subject = self.rng.choice(SUBJECTS)
        definition = f"{len(self.latest.schemas) // 4 + self.rng.randrange(2)}" + self.rng.choice(["", " ", "\r\né"])
        query = f"SELECT {SCHEMA_COLUMNS} FROM acemq.schema_register(%s, 'text', %s)"
        versions = [schema for schema in self.visible.schemas if schema.subject == subject]
        if known := [schema for schema in versions if schema.definition == definition]:
            self.expect(query, (subject, definition), known)
            self.model.seen["known schema"] += 1
        elif not self.uncommitted_elsewhere().schemas:
            new = Schema(len(self.latest.schemas) + 1, subject, latest_version(versions) + 1, definition)
            self.add_schema(query, (subject, definition), new)

    def add_schema(self, query, arguments, new):
        self.expect(query, arguments, [new if self.visible.schemas == self.latest.schemas else CONFLICT])
        self.changes += State(schemas=(new,))

    def register_as(self):
        subject = self.rng.choice(SUBJECTS)
        versions = [schema for schema in self.visible.schemas if schema.subject == subject]
        version = max(1, latest_version(versions) + self.rng.choice([-1, 0, 0, 1, 2]))
        name = f"v{version - (self.rng.random() < 0.2)}"
        definition = name + self.rng.choice(["", "\n", "\r\n"])
        query = f"SELECT {SCHEMA_COLUMNS} FROM acemq.schema_register_as(%s, %s, 'text', %s)"
        arguments = subject, version, self.rng.choice(["", "\ufeff"]) + definition
        with_version = {schema for schema in versions if schema.version == version}
        with_definition = {schema for schema in versions if schema.definition.rstrip() == name}
        if with_version or with_definition:
            self.model.seen["stated version" if with_version & with_definition else "version conflict"] += 1
            self.expect(query, arguments, list(with_version & with_definition) or ["23505"])
        elif not self.uncommitted_elsewhere().schemas:
            self.add_schema(query, arguments, Schema(len(self.latest.schemas) + 1, subject, version, definition))

    def look_up(self):
        number = max(len(self.latest.schemas) + 1 - self.rng.randrange(6), 1)
        self.expect(f"SELECT {SCHEMA_COLUMNS} FROM acemq.schema_by_id(%s)", (number,),
                    [schema for schema in self.visible.schemas if schema.id == number] or ["AQ001"])

    def schedule(self):
        name = f"m{len(self.model.history)}"
        self.expect("SELECT acemq.schedule_in('1 day', '', 'q', '1', message_id => %s)", (name,), [name])
        self.changes += State(messages=(name,))

    # Transactions.

    def savepoint(self):
        self.execute("SAVEPOINT s")
        self.savepoints.append(self.changes)

    def end_savepoint(self):
        if self.savepoints:
            before = self.savepoints.pop()
            if self.rng.random() < 0.7:
                self.execute("ROLLBACK TO s")
                self.model.seen["undone by a savepoint"] += self.changes != before
                self.changes = before
            self.execute("RELEASE s")

    def commit(self):
        self.execute("COMMIT")
        self.model.committed = self.latest
        self.end()

    def roll_back(self):
        self.execute("ROLLBACK")
        self.model.seen["schema rolled back"] += len(self.changes.schemas)
        self.end()

    def die(self):
        db, pid = self.model.db, self.connection.get_backend_pid()
        db.sql("SELECT pg_terminate_backend(%s)", (pid,))
        await_until(lambda: not db.sql("SELECT FROM pg_stat_activity WHERE pid = %s", (pid,)), 60, interval=0.002)
        self.model.history.append(f"{self.number}: killed")
        self.model.seen["killed with changes"] += self.changes != State()
        self.connection.close()
        self.connection = self.connect()
        self.end()

    def end(self):
        self.snapshot, self.changes, self.savepoints = None, State(), []
        self.model.compare_tables()

    def step(self):
        if self.snapshot is None:
            self.execute(f"BEGIN ISOLATION LEVEL {self.model.level}; SELECT NULL")
            self.snapshot = self.model.committed
            if self.rng.random() < 0.5:
                self.savepoint()
        weights = {self.claim: 22, self.confirm: 12, self.forget: 12, self.ask_if_confirmed: 4, self.purge: 3,
                   self.register: 9, self.look_up: 3, self.schedule: 1, self.savepoint: 6, self.end_savepoint: 10,
                   self.begin: 30, self.finish: 20, self.edit_table: 6, self.register_as: 5,
                   self.commit: 24, self.roll_back: 3, self.die: 1}
        (action,) = self.rng.choices(list(weights), list(weights.values()))
        try:
            action()
        except Aborted:
            self.roll_back()


class Model:
    """The stores of the database must be empty, and nothing else may purge them."""

    def __init__(self, db, level, seed):
        self.db, self.level, self.rng = db, level, random.Random(seed)
        self.committed = State()
        self.history = []
        self.seen = collections.Counter()
        self.sessions = [Session(self, number) for number in range(SESSIONS)]

    def require(self, condition, text):
        if not condition:
            raise WrongAnswer("\n".join([*self.history[-40:], text]))

    def compare_tables(self):
        keys = [(key, "CLAIMED" if row.owner else "CONFIRMED", row.owner, row.in_force)
                for key, row in self.committed.keys.items() if row]
        results = [(key, row.request.result) for key, row in self.committed.keys.items() if row and row.request]
        for query, expected in [
                ("SELECT message_id, result FROM acemq.idempotency_result NATURAL JOIN acemq.idempotency", results),
                ("SELECT message_id, state, claimed_by, expires_at > now() FROM acemq.idempotency", keys),
                (f"SELECT {SCHEMA_COLUMNS} FROM acemq.schema_registry", self.committed.schemas),
                ("SELECT message_id FROM acemq.outbox", [(name,) for name in self.committed.messages])]:
            found = self.db.sql(query)
            self.require(sorted(found) == sorted(expected), f"{query} differs in {set(found) ^ set(expected)}")

    def close(self):
        for session in self.sessions:
            session.roll_back()
            session.connection.close()

    def reopen(self):
        self.sessions = [Session(self, number) for number in range(SESSIONS)]
        self.compare_tables()

    def run(self, steps):
        for _ in range(steps):
            self.rng.choice(self.sessions).step()
