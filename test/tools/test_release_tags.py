"""An earlier release is found by its tag, or else by its commit."""

import pytest

import history
from samples import commit, git


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    monkeypatch.setenv("ACEMQ_CHECKOUT", str(tmp_path))
    monkeypatch.setattr(history, "COMMITS", {"7.0.0": commit(tmp_path, {"file": "listed"}), "8.0.0": "1234567"})
    commit(tmp_path, {"file": "newest"})
    return tmp_path


def content(release):
    return (history.source_of.__wrapped__(release) / "file").read_text()


@pytest.mark.parametrize("release", ["7.0.0", "8.0.0"])
@pytest.mark.parametrize("options", [[], ["--message=annotated"]])
def test_the_tag_comes_first(checkout, release, options):
    git(checkout, "tag", *options, f"v{release}")
    assert content(release) == "newest"


def test_the_commit_serves_without_a_tag(checkout):
    git(checkout, "branch", "v7.0.0")
    assert content("7.0.0") == "listed"


def test_the_failure_names_what_is_missing(checkout):
    with pytest.raises(pytest.fail.Exception, match="neither the tag v8.0.0 nor the commit 1234567.*git tag v8.0.0"):
        content("8.0.0")
