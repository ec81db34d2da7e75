"""Two databases of one server that consume the same queue are told so."""

import contextlib

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call, consume

pytestmark = pytest.mark.extension_only("only the extension sees the other databases of its server")


def finding(db):
    """What the doctor's check says, or None if it passes."""
    return db.value("""SELECT CASE WHEN NOT ok THEN detail END FROM acemq.doctor() WHERE "check" = 'shared queues'""")


def await_finding(db, expected):
    await_until(lambda: finding(db) == expected, WAIT, lambda: f"{expected}, not {finding(db)}")


@contextlib.contextmanager
def second_database(cluster, vhost, settings):
    with cluster.database("second", settings) as database:
        database.vhost = vhost
        yield database


@pytest.mark.long_only
def test_the_log_and_both_doctors_name_the_other_database(db, cluster, relay_settings):
    consume(db)
    mark = cluster.log_mark()
    by_another_address = relay_settings(db.vhost) | {"acemq.url": db.vhost.url(host="localhost")}
    with second_database(cluster, db.vhost, by_another_address) as second:
        consume(second)
        await_finding(db, 'database "second" also consumes queue "q"')
        await_finding(second, f'database "{db.name}" also consumes queue "q"')
        await_until(lambda: f'WARNING:  database "{db.name}" also consumes queue "q"' in cluster.log_since(mark), WAIT)

        for pause, resume, arguments in (("consumer_pause", "consumer_resume", ["q"]),
                                         ("relay_pause", "relay_resume", [])):
            call(second, pause, *arguments)
            await_finding(db, None)
            call(second, resume, *arguments)
            await_finding(db, 'database "second" also consumes queue "q"')
    await_finding(db, None)


@pytest.mark.long_only
def test_another_virtual_host_another_queue_and_a_stream_are_fine(db, cluster, broker, relay_settings):
    mark = cluster.log_mark()
    db.vhost.declare("events", x_queue_type="stream")
    consume(db, ordered_by="none")
    consume(db, queue="events", declare=False, stream_offset="first")
    call(db, "consumer_create", "again", "q", "handle_q", ordered_by="none")
    await_consumer(db, "again", state="consuming")
    with second_database(cluster, db.vhost, relay_settings(db.vhost)) as second:
        consume(second, queue="other")
        consume(second, queue="events", declare=False, stream_offset="first")
        assert (finding(db), finding(second)) == (None, None)
    vhost = broker.vhost()
    with second_database(cluster, vhost, relay_settings(vhost)) as second:
        consume(second)
        assert (finding(db), finding(second)) == (None, None)
    broker.delete_vhost(vhost)
    assert "also consumes" not in cluster.log_since(mark)
