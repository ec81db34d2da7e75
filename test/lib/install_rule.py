"""A pytest plugin: a test that uses a database runs on both installs, unless it says why not.

test/README.md explains the markers, and installs.py has the fixtures that follow the install.
"""

import collections
import functools
import re

import pytest

import managed
from cluster import Cluster
from sizes import SECOND_INSTALL

INSTALLS = ("extension", "plain")
REASONS = {"extension_only": "extension", "plain_only": "plain"}
MARKERS = {
    "extension_only": "(reason, cases=None): not on the plain SQL install",
    "plain_only": "(reason, cases=None): not on the extension",
    "compares_installs": ": one case that uses both installs",
    "both_installs": "(long=False): the plain case runs in the gate too",
}
# A test uses a database if it requests one of these, itself or through another fixture.
DATABASE_FIXTURES = {"cluster", "bare_cluster", "install"}


def pytest_addoption(parser):
    parser.addoption("--install", choices=INSTALLS, help="only the cases that run on this install")
    parser.addoption("--count-installs", action="store_true", help="count the test functions by folder and install")


def pytest_configure(config):
    for name, text in MARKERS.items():
        config.addinivalue_line("markers", name + text)


@functools.cache
def folder_markers(config, file):
    marks = getattr(config.pluginmanager.get_plugin(str(file.with_name("conftest.py"))), "pytestmark", None)
    return [marks.mark] if marks else []


def markers(test):
    """The test's markers about installs: first the function's, then the file's, then the folder's."""
    found = [*test.iter_markers(), *folder_markers(test.config, test.path)]
    return [marker for marker in found if marker.name in MARKERS]


def choice(test):
    """The name of the marker that decides for the whole function, if any."""
    return next((marker.name for marker in markers(test) if "cases" not in marker.kwargs), None)


def install_of(item):
    """The install of a case.  It is None if the case uses no database, or compares the installs."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    return parameters.get("install") or REASONS.get(choice(item))


def lists_its_installs(test):
    """Whether the test has a table of cases with a column `install`."""
    return any("install" in re.split(r"\W+", str(marker.args[0])) for marker in test.iter_markers("parametrize"))


def pytest_generate_tests(metafunc):
    test = metafunc.definition
    if choice(test) not in (None, "both_installs") or lists_its_installs(test):
        return
    both = test.get_closest_marker("both_installs")
    if both or "both_installs" in metafunc.fixturenames:
        marks = [pytest.mark.long_only] if both and both.kwargs.get("long") else []
    elif DATABASE_FIXTURES.intersection(metafunc.fixturenames):
        marks = [SECOND_INSTALL]
    else:
        return
    if "install" not in metafunc.fixturenames:
        metafunc.fixturenames.append("install")
    metafunc.parametrize("install", ["extension", pytest.param("plain", marks=marks)], indirect=True)


@pytest.hookimpl(hookwrapper=True)
def pytest_pycollect_makeitem():
    """Check all cases of a function together, before any is deselected."""
    cases = (yield).get_result()
    if not isinstance(cases, list) or not cases:
        return
    reasons = [marker for case in cases for marker in markers(case) if marker.name in REASONS]
    installs = {install_of(case) for case in cases if not case.get_closest_marker("skip")} - {None}
    if (len(installs) == 1 and not reasons) or not all(marker.args and marker.args[0].strip() for marker in reasons):
        pytest.fail(f"{cases[0].originalname} runs on one install without a reason: see test/README.md", pytrace=False)


def is_excepted(item):
    """Whether a marker keeps this case to the other install: its own, or one whose `cases` has a part of its id."""
    own = item.callspec.marks if hasattr(item, "callspec") else []
    return any(marker in own or any(word in item.callspec.id for word in marker.kwargs.get("cases", []))
               for marker in markers(item) if marker.name in REASONS and install_of(item) != REASONS[marker.name])


def print_counts(items):
    installs = collections.defaultdict(set)
    for item in items:
        installs[item.path, item.originalname] |= (
            set(INSTALLS) if choice(item) == "compares_installs" else {install_of(item)})
    counts = collections.defaultdict(collections.Counter)
    for (path, _), found in installs.items():
        counts[path.parent.name]["both" if len(found) == 2 else found.pop() or "no database"] += 1
    counts["total"] = sum(counts.values(), collections.Counter())
    columns = ["both", *INSTALLS, "no database"]
    print("\n" + " " * 14, *(f"{column:>12}" for column in columns))
    for folder, count in counts.items():
        print(f"{folder:14}", *(f"{count[column]:12}" for column in columns))


def pytest_collection_modifyitems(config, items):
    items[:] = [item for item in items if not is_excepted(item)]
    if config.getoption("--count-installs"):
        print_counts(items)
        pytest.exit("counted", 0)
    kept = items
    if config.getoption("--install"):
        kept = [item for item in kept if install_of(item) == config.getoption("--install")]
    config.hook.pytest_deselected(items=list(set(items) - set(kept)))
    items[:] = kept


@pytest.fixture
def install(request):
    """Either "extension" or "plain".  A test or fixture that makes its own server requests this, to get both cases."""
    return install_of(request.node) or "extension"


@pytest.fixture(autouse=True)
def follow_install(request, monkeypatch):
    monkeypatch.setattr(managed, "install", install_of(request.node) or "extension")
    monkeypatch.setattr(Cluster, "used", set())
    monkeypatch.setattr(Cluster, "installs_used", set())
    monkeypatch.setattr(Cluster, "expected_install", install_of(request.node))


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item):
    """After a case has passed, the catalogs of its databases must agree with its id."""
    if choice(item) in ("compares_installs", "extension_only"):
        return
    for cluster in {cluster for cluster, _ in Cluster.used}:
        cluster.note_installs()
    expected, used = install_of(item), Cluster.installs_used
    if used and expected is None:
        pytest.fail("this test uses a database, so it must request the fixture `install`", pytrace=False)
    if (used and expected not in used) or (expected == "plain" and "extension" in used):
        pytest.fail(f"this case is for the install {expected}, but used {sorted(used)}: see test/README.md",
                    pytrace=False)
