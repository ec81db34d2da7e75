"""A test that uses a database runs on both installs, unless it says why not."""

import re

import pytest

from samples import collected, run_pytest


def test_the_fixtures_say_whether_a_test_uses_a_database(tmp_path):
    sample = """
@pytest.fixture
def server(install): return managed.new_cluster()
def test_fixture(bare_cluster): pass
def test_own(install): Cluster()
def test_helper(server): pass
def test_none(tmp_path): pass
"""
    both = [f"{way}[{install}]" for way in ("fixture", "own", "helper") for install in ("extension", "plain")]
    assert collected(tmp_path, {"test_a.py": sample}, "--long") == sorted([*both, "none"])


def test_the_second_install_adds_to_the_gate_only_on_request(tmp_path):
    sample = """
@mark.long_only(except_every=2)
@mark.parametrize("n", range(3))
def test_default(bare_cluster, n): pass
@mark.both_installs
def test_asked(bare_cluster): pass
"""
    assert collected(tmp_path, {"test_a.py": sample}) == [
        "asked[extension]", "asked[plain]", "default[extension-0]", "default[extension-2]"]


def test_the_closest_marker_decides(tmp_path):
    files = {"a/conftest.py": "pytestmark = mark.plain_only('why')", "a/test_a.py": "def test_folder(): Cluster()",
             "a/test_b.py": """
pytestmark = mark.extension_only("why")
def test_file(): Cluster()
@mark.plain_only("why")
def test_function(): Cluster()
@mark.both_installs
@mark.extension_only("why", cases=["2"])
@mark.parametrize("n", [1, 2, pytest.param(3, marks=mark.extension_only("why"))])
def test_cases(n): Cluster()
"""}
    assert collected(tmp_path, files, "--long", "--install=plain") == ["cases[plain-1]", "folder", "function"]


def test_one_install_without_a_reason_fails_the_collection(tmp_path):
    markers = ["extension_only", "plain_only(' ')", "extension_only(cases=['a'])", "parametrize('install', ['plain'])",
               "parametrize('install', ['extension', pytest.param('plain', marks=mark.skip)])"]
    files = {f"test_{n}.py": f"@mark.{marker}\ndef test_{n}(install): Cluster()" for n, marker in enumerate(markers)}
    done = run_pytest(tmp_path, files, "--collect-only")
    assert done.returncode == pytest.ExitCode.INTERRUPTED
    assert len(re.findall(r"^test_\d runs on one install without a reason", done.stdout, re.M)) == len(markers)


@pytest.mark.long_only
@pytest.mark.parametrize("size", ["--release", "--long"], ids=["with templates", "without"])
def test_a_case_fails_on_the_wrong_install(tmp_path, size):
    sample = """
@pytest.fixture(scope="module")
def shared(bare_cluster):
    with bare_cluster.database("shared") as db:
        db.sql("SELECT")
        yield db
def test_shared(shared): shared.sql("SELECT")
def test_own(install):
    with Cluster() as server: server.sql("CREATE EXTENSION acemq")
def test_always_plain(bare_cluster):
    with managed.plain_database(bare_cluster, "a"): pass
def test_hidden(request): request.getfixturevalue("shared").sql("SELECT")
def test_right(bare_cluster, install):
    with managed.installed_database(bare_cluster, "a", install): pass
"""
    said = run_pytest(tmp_path, {"test_a.py": sample}, size).stdout
    assert re.findall(r"^FAILED \S+::test_(\S+)", said, re.M) == [
        "shared[plain]", "own[plain]", "always_plain[extension]", "hidden"], said
    assert len(re.findall("^this case is for the install", said, re.M)) == 3 and "5 passed" in said
    assert "must request the fixture `install`" in said
