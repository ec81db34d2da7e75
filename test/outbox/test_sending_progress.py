"""A due message that is not being sent is reported by either relay, and others are sent meanwhile."""

import contextlib
import os
import pathlib
import re
import signal

import pytest

from checks import await_until
from cluster import fetch
from either_relay import SWEEP, WAIT, await_complaint, complaints

SEND = "SELECT acemq.outbox_add('', 'q', '1')"
SOON = "now() + interval '1 s'"


def await_recovery(site):
    await_until(lambda: not site.sql("SELECT FROM acemq.outbox") and "sending" not in complaints(site), 60,
                lambda: complaints(site), interval=0.2)


def await_last_error(site, text):
    await_until(lambda: text in (site.status()["last_error"] or "") and text in site.logged(), 60, site.status, 0.2)


@pytest.mark.long_only
@pytest.mark.parametrize("key, lock", [
    pytest.param("NULL", "SELECT FROM acemq.outbox FOR UPDATE", id="locked rows"),
    pytest.param("'k'", "SELECT acemq.outbox_cancel('m1')", id="cancelled first row", marks=pytest.mark.long_only)])
def test_locked_messages_are_reported_while_others_flow(site, key, lock):
    site.vhost.declare("held")
    site.vhost.declare("q")
    site.sql(f"SELECT acemq.outbox_add('', 'held', '1', message_id => 'm' || n, ordering_key => {key})"
             " FROM generate_series(1, 1500) n")
    locker = site.cluster.connect(site.name, autocommit=False)  # start() closes those of site.connect()
    fetch(locker, lock)
    site.start()

    def reported_under_load():
        site.sql(SEND)
        site.vhost.get("q", 30)
        return complaints(site).get("sending")

    assert f"process {locker.get_backend_pid()} " in await_until(reported_under_load, 60, interval=0.3)
    await_last_error(site, "a due message is not being sent")
    assert site.vhost.count("held") == 0
    locker.close()
    await_recovery(site)
    assert site.vhost.count("held") == 1500


@pytest.mark.long_only
def test_waiting_for_a_declaration_is_reported(site):
    site.start(io_timeout="60s")
    # The relay's first requests include its witness, and must be over.
    site.sql("SELECT acemq.declare_queue('first', 'classic', false)")
    site.sql(WAIT)
    site.proxy.rule("to_broker", "queue.declare", action="hold", who="topology")
    site.sql("SELECT acemq.declare_queue('q', 'classic', false);" + SEND)
    await_complaint(site, "sending", 'request 1 of 1 is about "q"')
    site.proxy.link("topology").to_broker.resume()
    await_recovery(site)


@pytest.mark.long_only
def test_the_end_of_an_outage_is_not_blamed_on_tables_or_unbinds(site):
    """The message is overdue when the relay connects, and the broker is slow to answer the declarations."""
    site.start()
    site.sql("SELECT acemq.declare_queue('q', 'classic', false)")
    site.sql(WAIT)
    site.proxy.shut()
    site.proxy.end_links()
    await_complaint(site, "broker", "")
    site.sql("SELECT acemq.outbox_add('', 'q', '1')")
    await_complaint(site, "sending", "")
    site.proxy.rule("to_broker", "queue.declare", part=0, action="hold", who="topology")
    site.proxy.open()
    said = set()

    def has_said(text):
        said.update(site.sql("SELECT detail, hint FROM acemq.doctor() WHERE NOT ok"))
        return any(text in detail for detail, _ in said)

    await_until(lambda: has_said('is about "q"'), 60, lambda: said)
    for link in site.proxy.links:
        link.to_broker.resume()
    await_until(lambda: not has_said("never") and not complaints(site), 60, lambda: said)
    assert not re.search("read or written|unbind|End the transaction or fix", str(said) + site.logged())


@pytest.mark.long_only
def test_a_missing_confirm_is_reported(site):
    site.vhost.declare("q")
    site.start()
    with site.vhost.broker.suspended_queue(site.vhost, "q"):
        site.sql("SELECT acemq.outbox_add('', 'q', '1', message_id => 'mine')")
        await_complaint(site, "sending", 'has not confirmed message "mine"')
    await_recovery(site)


def stop_in_its_sleep(site, pid):
    """A worker that is stopped while it reads a page would block every session that needs the page."""
    def is_asleep():
        return site.sql("SELECT FROM pg_stat_activity WHERE pid = %s AND wait_event_type = 'Extension'", (pid,))

    def attempt():
        os.kill(pid, signal.SIGCONT)
        await_until(is_asleep, 60)  # which also reads the catalogs that the next call needs
        os.kill(pid, signal.SIGSTOP)
        await_until(lambda: ") T " in pathlib.Path(f"/proc/{pid}/stat").read_text(), 60)
        return is_asleep()

    await_until(attempt, 60)


@pytest.mark.long_only
def test_a_relay_that_hangs_is_reported(site):
    site.vhost.declare("q")
    site.start()
    site.await_state("idle", timeout=60)
    pid = site.status()["worker_pid"] if site.built_in else site.relay.process.pid
    with contextlib.ExitStack() as stack:
        stack.callback(os.kill, pid, signal.SIGCONT)
        if site.built_in:
            stop_in_its_sleep(site, pid)
        else:
            os.kill(pid, signal.SIGSTOP)
        site.sql(SEND)
        await_complaint(site, "sending", "the relay is")
    await_recovery(site)


@pytest.mark.long_only
@pytest.mark.parametrize("due, later", [("NULL", SOON), (SOON, "NULL")], ids=["added", "due together"])
def test_a_backlog_that_drains_slowly_is_no_stall(site, due, later):
    """Nor is a later message that waits its turn, although it is the first one with, or without, a due time."""
    site.vhost.declare("q")
    site.start(max_in_flight="2")
    site.await_state("idle", timeout=60)
    site.proxy.link("relay").to_broker.slow(bytes_per_second=10_000)
    site.sql(f"SELECT acemq.outbox_add('', 'q', to_jsonb(repeat('x', 1000)), not_before => {due})"
             " FROM generate_series(1, 130)")
    await_until(lambda: site.vhost.count("q") > 0, 60)
    site.sql(f"SELECT acemq.outbox_add('', 'q', '1', not_before => {later})")

    def drained():
        assert "sending" not in complaints(site)
        return not site.sql("SELECT FROM acemq.outbox")

    await_until(drained, 120, interval=0.2)


@pytest.mark.long_only
def test_failures_are_all_counted_but_not_all_logged(site):
    site.start()
    site.sql("SELECT acemq.outbox_add('', 'nowhere' || n, '1') FROM generate_series(1, 100) n")
    await_until(lambda: (site.status()["failed"] or 0) >= 100, 60)
    assert "NO_ROUTE" in site.status()["last_error"]
    assert 1 <= site.logged().count("could not publish message") <= 7


@pytest.mark.long_only
def test_a_reply_goes_to_a_queue_or_else_to_an_exchange_and_key(site):
    site.vhost.declare("a/b")
    site.vhost.declare("q", "e", "k")
    site.sql(r"""INSERT INTO acemq.outbox (exchange, routing_key, body, properties, mandatory)
                 SELECT '', address, '1', '\x0000', false FROM unnest('{a/b, gone/k, e/k}'::text[]) address""")
    site.start()
    site.sql(SWEEP)
    assert (site.vhost.count("a/b"), site.vhost.count("q")) == (1, 1)
