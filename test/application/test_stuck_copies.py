"""A consumer's copy that the broker refuses stays visible, and an operator can remove it."""

import psycopg2
import pytest

from checks import await_until
from consuming import WAIT, call, consume, publish, role


@pytest.mark.long_only
@pytest.mark.parametrize("release_all", [False, pytest.param(True, marks=pytest.mark.long_only)])
def test_a_stuck_copy_is_reported_until_it_is_discarded_or_released(db, release_all):
    db.configure(max_attempts=1, retry_delay="1h", retry_delay_max="1h")
    db.vhost.declare("q.dlq", x_max_length=0, x_overflow="reject-publish")
    consume(db, "RAISE 'no';", dead_letters="queue")
    publish(db, 1)
    publish(db, 2)
    await_until(lambda: db.value("SELECT sum(attempts) FROM acemq.outbox_pending") == 2, WAIT)
    with pytest.raises(psycopg2.Error, match="could not be delivered" if db.is_plain else "2 of 2 messages left"):
        call(db, "outbox_sweep", "100 ms")
    db.sql("UPDATE acemq.outbox SET created_at = now() - interval '10 min'")
    healthy = """SELECT ok FROM acemq.doctor() WHERE "check" = 'backlog'"""
    await_until(lambda: not db.value(healthy), WAIT)
    assert db.value("SELECT oldest_age >= '10 min' FROM acemq.status")

    db.vhost.delete("q.dlq")
    db.vhost.declare("q.dlq")
    with role(db, "operator") as name:
        db.sql(f"SET ROLE {name}")
        first, second = db.value("SELECT array_agg(message_id ORDER BY id) FROM acemq.outbox_pending")
        assert call(db, "outbox_discard", first, "a test")
        assert call(db, "outbox_release_all") == 1 if release_all else call(db, "outbox_release", second)
    call(db, "outbox_sweep", "60 s")
    assert [m.body for m in db.vhost.drain("q.dlq")] == [b"2"]
    await_until(lambda: db.value(healthy) and db.status()["pending"] == 0, WAIT, db.status)
