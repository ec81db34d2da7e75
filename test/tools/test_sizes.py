"""What the gate, the release check and the long run include."""

import pytest

from history import COMMITS, PREVIOUS
from samples import collected, run_pytest

GENERATED = """
import history
history.COMMITS.update(dict.fromkeys(range(%d)))
@mark.sampled
@mark.long_only(except_every=50)
@mark.parametrize("n", range(90))
def test_sampled(bare_cluster, n): pass
@mark.parametrize("release", history.previous_in_gate(history.released_versions()))
def test_upgrade(release): pass
"""


@pytest.mark.long_only
def test_three_releases_in_a_row_run_every_case(tmp_path):
    def cases(later_releases, *options):
        return set(collected(tmp_path, {"test_a.py": GENERATED % later_releases}, *options))

    gate, everything = cases(0), cases(0, "--long")
    assert gate == {"sampled[extension-0]", "sampled[extension-50]", f"upgrade[{PREVIOUS}]"}
    assert len(everything) == 180 + len(COMMITS)
    always = gate | {"sampled[plain-0]", "sampled[plain-50]"} | {f"upgrade[{release}]" for release in COMMITS}
    releases = [cases(later, "--release") for later in range(3)]
    assert sorted(case for release in releases for case in release - always) == sorted(everything - always)
    for release in releases:
        assert always <= release
        for install in ("extension", "plain"):
            assert 20 <= sum(install in case for case in release - always) <= 40


@pytest.mark.long_only
@pytest.mark.parametrize("options, values", [([], "1 False False"), (["--release"], "2 True False"),
                                             (["--long"], "3 True True")])
def test_a_test_knows_its_size(tmp_path, options, values):
    sample = """
def test_a(by_size, slow_steps, long_run): print(by_size(gate=1, release=2, long=3), slow_steps, long_run)
"""
    assert values in run_pytest(tmp_path, {"test_a.py": sample}, "-s", *options).stdout


def test_a_release_part_repeats_only_the_gates_cases_that_grow(tmp_path):
    sample = """
@pytest.fixture
def count(by_size): pass
def test_same(long_run): pass
def test_larger(count): pass
def test_more_steps(slow_steps): pass
@mark.long_only(except_every=2)
@mark.parametrize("n", range(2))
def test_slow(n): pass
"""
    found = collected(tmp_path, {"test_a.py": sample}, "--release", "--without-gate")
    assert found == ["larger", "more_steps", "slow[1]"]


@pytest.mark.long_only
def test_three_release_checks_run_every_plain_case_and_every_release(tmp_path):
    sample = """
import history
history.COMMITS.update(dict.fromkeys(range(%d)))
@mark.parametrize("n", range(30))
def test_repeated(bare_cluster, n): pass
@mark.long_only
@mark.both_installs
def test_asked(bare_cluster): pass
@mark.parametrize("release", history.oldest_and_previous([*"abcdefghij", history.PREVIOUS]))
def test_upgrade(release): pass
"""
    checks = [set(collected(tmp_path, {"test_a.py": sample % later}, "--release", "--without-gate"))
              for later in range(3)]
    always = {"asked[extension]", "asked[plain]", "upgrade[a]"}
    assert set.intersection(*checks) == always
    assert sorted(case for check in checks for case in check - always) == sorted(
        [*(f"repeated[plain-{n}]" for n in range(30)), *(f"upgrade[{release}]" for release in "bcdefghij")])
