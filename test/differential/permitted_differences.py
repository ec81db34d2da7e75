"""The ways in which a handler may behave differently than with the extension.  The manual has a row for each."""

import dataclasses

from handler_hosts import DRAINS, PLAIN_DRAIN, POOLS, RELAYS

PLAIN = (*RELAYS, PLAIN_DRAIN)

# The tables of the manual, by page and heading.  The list has every row of the first two.
IN_CONSUMING = ("docs/reference/plain-install.md", "Consumers")
IN_A_DRAIN = ("docs/reference/consumer-limits.md", "Differences from production")
IN_TRANSACTIONS = ("docs/reference/plain-install.md", "The install as a whole")


@dataclasses.dataclass(frozen=True)
class Difference:
    """`says` is a part of the table's row `topic`.

    The difference lets these `fields`, or else all, differ for a message that has one of these `steps`, or else for
    any.  With neither, it is about something that the test does not compare, and permits nothing.
    """

    table: tuple
    topic: str
    says: str = ""
    hosts: tuple = ()
    steps: tuple = ()
    fields: tuple = ()
    is_run: bool = True  # if not, the hosts would never finish such a message without help

    def permits(self, host, field, steps):
        return (host in self.hosts and bool(self.steps or self.fields) and (not self.fields or field in self.fields)
                and (not self.steps or bool(steps & set(self.steps))))


HELD_CURSOR = "cursor WITH HOLD that fails at the commit"
READ_ONLY = ("READ ONLY", "READ ONLY after a temporary table")  # these make the reply of a responder fail
TEXTS = ("error", "error_context", "received")  # a reply or a dead letter in a queue has the text too
READ_ONLY_SESSIONS = "read-only sessions"
CHILD_FIRST = "deferred trigger that adds a child first"
OVERLOAD = "overload with a default"

DIFFERENCES = [
    Difference(IN_CONSUMING, "Sessions", "`LISTEN`", RELAYS, steps=("LISTEN",)),
    Difference(IN_CONSUMING, "Sessions", "`LISTEN`", RELAYS, fields=("channels",)),
    Difference(IN_CONSUMING, "Sessions", "`PREPARE`", RELAYS, fields=("prepared statements",)),
    Difference(IN_CONSUMING, "Sessions", "`RESET ALL`", PLAIN, steps=("RESET ALL, then send",), fields=("received",)),
    Difference(IN_CONSUMING, "Sessions", "`client_encoding`", RELAYS, steps=("error in another encoding",)),
    Difference(IN_CONSUMING, "Cursors", "`WITH HOLD`", RELAYS, steps=(HELD_CURSOR,)),
    Difference(IN_CONSUMING, "Deferred triggers", "child row", RELAYS, steps=(CHILD_FIRST,)),
    Difference(IN_CONSUMING, "Poolers", "custom setting", POOLS, fields=("app.hidden",)),
    Difference(IN_CONSUMING, "Read-only database", "reconnect", POOLS, steps=(READ_ONLY_SESSIONS,), is_run=False),
    Difference(IN_CONSUMING, "Overloads", "consumer stops", PLAIN, steps=(OVERLOAD,), is_run=False),
    Difference(IN_TRANSACTIONS, "Errors", "texts can differ", PLAIN, steps=("bad call of acemq",), fields=TEXTS),
    Difference(IN_TRANSACTIONS, "Errors", "texts can differ", RELAYS, steps=READ_ONLY, fields=TEXTS),
    # The planner can inline such a handler, which then has no line in the context.
    Difference(IN_TRANSACTIONS, "Errors", "texts can differ", RELAYS, steps=("sql", "atomic"),
               fields=("error_context",)),
    *(Difference(IN_CONSUMING, topic) for topic in (
        "Privileges", "Crashes", "Calls are sent ahead", "Avro bodies", "The server's log", "Synchronous standby",
        "`acemq.consumers`, metrics", "Large messages", "Failures", "Idle connections", "Failures in a row",
        "Replies")),

    Difference(IN_A_DRAIN, "Timeouts", "do not apply", DRAINS, is_run=False,
               steps=("timeout", "timeout that it turns off", "timeout in a deferred trigger")),
    Difference(IN_A_DRAIN, "Timeouts", "ends the drain", DRAINS, is_run=False,
               steps=("cancel", "SQLSTATE 57014", "end of the backend, once")),
    Difference(IN_A_DRAIN, "Roles", "cannot switch roles", DRAINS, steps=(
        "SET ROLE", "SET LOCAL ROLE", "SET ROLE to one without privileges", "RESET ROLE",
        "RESET SESSION AUTHORIZATION")),
    Difference(IN_A_DRAIN, "Roles", "`session_user` is yours", DRAINS, fields=("session_user",)),
    Difference(IN_A_DRAIN, "Session", "`currval()`, `LISTEN`", DRAINS, fields=("currval", "channels")),
    Difference(IN_A_DRAIN, "Session", "`LISTEN`", DRAINS, steps=("LISTEN",)),
    Difference(IN_A_DRAIN, "Transaction", "Nothing commits", DRAINS, steps=("a transaction of its own", HELD_CURSOR)),
    Difference(IN_A_DRAIN, "Transaction", "locks last", DRAINS, fields=("locks of the transaction",)),
    Difference(IN_A_DRAIN, "Constraints", "is immediate", DRAINS, steps=("deferred constraint of its own table",)),
    Difference(IN_A_DRAIN, "Constraints", "after each handler", DRAINS, steps=(CHILD_FIRST,)),
    Difference(IN_A_DRAIN, "Constraints", "after each handler", DRAINS, is_run=False,
               steps=("deferred trigger that defers the key, and adds an orphan",)),
    Difference(IN_A_DRAIN, "Settings", "custom", (PLAIN_DRAIN,), fields=("app.hidden",)),
    Difference(IN_A_DRAIN, "Records", "no error context", DRAINS, fields=("error_context",)),
    Difference(IN_A_DRAIN, "Records", "another text", DRAINS, steps=READ_ONLY, fields=TEXTS),
    *(Difference(IN_A_DRAIN, topic) for topic in ("Routing", "Delivery", "Leftovers")),
]


def is_run(host, steps):
    return all(entry.is_run for entry in DIFFERENCES if entry.permits(host, None, steps))


def is_permitted(host, field, steps):
    return any(entry.permits(host, field, steps) for entry in DIFFERENCES)
