"""A check names the worst of its findings, and its hint fits that case."""

import re

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, publish_numbers
from dead_rows import await_rows, consume_to_table
from doctor import await_clean_doctor, await_finding, findings, hint
from manual import code_blocks


@pytest.mark.long_only
@pytest.mark.both_installs
def test_the_worst_consumer_is_named(db):
    for name, count in ("a", 10), ("b", 25):
        consume_to_table(db, "RAISE 'no';", name, max_attempts=1)
        publish_numbers(db, range(count), name)
    await_rows(db, 35)
    assert re.search('consumer "b" has 25.*others.*acemq.dead_letters', findings(db)["dead letters"])
    assert "WHERE error_group = " in hint(db, "dead letters")
    await_finding(db, "consumers", "2 with a problem")
    assert "ordered_by" not in hint(db, "consumers")

    consume_to_table(db, "RAISE 'no';", "c", max_attempts=1, on_error="stop")
    publish_numbers(db, [1], "c")
    await_consumer(db, "c", state="stopped")
    assert re.search('"c" is stopped.*others.*acemq.consumers', findings(db)["consumers"])
    assert "consumer_skip" in hint(db, "consumers") and "responder" not in hint(db, "consumers")


@pytest.mark.extension_only("the plain SQL install has no sagas")
def test_the_fault_that_has_stalled_most_runs_is_named(db):
    db.sql("CREATE FUNCTION stall(jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM FROM missing; END'")
    for saga in "ab":
        call(db, "saga_define", saga, '[{"name": "a", "action": "stall"}]')
    db.sql("SELECT acemq.saga_start(saga, '{}') FROM unnest('{a, a, b, b, b}'::text[]) saga")
    assert re.search("of 'b'.*others.*acemq.sagas", await_finding(db, "stalled sagas", "5 stalled"))
    db.sql("DROP FUNCTION stall")
    assert re.search("of 'b'.*others", findings(db)["saga functions"])


@pytest.mark.long_only
def test_an_applications_dead_letters_are_reported_again_after_the_recipe(db):
    keep, *rest = code_blocks("reference/dead-letter-queues.md", "sql", "Keep an application's dead letters as rows")
    db.sql(keep)
    call(db, "topology_wait", "60 s")
    publish_numbers(db, [0], "thumbnails.dlq")
    alerted = """SELECT value FROM acemq.metrics WHERE name = 'acemq.consume.total'
                 AND labels @> '{"queue": "thumbnails.dlq", "outcome": "acked"}'"""
    await_until(lambda: db.sql(alerted) == [(1,)], WAIT, interval=0.2)
    for block in rest:
        db.sql(block)
    await_until(lambda: db.value("SELECT consumers FROM acemq.queues WHERE name = 'thumbnails.dlq'") == 0, 30)
    publish_numbers(db, range(1, 51), "thumbnails.dlq")
    await_finding(db, "dead letters", 'queue "thumbnails.dlq" holds 50')
    assert db.is_plain or "queue's name as routing key" in hint(db, "dead letters")
    db.sql(keep[keep.index("SELECT acemq.consumer_define"):])
    await_clean_doctor(db)
