"""A driver may send bytes as the text \\x7b22..., which must not become a schema for good."""

import itertools

import pytest

from consuming import call
from failures import error_of

pytestmark = pytest.mark.both_installs

JSON_FORMATS = ["avro", "AVRO", "json-schema", "JSON Schema", "json_schema", "jsonschema", "JSON"]
DEFINITIONS = ['{"type": "string"}', '"int"', '["null", "int"]', '\n{"doc": "é \\\\x7b"}']


def as_hex(definition):
    return "\\x" + definition.encode().hex()


@pytest.fixture
def registrars(module_db):
    """The public functions that give a definition an id, each with its further arguments."""
    rows = module_db.sql("""
        SELECT proname, 'version' = ANY (proargnames) FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
        AND proname !~ '^_' AND proargnames @> '{format, definition}' AND 'id' <> ALL (proargnames)""")
    assert len(rows) >= 2
    return [(name, {"version": 1} if has_version else {}) for name, has_version in rows]


def test_hex_is_refused_and_the_text_is_accepted(module_db, registrars):
    cases = itertools.product(registrars, JSON_FORMATS, DEFINITIONS)
    for n, ((function, more), format, definition) in enumerate(cases):
        arguments = {"subject": f"new{n}", "format": format, **more}
        error = error_of(call, module_db, function, definition=as_hex(definition), **arguments)
        assert error.pgcode == "22P02" and '"definition"' in error.diag.message_primary
        assert "as a string" in error.diag.message_hint
        if "schema" not in format.lower() or "{" in definition:  # the others are no JSON Schema
            call(module_db, function, definition=definition, **arguments)


def test_other_formats_may_be_hex(module_db, registrars):
    for (function, more), format in itertools.product(registrars, ["protobuf", "avro-binary", "bjson"]):
        call(module_db, function, subject=function + format, format=format, definition=as_hex("{}"), **more)


def test_an_imported_schema_can_be_registered_again(module_db, registrars):
    arguments = {"subject": "stored", "format": "avro", "definition": as_hex('"int"')}
    row = call(module_db, "schema_import", id=9000, **arguments)
    for function, more in registrars:
        assert call(module_db, function, **arguments, **more) == row
    module_db.sql(call(module_db, "definitions"))
