"""The earlier releases: their versions, and their source from the project's git history."""

import functools
import os
import pathlib
import subprocess

import pytest

import processes

TOP = pathlib.Path(__file__).resolve().parents[2]
COMMITS = {"0.1.0": "527b016", "0.2.0": "814d83a", "0.3.0": "a4bef08", "0.4.0": "4b7eb17", "0.5.0": "c3c3bb2",
           "0.6.0": "5e26546", "0.7.0": "89995db"}
PREVIOUS = list(COMMITS)[-1]


@functools.cache
def source_of(release):
    """A directory with that release's files.  Skips the test outside a git checkout, as in the source archive."""
    checkout = os.environ.get("ACEMQ_CHECKOUT", TOP)  # dev/test runs from a copy without the history
    archive = subprocess.run(["git", "-c", "safe.directory=*", "-C", checkout, "archive", COMMITS[release]],
                             capture_output=True)
    if archive.returncode != 0:
        if not os.path.exists(f"{checkout}/.git"):
            pytest.skip(f"the source of {release} is only in the project's git history")
        pytest.fail(f"could not read commit {COMMITS[release]} of {release}; fetch the whole history: "
                    + archive.stderr.decode())
    tree = processes.new_dir(f"release-{release}")
    subprocess.run(["tar", "-xC", tree], input=archive.stdout, check=True)
    return pathlib.Path(tree)
