"""Which migrations make a session of the plain SQL install outdated, and what finding that out costs.

The oracle is PostgreSQL itself: a session is outdated if a function gives another result there than in a new session.
"""

import contextlib
import itertools
import random

import psycopg2
import pytest

from cluster import fetch
from managed import plain_database
from unusual import CONFORMING

OBJECTS = """
    CREATE SCHEMA {s}; SET search_path = {s};
    CREATE TABLE {t} (id int, {c} numeric(10, 0), note text);
    CREATE VIEW {v} AS SELECT 1::numeric(10, 0) AS {c};
    CREATE TYPE {r} AS ({c} numeric(10, 0));
    CREATE DOMAIN {d} AS numeric(10, 0)"""

# Each body returns 10.49 as the type that it has found.
DECLARED = ["a {t}.{c}%TYPE", "a {s}.{t}.{c}%type", "a  {t} . {c}\n% Type", "a {v}.{c}%TYPE", "a {r}.{c}%TYPE", "a {d}",
            "b int;a {s}.{d}"]
BODIES = [f"DECLARE {variable} := 10.49; BEGIN RETURN a; END" for variable in DECLARED] + [
    "DECLARE a {t}%ROWTYPE; BEGIN a.{c} := 10.49; RETURN to_json(a); END",
    "DECLARE a {r}; BEGIN a.{c} = 10.49; RETURN to_json(a); END",
    "DECLARE a record; BEGIN SELECT {c} INTO a FROM {v}; a.{c}:=10.49; RETURN to_json(a); END"]

MIGRATIONS = [
    "ALTER TABLE {t} ALTER {c} TYPE numeric(10, 2)",
    "ALTER TABLE {t} ADD wider numeric; ALTER TABLE {t} RENAME {c} TO old; ALTER TABLE {t} RENAME wider TO {c}",
    "ALTER TABLE {t} DROP {c}; ALTER TABLE {t} ADD {c} float8",
    "CREATE TABLE successor ({c} numeric); ALTER TABLE {t} RENAME TO old; ALTER TABLE successor RENAME TO {t}",
    "DROP TABLE {t}; CREATE VIEW {t} AS SELECT 1.0 AS {c}",
    "ALTER SCHEMA {s} RENAME TO {s}_old; CREATE SCHEMA {s}; CREATE TABLE {t} ({c} numeric);"
    " CREATE VIEW {v} AS TABLE {t}; CREATE TYPE {r} AS ({c} numeric); CREATE DOMAIN {d} AS numeric",
    "DROP VIEW {v}; CREATE VIEW {v} AS SELECT 1.0 AS {c}",
    "ALTER TYPE {r} ALTER ATTRIBUTE {c} TYPE numeric",
    "ALTER DOMAIN {d} RENAME TO old; CREATE DOMAIN {d} AS numeric",
    "DROP DOMAIN {d}; CREATE DOMAIN {d} AS numeric",
    "CREATE TABLE other (id int); ALTER TABLE other ALTER id TYPE bigint;"
    " CREATE TEMP TABLE {t} ({c} text); DISCARD TEMP",
    "ALTER TABLE {t} ADD more int, ALTER note TYPE varchar(9); CREATE INDEX ON {t} ({c}); TRUNCATE {t}; ANALYZE {t}"]

SPELLINGS = ["{}{}", "{}{}_$", "É{}{}", '"{} {}.X"', '"{}{}"']


@pytest.fixture(scope="module")
def database(bare_cluster):
    bare_cluster.ensure_running()
    with plain_database(bare_cluster, "outdated") as made:
        # A role may have this off, which changes what a backslash means.
        made.sql(f"SET standard_conforming_strings = {CONFORMING}")
        yield made


def outdated_at(database):
    return database.value("SELECT acemq._consume_outdated_at(false)")


def result_in(session, function):
    try:
        return fetch(session, f"SELECT {function}()")
    except psycopg2.Error as error:
        return error.pgcode


def cases():
    """A relay has either seen the function before the migration, or starts for the first time after it."""
    every = list(enumerate(itertools.product(BODIES, MIGRATIONS, [True, False])))
    random.Random(59).shuffle(every)
    return every


@pytest.mark.parametrize("part", [slice(60), pytest.param(slice(60, None), marks=pytest.mark.long_only)],
                         ids=["some", "rest"])
def test_sessions_are_outdated_if_and_only_if_a_function_gets_another_type(database, part):
    verdicts = set()
    for number, (body, migration, seen_before) in cases()[part]:
        rng = random.Random(number)
        names = {key: rng.choice(SPELLINGS).format(key, number) for key in "tcvrd"} | {"s": f"s{number}"}
        function = f"public.f{number}"
        with contextlib.closing(database.connect(autocommit=True)) as old:
            fetch(old, OBJECTS.format(**names))
            fetch(old, f"CREATE FUNCTION {function}() RETURNS text LANGUAGE plpgsql SET search_path = s{number}"
                       f" AS $f$ {body.format(**names)} $f$")
            assert "10.49" not in fetch(old, f"SELECT {function}()")[0][0]
            if seen_before:
                outdated_at(database)
            began = database.value("SELECT clock_timestamp()")
            fetch(old, migration.format(**names))
            fresh = database.cluster.sql(f"SELECT {function}()", dbname=database.name)
            is_stale = result_in(old, function) != fresh
        noticed = outdated_at(database)
        has_new_type = "10.49" in fresh[0][0]
        assert has_new_type or not is_stale, (body, migration, names)
        assert (noticed is not None and noticed > began) == has_new_type, (body, migration, seen_before, names)
        assert outdated_at(database) == noticed
        verdicts.add(is_stale)
    assert verdicts == {True, False}


def test_a_trigger_that_assigns_to_a_column_outdates_a_session(database):
    with contextlib.closing(database.connect(autocommit=True)) as session:
        fetch(session, """CREATE TABLE price (amount int); CREATE FUNCTION add_price() RETURNS text LANGUAGE sql
                              AS 'INSERT INTO price VALUES (0) RETURNING amount::text';
                          CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql
                              AS 'BEGIN NEW.amount := 10.49; RETURN NEW; END'""")
        outdated_at(database)
        fetch(session, "CREATE TRIGGER fill BEFORE INSERT ON price FOR EACH ROW EXECUTE FUNCTION fill()")
        assert result_in(session, "add_price") == [("10",)]
        before = outdated_at(database)
        fetch(session, "ALTER TABLE price ALTER amount TYPE numeric")
        assert result_in(session, "add_price") == [("10",)] and outdated_at(database) != before


def test_the_checks_read_no_more_with_many_tables(plain):
    checks = ("SELECT acemq._consume_open(pg_backend_pid()),"
              " acemq._consume_met_migration(pg_current_snapshot(), 'public.handle', 'division by zero')")

    def buffers():
        plans = [plain.value(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {checks}")[0]["Plan"] for _ in range(3)]
        return plans[-1]["Shared Hit Blocks"] + plans[-1]["Shared Read Blocks"]

    plain.sql("""CREATE TABLE invoices (amount int); CREATE FUNCTION handle(m jsonb) RETURNS void LANGUAGE plpgsql
                 AS 'DECLARE a invoices.amount%TYPE; BEGIN INSERT INTO invoices VALUES (a); END'""")
    few = buffers()
    plain.sql("".join(f"CREATE TABLE t{n} (a int, b int, c int);" for n in range(500)))
    plain.sql("ANALYZE pg_class, pg_attribute, pg_type")
    assert buffers() < few + 25
