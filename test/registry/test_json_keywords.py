"""The keywords, patterns and formats that real schemas have are checked whole, or the schema is refused."""

import contextlib
import functools
import json

import pytest

from cluster import Database, fetch
from failures import error_of
from json_checks import breach_of, register, verdicts
from managed import script

pytestmark = pytest.mark.both_installs

ADD_BYTES = "SELECT acemq.outbox_add_bytes('', %s, %s, content_type => 'application/json')"
DRAFT_4 = {"$schema": "http://json-schema.org/draft-04/schema#"}
TREE = {"type": "object", "properties": {"children": {"items": {"$ref": "#"}}}}


@pytest.fixture
def session(module_session):
    module_session.autocommit = True
    return module_session


def check(session, schema, valid, invalid):
    """Returns the breaches of the invalid payloads."""
    session.notices.clear()
    subject, error = register(session, json.dumps(schema))
    assert error is None and session.notices == []
    assert verdicts(session, subject, [json.dumps(payload) for payload in valid]) == [None] * len(valid), schema
    breaches = verdicts(session, subject, [json.dumps(payload) for payload in invalid])
    assert None not in breaches, (schema, breaches)
    return breaches


def nested(depth, leaf):
    return '{"children": [' * depth + leaf + "]}" * depth


def test_keywords(session):
    cases = [
        (TREE, [{"children": [{"children": []}]}], {"children": [42]}, '$.children[0] breaks "type"'),
        ({"maxLength": 2000}, ["é" * 2000], "é" * 2001, '$ breaks "maxLength"'),
        ({"items": {"minLength": 300}}, [["😀" * 300] * 70], ["😀" * 300, "😀" * 299], '$[1] breaks "minLength"'),
        ({"propertyNames": {"maxLength": 300}}, [{"a" * 300: 1}], {"a" * 301: 1}, '$ breaks "propertyNames"'),
        ({"uniqueItems": True}, [[1, "1", True, [1]], list(range(17))], [*range(20), 1.0], '$ breaks "uniqueItems"'),
        ({"maxProperties": 1}, [{}, {"a": 1}], {"a": 1, "b": 2}, '$ breaks "maxProperties"'),
        ({"allOf": [{"properties": {"a": {}}}], "unevaluatedProperties": False}, [{"a": 1}], {"a": 1, "b": 2},
         '$.b breaks "unevaluatedProperties"'),
        ({"type": "string", "nullable": True}, [None, "a"], 1, '$ breaks "type"'),
        ({"oneOf": [{"type": "string", "format": "uri"}, {"const": ""}]}, ["", "https://a.example"], 1,
         '$ breaks "const"'),
        ({"oneOf": [{"format": "date"}, {"format": "date-time"}]}, ["2026-03-01", "2026-03-01T12:00:00Z"], "x",
         '$ breaks "anyOf"'),
        ({"oneOf": [{"properties": {"kind": {"const": kind}, "n": {"maximum": 1}}} for kind in "ab"]},
         [{"kind": "b", "n": 1}], {"kind": "b", "n": 2}, '$.n breaks "maximum"'),
        ({"properties": {name: {"$id": "Node", "type": "array", "items": {"$ref": "Node"}} for name in "ab"}},
         [{"a": [[]], "b": [[[]]]}], {"b": [[1]]}, '$.b[0][0] breaks "type"'),
        (DRAFT_4 | {"example": {"id": "a"}, "default": {"id": "b"}, "items": {"$ref": "#/definitions/n"},
                    "definitions": {"n": {"const": 1}}}, [[1]], [2], '$[0] breaks "const"'),
        ({"properties": {"$use": {"const": {"$use": "#/a"}}}}, [{"$use": {"$use": "#/a"}}], {"$use": {}},
         '$."$use" breaks "const"')]
    for schema, valid, invalid, breach in cases:
        assert check(session, schema, valid, [invalid]) == [breach]


def test_a_tuple_may_have_its_later_spelling_in_2019(session):
    """Effect writes this for its target jsonSchema2019-09."""
    pair = {"$schema": "https://json-schema.org/draft/2019-09/schema", "prefixItems": [{"type": "number"}] * 2}
    check(session, pair | {"items": False}, [[1, 2]], [[1, "a"], [1, 2, 3]])
    check(session, pair | {"items": {"type": "string"}}, [[1, 2, "a"]], [["a", "b"]])


def test_a_reference_may_have_a_percent_encoded_slash(session):
    """ts-json-schema-generator names a generic type after its arguments."""
    names = {'File<"image/png">': {"const": 1}, "a": {"items": {"const": 1}}}
    for name in "File%3C%22image%2Fpng%22%3E", "a%2Fitems":
        check(session, {"items": {"$ref": f"#/definitions/{name}"}, "definitions": names}, [[1]], [[2]])


def test_a_branch_may_have_its_loose_format_indirectly(session):
    link = {"$ref": "#/$defs/link"}
    names = {"link": {"type": "string", "format": "uri"}, "alias": link, "text": {"type": "string"}}
    for branch in {"$ref": "#/$defs/alias"}, {"allOf": [link]}, {"$ref": "#/$defs/text", "format": "uri"}:
        check(session, {"oneOf": [branch, {"const": "self"}], "$defs": names}, ["self", "https://a.example"], [1])
    # The format of a property does not let an object fit two branches.
    either = {"oneOf": [{"required": ["url"], "properties": {"url": link}}, {"required": ["path"]}], "$defs": names}
    check(session, either, [{"url": "urn:a"}], [{"url": "urn:a", "path": "a"}])
    assert "refers to itself" in str(register(session, '{"oneOf": [{"allOf": [{"$ref": "#/oneOf/0"}]}]}')[1])


def test_a_union_with_a_branch_for_null_means_or_null(session):
    """NJsonSchema writes the first of these for an optional value of any type."""
    null, text = {"type": "null"}, {"type": ["string", "null"]}
    names = {"$defs": {"null": null, "alias": {"$ref": "#/$defs/null"}, "text": text}}
    check(session, {"oneOf": [{}, null]}, [None, 1, {}], [])
    check(session, {"oneOf": [{"nullable": True}, null]}, [None, 1], [])
    for branch in [null | {"title": "None"}, {"type": ["null"]}, {"const": None}, {"enum": [None]},
                   {"$ref": "#/$defs/alias"}, {"nullable": True}]:
        unions = {"first": {"oneOf": [branch, text]}, "last": {"oneOf": [{"$ref": "#/$defs/text"}, branch]}}
        check(session, {"properties": unions} | names, [dict.fromkeys(unions), dict.fromkeys(unions, "a")],
              [{"first": 1}, {"last": 1}])
    check(session, {"oneOf": [text, null], "anyOf": [{"maxLength": 1}]}, [None, "a"], [1, "ab"])
    check(session, {"oneOf": [{"$id": "List", "items": {"$ref": "#/$defs/n"}, "$defs": {"n": {"const": 1}}}, null]},
          [None, [1]], [[2]])
    # Other unions stay exclusive.
    check(session, {"oneOf": [text, {"type": ["integer", "null"]}]}, ["a", 1], [None])
    check(session, {"oneOf": [text, {"maxLength": 1}, null]}, ["ab"], ["a"])


def test_a_general_category_may_have_its_long_name(session):
    for name, member, other in [("Nonspacing_Mark", "\u0301", "a"), ("Dash_Punctuation", "-", "_"),
                                ("gc=Other_Letter", "中", "a"), ("LC", "ǅ", "中"), ("Cased_Letter", "é", "ʰ")]:
        check(session, {"pattern": rf"^\p{{{name}}}$"}, [member], [other])


def test_patterns(session):
    cases = [
        ("^[a-z0-9-_]+$", ["a-b_1"], ["a.b", "A"]), (r"^[\w-.]+$", ["a-b."], ["é", ","]),
        ("^a.b$", ["a-b", "a😀b"], ["a\rb", "a\nb", "a\u2028b", "a-b\n"]),
        (r"^\p{Lu}\p{L}+\P{N}$", ["Éloïse!", "Я中!"], ["éa!", "Ea1"]), (r"^[^\W\d_]+$", ["ab"], ["a1", "_", "é"]),
        (r"\bcat\b", ["a cat", "écat"], ["cats"]), (r"(?<!a)b(?=c)", ["xbc"], ["abc", "xb"]),
        (r"^(?<year>\d{4})-(?:0|1)+?$", ["2026-01"], ["٢٠٢٦-01"]), ("^(?i)a[^b]$", ["Ac"], ["aB"]),
        ("^(ab){256,600}$", ["ab" * 256, "ab" * 511, "ab" * 600], ["ab" * 255, "ab" * 601]),
        (r"^\x41\u00e9\u{1F600}\ud83d\ude00\/{[^]$", ["Aé😀😀/{\n"], ["A"]), (r"^[\s\S]\0$", ["\n\0"], ["ab"])]
    for pattern, valid, invalid in cases:
        check(session, {"pattern": pattern}, valid, invalid)


def test_formats_take_what_serializers_write(session):
    [(from_postgresql,)] = fetch(session, """SELECT jsonb_build_array(
        now(), now()::timestamp, timestamptz 'infinity', timestamp '0044-03-15 BC', timestamp '12026-01-01')""")
    cases = [
        ("date-time", [*from_postgresql, "2026-03-01 12:00:00.5", "2026-03-01T12:00+01:00[Europe/Berlin]",
                       "2000-02-29T12:00:00.000+0000", "1890-01-01T00:00:00+00:53:28", "2026-03-01 12:00:00 UTC"],
         ["yesterday", "2026-03-01", "1900-02-29T00:00:00Z", "2026-04-31T00:00:00Z", "2026-03-01T12:60:00Z", ""]),
        ("date", ["2028-02-29", "2026-03-01T00:00:00"], ["2026-02-29", "1.3.2026"]),
        ("time", ["12:30", "23:59:60Z", "12:30:00.1234567+01"], ["25:00:00", "noon"]),
        ("uuid", ["0B9F6C1E-6f0a-7c57-9d55-3c1f1f0f5a11"], ["yesterday", "0b9f6c1e-6f0a-7c57-9d55-3c1f1f0f5a11\n"]),
        ("email", ["a@b.de ", "josé@localhost"], ["ann", "@b.de"]), ("uri", ["/orders/42", "urn:a"], [""]),
        ("ipv4", ["10.0.255.1"], ["10.0.256.1", "10.0.1"]),
        ("ipv6", ["::", "::ffff:10.0.0.1", "fe80:0:0:0:0:0:0:1%eth0"], ["1::2::3", "12:30:00", "10.0.0.1"]),
        ("duration", ["01:30:00"], [])]
    for name, valid, invalid in cases:
        check(session, {"format": name}, valid, invalid)


def test_a_new_schema_that_cannot_be_checked_whole_is_refused(session):
    base = {"discriminator": {"propertyName": "kind", "mapping": {"a": "#/$defs/a"}}}
    cases = [
        ({"$ref": "order.json"}, 'the reference "order.json" cannot be followed'),
        ({"openapi": "3.0.0", "components": {"schemas": {"a": {"type": "string"}}}}, "applies none of them"),
        ({"items": {"$ref": "#/$defs/base"}, "$defs": {"base": base}}, 'only "discriminator" leads'),
        ({"$schema": "http://json-schema.org/draft-03/schema#"}, "older than draft 4"),
        ({"patternProperties": {"(": {}}}, 'the pattern "(" cannot be used'),
        *(({"pattern": pattern}, "cannot be used") for pattern in [
            "[a-", "a)", "[z-a]", r"(.)\1", r"\p{Script=Greek}", "[a-z-[aeiou]]", "[[:alpha:]]", "(?s).", "a(?i)b",
            "(?>a)", "a++", "***=a", r"\h", "a{,3}", "a{3,1}", "a{300,1}", "a\\", r"[\ud800-\udbff]"])]
    for schema, named in cases:
        _, error = register(session, json.dumps(schema))
        assert error and error.pgcode == "0A000" and named in error.diag.message_primary, (schema, error)
        assert "schema_import" in error.diag.message_hint
    assert "refers to itself" in str(register(session, '{"anyOf": [{"type": "null"}, {"$ref": "#"}]}')[1])


def test_depth_has_no_limit_but_the_parser_s(session):
    subject, _ = register(session, json.dumps(TREE))
    assert verdicts(session, subject, [nested(300, "{}")]) == [None]
    assert breach_of(session, subject, nested(300, "1")).endswith('...[0] breaks "type"')
    error = error_of(fetch, session, ADD_BYTES, (subject, nested(100_000, "{}").encode()))
    assert error.diag.message_primary.endswith("it is not JSON, or too large or deep to parse")


@pytest.mark.long_only
def test_trials_within_trials_have_no_limit_either(session):
    branch = {"type": "object", "properties": {"children": {"items": {"$ref": "#"}}}}
    subject, _ = register(session, json.dumps({"anyOf": [branch, branch | {"minProperties": 2}]}))
    assert [breach_of(session, subject, nested(500, leaf)) for leaf in ("{}", "1")] == [None, '$ breaks "anyOf"']


def test_a_large_payload_gets_the_verdict_of_a_small_one(session):
    line = {"oneOf": [{"properties": {"kind": {"const": n}, "sku": {"maxLength": 3}}, "required": ["kind"]}
                      for n in range(8)]}
    order = {"properties": {"lines": {"items": line, "contains": {"required": ["sku"]}}}}
    lines = [{"kind": n % 8, "sku": "abc", "note": "a" * 500} for n in range(200)]
    assert check(session, order, [{"lines": lines}], [{"lines": [*lines, {"kind": 7, "sku": "abcd"}]}]) == [
        '$.lines[200].sku breaks "maxLength"']


def test_a_breach_behind_a_condition_is_named_in_a_large_payload_too(session):
    lines = [{"sku": "a" * 500}] * 200
    schema = {"if": {"properties": {"lines": {"items": {"maxProperties": 1}}}},
              "then": {"properties": {"lines": {"items": {"required": ["sku"]}}}}, "else": {"required": ["note"]}}
    assert check(session, schema, [{"lines": lines}, {"lines": [*lines, {"a": 1, "b": 2}], "note": ""}],
                 [{"lines": [*lines, {}]}, {"lines": [*lines, {"a": 1, "b": 2}]}]) == [
        '$.lines[200].sku breaks "required"', '$.note breaks "required"']


def test_long_lists_of_values(session):
    """They are searched by halving, so each value and each space between two of them is tried."""
    texts = ["", "A", "B", "Z", "a", "a b", "ab", "z", "é", "Я", "中", "\uff5e", "😀", '"', "%s"]
    numbers = [-10, -9, -0.5, 0, 1, 2, 2.5, 9, 10, 100, 10 ** 30]
    allowed = [*texts, *numbers, None, True, [1], {"a": 1}]
    others = [*(text + "!" for text in texts), *(number + 0.25 for number in numbers[:-1]),
              10 ** 31, "1", False, [], {}]
    for item in {"enum": allowed}, {"oneOf": [{"const": value} for value in allowed]}:
        check(session, item, [*allowed, 1.0], others)
    check(session, {"properties": dict.fromkeys(texts, True), "additionalProperties": False},
          [dict.fromkeys(texts, 1)], [{text + "!": 1} for text in texts])
    constants = [{"const": 1}, {"enum": [2]}, {"const": 3, "type": "string"}]
    check(session, {"oneOf": [*constants, {"const": 1.0}]}, [2], [1, 3])
    check(session, {"oneOf": [*constants, {"type": "integer", "minimum": 2}]}, [1, 3], [2, 0])


def test_tags_and_sets_keep_their_meaning(session):
    tagged = {"oneOf": [{"properties": {"kind": {"const": kind}, kind: {"type": "integer"}}} for kind in "ab"]}
    check(session, tagged, [{"kind": "a", "b": "x"}, {"a": "x"}], [{}, 1, {"kind": "c"}, {"kind": "a", "a": "x"}])
    check(session, {"not": tagged}, [{}, 1], [{"kind": "a"}, {"a": "x"}])
    line = {"required": ["sku", "n"], "properties": {"sku": {"type": "string"}, "n": {"type": "integer"}}}
    one = {"sku": "a", "n": 1}
    check(session, {"items": line, "uniqueItems": True},
          [[one, one | {"sku": "b"}], [one, one | {"n": 2}], [one, one | {"x": 1}], [one, 1, 2]],
          [[one, one | {"sku": "b"}, one | {"n": 1.0}], [1, 1], [one | {"n": n % 16} for n in range(17)]])


def test_a_tagged_tree_with_unevaluated_properties_is_walked_once(session):
    """Trying each level twice would never end."""
    schema = {"unevaluatedProperties": False, "oneOf": [
        {"properties": {"kind": {"const": kind}, "next": {"$ref": "#"}}} for kind in "ab"]}
    chain = functools.reduce(lambda inner, _: {"kind": "b", "next": inner}, range(40), {"kind": "a"})
    assert check(session, schema, [chain], [chain | {"other": 1}]) == ['$.other breaks "unevaluatedProperties"']


def test_many_lengths_share_few_regular_expressions(session):
    limits = range(20, 220, 2)
    schema = {"properties": {str(n): {"maxLength": n} for n in limits}}
    check(session, schema, [{str(n): "é" * n for n in limits}, {"218": "é" * 218}],
          [{"20": "a" * 21}, {"218": "a" * 219}])
    [(regexes,)] = fetch(session, """
        SELECT count(DISTINCT m)
        FROM acemq.schema_validator JOIN acemq.validator_detail USING (subject, version),
             regexp_matches(path::text, 'like_regex "[^"]*"', 'g') m
        WHERE jsonb_array_length(nodes) > 100""")
    assert 0 < regexes < 24


@pytest.mark.extension_only("the plain install needs a UTF8 database", cases=["LATIN1", "SQL_ASCII"])
@pytest.mark.parametrize("encoding", ["UTF8", "LATIN1", pytest.param("SQL_ASCII", marks=pytest.mark.long_only)])
def test_what_jsonb_cannot_hold_is_checked_too(cluster, install, encoding):
    name = f"json_{encoding.lower()}_{install}"
    cluster.sql(f"CREATE DATABASE {name} ENCODING {encoding} LOCALE 'C' TEMPLATE template0")
    with contextlib.ExitStack() as cleanup:
        db = Database(cluster, name)
        cleanup.callback(db.drop)
        db.sql(script() if install == "plain" else "CREATE EXTENSION acemq")
        session = cleanup.enter_context(contextlib.closing(db.connect(autocommit=True)))
        subject, error = register(session, r'''{"properties": {"id": {"type": "integer"}, "note": {"maxLength": 2},
                                               "name": {"enum": ["Zo\u00eb", "\u00c4", "\u00ff",
                                                                 "A", "B", "Z", "a", "b", "z"]}}}''')
        assert error is None

        def breach(member, identifier):
            try:
                fetch(session, ADD_BYTES, (subject, f'{{"id": {identifier}, {member}}}'.encode()))
            except session.DataError as refusal:
                return refusal.diag.message_primary.split(": ")[-1]
            return None

        for member in [r'"note": "a\ud83d"', r'"note": "\ude00\u0000"', r'"note": "\ud83d\ude00€"', '"note": "😀é"',
                       r'"name": "Zo\u00eb", "x": "\\ud83d\"€\udc00"', '"name": "Zoë"', '"x": [1e999999, 1E-99999]']:
            assert [breach(member, 1), breach(member, '"x"')] == [None, '$.id breaks "type"'], member
        assert breach(r'"note": "ab\ud83d"', 1) == '$.note breaks "maxLength"'
        assert breach('"x": 1', "NaN").startswith("it is not JSON")
