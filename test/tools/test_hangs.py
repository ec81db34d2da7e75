"""A timeout ends a hang that no signal handler can interrupt, and says where it was."""

import pytest

from samples import run_pytest

PLUGINS = ["-p", "pytest_timeout", "-p", "xdist.plugin", "-p", "hangs"]
SAMPLE = """
import psycopg2, socket

def ask_a_mute_server():
    with socket.create_server(("127.0.0.1", 0)) as server:
        psycopg2.connect(host="127.0.0.1", port=server.getsockname()[1])

@pytest.fixture
def ends_badly():
    yield
    ask_a_mute_server()

@mark.timeout(1)
def test_in_the_call(): ask_a_mute_server()
@mark.timeout(1)
def test_after_a_failure(ends_badly): assert False
def test_last(): pass
"""


@pytest.mark.parametrize("test, place", [("in_the_call", "test_in_the_call"), ("after_a_failure", "ends_badly")])
def test_a_hang_in_psycopg2_ends(tmp_path, test, place):
    done = run_pytest(tmp_path, {"test_a.py": SAMPLE}, *PLUGINS, "-k", test)
    assert done.returncode == 1
    assert "in ask_a_mute_server\n" in done.stderr and f"in {place}\n" in done.stderr, done.stdout + done.stderr


@pytest.mark.long_only
def test_another_worker_goes_on_after_the_test_that_hung(tmp_path):
    done = run_pytest(tmp_path, {"test_a.py": SAMPLE}, *PLUGINS, "-n", "1", "--dist=loadfile", "-k", "not failure")
    assert done.stderr.count("in test_in_the_call\n") == 1, done.stdout + done.stderr
    assert "FAILED test_a.py::test_in_the_call" in done.stdout and "1 failed, 1 passed" in done.stdout, done.stdout


@pytest.mark.parametrize("options, seconds", [([], 300), (["--release"], 900), (["--long"], 7200)])
def test_every_size_has_a_timeout(tmp_path, options, seconds):
    sample = f"import signal\ndef test_a(): assert 0 <= {seconds} - signal.getitimer(signal.ITIMER_REAL)[0] < 60"
    assert "1 passed" in run_pytest(tmp_path, {"test_a.py": sample}, *PLUGINS, *options).stdout
