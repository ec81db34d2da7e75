"""The previous release's own tests, from the git history, pass on this one unless may_differ.txt lists them."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from cluster import major_version
from history import PREVIOUS, source_of
from make_dump import HERE

pytestmark = pytest.mark.skipif(major_version() > 18, reason=f"{PREVIOUS} and its tests do not run on this server")

# What a user's program meets, from each area and both installs.
SAMPLE = ["application", "avro/test_avro_codec.py", "avro/test_avro_registry.py", "broker/test_smoke.py",
          "consumer/test_consumer_definitions.py", "interop", "managed/test_managed_twins.py",
          "patterns/test_sagas.py", "patterns/test_slips.py", "request", "streams/test_stream_readers.py"]


def may_differ():
    lines = (HERE / "may_differ.txt").read_text().splitlines()
    entries = [line.partition("  # ") for line in lines if line and not line.startswith("#")]
    assert all(re.match("addition: |corrected: ", reason) for _, _, reason in entries)
    return {test.strip() for test, _, _ in entries}


@pytest.fixture(scope="module")
def own_cluster(server):
    shutil.copy(HERE / f"released/acemq--{PREVIOUS}.sql", server.extensions)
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
def test_pgtap(own_cluster, stage):
    with own_cluster.database("pgtap", extensions=[f"acemq VERSION '{PREVIOUS}'", "pgtap"]) as db:
        if stage == "updated":
            db.sql("ALTER EXTENSION acemq UPDATE")
        assert failed_pgtap_tests(db) - may_differ() == set()


@pytest.mark.long_only
@pytest.mark.parametrize("part", SAMPLE)
def test_python(part):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    left_out = [f"--deselect={test}" for test in may_differ() if "::" in test]
    done = subprocess.run([sys.executable, "-m", "pytest", "-q", "--tb=short", "--rootdir=.", *left_out, part],
                          cwd=source_of(PREVIOUS) / "test", env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
