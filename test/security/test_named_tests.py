"""docs/internals/reliability.md names the tests behind each guarantee: they exist."""

import pathlib
import re

TOP = pathlib.Path(__file__).parents[2]


def test_the_tests_it_names():
    text = (TOP / "docs/internals/reliability.md").read_text(encoding="utf-8")
    named = re.findall(r"`((?:test/\w+/)?\w+\.(?:py|sql))(?:::(\w+))?`", text)
    assert len(named) > 20
    for file, function in named:
        path = TOP / file
        assert path.exists(), file
        assert not function or f"def {function}(" in path.read_text(encoding="utf-8"), f"{file}::{function}"


def test_every_file_of_this_tier_is_named():
    page = (TOP / "docs/internals/reliability.md").read_text(encoding="utf-8")
    for path in pathlib.Path(__file__).parent.glob("test_*.py"):
        assert path.name in page or path.name == "test_named_tests.py", path.name
