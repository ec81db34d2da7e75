"""Random calls of the functions that the extension has in C and the plain SQL install in SQL, and their outcomes."""

import json
import re

import psycopg2

from cluster import fetch

# For each argument: valid values, then others.  A call has at most one of the others, since the order of checks
# is not promised.
NAMES = ["a", "b", "é" * 127, "x" * 255, "it's \\ \"so\"\n"], [None, "", " ", "é" * 128, "x" * 256]
TEXTS = [None, "", "a", "message", "é" * 300], ["x" * 70000]
SPANS = ["1 h", "1 day 0.0004 s", "1 mon"], [None, "-1 us", "50 days", "101 years", "102 years", "9999999 years"]
TIMES = ["2001-01-01", "2090-01-01"], [None, "infinity", "-infinity", "1800-01-01", "2300-01-01"]
BYTES = ["", r"\xac0100ff", r"\xac01016b", r"\xac0102", "x" * 3000], [None, r"\xac0101", r"\xac0101ff", "x" * 5000]
HEADERS = [None, "{}", "[]", "null", '{"CC": null}', '{"x-acemq-claim": "c"}'], [
    "1", "[1]", '{"": 1}', '{"a": {"": 1}}', '{"CC": "a"}', '{"BCC": ["a"]}', '{"x-acemq-id": null}',
    '{"x-schedule-a": 1}', '{"a": 1e-400}', '{"a": 1e-320}', '{"a": 9223372036854775808}', '{"a": 1e400}',
    '{"a": "x", "b": -9223372036854775809}', '{"a": {"b": 9223372036854775808}}', '{"a": [9223372036854775808]}',
    *(json.dumps({"é" * n: 1}) for n in (64, 65)), *('{"a": %s}' % ("[" * n + "]" * n) for n in (32, 33))]
VALUES = {
    **dict.fromkeys(["routing_key", "ordering_key", "subject", "definition", "base", "reason", "key"], NAMES),
    **dict.fromkeys(["type", "correlation_id", "causation_id"], TEXTS),
    **dict.fromkeys(["expiration", "delay", "lease", "retention", "older_than"], SPANS),
    **dict.fromkeys(["not_before", "due", "registered_at"], TIMES),
    **dict.fromkeys(["version", "priority", "partitions", "id", "threshold"], ([1, 2, 7, 255], [None, 0, -1, 256])),
    **dict.fromkeys(["owner", "format"], (["a", "b"], ["", "é" * 32, "é" * 33, "é" * 65])),
    "request": (["", "é"], [None, "x" * 70000]),
    "result": (TEXTS[0], ["é" * (2**19 + 1)]),
    "headers": HEADERS,
    "exchange": (["", "amq.topic", *NAMES[0]], ["amq.default", *NAMES[1]]),
    "message_id": ([*map(str, range(40)), *NAMES[0]], NAMES[1]),
    "reply_to": (NAMES[0], ["amq.rabbitmq.reply-to.x", *NAMES[1]]),
    "content_type": (["text/plain", " Application/JSON; a=b", "a+json", "+json", "a/b; charset=utf-8"],
                     ["image/png", "a/b;Charset=latin1", 'a/b; charset="UTF-16"', *NAMES[1]]),
    "persistent": ([None, True], [False]),
    "via": ([None, "Outbox"], ["ladder", "LADDER", "", "broker"]),
    "payload": (['{"b":  1, "a": "é"}', "null", json.dumps("x" * 3000)], [None, "", "{", "\ufeff{}", r'"\u0000"']),
    "properties": (
        [None, "[]", '{"message_id": null, "delivery_mode": null, "route": "a"}', '{"message_id": 7.0, "type": ""}',
         '{"content_type": "a", "content_encoding": "é", "delivery_mode": 1, "priority": "255", "correlation_id": 1.50,'
         ' "reply_to": "r", "expiration": 0, "timestamp": 1e9, "user_id": "u", "app_id": "a", "cluster_id": "c"}'],
        ["1", '{"headers": 1}', '{"type": true}', '{"priority": 256}', '{"expiration": "1 s"}', '{"timestamp": -1}',
         '{"delivery_mode": 0}', '{"message_id": ""}', json.dumps({"type": "é" * 128})]),
}

# The arrays of outbox_add_many(), and the arguments of outbox_add() that their elements are.
ELEMENTS = {"payloads": "payload", "message_ids": "message_id", "ordering_keys": "ordering_key"}

SIGNATURES = """
    SET LOCAL quote_all_identifiers = off;
    SELECT proname, proargnames, proargtypes::regtype[]::text[], pronargs - pronargdefaults FROM pg_proc
    WHERE pronamespace = 'acemq'::regnamespace AND proname ~ %s AND proargtypes[0] IS DISTINCT FROM 'uuid'::regtype
    ORDER BY oid"""


def random_json(rng, depth=0):
    kind = rng.randrange(3 if depth < 3 else 1) if depth else 1
    if kind == 0:
        return rng.choice([None, True, False, "", "é\n", 0, -2**63, 2**63 - 1, 1.0, rng.random(), 1e-300])
    members = {rng.choice("abcdé") * rng.randint(1, 3): random_json(rng, depth + 1) for _ in range(rng.randrange(4))}
    return members if kind == 1 else list(members.values())


def random_array(rng, argument, length, is_odd):
    valid, others = VALUES[ELEMENTS[argument]]
    if argument == "payloads":
        others = [None, json.dumps("x" * 5000)]
    else:
        valid = valid + [None] * (len(valid) // 3)
    elements = rng.choices(valid, k=length)
    if is_odd and elements:
        elements[rng.randrange(length)] = rng.choice(others)
    return elements


def random_arguments(rng, arguments, types, required):
    """The name, type and value of each argument that the call passes."""
    given = [pair for i, pair in enumerate(zip(arguments or [], types)) if i < required or rng.random() < 0.4]
    odd = rng.randrange(len(given) + 2)
    length = rng.randrange(6) if "payloads" in (arguments or []) else None
    chosen = []
    for i, (argument, type_name) in enumerate(given):
        if argument in ELEMENTS:
            value = random_array(rng, argument, length, i == odd)
        else:
            value = rng.choice((BYTES if type_name == "bytea" else VALUES[argument])[i == odd])
        if argument == "headers" and i != odd and rng.random() < 0.7:
            value = json.dumps(random_json(rng))
        chosen.append((argument, type_name, value))
    return chosen


def random_call(rng, name, *signature):
    arguments = random_arguments(rng, *signature)
    named = ", ".join(f"{argument} => %s::{type_name}" for argument, type_name, _ in arguments)
    return f"SELECT acemq.{name}({named})::text", [value for _, _, value in arguments]


def outcome(connection, query, values=None):
    """The SQLSTATE, or the rows without generated ids and clock times, and the number of warnings."""
    del connection.notices[:]
    try:
        rows = fetch(connection, query, values)
    except psycopg2.Error as error:
        return error.pgcode, 0
    masked = [re.sub(r"\w{8}(-\w{4}){3}-\w{12}|[\d/-]{10} [\d:]{8}\.\d+", "?", str(row)) for row in rows]
    return masked, sum("shared_preload_libraries" not in notice for notice in connection.notices)
