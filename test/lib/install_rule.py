"""A pytest plugin: a test that uses a database runs on both installs, unless it says why not.

test/README.md explains the markers, and installs.py has the fixtures that follow the install.
"""

import collections
import functools
import inspect
import pathlib
import re
import types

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
TESTS = pathlib.Path(__file__).resolve().parents[1]


def pytest_addoption(parser):
    parser.addoption("--install", choices=INSTALLS, help="only the cases that run on this install")
    parser.addoption("--count-installs", action="store_true", help="count the test functions by folder and install")


def pytest_configure(config):
    for name, text in MARKERS.items():
        config.addinivalue_line("markers", name + text)


def names_in(code):
    return set(code.co_names).union(*(names_in(inner) for inner in code.co_consts if inspect.iscode(inner)))


@functools.cache
def named_by(helper):
    """The functions and classes that a function or class of the tests refers to."""
    if inspect.isclass(helper):
        found = [*helper.__bases__, *vars(helper).values()]
    else:
        names = names_in(helper.__code__)
        found = [helper.__globals__.get(name) for name in names]
        found += [vars(module).get(name) for module in found if inspect.ismodule(module) for name in names]
    found = [inspect.unwrap(value) for value in found if callable(value)]
    return [value for value in found if isinstance(value, (type, types.FunctionType))
            and (value.__module__ == helper.__module__
                 or getattr(inspect.getmodule(value), "__file__", "").startswith(str(TESTS)))]


def uses_database(test):
    """Whether the test or one of its fixtures refers to Cluster, itself or through helpers."""
    fixtures = [fixture.func for versions in test._fixtureinfo.name2fixturedefs.values() for fixture in versions]
    seen, new = set(), {function for function in [test.function, *fixtures] if function.__module__ != __name__}
    while new and Cluster not in new:
        seen |= new
        new = {named for helper in new for named in named_by(helper)} - seen
    return bool(new)


@functools.cache
def folder_markers(config, folder):
    marks = getattr(config.pluginmanager.get_plugin(str(folder / "conftest.py")), "pytestmark", None)
    return [marks.mark] if marks else []


def markers(test):
    """The test's markers about installs: first the function's, then the file's, then the folder's."""
    found = [*test.iter_markers(), *folder_markers(test.config, test.path.parent)]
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
    elif uses_database(test):
        marks = [SECOND_INSTALL]
    else:
        return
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


@pytest.fixture(autouse=True)
def install(request):
    """Either "extension" or "plain"."""
    return install_of(request.node) or "extension"


@pytest.fixture(autouse=True)
def follow_install(install, monkeypatch):
    """This is apart from `install`, which a table of cases may replace."""
    monkeypatch.setattr(managed, "install", install)
    monkeypatch.setattr(Cluster, "used", set())
    monkeypatch.setattr(Cluster, "installs_used", set())


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item):
    """After a case has passed, the catalogs of its databases must agree with its id."""
    if choice(item) in ("compares_installs", "extension_only"):
        return
    for cluster in {cluster for cluster, _ in Cluster.used}:
        cluster.note_installs()
    expected, used = install_of(item), Cluster.installs_used
    if (used and expected not in used) or (expected == "plain" and "extension" in used):
        pytest.fail(f"this case is for the install {expected}, but used {sorted(used)}: see test/README.md",
                    pytrace=False)
