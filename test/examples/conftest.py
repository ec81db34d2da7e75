"""Builds examples/payments once for a run, and lets these tests read the manual."""

import fcntl
import os
import pathlib
import sys

import pytest

HERE = pathlib.Path(__file__).parent
sys.path[:0] = [str(HERE), str(HERE.parent / "docs")]

from payments_example import build  # noqa: E402


@pytest.fixture(scope="session")
def built_example(tmp_path_factory):
    """The processes of a parallel run share the directory."""
    base = tmp_path_factory.getbasetemp()
    shared = base.parent if "PYTEST_XDIST_WORKER" in os.environ else base
    with open(shared / "payments.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (shared / "payments/dist").exists():
            build(shared / "payments")
    return shared / "payments"
