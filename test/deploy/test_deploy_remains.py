"""A deploy tells of the messages and saga runs that outlast its changes.  No broker is involved."""

import itertools
import json

import psycopg2
import pytest

from consuming import call
from deploying import LENIENT, STRICT, application, db_without_broker, deploy, script, service, unbind, warnings_of

db = db_without_broker

DELAY_QUEUE = """declare_queue('old', 'classic', false, '{"x-message-ttl": 5, "x-dead-letter-exchange": "orders"}')"""

# Two releases, and whether the second gives the work of the queue "old" to another without finishing it.
RELEASES = [
    (application("old"), application("new"), True),
    (["declare_queue('old')"], ["declare_queue('new')"], False),
    (application("old"), [], False),
    (application("old"), service("new"), True),
    (service("old"), application("new"), True),
    (application("old"), application("old"), False),
    (application("old"), [*application("new"), "declare_queue('old', 'classic')"], False),
    (application("old"), [*application("new"), "consumer_define('rest', 'old', 'handle')"], False),
    (application("old"), ["undeclare('queue', 'old')"], False),
    (service("old"), service("new"), False),
    (service("old"), [], False),
    ([DELAY_QUEUE], [], False),
    (["declare_stream('old')"], [], False),
]
# A message, and whether it is addressed to that queue.
MESSAGES = [
    ("outbox_add('', 'old', '1')", True),
    ("schedule_in('1 h', '', 'old', '1')", True),
    ("schedule_in('1 h', '', 'old', '1', via => 'ladder')", True),
    ("outbox_add('', 'new', '1'), acemq.outbox_add('elsewhere', 'old', '1')", False),
]


@pytest.mark.long_only
def test_only_an_abandoned_queue_with_messages_warns(db):
    for (first, second, abandons), (message, is_for_it) in itertools.product(RELEASES, MESSAGES):
        db.sql(f"BEGIN; {STRICT} {script(*first)}; SELECT acemq.{message}")
        if abandons and is_for_it:
            with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState,
                               match='"old" is removed, but messages remain for it: 1 scheduled or waiting'):
                deploy(db, *second)
        else:
            deploy(db, *second)
        db.sql("ROLLBACK")

    deploy(db, *application("old"))
    call(db, "schedule_in", "1 h", "", "old", "1")
    assert [len(warnings_of(db, LENIENT + script(*application("new")))) for _ in range(2)] == [1, 0]


@pytest.mark.extension_only("sagas need the extension")
def test_the_result_names_unfinished_runs_with_other_steps(db):
    def saga(*signals):
        return f"saga_define('s', '{json.dumps([{'name': signal, 'wait': signal} for signal in signals])}')"

    def notes(*calls, name="shop"):
        rows = db.sql(STRICT + script(*calls, name=name))
        return {kind: detail[detail.index('saga "s"'):]
                for _, kind, _, detail in rows if "earlier steps" in str(detail)}

    note = 'saga "s" has unfinished runs with its earlier steps ({}), which may need the earlier bindings'.format
    first, second = [saga("a"), unbind("q", "new")], [saga("a", "b"), "bind('q', 'orders', 'new')"]
    assert notes(*first) == notes(*second) == notes(*first) == {}
    call(db, "saga_start", "s", "{}")
    assert notes(*second) == {"saga": note(1)}
    db.sql("SELECT acemq.saga_start('s', '{}') FROM generate_series(1, 2)")
    assert notes(*first) == {"saga": note(2), "binding": note(2)}
    assert deploy(db, *first) == []

    deploy(db, "bind('q', 'orders', 'other')", name="other")
    assert notes(name="other") == {"binding": note(2)}
    deploy(db, *second)
    assert notes() == {"binding": note(3)}
    db.sql("SELECT acemq.saga_cancel(id) FROM acemq.sagas; SELECT acemq.test_drain()")
    assert notes(*second) == notes(*first) == {}
