"""A pytest plugin that runs a test on both installs, the extension and the plain SQL install with acemq-relay.

    @pytest.mark.both_installs              the plain run is in the gate
    @pytest.mark.both_installs(long=True)   the plain run needs --long or --slow

test/both_installs.txt does the same for whole files.  The fixture `db` and the helpers of consuming.py and
receiving.py then follow the install, and `db.is_plain` tells which it is.
"""

import functools
import itertools

import pytest

import managed
from cluster import Cluster
from long_list import TESTS

_numbers = itertools.count(1)


@functools.cache
def listed():
    """The lines of both_installs.txt, as sets by their first word."""
    lines = [line.split() for line in (TESTS / "both_installs.txt").read_text().splitlines()]
    return {kind: {line[1] for line in lines if line[:1] == [kind]} for kind in ("file", "gate", "extension")}


def pytest_configure(config):
    config.addinivalue_line("markers", "both_installs(long=False): also on the plain SQL install")


def pytest_generate_tests(metafunc):
    test = metafunc.definition
    marker = test.get_closest_marker("both_installs")
    if marker:
        is_long = marker.kwargs.get("long", False)
    elif f"{test.path.parent.name}/{test.path.name}" in listed()["file"] and test.name not in listed()["extension"]:
        is_long = test.name not in listed()["gate"]
    else:
        return
    marks = [pytest.mark.long_only] if is_long and not metafunc.config.getoption("--slow") else []
    metafunc.parametrize("install", ["extension", pytest.param("plain", marks=marks)], indirect=True)


def pytest_collection_modifyitems(items):
    """An entry NAME[WORD] leaves out the plain runs that have the word in their id."""
    cases = [entry.rstrip("]").split("[") for entry in listed()["extension"] if "[" in entry]
    items[:] = [item for item in items if not any(
        item.name.startswith(name + "[plain-") and word in item.callspec.id for name, word in cases)]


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
