"""acemq-relay keeps one connection for handlers between messages."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, await_effects, consume, publish_numbers

HANDLERS = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'acemq handler'"


@pytest.mark.long_only
def test_a_host_that_ends_idle_sessions_costs_no_attempt(plain_db):
    """Some messages find the session ended, and others may meet it as it ends."""
    db = plain_db
    db.sql(f"ALTER DATABASE {db.name} SET idle_session_timeout = '100ms'")
    consume(db)
    for n in range(12):
        if n % 2:
            await_until(lambda: not db.sql(HANDLERS), WAIT, "the server has ended the session")
        publish_numbers(db, [n])
        await_effects(db, n + 1)
    await_consumer(db, acked=12)
    assert db.sql("SELECT id, attempt FROM effects ORDER BY n") == [(f"m{n}", 1) for n in range(12)]


@pytest.mark.long_only
def test_one_connection_outlasts_the_others(plain_db):
    """Unless the relay has lost its own connection since, as in a failover."""
    db = plain_db
    consume(db, "PERFORM pg_sleep(0.1);", concurrency=3)
    publish_numbers(db, range(30))
    await_effects(db, 30)
    assert len(db.sql(HANDLERS)) == 3
    (kept,) = await_until(lambda: len(pids := db.sql(HANDLERS)) <= 1 and pids, WAIT, "the others are closed")
    publish_numbers(db, [30])
    await_effects(db, 31)
    assert db.sql(HANDLERS) == [kept]

    db.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
           " WHERE datname = current_database() AND application_name = 'acemq-relay'")
    await_until(lambda: not db.sql(HANDLERS), WAIT, "it is closed too")
