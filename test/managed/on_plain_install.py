"""A pytest plugin that gives the tests of other folders the plain SQL install and acemq-relay."""

import contextlib

from cluster import Cluster
from managed import Relay, plain_database


@contextlib.contextmanager
def database(cluster, name, settings=None):
    with plain_database(cluster, name) as made, contextlib.ExitStack() as stack:
        if settings and "acemq.url" in settings:
            stack.enter_context(Relay(made, None, "--poll-interval=10ms", "--lease=1s", ACEMQ_URL=settings["acemq.url"],
                                      ACEMQ_PASSWORD_FILE=settings["acemq.password_file"]))
        yield made


Cluster.database = database
