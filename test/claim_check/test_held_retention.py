"""No retention deletes a row that keeps the order of a key, its claim check or its idempotency key."""

import pytest

from checks import await_until
from consuming import WAIT, call
from held_orders import await_handled, await_held, fix, retry_all, send, start

pytestmark = pytest.mark.both_installs

CHECKED = """SELECT acemq.outbox_add('', 'q', acemq.claim_check_encode('{"order": 1}', 0), message_id => %s,
                                     content_type => 'application/json')"""
AGE_EVERYTHING = r"""
INSERT INTO acemq.dead_letter (attempts, consumer_id, consumer, run_as, queue, kind, message_id, key,
                               headers, properties, body)
VALUES (1, gen_random_uuid(), 'q', 'postgres', 'q', 'parked', 'old', 'other:old', '{}', '\x0000', '');
SELECT acemq.claim_check_put('unused'), acemq.idempotency_confirm(key) FROM unnest('{other:old, other:2a}'::text[]) key;
UPDATE acemq.dead_letter SET key = 'other:2a' WHERE message_id = '2a';
UPDATE acemq.dead_letter SET failed_at = now() - interval '1 year';
UPDATE acemq.claim_check SET created_at = now() - interval '1 year';
UPDATE acemq.idempotency SET recorded_at = now() - interval '2 days', expires_at = now() - interval '1 day'"""


def test_what_a_held_key_needs_outlasts_every_retention(db):
    """The key of 2a is confirmed, as by a route that has committed after its timeout.

    It has no consumer's scope here, because those keys also stay while a consumer has only just started.
    """
    start(db, "1a", "2a")
    for name in "1a", "1b":
        db.sql(CHECKED, (name,))
    send(db, "2a")
    await_held(db, "1a 2a", "1b")
    db.sql(AGE_EVERYTHING)
    db.configure(dead_letter_retention="1d", claim_check_retention="1d")

    def left():
        return [db.value(f"SELECT count(*) FROM acemq.{table}")
                for table in ("dead_letter", "claim_check", "idempotency")]

    await_until(lambda: left() == [3, 2, 1], WAIT, left, 0.1)
    db.sql("UPDATE acemq.idempotency SET expires_at = now() - interval '1 day'")
    assert call(db, "idempotency_purge") == 0 and call(db, "claim_check_purge", "0") == 0
    assert db.sql("SELECT message_id FROM acemq.idempotency") == [("other:2a",)]

    fix(db)
    retry_all(db)
    await_handled(db, "1a 1b 2a")
