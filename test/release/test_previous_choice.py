"""Which tests of the previous release's suite run."""

import re

from history import TOP
from previous_suite import run_folder

TESTS = """
import pytest
@pytest.mark.quick
def test_quick(): pass
def test_usual(): pass
@pytest.mark.long_only
def test_slow(): pass
def test_internal(): "acemq._internal()"
"""


def test_changed_and_removed_functions_and_the_quick_tests(tmp_path, monkeypatch):
    old, new = tmp_path / "old/folder", tmp_path / "new/folder"
    todays = {"same": TESTS.replace("pass", "pass  # a comment"),
              "body": TESTS.replace("test_slow(): pass", "test_slow(): 1"),
              "marker": TESTS.replace("def test_usual", "@pytest.mark.skip\ndef test_usual"), "emptied": ""}
    for folder, files in (old, dict.fromkeys([*todays, "gone"], TESTS)), (new, todays):
        folder.mkdir(parents=True)
        for name, text in files.items():
            (folder / f"test_{name}.py").write_text(text)
    monkeypatch.setenv("PYTHONPATH", str(TOP / "test/lib"))
    monkeypatch.setenv("ACEMQ_PREVIOUS_OPTIONS", "-rp -p sizes")
    done = run_folder(old.parent, new.parent, "folder")
    assert set(re.findall(r"PASSED folder/test_(\w+).py::test_(\w+)", done.stdout)) == {
        *((file, "quick") for file in todays), ("body", "slow"), ("marker", "usual"), ("gone", "quick"),
        *((file, test) for file in ("emptied", "gone") for test in ("usual", "slow"))}
