"""test/RELIABILITY.md names the tests behind each guarantee: they exist."""

import pathlib
import re

TOP = pathlib.Path(__file__).parents[2]


def test_the_tests_it_names():
    text = (TOP / "test/RELIABILITY.md").read_text(encoding="utf-8")
    named = re.findall(r"`((?:test/\w+/)?\w+\.(?:py|sql))(?:::(\w+))?`", text)
    assert len(named) > 20
    for file, function in named:
        path = TOP / file
        assert path.exists(), file
        assert not function or f"def {function}(" in path.read_text(encoding="utf-8"), f"{file}::{function}"


def test_every_guarantee_has_a_test():
    promised = re.findall(r"^- \*\*(G\d+) ", (TOP / "docs/guarantees.md").read_text(encoding="utf-8"), re.M)
    rows = re.findall(r"^\| (G[^|]*) \| `test/", (TOP / "test/RELIABILITY.md").read_text(encoding="utf-8"), re.M)
    assert promised and set(promised) == set(", ".join(rows).split(", "))
