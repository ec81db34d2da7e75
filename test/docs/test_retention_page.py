"""A longer idempotency_retention protects the stored keys only after the statement of retention.md."""

import pytest

from consuming import await_consumer, call, handler
from pages import program


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("is_extended", [True, pytest.param(False, marks=pytest.mark.long_only)])
def test_stored_keys_outlast_their_old_retention_only_if_extended(db, is_extended):
    call(db, "declare_queue", "q", "classic")
    call(db, "consumer_define", "q", "q", handler(db, ""))
    call(db, "outbox_add", "", "q", "1", message_id="event")
    await_consumer(db, "q", acked=1)
    call(db, "outbox_sweep", "1 min")
    call(db, "idempotency_confirm", "confirmed")
    call(db, "idempotency_confirm", "kept for longer", "90 days")
    call(db, "idempotency_claim", "abandoned")

    db.configure(idempotency_retention="30d")
    if is_extended:
        db.sql(program("retention.md", "sql", "acemq.idempotency SET"))

    def claims_after(days):
        db.sql("UPDATE acemq.idempotency SET expires_at = expires_at - %s * interval '1 day'", (days,))
        return [call(db, "idempotency_claim", key) for key in ("confirmed", "kept for longer", "abandoned")]

    assert claims_after(29) == ["duplicate" if is_extended else "claimed", "duplicate", "claimed"]
    db.sql("DELETE FROM acemq.idempotency WHERE expires_at < now()")  # as the purge does once the consumer is idle
    call(db, "outbox_add", "", "q", "1", message_id="event")
    await_consumer(db, "q", **({"duplicates": 1} if is_extended else {"acked": 2}))
    assert claims_after(2) == ["claimed", "duplicate", "claimed"]


def test_keys_that_have_expired_in_a_backup_are_extended_too(db):
    """One transaction stands for the fence, behind which nothing is purged."""
    assert db.value("INSERT INTO acemq.idempotency"
                    " VALUES ('old', 'CONFIRMED', NULL, now() - interval '3 days', now() - interval '2 days');"
                    + program("retention.md", "sql", "acemq.idempotency SET")
                    + "SELECT acemq.idempotency_claim('old')") == "duplicate"
