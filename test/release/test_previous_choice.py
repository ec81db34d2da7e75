"""Which tests of the previous release's suite run."""

import re
import shutil

from history import TOP
from previous_suite import changed_files, run_folder

TESTS = """
import pytest
@pytest.mark.quick
def test_quick(): pass
def test_usual(): pass
@pytest.mark.long_only
def test_slow(): pass
def test_internal(): "acemq._internal()"
"""


def two_copies(tmp_path, files):
    old, new = tmp_path / "old/folder", tmp_path / "new/folder"
    old.mkdir(parents=True)
    for name, text in files.items():
        (old / name).write_text(text)
    return old, shutil.copytree(old, new)


def test_changed_and_removed_files_and_the_quick_tests(tmp_path, monkeypatch):
    old, new = two_copies(tmp_path, dict.fromkeys(["test_same.py", "test_changed.py", "test_gone.py"], TESTS))
    (new / "test_changed.py").write_text("")
    (new / "test_same.py").write_text(TESTS.replace("def test_slow", "@pytest.mark.sampled\ndef test_slow"))
    (new / "test_gone.py").unlink()
    monkeypatch.setenv("PYTHONPATH", str(TOP / "test/lib"))
    monkeypatch.setenv("ACEMQ_PREVIOUS_OPTIONS", "-rp -p sizes")
    done = run_folder(old.parent, new.parent, "folder")
    assert set(re.findall(r"PASSED folder/test_(\w+).py::test_(\w+)", done.stdout)) == {
        ("same", "quick"), *((file, test) for file in ("changed", "gone") for test in ("quick", "usual", "slow"))}


def test_a_slow_test_runs_unless_only_its_neighbours_have_changed(tmp_path, monkeypatch):
    edits = {"neighbour": ("test_usual(): pass", "test_usual(): 1"), "itself": ("test_slow(): pass", "test_slow(): 1"),
             "marker": ("mark.long_only", "mark.skip"), "module": ("import pytest", "import pytest\nLIMIT = 1")}
    files = {f"test_{name}.py": TESTS for name in edits} | {"test_user.py": "import helper" + TESTS, "helper.py": ""}
    old, new = two_copies(tmp_path, files)
    (new / "helper.py").write_text("LIMIT = 1")
    for name, edit in edits.items():
        (new / f"test_{name}.py").write_text(TESTS.replace(*edit))
    monkeypatch.setenv("PYTHONPATH", str(TOP / "test/lib"))
    monkeypatch.setenv("ACEMQ_PREVIOUS_OPTIONS", "-rp -p sizes")
    output = run_folder(old.parent, new.parent, "folder").stdout
    assert set(re.findall(r"PASSED folder/test_(\w+).py::test_slow", output)) == {"itself", "marker", "module", "user"}
    assert "PASSED folder/test_neighbour.py::test_usual" in output


def test_a_file_changes_with_its_helpers(tmp_path):
    files = {"cases.sql": "", "helper.py": 'open("cases.sql")', "test_user.py": "from helper import check",
             "test_other.py": "import helpers", "conftest.py": ""}
    old, new = two_copies(tmp_path, files)
    assert changed_files(old, new) == set()
    (new / "cases.sql").write_text("fewer")
    assert {path.name for path in changed_files(old, new)} == {"cases.sql", "helper.py", "test_user.py"}
    (new / "conftest.py").write_text("other")
    assert {path.name for path in changed_files(old, new)} == set(files)
