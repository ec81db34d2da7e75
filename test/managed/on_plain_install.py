"""A pytest plugin that gives the tests of other folders the plain SQL install and acemq-relay."""

import contextlib

import pytest

from cluster import Cluster
from managed import Relay, plain_database


@contextlib.contextmanager
def database(cluster, name, settings=None):
    with plain_database(cluster, name) as made, contextlib.ExitStack() as stack:
        if settings and "acemq.url" in settings:
            stack.enter_context(Relay(made, None, "--poll-interval=10ms", "--lease=1s", ACEMQ_URL=settings["acemq.url"],
                                      ACEMQ_PASSWORD_FILE=settings["acemq.password_file"]))
        yield made


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """The slow tests run too, at the small sizes."""
    for item in items:
        item.own_markers[:] = [marker for marker in item.own_markers if marker.name != "long_only"]


Cluster.database = database
