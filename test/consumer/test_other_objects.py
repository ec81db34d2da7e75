"""The application's other objects do not set the cost of a message.  These tests count catalog rows and lookups."""

import itertools
import random

import pytest

from cluster import fetch
from consuming import await_consumer, role
from shared_transactions import at_once, handled, share, transactions

long_only = pytest.mark.long_only

# Each call notes whether a violation is refused at once, and how many constraints its transaction has looked up.
PROBES = """
    CREATE SCHEMA "Odd schema";
    CREATE TABLE "Odd schema".late (n int CONSTRAINT "it's 100% late" UNIQUE INITIALLY DEFERRED);
    CREATE TABLE soon (n int UNIQUE DEFERRABLE);
    CREATE TABLE probed (n serial, xact xid8 DEFAULT pg_current_xact_id(), modes text[], lookups bigint);
    GRANT ALL ON probed, probed_n_seq TO PUBLIC;
    CREATE FUNCTION mode_of(name text) RETURNS text LANGUAGE plpgsql SECURITY DEFINER AS $$
    BEGIN
        EXECUTE format('INSERT INTO %s VALUES (1), (1)', name);
        RAISE 'not refused';
    EXCEPTION WHEN unique_violation THEN RETURN 'immediate'; WHEN raise_exception THEN RETURN 'deferred';
    END $$"""

PROBE = """
    INSERT INTO probed (modes, lookups) VALUES (ARRAY[mode_of('soon'), mode_of('{late}')],
                                                pg_stat_get_xact_numscans('pg_trigger_tgconstraint_index'::regclass));
    EXECUTE 'SET CONSTRAINTS ALL ' || (ARRAY['DEFERRED', 'IMMEDIATE'])[1 + currval('calls') % 2];"""
LATE = '"Odd schema".late'
CALLS = range(1, 31)


def add_foreign_keys(db, immediate, deferred):
    modes = ["IMMEDIATE"] * immediate + ["DEFERRED"] * deferred
    db.sql("CREATE TABLE other (id int PRIMARY KEY" + "".join(
        f", FOREIGN KEY (id) REFERENCES other DEFERRABLE INITIALLY {mode}" for mode in modes) + ")")


def probe(db, code="", late=LATE, **options):
    """Handle CALLS, and check that each finds the initial modes.  Returns the lookups for one shared call."""
    share(db, code + PROBE.format(late=late), **options)
    at_once(db, CALLS)
    await_consumer(db, acked=len(CALLS) + 1, in_flight=0)
    assert handled(db) == list(CALLS)
    assert db.sql("SELECT DISTINCT modes FROM probed") == [(["immediate", "deferred"],)]
    counts = db.sql("SELECT array_agg(lookups ORDER BY n) FROM probed GROUP BY xact")
    return min((b - a for (lookups,) in counts for a, b in itertools.pairwise(lookups)), default=0)


def generated_counts(seed):
    rng = random.Random(seed)
    return pytest.param(*rng.sample([rng.randrange(6), rng.choice([rng.randrange(6), 200])], 2), marks=long_only)


@long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("immediate, deferred", [(100, 1), *map(generated_counts, range(6))])
@pytest.mark.sampled
def test_a_shared_call_looks_up_few_constraints(db, immediate, deferred):
    db.sql(PROBES)
    add_foreign_keys(db, immediate, deferred)
    assert probe(db) <= min(immediate, deferred) + 3
    assert transactions(db) == [list(CALLS)]


@long_only
@pytest.mark.both_installs
def test_calls_share_no_transaction_if_that_is_slower(db):
    db.sql(PROBES)
    add_foreign_keys(db, 50, 50)
    assert probe(db) == 0
    assert len(transactions(db)) == (len(CALLS) if db.is_plain else 1)
    await_consumer(db, last_error=None)


@long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("code, late", [
    pytest.param("CREATE TEMP TABLE own (n int UNIQUE INITIALLY DEFERRED);", "own", id="temporary"),
    pytest.param("CREATE TEMP TABLE own (n int UNIQUE INITIALLY DEFERRED); ASSERT mode_of('own') = 'deferred';"
                 "DROP TABLE own;", LATE, id="dropped", marks=long_only)])
def test_a_constraint_that_the_handler_creates_is_deferred(db, code, late):
    db.sql(PROBES)
    add_foreign_keys(db, 20, 0)
    probe(db, code, late)


@long_only
@pytest.mark.parametrize("obstacle", [
    pytest.param("", id="closed schema"),
    pytest.param("""GRANT USAGE ON SCHEMA "Odd schema" TO PUBLIC;
                    CREATE TABLE "Odd schema".namesake (n int CONSTRAINT "it's 100% late" CHECK (n > 0))""",
                 id="namesake")])
def test_a_constraint_that_cannot_be_named_is_deferred(db, obstacle):
    db.sql(f"{PROBES}; {obstacle}")
    add_foreign_keys(db, 4, 0)
    with role(db, "consumer") as name:
        probe(db, run_as=name)
        assert transactions(db) == [list(CALLS)]


OPERATIONS = [
    "SELECT acemq.outbox_add('', 'q', '{}')",
    "INSERT INTO watched VALUES (1)",
    "SELECT * FROM acemq.doctor()",
    "TABLE acemq.metrics",
    "SELECT acemq.deploy_begin(), acemq.declare_queue('q'), acemq.consumer_define('q', 'q', 'handle');"
    "SELECT * FROM acemq.deploy_end()"]


def catalog_rows(db, operation):
    """How many rows the operation reads when the session has run it before."""
    count = "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE oid < 16384"
    session = db.connect()
    fetch(session, operation)
    session.rollback()
    [(start,)], [(before,)] = fetch(session, count), fetch(session, count)
    fetch(session, operation)
    [(after,)] = fetch(session, count)
    session.close()
    return after - before - (before - start)


@long_only
def test_adding_monitoring_and_deploying_read_no_other_objects(module_db):
    db = module_db
    db.sql("""CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS '';
              CREATE TABLE watched (id int PRIMARY KEY);
              CREATE TRIGGER publish AFTER INSERT ON watched FOR EACH ROW
                  EXECUTE FUNCTION acemq.outbox_trigger('x', 'y');
              CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id)""")
    before = [catalog_rows(db, operation) for operation in OPERATIONS]
    for first in range(0, 500, 50):
        db.sql("".join(f"""
            CREATE TYPE e{n} AS ENUM ('a', 'b');
            CREATE TABLE t{n} (id int PRIMARY KEY REFERENCES t{n} DEFERRABLE, e e{n} DEFAULT 'a');
            CREATE TABLE p{n} PARTITION OF parts FOR VALUES IN ({n});
            CREATE POLICY p ON t{n} USING (id = current_setting('app.id')::int);
            CREATE FUNCTION f{n}() RETURNS int RETURN {n};""" for n in range(first, first + 50)))
    db.sql("ANALYZE")
    relations = db.value("SELECT count(*) FROM pg_class")
    for operation, rows in zip(OPERATIONS, before):
        # No index of pg_class begins with the schema, so two of the doctor's checks scan it for acemq's tables.
        allowed = 2 * relations if "doctor" in operation or "metrics" in operation else 0
        assert catalog_rows(db, operation) < rows + allowed + 400, operation
