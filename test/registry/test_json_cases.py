"""The official test suite of JSON Schema, and what .NET's generators and serializers write.  See cases/README.md."""

import json
import lzma
import pathlib

import pytest

from cluster import fetch
from json_checks import register, verdicts

pytestmark = pytest.mark.both_installs


def cases(name):
    return json.loads(lzma.decompress((pathlib.Path(__file__).parent / "cases" / f"{name}.json.xz").read_bytes()))


@pytest.fixture
def session(module_session):
    module_session.autocommit = True
    return module_session


@pytest.mark.parametrize("draft", ["draft4", "draft6", "draft7", "draft2019-09", "draft2020-12"])
def test_the_official_suite(session, by_size, draft):
    """Only a schema that needs another file or a dynamic reference may be refused."""
    groups, refused, wrong = cases("official-suite")["drafts"][draft][::by_size(gate=12, release=1, long=1)], 0, []
    for group in groups:
        subject, error = register(session, json.dumps(group["schema"]))
        if error:
            assert error.pgcode == "0A000", (group["schema"], error)
            assert "cannot be followed" in str(error) or "the way to it" in str(error), (group["schema"], error)
            refused += 1
            continue
        found = verdicts(session, subject, [json.dumps(payload) for payload, _ in group["tests"]])
        for (payload, is_valid), breach in zip(group["tests"], found):
            # The suite wants formats ignored, and has metaschemas that switch keywords off.
            is_excused = is_valid and (group["keyword"] == "vocabulary" or str(breach).endswith('breaks "format"'))
            if is_valid != (breach is None) and not is_excused:
                wrong.append((group["schema"], payload, breach))
    assert wrong == []
    assert refused < len(groups) / 5


@pytest.mark.long_only
def test_dotnet_payloads_get_their_verdicts(session, by_size):
    wrong = []
    for case in cases("dotnet")["cases"][::by_size(gate=12, release=1, long=1)]:
        subject, error = register(session, case["schema"])
        if error:
            assert "may_refuse" in case and error.diag.message_hint, (case["schema"], error)
            continue
        found = verdicts(session, subject, [payload["json"] for payload in case["payloads"]])
        wrong += [(case["generators"], case["type"], payload["name"], breach)
                  for payload, breach in zip(case["payloads"], found)
                  if payload["verdict"] not in ("either", "refused" if breach else "added")]
    assert wrong == []


def test_dotnet_changes_get_their_verdicts(session, by_size):
    wrong = []
    for case in [case for case in cases("dotnet")["cases"] if "changes" in case][::by_size(gate=19, release=1, long=1)]:
        subject, error = register(session, case["schema"])
        for change in [] if error else case["changes"]:
            for level in "backward", "full":
                problems = fetch(session, "SELECT * FROM acemq.schema_check(%s, %s, %s)",
                                 (subject, change["schema"], level))
                if change[level] not in (None, problems == []):
                    wrong.append((case["generators"], case["type"], change["name"], level, problems[:1]))
    assert wrong == []
