"""The gate gives a wrong result no second chance."""

import pathlib
import subprocess
import sys

import pytest

from repeats import VERDICT

TESTS = pathlib.Path(__file__).resolve().parents[1]
LATE = "timing_sensitive(2, 1)"


@pytest.mark.long_only
@pytest.mark.parametrize("bodies, repeated", [
    ([LATE, "raise StartFailed('no port')"], True),
    ([LATE, "assert [1, 1] == [1]"], False),
    (["await_until(lambda: False, 0)"], False),
    (["print('terminated by signal', 11); " + LATE], False),
], ids=["load", "wrong result", "missing effect", "crash"])
def test_what_is_repeated(tmp_path, bodies, repeated):
    tests = "".join(f"def test_{number}(): {body}\n" for number, body in enumerate(bodies))
    (tmp_path / "test_sample.py").write_text(f"from checks import *\nfrom processes import StartFailed\n{tests}")
    done = subprocess.run([sys.executable, "-B", "-m", "pytest", "-p", "repeats", "-n", "1"], cwd=tmp_path, text=True,
                          env={"PYTHONPATH": str(TESTS / "lib")}, capture_output=True, check=False)
    assert f"{len(bodies)} failed" in done.stdout
    assert (VERDICT in done.stdout.splitlines()) == repeated
