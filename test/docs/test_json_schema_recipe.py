"""The recipe of schema-registry.md enforces the schema that a message names, before sending and in a test suite."""

import contextlib
import json
import os
import subprocess
import types

import psycopg2
import pytest
from jsonschema import ValidationError

from pages import program

pytestmark = pytest.mark.both_installs

TYPE = "order.refunded"
VALID = {"id": 1, "total": 19.9}


@pytest.fixture(scope="module")
def recipe():
    module = types.ModuleType("recipe")
    exec(program("schema-registry.md", "python"), vars(module))
    return module


@pytest.fixture
def cursor(module_db):
    """A later release has registered version 2.  The transaction is never committed."""
    with contextlib.closing(module_db.connect()) as connection, connection.cursor() as cursor:
        cursor.execute(program("schema-registry.md", "sql", "json-schema"))
        cursor.execute(f"""
            SELECT acemq.schema_register('{TYPE}', 'json-schema', '{{"required": ["cents"]}}'),
                   acemq.schema_register('in.avro', 'avro', '{{"type": "string"}}');
            CREATE ROLE validating;
            SELECT acemq.grant_access('validating', name) FROM unnest(ARRAY['producer', 'stores', 'tester']) name;
            SET LOCAL ROLE validating""")
        yield cursor


def outbox(cursor):
    cursor.execute("SELECT type, version, payload FROM acemq.test_messages()")
    return cursor.fetchall()


def test_each_version_is_checked_by_its_own_schema(recipe, cursor):
    messages = [(TYPE, 1, VALID), (TYPE, 2, {"cents": 1990})]
    for message in messages:
        recipe.send(cursor, "orders", *message, "order-1")
    recipe.check_outbox(cursor)
    assert outbox(cursor) == messages
    cursor.execute("RESET ROLE; SELECT DISTINCT ordering_key FROM acemq.outbox")
    assert cursor.fetchall() == [("order-1",)]


@pytest.mark.parametrize("message_type, version, payload, error", [
    *((TYPE, 1, VALID | {"total": total}, ValidationError) for total in (None, "19.90", "NaN", -1)),
    (TYPE, 1, {"id": 1}, ValidationError),
    (TYPE, 1, json.dumps(VALID), ValidationError),
    (TYPE, 2, VALID, ValidationError),
    (TYPE, 3, VALID, LookupError),
    ("order.new", 1, VALID, LookupError),
    ("in.avro", 1, "text", LookupError)])
def test_a_wrong_message_is_not_sent_and_fails_a_test(recipe, cursor, message_type, version, payload, error):
    recipe.send(cursor, "orders", TYPE, 1, VALID, "order-1")
    with pytest.raises(error):
        recipe.send(cursor, "orders", message_type, version, payload, "order-1")
    assert outbox(cursor) == [(TYPE, 1, VALID)]

    cursor.execute("SELECT acemq.outbox_add('orders', 'another.key', %s, type => %s, version => %s)",
                   (json.dumps(payload), message_type, version))
    with pytest.raises(error):
        recipe.check_outbox(cursor)


@pytest.mark.parametrize("text", ["\ud83d", "a\0"], ids=["half an emoji", "zero byte"])
def test_what_no_sql_handler_can_read_is_not_sent(recipe, cursor, text):
    with pytest.raises(psycopg2.DataError):
        recipe.send(cursor, "orders", TYPE, 1, VALID | {"note": text}, "order-1")


def test_nan_is_not_sent_and_an_empty_outbox_does_not_pass(recipe, cursor):
    with pytest.raises(ValueError):
        recipe.send(cursor, "orders", TYPE, 1, VALID | {"total": float("nan")}, "order-1")
    with pytest.raises(AssertionError, match="empty"):
        recipe.check_outbox(cursor)


def test_the_pipeline_and_the_application_register_one_file(module_db, tmp_path):
    def run_pipeline():
        cluster = module_db.cluster
        return subprocess.run(["sh", "-c", program("schema-registry.md", "sh")], cwd=tmp_path, env=dict(
            cluster.environment(), PATH=f"{cluster.bin}:{os.defpath}", DIRECT_DATABASE_URL=module_db.name,
            PGCLIENTENCODING="LATIN1")).returncode

    text = json.dumps({"title": "l'é `x` :y \\ $z"}, indent=2, ensure_ascii=False) + "\n"
    assert run_pipeline() != 0  # The file is missing.
    for encoding, newline in ("utf-16", "\r\n"), ("cp1252", "\n"), ("utf-8-sig", "\r\n"), ("utf-8", "\n"):
        (tmp_path / "order.json").write_text(text, encoding, newline=newline)
        assert (run_pipeline() == 0) == encoding.startswith("utf-8")
    module_db.sql("SELECT acemq.schema_register_as('order.placed', 1, 'json-schema', %s)", (text,))
    assert module_db.sql("SELECT definition::json FROM acemq.schema_versions('order.placed')") == [(json.loads(text),)]
