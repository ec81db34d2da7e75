"""The parts of dev/test --release and --long."""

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
    lines = [line.split() for line in (TESTS / "parts.txt").read_text().splitlines() if not line.startswith("#")]
    return {name: items for name, *items in lines}


def collected(*arguments):
    done = subprocess.run([sys.executable, "-m", "pytest", "-q", "--collect-only", "--long", "-p", "no:cacheprovider",
                           "--rootdir=.", *arguments], cwd=TESTS, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return [line for line in done.stdout.splitlines() if "::" in line]


def cases_of(part):
    script = f'top=..; part={part}; . ../dev/lib/parts.sh; part_items; part_selection "$PWD"'
    return collected(*subprocess.check_output(["bash", "-c", script], cwd=TESTS, text=True).splitlines())


def test_the_parts_are_all_of_the_long_run():
    tiers = re.search(r"\(tiers: (.*)\)", refusal("no-such-tier"))[1].split()
    items = [item for items in parts().values() if not items[0].startswith("@") for item in items]
    files = {item for item in items if (TESTS / item).is_file()}
    assert sorted(items) == sorted([*tiers, *files])


def test_a_marker_is_used_only_in_the_folders_of_its_part():
    """Elsewhere its cases would be in no part."""
    for first, *folders in parts().values():
        if first.startswith("@"):
            users = [path for path in TESTS.glob("*/*.py") if f"mark.{first[1:]}" in path.read_text(encoding="utf-8")]
            assert {path.parent.name for path in users} == set(folders)


@pytest.mark.long_only
def test_each_case_of_the_recipes_is_in_one_part():
    others = [case for part in ("clients", "programs", "limits") for case in cases_of(part)]
    dotnet = cases_of("dotnet")
    assert sorted(others + dotnet) == sorted(collected(*parts()["clients"]))
    assert sorted(dotnet) == sorted(case for case in others + dotnet if "dotnet" in case)


def test_every_part_runs_weekly():
    workflow = (TESTS.parent / ".github/workflows/weekly.yml").read_text()
    weekly = re.findall(r"\w+", " ".join(re.findall(r"part: (\[[^]]*|\w+)", workflow)))
    assert sorted(weekly) == sorted(re.findall(r"^\w+", (TESTS / "parts.txt").read_text(), re.M))


@pytest.mark.parametrize("arguments", [[], ["no-such-part"], ["sending", "docs"], ["sending", "--full"]])
def test_a_wrong_call_runs_nothing(arguments):
    assert "--part" in refusal("--part", *arguments)


@pytest.mark.parametrize("arguments", [["--release", "--from"], ["--release", "--from", "stat"], ["--from", "static"],
                                       ["--release", "--from", "static", "--part", "static"]])
def test_only_a_release_check_is_resumed(arguments):
    assert "--from" in refusal(*arguments)


@pytest.mark.parametrize("first, ran, last_line, code", [("", ["one", "bad", "last"], "4 passed, 1 failed", 1),
                                                         ("last", ["last"], "2 passed, 0 failed", 0)])
def test_the_release_check_runs_every_part_and_keeps_a_failure(tmp_path, first, ran, last_line, code):
    shutil.copytree(TESTS.parent / "dev", tmp_path / "dev")
    (tmp_path / "dev/test").write_text('#!/bin/sh\necho "ran $*"\n[ "$3" != bad ] && echo "2 passed, 0 failed"\n')
    (tmp_path / "test").mkdir()
    (tmp_path / "test/parts.txt").write_text("# A comment.\none lint\nbad unit\nlast docs\n")
    script = f"for name in common results parts; do . dev/lib/$name.sh; done; make_run_dir; run_release_check '{first}'"
    done = subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert re.findall("^ran --release --part (.*)", done.stdout, re.M) == ran
    assert (done.stdout.splitlines()[-1], done.returncode) == (last_line, code)
