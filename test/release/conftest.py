"""Fixtures of the release tests."""

import pytest

from managed import create_roles
from private_server import PrivateServer
from upgrades import RELEASES, offer


@pytest.fixture(scope="module")
def server():
    return PrivateServer()


@pytest.fixture(scope="module")
def own_cluster(server):
    """It can install the earlier releases, and sends nothing.  A file that needs another one overrides this."""
    offer(server, *RELEASES)
    with server.cluster(settings={"acemq.relay": "off", "acemq.scheduler": "off"}) as cluster:
        create_roles(cluster)
        yield cluster
