"""What outbox_cancel and outbox_sweep say of a message that has failed, after any sequence of failures."""

import contextlib

import psycopg2
import pytest

from checks import await_until
from lane_mixes import full

REFUSALS = ("return", "no exchange", "forbidden")  # after which no queue has the message
SEQUENCES = [pair for other in REFUSALS for pair in [("nack", other), (other, "nack"), (other, other)]]


def start(site, max_attempts, delay):
    site.start(retry_delay=delay, retry_delay_max=delay, max_attempts=str(max_attempts))


@contextlib.contextmanager
def failing(vhost, failure):
    """A message to the exchange `e` fails meanwhile.  With a nack, the queue `good` gets it all the same."""
    with contextlib.ExitStack() as stack:
        if failure == "nack":
            vhost.declare("good", "e", "#")
            vhost.declare("full", "e", "#")
            stack.enter_context(full(vhost, "full"))
        elif failure != "no exchange":
            vhost.declare_exchange("e", internal=failure == "forbidden")
        yield
    with vhost.channel() as channel:
        channel.exchange_delete("e")


def await_failure(site):
    await_until(lambda: site.value("SELECT attempts FROM acemq.outbox") == 1, 60, site.status)


@pytest.mark.long_only
@pytest.mark.parametrize("failures", SEQUENCES, ids=", ".join)
@pytest.mark.sampled
def test_a_failed_message_is_cancelled_unless_a_queue_has_it(site, failures):
    site.vhost.declare("good")
    start(site, 10, "1h")
    for failure, call in zip(failures, ["outbox_add('e', 'k', '1', message_id => 'm')", "outbox_release('m')"]):
        with failing(site.vhost, failure):
            site.sql(f"SELECT acemq.{call}")
            await_failure(site)
    assert site.vhost.count("good") == failures.count("nack")
    assert site.value("SELECT acemq.outbox_cancel('m')") is ("nack" not in failures)


@pytest.mark.long_only
def test_a_return_does_not_hide_an_earlier_lost_confirm(site):
    site.vhost.declare("good", "e", "k")
    start(site, 10, "1h")
    confirm = site.proxy.rule("to_worker", "basic.ack", action="hold", who="relay")
    site.sql("SELECT acemq.outbox_add('e', 'k', '1', message_id => 'm')")
    confirm.wait(60)
    with site.vhost.channel() as channel:
        channel.queue_unbind("good", "e", "k")
    site.proxy.link("relay").cut()
    await_failure(site)
    assert site.vhost.count("good") == 1
    assert site.value("SELECT acemq.outbox_cancel('m')") is False


def test_a_stuck_follow_up_message_fails_the_sweep(site):
    site.sql(r"INSERT INTO acemq.outbox (exchange, routing_key, body, properties) VALUES ('', 'gone', '', '\x0000')")
    start(site, 1, "500ms")
    await_until(lambda: site.value("SELECT not_before > now() FROM acemq.outbox"), 60, site.status)
    with pytest.raises(psycopg2.Error, match="NO_ROUTE") as error:
        site.sql("SELECT acemq.outbox_sweep('60 s')")
    assert error.value.pgcode == "AQ005"
