"""The same seeded calls give the same results, rows and SQLSTATEs in the extension and in the plain SQL install."""

import json
import random
import re

import psycopg2
import pytest

from cluster import fetch
from managed import OWNER, plain_database, script
from unusual import SHADOW, UNUSUAL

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
    *(json.dumps({"é" * n: 1}) for n in (64, 65)), *('{"a": %s}' % ("[" * n + "]" * n) for n in (32, 33))]
VALUES = {
    **dict.fromkeys(["routing_key", "ordering_key", "subject", "definition", "base", "reason", "key"], NAMES),
    **dict.fromkeys(["type", "correlation_id", "causation_id"], TEXTS),
    **dict.fromkeys(["expiration", "delay", "lease", "retention", "older_than"], SPANS),
    **dict.fromkeys(["not_before", "due", "registered_at"], TIMES),
    **dict.fromkeys(["version", "priority", "partitions", "id", "threshold"], ([1, 2, 7, 255], [None, 0, -1, 256])),
    **dict.fromkeys(["owner", "format"], (["a", "b"], ["", "é" * 32, "é" * 33, "é" * 65])),
    "headers": HEADERS,
    "exchange": (["", "amq.topic", *NAMES[0]], ["amq.default", *NAMES[1]]),
    "message_id": ([*map(str, range(40)), *NAMES[0]], NAMES[1]),
    "reply_to": (NAMES[0], ["amq.rabbitmq.reply-to.x", *NAMES[1]]),
    "content_type": (["text/plain", " Application/JSON; a=b", "a+json", "+json", "image/png", "a/b; charset=utf-8"],
                     ["a/b;Charset=latin1", 'a/b; charset="UTF-16"', *NAMES[1]]),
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

SIGNATURES = """
    SET LOCAL quote_all_identifiers = off;
    SELECT proname, proargnames, proargtypes::regtype[]::text[], pronargs - pronargdefaults FROM pg_proc
    WHERE pronamespace = 'acemq'::regnamespace AND proname ~ %s AND proargtypes[0] IS DISTINCT FROM 'uuid'::regtype
    ORDER BY oid"""
# Times differ between the two calls, so they are compared in whole days from the row's creation.
TABLES = [
    """SELECT to_jsonb(o) - '{id, created_at, not_before, ladder_due_at, body, properties}'::text[],
              encode(body, 'escape'), encode(properties, 'escape'),
              round(extract(epoch FROM not_before - created_at) / 86400),
              round(extract(epoch FROM ladder_due_at - created_at) / 86400) FROM acemq.outbox o ORDER BY id""",
    "SELECT message_id, state, claimed_by, expires_at - recorded_at FROM acemq.idempotency ORDER BY 1",
    "SELECT to_jsonb(r) - 'registered_at', last_id FROM acemq.schema_registry r, acemq.schema_registry_seq ORDER BY id",
    "SELECT md5(payload) FROM acemq.claim_check ORDER BY 1"]


def random_json(rng, depth=0):
    kind = rng.randrange(3 if depth < 3 else 1) if depth else 1
    if kind == 0:
        return rng.choice([None, True, False, "", "é\n", 0, -2**63, 2**63 - 1, 1.0, rng.random(), 1e-300])
    members = {rng.choice("abcdé") * rng.randint(1, 3): random_json(rng, depth + 1) for _ in range(rng.randrange(4))}
    return members if kind == 1 else list(members.values())


def random_call(rng, name, arguments, types, required):
    given = [pair for i, pair in enumerate(zip(arguments or [], types)) if i < required or rng.random() < 0.4]
    odd = rng.randrange(len(given) + 2)
    values = []
    for i, (argument, type_name) in enumerate(given):
        values.append(rng.choice((BYTES if type_name == "bytea" else VALUES[argument])[i == odd]))
        if argument == "headers" and i != odd and rng.random() < 0.7:
            values[-1] = json.dumps(random_json(rng))
    return f"SELECT acemq.{name}({', '.join(f'{a} => %s::{t}' for a, t in given)})::text", values


def outcome(connection, query, values=None):
    """The SQLSTATE, or the rows without generated ids and clock times, and the number of warnings."""
    del connection.notices[:]
    try:
        rows = fetch(connection, query, values)
    except psycopg2.Error as error:
        return error.pgcode, 0
    masked = [re.sub(r"\w{8}(-\w{4}){3}-\w{12}|[\d/-]{10} [\d:]{8}\.\d+", "?", str(row)) for row in rows]
    return masked, sum("shared_preload_libraries" not in notice for notice in connection.notices)


@pytest.fixture(params=[{}, UNUSUAL], ids=["usual", "unusual"])
def both(request, bare_cluster):
    """The settings are the database's, so they also apply to installing."""
    settings = request.param
    with bare_cluster.database("extension", {"acemq.max_body_size": "4kB"}, ()) as extension, \
            plain_database(bare_cluster, "plain", install=False) as plain:
        sessions = []
        for db, install, user in (extension, "CREATE EXTENSION acemq", "postgres"), (plain, script(), OWNER):
            db.sql(SHADOW + "; GRANT ALL ON SCHEMA shadow TO PUBLIC")
            for name, value in settings.items():
                db.sql(f"SELECT pg_catalog.set_config(%s, %s, true); ALTER DATABASE {db.name} SET {name} FROM CURRENT",
                       (name, value))
            fetch(db.connect(True, user=user), install)
            sessions.append(db.connect(True, options="-c acemq.origin=here -c bytea_output=escape"))
            fetch(sessions[-1], "SET DateStyle = %s", (settings.get("DateStyle", "ISO"),))  # the driver has reset it
        plain.sql("UPDATE acemq.settings SET max_body_size = 4096")
        yield sessions


@pytest.mark.parametrize("functions, threshold", [
    ("^(outbox_(add|cancel|release|discard|purge)|schedule_)", -1),
    ("^(outbox_add|claim_check_)", 2000),
    ("^(idempotency_|partition|schema_(register|import|latest|by_id|versions))", -1)],
    ids=["outbox", "checks", "stores"])
def test_random_calls(both, functions, threshold, long_run):
    extension, plain = both
    fetch(extension, f"SET synchronous_commit = off; SET acemq.claim_check_threshold = {threshold}")
    fetch(plain, f"SET synchronous_commit = off; UPDATE acemq.settings SET claim_check_threshold = {threshold}")
    rng = random.Random(functions)
    signatures = fetch(extension, SIGNATURES, (functions,))
    states = set()
    for _ in range(10000 if long_run else 500):
        call = random_call(rng, *rng.choice(signatures))
        expected, got = outcome(extension, *call), outcome(plain, *call)
        # Whether a repeated schedule_in() warns depends on the time since the first.
        assert got[0] == expected[0] and (got[1] == expected[1] or "schedule_in" in call[0]), call
        states.add(expected[0] if isinstance(expected[0], str) else "ok")
    assert states >= {"ok", "22001", "22004", "22023"}
    for table in TABLES:
        assert outcome(plain, table) == outcome(extension, table)
        fetch(plain, table)


@pytest.mark.long_only
@pytest.mark.parametrize("via", ["outbox", "ladder"])
def test_every_odd_header(both, via):
    for headers in HEADERS[1]:
        call = "SELECT acemq.schedule_in('1 h', 'e', 'k', '1', headers => %s, via => %s)", (headers, via)
        assert outcome(both[1], *call) == outcome(both[0], *call), headers


def test_row_changes(both):
    changes = """
        SET timezone = 'Asia/Tokyo'; SET datestyle = 'SQL, DMY';
        CREATE TABLE public.t (id int, at timestamptz, "a, b" text, secret text, j json, PRIMARY KEY (id, at))
            PARTITION BY LIST (id);
        CREATE TABLE public.part PARTITION OF t DEFAULT;
        CREATE TRIGGER a AFTER INSERT OR UPDATE OR DELETE ON t
            FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('e', '', ' Secret, "a, b"');
        INSERT INTO t SELECT n, '2030-01-02', 'x', 'y', '{"b": 1,  "a": null}' FROM generate_series(1, 2) n;
        UPDATE t SET j = NULL; UPDATE t SET id = 3 WHERE id = 1; DELETE FROM t WHERE id = 2;
        CREATE TRIGGER b AFTER TRUNCATE ON t EXECUTE FUNCTION acemq.outbox_trigger('e', 'prefix');
        UPDATE t SET id = 4; TRUNCATE t;
        SELECT routing_key, regexp_replace(convert_from(body, 'UTF8'), '[0-9]{13}|extension|plain', '', 'g'),
               min(id) OVER (PARTITION BY ordering_key), headers -> 'ordering-key' = to_jsonb(ordering_key)
        FROM acemq.outbox ORDER BY id"""
    expected = fetch(both[0], changes)
    assert len(expected) == 10 and fetch(both[1], changes) == expected


def test_row_changes_of_odd_tables(both):
    changes = r"""
        CREATE TABLE public.t (whole json, gone int, "k%s" int, n text, s int GENERATED ALWAYS AS (7) STORED);
        ALTER TABLE t DROP gone;
        CREATE TRIGGER a AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('e');
        CREATE TRIGGER b AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('e', '', 'n, k%s');
        CREATE TRIGGER c AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('e', '', 'whole,n,k%s,s');
        INSERT INTO t VALUES ($$"\u0000"$$, 1), ($${"\u0000": ["\ud800", 1e999999]}$$, 2), (NULL, NULL);
        UPDATE t SET n = $$\u0000$$; DELETE FROM t;
        SELECT routing_key, regexp_replace(convert_from(body, 'UTF8'), '[0-9]{13}|extension|plain', '', 'g'),
               ordering_key
        FROM acemq.outbox ORDER BY id"""
    expected = fetch(both[0], changes)
    assert len(expected) == 15 and fetch(both[1], changes) == expected


def test_no_function_depends_on_standard_conforming_strings(plain):
    assert plain.sql(r"""
        SELECT proname, token[1] FROM pg_proc, regexp_matches(prosrc, $$--[^\n]*|E?'(?:[^']|'\s*')*'$$, 'g') token
        WHERE pronamespace = 'acemq'::regnamespace AND token[1] ~ $$^'.*\\$$""") == []


@pytest.mark.long_only
@pytest.mark.parametrize("call", [
    "outbox_add('e', 'k', '1', reply_to => 'r', headers => %s)", "outbox_add_raw('e', 'k', '', NULL, %s)",
    "schedule_in('1 h', 'e', 'k', '1', via => 'ladder', headers => %s)", "declare_exchange('e', arguments => %s)"])
def test_size_limits_agree_to_the_byte(both, call):
    def largest(connection):
        low, high = 0, 70000
        while high - low > 1:
            middle = (low + high) // 2
            state, _ = outcome(connection, "SELECT acemq." + call, [json.dumps({"a": ["x" * middle, 1.5]})])
            low, high = (low, middle) if state == "54000" else (middle, high)
        return low

    assert 4000 < largest(both[0]) == largest(both[1]) < 65536


def test_every_function_and_column_of_the_extension_exists(both):
    objects = """
        SELECT concat_ws(' ', proname, pg_get_function_arguments(oid), pg_get_function_result(oid), provolatile)
        FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_'
        UNION SELECT concat_ws(' ', table_name, ordinal_position, column_name, data_type)
        FROM information_schema.columns WHERE table_schema = 'acemq'"""
    assert set(fetch(both[0], objects)) - set(fetch(both[1], objects)) == set()
    refusing = fetch(both[1], "SELECT proname FROM pg_proc WHERE prosrc ~ 'needs the acemq extension'"
                              " AND proname !~ '^(_|consumer_|saga_|avro_|request)'")
    assert {name for name, in refusing} == {
        "peek", "replay", "resend", "discard", "queue_info", "worker_restart",
        "schema_check", "schema_set_compatibility", "encrypt", "decrypt"}
    for call in ("consumer_seek('a', 'first')", "saga_start('a', '{}')", "peek('a')", "avro_decode('')"):
        assert outcome(both[1], "SELECT acemq." + call)[0] == "0A000"
