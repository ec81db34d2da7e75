"""The option of docs/consumers/batches.md handles each message once, at the price that the page states."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, publish_all
from pages import program
from shop import replaced

SHARED = program("batches.md", "sql", "CREATE TABLE shipments")
SINGLE = replaced(SHARED, '"batch_size": 100', "")


def define(db, text):
    db.sql(text)
    call(db, "topology_wait", f"{WAIT} s")


def handle_backlog(db, orders, until):
    """Queues the orders during a pause, so that they form batches, and waits for so many results."""
    call(db, "consumer_pause", "shipping")
    await_consumer(db, "shipping", state="paused", in_flight=0)
    publish_all(db, [({"id": n}, {"message_id": f"m{n}"}) for n in orders], "shipping")
    call(db, "consumer_resume", "shipping")
    await_until(lambda: db.value("SELECT count(*) + (SELECT count(*) FROM acemq.dead_letters) FROM shipments")
                == until, WAIT)


def test_the_option_and_its_rollback_handle_each_message_once(db):
    define(db, SINGLE)
    handle_backlog(db, [0], until=1)
    define(db, SHARED.splitlines()[-1])
    handle_backlog(db, [*range(500), None, *range(499, 1000)], until=1001)
    define(db, SINGLE.splitlines()[-1])
    handle_backlog(db, [999, 1000], until=1002)

    assert db.sql("TABLE shipments ORDER BY 1") == [(n,) for n in range(1001)]
    assert db.sql("SELECT payload FROM acemq.dead_letters") == [({"id": None},)]
    assert 1 < db.value("SELECT count(*) FROM shipments GROUP BY xmin::text ORDER BY 1 DESC LIMIT 1") <= 100


@pytest.mark.long_only
@pytest.mark.parametrize("shares", [False, True])
def test_the_calls_share_their_time_and_their_locks(db, shares):
    db.sql("CREATE TABLE seen (at timestamptz, same_time boolean, lock boolean)")
    define(db, replaced(SHARED if shares else SINGLE, "END $$", """
        INSERT INTO seen VALUES (now(), now() IN (SELECT at FROM seen),
                                 EXISTS (SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND objid = 4711));
        PERFORM pg_advisory_lock(4711);
        END $$"""))
    handle_backlog(db, range(300), until=300)
    assert set(db.sql("SELECT same_time, lock FROM seen")) == {(False, False), (shares, shares)}
