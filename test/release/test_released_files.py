"""What a release has shipped stays: its commit, and its migrations."""

import pathlib
import subprocess

import pytest

import history
from history import COMMITS, PREVIOUS, TOP, released_versions, this_version


def test_every_release_has_its_commit():
    assert list(COMMITS) == released_versions()


@pytest.mark.parametrize("is_checkout, outcome", [(True, pytest.fail.Exception), (False, pytest.skip.Exception)])
def test_a_missing_commit_fails_in_a_checkout(tmp_path, monkeypatch, is_checkout, outcome):
    if is_checkout:
        subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    monkeypatch.setenv("ACEMQ_CHECKOUT", str(tmp_path))
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception)) as raised:
        history.source_of.__wrapped__(PREVIOUS)
    assert raised.type is outcome


@pytest.mark.parametrize("release", COMMITS)
def test_the_history_has_the_commit_of_a_release(release):
    assert f"'{release}'" in (history.source_of(release, "acemq.control") / "acemq.control").read_text()


def migration_files(tree: pathlib.Path) -> dict[str, bytes]:
    return {f"{path.parent.name}/{path.name}": path.read_bytes() for path in tree.glob("sql/**/migrations/*/*.sql")}


def test_released_migrations_are_unchanged():
    """A database that has run them would never get the change."""
    released = migration_files(history.source_of(PREVIOUS, "sql"))
    today = {name: text for name, text in migration_files(TOP).items() if not name.startswith(f"{this_version()}/")}
    changed = sorted({name for name, _ in released.items() ^ today.items()})
    assert len(released) > 100 and not changed, f"put the change of {changed} into the newest folder"
