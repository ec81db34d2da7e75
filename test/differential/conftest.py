"""One database for each way of calling handlers, shared by the tests of this folder."""

import pytest

from handler_hosts import all_hosts

pytestmark = pytest.mark.compares_installs


@pytest.fixture(scope="module")
def idle_hosts(cluster, bare_cluster, broker):
    for server in (cluster, bare_cluster, broker):
        server.ensure_running()
    with all_hosts(cluster, bare_cluster, broker) as made:
        yield made


@pytest.fixture
def hosts(idle_hosts):
    yield idle_hosts
    for host in idle_hosts:
        host.end_trial()
