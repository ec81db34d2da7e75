"""Fixtures of the tests of consumers."""

import pathlib
import subprocess

import pytest

import processes
from consuming import role


@pytest.fixture
def operator(db):
    """Runs a statement with only the privilege set operator, and returns its rows."""
    def run(statement, *params, before=""):
        return db.sql(f"{before} SET LOCAL ROLE {name}; {statement}", params or None)

    with role(db, "operator") as name:
        run.name = name
        yield run


@pytest.fixture
def small_disk(install_cluster):
    """The tablespace "small" on a file system of its own.  The WAL stays outside."""
    cluster = install_cluster
    path = processes.new_dir("disk", cluster.user)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", path], check=True)
    try:
        cluster.sql("CREATE TABLESPACE small LOCATION %s", (processes.make_dir(path + "/small", cluster.user, 0o700),))
        yield pathlib.Path(path)
        cluster.sql("DROP TABLESPACE small")
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)
