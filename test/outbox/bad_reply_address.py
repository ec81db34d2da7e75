"""A malformed direct reply-to address is the one known message for which a real broker ends the connection."""

import pytest


def skip_if_harmless(db):
    """RabbitMQ 4.3 takes it for a reply that nobody waits for."""
    db.await_state("idle", "relaying")
    if db.vhost.broker.version() >= (4, 3):
        pytest.skip("this broker keeps the connection after a malformed reply address")
