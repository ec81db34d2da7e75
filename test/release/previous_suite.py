"""Runs the previous release's Python tests, from the git history, except those that may_differ.txt lists.

A file that is unchanged runs as part of today's suite anyway.  So this runs the files that have changed or are gone,
which catches a test that was weakened or removed.  Of the others it runs the quick tests, with that release's fixtures.
A slow test is left out if only other tests of its file have changed.
"""

import ast
import os
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from history import PREVIOUS, TOP, git, revision_of, source_of
from make_dump import HERE

# These test the previous release's own files, or build its source.
NOT_OF_THE_INTERFACE = ["docs", "images", "release", "tools", "broker/test_client.py", "faults/test_kill_points.py",
                        "lifecycle/test_versions.py", "security/test_named_tests.py"]


def folders():
    """Those of the previous release that have Python tests; none where there is no history."""
    revision = revision_of(PREVIOUS)
    files = git("ls-tree", "-r", "--name-only", revision, "test").stdout.decode() if revision else ""
    return sorted(set(re.findall(r"^test/(\w+)/test_\w+\.py$", files, re.M)) - set(NOT_OF_THE_INTERFACE))


def may_differ():
    lines = (HERE / "may_differ.txt").read_text().splitlines()
    entries = [line.partition("  # ") for line in lines if line and not line.startswith("#")]
    assert all(re.match("addition: |corrected: |internal: |faulty: ", reason) for _, _, reason in entries)
    return {test.strip() for test, _, _ in entries}


def content_of(path):
    """Marking a test as sampled or as first is no change, or all of its cases would run here after all."""
    return re.sub(rb"@pytest\.mark\.(sampled|starts_first)\n", b"", path.read_bytes())


def uses_any(content, paths):
    """A file uses the modules that it imports, and files that it names."""
    return any(re.search(rf"(from|import) {path.stem}\b|\b{re.escape(path.name)}[\"']".encode(), content)
               for path in paths)


def changed_files(old, new):
    """The files of the folder `old` that `new` lacks or has changed, and those that use one of them.

    A helper can hold a test's cases or assertions.
    """
    contents = {path: content_of(path) for path in old.iterdir() if path.is_file()}
    found = {path for path, content in contents.items()
             if not (new / path.name).is_file() or content_of(new / path.name) != content}
    changed = set()
    while found:
        changed |= found
        found = {path for path, content in contents.items() if uses_any(content, found)} - changed
    return set(contents) if old / "conftest.py" in changed else changed


def tests_and_the_rest(path):
    """The test functions of a module by name, and its other statements but for imports."""
    tests, rest = {}, []
    for statement in ast.parse(content_of(path)).body:
        if getattr(statement, "name", "").startswith("test_"):
            tests[statement.name] = ast.dump(statement)
        elif not isinstance(statement, (ast.Import, ast.ImportFrom)):
            rest.append(ast.dump(statement))
    return tests, rest


def untouched_tests(changed, new):
    """FILE::FUNCTION of the tests that are in a changed file only because other tests there have changed."""
    if any(path.name == "conftest.py" for path in changed):
        return
    for path in changed:
        if path.match("test_*.py") and (new / path.name).is_file() and not uses_any(content_of(path), changed):
            (old_tests, old_rest), (new_tests, new_rest) = map(tests_and_the_rest, (path, new / path.name))
            if old_rest == new_rest:
                yield from (f"{path.name}::{name}" for name, _ in old_tests.items() & new_tests.items())


def run_folder(tests, todays_tests, folder):
    """ACEMQ_PREVIOUS_OPTIONS has further options for that run of pytest, such as -k."""
    shutil.copy(HERE / "previous_suite_plugin.py", tests)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment["ACEMQ_MAY_DIFFER"] = "\n".join(may_differ())
    changed = changed_files(tests / folder, todays_tests / folder)
    environment["ACEMQ_CHANGED"] = "\n".join(path.name for path in changed)
    environment["ACEMQ_UNTOUCHED"] = "\n".join(untouched_tests(changed, todays_tests / folder))
    options = ["-q", "--tb=short", "--rootdir=.", "-p", "previous_suite_plugin",
               *(f"--ignore={path}" for path in NOT_OF_THE_INTERFACE),
               *shlex.split(os.environ.get("ACEMQ_PREVIOUS_OPTIONS", ""))]
    return subprocess.run([sys.executable, "-m", "pytest", *options, folder], cwd=tests, capture_output=True, text=True,
                          env=environment)


def assert_passes(folder):
    done = run_folder(source_of(PREVIOUS) / "test", TOP / "test", folder)
    if done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED:
        pytest.skip("none of its tests of the public interface is quick or has changed")
    print(done.stdout)
    assert done.returncode == 0, done.stdout + done.stderr
