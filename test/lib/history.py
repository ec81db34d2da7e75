"""The earlier releases: their versions, and their source and scripts from the project's git history."""

import fcntl
import functools
import hashlib
import os
import pathlib
import re
import shutil
import subprocess

import pytest

import processes

TOP = pathlib.Path(__file__).resolve().parents[2]
COMMITS = {"0.1.0": "527b016", "0.2.0": "814d83a", "0.3.0": "a4bef08", "0.4.0": "4b7eb17", "0.5.0": "c3c3bb2",
           "0.6.0": "5e26546", "0.7.0": "89995db", "0.8.0": "d0795b7", "0.9.0": "4ba8dea", "0.9.1": "82485b7",
           "1.0.0": "646fe97", "1.1.0": "5641ab2", "1.1.1": "1020a1c", "1.2.0": "2b6c9ee",
           "1.2.1": "f59fbc2", "1.3.0": "adc4e6c", "1.4.0": "f519e7c", "1.5.0": "5e48939",
           "2.0.0": "b18d224", "2.1.0": "0277963", "3.0.0": "a2489e5", "4.0.0": "6b12ea8"}
PREVIOUS = list(COMMITS)[-1]


def _checkout():
    return os.environ.get("ACEMQ_CHECKOUT", TOP)  # dev/test runs from a copy without the history


def git(*arguments):
    return subprocess.run(["git", "-c", "safe.directory=*", "-C", _checkout(), *arguments], capture_output=True)


def revision_of(release):
    """Its tag, which survives a rewritten history, or else its commit.  None if the checkout has neither."""
    return next((name for name in (f"refs/tags/v{release}", COMMITS[release])
                 if git("rev-parse", "--verify", name + "^{commit}").returncode == 0), None)


@functools.cache
def source_of(release, *pathspecs):
    """A directory with that release's files.  Skips the test outside a git checkout, as in the source archive."""
    if not os.path.exists(f"{_checkout()}/.git"):
        pytest.skip(f"the source of {release} is only in the project's git history")
    revision = revision_of(release)
    if revision is None:
        pytest.fail(f"this clone has neither the tag v{release} nor the commit {COMMITS[release]} of that release. "
                    "Run `git fetch --tags`, in a shallow clone with --unshallow. "
                    f"If the history was rewritten, run `git tag v{release} COMMIT`.", pytrace=False)
    archive = git("archive", revision, *pathspecs)
    assert archive.returncode == 0, archive.stderr.decode()
    tree = processes.new_dir(f"release-{release}")
    subprocess.run(["tar", "-xC", tree], input=archive.stdout, check=True)
    return pathlib.Path(tree)


def previous_in_gate(releases):
    """A case for each release.  Those that start before the previous release are left to the release check."""
    return [pytest.param(release, marks=[] if release == PREVIOUS else pytest.mark.long_only) for release in releases]


def oldest_and_previous(releases):
    """Like previous_in_gate(), but the release check takes only a sample of the releases between these two."""
    between = [pytest.param(release, marks=[pytest.mark.long_only, pytest.mark.sampled]) for release in releases[1:-1]]
    return [*previous_in_gate(releases[:1]), *between, *previous_in_gate(releases[1:][-1:])]


def checksums():
    """Those of the scripts that the releases shipped, by name."""
    lines = (TOP / "test/release/released.sha256").read_text().splitlines()
    return {name: checksum for checksum, name in map(str.split, lines)}


def _rebuild(release, target, name):
    """All releases together take many seconds, so the workers of a run share the result."""
    kept = pathlib.Path(processes.run_dir(), name)
    with open(f"{kept}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not kept.exists():
            tree = source_of(release, ":!test", ":!docs", ":!*.c", ":!*.h")
            subprocess.run(["make", "-s", "-C", tree, target], check=True)
            checksum = hashlib.sha256((tree / target).read_bytes()).hexdigest()
            assert checksum == checksums()[name], f"{name}, rebuilt from the history, is not the released script"
            shutil.copy(tree / target, kept)
    return kept


def extension_script(release):
    """The path of that release's script for CREATE EXTENSION."""
    return _rebuild(release, f"sql/acemq--{release}.sql", f"acemq--{release}.sql")


def plain_script(release):
    """The path of that release's script for the plain SQL install."""
    target = "sql/acemq-managed.sql" if release == "0.3.0" else "sql/acemq-plain.sql"
    return _rebuild(release, target, f"acemq-plain--{release}.sql")


def this_version():
    return re.search(r"default_version *= *'(.*)'", (TOP / "acemq.control").read_text()).group(1)


def released_versions():
    return sorted(re.findall(r"acemq--(\S*)\.sql", " ".join(checksums())))


def migrations(release, left_out):
    files = sorted((TOP / "sql/upgrade/migrations" / release).glob("*.sql"))
    return "".join(file.read_text() for file in files if not file.name.endswith(left_out))
