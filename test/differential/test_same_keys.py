"""Each kind of consumer, and a drain, makes the same key of a message and gives it the same verdict."""

import contextlib
import hashlib
import json

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, call, handler
from endpoint_app import ROLE, App, endpoint_relay

pytestmark = pytest.mark.both_installs

NEW, DUPLICATE, REJECTED = "new", "duplicate", "rejected"


def message(id=None, type=None, field=None, version=None, **headers):
    """Only a message with a version gets the envelope's headers."""
    return {"id": id, "type": type, "field": field, "version": version, "headers": headers}


# By consumer: its idempotency_key, and its messages in order, each with its verdict.
CASES = {
    "id": ("id", [
        (message("a", "t"), NEW), (message("a", "t"), DUPLICATE), (message("a", "u"), REJECTED),
        (message("a"), DUPLICATE), (message("a", "id", version=1), REJECTED),
        (message("untyped"), NEW), (message("untyped", "t"), DUPLICATE),
        (message("lapsed", "t"), NEW), (message("lapsed", "t"), DUPLICATE), (message("lapsed", "u"), REJECTED),
        (message("young", "t"), DUPLICATE), (message("old", "t"), DUPLICATE), (message("other", "u"), REJECTED),
        (message("é" * 127, "t"), NEW), (message("é" * 127, "t"), DUPLICATE),
        (message("x" * 255, "t"), NEW), (message("x" * 255, "u"), REJECTED)]),
    "field": ("payload:field", [
        (message(field={"a": 1}), NEW), (message(field={"a": 1}), DUPLICATE),
        (message(field='{"a": 1}'), NEW), (message(field=[1]), NEW), (message(field="[1]"), NEW),
        (message(field=1), NEW), (message(field="1"), DUPLICATE), (message(field=1.0), NEW),
        (message(field=""), REJECTED), (message(), REJECTED)]),
    "header": ("header:h", [
        (message(h=2.0), NEW), (message(h=2), DUPLICATE), (message(h="2"), DUPLICATE),
        (message(h=2.5), REJECTED), (message(h=True), REJECTED), (message(h=[2]), REJECTED),
        (message(h=2**62), NEW)]),
    "envelope": ("id,header:x-acemq-type,header:x-acemq-version", [
        (message("b", "t", version=1), NEW), (message("b", "t", version=1), DUPLICATE),
        (message("b", "t", version=2), NEW), (message("b", "u", version=1), NEW)]),
    "no_envelope": ("header:x-acemq-type", [(message(type="t"), REJECTED), (message(), REJECTED)]),
}

# The keys that are stored beforehand, as (state, mark, hours left), and what they are afterwards.
KEYS = {
    "id:lapsed": (("CLAIMED", "an owner", -1), ("CONFIRMED", "type:t", 24)),
    "id:young": (("CONFIRMED", "type:t", 13), ("CONFIRMED", "type:t", 13)),
    "id:old": (("CONFIRMED", "type:t", 11), ("CONFIRMED", "type:t", 24)),
    "id:other": (("CONFIRMED", "type:t", 1), ("CONFIRMED", "type:t", 1)),
}


def prepare(db):
    handler(db)
    db.sql("""CREATE FUNCTION handle_many(messages acemq.message[]) RETURNS void LANGUAGE sql
              AS 'SELECT handle(m) FROM unnest(messages) m'""")
    for name in CASES:
        call(db, "declare_queue", name, "classic")


def store_keys(db):
    for key, (before, _) in KEYS.items():
        db.sql("INSERT INTO acemq.idempotency VALUES (%s, %s, %s, now(), now() + %s * interval '1 h')", (key, *before))


def add(db, queue, case, sent):
    body = json.dumps({"case": case, "field": sent["field"]})
    if sent["version"]:
        call(db, "outbox_add", "", queue, body, message_id=sent["id"], type=sent["type"], version=sent["version"])
        return
    properties = {"message_id": sent["id"] or case, "content_type": "application/json"}
    if sent["type"]:
        properties["type"] = sent["type"]
    call(db, "outbox_add_raw", "", queue, body.encode(), json.dumps(properties), json.dumps(sent["headers"]))


def send_messages(db, empty_outbox):
    """One for each queue at a time, because the outbox drops a message whose id it already has."""
    for place in range(max(len(messages) for _, messages in CASES.values())):
        for name, (_, messages) in CASES.items():
            if place < len(messages):
                add(db, name, f"{name} {place}", messages[place][0])
        empty_outbox(db)


def define(db, function, **options):
    for name, (selector, _) in CASES.items():
        call(db, "consumer_define", name, name, function,
             json.dumps({"idempotency_key": selector, "dead_letters": "table", **options}))


def assert_verdicts(db, accepted=()):
    """`accepted` has the payloads that an endpoint has got."""
    handled = [payload["case"] for payload in [*accepted, *(row[0] for row in db.sql("SELECT payload FROM effects"))]]
    rejected = [case for (case,) in db.sql("SELECT payload ->> 'case' FROM acemq.dead_letters")]
    expected = {f"{name} {place}": verdict
                for name, (_, messages) in CASES.items() for place, (_, verdict) in enumerate(messages)}
    found = dict.fromkeys(expected, DUPLICATE) | dict.fromkeys(handled, NEW) | dict.fromkeys(rejected, REJECTED)
    stored = db.sql("SELECT message_id, state, claimed_by, round(extract(epoch FROM expires_at - now()) / 3600)"
                    " FROM acemq.idempotency WHERE message_id = ANY (%s)", (list(KEYS),))
    assert found | {row[0]: row[1:] for row in stored} == expected | {key: after for key, (_, after) in KEYS.items()}
    assert len(handled) == len(set(handled))


@pytest.mark.parametrize("function, options", [
    pytest.param("handle", {}, id="single", marks=pytest.mark.long_only),
    pytest.param("handle", {"batch_size": 50}, id="shared", marks=pytest.mark.long_only),
    pytest.param("handle_many", {}, id="batch"),
    pytest.param("acemq.endpoint", {"run_as": ROLE}, id="endpoint", marks=pytest.mark.long_only)])
def test_the_verdicts_of_a_consumer(db, function, options):
    prepare(db)
    db.sql("SELECT acemq.topology_wait('60 s')")
    send_messages(db, await_empty_outbox)
    store_keys(db)  # only now, because a relay purges expired claims when it starts
    total = sum(len(messages) for _, messages in CASES.values())
    with App() as app, endpoint_relay(db, app) if function == "acemq.endpoint" else contextlib.nullcontext():
        if function == "acemq.endpoint":  # call() would start a second relay for its role
            for name, (selector, _) in CASES.items():
                db.sql("SELECT acemq.consumer_define(%s, %s, %s, %s)",
                       (name, name, function, json.dumps({"idempotency_key": selector, **options})))
        else:
            define(db, function, **options)
        await_until(lambda: db.value("SELECT sum(acked + duplicates + rejected) FROM acemq.consumers") == total, WAIT,
                    lambda: db.sql("SELECT to_jsonb(c) FROM acemq.consumers c"))
        assert_verdicts(db, [request["payload"] for request in app.accepted])


def test_the_verdicts_of_a_drain(offline):
    prepare(offline)
    define(offline, "handle")
    store_keys(offline)
    send_messages(offline, lambda db: db.sql("SELECT acemq.test_drain()"))
    assert_verdicts(offline)

    # A key counts until it is purged.  test_consumer_keys.py shows that for consumers.
    offline.sql("UPDATE acemq.idempotency SET expires_at = now() - interval '1 h'")
    call(offline, "outbox_add", "", "id", "1", message_id="a", type="t")
    assert offline.sql("SELECT outcome FROM acemq.test_drain()") == [("duplicate",)]

    # Like a consumer, it postpones a message whose key somebody else is working on.
    offline.sql("SELECT acemq.idempotency_claim('id:claimed', '1 h'); SET statement_timeout = '20 s'")
    with contextlib.closing(offline.connect(autocommit=False)) as other:
        other.cursor().execute("SELECT acemq.idempotency_claim('id:open')")
        for name in "claimed", "open":
            call(offline, "outbox_add", "", "id", "1", message_id=name)
        assert offline.sql("SELECT outcome FROM acemq.test_drain()") == 2 * [("postponed",)]

    # Release 0.2.0 could store the name of a header with a comma in it.
    offline.sql("UPDATE acemq.consumer SET idempotency_key = 'header:a,b' WHERE name = 'header'")
    for _ in range(2):
        call(offline, "outbox_add", "", "header", "1", headers='{"a,b": "k"}')
    outcomes = offline.sql("SELECT outcome FROM acemq.test_drain() WHERE consumer = 'header'")
    assert outcomes == [("acked",), ("duplicate",)]

    # This is the key that acemq-relay posts for an object.
    call(offline, "consumer_define", "route", "route", "acemq.endpoint", '{"idempotency_key": "payload:field"}')
    call(offline, "outbox_add", "", "route", '{"field": {"a": 1}}')
    offline.sql("SELECT acemq.test_drain()")
    key = offline.value("SELECT body::jsonb ->> 'key' FROM acemq.test_requests('route')")
    assert key == "route:" + hashlib.sha256(b'{"a": 1}').hexdigest()
