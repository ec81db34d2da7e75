"""One use of each pattern, so that every metric has a row."""

import consuming
from checks import await_until

# The saga's second step always fails; its compensation fails while table broken has a row.
SCHEMA = """
CREATE TABLE broken (yes boolean);
CREATE FUNCTION echo(jsonb) RETURNS jsonb LANGUAGE sql AS 'SELECT $1';
CREATE FUNCTION work(jsonb) RETURNS void LANGUAGE sql AS '';
CREATE FUNCTION fail(jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN RAISE 'sold out'; END $$;
CREATE FUNCTION undo(jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM fail($1) FROM broken; END $$;
SELECT acemq.declare_queue('echo', 'classic'), acemq.consumer_create('echo', 'echo', 'echo', mode => 'serve');
SELECT acemq.declare_queue('keys', 'classic'), acemq.consumer_define('keys', 'keys', 'work', '{"ordered_by": "id"}');
SELECT acemq.declare_queue('rows', 'classic'), acemq.outbox_add('', 'rows', '1');
SELECT acemq.consumer_define('rows', 'rows', 'fail', '{"dead_letters": "table"}');
"""
EXTENSION = """
SELECT acemq.declare_pipeline('line', '{only}');
SELECT acemq.consumer_create('only', 'line.only', 'echo', mode => 'step', pipeline => 'line');
SELECT acemq.saga_define('trip', '[{"name": "hotel", "action": "work", "compensation": "undo", "attempts": 1},
                                   {"name": "flight", "action": "fail", "attempts": 1}]');
"""


def use_every_pattern(db):
    """The plain SQL install has no sagas, steps of pipelines, request() or replay()."""
    db.sql(SCHEMA if db.is_plain else SCHEMA + EXTENSION)
    db.sql("SELECT acemq.topology_wait('60 s')")
    if db.is_plain:
        consuming.publish(db, 1, "echo")
    else:
        db.sql("SELECT acemq.request('', 'echo', '1', type => 'ping'), acemq.pipeline_start('line', '1')")
        db.sql("SELECT acemq.saga_wait(%s, '60 s')", (db.value("SELECT acemq.saga_start('trip', '{}')"),))
        consuming.publish(db, 1, "echo.dlq")
        db.sql("SELECT acemq.replay('echo.dlq')")
        consuming.await_consumer(db, "only", acked=1)
    consuming.await_consumer(db, "rows", dead_lettered=1)
    consuming.await_consumer(db, "echo", unanswerable=1)
    db.sql("SELECT acemq.outbox_sweep('60 s')")
    assert len(db.vhost.drain("echo.dlq")) == 1
    await_until(lambda: db.value("SELECT bool_and(messages IS NOT DISTINCT FROM 0) FROM acemq.queues"),
                60, "queues are counted")
