"""A release takes many polls.  Each continues where the last has ended, and few interrupt the consumer.

The database has no broker, so only these tests poll.
"""

import contextlib
import json
from collections.abc import Iterator

import pytest

from cluster import Cluster, Database, fetch
from consuming import call, effects
from draining import add, consume, drain
from managed import relaying_database

pytestmark = pytest.mark.both_installs

KEYS = 30
GONE = 2000
WAITING = "SELECT count(*) FROM acemq.dead_letter WHERE awaits IS NOT NULL"
VERSION = "SELECT xmin::text FROM acemq.consumer"

# Its time is up at once, so each poll releases one row.
POLL = "SELECT memo FROM acemq._release_in_turn('-infinity', %s)"
ENTRIES_READ = "SELECT pg_stat_get_xact_tuples_returned('acemq.dead_letter_awaits'::regclass)"
COPY = """INSERT INTO acemq.dead_letter (id, attempts, consumer_id, consumer, run_as, queue, kind, headers, properties,
                                         body, awaits)
          SELECT -n, attempts, consumer_id, consumer, run_as, queue, kind, headers, properties, body, awaits
          FROM (TABLE acemq.dead_letter LIMIT 1) one, generate_series(1, %s) n"""
SLOW_ROWS = """
    CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.03); RETURN NEW; END $$;
    CREATE TRIGGER slow BEFORE UPDATE ON acemq.dead_letter FOR EACH ROW EXECUTE FUNCTION slow()"""


@pytest.fixture
def offline(install_cluster: Cluster) -> Iterator[Database]:
    with relaying_database(install_cluster, "releasing") as database:
        yield database


def register(offline: Database, version: int) -> None:
    call(offline, "schema_register_as", "paid", version, "json-schema", json.dumps({"title": str(version)}))


@contextlib.contextmanager
def readable_rows(offline: Database) -> Iterator[None]:
    """What the block leaves of them is released afterwards, and all messages must then be handled."""
    consume(offline, ordered_by="payload:order")
    for order in range(KEYS):
        add(offline, {"order": order}, message_id=f"m{order}", type="paid", version=2)
    register(offline, 1)
    drain(offline)
    assert offline.value(WAITING) == KEYS
    register(offline, 2)
    yield
    drain(offline)
    assert sorted(effect["payload"]["order"] for effect in effects(offline)) == list(range(KEYS))


def test_only_the_first_and_the_last_page_of_a_turn_change_the_consumer(offline: Database) -> None:
    memo, announcing = None, []
    with readable_rows(offline):
        for page in range(1, KEYS + 1):
            version = offline.value(VERSION)
            memo = offline.value(POLL, (memo and json.dumps(memo),))
            assert offline.value(WAITING) == KEYS - page
            if offline.value(VERSION) != version:
                announcing.append(page)
        assert announcing == [1, 20, 21, KEYS]


@pytest.mark.long_only
def test_a_poll_does_not_read_the_released_rows_that_a_snapshot_keeps(offline: Database) -> None:
    """A trigger makes each row take longer than a poll may."""
    with readable_rows(offline), contextlib.closing(offline.connect()) as dump, \
            contextlib.closing(offline.connect()) as poller:
        offline.sql(COPY, (GONE,))
        fetch(dump, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        offline.sql("DELETE FROM acemq.dead_letter WHERE id < 0")
        fetch(poller, SLOW_ROWS)
        [(memo,)] = fetch(poller, POLL, (None,))
        [(before,)] = fetch(poller, ENTRIES_READ)
        assert before >= GONE
        fetch(poller, "SELECT acemq._poll_waiting(%s)", (json.dumps(memo),))
        assert fetch(poller, ENTRIES_READ)[0][0] - before < GONE
        assert fetch(poller, WAITING) == [(KEYS - 2,)]
