"""outbox_add_many() has the results, warnings and errors of a call of outbox_add() for each element."""

import json
import random
import re

import psycopg2
import pytest

from cluster import fetch
from twin_calls import ELEMENTS, SIGNATURES, random_arguments

ROWS = """
    SELECT to_jsonb(o) - '{id, created_at, body}'::text[],
           md5(acemq.claim_check_decode(body)), acemq.claim_check_key(body) IS NULL
    FROM acemq.outbox o ORDER BY id"""
UUID = r"\w{8}(-\w{4}){3}-\w{12}"
CONTEXTS = ["", "SET LOCAL acemq.origin = ''",
            f"SET LOCAL acemq.traceparent = '00-{'a' * 32}-{'b' * 16}-01'; SET LOCAL acemq.tracestate = 'a=b'"]


def call(function, arguments):
    """The driver would write a list of nulls as a literal, which depends on array_nulls."""
    named, values = [], []
    for name, type_name, value in arguments:
        is_array = isinstance(value, list)
        placeholder = f"ARRAY[{', '.join(['%s'] * len(value))}]" if is_array else "%s"
        named.append(f"{name} => {placeholder}::{type_name}")
        values += value if is_array else [value]
    return f"SELECT acemq.{function}({', '.join(named)})", values


def single_calls(arguments):
    count = next(len(value) for name, _, value in arguments if name == "payloads")
    return [call("outbox_add", [(ELEMENTS[name], type_name[:-2], value[n]) if name in ELEMENTS
                                else (name, type_name, value) for name, type_name, value in arguments])
            for n in range(count)]


def rolled_back(session, context, calls):
    """The SQLSTATE, or the ids, warnings and rows.  Generated ids are numbered, which keeps their order visible."""
    fetch(session, f"BEGIN; {context}")
    del session.notices[:]
    try:
        results = [fetch(session, *one)[0][0] for one in calls]
        ids = results[0] if results and isinstance(results[0], list) else results
        warnings = [notice.splitlines()[:2] for notice in session.notices if "shared_preload_libraries" not in notice]
        text = repr((ids, warnings, fetch(session, ROWS)))
    except psycopg2.Error as error:
        return error.pgcode
    finally:
        fetch(session, "ROLLBACK")
    numbers = {}
    return re.sub(UUID, lambda found: str(numbers.setdefault(found.group(), len(numbers))), text)


def compare(session, arguments, context=""):
    expected = rolled_back(session, context, single_calls(arguments))
    assert rolled_back(session, context, [call("outbox_add_many", arguments)]) == expected, arguments
    return expected


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_random_calls(both, long_run):
    thresholds = "SET LOCAL acemq.claim_check_threshold = {}", "UPDATE acemq.settings SET claim_check_threshold = {}"
    for session, set_threshold in zip(both, thresholds):
        rng = random.Random(90)
        (signature,) = fetch(session, SIGNATURES, ("^outbox_add_many$",))
        fetch(session, "SELECT acemq.outbox_add('a', 'a', 'null', message_id => n::text) FROM generate_series(0, 4) n")
        outcomes = [compare(session, random_arguments(rng, *signature[1:]),
                            f"{rng.choice(CONTEXTS)}; {set_threshold.format(rng.choice([-1, -1, 3002, 3003]))}")
                    for _ in range(3000 if long_run else 200)]
        assert {"22001", "22004", "22023", "54000"} <= set(outcomes)
        assert any("its id is in use" in outcome for outcome in outcomes)


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_limits_apply_to_each_element(both):
    """The longest message id decides whether the headers fit."""
    route = [("exchange", "text", "e"), ("routing_key", "text", "k")]
    for session in both:
        refused = [compare(session, [*route, ("payloads", "jsonb[]", ["1", json.dumps("x" * size)])]) == "54000"
                   for size in (4094, 4095)]
        assert refused == [False, True]
        refused = [compare(session, [*route, ("payloads", "jsonb[]", ["1", "2", "3"]),
                                     ("message_ids", "text[]", ["a", "x" * 255, None]),
                                     ("headers", "jsonb", json.dumps({"a": "x" * size}))]) == "54000"
                   for size in range(64_500, 65_500, 100)]
        assert not refused[0] and refused[-1]


@pytest.mark.long_only
@pytest.mark.compares_installs
def test_the_shapes_of_the_arrays(both):
    add = "SELECT acemq.outbox_add_many('e', 'k', {})"
    for session in both:
        for arguments, state, name in [
                ("NULL", "22004", "payloads"), ("'{{1, 2}, {3, 4}}'", "22023", "payloads"),
                ("'{1, 2}', message_ids => '{a}'", "22023", "message_ids"),
                ("'{1, 2}', message_ids => '{{a, b}}'", "22023", "message_ids"),
                ("'{1}', ordering_keys => '{a, b}'", "22023", "ordering_keys"),
                ("'{1}', ordering_keys => '{}'", "22023", "ordering_keys"),
                ("ARRAY['1', NULL]::jsonb[]", "22004", "payload")]:
            with pytest.raises(psycopg2.Error, match=f'argument "{name}"') as error:
                fetch(session, add.format(arguments))
            assert error.value.pgcode == state
        assert fetch(session, add.format("'{}'")) == [([],)]
        shifted = "'[5:6]={1, 2}', message_ids => '[0:1]={a, b}', ordering_keys => '[-3:-2]={c, d}'"
        assert fetch(session, add.format(shifted)) == [(["a", "b"],)]
        assert fetch(session, "SELECT concat(convert_from(body, 'UTF8'), message_id, ordering_key)"
                              " FROM acemq.outbox ORDER BY id") == [("1ac",), ("2bd",)]
