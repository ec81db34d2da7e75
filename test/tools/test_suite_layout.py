"""What the gate's single pytest run relies on."""

import collections
import pathlib

TESTS = pathlib.Path(__file__).resolve().parents[1]


def test_module_names_are_unique():
    """All these directories are on sys.path at once, so one module would silently stand in for the other."""
    directories = {path.parent for path in TESTS.glob("*/test_*.py")} | {TESTS / "lib"}
    names = collections.Counter(path.name for directory in directories for path in directory.glob("*.py"))
    assert [name for name, count in names.items() if count > 1] == ["conftest.py"]
