"""A pytest plugin that selects the tests of a run by their markers.  test/README.md has the table."""

import collections
import os
import zlib

import pytest

import history

# install_rule.py gives this to the plain case of a test that has not asked for both installs in the gate.
SECOND_INSTALL = pytest.mark.long_only(second_install=True)
SAMPLES = 3


def pytest_addoption(parser):
    parser.addoption("--release", action="store_true", help="also the slow tests")
    parser.addoption("--long", action="store_true", help="also the slow tests, with all cases and at full sizes")
    parser.addoption("--without-gate", action="store_true", help="with --release: what the release check runs")


def pytest_configure(config):
    config.addinivalue_line("markers", "quick: also in dev/test without --full")
    config.addinivalue_line("markers", "long_only(except_every=None): not in the gate, except for every n-th case")
    config.addinivalue_line("markers", "sampled: --release runs a third of the cases that are long_only")
    config.addinivalue_line("markers", "needs_root: needs a mount, a namespace, a chroot or a file of root")
    config.addinivalue_line("markers", "dotnet: needs .NET and NuGet, and runs in the part of that name")


def size_of(config):
    return next((size for size in ("long", "release") if config.getoption(f"--{size}")), "gate")


def is_slow(item, case_number):
    """Whether the gate leaves this case out for another reason than its install."""
    steps = [mark.kwargs.get("except_every") for mark in item.iter_markers("long_only") if mark != SECOND_INSTALL.mark]
    return any(step is None or case_number % step != 0 for step in steps)


def is_in_sample(item):
    """Each release takes the next third, so any three releases in a row run every case.

    The name decides, because every third position could always meet the same value of a parameter.
    """
    return zlib.crc32(item.name.encode()) % SAMPLES == len(history.COMMITS) % SAMPLES


def is_in_release_check(item, slow, is_second):
    """It samples the plain cases that no test has asked for, and repeats only those cases of the gate that grow."""
    if is_second or (slow and item.get_closest_marker("sampled")):
        return is_in_sample(item)
    return slow or "by_size" in item.fixturenames or "slow_steps" in item.fixturenames


def pytest_collection_modifyitems(config, items):
    # A test with a timeout of its own may wait for minutes, which would leave the cores idle at the end of a run.
    first = {item.path for item in items if item.get_closest_marker("timeout")}
    items.sort(key=lambda item: item.path not in first)
    size = size_of(config)
    if size == "long":
        return
    cases = collections.Counter()
    kept, left_out = [], []
    for item in items:
        is_second = SECOND_INSTALL.mark in item.own_markers
        slow = is_slow(item, cases[item.function, is_second])
        cases[item.function, is_second] += 1
        if size == "gate":
            runs = not slow and not is_second
        elif config.getoption("--without-gate"):
            runs = is_in_release_check(item, slow, is_second)
        else:
            runs = not slow or not item.get_closest_marker("sampled") or is_in_sample(item)
        (kept if runs else left_out).append(item)
    config.hook.pytest_deselected(items=left_out)
    items[:] = kept


def pytest_runtest_setup(item):
    if item.get_closest_marker("needs_root") and os.geteuid() != 0:
        pytest.skip("needs root")


@pytest.fixture(scope="session")
def long_run(request):
    """True with --long: same code, bigger numbers."""
    return request.config.getoption("--long")


@pytest.fixture(scope="session")
def by_size(request):
    """by_size(gate=5, release=30, long=600) returns the value for this run."""
    return lambda *, gate, release, long: {"gate": gate, "release": release, "long": long}[size_of(request.config)]


@pytest.fixture(scope="session")
def slow_steps(request):
    """True with --release and --long, for a step of a test that takes too long for the gate."""
    return size_of(request.config) != "gate"
