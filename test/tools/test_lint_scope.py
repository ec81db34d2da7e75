"""Which files dev/lint --changed gives to the linters.  test_static_checks.py runs the real linters."""

import os
import shutil
import subprocess

import pytest

from history import TOP
from samples import commit, git, write

C = {"core/a.c", "src/b.c", "test/unit/c.c"}
ALWAYS = {"dev/typed.py", ".ci/run"}
EVERYTHING = C | ALWAYS | {"core/a.h", "test/test_a.py", "test/test_b.py"}


@pytest.fixture
def clone(tmp_path):
    """A clean clone, whose linters only print their arguments."""
    for folder in ("bgworker", "debian", "docker", "managed", "monitoring"):
        (tmp_path / folder).mkdir()
    linters = ["bin/clang-tidy", "bin/flake8", "bin/mypy", "bin/shellcheck", "dev/format"]
    write(tmp_path, dict.fromkeys(linters, '#!/bin/sh\nprintf "%s\\n" "$@"\n'))
    for linter in linters:
        (tmp_path / linter).chmod(0o755)
    shutil.copy(TOP / "dev/lint", tmp_path / "dev")
    commit(tmp_path, dict.fromkeys([*EVERYTHING, "dev/lint-exempt.txt"], "#!/bin/sh\n"))
    git(tmp_path, "update-ref", "refs/remotes/origin/main", "HEAD")
    return tmp_path


def linted(clone):
    said = subprocess.check_output([clone / "dev/lint", "--changed"], text=True,
                                   env={**os.environ, "PATH": f"{clone}/bin:{os.environ['PATH']}"})
    return {line for line in said.splitlines() if (clone / line).is_file()} - {"dev/lint", "dev/format"}


def test_a_clean_clone_lints_everything(clone):
    assert linted(clone) == EVERYTHING
    write(clone, {"left-by-ci.log": ""})
    assert linted(clone) == EVERYTHING


def test_a_tree_without_a_base_lints_everything(clone):
    commit(clone, {"src/b.c": ""})
    git(clone, "update-ref", "-d", "refs/remotes/origin/main")
    assert linted(clone) == EVERYTHING
    shutil.rmtree(clone / ".git")
    assert linted(clone) == EVERYTHING


def test_committed_edited_and_new_files(clone):
    commit(clone, {"src/b.c": ""})
    commit(clone, {"README.md": ""})
    write(clone, {"test/test_a.py": "", "test/new é.py": ""})
    assert linted(clone) == ALWAYS | {"src/b.c", "test/test_a.py", "test/new é.py"}


def test_a_header_concerns_all_c(clone):
    commit(clone, {"core/a.h": ""})
    assert linted(clone) == ALWAYS | C | {"core/a.h"}
    git(clone, "rm", "core/a.h")
    assert linted(clone) == ALWAYS | C


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("name", [".clang-format", ".clang-tidy", "core/.clang-tidy", "setup.cfg", "dev/lint",
                                  "dev/format", "dev/lint-exempt.txt"])
def test_the_configuration_concerns_everything(clone, name):
    with open(clone / name, "a") as file:
        file.write("\n")
    commit(clone, {})
    assert linted(clone) == EVERYTHING
