"""The plain install's outbox_trigger() gives the events and errors of the extension and of release 0.7.0.

Generated writes and DDL alternate in one session, so anything that the trigger kept would be outdated.
"""

import collections
import random
import re

import psycopg2
import pytest

from cluster import fetch
from history import plain_script
from managed import plain_database


TYPES = """
    CREATE SCHEMA "an ""odd"".schema";
    CREATE TYPE pair AS (secret text, id int);
    CREATE DOMAIN required AS text NOT NULL;
    CREATE TYPE mood AS ENUM ('0', '1');
    CREATE FUNCTION as_json(mood) RETURNS json RETURN json_build_array(1 / $1::text::int);
    CREATE CAST (mood AS json) WITH FUNCTION as_json"""
NAMES = ["secret", "Secret", "apiKey", "a, b", 'q"\\', "é", "k%s", "whole", "s", "k", ":,", "x" * 63]
KEY_VALUES = {
    "text": ["", "é", ',"secret":1,', "\\u0000", "\x01\n", "},"],
    "numeric": ["1.50", "NaN", "1e30"],
    "float": ["0.1", "1e-300", "-Infinity"],
    "timestamptz": ["2030-01-02 03:04:05.6", "infinity"],
    "interval": ["1 mon 2 s"],
    "bytea": ["\\x00ff"],
    "int[]": ["{}", "{{1},{NULL}}"],
    "jsonb": ['{"a": 1, "secret": null}', "null"],
    "pair": ["(x,1)", "(,)"],
    "required": ["a"],
}
VALUES = KEY_VALUES | {
    "json": [" 1", "1 ", "1", '{"a":1,"secret":1,"s":null,"id":7,"id":8}', '"\\u0000"', '["\\ud800"]', "1e999999"],
    "varchar": ["short", "long" * 1200],
    "mood": ["1", "1", "1", "0"],  # the cast of 0 fails
}
# Release 0.7.0 stored the header of the key, which the relay now adds.
TAKE_EVENTS = """
    WITH taken AS (DELETE FROM acemq.outbox RETURNING *)
    SELECT exchange, routing_key, content_type,
           regexp_replace(convert_from(body, 'UTF8'), '[0-9]{13},"source":{"db":"' || current_database(), ''),
           headers IS NOT DISTINCT FROM
               CASE current_database() WHEN 'old' THEN jsonb_build_object('ordering-key', ordering_key) END,
           ordering_key
    FROM taken ORDER BY id"""


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


class Table:
    """Generates the statements of one table's life.  Some of them fail."""

    def __init__(self, rng, version, form=""):
        self.rng = rng
        self.form = form  # how the list of columns begins
        self.generated = "VIRTUAL" if version >= 180000 else "STORED"
        self.name = "t"
        self.columns = {name: rng.choice([*VALUES, "json", "json"]) for name in rng.sample(NAMES, 5)}

    def value(self, column):
        return f"$${self.rng.choice(VALUES[self.columns[column]])}$$"

    def key(self):
        names = ["id", *(quoted(name) for name, kind in self.columns.items()
                         if kind in KEY_VALUES and self.rng.random() < 0.4)]
        self.rng.shuffle(names)
        return f"CONSTRAINT pk PRIMARY KEY ({', '.join(names)})"

    def trigger(self):
        rng = self.rng
        omitted = [rng.choice([quoted(name), name, name.upper()]) if name.isascii() and name.isalpha() else quoted(name)
                   for name in rng.sample(["id", *self.columns], rng.choice([0, 1, 1, 2, 3, 6]))]
        arguments = ["e", rng.choice(["", "prefix"]), self.form + rng.choice([",", ", ", " ,\t"]).join(omitted)]
        if rng.random() < 0.1:
            # No quote inside a bare name: the extension takes it for a letter, and the plain install refuses it.
            arguments[2] += rng.choice([",", " a", ",xmin", ",id,id", ',"', "x"])
        arguments = [*arguments, "extra"][:rng.choices(range(5), [1, 6, 6, 30, 1])[0]]
        return (f"CREATE OR REPLACE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON {self.name} FOR EACH ROW"
                f" EXECUTE FUNCTION acemq.outbox_trigger({', '.join(f'$${a}$$' for a in arguments)})")

    def write(self):
        rng = self.rng
        column = rng.choice(list(self.columns))
        one_row = f"WHERE id = (SELECT min(id) FROM {self.name})"
        return rng.choices([
            f"INSERT INTO {self.name} (id, {', '.join(map(quoted, self.columns))})"
            f" VALUES ({rng.randrange(1000)}, {', '.join(map(self.value, self.columns))})",
            f"UPDATE {self.name} SET {quoted(column)} = {rng.choice([self.value(column), 'NULL'])} {one_row}",
            f"UPDATE {self.name} SET id = {rng.randrange(1000)} {one_row}",
            f"DELETE FROM {self.name} {one_row}",
            f"TRUNCATE {self.name}"], [10, 10, 4, 4, 1])[0]

    def migration(self):
        rng = self.rng
        alter = f"ALTER TABLE {self.name}"
        old, new = rng.choice(list(self.columns)), rng.choice([name for name in NAMES if name not in self.columns])
        kind = rng.randrange(8)
        if kind == 0:
            self.columns[new] = self.columns.pop(old)
            return f"{alter} RENAME {quoted(old)} TO {quoted(new)}"
        if kind == 1:
            del self.columns[old]
            self.columns[new] = rng.choice(list(VALUES))
            return f"{alter} DROP {quoted(old)}, ADD {quoted(new)} {self.columns[new]} DEFAULT {self.value(new)}"
        if kind == 2:
            self.name = "t" if self.name != "t" else quoted('T "é"')
            return f"{alter} RENAME TO {self.name}"
        if kind == 3:
            self.columns[old] = "text"
            return f"{alter} ALTER {quoted(old)} DROP DEFAULT, ALTER {quoted(old)} TYPE text USING 'converted'"
        return rng.choice([
            f"{alter} DROP CONSTRAINT IF EXISTS pk, ADD {self.key()} {rng.choice(['', '', 'DEFERRABLE'])}",
            f"{alter} DROP CONSTRAINT pk",
            f'{alter} SET SCHEMA "an ""odd"".schema"',
            f"{alter} ADD twice int GENERATED ALWAYS AS (id * 2) {self.generated}",
            f"CREATE TRIGGER emptied AFTER TRUNCATE ON {self.name} EXECUTE FUNCTION acemq.outbox_trigger('e')",
            f"DROP TRIGGER emptied ON {self.name}"])

    def statements(self):
        columns = ["id int", *(f"{quoted(name)} {kind}" for name, kind in self.columns.items())]
        self.rng.shuffle(columns)
        partitions = """PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (500);
                        CREATE TABLE high PARTITION OF t DEFAULT PARTITION BY RANGE (id);
                        CREATE TABLE leaf PARTITION OF high DEFAULT"""
        yield f"CREATE TABLE t ({', '.join(columns)}, {self.key()}) {self.rng.choice(['', '', partitions])}"
        yield self.trigger()
        for step in self.rng.choices([self.write, self.migration, self.trigger], [6, 1, 1], k=50):
            yield step()
        yield f"DROP TABLE {self.name}"


def outcome(session, statement):
    """The events, and the error's SQLSTATE, message and hint."""
    try:
        return fetch(session, f"{statement}; {TAKE_EVENTS}"), ()
    except psycopg2.Error as error:
        return [], (error.pgcode, error.diag.message_primary, error.diag.message_hint)


def portable(events, error):
    """Without the hash of the key and the text of the error, in which the installs differ."""
    return [(*event[:-1], re.sub(":[0-9a-f]{8}$", ":hash", event[-1])) for event in events], error[:1]


def new_session(database):
    session = database.connect(True)
    fetch(session, TYPES + """; SET search_path = public, "an ""odd"".schema"; SET synchronous_commit = off;
                                SET timezone = 'Asia/Tokyo'; SET extra_float_digits = -3; SET bytea_output = escape""")
    return session


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_generated_writes_and_migrations(bare_cluster, plain, long_run):
    seen = collections.Counter()
    with bare_cluster.database("extension") as extension, plain_database(bare_cluster, "old", install=False) as old:
        old.sql(plain_script("0.7.0").read_text())
        sessions = [new_session(database) for database in (plain, old, extension)]
        for seed in range(100 if long_run else 15):
            for statement in Table(random.Random(seed), sessions[0].server_version).statements():
                ours, released, in_c = (outcome(session, statement) for session in sessions)
                # With the hash, so that a row keeps its lane over an upgrade.
                assert (ours[0], ours[1][:1]) == (released[0], released[1][:1]), (seed, statement)
                assert portable(*ours) == portable(*in_c), (seed, statement)
                seen.update([*ours[1][:1], *(event[1].rpartition(".")[2] for event in ours[0])])
    assert min(seen["insert"], seen["update"], seen["delete"]) > 50, seen
    assert seen.keys() >= {"truncate", "22023", "42703"}, seen


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_generated_lists_of_the_columns_to_send(bare_cluster, plain, long_run):
    events = 0
    with bare_cluster.database("extension") as extension:
        sessions = [new_session(database) for database in (plain, extension)]
        for seed in range(100 if long_run else 15):
            for statement in Table(random.Random(seed), sessions[0].server_version, "only:" + " " * seed).statements():
                ours, in_c = (outcome(session, statement) for session in sessions)
                assert portable(*ours) == portable(*in_c), (seed, statement)
                events += len(ours[0])
    assert events > 100


@pytest.mark.parametrize("secret", ["1", " 1", "1 "])
def test_a_nested_member_is_not_taken_for_the_omitted_column(plain, secret):
    plain.sql("""CREATE TABLE t (j json, secret json);
                 CREATE TRIGGER t AFTER INSERT ON t FOR EACH ROW
                 EXECUTE FUNCTION acemq.outbox_trigger('e', '', 'secret');
                 INSERT INTO t VALUES ('{"a":0,"secret":1,"b":2}', %s), ('0', %s)""", (secret, secret))
    assert plain.sql("SELECT payload -> 'after' FROM acemq.test_messages()") == [
        ({"j": {"a": 0, "secret": 1, "b": 2}},), ({"j": 0},)]


@pytest.mark.long_only(except_every=4)
@pytest.mark.parametrize("rename", ["", "ALTER TABLE t RENAME secret TO hidden"], ids=["kept", "renamed"])
@pytest.mark.parametrize("value", ["short", "\\u"])
def test_a_migration_after_the_writers_snapshot(plain, value, rename):
    """Queries of the catalogs do not see it.  A new column is published all the same, and a renamed secret is not."""
    plain.sql("""CREATE TABLE t (id int PRIMARY KEY, secret text);
                 CREATE TRIGGER t AFTER INSERT ON t FOR EACH ROW
                 EXECUTE FUNCTION acemq.outbox_trigger('e', '', 'secret')""")
    writer = plain.connect(True)
    fetch(writer, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
    plain.sql(f"ALTER TABLE t ADD gone int, ADD added text; ALTER TABLE t DROP gone; {rename}")
    fetch(writer, "INSERT INTO t VALUES (1, 's', %s); COMMIT", (value,))
    assert plain.value("SELECT payload -> 'after' FROM acemq.test_messages()") == {"id": 1, "added": value}


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("isolation", ["REPEATABLE READ", "SERIALIZABLE"])
def test_a_table_that_is_newer_than_the_writers_snapshot(plain, isolation):
    """The event is the one that a later transaction publishes, or the write is refused until it is retried."""
    trigger = "CREATE TRIGGER t AFTER INSERT ON {} FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('e', '', '{}');"
    plain.sql("""CREATE TABLE t (id int PRIMARY KEY, secret text) PARTITION BY LIST (id);
                 CREATE TABLE t0 PARTITION OF t FOR VALUES IN (0); CREATE TABLE t2 (LIKE t);
                 CREATE TABLE old (LIKE t INCLUDING ALL);""" + trigger.format("t", ""))
    writer = plain.connect(True)
    for migration, table, key, is_refused in [
            ("CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1)", "t", 1, True),
            ("ALTER TABLE t ATTACH PARTITION t2 FOR VALUES IN (2)", "t", 2, True),
            ("CREATE TABLE t3 PARTITION OF t FOR VALUES IN (3) PARTITION BY LIST (id);"
             " CREATE TABLE t33 PARTITION OF t3 DEFAULT", "t", 3, True),
            ("CREATE TABLE t4 PARTITION OF t FOR VALUES IN (4)", "t", 0, False),
            ("ALTER TABLE t RENAME TO renamed", "renamed", 4, False),
            ("CREATE TABLE keyed (LIKE old INCLUDING ALL);" + trigger.format("keyed", ""), "keyed", 1, True),
            ("CREATE TABLE omits (LIKE old);" + trigger.format("omits", "secret"), "omits", 1, True),
            ("CREATE TABLE bare (LIKE old);" + trigger.format("bare", ""), "bare", 1, False),
            (trigger.format("old", "secret"), "old", 1, False)]:
        write = f"""INSERT INTO {table} VALUES ({key}, 's');
                    SELECT routing_key, ordering_key, convert_from(body, 'UTF8')::jsonb - 'ts_ms' FROM acemq.outbox"""
        fetch(writer, f"BEGIN ISOLATION LEVEL {isolation}; SELECT")
        plain.sql(migration)
        try:
            first = fetch(writer, write)
        except psycopg2.errors.SerializationFailure:
            first = None
        retried = fetch(writer, f"ROLLBACK; BEGIN ISOLATION LEVEL {isolation}; {write}")
        fetch(writer, "ROLLBACK")
        assert retried[0][0] == f"public.{table}.insert"
        assert first == (None if is_refused else retried), migration
