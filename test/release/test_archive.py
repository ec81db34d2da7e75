"""The archive that `make dist` makes: all that PGXN wants, and enough to build, install and check from."""

import copy
import json
import os
import sys
import zipfile

import pytest

import processes
from checkout import GIT, TOP, committed_copy, run
from pgxn_meta import faults_of
from private_server import PrivateServer

pytestmark = pytest.mark.extension_only("the archive is built and checked as an extension")


@pytest.fixture(scope="module")
def meta():
    with open(os.path.join(TOP, "META.json"), encoding="utf-8") as given:
        return json.load(given)


@pytest.fixture(scope="module")
def repository():
    return committed_copy()


@pytest.fixture(scope="module")
def archive(server, meta, repository):
    run("make", "dist", f"PG_CONFIG={server.pg_config}", cwd=repository, **GIT)
    return f"{repository}/acemq-{meta['version']}.zip"


def test_meta_follows_the_spec(meta):
    assert faults_of(meta) == []


@pytest.mark.parametrize("path, value", [
    (["name"], None), (["name"], "a/b"), (["version"], "0.1"), (["abstract"], ""), (["maintainer"], []),
    (["license"], "mine"), (["provides"], {}), (["provides", "acemq", "file"], None),
    (["provides", "acemq", "version"], "1"), (["prereqs", "runtime", "requires", "PostgreSQL"], "fifteen"),
    (["prereqs", "sometimes"], {}), (["meta-spec", "version"], "2.0.0"), (["tags"], ["a/b"]), (["colour"], "green")])
def test_the_check_of_the_spec_sees_faults(meta, path, value):
    broken = copy.deepcopy(meta)
    place = broken
    for key in path[:-1]:
        place = place[key]
    if value is None:
        del place[path[-1]]
    else:
        place[path[-1]] = value
    assert faults_of(broken) != []


def test_what_is_in_the_archive(archive, meta, repository):
    """One directory with the name that PGXN wants, every committed file but the dumps, and those that META.json names."""
    top = f"{meta['name']}-{meta['version']}/"
    with zipfile.ZipFile(archive) as opened:
        assert opened.testzip() is None
        names = {name for name in opened.namelist() if not name.endswith("/")}
    assert all(name.startswith(top) for name in names)
    committed = {top + name for name in run("git", "ls-files", cwd=repository, **GIT).splitlines()
                 if not name.startswith("test/release/dumps/")}
    provided = meta["provides"]["acemq"]
    assert names == committed | {top + provided["file"]}
    assert {top + "META.json", top + "README.md", top + "LICENSE", top + provided["docfile"]} <= names


def test_no_archive_without_a_checkout(archive, meta, tmp_path):
    run("unzip", "-q", archive, cwd=tmp_path)
    assert "git checkout" in run("make", "dist", cwd=tmp_path / f"acemq-{meta['version']}", code=2)


def test_only_what_is_committed(server, archive, repository):
    """A change that is not committed would be missing, so there is no archive then."""
    before = os.stat(archive).st_mtime_ns
    with open(f"{repository}/README.md", "a", encoding="utf-8") as readme:
        readme.write("\n")
    try:
        assert "commit first" in run("make", "dist", f"PG_CONFIG={server.pg_config}", cwd=repository, code=2, **GIT)
    finally:
        run("git", "checkout", "-q", "README.md", cwd=repository, **GIT)
    assert os.stat(archive).st_mtime_ns == before


@pytest.mark.long_only
def test_builds_installs_and_checks_from_itself(archive, meta):
    """With nothing of this tree: no object files, no installed library."""
    work = processes.new_dir("unpacked", mode=0o755)
    run("unzip", "-q", archive, cwd=work)
    source = f"{work}/{meta['name']}-{meta['version']}"
    server = PrivateServer(with_acemq=False)
    run("make", "-s", "-j2", "with_llvm=no", f"PG_CONFIG={server.pg_config}", cwd=source)
    run("make", "-s", "install", "with_llvm=no", f"PG_CONFIG={server.pg_config}", cwd=source)
    assert os.path.exists(server.library) and os.path.exists(f"{server.extensions}/acemq--{meta['version']}.sql")
    said = run(sys.executable, f"{source}/test/lib/serve.py", "make", "-C", source, "installcheck",
               f"PG_CONFIG={server.pg_config}", cwd=source, PG_CONFIG=server.pg_config)
    assert "outbox_add" in said
    assert os.path.exists(f"{server.extensions}/acemq--0.1.0--{meta['version']}.sql")
    # The demo checks each step of the round trip.  It must run on the system's Python, as in dev/demo.
    assert "Done" in run("/usr/bin/python3", f"{source}/dev/lib/demo.py", cwd=source, PG_CONFIG=server.pg_config)
