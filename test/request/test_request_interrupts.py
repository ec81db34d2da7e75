"""Calls that wait for the broker end when they are cancelled, and leave nothing behind."""

import os
import threading
import time

import pytest

from checks import await_until, timing_sensitive
from cluster import fetch
from consuming import WAIT
from proxy import Proxy
from requesting import ask, fails, reply_queues, server

CALLS = ["request('', 'q', '1')", "request_bytes('', 'q', convert_to(repeat('x', 12000000), 'UTF8'))",
         "queue_info('q.dlq')", "peek('q.dlq')", "replay('q.dlq')"]


@pytest.mark.long_only
@pytest.mark.parametrize("how", ["cancel", "statement_timeout"])
def test_with_the_broker_frozen(db, how):
    db.vhost.declare("q.dlq")
    sessions = [db.connect(autocommit=True) for _ in CALLS]
    with server(db):
        for session in sessions:
            fetch(session, "SET acemq.max_body_size = '16MB'")
            ask(session)

    def interrupt(session, call):
        if how == "cancel":
            threading.Timer(0.3, session.cancel).start()
        begun = time.monotonic()
        fails("57014", fetch, session,
              f"SET LOCAL statement_timeout = {0 if how == 'cancel' else 300}; SELECT acemq.{call}")
        timing_sensitive(time.monotonic() - begun, 1.3)

    db.vhost.broker.freeze()
    try:
        for session, call in zip(sessions, CALLS):
            interrupt(session, call)
        interrupt(sessions[0], CALLS[0])  # during the login
        fetch(sessions[1], "SET acemq.url = %s", (db.vhost.url(scheme="amqps"),))
        interrupt(sessions[1], CALLS[0])  # during the TLS handshake
    finally:
        db.vhost.broker.thaw()
    with server(db):
        assert ask(sessions[0], 2) == 2


@pytest.mark.long_only
def test_cancelled_calls_leak_nothing(db, long_run):
    db.vhost.declare("q")
    session = db.connect(autocommit=True)
    process = f"/proc/{session.get_backend_pid()}"

    def usage_after(count):
        """The timeouts strike at every stage from connecting to waiting."""
        for n in range(count):
            fails("57014", fetch, session,
                  f"SET LOCAL statement_timeout = {1 + n % 25}; SELECT acemq.request('', 'q', '1')")
        links = [os.readlink(entry.path) for entry in os.scandir(f"{process}/fd")]
        with open(f"{process}/status") as status:
            kilobytes = next(int(line.split()[1]) for line in status if line.startswith("VmData"))
        return sum(not link.startswith("/") for link in links), kilobytes

    fails("AQ007", ask, session, timeout="500 ms")
    descriptors, kilobytes = usage_after(25)
    after = usage_after(1000 if long_run else 150)
    assert after[0] == descriptors
    if not db.cluster.sanitized:
        assert after[1] < kilobytes + 2048
    assert fetch(session, "SELECT name FROM pg_backend_memory_contexts WHERE name LIKE 'acemq b%'") == []
    await_until(lambda: reply_queues(db) == 0, WAIT)


def test_a_cut_connection_fails_the_call_and_the_next_url_is_tried(db):
    session = db.connect(autocommit=True)
    with server(db), Proxy(db.vhost.broker.port) as proxy:
        fetch(session, "SET acemq.url = %s", (f"{db.vhost.url(port=proxy.port)},{db.vhost.url()}",))
        proxy.rule("to_worker", "basic.deliver")
        assert "was lost" in fails("AQ004", ask, session)
        proxy.shut()
        assert ask(session, 2) == 2
