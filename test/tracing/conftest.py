import pytest

from managed import Relay, plain_database
from otlp import Collector, exporting


@pytest.fixture
def collector(cluster):
    """The cluster exports to it."""
    cluster.ensure_running()
    with Collector() as running, exporting(cluster, running.url):
        yield running


@pytest.fixture(params=["extension", "plain"])
def either(request, broker):
    """A database of each install that relays to its own virtual host, which has the queue q."""
    if request.param == "extension":
        database = request.getfixturevalue("db")
        database.vhost.declare("q")
        yield database
        return
    broker.ensure_running()
    with plain_database(request.getfixturevalue("bare_cluster"), "plain") as database:
        database.vhost = broker.vhost()
        database.vhost.declare("q")
        with Relay(database, database.vhost, "--poll-interval=20ms"):
            yield database
    broker.delete_vhost(database.vhost)
