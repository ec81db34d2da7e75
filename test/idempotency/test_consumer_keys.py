"""A SQL consumer renews the key of a duplicate, and notices another event under the same id."""

import json

import pytest

from checks import await_empty_outbox, await_until
from consuming import WAIT, await_consumer, await_effects, call, effects, handler, publish_all

pytestmark = pytest.mark.both_installs

LONG = "urn:message:Company.Sales.Contracts.IntegrationEvents.Version1:Ordér"
MARKED = "is already used by a message of"
ARRAY_HANDLER = """CREATE FUNCTION handle_many(messages acemq.message[]) RETURNS void LANGUAGE sql
                   AS 'SELECT handle(m) FROM unnest(messages) m'"""
SHAPES = {"single": ("handle", {}), "shared": ("handle", {"batch_size": 50}), "array": ("handle_many", {})}


def event(id, header, body=None, **properties):
    headers = {"x-acemq-type": header} if header else None
    return {"id": 7} if body is None else body, {"message_id": id, "headers": headers, **properties}


def define(db, shape="single", code="", **options):
    """The queue `q` must exist.  Messages that it has by now arrive together."""
    function, of_shape = SHAPES[shape]
    handler(db, code)
    db.sql(ARRAY_HANDLER)
    call(db, "consumer_define", "q", "q", function, json.dumps({"dead_letters": "table", **of_shape, **options}))


def send(db, *messages):
    """Returns once the consumer has dealt with them all."""
    last = f"last {db.value('SELECT gen_random_uuid()')}"
    publish_all(db, [*messages, event(last, "last")])
    await_until(lambda: db.sql("SELECT FROM effects WHERE id = %s", (last,)), WAIT,
                lambda: db.sql("SELECT to_jsonb(c) FROM acemq.consumers c"))
    await_consumer(db, in_flight=0)


def handled(db):
    return [(effect["id"], effect["type"]) for effect in effects(db) if effect["type"] != "last"]


def dead(db):
    return db.sql("SELECT message_id, type FROM acemq.dead_letters ORDER BY id")


def key(db, name):
    """When it was recorded, its mark, and the whole hours for which it stays."""
    return db.sql("SELECT recorded_at, claimed_by, round(extract(epoch FROM expires_at - now()) / 3600)"
                  " FROM acemq.idempotency WHERE message_id = %s", (f"q:{name}",))[0]


@pytest.mark.parametrize("shape", [pytest.param("single", marks=pytest.mark.quick), "array",
                                   pytest.param("shared", marks=pytest.mark.long_only)])
def test_another_event_under_a_used_id_becomes_a_dead_letter(db, shape):
    firsts = [event("a", "order.placed"), event("b", LONG + "Placed"), event("c", None, type="created")]
    others = [event("a", "order.paid"), event("b", LONG + "Paid"), event("c", None, type="deleted"),
              event("a", "order.shipped")]
    db.vhost.declare("q")
    publish_all(db, firsts + firsts + others[:2])
    define(db, shape)
    send(db, *firsts, *others, event("d", "order.placed"))
    assert handled(db) == [("a", "order.placed"), ("b", LONG + "Placed"), ("c", "created"), ("d", "order.placed")]
    assert dead(db) == [("a", "order.paid"), ("b", LONG + "Paid"), ("c", "deleted"), ("a", "order.shipped")]
    id, attempts, error = db.sql("SELECT id, attempts, error FROM acemq.dead_letters ORDER BY id")[0]
    assert attempts == 1 and f'{MARKED} the type "order.placed"' in error

    # The manual's repair.
    db.sql("DELETE FROM acemq.idempotency WHERE message_id = 'q:a'; SELECT acemq.dead_letter_retry(%s)", (id,))
    await_until(lambda: ("a", "order.paid") in handled(db), WAIT)
    assert ("a", "order.shipped") in dead(db)


@pytest.mark.long_only
def test_a_repeat_is_a_duplicate_unless_both_messages_state_different_types(db):
    db.vhost.declare("q", exchange="x", binding="#")
    define(db)
    db.sql("""INSERT INTO acemq.idempotency VALUES ('q:stored', 'CONFIRMED', NULL, now(), now() + '1 d'),
                                                   ('q:foreign', 'CONFIRMED', 'an owner', now(), now() + '1 d')""")
    for routing_key in "eu", "all":
        publish_all(db, [event("routed", None)], routing_key, "x")
    send(db, event("stored", "t"), event("foreign", "t"), event("typed", "t"), event("typed", None),
         event("typed", None, type="t"), event("typed", "t", {"another": "body"}, type="a property"),
         event("untyped", None), event("untyped", "t"))
    assert (handled(db), dead(db)) == ([("routed", "eu"), ("typed", "t"), ("untyped", "q")], [])
    assert call(db, "idempotency_claim", "q:typed") == "duplicate"
    assert not call(db, "idempotency_forget", "q:typed", key(db, "typed")[1])


@pytest.mark.parametrize("selector", ["payload:id", pytest.param("property:message_id", marks=pytest.mark.long_only)])
def test_a_key_that_the_user_has_chosen_decides_alone(db, selector):
    db.vhost.declare("q")
    define(db, idempotency_key=selector)
    publish_all(db, [event("a", "order.placed"), event("a", "order.paid"), event("b", "last", {"id": 8})])
    assert [effect["id"] for effect in await_effects(db, 2)] == ["a", "b"] and dead(db) == []


def test_an_event_does_not_settle_the_dead_letter_of_another(db):
    db.vhost.declare("q")
    define(db, code="ASSERT m.type NOT LIKE 'bad%' AND m.payload <> '0';")
    send(db, event("a", "bad"), event("a", "bad"), event("a", "bad too"), event("a", "good"),
         event("b", "good", 0), event("b", "good"))
    assert (handled(db), dead(db)) == ([("a", "good"), ("b", "good")], [("a", "bad"), ("a", "bad too")])


@pytest.mark.long_only
def test_an_ordered_consumer_stops_at_it_and_a_skip_keeps_it(db):
    db.vhost.declare("q")
    define(db, ordered_by="payload:id", on_error="stop")
    publish_all(db, [event("a", "order.placed"), event("a", "order.paid"), event("b", "order.shipped")])
    assert MARKED in await_consumer(db, state="stopped")["problem"]
    call(db, "consumer_skip", "q")
    await_effects(db, 2)
    assert (handled(db), dead(db)) == ([("a", "order.placed"), ("b", "order.shipped")], [("a", "order.paid")])


@pytest.mark.long_only
def test_it_holds_its_key_and_a_discard_keeps_the_mark_of_the_first_event(db):
    db.vhost.declare("q")
    define(db, ordered_by="payload:id")
    publish_all(db, [event("a", "order.placed"), event("a", "order.paid"), event("b", "order.shipped")])
    await_until(lambda: db.sql("SELECT FROM acemq.dead_letters WHERE held = 1 AND error ~ %s", (MARKED,)), WAIT)
    assert db.value("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters")
    await_effects(db, 2)
    assert handled(db) == [("a", "order.placed"), ("b", "order.shipped")] and key(db, "a")[1] == "type:order.placed"


@pytest.mark.long_only
def test_it_goes_to_the_dead_letter_queue_and_a_retry_keeps_its_type(db):
    db.vhost.declare("q")
    define(db, code="ASSERT m.attempt > 1;", dead_letters="queue", max_attempts=2, retry_delay="0")
    for type in "order.placed", "order.placed", "order.paid":
        db.sql("SELECT acemq.outbox_add('', 'q', '1', type => %s, message_id => 'a')", (type,))
        await_empty_outbox(db)
        await_effects(db, 1)
        await_consumer(db, in_flight=0)
    assert db.vhost.get("q.dlq", WAIT).headers["x-acemq-type"] == "order.paid"
    assert handled(db) == [("a", "order.placed")]


def test_a_drain_gives_the_same_verdicts(offline):
    db = offline
    handler(db)
    db.sql("SELECT acemq.declare_queue('q'), acemq.consumer_define('q', 'q', 'handle', %s)",
           (json.dumps({"dead_letters": "table"}),))
    outcomes = []
    for type in "order.placed", "order.placed", "order.paid":
        db.sql("SELECT acemq.outbox_add('', 'q', '1', type => %s, message_id => 'a')", (type,))
        outcomes += db.sql("SELECT outcome, error FROM acemq.test_drain()")
    assert [outcome for outcome, _ in outcomes] == ["acked", "duplicate", "rejected"]
    assert f'{MARKED} the type "order.placed"' in outcomes[2][1]
    assert (handled(db), dead(db)) == ([("a", "order.placed")], [("a", "order.paid")])


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("shape", ["single", "array"])
def test_a_duplicate_renews_its_key_in_the_second_half_of_the_retention(db, shape):
    left = {"young": 13, "old": 11, "expired": -1, "longer": 700, "damaged": 1, "locked": 1, "other": 1}
    db.vhost.declare("q")
    define(db, shape)
    send(db, *(event(name, "t") for name in left))
    for name, hours in left.items():
        db.sql("UPDATE acemq.idempotency SET expires_at = now() + %s * interval '1 h' WHERE message_id = %s",
               (hours, f"q:{name}"))
    before = {name: key(db, name)[:2] for name in left}
    holder = db.connect()
    holder.cursor().execute("SELECT FROM acemq.idempotency WHERE message_id = 'q:locked' FOR SHARE")

    send(db, *(event(name, "t") for name in ("young", "old", "old", "expired", "longer", "locked")),
         event("damaged", "t", b"{", content_type="application/json"), event("other", "another"))
    holder.close()
    assert len(handled(db)) == len(left) and dead(db) == [("other", "another")]
    assert {name: key(db, name)[:2] for name in left} == before
    assert {name: key(db, name)[2] for name in left} == left | {"old": 24, "expired": 24, "damaged": 24}
