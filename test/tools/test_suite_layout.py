"""The rules for the modules of the test suite."""

import ast
import collections
import functools
import pathlib

TESTS = pathlib.Path(__file__).resolve().parents[1]


def test_module_names_are_unique():
    """All these directories are on sys.path at once, so one module would silently stand in for the other."""
    directories = {path.parent for path in TESTS.glob("*/test_*.py")} | {TESTS / "lib"}
    names = collections.Counter(path.name for directory in directories for path in directory.glob("*.py"))
    assert [name for name, count in names.items() if count > 1] == ["conftest.py"]


@functools.cache
def imported_modules(path):
    found = []
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            found += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            found.append(node.module or "")
    return found


def test_no_module_imports_a_test_module():
    """Shared helpers belong in a module that has no tests, and shared fixtures in a conftest.py."""
    test_modules = {path.stem for path in TESTS.glob("*/test_*.py")}
    assert [f"{path.relative_to(TESTS)} imports {name}" for path in TESTS.rglob("*.py")
            for name in imported_modules(path) if test_modules & set(name.split("."))] == []


def test_no_folder_imports_from_another():
    """That works only in a run that has collected the other folder first."""
    paths = set(TESTS.glob("*/*.py"))
    modules = {path.stem for path in paths}
    sets_its_path = {path for path in paths if "sys.path" in path.read_text(encoding="utf-8")}
    assert [f"{path.relative_to(TESTS)} imports {name}" for path in paths
            if not {path, path.parent / "conftest.py"} & sets_its_path
            for name in modules.intersection(imported_modules(path))
            if not {path.parent / f"{name}.py", TESTS / f"lib/{name}.py"} & paths] == []
