"""An ordered consumer whose handler fails for the messages that the table declined names.

A message is written like "17a": the first one of order 17.  That is also its id.
"""

import json

from checks import await_until
from cluster import Database
from consuming import WAIT, await_consumer, await_effects, call, handler, publish_all

ORDERED = {"ordered_by": "payload:order"}
CODE = """IF m.id IN (TABLE public.declined) AND m.payload -> 'corrected' IS NULL THEN RAISE 'card declined'; END IF;"""
ROWS = "SELECT d::text FROM acemq.dead_letter d ORDER BY id"


def create_handler(db: Database, *declined: str, code: str = CODE, returns: str = "void") -> None:
    """Its name is handle."""
    db.sql("CREATE TABLE declined (id text); GRANT SELECT ON declined TO PUBLIC")
    db.sql("INSERT INTO declined SELECT unnest(%s::text[])", (list(declined),))
    handler(db, code, returns=returns)


def start(db: Database, *declined: str, code: str = CODE, returns: str = "void", **options: object) -> None:
    """The consumer q of the queue q."""
    create_handler(db, *declined, code=code, returns=returns)
    db.vhost.declare("q")
    call(db, "consumer_define", "q", "q", "handle", json.dumps(ORDERED | options))
    await_consumer(db, state="consuming")


def send(db: Database, messages: str, queue: str = "q", exchange: str = "") -> None:
    publish_all(db, [({"order": int(name[:-1])},
                      {"message_id": name, "correlation_id": f"of {name}", "delivery_mode": 2})
                     for name in messages.split()], queue, exchange)


def await_held(db: Database, dead: str, held: str) -> None:
    """Wait until the two views have just these messages."""
    def found() -> list[list[str]]:
        return [sorted(name for (name,) in db.sql(f"SELECT message_id FROM acemq.{view}"))
                for view in ("dead_letters", "held_messages")]

    await_until(lambda: found() == [sorted(dead.split()), sorted(held.split())], WAIT,
                lambda: f"{dead} and {held} in {found()}; {db.sql('SELECT problem FROM acemq.consumers')}", 0.05)


def await_handled(db: Database, messages: str) -> None:
    """Wait until just these have taken effect, those of each order in this sequence."""
    def by_order(names: list[str]) -> list[str]:
        return sorted(names, key=lambda name: name[:-1])

    handled = [effect["id"] for effect in await_effects(db, len(messages.split()))]
    assert by_order(handled) == by_order(messages.split())


def row_id(db: Database, message: str) -> int:
    return db.value("SELECT id FROM acemq.dead_letter WHERE message_id = %s", (message,))


def fix(db: Database) -> None:
    db.sql("DELETE FROM declined")


def retry_all(db: Database) -> None:
    db.sql("SELECT count(acemq.dead_letter_retry(id)) FROM acemq.dead_letters")
