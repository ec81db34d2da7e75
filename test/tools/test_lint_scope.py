"""Which files dev/lint --changed gives to the linters.  test_static_checks.py runs the real linters."""

import os
import shutil
import subprocess

import pytest

from history import COMMITS, PREVIOUS, TOP
from samples import commit, git, write

HISTORY = "test/lib/history.py"
C = {"core/a.c", "core/old.c", "src/b.c", "test/unit/c.c"}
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
    release = commit(tmp_path, {**dict.fromkeys(EVERYTHING, "#!/bin/sh\n"), "dev/lint-exempt.txt": "core/old.c\n"})
    commit(tmp_path, {HISTORY: f'COMMITS = {{"1.0.0": "0000000",\n "2.0.0": "{release}"}}\n'})
    git(tmp_path, "update-ref", "refs/remotes/origin/main", "HEAD")
    return tmp_path


def linted(clone):
    said = subprocess.check_output([clone / "dev/lint", "--changed"], text=True,
                                   env={**os.environ, "PATH": f"{clone}/bin:{os.environ['PATH']}"})
    return {line for line in said.splitlines() if (clone / line).is_file()} - {"dev/lint", "dev/format"}


@pytest.mark.parametrize("has_origin", [True, False])
def test_a_clean_clone_lints_all_that_is_new_since_the_last_release(clone, has_origin):
    commit(clone, {"src/b.c": ""})
    commit(clone, {"test/test_a.py": ""})
    git(clone, "update-ref", "refs/remotes/origin/main", "HEAD")
    if not has_origin:
        git(clone, "update-ref", "-d", "refs/remotes/origin/main")
    write(clone, {"left-by-ci.log": ""})
    assert linted(clone) == ALWAYS | {HISTORY, "src/b.c", "test/test_a.py"}


def test_a_tree_without_a_base_lints_everything(clone):
    commit(clone, {HISTORY: 'COMMITS = {"2.0.0": "0000000"}'})
    git(clone, "update-ref", "-d", "refs/remotes/origin/main")
    assert linted(clone) == EVERYTHING | {HISTORY}
    shutil.rmtree(clone / ".git")
    assert linted(clone) == EVERYTHING | {HISTORY}


def test_the_last_release_is_read_as_the_tests_read_it(clone):
    text = (TOP / HISTORY).read_text().replace(COMMITS[PREVIOUS], git(clone, "rev-parse", "--short", "HEAD"))
    commit(clone, {HISTORY: text})
    git(clone, "update-ref", "-d", "refs/remotes/origin/main")
    assert linted(clone) == ALWAYS | {HISTORY}


def test_committed_edited_and_new_files(clone):
    commit(clone, {"src/b.c": ""})
    commit(clone, {"README.md": ""})
    write(clone, {"test/test_a.py": "", "test/new é.py": ""})
    assert linted(clone) == ALWAYS | {"src/b.c", "test/test_a.py", "test/new é.py"}


def test_a_header_concerns_its_c_file(clone):
    commit(clone, {"core/a.h": ""})
    assert linted(clone) == ALWAYS | {"core/a.c", "core/a.h"}


def test_a_file_that_is_no_longer_exempt(clone):
    commit(clone, {"dev/lint-exempt.txt": ""})
    assert linted(clone) == ALWAYS | {"core/old.c"}


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("name", [".clang-format", ".clang-tidy", "core/.clang-tidy", "setup.cfg"])
def test_the_configuration_concerns_everything(clone, name):
    with open(clone / name, "a") as file:
        file.write("\n")
    commit(clone, {})
    assert linted(clone) == EVERYTHING | {HISTORY}
