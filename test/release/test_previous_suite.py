"""The previous release's own tests, from the git history, pass on this one unless may_differ.txt lists them."""

import os
import re
import shutil
import subprocess

import pytest

from history import PREVIOUS, extension_script, source_of
from previous_suite import assert_passes, folders, may_differ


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
        for missing in re.findall(r"Missing records:\n((?:# {9}.*\n)*)", done.stdout):
            assert re.fullmatch(r"(# +\(_\w+\)\n)+", missing), "a list that may differ may lose only internal names"
        failed |= {f"{file.name}: {name}" for name in re.findall(r"^not ok \d+ - (.*)", done.stdout, re.M)}
    return failed


@pytest.mark.parametrize("stage", ["not updated yet", pytest.param("updated", marks=pytest.mark.long_only)])
@pytest.mark.extension_only("it runs the new library on the old SQL objects")
def test_pgtap(own_cluster, stage):
    with own_cluster.database("pgtap", extensions=[f"acemq VERSION '{PREVIOUS}'", "pgtap"]) as db:
        if stage == "updated":
            db.sql("ALTER EXTENSION acemq UPDATE")
        assert failed_pgtap_tests(db) - may_differ() == set()


# The longest folder starts first.
@pytest.mark.long_only
@pytest.mark.parametrize("folder", sorted(folders(), key=lambda f: (f != "obstacles", f)))
def test_python(folder):
    assert_passes(folder)
