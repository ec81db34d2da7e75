"""Routing slips and pipelines, with pika as the other services."""

import datetime
import json
import random

import psycopg2
import pytest

from checks import await_until
from consuming import (WAIT, assert_clean, await_consumer, await_effects, call, calls, consume, effects, handler,
                       publish, publish_all, role)
from copies import restored_copy
from doctor import await_clean_doctor

SLIP = "acemq-routing-slip"
ECHO = "RETURN m.payload;"
CARRIED = {"x-tenant": "acme", "x-acemq-future": "kept", "x-acemq-correlation": "corr",
           "x-acemq-first-seen": 1761134400000,
           "traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}


def pipeline(db, in_sql="abc", code=ECHO, **options):
    """Pipeline p with steps a, b and c, consumers for some of them, and a queue "tap" with a copy of each hop."""
    call(db, "declare_pipeline", "p", list("abc"))
    db.sql("SELECT acemq.declare_queue('tap', 'classic'), acemq.bind('tap', 'p', s) FROM unnest('{b,c}'::text[]) s")
    call(db, "topology_wait", "60 s")
    for step in in_sql:
        consume(db, code, f"p.{step}", "jsonb", declare=False, mode="step", pipeline="p", **options)


def route(position=0, names="a,b,c"):
    return {"x-acemq-route": names, "x-acemq-route-position": position, "x-acemq-route-id": "run-1"}


def stop(name):
    return {"exchange": "p", "routingKey": name, "name": name}


def itinerary(steps, **more):
    return {SLIP: json.dumps({"steps": steps, **more})}


def send(db, step, headers):
    publish(db, {"n": 1}, step, "p", message_id="m1", headers={"x-acemq-id": "m1", **CARRIED, **headers})


def assert_hop(hop, cause):
    assert CARRIED.items() <= hop.headers.items()
    assert hop.headers["x-acemq-id"] == hop.properties.message_id != cause
    assert (hop.headers["x-acemq-causation"], hop.headers["x-acemq-attempt"]) == (cause, 1)
    assert (json.loads(hop.body), hop.properties.content_type) == ({"n": 1}, "application/json")
    assert hop.properties.delivery_mode == 2


@pytest.mark.quick
def test_a_route_is_followed(db):
    """SLIP-001, SLIP-004, SLIP-006, SLIP-008."""
    pipeline(db)
    send(db, "a", route())
    cause = "m1"
    for position, hop in enumerate(db.vhost.drain("tap", 2, WAIT), 1):
        assert_hop(hop, cause)
        assert route(position).items() <= hop.headers.items() and SLIP not in hop.headers
        assert hop.kinds["x-acemq-route-position"] == "I"
        cause = hop.properties.message_id
    await_effects(db, 3)
    for step in "abc":
        assert_clean(db, f"p.{step}")
    assert (calls(db), db.vhost.count("tap")) == (3, 0)


def test_an_itinerary_is_followed_and_outranks_a_route(db):
    """SLIP-002, SLIP-005, SLIP-007, SLIP-009."""
    pipeline(db, "ab")
    outside = {"exchange": "", "routingKey": db.vhost.declare('außen "1"')}
    send(db, "a", {**itinerary([stop("a"), stop("b"), outside]), **route()})
    first, last = db.vhost.get("tap", WAIT), db.vhost.get(outside["routingKey"], WAIT)
    assert_hop(first, "m1")
    assert_hop(last, first.properties.message_id)
    slip = json.loads(last.headers[SLIP])
    for done in slip["done"]:
        at = datetime.datetime.strptime(done.pop("completedAt"), "%Y-%m-%dT%H:%M:%S%z")
        assert abs(datetime.datetime.now(datetime.timezone.utc) - at).total_seconds() < 2 * WAIT
    assert slip == {"steps": [outside], "done": [stop("a"), stop("b")]}
    assert not route().keys() & last.headers.keys() and calls(db) == 2
    assert_clean(db, "p.a")
    assert_clean(db, "p.b")


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("slip", [route(1), itinerary([stop("b"), stop("c")], done=[stop("a")])], ids=["route", "slip"])
def test_a_run_resumes_after_dead_lettering_and_replay(db, slip):
    """SLIP-003, with a SQL step between two of pika."""
    pipeline(db, "b", "RAISE 'broken';")
    send(db, "b", slip)
    await_until(lambda: db.vhost.count("p.b.dlq") == 1, WAIT)
    assert db.sql("SELECT s.position, s.name, s.exchange, s.done FROM acemq.peek('p.b.dlq') m, acemq.slip(m) s") == [
        (0, "a", "p", True), (1, "b", "p", False), (2, "c", "p", False)]
    with db.vhost.channel() as channel:
        headers = await_until(lambda: channel.basic_get("p.b.dlq")[1], WAIT).headers
    assert {**CARRIED, **slip, "x-acemq-id": "m1", "x-acemq-attempt": 1}.items() <= headers.items()
    assert "broken" in headers["x-acemq-error"]
    await_until(lambda: db.vhost.count("p.b.dlq") == 1, WAIT)
    assert (calls(db), db.vhost.count("p.b"), db.vhost.count("p.c")) == (1, 0, 0)

    handler(db, ECHO, "handle_p.b", "jsonb")
    assert db.value("SELECT moved FROM acemq.replay('p.b.dlq')") == 1
    hop = db.vhost.get("p.c", WAIT)
    assert_hop(hop, "m1")
    assert "x-acemq-error" not in hop.headers and slip.keys() <= hop.headers.keys()


def test_an_undeliverable_hop_is_dead_lettered_and_replayed_without_the_handler(db):
    db.sql(f"ALTER DATABASE {db.name} SET acemq.max_attempts = 1")
    db.restart_worker(WAIT)
    consume(db, "RETURN '2';", "st", "jsonb", mode="step")
    call(db, "slip_start", '[{"routing_key": "st"}, {"routing_key": "typo"}]', "1")
    for fixed in (False, True):
        await_until(lambda: db.vhost.count("st.dlq") == 1, 30)
        error = db.value("SELECT error FROM acemq.peek('st.dlq')")
        assert error.startswith("could not reach the next step") and '"typo"' in error
        assert db.value("SELECT routing_key FROM acemq.peek('st.dlq')") == "typo"
        if fixed:
            consume(db, ECHO, "typo", "jsonb", mode="step")
        assert db.value("SELECT moved FROM acemq.replay('st.dlq')") == 1
    assert [(e["queue"], e["payload"], e["error"]) for e in await_effects(db, 2)] == [
        ("st", 1, None), ("typo", 2, None)]
    assert_clean(db, "st")
    assert calls(db) == 2


def test_every_step_has_its_own_attempts(db):
    pipeline(db, code="IF m.attempt < 3 THEN RAISE 'not yet'; END IF; RETURN m.payload || to_jsonb(m.routing_key);",
             max_attempts=3, retry_delay="10 ms")
    with role(db, "producer") as producer:
        db.sql(f"SET ROLE {producer}")
        run = call(db, "pipeline_start", "p", "[]", headers='{"x-tenant": "acme"}', type="job")
    last = await_effects(db, 3)[-1]
    assert (last["payload"], last["headers"], last["type"]) == (["a", "b"], {"x-tenant": "acme"}, "job")
    assert last["properties"]["route_id"] == run and calls(db) == 9


@pytest.mark.both_installs(long=True)
def test_slip_start_writes_the_compact_form(db):
    db.vhost.declare("first")
    message_id = call(db, "slip_start", '[{"routing_key": "first", "name": "é"}, {"exchange": "e"}]', '{"n": 1}')
    message = db.vhost.get("first", WAIT)
    assert message.properties.message_id == message_id
    assert message.headers[SLIP] == (
        '{"steps":[{"exchange":"","routingKey":"first","name":"é"},{"exchange":"e","routingKey":""}]}')


def test_null_ends_a_run_and_a_bare_message_enters_at_its_step(db):
    pipeline(db, "bc", "RETURN nullif(m.payload, '0');")
    publish(db, 0, "b", "p")
    publish(db, 1, "p.b")
    assert [(e["queue"], e["payload"]) for e in await_effects(db, 3)] == [("p.b", 0), ("p.b", 1), ("p.c", 1)]
    assert db.sql("SELECT labels ->> 'step', labels ->> 'outcome', value FROM acemq.metrics"
                  " WHERE name = 'acemq.pipeline.run.total' ORDER BY 1") == [
        ("b", "ended_early", 1), ("c", "completed", 1)]


def test_the_form_can_be_converted(db):
    pipeline(db, "")
    for step, form in (("a", "slip"), ("b", "route")):
        consume(db, ECHO, f"p.{step}", "jsonb", declare=False, mode="step", pipeline="p", slip_form=form)
    send(db, "a", route("unreadable", " a , b,,c "))
    to_b, to_c = db.vhost.drain("tap", 2, WAIT)
    assert json.loads(to_b.headers[SLIP])["steps"] == [stop("b"), stop("c")] and "x-acemq-route" not in to_b.headers
    assert (to_c.headers["x-acemq-route"], to_c.headers["x-acemq-route-position"]) == ("a,b,c", 2)
    assert SLIP not in to_c.headers and to_c.headers["x-acemq-route-id"]
    send(db, "b", itinerary([stop("b"), {"routingKey": "outside"}]))
    assert 'step 2 is not a step of pipeline "p"' in db.vhost.get("p.b.dlq", WAIT).headers["x-acemq-error"]


def test_a_large_payload_travels_as_a_claim_check(db):
    db.sql(f"ALTER DATABASE {db.name} SET acemq.claim_check_threshold = 1000")
    db.close()
    pipeline(db, "ab")
    call(db, "pipeline_start", "p", json.dumps("x" * 5000))
    assert await_effects(db, 2)[1]["payload"] == "x" * 5000
    assert len(db.vhost.get("tap", WAIT).body) < 100


def test_a_malformed_slip_is_dead_lettered_with_the_reason(db):
    cases = [({}, "the message has none"), ({SLIP: 7}, "is not text"), ({SLIP: "{"}, "is not JSON"),
             ({SLIP: ""}, "is not JSON"), ({SLIP: b"\xff"}, "is not JSON"), ({SLIP: "[" * 50000}, "is not JSON"),
             ({SLIP: "[]"}, "not a JSON object"), ({SLIP: "{}"}, "no steps"),
             (itinerary({}), '"steps" is not an array'),
             (itinerary([stop("a"), 1]), 'entry 2 of "steps": it is not an object'),
             (itinerary([{"routingKey": 1}]), '"routingKey" is not a string'),
             (itinerary([stop("x" * 256)]), "longer than 255"), (itinerary([{}]), "neither"),
             (route(), 'no option "pipeline"')]
    consume(db, ECHO, returns="jsonb", mode="step", max_attempts=3)
    publish_all(db, [(n, {"headers": headers}) for n, (headers, _) in enumerate(cases)])
    await_until(lambda: db.vhost.count("q.dlq") == len(cases), WAIT)
    assert db.sql("SELECT 1 FROM acemq.peek('q.dlq', 8) m, acemq.slip(m)") == []
    for dead in db.vhost.drain("q.dlq", len(cases), WAIT):
        assert cases[int(dead.body)][1] in dead.headers["x-acemq-error"]
    assert calls(db) == 0


def test_any_damaged_slip_is_followed_or_dead_lettered(db, long_run):
    rng = random.Random(1)
    count = 20000 if long_run else 400
    pieces = [b"", b"null", b"\\u0000", *(bytes([c]) for c in b'"[]{}, x\0\xff')]

    def damaged(text):
        data = bytearray(text.encode())
        for _ in range(rng.randrange(3)):
            at = rng.randrange(len(data))
            data[at:at + rng.randrange(3)] = rng.choice(pieces)
        return bytes(data)

    consume(db, "RETURN NULL;", returns="jsonb", mode="step", pipeline="p")
    whole = itinerary([stop("b"), stop("c")], done=[stop("a")])[SLIP]
    publish_all(db, [(n, {"headers": {SLIP: damaged(whole)} if n % 2 else
                          route(rng.choice([-1, 0, 2, 3, 2**62, "x"]), damaged("a,b,c"))}) for n in range(count)])
    await_until(lambda: calls(db) + db.vhost.count("q.dlq") == count, 5 * WAIT, interval=0.2)
    await_consumer(db, in_flight=0)
    dead = db.vhost.drain("q.dlq")
    assert sorted([e["payload"] for e in effects(db)] + [int(m.body) for m in dead]) == list(range(count))
    assert 0 < len(dead) < count and all("could not follow" in m.headers["x-acemq-error"] for m in dead)
    await_clean_doctor(db, except_for=["consumers"])  # its last messages may all have been set aside


@pytest.mark.long_only
def test_a_pipeline_and_its_unsent_run_are_restored(db, broker, relay_settings):
    pipeline(db)
    db.sql("SELECT acemq.relay_pause(), acemq.pipeline_start('p', '1')")
    with restored_copy(db, relay_settings(broker.vhost())) as copy:
        copy.sql("SELECT acemq.relay_resume(), acemq.pipeline_start('p', '2')")
        assert [e["payload"] for e in await_effects(copy, 6) if e["queue"] == "p.c"] == [1, 2]


@pytest.mark.both_installs(long=True)
def test_a_wrong_step_list_fails_at_the_call(db):
    for function, arguments, said in [
        ("slip_start", ("[]", "1"), "array of 1 to 100"),
        ("slip_start", (None, "1"), "array of 1 to 100"),
        ("slip_start", ('["q"]', "1"), "step 1: must be an object"),
        ("slip_start", ('[{"exchange": "e"}, {"name": "b", "key": "k"}]', "1"), 'step 2 ("b"): unknown field "key"'),
        ("slip_start", ('[{"name": "a"}]', "1"), 'step 1 ("a"): field "routing_key" is missing'),
        ("slip_start", ('[{"exchange": 1}]', "1"), 'step 1: field "exchange" must be a string'),
        ("slip_start", ('[{"exchange": "e"}]', None), '"payload"'),
        ("declare_pipeline", ("p", "{}"), "array of 1 to 100"),
        ("declare_pipeline", ("p", ["a", "b,c"]), 'step 2 ("b,c"): invalid name'),
        ("declare_pipeline", ("p", ["a", None]), "step 2"),
        ("declare_pipeline", ("p", ["a", "a"]), 'step 2 ("a"): name is used twice'),
        ("pipeline_start", ("p", "1"), 'pipeline "p" does not exist'),
    ]:
        with pytest.raises(psycopg2.Error) as caught:
            call(db, function, *arguments)
        assert said in caught.value.diag.message_primary and caught.value.diag.message_hint
