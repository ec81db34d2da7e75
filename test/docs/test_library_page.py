"""What docs/operating/from-a-library.md says of keys and timers.  test_examples.py moves the rows of the outbox."""

import json
import uuid

import pytest

from consuming import await_consumer, consume, effects, publish_all
from library_tables import LIBRARY_TABLES
from pages import program


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_consumer_skips_what_the_library_has_handled(db):
    handled = ["order-1", "x" * 247, "x" * 248]  # with its prefix, the last is too long for a key
    db.sql(LIBRARY_TABLES)
    for ids, expiry in (handled, "1 h"), (["expired"], "-1 h"):
        db.sql("INSERT INTO acemq_idempotency SELECT unnest(%s), 'CONFIRMED', NULL, now(), now() + %s", (ids, expiry))
    db.sql(program("from-a-library.md", "sql", "acemq_idempotency"))
    consume(db, queue="billing")
    publish_all(db, [(name, {"message_id": name}) for name in (*handled, "expired", "new")], "billing")
    await_consumer(db, "billing", duplicates=3, acked=2)
    assert [effect["payload"] for effect in effects(db)] == ["expired", "new"]


@pytest.mark.long_only
@pytest.mark.both_installs
def test_requests_and_waiting_rows_outlive_an_outbox_of_your_own(db):
    recent, old = str(uuid.uuid4()), str(uuid.uuid4())
    db.vhost.declare("unpaid", exchange="orders")
    db.sql(LIBRARY_TABLES)
    db.sql("INSERT INTO old_requests VALUES (%s, now() - interval '6 days'), (%s, now() - interval '8 days')",
           (recent, old))
    db.sql("""INSERT INTO orders VALUES (1, 'unpaid', now() - interval '1 h'), (2, 'paid', now()),
                                        (3, 'unpaid', now() + interval '1 s'), (4, 'unpaid', now() + interval '1 h')""")
    for _ in range(2):
        db.sql(program("from-a-library.md", "sql", "old_requests"))
    claim = "SELECT acemq.idempotency_claim('webhook:' || %s)::text"
    assert [db.value(claim, (key,)) for key in (recent, old)] == ["duplicate", "claimed"]
    assert db.sql("SELECT * FROM acemq.idempotency_begin('webhook:' || %s, '{}')", (recent,)) == [("duplicate", None)]

    db.sql(program("from-a-library.md", "sql", "schedule_at"))
    assert [json.loads(message.body) for message in db.vhost.drain("unpaid", 2, 60)] == [{"id": 1}, {"id": 3}]
    assert db.sql("SELECT message_id FROM acemq.outbox_pending JOIN orders ON not_before = pay_by"
                  " WHERE not_before > now()") == [("unpaid-4",)]
