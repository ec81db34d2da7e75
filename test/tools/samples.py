"""Small test suites and git repositories, on which the suite's own rules are tried."""

import os
import pathlib
import re
import subprocess
import sys

LIB = pathlib.Path(__file__).resolve().parents[1] / "lib"
HEAD = "import pytest, managed\nfrom pytest import mark\nfrom cluster import Cluster\n"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def run_pytest(folder, files, *options):
    write(folder, {name: HEAD + text for name, text in files.items()})
    plugins = ["-p", "sizes", "-p", "install_rule", "-p", "installs"]
    return subprocess.run([sys.executable, "-B", "-m", "pytest", "-q", *plugins, *options], cwd=folder, text=True,
                          env={**os.environ, "PYTHONPATH": str(LIB), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
                          capture_output=True, check=False, timeout=120)


def collected(folder, files, *options):
    done = run_pytest(folder, files, "--collect-only", *options)
    assert done.returncode == 0, done.stdout + done.stderr
    return sorted(re.findall(r"::test_(\S+)", done.stdout))


def git(folder, *arguments):
    environment = {**os.environ, "GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_SYSTEM": "/dev/null"}
    return subprocess.check_output(["git", "-c", "user.name=test", "-c", "user.email=test@localhost", *arguments],
                                   cwd=folder, env=environment, text=True).strip()


def commit(folder, files):
    """Returns the short hash.  The first call makes the repository."""
    write(folder, files)
    git(folder, "init", "--quiet")
    git(folder, "add", "--all")
    git(folder, "commit", "--quiet", "--message=change")
    return git(folder, "rev-parse", "--short", "HEAD")
