"""Generated topologies and messages have the same effects through test_drain() as through a real broker."""

import collections
import json
import random

import pytest

import managed
from checks import await_until
from consuming import WAIT, call

WORDS = ["a", "b", "a+", "", "é"]
HEADERS = {"h": [1, 2, "1", True], "i": ["x", 1.5], "x-j": ["x", "y"]}
QUEUES = [f"q{n}" for n in range(6)]

# A handler does what the payload's plan says for its attempt.  The responder's replies go to a consumer too.
SCHEMA = """
CREATE TABLE seen (effect jsonb);
CREATE FUNCTION note(m acemq.message) RETURNS void LANGUAGE sql AS $$
    INSERT INTO seen (effect) SELECT jsonb_build_array(
        m.queue, CASE WHEN m.id LIKE 'm%' THEN m.id END, m.exchange, m.routing_key, m.type, m.attempt, m.correlation_id,
        m.causation_id, m.error, m.payload, (SELECT jsonb_object_agg(key, value) FROM jsonb_each(m.headers)
                                             WHERE key IN ('h', 'i', 'x-j', 'acemq-error', 'acemq-error-code'))) $$;
CREATE FUNCTION act(m acemq.message) RETURNS acemq.ack LANGUAGE plpgsql AS $$
DECLARE
    step constant text := m.payload -> 'plan' ->> m.attempt - 1;
BEGIN
    PERFORM note(m);
    IF m.payload -> 'next' IS NOT NULL THEN
        PERFORM acemq.outbox_add(m.payload -> 'next' ->> 0, m.payload -> 'next' ->> 1,
                                 jsonb_build_object('k', m.id || m.queue), message_id => m.id || '-' || m.queue);
    END IF;
    PERFORM 1 / (step IS DISTINCT FROM 'raise')::int;
    RETURN ROW(step, 'planned'::text);
END $$;
CREATE FUNCTION answer(m acemq.message) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN to_jsonb(act(m));
END $$;
"""


def key(rng, words):
    return ".".join(rng.choices(words, k=rng.randrange(4)))


def some_headers(rng):
    return {name: rng.choice(values) for name, values in HEADERS.items() if rng.random() < 0.5}


def definitions(rng, exchanges):
    """Calls, as (function, arguments...)."""
    for name, kind in exchanges.items():
        alternate = {"alternate-exchange": rng.choice(list(exchanges))} if rng.random() < 0.3 else {}
        yield "declare_exchange", name, kind, json.dumps(alternate), "drop"
    for queue in [*QUEUES, "serve", "replies"]:
        yield "declare_queue", queue, "classic"
    for _ in range(25):
        source = rng.choice(list(exchanges))
        pattern = key(rng, WORDS + 2 * ["*", "#"]) if exchanges[source] == "topic" else rng.choice(WORDS)
        match = rng.choice([None, "all", "any", "all-with-x", "any-with-x"])
        arguments = {**some_headers(rng), "x-match": match} if exchanges[source] == "headers" else {}
        function, target = ("bind_exchange", list(exchanges)) if rng.random() < 0.12 else ("bind", QUEUES)
        binding = rng.choice(target), source, pattern, json.dumps(arguments)
        yield function, *binding
        if rng.random() < 0.1:
            yield "un" + function, *binding
    for queue in [*QUEUES[1:], "serve"]:
        options = {"max_attempts": rng.randrange(1, 4), "retry_delay": rng.choice(["0", "10 ms"]),
                   "idempotency_key": rng.choice(["id", "none", "payload:k", "id, header:h"]),
                   "on_error": "dead_letter",
                   "ordered_by": rng.choice([None, "routing_key"]), "dead_letters": rng.choice(["queue", "table"])}
        if queue == "serve":
            yield "consumer_define", queue, queue, "answer", json.dumps({**options, "mode": "serve"})
        else:
            yield "consumer_define", queue, queue, "act", json.dumps(options)
    for queue in ["replies", "q1.dlq", "q2.parked", "q3.dlq"]:
        yield "consumer_define", queue, queue, "note", '{"idempotency_key": "none"}'


def messages(rng, exchanges, count):
    """The arguments of outbox_add().  Each has its own keys, so that their order does not matter."""
    for n in range(count):
        payload = {"k": n, "plan": rng.choices(["accept", "raise", "retry", "reject", "park"], [6, 2, 1, 1, 1], k=3)}
        if rng.random() < 0.2:
            payload["next"] = [rng.choice(list(exchanges)), key(rng, WORDS)]
        headers = {**some_headers(rng), **({"CC": [rng.choice(WORDS)]} if rng.random() < 0.1 else {})}
        options = {"message_id": f"m{n}", "headers": json.dumps(headers), "correlation_id": rng.choice([None, "c"])}
        if rng.random() < 0.1:
            headers.pop("CC", None)
            yield ("", "serve", json.dumps(payload)), {**options, "headers": json.dumps(headers),
                                                       "reply_to": rng.choice(["replies", "replies", None])}
        else:
            yield (rng.choice(list(exchanges)), key(rng, WORDS), json.dumps(payload)), options


def outcome(db):
    rows = db.sql("""SELECT effect::text FROM seen UNION ALL
                     SELECT jsonb_build_array(consumer, kind, message_id, attempts, cause, error, error_code,
                                              payload)::text
                     FROM acemq.dead_letters""")
    return collections.Counter(row for (row,) in rows)


def is_idle(db):
    """A message between the outbox and a consumer is missed here, so only an expected outcome can be waited for."""
    return db.value("SELECT NOT EXISTS (TABLE acemq.outbox) AND sum(in_flight) = 0 FROM acemq.consumers")


@pytest.mark.long_only
@pytest.mark.parametrize("seed", range(20))
@pytest.mark.compares_installs
@pytest.mark.sampled
def test_a_drain_has_the_effects_of_a_broker(db, cluster, seed):
    rng = random.Random(seed)
    exchanges = {f"e{n}": kind for n, kind in enumerate(["topic", "topic", "direct", "fanout", "headers", "headers"])}
    defined, first = list(definitions(rng, exchanges)), list(messages(rng, exchanges, 100))
    again = [message for message in first if "next" not in message[0][2]][:20]
    with cluster.database("twin") as extension, managed.plain_database(cluster, "plain_twin") as plain:
        for database in (db, extension, plain):
            database.sql("BEGIN;" + SCHEMA)
            for arguments in defined:
                call(database, *arguments)
            database.sql("COMMIT")
        for wave in (first, again):
            for database in (db, extension, plain):
                database.sql("BEGIN")
                for arguments, options in wave:
                    call(database, "outbox_add", *arguments, **options)
                while database is not db and database.sql("SELECT 1 FROM acemq.test_drain('1 s')"):
                    pass
                database.sql("COMMIT")
            expected = outcome(extension)
            assert outcome(plain) == expected and expected.total() > 50
            await_until(lambda: is_idle(db) and outcome(db) == expected, WAIT,
                        lambda: {"drain only": expected - outcome(db), "broker only": outcome(db) - expected}, 0.2)
            for database in (extension, plain):
                database.sql("DELETE FROM acemq.outbox")
        await_until(lambda: not any(db.vhost.count(queue) for queue in QUEUES[1:]) and is_idle(db), WAIT)
        assert outcome(db) == expected


HELD = """
    SELECT (SELECT jsonb_object_agg(key, effects) FROM (
                SELECT effect -> 9 ->> 'k' AS key, jsonb_agg(effect ORDER BY n) AS effects FROM seen GROUP BY 1) keys),
           ARRAY(SELECT (message_id, kind, ordering_key, held, attempts, cause, awaits_release, error)::text
                 FROM acemq.dead_letters ORDER BY 1),
           ARRAY(SELECT (message_id, attempts, due_at IS NULL)::text
                 FROM acemq.held_messages ORDER BY ordering_key, id)"""
CURES = ["""dead_letter_retry(id, payload || '{"plan": ["retry", "accept"]}')""", "dead_letter_discard(id)",
         "dead_letter_retry(id)", "dead_letter_retry(id, payload - 'plan')"]


@pytest.mark.long_only(except_every=6)
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.compares_installs
def test_a_drain_holds_the_keys_that_a_consumer_holds(db, cluster, seed):
    """Each wave has new messages, copies of earlier ones, and a call for each dead letter that holds a key."""
    rng = random.Random(seed)
    options = {"ordered_by": "payload:k", "max_attempts": 2, "retry_delay": rng.choice(["0", "10 ms"]),
               **({"on_error": "dead_letter", "dead_letters": "table"} if seed == 5 else {})}
    sent = {}
    with cluster.database("twin") as extension, managed.plain_database(cluster, "plain_twin") as plain:
        for database in (db, extension, plain):
            database.sql(SCHEMA + """ALTER TABLE seen ADD n serial;
                SELECT acemq.declare_exchange('e'), acemq.declare_queue('q', 'classic'), acemq.bind('q', 'e', '#')""")
            call(database, "consumer_define", "q", "q", "act", json.dumps(options))
        for _ in range(4):
            copies = rng.sample(list(sent), min(len(sent), 4))
            new = {f"m{len(sent) + n}": json.dumps({"k": rng.randrange(4), "plan": rng.choices(
                ["accept", "raise", "retry", "reject", "park"], [10, 3, 3, 1, 1], k=2)}) for n in range(15)}
            sent |= new
            holders = extension.sql("SELECT message_id FROM acemq.dead_letters WHERE held >= 0 ORDER BY 1")
            cures = "".join(f"SELECT acemq.{rng.choice(CURES)} FROM acemq.dead_letters WHERE message_id = '{holder}';"
                            for (holder,) in holders)
            sends = "".join(f"SELECT acemq.outbox_add('e', 'k', '{sent[id]}', message_id => '{id}',"
                            " ordering_key => 'k');" for id in [*copies, *new])
            for step in filter(None, (cures, sends)):
                for database in (db, extension, plain):
                    database.sql(step)
                    while database is not db and database.sql("SELECT 1 FROM acemq.test_drain('1 s')"):
                        pass
                expected = extension.sql(HELD)
                assert plain.sql(HELD) == expected
                await_until(lambda: is_idle(db) and db.sql(HELD) == expected, WAIT,
                            lambda: {"drain": expected, "broker": db.sql(HELD)}, 0.1)
        assert expected[0][0] and expected[0][1]


@pytest.mark.long_only
@pytest.mark.parametrize("seed, options", list(enumerate([
    {"ordered_by": "payload:k"},
    {"ordered_by": "payload:k", "on_error": "dead_letter", "dead_letters": "table"}])))
@pytest.mark.compares_installs
def test_a_drain_defers_what_a_consumer_defers(db, cluster, seed, options):
    """Each wave defers other types, and then has new messages.  The last one defers none."""
    rng = random.Random(seed)
    with cluster.database("twin") as extension, managed.plain_database(cluster, "plain_twin") as plain:
        for database in (db, extension, plain):
            database.sql(SCHEMA + "ALTER TABLE seen ADD n serial; SELECT acemq.declare_queue('q', 'classic')")
        for wave in range(5):
            define = f"SELECT acemq.consumer_define('q', 'q', 'act', '{json.dumps(options)}');" + "".join(
                f"SELECT acemq.consumer_defer('q', '{name}');" for name in rng.sample("abc", 1 if wave < 4 else 0))
            sends = "".join(f"""SELECT acemq.outbox_add('', 'q', '{{"k": {rng.randrange(4)}}}', ordering_key => 'k',
                                    message_id => 'm{wave}{n}', type => '{rng.choice("abc")}');""" for n in range(8))
            for step in define, sends:
                for database in (db, extension, plain):
                    database.sql(step)
                    while database is not db and database.sql("SELECT 1 FROM acemq.test_drain()"):
                        pass
                expected = extension.sql(HELD)
                assert plain.sql(HELD) == expected
                await_until(lambda: is_idle(db) and db.sql(HELD) == expected, WAIT,
                            lambda: {"drain": expected, "broker": db.sql(HELD)}, 0.1)
        assert db.value("SELECT count(*) FROM seen") == 40
