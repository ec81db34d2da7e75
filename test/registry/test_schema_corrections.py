"""What a release may change in a JSON schema, and the way out that each refusal names."""

import json

import pytest

from consuming import call
from failures import error_of

pytestmark = pytest.mark.both_installs


def register(db, subject, version, schema, function="schema_register_as"):
    """The id of the row."""
    arguments = [subject, version, *["json-schema"] * (function == "schema_register_as"), json.dumps(schema)]
    return db.value(f"SELECT id FROM acemq.{function}({', '.join(['%s'] * len(arguments))})", arguments)


def correct(db, subject, version, schema):
    return register(db, subject, version, schema, "schema_correct")


def refusal(*arguments, function=register):
    error = error_of(function, *arguments, with_hint=True)
    return error.pgcode, error.diag.message_hint


def fields(**properties):
    return {"type": "object", "properties": properties}


def documented(text):
    """A schema with this text in each place that is an annotation."""
    notes = {"title": text, "description": text, "examples": [text], "$comment": text} if text else {}
    return {**notes, "$defs": {"title": {**notes, "type": "string"}}, "additionalProperties": notes,
            "properties": {"description": {**notes, "items": {"anyOf": [notes, {"not": notes}]}},
                           "properties": {"prefixItems": [notes], "$ref": "#/$defs/title", **notes}}}


def test_a_corrected_docstring_is_the_same_version(module_db):
    first = register(module_db, "docs", 1, documented("teh order"))
    stored = module_db.sql("SELECT * FROM acemq.schema_versions('docs')")
    assert [register(module_db, "docs", 1, documented(text)) for text in ("the order", None)] == [first, first]
    assert module_db.sql("SELECT * FROM acemq.schema_versions('docs')") == stored

    second = register(module_db, "docs", 2, documented("the order"))
    assert second != first
    assert [register(module_db, "docs", version, documented("the order")) for version in (1, 2)] == [first, second]


@pytest.mark.parametrize("before, after", [
    (fields(title={"type": "string"}), fields()),
    (fields(description={"type": "string"}), fields(description={"type": "integer"})),
    tuple({"$ref": "#/$defs/examples", "$defs": {"examples": part}} for part in ({"type": "string"}, {})),
    ({"const": {"title": "a"}}, {"const": {"title": "b"}}),
    ({"enum": [{"description": "a"}]}, {"enum": [{}]}),
    ({"default": {"title": "a"}}, {"default": {"title": "b"}}),
    ({"dependencies": {"title": ["a"]}}, {"dependencies": {"title": ["b"]}}),
    ({"anyOf": [{"title": "a"}]}, {"anyOf": [{"title": "a"}, {"title": "b"}]})])
def test_data_that_is_named_like_an_annotation_counts(module_db, before, after):
    subject = json.dumps(before)
    register(module_db, subject, 1, before)
    assert refusal(module_db, subject, 1, after)[0] == "23505"


def homes(schema):
    """Files that apply this schema by a reference, or hold it as a component."""
    def component(name, ref="Order"):
        return {"$ref": f"#/components/schemas/{ref}", "components": {"schemas": {"Order": {}, name: schema}}}

    names = "Order", "description", "properties", "enum"
    return {**{f"component {name}": component(name, name) for name in names},
            **{f"unused component {name}": component(name, "Order") for name in names[1:]},
            "escaped": component("a/b c", "a~1b%20c"),
            "chain": {"items": {"$ref": "#/x/0"}, "x": [{"$ref": "#/y/title"}], "y": {"title": schema}},
            "message": {"$ref": "#/messages/paid/payload", "messages": {"paid": {"payload": schema}}},
            "anchor": {"$ref": "#line", "x": {"y": schema | {"$anchor": "line"}}},
            "dynamic": {"$dynamicRef": "#/x", "x": schema},
            "bundled": {"$ref": "urn:inner", "$defs": {"inner": {"$id": "urn:inner", "$ref": "#/x", "x": schema}}},
            "default": {"$ref": "#/default", "default": schema},
            "example": {"$ref": "#/examples/0", "examples": [schema]}}


def line(text="teh line", kind="string", value="a"):
    return {"description": text, "properties": {"description": {"type": kind, "title": text},
                                                "state": {"enum": [{"description": value}]}}}


@pytest.mark.parametrize("home", homes({}))
def test_only_annotations_may_change_wherever_a_schema_stands(module_db, home):
    first = register(module_db, home, 1, homes(line())[home])
    assert register(module_db, home, 1, homes(line("the line"))[home]) == first
    for changed in line(kind="integer"), line(value="b"), line() | {"properties": {}}, line() | {"required": ["a"]}:
        assert refusal(module_db, home, 1, homes(changed)[home])[0] == "23505", changed


@pytest.mark.parametrize("file", [
    lambda schema: {"$ref": "#/$defs/a/const", "$defs": {"a": {"const": schema}}},
    lambda schema: {"type": "object", "x-sample": schema},
    lambda schema: {"$ref": "#/x/a", "x": {"a": {}, "b": schema}},
    lambda schema: {"const": {"components": {"schemas": {"a": schema}}}}], ids=["const", "alone", "beside", "within"])
def test_what_may_be_data_has_no_annotations(module_db, file):
    subject = json.dumps(file({}))
    register(module_db, subject, 1, file({"description": "a"}))
    assert refusal(module_db, subject, 1, file({"description": "b"}))[0] == "23505"


def test_the_annotations_of_other_formats_count(module_db):
    call(module_db, "schema_register_as", "avro", 1, "avro", '{"type": "int", "title": "a"}')
    error = error_of(call, module_db, "schema_register_as", "avro", 1, "avro", '{"type": "int", "title": "b"}')
    assert error.pgcode == "23505" and "schema_correct" not in str(error)


def test_a_wrong_version_is_corrected_by_a_new_row(module_db):
    def add(payload):
        call(module_db, "outbox_add", "", "typo", json.dumps(payload))

    typo, right = {"required": ["totl"]}, {"required": ["total"]}
    call(module_db, "schema_set_compatibility", "typo", "full_transitive")
    first = register(module_db, "typo", 1, typo)
    assert error_of(add, {"total": 1}).pgcode == "22023"
    state, hint = refusal(module_db, "typo", 1, right)
    assert state == "23505" and "acemq.schema_correct()" in hint

    second = correct(module_db, "typo", 1, right)
    assert second > first == register(module_db, "typo", 1, typo)  # A rollback does not bring the typo back.
    assert correct(module_db, "typo", 1, right) == register(module_db, "typo", 1, right) == second
    assert module_db.sql("SELECT id, definition FROM acemq.schema_versions('typo')") == [
        (first, json.dumps(typo)), (second, json.dumps(right))]
    add({"total": 1})
    assert error_of(add, {"totl": 1}).pgcode == "22023"
    register(module_db, "typo", 2, right | {"title": "The level compares it with the correction alone"})


def test_a_correction_can_be_undone_and_keeps_to_the_rules(module_db):
    integer, number = fields(n={"type": "integer"}), fields(n={"type": "number"})
    call(module_db, "schema_set_compatibility", "undone", "backward")
    ids = [correct(module_db, "undone", 1, schema) for schema in (integer, number, integer)]
    assert ids == sorted(set(ids))
    assert error_of(call, module_db, "schema_validate", "undone", '{"n": 0.5}').pgcode == "22023"

    register(module_db, "undone", 2, fields(n={"type": "number"}, m={}))
    call(module_db, "schema_register_as", "not json", 1, "protobuf", "message M {}")
    for arguments, state in [(("undone", 2, fields(n={"type": "string"})), "AQ009"), (("undone", 2, integer), "23505"),
                             (("undone", 1, {"type": "nmber"}), "AQ009"), (("not json", 1, {}), "22023"),
                             (("undone", 0, {}), "22023"), ((None, 1, {}), "22004")]:
        assert refusal(module_db, *arguments, function=correct)[0] == state, arguments


CLOSED = {"additionalProperties": False}


@pytest.mark.parametrize("before, after, words", [
    (fields(n={"type": "integer"}), fields(n={"type": "number"}), ["new subject", "new routing key"]),
    (fields(n={"type": "string", "pattern": "^[0-9.]+$"}), fields(n={"type": "string"}), ["level to none"]),
    (fields(n={"type": "string", "pattern": "^a"}, z={"type": "integer"}), fields(n={"type": "string"}, z={}),
     ["new routing key"]),
    (fields(n={}) | CLOSED, fields(n={}, note={}) | CLOSED, ["additionalProperties", "zod", "invopop", "backward"])])
def test_a_refused_version_names_the_way_out(module_db, before, after, words):
    subject = json.dumps(before)
    call(module_db, "schema_set_compatibility", subject, "full")
    register(module_db, subject, 1, before)
    state, hint = refusal(module_db, subject, 2, after)
    assert state == "AQ009" and all(word in hint for word in words), hint
