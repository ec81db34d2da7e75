"""The settings acemq.traceparent and acemq.tracestate, on both installs and without a collector."""

import json
import random
import re

import pytest

from cluster import fetch
from consuming import WAIT, call, consume, publish, role
from traced_saga import start_saga

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
OTHER = "00-" + "a" * 32 + "-" + "b" * 16 + "-01"
SET = f"SET LOCAL acemq.traceparent = '{PARENT}'; SET LOCAL acemq.tracestate = 'k=v';"


def context_of(message):
    return message.headers.get("traceparent"), message.headers.get("tracestate")


def test_every_function_adds_the_context_of_its_transaction(either):
    db = either
    db.vhost.declare("q", "changes")
    db.sql("""CREATE TABLE t (id int PRIMARY KEY); GRANT INSERT ON t TO PUBLIC;
              CREATE TRIGGER t AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('changes');
              SELECT acemq.declare_pipeline('p', '{a}')""")
    call(db, "topology_wait", f"{WAIT} s")
    with role(db, "producer") as producer:
        db.sql(f"""SET LOCAL ROLE {producer}; {SET}
            INSERT INTO t VALUES (1);
            SELECT acemq.outbox_add('', 'q', '1'), acemq.outbox_add_bytes('', 'q', 'x', headers => '{{"a": 1}}'),
                   acemq.outbox_add_raw('', 'q', 'x'), acemq.schedule_in('0 s', '', 'q', '1'),
                   acemq.schedule_at(now(), '', 'q', '1', via => 'ladder'),
                   acemq.slip_start('[{{"routing_key": "q"}}]', '1'), acemq.pipeline_start('p', '1')""")
    messages = db.vhost.drain("q", 7, WAIT) + [db.vhost.get("p.a", WAIT)]
    assert [context_of(message) for message in messages] == [(PARENT, "k=v")] * 8

    db.sql("SELECT acemq.outbox_add('', 'q', '1')")
    assert context_of(db.vhost.get("q", WAIT)) == (None, None)


@pytest.mark.long_only
def test_a_header_in_the_call_wins(either):
    for function in ("outbox_add", "outbox_add_raw"):
        for headers, expected in (({"traceparent": OTHER}, (OTHER, None)), ({"traceparent": None}, (None, None)),
                                  ({"tracestate": "own=1"}, (PARENT, "own=1"))):
            either.sql(f"{SET} SELECT acemq.{function}('', 'q', '1', headers => %s)", (json.dumps(headers),))
            assert context_of(either.vhost.get("q", WAIT)) == expected


def expected_context(parent, state):
    """The W3C's rules for traceparent, and the manual's for tracestate."""
    version, *fields = parent.strip(" \t\r\n").split("-")
    if (len(fields) < 3 or version == "ff" or (version == "00" and len(fields) > 3)
            or not all(re.fullmatch("[0-9a-f]{%d}" % size, text)
                       for text, size in zip([version, *fields], (2, 32, 16, 2)))
            or int(fields[0], 16) == 0 or int(fields[1], 16) == 0):
        return None
    state = state.strip(" \t\r\n")
    is_valid = "=" in state and len(state) <= 1024 and re.fullmatch("[\t -~]+", state)
    flags = int(fields[2], 16) & (3 if version == "00" else 1)
    return {"traceparent": f"00-{fields[0]}-{fields[1]}-{flags:02x}", **({"tracestate": state} if is_valid else {})}


@pytest.mark.long_only
def test_invalid_values_are_ignored(either):
    chance = random.Random(41)

    def damaged(text):
        at = chance.randrange(len(text) + 1)
        return text[:at] + chance.choice(["", "", *"0fF-g é\n\t'\"\\"]) + text[at + chance.randrange(2):]

    parents = [PARENT, f" {PARENT}\n", PARENT.upper(), PARENT + "-", "ff" + PARENT[2:], "01" + PARENT[2:], "",
               f"cc{PARENT[2:]}-what\nis to come", f"cc{PARENT[2:]}x", f"00-{'0' * 32}{PARENT[35:]}",
               f"{PARENT[:36]}{'0' * 16}-01", PARENT[:-1] + "0"]
    states = ["", "a=1, b@c=2 ", "no pair", "a=é", "a=1\r\nb=2", "a=" + "x" * 1022, "a=" + "x" * 1023]
    cases = [(parent, state) for parent in parents for state in states]
    cases += [(damaged(chance.choice(parents)), damaged(chance.choice(states))) for _ in range(400)]
    cases += [(f"{version}{PARENT[2:-2]}{flags:02x}", "") for version in ("00", "cc") for flags in range(256)]
    connection = either.connect()
    for parent, state in cases:
        fetch(connection, "SELECT set_config('acemq.traceparent', %s, true), set_config('acemq.tracestate', %s, true),"
                          " acemq.outbox_add('', 'q', '1')", (parent, state))
    assert [headers for (headers,) in fetch(connection, "SELECT headers FROM acemq.outbox ORDER BY id")] == [
        expected_context(*case) for case in cases]


def test_the_context_does_not_count_against_the_size_limit(either):
    for add in ("outbox_add('', 'q', '1', headers => h)", "outbox_add_raw('', 'q', '1', headers => h)",
                "schedule_in('0 s', '', 'q', '1', headers => h, via => 'ladder')"):
        either.sql(f"""{SET} SELECT set_config('acemq.tracestate', 'a=' || repeat('x', 1022), true);
                       SELECT acemq.{add} FROM jsonb_build_object('filler', repeat('x', 65536 - 800)) h""")
        assert context_of(either.vhost.get("q", WAIT)) == (PARENT, "a=" + "x" * 1022)


def test_a_handler_can_set_a_context_for_one_message(db):
    db.vhost.declare("out")
    consume(db, f"IF m.payload = '1' THEN {SET} END IF; PERFORM acemq.outbox_add('', 'out', '1'); RETURN '1';",
            returns="jsonb", mode="serve")
    for payload, expected in ((1, (PARENT, "k=v")), (2, (OTHER, "own=1"))):
        publish(db, payload, reply_to="out", headers={"traceparent": OTHER, "tracestate": "own=1"})
        of_reply = (OTHER, "own=1") if db.is_plain else expected  # acemq-relay encodes its headers before the call
        assert [context_of(message) for message in db.vhost.drain("out", 2, WAIT)] == [expected, of_reply]


@pytest.mark.extension_only("the plain install has no steps of routing slips")
def test_a_slip_keeps_its_context_and_counts_for_no_pipeline(db):
    db.vhost.declare("out")
    consume(db, "RETURN m.payload;", returns="jsonb", mode="step")
    for stops in (["q"], ["q", "out"]):
        db.sql(f"{SET} SELECT acemq.slip_start(%s, '1')", (json.dumps([{"routing_key": stop} for stop in stops]),))
    assert context_of(db.vhost.get("out", WAIT)) == (PARENT, "k=v")
    assert db.sql("SELECT labels FROM acemq.metrics WHERE name LIKE 'acemq.pipeline.%'") == []


@pytest.mark.extension_only("the plain install has no sagas")
def test_a_saga_keeps_its_context_when_it_compensates(db):
    db.vhost.declare("undo")
    start_saga(db, SET, '{"routing_key": "undo"}')
    assert context_of(db.vhost.get("undo", WAIT)) == (PARENT, "k=v")
