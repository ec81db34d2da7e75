"""Which messages have the same key, which have none, and whose key is unknown."""

import json
import random

import pytest

from consuming import await_consumer, call, publish
from failures import error_of

pytestmark = pytest.mark.both_installs

UUID = "0b9f6c1e-5a7d-4e2b-9c3f-7d1e8a4b6c2d"
SAME = [("42", "42.0"), ("43.00", "43"), ("10000000", "1.0E7"), ("44", "440e-1"), ("1.5", "1.50"), ("0", "-0.0"),
        ("45", '"45"'), ('"46.0"', "46"), ("2.5", '"2.5"'), ("1e999999", "10e999998"), ("true", '"true"'),
        (f'"{UUID}"', f'"{UUID.upper()}"'), ('"é😀/"', r'"\u00e9\ud83d\ude00\/"'), (r'"x\u0000"', r'"\u0078\u0000"'),
        (f'{{"a": 1, "b": ["{UUID}"]}}', f'{{"b":["{UUID.upper()}"],"a":1.0}}')]
DIFFERENT = [('"abc"', '"ABC"'), ('"007"', "7"), ('"3.10"', '"3.1"'), ("50", "5"), ("6", "6.5"), ("8", "-8"),
             ("9007199254740993", "9007199254740992.0"), ('"9e1"', "90"), ('"11."', "11"),
             (f'"x{UUID}"', f'"x{UUID.upper()}"'), ("[1, 2]", "[2, 1]"), ('{"a": 1, "b": 2}', '{"a": 2, "b": 1}')]


def names(prefix, count):
    return " ".join(f"{prefix}{n}" for n in range(count))


def test_a_key_is_the_same_in_each_spelling(twin):
    # test_drain() reads a number only as far as jsonb can hold it.
    same = [pair for pair in SAME if not (twin.is_drained and "e9999" in pair[0])]
    pairs = same + DIFFERENT
    twin.start(names("first", len(pairs)), ordered_by="payload:k")
    for n, (first, second) in enumerate(pairs):
        twin.send(f"first{n}", f'"k": {first}')
        twin.send(f"same{n}" if n < len(same) else f"other{n - len(same)}", f'"k": {second}')
    twin.expect(names("other", len(DIFFERENT)), names("first", len(pairs)), names("same", len(same)))


@pytest.mark.long_only
def test_a_header_has_the_same_spellings_and_an_idempotency_key_has_not(twin):
    twin.start("a1 b1", ordered_by="header:k", idempotency_key="payload:event")
    for name, key, event in [("a1", 42, "1"), ("a2", "42.0", "2"), ("b1", UUID.upper(), "3"), ("b2", UUID, "4"),
                             ("c1", "c", "5"), ("c2", "c", "5.0"), ("c3", "c", f'"{UUID}"'),
                             ("c4", "c", f'"{UUID.upper()}"'), ("c5", "c", "5")]:
        twin.send(name, f'"event": {event}', {"k": key})
    twin.expect("c1 c2 c3 c4", "a1 b1", "a2 b2")


# As 3.0.0 has computed them: the lane from the key's text, and the rule from the host and the options.
LANES_OF_3_0_0 = r"""
    UPDATE acemq.dead_letter
    SET lane = hashtextextended(ordering_key, 0),
        lane_rule = (hashtextextended(%s || E' 6 payload:k\nid\nq', 0) << 32 >> 32)::integer | 1"""


@pytest.mark.long_only
@pytest.mark.parametrize("twin", ["broker"], indirect=True)
def test_another_spelling_waits_behind_rows_of_the_previous_release(twin):
    db = twin.db
    twin.start("a1 b1", ordered_by="payload:k")
    for name, key in [("a1", "42.0"), ("b1", f'"{UUID.upper()}"'), ("a2", "42")]:
        twin.send(name, f'"k": {key}')
    twin.expect("", "a1 b1", "a2")
    with db.relay_stopped():
        db.sql(LANES_OF_3_0_0, ("acemq-relay" if db.is_plain else "extension",))
        for name, key in [("a3", "42"), ("b2", f'"{UUID}"'), ("c1", "43")]:
            twin.send(name, f'"k": {key}')
    twin.expect("c1", "a1 b1", "a2 a3 b2")
    twin.cure()
    twin.expect("a1 a2 a3 b1 b2 c1")
    assert (twin.order_of("a1 a2 a3"), twin.order_of("b1 b2")) == ("a1 a2 a3", "b1 b2")


REFUSED_BY_JSONB = [r'"a\u0000b"', r'"\ud83d"', r'"\ude00 \ud83d"', "1e999999", r'{"\u0000": 1}']


def test_json_that_jsonb_refuses_keeps_its_key(twin):
    twin.start("a b", ordered_by="payload:k")
    twin.send("a", '"k": 7')
    for n, note in enumerate(REFUSED_BY_JSONB):
        twin.send(f"behind{n}", f'"note": {note}, "k": 7')
    twin.send("b", r'"k": 8, "note": "\u0000"')
    twin.send("c", '"k": 8')
    twin.send("d", '"k": 9')
    twin.expect("d", "a b", names("behind", len(REFUSED_BY_JSONB)) + " c")


@pytest.mark.parametrize("members, content_type", [
    ('"k": 7, "ratio": NaN', "application/json"),
    pytest.param('"k": 7, "ratio": NaN', "text/plain", marks=pytest.mark.long_only),
    pytest.param('"k": 8,', "application/json", marks=pytest.mark.long_only)])
def test_a_body_that_does_not_parse_passes_nothing(twin, members, content_type):
    twin.start("a", ordered_by="payload:k")
    twin.send("a", '"k": 7')
    twin.send("b", members, content_type=content_type)
    twin.send("c", '"k": 9')
    twin.expect("", "a", "b c")
    twin.cure()
    twin.expect("a b c")
    assert twin.order_of("a b c") == "a b c"


@pytest.mark.long_only
def test_a_body_that_does_not_claim_to_be_json_waits_for_no_key(twin):
    twin.start("a", ordered_by="payload:k")
    twin.send("a", '"k": 7')
    twin.send("b", '"k": NaN', content_type="text/csv")
    twin.expect("b", "a")


def test_null_is_no_key_but_a_missing_value_may_be_any(twin):
    twin.start("null1 null2 missing", ordered_by="payload:o.k")
    twin.send("null1", '"o": {"k": null}')
    twin.send("null2", '"o": null')
    twin.send("null3", '"o": {"k": null}')
    twin.send("keyed", '"o": {"k": "null"}')
    twin.expect("null3 keyed", "null1 null2")
    assert twin.db.sql("SELECT DISTINCT ordering_key FROM acemq.dead_letters") == [(None,)]
    twin.send("missing", '"o": {}')
    twin.expect("null3 keyed", "null1 null2", is_stopped=True)


@pytest.mark.long_only
@pytest.mark.parametrize("twin", ["broker"], indirect=True)
def test_a_header_of_null_is_no_key(twin):
    """Only another publisher sends one."""
    twin.start("a", ordered_by="header:k")
    await_consumer(twin.db, state="consuming")
    for name in "ab":
        publish(twin.db, {"name": name}, message_id=name, headers={"k": None})
    twin.expect("b", "a")


@pytest.mark.long_only
def test_null_is_a_value_in_a_compound_key(twin):
    twin.start("a", ordered_by="payload:tenant, payload:k")
    for name, tenant, key in [("a", "null", 1), ("b", "null", 1.0), ("c", "null", 2), ("d", '"null"', 1)]:
        twin.send(name, f'"tenant": {tenant}, "k": {key}')
    twin.expect("c d", "a", "b")
    assert twin.db.value("SELECT ordering_key FROM acemq.dead_letters") == "null, 1"


@pytest.mark.long_only
@pytest.mark.parametrize("twin", ["broker"], indirect=True)
def test_null_keys_are_no_problem(twin):
    twin.start(ordered_by="payload:k")
    for n in range(12):
        twin.send(f"m{n}", '"k": null')
    twin.expect(names("m", 12))
    await_consumer(twin.db, acked=12, problem=None)


def random_value(generator, depth):
    scalars = [None, True, 1, 2.5, "", "k", 'q"\\', "é"]
    if depth == 0 or generator.random() < 0.2:
        return generator.choice(scalars)
    items = [random_value(generator, depth - 1) for _ in range(generator.randrange(4))]
    return items if generator.random() < 0.4 else dict(zip(generator.sample(["k", "o", "0", 'x"'], 4), items))


@pytest.mark.long_only
@pytest.mark.parametrize("twin", ["broker"], indirect=True)
@pytest.mark.parametrize("path", ["o.k", "o.0.k", "o.-1"])
def test_a_path_finds_what_postgresql_finds(twin, path):
    generator = random.Random(path)
    twin.start(names("m", 300), ordered_by=f"payload:{path}", on_error="dead_letter", dead_letters="table",
               max_attempts=2, retry_delay="1 h", retry_delay_max="1 h")
    for n in range(300):  # of two equal names, the last counts
        values = [json.dumps(random_value(generator, 3), indent=generator.choice([None, 1])) for _ in range(2)]
        twin.send(f"m{n}", f'"o": {values[0]}, "\\u006f": {values[1]}')
    twin.send("last", '"o": null')
    await_consumer(twin.db, acked=1, in_flight=0)
    rows = twin.db.sql("SELECT ordering_key, payload #> %s FROM acemq.held_messages", (path.split("."),))
    assert len(rows) > 5
    assert all(found == (shown if isinstance(found, str) else json.loads(shown)) for shown, found in rows)


@pytest.mark.parametrize("twin", ["drain"], indirect=True)
def test_a_selector_in_another_syntax_is_refused(twin):
    twin.start()
    for option in ("ordered_by", "idempotency_key"):
        for selector in ("payload:items[0].id", "payload:/a/b", "id, payload:a['b']", "payload:$['a']",
                         "payload:items.*.id", "payload:a->>'b'", "payload:{a}", "payload:#/a"):
            error = error_of(twin.define, **{option: selector})
            assert (error.pgcode, "payload:items.0.id" in error.diag.message_hint) == ("22023", True), selector
        for selector in ("payload:items.0.id", "payload:$id", "payload:a/b", "payload:@id", "header:a[0]"):
            twin.define(**{option: selector})

    twin.db.sql("UPDATE acemq.consumer SET ordered_by = 'payload:items[0].id'")
    twin.define(ordered_by="payload:items[0].id")
    call(twin.db, "consumer_alter", "q", concurrency=2)
