"""COMMIT PREPARED tells the worker and the launcher what COMMIT would."""

import pytest

from consuming import WAIT
from copies import restored_copy

pytestmark = pytest.mark.usefixtures("two_phase")

ADD = "SELECT acemq.outbox_add('orders', 'k', %s, ordering_key => %s)"


def test_a_prepared_message_is_not_overtaken_after_its_commit(db, queue):
    if not db.is_plain:  # acemq-relay is told of no commit, and has to poll
        db.configure(poll_interval="60 s")
    db.sql(f"BEGIN; {ADD}; PREPARE TRANSACTION 'first'", ("1", "a"))
    db.sql(ADD, ("0", "b"))
    assert db.vhost.get(queue, WAIT).body == b"0"  # the relay has read past the prepared row
    db.sql("COMMIT PREPARED 'first'")
    db.sql(ADD, ("2", "a"))
    assert db.vhost.get(queue, WAIT).body == b"1"
    assert db.vhost.get(queue, WAIT).body == b"2"


@pytest.mark.long_only
def test_a_copy_is_resumed_by_a_prepared_transaction(db, relay_settings):
    with restored_copy(db, relay_settings(db.vhost)) as copy:
        copy.sql("BEGIN; SELECT acemq.relay_resume(); PREPARE TRANSACTION 'resume'")
        copy.sql("COMMIT PREPARED 'resume'")
        copy.await_state("idle", timeout=WAIT)
