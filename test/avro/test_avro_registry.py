"""Compatibility levels, the validation of definitions, and the cache of parsed schemas."""

import concurrent.futures
import contextlib
import json
import os
import random
import re

import pytest

from avro_support import Schema, array, logical, raises, record
from checks import await_until
from cluster import Cluster, fetch
from processes import new_dir

REGISTER = "SELECT id FROM acemq.schema_register(%s, 'avro', %s)"
SET_LEVEL = "SELECT acemq.schema_set_compatibility(%s, %s)"
LEVELS = ["none", "backward", "forward", "full", "backward_transitive", "forward_transitive", "full_transitive"]


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("new, refused_at", [
    (record(a="int", c=("int", 0)), ""),
    (record(a="long"), "forward full forward_transitive full_transitive"),
    (record(a="int", c="int"), "backward full backward_transitive full_transitive"),
    (record(a="int", b="int"), "backward_transitive full_transitive"),
    (record(), "forward_transitive full_transitive"),
    ("nonsense", " ".join(LEVELS[1:]))])
def test_levels(database, level, new, refused_at):
    first = Schema(database, record(a="int"))
    Schema(database, record(a=("int", 0), b=("int", 0)), first.subject)
    database.sql(SET_LEVEL, (first.subject, level.upper()))
    if level in refused_at.split():
        assert first.check(new, None)
        with raises("AQ009", f"level {level}"):
            Schema(database, new, first.subject)
    else:
        assert Schema(database, new, first.subject).id == first.id + 2
    assert Schema(database, record(a="int"), first.subject).id == first.id


def renamed(kind):
    return {**record(), "fields": [{"name": "b", "aliases": ["a"], "type": kind}]}


@pytest.mark.parametrize("level, first, accepted, later, is_taken", [
    ("backward", record(a="long"), record(a="double"), record(a="double", b=("int", 0)), True),
    ("backward", record(a="long"), record(a="double"), record(a=["null", "double"]), True),
    ("backward", record(a="long"), record(a="double"), renamed("double"), True),
    ("backward", record(a="long"), record(a="float"), record(a="double"), True),
    ("backward", record(a="string"), record(a="int"), renamed("long"), True),
    ("backward", record(), record(a="int"), record(a="long"), True),
    ("forward", record(a="double"), record(a="long"), record(a="long", b="int"), True),
    ("full", record(a="bytes"), record(a="string"), record(a="string", b=("int", 0)), True),
    ("backward", record(a="long"), record(a="double"), record(a=["float", "double"]), False),
    ("backward", record(a="long", b="long"), record(a="double"), record(a="double", b=("double", 0)), False),
    ("backward", record(), record(a="int", b=("int", 0)), record(a="int", b="int"), False),
    ("forward", record(a="int", b=("int", 0)), record(a="long"), record(a="long", b="string"), False)])
def test_an_accepted_change_blocks_only_new_risks(database, level, first, accepted, later, is_taken):
    """The second version was registered under the rules of 0.3.0, or without a level."""
    old = Schema(database, first)
    assert old.check(accepted, level)
    Schema(database, accepted, old.subject)
    database.sql(SET_LEVEL, (old.subject, f"{level}_transitive"))
    assert old.check(later, level) == []
    assert bool(old.check(later, None)) != is_taken
    with contextlib.nullcontext() if is_taken else raises("AQ009", "version 1"):
        Schema(database, later, old.subject)


def test_any_history_can_gain_a_field_with_a_default(database):
    chance = random.Random(1)
    kinds = ["int", "long", "float", "double", "bytes", "string", ["null", "long"], ["long", "string"], array("long"),
             array("float"), logical("long", "timestamp-millis"), logical("long", "timestamp-micros")]
    for _ in range(40):
        subject = None
        for version in range(4):
            fields = {name: chance.choice(kinds) for name in chance.sample("abc", 2)} | {f"v{version}": ("int", 0)}
            subject = Schema(database, record(**fields), subject).subject
        database.sql(SET_LEVEL, (subject, "full_transitive"))
        Schema(database, record(**fields, added=("int", 0)), subject)


def test_problems_have_version_and_path(database):
    old = Schema(database, record(lines=array(record("L", n="long")), at=logical("long", "timestamp-millis")))
    assert old.check(record(lines=array(record("L", n="int")), at=logical("long", "timestamp-micros")), "backward") == [
        (1, "$.lines[*].n", "new reader, old data: long cannot be read as int"),
        (1, "$.at", "new reader, old data: timestamp-millis cannot be read as timestamp-micros")]


@pytest.mark.parametrize("definition, path, problem", [
    ('{"type": "int",\r\n}', "$", "line 2"), ('/* licence\n"int"', "$", "not closed"), ("{“type”: 1}", "$", "“type”"),
    ('/* 1\n2 */ // 2\n{,}', "$", "line 3"), ('{"type": "enum", "name": "\\u0000"}', "$", "U+0000"),
    ('"\\é"', "$", "not JSON"), ("[" * 100_000, "$", "stack depth"), ("[null]", "$", "in quotes"),
    (record(a="integer"), "$.a", '"integer" is not defined'), (record(a="array"), "$.a", "object of its own"),
    (record(a=record()), "$.a", "already defined"), (record("a-b"), "$", "must match"), (record("int"), "$", "defined"),
    (record(a=("int", "1")), "$.a", "default"), (record(a=(["int", "null"], True)), "$.a", "[int, null]"),
    (record(a=("bytes", "€")), "$.a", "default"), (["int", logical("int", "date")], "$", "twice"),
    ([["int"]], "$", "contain a union"), ({"type": "fixed", "name": "F", "size": -1}, "$", "size"),
    ({"type": "enum", "name": "E", "symbols": ["A", "A"]}, "$", "twice"), ({"type": "map"}, "$", '"values" is missing'),
    ({"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}, "$", "default"),
    (logical("bytes", "decimal", precision="10"), "$", "without quotes"),
], ids=lambda value: str(value)[:20])
def test_invalid_definitions(database, definition, path, problem):
    text = definition if isinstance(definition, str) else json.dumps(definition)
    row, = database.sql("SELECT * FROM acemq.schema_check('unknown', %s)", (text,))
    assert row[:2] == (None, path) and problem in row[2]


def test_a_definition_as_windows_saves_it(database):
    database.sql(SET_LEVEL, ("windows", "full"))
    database.sql(REGISTER, ("windows", "\ufeff" + json.dumps(record(a=("int", 1)), indent="\t").replace("\n", "\r\n")))
    assert database.value("SELECT acemq.avro_decode(acemq.avro_encode('windows', '{}'))") == {"a": 1}


def test_comments(database):
    database.sql(SET_LEVEL, ("comments", "full"))
    database.sql(REGISTER, ("comments", r"""/* The "licence", é */ {"type": "record", // it's "one
        "name": "R", "fields": [{"name": "a", "type": "string", "default": "\"http://x/*y*/\\"}]} // end"""))
    assert database.value("SELECT acemq.avro_decode(acemq.avro_encode('comments', '{}'))") == {"a": '"http://x/*y*/\\'}


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("field_type, accepted", [("int", True), ("boolean", False)])
def test_memory_does_not_grow_with_the_versions(database, long_run, field_type, accepted):
    def peak_megabytes():
        with open(f"/proc/{session.get_backend_pid()}/status") as status:
            return int(re.search(r"VmPeak:\s*(\d+)", status.read())[1]) / 1024

    def wide(kind):
        return json.dumps(record(**{f"field_{i}": kind for i in range(200)}))

    subject, versions = f"wide {field_type}", 1000 if long_run else 300
    database.sql("SELECT count(acemq.schema_import(last_id + n, %s, 'avro', %s || repeat(' ', n)))"
                 " FROM generate_series(1, %s) n, acemq.schema_registry_seq", (subject, wide("int"), versions))
    database.sql(SET_LEVEL, (subject, "full_transitive"))
    session = database.connect(autocommit=True)
    problems = "SELECT count(*) FROM acemq.schema_check(%s, %s, %s)"
    fetch(session, problems, (subject, wide(field_type), "full"))
    before = peak_megabytes()
    assert fetch(session, problems, (subject, wide(field_type), None)) == [(0 if accepted else 400 * versions,)]
    with contextlib.nullcontext() if accepted else raises("AQ009", "version 1, $.field_0"):
        fetch(session, REGISTER, (subject, wide(field_type)))
    assert peak_megabytes() - before < 15


def test_an_older_version_in_another_layout_gives_a_warning(database):
    session = database.connect(autocommit=True)
    for definition in ('"int"', '"long"', '"long"\n', '"long"\r\n', '"int"', "no JSON"):
        fetch(session, REGISTER, ("layout", definition))
    assert session.notices == []
    fetch(session, REGISTER, ("layout", '\ufeff"int"\r\n'))
    assert "differs from version 1 only in layout" in session.notices[0]


def test_a_format_that_cannot_be_checked_never_passes(database):
    database.sql("""SELECT acemq.schema_register('proto', 'protobuf', '"int"')""")
    database.sql(SET_LEVEL, ("proto", "backward"))
    for call in ("""schema_register('proto', 'protobuf', '"long"')""", """schema_register('proto', 'avro', '"long"')""",
                 "avro_encode('proto', '1')"):
        with raises("AQ009", 'format "protobuf"'):
            database.sql(f"SELECT acemq.{call}")
    database.sql(SET_LEVEL, ("proto", "none"))
    assert Schema(database, "long", "proto").encode(1) == b"\x02"


@pytest.mark.parametrize("call, sqlstate", [
    ("avro_encode('unknown', '1')", "AQ001"), ("avro_encode('known', '1', 2)", "AQ001"),
    ("avro_encode(repeat('x', 9999), '1')", "AQ001"), ("avro_encode('known', '1', 0)", "22023"),
    ("avro_encode('known', NULL)", "22004"), ("avro_encode(NULL, '1')", "22004"), ("avro_decode(NULL)", "22004"),
    ("avro_decode('')", "22P03"), ("avro_decode('Obj...')", "22P03"), (r"avro_decode('\x00ffffffff')", "AQ001"),
    ("avro_decode('', version => 1)", "22023"), ("schema_check('known', '1', 'both')", "22023"),
    ("schema_check('known', NULL)", "22004"), ("schema_set_compatibility('known', 'both')", "22023"),
    ("schema_set_compatibility('', 'full')", "22023"), ("schema_set_compatibility('known', NULL)", "22004")])
def test_wrong_arguments(database, call, sqlstate):
    Schema(database, "int", "known")
    with raises(sqlstate):
        database.sql(f"SELECT acemq.{call}")


@pytest.mark.parametrize("first_does, isolation, sqlstate", [
    ("register", "READ COMMITTED", "AQ009"), ("register", "REPEATABLE READ", "40001"),
    ("set the level", "READ COMMITTED", "AQ009"), ("set the level", "SERIALIZABLE", "AQ009")])
def test_a_registration_that_waited_is_checked_against_the_winner(database, first_does, isolation, sqlstate):
    subject = Schema(database, "int").subject
    database.sql(SET_LEVEL, (subject, "backward"))
    first, second = database.connect(), database.connect()
    second.set_session(isolation)
    fetch(first, *((REGISTER, (subject, '"double"')) if first_does == "register" else (SET_LEVEL, (subject, "full"))))
    pid = second.get_backend_pid()
    with concurrent.futures.ThreadPoolExecutor() as pool, second:
        with first:
            waiting = pool.submit(fetch, second, REGISTER, (subject, '"long"'))
            await_until(lambda: database.value("SELECT pg_blocking_pids(%s)", (pid,)), 60, "the second session waits")
        with raises(sqlstate):
            waiting.result()


@pytest.mark.parametrize("begin, undo", [
    ("BEGIN", "ROLLBACK"), ("BEGIN; SAVEPOINT s", "ROLLBACK TO s"),
    ("TRUNCATE acemq.schema_registry, acemq.schema_registry_seq",) * 2,
    ("DROP EXTENSION acemq; CREATE EXTENSION acemq",) * 2])
def test_a_reused_id_means_its_new_schema(database, request, begin, undo):
    request.addfinalizer(database.close)
    database.sql(begin)
    old = Schema(database, "int")
    assert old.decode(old.encode(-1)) == -1
    database.sql(undo)
    with raises("AQ001"):
        database.sql("BEGIN; SAVEPOINT attempt")
        old.decode(b"\x01")
    database.sql("ROLLBACK TO attempt")
    new = Schema(database, "boolean", old.subject)
    assert new.id == old.id and new.decode(new.encode(True)) is True


def test_a_session_sees_the_changes_of_others(database):
    def encoded(version=None):
        return bytes(fetch(session, "SELECT acemq.avro_encode(%s, '0', %s)", (old.subject, version))[0][0])

    old = Schema(database, "int")
    with database.connect() as session:
        session.set_session("REPEATABLE READ", readonly=True)
        assert encoded() == old.frame + b"\0"
        new = Schema(database, "float", old.subject)
        assert (encoded(), encoded(1)) == (new.frame + bytes(4), old.frame + b"\0")
        database.sql("DELETE FROM acemq.schema_registry WHERE id = %s", (new.id,))
        assert encoded() == old.frame + b"\0"


@pytest.mark.long_only
def test_levels_are_dumped_and_restored(cluster, database):
    subject = Schema(database, "long").subject
    database.sql(SET_LEVEL, (subject, "backward"))
    server = ("-h", cluster.environment()["PGHOST"], "-p", str(cluster.port), "-U", "postgres")
    dump = os.path.join(new_dir("avro-dump", cluster.user), "dump")
    cluster.run("pg_dump", *server, "-Fc", "-f", dump, database.name)
    with cluster.database("avro_restored", extensions=()) as restored:
        cluster.run("pg_restore", *server, "--exit-on-error", "-d", restored.name, dump)
        with raises("AQ009", "long cannot be read as int"):
            Schema(restored, "int", subject)


@pytest.mark.long_only
def test_a_standby_follows_new_versions(cluster, database, request):
    def encoded():
        return bytes(fetch(session, "SELECT acemq.avro_encode(%s, '0')", (old.subject,))[0][0])

    old = Schema(database, "int")
    standby = Cluster()
    request.addfinalizer(standby.destroy)
    standby.copy_of(cluster)
    session = standby.connect(database.name)
    assert encoded() == old.frame + b"\0"
    with raises("55000", "standby"):
        fetch(session, "SELECT acemq.avro_encode(%s, '0', 2)", (old.subject,))
    new = Schema(database, "float", old.subject)
    await_until(lambda: encoded() == new.frame + bytes(4), 60, "the standby uses the new version")
