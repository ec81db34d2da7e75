"""A message's ordering key travels in a header, and outranks its priority."""

import bisect
import json

import psycopg2
import pytest

from checks import await_empty_outbox
from cluster import fetch
from consuming import WAIT, await_effects, call, consume

pytestmark = pytest.mark.both_installs

HEADER = "ordering-key"
LONGEST = "é" * 127 + "x"

# The options of a call, and the header and the priority with which its message leaves.
CASES = [
    ({"ordering_key": "order-1"}, "order-1", None),
    ({"ordering_key": LONGEST, "priority": 9}, LONGEST, None),
    ({"ordering_key": "", "priority": 0}, "", None),
    ({"ordering_key": "given", "headers": '{"ordering-key": 7, "tenant": "a"}'}, "given", None),
    ({"ordering_key": "given too", "headers": '{"ordering-key": null}', "reply_to": "r"}, "given too", None),
    ({"headers": '{"ordering-key": 7}', "priority": 9}, 7, 9),
    ({"priority": 9}, None, 9)]
EXPECTED = [(header, priority) for _, header, priority in CASES]


def add_cases(db, function="outbox_add", *first, **more):
    for n, (options, _, _) in enumerate(CASES):
        call(db, function, *first, "x", "k", str(n), **options, **more)


def arrived(db, queue="q"):
    messages = sorted(db.vhost.drain(queue, len(CASES), WAIT), key=lambda message: message.body)
    return [(message.headers.get(HEADER), message.properties.priority) for message in messages]


def test_added_scheduled_and_resent_messages(db):
    db.configure(outbox_retention="1d")
    db.vhost.declare("q", "x")
    db.vhost.declare("again", "again")
    add_cases(db)
    assert arrived(db) == EXPECTED
    await_empty_outbox(db, rows="acemq.outbox_pending")
    db.sql("SELECT acemq.outbox_resend('x', now() - interval '1 h', now(), 'again')")
    assert arrived(db, "again") == EXPECTED
    add_cases(db, "schedule_in", "10 ms")
    assert arrived(db) == EXPECTED

    db.sql("SELECT acemq.outbox_add_many('x', 'k', '{1, 2, 3}', ordering_keys => '{a, b, NULL}', priority => 9)")
    assert {(m.body, m.headers.get(HEADER), m.properties.priority) for m in db.vhost.drain("q", 3, WAIT)} == {
        (b"1", "a", None), (b"2", "b", None), (b"3", None, 9)}

    call(db, "outbox_add_raw", "x", "k", b"", '{"priority": 9}', ordering_key="raw")
    call(db, "outbox_add_raw", "x", "k", b"", None, '{"ordering-key": "own"}', ordering_key="raw")
    assert [(m.properties.headers, m.properties.priority) for m in db.vhost.drain("q", 2, WAIT)] == [
        (None, 9), ({HEADER: "own"}, None)]


@pytest.mark.long_only
def test_messages_on_the_ladder(db):
    db.vhost.declare("q", "x")
    add_cases(db, "schedule_in", "2 s", via="ladder")
    assert arrived(db) == EXPECTED


def test_claimed_messages_and_those_of_a_test(offline):
    add_cases(offline)
    assert offline.sql("SELECT headers -> %s, (properties -> 'priority')::int FROM acemq.test_messages()",
                       (HEADER,)) == EXPECTED
    if not offline.is_plain:
        call(offline, "relay_pause")
    assert offline.claim(f"SELECT headers -> '{HEADER}', priority FROM acemq.outbox_claim() ORDER BY id") == EXPECTED


@pytest.mark.parametrize("arguments", [
    pytest.param({"x_queue_type": "quorum"}, id="quorum", marks=pytest.mark.long_only),
    pytest.param({"x_max_priority": 9}, id="classic")])
def test_a_priority_does_not_pass_its_key(db, arguments):
    """Quorum queues have priorities from RabbitMQ 4 on."""
    db.vhost.declare("q", **arguments)
    for event, priority in ("placed", None), ("changed", None), ("cancelled", 9):
        call(db, "outbox_add", "", "q", json.dumps(event), ordering_key="order-1", priority=priority)
    await_empty_outbox(db)
    consume(db, declare=False, ordered_by="routing_key")
    assert [effect["payload"] for effect in await_effects(db, 3)] == ["placed", "changed", "cancelled"]


@pytest.mark.long_only
def test_the_largest_headers_still_leave_and_a_retry_keeps_the_key(db):
    """The header does not count toward max_headers_size."""
    def accepts(size):
        session = db.connect()
        try:
            fetch(session, "SELECT acemq.outbox_add('', 'q', '1', headers => %s)", (json.dumps({"a": "x" * size}),))
        except psycopg2.errors.ProgramLimitExceeded:
            return False
        finally:
            session.close()
        return True

    db.configure(max_headers_size=112 * 1024 if db.is_plain else "112kB")
    largest = bisect.bisect(range(128 * 1024), False, key=lambda size: not accepts(size)) - 1
    assert largest > 111 * 1024
    consume(db, "IF m.attempt = 1 THEN RAISE 'not yet'; END IF;", max_attempts=2, retry_delay="10 ms")
    call(db, "outbox_add", "", "q", "1", headers=json.dumps({"a": "x" * largest}), ordering_key=LONGEST)
    (effect,) = await_effects(db, 1)
    assert (effect["attempt"], effect["headers"][HEADER], len(effect["headers"]["a"])) == (2, LONGEST, largest)


@pytest.mark.long_only
@pytest.mark.extension_only("the plain install needs UTF-8")
@pytest.mark.parametrize("encoding, key", [("LATIN1", LONGEST), ("EUC_JP", "日本"), ("SQL_ASCII", "é")],
                         ids=["LATIN1", "EUC_JP", "SQL_ASCII"])
def test_the_header_is_in_utf8(cluster, broker, relay_settings, encoding, key):
    vhost = broker.vhost()
    vhost.declare("q")
    with cluster.encoded_database("encoded_keys", encoding) as cursor:
        cursor.connection.commit()
        cursor.connection.autocommit = True
        cursor.execute("SELECT acemq.outbox_add('', 'q', '1', ordering_key => %s)", (key,))
        cursor.execute("SELECT headers ->> %s FROM acemq.test_messages()", (HEADER,))
        assert cursor.fetchall() == [(key,)]
        for name, value in relay_settings(vhost).items():
            cursor.execute(f"ALTER DATABASE encoded_keys SET {name} = %s", (value,))
        cursor.execute("SELECT acemq.worker_restart()")
        assert vhost.get("q", WAIT).headers[HEADER] == key


def test_a_published_view_sends_no_key(db):
    """One row and several take different ways into the outbox.  The lane of a long id is a hash."""
    db.configure(outbox_retention="1d")
    db.vhost.declare("q", "x")
    db.vhost.declare("again", "again")
    db.sql("CREATE TABLE t (id text PRIMARY KEY)")
    call(db, "state_define", "x", "order", "t", '{"t": "SELECT changed.id"}')
    if db.is_plain:
        db.serve("postgres")
    db.sql("INSERT INTO t VALUES ('a')")
    db.sql("INSERT INTO t VALUES ('b'), (repeat('c', 250))")
    messages = db.vhost.drain("q", 3, WAIT)
    await_empty_outbox(db, rows="acemq.outbox_pending")
    db.sql("SELECT acemq.outbox_resend('x', now() - interval '1 h', now(), 'again')")
    messages += db.vhost.drain("again", 3, WAIT)
    assert [name for message in messages for name in message.headers if not name.startswith("x-acemq-")] == []
