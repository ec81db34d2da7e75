"""The stories of dev/demo end well, and print no warning."""

import pathlib
import subprocess
import sys

import pytest

STORIES = pathlib.Path(__file__).parents[2] / "dev/lib"


@pytest.mark.long_only
@pytest.mark.timeout(900)
@pytest.mark.parametrize("story", ["demo.py", "demo_managed.py", "demo_examples.py shop", "demo_examples.py payments"])
def test_a_demo_prints_no_warning(story):
    """Each story starts its own servers, and chooses its install."""
    done = subprocess.run([sys.executable, *story.split()], cwd=STORIES, text=True, check=False,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert done.returncode == 0 and "Done" in done.stdout, done.stdout
    assert [line for line in done.stdout.splitlines() if "warning" in line.lower()] == []
