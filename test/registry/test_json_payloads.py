"""A JSON payload that breaks the schema of its type and version is not added."""

import json

import pytest

from cluster import fetch
from consuming import role
from failures import error_of

pytestmark = pytest.mark.both_installs

REGISTER = "SELECT acemq.schema_register_as(%s, %s, 'json-schema', %s)"
ORDER = {"type": "object", "required": ["id", "total"], "additionalProperties": False, "properties": {
    "id": {"type": "integer"}, "total": {"type": "integer", "minimum": 0}, "note": {"type": "string", "maxLength": 5},
    "lines": {"type": "array", "items": {"$ref": "#/$defs/a%20line"}}, "at": {"type": "string", "format": "date"},
    "gift": {"anyOf": [{"$ref": "#/$defs/a%20line"}, {"type": "null"}]}, "card": {}, "cvc": {}},
    "dependentRequired": {"card": ["cvc"]}, "dependencies": {"cvc": ["card"]},
    "$defs": {"a line": {"properties": {"sku code": {"pattern": r"^[\w-]+$"}}}}}
GOOD, BAD = '{"id": 1, "total": 6379}', '{"id": 1, "total": 63.79}'

CALLS = [
    *(f"outbox_add('', 'order', %(payload)s::{kind}, version => %(version)s)" for kind in ("text", "json", "jsonb")),
    "outbox_add('x', 'other', %(payload)s, type => 'order', version => %(version)s, message_id => 'm')",
    "outbox_add_bytes('', 'order', %(payload)s, version => %(version)s, content_type => 'Application/x+JSON; v=1')",
    "outbox_add_many('', 'order', ARRAY[%(payload)s]::jsonb[], version => %(version)s)",
    f"outbox_add_many('', 'order', ARRAY['{GOOD}', %(payload)s]::jsonb[], version => %(version)s)",
    "schedule_at(now(), '', 'order', %(payload)s, version => %(version)s)",
    "schedule_in('1 h', '', 'order', %(payload)s, version => %(version)s, via => 'ladder')"]


@pytest.fixture
def session(module_session):
    """Version 1 of the subject order is registered, and nothing is committed."""
    fetch(module_session, REGISTER, ("order", 1, json.dumps(ORDER)))
    return module_session


def refusal(session, statement, arguments=None):
    fetch(session, "SAVEPOINT attempt")
    error = error_of(fetch, session, statement, arguments, with_hint=True)
    fetch(session, "ROLLBACK TO attempt")
    return error


def add(session, payload, subject="order", version=1):
    return fetch(session, "SELECT acemq.outbox_add('', %s, %s, version => %s)", (subject, payload, version))


def refused_add(session, payload, subject="order", version=1):
    return refusal(session, "SELECT acemq.outbox_add('', %s, %s, version => %s)", (subject, payload, version))


@pytest.mark.quick
def test_every_way_to_add_is_checked_without_a_further_privilege(module_db):
    with role(module_db, "producer") as producer:
        session = module_db.connect()
        try:
            fetch(session, REGISTER, ("order", 1, json.dumps(ORDER)))
            fetch(session, f"SET LOCAL ROLE {producer}")
            for call in CALLS:
                fetch(session, f"SELECT acemq.{call}", {"payload": GOOD, "version": 1})
                error = refusal(session, f"SELECT acemq.{call}", {"payload": BAD, "version": 1})
                assert (error.pgcode, error.diag.message_primary) == (
                    "22023", 'the payload does not fit version 1 of subject "order": $.total breaks "type"'), call
                assert refusal(session, f"SELECT acemq.{call}", {"payload": GOOD, "version": 7}).pgcode == "AQ001"
        finally:
            session.close()


@pytest.mark.parametrize("change, named", [
    ({"total": -777}, '$.total breaks "minimum"'), ({"note": "secret777"}, '$.note breaks "maxLength"'),
    ({"extra": 777}, '$.extra breaks "additionalProperties"'), ({"card": 777}, '$ breaks "dependentRequired"'),
    ({"cvc": 777}, '$ breaks "dependencies"'), ({"gift": {"sku code": "é777"}}, '$.gift."sku code" breaks "pattern"'),
    ({"lines": [{}] * 5000 + [{"sku code": "7 77"}]}, '$.lines[5000]."sku code" breaks "pattern"'),
    ({"total": "777", "note": "a\0"}, '$.total breaks "type"'), ({"id": ...}, '$.id breaks "required"')],
    ids=lambda value: str(value)[:20])
def test_the_error_names_path_and_keyword_but_no_value(session, change, named):
    payload = {key: value for key, value in (json.loads(GOOD) | change).items() if value is not ...}
    error = refused_add(session, json.dumps(payload))
    assert error.diag.message_primary.endswith(named)
    assert "777" not in f"{error.diag.message_primary} {error.diag.message_detail} {error.diag.context}"


def test_valid_payloads_pass_even_beyond_jsonb(session):
    for member in r'"note": "a\u0000"', r'"note": "\ud83d"', r'"note": "\\u000"', '"card": 1e999999, "cvc": 1', \
                  '"at": "2028-02-29"', '"note": "😀😀😀😀😀"', '"id": 1.0':
        add(session, GOOD.replace("}", f", {member}}}"))
    assert refused_add(session, GOOD.replace("}", r', "note": "\ud83d"}'), version=2).pgcode == "AQ001"


def test_other_messages_are_not_checked(session):
    fetch(session, """
        SELECT acemq.schema_register('in.avro', 'avro', '"int"'), acemq.outbox_add('', 'in.avro', '{}', version => 9),
               acemq.outbox_add('', 'order', '{}', type => 'Order'), acemq.outbox_add_raw('', 'order', '{}'),
               acemq.outbox_add('', 'order', 'text', content_type => 'text/plain'),
               acemq.outbox_add_bytes('', 'order', '<order/>'),
               acemq.outbox_add('', 'q', '1', type => repeat('order', 300))""")
    assert fetch(session, "SELECT count(*) FROM acemq.outbox") == [(6,)]


def test_a_stored_schema_is_enforced_once_it_is_registered_again(module_db):
    """The upgrade leaves the registry as a library's INSERT does."""
    session = module_db.connect(autocommit=True)
    for n, again in enumerate(["schema_register_as(%(s)s, 1, 'json-schema', %(d)s)",
                               "schema_register(%(s)s, 'json-schema', %(d)s)",
                               "schema_import(%(id)s, %(s)s, 'json-schema', %(d)s)"]):
        names = {"s": f"stored {n}", "id": 1000 + 2 * n, "d": '{"type": "object"}'}
        module_db.sql("""INSERT INTO acemq.schema_registry SELECT %(id)s + v - 1, %(s)s, v, 'json-schema', d,
                         encode(sha256(d::bytea), 'hex'), now()
                         FROM (VALUES (1, %(d)s), (2, 'false')) s (v, d)""", names)
        for version in 1, 2, 3:
            add(session, "1", names["s"], version)
        assert error_of(module_db.sql, "SELECT acemq.schema_validate(%(s)s, '1')", names).pgcode == "22023"
        fetch(session, "BEGIN READ ONLY; SELECT acemq.schema_register(%(s)s, 'json-schema', %(d)s); COMMIT", names)
        add(session, "1", names["s"])
        module_db.sql(f"SELECT acemq.{again}", names)
        assert [error_of(add, session, "1", names["s"], version).pgcode for version in (1, 3)] == ["22023", "AQ001"]
        add(session, "1", names["s"], 2)
        module_db.sql("DELETE FROM acemq.schema_registry WHERE subject = %(s)s", names)
        add(session, "1", names["s"])
    module_db.sql("DELETE FROM acemq.outbox")


def test_a_rolled_back_schema_is_gone(session):
    fetch(session, "SAVEPOINT before")
    for definition, good, bad in ('{"type": "string"}', '"a"', "1"), ('{"type": "integer"}', "1", '"a"'):
        add(session, bad, "undone")
        fetch(session, REGISTER, ("undone", 1, definition))
        add(session, good, "undone")
        assert refused_add(session, bad, "undone").pgcode == "22023"
        fetch(session, "ROLLBACK TO before")


def test_schema_validate_reads_as_a_consumer(session):
    def state(*arguments):
        return refusal(session, "SELECT acemq.schema_validate(%s, %s, %s)", arguments).pgcode

    fetch(session, "SELECT acemq.schema_validate('order', %s), acemq.schema_register('a', 'avro', '1')", (GOOD,))
    assert [state("order", BAD, 1), state("order", GOOD, 2), state("typo", GOOD, 1), state("a", GOOD, 1),
            state("order", None, 1), state(None, GOOD, 1), state("order", GOOD, 0)] == [
        "22023", "AQ001", "AQ001", "AQ001", "22004", "22004", "22023"]
    fetch(session, "SELECT acemq.schema_set_compatibility('order', 'full_transitive')")
    fetch(session, "SELECT acemq.schema_validate('order', %s, 2)", (GOOD,))
    assert state("order", BAD, 2) == "22023" and refused_add(session, GOOD, version=2).pgcode == "AQ001"


def test_an_imported_schema_that_cannot_be_checked_whole_is_checked_in_part(session):
    """Nothing that depends on the other file or on the pattern may refuse a payload."""
    other = {"$ref": "other.json"}
    definition = json.dumps({"properties": {
        "tags": {"uniqueItems": True}, "text": {"maxLength": 2, "pattern": r"(.)\1"}, "not": {"not": {"items": other}},
        "one": {"oneOf": [other | {"type": "array"}, {"type": "array"}]}, "if": {"if": other, "then": False},
        "few": {"contains": other, "maxContains": 1}, "rest": other | {"unevaluatedProperties": False},
        "map": {"patternProperties": {r"\p{Greek}": {}}, "additionalProperties": False}}})
    assert refusal(session, REGISTER, ("gaps", 3, definition)).pgcode == "0A000"
    fetch(session, "SELECT acemq.schema_import(9100, 'gaps', 'json-schema', %s, 3)", (definition,))
    fetch(session, REGISTER, ("gaps", 3, definition))
    assert ["NOTICE" in notice and "checked only in part" in notice for notice in session.notices] == [True]
    add(session, '{"text": "ab", "not": [1], "one": [], "if": 1, "few": [1, 2], "rest": {"a": 1}, "map": {"a": 1}}',
        "gaps", 3)
    for payload in '{"tags": [1, 1]}', '{"text": "aaa"}', '{"one": 1}', '{"few": []}':
        assert refused_add(session, payload, "gaps", 3).pgcode == "22023"


def store_as_of_2_0_0(session, subject, path):
    fetch(session, "DELETE FROM acemq.validator_detail WHERE subject = %s", (subject,))
    fetch(session, "UPDATE acemq.schema_validator SET path = %s WHERE subject = %s", (path, subject))


def test_a_validator_of_2_0_0_stays_until_its_version_is_registered_again(session):
    definition = '{"properties": {"grams": {"type": "integer"}, "tags": {"uniqueItems": true}}}'
    listed = "SELECT detail FROM acemq._check_schemas() WHERE NOT ok"
    fetch(session, REGISTER, ("parcel", 1, definition))
    store_as_of_2_0_0(session, "parcel",
                      'strict $?((exists (@."grams")) is unknown || exists (@."grams"?(@.type() == "number")))')
    passed_before = ['{"tags": [1, 1]}', r'{"grams": "x", "note": "\ud83d"}', '{"grams": "x", "n": 1e999999}']
    for payload in passed_before:
        add(session, payload, "parcel")
    fetch(session, "SELECT acemq.outbox_add_bytes('', 'parcel', '[NaN]', content_type => 'application/json')")
    assert refused_add(session, '{"grams": "x"}', "parcel").diag.message_primary.endswith('$.grams breaks "type"')
    assert 'version 1 of "parcel"' in fetch(session, listed)[0][0]

    fetch(session, REGISTER, ("parcel", 1, definition))
    assert [refused_add(session, payload, "parcel").pgcode for payload in passed_before] == ["22023"] * 3
    assert fetch(session, listed) == []


def test_a_validator_of_2_0_0_stays_if_its_schema_no_longer_compiles(session):
    definition = '{"type": "object", "allOf": [{"$ref": "#"}]}'
    fetch(session, "SELECT acemq.schema_register('circle', 'json-schema', %s)", (definition,))
    store_as_of_2_0_0(session, "circle", 'strict $?(@.type() == "object")')
    fetch(session, REGISTER, ("circle", 1, definition))
    add(session, "{}", "circle")
    assert refused_add(session, "1", "circle").pgcode == "22023"


@pytest.mark.extension_only("in the plain install, a snapshot does not see the newer version at all")
def test_a_version_that_is_newer_than_the_snapshot_is_checked(module_db):
    session = module_db.connect()
    module_db.sql(REGISTER, ("known", 1, "{}"))
    fetch(session, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    for subject, version in ("known", 2), ("newer", 1):
        module_db.sql(REGISTER, (subject, version, '{"maxProperties": 1}'))
        add(session, '{"a": 1}', subject, version)
        assert refused_add(session, '{"a": 1, "b": 2}', subject, version).pgcode == "22023"
    session.close()


@pytest.mark.parametrize("definition, named", [
    ('{"required": "id"}', "#/required"), ('{"properties": {"id": "integer"}}', "#/properties/id"),
    ('{"properties": {"id": {"required": true}}}', "#/properties/id/required"), ('{"type": "int"}', "#/type"),
    ('{"type": [["null"]]}', "#/type"), ('{"items": {"minimum": "1"}}', "#/items/minimum"), ("[]", "#"),
    ('{"anyOf": {}}', "#/anyOf"), ('{"$ref": "#/$defs/typo"}', "#/$defs/typo"), ('{"multipleOf": 0}', "#/multipleOf"),
    ('{"$defs": {"unused": {"maxLength": -1}}}', "#/$defs/unused/maxLength"), ('{"enum": "a"}', "#/enum"),
    ('{"dependentRequired": {"a": "b"}}', "#/dependentRequired/a"), ('{"$ref": "#/%ff"}', "#/%ff")])
def test_only_schema_register_as_refuses_a_new_invalid_schema(session, definition, named):
    error = refusal(session, REGISTER, ("invalid", 1, definition))
    assert error.pgcode == "AQ009" and f"is not a valid JSON Schema: {named}" in error.diag.message_primary
    fetch(session, "SELECT acemq.schema_register('invalid', 'json-schema', %s)", (definition,))
    fetch(session, "SELECT acemq.schema_import(9000, 'invalid', 'json-schema', 'any text')")
    fetch(session, REGISTER, ("invalid", 1, definition))
    assert len(session.notices) == 2 and all("are not checked" in notice for notice in session.notices)
    for version in 1, 2:
        add(session, "1", "invalid", version)


def doubling(levels):
    return {"$ref": "#/$defs/0", "$defs": {
        str(n): {"properties": dict.fromkeys("ab", {"$ref": f"#/$defs/{n + 1}"} if n < levels else {"type": "null"})}
        for n in range(levels + 1)}}


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("definition", [
    json.dumps({"properties": {str(n): {} for n in range(30_000)}}),
    '{"not":' * 3000 + "{}" + "}" * 3000], ids=["wide", "deep"])
def test_a_schema_past_the_limits_is_refused_or_left_unchecked(session, definition):
    assert refusal(session, REGISTER, ("huge", 1, definition)).pgcode.startswith("54")
    fetch(session, "SELECT acemq.schema_register('huge', 'json-schema', %s)", (definition,))
    add(session, '{"a": 1}', "huge")


@pytest.mark.long_only
def test_definitions_that_are_too_large_to_copy_are_checked(session):
    fetch(session, REGISTER, ("doubling", 1, json.dumps(doubling(100))))
    add(session, '{"a":' * 101 + "null" + "}" * 101, "doubling")
    assert refused_add(session, '{"a":' * 101 + "1" + "}" * 101, "doubling").pgcode == "22023"


def test_long_lists_survive_a_dump(session):
    """A dump has the path as text, whose parser has a limited depth."""
    fetch(session, REGISTER, ("long", 1, json.dumps({"enum": list(range(20_000))})))
    fetch(session, "UPDATE acemq.schema_validator SET path = path::text::jsonpath")
    add(session, "19999", "long")
    add(session, GOOD)
    assert [refused_add(session, *case).pgcode for case in [("20000", "long"), (BAD,)]] == ["22023"] * 2
