"""The parts of the tests beyond the gate."""

import pathlib
import re
import shutil
import subprocess
import sys

import pytest

TESTS = pathlib.Path(__file__).resolve().parents[1]


def refusal(*arguments):
    done = subprocess.run([TESTS.parent / "dev/test", *arguments], capture_output=True, text=True, timeout=60)
    assert done.returncode != 0
    return done.stderr


def parts():
    found = {}
    for name, _, *tiers in map(str.split, re.findall(r"^\w.*", (TESTS / "parts.txt").read_text(), re.M)):
        found.setdefault(name, []).extend(tiers)
    return found


def test_each_tier_is_in_one_part():
    tiers = re.search(r"\(tiers: (.*)\)", refusal("no-such-tier"))[1].split()
    assert sorted(tier for name, own in parts().items() if name != "dotnet" for tier in own) == sorted(tiers)


def test_the_marker_dotnet_is_used_only_in_the_folders_of_its_part():
    """Elsewhere its cases would be in no part."""
    users = [path for path in TESTS.glob("*/*.py") if re.search(r"mark\.dotnet", path.read_text(encoding="utf-8"))]
    assert {path.parent.name for path in users} == set(parts()["dotnet"])


@pytest.mark.long_only
def test_the_part_dotnet_has_every_case_that_names_it():
    def collected(*options):
        said = subprocess.check_output([sys.executable, "-m", "pytest", "-q", "--collect-only", "--long", "--rootdir=.",
                                        "-p", "no:cacheprovider", *options, *parts()["recipes"]], cwd=TESTS, text=True)
        return [line for line in said.splitlines() if "::" in line]

    assert collected("-m", "dotnet") == [case for case in collected() if "dotnet" in case]


def test_every_part_runs_weekly():
    workflow = (TESTS.parent / ".github/workflows/weekly.yml").read_text()
    weekly = re.findall(r"\w+", " ".join(re.findall(r"part: (\[[^]]*|\w+)", workflow)))
    assert sorted([*weekly, "versions"]) == sorted(parts())


def test_the_part_versions_runs_on_every_other_version():
    script = """top=..; for name in tiers platforms; do . ../dev/lib/$name.sh; done
                choose_postgres() { pg_version=17; }; run_on() { echo "$1" ${2:-quick}; }; run_other_versions"""
    said = subprocess.check_output(["bash", "-c", script], cwd=TESTS, text=True)
    assert said.splitlines() == ["15 quick", "16 quick", "18 quick", "19 --full"]


def test_another_version_does_not_get_the_release_checks_build(tmp_path):
    (tmp_path / "dev").mkdir()
    (tmp_path / "dev/test").write_text('#!/bin/sh\necho "$PG_CONFIG" "${ACEMQ_BUILD:-a build of its own}"\n')
    (tmp_path / "dev/test").chmod(0o755)
    script = f"top={tmp_path} conda_prefix=16; export ACEMQ_BUILD=shared; . ../dev/lib/platforms.sh; platform_conda"
    said = subprocess.check_output(["bash", "-c", script], cwd=TESTS, text=True)
    assert said == "16/bin/pg_config a build of its own\n"


@pytest.mark.parametrize("arguments", [[], ["no-such-part"], ["product", "docs"], ["product", "--full"],
                                       ["versions", "--on", "19"]])
def test_a_wrong_call_runs_nothing(arguments):
    assert "--part" in refusal("--part", *arguments)


@pytest.mark.parametrize("arguments", [["--release", "--from"], ["--release", "--from", "stat"], ["--from", "static"],
                                       ["--release", "--from", "static", "--part", "static"],
                                       ["--release", "--from", "manual"]])
def test_only_a_release_check_is_resumed(arguments):
    assert "--from" in refusal(*arguments)


@pytest.mark.parametrize("first, ran, last_line, code", [("", ["one", "bad", "last"], "4 passed, 1 failed", 1),
                                                         ("last", ["last"], "2 passed, 0 failed", 0)])
def test_the_release_check_runs_every_part_and_keeps_a_failure(tmp_path, first, ran, last_line, code):
    shutil.copytree(TESTS.parent / "dev", tmp_path / "dev")
    (tmp_path / "dev/test").write_text('#!/bin/sh\necho "ran $*"\n[ "$3" != bad ] && echo "2 passed, 0 failed"\n')
    (tmp_path / "test").mkdir()
    (tmp_path / "test/parts.txt").write_text("# A comment.\none release lint\none release gcc\nbad release unit\n"
                                             "last release sagas\nother change docs\n")
    script = f"for name in common results parts; do . dev/lib/$name.sh; done; make_run_dir; run_release_check '{first}'"
    done = subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert re.findall("^ran --release --part (.*)", done.stdout, re.M) == ran
    assert (done.stdout.splitlines()[-1], done.returncode) == (last_line, code)
