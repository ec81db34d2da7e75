"""dev/make-release.  A stand-in takes the place of dev/build-deb, which takes minutes and has test_debian.py."""

import json
import os
import pathlib
import zipfile

import pytest

import managed
from checkout import GIT, TOP, committed_copy, run

VERSION = json.loads(pathlib.Path(TOP, "META.json").read_text(encoding="utf-8"))["version"]
SCRIPT, ARCHIVE = f"acemq-plain--{VERSION}.sql", f"acemq-{VERSION}.zip"
BUILD_DEB = """#!/bin/sh
[ "$1 $3" = "--on --check" ] && [ "$2" != "$BROKEN_PLATFORM" ] && echo "$2" > "$4/acemq-relay_1-1_cpu.deb"
"""


@pytest.fixture(scope="module")
def origin():
    path = pathlib.Path(committed_copy())
    (path / "dev/build-deb").write_text(BUILD_DEB)
    run("git", "commit", "-q", "-a", "-m", "stand-in", cwd=path, **GIT)
    return path


@pytest.fixture
def checkout(origin, tmp_path):
    """Shallow and on no branch, as in the workflow."""
    run("git", "clone", "-q", "--depth=1", origin.as_uri(), "checkout", cwd=tmp_path, **GIT)
    run("git", "checkout", "-q", "--detach", cwd=tmp_path / "checkout", **GIT)
    return tmp_path / "checkout"


def make_release(checkout, *arguments, **more):
    return run(checkout / "dev/make-release", *arguments, cwd=checkout.parent, **GIT, **more)


@pytest.mark.long_only
def test_the_files(checkout, tmp_path):
    run("git", "tag", f"v{VERSION}", cwd=checkout, **GIT)
    (checkout / f"sql/acemq--{VERSION}.sql").write_text("left by an earlier build")
    make_release(checkout, "new folder")
    made = tmp_path / "new folder"

    packages = {f"acemq-relay_1-1_{platform}_cpu.deb": platform for platform in ("bookworm", "trixie", "forky")}
    (checksums,) = made.glob("SHA256SUMS-*")
    assert set(os.listdir(made)) == {SCRIPT, ARCHIVE, checksums.name, *packages}
    assert {name: (made / name).read_text().strip() for name in packages} == packages
    checked = run("sha256sum", "--check", checksums, cwd=made).splitlines()
    assert sorted(checked) == sorted(f"{name}: OK" for name in (SCRIPT, ARCHIVE, *packages))
    assert (made / SCRIPT).read_text(encoding="utf-8") == run(managed.program(), "sql", cwd="/")
    with zipfile.ZipFile(made / ARCHIVE) as archive:
        assert b"CREATE TABLE" in archive.read(f"acemq-{VERSION}/sql/acemq--{VERSION}.sql")

    # The workflow attaches one copy of what both of its machines make.
    make_release(checkout, "--on", "trixie", "again", TZ="EAST-9")
    assert len(os.listdir(tmp_path / "again")) == 4
    for name in (SCRIPT, ARCHIVE):
        assert (made / name).read_bytes() == (tmp_path / "again" / name).read_bytes(), name


@pytest.mark.long_only
@pytest.mark.parametrize("mistake, complaint", [
    ("echo >> README.md", "M README.md"),
    ("touch sql/common/base/new.sql", "sql/common/base/new.sql"),
    ("git tag v0.0.1", "the tag v0.0.1"),
    ("rm -rf .git", "not a git checkout"),
    ("mkdir ../files && touch ../files/old", "not empty")])
def test_it_refuses(checkout, mistake, complaint):
    run("sh", "-c", mistake, cwd=checkout, **GIT)
    assert complaint in make_release(checkout, "files", code=1)


@pytest.mark.long_only
def test_a_failed_build_leaves_no_partial_release(checkout, tmp_path):
    make_release(checkout, "files", code=1, BROKEN_PLATFORM="trixie")
    assert os.listdir(tmp_path / "files") == []
