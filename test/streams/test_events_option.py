"""The option "events" as a part of a reader's definition.  These tests need no broker."""

import json

import psycopg2
import pytest

from consuming import call, handler


@pytest.fixture
def app(module_db):
    handler(module_db)
    yield module_db
    module_db.sql("SELECT acemq.consumer_drop(name) FROM acemq.consumers")


def define(db, **options):
    call(db, "consumer_define", "r", "log", "handle", json.dumps({"stream_offset": "first"} | options))


def test_the_names_are_stored_as_a_set(app):
    define(app, events=["b", "Order, Version=1", "b", "NULL"])
    assert app.value("SELECT events FROM acemq.consumers") == ["NULL", "Order, Version=1", "b"]
    generation = app.value("SELECT xmin FROM acemq.consumer")
    define(app, events=["NULL", "b", "Order, Version=1"])
    app.sql(call(app, "definitions"))
    assert app.value("SELECT xmin FROM acemq.consumer") == generation

    call(app, "consumer_alter", "r", prefetch=7)
    assert app.value("SELECT events FROM acemq.consumers") == ["NULL", "Order, Version=1", "b"]
    define(app, events=None)
    assert app.value("SELECT events FROM acemq.consumers") is None


def test_what_cannot_be_meant_is_refused(app):
    for events in ("a", "{a,b}", '["a"]', {"a": True}, True, [], [1], [None], [["a"]], ["a", ""], ["a "], ["'a'"],
                   ["a\r"], ["order.*"], ["#"], ["a" * 256]):
        with pytest.raises(psycopg2.DataError, match='"events"') as refusal:
            define(app, events=events)
        assert refusal.value.diag.message_hint
    with pytest.raises(psycopg2.DataError, match="Only a stream reader"):
        define(app, events=["a"], stream_offset=None)
