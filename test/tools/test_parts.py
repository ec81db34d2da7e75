"""The parts of dev/test --long."""

import pathlib
import re
import subprocess

import pytest

TESTS = pathlib.Path(__file__).resolve().parents[1]


def refusal(*arguments):
    done = subprocess.run([TESTS.parent / "dev/test", *arguments], capture_output=True, text=True, timeout=60)
    assert done.returncode != 0
    return done.stderr


def test_the_parts_are_all_of_the_long_run():
    tiers = re.search(r"\(tiers: (.*)\)", refusal("no-such-tier"))[1].split()
    lines = [line for line in (TESTS / "parts.txt").read_text().splitlines() if not line.startswith("#")]
    items = [item for line in lines for item in line.split()[1:]]
    files = {item for item in items if (TESTS / item).is_file()}
    assert sorted(items) == sorted([*tiers, *files])


@pytest.mark.parametrize("arguments", [[], ["no-such-part"], ["sending", "docs"], ["sending", "--full"]])
def test_a_wrong_call_runs_nothing(arguments):
    assert "--part" in refusal("--part", *arguments)
