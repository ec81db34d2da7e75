"""Fixtures of the tests of consumers."""

import pathlib
import subprocess

import pytest

import processes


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
