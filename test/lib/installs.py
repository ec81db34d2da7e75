"""A pytest plugin that runs a test on both installs, the extension and the plain SQL install with acemq-relay.

test/README.md explains the markers.  That of a function takes precedence over that of its file.  The fixture `db` and
the helpers of consuming.py and receiving.py follow the install, and `db.is_plain` tells which it is.
"""

import itertools

import pytest

import managed
from cluster import Cluster

_numbers = itertools.count(1)


def pytest_configure(config):
    config.addinivalue_line("markers", "both_installs(long=False): also on the plain SQL install")
    config.addinivalue_line("markers", "extension_only(reason, cases=None): an exception to both_installs")


def pytest_generate_tests(metafunc):
    both = metafunc.definition.get_closest_marker("both_installs")
    exception = metafunc.definition.get_closest_marker("extension_only")
    if not both or (exception and "cases" not in exception.kwargs):
        return
    marks = [pytest.mark.long_only] if both.kwargs.get("long") else []
    metafunc.parametrize("install", ["extension", pytest.param("plain", marks=marks)], indirect=True)


def is_excepted(item):
    """Whether this is a plain run that has one of the `cases` of extension_only in its id."""
    words = [word for marker in item.iter_markers("extension_only") for word in marker.kwargs.get("cases", [])]
    return any(item.callspec.params["install"] == "plain" and word in item.callspec.id for word in words)


def pytest_collection_modifyitems(items):
    items[:] = [item for item in items if not is_excepted(item)]


@pytest.fixture(autouse=True)
def install(request, monkeypatch):
    """Either "extension" or "plain"."""
    name = getattr(request, "param", "extension")
    monkeypatch.setattr(managed, "install", name)
    return name


@pytest.fixture(scope="session")
def bare_cluster(long_run):
    """A server without the library."""
    with Cluster(preload=None, use_templates=not long_run) as server:
        yield server


@pytest.fixture
def plain_db(bare_cluster, broker):
    """What `db` is on the plain SQL install."""
    bare_cluster.ensure_running()
    broker.ensure_running()
    vhost, mark = broker.vhost(), bare_cluster.log_mark()
    with managed.served_database(bare_cluster, f"plain{next(_numbers)}", vhost) as database:
        yield database
        print(bare_cluster.log_since(mark)[-6000:])
    broker.delete_vhost(vhost)
