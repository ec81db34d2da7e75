"""Compatibility levels for JSON schemas."""

import contextlib
import itertools
import json

import pytest

from cluster import fetch
from failures import error_of

pytestmark = pytest.mark.both_installs

REGISTER = "SELECT acemq.schema_register_as(%s, %s, 'json-schema', %s)"
LEVELS = ["none", "backward", "forward", "full", "backward_transitive", "forward_transitive", "full_transitive"]
subjects = (f"subject {n}" for n in itertools.count())


def thing(required="", **properties):
    return {"type": "object", "required": required.split(), "properties": {
        name: {"type": kind} if isinstance(kind, str) else kind for name, kind in properties.items()}}


def registered(db, *schemas):
    subject = next(subjects)
    for version, schema in enumerate(schemas, 1):
        db.sql("SELECT acemq.schema_import(last_id + 1, %s, 'json-schema', %s, %s) FROM acemq.schema_registry_seq",
               (subject, json.dumps(schema), version))
    return subject


def problems(db, old, new, level):
    return db.sql("SELECT path, problem FROM acemq.schema_check(%s, %s, %s)",
                  (registered(db, old), json.dumps(new), level))


@pytest.mark.quick
def test_each_level_fails_the_migration_of_a_breaking_version(module_db):
    for level, (new, refused_at) in itertools.product(LEVELS, [
            (thing(a="integer", c="string"), "forward_transitive full_transitive"),
            (thing("a", a="integer", c="string"), "backward full backward_transitive full_transitive"),
            (thing(a="number"), "forward full forward_transitive full_transitive"),
            (thing(a="integer", z="integer"), " ".join(LEVELS[4:]))]):
        subject = registered(module_db, thing("a", a="integer", z="string"), thing(a="integer", b="string"))
        module_db.sql("SELECT acemq.schema_set_compatibility(%s, %s)", (subject, level.upper()))
        found = module_db.sql("SELECT * FROM acemq.schema_check(%s, %s)", (subject, json.dumps(new)))
        assert bool(found) == (level in refused_at.split()), (level, new)
        if not found:
            module_db.sql(REGISTER, (subject, 3, json.dumps(new)))
            continue
        for call in REGISTER, "SELECT acemq.schema_register(%s, 'json-schema', %s || %s)":
            error = error_of(module_db.sql, call, (subject, 3 if call == REGISTER else " ", json.dumps(new)))
            assert error.pgcode == "AQ009" and "level {}: version {}, {}: {}".format(level, *found[0]) in str(error)


def event(name, **properties):
    return thing("kind", kind={"const": name}, **properties)


def tree(kind):
    return thing(value=kind, children={"type": "array", "items": {"$ref": "#"}})


CONDITION = {"if": {"required": ["a"]}, "then": {"required": ["b"]},
             "oneOf": [{"required": ["a"]}, {"required": ["b"]}]}


@pytest.mark.parametrize("old, new", [
    (thing(a="string"), thing(a="string", b="integer")), (thing(a="string") | {"title": "A"}, thing(a="string")),
    (thing(a="string", b="null") | CONDITION, thing(a="string", b="null", c="integer") | CONDITION),
    ({"oneOf": [event("a"), event("b")]}, {"oneOf": [event("b", n="integer"), event("a")]}),
    (tree("string"), tree("string") | {"properties": tree("string")["properties"] | {"more": {"type": "null"}}}),
    (thing(a=thing(b="null")), thing(a={"$ref": "#/$defs/a"}) | {"$defs": {"a": thing(b="null", c="null")}}),
    ({"type": ["string", "null"]}, {"anyOf": [{"type": "null"}, {"type": "string"}]}),
    (thing(a={"$ref": "money.json"}), thing(a={"$ref": "money.json"}, b="string"))])
def test_harmless_changes_are_full(module_db, old, new):
    assert problems(module_db, old, new, "full") == []


@pytest.mark.parametrize("old, new, path, problem", [
    (thing(total="number"), thing(total="integer"), "$.total", 'number may not keep to "type": "integer"'),
    (thing(a="string"), thing("b", a="string", b="string"), "$.b", "is required, but may be missing"),
    (thing(a="null", b="null"), thing(a="null") | {"additionalProperties": False}, "$.b", "is not allowed"),
    (thing(a="null") | {"additionalProperties": {"type": "string"}}, thing(b="integer"), "$.b", '"type"'),
    ({"enum": ["a", "b"]}, {"enum": ["a"]}, "$", '"b" may not keep to "enum"'),
    ({"pattern": "^a"}, {"pattern": "^[ab]"}, "$", 'cannot decide whether string keeps to "pattern"'),
    ({"type": "string"}, {"oneOf": [{"maxLength": 1}, {}]}, "$", "cannot decide whether string fits only one"),
    ({"oneOf": [event("a", n="number"), event("b", n="number")]},
     {"oneOf": [event("a", n="number"), event("b", n="integer")]}, "$.n", 'number may not keep to "type"'),
    (thing(to={"anyOf": [{"type": "null"}, thing(zip="string")]}),
     thing(to={"anyOf": [{"type": "null"}, thing(zip="integer")]}), "$.to.zip", 'string may not keep to "type"'),
    ({"$ref": "#a", "$defs": {"a": {"$anchor": "a"}}}, {"$ref": "#a", "$defs": {"a": {"$anchor": "a", "const": 1}}},
     "$", 'may not keep to "const"'),
    ({"required": "id"}, {}, "$", "not a valid JSON Schema: #/required")])
def test_a_problem_names_its_place(module_db, old, new, path, problem):
    found = problems(module_db, old, new, "backward")
    assert found and all(row[0] == path and problem in row[1] for row in found), found


def test_a_failed_assumption_about_a_cycle_is_not_kept(module_db):
    """While a is compared, b seems to fit.  The union hides that a does not."""
    def cycle(kind):
        a, b = {"$ref": "#/$defs/a"}, {"$ref": "#/$defs/b"}
        return thing(first={"anyOf": [a, thing(b={}, n="number")]}, second=b) | {
            "$defs": {"a": thing(b=b, n=kind), "b": thing(a=a)}}

    old = cycle("number")
    old["properties"]["first"] = {"$ref": "#/$defs/a"}
    assert any(path.startswith("$.second.a") for path, _ in problems(module_db, old, cycle("integer"), "backward"))


def shared(last):
    """100 kB, in which each of 100 definitions uses the next three, and the first."""
    return {"$ref": "#/$defs/0", "$defs": {str(n): thing(
        **{f"field_{i}": {"type": "string", "description": "a field of the object " * 2} for i in range(9)},
        **{f"next_{i}": {"$ref": f"#/$defs/{i % 100}"} for i in range(n + 1, n + 4)}, **(last if n == 99 else {}))
        for n in range(100)}}


@pytest.mark.long_only
def test_shared_definitions_are_compared_once(module_db):
    """Otherwise the budget would end these comparisons."""
    assert problems(module_db, shared({}), shared({"added": "string"}), "full") == []
    found = problems(module_db, shared({"n": "number"}), shared({"n": "integer"}), "backward")
    assert found and all(path.endswith(".n") for path, _ in found)


def test_what_earlier_versions_share_with_a_new_one_is_not_read_again(module_db):
    def version(added):
        shared_fields = {f"field_{n}": {"maxLength": n} for n in range(40)}
        return thing(lines={"items": thing(**shared_fields, **{f"added_{n}": "string" for n in range(added)})})

    def schemas_read(*earlier):
        subject = registered(module_db, *earlier)
        module_db.sql("SELECT acemq.schema_set_compatibility(%s, 'full_transitive')", (subject,))
        calls = "SELECT coalesce(pg_stat_get_xact_function_calls('acemq._json_modern'::regproc), 0)"
        with contextlib.closing(module_db.connect(options="-c track_functions=pl")) as session:
            fetch(session, REGISTER, (subject, 9, json.dumps(version(9))))
            return fetch(session, calls)[0][0]

    after_one = schemas_read(version(0))
    assert after_one > 40 > schemas_read(*map(version, range(5))) - after_one


@pytest.mark.long_only
def test_too_much_work_is_refused(module_db):
    def choices(kind):
        return {"allOf": [{"anyOf": [thing(**{f"a{n}": kind}), thing(**{f"b{n}": kind})]} for n in range(40)]}

    assert problems(module_db, choices("integer"), choices("number"), "backward") == [
        ("$", "new reader, old data: cannot decide, because it takes more than 20000 steps")]


def test_a_first_version_is_only_checked_for_mistakes(module_db):
    check = "SELECT version, problem FROM acemq.schema_check('none yet', %s, 'full')"
    assert module_db.sql(check, (json.dumps(thing(a="string")),)) == []
    assert module_db.sql(check, ('{"required": "id"}',)) == [
        (None, "not a valid JSON Schema: #/required must be an array of different names")]


def test_a_snapshot_without_the_level_registers_no_breaking_version(module_db):
    subject, session = registered(module_db, {"type": "number"}), module_db.connect()
    fetch(session, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    module_db.sql("SELECT acemq.schema_set_compatibility(%s, 'backward')", (subject,))
    error = error_of(fetch, session, REGISTER, (subject, 2, '{"type": "integer"}'))
    session.close()
    assert error.pgcode == ("40001" if module_db.is_plain else "AQ009")
