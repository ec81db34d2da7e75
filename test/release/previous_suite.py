"""Runs the previous release's Python tests, from the git history, except those that may_differ.txt lists.

A test that is unchanged runs as part of today's suite anyway.  So this runs each function that has changed or is gone,
which catches a test that was weakened or removed, and the quick tests.  They get that release's fixtures.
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


def functions_of(folder):
    """The syntax tree of each test function, by FILE::FUNCTION."""
    return {f"{path.name}::{statement.name}": ast.dump(statement)
            for path in folder.glob("test_*.py") for statement in ast.parse(path.read_bytes()).body
            if getattr(statement, "name", "").startswith("test_")}


def run_folder(tests, todays_tests, folder):
    """ACEMQ_PREVIOUS_OPTIONS has further options for that run of pytest, such as -k."""
    shutil.copy(HERE / "previous_suite_plugin.py", tests)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment["ACEMQ_MAY_DIFFER"] = "\n".join(may_differ())
    changed = functions_of(tests / folder).items() - functions_of(todays_tests / folder).items()
    environment["ACEMQ_CHANGED"] = "\n".join(name for name, _ in changed)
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
