"""An old snapshot keeps deleted rows in the indexes, and no purge reads them again at every pass."""

import pytest

from cluster import Cluster, fetch
from managed import installed_database
from wall_clock import WallClock

pytestmark = pytest.mark.both_installs

MANY = 10_000

# The columns and values of a row that is as old as `at`.
ROWS = {
    "idempotency": "SELECT gen_random_uuid(), 'CONFIRMED', NULL, at, at",
    "outbox": "(exchange, routing_key, body, published_at) SELECT 'e', '', '', at",
    "claim_check": "SELECT gen_random_uuid(), '1', at",
    "dead_letter": """(failed_at, attempts, consumer_id, consumer, run_as, queue, kind, headers, properties, body)
                      SELECT at, 1, gen_random_uuid(), 'c', 'postgres', 'q', 'parked', '{}', '', ''""",
    "saga_run": """(id, started_at, finished_at, version, name, state, data)
                   SELECT gen_random_uuid(), at, at, 1, 's', 'complete', '{}'""",
}
CASES = [pytest.param(install, table, marks=[] if table == in_gate else pytest.mark.long_only)
         for install, in_gate in (("plain", "idempotency"), ("extension", "dead_letter"))
         for table in ROWS if (install, table) != ("plain", "saga_run")]


@pytest.fixture(scope="module")
def server():
    """Without the library's worker, only the test purges."""
    cluster, clock = Cluster({"acemq.relay": "off", "autovacuum": "off"}, preload=None, use_templates=True), WallClock()
    cluster.server_environment = {"LD_PRELOAD": clock.library, "ACEMQ_TEST_CLOCK": clock.path}
    cluster.clock = clock
    with cluster:
        yield cluster


class Table:
    def __init__(self, db, name):
        self.db, self.name, self.seconds = db, name, 0
        self.pass_time(0)
        db.sql("UPDATE acemq.settings SET dead_letter_retention = '1 s', claim_check_retention = '1 s'" if db.is_plain
               else ";".join(f"SET acemq.{kind}_retention = 1" for kind in ("saga", "dead_letter", "claim_check")))
        fetch(db.connect(), "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT")

    def pass_time(self, seconds):
        self.seconds += seconds
        self.db.cluster.clock.set(self.seconds)

    def add(self, count, at="clock_timestamp()"):
        self.db.sql(f"INSERT INTO acemq.{self.name} {ROWS[self.name]}"
                    f" FROM (SELECT {at}::timestamptz FROM generate_series(1, {count})) times (at)")

    def call(self, query):
        """Its value, and the number of the table's index entries that it has read."""
        entries = ("SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid)) FROM pg_index"
                   f" WHERE indrelid = 'acemq.{self.name}'::regclass")
        before = self.db.value("BEGIN;" + entries)
        result = self.db.value(query), self.db.value(entries) - before
        self.db.sql("COMMIT")
        return result

    def purge(self, left=0):
        """The next pass, which may leave so many rows.  Returns the most entries that a batch has read."""
        self.pass_time(10)
        more, most = True, 0
        while more:
            more, entries = self.call("SELECT acemq._relay_purge()")
            most = max(most, entries)
        assert self.db.value(f"SELECT count(*) FROM acemq.{self.name}") <= left
        return most


@pytest.fixture
def rows(server, install, table):
    with installed_database(server, "purged", install) as db:
        yield Table(db, table)


@pytest.mark.long_only
@pytest.mark.parametrize("install, table", CASES)
def test_a_purge_goes_on_where_it_was_and_starts_over_later(rows):
    rows.add(MANY)
    assert rows.purge() < 2500
    for count in 100, 0, 100:
        rows.add(count)
        assert rows.purge() < 500
    rows.add(1, "'2020-01-01'")
    rows.pass_time(600)
    rows.purge(left=1)
    rows.purge()


@pytest.mark.long_only
@pytest.mark.parametrize("install, table", CASES)
def test_it_gets_past_the_rows_that_others_have_removed(rows):
    """Such as the claims of keys that were confirmed, and dead letters that were retried."""
    rows.add(MANY, "now()")
    rows.db.sql(f"DELETE FROM acemq.{rows.name}")
    rows.purge()
    assert rows.purge() < 10


@pytest.mark.long_only
@pytest.mark.parametrize("install, table", CASES)
def test_with_few_rows_every_pass_starts_over(rows):
    for year in 2022, 2021, 2020:
        rows.add(1, f"'{year}-01-01'")
        rows.purge()


@pytest.mark.long_only
@pytest.mark.parametrize("table", ["claim_check"])
def test_sending_a_claim_check_reads_no_deleted_payloads(rows):
    rows.add(MANY)
    rows.purge()
    rows.db.sql("SELECT acemq.outbox_add_bytes('', 'q', acemq.claim_check_encode('1', 0))")
    assert rows.call("SELECT acemq._keep_sent_payloads(array_agg(id)) FROM acemq.outbox")[1] < 10
