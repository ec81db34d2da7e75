"""acemq does not declare a deleted queue again at once.

If a quorum queue is back within some 30 ms, RabbitMQ 3.10 sends its consumers no basic.cancel, and gives them a
subscription that never delivers.  That race is rarely lost, so these tests watch the pause that avoids it.
"""

import time

import pika
import pytest

from checks import await_until
from consuming import await_consumer, await_effects, handler
from either_relay import WAIT
from managed import OPERATOR

SAFE_PAUSE = 0.19  # DELETION_PAUSE_MS, less a margin for the clocks
ORDER = "SELECT acemq.outbox_add('orders', 'order.placed', '1')"


def watch(proxy, sign):
    """A dict that gets the times at which that frame and the queue's declaration are first passed on."""
    times = {}

    def note(_pipe, frame):
        if frame.name == sign:
            times.setdefault("sign", time.monotonic())
        elif frame.name == "queue.declare":
            method = pika.frame.decode_frame(frame.data)[1].method
            if method.queue == "billing" and not method.passive:
                times.setdefault("declaration", time.monotonic())
        return frame.data

    proxy.editor = note
    return times


def await_pause(times):
    await_until(lambda: len(times) == 2, what=lambda: f"the sign and the declaration: {times}")
    return times["declaration"] - times["sign"]


def start(site, unroutable="retry"):
    site.sql("""SELECT acemq.declare_exchange('orders', unroutable => %s), acemq.declare_queue('billing', 'quorum'),
                       acemq.bind('billing', 'orders', '#')""", (unroutable,))
    if site.is_plain:
        site.sql("SELECT acemq.grant_access(%s, 'consumer')", (OPERATOR,))
    site.start()
    site.sql(WAIT)


@pytest.mark.long_only
def test_a_queue_comes_back_a_while_after_its_consumer_was_cancelled(site):
    start(site)
    site.sql("SELECT acemq.consumer_create('billing', 'billing', %s, run_as => %s)",
             (handler(site), OPERATOR if site.is_plain else None))
    await_consumer(site, "billing", state="consuming")
    times = watch(site.proxy, "basic.cancel")
    site.vhost.delete("billing")
    assert await_pause(times) >= SAFE_PAUSE
    site.sql(ORDER)
    await_effects(site, 1)


@pytest.mark.long_only
@pytest.mark.parametrize("unroutable", ["retry", "drop"])
def test_a_queue_comes_back_a_while_after_a_message_has_missed_it(site, unroutable):
    """Its consumers may be those of another service."""
    start(site, unroutable)
    times = watch(site.proxy, "basic.return")
    site.vhost.delete("billing")
    site.sql(ORDER)
    assert await_pause(times) >= SAFE_PAUSE
