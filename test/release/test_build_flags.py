"""A newer compiler's warning must not stop a user's build."""

import os
import pathlib
import subprocess

from cluster import bin_dir

TOP = pathlib.Path(__file__).resolve().parents[2]


def test_warnings_are_not_errors():
    commands = subprocess.check_output(["make", "--dry-run", "--always-make", "-C", TOP, "src/acemq.o",
                                        f"PG_CONFIG={os.path.join(bin_dir(), 'pg_config')}"], text=True).split()
    assert "-Wextra" in commands and "-Werror" not in commands
