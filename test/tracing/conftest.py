import pytest

from otlp import Collector, exporting


@pytest.fixture
def collector(cluster):
    """The cluster exports to it."""
    cluster.ensure_running()
    with Collector() as running, exporting(cluster, running.url):
        yield running
