"""Definitions files with JSON schemas, and a sender and a receiver that go through releases of them."""

import dataclasses
import json

from checks import await_empty_outbox, await_until
from consuming import await_consumer, call
from deploying import deploy, service

CENTS = {"type": "object", "required": ["amount"], "properties": {"amount": {"type": "integer"}}}
WITH_NOTE = CENTS | {"properties": CENTS["properties"] | {"note": {"type": "string"}}}
EUROS = WITH_NOTE | {"properties": WITH_NOTE["properties"] | {"amount": {"type": "number"}}}
VERSIONS = [CENTS, WITH_NOTE, EUROS]
UNKNOWN = 'could not be handled: subject "paid" has no JSON schema of version '


def schemas(*definitions, first=1, subject="paid"):
    return [f"schema_register_as('{subject}', {version}, 'json-schema', '{json.dumps(definition)}')"
            for version, definition in enumerate(definitions, first)]


def level(name, subject="paid"):
    return f"schema_set_compatibility('{subject}', '{name}')"


def receiver(name="billing", keys=("paid",), **options):
    return service(name, name, keys, **{"dead_letters": "table", **options})


def add(db, version, payload='{"amount": 50}', key="paid", exchange="orders", **options):
    return call(db, "outbox_add", exchange, key, payload, version=version, **options)


def outcomes(db, *versions, name="billing", **message):
    """What a drain makes of a message of each version."""
    for version in versions:
        add(db, version, **message)
    return [row[0] for row in db.sql("SELECT outcome FROM acemq.test_drain() WHERE consumer = %s", (name,))]


@dataclasses.dataclass(frozen=True)
class Event:
    """Each payload fits the earlier schemas too, but one with another `meaning` means something else by its amount."""

    subject: str
    version: int
    meaning: int

    def payload(self):
        return json.dumps({"amount": 50, **{f"unit{n}": 1 for n in range(self.meaning + 1)}})

    def schema(self):
        units = [f"unit{n}" for n in range(self.meaning + 1)]
        return {"type": "object", "required": ["amount", *units],
                "properties": {"amount": {"type": "number", "maximum": 100 + self.meaning},
                               **{unit: {"type": "integer"} for unit in units},
                               **{f"note{n}": {"type": "string"} for n in range(self.version)}}}


FIRST = Event("paid", 1, 0)


def history_of(changes):
    """The events that each release names, of which it sends the last.  Release 0 has no schemas, and sends FIRST."""
    history = [[], [FIRST]]
    for change in changes:
        named, last = history[-1], history[-1][-1]
        if change == "new key":
            history.append([*named, Event(f"paid.{len(history)}", 1, last.meaning + 1)])
        elif change == "drop":
            history.append(list({event.subject: event for event in named}.values()))
        else:
            history.append([*named, Event(last.subject, last.version + 1, last.meaning + (change == "breaking"))])
    return history


class Releases:
    """A sender and a receiver that are each at one release of a history."""

    def __init__(self, shop, books, history, **options):
        self.shop, self.books, self.history, self.options = shop, books, history, options
        self.sent = 0
        self.keys = {FIRST.subject}
        books.sql("CREATE TABLE booked (type text, version integer, reader integer)")
        self.release_sender(0)
        self.release_receiver(0)
        await_consumer(books, "billing", state="consuming")

    def file(self, release):
        """A team that wants a breaking version lowers the level for it, and then raises it again."""
        return [statement for event in self.history[release] for statement in (
            level("none", event.subject), *schemas(event.schema(), first=event.version, subject=event.subject),
            level("full", event.subject))]

    def release_sender(self, release):
        deploy(self.shop, "declare_exchange('orders')", *self.file(release))
        self.sends = [FIRST, *self.history[release]][-1]

    def release_receiver(self, release):
        """As the guide says, a rollback keeps the bindings of newer events."""
        self.keys |= {event.subject for event in self.history[release]}
        self.books.sql(f"""CREATE OR REPLACE FUNCTION book_{release}(m acemq.message) RETURNS void LANGUAGE sql
                           AS 'INSERT INTO public.booked VALUES (m.type, m.version, {release})'""")
        deploy(self.books, *self.file(release),
               *receiver(keys=sorted(self.keys), handler=f"book_{release}", **self.options))
        self.books.sql("SELECT acemq.topology_wait('1 min')")
        self.reads = release

    def send(self, count=1):
        self.shop.sql("SELECT acemq.outbox_add('orders', %s, %s, version => %s) FROM generate_series(1, %s)",
                      (self.sends.subject, self.sends.payload(), self.sends.version, count))
        self.sent += count

    def settle(self):
        """The number of dead letters, once each message is booked or is one."""
        await_empty_outbox(self.shop)
        await_until(lambda: self.books.value("SELECT (SELECT count(*) FROM booked) + count(*) FROM acemq.dead_letters")
                    == self.sent)
        return self.books.value("SELECT count(*) FROM acemq.dead_letters")

    def can_read(self, release, event):
        return any((known.subject, known.meaning) == (event.subject, event.meaning)
                   for known in self.history[release] or [FIRST])

    def misread(self):
        events = {(event.subject, event.version): event for named in self.history for event in named}
        return [row for row in self.books.sql("SELECT DISTINCT reader, type, version FROM booked")
                if not self.can_read(row[0], events[row[1:]])]
