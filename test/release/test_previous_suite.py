"""The previous release's own tests, from the git history, pass on this one unless may_differ.txt lists them."""

import os
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from history import COMMITS, PREVIOUS, TOP, extension_script, source_of
from make_dump import HERE

# These test the previous release's own files, or build its source.
NOT_OF_THE_INTERFACE = ["docs", "images", "release", "tools", "broker/test_client.py", "faults/test_kill_points.py",
                        "lifecycle/test_versions.py", "security/test_named_tests.py"]


def folders():
    """Those of the previous release that have Python tests; none where there is no history."""
    checkout = os.environ.get("ACEMQ_CHECKOUT", TOP)
    files = subprocess.run(["git", "-c", "safe.directory=*", "-C", checkout, "ls-tree", "-r", "--name-only",
                            COMMITS[PREVIOUS], "test"], capture_output=True, text=True).stdout
    return sorted(set(re.findall(r"^test/(\w+)/test_\w+\.py$", files, re.M)) - set(NOT_OF_THE_INTERFACE))


def may_differ():
    lines = (HERE / "may_differ.txt").read_text().splitlines()
    entries = [line.partition("  # ") for line in lines if line and not line.startswith("#")]
    assert all(re.match("addition: |corrected: |internal: |faulty: ", reason) for _, _, reason in entries)
    return {test.strip() for test, _, _ in entries}


@pytest.fixture(scope="module")
def own_cluster(server):
    shutil.copy(extension_script(PREVIOUS), server.extensions)
    with server.cluster() as cluster:
        yield cluster


def failed_pgtap_tests(db):
    failed = set()
    for file in sorted((source_of(PREVIOUS) / "test/pgtap").glob("*.sql")):
        done = subprocess.run([f"{db.cluster.bin}/psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-f", file], text=True,
                              capture_output=True, env={**os.environ, **db.cluster.environment(db.name)})
        assert re.search("^ok 1 ", done.stdout, re.M) and done.returncode == 0, done.stderr
        assert "Missing records" not in done.stdout, "a list that may differ may only grow"
        failed |= {f"{file.name}: {name}" for name in re.findall(r"^not ok \d+ - (.*)", done.stdout, re.M)}
    return failed


@pytest.mark.parametrize("stage", ["not updated yet", pytest.param("updated", marks=pytest.mark.long_only)])
@pytest.mark.extension_only("it runs the new library on the old SQL objects")
def test_pgtap(own_cluster, stage):
    with own_cluster.database("pgtap", extensions=[f"acemq VERSION '{PREVIOUS}'", "pgtap"]) as db:
        if stage == "updated":
            db.sql("ALTER EXTENSION acemq UPDATE")
        assert failed_pgtap_tests(db) - may_differ() == set()


@pytest.mark.long_only
@pytest.mark.parametrize("folder", folders())
def test_python(folder):
    """ACEMQ_PREVIOUS_OPTIONS has further options for that run of pytest, such as -k."""
    tests = source_of(PREVIOUS) / "test"
    shutil.copy(HERE / "previous_suite_plugin.py", tests)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    options = ["-q", "--tb=short", "--rootdir=.", "-p", "previous_suite_plugin",
               *(f"--ignore={path}" for path in NOT_OF_THE_INTERFACE),
               *shlex.split(os.environ.get("ACEMQ_PREVIOUS_OPTIONS", ""))]
    done = subprocess.run([sys.executable, "-m", "pytest", *options, folder], cwd=tests, capture_output=True, text=True,
                          env={**environment, "ACEMQ_MAY_DIFFER": "\n".join(may_differ())})
    print(done.stdout)
    assert done.returncode == 0, done.stdout + done.stderr
