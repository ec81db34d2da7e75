"""A pytest plugin that selects the tests of a run by their markers.  test/README.md has the table."""

import collections
import os

import pytest


def pytest_addoption(parser):
    parser.addoption("--long", action="store_true", help="also the slow tests, and full sizes")


def pytest_configure(config):
    config.addinivalue_line("markers", "quick: also in dev/test without --full")
    config.addinivalue_line("markers", "long_only(except_every=None): needs --long, except for every n-th case")
    config.addinivalue_line("markers", "needs_root: needs a mount, a namespace, a chroot or a file of root")


def needs_long(item, case_number):
    steps = [marker.kwargs.get("except_every") for marker in item.iter_markers("long_only")]
    return any(step is None or case_number % step != 0 for step in steps)


def pytest_collection_modifyitems(config, items):
    if config.getoption("--long"):
        return
    cases = collections.Counter()
    kept, left_out = [], []
    for item in items:
        (left_out if needs_long(item, cases[item.function]) else kept).append(item)
        cases[item.function] += 1
    config.hook.pytest_deselected(items=left_out)
    items[:] = kept


def pytest_runtest_setup(item):
    if item.get_closest_marker("needs_root") and os.geteuid() != 0:
        pytest.skip("needs root")


@pytest.fixture(scope="session")
def long_run(request):
    """True with --long: same code, bigger numbers."""
    return request.config.getoption("--long")
