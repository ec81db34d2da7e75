"""Definitions files with JSON schemas, and a sender and a receiver that go through releases of them."""

import dataclasses
import json

import psycopg2

from checks import await_empty_outbox, await_until
from consuming import WAIT, await_consumer, call
from deploying import ROLLBACK, calls_in, deploy, service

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
    has_schema: bool = True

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
    """The events that each release has, of which it sends the last.  Release 0 has no schemas, and sends FIRST."""
    history = [[], [FIRST]]
    for change in changes:
        known, last = history[-1], history[-1][-1]
        if change == "drop":
            history.append(list({event.subject: event for event in known}.values()))
        elif change == "all":
            history.append(list(dict.fromkeys(event for events in history for event in events)))
        elif change in ("new key", "bare key") or not last.has_schema:
            history.append([*known, Event(f"paid.{len(history)}", 1, last.meaning + 1, change != "bare key")])
        else:
            history.append([*known, Event(last.subject, last.version + 1, last.meaning + (change == "breaking"))])
    return history


class Releases:
    """A sender and a receiver that are each at one release of a history.  A message's id is its number.

    The receiver's database is created under the release `begin`, while the sender has had the earlier ones.
    """

    def __init__(self, shop, books, history, begin=0, **options):
        self.shop, self.books, self.history, self.options = shop, books, history, options
        self.sent = 0
        self.has_had_schemas = False
        books.sql('CREATE TABLE booked (n serial, number integer, "order" text, type text, version integer,'
                  ' reader integer)')
        for release in range(begin + 1):
            self.release_sender(release)
        self.release_receiver(begin)
        await_consumer(books, "billing", state="consuming")

    def file(self, release):
        """A team that wants a breaking version lowers the level for it, and then raises it again."""
        return [statement for event in self.history[release] if event.has_schema for statement in (
            level("none", event.subject), *schemas(event.schema(), first=event.version, subject=event.subject),
            level("full", event.subject))]

    def release_sender(self, release):
        deploy(self.shop, "declare_exchange('orders')", *self.file(release))
        self.sends = [FIRST, *self.history[release]][-1]

    def release_receiver(self, release):
        self.books.sql(f"""CREATE OR REPLACE FUNCTION book_{release}(m acemq.message) RETURNS void LANGUAGE sql AS $$
            INSERT INTO public.booked
            VALUES (DEFAULT, m.id::integer, m.payload ->> 'order', m.type, m.version, {release}) $$""")
        keys = sorted({event.subject for event in [FIRST, *self.history[release]]})
        file = [*self.file(release), *receiver(keys=keys, handler=f"book_{release}", **self.options)]
        try:
            deploy(self.books, *file)
        except psycopg2.errors.ObjectNotInPrerequisiteState as error:
            deploy(self.books, *file, *calls_in(error.diag.message_primary, ROLLBACK))
        self.books.sql("SELECT acemq.topology_wait('1 min')")
        self.reads = release
        self.has_had_schemas |= release > 0

    def send(self, count=1, orders=3):
        """Without `orders`, each message has an order of its own."""
        self.shop.sql("""
            SELECT acemq.outbox_add('orders', %s, %s::jsonb || jsonb_build_object('order', coalesce(n %% %s, -n)),
                                    version => %s, message_id => n::text, ordering_key => 'all')
            FROM generate_series(%s, %s) n""",
                      (self.sends.subject, self.sends.payload(), orders, self.sends.version, self.sent + 1,
                       self.sent + count))
        self.sent += count

    def places(self):
        """Where each message is that has arrived."""
        return dict(self.books.sql("""
            SELECT message_id::integer, CASE WHEN awaits_release THEN 'waiting' ELSE 'held' END
            FROM acemq.held_messages
            UNION ALL SELECT message_id::integer, error FROM acemq.dead_letters
            UNION ALL SELECT number, 'booked' FROM booked"""))

    def settle(self):
        """The number of messages that are not booked, once all have arrived."""
        await_empty_outbox(self.shop)
        places = await_until(lambda: len(found := self.places()) == self.sent and found, WAIT)
        return sum(place != "booked" for place in places.values())

    def can_read(self, release, event):
        return any((known.subject, known.meaning) == (event.subject, event.meaning)
                   for known in self.history[release] or [FIRST])

    def misread(self):
        events = {(event.subject, event.version): event for known in self.history for event in known}
        return [row for row in self.books.sql("SELECT DISTINCT reader, type, version FROM booked")
                if not self.can_read(row[0], events[row[1:]])]

    def check_probe(self):
        """A message with an order of its own waits only if the receiver cannot be sure to read it."""
        self.send(orders=None)
        place = await_until(lambda: self.places().get(self.sent), WAIT, lambda: f"message {self.sent} has arrived")
        versions = [event.version for event in self.history[self.reads] if event.subject == self.sends.subject]
        if not self.can_read(self.reads, self.sends) or self.reads == 0 and self.has_had_schemas:
            assert place == "waiting", (self.reads, self.sends)
        elif self.sends.version >= min(versions, default=1):
            assert place == "booked", (self.reads, self.sends)
        assert self.misread() == []

    def check_all_are_booked(self):
        everything = dict.fromkeys(range(1, self.sent + 1), "booked")
        await_until(lambda: self.places() == everything, WAIT,
                    lambda: f"these differ: {sorted(everything.items() ^ self.places().items())}")
        booked = self.books.sql('SELECT "order", number FROM booked ORDER BY n')
        assert len(booked) == self.sent and self.misread() == []
        assert self.books.sql("SELECT FROM acemq.dead_letters UNION ALL SELECT FROM acemq.held_messages") == []
        if self.options["ordered_by"] != "none":
            assert sorted(booked, key=lambda row: row[0]) == sorted(booked)
