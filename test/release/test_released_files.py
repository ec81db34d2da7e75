"""What a release has shipped stays: its commit, and its migrations."""

import re
import subprocess

import pytest

import history
from history import COMMITS, PREVIOUS, TOP, extension_script, migrations, plain_script, released_versions

FOLDERS = [release for release in COMMITS if (TOP / "sql/upgrade/migrations" / release).is_dir()]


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


def test_released_migrations_are_unchanged():
    """A database that has run them would never get the change.  The released scripts hold them as they were."""
    plain = plain_script(PREVIOUS).read_text()
    assert re.findall(r"^IF installed_release < string_to_array\('(.*?)'", plain, re.M) == FOLDERS
    for release in FOLDERS:
        block = f"'{release}', '.')::integer[] THEN\n{migrations(release, '.extension.sql')}END IF;\n"
        unchanged = block in plain
        assert unchanged, f"sql/upgrade/migrations/{release} has changed; put the change into the newest folder"
    script = extension_script(PREVIOUS).read_text()
    unchanged = "".join(migrations(release, ".plain.sql") for release in FOLDERS) in script
    assert unchanged, "a released *.extension.sql has changed; put the change into the newest folder"
