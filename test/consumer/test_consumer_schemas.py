"""A message that breaks the JSON schema of its type is a dead letter before its handler is called."""

import gzip
import json

import pytest

from checks import await_until
from consuming import await_consumer, await_effects, call, consume, publish, publish_all, role

pytestmark = pytest.mark.both_installs

SCHEMA = '{"required": ["total"], "properties": {"total": {"type": "integer"}}}'
BROKEN = 'could not be handled: the payload does not fit version 1 of subject "paid": $.total breaks "type"'
UNKNOWN = 'could not be handled: subject "paid" has no JSON schema of version 2'
DEAD_LETTERS = "SELECT message_id, error FROM acemq.dead_letters WHERE attempts = 1 AND kind = 'dead_lettered'"

# id: (body, version, other properties, error without a level, error at the level forward)
MESSAGES = {
    "good": (b'{"total": 1}', 1, {}, None, None),
    "euros": (b'{"total": 63.79}', 1, {}, BROKEN, BROKEN),
    "newer": (b'{"total": 2, "more": 1}', 2, {}, UNKNOWN, None),
    "newer euros": (b'{"total": 63.79}', 2, {}, UNKNOWN, BROKEN),
    "unlabelled": (b'\xef\xbb\xbf{"total": "3"}', 1, {"content_type": "text/plain"}, BROKEN, BROKEN),
    "other type": (b'{"total": 4.5}', 1, {"type": "refunded"}, None, None),
    "last": (b'{"total": 5}', 1, {}, None, None)}

HANDLERS = {"jsonb": {}, "bytea": {}, "acemq.message": {"batch_size": 10}, "jsonb[]": {"batch_size": 10}}


def define(db, argument, level):
    db.sql(f"""CREATE TABLE handled (n integer);
               CREATE FUNCTION handle(m {argument}) RETURNS void LANGUAGE sql AS $$
                   INSERT INTO public.handled VALUES ({'cardinality(m)' if '[]' in argument else 1}) $$""")
    call(db, "schema_register_as", "paid", 1, "json-schema", SCHEMA)
    call(db, "schema_set_compatibility", "paid", level)
    call(db, "consumer_define", "q", "q", "handle", json.dumps({"dead_letters": "table", **HANDLERS[argument]}))


def expected(level):
    errors = {name: case[3 if level == "none" else 4] for name, case in MESSAGES.items()}
    return {name: error for name, error in errors.items() if error}


def properties(name):
    return {"message_id": name, "type": "paid", "content_type": "application/json", **MESSAGES[name][2]}


@pytest.mark.parametrize("argument, level", [pytest.param("jsonb", "none", marks=pytest.mark.quick), ("bytea", "full"),
                                             ("acemq.message", "forward"), ("jsonb[]", "none")])
def test_only_valid_messages_reach_the_handler(db, argument, level):
    db.vhost.declare("q")
    publish_all(db, [(body, properties(name) | {"headers": {"x-acemq-version": version}})
                     for name, (body, version, *_) in MESSAGES.items()])
    publish(db, gzip.compress(b"{}"), **properties("good") | {"message_id": "zip", "content_encoding": "gzip"})
    publish(db, {"total": "a duplicate"}, **properties("good"))
    define(db, argument, level)
    errors = expected(level) | {"zip": BROKEN.replace('"type"', '"required"')}
    await_consumer(db, rejected=len(errors), duplicates=1)
    assert dict(db.sql(DEAD_LETTERS)) == errors
    await_until(lambda: db.value("SELECT sum(n) FROM handled") == len(MESSAGES) + 1 - len(errors))


@pytest.mark.parametrize("argument, level", [("jsonb", "none"), ("bytea", "full")])
def test_a_drain_gives_the_same_verdicts(module_db, argument, level):
    module_db.sql("BEGIN")
    try:
        call(module_db, "declare_queue", "q")
        for name, (body, version, *_) in MESSAGES.items():
            call(module_db, "outbox_add_bytes", "", "q", body, version=version, **properties(name))
        module_db.sql("SELECT acemq.schema_register('unrelated', 'json-schema', 'false')")
        define(module_db, argument, level)
        assert {row[1]: row[2:] for row in module_db.sql("SELECT * FROM acemq.test_drain()")} == {
            name: ("rejected", expected(level)[name]) if name in expected(level) else ("acked", None)
            for name in MESSAGES}
        assert dict(module_db.sql(DEAD_LETTERS)) == expected(level)
    finally:
        module_db.sql("ROLLBACK")


def test_a_running_consumer_follows_the_registry_at_once(db):
    with role(db, "consumer") as name:
        consume(db, run_as=name)
        publish(db, {"total": 0.5}, type="paid")
        await_effects(db, 1)
        call(db, "schema_register_as", "paid", 1, "json-schema", SCHEMA)
        publish(db, {"total": 0.5}, type="paid")
        await_consumer(db, rejected=1)
        call(db, "schema_register_as", "paid", 2, "json-schema", "{}")
        publish(db, {"total": 0.5}, type="paid", headers={"x-acemq-version": 2})
        assert [row["version"] for row in await_effects(db, 2)] == [1, 2]
        call(db, "consumer_drop", "q")


def test_a_reply_is_not_checked_against_the_schema_of_its_request(db):
    db.vhost.declare("answers")
    consume(db, queue="answers", declare=False)
    consume(db, """RETURN '"thanks"';""", returns="jsonb", mode="serve")
    call(db, "schema_register_as", "paid", 1, "json-schema", '{"type": "object"}')
    call(db, "outbox_add", "", "q", "{}", type="paid", reply_to="answers")
    assert [(row["type"], row["payload"]) for row in await_effects(db, 2)] == [("paid", {}), ("paid", "thanks")]


def test_nor_is_it_in_a_drain(module_db):
    module_db.sql("""BEGIN;
        CREATE FUNCTION thank(jsonb) RETURNS jsonb RETURN '"thanks"'::jsonb;
        CREATE FUNCTION hear(jsonb) RETURNS void LANGUAGE sql AS '';
        SELECT acemq.declare_queue('q'), acemq.declare_queue('answers'),
               acemq.consumer_define('q', 'q', 'thank', '{"mode": "serve"}'),
               acemq.consumer_define('answers', 'answers', 'hear'),
               acemq.schema_register('paid', 'json-schema', '{"type": "object"}'),
               acemq.outbox_add('', 'q', '{}', type => 'paid', reply_to => 'answers')""")
    try:
        assert module_db.sql("SELECT consumer, outcome FROM acemq.test_drain()") == [
            ("q", "acked"), ("answers", "acked")]
    finally:
        module_db.sql("ROLLBACK")
