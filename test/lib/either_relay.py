"""A fixture for the tests that run against the built-in relay and against acemq-relay."""

import contextlib
import itertools

import pytest

from doctor import await_finding as await_complaint, findings as complaints  # noqa: F401
from managed import Relay, installed_database
from proxy import Proxy

SWEEP = "SELECT acemq.outbox_sweep('60 s')"
WAIT = "SELECT acemq.topology_wait('60 s')"

_numbers = itertools.count(1)


@pytest.fixture
def site(both_installs, install_cluster, broker):
    """A database that relays through site.proxy to site.vhost after site.start(), which takes settings."""
    cluster = install_cluster
    broker.ensure_running()
    name = f"site{next(_numbers)}"
    with contextlib.ExitStack() as stack:
        vhost = broker.vhost()
        stack.callback(broker.delete_vhost, vhost)
        proxy = stack.enter_context(Proxy(broker.port))
        built_in = both_installs == "extension"
        db = stack.enter_context(installed_database(cluster, name, both_installs))

        def start(**settings):
            settings["url"] = vhost.url(password=None if built_in else broker.password, port=proxy.port)
            if built_in:
                settings["password_file"] = cluster.secret_file("broker-password", broker.password)
                for setting, value in settings.items():
                    db.sql(f"ALTER DATABASE {name} SET acemq.{setting} = %s", (value,))
                db.close()  # a new session gets the settings
                db.restart_worker(60)
                db.logged = lambda mark=cluster.log_mark(): cluster.log_since(mark)
            else:
                environment = {"ACEMQ_" + key.upper(): str(value) for key, value in db.store_settings(settings).items()}
                db.relay = stack.enter_context(Relay(db, vhost, "--poll-interval=20ms", **environment))
                db.logged = db.relay.logged

        db.vhost, db.proxy, db.built_in, db.start = vhost, proxy, built_in, start
        yield db
