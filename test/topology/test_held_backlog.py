"""A transaction that binds several queues for a held backlog gives all of it to each of them."""

import contextlib

import pytest

from checks import await_empty_outbox, await_until
from managed import Relay

KEYS = 150


@pytest.mark.long_only
@pytest.mark.parametrize("lacks", ["bindings", pytest.param("exchange", marks=pytest.mark.long_only)])
def test_no_retry_is_published_between_the_bindings(site, lacks):
    """The messages are retried without a pause, and other bindings lie between the two."""
    settings = {"retry_delay": "1ms", "retry_delay_max": "1ms", "max_attempts": "1000000"}
    if not site.built_in:
        site.sql("UPDATE acemq.settings SET (retry_delay, retry_delay_max, max_attempts) = ('1ms', '1ms', 1000000)")
    site.sql("SELECT acemq.declare_queue(name, 'classic') FROM unnest('{a, m, z}'::text[]) name")
    if lacks == "bindings":
        site.sql("SELECT acemq.declare_exchange('e')")
    site.start(**settings if site.built_in else {})
    with contextlib.ExitStack() as stack:
        if not site.built_in:
            stack.enter_context(Relay(site, site.vhost, "--poll-interval=20ms", **site.relay.environment))
        site.sql("SELECT acemq.outbox_add('e', 'k', n::text, ordering_key => n::text) FROM generate_series(1, %s) n",
                 (KEYS,))
        await_until(lambda: site.sql("SELECT FROM acemq.outbox WHERE attempts > 1"), 60)
        site.sql("SELECT acemq.declare_exchange('e'), acemq.bind('a', 'e', 'k'), acemq.bind('z', 'e', 'k');"
                 "SELECT acemq.bind('m', 'e', n::text) FROM generate_series(1, 40) n")
        await_empty_outbox(site)
    assert [site.vhost.count(queue) for queue in "az"] == [KEYS, KEYS]
