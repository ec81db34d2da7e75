"""No small payload may cost minutes or hundreds of megabytes.  These tests count visits and memory, and not time."""

import contextlib
import functools
import itertools
import json
import pathlib
import random
import re
import string

import pytest

from cluster import fetch
from json_checks import breach_of, register, verdicts
from json_schemas import validator

pytestmark = pytest.mark.both_installs

DRAFT = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
SELF = {"$ref": "#"}
CALLS = "SELECT coalesce(sum(calls), 0)::int FROM pg_stat_xact_user_functions WHERE starts_with(funcname, '_json_')"


@pytest.fixture
def session(module_db):
    connection = module_db.connect(autocommit=True)
    # The timeout only ends a check that would otherwise take years.
    fetch(connection, "SET track_functions = pl; SET statement_timeout = '60 s'")
    yield connection
    connection.close()


def visits(session, subject, payload):
    """The calls of the walker's functions for one payload, and whether it is valid."""
    fetch(session, "BEGIN")
    [(before,)] = fetch(session, CALLS)
    fetch(session, "SAVEPOINT adding")
    breach = breach_of(session, subject, json.dumps(payload))
    fetch(session, "ROLLBACK TO adding")
    [(after,)] = fetch(session, CALLS)
    fetch(session, "ROLLBACK")
    return after - before, breach is None


def chain(depth, level, leaf):
    return functools.reduce(lambda inner, _: level(inner), range(depth), leaf)


def assert_linear(session, subject, level, leaf):
    """Returns whether the payload is valid at each depth.  A path alone proves the last levels, hence the margin."""
    (shallow, first), (deep, second) = (visits(session, subject, chain(depth, level, leaf)) for depth in (16, 32))
    assert deep <= 3 * shallow, (shallow, deep)
    return first, second


def filter_tree(tag):
    lists = [{"required": [name], "properties": tag(name) | {name: {"type": "array", "items": SELF}}}
             for name in ("all", "any")]
    leaf = {"required": ["field"], "properties": tag("is") | {"field": {"type": "string"}}}
    return {"type": "object", "oneOf": [*lists, leaf], "unevaluatedProperties": False}


BASE = {"type": "object", "properties": {"all": {"items": SELF}, "field": {"type": "string"}}}
TREES = {
    "filter": filter_tree(lambda name: {"op": {}}),
    "filter with tags": filter_tree(lambda name: {"op": {"enum": [name, "group"]}}),
    "subclass or base": {"anyOf": [{"allOf": [BASE], "required": ["op"]}, BASE]},
    "declared twice": {"allOf": [BASE, BASE | {"required": ["op"]}]},
    "condition": {"if": BASE, "then": BASE | {"required": ["op"]}, "else": False}}


@pytest.mark.parametrize("name", TREES)
def test_a_tree_is_walked_once(session, name):
    subject, _ = register(session, json.dumps(TREES[name]))
    for field, is_valid in ("price", True), (1, False):
        assert assert_linear(session, subject, lambda inner: {"op": "group", "all": [inner]},
                             {"op": "group", "field": field}) == (is_valid, is_valid)


def recursive_branch(chance, depth):
    """A schema for the links of a chain, which leads back to the root in one or more ways."""
    def inner():
        return recursive_branch(chance, depth - 1)

    member = chance.choice([SELF, {"items": SELF}, {"contains": SELF}, {"prefixItems": [SELF]}, {"not": {"not": SELF}},
                            {"unevaluatedItems": SELF}, {"anyOf": [SELF, {"items": SELF, "type": "array"}]}])
    if depth == 0 or chance.random() < 0.3:
        return chance.choice([
            {"properties": {"next": member, "kind": {"enum": chance.sample("abc", 2)}}},
            {"properties": {"next": member, "kind": {"const": chance.choice("ab")}}},
            {"properties": {"next": member, "n": {"type": "integer"}}, "required": [chance.choice(["n", "next"])]},
            {"properties": {"next": member, "kind": {}}, "patternProperties": {"^ne": member, "^n$": {"minimum": 0}}},
            {"properties": {"kind": {}, "n": {"minimum": 0}}, "additionalProperties": member},
            {"properties": {"kind": {}, "n": {"minimum": 0}}, "unevaluatedProperties": member}])
    return chance.choice([
        *[lambda: {chance.choice(["anyOf", "oneOf", "allOf"]): [inner() for _ in range(chance.randint(2, 3))]}] * 4,
        lambda: {"if": inner(), "then": inner(), "else": inner()},
        lambda: {"dependentSchemas": {"kind": inner(), "next": inner()}}])()


@pytest.mark.long_only
def test_twice_the_depth_takes_about_twice_the_visits(session, by_size):
    """jsonschema is exponential itself, so it gives the verdicts of shallow payloads only."""
    walked = 0
    seeds = range(by_size(gate=10, release=100, long=1500))
    for seed in seeds:
        chance = random.Random(seed)
        schema = DRAFT | {chance.choice(["anyOf", "anyOf", "oneOf"]): [recursive_branch(chance, 1) for _ in range(2)]}
        schema |= chance.choice([{}, {}, {"unevaluatedProperties": False}])
        subject, error = register(session, json.dumps(schema))
        assert error is None, (seed, schema)
        for is_in_array, leaf in itertools.product([False, True], [{"kind": "a", "n": 1}, {"kind": "c", "n": -0.5}]):
            def level(inner, is_in_array=is_in_array):
                return {"kind": "a", "next": [inner] if is_in_array else inner}

            shallow, deep = (visits(session, subject, chain(depth, level, leaf))[0] for depth in (16, 32))
            assert deep <= 3 * shallow, (seed, schema, is_in_array, leaf)
            walked += deep > 1.5 * shallow
            payload = chain(2, level, leaf)
            [breach] = verdicts(session, subject, [json.dumps(payload)])
            assert validator(schema).is_valid(payload) == (breach is None), (seed, schema, payload, breach)
    assert walked >= len(seeds)


def megabytes(database, statement, *arguments):
    """By how much the peak memory of a new session grows."""
    with contextlib.closing(database.connect()) as fresh:
        status = pathlib.Path(f"/proc/{fresh.get_backend_pid()}/status")
        before = int(re.findall(r"VmHWM:\s*(\d+)", status.read_text())[0])
        fetch(fresh, statement, arguments)
        return (int(re.findall(r"VmHWM:\s*(\d+)", status.read_text())[0]) - before) / 1024


CODES = ["".join(letters) for letters in itertools.product(string.ascii_uppercase, repeat=3)]
LISTS = {
    "250 codes": ({"enum": CODES[:250]}, CODES[:250]),
    "5000 numbers": ({"enum": list(range(5000))}, range(0, 5000, 7)),
    "titled constants": ({"oneOf": [{"const": code, "title": code} for code in CODES[:250]]}, CODES[:250]),
    "typed constants": ({"anyOf": [*({"const": code, "type": "string"} for code in CODES[:250]), {"type": "null"}]},
                        CODES[:250])}


@pytest.mark.parametrize("name", LISTS)
def test_a_long_list_of_values_takes_little_memory(module_db, session, name):
    item, values = LISTS[name]
    subject, _ = register(session, json.dumps({"items": item}))
    payload = json.dumps(list(itertools.islice(itertools.cycle(values), 5000)))
    add = "SELECT acemq.outbox_add('', %s, %s)"
    assert megabytes(module_db, add, subject, payload) - megabytes(module_db, add, "no schema", payload) < 25


@pytest.mark.long_only
def test_a_large_payload_takes_little_more_memory_than_parsing(module_db, session):
    line = {"oneOf": [{"properties": {"kind": {"const": n}, "sku": {"type": "string"}}} for n in range(8)]}
    subject, _ = register(session, json.dumps({"properties": {"lines": {"items": line}}}))
    payload = json.dumps({"lines": [{"kind": n % 8, "sku": "abc"} for n in range(50_000)]})
    assert megabytes(module_db, "SELECT acemq.outbox_add('', %s, %s)", subject, payload) < 3 * megabytes(
        module_db, "SELECT %s::jsonb IS NULL", payload)
